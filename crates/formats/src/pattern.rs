//! Glob patterns of artifacts.
//!
//! A pattern is matched one path component at a time, so that a directory is read only if something in it can
//! match. Does not contain: file access.

use std::collections::BTreeSet;

use escapement_base::braces;
use escapement_domain::executions::artifact;

/// A pattern in `artifacts` or `junit`: a relative path with `*`, `?`, `[…]` and `**`.
#[derive(Clone, Debug)]
pub struct ArtifactPattern {
    components: Vec<Component>,
}

#[derive(Clone, Debug)]
enum Component {
    /// `**`: any number of directories, including none.
    AnyDepth,
    /// A name without wildcards.
    Literal(String),
    Wildcard(glob::Pattern),
}

/// The components of a pattern that the next name of a path can match. Empty if the path cannot match.
pub type Positions = BTreeSet<usize>;

impl ArtifactPattern {
    /// Parses a pattern. A leading `./` and a trailing `/` are ignored.
    ///
    /// # Errors
    /// Why the pattern is invalid.
    pub fn new(text: &str) -> Result<Self, String> {
        let path = text.strip_prefix("./").unwrap_or(text);
        let path = path.strip_suffix('/').unwrap_or(path);
        if !artifact::is_path(path) || path == "~" || path.starts_with("~/") {
            return Err("expected a path inside the working directory, without `..`, such as dist/*".into());
        }
        if braces::occur_in(path) {
            return Err("references are not substituted in patterns; use a wildcard".into());
        }
        let component = |name: &str| match name {
            "**" => Ok(Component::AnyDepth),
            _ if name.contains("**") => Err("`**` must be a whole path component, as in **/*.log".to_owned()),
            _ if name.contains(['*', '?', '[']) => glob::Pattern::new(name)
                .map(Component::Wildcard)
                .map_err(|_| "a `[` is not closed; write `[[]` for the character itself".to_owned()),
            _ => Ok(Component::Literal(name.to_owned())),
        };
        Ok(Self { components: path.split('/').map(component).collect::<Result<_, _>>()? })
    }

    /// Whether it is a path without wildcards.
    #[must_use]
    pub fn is_literal(&self) -> bool {
        self.components.iter().all(|component| matches!(component, Component::Literal(_)))
    }

    /// Whether it matches a path, or a directory above that.
    pub fn matches(&self, path: &str) -> bool {
        self.is_match(&path.split('/').fold(self.start(), |at, name| self.advance(&at, name)))
    }

    /// The positions in the working directory.
    pub fn start(&self) -> Positions {
        self.skipping_any_depth([0])
    }

    /// The positions after the next name of a path. Everything below a match matches too.
    pub fn advance(&self, positions: &Positions, name: &str) -> Positions {
        self.skipping_any_depth(positions.iter().filter_map(|&at| match self.components.get(at) {
            None | Some(Component::AnyDepth) => Some(at),
            Some(Component::Literal(literal)) => (literal == name).then_some(at + 1),
            Some(Component::Wildcard(pattern)) => pattern.matches(name).then_some(at + 1),
        }))
    }

    /// Whether the path that led to `positions` matches.
    pub fn is_match(&self, positions: &Positions) -> bool {
        positions.contains(&self.components.len())
    }

    /// The only names that can match next, or `None` if the directory must be listed.
    pub fn literals(&self, positions: &Positions) -> Option<Vec<&str>> {
        let literal = |at: &usize| match self.components.get(*at) {
            Some(Component::Literal(name)) => Some(name.as_str()),
            _ => None,
        };
        positions.iter().map(literal).collect()
    }

    fn skipping_any_depth(&self, positions: impl IntoIterator<Item = usize>) -> Positions {
        let mut all = Positions::new();
        for mut at in positions {
            while all.insert(at) && matches!(self.components.get(at), Some(Component::AnyDepth)) {
                at += 1;
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(pattern: &str, path: &str) -> bool {
        ArtifactPattern::new(pattern).expect("a valid pattern").matches(path)
    }

    #[test]
    fn wildcards_stay_within_a_component_and_directories_match_with_their_content() {
        for (pattern, path, expected) in [
            ("dist/*", "dist/app", true),
            ("dist/*", "dist/lib/a.so", true),
            ("./dist/", "dist/.hidden", true),
            ("*.log", "logs/a.log", false),
            ("**/*.log", "a.log", true),
            ("**/*.log", "x/y/a.log", true),
            ("a/**/b/*.xml", "a/b/b/r.xml", true),
            ("a/**/b/*.xml", "a/c/r.xml", false),
            ("report-[0-9]?.xml", "report-1a.xml", true),
            ("dist", "distribution", false),
        ] {
            assert_eq!(matches(pattern, path), expected, "{pattern} {path}");
        }
    }

    #[test]
    fn a_pattern_cannot_leave_the_working_directory() {
        for pattern in ["/etc/passwd", "../x", "a/../../x", "~/x", "/", ".", "a**", "[", "{{matrix.env}}.xml"]
        {
            assert!(ArtifactPattern::new(pattern).is_err(), "{pattern}");
        }
    }
}

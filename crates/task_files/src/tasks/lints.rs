//! The names of warnings, and the comments that silence them.

use std::fmt;

macro_rules! lints {
    ($($lint:ident = $name:literal;)+) => {
        /// A kind of warning. `docs/reference/warnings.md` describes each.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Lint {
            $(#[doc = $name] $lint,)+
        }

        /// Each kind with its name.
        const LINTS: &[(Lint, &str)] = &[$((Lint::$lint, $name)),+];
    };
}

lints! {
    Deadline = "deadline";
    Hosts = "hosts";
    IgnoredFailure = "ignored-failure";
    MissingSecret = "missing-secret";
    NoOccurrence = "no-occurrence";
    OutdatedStep = "outdated-step";
    PlainCredential = "plain-credential";
    Program = "program";
    Syntax = "syntax";
    UnknownWarning = "unknown-warning";
}

impl Lint {
    /// All names.
    #[must_use]
    pub fn names() -> Vec<&'static str> {
        LINTS.iter().map(|(_, name)| *name).collect()
    }

    /// The name that messages and comments have.
    #[must_use]
    pub fn name(self) -> &'static str {
        LINTS[self as usize].1
    }

    /// A warning of this kind.
    #[must_use]
    pub fn warning(self, text: String) -> Warning {
        Warning { lint: self, text }
    }

    /// A warning of this kind for each text.
    pub fn each(self, texts: impl IntoIterator<Item = String>) -> Vec<Warning> {
        texts.into_iter().map(|text| self.warning(text)).collect()
    }
}

/// Something valid that is probably not what was intended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// Its kind.
    pub lint: Lint,
    /// Its message, after the JSON Pointer of its field if it has one.
    pub text: String,
}

impl Warning {
    /// Reads a warning as it is displayed. Returns `None` if it does not end with a known name.
    #[must_use]
    pub fn parse(message: &str) -> Option<Self> {
        let (text, name) = message.strip_suffix(']')?.rsplit_once(" [")?;
        LINTS.iter().find(|(_, known)| *known == name).map(|(lint, _)| lint.warning(text.to_owned()))
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} [{}]", self.text, self.lint.name())
    }
}

/// The names in a line's comment such as `# escapement: ignore hosts, syntax`. A reason may follow the last name.
#[must_use]
pub(crate) fn silenced_in(line: &str) -> Vec<&str> {
    let mut comments = line.split('#').skip(1).filter_map(|it| it.trim_start().strip_prefix("escapement:"));
    let list = comments.find_map(|comment| comment.trim_start().strip_prefix("ignore"));
    let mut names = Vec::new();
    for item in list.into_iter().flat_map(|list| list.split(',')) {
        let mut words = item.split_whitespace();
        names.push(words.next().unwrap_or_default().trim_end_matches(':'));
        if words.next().is_some() {
            break;
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comment_has_names_and_then_a_reason() {
        assert_eq!(
            silenced_in("a: b # escapement: ignore home, call because of this, and that"),
            ["home", "call"]
        );
        assert_eq!(silenced_in("#escapement:ignore"), [""]);
        assert_eq!(silenced_in("echo escapement: ignore home"), [""; 0]);
    }

    #[test]
    fn the_manual_lists_every_name() {
        let page = include_str!("../../../../docs/reference/warnings.md");
        let listed = page.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
        assert_eq!(Vec::from_iter(listed), Lint::names());
    }
}

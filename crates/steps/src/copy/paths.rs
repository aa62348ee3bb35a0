//! The paths of a copy. They are text with `/` between the parts, on every kind of server.

use std::io;

use glob::{MatchOptions, Pattern};

use super::place::Place;
use crate::attempt::Failure;

const WILDCARDS: [char; 2] = ['*', '?'];

/// Splits a path into its folder, which is empty or ends with `/`, and its name.
pub(super) fn split(path: &str) -> (&str, &str) {
    path.split_at(path.rfind('/').map_or(0, |slash| slash + 1))
}

/// Refuses a path in which the value of a reference may have led to another folder than the task meant.
fn check_path(input: &str, path: &str) -> Result<(), Failure> {
    let reason = if path.contains("://") {
        // It is not repeated, because it may have a password.
        return Err(Failure(format!("{input}: expected a path; the server belongs in `{input}_server`")));
    } else if path.split('/').next().is_some_and(|first| first.contains(':')) {
        return Err(Failure(format!(
            "{input}: expected a path, and not `HOST:PATH`; the server belongs in `{input}_server`. If the `:` is part \
             of a name, begin the path with `./`"
        )));
    } else if path.is_empty() || path.contains("//") {
        "has an empty part"
    } else if format!("/{path}/").contains("/../") {
        "has `..`"
    } else if path == "~" || path.starts_with("~/") {
        "begins with `~`; write an absolute or a relative path"
    } else {
        return Ok(());
    };
    Err(Failure(format!("{input}: {path:?} {reason}")))
}

/// Checks `to`.
pub(super) fn check_target(path: &str) -> Result<(), Failure> {
    check_path("to", path)?;
    if path.contains(WILDCARDS) {
        return Err(Failure(format!(
            "to: {path:?} has a wildcard; name one file, or a folder that ends with `/`"
        )));
    }
    Ok(())
}

/// The files that `from` names.
pub(super) struct Selection {
    pub(super) path: String,
    /// The last part of the path, if that has wildcards.
    pattern: Option<Pattern>,
}

impl Selection {
    pub(super) fn parse(path: &str) -> Result<Self, Failure> {
        check_path("from", path)?;
        let (folder, name) = split(path);
        let refused = |reason: &str| Failure(format!("from: {path:?} {reason}"));
        if name.is_empty() {
            return Err(refused("is a folder; for its files, add `*`"));
        }
        if folder.contains(WILDCARDS) || name.contains("**") {
            return Err(refused("would search several folders; only the file's name can have `*` and `?`"));
        }

        let mut pattern = None;
        if name.contains(WILDCARDS) {
            // Names such as `report [1].csv` are common, and arrive through references, so brackets are plain text.
            let escaped = name.replace('[', "[[]");
            pattern = Some(Pattern::new(&escaped).map_err(|error| refused(error.msg))?);
        }
        Ok(Self { path: path.to_owned(), pattern })
    }

    pub(super) fn has_wildcards(&self) -> bool {
        self.pattern.is_some()
    }

    /// The sorted paths that may be selected files.
    pub(super) fn paths(&self, place: &dyn Place) -> Result<Vec<String>, Failure> {
        let Some(pattern) = &self.pattern else { return Ok(vec![self.path.clone()]) };
        let (folder, name) = split(&self.path);
        let names = match place.names(folder, name.split(WILDCARDS).next().unwrap_or_default()) {
            Ok(names) => names,
            // The folder of a date may arrive with its files.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(Failure(format!("cannot list {}: {error}", place.show(&self.path)))),
        };

        // Unfinished uploads, also ours, have names that begin with a dot.
        let options = MatchOptions { require_literal_leading_dot: true, ..MatchOptions::new() };
        let mut paths = Vec::new();
        for name in names {
            let text = String::from_utf8_lossy(&name);
            if !pattern.matches_with(&text, options) {
                continue;
            }
            let path = format!("{folder}{text}");
            // The name becomes part of the target's path, and a server can list anything.
            if text.as_bytes() != name || text.contains(['/', '\0']) {
                return Err(Failure(format!("the name of {} is not UTF-8, or has `/`", place.show(&path))));
            }
            paths.push(path);
        }
        paths.sort();
        paths.dedup();
        Ok(paths)
    }
}

/// Where one file is written.
pub(super) struct Target {
    pub(super) path: String,
    /// The file's path until it is published. Each attempt has its own, because a lost one may still be writing.
    pub(super) temporary: String,
    /// The temporary path of the previous attempt, whose file remains if that was killed.
    pub(super) abandoned: String,
    pub(super) size: u64,
    /// The permissions of the file that it replaces, or else of its source, so that a private file stays private.
    pub(super) mode: Option<u32>,
}

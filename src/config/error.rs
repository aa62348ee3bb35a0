//! Configuration errors and their collection.

use std::fmt;
use std::path::{Path, PathBuf};

use escapement_base::collecting::SharedSort as _;
use escapement_base::spelling::distance;

/// The configuration cannot be loaded. Do not fall back to another one.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("{} cannot be read: {source}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        #[source]
        source: std::io::Error,
    },
    /// The configuration is invalid.
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
    Faulty(Vec<ConfigFieldError>),
    /// The configuration has no such node.
    #[error("there is no node {id}; the file lists {known:?}")]
    NoSuchNode {
        /// The requested id.
        id: u64,
        /// The configured ids.
        known: Vec<u64>,
    },
}

/// The location of a value, or of a missing one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// The file as a whole.
    File,
    /// In this line, counted from 1.
    Line(usize),
    /// In this environment variable.
    Variable(String),
}

/// One configuration error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigFieldError {
    /// The file's path as given.
    pub file: PathBuf,
    /// The location.
    pub place: Place,
    /// The key, such as `raft.heartbeat`; empty for a TOML syntax error.
    pub key: String,
    /// What is wrong, and what is allowed.
    pub problem: String,
}

impl fmt::Display for ConfigFieldError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.place {
            Place::File => write!(formatter, "{}: ", self.file.display())?,
            Place::Line(line) => write!(formatter, "{}:{line}: ", self.file.display())?,
            Place::Variable(name) => write!(formatter, "{name}: ")?,
        }
        if !self.key.is_empty() {
            write!(formatter, "{}: ", self.key)?;
        }
        formatter.write_str(&self.problem)
    }
}

/// The errors and warnings found so far in one file.
#[derive(Debug)]
pub(super) struct ConfigFieldErrors {
    file: PathBuf,
    found: Vec<ConfigFieldError>,
    warnings: Vec<ConfigFieldError>,
}

impl ConfigFieldErrors {
    pub(super) fn of(file: &Path) -> Self {
        Self { file: file.to_path_buf(), found: Vec::new(), warnings: Vec::new() }
    }

    pub(super) fn add(&mut self, place: &Place, key: impl Into<String>, problem: impl Into<String>) {
        self.found.push(self.new_error(place, key.into(), problem.into()));
    }

    /// Records a value that is accepted but probably unintended.
    pub(super) fn warn(&mut self, place: &Place, key: String, problem: String) {
        self.warnings.push(self.new_error(place, key, problem));
    }

    fn new_error(&self, place: &Place, key: String, problem: String) -> ConfigFieldError {
        ConfigFieldError { file: self.file.clone(), place: place.clone(), key, problem }
    }

    pub(super) fn into_warnings(self) -> Vec<String> {
        self.warnings.iter().map(ToString::to_string).collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    /// Returns the errors in file order.
    pub(super) fn into_error(mut self) -> ConfigError {
        self.found.shared_sort_by(|left, right| left.place.cmp(&right.place));
        ConfigError::Faulty(self.found)
    }
}

/// Returns the name in `known` of which `found` is most likely a misspelling.
pub(super) fn nearest<'a>(found: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let found = found.to_lowercase().replace('-', "_");
    known
        .into_iter()
        .map(|name| (distance(&found, name), name))
        .filter(|(distance, name)| *distance <= 2.max(name.len() / 3))
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_name_is_suggested_if_it_is_near() {
        let known = ["heartbeat", "election", "log_entries_kept"];
        assert_eq!(nearest("heartbeet", known), Some("heartbeat"));
        assert_eq!(nearest("haertbeat", known), Some("heartbeat"));
        assert_eq!(nearest("Log-Entries-Keep", known), Some("log_entries_kept"));
        assert_eq!(nearest("slots", known), None);
    }
}

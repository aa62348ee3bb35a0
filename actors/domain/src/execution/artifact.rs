//! Artifacts: the files that an attempt kept, as the log describes them.
//!
//! Does not contain: the content of the files. It is stored outside the log and verified against the digests.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::limits::{ARTIFACT_LIST_BYTES_MAX, ARTIFACT_PATH_BYTES_MAX, ARTIFACTS_MAX};
use crate::record::Hash;

/// Upper bound on the encoded size of an artifact, without the text of its path.
const FIXED_BYTES: usize = 48;

/// One file of an attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Artifact {
    /// Its path below the program's working directory; see [`is_path`].
    pub path: Arc<str>,
    /// Its size.
    pub bytes: u64,
    /// The SHA-256 digest of its content.
    pub sha256: Hash,
    /// Whether its owner could execute it.
    pub executable: bool,
    /// Whether it matched the action's `junit`, and so is a test report.
    pub junit: bool,
}

impl Artifact {
    /// A file that is neither executable nor a test report.
    #[must_use]
    pub fn new(path: &str, bytes: u64, sha256: Hash) -> Self {
        Self { path: path.into(), bytes, sha256, executable: false, junit: false }
    }
}

/// Whether `path` is a valid path of an artifact: relative, without empty, `.` or `..` components, and without
/// control characters. Joined to a directory, such a path stays inside it.
#[must_use]
pub fn is_path(path: &str) -> bool {
    path.len() <= ARTIFACT_PATH_BYTES_MAX
        && !path.contains(char::is_control)
        && path.split('/').all(|component| !matches!(component, "" | "." | ".."))
}

/// Upper bound on the encoded size of the entry for `path`.
#[must_use]
pub fn entry_bytes(path: &str) -> usize {
    FIXED_BYTES + path.len()
}

/// Upper bound on the encoded size of a list.
#[must_use]
pub fn list_bytes(artifacts: &[Artifact]) -> usize {
    artifacts.iter().map(|artifact| entry_bytes(&artifact.path)).sum()
}

/// Whether a list is small enough to be reported with an attempt's result.
#[must_use]
pub fn fits(artifacts: &[Artifact]) -> bool {
    artifacts.len() <= ARTIFACTS_MAX && list_bytes(artifacts) <= ARTIFACT_LIST_BYTES_MAX
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;

    #[test]
    fn a_path_cannot_leave_its_directory() {
        for path in ["a", "dist/app.tar.gz", ".hidden/..x", "a b/é"] {
            assert!(is_path(path), "{path}");
        }
        for path in ["", "/a", "a/", "a//b", "./a", "a/../b", "..", "a\nb", &"x".repeat(1_025)] {
            assert!(!is_path(path), "{path}");
        }
    }

    #[test]
    fn the_size_of_an_entry_is_an_upper_bound() {
        let path = "x".repeat(ARTIFACT_PATH_BYTES_MAX);
        let artifact = Artifact::new(&path, u64::MAX, Hash([0xff; 32]));
        assert!(codec::encode(&artifact).len() <= entry_bytes(&path));
    }
}

//! Artifacts: the files that an attempt kept, as the log describes them.
//!
//! Does not contain: the content of the files. It is stored outside the log and verified against the digests.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::NodeId;
use escapement_base::limits::{ARTIFACT_LIST_BYTES_MAX, ARTIFACT_PATH_BYTES_MAX, ARTIFACTS_MAX};
use serde::{Deserialize, Serialize};

use crate::messages::record::Hash;

/// Upper bound on the encoded size of an artifact, without the text of its path.
const FIXED_BYTES: usize = 48;

/// One file of an attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Artifact {
    /// The artifact's path below the program's working directory; see [`is_path`].
    pub path: Arc<str>,
    /// The artifact's size.
    pub bytes: u64,
    /// The SHA-256 digest of its content.
    pub sha256: Hash,
    /// Whether its owner could execute it.
    pub executable: bool,
    /// Whether it matched the action's `junit`, and so is a test report.
    pub junit: bool,
    /// The artifact's target, if it is a symbolic link; see [`link_destination`]. A link has no content.
    #[serde(with = "Since::<23>")]
    pub link: Option<Arc<str>>,
    /// On the first file that a worker or target has delivered: the node that received them all.
    #[serde(with = "Since::<23>")]
    pub stored_on: Option<NodeId>,
}

impl Artifact {
    /// A file that is neither executable nor a test report.
    #[must_use]
    pub fn new(path: &str, bytes: u64, sha256: Hash) -> Self {
        Self {
            path: path.into(),
            bytes,
            sha256,
            executable: false,
            junit: false,
            link: None,
            stored_on: None,
        }
    }

    /// A symbolic link.
    #[must_use]
    pub fn link(path: &str, target: &str) -> Self {
        Self { link: Some(target.into()), ..Self::new(path, 0, Hash::of(b"")) }
    }

    /// The digest that an approval covers: that of a file's content, or of a link's target after `link:`.
    #[must_use]
    pub(crate) fn covered_digest(&self) -> Hash {
        self.link.as_ref().map_or(self.sha256, |target| Hash::of_all(&[b"link:", target.as_bytes()]))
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

/// The path to which a link at `path` points, unless its target is absolute or may leave the artifacts. `..` is allowed
/// only at the start: after a name, which may be a link too, it could lead anywhere.
#[must_use]
pub fn link_destination(path: &str, target: &str) -> Option<String> {
    if target.is_empty() || target.starts_with('/') || target.len() > ARTIFACT_PATH_BYTES_MAX {
        return None;
    }
    let mut components: Vec<&str> = path.split('/').collect();
    components.pop();
    let mut rest = target.split('/').filter(|component| !matches!(*component, "" | ".")).peekable();
    while rest.next_if_eq(&"..").is_some() {
        components.pop()?;
    }
    components.extend(rest);
    Some(components.join("/")).filter(|destination| destination.is_empty() || is_path(destination))
}

/// Upper bound on the encoded size of the entry for `path`.
#[must_use]
pub fn entry_bytes(path: &str) -> usize {
    FIXED_BYTES + path.len()
}

/// Upper bound on the encoded size of a list.
#[must_use]
pub fn list_bytes(artifacts: &[Artifact]) -> usize {
    artifacts
        .iter()
        .map(|artifact| entry_bytes(&artifact.path) + artifact.link.as_deref().map_or(0, entry_bytes))
        .sum()
}

/// Whether a list is small enough to be reported with an attempt's result.
#[must_use]
pub fn fits(artifacts: &[Artifact]) -> bool {
    artifacts.len() <= ARTIFACTS_MAX && list_bytes(artifacts) <= ARTIFACT_LIST_BYTES_MAX
}

#[cfg(test)]
mod tests {
    use escapement_base::codec;

    use super::*;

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
    fn a_link_cannot_leave_the_artifacts() {
        assert_eq!(link_destination("a/b/c", "./../d/"), Some("a/d".into()));
        for target in ["", "/a", "../..", "d/../..", "d/..", "a\nb"] {
            assert_eq!(link_destination("a/b", target), None, "{target}");
        }
    }

    #[test]
    fn the_size_of_an_entry_is_an_upper_bound() {
        let path = "x".repeat(ARTIFACT_PATH_BYTES_MAX);
        let artifact = Artifact::new(&path, u64::MAX, Hash([0xff; 32]));
        assert!(codec::encode(&artifact).len() <= entry_bytes(&path));
    }
}

//! Decides which files of a working directory may become artifacts.
//!
//! The guardian reads artifacts, not the program. Invariant: collecting gives a task no file that the programs which its host
//! allows could not give it, and never a private one.

use std::collections::BTreeSet;
use std::fs::Metadata;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use super::{Launch, Wanted};
use crate::file_rules::is_within;

/// The rules for one attempt.
pub(super) struct Collectable {
    /// By device and inode, so that they are recognised under any name.
    private: BTreeSet<(u64, u64)>,
    /// When the attempt's own directory was created, by the clock that dates files.
    started_at: (i64, i64),
    /// The program's user, if only the files that it wrote may be kept.
    writer: Option<u32>,
}

pub(super) fn changed_at(found: &Metadata) -> (i64, i64) {
    (found.ctime(), found.ctime_nsec())
}

fn path_of(directory: &OwnedFd) -> io::Result<PathBuf> {
    std::fs::read_link(format!("/proc/self/fd/{}", directory.as_raw_fd()))
}

fn identity(path: &Path) -> Option<(u64, u64)> {
    std::fs::metadata(path).ok().map(|found| (found.dev(), found.ino()))
}

impl Collectable {
    /// Call it as the node's user, after the program has ended: a key may have been replaced meanwhile.
    pub(super) fn of(
        launch: &Launch,
        wanted: &Wanted,
        root: &OwnedFd,
        started_at: (i64, i64),
    ) -> io::Result<Self> {
        let files = &launch.files;
        let private = files.private.iter().filter_map(|path| identity(path)).collect();
        let mut rules = Self { private, started_at, writer: None };
        if launch.chosen_directory.is_none() {
            return Ok(rules);
        }
        let path = path_of(root)?;
        if path.starts_with(&launch.directory) {
            return Ok(rules);
        }
        if path.ancestors().filter_map(identity).any(|found| rules.private.contains(&found)) {
            return Err(io::Error::other("it holds the host's own keys, configuration or data"));
        }
        if files.sandbox.as_ref().is_some_and(|sandbox| !is_within(&path, sandbox.paths())) {
            return Err(io::Error::other("execution.sandbox of this host does not list it"));
        }
        let user = launch.run_as.map_or_else(|| rustix::process::geteuid().as_raw(), |run_as| run_as.uid);
        rules.writer =
            (!wanted.is_shell_allowed && !is_within(&path, &files.artifact_directories)).then_some(user);
        Ok(rules)
    }

    pub(super) fn is_private(&self, device: u64, inode: u64) -> bool {
        self.private.contains(&(device, inode))
    }

    pub(super) fn is_older_than_attempt(&self, file: &Metadata) -> bool {
        changed_at(file) < self.started_at
    }

    /// Whether a file is withheld because the attempt did not write it.
    pub(super) fn is_foreign(&self, file: &Metadata) -> bool {
        self.writer.is_some_and(|user| file.uid() != user || self.is_older_than_attempt(file))
    }
}

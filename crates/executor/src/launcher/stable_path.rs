//! A link through which a program finds its attempt's files after the data directory is renamed.
//!
//! A path in `/proc` would not do: another user, a sandbox or a child that closes descriptors cannot follow it. Neither would a
//! link in `/tmp`, where any user could take its name after a cleanup.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// How soon a link follows a rename.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A link to the parent of an attempt's directory, so that no path that a program gets ends in a link.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct StablePath(PathBuf);

impl StablePath {
    pub(crate) fn of(attempt: &str) -> Self {
        Self(format!("/run/escapement-{attempt}").into())
    }

    /// Returns the path of the directory through the link, unless this user cannot create that.
    pub(crate) fn create(&self, directory: &Path) -> Option<PathBuf> {
        symlink(directory.parent()?, &self.0).ok()?;
        Some(self.0.join(directory.file_name()?))
    }

    pub(crate) fn remove(&self) {
        // The next boot clears what stays.
        let _ = fs::remove_file(&self.0);
    }

    /// Starts a thread that keeps the link up to date until the sender is dropped.
    pub(super) fn follow(self) -> io::Result<(Sender<()>, JoinHandle<()>)> {
        let target = File::open(&self.0)?;
        let (stop, stopped) = mpsc::channel();
        let thread = std::thread::Builder::new().spawn(move || {
            while stopped.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let _ = self.point_to(&target);
            }
        })?;
        Ok((stop, thread))
    }

    fn point_to(&self, target: &File) -> io::Result<()> {
        let current = fs::read_link(format!("/proc/self/fd/{}", target.as_raw_fd()))?;
        // A directory that was removed may be restored at its old path.
        if current == fs::read_link(&self.0)? || !current.exists() {
            return Ok(());
        }

        let draft = self.0.with_extension("new");
        symlink(current, &draft)?;
        fs::rename(draft, &self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_leads_to_its_directory_after_a_rename() {
        let root = tempfile::tempdir().unwrap();
        let [link, old, new] = ["link", "old", "new"].map(|name| root.path().join(name));
        fs::create_dir_all(old.join("attempt")).unwrap();
        let link = StablePath(link);
        let path = link.create(&old.join("attempt")).unwrap();

        fs::rename(old, &new).unwrap();
        link.point_to(&File::open(new).unwrap()).unwrap();
        assert!(path.is_dir());
    }
}

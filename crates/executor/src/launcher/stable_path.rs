//! Links through which a program finds its attempt's files and its workspace after the data directory is renamed.
//!
//! A path in `/proc` would not do: another user, a sandbox or a child that closes descriptors cannot follow it. Neither would
//! `$XDG_RUNTIME_DIR`, which a logout removes.
//!
//! Invariant: links are created only in a directory that no other user can write to.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::Duration;

use escapement_domain::messages::record::Hash;
use rustix::fs::{Mode, OFlags};
use rustix::process::geteuid;
use serde::{Deserialize, Serialize};

/// How soon a link follows a rename.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The first of these that a user can write to has the directory of that user's links.
const PLACES: [&str; 2] = ["/run", "/tmp"];
const FOREIGN_LINK_AGE_MAX: Duration = Duration::from_secs(24 * 60 * 60);
const SHORT_NAME_DIGITS: usize = 16;
const TRAVERSABLE: u32 = 0o711;

/// A link to the parent of a directory, so that no path that a program gets ends in a link.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct StablePath {
    link: PathBuf,
    target: PathBuf,
    /// The directory, through the link.
    pub(crate) path: PathBuf,
}

impl StablePath {
    pub(crate) fn of_attempt(directory: &Path) -> Option<Self> {
        let name = directory.file_name()?.to_str()?;
        PLACES.iter().find_map(|place| Self::create(place.as_ref(), name, directory))
    }

    /// A path that leaves room for the sockets that programs create below it, whose whole path may have 107 bytes.
    pub(crate) fn short(directory: &Path) -> Option<Self> {
        let name = Hash::of(directory.as_os_str().as_encoded_bytes()).to_string();
        PLACES.iter().find_map(|place| Self::create(place.as_ref(), &name[..SHORT_NAME_DIGITS], directory))
    }

    /// The path is the same for all steps and attempts, and stays valid between them.
    pub(crate) fn of_workspace(files: &Path) -> Option<Self> {
        let workspace = files.parent()?;
        // Another agent on this machine can have a workspace of the same name.
        let name = format!("{}-{}", workspace.file_name()?.display(), workspace.metadata().ok()?.ino());
        PLACES.iter().find_map(|place| Self::create(place.as_ref(), &name, files))
    }

    fn create(place: &Path, name: &str, directory: &Path) -> Option<Self> {
        let links = place.join(format!("escapement-links-{}", geteuid().as_raw()));
        let link = links.join(name);
        let this = Self { path: link.join(directory.file_name()?), target: directory.parent()?.into(), link };
        this.write().ok()?;

        // Removed workspaces and killed guardians leave their links behind.
        for entry in fs::read_dir(links).into_iter().flatten().flatten() {
            if this.may_remove(&entry.path()) {
                let _ = fs::remove_file(entry.path());
            }
        }
        Some(this)
    }

    /// Whether another link's directory was removed. That of an agent in another mount namespace may be merely invisible here, so
    /// a link must also be old, unless its directory was beside this one's.
    fn may_remove(&self, link: &Path) -> bool {
        let is_own = || fs::read_link(link).is_ok_and(|target| target.parent() == self.target.parent());
        let age = || link.symlink_metadata().ok()?.modified().ok()?.elapsed().ok();
        matches!(link.try_exists(), Ok(false))
            && (is_own() || age().is_some_and(|age| age > FOREIGN_LINK_AGE_MAX))
    }

    pub(super) fn remove(&self) {
        // A later attempt removes what stays.
        let _ = fs::remove_file(&self.link);
    }

    fn is_current(&self) -> bool {
        fs::read_link(&self.link).is_ok_and(|found| found == self.target)
    }

    /// Creates or corrects the link. Returns a lock on its directory, which keeps systemd-tmpfiles out of that.
    fn write(&self) -> io::Result<File> {
        let links = open_own_directory(self.link.parent().ok_or(io::ErrorKind::NotFound)?)?;
        let _ = links.lock_shared();

        if symlink(&self.target, &self.link).is_err() && !self.is_current() {
            // The guardians of parallel steps correct the same link.
            let draft = self.link.with_extension(format!("new-{}", std::process::id()));
            symlink(&self.target, &draft)?;
            fs::rename(draft, &self.link)?;
        }
        Ok(links)
    }

    pub(super) fn open(&self) -> Option<OpenLink> {
        Some(OpenLink {
            target: File::open(&self.target).ok()?,
            _lock: self.write().ok()?,
            stable: self.clone(),
        })
    }
}

/// Creates a directory unless it exists, and fails if another user has taken its name.
fn open_own_directory(path: &Path) -> io::Result<File> {
    let _ = DirBuilder::new().mode(TRAVERSABLE).create(path);
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let directory = File::from(rustix::fs::open(path, flags, Mode::empty())?);
    if directory.metadata()?.uid() != geteuid().as_raw() {
        return Err(io::ErrorKind::PermissionDenied.into());
    }

    directory.set_permissions(Permissions::from_mode(TRAVERSABLE))?;
    Ok(directory)
}

/// A link that a running program uses.
pub(super) struct OpenLink {
    stable: StablePath,
    target: File,
    _lock: File,
}

impl OpenLink {
    fn update(&mut self) -> io::Result<()> {
        let current = fs::read_link(format!("/proc/self/fd/{}", self.target.as_raw_fd()))?;
        // A directory that was removed may be restored at its old path.
        if current.exists() {
            self.stable.target = current;
        }
        if !self.stable.is_current() {
            self._lock = self.stable.write()?;
        }
        Ok(())
    }
}

/// Starts a thread that keeps the links up to date until the sender is dropped.
pub(super) fn follow(mut links: Vec<OpenLink>) -> Option<(Sender<()>, JoinHandle<()>)> {
    if links.is_empty() {
        return None;
    }

    let (stop, stopped) = mpsc::channel();
    let thread = std::thread::Builder::new().spawn(move || {
        while stopped.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            for link in &mut links {
                let _ = link.update();
            }
        }
    });
    Some((stop, thread.ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_survives_a_rename_and_a_cleanup_but_not_its_directory() {
        let root = tempfile::tempdir().unwrap();
        let [old, new] = ["old", "new"].map(|name| root.path().join(name));
        fs::create_dir_all(old.join("files")).unwrap();
        let stable = StablePath::create(root.path(), "run", &old.join("files")).unwrap();
        let links = stable.link.parent().unwrap();
        let mut open = stable.open().unwrap();

        fs::rename(&old, &new).unwrap();
        open.update().unwrap();
        assert!(stable.path.is_dir());

        fs::remove_dir_all(links).unwrap();
        open.update().unwrap();
        assert!(stable.path.is_dir());

        fs::remove_dir_all(new).unwrap();
        // In another namespace, a file system is mounted on this directory.
        fs::create_dir(root.path().join("mount-point")).unwrap();
        symlink(root.path().join("mount-point/run"), links.join("foreign")).unwrap();
        StablePath::create(root.path(), "other", &old.join("files")).unwrap();
        assert!(!stable.link.is_symlink() && links.join("foreign").is_symlink());

        fs::remove_dir_all(links).and_then(|()| symlink(root.path(), links)).unwrap();
        assert!(StablePath::create(root.path(), "run", &old).is_none(), "the directory's name is taken");
    }
}

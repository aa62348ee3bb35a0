//! Chooses the executable that runs the launcher's two stages.
//!
//! Loading and relocating the whole program twice is most of the cost of a short program. `escapement-launcher`
//! contains only the launcher, and is used if it is installed beside this executable.
//!
//! Invariant: it is used only if it was built from the same launcher, and is as well protected against changes
//! as this executable. It stays open, so an upgrade does not affect a running node.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::fs::{Mode, OFlags};

use super::{LAUNCH_PROCESS, SELF_EXE};

const FILE_NAME: &str = "escapement-launcher";
/// The argument that makes a launcher print its [`fingerprint`].
pub(super) const PRINT_FINGERPRINT: &str = "fingerprint";
const GROUP_WRITABLE: u32 = 0o020;
const WORLD_WRITABLE: u32 = 0o002;

/// Identifies the release and the files that define a guardian's messages, which also change between releases.
pub(super) fn fingerprint() -> String {
    const SOURCES: u64 = checksum(include_bytes!("../launcher.rs"))
        ^ checksum(include_bytes!("collect.rs"))
        ^ checksum(include_bytes!("../container.rs"))
        ^ checksum(include_bytes!("../container/engine.rs"))
        ^ checksum(include_bytes!("../user.rs"));
    format!("{}-{SOURCES:016x}", env!("CARGO_PKG_VERSION"))
}

/// FNV-1a, which can run at compile time.
const fn checksum(mut bytes: &[u8]) -> u64 {
    let mut sum: u64 = 0xcbf2_9ce4_8422_2325;
    while let [byte, rest @ ..] = bytes {
        sum = (sum ^ *byte as u64).wrapping_mul(0x0100_0000_01b3);
        bytes = rest;
    }
    sum
}

/// `escapement-launcher` with its metadata when it was checked, or else this executable.
pub(crate) struct LauncherExecutable(Option<(File, Metadata)>);

impl LauncherExecutable {
    pub(crate) fn find() -> Self {
        let Ok(own) = std::env::current_exe() else { return Self(None) };
        let path = own.with_file_name(FILE_NAME);
        Self::open(&path).unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(path = %path.display(), %error, "cannot use the launcher, so programs start more slowly");
            }
            Self(None)
        })
    }

    fn open(path: &Path) -> io::Result<Self> {
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
        let found = file.metadata()?;
        let own = fs::metadata(SELF_EXE)?;
        if !found.is_file() || (found.uid(), found.gid()) != (own.uid(), own.gid()) {
            return Err(io::Error::other(
                "it must be a regular file with the same owner and group as escapement",
            ));
        }
        let directory = fs::metadata(path.parent().unwrap_or(path))?;
        let has_more_writers = found.mode() & !own.mode() & (GROUP_WRITABLE | WORLD_WRITABLE) != 0;
        if has_more_writers || directory.mode() & WORLD_WRITABLE != 0 {
            return Err(io::Error::other("other users can write to it or to its directory"));
        }
        let printed =
            Command::new(path_of(&file)).args([LAUNCH_PROCESS, PRINT_FINGERPRINT]).env_clear().output()?;
        if printed.stdout.trim_ascii() != fingerprint().as_bytes() {
            return Err(io::Error::other("it is from another build; install it together with escapement"));
        }
        Ok(Self(Some((file, found))))
    }

    /// The path for a child of this process to execute.
    pub(crate) fn path(&self) -> PathBuf {
        // `cp` overwrites a file in place.
        let version = |of: &Metadata| (of.len(), of.mtime(), of.mtime_nsec(), of.mode());
        match &self.0 {
            Some((file, checked)) if file.metadata().is_ok_and(|now| version(&now) == version(checked)) => {
                path_of(file)
            }
            _ => SELF_EXE.into(),
        }
    }
}

fn path_of(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use super::*;

    #[track_caller]
    fn check_rejected(path: &Path, reason: &str) {
        let error = LauncherExecutable::open(path).err().expect("an error").to_string();
        assert!(error.contains(reason), "{error}");
    }

    #[test]
    fn a_foreign_or_unprotected_file_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(FILE_NAME);
        // Children of parallel tests would inherit a descriptor of this process, and keep the file busy.
        assert!(Command::new("cp").arg("/bin/true").arg(&path).status().unwrap().success());
        check_rejected(&path, "another build");
        let link = directory.path().join("link");
        symlink(&path, &link).unwrap();
        check_rejected(&link, "regular file");
        for writable in [&path, directory.path()] {
            fs::set_permissions(writable, Permissions::from_mode(0o757)).unwrap();
            check_rejected(&path, "other users can write");
            fs::set_permissions(writable, Permissions::from_mode(0o755)).unwrap();
        }
    }

    #[test]
    fn a_deleted_file_is_still_used_but_an_overwritten_one_is_not() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "old").unwrap();
        let executable = LauncherExecutable(Some((file.reopen().unwrap(), fs::metadata(&file).unwrap())));
        let deleted = file.into_file();
        assert_eq!(fs::read(executable.path()).unwrap(), b"old");
        deleted.set_len(0).unwrap();
        assert_eq!(executable.path(), Path::new(SELF_EXE));
    }
}

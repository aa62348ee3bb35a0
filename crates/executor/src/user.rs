//! The user that programs run as, if it differs from the node's.
//!
//! Invariant: a process that switches to this user keeps none of the node's groups. It has the user's supplementary
//! groups, and can gain privileges through a setuid program, only if the host allows that for the user.

use std::ffi::CString;
use std::fs::Metadata;
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown, fchown};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::{fmt, io};

use nix::sys::prctl::set_no_new_privs;
use nix::unistd::{Gid, Uid, User, getgrouplist, setgid, setgroups, setuid};
use rustix::fs::{FileType, fstat};
use serde::{Deserialize, Serialize};

/// A user in the configuration: a name or `UID:GID`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ProgramUser(String);

impl ProgramUser {
    /// Parses a user. Root is accepted.
    #[must_use]
    pub fn any(text: &str) -> Option<Self> {
        let is_name = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b':');
        (is_name || text.parse::<RunAs>().is_ok()).then(|| Self(text.into()))
    }

    /// Finds a user among those that a host allows.
    ///
    /// # Errors
    /// A message that names the setting which lacks it.
    pub fn among(text: &str, users: &[Self]) -> Result<Self, String> {
        let found = users.iter().find(|user| user.0 == text).cloned();
        found.ok_or_else(|| format!("`{text}` is not a user in execution.process_users"))
    }

    /// The user's groups on this machine.
    pub(crate) fn groups(&self, run_as: RunAs) -> Result<Vec<u32>, UserError> {
        // Memberships go by name, and several names may share a uid.
        let name = if self.0.contains(':') {
            let known =
                User::from_uid(Uid::from_raw(run_as.uid)).map_err(|error| UserError::Users(error.into()))?;
            known.ok_or_else(|| UserError::Unknown(self.0.clone()))?.name
        } else {
            self.0.clone()
        };

        let name = CString::new(name).map_err(|error| UserError::Users(error.into()))?;
        let groups =
            getgrouplist(&name, Gid::from_raw(run_as.gid)).map_err(|error| UserError::Users(error.into()))?;
        Ok(groups.iter().map(|group| group.as_raw()).collect())
    }

    /// The user as written in the configuration.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0
    }
}

impl FromStr for ProgramUser {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let is_root = text.parse::<RunAs>().map_or(text == "root", |numbers| numbers.uid == 0);
        Self::any(text).filter(|_| !is_root).ok_or(())
    }
}

/// Why programs cannot run as another user.
#[derive(Debug, thiserror::Error)]
pub enum UserError {
    /// There is no such user on this machine.
    #[error("user `{0}` does not exist on this machine")]
    Unknown(String),
    /// The user database cannot be read.
    #[error("cannot read the user database of this machine")]
    Users(#[source] io::Error),
    /// The node is not root.
    #[error("only a node that runs as root can run programs as `{0}`")]
    NotRoot(String),
    /// The user cannot reach the working directories.
    #[error(
        "`{user}` cannot enter {}, which contains the programs' working directories: its mode is \
         {mode:03o}; run chmod o+x on it, or move node.data",
        path.display()
    )]
    Barred {
        /// The user.
        user: String,
        /// The directory.
        path: PathBuf,
        /// Its mode.
        mode: u32,
    },
}

/// User and group of a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunAs {
    pub(crate) uid: u32,
    pub(crate) gid: u32,
}

impl fmt::Display for RunAs {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}", self.uid, self.gid)
    }
}

impl FromStr for RunAs {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (uid, gid) = text.split_once(':').ok_or(())?;
        Ok(Self { uid: uid.parse().map_err(drop)?, gid: gid.parse().map_err(drop)? })
    }
}

/// Replaces the supplementary groups of this process.
pub(crate) fn set_groups(groups: &[u32]) -> nix::Result<()> {
    setgroups(&groups.iter().map(|group| Gid::from_raw(*group)).collect::<Vec<_>>())
}

/// The account details that a program gets in its environment.
#[derive(Clone, Debug)]
pub(crate) struct UserAccount {
    /// The user name, or the uid if there is no name.
    pub(crate) name: String,
    /// The home directory, which may not exist.
    pub(crate) home: Option<PathBuf>,
}

impl UserAccount {
    /// Looks up a user, or this process's user for `None`.
    pub(crate) fn of(run_as: Option<RunAs>) -> Self {
        let uid = run_as.map_or_else(Uid::effective, |run_as| Uid::from_raw(run_as.uid));
        match User::from_uid(uid) {
            Ok(Some(known)) => Self { name: known.name, home: Some(known.dir) },
            _ => Self { name: uid.to_string(), home: None },
        }
    }
}

impl RunAs {
    /// Looks up the user on this machine. Returns `None` if this process already runs as that user.
    pub(crate) fn find(user: &ProgramUser) -> Result<Option<Self>, UserError> {
        let ProgramUser(text) = user;
        let found = match text.parse() {
            Ok(numbers) => numbers,
            Err(()) => {
                let known = User::from_name(text).map_err(|error| UserError::Users(error.into()))?;
                let known = known.ok_or_else(|| UserError::Unknown(text.clone()))?;
                Self { uid: known.uid.as_raw(), gid: known.gid.as_raw() }
            }
        };
        match Uid::effective() {
            own if own.as_raw() == found.uid => Ok(None),
            own if own.is_root() => Ok(Some(found)),
            _ => Err(UserError::NotRoot(text.clone())),
        }
    }

    /// Checks that the user can traverse every directory of this absolute path.
    pub(crate) fn check_reachable(self, user: &ProgramUser, to: &Path) -> Result<(), UserError> {
        let blocked = to.ancestors().find_map(|path| {
            let found = std::fs::metadata(path).ok()?;
            (!self.may_traverse(&found)).then(|| (path.to_path_buf(), found.mode() & 0o777))
        });
        match blocked {
            Some((path, mode)) => Err(UserError::Barred { user: user.0.clone(), path, mode }),
            None => Ok(()),
        }
    }

    fn may_traverse(self, directory: &Metadata) -> bool {
        let bit = match () {
            () if directory.uid() == self.uid => 0o100,
            () if directory.gid() == self.gid => 0o010,
            () => 0o001,
        };
        directory.mode() & bit != 0
    }

    /// Makes the user the owner of a directory, with mode 0700.
    pub(crate) fn own(self, directory: &Path) -> io::Result<()> {
        std::fs::set_permissions(directory, std::fs::Permissions::from_mode(0o700))?;
        chown(directory, Some(self.uid), Some(self.gid))
    }

    /// Permanently switches this process to the user, and transfers ownership of its standard pipes.
    pub(crate) fn assume(self, groups: &[u32], allows_setuid: bool) -> io::Result<()> {
        let stdin = io::stdin();
        let stdout = io::stdout();
        let stderr = io::stderr();
        for pipe in [stdin.as_fd(), stdout.as_fd(), stderr.as_fd()] {
            // Lets the program reopen them by name. Anything but a pipe does not belong to the attempt.
            if FileType::from_raw_mode(fstat(pipe)?.st_mode) == FileType::Fifo {
                fchown(pipe, Some(self.uid), Some(self.gid))?;
            }
        }
        set_groups(groups)?;
        setgid(Gid::from_raw(self.gid))?;
        setuid(Uid::from_raw(self.uid))?;
        if !allows_setuid {
            set_no_new_privs()?;
        }
        Ok(())
    }
}

//! Takes the files of programs away when a node's disk is nearly full.
//!
//! An attempt may be supervised by another process, and the node may be unable to start, so they communicate through the directory. The
//! node marks it with the sticky bit, which needs no free space. An attempt holds a shared lock on its directories, and kills its program
//! when it sees the mark. The marked directory stays, empty, so that a later step can say what has happened.
//!
//! Invariant: an attempt that sees the mark fails, whatever its program's exit code is. Does not contain: which directories go, and when.

use std::fs::{self, File, Metadata, Permissions, TryLockError};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;
use std::time::Duration;

use escapement_actors::ports::AttemptEnd;
use escapement_domain::executions::failure::FailureClass;
use rustix::fs::{Mode, OFlags};

use super::program::Program;
use crate::failure;
use crate::output::Transcript;
use crate::removal::remove;

/// The sticky bit.
const MARK: u32 = 0o1000;
/// How often a running attempt checks for the mark.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// How often, and how far apart, the node checks whether the attempts have ended. One that hangs must not keep the disk full.
const RELEASE_POLLS_MAX: u32 = 250;
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Why a step cannot use a marked workspace.
pub(super) const EVICTED: &str = "it was removed for lack of disk space on its node";
const KILLED: &str = "killed: its files were removed for lack of disk space on its node";

/// Kills the attempts that use these workspaces or working directories, and then empties them. It blocks, and returns the result for each.
#[must_use]
pub fn evict(directories: &[&Path]) -> Vec<io::Result<()>> {
    let marked = Vec::from_iter(directories.iter().map(|path| mark(path)));

    // A program that still runs would keep the space of its open files.
    let is_in_use = |path: &&Path| {
        open(path).is_ok_and(|directory| matches!(directory.try_lock(), Err(TryLockError::WouldBlock)))
    };
    for _ in 0..RELEASE_POLLS_MAX {
        if !directories.iter().any(is_in_use) {
            break;
        }
        std::thread::sleep(RELEASE_POLL_INTERVAL);
    }

    let finish = |(path, marked): (&&Path, io::Result<()>)| match marked.and_then(|()| empty(path)) {
        // An attempt removes its own directories when it ends.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    };
    directories.iter().zip(marked).map(finish).collect()
}

/// Whether [`evict`] has marked a directory.
#[must_use]
pub fn is_evicted(directory: &Path) -> bool {
    has_mark(directory.symlink_metadata())
}

pub(super) fn has_mark(directory: io::Result<Metadata>) -> bool {
    directory.is_ok_and(|found| found.mode() & MARK != 0)
}

fn open(directory: &Path) -> io::Result<File> {
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(rustix::fs::open(directory, flags, Mode::empty())?.into())
}

fn mark(path: &Path) -> io::Result<()> {
    let directory = open(path)?;
    directory.set_permissions(Permissions::from_mode(directory.metadata()?.mode() | MARK))?;
    // Without the mark, a step after a power failure could find a part of the files. A full disk may refuse the sync, but must be freed.
    let _ = directory.sync_all();
    Ok(())
}

fn empty(directory: &Path) -> io::Result<()> {
    fs::read_dir(directory)?.try_for_each(|entry| remove(&entry?.path()))
}

/// The end of an attempt whose directory was marked. It is retried like any other death, unless it needs the run's workspace.
pub(super) fn killed(transcript: &Transcript) -> AttemptEnd {
    transcript.system(KILLED);
    failure(FailureClass::Died, KILLED).into()
}

/// The locks of an attempt on its working directory and its workspace.
pub(super) struct UsedDirectories(Vec<File>);

impl UsedDirectories {
    /// Locks those that exist.
    pub(super) fn of(program: &Program<'_>) -> Self {
        let paths = [Some(program.directory), program.workspace.and_then(Path::parent)];
        let directories = Vec::from_iter(paths.into_iter().flatten().flat_map(open));
        for directory in &directories {
            // Without the lock, the files only go before the program does.
            let _ = directory.try_lock_shared();
        }
        Self(directories)
    }

    pub(super) fn are_evicted(&self) -> bool {
        self.0.iter().any(|directory| has_mark(directory.metadata()))
    }

    pub(super) async fn until_evicted(&self) {
        while !self.are_evicted() {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

//! Removes a program's files, including directories that it made inaccessible to their owner.
//!
//! Invariants: symlinks are never followed. Descriptor and stack use are constant, however deep the tree.
//! Files that belong to another user or are protected stay, and cause an error.

use std::ffi::{CStr, CString};
use std::io;
use std::os::fd::{AsFd, AsRawFd as _, OwnedFd};
use std::path::Path;

use rustix::fs::{AtFlags, CWD, Dir, Mode, OFlags, chmod, openat, renameat, rmdir, unlinkat};
use rustix::io::Errno;

/// Removes a file or directory tree. A missing path is not an error.
///
/// # Errors
/// The system error for the first entry that cannot be removed.
pub fn remove(path: &Path) -> io::Result<()> {
    match unlinkat(CWD, path, AtFlags::empty()) {
        Err(Errno::ISDIR) => Ok(ignore_missing(flatten(path).and_then(|()| rmdir(path)))?),
        other => Ok(ignore_missing(other)?),
    }
}

/// Empties a directory by moving its nested directories up into it, level by level.
fn flatten(path: &Path) -> Result<(), Errno> {
    let top = open(CWD, path)?;
    let mut moved = 0;
    loop {
        let directories = unlink_files(&top)?;
        if directories.is_empty() {
            return Ok(());
        }
        for name in directories {
            let Some(below) = if_exists(open(&top, &*name))? else { continue };
            for deeper in unlink_files(&below)? {
                // Moving a directory requires write permission on it.
                ignore_missing(open(&below, &*deeper).map(drop))?;
                ignore_missing(move_up(&below, &deeper, &top, &mut moved))?;
            }
            ignore_missing(unlinkat(&top, &*name, AtFlags::REMOVEDIR))?;
        }
    }
}

/// Opens a directory with `O_PATH` and makes it readable and writable for its owner.
fn open(parent: impl AsFd, name: impl rustix::path::Arg) -> Result<OwnedFd, Errno> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let place = openat(parent, name, flags, Mode::empty())?;
    // Use the descriptor, so that a symlink cannot be swapped in. Failure is fine: another user's directory
    // may be empty.
    let _ = chmod(format!("/proc/self/fd/{}", place.as_raw_fd()), Mode::RWXU);
    Ok(place)
}

/// Removes all entries except directories, and returns the names of those.
fn unlink_files(place: &OwnedFd) -> Result<Vec<CString>, Errno> {
    let mut directories = Vec::new();
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    for entry in Dir::new(openat(place, c".", flags, Mode::empty())?)? {
        let entry = entry?;
        let name = entry.file_name();
        if name == c"." || name == c".." {
            continue;
        }
        match unlinkat(place, name, AtFlags::empty()) {
            Err(Errno::ISDIR) => directories.push(name.to_owned()),
            other => ignore_missing(other)?,
        }
    }
    Ok(directories)
}

/// Moves a directory to an unused name. `moved` is the name counter.
fn move_up(from: &OwnedFd, name: &CStr, to: &OwnedFd, moved: &mut u64) -> Result<(), Errno> {
    loop {
        *moved += 1;
        match renameat(from, name, to, moved.to_string()) {
            Err(Errno::EXIST | Errno::NOTEMPTY | Errno::NOTDIR) => {}
            other => return other,
        }
    }
}

/// Maps `ENOENT` to `None`: a guardian and a node may remove the same tree concurrently.
fn if_exists<T>(result: Result<T, Errno>) -> Result<Option<T>, Errno> {
    match result {
        Err(Errno::NOENT) => Ok(None),
        other => other.map(Some),
    }
}

fn ignore_missing(result: Result<(), Errno>) -> Result<(), Errno> {
    if_exists(result).map(drop)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use rustix::fs::mkdirat;

    use super::super::fixtures::as_unprivileged_user;
    use super::*;

    fn set(path: &Path, mode: u32) {
        fs::set_permissions(path, Permissions::from_mode(mode)).expect("its owner's");
    }

    #[test]
    fn inaccessible_directories_are_removed_and_symlinks_are_not_followed() {
        let place = tempfile::tempdir().expect("a temporary directory");
        as_unprivileged_user(place.path(), || {
            let left = place.path().join("left");
            let other = place.path().join("other");
            for directory in ["left/a/b/c", "left/read-only/empty", "left/1/2", "other"] {
                fs::create_dir_all(place.path().join(directory)).expect("made");
            }
            for file in ["left/a/b/c/file", "left/read-only/file", "left/1/2/1", "left/2", "other/file"] {
                fs::write(place.path().join(file), "").expect("written");
            }
            symlink(&other, left.join("a/b/link")).expect("a link");
            symlink("nowhere", left.join("dangling")).expect("a link");
            set(&other, 0o500);
            for (closed, mode) in [("a/b/c", 0), ("a/b", 0), ("a", 0o100), ("read-only", 0o500), ("", 0)] {
                set(&left.join(closed), mode);
            }
            let refused = fs::remove_dir_all(&left).expect_err("it is inaccessible");
            assert_eq!(refused.kind(), io::ErrorKind::PermissionDenied);

            remove(&left).expect("removed");
            assert!(!fs::exists(&left).expect("accessible"));
            assert!(fs::exists(other.join("file")).expect("accessible"));
            assert_eq!(fs::metadata(&other).expect("accessible").permissions().mode() & 0o777, 0o500);
            remove(&left).expect("already removed");
        });
    }

    #[test]
    fn a_very_deep_tree_is_removed() {
        let place = tempfile::tempdir().expect("a temporary directory");
        let left = place.path().join("left");
        fs::create_dir(&left).expect("made");
        let mut here = open(CWD, &left).expect("opened");
        for _ in 0..3_000 {
            mkdirat(&here, "deeper", Mode::RWXU).expect("made");
            here = open(&here, "deeper").expect("opened");
        }
        remove(&left).expect("removed");
        assert!(!fs::exists(&left).expect("accessible"));
    }

    #[test]
    fn a_file_that_cannot_be_removed_is_an_error() {
        let place = tempfile::tempdir().expect("a temporary directory");
        as_unprivileged_user(place.path(), || {
            fs::write(place.path().join("file"), "").expect("written");
            set(place.path(), 0o500);
            let error = remove(&place.path().join("file")).expect_err("the directory is read-only");
            assert_eq!(error.kind(), io::ErrorKind::PermissionDenied);
            set(place.path(), 0o700);
        });
    }
}

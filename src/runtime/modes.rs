//! Restricts the data directory to its owner.
//!
//! New files are private from the start (see
//! [`keep_files_private`](escapement_executor::keep_files_private)). This module fixes files from an earlier
//! release, or from a copy that lost its modes. It does not touch files that the node did not create.

use std::fs::{self, Metadata, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

/// The entries that a node creates in its data directory.
const NODE_FILES: [&str; 22] = [
    "LOCK",
    "identity",
    "raft-log",
    "raft-synced",
    "raft-peers",
    "raft-recovering",
    "snapshots",
    "events",
    "store",
    "store.damaged",
    "output",
    "artifacts",
    "work",
    "jwt.key",
    "master.key",
    "data.key",
    "data.key.copy",
    "quarantine",
    "repairs",
    "scrub.json",
    "admin.token",
    super::spare_space::SPARE,
];
/// The permission bits of group and others.
const OTHERS: u32 = 0o077;
/// Lets others traverse a directory but not list it.
const TRAVERSABLE: u32 = 0o711;

/// Removes group and other permissions from the node's files. If programs run as a separate user, their
/// working directories are below the data directory, so it stays traversable.
pub(super) fn restrict_permissions(data: &Path, traversable: bool) {
    match NODE_FILES.iter().try_for_each(|name| restrict_tree(&data.join(name))) {
        Ok(()) => set_traversable(data, traversable),
        Err(error) => {
            tracing::warn!(data = %data.display(), %error, "cannot restrict permissions: other users may be able to read the data directory");
        }
    }
}

/// Sets the mode of the data directory itself. systemd resets it to `StateDirectoryMode` before every command
/// of the unit, including `ExecReload`.
pub(super) fn set_traversable(data: &Path, traversable: bool) {
    let set = if traversable {
        fs::set_permissions(data, Permissions::from_mode(TRAVERSABLE))
    } else {
        fs::metadata(data).and_then(|found| restrict(data, &found))
    };
    if let Err(error) = set {
        tracing::warn!(data = %data.display(), %error, "cannot set the mode of the data directory");
    }
}

/// Restricts a file or directory tree to its owner, if it exists. Symlinks and their targets are skipped.
fn restrict_tree(path: &Path) -> io::Result<()> {
    let found = match fs::symlink_metadata(path) {
        Ok(found) if found.is_symlink() => return Ok(()),
        Ok(found) => found,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    };
    restrict(path, &found)?;
    if found.is_dir() {
        for entry in fs::read_dir(path)? {
            restrict_tree(&entry?.path())?;
        }
    }
    Ok(())
}

fn restrict(path: &Path, found: &Metadata) -> io::Result<()> {
    let mode = found.permissions().mode();
    if mode & OTHERS == 0 {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::symlink_metadata(path).expect("it exists").permissions().mode() & 0o7777
    }

    #[test]
    fn the_data_directory_is_restricted_to_its_owner() {
        let place = tempfile::tempdir().expect("a temporary directory");
        let data = place.path().join("data");
        fs::create_dir_all(data.join("store/blobs")).expect("made");
        let files =
            ["store/db", "store/blobs/1", "admin.token", "notes-of-somebody"].map(|name| data.join(name));
        for file in &files {
            fs::write(file, "").expect("written");
            fs::set_permissions(file, Permissions::from_mode(0o644)).expect("set");
        }
        fs::set_permissions(&data, Permissions::from_mode(0o755)).expect("set");
        std::os::unix::fs::symlink(&files[3], data.join("store/link")).expect("linked");
        restrict_permissions(&data, false);
        assert_eq!(files.each_ref().map(|file| mode(file)), [0o600, 0o600, 0o600, 0o644]);
        assert_eq!(
            [&data, &data.join("store"), &data.join("store/blobs")].map(|path| mode(path)),
            [0o700; 3]
        );
        restrict_permissions(&data, true);
        assert_eq!(mode(&data), 0o711);
        restrict_permissions(&data, false);
        assert_eq!(mode(&data), 0o700);
    }
}

//! Measures a disk, and the files on it.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use escapement_actors::ports::{Clock as _, DiskMonitor, DiskUse, Space};
use escapement_node::clock::SystemClock;

/// The unit of `st_blocks` (stat(2)) on every file system.
const BLOCK_BYTES: u64 = 512;
/// The pause after a measurement as a multiple of its duration, because programs can leave any number of files.
const PAUSE_FACTOR: u32 = 50;

/// The disk of an agent's data directory.
pub(crate) struct AgentDisk(pub(crate) PathBuf);

impl DiskMonitor for AgentDisk {
    fn space(&self) -> io::Result<Space> {
        disk_space(&self.0)
    }

    fn used(&self) -> DiskUse {
        DiskUse::default()
    }
}

/// The size and the free space of the disk with this path.
pub fn disk_space(path: &Path) -> io::Result<Space> {
    let found = rustix::fs::statvfs(path)?;
    let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
    Ok(Space { size: bytes(found.f_blocks), free: bytes(found.f_bavail) })
}

/// Disk usage of a file or directory tree in bytes, or 0 if it has disappeared. Symbolic links are not followed.
pub fn disk_usage(path: &Path) -> u64 {
    let Ok(top) = fs::symlink_metadata(path) else { return 0 };
    let mut blocks = top.blocks();
    let mut directories = Vec::from_iter(top.is_dir().then(|| path.to_owned()));
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let Ok(found) = entry.metadata() else { continue };
            blocks += found.blocks();
            if found.is_dir() {
                directories.push(entry.path());
            }
        }
    }
    blocks * BLOCK_BYTES
}

/// Runs a measurement, and also returns how long to wait before the next one.
pub fn paced<T>(measure: impl FnOnce() -> T) -> (T, Duration) {
    let began = SystemClock.monotonic();
    let measured = measure();
    (measured, SystemClock.monotonic().saturating_sub(began) * PAUSE_FACTOR)
}

//! Lets a node start on a full disk.
//!
//! A node exits when it cannot write, and must write to start. A start on a full disk evicts the files of programs. For a disk that
//! something else has filled, the node holds some space in a file while there is room, and the start deletes that.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::disk_space::{DiskSpaceWatch, Level};
use escapement_agent::{disk_space, disk_usage};
use rustix::fs::{FallocateFlags, fallocate};

use super::disk::snapshot_bytes;
use super::eviction::{Eviction, free, survey};

pub(super) const SPARE: &str = "spare";
/// A start needs this many bytes, but at most this fraction of the disk, and room for a snapshot.
const START_BYTES: u64 = 32 << 20;
const START_PART: u64 = 32;
/// Interval between checks of the file's size.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

fn start_bytes(data: &Path) -> io::Result<u64> {
    Ok(START_BYTES.min(disk_space(data)?.size / START_PART) + snapshot_bytes(data))
}

/// Frees the space that a start needs. The caller has locked the directory, and logs the evictions.
pub(super) fn make_room(data: &Path) -> Vec<Eviction> {
    // If the free space is unknown, writes show whether it suffices.
    let Ok(wanted) = start_bytes(data) else { return Vec::new() };
    let lack = || disk_space(data).map_or(0, |space| wanted.saturating_sub(space.free));
    if lack() == 0 {
        return Vec::new();
    }

    // The programs of the host still run, and one that is filling the disk would take the spare space too. If a small one does, it
    // exceeds the allowance at the next start.
    let files = survey(data);
    let evictions = free(files, lack(), wanted / 2);
    if lack() > 0 {
        // It is absent if an earlier start has needed it.
        let _ = fs::remove_file(data.join(SPARE));
    }
    evictions
}

/// Holds the space for the next start, for the lifetime of the node.
pub(super) async fn keep_spare_space(data: PathBuf, watch: Arc<DiskSpaceWatch>) {
    let mut has_warned = false;
    loop {
        if watch.level() == Level::Ample
            && let Err(error) = hold(&data)
            && !std::mem::replace(&mut has_warned, true)
        {
            tracing::warn!(%error, "cannot set disk space aside: this node may be unable to start on a full disk");
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

fn hold(data: &Path) -> io::Result<()> {
    let path = data.join(SPARE);
    let wanted = start_bytes(data)?;
    let held = disk_usage(&path);
    // It shrinks with the state, and never takes most of what is left.
    if (wanted..2 * wanted).contains(&held) || disk_space(data)?.free < 2 * wanted {
        return Ok(());
    }
    // Its length stays 0, so that copies of the directory do not grow.
    let file = File::options().create(true).write(true).truncate(held > wanted).open(path)?;
    Ok(fallocate(file, FallocateFlags::KEEP_SIZE, 0, wanted)?)
}

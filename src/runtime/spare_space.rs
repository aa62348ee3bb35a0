//! Lets a node start on a full disk.
//!
//! A node exits when it cannot write, and must write to start. While there is room, it therefore holds some space in a file, which a
//! start on a full disk deletes. If that is used up too, the start deletes the largest directories of programs.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::disk_space::{DiskSpaceWatch, Level};
use escapement_agent::{WORKSPACES, disk_space, disk_usage};
use escapement_executor::remove_tree;
use rustix::fs::{FallocateFlags, fallocate};

use super::disk::snapshot_bytes;
use super::host::HOST;

pub(super) const SPARE: &str = "spare";
/// The working directories of programs, in the directory of a node and in that of its host.
const WORK: &str = "work";
/// A start needs this many bytes, but at most this fraction of the disk, and room for a snapshot.
const START_BYTES: u64 = 32 << 20;
const START_PART: u64 = 32;
/// Interval between checks of the file's size.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

fn start_bytes(data: &Path) -> io::Result<u64> {
    Ok(START_BYTES.min(disk_space(data)?.size / START_PART) + snapshot_bytes(data))
}

/// Frees the space that a start needs. The caller has locked the directory. Returns the directories of programs that it removed.
pub(super) fn make_room(data: &Path) -> Vec<PathBuf> {
    // If the free space is unknown, writes show whether it suffices.
    let Ok(wanted) = start_bytes(data) else { return Vec::new() };
    let lack = |bytes: u64| disk_space(data).map_or(0, |space| bytes.saturating_sub(space.free));
    if lack(wanted) == 0 {
        return Vec::new();
    }
    // It is absent if an earlier start has needed it.
    let _ = fs::remove_file(data.join(SPARE));

    // Work is given up only for less than the file holds, so that the file alone suffices.
    let lack = lack(wanted / 2);
    if lack == 0 {
        return Vec::new();
    }
    let host = data.join(HOST);
    let mut removed = largest_directories(&[data.join(WORK), host.join(WORK), host.join(WORKSPACES)], lack);
    removed.retain(|directory| remove_tree(directory).is_ok());
    removed
}

/// The fewest entries of these directories that together have `bytes`; none if all have less.
fn largest_directories(parents: &[PathBuf], bytes: u64) -> Vec<PathBuf> {
    let entries = parents.iter().flat_map(fs::read_dir).flatten().flatten();
    let mut sized = Vec::from_iter(entries.map(|entry| (disk_usage(&entry.path()), entry.path())));
    sized.sort_unstable();

    let mut chosen = Vec::new();
    let mut total = 0;
    while total < bytes {
        let Some((size, path)) = sized.pop() else { return Vec::new() };
        total += size;
        chosen.push(path);
    }
    chosen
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_directories_are_given_up_and_only_if_that_suffices() {
        let parent = tempfile::tempdir().unwrap();
        for (name, mib) in [("a", 1), ("b", 3), ("c", 2)] {
            fs::create_dir(parent.path().join(name)).unwrap();
            fs::write(parent.path().join(name).join("file"), vec![1; mib << 20]).unwrap();
        }
        let parents = [parent.path().join("absent"), parent.path().to_owned()];
        assert_eq!(largest_directories(&parents, 4 << 20), ["b", "c"].map(|name| parent.path().join(name)));
        assert!(largest_directories(&parents, 7 << 20).is_empty());
    }
}

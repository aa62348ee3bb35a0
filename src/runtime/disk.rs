//! Free space on the data disk, and the node's disk usage by kind of data.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use escapement_actors::ports::{DiskMonitor, DiskUse, Space};
use escapement_telemetry::Metrics;
use parking_lot::Mutex;

use super::history_limit::HistorySize;

/// Subdirectory names. Damaged read models that were moved aside count as read models.
const RAFT_LOG: &str = "raft-log";
const SNAPSHOTS: &str = "snapshots";
const EVENT_LOG: &str = "events";
const READ_MODELS: [&str; 2] = ["store", "store.damaged"];
const OUTPUT: [&str; 2] = ["output", "artifacts"];
/// Interval between measurements, which may walk many files.
const MEASURE_INTERVAL: Duration = Duration::from_secs(5);
/// The unit of `st_blocks` (stat(2)) on every file system.
const BLOCK_BYTES: u64 = 512;

/// The data disk of a running node.
#[derive(Debug)]
pub(super) struct DataDisk {
    data: PathBuf,
    used: Mutex<DiskUse>,
}

impl DataDisk {
    /// Measures the directory's usage on a background thread until the returned value is dropped.
    pub(super) fn watch(data: &Path, metrics: Metrics) -> io::Result<Arc<Self>> {
        let disk = Arc::new(Self::new(data));
        let watched = Arc::downgrade(&disk);
        std::thread::Builder::new().name("disk".into()).spawn(move || {
            while let Some(disk) = watched.upgrade() {
                metrics.disk_used_is(disk.measure());
                if let Ok(space) = disk.space() {
                    metrics.disk_free.set(space.free);
                }
                drop(disk);
                std::thread::sleep(MEASURE_INTERVAL);
            }
        })?;
        Ok(disk)
    }

    fn new(data: &Path) -> Self {
        Self { data: data.to_path_buf(), used: Mutex::default() }
    }

    /// Walks all files.
    fn measure(&self) -> DiskUse {
        let taken = |name| disk_usage(&self.data.join(name));
        let used = DiskUse {
            raft_log: taken(RAFT_LOG),
            snapshots: taken(SNAPSHOTS),
            event_log: taken(EVENT_LOG),
            read_models: READ_MODELS.into_iter().map(taken).sum(),
            output: OUTPUT.into_iter().map(taken).sum(),
        };
        *self.used.lock() = used;
        used
    }

    /// Bytes of the largest snapshot.
    fn snapshot(&self) -> u64 {
        let entries = fs::read_dir(self.data.join(SNAPSHOTS)).into_iter().flatten().flatten();
        entries.filter_map(|entry| Some(entry.metadata().ok()?.len())).max().unwrap_or(0)
    }
}

impl DiskMonitor for DataDisk {
    fn space(&self) -> io::Result<Space> {
        let found = rustix::fs::statvfs(&self.data)?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        // Reserve space for the next snapshot: it is written before the old one is deleted, and a node that
        // cannot write it exits.
        let free = bytes(found.f_bavail).saturating_sub(self.snapshot());
        Ok(Space { size: bytes(found.f_blocks), free })
    }

    fn used(&self) -> DiskUse {
        *self.used.lock()
    }
}

/// Measures the history in a data directory. The compaction snapshot holds state, so its bytes do not count.
pub(super) fn history_size(data: &Path, base_bytes: u64) -> HistorySize {
    let [events, output, store] =
        [EVENT_LOG, OUTPUT[0], READ_MODELS[0]].map(|name| disk_usage(&data.join(name)));
    HistorySize { files: events.saturating_sub(base_bytes) + output, store }
}

/// Disk usage of a file or directory tree in bytes, or 0 if it has disappeared.
fn disk_usage(path: &Path) -> u64 {
    let Ok(found) = fs::symlink_metadata(path) else { return 0 };
    let entries = found.is_dir().then(|| fs::read_dir(path)).into_iter().flatten().flatten().flatten();
    found.blocks() * BLOCK_BYTES + entries.map(|entry| disk_usage(&entry.path())).sum::<u64>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_usage_is_reported_by_kind() {
        let place = tempfile::tempdir().expect("a temporary directory");
        let disk = DataDisk::new(place.path());
        assert_eq!(disk.used(), DiskUse::default());
        let files = [
            ("raft-log/1", 100_000),
            ("store/blobs/7", 200_000),
            ("snapshots/2", 300_000),
            ("events/1", 400_000),
            ("output/1", 250_000),
            ("artifacts/1", 250_000),
        ];
        for (file, bytes) in files {
            let path = place.path().join(file);
            fs::create_dir_all(path.parent().expect("a directory")).expect("made");
            fs::write(path, vec![1; bytes]).expect("written");
        }
        let used = disk.measure();
        assert_eq!(disk.used(), used);
        let found = [used.raft_log, used.read_models, used.snapshots, used.event_log, used.output];
        for (found, written) in found.into_iter().zip([100_000, 200_000, 300_000, 400_000, 500_000]) {
            assert!((written..written + 50_000).contains(&found), "{used:?}");
        }
        let Space { size, free } = disk.space().expect("space");
        assert!(free < size, "space is reserved for the next snapshot");
    }
}

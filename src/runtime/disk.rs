//! Free space on the data disk, and the node's disk usage by kind of data.
//!
//! Invariant: every file in the data directory is counted once. Whatever has no kind of its own counts as `other`.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use escapement_actors::ports::{Clock as _, DiskMonitor, DiskUse, OtherDiskUse, Space};
use escapement_agent::{WORKSPACES, disk_space, disk_usage, paced};
use escapement_node::clock::SystemClock;
use escapement_telemetry::Metrics;
use parking_lot::Mutex;

use super::history_limit::HistorySize;
use super::host::HOST;

/// Subdirectory names. Damaged read models that were moved aside count as read models.
const RAFT_LOG: &str = "raft-log";
const SNAPSHOTS: &str = "snapshots";
const EVENT_LOG: &str = "events";
const READ_MODELS: [&str; 2] = ["store", "store.damaged"];
const OUTPUT: [&str; 2] = ["output", "artifacts"];
/// The shortest interval between measurements, which may walk many files.
const MEASURE_INTERVAL: Duration = Duration::from_secs(5);

/// The data disk of a running node.
#[derive(Debug)]
pub(super) struct DataDisk {
    data: PathBuf,
    used: Mutex<(DiskUse, OtherDiskUse)>,
}

impl DataDisk {
    /// Measures the directory's usage on a background thread until the returned value is dropped.
    pub(super) fn watch(data: &Path, metrics: Metrics) -> io::Result<Arc<Self>> {
        let disk = Arc::new(Self::new(data));
        let watched = Arc::downgrade(&disk);
        std::thread::Builder::new().name("disk".into()).spawn(move || {
            let mut measure_at = Duration::ZERO;
            while let Some(disk) = watched.upgrade() {
                if SystemClock.monotonic() >= measure_at {
                    let ((), pause) = paced(|| disk.measure());
                    measure_at = SystemClock.monotonic() + pause;
                    metrics.disk_used_is(disk.used());
                    metrics.disk_used_besides_is(disk.used_besides());
                }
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
    fn measure(&self) {
        let mut used = DiskUse::default();
        let mut besides = OtherDiskUse::default();
        let workspaces = self.data.join(HOST).join(WORKSPACES);
        let outside_host = entries(&self.data).filter(|entry| entry.file_name() != HOST);
        for entry in outside_host.chain(entries(&self.data.join(HOST))) {
            let path = entry.path();
            let kind = match path.strip_prefix(&self.data).ok().and_then(Path::to_str).unwrap_or_default() {
                RAFT_LOG => &mut used.raft_log,
                SNAPSHOTS => &mut used.snapshots,
                EVENT_LOG => &mut used.event_log,
                name if READ_MODELS.contains(&name) => &mut used.read_models,
                name if OUTPUT.contains(&name) => &mut used.output,
                _ if path == workspaces => &mut besides.workspaces,
                _ => &mut besides.other,
            };
            *kind += disk_usage(&path);
        }
        *self.used.lock() = (used, besides);
    }
}

impl DiskMonitor for DataDisk {
    fn space(&self) -> io::Result<Space> {
        let space = disk_space(&self.data)?;
        // Reserve space for the next snapshot: it is written before the old one is deleted, and a node that
        // cannot write it exits.
        Ok(Space { free: space.free.saturating_sub(snapshot_bytes(&self.data)), ..space })
    }

    fn used(&self) -> DiskUse {
        self.used.lock().0
    }

    fn used_besides(&self) -> OtherDiskUse {
        self.used.lock().1
    }
}

fn entries(directory: &Path) -> impl Iterator<Item = fs::DirEntry> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten()
}

/// The length of the Raft log in a data directory, without the blocks that a file system allocates in advance.
pub(super) fn raft_log_bytes(data: &Path) -> u64 {
    entries(&data.join(RAFT_LOG)).filter_map(|entry| Some(entry.metadata().ok()?.len())).sum()
}

/// Bytes of the largest snapshot in a data directory.
pub(super) fn snapshot_bytes(data: &Path) -> u64 {
    entries(&data.join(SNAPSHOTS)).filter_map(|entry| Some(entry.metadata().ok()?.len())).max().unwrap_or(0)
}

/// Measures the history in a data directory. The compaction snapshot holds state, so its bytes do not count.
pub(super) fn history_size(data: &Path, compaction_bytes: u64) -> HistorySize {
    let [events, output, store] =
        [EVENT_LOG, OUTPUT[0], READ_MODELS[0]].map(|name| disk_usage(&data.join(name)));
    HistorySize { files: events.saturating_sub(compaction_bytes) + output, store }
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
            ("host/workspaces/1/files/a", 600_000),
            ("host/work/1/a", 300_000),
            ("of-a-later-feature/1", 400_000),
        ];
        for (file, bytes) in files {
            let path = place.path().join(file);
            fs::create_dir_all(path.parent().expect("a directory")).expect("made");
            fs::write(path, vec![1; bytes]).expect("written");
        }
        disk.measure();
        let DiskUse { raft_log, snapshots, event_log, read_models, output } = disk.used();
        let OtherDiskUse { workspaces, other } = disk.used_besides();
        let found = [raft_log, read_models, snapshots, event_log, output, workspaces, other];
        for (bytes, written) in found.into_iter().zip((1..).map(|kind| kind * 100_000)) {
            assert!((written..written + 50_000).contains(&bytes), "{found:?}");
        }
        let Space { size, free } = disk.space().expect("space");
        assert!(free < size, "space is reserved for the next snapshot");
    }
}

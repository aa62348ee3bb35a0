//! Removes the workspaces of runs that have ended, and reports the size of all.
//!
//! Each heartbeat lists the workspaces on disk, and its response says which runs have ended, so a crash needs no recovery. The
//! modification time of a workspace is when its run was last known to be open. That of a failed run is *kept* for a retry: for a
//! day, or until the disk is near its reserve.
//!
//! Invariant: a workspace is removed only after a response has said that its run has ended, however long the host was cut off.
//! Does not contain: the eviction by which a node empties the workspaces of open runs.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::thread::{self, Thread};
use std::time::{Duration, SystemTime};

use escapement_actors::agent::{Cluster, SyncError};
use escapement_actors::disk_space::DiskSpaceWatch;
use escapement_actors::ports::Clock as _;
use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_domain::hosts::protocol::{SyncRequest, SyncResponse, WORKSPACES_MAX};
use escapement_executor::{WORKSPACES_FACT, remove_tree, run_of_workspace};
use escapement_node::clock::SystemClock;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::disk::{disk_usage, paced};

/// The directory of workspaces, in that of a host.
pub const WORKSPACES: &str = "workspaces";
/// How long the workspace of a run that did not succeed is kept.
const KEEP_FAILED: Duration = Duration::from_secs(24 * 3600);
/// The shortest time between two questions about such a run, whose task may have been deleted.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How often the free space is checked while a workspace is kept.
const SPACE_INTERVAL: Duration = Duration::from_millis(250);
/// How often a removal that has failed is repeated.
const REMOVAL_RETRY_INTERVAL: Duration = Duration::from_secs(600);
/// The shortest time between two measurements of the size.
const MEASURE_INTERVAL: Duration = Duration::from_secs(5);
/// The shortest time between two changes of the reported size, because each is an event.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// Ends the name of a workspace that is being removed.
const REMOVED: &str = ".removed";

/// Makes the heartbeats of the host with this directory remove its workspaces.
pub fn sweeping_workspaces(
    cluster: Arc<dyn Cluster>,
    directory: &Path,
    disk_space: Arc<DiskSpaceWatch>,
) -> Arc<dyn Cluster> {
    let sweeper = Arc::new(Sweeper::new(directory.join(WORKSPACES), disk_space));
    Arc::new(SweepingCluster { cluster, sweeper, remover: Mutex::default() })
}

struct SweepingCluster {
    cluster: Arc<dyn Cluster>,
    sweeper: Arc<Sweeper>,
    remover: Mutex<Option<Thread>>,
}

impl SweepingCluster {
    /// The thread that removes workspaces, because a large tree must not delay a heartbeat. A host that never had one needs none.
    fn remover(&self) -> Option<Thread> {
        let mut remover = self.remover.lock();
        if remover.is_none() && self.sweeper.root.exists() {
            let spawn = |name: &str, work: fn(&Weak<Sweeper>)| {
                let sweeper = Arc::downgrade(&self.sweeper);
                let spawned = thread::Builder::new().name(name.into()).spawn(move || work(&sweeper));
                spawned.inspect_err(|error| tracing::warn!(%error, name, "cannot start a thread")).ok()
            };
            *remover = Some(spawn("workspaces", keep_removing)?.thread().clone());
            spawn("workspace-size", keep_measuring);
        }
        remover.clone()
    }
}

impl Cluster for SweepingCluster {
    fn sync(&self, mut request: SyncRequest) -> BoxFuture<'static, Result<SyncResponse, SyncError>> {
        let sweeper = self.sweeper.clone();
        let remover = self.remover();
        let asked_at = file_time();
        let listed = sweeper.list(asked_at);
        request.workspaces = listed.iter().map(|entry| entry.run).collect();
        // Nodes of every release store and show facts.
        request.report.facts.extend(sweeper.size.lock().clone().map(|size| (WORKSPACES_FACT.into(), size)));

        let response = self.cluster.sync(request);
        Box::pin(async move {
            let response = response.await?;
            sweeper.settle(listed, &response.ended_runs, asked_at);
            remover.iter().filter(|_| !response.ended_runs.is_empty()).for_each(Thread::unpark);
            Ok(response)
        })
    }
}

fn keep_removing(sweeper: &Weak<Sweeper>) {
    let mut failed = BTreeSet::new();
    let mut retry_at = Duration::ZERO;
    while let Some(sweeper) = sweeper.upgrade() {
        if SystemClock.monotonic() >= retry_at {
            failed.clear();
            *sweeper.has_discarded.lock() = true;
            retry_at = SystemClock.monotonic() + REMOVAL_RETRY_INTERVAL;
        }
        sweeper.free_space(&mut failed);

        let pause = if sweeper.kept.lock().is_empty() { REMOVAL_RETRY_INTERVAL } else { SPACE_INTERVAL };
        drop(sweeper);
        thread::park_timeout(pause);
    }
}

fn keep_measuring(sweeper: &Weak<Sweeper>) {
    while let Some(sweeper) = sweeper.upgrade() {
        let (size, pause) = paced(|| size_text(disk_usage(&sweeper.root)));
        let has_changed = std::mem::replace(&mut *sweeper.size.lock(), size.clone()) != size;
        drop(sweeper);
        thread::sleep(pause.max(if has_changed { REPORT_INTERVAL } else { MEASURE_INTERVAL }));
    }
}

/// Whole MiB with two significant digits, so that it seldom changes.
fn size_text(bytes: u64) -> Option<Arc<str>> {
    let mib = bytes >> 20;
    let unit = 10_u64.pow(mib.checked_ilog10()?.saturating_sub(1));
    Some(format!("{} MiB", mib / unit * unit).into())
}

#[expect(clippy::disallowed_methods, reason = "it is compared with the times of files")]
fn file_time() -> SystemTime {
    SystemTime::now()
}

fn modified(path: &Path) -> Option<SystemTime> {
    path.symlink_metadata().and_then(|found| found.modified()).ok()
}

/// Returns whether the directory is gone.
pub(crate) fn remove_or_warn(directory: &Path) -> bool {
    let warn =
        |error: &_| tracing::warn!(directory = %directory.display(), %error, "cannot remove a workspace");
    remove_tree(directory).inspect_err(warn).is_ok()
}

struct Entry {
    name: String,
    run: (TenantId, ExecutionId),
    used_at: SystemTime,
}

/// A workspace whose run has ended, according to the last response. That holds while its modification time is `used_at`.
#[derive(Clone, Copy)]
struct KeptWorkspace {
    used_at: SystemTime,
    asked_at: SystemTime,
}

struct Sweeper {
    root: PathBuf,
    disk_space: Arc<DiskSpaceWatch>,
    kept: Mutex<BTreeMap<String, KeptWorkspace>>,
    size: Mutex<Option<Arc<str>>>,
    /// Whether the directory may have workspaces that are marked for removal.
    has_discarded: Mutex<bool>,
}

impl Sweeper {
    fn new(root: PathBuf, disk_space: Arc<DiskSpaceWatch>) -> Self {
        Self {
            root,
            disk_space,
            kept: Mutex::default(),
            size: Mutex::default(),
            has_discarded: Mutex::new(true),
        }
    }

    fn names(&self) -> impl Iterator<Item = String> {
        fs::read_dir(&self.root)
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(|entry| entry.file_name().into_string().ok())
    }

    /// The workspaces to ask about.
    fn list(&self, now: SystemTime) -> Vec<Entry> {
        let mut kept = self.kept.lock();
        let before = std::mem::take(&mut *kept);

        let mut listed = Vec::new();
        for name in self.names().filter(|name| !name.ends_with(REMOVED)) {
            let Some((run, used_at)) = run_of_workspace(&name).zip(modified(&self.root.join(&name))) else {
                continue;
            };
            let known = before.get(&name).copied().filter(|known| known.used_at == used_at);
            kept.extend(known.map(|known| (name.clone(), known)));
            if !known.is_some_and(|known| {
                now.duration_since(known.asked_at).is_ok_and(|age| age < RECHECK_INTERVAL)
            }) {
                listed.push(Entry { name, run, used_at });
            }
        }

        // Those of open runs are touched, so all get their turn.
        if listed.len() > WORKSPACES_MAX {
            let last_turn =
                |entry: &Entry| kept.get(&entry.name).map_or(entry.used_at, |known| known.asked_at);
            listed.select_nth_unstable_by_key(WORKSPACES_MAX, last_turn);
            listed.truncate(WORKSPACES_MAX);
        }
        listed
    }

    /// Applies the response to a request from `asked_at`.
    fn settle(&self, listed: Vec<Entry>, ended: &[(ExecutionId, bool)], asked_at: SystemTime) {
        for Entry { name, run, used_at } in listed {
            match ended.iter().find(|(id, _)| *id == run.1) {
                None => {
                    // If this fails, the workspace only expires earlier after its run.
                    let _ = File::open(self.root.join(&name)).and_then(|it| it.set_modified(file_time()));
                    self.kept.lock().remove(&name);
                }
                Some((_, false)) if !asked_at.duration_since(used_at).is_ok_and(|age| age > KEEP_FAILED) => {
                    self.kept.lock().insert(name, KeptWorkspace { used_at, asked_at });
                }
                Some(_) => self.discard(&name),
            }
        }
    }

    /// Marks a workspace for removal, so that a retry cannot find a part of it.
    fn discard(&self, name: &str) {
        self.kept.lock().remove(name);
        let path = self.root.join(name);
        match fs::rename(&path, self.root.join(name.to_owned() + REMOVED)) {
            Ok(()) => *self.has_discarded.lock() = true,
            Err(_) if !path.exists() => {}
            Err(error) => tracing::warn!(directory = %path.display(), %error, "cannot remove a workspace"),
        }
    }

    /// Removes the discarded workspaces except those that have `failed`, and then kept ones while the disk is near its reserve.
    fn free_space(&self, failed: &mut BTreeSet<String>) {
        loop {
            if std::mem::take(&mut *self.has_discarded.lock()) {
                for name in self.names().filter(|name| name.ends_with(REMOVED)) {
                    if !failed.contains(&name) && !remove_or_warn(&self.root.join(&name)) {
                        failed.insert(name);
                    }
                }
            }
            if !self.disk_space.is_near_reserve() || !self.discard_oldest() {
                return;
            }
        }
    }

    /// Returns false if none is kept.
    fn discard_oldest(&self) -> bool {
        let oldest = self.kept.lock().iter().map(|(name, known)| (known.used_at, name.clone())).min();
        let Some((used_at, name)) = oldest else { return false };
        self.kept.lock().remove(&name);

        // A retry may have begun since the response. A step touches the directory, and then holds a shared lock on it.
        let path = self.root.join(&name);
        if let Ok(directory) = File::open(&path)
            && !matches!(directory.try_lock(), Err(TryLockError::WouldBlock))
            && modified(&path) == Some(used_at)
        {
            tracing::warn!(directory = %path.display(), "disk space is low: removing the workspace of a failed run");
            self.discard(&name);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use escapement_actors::ports::{DiskMonitor, DiskUse, Space, UnlimitedDisk};

    use super::*;

    /// A disk that is near its reserve while a directory has more than this many entries.
    struct DiskFor(usize, PathBuf);

    impl DiskMonitor for DiskFor {
        fn space(&self) -> std::io::Result<Space> {
            let is_crowded = fs::read_dir(&self.1)?.count() > self.0;
            Ok(Space { size: 1_000, free: if is_crowded { 499 } else { 500 } })
        }

        fn used(&self) -> DiskUse {
            DiskUse::default()
        }
    }

    fn sweeper(root: &Path, disk: impl DiskMonitor) -> Sweeper {
        Sweeper::new(root.into(), DiskSpaceWatch::new(Arc::new(disk), Arc::new(SystemClock), None))
    }

    /// Creates the workspace of a run that was last used some minutes ago.
    fn create(root: &Path, run: u128, minutes: u64) -> File {
        let path = root.join(format!("{}.1.7", ExecutionId(run)));
        fs::create_dir(&path).unwrap();
        let directory = File::open(path).unwrap();
        directory.set_modified(file_time() - Duration::from_secs(60 * minutes)).unwrap();
        directory
    }

    fn respond(sweeper: &Sweeper, ended: &[(u128, bool)], now: SystemTime) {
        let ended =
            Vec::from_iter(ended.iter().map(|(run, is_dispensable)| (ExecutionId(*run), *is_dispensable)));
        sweeper.settle(sweeper.list(now), &ended, now);
    }

    fn remaining(sweeper: &Sweeper) -> Vec<u128> {
        sweeper.free_space(&mut BTreeSet::new());
        let runs: BTreeSet<_> = sweeper.names().map(|name| run_of_workspace(&name).unwrap().1.0).collect();
        runs.into_iter().collect()
    }

    #[test]
    fn a_workspace_is_removed_after_a_success_a_deletion_or_a_day_even_across_a_crash() {
        let root = tempfile::tempdir().unwrap();
        let [open, succeeded, failed, deleted] = [1, 2, 3, 4];
        for run in [open, succeeded, failed, deleted] {
            create(root.path(), run, 0);
        }

        let first = sweeper(root.path(), UnlimitedDisk);
        let now = file_time() + KEEP_FAILED - 2 * RECHECK_INTERVAL;
        respond(&first, &[(succeeded, true), (failed, false), (deleted, false)], now);
        assert_eq!(remaining(&first), [open, failed, deleted]);
        assert_eq!(Vec::from_iter(first.list(now).iter().map(|entry| entry.run.1.0)), [open]);
        respond(&first, &[(failed, false), (deleted, true)], now + RECHECK_INTERVAL);

        let restarted = sweeper(root.path(), UnlimitedDisk);
        assert_eq!(remaining(&restarted), [open, failed]);
        respond(&restarted, &[(failed, false)], now + KEEP_FAILED);
        assert_eq!(remaining(&restarted), [open]);
    }

    #[test]
    fn near_the_reserve_kept_workspaces_go_oldest_first_unless_a_retry_uses_them() {
        let root = tempfile::tempdir().unwrap();
        let directories = [(1, 90), (2, 80), (3, 70), (4, 10), (5, 60), (6, 20), (7, 50)]
            .map(|(run, minutes)| create(root.path(), run, minutes));
        let sweeper = sweeper(root.path(), DiskFor(5, root.path().into()));
        assert_eq!(remaining(&sweeper).len(), 7, "no run is known to have ended");

        respond(&sweeper, &[2, 3, 4, 5, 6, 7].map(|run| (run, false)), file_time());
        directories[1].lock_shared().unwrap();
        directories[2].set_modified(file_time()).unwrap();
        assert_eq!(remaining(&sweeper), [1, 2, 3, 4, 6]);
    }

    #[test]
    fn the_reported_size_has_two_digits() {
        let texts = [(1 << 20) - 1, 7 << 20, 289 << 20, 12_345 << 20].map(size_text);
        assert_eq!(
            texts.each_ref().map(Option::as_deref),
            [None, Some("7 MiB"), Some("280 MiB"), Some("12000 MiB")]
        );
    }
}

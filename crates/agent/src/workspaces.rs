//! Removes the workspaces of runs that have ended.
//!
//! Each heartbeat lists the workspaces on disk, and its response says which runs have ended, so a crash needs no recovery. The
//! modification time of a workspace is when its run was last known to be open.
//!
//! Invariant: a workspace is removed only after a response has said that its run has ended, however long the host was cut off.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use escapement_actors::agent::{Cluster, SyncError};
use escapement_domain::agent::protocol::{
    HostRequest, HostResponse, SyncRequest, SyncResponse, WORKSPACES_MAX,
};
use escapement_domain::identifier::{ExecutionId, TenantId};
use escapement_executor::{remove_tree, run_of_workspace};
use futures::future::BoxFuture;
use parking_lot::Mutex;

/// The directory of workspaces, in that of a host.
pub(crate) const WORKSPACES: &str = "workspaces";
/// How long the workspace of a run that did not succeed is kept.
const KEEP_FAILED: Duration = Duration::from_secs(24 * 3600);
/// How often such a run is checked again, and a removal that has failed is repeated.
const RECHECK_INTERVAL: Duration = Duration::from_secs(600);
/// Ends the name of a workspace that is being removed.
const REMOVED: &str = ".removed";

/// Makes the heartbeats of the host with this directory remove its workspaces.
pub fn sweeping_workspaces(cluster: Arc<dyn Cluster>, directory: &Path) -> Arc<dyn Cluster> {
    Arc::new(SweepingCluster { cluster, sweeper: Arc::new(Sweeper::new(directory.join(WORKSPACES))) })
}

struct SweepingCluster {
    cluster: Arc<dyn Cluster>,
    sweeper: Arc<Sweeper>,
}

impl Cluster for SweepingCluster {
    fn sync(&self, request: SyncRequest) -> BoxFuture<'static, Result<SyncResponse, SyncError>> {
        self.cluster.sync(request)
    }

    fn exchange(&self, mut request: HostRequest) -> BoxFuture<'static, Result<HostResponse, SyncError>> {
        let sweeper = self.sweeper.clone();
        let listed = sweeper.list(file_time());
        request.workspaces = listed.iter().map(|entry| entry.run).collect();

        let response = self.cluster.exchange(request);
        Box::pin(async move {
            let response = response.await?;
            let removed = sweeper.settle(listed, &response.ended_runs, file_time());
            if !removed.is_empty() {
                // A large tree must not delay the next heartbeat. Without a thread, a later check repeats this.
                let _ = std::thread::Builder::new()
                    .spawn(move || removed.iter().for_each(|it| remove_or_warn(it)));
            }
            Ok(response)
        })
    }
}

#[expect(clippy::disallowed_methods, reason = "it is compared with the times of files")]
fn file_time() -> SystemTime {
    SystemTime::now()
}

pub(crate) fn remove_or_warn(directory: &Path) {
    if let Err(error) = remove_tree(directory) {
        tracing::warn!(directory = %directory.display(), %error, "cannot remove a workspace");
    }
}

struct Entry {
    name: String,
    run: (TenantId, ExecutionId),
    used_at: SystemTime,
}

struct Sweeper {
    root: PathBuf,
    /// When a response last said that the run of a workspace has ended.
    checked: Mutex<BTreeMap<String, SystemTime>>,
}

impl Sweeper {
    fn new(root: PathBuf) -> Self {
        Self { root, checked: Mutex::default() }
    }

    /// The workspaces to ask about.
    fn list(&self, now: SystemTime) -> Vec<Entry> {
        let mut checked = self.checked.lock();
        checked.retain(|_, at| now.duration_since(*at).is_ok_and(|age| age < RECHECK_INTERVAL));

        let mut listed = Vec::new();
        for entry in fs::read_dir(&self.root).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            if let Some(run) = run_of_workspace(&name)
                && let Ok(used_at) = entry.metadata().and_then(|found| found.modified())
                && checked.get(&name).is_none_or(|at| used_at > *at && !name.ends_with(REMOVED))
            {
                listed.push(Entry { name, run, used_at });
            }
        }

        // Those of open runs are touched, so all get their turn.
        if listed.len() > WORKSPACES_MAX {
            listed.select_nth_unstable_by_key(WORKSPACES_MAX, |entry| entry.used_at);
            listed.truncate(WORKSPACES_MAX);
        }
        listed
    }

    /// Applies a response, and returns the directories to remove.
    fn settle(&self, listed: Vec<Entry>, ended: &[(ExecutionId, bool)], now: SystemTime) -> Vec<PathBuf> {
        let mut removed = Vec::new();
        for Entry { mut name, run, used_at } in listed {
            let path = self.root.join(&name);
            let Some((_, has_succeeded)) = ended.iter().find(|(id, _)| *id == run.1) else {
                // If this fails, the workspace only expires earlier after its run.
                let _ = File::open(path).and_then(|directory| directory.set_modified(now));
                continue;
            };

            if *has_succeeded
                || name.ends_with(REMOVED)
                || now.duration_since(used_at).is_ok_and(|age| age > KEEP_FAILED)
            {
                // A retry must not find a part of it.
                name = name.trim_end_matches(REMOVED).to_owned() + REMOVED;
                match fs::rename(&path, self.root.join(&name)) {
                    Ok(()) => removed.push(self.root.join(&name)),
                    Err(error) => {
                        tracing::warn!(directory = %path.display(), %error, "cannot remove a workspace")
                    }
                }
            }
            self.checked.lock().insert(name, now);
        }
        removed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_workspace_is_removed_after_a_success_or_a_day_after_a_failure_even_across_a_crash() {
        let root = tempfile::tempdir().unwrap();
        let [open, succeeded, failed] = [1, 2, 3].map(ExecutionId);
        for run in [open, succeeded, failed] {
            fs::create_dir(root.path().join(format!("{run}.1.7"))).unwrap();
        }
        let sweep = |sweeper: &Sweeper, now| {
            let removed = sweeper.settle(sweeper.list(now), &[(succeeded, true), (failed, false)], now);
            let run = |path: &PathBuf| run_of_workspace(path.file_name()?.to_str()?);
            let mut runs: Vec<_> = removed.iter().map(|path| run(path).unwrap().1).collect();
            runs.sort();
            runs
        };

        let sweeper = Sweeper::new(root.path().into());
        let now = file_time() + KEEP_FAILED - RECHECK_INTERVAL;
        assert_eq!(sweep(&sweeper, now), [succeeded]);
        assert_eq!(Vec::from_iter(sweeper.list(now).iter().map(|entry| entry.run.1)), [open]);

        let restarted = Sweeper::new(root.path().into());
        assert_eq!(sweep(&restarted, now + 2 * KEEP_FAILED), [succeeded, failed]);
    }
}

//! Upkeep of a node's artifacts: moves them to the archive, and removes those that have expired or whose tenant
//! was deleted.
//!
//! Invariant: one task does all three, so an upload cannot restore what was just removed.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::disk_space::DiskSpaceWatch;
use escapement_actors::local_replica::LocalReplica;
use escapement_actors::ports::{ArtifactKey, Clock as _};
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::tasks::parameter_kinds::Upload;
use escapement_domain::tenants::shard::original_of;
use escapement_history::projection::Projections;
use escapement_node::assembly::Node;
use escapement_node::clock::SystemClock;
use escapement_security::{DataKeys, Vault};
use escapement_service::Service;
use escapement_service::runs::attempt_files::FileRetention;
use escapement_service::runs::executions::artifact_retention::ArtifactRetention;
use escapement_service::tasks::uploads::UNUSED_UPLOAD_RETENTION;
use escapement_store::{ArtifactStoreOptions, DiskArtifacts};
use escapement_telemetry::Metrics;

use super::disk::DataDisk;
use super::environment::NodeDisk;
use super::retention::{PruneTimer, TASKS_INTERVAL_FACTOR, TASKS_INTERVAL_MIN, span};
use super::run_error::{RunError, system};
use crate::config::{Config, NodeConfig};

/// Interval between checks for new artifacts and deleted tenants.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum interval between pruning runs.
const PRUNE_INTERVAL_MAX: Duration = Duration::from_secs(60 * 60);
/// Pruning runs per retention period.
const RUNS_PER_PERIOD: u32 = 10;
/// Delay after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// Starts monitoring a node's disk, and opens the artifacts on it.
pub(super) fn open_disk(
    config: &Config,
    node: &NodeConfig,
    keys: Option<DataKeys>,
    vault: &Vault,
    metrics: &Metrics,
) -> Result<(NodeDisk, DiskArtifacts), RunError> {
    let disk =
        DataDisk::watch(&node.data, metrics.clone()).map_err(system("cannot start the disk monitor"))?;
    let disk_space = DiskSpaceWatch::new(disk, Arc::new(SystemClock), config.storage.reserve_bytes);
    let options = ArtifactStoreOptions {
        node: node.id,
        data: node.data.clone(),
        keys,
        vault: vault.clone(),
        archive: config.storage.archive.clone(),
        disk_space: disk_space.clone(),
        clock: Arc::new(SystemClock),
    };
    let artifacts = DiskArtifacts::open(options).map_err(system("cannot open the artifacts"))?;
    Ok((NodeDisk { disk_space, artifacts: Arc::new(artifacts.clone()) }, artifacts))
}

/// Opens the artifacts of a node that is being restored. It moves them to the archive once it runs.
pub(crate) fn restored_artifacts(
    config: &Config,
    node: &NodeConfig,
    keys: Option<DataKeys>,
) -> Result<DiskArtifacts, RunError> {
    let mut config = config.clone();
    config.storage.archive = None;
    Ok(open_disk(&config, node, keys, &Vault::default(), &Metrics::new(node.id.0))?.1)
}

/// How long this node keeps output and artifacts.
pub(super) fn file_retention(config: &Config) -> FileRetention {
    FileRetention {
        output: span(config.execution.keep_output),
        artifacts: span(config.execution.keep_artifacts),
    }
}

pub(super) async fn keep_second_copies(service: Service, retention: FileRetention) {
    service.attempt_file_service().keep_second_copies(retention).await;
}

/// The uploads of each task that one pruning run has looked up, unless they are unknown.
type UploadsInUse = RefCell<BTreeMap<(TenantId, TaskId), Option<BTreeMap<ExecutionId, Upload>>>>;

/// See the [module](self).
#[derive(Clone)]
pub(super) struct ArtifactUpkeep {
    artifacts: DiskArtifacts,
    replica: Arc<LocalReplica>,
    projections: Projections,
    service: Service,
    keep: Duration,
}

impl ArtifactUpkeep {
    pub(super) fn new(artifacts: DiskArtifacts, node: &Node, config: &Config) -> Self {
        let keep = config.execution.keep_artifacts;
        Self {
            artifacts,
            replica: node.replica.clone(),
            projections: node.projections.clone(),
            service: node.service.clone(),
            keep,
        }
    }

    /// Runs for the lifetime of the node.
    pub(super) async fn run(self, timer: PruneTimer) {
        let prune_interval = (self.keep / RUNS_PER_PERIOD).min(PRUNE_INTERVAL_MAX);
        // Not at once, because a starting node may not have applied the latest legal holds yet.
        let mut last_prune = SystemClock.monotonic();
        let mut has_caught_up = false;
        let mut took = Duration::ZERO;
        let mut erased = BTreeMap::new();
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let deletions = self.replica.read(|state| state.deletions().clone());
            // A task's own period can be far shorter than the node's, so runs are as frequent as their cost allows.
            let is_affordable = SystemClock.monotonic()
                >= last_prune + (took * TASKS_INTERVAL_FACTOR).max(TASKS_INTERVAL_MIN);
            if is_affordable && !has_caught_up {
                has_caught_up = self.service.ready().await.is_ok();
            }
            let is_due = is_affordable && has_caught_up || timer.is_due(last_prune, prune_interval).await;
            let mut has_failed = false;
            if is_due || deletions != erased {
                let this = self.clone();
                let began = SystemClock.monotonic();
                let retention =
                    is_due.then(|| self.service.execution_service().artifact_retention(span(self.keep)));
                let uploads = UploadsInUse::default();
                match self
                    .artifacts
                    .prune(move |key, stored_at| {
                        this.may_remove(key, stored_at, retention.as_ref(), &uploads)
                    })
                    .await
                {
                    Ok(_) => {
                        erased = deletions;
                        if is_due {
                            last_prune = SystemClock.monotonic();
                            took = last_prune.saturating_sub(began);
                        }
                    }
                    Err(error) => {
                        tracing::warn!(%error, "cannot remove old artifacts; will retry");
                        has_failed = true;
                    }
                }
            }
            if let Err(error) = self.artifacts.move_to_archive().await {
                tracing::warn!(%error, "cannot move artifacts to the archive; they stay on this node until a retry succeeds");
                has_failed = true;
            }
            if has_failed {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }

    fn is_used(&self, key: ArtifactKey, uploads: &UploadsInUse) -> bool {
        let find = || self.service.task_service().uploads_in_use(key.tenant, key.task);
        let mut known = uploads.borrow_mut();
        known
            .entry((key.tenant, key.task))
            .or_insert_with(find)
            .as_ref()
            .is_none_or(|ids| ids.contains_key(&key.execution))
    }

    fn may_remove(
        &self,
        key: ArtifactKey,
        stored_at: Timestamp,
        retention: Option<&ArtifactRetention>,
        uploads: &UploadsInUse,
    ) -> bool {
        // Fencing tokens grow with the tenant's log, so they tell a deleted tenant from its successor.
        let deleted_at = self
            .replica
            .read(|state| Some(state.token_at(key.tenant, state.deletions().get(&key.tenant)?.sequence)));
        if deleted_at.is_some_and(|deleted_at| key.token <= deleted_at) {
            return true;
        }
        let is_copy = self
            .replica
            .read(|state| state.tenant_name(key.tenant).is_some_and(|it| original_of(it).is_some()));
        // The files of an aborted arrival can be ahead of its records.
        if is_copy && self.replica.read(|state| state.is_gone(key.tenant)) {
            return true;
        }
        let is_upload = Upload::bytes_of_token(key.token).is_some();
        let has_task = || self.replica.read(|state| state.task(key.tenant, key.task).is_some());
        if is_upload && deleted_at.is_some() && !has_task() && !is_copy {
            return true;
        }

        let Some(retention) = retention else { return false };
        let age = SystemClock.now().since(stored_at);
        let has_expired = if is_upload {
            // Its executions can be retried for as long as they exist.
            age >= UNUSED_UPLOAD_RETENTION && !self.is_used(key, uploads)
        } else {
            retention.of_task(key.tenant, key.task).is_ok_and(|keep| age > keep)
        };
        if !has_expired {
            return false;
        }

        // Later steps of an open run still need its files and those of its calls, for example after a long wait for an approval.
        let find = |id| self.projections.execution(key.tenant, id);
        let Ok(row) = find(key.execution) else { return false };
        if !is_upload
            && row.as_ref().is_some_and(|row| !retention.of_execution(row).is_ok_and(|keep| age > keep))
        {
            return false;
        }
        let Ok(run) = row.map(|row| row.outermost_run(find)).transpose() else { return false };
        self.replica.read(|state| {
            let is_open = run.is_some_and(|run| state.execution(run).is_some());
            // During a move, the open runs and legal holds may be in the state of the other shard.
            let is_in_transit = is_copy && state.is_moving(key.tenant);
            !is_open && !is_in_transit && !state.legal_holds().covers_task(key.tenant, key.task)
        })
    }
}

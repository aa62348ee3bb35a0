//! Retention of finished executions, captured output, verdicts and, if configured, old events, by age and by size.
//!
//! Each node prunes its own data in small batches, so that nothing is blocked for long.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use actix_web::web;
use escapement_actors::disk_space::DiskSpaceWatch;
use escapement_actors::local_replica::LocalReplica;
use escapement_actors::ports::Clock;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::state::ClusterState;
use escapement_domain::tenants::shard::original_of;
use escapement_history::persistence::Failure;
use escapement_history::projection::{Projections, Pruned, PrunedEvents};
use escapement_node::assembly::Node;
use escapement_node::clock::SystemClock;
use escapement_service::Service;

use super::disk::history_size;
use super::history_limit::HistoryLimit;
use crate::config::{Config, KeepEvents};

/// Rows removed per batch.
const PRUNE_BATCH_SIZE: usize = 1_000;
/// Minimum interval between pruning runs.
const PRUNE_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Maximum interval between pruning runs.
const PRUNE_INTERVAL_MAX: Duration = Duration::from_secs(60 * 60);
/// Maximum interval between pruning runs while the disk is full.
const FULL_DISK_INTERVAL: Duration = Duration::from_secs(30);
/// The delay before rollups are first built, so that they do not compete with startup.
const ROLL_UP_DELAY: Duration = Duration::from_secs(60);
/// The interval between updates of the rollups.
const ROLL_UP_INTERVAL: Duration = Duration::from_secs(10 * 60);
/// Minimum interval between searches for tasks with their own `keep_executions`.
pub(super) const TASKS_INTERVAL_MIN: Duration = Duration::from_secs(5);
/// The interval between those searches as a multiple of their duration, which grows with the number of tasks.
pub(super) const TASKS_INTERVAL_FACTOR: u32 = 200;
/// The interval between checks of the history's size as a multiple of their duration.
const SIZE_INTERVAL_FACTOR: u32 = 50;
/// Maximum interval between those checks.
const SIZE_INTERVAL_MAX: Duration = Duration::from_secs(30);
/// Minimum interval between warnings that the history stays too large.
const SIZE_WARNING_INTERVAL: Duration = Duration::from_secs(10 * 60);
/// Pruning runs per retention period.
const RUNS_PER_PERIOD: u32 = 10;

/// Times the pruning runs. A node with a full disk does not wait for the next regular one, which can be an hour away.
#[derive(Clone)]
pub(super) struct PruneTimer {
    pub(super) disk_space: Arc<DiskSpaceWatch>,
    pub(super) service: Service,
}

impl PruneTimer {
    /// Whether a run is due, given the end of the last one on the monotonic clock.
    pub(super) async fn is_due(&self, last: Duration, interval: Duration) -> bool {
        let elapsed = SystemClock.monotonic().saturating_sub(last);
        // A node that is not ready may not know the latest legal holds.
        elapsed >= interval
            || (elapsed >= FULL_DISK_INTERVAL
                && self.disk_space.is_exhausted()
                && self.service.ready().await.is_ok())
    }

    async fn wait(&self, interval: Duration) {
        let began = SystemClock.monotonic();
        while !self.is_due(began, interval).await {
            let remaining = (began + interval).saturating_sub(SystemClock.monotonic());
            tokio::time::sleep(remaining.min(FULL_DISK_INTERVAL)).await;
        }
    }
}

/// How long a node keeps executions, their output and verdicts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Retention {
    executions: Duration,
    output: Duration,
    verdicts: Duration,
}

impl Retention {
    /// The configured retention.
    pub(super) fn of(config: &Config) -> Self {
        Self {
            executions: config.execution.keep_executions,
            output: config.execution.keep_output,
            verdicts: config.keep_verdicts(),
        }
    }

    /// Prunes, and maintains the rollups of what remains, for the lifetime of the node.
    pub(super) async fn run(self, replica: Arc<LocalReplica>, projections: Projections, timer: PruneTimer) {
        tokio::join!(
            self.prune_periodically(&replica, &projections, &timer),
            prune_tasks_periodically(&replica, &projections),
            roll_up_periodically(&projections)
        );
    }

    async fn prune_periodically(self, replica: &LocalReplica, projections: &Projections, timer: &PruneTimer) {
        let pause = (self.executions.min(self.output).min(self.verdicts) / RUNS_PER_PERIOD)
            .clamp(PRUNE_INTERVAL_MIN, PRUNE_INTERVAL_MAX);
        loop {
            timer.wait(pause).await;
            match self.enforce(replica, projections, &SystemClock).await {
                Ok(pruned) if pruned != Pruned::default() => {
                    tracing::debug!(?pruned, "pruned old executions and output")
                }
                Ok(_) => {}
                Err(error) => tracing::warn!(%error, "cannot prune old executions and output"),
            }
        }
    }

    /// Prunes expired data now, and returns how much was removed.
    pub(super) async fn enforce(
        self,
        replica: &LocalReplica,
        projections: &Projections,
        clock: &dyn Clock,
    ) -> Result<Pruned, String> {
        let now = clock.now();
        let mut own = own_retentions(replica).await;
        // The state no longer has deleted tasks.
        let with_deleted = projections.own_retentions_before(now, span(self.executions)).await;
        own.append(&mut with_deleted.map_err(|error| error.to_string())?);
        let of_tasks = prune_tasks(&own, projections, now).await?;
        let pruned = self.prune(projections, now, &own).await?;

        let cutoff = now.minus(span(self.verdicts));
        while projections.prune_verdicts(cutoff).map_err(|error| error.to_string())? > 0 {
            tokio::task::yield_now().await;
        }
        Ok(Pruned { executions: pruned.executions + of_tasks, ..pruned })
    }

    /// Prunes what has expired at `now`, except verdicts and the executions of the tasks in `own`.
    async fn prune(
        self,
        projections: &Projections,
        now: Timestamp,
        own: &BTreeMap<(TenantId, TaskId), Span>,
    ) -> Result<Pruned, String> {
        let mut all = Pruned::default();
        loop {
            let pruned = projections
                .prune(now, (span(self.executions), span(self.output)), PRUNE_BATCH_SIZE, |tenant, task| {
                    own.contains_key(&(tenant, task))
                })
                .map_err(|error| error.to_string())?;
            all.executions += pruned.executions;
            all.output += pruned.output;
            if pruned.executions < PRUNE_BATCH_SIZE && pruned.output < PRUNE_BATCH_SIZE {
                return Ok(all);
            }
            tokio::task::yield_now().await;
        }
    }
}

/// Many attempts share one output file, so any legal hold or move keeps all output.
fn may_prune_output(state: &ClusterState) -> bool {
    state.legal_holds().is_empty() && moving_chains(state).is_empty()
}

/// The tenants whose events may be pruned. A task's events are stored among its tenant's, so a hold on it keeps them all.
fn prunable_chains(state: &ClusterState) -> Vec<TenantId> {
    let tenants = (0..).map(TenantId).take(state.tenants().len());
    tenants.filter(|tenant| !state.legal_holds().has_any(*tenant) && !state.is_moving(*tenant)).collect()
}

/// The hash chains that are being moved. Their tenants' legal holds and retention periods may be on the other shard.
fn moving_chains(state: &ClusterState) -> BTreeSet<TenantId> {
    (0..).map(TenantId).take(state.tenants().len()).filter(|tenant| state.is_moving(*tenant)).collect()
}

/// The `keep_executions` of the tasks that set it and have run.
async fn own_retentions(replica: &LocalReplica) -> BTreeMap<(TenantId, TaskId), Span> {
    let mut found = BTreeMap::new();
    for chunk in
        (0..).map_while(|index: usize| replica.read(|state| state.tasks().chunks().get(index).cloned()))
    {
        let tasks = chunk.0.iter().flatten().filter(|task| task.activity.last_execution.is_some());
        found.extend(tasks.filter_map(|task| Some(((task.tenant, task.id), task.rules.keep_executions?))));
        tokio::task::consume_budget().await;
    }
    found
}

async fn prune_tasks(
    own: &BTreeMap<(TenantId, TaskId), Span>,
    projections: &Projections,
    now: Timestamp,
) -> Result<usize, String> {
    let mut removed = 0;
    for (&(tenant, task), keep) in own {
        removed += projections
            .prune_task(tenant, task, now.minus(*keep))
            .await
            .map_err(|error| error.to_string())?;
        tokio::task::consume_budget().await;
    }
    Ok(removed)
}

async fn prune_tasks_periodically(replica: &LocalReplica, projections: &Projections) {
    let mut took = Duration::ZERO;
    loop {
        tokio::time::sleep((took * TASKS_INTERVAL_FACTOR).clamp(TASKS_INTERVAL_MIN, PRUNE_INTERVAL_MAX))
            .await;
        let began = SystemClock.monotonic();
        if let Err(error) = prune_tasks(&own_retentions(replica).await, projections, SystemClock.now()).await
        {
            tracing::warn!(%error, "cannot prune the executions of tasks with keep_executions");
        }
        took = SystemClock.monotonic().saturating_sub(began);
    }
}

/// Builds rollups ahead of the reports and alert rules that read them.
async fn roll_up_periodically(projections: &Projections) {
    tokio::time::sleep(ROLL_UP_DELAY).await;
    loop {
        if let Err(error) = projections.roll_up(SystemClock.now()).await {
            tracing::warn!(%error, "cannot build rollups: reports on long periods may be slow");
        }
        tokio::time::sleep(ROLL_UP_INTERVAL).await;
    }
}

/// Prunes events by their age, and all history by its size.
pub(super) struct EventRetention {
    keep: KeepEvents,
    history_bytes: Option<u64>,
    data: PathBuf,
    replica: Arc<LocalReplica>,
    projections: Projections,
    service: Service,
    /// Held while events are pruned, because compaction snapshots are staged under one name.
    pruning: tokio::sync::Mutex<()>,
}

impl EventRetention {
    pub(super) fn new(config: &Config, data: &Path, node: &Node) -> Self {
        Self {
            keep: config.storage.keep_events.clone(),
            history_bytes: config.keep_history_bytes(),
            data: data.to_owned(),
            replica: node.replica.clone(),
            projections: node.projections.clone(),
            service: node.service.clone(),
            pruning: tokio::sync::Mutex::default(),
        }
    }

    /// Runs for the lifetime of the node.
    pub(super) async fn run(self, timer: PruneTimer) {
        tokio::join!(self.limit_age(&timer), self.limit_size());
    }

    async fn limit_age(&self, timer: &PruneTimer) {
        let retention = self.keep.by_tenant.values().copied().chain(self.keep.all);
        let Some(shortest) = retention.min() else { return };
        let pause = (shortest / RUNS_PER_PERIOD).clamp(PRUNE_INTERVAL_MIN, PRUNE_INTERVAL_MAX);
        loop {
            timer.wait(pause).await;
            let now = SystemClock.now();
            let cutoff = |name: &str| Some(now.minus(span(self.keep.of(original_of(name).unwrap_or(name))?)));
            if let Err(error) = self.prune_events(&cutoff).await {
                let error =
                    if let Failure::Files(cause) = &error { cause.to_string() } else { error.to_string() };
                tracing::warn!(%error, "cannot prune old events");
                // Each attempt reads all expired events again.
                tokio::time::sleep(FULL_DISK_INTERVAL.min(pause * 5)).await;
            }
        }
    }

    /// Archives or removes the events before the cutoff for each tenant's name.
    async fn prune_events(&self, cutoff: &dyn Fn(&str) -> Option<Timestamp>) -> Result<(), Failure> {
        let _pruning = self.pruning.lock().await;
        let before = self.replica.read(|state| {
            let with_cutoff = |tenant| Some((tenant, cutoff(state.tenant_name(tenant)?)?));
            prunable_chains(state).into_iter().filter_map(with_cutoff).collect_tree()
        });
        let PrunedEvents { archived, removed } = self.projections.prune_events(before).await?;
        if archived + removed > 0 {
            tracing::info!(archived, removed, "pruned old events (sizes in bytes)");
        }
        Ok(())
    }

    async fn limit_size(&self) {
        let Some(mut limit) = self.history_bytes.map(HistoryLimit::new) else { return };
        let mut took = Duration::ZERO;
        let mut next_warning = Duration::ZERO;
        loop {
            tokio::time::sleep((took * SIZE_INTERVAL_FACTOR).clamp(PRUNE_INTERVAL_MIN, SIZE_INTERVAL_MAX))
                .await;
            let began = SystemClock.monotonic();
            if let Err(error) = self.prune_excess(&mut limit).await
                && began >= next_warning
            {
                tracing::warn!(%error, "cannot keep the history within execution.keep_history_bytes");
                next_warning = began + SIZE_WARNING_INTERVAL;
            }
            took = SystemClock.monotonic().saturating_sub(began);
        }
    }

    async fn prune_excess(&self, limit: &mut HistoryLimit) -> Result<(), Box<dyn std::error::Error>> {
        let data = self.data.clone();
        let snapshot_bytes =
            self.projections.log().compaction_snapshot().map_or(0, |snapshot| snapshot.bytes());
        let size = web::block(move || history_size(&data, snapshot_bytes)).await?;
        let Some(excess) = limit.excess(SystemClock.monotonic(), size) else { return Ok(()) };

        // A node that is starting or partitioned may not know the latest legal holds.
        self.service.ready().await?;
        let tenants = self.replica.read(prunable_chains);
        let with_output = self.replica.read(may_prune_output);
        let projections = self.projections.clone();
        let cutoff = web::block(move || projections.cutoff_to_free(excess, &tenants, with_output)).await??;
        let cutoff =
            cutoff.ok_or("what remains is under a legal hold, being moved, or in the newest files")?;

        // Events first, so that nothing is deleted while the archive is unavailable.
        self.prune_events(&|_| Some(cutoff)).await?;
        let nothing =
            Retention { executions: Duration::ZERO, output: Duration::ZERO, verdicts: Duration::MAX };
        let pruned = nothing.prune(&self.projections, cutoff, &BTreeMap::new()).await?;
        if pruned != Pruned::default() {
            tracing::info!(before = %cutoff, pruned.executions, "pruned history beyond execution.keep_history_bytes");
        }
        Ok(())
    }
}

pub(super) fn span(retention: Duration) -> Span {
    Span(u64::try_from(retention.as_millis()).unwrap_or(u64::MAX))
}

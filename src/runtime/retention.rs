//! Retention of finished executions, captured output and, if configured, old events.
//!
//! Each node prunes its own data in small batches, so that nothing is blocked for long.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::machine::Machine;
use escapement_actors::ports::Clock;
use escapement_actors::projection::{Projections, Pruned, PrunedEvents};
use escapement_domain::identifier::{TaskId, TenantId};
use escapement_domain::replica::{Replica, Tenant};
use escapement_domain::shard::original_of;
use escapement_domain::timestamp::{Span, Timestamp};
use escapement_node::clock::SystemClock;

use crate::config::{ExecutionConfig, KeepEvents};

/// Rows removed per batch.
const PRUNE_BATCH_SIZE: usize = 1_000;
/// Minimum interval between pruning runs.
const PRUNE_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Maximum interval between pruning runs.
const PRUNE_INTERVAL_MAX: Duration = Duration::from_secs(60 * 60);
/// The delay before rollups are first built, so that they do not compete with startup.
const ROLL_UP_DELAY: Duration = Duration::from_secs(60);
/// The interval between updates of the rollups.
const ROLL_UP_INTERVAL: Duration = Duration::from_secs(10 * 60);
/// Minimum interval between searches for tasks with their own `keep_executions`.
const TASKS_INTERVAL_MIN: Duration = Duration::from_secs(5);
/// The interval between those searches as a multiple of their duration, which grows with the number of tasks.
const TASKS_INTERVAL_FACTOR: u32 = 200;
/// Pruning runs per retention period.
const RUNS_PER_PERIOD: u32 = 10;

/// How long a node keeps executions and their output.
#[derive(Clone, Copy, Debug)]
pub(super) struct Retention {
    executions: Duration,
    output: Duration,
}

impl Retention {
    /// The configured retention.
    pub(super) fn of(config: &ExecutionConfig) -> Self {
        Self { executions: config.keep_executions, output: config.keep_output }
    }

    /// Prunes, and maintains the rollups of what remains, for the lifetime of the node.
    pub(super) async fn run(self, machine: Arc<Machine>, projections: Projections) {
        tokio::join!(
            self.prune_periodically(&machine, &projections),
            prune_tasks_periodically(&machine, &projections),
            roll_up_periodically(&projections)
        );
    }

    async fn prune_periodically(self, machine: &Machine, projections: &Projections) {
        let pause = (self.executions.min(self.output) / RUNS_PER_PERIOD)
            .clamp(PRUNE_INTERVAL_MIN, PRUNE_INTERVAL_MAX);
        loop {
            tokio::time::sleep(pause).await;
            match self.enforce(machine, projections, &SystemClock).await {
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
        machine: &Machine,
        projections: &Projections,
        clock: &dyn Clock,
    ) -> Result<Pruned, String> {
        let now = clock.now();
        let mut all = Pruned::default();
        let (holds, moving) = machine.read(|state| (state.legal_holds().clone(), moving_chains(state)));
        let own = own_retentions(machine).await;
        all.executions += prune_tasks(&own, machine, projections, now).await?;
        // Many attempts share one output file, so any legal hold or move keeps all output.
        let output = if holds.is_empty() && moving.is_empty() {
            span(self.output)
        } else {
            Span(i64::MAX.unsigned_abs())
        };
        loop {
            let pruned = projections
                .prune(now, (span(self.executions), output), PRUNE_BATCH_SIZE, |tenant, task| {
                    holds.covers_task(tenant, task)
                        || moving.contains(&tenant)
                        || own.contains_key(&(tenant, task))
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

/// The hash chains that are being moved. Their tenants' legal holds and retention periods may be on the other shard.
fn moving_chains(state: &Replica) -> BTreeSet<TenantId> {
    (0..).map(TenantId).take(state.tenants().len()).filter(|tenant| state.is_moving(*tenant)).collect()
}

/// The `keep_executions` of the tasks that set it and have run.
async fn own_retentions(machine: &Machine) -> BTreeMap<(TenantId, TaskId), Span> {
    let mut found = BTreeMap::new();
    for chunk in
        (0..).map_while(|index: usize| machine.read(|state| state.tasks().chunks().get(index).cloned()))
    {
        let tasks = chunk.0.iter().flatten().filter(|task| task.activity.last_execution.is_some());
        found.extend(tasks.filter_map(|task| Some(((task.tenant, task.id), task.rules.keep_executions?))));
        tokio::task::consume_budget().await;
    }
    found
}

async fn prune_tasks(
    own: &BTreeMap<(TenantId, TaskId), Span>,
    machine: &Machine,
    projections: &Projections,
    now: Timestamp,
) -> Result<usize, String> {
    let mut removed = 0;
    for (&(tenant, task), keep) in own {
        if !machine.read(|state| state.legal_holds().covers_task(tenant, task) || state.is_moving(tenant)) {
            removed += projections
                .prune_task(tenant, task, now.minus(*keep))
                .await
                .map_err(|error| error.to_string())?;
        }
        tokio::task::consume_budget().await;
    }
    Ok(removed)
}

async fn prune_tasks_periodically(machine: &Machine, projections: &Projections) {
    let mut took = Duration::ZERO;
    loop {
        tokio::time::sleep((took * TASKS_INTERVAL_FACTOR).clamp(TASKS_INTERVAL_MIN, PRUNE_INTERVAL_MAX))
            .await;
        let began = SystemClock.monotonic();
        if let Err(error) =
            prune_tasks(&own_retentions(machine).await, machine, projections, SystemClock.now()).await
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

/// How long a node keeps events.
#[derive(Clone, Debug)]
pub(super) struct EventRetention(pub(super) KeepEvents);

impl EventRetention {
    /// Periodically archives or removes expired events, for the lifetime of the node.
    pub(super) async fn run(self, machine: Arc<Machine>, projections: Projections) {
        let retention = self.0.by_tenant.values().copied().chain(self.0.all);
        let Some(shortest) = retention.min() else { return };
        let pause = (shortest / RUNS_PER_PERIOD).clamp(PRUNE_INTERVAL_MIN, PRUNE_INTERVAL_MAX);
        loop {
            tokio::time::sleep(pause).await;
            let now = SystemClock.now();
            let before = machine.read(|state| {
                let tenants = (0..).map(TenantId).zip(state.tenants());
                let cutoff = |(number, tenant): (TenantId, &Tenant)| {
                    let name = original_of(&tenant.name).unwrap_or(&tenant.name);
                    Some((number, now.minus(span(self.0.of(name)?))))
                };
                // A task's events are stored among its tenant's, so a hold on it keeps them all.
                let is_free = |(number, _): &(TenantId, &Tenant)| {
                    !state.legal_holds().has_any(*number) && !state.is_moving(*number)
                };
                tenants.filter(is_free).filter_map(cutoff).collect()
            });
            match projections.prune_events(before).await {
                Ok(pruned) if pruned != PrunedEvents::default() => {
                    let PrunedEvents { archived, removed } = pruned;
                    tracing::info!(archived, removed, "pruned old events (sizes in bytes)");
                }
                Ok(_) => {}
                Err(error) => tracing::warn!(%error, "cannot prune old events"),
            }
        }
    }
}

fn span(retention: Duration) -> Span {
    Span(u64::try_from(retention.as_millis()).unwrap_or(u64::MAX))
}

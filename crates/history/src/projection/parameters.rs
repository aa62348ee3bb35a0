//! Stores the parameters of an execution once: its stored row refers to the record that has them.
//!
//! A reference is an envelope with a scheme of its own, and is resolved when a row is handed out. Before events
//! are pruned or archived, the rows that outlive them get their own copy of the parameters.
//!
//! Invariant: a compaction snapshot refers to no record, because its rows never pass through the storage. They leave out
//! the parameters that its state has.

use std::num::NonZeroU64;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use escapement_base::identifier::TenantId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::sealed::Sealed;

use super::core::Core;
use super::execution::ExecutionRow;
use super::executions::decode;
use crate::event_log::{EventLog, SnapshotHeader};
use crate::persistence::failure::Failure;
use crate::persistence::keys;
use crate::ports::Tree;

/// The scheme of an envelope that holds the sequence of a record.
const REFERENCE: u8 = u8::MAX;
/// Shorter parameters stay in the row, because a reference would save too little for a second read.
const REFERRED_BYTES_MIN: usize = 32;
/// The usual size of a row without parameters. A copy writes the row again.
const ROW_BYTES: u64 = 200;
/// Rows that are read at once.
const SCAN_BATCH: usize = 1_024;
/// How often to check whether copied parameters were written.
const WRITE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The parameters that a record gives its execution, if they are worth a reference.
pub(super) fn parameters_in(event: &Event) -> Option<&Sealed> {
    let (Event::TaskScheduled { binding, .. }
    | Event::TaskSkipped { binding, .. }
    | Event::TaskReopened { binding, .. }) = event
    else {
        return None;
    };
    binding.as_ref()?.parameters.as_ref().filter(|parameters| parameters.size() >= REFERRED_BYTES_MIN)
}

/// The sequence of a record, if the row that it creates or reopens refers to it.
pub(super) fn reference_to(record: &Record) -> Option<NonZeroU64> {
    parameters_in(&record.event).and(NonZeroU64::new(record.header.sequence))
}

/// A reference to no record.
fn absent() -> Sealed {
    Sealed::encrypted(REFERENCE, 0, Vec::new())
}

impl ExecutionRow {
    /// Whether it had parameters that this node cannot read, because the event file that held them was damaged.
    #[must_use]
    pub fn lacks_parameters(&self) -> bool {
        matches!(self.parameters().and_then(Sealed::ciphertext), Some((REFERENCE, ..)))
    }

    pub(super) fn parameters(&self) -> Option<&Sealed> {
        self.binding.as_ref()?.parameters.as_ref()
    }

    fn parameters_in_state<'s>(&self, state: &'s ClusterState) -> Option<&'s Sealed> {
        state.executions().get(&self.id)?.binding.as_ref()?.parameters.as_ref()
    }

    /// Encodes it for a compaction snapshot that also holds `state`.
    pub(super) fn encode_beside(&self, state: &ClusterState) -> Vec<u8> {
        let is_repeated = self.parameters().is_some() && self.parameters() == self.parameters_in_state(state);
        if !is_repeated || !state.supports(Capability::BoundedSnapshots) {
            return self.encode();
        }
        let mut row = self.clone();
        row.set_parameters(absent());
        row.encode()
    }

    /// Restores what [`Self::encode_beside`] left out.
    pub(super) fn complete_from(&mut self, state: &ClusterState) {
        if self.lacks_parameters()
            && let Some(parameters) = self.parameters_in_state(state)
        {
            self.set_parameters(parameters.clone());
        }
    }

    /// The record that has its parameters, if it does not have them itself.
    pub(super) fn parameters_record(&self) -> Option<NonZeroU64> {
        let (REFERENCE, _, sequence) = self.parameters()?.ciphertext()? else {
            return None;
        };
        NonZeroU64::new(u64::from_be_bytes(sequence.try_into().ok()?))
    }

    pub(super) fn set_parameters(&mut self, parameters: Sealed) {
        if let Some(binding) = &mut self.binding {
            Arc::make_mut(binding).parameters = Some(parameters);
        }
    }

    /// Encodes it for the storage, with a reference in place of its parameters if a record has them.
    pub(super) fn encode_referring_to(&self, record: Option<NonZeroU64>) -> Vec<u8> {
        let Some(sequence) = record else { return self.encode() };
        let mut row = self.clone();
        row.set_parameters(Sealed::encrypted(REFERENCE, 0, sequence.get().to_be_bytes().into()));
        row.encode()
    }
}

/// Replaces a row's reference by the parameters. Returns `false` if their record was pruned or erased: the row has
/// then expired too, and only awaits its removal.
pub(super) fn resolve(log: &EventLog, row: &mut Arc<ExecutionRow>) -> Result<bool, Failure> {
    let Some(sequence) = row.parameters_record() else { return Ok(true) };
    let record = log.record(row.tenant, sequence.get())?;
    let Some(parameters) = record.as_ref().and_then(|record| parameters_in(&record.event)) else {
        return Ok(false);
    };
    Arc::make_mut(row).set_parameters(parameters.clone());
    Ok(true)
}

/// Whether copies are made, or only counted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pass {
    Measure,
    Copy,
}

/// Copies the parameters in a tenant's records `first..=last` into the rows that refer to them, and returns their
/// bytes. A row that ended before `cutoff` expires with its events, unless its task has its own retention.
pub(super) fn copy_into_rows(
    core: &Core,
    tenant: TenantId,
    (first, last): (u64, u64),
    cutoff: Timestamp,
    pass: Pass,
) -> Result<u64, Failure> {
    let mut bytes = 0;
    for record in core.log.walk_from(tenant, first) {
        let record = record?;
        if let Some((parameters, execution)) = parameters_in(&record.event).zip(record.event.execution()) {
            let (is_deleted, has_own_retention) = core.replica.read(|state| {
                let deletion = state.deletions().get(&tenant);
                let task = record.event.task().and_then(|task| state.task(tenant, task));
                (
                    deletion.is_some_and(|it| record.header.sequence < it.sequence),
                    task.is_some_and(|task| task.rules.keep_executions.is_some()),
                )
            });
            let cutoff = if has_own_retention { Timestamp::MIN } else { cutoff };
            // A copy could bring back a row that is being erased.
            if !is_deleted
                && core.models.write().executions.copy_parameters(
                    (tenant, execution),
                    record.header.sequence..=record.header.sequence,
                    (pass == Pass::Copy).then_some(parameters),
                    cutoff,
                    &*core.storage,
                )?
            {
                bytes += ROW_BYTES + parameters.size() as u64;
            }
        }
        if record.header.sequence >= last {
            break;
        }
    }
    Ok(bytes)
}

/// Makes the rows independent of the events that a peer's compaction snapshot is about to replace. `state` is the snapshot's.
pub(super) fn copy_before_repair(
    core: &Core,
    header: &SnapshotHeader,
    state: &ClusterState,
) -> Result<(), Failure> {
    let pruned = |tenant| header.chain(tenant).0.sequence;
    let erased = |tenant| {
        core.replica.read(|now| now.deletions().get(&tenant).map_or(0, |deletion| deletion.sequence))
    };
    let mut unreadable = Vec::new();
    for tenant in core.log.heads().into_keys() {
        for extent in core.log.extents(tenant).into_iter().filter(|extent| extent.first <= pruned(tenant)) {
            let records = (extent.first, extent.last.min(pruned(tenant)));
            if let Err(failure) = copy_into_rows(core, tenant, records, Timestamp::MIN, Pass::Copy) {
                if !failure.is_damage() {
                    return Err(failure);
                }
                tracing::warn!(%failure, "finished executions lose the parameters that were only in these events");
                unreadable.push((tenant, records.0.max(erased(tenant))..=records.1));
            }
        }
    }

    // The snapshot has the parameters of open executions, also of those in an unreadable file.
    for open in state.executions().values() {
        let Some(parameters) = open.binding.as_ref().and_then(|it| it.parameters.as_ref()) else { continue };
        let records = erased(open.tenant)..=pruned(open.tenant);
        let executions = &mut core.models.write().executions;
        executions.copy_parameters(
            (open.tenant, open.id),
            records,
            Some(parameters),
            Timestamp::MIN,
            &*core.storage,
        )?;
    }

    unreadable.into_iter().try_for_each(|(tenant, records)| mark_lost(core, tenant, &records))
}

/// Keeps the rows that still refer to `records`, without their parameters. They would count as expired otherwise.
fn mark_lost(core: &Core, tenant: TenantId, records: &RangeInclusive<u64>) -> Result<(), Failure> {
    let mut from = keys::scope(tenant);
    let to = keys::end_of(keys::scope(tenant));
    loop {
        let pairs = core.storage.scan(Tree::Executions, &from, &to, SCAN_BATCH, false)?;
        let Some((last, _)) = pairs.last() else { return Ok(()) };
        from.clone_from(last);
        from.push(0);

        for (_, bytes) in pairs {
            let row = decode(&bytes)?;
            if row.parameters_record().is_some_and(|sequence| records.contains(&sequence.get())) {
                core.models.write().executions.copy_parameters(
                    (tenant, row.id),
                    records.clone(),
                    Some(&absent()),
                    Timestamp::MIN,
                    &*core.storage,
                )?;
            }
        }
    }
}

/// Resolves when all copies are durable. The pipeline writes them, so that no write in flight can undo them.
pub(super) async fn copies_synced(core: &Core) -> Result<(), Failure> {
    while core.models.read().executions.has_unwritten_copies() {
        if core.failure().is_some() {
            return Err(Failure::Stopped);
        }
        tokio::time::sleep(WRITE_POLL_INTERVAL).await;
    }

    // The callers would only retry, but a failed sync must stop the node.
    core.storage.sync().await.map_err(|error| {
        core.fail(Failure::Storage(error));
        Failure::Stopped
    })
}

//! *memory*: a tenant at its enforced limit starts no recurring occurrence and no manual run, and only such a tenant has one skipped for it. That
//! accepted runs still end is part of *run-status*.

use escapement_domain::executions::state::{CancelCause, Occurrence};
use escapement_domain::messages::event::{Event, SkipReason};
use escapement_domain::messages::record::Record;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::scheduling_rules::Timing;

use super::task_history::TaskHistories;
use crate::evidence::Evidence;

/// Checks the log of one cluster.
pub(super) fn check(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    if !evidence.records.iter().any(|record| matches!(record.event, Event::Memory(..))) {
        return Vec::new();
    }
    let mut state = ClusterState::default();
    let mut found = Vec::new();
    for records in evidence.records.chunk_by(are_decided_together) {
        if let Some(record) = records.iter().find(|record| !is_superseding(record)) {
            found.extend(violation(&state, record));
        }
        for record in records {
            state.evolve(record);
        }
    }
    found
}

fn is_superseding(record: &Record) -> bool {
    matches!(record.event, Event::TaskCancelRequested { cause: CancelCause::Superseded, .. })
}

/// A start is judged by the state in which it was decided. A bulk start is accepted as a whole, and a start first
/// records the cancellation of the runs that it supersedes.
fn are_decided_together(first: &Record, second: &Record) -> bool {
    let is_manual = |record: &Record| {
        matches!(record.event, Event::TaskScheduled { occurrence: Occurrence::Manual(_), .. })
    };
    let is_replacement = is_superseding(first)
        && (is_superseding(second) || matches!(second.event, Event::TaskScheduled { .. }))
        && first.event.task() == second.event.task();

    (is_manual(first) && is_manual(second) || is_replacement)
        && first.header.log_index == second.header.log_index
        && first.header.correlation_id == second.header.correlation_id
}

fn violation(state: &ClusterState, record: &Record) -> Option<String> {
    let used = state.memory_usage(Some(record.header.tenant)).total();
    let limit = state.memory_limits().tenant_bytes.filter(|_| state.memory_settings().is_enforced);
    let is_full = limit.is_some_and(|limit| used >= limit);
    let task = record.event.task().and_then(|task| state.task(record.header.tenant, task));
    let is_once = task.is_some_and(|task| matches!(task.rules.timing, Timing::Once { .. }));

    let holds = match &record.event {
        // Another cluster has decided a copied record.
        _ if record.header.origin.is_some() => true,
        Event::TaskScheduled { occurrence: Occurrence::Scheduled(_), .. } if is_once => true,
        Event::TaskScheduled { occurrence: Occurrence::Scheduled(_) | Occurrence::Manual(_), .. } => !is_full,
        Event::TaskSkipped { reason: SkipReason::MemoryFull(_), .. } => is_full && !is_once,
        _ => true,
    };
    let name = record.event.name();
    (!holds)
        .then(|| format!("{name} in record {}: {used} bytes are held, of {limit:?}", record.header.sequence))
}

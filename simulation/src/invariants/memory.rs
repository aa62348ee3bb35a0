//! *memory*: a tenant at its enforced limit starts no recurring occurrence and no manual run, and only such a tenant has one skipped for it. That
//! accepted runs still end is part of *run-status*.

use escapement_domain::executions::state::Occurrence;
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
    // A bulk start is accepted as a whole, so only its first job must be within the limit.
    for records in evidence.records.chunk_by(are_started_together) {
        found.extend(violation(&mut state, &records[0]));
        records[1..].iter().for_each(|record| state.evolve(record));
    }
    found
}

fn are_started_together(first: &Record, second: &Record) -> bool {
    let is_manual = |record: &Record| {
        matches!(record.event, Event::TaskScheduled { occurrence: Occurrence::Manual(_), .. })
    };
    is_manual(first)
        && is_manual(second)
        && first.header.log_index == second.header.log_index
        && first.header.correlation_id == second.header.correlation_id
}

fn violation(state: &mut ClusterState, record: &Record) -> Option<String> {
    let used = state.memory_usage(Some(record.header.tenant)).total();
    let limit = state.memory_limits().tenant_bytes.filter(|_| state.memory_settings().is_enforced);
    let is_full = limit.is_some_and(|limit| used >= limit);
    let task = record.event.task().and_then(|task| state.task(record.header.tenant, task));
    let is_once = task.is_some_and(|task| matches!(task.rules.timing, Timing::Once { .. }));
    state.evolve(record);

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

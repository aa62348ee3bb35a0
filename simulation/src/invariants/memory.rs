//! *memory*: a tenant at its enforced limit starts no recurring occurrence and no manual run, and only such a tenant has one skipped for it. That
//! accepted runs still end is part of *run-status*.

use escapement_domain::event::{Event, SkipReason};
use escapement_domain::execution::state::Occurrence;
use escapement_domain::extension::{EventExtension, SkipReasonExtension};
use escapement_domain::record::Record;
use escapement_domain::replica::Replica;
use escapement_domain::task::rules::Timing;

use super::task_history::TaskHistories;
use crate::evidence::Evidence;

/// Checks the log of one cluster.
pub(super) fn check(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    if !evidence
        .records
        .iter()
        .any(|record| matches!(record.event, Event::Extension(EventExtension::Memory(..))))
    {
        return Vec::new();
    }
    let mut state = Replica::default();
    evidence.records.iter().filter_map(|record| violation(&mut state, record)).collect()
}

fn violation(state: &mut Replica, record: &Record) -> Option<String> {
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
        Event::TaskSkipped { reason: SkipReason::Extension(SkipReasonExtension::MemoryFull(_)), .. } => {
            is_full && !is_once
        }
        _ => true,
    };
    let name = record.event.name();
    (!holds)
        .then(|| format!("{name} in record {}: {used} bytes are held, of {limit:?}", record.header.sequence))
}

//! *memory*: a tenant at its enforced limit starts no recurring occurrence and no manual run, and only such a tenant has one skipped for it. That
//! accepted runs still end is part of *run-status*.

use escapement_domain::event::{Event, SkipReason};
use escapement_domain::execution::state::Occurrence;
use escapement_domain::record::Record;
use escapement_domain::replica::Replica;
use escapement_domain::task::rules::Timing;

use super::{Checked, ensure};

#[derive(Default)]
pub(super) struct MemoryChecker(Replica);

impl MemoryChecker {
    pub(super) fn read(&mut self, record: &Record) -> Checked {
        let state = &mut self.0;
        let used = state.memory_usage(Some(record.header.tenant)).total();
        let limit = state.memory_limits().tenant_bytes.filter(|_| state.memory_settings().is_enforced);
        let is_full = limit.is_some_and(|limit| used >= limit);
        let task = record.event.task().and_then(|task| state.task(record.header.tenant, task));
        let is_once = task.is_some_and(|task| matches!(task.rules.timing, Timing::Once { .. }));
        state.evolve(record);

        let holds = match &record.event {
            Event::TaskScheduled { occurrence: Occurrence::Scheduled(_), .. } if is_once => true,
            Event::TaskScheduled { occurrence: Occurrence::Scheduled(_) | Occurrence::Manual(_), .. } => {
                !is_full
            }
            Event::TaskSkipped { reason: SkipReason::MemoryFull(_), .. } => is_full && !is_once,
            _ => true,
        };
        ensure(holds, "memory", || format!("the tenant holds {used} bytes, and its limit is {limit:?}"))
    }
}

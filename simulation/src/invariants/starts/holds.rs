//! *held*: nothing begins while its task is held. Nor does the work after an approval, or another attempt of a task without steps.
//!
//! *enforced*: without an override, nothing begins and no manual start, retry or timer opens in an enforced window. That is judged from
//! the calendar's window, not from its recorded state, which must open on time. Only a call inherits an override.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_base::timestamp::Span;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::starts::StartEvent;

use crate::evidence::Evidence;
use crate::invariants::task_model::TaskModels;
use crate::invariants::workflows::{Checked, ensure};

/// A tenant's enforced calendar.
struct Freeze {
    /// The minute of the day that it forbids.
    minute: i64,
    /// When it was stored, in simulated ms.
    since: i64,
}

#[derive(Default)]
pub(super) struct HoldChecker {
    freezes: BTreeMap<TenantId, Freeze>,
    /// The executions that have an override, or may inherit one.
    overridden: BTreeSet<ExecutionId>,
}

impl HoldChecker {
    pub(super) fn read(&mut self, evidence: &Evidence, models: &TaskModels, record: &Record) -> Checked {
        match &record.event {
            Event::CalendarPut { calendar, .. } if calendar.is_enforced() => {
                let since = evidence.committed_at(record).cast_signed();
                self.freezes
                    .insert(record.header.tenant, Freeze { minute: calendar.windows[0].from.into(), since });
            }
            Event::TaskScheduled { execution, binding, .. }
            | Event::TaskReopened { execution, binding, .. } => {
                let caller = binding.as_ref().and_then(|binding| binding.caller.as_ref());
                let inherits = caller.is_some_and(|caller| self.overridden.contains(&caller.run));
                self.overridden.remove(execution);
                self.overridden.extend(inherits.then_some(*execution));
            }
            // *acknowledged* checks that a client's override was requested.
            event if let Some(StartEvent::Overridden { execution: id, .. }) = event.start_event() => {
                let is_new = self.overridden.insert(*id);
                ensure(!is_new || record.header.command.is_some(), "enforced", || {
                    format!("nobody gave {id} an override")
                })?;
            }
            _ => {}
        }
        self.check(evidence, models, record)
    }

    pub(super) fn check(&self, evidence: &Evidence, models: &TaskModels, record: &Record) -> Checked {
        let Some((task, id)) = models.of(record).zip(record.event.execution()) else { return Ok(()) };
        let (id, begins) = match record.event {
            Event::TaskScheduled { occurrence: Occurrence::Step { run, step: 1, .. }, .. } => {
                (run, task.definition.steps().first().is_some_and(|first| first.approval().is_some()))
            }
            _ if id.is_step() => return Ok(()),
            Event::TaskStarted { .. } => (id, task.open.get(&id).is_some_and(|open| !open.has_begun())),
            _ => (id, false),
        };
        let is_attempt = matches!(record.event, Event::TaskStarted { .. }) && !task.rules.is_workflow();
        ensure(!(begins || is_attempt) || !task.is_held, "held", || format!("{id} begins under a hold"))?;

        let header = &record.header;
        let Some(freeze) = self.freezes.get(&header.tenant).filter(|_| !task.rules.calendars.is_empty())
        else {
            return Ok(());
        };
        if header.at.0 / 60_000 % (24 * 60) != freeze.minute {
            let allowed_since = evidence.world_time(header.at.floor(Span::minutes(1))).max(freeze.since);
            let is_late = models.is_frozen(header.tenant, task) && evidence.is_late(record, allowed_since);
            return ensure(!is_late, "enforced", || "the calendar is still closed".into());
        }

        let is_allowed = match record.event {
            Event::TaskScheduled { occurrence: Occurrence::Manual(_), .. } => evidence.is_override(record),
            Event::TaskScheduled { occurrence: Occurrence::Timer { .. }, .. } => false,
            Event::TaskReopened { occurrence, .. } => matches!(occurrence, Occurrence::Called { .. }),
            _ => !begins || self.overridden.contains(&id),
        };
        ensure(is_allowed, "enforced", || format!("the calendar forbids {id} at {}", header.at))
    }
}

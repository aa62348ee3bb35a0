//! *backfilled*: every instant of an accepted backfill or catch-up opens, in order, unless its task is deleted.
//!
//! *restored-once*: an occurrence runs at most once, by its schedule or by any catch-up.

use std::collections::{BTreeMap, VecDeque};

use escapement_base::identifier::{CommandId, ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::inputs::StartOptions;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;

use crate::evidence::Violation;
use crate::invariants::workflows::{Checked, ensure};

#[derive(Default)]
pub(super) struct BackfillChecker {
    remaining: BTreeMap<(TaskId, CommandId), VecDeque<Timestamp>>,
    /// The occurrence of each execution of a schedule or a catch-up.
    instants: BTreeMap<ExecutionId, Timestamp>,
    /// The execution that has run each occurrence.
    ran: BTreeMap<(TaskId, Timestamp), ExecutionId>,
}

impl BackfillChecker {
    pub(super) fn read(&mut self, record: &Record) -> Checked {
        match &record.event {
            Event::BackfillStarted { task, backfill, instants, .. } => {
                self.remaining.insert((*task, *backfill), instants.iter().copied().collect());
            }
            Event::TaskDeleted { task, .. } => self.remaining.retain(|(other, _), _| other != task),
            Event::TaskScheduled { execution, occurrence: Occurrence::Scheduled(instant), .. } => {
                self.instants.insert(*execution, *instant);
            }
            Event::TaskScheduled {
                task,
                execution,
                occurrence: Occurrence::Backfill { backfill, instant },
                binding,
                ..
            } => {
                if StartOptions::of(binding.as_deref()).is_catch_up {
                    self.instants.insert(*execution, *instant);
                }
                let next = self.remaining.get_mut(&(*task, *backfill)).and_then(VecDeque::pop_front);
                ensure(next == Some(*instant), "backfilled", || {
                    format!("{instant} opens instead of {next:?}")
                })?;
            }
            Event::TaskStarted { task, execution, .. }
                if let Some(instant) = self.instants.get(execution) =>
            {
                let first = *self.ran.entry((*task, *instant)).or_insert(*execution);
                ensure(first == *execution, "restored-once", || {
                    format!("{execution} runs {instant} again, after {first}")
                })?;
            }
            _ => {}
        }
        Ok(())
    }

    pub(super) fn unfinished(&self) -> impl Iterator<Item = Violation> {
        self.remaining.iter().filter_map(|((task, _), instants)| {
            Some(Violation {
                invariant: "backfilled",
                detail: format!("task {task}: {} never opened", instants.front()?),
            })
        })
    }
}

//! *bulk-once*: a bulk operation handles an execution at most once, under its requester's name.
//!
//! *bulk-complete*: it ends, and has by then acted on or refused every selected execution that did not change by itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::{CommandId, ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::bulk_operation::{BulkAction, BulkEvent, BulkOperation};
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;

use crate::evidence::Violation;
use crate::invariants::workflows::{Checked, ensure};

#[derive(Default)]
pub(super) struct BulkChecker {
    /// The action that applies to each failed or open execution, and since when.
    candidates: BTreeMap<ExecutionId, (TaskId, BulkAction, Timestamp)>,
    /// The executions whose cancellation was requested.
    cancelling: BTreeSet<ExecutionId>,
    running: Vec<RunningOperation>,
}

struct RunningOperation {
    id: CommandId,
    action: BulkAction,
    requester: Arc<str>,
    /// The executions that it has yet to name.
    owed: BTreeSet<ExecutionId>,
    named: BTreeSet<ExecutionId>,
}

impl BulkChecker {
    pub(super) fn read(&mut self, record: &Record) -> Checked {
        match BulkEvent::of(&record.event) {
            Some(BulkEvent::Started(operation)) => self.start(record, operation),
            Some(BulkEvent::Advanced { id, outcome, .. }) => {
                let running =
                    self.running.iter_mut().find(|it| it.id == *id && it.requester == record.header.actor);
                let running =
                    running.ok_or(("bulk-once", format!("{id} is not a running operation of the actor")))?;
                for execution in
                    outcome.done.iter().chain(outcome.refused.iter().map(|(execution, _)| execution))
                {
                    running.owed.remove(execution);
                    ensure(running.named.insert(*execution), "bulk-once", || {
                        format!("{id} handles {execution} again")
                    })?;
                }
                for execution in &outcome.done {
                    let is_unchanged = self
                        .candidates
                        .get(execution)
                        .is_some_and(|(_, action, _)| *action == running.action);
                    ensure(!is_unchanged || self.cancelling.contains(execution), "bulk-complete", || {
                        format!("{id} counts {execution} as done, without an effect")
                    })?;
                }
            }
            Some(BulkEvent::Ended { id, .. }) => {
                let owed =
                    self.running.iter().find(|it| it.id == *id).and_then(|it| it.owed.first().copied());
                self.running.retain(|it| it.id != *id);
                ensure(owed.is_none(), "bulk-complete", || format!("{id} has left out {owed:?}"))?;
            }
            _ => self.follow_execution(record),
        }
        Ok(())
    }

    fn start(&mut self, record: &Record, operation: &BulkOperation) {
        let mut owed = BTreeSet::new();
        for (execution, (task, action, since)) in &self.candidates {
            if operation.filter.task == Some(*task)
                && *action == operation.action
                && *since <= operation.counted_at
            {
                owed.insert(*execution);
            }
        }
        self.running.push(RunningOperation {
            id: operation.id,
            action: operation.action,
            requester: record.header.actor.clone(),
            owed,
            named: BTreeSet::new(),
        });
    }

    fn follow_execution(&mut self, record: &Record) {
        let Some((task, execution)) = record.event.task().zip(record.event.execution()) else { return };
        let action = match record.event {
            Event::TaskScheduled { .. } | Event::TaskReopened { .. } => Some(BulkAction::Cancel),
            Event::TaskFailed { .. } | Event::TaskTimedOut { .. } | Event::TaskLost { .. } => {
                Some(BulkAction::Retry)
            }
            Event::TaskCompleted { .. } | Event::TaskCancelled { .. } | Event::TaskSkipped { .. } => None,
            Event::TaskCancelRequested { .. } => {
                self.cancelling.insert(execution);
                return;
            }
            _ => return,
        };

        match action {
            Some(action) => self.candidates.insert(execution, (task, action, record.header.at)),
            None => self.candidates.remove(&execution),
        };
        self.cancelling.remove(&execution);
        for running in &mut self.running {
            running.owed.remove(&execution);
        }
    }

    pub(super) fn unfinished(&self) -> impl Iterator<Item = Violation> {
        self.running
            .iter()
            .map(|it| Violation { invariant: "bulk-complete", detail: format!("{} never ended", it.id) })
    }
}

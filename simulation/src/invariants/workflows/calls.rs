//! *call*: a called execution belongs to one open step, is never skipped, and is stopped with its step. The step ends after
//! it, and succeeds exactly if it did. No call is refused for a pool that its run holds. That
//! deadlocks are broken is part of *run-status*. From format 24, a call has the scheduled time of its run.
//!
//! *run-number*: the runs of a task are numbered without a gap or a repetition.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::tasks::scheduling_rules::SchedulingRules;

use super::{Checked, ensure};
use crate::invariants::opened_rules::OpenedRules;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CalleeState {
    NotStarted,
    Open,
    Stopping,
    Ended { has_succeeded: bool },
}

#[derive(Default)]
pub(super) struct CallChecker {
    /// The state of the execution that each open step calls.
    steps: BTreeMap<ExecutionId, CalleeState>,
    /// The step of each open called execution.
    callers: BTreeMap<ExecutionId, ExecutionId>,
    /// The steps whose cancellation must reach their calls, each with the log entry that must do so.
    stopping: Vec<(ExecutionId, u64)>,
    numbers: BTreeMap<TaskId, u64>,
    definitions: OpenedRules,
    /// The rules of each run, under its id and those of its steps.
    runs: BTreeMap<ExecutionId, Arc<SchedulingRules>>,
    /// The scheduled time of each step, which is that of its run.
    times: BTreeMap<ExecutionId, Timestamp>,
    format: u8,
}

impl CallChecker {
    pub(super) fn read(&mut self, record: &Record) -> Checked {
        let due = self.stopping.extract_if(.., |(_, entry)| *entry != record.header.log_index);
        let ignored: Vec<_> =
            due.filter(|(step, _)| self.steps.get(step) == Some(&CalleeState::Open)).collect();
        let stopped =
            ensure(ignored.is_empty(), "call", || format!("the calls of {ignored:?} were not cancelled"));
        stopped
            .and(self.read_pools(&record.event))
            .and(self.read_call(record))
            .and(self.read_time(record))
            .and(self.read_number(&record.event))
    }

    fn read_time(&mut self, record: &Record) -> Checked {
        match record.event {
            Event::FormatAdopted(format, _) => self.format = format,
            Event::TaskScheduled { execution, occurrence: Occurrence::Step { .. }, scheduled_at, .. } => {
                self.times.insert(execution, scheduled_at);
            }
            Event::TaskScheduled { occurrence: Occurrence::Called { step, .. }, scheduled_at, .. } => {
                let inherited = self.times.get(&step).filter(|_| Capability::StartRules.is_in(self.format));
                let expected = inherited.map_or(record.header.at, |time| record.header.at.min(*time));
                return ensure(scheduled_at == expected, "call", || {
                    format!("the call is scheduled at {scheduled_at} instead of {expected}")
                });
            }
            _ => {}
        }
        Ok(())
    }

    fn read_call(&mut self, record: &Record) -> Checked {
        match &record.event {
            Event::TaskScheduled { execution, binding: Some(binding), .. }
            | Event::TaskReopened { execution, binding: Some(binding), .. } => {
                self.steps.extend(binding.callee.as_ref().map(|_| (*execution, CalleeState::NotStarted)));
                let Some(caller) = &binding.caller else { return Ok(()) };
                self.callers.insert(*execution, caller.step);
                let before = self.steps.insert(caller.step, CalleeState::Open);
                ensure(before == Some(CalleeState::NotStarted), "call", || {
                    format!("its step has a call that is {before:?}")
                })
            }
            Event::TaskSkipped { occurrence: Occurrence::Called { .. }, .. } => {
                Err(("call", "a call is skipped".into()))
            }
            Event::TaskCancelRequested { execution, .. } => {
                self.stopping.push((*execution, record.header.log_index));
                self.steps.extend(self.callers.get(execution).map(|step| (*step, CalleeState::Stopping)));
                Ok(())
            }
            Event::TaskCompleted { execution, .. } => self.ended(*execution, true),
            Event::TaskFailed { execution, .. }
            | Event::TaskTimedOut { execution, .. }
            | Event::TaskLost { execution, .. }
            | Event::TaskCancelled { execution, .. } => self.ended(*execution, false),
            _ => Ok(()),
        }
    }

    fn ended(&mut self, execution: ExecutionId, has_succeeded: bool) -> Checked {
        let ended = CalleeState::Ended { has_succeeded };
        self.steps.extend(self.callers.remove(&execution).map(|step| (step, ended)));
        let Some(callee) = self.steps.remove(&execution) else { return Ok(()) };
        ensure(callee == ended || callee == CalleeState::NotStarted && !has_succeeded, "call", || {
            format!("step {execution} ends while its call is {callee:?}")
        })
    }

    /// Every claim in this profile is for one share.
    fn read_pools(&mut self, event: &Event) -> Checked {
        let rules = match (self.definitions.follow(event), event) {
            (_, Event::TaskScheduled { occurrence: Occurrence::Step { run, .. }, .. }) => {
                self.runs.get(run).cloned()
            }
            (opened, _) => opened,
        };
        self.runs.extend(event.execution().zip(rules));
        let Event::TaskFailed { execution, ended, .. } = event else { return Ok(()) };
        let error = ended.error.as_deref().filter(|error| error.starts_with("deadlock")).unwrap_or_default();
        let step = self.callers.get(execution).unwrap_or(execution);
        let claims = self.runs.get(step).and_then(|rules| rules.claims.as_ref());
        let mut pools = claims.into_iter().flat_map(|claims| claims.resources.keys());
        let is_own = pools.any(|pool| error.contains(&format!("`{pool}`")));
        ensure(!is_own, "call", || format!("{execution} is refused for a pool that its run holds"))
    }

    fn read_number(&mut self, event: &Event) -> Checked {
        let Event::TaskScheduled { task, execution, number, .. } = event else { return Ok(()) };
        let last = self.numbers.entry(*task).or_default();
        // Runs from before the cluster adopted the format have no number.
        let expected = if execution.is_step() || *number == 0 && *last == 0 { 0 } else { *last + 1 };
        *last = expected.max(*last);
        ensure(*number == expected, "run-number", || {
            format!("{execution} has number {number} instead of {expected}")
        })
    }
}

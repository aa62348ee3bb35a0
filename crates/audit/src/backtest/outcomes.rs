//! What became of each run. Recorded and replayed events are read alike.

use std::collections::{BTreeMap, HashMap};

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::inputs::StartOptions;
use escapement_domain::executions::state::{Occurrence, Status};
use escapement_domain::hosts::AgentEvent;
use escapement_domain::messages::event::{Event, RequeueCause};
use escapement_domain::messages::record::Record;
use escapement_domain::monitoring::deadline::DeadlineEvent;
use serde::Serialize;

#[derive(Clone, Copy, Debug)]
pub(super) struct BacktestOutcome {
    pub(super) scheduled_at: Timestamp,
    pub(super) fired_at: Timestamp,
    pub(super) started_at: Option<Timestamp>,
    pub(super) status: Status,
    pub(super) is_from_schedule: bool,
    /// Whether an attempt has run and ended, so that its start is final.
    has_run: bool,
    /// Whether it was skipped although it should have run.
    is_dropped: bool,
    /// Milliseconds that it and its steps were queued before their first attempts.
    waited: u64,
    /// Milliseconds from its fire to its end.
    took: u64,
}

/// The runs of one task, in the order of their events.
#[derive(Debug, Default)]
pub(super) struct TaskOutcomes {
    pub(super) runs: Vec<BacktestOutcome>,
    missed_deadlines: u64,
}

#[derive(Debug, Default)]
pub(super) struct Outcomes {
    pub(super) tasks: BTreeMap<TaskId, TaskOutcomes>,
    /// The position of each open execution's run, and since when it has waited for its first attempt.
    open: HashMap<ExecutionId, (usize, Option<Timestamp>)>,
}

/// The totals of one task in one replay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Totals {
    /// The runs that were not skipped.
    pub runs: u64,
    /// The occurrences that were skipped although they should have run, such as for `overlap`.
    pub skipped: u64,
    /// The runs that failed, timed out or were lost.
    pub failed: u64,
    /// The deadlines that were missed.
    pub missed_deadlines: u64,
    /// The mean time that a run and its steps were queued before they started.
    pub(crate) mean_wait_ms: u64,
    /// The longest such time.
    pub longest_wait_ms: u64,
    /// The mean time from the fire to the end, of the runs that have ended.
    pub mean_time_ms: u64,
    /// The runs that have not ended.
    pub unfinished: u64,
}

impl TaskOutcomes {
    pub(super) fn totals(&self) -> Totals {
        let count =
            |test: fn(&BacktestOutcome) -> bool| self.runs.iter().filter(|it| test(it)).count() as u64;
        let (runs, waits) = (count(|it| it.status != Status::Skipped), self.runs.iter().map(|it| it.waited));
        let unfinished = count(|it| !it.status.is_final());
        Totals {
            runs,
            unfinished,
            mean_time_ms: self
                .runs
                .iter()
                .map(|it| it.took)
                .sum::<u64>()
                .checked_div(runs - unfinished)
                .unwrap_or(0),
            skipped: count(|it| it.is_dropped),
            failed: count(|it| it.status.is_failure()),
            missed_deadlines: self.missed_deadlines,
            mean_wait_ms: waits.clone().sum::<u64>().checked_div(runs).unwrap_or(0),
            longest_wait_ms: waits.max().unwrap_or(0),
        }
    }
}

impl Outcomes {
    pub(super) fn take(&mut self, record: &Record) {
        let (at, event) =
            (record.event.lent().map_or(record.header.at, |lent| lent.handled_at), &record.event);
        if let Event::Deadline(DeadlineEvent::Overdue { task, prediction: None, .. }) = event {
            self.tasks.entry(*task).or_default().missed_deadlines += 1;
        }
        let Some((task, id)) = event.task().zip(event.execution()) else { return };
        let status = match event {
            Event::TaskScheduled { occurrence: Occurrence::Step { run, .. }, held, .. } => {
                let position = self.open.get(run).map(|(position, _)| *position);
                // An approval or a call does not wait for capacity.
                return self.open.extend(position.map(|position| (id, (position, (!held).then_some(at)))));
            }
            Event::TaskSkipped { occurrence: Occurrence::Step { .. }, .. } => return,
            Event::TaskScheduled { occurrence, scheduled_at, binding, .. }
            | Event::TaskSkipped { occurrence, scheduled_at, binding, .. } => {
                // A delay is intended, and no wait.
                let at = at.plus(StartOptions::of(binding.as_deref()).delay.unwrap_or_default());
                let reason = if let Event::TaskSkipped { reason, .. } = event { Some(reason) } else { None };
                let runs = &mut self.tasks.entry(task).or_default().runs;
                self.open.extend(reason.is_none().then_some((id, (runs.len(), Some(at)))));
                return runs.push(BacktestOutcome {
                    scheduled_at: if matches!(occurrence, Occurrence::Timer { .. }) {
                        at
                    } else {
                        *scheduled_at
                    },
                    fired_at: at,
                    started_at: None,
                    has_run: false,
                    status: if reason.is_some() { Status::Skipped } else { Status::Queued },
                    is_from_schedule: matches!(occurrence, Occurrence::Scheduled(_) | Occurrence::Moved(_)),
                    is_dropped: reason.is_some_and(|reason| reason.drops_work()),
                    waited: 0,
                    took: 0,
                });
            }
            Event::TaskStarted { .. } | Event::Agent(AgentEvent::Acceptance { is_overdue: false, .. }, _) => {
                Status::Running
            }
            Event::TaskRequeued { cause: RequeueCause::NotStarted { .. }, .. } => Status::Queued,
            Event::TaskRetry { .. } | Event::TaskRequeued { .. } => Status::Retrying,
            Event::TaskCompleted { .. } => Status::Succeeded,
            Event::TaskFailed { .. } => Status::Failed,
            Event::TaskTimedOut { .. } => Status::TimedOut,
            Event::TaskCancelled { .. } => Status::Cancelled,
            Event::TaskLost { .. } => Status::Lost,
            _ => return,
        };
        let Some((position, queued_at)) = self.open.get_mut(&id) else { return };
        let Some(run) = self.tasks.get_mut(&task).and_then(|it| it.runs.get_mut(*position)) else { return };
        run.waited += queued_at.take().map_or(0, |since| at.since(since).0);
        if !id.is_step() {
            run.status = status;
            run.took = if status.is_final() { at.since(run.fired_at).0 } else { 0 };
            run.has_run |= !matches!(status, Status::Queued | Status::Running);
            if !run.has_run {
                run.started_at = (status == Status::Running).then_some(at);
            }
        }
        if status.is_final() {
            self.open.remove(&id);
        }
    }

    /// Counts the waits that have not ended.
    pub(super) fn close(&mut self, at: Timestamp, task_of: impl Fn(ExecutionId) -> Option<TaskId>) {
        for (id, (position, queued_at)) in self.open.drain() {
            let run = task_of(id).and_then(|task| self.tasks.get_mut(&task)?.runs.get_mut(position));
            run.into_iter().for_each(|run| run.waited += queued_at.map_or(0, |since| at.since(since).0));
        }
    }
}

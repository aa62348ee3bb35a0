//! The occurrences of monitors, whose executions begin with pings.
//!
//! With a schedule, a ping counts for the latest occurrence, or for the next one if that is imminent. With a period, each run is
//! an occurrence, and so is each ping that is overdue.

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;

use super::entry::{Cause, EntryOutcome, Link};
use super::fold::Fold;
use super::task::MonitorRow;
use crate::executions::state::Status;
use crate::monitoring::monitor::{MonitorEvent, decide};

impl Fold<'_> {
    pub(super) fn apply_to_monitor(&mut self, event: &MonitorEvent) {
        match *event {
            MonitorEvent::Configured { task, ref settings, .. } => {
                let monitor = &mut self.task(task).monitor;
                let awaited = monitor.and_then(|monitor| monitor.awaited);
                *monitor = Some(MonitorRow::new(settings, awaited));
            }
            MonitorEvent::Removed { task, .. } => {
                self.stop_awaiting(task, EntryOutcome::NotRun(Cause::NoPing));
                self.task(task).monitor = None;
            }
            MonitorEvent::Due { task, occurrence, scheduled_at, next, .. } => {
                self.advance_to(task, occurrence, next);
                let row = self.task(task);
                let has_pinged = row.newest.is_some_and(|(newest, _)| newest == scheduled_at);
                if row.monitor.is_some_and(|monitor| monitor.has_period) || has_pinged {
                    return;
                }
                match row.paused_at(scheduled_at).map(|outcome| row.entry(task, scheduled_at, outcome)) {
                    Some(paused) => self.settle(task, &[(paused, 1)]),
                    None => self.await_ping(task, scheduled_at),
                }
            }
            MonitorEvent::Expecting { task, expectation: Some(ping), .. }
                if ping.is_overdue
                    && self
                        .task(task)
                        .monitor
                        .is_some_and(|it| it.has_period && it.awaited != Some(ping.at)) =>
            {
                self.await_ping(task, ping.at);
            }
            _ => {}
        }
    }

    fn await_ping(&mut self, task: TaskId, at: Timestamp) {
        self.stop_awaiting(task, EntryOutcome::NotRun(Cause::NoPing));

        let row = self.task(task);
        row.monitor.iter_mut().for_each(|monitor| monitor.awaited = Some(at));
        let entry = row.entry(task, at, EntryOutcome::Awaited);
        self.put_stretch(task, &(entry, 1));
    }

    /// Gives the occurrence that waits for a ping another outcome. After its grace period it is missing, whatever happens.
    pub(super) fn stop_awaiting(&mut self, task: TaskId, outcome: EntryOutcome) {
        let now = self.at;
        let row = self.task(task);
        let Some(monitor) = &mut row.monitor else { return };
        let Some(at) = monitor.awaited.take() else { return };

        let outcome =
            if now.since(at) > monitor.grace { EntryOutcome::NotRun(Cause::NoPing) } else { outcome };
        let entry = row.entry(task, at, outcome);
        self.settle(task, &[(entry, 1)]);
    }

    /// Finds the occurrence of a monitor's execution that a ping has started.
    pub(super) fn attribute_ping(&mut self, task: TaskId, execution: ExecutionId) {
        let now = self.at;
        let row = self.task(task);
        let Some(monitor) = row.monitor.as_mut().filter(|_| !row.open.contains_key(&execution)) else {
            return;
        };

        let newest = row.newest.map(|(at, _)| at);
        let is_imminent = |next: &Timestamp| {
            let gap = newest.filter(|newest| newest < next).map(|newest| next.since(newest));
            next.since(now) <= decide::early_tolerance(gap.into_iter())
        };
        let (at, is_new) = match (monitor.awaited.take(), row.next.filter(is_imminent), newest) {
            (Some(awaited), ..) => (awaited, true),
            _ if monitor.has_period => (now, true),
            (None, Some(next), _) => (next, newest.is_none_or(|newest| newest < next)),
            (None, None, Some(newest)) => (newest, false),
            (None, None, None) => return,
        };

        let new = is_new.then(|| row.entry(task, at, EntryOutcome::Awaited));
        if let Some(entry) = self.get(task, at).or(new) {
            self.open(task, execution, entry, Link::Other(execution));
        }
    }

    pub(super) fn miss_ping(&mut self, task: TaskId, execution: ExecutionId) {
        if self.task(task).monitor.is_some_and(|monitor| monitor.awaited.is_some()) {
            self.attribute_ping(task, execution);
        }
        self.fail(task, execution, Status::TimedOut, Some(Cause::NoPing));
    }
}

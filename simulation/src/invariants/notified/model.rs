//! What really happened: the problems of tasks, and the quiet hours.
//!
//! Invariant: it is derived from the events of tasks and calendars only, never from those of incidents.

use std::collections::BTreeMap;

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::tasks::open_failures::RunOrder;
use escapement_schedule::calendar::{Calendar, Window};
use escapement_service::monitoring::notifications::Subject;

use crate::evidence::Evidence;
use crate::notifications::{
    Acknowledgement, BOTH_CASES, Destination, ERRORS, NotificationEvidence, ONE_CASE, Receipt,
};

/// The resolution with which periods are examined, in ms.
pub(super) const STEP_MS: usize = 250;
/// For how long after a thaw a node acts on what it knew before it froze, in ms.
const THAW_MS: u64 = 5;
/// Jobs that fail again within this time after a recovery have a partial outage, in ms.
const STABLE_MS: u64 = 300_000;

/// Consecutive failures of a task, or all those of a partial outage.
pub(super) struct Problem {
    pub(super) task: TaskId,
    /// The timestamp of each failure, and when it was committed, in simulated ms.
    pub(super) failures: Vec<(Timestamp, u64)>,
    /// When the task succeeded, or was resumed or deleted, in simulated ms.
    pub(super) ended: Option<u64>,
    pub(super) is_deleted: bool,
    /// The causes among [`ERRORS`] that its failures had, in order. Any other is empty.
    pub(super) causes: Vec<&'static str>,
    /// Its runs with test results, each with the number of failed cases.
    pub(super) failed_cases: Vec<(Option<ExecutionId>, usize)>,
    /// Whether it has outlasted the success of a job.
    pub(super) is_partial: bool,
    /// The execution of each failure.
    executions: Vec<Option<ExecutionId>>,
    /// The timestamp with which the task's next problem began. One log entry can end a problem and begin another.
    next_since: Option<Timestamp>,
}

impl Problem {
    /// The failure from which a destination's notification must report it, if there were enough.
    pub(super) fn reportable(&self, destination: &Destination) -> Option<(Timestamp, u64)> {
        self.failures.get(destination.notification.after_failures - 1).copied()
    }

    fn includes(&self, task: Option<TaskId>, failure: Option<Timestamp>) -> bool {
        let is_of_next = failure == self.next_since && failure != Some(self.failures[0].0);
        task == Some(self.task) && !is_of_next && self.failures.iter().any(|(at, _)| Some(*at) == failure)
    }

    /// Whether a subject of a message is about it.
    pub(super) fn is(&self, subject: &Subject) -> bool {
        self.includes(subject.task, subject.since)
    }

    /// Whether a message is about it, or about a later problem of its task, which replaces an unsent one.
    pub(super) fn is_covered_by(&self, receipt: &Receipt) -> bool {
        let is_later = |subject: &Subject| subject.since >= self.failures.first().map(|(at, _)| *at);
        receipt.subjects().any(|subject| subject.task == Some(self.task) && is_later(subject))
    }
}

impl std::fmt::Display for Problem {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "the failure of task {} at {} ms", self.task, self.failures[0].1)
    }
}

/// See the module.
pub(super) struct Model<'a> {
    pub(super) evidence: &'a Evidence,
    received: &'a NotificationEvidence,
    /// The problems of each task, in order.
    pub(super) problems: BTreeMap<TaskId, Vec<Problem>>,
    /// Each version of the calendar, with when it was committed, in simulated ms.
    calendars: Vec<(u64, &'a Calendar)>,
    /// The instants at intervals of [`STEP_MS`] that were in quiet hours, in simulated ms.
    quiet: Vec<u64>,
}

/// The records of the tenant that has the notifications. With shards, other tenants have problems too.
pub(super) fn notified_records(evidence: &Evidence) -> impl Iterator<Item = &Record> {
    let tenant = evidence.last.notifications().all().next().map(|(tenant, ..)| tenant);
    evidence.records.iter().filter(move |it| tenant.is_none_or(|own| it.header.tenant == own))
}

impl<'a> Model<'a> {
    pub(super) fn of(evidence: &'a Evidence, received: &'a NotificationEvidence) -> Self {
        let mut model =
            Self { evidence, received, problems: BTreeMap::new(), calendars: Vec::new(), quiet: Vec::new() };
        let mut deleted = Vec::new();
        let mut orders = BTreeMap::new();
        for record in notified_records(evidence) {
            let at = evidence.committed_at(record);
            match &record.event {
                Event::TaskFailed { task, .. }
                | Event::TaskTimedOut { task, .. }
                | Event::TaskLost { task, .. } => {
                    model.fail(*task, &record.event, record.header.at, at);
                    if deleted.contains(task) {
                        model.end(*task, at);
                    }
                }
                Event::TaskScheduled { execution, occurrence, scheduled_at, binding, .. } => {
                    orders.insert(*execution, RunOrder::of(*occurrence, *scheduled_at, binding.as_deref()));
                }
                Event::TaskCompleted { task, .. } if !model.has_newer_failure(*task, record, &orders) => {
                    model.succeed(*task, at);
                }
                // Resuming takes the failures of a task without a schedule off the list of problems.
                Event::TaskResumed { task, .. } => model.end(*task, at),
                Event::TaskDeleted { task, .. } => {
                    deleted.push(*task);
                    model.problems.entry(*task).and_modify(|all| {
                        all.iter_mut()
                            .filter(|one| one.ended.is_none())
                            .for_each(|one| one.is_deleted = true);
                    });
                    model.end(*task, at);
                }
                Event::CalendarPut { calendar, .. } => model.calendars.push((at, calendar)),
                _ => {}
            }
        }
        let is_quiet = |at: &u64| model.forbids(*at, Timestamp(evidence.epoch + at.cast_signed()));
        model.quiet = (0..evidence.counts.world_ms).step_by(STEP_MS).filter(is_quiet).collect();
        model
    }

    fn fail(&mut self, task: TaskId, event: &Event, stamp: Timestamp, at: u64) {
        let problems = self.problems.entry(task).or_default();
        let error = if let Event::TaskFailed { ended, .. } = event { ended.error.as_deref() } else { None };
        let cause = ERRORS
            .into_iter()
            .find(|cause| error.is_some_and(|error| error.starts_with(cause)))
            .unwrap_or("");
        let position = [ONE_CASE.1, BOTH_CASES.1].iter().position(|known| error == Some(*known));
        let failed_cases = position.map(|position| (event.execution(), position + 1));
        match problems.last_mut().filter(|last| last.ended.is_none()) {
            Some(open) => {
                open.failures.push((stamp, at));
                open.executions.push(event.execution());
                open.failed_cases.extend(failed_cases);
                open.causes.extend(Some(cause).filter(|cause| !open.causes.contains(cause)));
            }
            None => {
                problems.last_mut().into_iter().for_each(|last| last.next_since = Some(stamp));
                problems.push(Problem {
                    task,
                    failures: vec![(stamp, at)],
                    ended: None,
                    is_deleted: false,
                    causes: vec![cause],
                    failed_cases: Vec::from_iter(failed_cases),
                    is_partial: false,
                    executions: vec![event.execution()],
                    next_since: None,
                });
            }
        }
    }

    /// Whether a task's latest problem includes a run that is newer than a successful one.
    fn has_newer_failure(
        &self,
        task: TaskId,
        success: &Record,
        orders: &BTreeMap<ExecutionId, RunOrder>,
    ) -> bool {
        let Some(problem) = self.problems.get(&task).and_then(|all| all.last()) else { return false };
        let Some(own) = success.event.execution().and_then(|id| orders.get(&id)) else { return false };
        let mut failed = problem.executions.iter().flatten().filter_map(|id| orders.get(id));
        failed.any(|order| order.outlasts(*own, success.header.at))
    }

    /// The workload's partial outage never ends: a failure follows each of its successes.
    fn succeed(&mut self, task: TaskId, at: u64) {
        let has_jobs = self.evidence.last.tasks().iter().any(|it| it.id == task && it.rules.has_timers);
        match self.problems.get_mut(&task).map(Vec::as_mut_slice) {
            Some([.., before, open])
                if has_jobs && before.ended.is_some_and(|end| open.failures[0].1 < end + STABLE_MS) =>
            {
                open.is_partial = true;
            }
            _ => self.end(task, at),
        }
    }

    fn end(&mut self, task: TaskId, at: u64) {
        if let Some(last) = self.problems.get_mut(&task).and_then(|all| all.last_mut()) {
            last.ended.get_or_insert(at);
        }
    }

    /// Whether the calendar as it was at a simulated time forbids messages at an instant.
    pub(super) fn forbids(&self, at: u64, instant: Timestamp) -> bool {
        let current = self.calendars.iter().rfind(|(committed, _)| *committed <= at);
        // The workload has only daily windows in UTC.
        let covers = |window: &Window| {
            let since_start = |minute: i64| (minute - i64::from(window.from)).rem_euclid(24 * 60);
            since_start(instant.0 / 60_000) < since_start(window.to.into())
        };
        current.is_some_and(|(_, calendar)| calendar.windows.iter().any(covers))
    }

    /// Whether quiet hours applied to a destination at any time in a period.
    pub(super) fn was_quiet(&self, destination: &Destination, from: u64, to: u64) -> bool {
        let first = self.quiet.partition_point(|at| *at + (STEP_MS as u64) < from);
        destination.notification.has_quiet_hours && self.quiet.get(first).is_some_and(|at| *at <= to)
    }

    pub(super) fn all_problems(&self) -> impl Iterator<Item = &Problem> {
        self.problems.values().flatten()
    }

    /// The problem that a subject is about. Of two that began in the same millisecond, it is the one in which the
    /// subject's execution failed, or else the first.
    pub(super) fn problem_of(&self, subject: &Subject) -> Option<&Problem> {
        let mut candidates = self.problems.get(&subject.task?)?.iter().filter(|problem| problem.is(subject));
        let exact = candidates.clone().find(|problem| problem.executions.contains(&subject.execution));
        exact.or_else(|| candidates.next())
    }

    pub(super) fn acknowledgement(&self, problem: &Problem, to: &Destination) -> Option<&Acknowledgement> {
        let mut all = self.received.acknowledgements.iter();
        all.find(|one| {
            one.notification == to.notification.name && problem.includes(Some(one.task), Some(one.since))
        })
    }

    /// The attempts at a destination, in order. A node that froze just before it sent a message sends it when it
    /// thaws, however outdated. No sender can prevent that, so such a repetition is left out if the destination has
    /// accepted it, or another message since the freeze. Otherwise it is an ordinary retry.
    pub(super) fn attempts(&self, destination: &Destination) -> Vec<&'a Receipt> {
        let mut attempts: Vec<&Receipt> = Vec::new();
        for receipt in &self.received.receipts {
            let is_repeated = || attempts.iter().any(|earlier| earlier.message.id == receipt.message.id);
            let is_outdated = |frozen_at| {
                let mut accepted = attempts.iter().filter(|earlier| earlier.is_accepted());
                accepted.any(|earlier| earlier.message.id == receipt.message.id || earlier.at >= frozen_at)
            };
            if receipt.destination == destination.name
                && !(self.freeze_before(receipt).is_some_and(is_outdated) && is_repeated())
            {
                attempts.push(receipt);
            }
        }
        attempts
    }

    /// The messages that a destination accepted, in order.
    pub(super) fn accepted(&self, destination: &Destination) -> Vec<&'a Receipt> {
        self.attempts(destination).into_iter().filter(|receipt| receipt.is_accepted()).collect()
    }

    pub(super) fn follows_thaw(&self, receipt: &Receipt) -> bool {
        self.freeze_before(receipt).is_some()
    }

    /// When its sender froze, if it was sent at the thaw.
    fn freeze_before(&self, receipt: &Receipt) -> Option<u64> {
        let mut frozen = self.evidence.frozen.iter();
        frozen
            .find(|(node, _, until)| {
                *node == receipt.node && (*until..=until + THAW_MS).contains(&receipt.at)
            })
            .map(|(_, from, _)| *from)
    }
}

/// The key of a subject's incident; empty if it has none.
pub(super) fn key_of(subject: &Subject) -> &str {
    subject.incident.as_ref().map_or("", |incident| &incident.key)
}

//! Opens and ends the incidents of due occurrences, as the ledger judges them.
//!
//! The ledger may be ahead of the record that is read, so an occurrence that was made up meanwhile opens no incident.

use std::ops::RangeInclusive;

use escapement_domain::event::{Event, PauseCause};
use escapement_domain::execution::state::{CancelCause, Occurrence};
use escapement_domain::identifier::TaskId;
use escapement_domain::incident::{Detail, Kind, Subject};
use escapement_domain::ledger::{Cause, Entry, Standing, Verdict};
use escapement_domain::record::Record;
use escapement_domain::task::rules::Timing;
use escapement_domain::timestamp::Timestamp;

use super::{MISSED, RECOVERED, Translator};

/// A successor has no incident for the problem of its predecessor.
fn opens_incident(entry: &Entry) -> bool {
    entry.verdict() == Verdict::Missing && entry.is_problem() && entry.predecessor().is_none()
}

/// Why a record's occurrence did not run, as far as the record alone shows.
fn cause_in(event: &Event) -> Option<Cause> {
    match event {
        Event::TaskSkipped { reason, .. } => Cause::of_skip(reason),
        Event::TaskCancelled { cause: CancelCause::OwnerDisabled { .. }, .. } => Some(Cause::OwnerDisabled),
        _ => None,
    }
}

impl Translator<'_> {
    /// `None` if the occurrence was not due or is only counted, and while the ledger is catching up.
    fn entry(&self, task: TaskId, at: Timestamp) -> Option<Entry> {
        self.service.ledger_service().read(self.caller.tenant(), |reader| reader.entry(task, at)).ok()??
    }

    /// `None` while the ledger is catching up.
    fn standing(&self, task: TaskId) -> Option<Standing> {
        self.service.ledger_service().read(self.caller.tenant(), |reader| reader.standing(task)).ok()?
    }

    pub(super) fn miss(&mut self, record: &Record, task: TaskId, reason: String) {
        let detail = Detail { event: MISSED.into(), reason: reason.into(), ..self.detail(record) };
        self.problem(record, Subject::of_task(task, Kind::Missed), detail, true);
    }

    /// Reads a range of instants that did not fire. A pause that ends in a misfire, or the reverse, shows at its ends.
    pub(super) fn read_gap(&mut self, record: &Record, task: TaskId, ends: [Timestamp; 2]) {
        let [first, last] = ends.map(|at| self.entry(task, at));
        if first.as_ref().is_some_and(opens_incident) || last.as_ref().is_none_or(opens_incident) {
            self.problem(record, Subject::of_task(task, Kind::Missed), self.detail(record), true);
        }
    }

    /// Reads the end of an execution that may never have run. Returns whether its occurrence is missing.
    pub(super) fn read_missing(&mut self, record: &Record, task: TaskId) -> bool {
        let Some(execution) = record.event.execution().filter(|_| self.rule.notifies_on(MISSED)) else {
            return false;
        };
        let (occurrence, at) = match record.event {
            Event::TaskSkipped { occurrence, scheduled_at, .. } => (occurrence, scheduled_at),
            _ => match self.service.deps.read_models.execution(record.header.tenant, execution) {
                Ok(Some(row)) => (row.occurrence, row.scheduled_at),
                Ok(None) | Err(_) => return false,
            },
        };
        let is_scheduled = matches!(occurrence, Occurrence::Scheduled(_) | Occurrence::Moved(_));

        let listed = self.entry(task, at);
        let is_listed = listed.is_some();
        let is_own = |entry: &Entry| entry.execution(task) == Some(execution);

        // The execution of a monitor does not have the time of its occurrence.
        let own = listed.filter(is_own).or_else(|| self.standing(task)?.latest.filter(is_own));
        let reason = match own {
            Some(entry) => entry.reason(&|_| None).filter(|_| opens_incident(&entry)),
            None if is_listed || !is_scheduled => None,
            None => cause_in(&record.event)
                .and_then(|cause| self.unless_tolerated(task, cause))
                .map(|cause| cause.explanation().to_owned()),
        };

        let Some(reason) = reason else { return false };
        self.miss(record, task, reason);
        true
    }

    /// The cause of an occurrence that the ledger only counts, if it is a problem.
    fn unless_tolerated(&self, task: TaskId, cause: Cause) -> Option<Cause> {
        let task = self.service.task_service().find_task(self.caller.tenant(), task);
        let cause = task.as_ref().map_or(cause, |task| cause.under(task.rules.misfire.policy));
        (cause != Cause::Overlap || task.is_some_and(|task| task.rules.deadline.is_some())).then_some(cause)
    }

    /// The occurrences of a pause have no records until it ends, so the incident opens when it begins.
    pub(super) fn read_automatic_pause(&mut self, record: &Record, task: TaskId) {
        let found = self.service.task_service().find_task(self.caller.tenant(), task);
        if found.is_some_and(|it| it.rules.timing != Timing::Unscheduled || it.rules.after.is_some()) {
            let cause = Cause::AutomaticPause.explanation();
            self.miss(record, task, format!("{cause}, and does not run until it is resumed"));
        }
    }

    /// Whether a task goes on missing its occurrences, whatever happens to its past ones.
    pub(super) fn keeps_missing(&self, subject: &Subject) -> bool {
        let task = subject.task.filter(|_| subject.kind == Kind::Missed);
        let task = task.and_then(|task| self.service.task_service().find_task(self.caller.tenant(), task));
        task.is_some_and(|task| matches!(task.paused, Some(PauseCause::Failures { .. })))
    }

    /// Whether a task is unhealthy because of an occurrence in a range.
    pub(super) fn has_problem_between(&self, task: TaskId, range: RangeInclusive<Timestamp>) -> bool {
        self.standing(task).is_some_and(|it| it.problem().is_some_and(|problem| range.contains(&problem.at)))
    }

    /// Ends the incidents of a resolved occurrence, unless its task has a newer problem.
    pub(super) fn read_resolution(&mut self, record: &Record, task: TaskId, at: Timestamp) {
        let Some(standing) = self.standing(task).filter(|standing| standing.problem().is_none()) else {
            return;
        };
        let is_latest = standing.latest.is_none_or(|latest| latest.at <= at);
        let execution = self.entry(task, at).and_then(|entry| entry.execution(task));

        for kind in [Kind::Failure, Kind::Missed, Kind::Overdue] {
            let subject = Subject::of_task(task, kind);
            // After a later occurrence has succeeded, an incident that is open may be that of a manual run.
            let is_own = is_latest
                || self.latest_problem(&subject).is_some_and(|(_, id)| id.is_some() && id == execution);
            if is_own && !self.keeps_missing(&subject) && self.is_ended_by_success(&subject, record) {
                self.clear(record, subject, self.detail(record), self.rule.notifies_on(RECOVERED));
            }
        }
    }
}

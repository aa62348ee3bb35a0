//! Opens the incidents of due occurrences, as the ledger judges them, and keeps those that the list of problems would open again.
//!
//! The ledger may be ahead of the record that is read, so an occurrence that was made up meanwhile opens no incident.

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::state::{CancelCause, Occurrence};
use escapement_domain::messages::event::{Event, PauseCause};
use escapement_domain::messages::record::Record;
use escapement_domain::monitoring::incident::{Detail, IncidentKind, Subject};
use escapement_domain::monitoring::ledger::{Cause, Entry, EntryOutcome, Standing, Verdict};
use escapement_domain::tasks::scheduling_rules::Timing;

use super::{MISSED, Translator};

fn is_missing(entry: &Entry) -> bool {
    entry.verdict() == Verdict::Missing && entry.is_problem()
}

/// Whether another problem may be behind a cause. Only the list knows that, so the list opens the incident.
fn may_be_effect(cause: Cause) -> bool {
    matches!(cause, Cause::OwnerDisabled | Cause::NoHost | Cause::Predecessor)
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
        self.problem(record, Subject::of_task(task, IncidentKind::Missed), detail, true);
    }

    /// Reads a range of instants that did not fire. A pause that ends in a misfire, or the reverse, shows at its ends.
    pub(super) fn read_gap(&mut self, record: &Record, task: TaskId, ends: [Timestamp; 2]) {
        let [first, last] = ends.map(|at| self.entry(task, at));
        let opens_incident = |entry: &Entry| is_missing(entry) && entry.predecessor().is_none();
        if first.as_ref().is_some_and(opens_incident) || last.as_ref().is_none_or(opens_incident) {
            self.problem(record, Subject::of_task(task, IncidentKind::Missed), self.detail(record), true);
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
        let cause = match own {
            Some(entry) if !is_missing(&entry) => None,
            Some(entry) if entry.predecessor().is_some() => Some(Cause::Predecessor),
            Some(Entry { outcome: EntryOutcome::NotRun(cause), .. }) => Some(cause),
            None if is_scheduled && !is_listed => {
                cause_in(&record.event).and_then(|cause| self.unless_tolerated(task, cause))
            }
            _ => None,
        };
        let Some(cause) = cause else { return false };

        // The list has an execution that gave up as a failure, which is no effect.
        let has_failed = !matches!(record.event, Event::TaskSkipped { .. } | Event::TaskCancelled { .. });
        if has_failed
            || !may_be_effect(cause)
            || self.has_incident(&Subject::of_task(task, IncidentKind::Missed))
        {
            self.miss(record, task, cause.explanation().to_owned());
        }
        true
    }

    /// The cause of an occurrence that the ledger only counts, if it is a problem.
    fn unless_tolerated(&self, task: TaskId, cause: Cause) -> Option<Cause> {
        let task = self.service.find_task(self.caller.tenant(), task);
        let cause = task.as_ref().map_or(cause, |task| cause.under(task.rules.misfire.policy));
        (cause != Cause::Overlap || task.is_some_and(|task| task.rules.deadline.is_some())).then_some(cause)
    }

    /// The occurrences of a pause have no records until it ends, so the incident opens when it begins.
    pub(super) fn read_automatic_pause(&mut self, record: &Record, task: TaskId) {
        let found = self.service.find_task(self.caller.tenant(), task);
        if found.is_some_and(|it| it.rules.timing != Timing::Unscheduled || it.rules.chained().is_some()) {
            let cause = Cause::AutomaticPause.explanation();
            self.miss(record, task, format!("{cause}, and does not run until it is resumed"));
        }
    }

    pub(super) fn is_paused_by_failures(&self, task: TaskId) -> bool {
        let task = self.service.find_task(self.caller.tenant(), task);
        task.is_some_and(|task| matches!(task.paused, Some(PauseCause::Failures { .. })))
    }

    /// Whether an incident's problem is still in the list after a success. The list itself may already reflect later events.
    pub(super) fn stays_listed(&self, subject: &Subject, success: &Record) -> bool {
        let (Some(task), Some(id)) = (subject.task, success.event.execution()) else { return false };
        let Some(standing) = self.standing(task) else { return false };
        let now = success.header.at;
        match subject.kind {
            IncidentKind::Missed if self.is_paused_by_failures(task) => true,
            IncidentKind::Failure | IncidentKind::Missed => {
                let run = self.service.deps.read_models.execution(success.header.tenant, id).ok().flatten();
                let newest = standing.problem().filter(|entry| entry.at <= now && !standing.is_recovered);
                newest.zip(run).is_some_and(|(entry, run)| run.scheduled_at < entry.at)
            }
            IncidentKind::Overdue => {
                standing.overdue().and_then(Entry::deadline).is_some_and(|due| due <= now)
            }
            _ => false,
        }
    }
}

//! Applies records to the ledger: dispatches each one, and follows definitions and schedules.

use std::sync::Arc;

use escapement_base::codec;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};

use super::entry::{Entry, Excuse, Resolution};
use super::rows::{Changes, Key, Rows, Source, load};
use super::task::{MonitorRow, TaskRow};
use super::view::Reader;
use crate::dependencies::by_date::DateEvent;
use crate::executions::state::Occurrence;
use crate::hosts::AgentEvent;
use crate::hosts::loan::LoanFact;
use crate::messages::command::OccurrenceOverride;
use crate::messages::event::{CorrectionEvent, Event, PauseCause, RunEvent};
use crate::messages::record::Record;
use crate::starts::StartEvent;
use crate::starts::counting::RunRole;
use crate::state::ClusterState;
use crate::tasks::change::ChangeEvent;
use crate::tasks::scheduling_rules::{SchedulingRules, Timing};
use crate::tasks::sealed::Sealed;
use crate::tasks::state::{Override, PauseTerms};

/// The backfills with values that a task remembers. Their executions can be retried after they have ended.
const BACKFILLS_MAX: usize = 256;

/// The ledger of one tenant: the rows that have changed, over those of a [`Source`].
#[derive(Debug, Default)]
pub struct Ledger {
    folded: u64,
    rows: Rows,
}

impl Ledger {
    /// Continues from stored rows.
    #[must_use]
    pub fn open(source: &dyn Source) -> Self {
        Self { folded: load(source, Key::Folded).unwrap_or(0), rows: Rows::default() }
    }

    /// Begins with a tenant's state, because its earlier records are gone.
    #[must_use]
    pub fn seeded(replica: &ClusterState, tenant: TenantId) -> Self {
        let mut ledger = Self { folded: replica.head(tenant).sequence, rows: Rows::default() };
        let mut fold =
            Fold { rows: &mut ledger.rows, source: &super::NoRows, at: replica.logged(), actor: &"".into() };
        fold.seed(replica, tenant);
        ledger
    }

    /// The sequence of the last record.
    #[must_use]
    pub fn folded(&self) -> u64 {
        self.folded
    }

    /// The number of rows in memory, apart from those that [`Ledger::shed`] has kept.
    #[must_use]
    pub fn cached(&self) -> usize {
        self.rows.len()
    }

    /// An estimate of the memory of the rows that [`Ledger::shed`] has kept.
    #[must_use]
    pub fn kept_bytes(&self) -> usize {
        self.rows.kept_bytes()
    }

    /// Whether a task in memory has an execution that has not ended, so that its rows will change again.
    #[must_use]
    pub fn has_open_runs(&self) -> bool {
        self.rows.cached_tasks().any(|(_, row)| !row.open.is_empty())
    }

    /// Applies the tenant's next record.
    pub fn fold(&mut self, record: &Record, source: &dyn Source) {
        let header = &record.header;
        self.folded = header.sequence;
        let mut fold = Fold { rows: &mut self.rows, source, at: header.at, actor: &header.actor };

        // Only an execution without an open entry is followed as a wait, so the entry opens first and closes last.
        let is_fire = matches!(record.event, Event::TaskScheduled { .. });
        if !is_fire {
            fold.follow_wait(&record.event);
        }
        if !record.event.is_of_step() {
            fold.apply(&record.event);
        }
        if is_fire {
            fold.follow_wait(&record.event);
        }
    }

    /// Empties the memory. The source must return the changed rows from now on.
    pub fn take_changes(&mut self) -> Changes {
        let mut changes = self.shed(0);
        changes.push((Key::Folded, Some(codec::encode(&self.folded))));
        changes
    }

    /// As [`Ledger::take_changes`], but keeps the rows of open runs up to a limit. The changes are incomplete, so they
    /// must not be stored without those of the next [`Ledger::take_changes`].
    pub fn shed(&mut self, kept_bytes_max: usize) -> Changes {
        self.rows.take_changes(kept_bytes_max)
    }

    /// Reads the ledger as it is at `now`.
    #[must_use]
    pub fn reader<'a>(&'a self, source: &'a dyn Source, now: Timestamp) -> Reader<'a> {
        Reader { rows: &self.rows, source, now }
    }
}

/// The context of one record.
pub(super) struct Fold<'a> {
    pub(super) rows: &'a mut Rows,
    pub(super) source: &'a dyn Source,
    pub(super) at: Timestamp,
    pub(super) actor: &'a Arc<str>,
}

impl Fold<'_> {
    pub(super) fn task(&mut self, task: TaskId) -> &mut TaskRow {
        self.rows.task_mut(self.source, task)
    }

    pub(super) fn has_task(&mut self, task: TaskId) -> bool {
        self.rows.has_task(self.source, task)
    }

    pub(super) fn reader(&self) -> Reader<'_> {
        Reader { rows: self.rows, source: self.source, now: self.at }
    }

    pub(super) fn get(&mut self, task: TaskId, at: Timestamp) -> Option<Entry> {
        self.rows.block_mut(self.source, task, at).get(at).cloned()
    }

    pub(super) fn put(&mut self, task: TaskId, entry: Entry) {
        let row = self.task(task);
        row.note(&entry);
        let unsettled = row.next.unwrap_or(Timestamp::MAX);
        if entry.is_problem() {
            self.list_problem(task, entry.at);
        }
        self.rows.block_mut(self.source, task, entry.at).put(entry, unsettled);
    }

    fn apply(&mut self, event: &Event) {
        match *event {
            Event::TaskCreated { task, ref rules, ref definition, created_at, next, paused, .. } => {
                self.define(task, rules, definition, Some(created_at), next);
                if paused {
                    let actor = self.actor;
                    self.task(task).pause(PauseCause::Requested, actor, &PauseTerms::NONE, Timestamp::MIN);
                }
            }
            Event::TaskUpdated { task, ref rules, ref definition, next, .. } => {
                self.define(task, rules, definition, None, next);
            }
            // The update that follows takes it.
            Event::Change(ref change, _) if let ChangeEvent::Restored { task, lineage } = &**change => {
                self.rows.put_created(*task, lineage.created_at);
            }
            Event::TaskDeleted { task, .. } => {
                self.rows.take_created(self.source, task);
                if self.has_task(task) {
                    self.delete(task);
                }
            }
            Event::CalendarPut { ref name, ref calendar, .. } => {
                let saved = (self.actor.clone(), Arc::new(calendar.clone()));
                self.rows.calendars_mut(self.source).insert(name.clone(), saved);
            }
            Event::CalendarDeleted { ref name } => drop(self.rows.calendars_mut(self.source).remove(name)),
            Event::TaskScheduled { task, execution, occurrence, ref binding, .. }
            | Event::TaskReopened { task, execution, occurrence, ref binding, .. }
                if !RunRole::of(binding.as_deref()).is_regular() =>
            {
                if matches!(occurrence, Occurrence::Backfill { .. } | Occurrence::After { .. })
                    && self.has_task(task)
                {
                    self.task(task).extra.insert(execution);
                }
            }
            Event::TaskSkipped { ref binding, .. } if !RunRole::of(binding.as_deref()).is_regular() => {}
            Event::TaskScheduled { task, execution, occurrence, scheduled_at, next, ref binding, .. } => {
                if let (Occurrence::Backfill { .. }, Some(dates)) =
                    (occurrence, RunRole::of(binding.as_deref()).dates)
                {
                    self.list_earlier_instant(task, dates.business, scheduled_at);
                }
                self.advance(task, occurrence, next, event);
                self.begin(task, execution, occurrence, scheduled_at, false);
            }
            Event::TaskSkipped { task, execution, occurrence, scheduled_at, next, ref reason, .. } => {
                self.skip(task, execution, occurrence, scheduled_at, reason);
                self.advance(task, occurrence, next, event);
            }
            Event::TaskMissed { task, first, last, count, next, .. } => {
                self.pass(task, first..=last, count, None, next);
            }
            Event::TaskSuppressed { task, first, last, count, ref calendar, next, .. } => {
                let excuse = self.reader().excuse_of_calendar(calendar);
                self.pass(task, first..=last, count, Some(&excuse), next);
            }
            // This includes a task that is not in the ledger, because it may get a schedule during the pause.
            Event::TaskPaused { task, cause, ref terms, .. } => {
                let actor = self.actor;
                let now = self.at;
                self.task(task).pause(cause, actor, terms, now);

                let outcome = self.task(task).current_pause();
                outcome.into_iter().for_each(|outcome| self.stop_awaiting(task, outcome));
            }
            Event::Monitor(ref event) => self.apply_to_monitor(event),
            _ if let Some(DateEvent::RerunStarted { rerun, entries, .. }) = event.date_event() => {
                self.begin_rerun(rerun, entries);
            }
            _ => {
                if let Some(task) = event.task().filter(|task| self.has_task(*task)) {
                    self.apply_to_task(task, event);
                    self.apply_to_execution(task, event);
                }
            }
        }
    }

    fn apply_to_task(&mut self, task: TaskId, event: &Event) {
        let now = self.at;
        let actor = self.actor;
        match *event {
            Event::TaskResumed { .. } => self.task(task).resume(now),
            Event::TaskOccurrenceChanged { at, change, .. } => self.change_occurrence(task, at, change),
            Event::TaskMoved { at, next, .. } => {
                let row = self.task(task);
                row.next = next;
                row.moved.retain(|original, to| *original > at || to.is_some());
            }
            Event::TaskReplanned { next, .. } => self.task(task).next = next,
            Event::Corrected(CorrectionEvent::Task { next, .. }) => self.rewind(task, next),
            Event::Agent(AgentEvent::Loan(ref loan), _) => {
                let row = self.task(task);
                match loan.fact {
                    // An update can move `next` past a lent instant that has not passed yet.
                    LoanFact::Lent { ref instants, .. } => {
                        row.lent_from = row.lent_from.or(instants.first().copied())
                    }
                    LoanFact::Passed { first, next, .. } => {
                        row.lent_from.get_or_insert(first);
                        row.next = next;
                    }
                    LoanFact::Ended { next, .. } => {
                        row.lent_from = None;
                        row.next = next;
                    }
                    LoanFact::Recalled => {}
                }
            }
            Event::Chain(RunEvent::RunCancelled { run, .. }) => self.cancel_successors(task, run),
            Event::Start(ref event, _)
                if let StartEvent::BackfillValues { backfill, values, .. } = &**event
                    && values.given.is_some()
                    && values.dates.is_empty() =>
            {
                let backfills = &mut self.task(task).backfills_with_values;
                backfills.insert(0, *backfill);
                backfills.truncate(BACKFILLS_MAX);
            }
            Event::Resolved { at, ref reason, .. } => {
                self.resolve(task, at, Resolution { by: actor.clone(), reason: reason.clone(), at: now });
            }
            _ => {}
        }
    }

    /// Returns whether the task is in the ledger: it can have verdicts, or has had some.
    fn define(
        &mut self,
        task: TaskId,
        rules: &SchedulingRules,
        definition: &Sealed,
        created_at: Option<Timestamp>,
        next: Option<Timestamp>,
    ) -> bool {
        if !rules.can_be_due() && (created_at.is_some() || !self.has_task(task)) {
            created_at.into_iter().for_each(|at| self.rows.put_created(task, at));
            return false;
        }
        let Ok(definition) = definition.open_definition() else { return false };

        self.unlink(task);
        let is_rescheduled = created_at.is_none()
            && rules.timing == Timing::Recurring
            && self.task(task).trigger.as_ref() != Some(&definition.trigger);
        let displaced = if is_rescheduled { self.reader().first_of_its_date(task) } else { None };

        let now = self.at;
        let created_at = created_at.or_else(|| self.rows.take_created(self.source, task));
        let row = self.task(task);
        row.define(rules, &definition, now);
        // If the creation is not in this log, the next instant anchors an interval as well.
        row.created_at = created_at.or(row.created_at).or(next);
        // A new one-time instant can lie within a pause that is over, but nobody chose to skip it.
        if matches!(rules.timing, Timing::Once { .. }) && next != row.next {
            row.pauses.retain(|pause| pause.through > now);
        }
        row.next = next;
        self.rows.redefine(task);
        for predecessor in rules.chained().into_iter().flat_map(|after| &after.tasks) {
            self.task(*predecessor).successors.insert(task);
        }
        self.pass_on_zone(task);
        if let Some(displaced) = displaced {
            self.miss_displaced(task, &displaced, definition.start_at);
        }
        true
    }

    fn unlink(&mut self, task: TaskId) {
        for predecessor in self.task(task).after.clone().into_iter().flat_map(|after| after.tasks) {
            self.task(predecessor).successors.remove(&task);
        }
    }

    fn delete(&mut self, task: TaskId) {
        let deleted = Excuse::outcome("deleted", self.actor, None);
        self.settle_unsettled(task, &deleted);
        self.stop_awaiting(task, deleted);
        self.unlink(task);
        if !self.rows.belated(self.source, task).is_empty() {
            self.rows.belated_mut(self.source, task).clear();
        }

        let now = self.at;
        let row = self.task(task);
        row.deleted_at = Some(now);
        row.next = None;
        row.lent_from = None;
        row.pauses.clear();
        row.skipped.clear();
        row.moved.clear();
    }

    fn change_occurrence(&mut self, task: TaskId, at: Timestamp, change: OccurrenceOverride) {
        let actor = self.actor;
        let row = self.task(task);
        row.skipped.remove(&at);
        row.moved.remove(&at);
        match change {
            OccurrenceOverride::Move { to } => drop(row.moved.insert(at, Some(to))),
            OccurrenceOverride::Covered { .. } => drop(row.moved.insert(at, None)),
            // An occurrence that was moved beyond its own time is skipped without a further record.
            OccurrenceOverride::Skip if row.next.is_none_or(|next| at < next) => {
                let entry = row.entry(task, at, Excuse::outcome("skipped", actor, None));
                self.settle(task, &[(entry, 1)]);
            }
            OccurrenceOverride::Skip => drop(row.skipped.insert(at, actor.clone())),
            OccurrenceOverride::Restore => {}
        }
    }

    /// Moves a task's schedule past an occurrence.
    pub(super) fn advance_to(&mut self, task: TaskId, occurrence: Occurrence, next: Option<Timestamp>) {
        let row = self.task(task);
        row.next = next;
        match occurrence {
            Occurrence::Moved(at) if next.is_some_and(|next| next <= at) => drop(row.moved.insert(at, None)),
            Occurrence::Moved(at) => drop(row.moved.remove(&at)),
            _ => row.skipped.retain(|at, _| next.is_some_and(|next| next <= *at)),
        }
    }

    fn advance(&mut self, task: TaskId, occurrence: Occurrence, next: Option<Timestamp>, event: &Event) {
        match occurrence {
            Occurrence::Scheduled(at) if event.lent().is_some() => {
                self.task(task).lent_from = Some(at.plus(Span(1)));
            }
            Occurrence::Scheduled(_) | Occurrence::Moved(_) => self.advance_to(task, occurrence, next),
            // The last run that `max_runs` allows also ends the schedules beside an event.
            Occurrence::Event(_) if next.is_none() && self.has_task(task) => self.task(task).next = None,
            _ => {}
        }
    }

    fn seed(&mut self, replica: &ClusterState, tenant: TenantId) {
        let nobody = self.actor;
        for task in replica.tasks().iter().filter(|task| task.tenant == tenant) {
            if let Some(cause) = task.paused {
                self.task(task.id).pause(cause, nobody, &task.activity.pause, task.settled);
            }
            if !self.define(task.id, &task.rules, &task.definition, Some(task.created_at), task.next) {
                continue;
            }
            for (name, calendar) in task.rules.calendars.iter().zip(replica.calendars().named_by(task)) {
                self.rows.calendars_mut(self.source).insert(name.clone(), (nobody.clone(), calendar));
            }

            let row = self.task(task.id);
            row.after_since = task.updated_at;
            for (at, change) in task.activity.overrides.iter() {
                match *change {
                    Override::Skip => drop(row.skipped.insert(*at, nobody.clone())),
                    Override::Move { to, done } => drop(row.moved.insert(*at, (!done).then_some(to))),
                }
            }
            let monitor = replica.monitors().get(tenant, task.id);
            row.monitor = monitor.map(|monitor| MonitorRow::new(&monitor.settings, None));

            for open in replica.open_executions_of(task).filter_map(|id| replica.execution(*id)) {
                if matches!(open.occurrence, Occurrence::Scheduled(_) | Occurrence::Moved(_)) {
                    self.begin(task.id, open.id, open.occurrence, open.scheduled_at, false);
                    self.task(task.id)
                        .open
                        .entry(open.id)
                        .and_modify(|run| run.has_started = open.attempts > 0);
                }
            }
        }

        // A join may have come before its predecessors.
        for task in
            replica.tasks().iter().filter(|task| task.tenant == tenant && task.rules.chained().is_some())
        {
            self.pass_on_zone(task.id);
        }
    }
}

//! Explains why a task did or did not run at a given time, and what it is waiting for now.
//!
//! An occurrence's outcome comes from the audit ledger, which derives it from the task's events; `wording`
//! turns it into sentences. If the task's definition, state and calendars have not changed since that time,
//! events are read from there on, otherwise from the task's creation. Does not contain: why the cluster had
//! no leader or a worker was busy, which no task event records.

pub(super) mod wording;

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use escapement_audit::fires::{Fire, FireReconciler, InitialTaskState, Range};
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::monitoring::monitor::MonitorEvent;
use escapement_domain::tasks::change::ChangeEvent;
use escapement_domain::tasks::coming::Fires;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::state::{Override, Phase, Task};
use escapement_schedule::trigger::Trigger;
use escapement_schedule::{BusinessClock, DisplayedInstant, LocalClock};
use escapement_security::Permission;

use super::ScheduleService;
use super::fires::{FIRES_MAX, Source, calendars_unchanged_since};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::lookups::first_position;
use crate::context::read_models::{ExecutionQuery, ExecutionRow};
use crate::tasks::view::TaskState;
use crate::tasks::wait_reasons::{Wait, waits};

/// Maximum executions read for one scheduled time. Backfills of it are few.
const PAGE: usize = 100;

/// The explanation of a task.
#[derive(Clone, Debug)]
pub struct Explanation {
    /// Its trigger in English, and the calendars that narrow it.
    pub schedule: String,
    /// The clock of its time zone.
    pub clock: LocalClock,
    /// The clock of its business dates.
    pub business_clock: BusinessClock,
    /// Its state; `None` if it was deleted.
    pub state: Option<TaskState>,
    /// The next fires, including occurrences that were manually skipped or moved.
    pub next: Vec<DisplayedInstant>,
    /// What it waits for.
    pub waits_for: Vec<Wait>,
    /// The explanation of the requested time.
    pub instant: Option<ExplainedOccurrence>,
}

/// The explanation of one point in time.
#[derive(Clone, Debug)]
pub struct ExplainedOccurrence {
    /// The time on the task's clock.
    pub at: DisplayedInstant,
    /// The outcome; `None` if the task was never scheduled for this time.
    pub fire: Option<Fire>,
    /// Why, in a sentence.
    pub explanation: String,
    /// The execution that was created or skipped.
    pub execution: Option<Arc<ExecutionRow>>,
}

/// The occurrence that is being explained.
#[derive(Clone, Copy)]
struct TaskOccurrence {
    tenant: TenantId,
    id: TaskId,
    at: Timestamp,
}

impl TaskOccurrence {
    /// Feeds a record to the ledger, and breaks if it settles the occurrence.
    fn feed(
        self,
        ledger: &mut FireReconciler,
        history: &mut Option<TaskHistory>,
        record: &Record,
    ) -> Result<ControlFlow<()>, ServiceError> {
        ledger.take(record).map_err(|error| ServiceError::internal(error.to_string()))?;
        if record.event.task() != Some(self.id) {
            return Ok(ControlFlow::Continue(()));
        }
        note(history, record, self.at)?;
        Ok(if settles(&record.event, self.at) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    }
}

/// A task's state at one point in time, according to its events.
struct TaskHistory {
    /// The occurrence's outcome.
    fire: Option<Fire>,
    /// The definition in effect then, or the last one.
    definition: Definition,
    created_at: Timestamp,
    /// When the task was deleted, if it was by then.
    deleted_at: Option<Timestamp>,
}

impl TaskHistory {
    fn has_only_timers(&self) -> bool {
        self.fire.is_none() && matches!(self.definition.trigger, Trigger::Timer { .. })
    }
}

impl<'a> ScheduleService<'a> {
    /// Explains a task of the caller's tenant, even a deleted one: its schedule, its next `count` fires, what
    /// it is waiting for, and the outcome at time `at`.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn explain(
        self,
        caller: &Caller,
        id: TaskId,
        at: Option<Timestamp>,
        count: usize,
    ) -> Result<Explanation, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_history(caller.consistency).await?;
        self.require_readable(caller, id)?;
        let tenant = self.tenant_number(caller.tenant()).ok_or(ServiceError::NoSuchTask)?;
        let task = self.find_task(caller.tenant(), id);
        let now = self.now();
        let history = match (&task, at) {
            (Some(_), None) => None,
            (_, at) => Some(self.history(tenant, id, task.as_ref(), at.unwrap_or(now)).await?),
        };
        let present = task.as_ref().map(|task| task.definition.open_definition()).transpose()?;
        let definition = match (&present, &history) {
            (Some(definition), _) => definition,
            (None, Some(history)) => &history.definition,
            (None, None) => return Err(ServiceError::NoSuchTask),
        };
        let clock = LocalClock::of(&definition.trigger);
        let calendars =
            |task: &Task| self.deps.replica.read(|cluster_state| cluster_state.calendars().named_by(task));
        let searched = task.as_ref().map(|task| (task.clone(), calendars(task)));
        let search = move || {
            let mut coming = searched.map(|(task, calendars)| Fires::of(&task, calendars)).transpose()?;
            let fires: Vec<Timestamp> = coming.iter_mut().flatten().take(count).collect();
            Ok::<_, ServiceError>((coming, fires))
        };
        let (coming, fires) = self.evaluate(caller, search).await?;
        let mut next = match &task {
            Some(task) if task.phase() == Phase::Active => upcoming(task, clock, now, &fires, count),
            _ => Vec::new(),
        };
        coming.iter().for_each(|coming| coming.note_moves(&mut next));
        let instant = match (at, &history) {
            (Some(at), Some(history)) if history.has_only_timers() => {
                Some(self.explained_timers(tenant, id, at, history).await?)
            }
            (Some(at), Some(history)) => Some(self.explained(tenant, id, at, history)?),
            _ => None,
        };
        Ok(Explanation {
            schedule: self.describe_schedule(caller, definition),
            clock,
            business_clock: self
                .deps
                .replica
                .read(|cluster_state| cluster_state.dating_clock(tenant, definition)),
            state: task.as_ref().map(|task| task.phase()),
            next,
            waits_for: task.map_or_else(Vec::new, |task| {
                self.deps
                    .replica
                    .read(|cluster_state| waits(caller, &task, fires.first().copied(), cluster_state, now))
            }),
            instant,
        })
    }

    /// Describes a definition's schedule in a sentence.
    #[must_use]
    pub fn describe_schedule(self, caller: &Caller, definition: &Definition) -> String {
        let mode = |name: &str| {
            self.deps.replica.read(|state| {
                let tenant = state.tenant_number(caller.tenant())?;
                Some(state.calendars().get(tenant, name)?.calendar.mode)
            })
        };
        wording::schedule(definition, mode, |task| self.visible_name(caller, task))
    }

    /// Reads the events that determine an occurrence's outcome. If the task is unchanged and the result is
    /// consistent, these are its events since that time, otherwise all its events. If those of its calendars
    /// cannot be found, they are all of the tenant's events.
    async fn history(
        self,
        tenant: TenantId,
        id: TaskId,
        task: Option<&Task>,
        at: Timestamp,
    ) -> Result<TaskHistory, ServiceError> {
        // Its stream may hold millions of timers, and no event in it would end the search.
        if let Some(task) = task.filter(|it| it.rules.has_timers && (it.version == 1 || it.updated_at < at)) {
            let definition = task.definition.open_definition()?;
            return Ok(TaskHistory { fire: None, definition, created_at: task.created_at, deleted_at: None });
        }
        let head = self.stream_head(tenant, id).await?;
        let stream = Source::Task(id, head);
        let range = Range { from: at, to: Timestamp(at.0 + 1) };
        let occurrence = TaskOccurrence { tenant, id, at };
        // Only one occurrence is requested, but each earlier version of the task counts towards the limit too.
        let new = || FireReconciler::new(range, Some(id), FIRES_MAX);
        if let Some((mut ledger, history)) =
            task.map(|task| self.assumed(new(), task, at)).transpose()?.flatten()
        {
            let begun = |record: &Record| record.header.log_time() >= at.into();
            let one = |before| self.deps.read_models.stream(tenant, id, head, before, 1);
            let after = first_position(|before| Ok(one(before)?.records.first().is_none_or(begun)))?;
            let mut history = Some(history);
            self.feed_ledger(&mut ledger, &mut history, occurrence, stream, after).await?;
            let history = self.close(ledger, history)?;
            if !history.fire.as_ref().is_some_and(Fire::is_discrepancy) {
                return Ok(history);
            }
        }
        let mut ledger = new();
        let mut history = None;
        let hold = self.deps.read_models.hold();
        if let Some(seed) = self.seed_ledger(&mut ledger, tenant, &hold)? {
            if let Some(task) = seed.state.task(seed.tenant, id) {
                let definition = task.definition.open_definition()?;
                let created_at = task.created_at;
                history = Some(TaskHistory { fire: None, definition, created_at, deleted_at: None });
            }
            self.feed_ledger(&mut ledger, &mut history, occurrence, Source::Tenant, seed.after).await?;
            return self.close(ledger, history);
        }
        let take = |record: &Record| occurrence.feed(&mut ledger, &mut history, record);
        if !self.read_with_calendars(tenant, id, head, take).await? {
            ledger = new();
            history = None;
            self.feed_ledger(&mut ledger, &mut history, occurrence, Source::Tenant, 0).await?;
        }
        self.close(ledger, history)
    }

    /// Seeds a ledger with the task's current state, if neither the task nor its calendars have changed since
    /// `at`.
    fn assumed(
        self,
        mut ledger: FireReconciler,
        task: &Task,
        at: Timestamp,
    ) -> Result<Option<(FireReconciler, TaskHistory)>, ServiceError> {
        let calendars =
            self.deps.replica.read(|state| calendars_unchanged_since(state.calendars(), task, at));
        let Some(calendars) = calendars.filter(|_| unchanged_since(task, at)) else { return Ok(None) };
        let loan = self.deps.replica.read(|state| state.loan_of(task).map(|(_, loan)| loan.clone()));
        // A recalled loan may hold the occurrences of an earlier definition.
        if loan.as_ref().is_some_and(|loan| loan.recalled_at.is_some()) {
            return Ok(None);
        }
        let definition = task.definition.open_definition()?;
        ledger.assume(task.id, InitialTaskState::of(task, &definition, calendars));
        ledger.assume_loan(task, loan.as_deref());
        Ok(Some((
            ledger,
            TaskHistory { fire: None, definition, created_at: task.created_at, deleted_at: None },
        )))
    }

    /// Feeds a task's events to the ledger until the occurrence is settled.
    async fn feed_ledger(
        self,
        ledger: &mut FireReconciler,
        history: &mut Option<TaskHistory>,
        occurrence: TaskOccurrence,
        source: Source,
        after: u64,
    ) -> Result<(), ServiceError> {
        self.read(occurrence.tenant, source, after, |record| occurrence.feed(ledger, history, record)).await
    }

    fn close(
        self,
        ledger: FireReconciler,
        history: Option<TaskHistory>,
    ) -> Result<TaskHistory, ServiceError> {
        let mut history = history.ok_or(ServiceError::NoSuchTask)?;
        let fires = ledger.close(self.now()).map_err(|error| ServiceError::internal(error.to_string()))?;
        history.fire = fires.first().cloned();
        Ok(history)
    }

    fn explained(
        self,
        tenant: TenantId,
        id: TaskId,
        at: Timestamp,
        history: &TaskHistory,
    ) -> Result<ExplainedOccurrence, ServiceError> {
        let execution =
            history.fire.as_ref().and_then(|fire| fire.settled).and_then(|settled| settled.execution);
        let execution = match execution {
            Some(execution) => self.deps.read_models.execution(tenant, execution)?,
            None => None,
        };
        let clock = LocalClock::of(&history.definition.trigger);
        let mut explanation = match &history.fire {
            Some(fire) => wording::explain_occurrence(fire, history, execution.as_deref(), self.now()),
            None => wording::explain_no_occurrence(id, at, history, &|name| {
                self.deps.replica.read(|state| Some(state.calendars().get(tenant, name)?.calendar.clone()))
            }),
        };
        if let Some(row) = self.backfilled(tenant, id, at)? {
            explanation += "; a backfill ran it: ";
            explanation += &wording::execution_outcome(&row);
        }
        let at = DisplayedInstant {
            at,
            local: clock.show(at),
            note: clock.change_between(Timestamp(at.0 - 1), at),
        };
        Ok(ExplainedOccurrence { at, fire: history.fire.clone(), explanation, execution })
    }

    /// Explains the timers that were due at a time, by the one that was set last: it may have replaced the others.
    async fn explained_timers(
        self,
        tenant: TenantId,
        id: TaskId,
        at: Timestamp,
        history: &TaskHistory,
    ) -> Result<ExplainedOccurrence, ServiceError> {
        let timers =
            self.reconcile_timers(tenant, Some(id), Range { from: at, to: Timestamp(at.0 + 1) }).await?;
        let fire = timers.after(None).last();
        let history = TaskHistory { fire, definition: history.definition.clone(), ..*history };
        let mut explained = self.explained(tenant, id, at, &history)?;
        if let count @ 2.. = timers.count() {
            explained.explanation += &format!(
                "; it is the last of {count} timers for this time, which `escapement audit fires` lists"
            );
        }
        Ok(explained)
    }

    /// The latest backfill execution for a scheduled time.
    fn backfilled(
        self,
        tenant: TenantId,
        id: TaskId,
        at: Timestamp,
    ) -> Result<Option<Arc<ExecutionRow>>, ServiceError> {
        let query = ExecutionQuery {
            task: Some(id),
            from: Some(at),
            to: Some(Timestamp(at.0 + 1)),
            ..ExecutionQuery::newest(PAGE)
        };
        let of_backfill = |row: &Arc<ExecutionRow>| matches!(row.occurrence, Occurrence::Backfill { .. });
        let page = self.deps.read_models.executions(tenant, &query)?;
        // One log entry copies many executions of a moving tenant.
        Ok(page.items.into_iter().filter(of_backfill).max_by_key(|row| (row.log_index, row.fired_at)))
    }
}

/// Whether a task has not changed since `at`. Always false with `max_runs`, because only the events show how
/// often it had run by then.
pub(crate) fn unchanged_since(task: &Task, at: Timestamp) -> bool {
    task.updated_at < at && task.rules.max_runs.is_none() && task.ran_early().is_empty()
}

/// Tracks the definition that was in effect at `at`.
fn note(history: &mut Option<TaskHistory>, record: &Record, at: Timestamp) -> Result<(), ServiceError> {
    match (&record.event, history) {
        (Event::Change(event, _), Some(history))
            if record.header.at <= at
                && let ChangeEvent::Restored { .. } = **event =>
        {
            history.deleted_at = None;
        }
        (Event::TaskCreated { definition, created_at, .. }, history @ None) => {
            let definition = definition.open_definition()?;
            let created_at = *created_at;
            *history = Some(TaskHistory { fire: None, definition, created_at, deleted_at: None });
        }
        (Event::TaskUpdated { definition, .. }, Some(history)) if record.header.at <= at => {
            history.definition = definition.open_definition()?;
        }
        (Event::TaskDeleted { .. }, Some(history)) if record.header.at <= at => {
            history.deleted_at = Some(record.header.at);
        }
        _ => {}
    }
    Ok(())
}

/// Whether an event settles the occurrence at `at`, so that later events are irrelevant.
fn settles(event: &Event, at: Timestamp) -> bool {
    match event {
        // Only the next record says whether the host started it.
        Event::TaskScheduled { .. } if event.lent().is_some() => false,
        Event::TaskStarted { task, execution, .. } | Event::TaskLost { task, execution, .. } => {
            *execution == Occurrence::Scheduled(at).execution_id(*task, at)
        }
        Event::TaskScheduled { occurrence, scheduled_at, .. }
        | Event::Monitor(MonitorEvent::Due { occurrence, scheduled_at, .. })
        | Event::TaskSkipped { occurrence, scheduled_at, .. } => match occurrence {
            Occurrence::Scheduled(_) | Occurrence::Moved(_) => *scheduled_at == at,
            Occurrence::Manual(_)
            | Occurrence::Monitor { .. }
            | Occurrence::Timer { .. }
            | Occurrence::Called { .. }
            | Occurrence::Backfill { .. }
            | Occurrence::Event(_)
            | Occurrence::After { .. }
            | Occurrence::Joined { .. }
            | Occurrence::Step { .. } => false,
        },
        Event::TaskMissed { first, last, .. } | Event::TaskSuppressed { first, last, .. } => {
            (*first..=*last).contains(&at)
        }
        _ => false,
    }
}

/// Returns a task's next fires, including manually skipped or moved occurrences with a note.
fn upcoming(
    task: &Task,
    clock: LocalClock,
    now: Timestamp,
    fires: &[Timestamp],
    count: usize,
) -> Vec<DisplayedInstant> {
    let mut notes: BTreeMap<Timestamp, Vec<String>> = fires.iter().map(|at| (*at, Vec::new())).collect_tree();
    let last = if fires.len() < count { Timestamp::MAX } else { fires.last().copied().unwrap_or(now) };
    let mut note = |at: Timestamp, note: String| {
        if at > now && at <= last {
            notes.entry(at).or_default().push(note);
        }
    };
    for (at, change) in task.activity.overrides.iter() {
        match change {
            Override::Skip => note(*at, "skipped manually".into()),
            Override::Move { to, done: true } => {
                note(*at, format!("does not run: it was already due at {to}"))
            }
            Override::Move { to, done: false } => {
                note(*at, format!("moved manually to {to}"));
                note(*to, format!("moved manually from {at}"));
            }
        }
    }
    let mut row = DisplayedInstant::row(clock, now, notes.keys().copied());
    for (displayed, manual_notes) in row.iter_mut().zip(notes.into_values()) {
        let all: Vec<String> = displayed.note.take().into_iter().chain(manual_notes).collect();
        displayed.note = (!all.is_empty()).then(|| all.join("; "));
    }
    row
}

//! The recorded reason for every skip, wait and cancellation is true, because operators act on it.
//!
//! Each reason is checked against the task's recorded state at that moment, and so is every execution that
//! ran despite a reason not to. *followed* checks the outcomes that a step of a chain waited for, and
//! `workflows` everything about the steps of workflows. *lent-decision* checks what a host decided.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::limits::{OPEN_EXECUTIONS_PER_TASK_MAX, PAUSE_CATCH_UP_MAX};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::inputs::StartOptions;
use escapement_domain::executions::state::{CancelCause, Occurrence, Status};
use escapement_domain::hosts::IfOffline;
use escapement_domain::messages::command::OccurrenceOverride;
use escapement_domain::messages::event::{Event, GiveUpCause, SkipReason};
use escapement_domain::messages::record::Record;
use escapement_domain::tasks::definition::{MisfirePolicy, Overlap};
use escapement_domain::tasks::plan::Timetable;
use escapement_domain::tasks::scheduling_rules::Timing;
use escapement_schedule::calendar::Calendar;
use escapement_schedule::jitter_of;
use escapement_schedule::trigger::AfterCondition;

use super::independent::has_independent_hosts;
use super::task_history::TaskHistories;
use super::task_model::{OpenExecution, TaskModel, TaskModels};
use crate::evidence::Evidence;

/// State derived from the records so far, other than tasks.
#[derive(Default)]
struct ReasonChecker {
    calendars: BTreeMap<(TenantId, Arc<str>), Arc<Calendar>>,
    /// Every outcome that each task has had.
    ended: BTreeSet<(TaskId, Status)>,
    /// The executions that fail as they open, which *delivered* checks. They take no turn.
    failed_filters: BTreeSet<ExecutionId>,
}

pub(super) fn check(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    let mut models = TaskModels::default();
    let mut checker = ReasonChecker::default();
    for record in &evidence.records {
        if let Event::TaskFailed { execution, cause: GiveUpCause::FilterFailed { .. }, .. } = record.event {
            checker.failed_filters.insert(execution);
        }
    }
    let mut found = Vec::new();
    for record in evidence.records.iter().filter(|record| !record.event.is_of_step()) {
        if let (Some(task), Some(model)) = (record.event.task(), models.of(record))
            && let Err(why) = checker.check_record(task, model, &models, record, evidence.is_override(record))
        {
            found.push(format!("task {task}: {} of {} {why}", record.event.name(), record.header.at));
        }
        checker.read(record);
        models.follow(record);
    }
    found
}

fn ensure(holds: bool, otherwise: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(otherwise()) }
}

impl ReasonChecker {
    fn read(&mut self, record: &Record) {
        let tenant = record.header.tenant;
        let status = match &record.event {
            Event::CalendarPut { name, calendar, .. } => {
                self.calendars.insert((tenant, name.clone()), Arc::new(calendar.clone()));
                return;
            }
            Event::TaskSkipped { .. } => Status::Skipped,
            Event::TaskCompleted { .. } => Status::Succeeded,
            Event::TaskFailed { .. } => Status::Failed,
            Event::TaskTimedOut { .. } => Status::TimedOut,
            Event::TaskCancelled { .. } => Status::Cancelled,
            Event::TaskLost { .. } => Status::Lost,
            _ => return,
        };
        self.ended.extend(record.event.task().map(|task| (task, status)));
    }

    fn check_record(
        &self,
        id: TaskId,
        task: &TaskModel,
        models: &TaskModels,
        record: &Record,
        is_override: bool,
    ) -> Result<(), String> {
        let tenant = record.header.tenant;
        let now = record.header.at;
        let counted = |occurrence| counted_rivals(models, tenant, task, occurrence, is_override);
        let catches_up = |occurrence, due| {
            models.has_catch_up_turns() && waits_as_catch_up(id, task, occurrence, due, now)
        };
        match &record.event {
            event if event.lent().is_some() => Ok(()),
            Event::TaskScheduled { execution, held: false, .. }
                if self.failed_filters.contains(execution) =>
            {
                Ok(())
            }
            Event::TaskScheduled { occurrence, scheduled_at, held, binding, .. } => {
                let options = StartOptions::of(binding.as_deref());
                check_hold(task, models, *occurrence, options, &counted(*occurrence), *held)?;
                let deferred_for = match occurrence {
                    Occurrence::Scheduled(instant) => {
                        deferred_age(task, *instant, jitter_of_task(id, task, *instant))
                    }
                    Occurrence::Moved(_) => deferred_age(task, *scheduled_at, Span::ZERO),
                    _ => None,
                };
                // A request can also run an occurrence early, as a moved one.
                if is_of_schedule(*occurrence) && record.header.actor.is_empty() {
                    ensure(options.is_catch_up == catches_up(*occurrence, *scheduled_at), || {
                        format!("has is_catch_up = {} for {scheduled_at}", options.is_catch_up)
                    })?;
                }
                ensure(deferred_for.is_none_or(|age| !gives_up(task, *scheduled_at, age)), || {
                    format!(
                        "runs {scheduled_at}, which a pause deferred for {deferred_for:?}: {:?}",
                        task.rules.misfire
                    )
                })?;
                let Occurrence::Scheduled(instant) = occurrence else { return Ok(()) };
                ensure(!task.manual_changes.contains_key(instant), || {
                    format!("ran {instant}, which was manually skipped or moved")
                })?;
                self.allowed(tenant, id, task, *instant)
            }
            Event::TaskSkipped { occurrence, scheduled_at, reason, .. } => {
                let is_overlap = matches!(reason, SkipReason::Overlap | SkipReason::OverlapQueueFull);
                ensure(!is_overlap || !models.origins.is_backfill_step(*occurrence), || {
                    "drops a step of a backfill".into()
                })?;
                ensure(!is_overlap || !catches_up(*occurrence, *scheduled_at), || "drops a catch-up".into())?;
                self.check_skip(task, &counted(*occurrence), *occurrence, *scheduled_at, reason, now)
            }
            Event::TaskMissed { first, last, next, .. } => {
                ensure(task.manual_changes.range(first..=last).next().is_none(), || {
                    format!("skips {first} to {last}, which includes a manually changed occurrence")
                })?;
                if task.paused {
                    return ensure(*last <= now, || format!("skips {last} too early"));
                }
                [first, last].into_iter().try_for_each(|instant| self.allowed(tenant, id, task, *instant))?;
                let deferred_for = deferred_age(task, *last, jitter_of_task(id, task, *last));
                check_miss(task, *last, task.rules.jitter, deferred_for, *next, now)
            }
            Event::TaskSuppressed { first, last, calendar, .. } => {
                ensure(*last <= now && !task.paused, || {
                    format!("skips {last}; the task is paused: {}", task.paused)
                })?;
                [first, last].into_iter().try_for_each(|instant| {
                    let forbids = self.forbids(tenant, id, task, *instant);
                    ensure(forbids == Some(calendar), || {
                        format!("says that {calendar} forbids {instant}, expected {forbids:?}")
                    })
                })
            }
            Event::TaskMoved { at, to, .. } => {
                let manual = task.manual_changes.get(at);
                ensure(manual == Some(&OccurrenceOverride::Move { to: *to }), || {
                    format!("says that {at} was moved to {to}, but the manual change was {manual:?}")
                })
            }
            Event::TaskCancelRequested { cause, .. } => check_cancel_cause(task, *cause),
            Event::TaskCancelled { execution, cause, .. } => {
                match task.open.get(execution).and_then(|open| open.stopping) {
                    None => check_cancel_cause(task, *cause),
                    // The task may have changed since cancellation was requested.
                    Some(requested) => ensure(requested == *cause, || {
                        format!("has the cause {cause:?}, expected {requested:?}")
                    }),
                }
            }
            _ => Ok(()),
        }
    }

    /// The calendar that forbids an occurrence of a task.
    fn forbids<'a>(
        &self,
        tenant: TenantId,
        id: TaskId,
        task: &'a TaskModel,
        instant: Timestamp,
    ) -> Option<&'a Arc<str>> {
        let names = &task.rules.calendars;
        let calendars = names.iter().filter_map(|name| self.calendars.get(&(tenant, name.clone())));
        let calendars: Vec<_> = calendars.cloned().collect();
        if calendars.is_empty() {
            return None;
        }
        let timetable = Timetable::compile(&task.definition, id, task.created_at, calendars).ok()?;
        names.get(usize::from(timetable.forbidden_by(instant)?))
    }

    fn allowed(
        &self,
        tenant: TenantId,
        id: TaskId,
        task: &TaskModel,
        instant: Timestamp,
    ) -> Result<(), String> {
        match self.forbids(tenant, id, task, instant) {
            None => Ok(()),
            Some(calendar) => Err(format!("ignores that {calendar} forbids {instant}")),
        }
    }

    fn check_skip(
        &self,
        task: &TaskModel,
        counted: &[&OpenExecution],
        occurrence: Occurrence,
        scheduled_at: Timestamp,
        reason: &SkipReason,
        now: Timestamp,
    ) -> Result<(), String> {
        let overlap = task.rules.overlap;
        let after = task.rules.after.as_deref();
        let waits_for = |condition| after.is_some_and(|after| after.condition == condition);
        let holds = match reason {
            SkipReason::Overlap => {
                (overlap == Overlap::Skip
                    || overlap == Overlap::QueueOne && has_independent_hosts(&task.definition))
                    && !counted.is_empty()
            }
            SkipReason::OverlapQueueFull => {
                overlap == Overlap::QueueOne && counted.iter().any(|rival| rival.held)
            }
            SkipReason::TooManyOpen => task.open.len() >= OPEN_EXECUTIONS_PER_TASK_MAX,
            // The invariants *quota* and *memory* judge them.
            SkipReason::QuotaReached { .. } | SkipReason::MemoryFull(_) => true,
            SkipReason::ExpressionFalse(..)
            | SkipReason::NoWorkspace(_)
            | SkipReason::Closed(_)
            | SkipReason::OwnerDisabled { .. }
            | SkipReason::NeedUnsuccessful { .. }
            | SkipReason::ValuesDiffer { .. }
            | SkipReason::NotApproved { .. }
            | SkipReason::RunOutcome { .. }
            | SkipReason::RunStopped { .. }
            | SkipReason::FailureLimit { .. } => false,
            SkipReason::HostUnavailable { .. } => {
                task.definition.hosts.as_ref().is_some_and(|hosts| hosts.if_offline == IfOffline::Skip)
            }
            SkipReason::ByHand => task.manual_changes.get(&scheduled_at) == Some(&OccurrenceOverride::Skip),
            SkipReason::Missed => {
                let moved = matches!(occurrence, Occurrence::Moved(at) if task.manual_changes.get(&at)
                    == Some(&OccurrenceOverride::Move { to: scheduled_at }));
                ensure(moved, || "is for an occurrence that was not moved to that time".into())?;
                return if task.paused {
                    ensure(scheduled_at <= now, || "is too early".into())
                } else {
                    let deferred_for = deferred_age(task, scheduled_at, Span::ZERO);
                    check_miss(task, scheduled_at, Span::ZERO, deferred_for, None, now)
                };
            }
            SkipReason::Paused => {
                (after.is_some() || matches!(occurrence, Occurrence::Event(_)))
                    && task.paused
                    && !task.is_held
            }
            SkipReason::Exhausted => after.is_some() && task.is_exhausted(),
            SkipReason::Unsuccessful { task: other, status } => {
                *status != Status::Succeeded
                    && waits_for(AfterCondition::AllSucceeded)
                    && after.is_some_and(|after| after.tasks.contains(other))
                    && self.ended.contains(&(*other, *status))
            }
            SkipReason::NoneFailed => waits_for(AfterCondition::AnyFailed),
            // An occurrence that a calendar forbids is recorded as suppressed instead.
            SkipReason::Forbidden { .. } => false,
        };
        ensure(holds, || {
            format!("gives {reason:?} as its reason; paused: {}, open: {:?}", task.paused, task.open)
        })
    }
}

/// The rivals that can make a start a skip. It waits for the others.
fn counted_rivals<'t>(
    models: &TaskModels,
    tenant: TenantId,
    task: &'t TaskModel,
    occurrence: Occurrence,
    is_override: bool,
) -> Vec<&'t OpenExecution> {
    let is_step = matches!(occurrence, Occurrence::After { .. } | Occurrence::Joined { .. });
    let is_frozen = models.is_frozen(tenant, task);
    let is_parked = task.is_held || is_frozen && !is_override;
    let is_exempt = |rival: &OpenExecution| {
        matches!(rival.occurrence, Occurrence::Backfill { .. })
            || (is_step || models.has_backfill_turns()) && models.origins.is_backfill_step(rival.occurrence)
            || is_override && is_frozen && rival.obeys_calendars()
            || is_parked && rival.has_begun()
    };
    task.competing().filter(|rival| !is_exempt(rival)).collect()
}

/// An execution is held exactly for its delay or its key, or when another of its task is unfinished and the overlap policy
/// says to wait. Steps of chains also wait where a backfill is involved.
fn check_hold(
    task: &TaskModel,
    models: &TaskModels,
    occurrence: Occurrence,
    options: &StartOptions,
    counted: &[&OpenExecution],
    held: bool,
) -> Result<(), String> {
    if options.delay.is_some() || task.with_key_of(options).next().is_some() {
        return ensure(held, || "does not hold a job for its delay or its key".into());
    }
    if options.key.is_some() && matches!(task.rules.overlap, Overlap::Skip | Overlap::QueueOne) {
        return ensure(held == task.competing().next().is_some(), || {
            format!("has held = {held} for a job with a key")
        });
    }
    if options.is_catch_up && is_of_schedule(occurrence) && has_independent_hosts(&task.definition) {
        // It waits on each host, which the invariant *independent* judges.
        return Ok(());
    }
    let is_backfilled_load = options.is_exclusive && matches!(occurrence, Occurrence::Backfill { .. });
    let is_serial = models.has_backfill_turns() && task.is_of_serial_backfill(occurrence);
    if options.is_catch_up
        || is_backfilled_load
        || is_serial
        || matches!(occurrence, Occurrence::Called { .. })
    {
        // Below format 24 a call need not wait, because a rival may need its caller's pool.
        let must_wait = task.rules.overlap != Overlap::Allow && task.competing().next().is_some();
        return ensure(held == must_wait || !held && !models.has_start_rules(), || {
            format!("has held = {held} for a call, a catch-up or a backfill")
        });
    }
    if matches!(occurrence, Occurrence::Backfill { .. } | Occurrence::Timer { .. }) {
        return ensure(!held, || "holds the execution of a backfill or timer".into());
    }
    if has_independent_hosts(&task.definition) {
        // The invariant *independent* judges it.
        return Ok(());
    }
    let is_backfill = models.origins.is_backfill_step(occurrence);
    let rivals = task.competing().count();
    let fits = match task.rules.overlap {
        Overlap::Allow => !held,
        // It waits behind a rollout that has stalled.
        Overlap::Skip if task.definition.hosts.as_ref().is_some_and(|it| it.is_each()) => {
            held == (rivals > 0)
        }
        Overlap::Skip => held == (rivals > 0) && (is_backfill || counted.is_empty()),
        // Executions that had not started were already cancelled. Running ones are waited for.
        Overlap::QueueOne | Overlap::QueueAll | Overlap::CancelRunning => held == (rivals > 0),
    };
    let one_waits = held && !is_backfill && counted.iter().any(|rival| rival.held);
    ensure(fits && !(task.rules.overlap == Overlap::QueueOne && one_waits), || {
        format!("has held = {held} with {rivals} other open executions under {:?}", task.rules.overlap)
    })
}

/// An execution is superseded only under the policy `CancelRunning`.
fn check_cancel_cause(task: &TaskModel, cause: CancelCause) -> Result<(), String> {
    let overlap = task.rules.overlap;
    ensure(cause != CancelCause::Superseded || overlap == Overlap::CancelRunning, || {
        format!("says that the execution was superseded, but the policy is {overlap:?}")
    })
}

fn is_of_schedule(occurrence: Occurrence) -> bool {
    matches!(occurrence, Occurrence::Scheduled(_) | Occurrence::Moved(_))
}

/// The jitter of an occurrence of a task.
fn jitter_of_task(id: TaskId, task: &TaskModel, instant: Timestamp) -> Span {
    jitter_of(id, instant, task.rules.jitter)
}

/// An occurrence's age, less its maximum jitter, when the pause that deferred it ended. `None` if no pause
/// deferred it.
fn deferred_age(task: &TaskModel, due: Timestamp, own_jitter: Span) -> Option<Span> {
    let longest = if own_jitter == Span::ZERO { Span::ZERO } else { task.rules.jitter };
    (due.plus(own_jitter) <= task.resumed_at).then(|| task.resumed_at.since(due.plus(longest)))
}

/// Whether an occurrence that its task could skip for an overlap was missed first, and so must wait instead.
fn waits_as_catch_up(
    id: TaskId,
    task: &TaskModel,
    occurrence: Occurrence,
    due: Timestamp,
    now: Timestamp,
) -> bool {
    let (own_jitter, longest_jitter) = match occurrence {
        Occurrence::Scheduled(_) => (jitter_of_task(id, task, due), task.rules.jitter),
        Occurrence::Moved(_) => (Span::ZERO, Span::ZERO),
        _ => return false,
    };
    let is_late = now.since(due.plus(longest_jitter)) > task.rules.misfire.grace.max(Span::seconds(1));
    matches!(task.rules.overlap, Overlap::Skip | Overlap::QueueOne)
        && (is_late || deferred_age(task, due, own_jitter).is_some())
}

/// Whether an occurrence that a pause deferred is dropped on resume.
fn gives_up(task: &TaskModel, due: Timestamp, age: Span) -> bool {
    let from_the_start =
        matches!(task.rules.timing, Timing::Once { run_if_past: true, .. }) && due <= task.created_at;
    !from_the_start && (task.rules.misfire.policy == MisfirePolicy::Skip || age > PAUSE_CATCH_UP_MAX)
}

/// A missed occurrence must be later than its grace plus its maximum jitter, or deferred by a pause, and its
/// policy must not catch it up.
fn check_miss(
    task: &TaskModel,
    due: Timestamp,
    jitter: Span,
    deferred_age: Option<Span>,
    next: Option<Timestamp>,
    now: Timestamp,
) -> Result<(), String> {
    let misfire = task.rules.misfire;
    let late = now.since(due.plus(jitter));
    ensure(late > misfire.grace || deferred_age.is_some(), || {
        format!("misses {due}, which is only {late:?} late: {misfire:?}")
    })?;
    let given_up = match (task.rules.timing, misfire.policy) {
        (_, MisfirePolicy::Skip) => true,
        _ if deferred_age.is_some_and(|age| gives_up(task, due, age)) => true,
        (Timing::Once { .. }, _) => false,
        (_, MisfirePolicy::RunAll) => late > misfire.window,
        (_, MisfirePolicy::RunLatest) => late > misfire.window || next.is_some_and(|next| next <= now),
    };
    let from_the_start =
        matches!(task.rules.timing, Timing::Once { run_if_past: true, .. }) && due <= task.created_at;
    ensure(given_up && !from_the_start, || {
        format!("misses {due}, which should have been caught up: {misfire:?}, next is {next:?}")
    })
}

//! Decisions about a task: fire, skip or miss. From format 24, `starts/rules/decision` applies the overlap policy.
//!
//! An already settled occurrence yields no events rather than a rejection: after a failover the new leader
//! proposes it again, and a duplicate must change nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::ExecutionId;
use escapement_base::limits::{OPEN_EXECUTIONS_PER_TASK_MAX, OVERRIDES_PER_TASK_MAX};
use escapement_base::planted::Bug;
use escapement_base::timestamp::Timestamp;

use super::definition::Overlap;
use super::misfire;
use super::scheduling_rules::Timing;
use super::state::{Override, PauseTerms, Phase, Task};
use crate::executions::state::{CancelCause, Execution, Occurrence, Stage, Status};
use crate::hosts::loan::{LentWindow, LoanEvent, LoanFact};
use crate::hosts::{AgentEvent, AgentRejection};
use crate::messages::command::{
    Due, NewTask, OccurrenceOverride, Replanned, SetBack, SkippedRange, SkippedRangeCause,
};
use crate::messages::event::{CorrectionEvent, Event, PauseCause, SkipReason};
use crate::messages::response::Rejection;

/// The open executions that a decision may read.
pub(crate) type OpenExecutions = BTreeMap<ExecutionId, Arc<Execution>>;

/// Rejects a new scheduled task that has no future instant.
///
/// # Errors
/// [`Rejection::Unschedulable`].
pub(crate) fn is_ever_due(new: &NewTask, now: Timestamp) -> Result<(), Rejection> {
    let (pointer, detail) = match new.rules.timing {
        _ if new.next.is_some() => return Ok(()),
        Timing::Unscheduled => return Ok(()),
        Timing::Once { at, .. } if at <= now => (
            "/trigger/at",
            format!("{at} is past; a later instant is allowed, or `if_past`: `run` to run it at once"),
        ),
        Timing::Once { .. } | Timing::Recurring => {
            ("/trigger", "the trigger names no instant that is to come, or none before `end_at`".into())
        }
    };
    Err(Rejection::Unschedulable { pointer: pointer.into(), detail: detail.into() })
}

/// Decides a due occurrence, or a range of skipped instants.
///
/// Returns no events if the item is already settled, not yet due, computed under another `revision`, or
/// implausible. The proposer computed the instants; they are only checked here against each other and the
/// task. The proposer also applies jitter, which may be waived and never makes a fire early.
#[must_use]
pub(crate) fn fire(
    task: &Task,
    revision: u64,
    open: &OpenExecutions,
    item: &Due,
    now: Timestamp,
) -> Vec<Event> {
    let last = item.passed.map_or(item.due, |passed| passed.last);
    let repeats = Bug::RepeatedOccurrence.is_planted() && task.next.is_some_and(|next| next > item.due);
    let plausible = revision == item.revision
        && (task.next == Some(item.due) || repeats)
        && item.due <= last
        && last <= now
        && item.next.is_none_or(|next| next > last)
        && item.next_allowed.is_none_or(|allowed| allowed > last);
    if !plausible {
        return Vec::new();
    }
    if let Some(window) = task.lent_at(item.due).filter(|window| !is_never_lent(task, window, item)) {
        return leave_to_host(task, window, item).into_iter().collect();
    }
    let phase = task.phase();
    if let Some(passed) = &item.passed {
        return skip_range(task, phase, item, passed, now).into_iter().collect();
    }
    if let Some(change) = task.activity.overrides.get(&item.due) {
        return vec![changed(task, item, *change)];
    }
    if phase != Phase::Active {
        return Vec::new();
    }
    if misfire::runs(task, item.due, item.next_allowed, now) {
        let after_run = if is_last_run(task) { None } else { item.next };
        let following = Following { after_run, after_skip: item.next };
        start(task, open, Occurrence::Scheduled(item.due), item.due, following)
    } else {
        vec![missed(task, item.due, item.due, 1, item.next)]
    }
}

/// Whether an item within a lent window is certainly not in the loan, because it is forbidden or skipped.
fn is_never_lent(task: &Task, window: &LentWindow, item: &Due) -> bool {
    window.is_exact
        && match item.passed {
            Some(passed) => matches!(passed.cause, SkippedRangeCause::Forbidden { .. }),
            None => task.activity.overrides.contains_key(&item.due),
        }
}

/// Decides an item within a lent window. A range that was planned without the window must be planned again.
fn leave_to_host(task: &Task, window: &LentWindow, item: &Due) -> Option<Event> {
    let (last, count) = match item.passed {
        None => (item.due, 1),
        Some(SkippedRange { last, count, cause: SkippedRangeCause::Lent { .. } }) => (last, count),
        Some(_) => return None,
    };
    let fact = LoanFact::Passed { first: item.due, last, count, next: item.next };
    let event = AgentEvent::Loan(LoanEvent { slot: task.slot, task: task.id, fact });
    (last <= window.until).then_some(Event::Agent(event, Since))
}

/// Decides a range of skipped instants.
fn skip_range(task: &Task, phase: Phase, item: &Due, passed: &SkippedRange, now: Timestamp) -> Option<Event> {
    let first = item.due;
    let last = passed.last;
    let count = passed.count;
    if count == 0 || task.activity.overrides.range(first..=last).next().is_some() {
        return None;
    }
    match passed.cause {
        SkippedRangeCause::Missed => {
            // Instants that passed during a pause no longer run once the definition changes, so they are
            // proposed as a gap.
            let gap = phase == Phase::Paused;
            let all_missed =
                phase == Phase::Active && misfire::misses_all(task, last, item.next_allowed, now);
            (gap || all_missed).then(|| missed(task, first, last, count, item.next))
        }
        SkippedRangeCause::Forbidden { calendar } => {
            let calendar = task.rules.calendars.get(usize::from(calendar))?.clone();
            let slot = task.slot;
            let task = task.id;
            let next = item.next;
            (phase == Phase::Active).then_some(Event::TaskSuppressed {
                slot,
                task,
                first,
                last,
                count,
                calendar,
                next,
            })
        }
        // The loan has ended since the range was planned.
        SkippedRangeCause::Lent { .. } => None,
    }
}

/// The event for a manually skipped or moved instant.
fn changed(task: &Task, item: &Due, change: Override) -> Event {
    let occurrence = Occurrence::Scheduled(item.due);
    match change {
        Override::Skip => skipped(task, occurrence, item.due, item.next, SkipReason::ByHand),
        Override::Move { to, .. } => {
            Event::TaskMoved { slot: task.slot, task: task.id, at: item.due, to, next: item.next }
        }
    }
}

/// Decides a moved occurrence whose new time has come. Returns no events if nothing changes.
#[must_use]
pub(crate) fn fire_moved(task: &Task, open: &OpenExecutions, at: Timestamp, now: Timestamp) -> Vec<Event> {
    let Some(Override::Move { to, done: false }) = task.activity.overrides.get(&at) else {
        return Vec::new();
    };
    if task.phase() != Phase::Active || *to > now {
        return Vec::new();
    }
    let occurrence = Occurrence::Moved(at);
    if misfire::moved_runs(task, *to, now) {
        let after_run = if is_last_run(task) { None } else { task.next };
        start(task, open, occurrence, *to, Following { after_run, after_skip: task.next })
    } else {
        vec![skipped(task, occurrence, *to, task.next, SkipReason::Missed)]
    }
}

/// Decides that an occurrence which was moved into a pause is missed, before the task changes. Empty when it
/// changes nothing.
#[must_use]
pub(crate) fn miss_moved(task: &Task, at: Timestamp, now: Timestamp) -> Vec<Event> {
    match task.activity.overrides.get(&at) {
        Some(Override::Move { to, done: false }) if task.phase() == Phase::Paused && *to <= now => {
            vec![skipped(task, Occurrence::Moved(at), *to, task.next, SkipReason::Missed)]
        }
        _ => Vec::new(),
    }
}

/// Decides whether a future occurrence may be skipped, moved or restored.
///
/// # Errors
/// [`Rejection::OccurrencePassed`], [`Rejection::OccurrenceUnchanged`], [`Rejection::MovedIntoThePast`],
/// [`AgentRejection::OccurrenceLent`], or [`Rejection::TooMany`].
pub(crate) fn change_occurrence(
    task: &Task,
    at: Timestamp,
    change: OccurrenceOverride,
    now: Timestamp,
) -> Result<Event, Rejection> {
    let present = task.activity.overrides.get(&at);
    if matches!(present, Some(Override::Move { done: true, .. })) {
        return Err(Rejection::OccurrencePassed { at });
    }
    let is_moved = present.is_some_and(|present| matches!(present, Override::Move { .. }));
    // A change of business days can make an earlier instant the next one.
    let is_future = at > now && task.next.is_some_and(|next| at >= next || task.may_have_business_days());
    // An occurrence that was moved to a later time can be moved again or skipped even after its original
    // instant.
    if !is_future && (!is_moved || change == OccurrenceOverride::Restore) {
        return Err(Rejection::OccurrencePassed { at });
    }
    match change {
        OccurrenceOverride::Restore if present.is_none() => {
            return Err(Rejection::OccurrenceUnchanged { at });
        }
        OccurrenceOverride::Move { to } if to <= now => return Err(Rejection::MovedIntoThePast { to }),
        // A host that is out of contact would run it at both times.
        OccurrenceOverride::Move { .. } | OccurrenceOverride::Covered { .. }
            if !is_moved && task.lent_at(at).is_some() =>
        {
            return Err(Rejection::Agent(AgentRejection::OccurrenceLent, Since));
        }
        OccurrenceOverride::Skip | OccurrenceOverride::Move { .. } | OccurrenceOverride::Covered { .. }
            if present.is_none() && task.activity.overrides.len() >= OVERRIDES_PER_TASK_MAX =>
        {
            let what = "occurrences of one task that are skipped or moved".into();
            return Err(Rejection::TooMany { what, limit: OVERRIDES_PER_TASK_MAX as u64 });
        }
        OccurrenceOverride::Skip
        | OccurrenceOverride::Move { .. }
        | OccurrenceOverride::Restore
        | OccurrenceOverride::Covered { .. } => {}
    }
    Ok(Event::TaskOccurrenceChanged { slot: task.slot, task: task.id, at, change })
}

/// Decides a task's next instant under newer time zone data. An instant that is already due is settled as
/// planned. After a change of business days, the proposer may also replace a due instant, or revive a finished task.
#[must_use]
pub(crate) fn replan(task: &Task, revision: u64, item: &Replanned, now: Timestamp) -> Option<Event> {
    let is_planned = match task.may_have_business_days() {
        true => task.next.unwrap_or(Timestamp::MAX) == item.before,
        false => task.next == Some(item.before) && item.before > now,
    };
    let current = revision == item.revision && is_planned;
    let plausible = item.next != Some(item.before) && item.next.is_none_or(|next| next > task.settled);
    (current && plausible).then_some(Event::TaskReplanned {
        slot: task.slot,
        task: task.id,
        before: item.before,
        next: item.next,
    })
}

/// Decides to rewind a task to `now` if it was settled or changed under a clock that ran ahead.
#[must_use]
pub(crate) fn set_back(task: &Task, revision: u64, item: &SetBack, now: Timestamp) -> Option<Event> {
    let plausible = item.next.is_none_or(|next| next > now) || item.next == task.next;
    let what = CorrectionEvent::Task { slot: task.slot, task: task.id, next: item.next, since: Since };
    (revision == item.revision && task.is_ahead(now) && plausible).then_some(Event::Corrected(what))
}

pub(crate) fn is_last_run(task: &Task) -> bool {
    task.rules.max_runs.is_some_and(|most| task.runs.saturating_add(1) >= most)
}

fn missed(task: &Task, first: Timestamp, last: Timestamp, count: u32, next: Option<Timestamp>) -> Event {
    Event::TaskMissed { slot: task.slot, task: task.id, first, last, count, next }
}

/// The instant that follows an occurrence: a run counts against `max_runs`, a skip does not.
pub(crate) struct Following {
    pub(crate) after_run: Option<Timestamp>,
    pub(crate) after_skip: Option<Timestamp>,
}

/// Starts an execution under the overlap policy, or skips it with the reason.
pub(crate) fn start(
    task: &Task,
    open: &OpenExecutions,
    occurrence: Occurrence,
    scheduled_at: Timestamp,
    following: Following,
) -> Vec<Event> {
    let execution = occurrence.execution_id(task.id, scheduled_at);
    let scheduled = |held| Event::TaskScheduled {
        slot: task.slot,
        task: task.id,
        execution,
        occurrence,
        scheduled_at,
        task_version: task.version,
        next: following.after_run,
        held,
        binding: None,
        number: 0,
    };
    let skipped = |reason| skipped(task, occurrence, scheduled_at, following.after_skip, reason);
    let rivals = || overlapping(task, open);
    if rivals().next().is_none() {
        return vec![scheduled(false)];
    }
    if task.activity.open.len() >= OPEN_EXECUTIONS_PER_TASK_MAX {
        return vec![skipped(SkipReason::TooManyOpen)];
    }
    match task.rules.overlap {
        Overlap::Allow => vec![scheduled(false)],
        Overlap::Skip => vec![skipped(SkipReason::Overlap)],
        Overlap::QueueAll => vec![scheduled(true)],
        Overlap::QueueOne => {
            let one_waits = rivals().any(|other| other.stage == Stage::Held);
            if one_waits { vec![skipped(SkipReason::OverlapQueueFull)] } else { vec![scheduled(true)] }
        }
        Overlap::CancelRunning => {
            let stop =
                |other: &Arc<Execution>| crate::executions::decide::stop(other, CancelCause::Superseded);
            let mut events: Vec<Event> = rivals().filter_map(stop).collect();
            let running = rivals().any(|other| other.status() == Status::Running);
            events.push(scheduled(running));
            events
        }
    }
}

/// The open executions of a task that the overlap policy counts.
pub(crate) fn overlapping<'a>(
    task: &Task,
    open: &'a OpenExecutions,
) -> impl Iterator<Item = &'a Arc<Execution>> {
    task.activity.open.iter().filter_map(|id| open.get(id)).filter(|other| other.takes_turns())
}

pub(crate) fn skipped(
    task: &Task,
    occurrence: Occurrence,
    scheduled_at: Timestamp,
    next: Option<Timestamp>,
    reason: SkipReason,
) -> Event {
    Event::TaskSkipped {
        slot: task.slot,
        task: task.id,
        execution: occurrence.execution_id(task.id, scheduled_at),
        occurrence,
        scheduled_at,
        task_version: task.version,
        next,
        reason,
        binding: None,
    }
}

/// Decides whether a task is paused for consecutive failures. Due occurrences are settled first.
#[must_use]
pub(crate) fn pause_if_failing(task: &Task, now: Timestamp) -> Option<Event> {
    let most = task.rules.pause_after_failures?;
    let pauses = task.failures >= most && task.phase() == Phase::Active && nothing_overdue(task, now).is_ok();
    let cause = PauseCause::Failures { count: task.failures };
    pauses.then_some(Event::TaskPaused { slot: task.slot, task: task.id, cause, terms: PauseTerms::NONE })
}

/// Rejects an update whose first instant was in the future when it was stamped but has since been settled
/// under the old definition. Dropping that instant would end the series.
///
/// # Errors
/// [`Rejection::Overdue`]: the proposer recomputes the first instant and retries.
pub(crate) fn check_first_instant_unsettled(
    task: &Task,
    first: Option<Timestamp>,
    stamped: Timestamp,
) -> Result<(), Rejection> {
    match first {
        Some(due) if stamped < due && due <= task.settled => Err(Rejection::Overdue { due }),
        _ => Ok(()),
    }
}

/// Rejects an update while an instant of the current definition (regardless of jitter) or a moved occurrence
/// is due.
///
/// # Errors
/// [`Rejection::Overdue`]: the proposer settles it and retries.
pub(crate) fn nothing_overdue(task: &Task, now: Timestamp) -> Result<(), Rejection> {
    let moved = task.next_moved().map(|(to, _)| to);
    match task.next.into_iter().chain(moved).min() {
        Some(due) if due <= now && task.phase() != Phase::Finished => Err(Rejection::Overdue { due }),
        _ => Ok(()),
    }
}

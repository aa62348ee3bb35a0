//! The sentences of an explanation.

use escapement_audit::fires::{Fire, FireReason, FireStatus};
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::messages::event::SkipReason;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::sealed::Sealed;
use escapement_schedule::calendar::CalendarMode;
use escapement_schedule::trigger::{AfterCondition, Trigger};
use escapement_schedule::{BusinessDays, FindCalendar, LocalClock, Roll, Schedule, describe, jitter_of};

use super::TaskHistory;
use crate::context::read_models::ExecutionRow;

/// Describes a task's schedule and the calendars that restrict it. `mode` and `name` look up a calendar's
/// mode and a task's name, and return `None` if it was deleted.
pub fn schedule(
    definition: &Definition,
    mode: impl Fn(&str) -> Option<CalendarMode>,
    name: impl Fn(TaskId) -> Option<String>,
) -> String {
    let mut sentence = String::new();
    for (part, options) in definition.triggers() {
        if !sentence.is_empty() {
            sentence += "; and ";
        }
        sentence += &match part {
            Trigger::After { tasks, condition } => {
                let named = |task: &TaskId| name(*task).unwrap_or_else(|| task.to_string());
                after(&tasks.iter().map(named).collect::<Vec<_>>(), *condition)
            }
            trigger => describe(trigger),
        };
        sentence.extend(options.dates.business_days.iter().map(business_days));
        if options.dates.is_by_date {
            sentence += " for the same business date";
        }
        if let second @ 1.. = options.dates.day_starts_at {
            sentence += &format!(", in days that begin at {:02}:{:02}", second / 3_600, second / 60 % 60);
        }
        if let Some(expression) = &options.filter {
            sentence += &format!(", if `{}`", expression.one_line());
        }
        if let Some(values) = options.parameters.as_ref().and_then(Sealed::text) {
            sentence += &format!(", with `{}`", escapement_domain::workflows::item_label(values));
        }
    }
    for name in &definition.calendars {
        sentence += match mode(name) {
            Some(CalendarMode::Exclude) => "; not on ",
            Some(CalendarMode::Only) => "; only on ",
            None => "; subject to calendar ",
        };
        sentence += name;
    }
    sentence
}

/// Continues the description of a schedule.
fn business_days(rule: &BusinessDays) -> String {
    let calendar = &rule.calendar;
    let roll = match rule.roll {
        Roll::Skip => format!(", on the business days of {calendar}"),
        Roll::Previous => format!(", or on the previous business day of {calendar}"),
        Roll::Next => format!(", or on the next business day of {calendar}"),
    };
    let days = rule.offset.unsigned_abs();
    let direction = if rule.offset > 0 { "later" } else { "earlier" };
    match days {
        0 => roll,
        1 => format!("{roll}, moved 1 business day {direction}"),
        _ => format!("{roll}, moved {days} business days {direction}"),
    }
}

/// Describes an `after` trigger.
fn after(tasks: &[String], condition: AfterCondition) -> String {
    let (between, verb) = match condition {
        AfterCondition::AllSucceeded => (" and ", "succeeded"),
        AfterCondition::AllDone => (" and ", "ended"),
        AfterCondition::AnyFailed => (" or ", "failed"),
    };
    let have = if tasks.len() == 1 || condition == AfterCondition::AnyFailed { "has" } else { "have" };
    let names = match tasks {
        [before @ .., last] if !before.is_empty() => format!("{}{between}{last}", before.join(", ")),
        _ => tasks.concat(),
    };
    format!("after {names} {have} {verb}")
}

/// Explains an occurrence's outcome.
pub(super) fn explain_occurrence(
    fire: &Fire,
    history: &TaskHistory,
    execution: Option<&ExecutionRow>,
    now: Timestamp,
) -> String {
    if let Some(timer) = &fire.timer {
        let execution = execution.map_or_else(String::new, |row| format!("; its {}", execution_outcome(row)));
        return format!("timer `{}`: {}{execution}", timer.key, timer_outcome(fire, now));
    }
    match fire.moved_from {
        Some(from) => format!("moved here manually from {from}: {}", outcome(fire, history, execution, now)),
        None => outcome(fire, history, execution, now) + &loan_note(fire),
    }
}

/// Neither jitter nor the misfire policy applies to a timer.
fn timer_outcome(fire: &Fire, now: Timestamp) -> String {
    let late = rounded(fire.lateness().unwrap_or_default());
    match (fire.status, &fire.reason) {
        (FireStatus::Pending, Some(FireReason::Paused)) => {
            "it is pending, and cannot fire until the task is resumed".into()
        }
        (FireStatus::Pending, None) => pending(fire, "", now),
        (_, Some(FireReason::Paused)) => {
            format!("it fired {late} after it was due, because the task was paused")
        }
        (_, Some(reason)) => reason.explanation(),
        (_, None) => format!("it fired {late} after it was due"),
    }
}

/// Names the host that decided a lent occurrence, if one did.
fn loan_note(fire: &Fire) -> String {
    match fire.lent_to.as_ref().zip(fire.settled) {
        Some((host, settled)) => format!("; it was lent to host {host}, and recorded at {}", settled.at),
        None => String::new(),
    }
}

fn outcome(fire: &Fire, history: &TaskHistory, execution: Option<&ExecutionRow>, now: Timestamp) -> String {
    let definition = &history.definition;
    let jitter = match fire.moved_from {
        Some(_) => Span::ZERO,
        None => jitter_of(fire.task, fire.at, definition.jitter),
    };
    let due =
        if jitter == Span::ZERO { String::new() } else { format!("; its jitter made it due {jitter} later") };
    let late = rounded(fire.lateness().unwrap_or_default());
    let outcome = execution.map_or_else(String::new, |row| {
        format!("{}; its {}", clock_offset_note(row), execution_outcome(row))
    });
    let reason = fire.reason.as_ref().map(FireReason::explanation);
    match fire.status {
        FireStatus::OnTime => match reason {
            Some(reason) => format!("it fired: {reason}{outcome}"),
            None => format!("it fired on time, {late} after its scheduled time{due}{outcome}"),
        },
        FireStatus::Late => {
            let jitter = match definition.jitter {
                jitter if jitter > Span::ZERO && fire.moved_from.is_none() => {
                    format!("its jitter of {jitter} and ")
                }
                _ => String::new(),
            };
            let reason = reason.unwrap_or_else(|| {
                format!("within {jitter}its grace period of {}", definition.misfire.grace)
            });
            format!("it fired {late} after its scheduled time: {reason}{due}{outcome}")
        }
        FireStatus::DelayedByOverlap => format!(
            "it fired {late} after its scheduled time, and its execution had to wait for an earlier one{due}{outcome}"
        ),
        FireStatus::Skipped => format!("it was skipped: {}", reason.unwrap_or_default()),
        FireStatus::Missed if fire.reason == Some(FireReason::OutcomeUnknown) => {
            format!("whether it started is unknown{outcome}")
        }
        FireStatus::Missed => format!("it was missed: {}", reason.unwrap_or_default()),
        FireStatus::Pending => pending(fire, &due, now),
        FireStatus::Unexpected => match reason {
            Some(reason) => format!("it fired, although {reason}{outcome}"),
            None => format!(
                "it fired, but this node's reading of the schedule does not include this time: the time zone data may have been different{outcome}"
            ),
        },
    }
}

fn pending(fire: &Fire, due: &str, now: Timestamp) -> String {
    match &fire.reason {
        Some(FireReason::Paused) => {
            "it is pending: the task is paused, and its misfire policy will handle missed occurrences when it is resumed"
                .into()
        }
        Some(FireReason::Skip(SkipReason::ByHand)) => {
            "it is upcoming but will not run: skipped manually".into()
        }
        Some(FireReason::Moved { to }) if *to <= now => {
            format!("it is upcoming but will not run at this time: it was already due at {to}")
        }
        Some(FireReason::Moved { to }) => {
            format!("it is upcoming but will not run at this time: moved manually to {to}")
        }
        Some(FireReason::Lent { host }) if fire.at > now => {
            format!("it is upcoming, in {}{due}; it is lent to host {host}", rounded(fire.at.since(now)))
        }
        Some(reason @ (FireReason::Lent { .. } | FireReason::AwaitingReturn { .. })) => reason.explanation(),
        Some(reason) => format!("it is upcoming but will not run: {}", reason.explanation()),
        None if fire.at > now => format!("it is upcoming, in {}{due}", rounded(fire.at.since(now))),
        None => format!("it is due and not settled yet{due}"),
    }
}

/// Describes the leader's known clock offset at the time of the fire, if any.
fn clock_offset_note(row: &ExecutionRow) -> String {
    let off = Span(row.clock_ahead_ms.unsigned_abs().into());
    match row.clock_ahead_ms {
        0 => String::new(),
        1.. => format!("; it fired {off} early by most nodes' clocks, because the leader's clock was ahead"),
        _ => format!("; it fired {off} late by most nodes' clocks, because the leader's clock was behind"),
    }
}

/// Describes an execution's status.
pub(super) fn execution_outcome(row: &ExecutionRow) -> String {
    let verb = if row.status.is_final() { "ended as" } else { "is" };
    format!("execution {} {verb} {}", row.id, row.status.name())
}

/// Drops the milliseconds from spans of a minute or more.
fn rounded(span: Span) -> Span {
    if span < Span::minutes(1) { span } else { Span(span.0 / 1_000 * 1_000) }
}

/// Explains why the task had no occurrence at `at`.
pub(super) fn explain_no_occurrence(
    id: TaskId,
    at: Timestamp,
    history: &TaskHistory,
    find: FindCalendar<'_>,
) -> String {
    let definition = &history.definition;
    let clock = LocalClock::of(&definition.trigger);
    if at < history.created_at {
        return format!("the task did not exist yet: it was created at {}", history.created_at);
    }
    if let Some(deleted_at) = history.deleted_at {
        return format!("the task no longer existed: it was deleted at {deleted_at}");
    }
    if history.has_only_timers() {
        return "no timer of the task has exactly this time; `escapement audit fires` lists the timers of a range".into();
    }
    let rules = definition.date_rules();
    let moves = rules.iter().filter_map(|rules| rules.business_days.as_ref()).map(business_days);
    let sentence = describe(&definition.trigger) + &moves.collect::<String>();
    let plan = Schedule::compile_with_dates(&definition.trigger, &rules, id, history.created_at, find).ok();
    let after = |instant| plan.as_ref().and_then(|plan| plan.next_after(instant));
    if after(Timestamp(at.0 - 1)) == Some(at) {
        return match (definition.start_at, definition.end_at) {
            (Some(start), _) if at < start => format!("it is before the task's start at {start}"),
            (_, Some(end)) if at > end => format!("it is after the task's end at {end}"),
            _ => "the task had reached its maximum number of runs".into(),
        };
    }
    match after(at) {
        Some(following) => format!(
            "this time is not on the schedule ({sentence}); the next occurrence after it: {following}, local time {}",
            clock.show(following)
        ),
        None => format!("this time is not on the schedule ({sentence}), and there is no later occurrence"),
    }
}

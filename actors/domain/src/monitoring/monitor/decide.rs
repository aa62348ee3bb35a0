//! Decisions about one monitor: which ping it expects, which run a ping belongs to, and its state.

use escapement_base::planted::Bug;
use escapement_base::timestamp::{Span, Timestamp};

use super::state::{Expectation, Monitor, MonitorRun, MonitorState};
use super::{EARLY_PING_MAX, PingKind};
use crate::executions::state::Occurrence;
use crate::tasks::state::{Phase, Task};

/// The tolerance for an early ping is at most this fraction of the distance between two scheduled times.
const EARLY_PING_DIVISOR: u64 = 10;

/// The state that a monitor is in.
#[must_use]
pub(crate) fn state(monitor: &Monitor, task: &Task) -> MonitorState {
    match monitor.succeeded {
        _ if task.phase() == Phase::Paused => MonitorState::Paused,
        Some(false) => MonitorState::Down,
        _ if monitor.expectation.is_some_and(|ping| ping.is_overdue) => MonitorState::Late,
        Some(true) => MonitorState::Up,
        None => MonitorState::New,
    }
}

/// The ping that is expected one period after `from`, if the monitor has a period and its task is active.
#[must_use]
pub(crate) fn one_period_after(
    monitor: &Monitor,
    task: &Task,
    from: Timestamp,
    now: Timestamp,
) -> Option<Expectation> {
    let period = monitor.settings.period.filter(|_| task.phase() == Phase::Active)?;
    // The task's next occurrence is more than a period away only before its `start_at`.
    let start = task.next.filter(|next| *next > now.plus(period));
    Some(Expectation { at: start.unwrap_or(from.plus(period)), recorded_at: now, is_overdue: false })
}

/// The expected ping after a ping. It depends only on the time of this one, so extra pings buy no time.
#[must_use]
pub(crate) fn after_ping(
    monitor: &Monitor,
    task: &Task,
    kind: PingKind,
    now: Timestamp,
) -> Option<Expectation> {
    match (kind, monitor.expectation) {
        (PingKind::Log, unchanged) => unchanged,
        // The run's own deadline takes over.
        (PingKind::Start, _) => None,
        (_, Some(ping)) if Bug::PingCountsAhead.is_planted() => one_period_after(monitor, task, ping.at, now),
        (_, Some(ping)) if Bug::FixedPeriod.is_planted() && !ping.is_overdue => Some(ping),
        (PingKind::Success | PingKind::Fail, _) => one_period_after(monitor, task, now, now),
    }
}

/// The open run that a ping belongs to. A start with the identifier of an open run repeats its start, and does
/// not extend its deadline.
#[must_use]
pub(crate) fn run_of(monitor: &Monitor, kind: PingKind, run_id: Option<u128>) -> Option<MonitorRun> {
    let with_id = |id| monitor.runs.iter().find(|run| run.run_id == id);
    let run = match (kind, run_id) {
        (PingKind::Start | PingKind::Log, _) => with_id(run_id),
        (PingKind::Success | PingKind::Fail, Some(_)) => with_id(run_id).or_else(|| with_id(None)),
        (PingKind::Success | PingKind::Fail, None) => with_id(None).or(monitor.runs.last()),
    };
    run.copied()
}

/// How early a ping may be for a scheduled time, given the distances to its neighbours.
pub(crate) fn early_tolerance(gaps: impl Iterator<Item = Span>) -> Span {
    gaps.map(|gap| Span(gap.0 / EARLY_PING_DIVISOR)).fold(EARLY_PING_MAX, Span::min)
}

/// The expected ping once an occurrence of the task is due. `next` is the occurrence after it.
#[must_use]
pub(crate) fn after_occurrence(
    monitor: &Monitor,
    task: &Task,
    (occurrence, scheduled_at): (Occurrence, Timestamp),
    next: Option<Timestamp>,
    now: Timestamp,
) -> Option<Expectation> {
    if monitor.expectation.is_some_and(|ping| ping.is_overdue) {
        // The earlier deadline stands.
        return monitor.expectation;
    }
    if monitor.settings.period.is_some() && matches!(occurrence, Occurrence::Scheduled(_)) {
        // The period counts from the last ping. The schedule only says when the monitoring ends.
        return next.and(monitor.expectation);
    }
    let before = Some(task.settled).filter(|settled| *settled > task.created_at && *settled < scheduled_at);
    let gaps = [before.map(|before| scheduled_at.since(before)), next.map(|next| next.since(scheduled_at))];
    let earliest = scheduled_at.minus(early_tolerance(gaps.into_iter().flatten()));
    let has_pinged = monitor.last_run_at.is_some_and(|began| began >= earliest)
        || monitor.last_ping.is_some_and(|(at, _)| at >= scheduled_at);
    if has_pinged || scheduled_at <= task.activity.resumed_at {
        return monitor.expectation;
    }
    Some(Expectation { at: scheduled_at, recorded_at: now, is_overdue: true })
}

/// The expected ping after a missed one. A silent job keeps its rhythm, and misses each further period.
#[must_use]
pub(crate) fn after_miss(
    monitor: &Monitor,
    task: &Task,
    missed: Timestamp,
    now: Timestamp,
) -> Option<Expectation> {
    let into_period = now.since(missed).0.checked_rem(monitor.settings.period?.0)?;
    one_period_after(monitor, task, now.minus(Span(into_period)), now)
}

/// The error message of a missed ping.
#[must_use]
pub(crate) fn missed_ping_reason(monitor: &Monitor, missed: Timestamp) -> String {
    let silence = match monitor.last_ping {
        Some((at, _)) => format!("no ping since {at}"),
        None => format!("no ping since monitoring began at {}", monitor.created_at),
    };
    format!("{silence}: one was expected at {missed}, with a grace period of {}", monitor.settings.grace)
}

/// The error message of a run that did not end.
#[must_use]
pub(crate) fn endless_run_reason(monitor: &Monitor, run: &MonitorRun) -> String {
    let limit = monitor.settings.run_limit;
    format!("the job started at {} and reported no end within {limit}", run.started_at)
}

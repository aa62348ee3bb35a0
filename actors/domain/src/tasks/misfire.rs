//! The misfire policy: which instants run although they were not fired on time.
//!
//! Instants due during a pause were withheld on purpose, so no grace period applies. They are caught up only
//! if the policy catches up and they were due shortly before the task was resumed.

use escapement_base::limits::PAUSE_CATCH_UP_MAX;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_schedule::jitter_of;

use super::definition::{Misfire, MisfirePolicy};
use super::scheduling_rules::Timing;
use super::state::Task;
use crate::executions::state::Occurrence;

/// Every fire is a little late, so a shorter `grace` would make all occurrences catch-ups.
const CATCH_UP_LATENESS_MIN: Span = Span::seconds(1);

/// Whether a due instant runs, whether on time, late or as a catch-up. `next_allowed` is the first following
/// instant that would run.
pub(super) fn runs(task: &Task, due: Timestamp, next_allowed: Option<Timestamp>, now: Timestamp) -> bool {
    let due_in_pause = was_due_in_pause(task, due);
    let jitter = task.rules.jitter;
    let missed = Missed { due, jitter, due_in_pause };
    if let Timing::Once { run_if_past: true, .. } = task.rules.timing
        && due <= task.created_at
    {
        // It was already past at creation, and the definition asks to run it anyway.
        return true;
    }
    missed.runs(task, next_allowed.is_none_or(|next| next > now), now)
}

/// Whether a moved occurrence runs once its new time has come.
pub(super) fn moved_runs(task: &Task, to: Timestamp, now: Timestamp) -> bool {
    let missed = Missed { due: to, jitter: Span::ZERO, due_in_pause: to <= task.activity.resumed_at };
    missed.runs(task, true, now)
}

/// Whether an occurrence that runs was missed first: it was due during a pause, or its grace has passed.
pub(crate) fn was_missed(task: &Task, occurrence: Occurrence, due: Timestamp, now: Timestamp) -> bool {
    let (due_in_pause, late) = match occurrence {
        Occurrence::Moved(_) => (due <= task.activity.resumed_at, now.since(due)),
        _ => (was_due_in_pause(task, due), task.rules.lateness(due, now)),
    };
    due_in_pause || late > task.rules.misfire.grace.max(CATCH_UP_LATENESS_MIN)
}

/// Whether every instant of a range that ends with `last` is missed and not caught up.
pub(super) fn misses_all(
    task: &Task,
    last: Timestamp,
    next_allowed: Option<Timestamp>,
    now: Timestamp,
) -> bool {
    let jitter = task.rules.jitter;
    // If the last one was due during the pause, so were the earlier ones.
    let missed = Missed { due: last, jitter, due_in_pause: last.plus(jitter) <= task.activity.resumed_at };
    task.rules.timing == Timing::Recurring
        && !missed.runs(task, next_allowed.is_none_or(|next| next > now), now)
}

/// The instant before which everything is missed regardless of what follows. Only the latest such instant may
/// be caught up.
pub(super) fn missed_before(task: &Task, now: Timestamp) -> Timestamp {
    let misfire = &task.rules.misfire;
    let jitter = task.rules.jitter;
    let (tolerance, reach) = match misfire.policy {
        MisfirePolicy::Skip | MisfirePolicy::RunLatest => (misfire.grace, Span::ZERO),
        MisfirePolicy::RunAll => (misfire.window.max(misfire.grace), PAUSE_CATCH_UP_MAX),
    };
    let in_time = now.minus(jitter).minus(tolerance);
    let since_pause = task.activity.resumed_at.minus(jitter).minus(reach);
    // An instant exactly at the resume time counts as paused.
    let since_pause = if reach == Span::ZERO { since_pause.plus(Span(1)) } else { since_pause };
    in_time.max(since_pause)
}

/// Whether an instant would run as a catch-up: after its grace period, counted from its jittered due time,
/// together with other late instants.
#[must_use]
pub fn is_catch_up(task: &Task, instant: Timestamp, now: Timestamp) -> bool {
    let misfire = &task.rules.misfire;
    let due = instant.plus(jitter_of(task.id, instant, task.rules.jitter));
    let missed = task.rules.lateness(instant, now) > misfire.grace || was_due_in_pause(task, instant);
    now.since(due) > misfire.grace && !(missed && misfire.policy == MisfirePolicy::Skip)
}

/// Whether the schedule may still run an instant, also as a catch-up after the present pause. `is_latest` says that no later
/// one is due.
#[must_use]
pub fn may_still_fire(task: &Task, due: Timestamp, is_latest: bool, now: Timestamp) -> bool {
    let is_unsettled =
        task.next.is_some_and(|next| next <= due) && !task.activity.overrides.contains_key(&due);
    let missed = Missed { due, jitter: task.rules.jitter, due_in_pause: true };
    let is_caught_up = now.since(due) <= PAUSE_CATCH_UP_MAX && missed.runs(task, is_latest, now);
    is_unsettled && (task.paused.is_none() || now < due || is_caught_up)
}

impl Misfire {
    /// Whether a host runs a lent occurrence that is `late`. `is_latest` says that no later one is due.
    #[must_use]
    pub(crate) fn runs_lent(&self, late: Span, is_latest: bool) -> bool {
        late <= self.grace
            || match self.policy {
                MisfirePolicy::Skip => false,
                MisfirePolicy::RunLatest => late <= self.window && is_latest,
                MisfirePolicy::RunAll => late <= self.window,
            }
    }
}

/// Whether an instant became due, including its jitter, during the last pause.
fn was_due_in_pause(task: &Task, instant: Timestamp) -> bool {
    instant <= task.activity.resumed_at
        && instant.plus(jitter_of(task.id, instant, task.rules.jitter)) <= task.activity.resumed_at
}

/// An instant that should have run by now.
struct Missed {
    due: Timestamp,
    /// The maximum jitter, which does not count as lateness.
    jitter: Span,
    /// Whether it was due during a pause.
    due_in_pause: bool,
}

impl Missed {
    fn runs(&self, task: &Task, is_latest: bool, now: Timestamp) -> bool {
        let misfire = &task.rules.misfire;
        let latest = self.due.plus(self.jitter);
        let late = now.since(latest);
        if !self.due_in_pause && late <= misfire.grace {
            return true;
        }
        let is_recent = !self.due_in_pause || task.activity.resumed_at.since(latest) <= PAUSE_CATCH_UP_MAX;
        match misfire.policy {
            MisfirePolicy::Skip => false,
            // A one-time instant runs however late it is, unless it was due during a pause.
            _ if matches!(task.rules.timing, Timing::Once { .. }) => is_recent,
            MisfirePolicy::RunLatest => is_recent && late <= misfire.window && is_latest,
            MisfirePolicy::RunAll => is_recent && late <= misfire.window,
        }
    }
}

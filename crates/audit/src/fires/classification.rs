//! Determines the status of each occurrence in a task's timeline, at the end of the log.

use std::collections::BTreeSet;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::event::SkipReason;
use escapement_domain::tasks::definition::Misfire;

use super::period::Period;
use super::timeline::{Cause, ManualOverride, MovedRun, RecordedOutcome, Scope, TaskTimeline};
use super::{Fire, FireReason, FireStatus, ON_TIME, Range, Settled};

/// An occurrence's status, its reason, and the event that settled it.
pub(super) type Classification = (FireStatus, Option<FireReason>, Option<Settled>);

/// Emits occurrences until the consumer stops. Pending ones are limited by the task's remaining `max_runs`.
struct FireEmitter<'a, F> {
    left: Option<u32>,
    take: &'a mut F,
}

impl<F: FnMut(Fire) -> bool> FireEmitter<'_, F> {
    fn has_run_out(&self) -> bool {
        self.left == Some(0)
    }

    fn emit(&mut self, fire: Fire) -> bool {
        if fire.status == FireStatus::Pending {
            if self.has_run_out() {
                return true;
            }
            // An occurrence that will not run does not count.
            if matches!(fire.reason, None | Some(FireReason::Paused)) {
                self.left = self.left.map(|left| left - 1);
            }
        }
        (self.take)(fire)
    }
}

impl TaskTimeline {
    /// Emits every occurrence in the range until `take` returns false.
    pub(super) fn emit(
        mut self,
        task: TaskId,
        scope: Scope<'_>,
        as_of: Timestamp,
        take: &mut impl FnMut(Fire) -> bool,
    ) -> bool {
        let left = self.max_runs.map(|most| most.saturating_sub(self.runs));
        let mut emitter = FireEmitter { left, take };
        let mut moved = self.moved(task, scope.range, as_of).into_iter().peekable();
        let mut emitted = BTreeSet::new();
        for period in &self.queried.periods {
            let mut before = Timestamp(scope.range.from.0 - 1);
            while let Some(at) = period.next(before, scope.range) {
                before = at;
                while let Some(earlier) = moved.next_if(|moved| moved.at < at) {
                    if !emitter.emit(earlier) {
                        return false;
                    }
                }
                let fire = self
                    .lent_fire(task, at, true)
                    .unwrap_or_else(|| classified(task, at, self.classify(task, period, at, scope, as_of)));
                if fire.status == FireStatus::Pending && emitter.has_run_out() {
                    break;
                }
                // A time that is due under two definitions is one occurrence, settled by the first.
                if emitted.insert(at) && !emitter.emit(fire) {
                    return false;
                }
            }
        }
        // A host runs the lent occurrences of a definition that has been replaced.
        for fire in self.queried.loans.instants().into_iter().filter_map(|at| self.lent_fire(task, at, false))
        {
            if emitted.insert(fire.at) && !emitter.emit(fire) {
                return false;
            }
        }
        let mut outcomes = std::mem::take(&mut self.queried.outcomes);
        outcomes.retain(|at, _| !emitted.contains(at));
        let unexpected = outcomes.into_iter().map(|(at, (outcome, settled))| {
            let reason = match outcome {
                RecordedOutcome::Fired { .. } => None,
                RecordedOutcome::Skipped(reason) => Some(FireReason::Skip(reason)),
                RecordedOutcome::Moved { to } => Some(FireReason::Moved { to }),
                RecordedOutcome::Unjustified => Some(FireReason::Groundless),
            };
            classified(task, at, (FireStatus::Unexpected, reason, Some(settled)))
        });
        moved.chain(unexpected).all(|fire| emitter.emit(fire))
    }

    fn classify(
        &self,
        task: TaskId,
        period: &Period,
        instant: Timestamp,
        scope: Scope<'_>,
        as_of: Timestamp,
    ) -> Classification {
        let due = period.due(task, instant);
        let misfire = period.misfire;
        if let Some((outcome, settled)) = self.queried.outcomes.get(&instant) {
            let (status, reason) = match outcome {
                RecordedOutcome::Skipped(reason) => {
                    (FireStatus::Skipped, Some(FireReason::Skip(reason.clone())))
                }
                // It may have been moved again since, or dropped.
                RecordedOutcome::Moved { to } => {
                    let moved = self.changed(instant).unwrap_or(FireReason::Moved { to: *to });
                    (FireStatus::Skipped, Some(moved))
                }
                RecordedOutcome::Unjustified => (FireStatus::Missed, Some(FireReason::Groundless)),
                RecordedOutcome::Fired { against: Some(reason), .. } => {
                    (FireStatus::Unexpected, Some(reason.clone()))
                }
                RecordedOutcome::Fired { .. } if self.was_early(instant, *settled) => {
                    (FireStatus::OnTime, Some(FireReason::ClockAhead))
                }
                RecordedOutcome::Fired { held, .. } => {
                    let paused = self.pause_over(due).is_some();
                    let latest = period.latest(instant);
                    fired(*held, due, latest, settled.at, misfire, paused)
                }
            };
            return (status, reason, Some(*settled));
        }
        if let Some(passed) = self.skipped_range_at(instant) {
            let (status, reason) = match &passed.cause {
                Cause::Forbidden(name, Some(calendar)) if !period.is_permitted(instant, calendar) => {
                    (FireStatus::Skipped, FireReason::forbidden(name.clone()))
                }
                Cause::Forbidden(..) => (FireStatus::Missed, FireReason::Groundless),
                Cause::Missed if self.pause_over(due).is_some() => (FireStatus::Skipped, FireReason::Paused),
                Cause::Missed => (FireStatus::Missed, FireReason::PassedOver(misfire.policy)),
            };
            return (status, Some(reason), Some(passed.settled));
        }
        let (status, reason) = self
            .classify_in_handover(instant)
            .unwrap_or_else(|| self.classify_unsettled(period, instant, due, scope, as_of));
        (status, reason, None)
    }

    fn classify_unsettled(
        &self,
        period: &Period,
        instant: Timestamp,
        due: Timestamp,
        scope: Scope<'_>,
        as_of: Timestamp,
    ) -> (FireStatus, Option<FireReason>) {
        // The time from which it should have been settled.
        let ready = self.pause_over(due).unwrap_or_else(|| period.latest(instant));
        if period.until.is_some() || ready.plus(period.misfire.grace) < as_of {
            return (FireStatus::Missed, Some(FireReason::Unsettled));
        }
        let paused = self.paused_since.filter(|since| due >= *since).map(|_| FireReason::Paused);
        let forbidden = || period.forbidden_by(instant, scope.calendars).map(FireReason::forbidden);
        (FireStatus::Pending, self.changed(instant).or(paused).or_else(forbidden))
    }

    /// The occurrences that were moved into the range, ordered by their new time.
    fn moved(&self, task: TaskId, range: Range, as_of: Timestamp) -> Vec<Fire> {
        let row = |at: Timestamp, to: Timestamp, classification: Classification| Fire {
            moved_from: Some(at),
            ..classified(task, to, classification)
        };
        let settled = self.queried.moved.iter().map(|run| row(run.at, run.to, self.classify_moved(run)));
        let waiting = self.overrides.iter().filter_map(|(at, change)| match change {
            // Nothing is due after a task's deletion.
            ManualOverride::Move { to, ran: false }
                if range.holds(*to) && self.deleted_at.is_none_or(|deleted| *to <= deleted) =>
            {
                let (status, reason) = self.classify_waiting(*to, as_of);
                Some(row(*at, *to, (status, reason, None)))
            }
            ManualOverride::Move { .. } | ManualOverride::Skip => None,
        });
        let mut rows: Vec<Fire> = settled.chain(waiting).collect();
        rows.sort_by_key(|fire| fire.at);
        rows
    }

    fn classify_moved(&self, run: &MovedRun) -> Classification {
        let misfire = run.misfire;
        let paused = self.pause_over(run.to).is_some();
        let (status, reason) = match &run.outcome {
            RecordedOutcome::Fired { held, .. } => {
                fired(*held, run.to, run.to, run.settled.at, misfire, paused)
            }
            RecordedOutcome::Skipped(SkipReason::Missed) if paused => {
                (FireStatus::Skipped, Some(FireReason::Paused))
            }
            RecordedOutcome::Skipped(SkipReason::Missed) => {
                (FireStatus::Missed, Some(FireReason::PassedOver(misfire.policy)))
            }
            RecordedOutcome::Skipped(reason) => (FireStatus::Skipped, Some(FireReason::Skip(reason.clone()))),
            RecordedOutcome::Moved { .. } | RecordedOutcome::Unjustified => {
                (FireStatus::Unexpected, Some(FireReason::Groundless))
            }
        };
        (status, reason, Some(run.settled))
    }

    /// Classifies a moved occurrence that the log never settled, although its new time precedes any deletion.
    fn classify_waiting(&self, to: Timestamp, as_of: Timestamp) -> (FireStatus, Option<FireReason>) {
        let ready = self.pause_over(to).unwrap_or(to);
        if self.deleted_at.is_some() || ready.plus(self.misfire.grace) < as_of {
            return (FireStatus::Missed, Some(FireReason::Unsettled));
        }
        let paused = self.paused_since.is_some_and(|since| since <= to);
        (FireStatus::Pending, paused.then_some(FireReason::Paused))
    }

    /// The end of the pause that covers `due`; the maximum timestamp if the pause continues.
    pub(super) fn pause_over(&self, due: Timestamp) -> Option<Timestamp> {
        let current_pause = self.paused_since.map(|since| (since, Timestamp::MAX));
        let mut pauses = self.queried.pauses.iter().copied().chain(current_pause);
        pauses.rfind(|(since, until)| *since <= due && due < *until).map(|(_, until)| until)
    }
}

/// An occurrence that is neither moved nor lent.
pub(super) fn classified(task: TaskId, at: Timestamp, (status, reason, settled): Classification) -> Fire {
    Fire {
        at,
        moved_from: None,
        task,
        status,
        reason,
        settled,
        hosts: None,
        lent_to: None,
        handled_at: None,
        timer: None,
    }
}

/// Classifies a fired occurrence by its due time and its latest due time.
pub(super) fn fired(
    held: bool,
    due: Timestamp,
    latest: Timestamp,
    at: Timestamp,
    misfire: Misfire,
    paused: bool,
) -> (FireStatus, Option<FireReason>) {
    if held {
        (FireStatus::DelayedByOverlap, None)
    } else if at.since(due) <= ON_TIME {
        (FireStatus::OnTime, None)
    } else if paused {
        (FireStatus::Late, Some(FireReason::Paused))
    } else {
        let missed = at.since(latest) > misfire.grace;
        (FireStatus::Late, missed.then_some(FireReason::MadeGood(misfire.policy)))
    }
}

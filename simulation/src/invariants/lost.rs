//! No occurrence is lost. Users forgive a late execution, but never notice one that silently did not happen.
//!
//! Each task's timetable is walked from its first occurrence. The settled occurrences must be exactly that
//! series, up to each change of the task and up to the final pause. Every execution must have ended.
//!
//! Instants that are left to a host count as settled until the end of its loan returns them. `loans` checks that they
//! get an outcome.

use std::collections::BTreeSet;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::messages::event::Event;
use escapement_domain::tasks::plan::Timetable;
use escapement_domain::tasks::scheduling_rules::SchedulingRules;
use escapement_schedule::jitter_of;

use super::task_history::{Segment, Settled, Settlement, TaskHistories, TaskHistory};
use crate::evidence::Evidence;

/// How long an occurrence may be in flight at the final pause, in ms.
const IN_FLIGHT_MS: i64 = 3_500;
/// How long a command may take to reach the log, in ms.
const COMMAND_DELAY_MAX_MS: u64 = 15_000;

pub(super) fn check(evidence: &Evidence, histories: &TaskHistories) -> Vec<String> {
    let mut found: Vec<String> =
        histories.iter().filter_map(|((_, task), history)| walk(evidence, *task, history).err()).collect();
    found.extend(unfinished_executions(evidence));
    found
}

/// A walk through a task's occurrences, across its definitions.
struct Walk<'a> {
    task: TaskId,
    history: &'a TaskHistory,
    /// How often it was fired.
    runs: u32,
    /// The last instant that was settled.
    last: Timestamp,
    /// The number of settled groups checked so far.
    walked: usize,
    /// The number of triggered runs counted so far.
    triggered: usize,
    /// The instants that were left to a host, and not returned.
    passed: BTreeSet<Timestamp>,
    /// When instants were last returned before the final pause, in simulated ms.
    returned: u64,
}

fn walk(evidence: &Evidence, task: TaskId, history: &TaskHistory) -> Result<(), String> {
    let first = history.segments.first().and_then(|segment| segment.next);
    let last = first.map_or(history.created_at, |next| history.created_at.min(Timestamp(next.0 - 1)));
    let mut walk =
        Walk { task, history, runs: 0, last, walked: 0, triggered: 0, passed: BTreeSet::new(), returned: 0 };
    for (place, segment) in history.segments.iter().enumerate() {
        let expected_at_pause = walk.through(evidence, place, segment)?;
        let replaced = history.segments.get(place + 1).map(|next| next.from);
        let current = segment.from <= evidence.quiesced && replaced.is_none_or(|at| at > evidence.quiesced);
        if current
            && !is_idle(evidence, history)
            && let Some(instant) = expected_at_pause
        {
            let due = instant.plus(jitter_of(task, instant, segment.definition.jitter));
            let due = evidence.world_time(due).max(walk.returned.cast_signed());
            if due + IN_FLIGHT_MS < evidence.quiesced.cast_signed() {
                return Err(format!("task {task}: {instant} was never settled"));
            }
        }
    }

    // A task that events or other tasks can start is finished at `max_runs`, even with a moved occurrence ahead.
    let is_finished = history.segments.last().is_some_and(|segment| {
        let rules = SchedulingRules::of(&segment.definition);
        walk.is_exhausted(segment) && (rules.listens.is_some() || rules.after.is_some())
    });
    if is_finished { Ok(()) } else { moved(evidence, task, history) }
}

impl Walk<'_> {
    /// Checks the occurrences settled under one definition. Returns the next expected one at the final pause.
    fn through(
        &mut self,
        evidence: &Evidence,
        place: usize,
        segment: &Segment,
    ) -> Result<Option<Timestamp>, String> {
        let timetable = self.history.timetable(self.task, place);
        let timetable = timetable.ok_or_else(|| format!("task {} has no timetable", self.task))?;
        self.begins(place, segment, &timetable)?;
        let mut expected = segment.next.filter(|_| !self.is_exhausted(segment));
        let mut expected_at_pause = expected;
        self.nothing_overdue(place, expected)?;
        loop {
            let run = self.history.triggered.get(self.triggered);
            let run = run.filter(|run| run.segment == place && run.settled == self.walked);
            let group = self.history.settled.get(self.walked).filter(|group| group.segment == place);
            let at = match (run, group) {
                (Some(run), _) => {
                    self.triggered += 1;
                    self.runs += 1;
                    if self.is_exhausted(segment) {
                        expected = None;
                    }
                    run.at
                }
                (None, Some(group)) => {
                    expected = if group.fate == Settlement::Returned {
                        self.take_back(evidence, group, expected)?
                    } else {
                        self.step(segment, &timetable, group, expected)?
                    };
                    self.walked += 1;
                    group.at
                }
                (None, None) => break,
            };

            self.nothing_overdue(place, expected)?;
            if at <= evidence.quiesced {
                expected_at_pause = expected;
            }
        }
        Ok(expected_at_pause)
    }

    fn is_exhausted(&self, segment: &Segment) -> bool {
        segment.definition.max_runs.is_some_and(|most| self.runs >= most)
    }

    /// A definition's first occurrence is its timetable's first after the record, unless that was already
    /// settled. If the format has verdicts, an update of a task that has reached `max_runs` has none.
    fn begins(&self, place: usize, segment: &Segment, timetable: &Timetable) -> Result<(), String> {
        let is_over = Capability::Verdicts.is_in(segment.format) && self.is_exhausted(segment);
        let unsettled = |next: &Timestamp| place == 0 || (*next > self.last && !is_over);
        let timing = SchedulingRules::of(&segment.definition).timing;
        let first = timetable.first(timing, segment.stamp);
        // The first occurrence was computed from a clock reading before the record's timestamp, and a retried
        // command keeps its original issue time.
        let shortly_before = segment.next.is_some_and(|next| {
            let before = segment.stamp.since(next);
            next <= segment.stamp
                && before.0 <= COMMAND_DELAY_MAX_MS
                && (place > 0 || first.is_none())
                && timetable.next_after(Timestamp(next.0 - 1)) == Some(next)
        });
        let fits = segment.next == first.filter(unsettled) || shortly_before;
        let fits = fits && segment.next.as_ref().is_none_or(unsettled);
        fits.then_some(()).ok_or_else(|| {
            format!(
                "task {}: its definition {place} of {} starts with {:?}, expected {first:?}",
                self.task, segment.stamp, segment.next
            )
        })
    }

    /// Checks one group of settled occurrences, and returns the next expected one.
    fn step(
        &mut self,
        segment: &Segment,
        timetable: &Timetable,
        group: &Settled,
        expected: Option<Timestamp>,
    ) -> Result<Option<Timestamp>, String> {
        let task = self.task;
        self.runs += u32::from(group.fate.is_run());
        let ends = group.fate.is_run() && self.is_exhausted(segment);
        if group.fate == Settlement::Moved {
            let expected = expected.filter(|_| !ends);
            return if expected == group.next {
                Ok(expected)
            } else {
                Err(format!(
                    "task {task}: a moved occurrence records {:?} as next, expected {expected:?}",
                    group.next
                ))
            };
        }
        if expected != Some(group.first) {
            return Err(format!("task {task}: {} was settled where {expected:?} was due", group.first));
        }
        let mut last = group.first;
        for _ in 1..group.count {
            last = timetable.next_after(last).unwrap_or(Timestamp::MAX);
        }
        if last != group.last {
            return Err(format!(
                "task {task}: {} occurrences from {} end at {last}, not {}",
                group.count, group.first, group.last
            ));
        }
        self.last = last;
        if group.fate == Settlement::Passed {
            self.passed.extend(group.instants(timetable));
        }
        let expected = timetable.next_after(last).filter(|_| !ends);
        if expected == group.next {
            Ok(expected)
        } else {
            Err(format!("task {task}: after {last} comes {expected:?}, not {:?}", group.next))
        }
    }

    /// Checks the end of a loan: the schedule goes back to the first instant that passed after it, if there is one.
    fn take_back(
        &mut self,
        evidence: &Evidence,
        end: &Settled,
        expected: Option<Timestamp>,
    ) -> Result<Option<Timestamp>, String> {
        let returned = self.passed.split_off(&Timestamp(end.last.0 + 1)).pop_first();
        if returned.is_some() {
            self.last = end.last;
            if end.at <= evidence.quiesced {
                self.returned = end.at;
            }
        }
        let expected = returned.or(expected);
        (expected == end.next).then_some(expected).ok_or_else(|| {
            format!(
                "task {}: after its loan until {} comes {expected:?}, not {:?}",
                self.task, end.last, end.next
            )
        })
    }

    /// All due occurrences are settled before a task is updated, paused or deleted.
    fn nothing_overdue(&self, place: usize, expected: Option<Timestamp>) -> Result<(), String> {
        let mut ends = self.history.ends.iter();
        let overdue = ends.find_map(|end| {
            let here = end.segment == place && end.settled == self.walked && end.triggered == self.triggered;
            let due = expected.into_iter().chain(end.moved).min()?;
            (here && due <= end.stamp).then_some((end, due))
        });
        match overdue {
            None => Ok(()),
            Some((end, due)) => Err(format!(
                "task {}: {due} was not settled when {} was stamped with {}",
                self.task, end.what, end.stamp
            )),
        }
    }
}

fn is_idle(evidence: &Evidence, history: &TaskHistory) -> bool {
    history.deleted.is_some_and(|at| at <= evidence.quiesced) || history.paused_at(evidence.quiesced)
}

/// A moved occurrence has run, was skipped with a reason, or is not due yet.
fn moved(evidence: &Evidence, task: TaskId, history: &TaskHistory) -> Result<(), String> {
    let gone = is_idle(evidence, history);
    let due = |to: &Timestamp| evidence.world_time(*to) + IN_FLIGHT_MS < evidence.quiesced.cast_signed();
    match history.moved.iter().find(|(_, to)| due(to)).filter(|_| !gone) {
        Some((at, to)) => Err(format!("task {task}: {at} was moved to {to} and never ran")),
        None => Ok(()),
    }
}

fn unfinished_executions(evidence: &Evidence) -> Vec<String> {
    let mut open = BTreeSet::new();
    for record in &evidence.records {
        match &record.event {
            Event::TaskScheduled { execution, .. } | Event::TaskReopened { execution, .. } => {
                open.insert(*execution);
            }
            Event::TaskCompleted { execution, .. }
            | Event::TaskFailed { execution, .. }
            | Event::TaskTimedOut { execution, .. }
            | Event::TaskCancelled { execution, .. }
            | Event::TaskLost { execution, .. } => {
                open.remove(execution);
            }
            _ => {}
        }
    }
    open.into_iter().map(|execution| format!("execution {execution} was fired and never ended")).collect()
}

//! Each task's history from the records: definitions, settled occurrences, pauses and deletion.
//!
//! It holds only what the log says and when. The invariants compute what should have happened.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::hosts::AgentEvent;
use escapement_domain::hosts::loan::{LoanEvent, LoanFact};
use escapement_domain::messages::command::OccurrenceOverride;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::plan::Timetable;

use crate::evidence::Evidence;

/// How occurrences were settled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Settlement {
    /// An execution.
    Fired,
    /// Skipped or missed, with a reason.
    Skipped,
    /// An execution at the time to which its occurrence was moved, which is not on the schedule.
    Moved,
    /// Left to the task's host. The schedule moves on, but this is no outcome.
    Passed,
    /// The end of a loan, which settles nothing: the instants that passed after this time are due again.
    Returned,
}

impl Settlement {
    /// Whether it is an execution.
    pub(super) fn is_run(self) -> bool {
        matches!(self, Self::Fired | Self::Moved)
    }
}

/// Occurrences that were settled together.
#[derive(Clone, Debug)]
pub(super) struct Settled {
    /// The index of the definition.
    pub(super) segment: usize,
    /// The first of them.
    pub(super) first: Timestamp,
    /// The last of them.
    pub(super) last: Timestamp,
    /// How many.
    pub(super) count: u32,
    /// The recorded next occurrence.
    pub(super) next: Option<Timestamp>,
    /// The commit time, in simulated ms.
    pub(super) at: u64,
    /// The record's timestamp.
    pub(super) stamp: Timestamp,
    /// When the task last changed or its loan ended before that, in simulated ms.
    pub(super) changed: u64,
    /// How they were settled.
    pub(super) fate: Settlement,
}

impl Settled {
    /// Its instants.
    pub(super) fn instants(&self, timetable: &Timetable) -> Vec<Timestamp> {
        let series = std::iter::successors(Some(self.first), |instant| timetable.next_after(*instant));
        series.take(self.count as usize).collect()
    }
}

/// A period with one definition.
#[derive(Clone, Debug)]
pub(super) struct Segment {
    /// Its start, in simulated ms.
    pub(super) from: u64,
    /// The definition.
    pub(super) definition: Definition,
    /// Its first occurrence.
    pub(super) next: Option<Timestamp>,
    /// The recorded time from which its occurrences are computed.
    pub(super) stamp: Timestamp,
    /// The cluster's format when it was saved.
    pub(super) format: u8,
}

/// A point at which all due occurrences must be settled: the task was updated, paused or deleted.
#[derive(Clone, Copy, Debug)]
pub(super) struct End {
    /// The event's name.
    pub(super) what: &'static str,
    /// The index of the definition.
    pub(super) segment: usize,
    /// How many of [`TaskHistory::settled`] came before.
    pub(super) settled: usize,
    /// How many of [`TaskHistory::triggered`] came before.
    pub(super) triggered: usize,
    /// The record's timestamp.
    pub(super) stamp: Timestamp,
    /// The earliest target time of a moved occurrence that had not run.
    pub(super) moved: Option<Timestamp>,
}

/// A run that an event or an upstream task triggered. It counts for `max_runs` as a scheduled one does.
#[derive(Clone, Copy, Debug)]
pub(super) struct Triggered {
    /// The index of the definition.
    pub(super) segment: usize,
    /// How many of [`TaskHistory::settled`] came before.
    pub(super) settled: usize,
    /// When it was committed, in simulated ms.
    pub(super) at: u64,
}

/// The history of one task.
#[derive(Clone, Debug, Default)]
pub(super) struct TaskHistory {
    /// Its definitions.
    pub(super) segments: Vec<Segment>,
    /// Its settled occurrences, without the outcomes of lent ones, which do not move its schedule.
    pub(super) settled: Vec<Settled>,
    /// When its definition or phase changed, in simulated ms, and whether it was paused from then on.
    pub(super) phases: Vec<(u64, bool)>,
    /// The points at which all due occurrences must be settled.
    pub(super) ends: Vec<End>,
    /// When it was created, by its proposer's clock.
    pub(super) created_at: Timestamp,
    /// When it was deleted, unless it was restored since.
    pub(super) deleted: Option<u64>,
    /// The periods from a deletion to its undo.
    absences: Vec<(u64, u64)>,
    /// Whether any of its executions was cancelled.
    pub(super) cancelled: bool,
    /// The target times of moved occurrences that have not run, by scheduled time.
    pub(super) moved: BTreeMap<Timestamp, Timestamp>,
    /// The runs that events or upstream tasks triggered, in order.
    pub(super) triggered: Vec<Triggered>,
    /// How often it fired, excluding manual starts and backfills.
    runs: u32,
    /// When its last loan ended, in simulated ms.
    returned: u64,
}

impl TaskHistory {
    /// The timetable of a segment.
    #[must_use]
    pub(super) fn timetable(&self, task: TaskId, segment: usize) -> Option<Timetable> {
        let segment = self.segments.get(segment)?;
        Timetable::compile(&segment.definition, task, self.created_at, Vec::new()).ok()
    }

    /// The deletion that ended the life in which it was at a simulated time, or after which it was absent then.
    pub(super) fn deletion_at(&self, time: u64) -> Option<u64> {
        self.absences
            .iter()
            .find(|(_, restored)| time < *restored)
            .map(|(deleted, _)| *deleted)
            .or(self.deleted)
    }

    /// Whether it was paused at a simulated time.
    #[must_use]
    pub(super) fn paused_at(&self, time: u64) -> bool {
        self.phases.iter().rev().find(|(at, _)| *at <= time).is_some_and(|(_, paused)| *paused)
    }

    fn settle(
        &mut self,
        instants: RangeInclusive<Timestamp>,
        count: u32,
        next: Option<Timestamp>,
        record: &Record,
        at: u64,
        fate: Settlement,
    ) {
        self.runs += u32::from(fate.is_run());
        self.drop_moves_if_exhausted();
        let changed = self.phases.last().map_or(0, |(at, _)| *at).max(self.returned);
        let segment = self.segments.len().saturating_sub(1);
        let stamp = record.header.at;
        let (first, last) = instants.into_inner();
        self.settled.push(Settled { segment, first, last, count, next, at, stamp, changed, fate });
    }
}

impl TaskHistory {
    fn end(&mut self, record: &Record) {
        let what = record.event.name();
        let segment = self.segments.len().saturating_sub(1);
        let settled = self.settled.len();
        let moved = self.moved.values().min().copied();
        let triggered = self.triggered.len();
        self.ends.push(End { what, segment, settled, triggered, stamp: record.header.at, moved });
    }

    /// Once `max_runs` is reached, pending moves are dropped.
    fn drop_moves_if_exhausted(&mut self) {
        let most = self.segments.last().and_then(|segment| segment.definition.max_runs);
        if most.is_some_and(|most| self.runs >= most) {
            self.moved.clear();
        }
    }
}

/// The histories of all tasks.
pub(super) type TaskHistories = BTreeMap<(TenantId, TaskId), TaskHistory>;

/// Builds the histories of all tasks from the records.
#[must_use]
pub(super) fn task_histories(evidence: &Evidence) -> TaskHistories {
    let mut task_histories = TaskHistories::new();
    let mut format = 0;
    for record in &evidence.records {
        if let Event::FormatAdopted(version, _) = record.event {
            format = version;
        }
        let Some(task) = record.event.task() else { continue };
        let history = task_histories.entry((record.header.tenant, task)).or_default();
        apply_record(history, record, evidence.committed_at(record), format);
    }
    task_histories
}

fn apply_record(history: &mut TaskHistory, record: &Record, at: u64, format: u8) {
    let event = &record.event;
    match event {
        // A restored task is created and then updated. Its next definition begins with the update.
        Event::TaskCreated { paused, .. } if history.deleted.is_some() => {
            return history.phases.push((at, *paused));
        }
        Event::TaskUpdated { .. } if history.deleted.is_some() => {
            history.absences.extend(history.deleted.take().map(|deleted| (deleted, at)))
        }
        Event::TaskUpdated { .. } | Event::TaskPaused { .. } | Event::TaskDeleted { .. } => {
            history.end(record)
        }
        _ => {}
    }
    match event {
        _ if event.lent().is_some() => {}
        Event::Agent(AgentEvent::Loan(LoanEvent { fact, .. }), _) => match fact {
            LoanFact::Passed { first, last, count, next } => {
                history.settle(*first..=*last, *count, *next, record, at, Settlement::Passed);
            }
            LoanFact::Ended { until, next } => {
                history.returned = at;
                history.settle(*until..=*until, 0, *next, record, at, Settlement::Returned);
            }
            LoanFact::Lent { .. } | LoanFact::Recalled => {}
        },
        Event::TaskCreated { definition, next, .. } | Event::TaskUpdated { definition, next, .. } => {
            let (paused, stamp) = match event {
                Event::TaskCreated { paused, created_at, .. } => {
                    history.created_at = *created_at;
                    (*paused, *created_at)
                }
                _ => (history.phases.last().is_some_and(|(_, paused)| *paused), record.header.at),
            };
            if let Ok(definition) = definition.open_definition() {
                history.segments.push(Segment { from: at, definition, next: *next, stamp, format });
            }
            history.phases.push((at, paused));
            history.drop_moves_if_exhausted();
        }
        Event::TaskPaused { .. } => history.phases.push((at, true)),
        Event::TaskResumed { .. } => history.phases.push((at, false)),
        Event::TaskDeleted { .. } => history.deleted = Some(at),
        Event::TaskScheduled { occurrence: Occurrence::Scheduled(instant), next, .. } => {
            history.settle(*instant..=*instant, 1, *next, record, at, Settlement::Fired);
        }
        Event::TaskScheduled {
            occurrence: Occurrence::Event(_) | Occurrence::After { .. } | Occurrence::Joined { .. },
            ..
        } => {
            let segment = history.segments.len().saturating_sub(1);
            history.triggered.push(Triggered { segment, settled: history.settled.len(), at });
            history.runs += 1;
            history.drop_moves_if_exhausted();
        }
        Event::TaskSkipped { occurrence: Occurrence::Scheduled(instant), next, .. } => {
            history.settle(*instant..=*instant, 1, *next, record, at, Settlement::Skipped);
        }
        Event::TaskMissed { first, last, count, next, .. }
        | Event::TaskSuppressed { first, last, count, next, .. } => {
            history.settle(*first..=*last, *count, *next, record, at, Settlement::Skipped);
        }
        Event::TaskMoved { at: instant, next, .. } => {
            history.settle(*instant..=*instant, 1, *next, record, at, Settlement::Skipped);
        }
        Event::TaskScheduled { occurrence: Occurrence::Moved(instant), scheduled_at, next, .. } => {
            history.moved.remove(instant);
            history.settle(*scheduled_at..=*scheduled_at, 0, *next, record, at, Settlement::Moved);
        }
        Event::TaskSkipped { occurrence: Occurrence::Moved(instant), .. } => {
            history.moved.remove(instant);
        }
        Event::TaskOccurrenceChanged { at: instant, change: OccurrenceOverride::Move { to }, .. } => {
            history.moved.insert(*instant, *to);
        }
        Event::TaskOccurrenceChanged { at: instant, .. } => drop(history.moved.remove(instant)),
        Event::TaskCancelRequested { .. } | Event::TaskCancelled { .. } => history.cancelled = true,
        _ => {}
    }
}

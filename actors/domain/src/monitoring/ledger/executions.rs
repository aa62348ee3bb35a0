//! Follows an occurrence from its fire or its skip to its end.

use escapement_base::identifier::{CommandId, ExecutionId, TaskId};
use escapement_base::planted::Bug;
use escapement_base::timestamp::Timestamp;

use super::entry::{Cause, Entry, EntryOutcome, Excuse, Link, Resolution, SkippedStep};
use super::fold::Fold;
use super::successors::Reach;
use super::task::OpenRun;
use crate::executions::state::{CancelCause, Occurrence, Status};
use crate::messages::event::{Event, GiveUpCause, SkipReason};
use crate::starts::counting::RunRole;
use crate::workflows::{KeptStep, SkipCause, StepSkip, WorkflowEvent};

impl Fold<'_> {
    pub(super) fn apply_to_execution(&mut self, task: TaskId, event: &Event) {
        match *event {
            Event::TaskReopened { execution, occurrence, scheduled_at, .. } => {
                self.begin(task, execution, occurrence, scheduled_at, true);
            }
            Event::TaskStarted { execution, .. } => {
                self.attribute_ping(task, execution);
                self.task(task).open.get_mut(&execution).into_iter().for_each(|run| run.has_started = true);
            }
            Event::TaskCompleted { execution, ref ended, .. } => {
                self.succeed(task, execution, ended.finished_at.min(self.at));
            }
            Event::TaskFailed { execution, ref ended, .. } if Bug::DoneFailure.is_planted() => {
                self.succeed(task, execution, ended.finished_at);
            }
            Event::TaskTimedOut { execution, cause: GiveUpCause::NoPing { .. }, .. } => {
                self.miss_ping(task, execution);
            }
            Event::TaskFailed { execution, cause, .. } => {
                self.fail(task, execution, Status::Failed, is_absence(cause).then_some(Cause::NoHost));
            }
            Event::TaskTimedOut { execution, cause, .. } => {
                self.fail(task, execution, Status::TimedOut, is_absence(cause).then_some(Cause::NoHost));
            }
            Event::TaskLost { execution, .. } => self.fail(task, execution, Status::Lost, None),
            Event::TaskCancelled { execution, cause, ref ended, .. } => {
                // A workflow is started and ended by the cluster, although none of its steps has found a host.
                if matches!(cause, CancelCause::HostUnavailable { .. }) && ended.is_some() {
                    self.task(task)
                        .open
                        .get_mut(&execution)
                        .into_iter()
                        .for_each(|run| run.has_started = false);
                }
                self.cancel(task, execution, cause);
            }
            Event::StepSkipped { run, ref skip, .. } => {
                self.note_skipped_step(task, run, skip);
            }
            Event::Workflow(WorkflowEvent::WorkflowResumed { run, ref kept, .. }, _) => {
                self.forget_repeated_skips(task, run, kept);
            }
            _ => {}
        }
    }

    fn note_skipped_step(&mut self, task: TaskId, run: ExecutionId, skip: &StepSkip) {
        let Some(at) = self.task(task).open.get(&run).map(|open| open.at) else { return };
        let Some(mut entry) = self.get(task, at).filter(|entry| !entry.outcome.is_success()) else { return };
        entry.notes_mut().skipped_steps.push(SkippedStep { run, by: self.actor.clone(), skip: skip.clone() });
        self.put(task, entry);
    }

    /// Forgets the skips of the steps that a retry runs after all.
    fn forget_repeated_skips(&mut self, task: TaskId, run: ExecutionId, kept: &[KeptStep]) {
        let is_repeated = |note: &SkippedStep| {
            let is_kept =
                |it: &KeptStep| it.step == note.skip.step && it.skip_cause == Some(SkipCause::Operator);
            note.run == run && !kept.iter().any(is_kept)
        };
        let Some(mut entry) = self.get(task, run.scheduled_at()) else { return };
        let has_repeated =
            entry.notes.as_ref().is_some_and(|notes| notes.skipped_steps.iter().any(is_repeated));
        if has_repeated && !entry.outcome.is_success() {
            entry.notes_mut().skipped_steps.retain(|note| !is_repeated(note));
            self.put(task, entry);
        }
    }

    /// The entry of an occurrence, which may be new; `None` if the occurrence is not due, or only counted.
    fn due_entry(
        &mut self,
        task: TaskId,
        occurrence: Occurrence,
        at: Timestamp,
        is_retry: bool,
    ) -> Option<Entry> {
        match occurrence {
            _ if self.has_other_values(task, occurrence) => None,
            Occurrence::Scheduled(_)
            | Occurrence::Moved(_)
            | Occurrence::After { .. }
            | Occurrence::Joined { .. }
                if is_retry =>
            {
                self.get(task, at)
            }
            Occurrence::Scheduled(original) | Occurrence::Moved(original) => {
                self.get(task, at).or_else(|| {
                    let row = self.task(task);
                    Some(row.entry_on(row.day_of(task, original), at, EntryOutcome::Awaited))
                })
            }
            Occurrence::Backfill { .. } if self.has_task(task) => {
                self.get(task, at).or_else(|| self.reader().unsettled_at(task, at))
            }
            // An `after` in a list of triggers starts no occurrence, even at the time of one.
            Occurrence::Joined { .. } if !self.has_task(task) || self.task(task).after.is_none() => None,
            Occurrence::After { .. } | Occurrence::Joined { .. } => {
                self.entry_of_successor(task, occurrence, at)
            }
            _ => None,
        }
    }

    /// Whether an execution belongs to a backfill that was given values before format 26, or runs after such an execution.
    fn has_other_values(&mut self, task: TaskId, occurrence: Occurrence) -> bool {
        match occurrence {
            Occurrence::Backfill { backfill, .. } => self.reader().is_backfill_with_values(task, backfill),
            Occurrence::After { run, .. } => self.reader().ancestors(task).into_iter().any(|ancestor| {
                let instant = run.scheduled_at();
                let is_run = |&backfill: &CommandId| {
                    run == Occurrence::Backfill { backfill, instant }.execution_id(ancestor, instant)
                };
                self.task(ancestor).backfills_with_values.iter().any(is_run)
            }),
            _ => false,
        }
    }

    pub(super) fn begin(
        &mut self,
        task: TaskId,
        execution: ExecutionId,
        occurrence: Occurrence,
        at: Timestamp,
        is_retry: bool,
    ) {
        self.note_backfill(task, occurrence, at);
        let Some(entry) = self.due_entry(task, occurrence, at, is_retry) else { return };
        let link = if matches!(occurrence, Occurrence::Scheduled(_)) {
            Link::Scheduled
        } else {
            Link::Other(execution)
        };
        self.open(task, execution, entry, link);
    }

    pub(super) fn open(&mut self, task: TaskId, execution: ExecutionId, mut entry: Entry, link: Link) {
        if entry.outcome.is_success() {
            return;
        }
        let is_repeat = entry.outcome != EntryOutcome::Awaited;
        self.task(task).open.insert(execution, OpenRun { at: entry.at, link, has_started: false, is_repeat });

        // Nobody expects an excused occurrence to succeed, so only a success changes it.
        if !matches!(entry.outcome, EntryOutcome::Withheld(_)) {
            entry.set_outcome(EntryOutcome::Open);
            entry.link = link;
        }
        self.put(task, entry);
    }

    pub(super) fn skip(
        &mut self,
        task: TaskId,
        execution: ExecutionId,
        occurrence: Occurrence,
        at: Timestamp,
        reason: &SkipReason,
    ) {
        if let Some(cause) = Cause::of_skip(reason)
            .filter(|_| RunRole::default().counts_for_date(occurrence) && self.has_task(task))
        {
            self.follow_rerun(task, execution, Some(EntryOutcome::NotRun(cause)));
        }
        let Some(mut entry) = self.due_entry(task, occurrence, at, false) else { return };
        let is_first = entry.outcome == EntryOutcome::Awaited;
        if !is_first && entry.predecessor().is_none() {
            // It already has an outcome of its own, such as that of a backfill.
            return;
        }

        let outcome = match (reason, Cause::of_skip(reason)) {
            (SkipReason::Unsuccessful { task: predecessor, .. }, _) => {
                return self.inherit_skip(task, *predecessor, entry);
            }
            _ if Bug::ExcusedSkip.is_planted() => Excuse::outcome("skipped", self.actor, None),
            (SkipReason::Missed, Some(cause)) => {
                self.task(task).paused_at(at).unwrap_or(EntryOutcome::NotRun(cause))
            }
            (_, Some(Cause::Overlap)) => EntryOutcome::NotRun(self.cause_of_overlap(task)),
            (_, Some(cause)) => EntryOutcome::NotRun(cause),
            (SkipReason::Forbidden { calendar }, _) => self.reader().excuse_of_calendar(calendar),
            (SkipReason::ByHand, _) => {
                Excuse::outcome("skipped", &self.task(task).skipped.remove(&at).unwrap_or_default(), None)
            }
            (SkipReason::Paused, _) => {
                self.task(task).current_pause().unwrap_or_else(|| Excuse::outcome("paused", &"".into(), None))
            }
            (_, None) => return,
        };
        entry.set_outcome(outcome);
        entry.link = if matches!(occurrence, Occurrence::Scheduled(_)) {
            Link::Scheduled
        } else {
            Link::Other(execution)
        };
        self.put(task, entry.clone());

        let reach =
            if matches!(occurrence, Occurrence::After { .. }) { Reach::Dependent } else { Reach::Unstarted };
        self.pass_on(task, &[(entry, 1)], reach);
    }

    /// Stops following an execution. Returns its entry, unless that has succeeded.
    fn close(&mut self, task: TaskId, execution: ExecutionId) -> Option<(OpenRun, Entry)> {
        let run = self.task(task).open.remove(&execution)?;
        Some((run, self.get(task, run.at).filter(|entry| !entry.outcome.is_success())?))
    }

    fn succeed(&mut self, task: TaskId, execution: ExecutionId, finished_at: Timestamp) {
        self.follow_rerun(task, execution, None);
        let Some((run, mut entry)) = self.close(task, execution) else { return };
        entry.outcome = match entry.deadline() {
            Some(deadline) if finished_at > deadline => EntryOutcome::Overdue(finished_at.since(deadline)),
            None if run.is_repeat && self.reader().was_followed(task, run.at, finished_at) => {
                EntryOutcome::MadeUp
            }
            _ => EntryOutcome::Succeeded,
        };
        entry.link = run.link;
        let mut skipped_steps = entry.notes.take().map(|notes| notes.skipped_steps).unwrap_or_default();
        skipped_steps.retain(|note| note.run == execution);
        if !skipped_steps.is_empty() {
            entry.notes_mut().skipped_steps = skipped_steps;
        }

        if entry.outcome != EntryOutcome::Succeeded {
            self.task(task).late = Some((finished_at, entry.clone()));
        }
        self.put(task, entry);
    }

    fn cancel(&mut self, task: TaskId, execution: ExecutionId, cause: CancelCause) {
        let cause = match cause {
            CancelCause::Superseded => Some(self.cause_of_overlap(task)),
            CancelCause::OwnerDisabled { .. } => Some(Cause::OwnerDisabled),
            CancelCause::HostUnavailable { .. } => Some(Cause::NoHost),
            CancelCause::MonitorReset { .. } if let Some(outcome) = self.task(task).current_pause() => {
                return self.end(task, execution, |_| outcome);
            }
            _ => None,
        };
        self.fail(task, execution, Status::Cancelled, cause);
    }

    /// `cause` applies if no attempt has started. It never applies to a repetition, whose overlap would hide the earlier problem.
    pub(super) fn fail(
        &mut self,
        task: TaskId,
        execution: ExecutionId,
        status: Status,
        cause: Option<Cause>,
    ) {
        self.follow_rerun(task, execution, Some(EntryOutcome::Ended(status)));
        self.end(task, execution, |run| match cause {
            Some(cause) if !run.has_started && !run.is_repeat => EntryOutcome::NotRun(cause),
            _ => EntryOutcome::Ended(status),
        });
    }

    fn end(&mut self, task: TaskId, execution: ExecutionId, outcome: impl FnOnce(OpenRun) -> EntryOutcome) {
        let Some((run, mut entry)) = self.close(task, execution) else { return };
        if entry.outcome != EntryOutcome::Open
            || self.task(task).open.values().any(|other| other.at == run.at)
        {
            return;
        }

        entry.outcome = outcome(run);
        entry.link = run.link;
        self.put(task, entry.clone());
        if !run.is_repeat {
            self.pass_on(task, &[(entry, 1)], Reach::Dependent);
        }
    }

    pub(super) fn resolve(&mut self, task: TaskId, at: Timestamp, resolution: Resolution) {
        let entry = self.get(task, at).or_else(|| self.reader().unsettled_at(task, at));
        let Some(mut entry) =
            entry.filter(|it| matches!(it.outcome, EntryOutcome::Ended(_) | EntryOutcome::NotRun(_)))
        else {
            return;
        };
        entry.notes_mut().resolution.get_or_insert(resolution);
        self.put(task, entry);
    }
}

fn is_absence(cause: GiveUpCause) -> bool {
    matches!(
        cause,
        GiveUpCause::QueueTimeout | GiveUpCause::HostUnavailable { .. } | GiveUpCause::HostWait { .. }
    )
}

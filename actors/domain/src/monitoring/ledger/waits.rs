//! Work that waits for a host or a worker, and the hosts that runs have left out.
//!
//! A run that waits does no work, so it does not stand in for an occurrence that is skipped behind it.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::planted::Bug;
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use super::entry::Cause;
use super::fold::Fold;
use super::view::Reader;
use super::{PROBLEM_LISTED_FOR, START_GRACE};
use crate::executions::inputs::ExecutionInputs;
use crate::executions::state::{CancelCause, Holder, Occurrence};
use crate::hosts::Hosts;
use crate::messages::event::{Event, GiveUpCause, SkipReason};

/// The waiting executions without a host that a task follows. The oldest ones are enough to recognize a long wait.
const FOLLOWED_MAX: usize = 64;

/// The part of a run that `if_offline: skip` can leave out.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Place {
    /// A host of a run on each host.
    Host(Arc<str>),
    /// A step that needs any one of its hosts.
    Step(Arc<str>),
}

/// A place that `if_offline: skip` has left out, and in which the task has not run since.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeftOut {
    /// When it was first left out.
    pub since: Timestamp,
    /// When it was last left out.
    pub at: Timestamp,
    /// The run that last left it out.
    pub run: ExecutionId,
    /// The attempt of that run.
    round: u32,
    /// Whether that attempt has given up waiting for the host instead. That is a failure of the run, and is not reported here.
    #[serde(with = "Since::<26>")]
    is_given_up: bool,
}

/// A step's place in one attempt of its run.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Part {
    place: Place,
    run: ExecutionId,
    round: u32,
}

impl Part {
    fn of(binding: Option<&ExecutionInputs>, occurrence: Occurrence) -> Option<Self> {
        let Occurrence::Step { run, round, .. } = occurrence else { return None };
        let binding = binding?;
        // The hosts of a rollout also have steps that run elsewhere. Those are skipped with their host.
        let place = match binding.host.as_ref().or(binding.options.rollout_host.as_ref()) {
            Some(host) => Place::Host(host.clone()),
            None => Place::Step(binding.step.clone()?),
        };
        Some(Self { place, run, round })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Stage {
    /// It waits for its turn, a time or a person.
    Held,
    /// It waits for a host, a worker or a slot.
    Queued,
    Running,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Followed {
    stage: Stage,
    since: Timestamp,
    part: Option<Part>,
}

/// The steps and other executions of a task that have no entry of their own.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct WaitRow {
    open: BTreeMap<ExecutionId, Followed>,
    /// When one of them last started.
    started_at: Option<Timestamp>,
    left_out: BTreeMap<Place, LeftOut>,
}

impl WaitRow {
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty() && self.left_out.is_empty()
    }

    fn leave_out(&mut self, Part { place, run, round }: Part, at: Timestamp) {
        let since = match self.left_out.get(&place) {
            // A rollout skips the further steps of a host that it has given up, with the same reason as `if_offline: skip`.
            Some(known) if known.is_given_up && (known.run, known.round) == (run, round) => return,
            Some(known) if !known.is_given_up => known.since,
            _ => at,
        };
        self.left_out.insert(place, LeftOut { since, at, run, round, is_given_up: false });
    }

    /// A host that an earlier run has left out stays so.
    fn give_up(&mut self, Part { place, run, round }: Part, at: Timestamp) {
        if self.left_out.get(&place).is_none_or(|known| known.is_given_up) {
            self.left_out.insert(place, LeftOut { since: at, at, run, round, is_given_up: true });
        }
    }

    fn move_to(&mut self, execution: ExecutionId, stage: Stage, at: Timestamp) {
        if let Some(followed) = self.open.get_mut(&execution) {
            followed.stage = stage;
            followed.since = at;
        }
    }

    fn start(&mut self, execution: ExecutionId, at: Timestamp) {
        let part = self.open.remove(&execution).and_then(|followed| followed.part);
        // A later step of the same run does not do the work of the skipped one, but a retry of the run does.
        if let Some(part) = &part
            && self.left_out.get(&part.place).is_some_and(|it| (it.run, it.round) != (part.run, part.round))
        {
            self.left_out.remove(&part.place);
        }
        self.open.insert(execution, Followed { stage: Stage::Running, since: at, part });
        self.started_at = Some(at);
    }

    /// An older release does not maintain this row, so an execution may have ended unseen before an upgrade.
    fn prune(&mut self, now: Timestamp) {
        self.open.retain(|_, followed| now.since(followed.since) <= PROBLEM_LISTED_FOR);
        self.left_out.retain(|_, left_out| now.since(left_out.at) <= PROBLEM_LISTED_FOR);
    }
}

impl Fold<'_> {
    fn waits(&mut self, task: TaskId) -> &mut WaitRow {
        let waits = self.rows.waits_mut(self.source, task);
        // An empty row is not stored, so its copy in memory must forget as much. That start is older than any later wait.
        if waits.is_empty() {
            waits.started_at = None;
        }
        waits
    }

    /// Whether an execution can be in the row of waits. An occurrence is followed with its entry, and most fires are one.
    fn may_wait(&mut self, task: TaskId, execution: ExecutionId) -> bool {
        execution.is_step() || self.has_task(task) && !self.task(task).open.contains_key(&execution)
    }

    /// Follows a record of an execution, before its entry is closed and after it is opened.
    pub(super) fn follow_wait(&mut self, event: &Event) {
        let now = self.at;
        match *event {
            Event::TaskScheduled { task, execution, occurrence, held, ref binding, .. }
                if self.may_wait(task, execution) =>
            {
                let part = Part::of(binding.as_deref(), occurrence);
                let is_on_host = matches!(part, Some(Part { place: Place::Host(_), .. }));
                let waits = self.waits(task);
                if is_on_host || waits.open.len() < FOLLOWED_MAX {
                    let stage = if held { Stage::Held } else { Stage::Queued };
                    waits.open.insert(execution, Followed { stage, since: now, part });
                }
            }
            // A workflow starts without a worker. Only its steps do work.
            Event::TaskStarted { task, execution, holder: Holder::Cluster { .. }, .. }
                if !execution.is_step() =>
            {
                let waits = self.waits(task);
                waits.open.remove(&execution);
                waits.prune(now);
            }
            Event::TaskStarted { task, execution, .. } if self.may_wait(task, execution) => {
                self.waits(task).start(execution, now);
            }
            Event::TaskReleased { task, execution, .. } | Event::TaskRequeued { task, execution, .. }
                if self.may_wait(task, execution) =>
            {
                self.waits(task).move_to(execution, Stage::Queued, now);
            }
            Event::TaskRetry { task, execution, .. } if self.may_wait(task, execution) => {
                self.waits(task).move_to(execution, Stage::Held, now);
            }
            Event::TaskSkipped {
                task,
                occurrence,
                reason: SkipReason::HostUnavailable { .. },
                ref binding,
                ..
            } => {
                if let Some(part) = Part::of(binding.as_deref(), occurrence) {
                    self.waits(task).leave_out(part, now);
                }
            }
            Event::TaskCancelled { task, execution, cause: CancelCause::HostUnavailable { .. }, .. }
                if self.may_wait(task, execution) =>
            {
                let waits = self.waits(task);
                if let Some(part) = waits.open.remove(&execution).and_then(|followed| followed.part) {
                    waits.leave_out(part, now);
                }
            }
            Event::TaskFailed {
                task,
                execution,
                ref ended,
                cause: GiveUpCause::HostUnavailable { .. },
                ..
            } if ended.error.as_ref().is_some_and(|error| error.starts_with(Hosts::NOT_STARTED))
                && self.may_wait(task, execution) =>
            {
                let waits = self.waits(task);
                if let Some(part) = waits.open.remove(&execution).and_then(|followed| followed.part) {
                    waits.give_up(part, now);
                }
            }
            Event::TaskCancelled { task, execution, .. }
            | Event::TaskCompleted { task, execution, .. }
            | Event::TaskFailed { task, execution, .. }
            | Event::TaskTimedOut { task, execution, .. }
            | Event::TaskLost { task, execution, .. }
                if self.may_wait(task, execution) =>
            {
                self.waits(task).open.remove(&execution);
            }
            Event::TaskDeleted { task, .. } => *self.waits(task) = WaitRow::default(),
            _ => {}
        }
    }

    /// Why an occurrence that has given way to an earlier run is missing.
    pub(super) fn cause_of_overlap(&mut self, task: TaskId) -> Cause {
        if self.is_stuck(task) { Cause::NoHost } else { Cause::Overlap.under(self.task(task).misfire) }
    }

    /// Whether some work of a task has waited beyond the grace period, and none runs or has started meanwhile.
    fn is_stuck(&mut self, task: TaskId) -> bool {
        if Bug::ToleratedStuckRun.is_planted() {
            return false;
        }
        let now = self.at;
        let is_long = |since: Timestamp| now.since(since) >= START_GRACE;

        let runs = &self.task(task).open;
        let has_unstarted_run = runs.values().all(|run| !run.has_started)
            && runs.values().any(|run| !run.is_repeat && is_long(run.at));

        let waits = self.waits(task);
        let has_queued = waits.started_at.is_none_or(is_long)
            && waits.open.values().any(|it| it.stage == Stage::Queued && is_long(it.since));
        (has_unstarted_run || has_queued) && waits.open.values().all(|it| it.stage != Stage::Running)
    }
}

impl Reader<'_> {
    /// The places that runs of a task have left out within the last week, and in which it has not run since.
    #[must_use]
    pub fn left_out(&self, task: TaskId) -> BTreeMap<Place, LeftOut> {
        let mut places = self.rows.waits(self.source, task).left_out.clone();
        places
            .retain(|_, left_out| !left_out.is_given_up && self.now.since(left_out.at) <= PROBLEM_LISTED_FOR);
        places
    }
}

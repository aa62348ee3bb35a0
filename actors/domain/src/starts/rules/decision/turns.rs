//! Where a new execution stands among the others of its task, and which of them runs next.
//!
//! Invariant: unless a task allows overlap, a start opens or releases an execution that takes turns only while all others are held.
//! The runs with a watermark take turns among themselves even if it does.

use std::cmp::Reverse;

use escapement_base::identifier::ExecutionId;
use escapement_base::limits::OPEN_EXECUTIONS_PER_TASK_MAX;
use escapement_base::planted::Bug;

use super::{Decision, Start};
use crate::encoding::capability::Capability;
use crate::executions::decide as execution_rules;
use crate::executions::state::{CancelCause, Execution, Occurrence, Stage, Status};
use crate::messages::event::{Event, ReleaseCause, SkipReason};
use crate::starts::rules::backlog::LISTED_JOBS_MAX;
use crate::starts::{Effect, Rule, StartEvent, StartSource};
use crate::state::ClusterState;
use crate::state::apply::ApplyContext;
use crate::state::budget::VISIT_COST;
use crate::tasks::decide::overlapping;
use crate::tasks::definition::Overlap;
use crate::tasks::state::Task;
use crate::timers::rules::TaskKey;

impl ApplyContext<'_> {
    /// Decides a start that has no obstacle: by the overlap policy, and with its place in the backlog.
    pub(super) fn place(&self, task: &Task, mut start: Start) -> Decision {
        let mut events = Vec::with_capacity(1);
        let mut is_held = match self.must_wait(task, &start, &mut events) {
            Ok(must_wait) => must_wait,
            Err(_)
                if Bug::UnrecordedSkip.is_planted()
                    && start.source != StartSource::Schedule
                    && start.source != StartSource::Chain =>
            {
                return Decision::Wait;
            }
            Err(reason) => return Decision::Skip(vec![start.skipped(task, reason)]),
        };

        let listed = task.activity.open.len();
        let is_backlog = match start.source {
            StartSource::Schedule | StartSource::Backfill | StartSource::CatchUp => false,
            StartSource::Timer => self.replica.timers.open_count(task) >= crate::timers::OPEN_PER_TASK_MAX,
            _ if task.takes_jobs() => listed >= LISTED_JOBS_MAX,
            _ if listed < OPEN_EXECUTIONS_PER_TASK_MAX => false,
            // The listed runs may wait for its caller.
            StartSource::Call if task.rules.overlap == Overlap::Allow => true,
            // It leaves the backlog when one of the others ends, so there must be one that takes turns.
            _ => {
                is_held |= events.is_empty() && self.rivals(task).next().is_some();
                is_held
            }
        };
        if is_backlog {
            start.binding_mut().is_backlog = true;
        }

        events.push(start.scheduled(task, is_held));
        Decision::Open(events)
    }

    pub(crate) fn rivals<'s>(&'s self, task: &'s Task) -> impl Iterator<Item = &'s Execution> {
        overlapping(task, &self.replica.executions).map(|open| &**open)
    }

    /// Whether a start is held, or why it is skipped. `stops` receives the events that make room for it.
    fn must_wait(&self, task: &Task, start: &Start, stops: &mut Vec<Event>) -> Result<bool, SkipReason> {
        let options = start.options();
        let follows_key =
            options.key.as_ref().is_some_and(|key| self.replica.with_key(task, key).next().is_some());
        if follows_key || options.delay.is_some() {
            return Ok(true);
        }
        if task.rules.overlap == Overlap::Allow || self.rivals(task).next().is_none() {
            return Ok(false);
        }

        let chains = &self.replica.chains;
        match start.source.effect(Rule::Overlap) {
            Effect::Open => return Ok(false),
            _ if start.source == StartSource::Backfill => return Ok(options.is_exclusive),
            Effect::Policy
                if !chains.is_backfill_step(start.occurrence) && !chains.is_dated(start.occurrence) => {}
            _ => return Ok(!Bug::OverlappingCall.is_planted()),
        }

        // A job with another key does not do this one's work, so it is no reason to skip.
        if options.key.is_some() && matches!(task.rules.overlap, Overlap::Skip | Overlap::QueueOne) {
            return Ok(true);
        }

        // The start waits for these, but they neither make it a skip nor are replaced by it.
        let overrides = self.override_reason.is_some();
        let will_park = self.replica.hold_on_task(task, overrides).is_some();
        let spares_steps =
            start.source == StartSource::Chain || self.replica.supports(Capability::BackfillTurns);
        let is_exempt = |other: &&Execution| {
            matches!(other.occurrence, Occurrence::Backfill { .. })
                || spares_steps && chains.is_backfill_step(other.occurrence)
                || overrides && self.replica.is_frozen(task, other)
                || will_park && other.has_begun()
        };
        self.charge(VISIT_COST * task.activity.open.len());
        let has_exempt = self.rivals(task).any(|other| is_exempt(&other));
        let counted = || self.rivals(task).filter(|other| !is_exempt(other));

        let is_catch_up = start.source == StartSource::Schedule && options.is_catch_up;
        let policy = if is_catch_up { Overlap::QueueAll } else { task.rules.overlap };
        let by_host =
            if has_exempt { None } else { self.overlap_of_run(task, policy, options.hosts.as_deref()) };
        match by_host.unwrap_or(policy) {
            Overlap::Allow => Ok(false),
            Overlap::Skip if counted().next().is_some() => Err(SkipReason::Overlap),
            Overlap::QueueOne if counted().any(|other| other.stage == Stage::Held) => {
                Err(SkipReason::OverlapQueueFull)
            }
            Overlap::Skip | Overlap::QueueOne | Overlap::QueueAll => Ok(true),
            Overlap::CancelRunning => {
                stops.extend(
                    counted().filter_map(|other| execution_rules::stop(other, CancelCause::Superseded)),
                );
                Ok(has_exempt || counted().any(|other| other.status() == Status::Running))
            }
        }
    }

    /// Releases what waited for an execution that has ended.
    pub(crate) fn release_after(&mut self, ended: &Execution) {
        let Some(task) = self.replica.tasks.get(ended.slot).filter(|task| task.id == ended.task) else {
            return;
        };
        // Most ends have nothing to release.
        let is_independent = task.activity.open.is_empty() || task.rules.overlap == Overlap::Allow;
        let is_load = |open: &Execution| self.replica.is_serial_load(open);
        let frees_load = is_load(ended)
            || ended.options().key.as_ref().is_some_and(|key| self.replica.with_key(task, key).any(is_load));
        let has_turns = !is_independent || frees_load || self.replica.backlogs.first_in_line(task).is_some();

        let cause = ReleaseCause::Ended { earlier: ended.id };
        self.release_key(ended, cause);
        if has_turns {
            self.pass_turn((ended.tenant, ended.task), cause, None);
        }
    }

    /// Releases a held execution if nothing else holds it, or if it may overtake.
    pub(super) fn offer_turn(&mut self, id: ExecutionId) {
        let Some(open) = self.replica.executions.get(&id).cloned() else { return };
        let Some(task) = self.replica.task(open.tenant, open.task) else { return };
        if open.stage != Stage::Held || open.is_delayed() {
            return;
        }

        if self.replica.waits_for_turn(&open, task) {
            self.pass_turn((open.tenant, open.task), ReleaseCause::OverlapAllowed, Some(id));
        } else if open.options().key.is_some() {
            self.release_key(&open, ReleaseCause::OverlapAllowed);
        } else {
            self.release((open.tenant, open.task), id, ReleaseCause::OverlapAllowed);
        }
    }

    /// Lets an execution with an override go before one that has its task's turn, and has just been parked.
    pub(crate) fn overtake_parked(&mut self, key: TaskKey) {
        self.pass_turn(key, ReleaseCause::OverlapAllowed, None);
    }

    /// Releases the executions of a task that may overlap from now on.
    pub(crate) fn release_all(&mut self, key: TaskKey) {
        let Some(task) = self.replica.task(key.0, key.1).filter(|it| it.rules.overlap == Overlap::Allow)
        else {
            return;
        };
        let free = self.rivals(task).filter(|open| !self.replica.is_serial_load(open));
        for id in Vec::from_iter(free.map(|open| open.id)) {
            self.offer_turn(id);
        }
        self.pass_turn(key, ReleaseCause::OverlapAllowed, None);
    }

    /// Releases the executions whose turn it is. `arrived` may be anywhere in the backlog.
    pub(super) fn pass_turn(&mut self, key: TaskKey, cause: ReleaseCause, arrived: Option<ExecutionId>) {
        while let Some(task) = self.replica.task(key.0, key.1) {
            if task.rules.overlap != Overlap::Allow {
                if let Some(next) = self.next_in_turn(task, arrived) {
                    self.give_turn(key, next, cause);
                }
                return;
            }

            let has_room = task.activity.open.len() < OPEN_EXECUTIONS_PER_TASK_MAX;
            let in_line = self.replica.backlogs.first_in_line(task).and_then(|id| self.replica.execution(id));
            let next = match in_line.filter(|_| has_room) {
                Some(open) if !self.replica.is_serial_load(open) => Some(open.id),
                in_line => self.next_load(task, in_line.map(|open| &**open)),
            };
            let Some(next) = next else { return };
            self.release(key, next, cause);
        }
    }

    /// The run with a watermark whose turn it is, in a task that allows overlap.
    fn next_load(&self, task: &Task, in_line: Option<&Execution>) -> Option<ExecutionId> {
        if !self.replica.supports(Capability::RetryRules) {
            return None;
        }
        self.charge(VISIT_COST * task.activity.open.len());
        let loads =
            Vec::from_iter(self.rivals(task).filter(|it| self.replica.is_serial_load(it)).chain(in_line));
        let has_free_key = |open: &&&Execution| {
            let mut jobs = open.options().key.iter().flat_map(|key| self.replica.with_key(task, key));
            jobs.all(|other| other.stage == Stage::Held)
        };
        let next = loads.iter().filter(has_free_key).min_by_key(|open| open.turn)?;
        loads.iter().all(|open| open.stage == Stage::Held).then_some(next.id)
    }

    /// Whether a task's turn is free, or with executions that only wait in the queue.
    fn can_take_turn(&self, task: &Task) -> bool {
        self.rivals(task).all(|open| matches!(open.stage, Stage::Held | Stage::Queued))
    }

    fn next_in_turn(&self, task: &Task, arrived: Option<ExecutionId>) -> Option<ExecutionId> {
        self.charge(VISIT_COST * task.activity.open.len());
        if !self.can_take_turn(task) {
            return None;
        }
        let unlisted = self.replica.backlogs.first_in_line(task).into_iter().chain(arrived);
        let unlisted = unlisted.filter_map(|id| self.replica.executions.get(&id)).map(|open| &**open);
        let (held, queued): (Vec<_>, Vec<_>) =
            self.rivals(task).chain(unlisted).partition(|open| open.stage == Stage::Held);

        // An execution that can run goes before those that a calendar or its own caller blocks.
        let has_calls = held.iter().any(|open| open.caller().is_some());
        let scarce = if has_calls { self.scarce_limits(task) } else { Vec::new() };
        let precedence = |open: &Execution| {
            let mut callers = self.replica.callers_from(open.caller());
            let blocks_others =
                !scarce.is_empty() && callers.any(|run| scarce.iter().any(|it| it.share_of(run).is_some()));
            (!self.replica.is_frozen(task, open), blocks_others)
        };

        let priority = |open: &Execution| open.options().priority.unwrap_or(task.rules.priority);
        // A job from when the task allowed overlap may have the key without taking turns.
        let has_free_key = |open: &&Execution| {
            let mut jobs = open.options().key.iter().flat_map(|key| self.replica.with_key(task, key));
            !jobs.any(|other| other.is_backlog() && other.stage != Stage::Held)
        };
        // One that yielded between two attempts finishes first, even under a hold.
        let order =
            |open: &&Execution| (precedence(open), open.has_begun(), priority(open), Reverse(open.turn));
        let next = held.into_iter().filter(has_free_key).max_by_key(order)?;
        queued.iter().all(|other| precedence(other) < precedence(next)).then_some(next.id)
    }

    /// Releases a held execution in place of the queued ones of its task.
    pub(crate) fn give_turn(&mut self, key: TaskKey, next: ExecutionId, cause: ReleaseCause) {
        let Some(task) = self.replica.task(key.0, key.1) else {
            return;
        };
        debug_assert!(self.can_take_turn(task), "an execution that runs keeps its turn");

        let queued = self.rivals(task).filter(|open| open.stage == Stage::Queued);
        for id in Vec::from_iter(queued.map(|open| open.id)) {
            self.as_scheduler(|step| {
                step.record(key.0, StartEvent::Yielded { task: key.1, execution: id }.into())
            });
        }
        self.release(key, next, cause);
    }

    pub(super) fn release(&mut self, (tenant, task): TaskKey, execution: ExecutionId, cause: ReleaseCause) {
        self.as_scheduler(|step| step.record(tenant, Event::TaskReleased { task, execution, cause }));
    }
}

impl ClusterState {
    /// Whether a held execution is released in its task's order. Otherwise only its key or its delay holds it.
    pub(super) fn waits_for_turn(&self, open: &Execution, task: &Task) -> bool {
        open.is_in_line()
            || (task.rules.overlap != Overlap::Allow || self.is_serial_load(open)) && !open.is_backlog()
    }

    /// Whether another execution is held because it must not run beside this one.
    pub(crate) fn is_awaited(&self, open: &Execution) -> bool {
        let Some(task) = self.task(open.tenant, open.task) else { return false };
        let is_held = |other: &Execution| other.stage == Stage::Held;
        let mut same_key = open.options().key.iter().flat_map(|key| self.with_key(task, key));
        let has_line = || {
            self.backlogs.first_in_line(task).is_some()
                || overlapping(task, &self.executions).any(|it| is_held(it))
        };

        same_key.any(is_held) || self.waits_for_turn(open, task) && has_line()
    }

    /// Whether an execution has a watermark, and so takes turns whatever its task has become.
    pub(super) fn is_serial_load(&self, open: &Execution) -> bool {
        open.is_load() && self.supports(Capability::RetryRules) && !Bug::OverlappingLoads.is_planted()
    }
}

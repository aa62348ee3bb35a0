//! The state of [timers](crate::timers), and how records change it.
//!
//! The executions of timers are not among their task's open ones, so the overlap policy does not see them.

mod decide;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::planted::Bug;
use escapement_base::timestamp::Timestamp;

use crate::executions::state::{Execution, Occurrence};
use crate::messages::record::Record;
use crate::starts::StartSource;
use crate::state::ClusterState;
use crate::state::footprint::{Counted, Tally, account};
use crate::tasks::sealed::Sealed;
use crate::tasks::state::Task;
use crate::tenants::rules::shards::Transfer;
use crate::timers::{PendingTimers, Timer, TimerEvent, TimerId};

/// A task and its tenant.
pub(crate) type TaskKey = (TenantId, TaskId);

/// The timers of all tasks. A snapshot has only `pending`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Timers {
    pub(crate) pending: Counted<TaskKey, Arc<PendingTimers>>,
    /// The first timer of each task.
    firsts: BTreeSet<(Timestamp, TaskKey)>,
    open: BTreeMap<TaskKey, BTreeSet<ExecutionId>>,
    count: usize,
    pub(crate) held: Tally,
}

account! {
    Timers {
        counted: pending;
        flat: count;
        free:
            firsts = "an entry is small beside its timers",
            open = "covered by the fixed cost of an execution",
            held = "the account below format 25";
    }
}

impl Timers {
    pub(crate) fn restore<'a>(
        pending: BTreeMap<TaskKey, Vec<Timer>>,
        open: impl Iterator<Item = &'a Arc<Execution>>,
    ) -> Self {
        let mut timers = Self::default();
        for (task, by_key) in pending {
            timers.change(task, |pending| *pending = PendingTimers::restore(by_key));
        }
        open.for_each(|execution| timers.opened(execution));
        timers
    }

    fn change(&mut self, task: TaskKey, change: impl FnOnce(&mut PendingTimers)) {
        let pending = Arc::make_mut(self.pending.entry(task).or_default());
        let first = |pending: &PendingTimers| pending.first().map(|timer| (timer.id().at, task));
        let before = first(pending);
        self.count -= pending.count();
        let bytes = pending.bytes();
        change(pending);
        self.held.replace(task.0, bytes, pending.bytes());
        self.count += pending.count();
        let after = first(pending);
        if before != after {
            if let Some(before) = before {
                self.firsts.remove(&before);
            }
            self.firsts.extend(after);
        }
        if after.is_none() {
            self.pending.remove(&task);
        }
    }

    /// Drops the pending timers of a deleted task.
    pub(crate) fn forget(&mut self, task: TaskKey) {
        if self.pending.contains_key(&task) {
            self.change(task, |pending| *pending = PendingTimers::default());
        }
    }

    pub(crate) fn opened(&mut self, execution: &Execution) {
        if matches!(execution.occurrence, Occurrence::Timer { .. }) && !execution.is_backlog() {
            self.open.entry((execution.tenant, execution.task)).or_default().insert(execution.id);
        }
    }

    pub(crate) fn open_count(&self, task: &Task) -> usize {
        self.open.get(&(task.tenant, task.id)).map_or(0, BTreeSet::len)
    }

    pub(crate) fn closed(&mut self, execution: &Execution) {
        let task = (execution.tenant, execution.task);
        if self.open.get_mut(&task).is_some_and(|open| open.remove(&execution.id) && open.is_empty()) {
            self.open.remove(&task);
        }
    }

    pub(crate) fn transfer(&mut self, source: &Self, transfer: Transfer) {
        for (task, pending) in transfer.entries(&source.pending) {
            self.count += pending.count();
            self.held.add(task.0, pending.bytes());
            self.firsts.extend(pending.first().map(|timer| (timer.id().at, task)));
            self.pending.insert(task, pending);
        }
    }
}

impl ClusterState {
    /// A task's pending timers, if it has any. A clone shares them.
    #[must_use]
    pub fn pending_timers(&self, tenant: TenantId, task: TaskId) -> Option<&Arc<PendingTimers>> {
        self.timers.pending.get(&(tenant, task))
    }

    /// The pending timers of each of a tenant's tasks.
    pub fn timers_of(&self, tenant: TenantId) -> impl Iterator<Item = (TaskId, &Arc<PendingTimers>)> {
        let all = self.timers.pending.range((tenant, TaskId(0))..=(tenant, TaskId(u128::MAX)));
        all.map(|((_, task), pending)| (*task, pending))
    }

    /// All open executions of a task, including those of its timers but not the steps of its runs.
    pub fn open_executions_of<'a>(&'a self, task: &'a Task) -> impl Iterator<Item = &'a ExecutionId> {
        self.open_before_backlog(task).chain(self.backlogs.of(task))
    }

    /// The open executions of a task that are few enough for one command.
    pub(crate) fn open_before_backlog<'a>(&'a self, task: &'a Task) -> impl Iterator<Item = &'a ExecutionId> {
        task.activity.open.iter().chain(self.timers.open.get(&(task.tenant, task.id)).into_iter().flatten())
    }

    /// When the next timer can fire.
    #[must_use]
    pub fn next_timer(&self) -> Option<Timestamp> {
        self.unblocked_timers(None).next().map(|(at, _)| at)
    }

    /// Why a task's timers stay pending when they are due.
    #[must_use]
    pub fn timer_obstacle(&self, task: &Task) -> Option<&'static str> {
        self.deferral(task, StartSource::Timer)
    }

    /// The tasks whose timers may fire, by the time of their first, from a position on.
    fn unblocked_timers(
        &self,
        from: Option<(Timestamp, TaskKey)>,
    ) -> impl Iterator<Item = (Timestamp, &Task)> {
        let firsts =
            from.map_or_else(|| self.timers.firsts.range(..), |from| self.timers.firsts.range(from..));
        let tasks = firsts.filter_map(|(at, (tenant, task))| Some((*at, self.task(*tenant, *task)?)));
        tasks.filter(|(_, task)| self.timer_obstacle(task).is_none())
    }

    pub(crate) fn evolve_timer(&mut self, record: &Record, event: &TimerEvent) {
        let header = &record.header;
        self.timers.change((header.tenant, event.task()), |pending| match event {
            TimerEvent::Set { replaces: Some(_), .. } if Bug::KeptReplacedTimer.is_planted() => {}
            TimerEvent::Set { key, at, parameters, replaces, .. } => {
                let replaced = replaces.and_then(|_| pending.remove(key));
                let first_set_at = replaced.map_or(header.at, |timer| timer.first_set_at());
                let id = TimerId { sequence: header.sequence, at: *at };
                let parameters = parameters.as_ref().and_then(Sealed::text);
                if let Some(timer) = Timer::new(id, first_set_at, key, &header.actor, parameters) {
                    pending.insert(&timer);
                }
            }
            TimerEvent::Cancelled { .. } if Bug::KeptCancelledTimer.is_planted() => {}
            TimerEvent::Cancelled { key, .. } => drop(pending.remove(key)),
        });
    }

    /// Removes the timer that a record fires or skips, if any.
    pub(crate) fn settle_timer(&mut self, record: &Record) {
        if let Some((origin, task)) = record.event.timer().zip(record.event.task()) {
            self.timers.change((record.header.tenant, task), |pending| drop(pending.remove(&origin.key)));
        }
    }
}

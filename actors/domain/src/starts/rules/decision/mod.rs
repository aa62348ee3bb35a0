//! The one place that decides whether an execution of a task opens. Each [source](StartSource) builds a [`Start`], and the
//! [table](StartSource::effect) says what each rule does to it.
//!
//! Invariant: a start that is not refused becomes an execution, is recorded as skipped, or stays pending.
//!
//! Does not contain: permissions and JSON Schemas, whose evaluation may differ between releases and is in the service; the steps of a
//! run, which belong to work that has begun; pings and lent occurrences, which report work that began elsewhere.

mod holds;
mod keys;
mod manual;
mod obstacles;
mod sources;
mod turns;

use std::sync::Arc;

pub(crate) use self::holds::Holds;
pub(crate) use self::keys::JobKeys;
use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_base::timestamp::Timestamp;

use self::obstacles::Obstacle;
use crate::encoding::capability::Capability;
use crate::executions::inputs::{ExecutionInputs, StartOptions};
use crate::executions::state::{Execution, Occurrence, Stage};
use crate::messages::event::{Event, ReleaseCause, SkipReason};
use crate::messages::record::Record;
use crate::messages::response::Rejection;
use crate::starts::{Effect, StartEvent, StartSource};
use crate::state::ClusterState;
use crate::state::apply::ApplyContext;
use crate::tasks::state::Task;

#[cfg(test)]
thread_local! {
    /// The open executions of a task with a backlog. A test cannot afford the real number.
    pub(crate) static OPEN_MAX: std::cell::Cell<usize> = const { std::cell::Cell::new(escapement_base::limits::JOBS_PER_TASK_MAX) };
}

/// A request to open an execution.
pub(crate) struct Start {
    source: StartSource,
    occurrence: Occurrence,
    execution: ExecutionId,
    scheduled_at: Timestamp,
    /// The execution's values and options, and the requesters that its cause does not imply.
    binding: Option<Arc<ExecutionInputs>>,
    /// The task's next instant if it opens. A run counts against `max_runs`, and a skip does not.
    next_after_run: Option<Timestamp>,
    next_after_skip: Option<Timestamp>,
}

/// The answer to a [`Start`] that was not [refused](ApplyContext::check_start).
pub(crate) enum Decision {
    /// The execution opens with the last of these events, and may wait. The others stop what it replaces.
    Open(Vec<Event>),
    /// Nothing opens now, and nothing is recorded.
    Wait,
    Skip(Vec<Event>),
}

impl Decision {
    /// The events to record.
    pub(crate) fn into_events(self) -> Vec<Event> {
        match self {
            Self::Open(events) | Self::Skip(events) => events,
            Self::Wait => Vec::new(),
        }
    }
}

impl Start {
    pub(crate) fn new(
        source: StartSource,
        task: &Task,
        occurrence: Occurrence,
        scheduled_at: Timestamp,
    ) -> Self {
        Self {
            source,
            occurrence,
            execution: occurrence.execution_id(task.id, scheduled_at),
            scheduled_at,
            binding: None,
            next_after_run: task.next,
            next_after_skip: task.next,
        }
    }

    pub(crate) fn binding_mut(&mut self) -> &mut ExecutionInputs {
        Arc::make_mut(self.binding.get_or_insert_default())
    }

    fn options(&self) -> &StartOptions {
        StartOptions::of(self.binding.as_deref())
    }

    pub(crate) fn scheduled(self, task: &Task, held: bool) -> Event {
        let Self { execution, occurrence, scheduled_at, binding, next_after_run: next, .. } = self;
        let Task { slot, id: task, version: task_version, .. } = *task;
        Event::TaskScheduled {
            slot,
            task,
            execution,
            occurrence,
            scheduled_at,
            task_version,
            next,
            held,
            binding,
            number: 0,
        }
    }

    pub(crate) fn skipped(self, task: &Task, reason: SkipReason) -> Event {
        let Self { execution, occurrence, scheduled_at, binding, next_after_skip: next, .. } = self;
        let Task { slot, id: task, version: task_version, .. } = *task;
        Event::TaskSkipped {
            slot,
            task,
            execution,
            occurrence,
            scheduled_at,
            task_version,
            next,
            reason,
            binding,
        }
    }
}

impl ApplyContext<'_> {
    pub(crate) fn decide_start(&self, task: &Task, start: Start) -> Decision {
        match self.replica.obstacle(task, start.source, 1, self.override_reason.is_some()) {
            None => self.place(task, start),

            // Its request was accepted before the rule applied, so it is too late to refuse it.
            Some((Effect::Skip | Effect::Refuse, obstacle)) => {
                Decision::Skip(vec![start.skipped(task, obstacle.skip_reason())])
            }
            Some(_) => Decision::Wait,
        }
    }

    /// Rejects a request for so many executions, before any of them is recorded.
    pub(crate) fn check_start(
        &self,
        task: &Task,
        source: StartSource,
        count: usize,
    ) -> Result<(), Rejection> {
        match self.replica.obstacle(task, source, count, self.override_reason.is_some()) {
            Some((_, obstacle)) => Err(obstacle.rejection(task, self.at)),
            None => Ok(()),
        }
    }

    /// Records the events of a decision, and passes on the turn and the keys of the executions that it has cancelled.
    pub(crate) fn record_decision(&mut self, tenant: TenantId, events: impl IntoIterator<Item = Event>) {
        let mut replaced = Vec::new();
        for event in events {
            if let Event::TaskCancelled { execution, .. } = event
                && self.replica.has_start_rules()
            {
                replaced.extend(self.replica.executions.get(&execution).cloned());
            }
            self.record(tenant, event);
        }

        for ended in &replaced {
            self.release_key(ended, ReleaseCause::Ended { earlier: ended.id });
        }
        if let Some(last) = replaced.last() {
            self.pass_turn((tenant, last.task), ReleaseCause::Ended { earlier: last.id }, None);
        }
    }
}

impl ClusterState {
    /// Whether the table applies. Older formats decide in the methods whose names start with `old_`.
    pub(crate) fn has_start_rules(&self) -> bool {
        self.supports(Capability::StartRules)
    }

    /// Why the starts of a source that defers them stay pending now.
    pub(crate) fn deferral(&self, task: &Task, source: StartSource) -> Option<&'static str> {
        self.obstacle(task, source, 1, false).map(|(_, obstacle)| Obstacle::explanation(&obstacle))
    }

    pub(crate) fn evolve_start(&mut self, record: &Record, event: &StartEvent) {
        let header = &record.header;
        match event {
            StartEvent::CatchUp { backfill, .. } => self.catch_ups.mark(header.tenant, *backfill),
            StartEvent::BackfillValues { backfill, values, .. } => {
                self.set_backfill_values(*backfill, values)
            }
            StartEvent::PreviousRead { execution: id, inputs: binding, .. } => {
                self.evolve_previous_read(*id, binding)
            }
            StartEvent::HoldsApplied(None) => self.review_parking(header.tenant),
            StartEvent::HoldsApplied(Some(id)) => self.update_parking(*id),
            StartEvent::Held(task) => self.set_held((header.tenant, *task), true),
            StartEvent::Calendar { name, state } => {
                self.set_calendar_state(header.tenant, name, Some(*state))
            }
            StartEvent::Overridden { execution: id, reason, .. } => {
                self.change_execution(*id, |open| {
                    open.change_options(|it| it.override_reason = Some(reason.clone()))
                });
                self.update_parking(*id);
                self.review_held_run(*id);
            }
            StartEvent::Joined { execution: id, .. } => {
                self.change_execution(*id, |open| {
                    _ = open.binding_mut().requesters.insert(header.actor.clone())
                });
            }
            StartEvent::DelayEnded { execution: id, .. } => {
                self.change_execution(*id, |open| {
                    open.change_options(|it| it.delay = None);
                    open.restart_timeouts(header.at);
                });
                self.update_parking(*id);
            }
            StartEvent::Yielded { execution: id, .. } => {
                self.move_to(&record.event, *id, Stage::Held, |_| {})
            }
        }
    }

    /// Changes what the queue does not index.
    pub(crate) fn change_execution(&mut self, id: ExecutionId, change: impl FnOnce(&mut Execution)) {
        if let Some(open) = self.executions.get_mut(&id) {
            let open = Arc::make_mut(open);
            self.accounts.queues.remove(open, &self.queue);
            self.accounts.closed(open);
            change(open);
            self.accounts.queues.add(open, &self.queue);
            self.accounts.opened(open);
        }
    }
}

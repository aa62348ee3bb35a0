//! Debug assertions for fallbacks that stand for "cannot happen". A release build takes the fallback.
//!
//! `evolve` must accept a record whose subject is missing, because it also folds incomplete logs, such as one whose
//! erasure was interrupted. It therefore asserts only that the parts of the state agree with each other. The subject of a
//! record is asserted when the record is made, where the state is complete.
//!
//! A planted bug can corrupt the state. The simulator's checks must find it, so no assertion ends such a run first.

use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::planted::Bug;

use super::ClusterState;
use crate::dependencies::by_date::DateEvent;
use crate::executions::state::{Holder, Occurrence};
use crate::hosts::AgentEvent;
use crate::messages::event::{CorrectionEvent, Event};
use crate::monitoring::alert::AlertEvent;
use crate::monitoring::monitor::MonitorEvent;
use crate::monitoring::notification::NotificationEvent;
use crate::starts::StartEvent;
use crate::starts::hook::HookEvent;
use crate::tasks::change::ChangeEvent;
use crate::tenants::security::SecurityEvent;
use crate::timers::TimerEvent;
use crate::workflows::WorkflowEvent;

/// A result that can only be `Some` or `true`.
pub(crate) trait Asserted {
    /// Returns the value. A debug build panics if it is `None` or `false`, which `invariant` rules out.
    fn asserted(self, invariant: &str) -> Self;
}

impl Asserted for bool {
    #[inline]
    #[track_caller]
    fn asserted(self, invariant: &str) -> Self {
        debug_assert!(self || Bug::is_any_planted(), "broken invariant: {invariant}");
        self
    }
}

impl<T> Asserted for Option<T> {
    #[inline]
    #[track_caller]
    fn asserted(self, invariant: &str) -> Self {
        self.is_some().asserted(invariant);
        self
    }
}

impl ClusterState {
    /// Asserts that the state has the subject of an event, which `evolve` would otherwise ignore.
    pub(super) fn assert_subject_exists(&self, tenant: TenantId, event: &Event) {
        debug_assert!(
            self.has_subject(tenant, event) || Bug::is_any_planted(),
            "the subject of {} is missing: {event:?}",
            event.name()
        );
    }

    fn has_subject(&self, tenant: TenantId, event: &Event) -> bool {
        let is_open = |id: &ExecutionId| self.executions.contains_key(id);
        let is_run = |id: &ExecutionId| self.workflow_run(*id).is_some();
        let has_task = |task: &TaskId| self.task(tenant, *task).is_some();

        match event {
            // A run continues after its task was deleted.
            Event::TaskScheduled { occurrence: Occurrence::Step { run, .. }, .. }
            | Event::TaskSkipped { occurrence: Occurrence::Step { run, .. }, .. }
            | Event::Workflow(WorkflowEvent::MatrixExpanded { run, .. }, _)
            | Event::StepSkipped { run, .. }
            | Event::RunHeld { run, .. } => is_open(run) && is_run(run),
            Event::TaskCreated { slot, task, .. } => self.tasks.get(*slot).is_none() && !has_task(task),
            Event::TaskUpdated { slot, task, .. }
            | Event::TaskPaused { slot, task, .. }
            | Event::TaskResumed { slot, task }
            | Event::TaskDeleted { slot, task }
            | Event::TaskScheduled { slot, task, .. }
            | Event::TaskSkipped { slot, task, .. }
            | Event::TaskMissed { slot, task, .. }
            | Event::TaskSuppressed { slot, task, .. }
            | Event::TaskMoved { slot, task, .. }
            | Event::TaskOccurrenceChanged { slot, task, .. }
            | Event::TaskReplanned { slot, task, .. }
            | Event::TaskReopened { slot, task, .. }
            | Event::BackfillStarted { slot, task, .. }
            | Event::Corrected(CorrectionEvent::Task { slot, task, .. })
            | Event::Monitor(MonitorEvent::Due { slot, task, .. }) => self.is_in_slot(tenant, *task, *slot),
            Event::Exemption { task, .. }
            | Event::OwnerChanged { task, .. }
            | Event::Timer(TimerEvent::Set { task, .. }, _)
            | Event::Monitor(MonitorEvent::Configured { task, .. }) => has_task(task),
            Event::TaskStarted { execution, holder: Holder::Node { node, incarnation }, .. } => {
                is_open(execution) && self.workers.contains_key(&(*node, *incarnation))
            }
            Event::TaskStarted { execution, .. }
            | Event::TaskRetry { execution, .. }
            | Event::TaskRequeued { execution, .. }
            | Event::TaskReleased { execution, .. }
            | Event::TaskPriorityChanged { execution, .. }
            | Event::TaskCancelRequested { execution, .. }
            | Event::TaskCompleted { execution, .. }
            | Event::TaskFailed { execution, .. }
            | Event::TaskTimedOut { execution, .. }
            | Event::TaskCancelled { execution, .. }
            | Event::TaskLost { execution, .. }
            | Event::ExecutionRedefined { execution, .. }
            | Event::MembersAssigned { execution, .. }
            | Event::Lease { execution, .. } => is_open(execution),
            Event::Start(event, _) => match &**event {
                StartEvent::Held(task) => has_task(task),
                StartEvent::Overridden { execution: id, .. }
                | StartEvent::Joined { execution: id, .. }
                | StartEvent::DelayEnded { execution: id, .. }
                | StartEvent::Yielded { execution: id, .. }
                | StartEvent::HoldsApplied(Some(id))
                | StartEvent::PreviousRead { execution: id, .. } => is_open(id),
                StartEvent::CatchUp { backfill: id, .. }
                | StartEvent::BackfillValues { backfill: id, .. } => self.backfills.contains_key(id),
                StartEvent::Calendar { .. } | StartEvent::HoldsApplied(None) => true,
            },
            Event::Change(event, _) if let ChangeEvent::Restored { task, .. } = &**event => has_task(task),
            Event::Date(event, _) if let DateEvent::Received { wait: (run, _), .. } = &**event => {
                self.workflows.any_run(*run).is_some()
            }
            Event::Agent(event, _) => self.has_subject_of_agent_event(tenant, event),
            Event::BackfillEnded { backfill, .. } => self.backfills.contains_key(backfill),
            Event::BulkCommitted { bulk, .. }
            | Event::BulkContinued { bulk, .. }
            | Event::BulkEnded { bulk, .. } => self.has_bulk(*bulk),
            Event::EventHandedOut(distribution) => self.publications.get(distribution.event).is_some(),
            Event::WorkerDraining { node, incarnation } => self.workers.contains_key(&(*node, *incarnation)),
            _ => self.has_named_subject(tenant, event),
        }
    }

    fn has_subject_of_agent_event(&self, tenant: TenantId, event: &AgentEvent) -> bool {
        let agent = |name: &Arc<str>| self.agents.get(&(tenant, name.clone()));
        match event {
            AgentEvent::Reported { name, .. }
            | AgentEvent::Labelled { name, .. }
            | AgentEvent::Drained { name, .. } => agent(name).is_some(),
            AgentEvent::Acceptance { execution, .. }
            | AgentEvent::Contact { execution, .. }
            | AgentEvent::Deferred { execution, .. } => self.executions.contains_key(execution),
            AgentEvent::Loan(loan) => self.is_in_slot(tenant, loan.task, loan.slot),
            _ => true,
        }
    }

    /// Whether the resource that an event names exists. Also true if the event needs none.
    fn has_named_subject(&self, tenant: TenantId, event: &Event) -> bool {
        match event {
            Event::Alert(
                AlertEvent::Deleted { name, .. }
                | AlertEvent::Raised { name, .. }
                | AlertEvent::Settled { name, .. },
            ) => self.alerts.get(tenant, name).is_some(),
            Event::Hook(HookEvent::Deleted { name } | HookEvent::Delivered { name, .. }, _) => {
                self.hooks.get(tenant, name).is_some()
            }
            Event::Notification(
                NotificationEvent::Deleted { name, .. }
                | NotificationEvent::Incident { name, .. }
                | NotificationEvent::Begun { name, .. }
                | NotificationEvent::Settled { name, .. }
                | NotificationEvent::Delayed { name, .. }
                | NotificationEvent::Acknowledged { name, .. }
                | NotificationEvent::Escalated { name, .. }
                | NotificationEvent::Replayed { name, .. },
            ) => self.notifications.get(tenant, name).is_some(),
            Event::Security(
                SecurityEvent::SecretScopeChanged { name, .. } | SecurityEvent::SecretDeleted { name, .. },
            ) => self.security.secret(tenant, name).is_some(),
            _ => true,
        }
    }

    pub(super) fn is_in_slot(&self, tenant: TenantId, task: TaskId, slot: u32) -> bool {
        self.tasks.get(slot).is_some_and(|found| (found.tenant, found.id) == (tenant, task))
    }
}

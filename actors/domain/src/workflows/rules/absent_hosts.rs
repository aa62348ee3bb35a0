//! Applies `if_offline` to a rollout's host before a first step that runs elsewhere, which would drain a host that cannot be upgraded.
//!
//! Invariant: a host for which its first step waits in vain counts as failed, and runs no step when it returns.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};

use super::moves::ended_without_worker;
use super::run::WorkflowRun;
use crate::encoding::capability::Capability;
use crate::executions::failure::FailureClass;
use crate::executions::state::{Execution, Occurrence};
use crate::hosts::{AgentEvent, Hosts, IfOffline};
use crate::messages::event::{Event, GiveUpCause};
use crate::state::ClusterState;
use crate::state::apply::ApplyContext;
use crate::state::assertions::Asserted as _;

/// The intervals at which a waiting step checks its host. Each check is recorded, so they grow.
const CHECK_INTERVAL_MIN: Span = Span::seconds(1);
const CHECK_INTERVAL_MAX: Span = Span::seconds(30);

impl ClusterState {
    /// If a host of a rollout is unavailable before its first step: the policy for that, and the longest wait.
    pub(super) fn absence(&self, run: &WorkflowRun, item: u32, host: &Arc<str>) -> Option<(IfOffline, Span)> {
        let on_host = run.plan.steps.iter().find(|planned| planned.each_host.is_some())?;
        let rules = on_host.rules.bound_to(host);
        let needs = rules.requirement.host()?;
        let is_absent =
            run.is_untouched(item) && self.queue.available_hosts(run.tenant, needs).next().is_none();
        let wait = rules.queue_timeout.filter(|_| needs.if_offline == IfOffline::Wait);
        is_absent.then(|| (needs.if_offline, wait.unwrap_or(Span::ZERO)))
    }

    /// The unavailable host on whose behalf a step would begin, and until when the step waits for it.
    #[must_use]
    pub fn awaited_host(&self, open: &Execution) -> Option<(Arc<str>, Timestamp)> {
        let Occurrence::Step { run, item: Some(item), .. } = open.occurrence else { return None };
        let host =
            open.options().rollout_host.as_ref().filter(|_| open.host().is_none() && open.attempts == 0)?;
        let (_, wait) = self.absence(self.workflow_run(run)?, item, host)?;
        Some((host.clone(), open.fired_at.plus(wait)))
    }

    /// Replaces the timeout of a step that has waited for a rollout's host which has not begun.
    pub(crate) fn as_absence(&self, open: &Execution, event: Event, now: Timestamp) -> Event {
        if matches!(event, Event::TaskTimedOut { cause: GiveUpCause::HostWait { .. }, .. })
            && self.supports(Capability::UnbegunHosts)
            && open.failures == 0
            && open.losses == 0
            && let Occurrence::Step { run, item: Some(item), .. } = open.occurrence
            && let Some(host) = &open.options().rollout_host
            && self.workflow_run(run).is_some_and(|run| self.absence(run, item, host).is_some())
        {
            return failed_for_absence(open.task, open.id, host, now);
        }
        event
    }
}

impl ApplyContext<'_> {
    /// Defers or fails a queued step that has an [awaited host](ClusterState::awaited_host). Returns whether it did.
    pub(crate) fn defer_for_host(&mut self, id: ExecutionId) -> bool {
        let Some(open) = self.replica.executions.get(&id).cloned().asserted("a queued execution is open")
        else {
            return false;
        };
        let Some((host, deadline)) = self.replica.awaited_host(&open) else { return false };

        let event = if self.at < deadline {
            let interval =
                Span(self.at.since(open.fired_at).0 / 2).clamp(CHECK_INTERVAL_MIN, CHECK_INTERVAL_MAX);
            let until = self.at.plus(interval).min(deadline);
            Event::Agent(AgentEvent::Deferred { task: open.task, execution: id, until, since: Since }, Since)
        } else {
            failed_for_absence(open.task, id, &host, self.at)
        };
        self.as_scheduler(|step| step.record(open.tenant, event));
        self.continue_after(&open);
        true
    }
}

/// The failure's class keeps `allow_failure` from covering it.
pub(super) fn failed_for_absence(task: TaskId, execution: ExecutionId, host: &str, now: Timestamp) -> Event {
    let error = format!("{}, because `{host}` is offline, drained or no longer selected", Hosts::NOT_STARTED);
    let ended = ended_without_worker(now, now, Some((FailureClass::Inputs, error)));
    Event::TaskFailed {
        task,
        execution,
        ended,
        result: None,
        cause: GiveUpCause::HostUnavailable { since: Since },
    }
}

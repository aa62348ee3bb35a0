//! Why a queued execution is waiting.

use std::sync::Arc;

use escapement_base::rate::Rate;
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use super::keys::Key;
use super::limits::{ConcurrencyLimit, LimitState};
use super::queue::Queue;
use crate::executions::state::{Execution, Stage};

/// The reason why an open execution is waiting. It is stored in events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WaitsFor {
    /// An earlier execution of its task to end.
    Predecessor,
    /// The time of its next attempt.
    Retry(Timestamp),
    /// The execution's queue to be resumed.
    PausedQueue(Arc<str>),
    /// A capable worker; there is none.
    Worker,
    /// The next minute, because its tenant's rate limit is exhausted.
    Minute(Timestamp),
    /// A free place under its task's concurrency limit.
    Task(u32),
    /// The breaker of the execution's target to close.
    Breaker(Arc<str>),
    /// More than the total capacity of a pool or limit.
    Impossible {
        /// The pool or limit.
        limit: ConcurrencyLimit,
        /// The amount that the execution needs.
        amount: u32,
    },
    /// A share of a pool, or a place under a limit.
    Gate(ConcurrencyLimit),
    /// The execution's turn, and a free slot.
    Turn,
    /// A person's approval.
    Approval,
    /// The rate of a limit to admit another attempt.
    Rate {
        /// The limit.
        limit: ConcurrencyLimit,
        /// The limit's rate.
        rate: Rate,
    },
    /// A free place under the concurrency limit of its key.
    KeySlot(u32),
    /// The rate of its key to admit another attempt.
    KeyRate(Rate),
}

impl Queue {
    /// Why an execution is waiting; `None` if it runs.
    #[must_use]
    pub fn waits_for(&self, execution: &Execution) -> Option<WaitsFor> {
        match execution.stage {
            Stage::Held if execution.id.is_step() && execution.host().is_none() => {
                return Some(WaitsFor::Approval);
            }
            Stage::Held => return Some(WaitsFor::Predecessor),
            Stage::Retrying { until } => return Some(WaitsFor::Retry(until)),
            Stage::Running(_) | Stage::RunningSteps { .. } => return None,
            Stage::Queued => {}
        }
        let Some(tenant_queue) = self.tenants.get(&execution.tenant) else { return Some(WaitsFor::Turn) };
        let requirement = &execution.rules.requirement;
        if let crate::tasks::scheduling_rules::Requirement::Queue(queue) = requirement
            && tenant_queue.paused.contains_key(queue)
        {
            return Some(WaitsFor::PausedQueue(queue.clone()));
        }
        let (key, side) = tenant_queue.place_of(execution);
        if let Some(target) = side.target.filter(|target| !tenant_queue.target_admits(target)) {
            return Some(WaitsFor::Breaker(target));
        }
        if let Some((gate, amount)) = key.demands.iter().find(|demand| tenant_queue.is_impossible(demand)) {
            return Some(WaitsFor::Impossible { limit: gate.clone(), amount: *amount });
        }
        // External workers come and go without notice.
        let is_external = matches!(requirement, crate::tasks::scheduling_rules::Requirement::Queue(_));
        let has_worker = match requirement.host() {
            Some(needs) => self.available_hosts(execution.tenant, needs).next().is_some(),
            None => is_external || execution.rules.is_workflow() || self.has_capable_worker(requirement),
        };
        if !has_worker {
            return Some(WaitsFor::Worker);
        }
        if let Some((_, most)) = side.task.filter(|(task, most)| !tenant_queue.task_admits(*task, *most)) {
            return Some(WaitsFor::Task(most));
        }
        if let Some(obstacle) =
            Key::of(execution).and_then(|(key, limits)| tenant_queue.key_obstacle(key, limits))
        {
            return Some(obstacle);
        }
        if let Some(until) = tenant_queue.held_until() {
            return Some(WaitsFor::Minute(until));
        }
        let at_limit = |gate: ConcurrencyLimit| match tenant_queue
            .limits
            .get(&gate)
            .and_then(LimitState::binding_rate)
        {
            Some(rate) => WaitsFor::Rate { limit: gate, rate },
            None => WaitsFor::Gate(gate),
        };
        if tenant_queue.is_full() {
            return Some(at_limit(ConcurrencyLimit::Tenant));
        }
        let blocked = tenant_queue.classes.get(&key).and_then(|class| class.blocked.clone());
        let turn = if is_external { WaitsFor::Worker } else { WaitsFor::Turn };
        Some(blocked.map_or(turn, at_limit))
    }
}

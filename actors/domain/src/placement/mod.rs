//! Placement: assigns attempts to workers. Holds the queue of waiting executions, their constraints, and the
//! workers.
//!
//! Placement is derived from state. Assignments are never proposed: after every change, [`next_grant`] picks
//! the next one, identically on every replica:
//!
//! 1. the highest priority with a runnable execution, unless a lower one was overtaken too often (`shares`);
//! 2. the tenant with the fewest running executions at that priority, and on a tie the one served longest
//!    ago;
//! 3. that tenant's oldest waiting execution;
//! 4. the worker with the most free slots, and on a tie the one on the lowest node.
//!
//! Executions blocked by a pool, a limit, a breaker or a paused queue are set aside when they become blocked
//! and are never inspected by a grant, so a grant costs a few lookups however long the queue is.

mod breakers;
mod change;
mod classes;
pub mod configuration;
mod demands;
mod external;
mod hosts;
mod keys;
pub mod lease;
mod limits;
mod lines;
mod parking;
mod queue;
mod rate_limit;
mod rate_window;
pub(crate) mod rates;
mod readiness;
mod reservations;
pub mod rules;
mod shares;
mod tenant_queue;
mod transfer;
mod waits;
mod worker;

pub use self::breakers::{Breaker, BreakerState};
pub(crate) use self::demands::{Demand, Resource};
pub(crate) use self::hosts::HostLane;
pub use self::limits::{ConcurrencyLimit, LimitState};
pub use self::lines::{Line, WaitNote};
pub use self::queue::Queue;
pub(crate) use self::queue::QueueSnapshot;
pub(crate) use self::shares::OVERTAKES_MAX;
pub use self::waits::WaitsFor;
pub use self::worker::{Condition, Worker, Workers};

use escapement_base::identifier::{ExecutionId, Incarnation, NodeId};

use crate::tasks::scheduling_rules::Requirement;

/// The next execution to grant and its worker; `None` if nothing can be granted.
#[must_use]
pub(crate) fn next_grant(queue: &Queue, workers: &Workers) -> Option<(ExecutionId, NodeId, Incarnation)> {
    if queue.is_empty() {
        return None;
    }
    let (execution, (node, incarnation)) = queue.next(|requirement| free_worker(workers, requirement))?;
    Some((execution, node, incarnation))
}

/// The worker that gets the next attempt with such a requirement.
fn free_worker(workers: &Workers, requirement: &Requirement) -> Option<(NodeId, Incarnation)> {
    workers
        .iter()
        .filter(|(_, worker)| worker.free() > 0 && worker.offers.satisfies(requirement))
        .max_by(|(left_key, left), (right_key, right)| {
            #[cfg(feature = "planted")]
            if escapement_base::planted::Bug::HashOrder.is_planted() {
                return hashed(left_key).cmp(&hashed(right_key));
            }
            left.free().cmp(&right.free()).then_with(|| right_key.cmp(left_key))
        })
        .map(|(key, _)| *key)
}

/// A key's position in a hash map of this process.
#[cfg(feature = "planted")]
fn hashed(key: &(NodeId, Incarnation)) -> u64 {
    use std::hash::BuildHasher;
    std::hash::RandomState::new().hash_one(key)
}

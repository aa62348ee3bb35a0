//! Leases by worker. Monotonic time is passed in as an argument.
//!
//! Invariant: an expired worker's lease is never extended. Does not contain: clocks, the log, or mailboxes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use escapement_base::identifier::{Incarnation, NodeId};
use escapement_domain::placement::{Condition, Workers};

/// Maximum number of expired workers remembered. The oldest incarnations are dropped first.
const EXPIRED_MAX: usize = 4_096;

/// A worker: a node and one incarnation of its dispatcher.
pub(super) type WorkerKey = (NodeId, Incarnation);

/// The status of a worker that requests a renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WorkerStatus {
    /// Unknown, so it may join.
    New,
    /// Registered.
    Known {
        /// Whether it is draining.
        draining: bool,
    },
    /// It was lost, or replaced by a later incarnation of its node.
    Gone,
}

/// Leases by worker.
#[derive(Debug, Default)]
pub(super) struct LeaseTable {
    until: BTreeMap<WorkerKey, Duration>,
    expired: BTreeSet<WorkerKey>,
}

impl LeaseTable {
    /// Returns a worker's status.
    pub(super) fn status(&self, key: WorkerKey, workers: &Workers) -> WorkerStatus {
        if self.expired.contains(&key) {
            return WorkerStatus::Gone;
        }
        // Incarnations are ordered by time. A delayed message from an earlier one must not revive it.
        let replaced = workers.keys().any(|(node, incarnation)| *node == key.0 && *incarnation > key.1);
        match workers.get(&key).map(|worker| worker.condition) {
            Some(Condition::Lost) => WorkerStatus::Gone,
            _ if replaced => WorkerStatus::Gone,
            Some(condition) => WorkerStatus::Known { draining: condition == Condition::Draining },
            None => WorkerStatus::New,
        }
    }

    /// Extends a lease. Returns `false` if the worker has expired meanwhile.
    pub(super) fn extend(&mut self, key: WorkerKey, until: Duration) -> bool {
        if self.expired.contains(&key) {
            return false;
        }
        let lease = self.until.entry(key).or_insert(until);
        *lease = until.max(*lease);
        true
    }

    /// Syncs the table with the state: workers without a lease get a full one, and departed ones are removed.
    /// Marks and returns the workers whose lease expired.
    pub(super) fn sweep(&mut self, workers: &Workers, now: Duration, lease: Duration) -> Vec<WorkerKey> {
        self.until.retain(|key, _| workers.contains_key(key));
        let mut expired = Vec::new();
        for (key, worker) in workers {
            if worker.condition == Condition::Lost {
                self.until.remove(key);
                continue;
            }
            let until = *self.until.entry(*key).or_insert(now + lease);
            if until <= now {
                self.expired.insert(*key);
                expired.push(*key);
            }
        }
        while self.expired.len() > EXPIRED_MAX {
            self.expired.pop_first();
        }
        expired
    }

    /// Gives every known worker a full lease when this node becomes leader.
    pub(super) fn begin(&mut self, workers: &Workers, until: Duration) {
        *self = Self::default();
        for key in workers.keys() {
            self.until.insert(*key, until);
        }
    }

    /// Returns the remaining time of each lease.
    pub(super) fn remaining(&self, now: Duration) -> BTreeMap<WorkerKey, Duration> {
        self.until.iter().map(|(key, until)| (*key, until.saturating_sub(now))).collect()
    }
}

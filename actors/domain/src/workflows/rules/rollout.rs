//! The progress of a step, or of a whole run, across its hosts: batches and the failure limit.

use std::sync::Arc;

use escapement_base::footprint;
use escapement_base::planted::Bug;
use serde::{Deserialize, Serialize};

use crate::hosts::Hosts;

/// What the name of a host counts for. There can be thousands, too many to measure at each step of a run.
const KEPT_HOST_BYTES: usize = 64;

/// The progress of a step that runs on each host, within one round of its run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Rollout {
    /// The hosts that a retried run keeps, until the step's matrix is determined.
    pub(super) kept_hosts: Vec<Arc<str>>,
    /// The number of hosts in this round.
    pub(super) total: u32,
    /// The number of batches that have begun.
    pub(super) batches: u32,
    /// Hosts that the current batch has yet to start.
    left_in_batch: u32,
    pub(super) failures: u32,
}

footprint! {
    Rollout, 40 {
        flat: total, batches, left_in_batch, failures;
        estimated: kept_hosts = kept_hosts.len() * KEPT_HOST_BYTES;
    }
}

impl Rollout {
    /// Whether another host may start while `open` ones have not ended.
    pub(super) fn may_start(&self, open: usize) -> bool {
        self.left_in_batch > 0 || open == 0 || Bug::OverlappingBatches.is_planted()
    }

    pub(super) fn host_began(&mut self, hosts: &Hosts) {
        if self.left_in_batch == 0 {
            self.left_in_batch = hosts.batch_size(self.batches, self.total);
            self.batches += 1;
        }
        self.left_in_batch -= 1;
    }

    pub(super) fn close_batch(&mut self) {
        self.left_in_batch = 0;
    }

    pub(super) fn has_reached_limit(&self, hosts: &Hosts) -> bool {
        hosts.stop_after_failures.is_some_and(|limit| self.failures >= limit)
            && !Bug::IgnoredFailureLimit.is_planted()
    }
}

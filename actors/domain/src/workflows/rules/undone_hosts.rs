//! The hosts on which a run has not done its work. Its task's [open failures](crate::tasks::open_failures) follow them.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_base::footprint;
use serde::{Deserialize, Serialize};

use super::run::WorkflowRun;
use crate::executions::inputs::ExecutionInputs;
use crate::executions::state::{Execution, Status};
use crate::messages::event::SkipReason;

/// What the name of a host counts for. There can be thousands, too many to measure at each change.
pub(crate) const HOST_BYTES: usize = 64;

/// The hosts that one round of a run has left undone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UndoneHosts {
    /// The hosts on which work has failed or was stopped.
    failed: BTreeSet<Arc<str>>,
    /// Whether that has also happened to work of no single host.
    has_other_failure: bool,
    /// The hosts that `if_offline: skip` has left out. They are a problem of their own.
    pub(crate) absent: BTreeSet<Arc<str>>,
}

footprint! {
    UndoneHosts, 56 {
        flat: has_other_failure;
        estimated: failed = failed.len() * HOST_BYTES, absent = absent.len() * HOST_BYTES;
    }
}

impl UndoneHosts {
    /// Those of an execution without steps.
    pub(crate) fn of_action(open: &Execution, status: Status) -> Self {
        let mut undone = Self::default();
        if status.is_failure() {
            undone.add_failure(open.agent().map(|(_, name)| name));
        }
        undone
    }

    /// The hosts that a failed run needs a success on: all of its hosts, unless only some of them have failed.
    pub(crate) fn failed_among<'a>(&'a self, narrowed: &'a BTreeSet<Arc<str>>) -> &'a BTreeSet<Arc<str>> {
        let is_known = !self.has_other_failure && !self.failed.is_empty() && self.failed.is_subset(narrowed);
        if is_known { &self.failed } else { narrowed }
    }

    fn add_failure(&mut self, host: Option<Arc<str>>) {
        self.has_other_failure |= host.is_none();
        self.failed.extend(host);
    }
}

fn bound_host(binding: Option<&ExecutionInputs>) -> Option<Arc<str>> {
    let binding = binding?;
    binding.options.rollout_host.as_ref().or(binding.host.as_ref()).cloned()
}

impl WorkflowRun {
    /// Handles the end of a step's execution.
    pub(super) fn note_undone_end(&mut self, step: usize, open: &Execution, status: Status) {
        let host = || bound_host(open.binding.as_deref()).or_else(|| open.agent().map(|(_, name)| name));
        if status == Status::Skipped {
            self.undone.absent.extend(host());
        } else if status == Status::Cancelled || status.is_failure() && !self.allows_failure(step) {
            self.undone.add_failure(host());
        }
    }

    /// Handles the skip of a step, or of one of its hosts.
    pub(super) fn note_undone_skip(
        &mut self,
        step: usize,
        binding: Option<&ExecutionInputs>,
        reason: &SkipReason,
    ) {
        let host = bound_host(binding);
        let is_on_each =
            self.plan.steps.get(step).is_some_and(|it| it.each_host.is_some() || it.is_by_host());
        let is_left_everywhere =
            is_on_each && host.is_none() && matches!(reason, SkipReason::NeedUnsuccessful { .. });

        if matches!(reason, SkipReason::HostUnavailable { .. }) {
            self.undone.absent.extend(host);
        } else if reason.excludes_host() || is_left_everywhere {
            self.undone.add_failure(host);
        }
    }
}

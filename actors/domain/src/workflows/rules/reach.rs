//! Whether a round of a run has done any work, so that one which `if_offline: skip` has left undone is no success.

use escapement_base::planted::Bug;
use serde::{Deserialize, Serialize};

use super::run::WorkflowRun;
use crate::messages::event::SkipReason;
use crate::state::assertions::Asserted as _;

/// What the steps of a round have done, apart from approvals, the set-up and clean-ups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Reach {
    /// A step has run, or the round began in a format that does not track this.
    #[default]
    Worked,
    Nothing,
    /// No step has run, and one was skipped because its host was unavailable.
    NoHost,
}

impl WorkflowRun {
    /// Records the end of a step or of one of its items.
    pub(super) fn note_reach(&mut self, step: usize, skip: Option<&SkipReason>) {
        let Some(planned) = self.plan.steps.get(step).asserted("the step is in the plan") else { return };
        let is_work = !planned.is_set_up()
            && !planned.step.cleans_up()
            && planned.step.approval().is_none()
            && planned.step.wait().is_none();
        // A rollout judges each of its hosts.
        if self.reach == Reach::Worked || !is_work || planned.is_by_host() {
            return;
        }

        match skip {
            Some(SkipReason::HostUnavailable { .. }) if !Bug::HostlessSuccess.is_planted() => {
                self.reach = Reach::NoHost;
            }
            // A busy host is doing the work for an earlier run.
            None | Some(SkipReason::Overlap | SkipReason::OverlapQueueFull) => self.reach = Reach::Worked,
            Some(_) => {}
        }
    }
}

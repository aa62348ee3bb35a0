//! Workers and their attempts.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::identifier::{ExecutionId, Incarnation, NodeId};
use serde::{Deserialize, Serialize};

use crate::hosts::image_matches;
use crate::messages::command::{Programs, WorkerCapabilities};
use crate::tasks::scheduling_rules::Requirement;
use crate::tasks::script::may_be_program;

/// One incarnation of a node's dispatcher, and the attempts it holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Worker {
    /// Maximum concurrent attempts.
    pub slots: u32,
    /// The worker's capabilities.
    pub offers: WorkerCapabilities,
    /// Whether it accepts new work.
    pub condition: Condition,
    /// The executions whose attempts it has.
    pub held: BTreeSet<ExecutionId>,
    /// The number of its last report.
    pub reports: u64,
}

/// Whether a worker accepts new work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// It accepts new work.
    Ready,
    /// It only finishes its current attempts.
    Draining,
    /// It is gone, and its attempts are being revoked.
    Lost,
}

/// Workers by node and incarnation.
pub type Workers = BTreeMap<(NodeId, Incarnation), Worker>;

impl Worker {
    /// The number of free slots.
    #[must_use]
    pub fn free(&self) -> u32 {
        match self.condition {
            Condition::Ready => self.slots.saturating_sub(u32::try_from(self.held.len()).unwrap_or(u32::MAX)),
            Condition::Draining | Condition::Lost => 0,
        }
    }
}

impl WorkerCapabilities {
    /// Whether these capabilities satisfy a requirement.
    #[must_use]
    pub fn satisfies(&self, requirement: &Requirement) -> bool {
        match requirement {
            Requirement::Builtin => self.builtin,
            Requirement::Http => self.http,
            Requirement::Process(program) => match &self.programs {
                Programs::Any => true,
                Programs::Listed(listed) => listed.iter().any(|entry| may_be_program(entry, program)),
            },
            Requirement::Container(image, _) => {
                self.images.iter().any(|pattern| image_matches(pattern, image))
            }
            Requirement::Workspace { works, .. } => works.iter().all(|work| self.satisfies(work)),
            Requirement::Scripts(..) | Requirement::Reboot(..) => self.satisfies(requirement.work()),
            Requirement::Host(..)
            | Requirement::Queue(_)
            | Requirement::Workflow { .. }
            | Requirement::Approval { .. } => false,
        }
    }
}

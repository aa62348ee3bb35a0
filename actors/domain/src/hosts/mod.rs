//! Agents: hosts outside the Raft group that run attempts under a supervisor.
//!
//! A node can be a host too. It is then an agent of the cluster's own tenant, named `node-ID`, and serves every
//! tenant.

pub mod borrowed;
pub mod instance;
pub mod loan;
mod messages;
pub mod protocol;
pub mod reboot;
pub mod rules;
mod selection;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use messages::{AgentEnd, AgentEvent, AgentRejection, AgentRequest, AttemptUpdate};
pub use selection::{BatchSize, HostRequirement, HostSelector, Hosts, IfOffline, RunOn, image_matches};

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, NodeId, TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};

use crate::executions::state::Status;
use crate::messages::command::WorkerCapabilities;
use crate::messages::record::Hash;
use crate::tasks::scheduling_rules::Requirement;

/// The fact with which an agent says that it runs Kubernetes Jobs. Its value lists the namespaces.
pub const KUBERNETES_FACT: &str = "kubernetes";
/// The fact with which an agent says that it knows scripts, the [values of runs](crate::starts::run_values) and [reboots](reboot),
/// and finds supervisors that its journal lacks.
pub const SCRIPTS_FACT: &str = "scripts";
/// How long an attempt on an agent may be out of contact, unless its task sets `lost_after`.
pub(crate) const LOST_AFTER: Span = Span::minutes(10);

/// Labels by name.
pub type Labels = BTreeMap<Arc<str>, Arc<str>>;

/// Identifies an agent: its tenant, which is the cluster's for a node, and its name.
pub type AgentId = (TenantId, Arc<str>);

/// The host name of a node.
#[must_use]
pub fn node_host(node: NodeId) -> Arc<str> {
    format!("node-{node}").into()
}

/// Whether a name is reserved for a node.
#[must_use]
pub fn is_node_host(name: &str) -> bool {
    name.strip_prefix("node-")
        .is_some_and(|id| !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_digit()))
}

/// The agent that a tenant means by a host name.
#[must_use]
pub fn agent_id(tenant: TenantId, name: &Arc<str>) -> AgentId {
    (if is_node_host(name) { TenantId::CLUSTER } else { tenant }, name.clone())
}

/// A registered agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Agent {
    /// The digest of its key; `None` for a node, and once it is revoked.
    pub key: Option<Hash>,
    /// The agent's labels. They come from its join token or an administrator, never from the agent.
    pub labels: Arc<Labels>,
    /// What it reports about itself.
    pub report: AgentReport,
    /// When it joined.
    pub joined_at: Timestamp,
    /// Whether the leader receives its heartbeats.
    pub is_online: bool,
    /// When it last went online or offline.
    pub changed_at: Timestamp,
    /// Whether it only finishes its current attempts.
    pub is_drained: bool,
    /// Whether it was revoked. It is forgotten once it holds no attempt.
    pub is_revoked: bool,
    /// The agent's attempts.
    pub held: BTreeMap<ExecutionId, HeldAttempt>,
    /// The execution that ended on it last. A node has none, because it serves every tenant.
    #[serde(with = "Since::<23>")]
    pub last_result: Option<AgentResult>,
}

/// An execution that has ended on an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentResult {
    /// The execution's task.
    pub task: TaskId,
    /// The execution.
    pub execution: ExecutionId,
    /// The execution's final status.
    pub status: Status,
    /// When it ended.
    pub at: Timestamp,
}

impl Agent {
    /// Whether its release can run such work. An older one would fail it, or send `{{run.date}}` as text. A Kubernetes Job has no
    /// workspace.
    #[must_use]
    pub fn understands(&self, needs: &HostRequirement) -> bool {
        if needs.has_workspace() && self.report.facts.contains_key(KUBERNETES_FACT) {
            return false;
        }
        let needs_scripts = matches!(
            needs.work,
            Requirement::Scripts(..) | Requirement::Reboot(..) | Requirement::Workspace { .. }
        );
        !needs_scripts || self.report.facts.contains_key(SCRIPTS_FACT)
    }

    /// The number of free slots.
    #[must_use]
    pub fn free(&self) -> u32 {
        self.report.slots.saturating_sub(u32::try_from(self.held.len()).unwrap_or(u32::MAX))
    }
}

/// What an agent reports about itself. None of it makes a selector match.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentReport {
    /// Maximum concurrent attempts; 0 while the agent is stopped.
    pub slots: u32,
    /// What its configuration allows.
    pub offers: WorkerCapabilities,
    /// Facts for display, such as its version and operating system. Only [`KUBERNETES_FACT`] and [`SCRIPTS_FACT`] have an effect.
    pub facts: Labels,
}

/// The state of an attempt that an agent holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldAttempt {
    /// The node that receives its output.
    pub stored_on: Option<NodeId>,
    /// Whether it is bound to its host and has been out of contact for its `lost_after`.
    pub is_unreachable: bool,
}

/// A join token, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    /// The digest of its secret.
    pub digest: Hash,
    /// The labels of the agents that join with it.
    pub labels: Arc<Labels>,
    /// When it expires.
    pub expires_at: Timestamp,
    /// How many more agents may join with it.
    pub uses: u32,
    /// The names that they may have. If empty, any name that no agent has had and no task selects.
    #[serde(with = "Since::<23>")]
    pub names: BTreeSet<Arc<str>>,
}

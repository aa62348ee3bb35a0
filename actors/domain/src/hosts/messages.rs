//! The requests, events and rejections of agents.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, NodeId, TaskId};
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use super::instance::{InstanceFact, InstanceRequest};
use super::loan::{LoanEvent, LoanRequest};
use super::{AgentId, AgentReport, JoinToken, Labels};
use crate::executions::progress::AttemptProgress;
use crate::messages::command::AttemptResult;
use crate::messages::record::Hash;

/// A request that concerns agents. Those without an [`AgentId`], a node or an attempt apply to the client's tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AgentRequest {
    /// Creates a join token.
    CreateToken {
        /// The token's public identifier.
        id: Arc<str>,
        /// The token.
        token: JoinToken,
    },
    /// Revokes a join token.
    RevokeToken {
        /// The token's public identifier.
        id: Arc<str>,
    },
    /// Registers an agent. The proposer has checked the token's secret. Repeating it with the same key changes nothing.
    Join {
        /// The token's public identifier.
        id: Arc<str>,
        /// The agent.
        name: Arc<str>,
        /// The digest of its key.
        key: Hash,
        /// What it reports about itself.
        report: AgentReport,
    },
    /// Replaces an agent's labels.
    Label {
        /// The agent.
        name: Arc<str>,
        /// The agent's labels.
        labels: Arc<Labels>,
    },
    /// Drains or undrains an agent.
    Drain {
        /// The agent.
        name: Arc<str>,
        /// Whether it is drained.
        drained: bool,
    },
    /// Revokes an agent's key.
    Revoke {
        /// The agent.
        name: Arc<str>,
    },
    /// An agent reports something new about itself.
    Report {
        /// The agent.
        agent: AgentId,
        /// What it reports about itself.
        report: AgentReport,
    },
    /// Registers a node as a host, or changes its labels or report.
    PutNode {
        /// The node.
        node: NodeId,
        /// The node's labels.
        labels: Arc<Labels>,
        /// What it reports about itself.
        report: AgentReport,
    },
    /// A node is no longer a host.
    RemoveNode {
        /// The node.
        node: NodeId,
    },
    /// Agents went online (`true`) or offline.
    SetOnline(Vec<(AgentId, bool)>),
    /// Attempts progressed or ended. Stale and repeated updates are safe.
    UpdateAttempts(Vec<AttemptUpdate>),
    /// The leader's findings about attempts, each with its fencing token.
    SetContact {
        /// The attempts that have been out of contact for their `lost_after` and the margin.
        silent: Vec<(ExecutionId, u64)>,
        /// Unreachable ones whose agent is in contact again.
        reached: Vec<(ExecutionId, u64)>,
    },
    /// Changes a loan.
    Loan(LoanRequest),
    /// Concerns the instances of an agent.
    Instance(InstanceRequest, Since<23>),
    /// Records the progress that a node has read in the output of attempts, wherever they run.
    Progress(Vec<AttemptProgress>, Since<23>),
}

/// News about one attempt, from the node that its agent is connected to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptUpdate {
    /// The agent. It must hold the attempt. For an external worker, named in the same way, only `stored_on` applies.
    pub agent: AgentId,
    /// The execution.
    pub execution: ExecutionId,
    /// The fencing token of the attempt.
    pub token: u64,
    /// The node that stores its output and artifacts, if it has any.
    pub stored_on: Option<NodeId>,
    /// How it ended, if it has.
    pub end: Option<AgentEnd>,
}

/// How an attempt on an agent ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AgentEnd {
    /// It has a result. The result's execution, tenant and token are ignored in favour of the update's.
    Finished(Box<AttemptResult>),
    /// It no longer runs and its outcome is unknown: the host rebooted, or its supervisor died or killed it.
    Lost,
    /// The host has no trace of it: the host was reverted, or is a copy of the one that may still run it.
    Unknown(Since<23>),
}

/// A fact about an agent. The events of a node are in the cluster's own log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AgentEvent {
    /// A join token was created. Expired tokens of the tenant are forgotten.
    TokenCreated {
        /// The token's public identifier.
        id: Arc<str>,
        /// The token.
        token: JoinToken,
    },
    /// A join token was revoked.
    TokenRevoked {
        /// The token's public identifier.
        id: Arc<str>,
    },
    /// An agent joined, and is online.
    Joined {
        /// The agent.
        name: Arc<str>,
        /// The identifier of its join token; `None` for a node.
        token: Option<Arc<str>>,
        /// The digest of its key; `None` for a node.
        key: Option<Hash>,
        /// The agent's labels.
        labels: Arc<Labels>,
        /// What it reports about itself.
        report: AgentReport,
    },
    /// An agent's slots, capabilities or facts changed.
    Reported {
        /// The agent.
        name: Arc<str>,
        /// What it reports about itself.
        report: AgentReport,
    },
    /// An agent's labels changed.
    Labelled {
        /// The agent.
        name: Arc<str>,
        /// The agent's labels.
        labels: Arc<Labels>,
    },
    /// An agent was drained or undrained.
    Drained {
        /// The agent.
        name: Arc<str>,
        /// Whether it is drained.
        drained: bool,
    },
    /// An agent was revoked.
    Revoked {
        /// The agent.
        name: Arc<str>,
    },
    /// An agent went online or offline.
    Connection {
        /// The agent.
        name: Arc<str>,
        /// Whether it is online.
        is_online: bool,
    },
    /// The output and artifacts of an attempt are stored on a node from now on.
    OutputStored {
        /// The task.
        task: TaskId,
        /// The execution.
        execution: ExecutionId,
        /// The fencing token of the attempt.
        token: u64,
        /// The agent or external worker.
        name: Arc<str>,
        /// The node.
        node: NodeId,
    },
    /// An attempt that is bound to its host lost or regained contact. It keeps its fencing token.
    Contact {
        /// The task.
        task: TaskId,
        /// The execution.
        execution: ExecutionId,
        /// The fencing token of the attempt.
        token: u64,
        /// The agent.
        name: Arc<str>,
        /// Whether it is in contact.
        is_reachable: bool,
    },
    /// A loan changed.
    Loan(LoanEvent),
    /// The instances of an agent changed.
    Instance {
        /// The agent.
        name: Arc<str>,
        /// The change.
        fact: InstanceFact,
        /// The format version that added this variant.
        since: Since<23>,
    },
    /// An agent accepted an attempt, or must kill it for its timeout.
    Acceptance {
        /// The task.
        task: TaskId,
        /// The execution.
        execution: ExecutionId,
        /// The fencing token of the attempt.
        token: u64,
        /// The agent.
        name: Arc<str>,
        /// Whether it must kill it.
        is_overdue: bool,
        /// The format version that added this variant.
        since: Since<23>,
    },
    /// An execution waits: a worker has returned it, or an earlier attempt may still run, as after a restore.
    Deferred {
        /// The task.
        task: TaskId,
        /// The execution.
        execution: ExecutionId,
        /// When it is queued again.
        until: Timestamp,
        /// The format version that added this variant.
        since: Since<23>,
    },
}

impl AgentEvent {
    /// The name of the event in the log, streams and notifications.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::TokenCreated { .. } => "AgentTokenCreated",
            Self::TokenRevoked { .. } => "AgentTokenRevoked",
            Self::Joined { .. } => "AgentJoined",
            Self::Reported { .. } => "AgentReported",
            Self::Labelled { .. } => "AgentLabelled",
            Self::Drained { drained: true, .. } => "AgentDrained",
            Self::Drained { .. } => "AgentUndrained",
            Self::Revoked { .. } => "AgentRevoked",
            Self::Connection { is_online: true, .. } => "AgentOnline",
            Self::Connection { .. } => "AgentOffline",
            Self::OutputStored { .. } => "AttemptOutputStored",
            Self::Contact { is_reachable: true, .. } => "AttemptReachable",
            Self::Contact { .. } => "AttemptUnreachable",
            Self::Loan(event) => event.fact.name(),
            Self::Instance { fact, .. } => fact.name(),
            Self::Acceptance { is_overdue: true, .. } => "AttemptOverdue",
            Self::Acceptance { .. } => "AttemptAccepted",
            Self::Deferred { .. } => "AttemptDeferred",
        }
    }

    /// The task, if the event is about an attempt or a loan.
    #[must_use]
    pub fn task(&self) -> Option<TaskId> {
        match self {
            Self::Loan(event) => Some(event.task),
            _ => self.attempt().map(|(task, _)| task),
        }
    }

    /// The task and the execution, if the event is about an attempt.
    #[must_use]
    pub fn attempt(&self) -> Option<(TaskId, ExecutionId)> {
        match self {
            Self::OutputStored { task, execution, .. }
            | Self::Contact { task, execution, .. }
            | Self::Acceptance { task, execution, .. }
            | Self::Deferred { task, execution, .. } => Some((*task, *execution)),
            _ => None,
        }
    }
}

/// Why a request about agents is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum AgentRejection {
    /// The tenant has no agent of this name.
    #[error("there is no such agent")]
    NoSuchAgent,
    /// The join token is unknown, expired, used up or revoked.
    #[error("the join token is unknown, has expired, is used up or was revoked")]
    NoSuchToken,
    /// Another agent has the name.
    #[error(
        "another agent has this name: choose a different one, or revoke that agent and let its attempts end"
    )]
    NameTaken,
    /// The name has the form of a node's.
    #[error("names of the form `node-ID` are reserved for nodes")]
    NameReserved,
    /// The occurrence is lent, so it cannot be moved.
    #[error(
        "the occurrence is lent to the task's host (`offline`): while the host is connected, skip it and run the task manually instead"
    )]
    OccurrenceLent,
    /// The join token is for other names.
    #[error("the join token is for other names: choose one of them with --name")]
    NameNotInToken(Since<23>),
    /// Work is addressed to the name, or was.
    #[error(
        "a task selects this name, or another agent had it: join with a token for the name (`escapement agent token --name NAME`)"
    )]
    NameNeedsToken(Since<23>),
}

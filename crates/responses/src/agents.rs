//! Response types for agents and join tokens.

use std::collections::BTreeMap;

use escapement_base::collecting::CollectTree as _;
use escapement_domain::hosts::{self as domain, Labels, is_node_host};
use escapement_domain::messages::command::Programs;
use escapement_formats::string_enum;
use escapement_service::workers::agents::{AgentAttemptView, AgentView};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::OpenEnum;
use crate::executions::Status;

string_enum! {
    /// The condition of an agent.
    #[derive(Debug, Serialize, ToSchema)]
    pub enum AgentCondition {
        /// It is in contact and takes attempts.
        Online = "online",
        /// Its heartbeats have stopped.
        Offline = "offline",
        /// It only finishes its current attempts. It may be offline too.
        Drained = "drained",
        /// Its key is rejected. It is listed until it holds no attempt.
        Revoked = "revoked",
    }
}

/// An agent, or a node that is a host.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Agent {
    /// Its name; `node-ID` for a node.
    pub name: String,
    /// Its condition.
    #[schema(value_type = AgentCondition)]
    pub condition: OpenEnum<AgentCondition>,
    /// Whether the leader receives its heartbeats, whatever its condition.
    pub online: bool,
    /// Whether it is a node. A node serves every tenant, and cannot be changed here.
    pub node: bool,
    /// Its labels, which `hosts.match` selects.
    pub labels: BTreeMap<String, String>,
    /// What it reports about itself. Facts never make a selector match.
    pub facts: BTreeMap<String, String>,
    /// Maximum concurrent attempts; 0 while it is stopped.
    pub slots: u32,
    /// The number of attempts that it holds.
    pub running: u32,
    /// Those of its attempts that belong to the caller's tenant.
    pub attempts: Vec<AgentAttempt>,
    /// Whether it makes HTTP calls.
    pub http: bool,
    /// The programs that it allows; null for any.
    #[schema(required = true)]
    pub programs: Option<Vec<String>>,
    /// The container images that it allows.
    pub images: Vec<String>,
    /// When it joined.
    pub joined_at: String,
    /// When it last went online or offline.
    pub changed_at: String,
    /// Its problems, each with a description: `blocked` and `unresponsive`, which keep work from it, and `duplicated`.
    pub problems: BTreeMap<String, String>,
    /// The execution that ended on it last; null for a node.
    #[schema(required = true)]
    pub last_result: Option<AgentResult>,
    /// When its drain ends automatically.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drained_until: Option<String>,
    /// Why it is drained.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain_reason: Option<String>,
    /// Its load average of the last minute, divided by its processors. Absent without a recent sample.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load: Option<f64>,
    /// Its available memory. Absent without a recent sample.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_free_bytes: Option<u64>,
    /// The free space on the disk of its data directory. Absent without a recent sample.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_free_bytes: Option<u64>,
}

/// An execution that has ended on an agent.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct AgentResult {
    /// The task.
    #[schema(format = "uuid")]
    pub task_id: String,
    /// The execution.
    #[schema(format = "uuid")]
    pub execution_id: String,
    /// Its final status.
    #[schema(value_type = Status)]
    pub status: OpenEnum<Status>,
    /// When it ended.
    pub finished_at: String,
}

/// An attempt that an agent holds.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct AgentAttempt {
    /// The task.
    #[schema(format = "uuid")]
    pub task_id: String,
    /// The execution.
    #[schema(format = "uuid")]
    pub execution_id: String,
    /// Whether it has been out of contact for its `lost_after`.
    pub unreachable: bool,
}

/// A join token, without its secret.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct JoinToken {
    /// Its public identifier.
    pub id: String,
    /// The labels of the agents that join with it.
    pub labels: BTreeMap<String, String>,
    /// When it expires.
    pub expires_at: String,
    /// How many more agents may join with it.
    pub uses: u32,
    /// The names that they may have; empty if it fixes none.
    pub names: Vec<String>,
}

/// A newly created join token.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[allow(missing_docs, reason = "field comments become part of the OpenAPI document")]
pub struct NewJoinToken {
    /// The token itself. It is returned only this once.
    #[schema(example = "escj.YWNtZQ.0123456789abcdef.…")]
    pub token: String,
    #[serde(flatten)]
    pub details: JoinToken,
}

impl JoinToken {
    /// The token with this identifier.
    #[must_use]
    pub fn of(id: &str, token: &domain::JoinToken) -> Self {
        Self {
            id: id.to_owned(),
            labels: owned(&token.labels),
            expires_at: token.expires_at.to_string(),
            uses: token.uses,
            names: token.names.iter().map(ToString::to_string).collect(),
        }
    }
}

impl From<AgentView> for Agent {
    fn from(view: AgentView) -> Self {
        let AgentView { name, agent, is_drained, attempts } = view;
        let condition = if agent.is_revoked {
            AgentCondition::Revoked
        } else if is_drained {
            AgentCondition::Drained
        } else if agent.is_online {
            AgentCondition::Online
        } else {
            AgentCondition::Offline
        };
        let offers = &agent.report.offers;
        Self {
            name: name.to_string(),
            condition: condition.into(),
            online: agent.is_online,
            node: is_node_host(&name),
            labels: owned(&agent.labels),
            facts: owned(&agent.report.facts),
            slots: agent.report.slots,
            running: u32::try_from(agent.held.len()).unwrap_or(u32::MAX),
            attempts: attempts.into_iter().map(AgentAttempt::from).collect(),
            http: offers.http,
            programs: match &offers.programs {
                Programs::Any => None,
                Programs::Listed(programs) => Some(programs.iter().map(ToString::to_string).collect()),
            },
            images: offers.images.iter().map(ToString::to_string).collect(),
            joined_at: agent.joined_at.to_string(),
            changed_at: agent.changed_at.to_string(),
            problems: BTreeMap::new(),
            last_result: agent.last_result.map(|last| AgentResult {
                task_id: last.task.to_string(),
                execution_id: last.execution.to_string(),
                status: Status::from(last.status).into(),
                finished_at: last.at.to_string(),
            }),
            drained_until: None,
            drain_reason: None,
            load: None,
            memory_free_bytes: None,
            disk_free_bytes: None,
        }
    }
}

impl From<AgentAttemptView> for AgentAttempt {
    fn from(view: AgentAttemptView) -> Self {
        Self {
            task_id: view.task.to_string(),
            execution_id: view.execution.to_string(),
            unreachable: view.is_unreachable,
        }
    }
}

fn owned(labels: &Labels) -> BTreeMap<String, String> {
    labels.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect_tree()
}

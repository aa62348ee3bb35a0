//! The part of a node's state that a backtest starts from.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::codec::{self, CodecError};
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::hosts::{AgentReport, Labels};
use escapement_domain::messages::command::Programs;
use escapement_domain::placement::Condition;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::change::{Saved, Subject};
use serde::{Deserialize, Serialize};

const BYTES_MAX: usize = 1 << 30;

/// A tenant's tasks, calendars, limits and workers at one event. It is not stored, so its form may change with a release.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SchedulingState {
    /// The tenant's number.
    pub tenant: TenantId,
    /// The tenant's name.
    pub name: Arc<str>,
    /// The node's time.
    pub at: Timestamp,
    /// The sequence of the tenant's last event.
    pub head: u64,
    /// The sequence after which the requested time begins.
    pub start: u64,
    /// Whether events of that time have been pruned.
    pub is_pruned: bool,
    /// The tasks, calendars, pools and limits.
    pub values: BTreeMap<Subject, Saved>,
    /// The programs that some node allows. The response lacks them, and without them they are not checked.
    #[serde(skip)]
    pub node_programs: Option<Programs>,
    pub(super) node_slots: u32,
    pub(super) hosts: Vec<(Arc<str>, Arc<Labels>, AgentReport)>,
    pub(super) monitors: BTreeSet<TaskId>,
}

impl SchedulingState {
    /// The most tasks that a backtest takes.
    pub const TASKS_MAX: usize = 100_000;

    /// `None` if the tenant has too many tasks.
    #[must_use]
    pub fn of(state: &ClusterState, tenant: TenantId, at: Timestamp) -> Option<Self> {
        if state.tasks_of(tenant, None).nth(Self::TASKS_MAX).is_some() {
            return None;
        }
        let calendars = state.calendars().of(tenant).map(|(name, _)| Subject::Calendar(name.clone()));
        let limits = state.queue().limits(tenant).map(|(limit, _)| Subject::Limit(limit.clone()));
        let subjects =
            calendars.chain(limits).chain(state.tasks_of(tenant, None).map(|task| Subject::Task(task.id)));
        let hosts = state
            .agents()
            .of(tenant)
            .chain(state.agents().of(TenantId::CLUSTER))
            .filter(|(_, it)| !it.is_revoked);
        let workers = state.workers().values().filter(|worker| worker.condition == Condition::Ready);
        let own = state.tenants().get(tenant.0 as usize)?;
        Some(Self {
            tenant,
            name: own.name.clone(),
            at,
            head: own.head.sequence,
            start: 0,
            is_pruned: false,
            values: subjects
                .filter_map(|subject| Some((subject.clone(), state.saved(tenant, &subject)?)))
                .collect_tree(),
            node_programs: None,
            node_slots: workers.map(|worker| worker.slots).fold(0, u32::saturating_add),
            hosts: hosts.map(|(name, it)| (name.clone(), it.labels.clone(), it.report.clone())).collect(),
            monitors: state.monitors().of(tenant, TaskId(0)).map(|(task, _)| task).collect_tree(),
        })
    }

    /// Its bytes in a response.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(self)
    }

    /// Reads a response.
    ///
    /// # Errors
    /// [`CodecError`], for example from a node of another release.
    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        codec::decode::<_, BYTES_MAX>("scheduling state", bytes)
    }
}

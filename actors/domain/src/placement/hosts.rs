//! The lanes of executions that need a host.
//!
//! There may be a lane for each of thousands of agents, so they take no part in fair sharing, and a lane without a
//! free host sleeps until one of its hosts changes. Sleeping is only a cache: the awake lanes always include every
//! lane that can proceed, so replicas decide alike whichever others are awake.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TenantId};

use super::queue::Queue;
use super::tenant_queue::TenantQueue;
use crate::hosts::{AgentId, HostRequirement, Labels, agent_id};
use crate::tasks::scheduling_rules::Requirement;

/// A tenant's executions with the same priority and the same need for a host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HostLane {
    /// The only host that can serve it.
    bound_to: Option<Arc<str>>,
    pub(crate) tenant: TenantId,
    level: u8,
    requirement: Requirement,
}

impl HostLane {
    pub(crate) fn needs(&self) -> Option<&HostRequirement> {
        self.requirement.host()
    }
}

/// The runnable lanes, and the hosts that accept work.
#[derive(Clone, Debug, Default)]
pub(super) struct HostLanes {
    runnable: BTreeSet<HostLane>,
    awake: BTreeSet<HostLane>,
    available: BTreeMap<AgentId, Arc<Labels>>,
}

impl HostLanes {
    pub(super) fn set_runnable(&mut self, tenant: TenantId, lane: (u8, Requirement), is_runnable: bool) {
        let (level, requirement) = lane;
        let bound_to = requirement.host().and_then(HostRequirement::bound_to).cloned();
        let lane = HostLane { bound_to, tenant, level, requirement };
        if is_runnable {
            self.awake.insert(lane.clone());
            self.runnable.insert(lane);
        } else {
            self.awake.remove(&lane);
            self.runnable.remove(&lane);
        }
    }

    pub(super) fn forget(&mut self, tenant: TenantId) {
        self.runnable.retain(|lane| lane.tenant != tenant);
        self.awake.retain(|lane| lane.tenant != tenant);
        self.available.retain(|(owner, _), _| *owner != tenant);
    }

    /// The available hosts that match, agents before nodes.
    pub(super) fn matching<'a>(
        &'a self,
        tenant: TenantId,
        needs: &'a HostRequirement,
    ) -> impl Iterator<Item = &'a AgentId> {
        let names = needs.selector.as_ref().map(|selector| &selector.names).filter(|names| !names.is_empty());
        let named = names.into_iter().flatten();
        let named = named.filter_map(move |name| self.available.get_key_value(&agent_id(tenant, name)));
        let owners = [needs.selector.as_ref().map(|_| tenant), Some(TenantId::CLUSTER)];
        let all = owners.into_iter().flatten().filter(move |_| names.is_none()).flat_map(|owner| {
            self.available.range((owner, Arc::default())..).take_while(move |((of, _), _)| *of == owner)
        });
        named.chain(all).filter(|((_, name), labels)| needs.matches(name, labels)).map(|(id, _)| id)
    }

    /// The runnable lanes that a host may be able to serve.
    fn lanes_of<'a>(&'a self, (owner, name): &AgentId) -> impl Iterator<Item = &'a HostLane> + use<'a> {
        let tenant = *owner;
        [Some(name.clone()), None].into_iter().flat_map(move |bound_to| {
            let first =
                HostLane { bound_to: bound_to.clone(), tenant, level: 0, requirement: Requirement::Builtin };
            self.runnable.range(first..).take_while(move |lane| {
                lane.bound_to == bound_to && (tenant == TenantId::CLUSTER || lane.tenant == tenant)
            })
        })
    }
}

impl Queue {
    /// The hosts that match and are neither offline nor drained.
    pub fn available_hosts<'a>(
        &'a self,
        tenant: TenantId,
        needs: &'a HostRequirement,
    ) -> impl Iterator<Item = &'a AgentId> {
        self.hosts.matching(tenant, needs)
    }

    /// Whether runnable executions wait for any node as their host, or for this one by name.
    #[must_use]
    pub fn waits_for_node_host(&self, name: &Arc<str>) -> bool {
        let id = (TenantId::CLUSTER, name.clone());
        self.hosts
            .lanes_of(&id)
            .any(|lane| lane.needs().is_some_and(|needs| needs.matches(name, &Labels::new())))
    }

    /// Sets the labels of a host that accepts work, or `None` if it does not.
    pub(crate) fn set_host(&mut self, id: &AgentId, labels: Option<Arc<Labels>>) {
        match labels {
            Some(labels) => drop(self.hosts.available.insert(id.clone(), labels)),
            None => drop(self.hosts.available.remove(id)),
        }
        let tenants: Vec<TenantId> = match id.0 {
            TenantId::CLUSTER => self.tenants.keys().copied().collect(),
            tenant => self.tenants.contains_key(&tenant).then_some(tenant).into_iter().collect(),
        };
        tenants.into_iter().for_each(|tenant| self.change(tenant, TenantQueue::unsettle));
        self.wake_host(id);
    }

    /// Wakes the lanes of a host that has changed.
    pub(crate) fn wake_host(&mut self, id: &AgentId) {
        let lanes: Vec<HostLane> = self.hosts.lanes_of(id).cloned().collect();
        self.hosts.awake.extend(lanes);
    }

    pub(crate) fn awake_host_lanes(&self) -> impl Iterator<Item = &HostLane> {
        self.hosts.awake.iter()
    }

    /// Puts a lane that cannot proceed to sleep.
    pub(crate) fn rest_host_lane(&mut self, lane: &HostLane) {
        self.hosts.awake.remove(lane);
    }

    /// The turn and the first execution of a lane.
    pub(crate) fn head_of(&self, lane: &HostLane) -> Option<(u64, ExecutionId)> {
        self.tenants.get(&lane.tenant)?.first_of(&(lane.level, lane.requirement.clone()))
    }

    /// Among the lanes that a host serves, the one with the highest priority and the oldest execution.
    pub(crate) fn first_lane_of(
        &self,
        id: &AgentId,
        serves: impl Fn(&HostLane) -> bool,
    ) -> Option<&HostLane> {
        let lanes = self.hosts.lanes_of(id).filter(|lane| serves(lane));
        let ranked = lanes.filter_map(|lane| Some(((lane.level, self.head_of(lane)?.0), lane)));
        ranked.min_by_key(|(rank, _)| *rank).map(|(_, lane)| lane)
    }
}

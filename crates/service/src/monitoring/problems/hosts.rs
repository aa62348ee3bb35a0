//! Hosts and nodes that are offline or cannot start work, and the work that they hold up.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{NodeId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::hosts::{Agent, is_node_host, node_host};
use escapement_domain::monitoring::incident::{IncidentKind, NODE_OFFLINE_AFTER, Subject};
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::state::Task;
use escapement_security::Permission;

use super::conditions::{sees_task, sees_tenant};
use super::onsets::opened_at;
use super::{Problem, ProblemKind, ProblemService, Problems, Remedy};
use crate::context::caller::Caller;

/// The tenant's agents, and the nodes that are hosts, each with its owner.
fn hosts_of(
    tenant: TenantId,
    state: &ClusterState,
) -> impl Iterator<Item = (TenantId, &Arc<str>, &Arc<Agent>)> {
    let own = (tenant != TenantId::CLUSTER).then_some(tenant);
    let of_owner = move |owner| state.agents().of(owner).map(move |(name, agent)| (owner, name, agent));
    own.into_iter().chain([TenantId::CLUSTER]).flat_map(of_owner)
}

/// The hosts that a task is bound to or selects.
pub(crate) fn hosts_of_task(task: &Task, state: &ClusterState) -> Vec<Arc<str>> {
    let selector = match task.rules.requirement.host() {
        Some(needs) if let Some(name) = needs.bound_to() => return vec![name.clone()],
        Some(needs) => needs.selector.clone(),
        // A run itself needs no host.
        None => task.definition.open_definition().ok().and_then(|it| it.hosts).map(|hosts| hosts.selector),
    };
    selector.map(|selector| state.hosts_matching(task.tenant, &selector)).unwrap_or_default()
}

fn host_problem(state: &str, name: &Arc<str>, cause: String, since: Timestamp) -> Problem {
    let remedy = match is_node_host(name) {
        true => Remedy::of("check the node", &["cluster", "status"]),
        false => Remedy::of("check the host", &["agent", "show", name]),
    };
    let key = format!("{state} {name}").into();
    Problem { remedies: vec![remedy], ..Problem::new(ProblemKind::Host, key, name.to_string(), cause, since) }
}

fn offline(name: &Arc<str>, is_drained: bool, since: Timestamp) -> Problem {
    let noun = if is_node_host(name) { "node" } else { "agent" };
    let drained = if is_drained { " (drained)" } else { "" };
    let mut problem = host_problem("offline", name, format!("the {noun} is offline{drained}"), since);
    problem.hosts.push(name.clone());
    problem.remedies.push(match name.strip_prefix("node-").filter(|_| is_node_host(name)) {
        Some(id) => Remedy::of("remove it, if it will not return", &["cluster", "remove-node", id]),
        None => Remedy::of("remove it, if it will not return", &["agent", "revoke", name]),
    });
    problem
}

/// One problem for each task that has a bound attempt out of contact.
fn unreachable_attempts(caller: &Caller, tenant: TenantId, state: &ClusterState) -> Vec<Problem> {
    let mut problems = BTreeMap::new();
    for (_, host, agent) in hosts_of(tenant, state) {
        let silent = agent.held.iter().filter(|(_, held)| held.is_unreachable);
        for open in silent.filter_map(|(id, _)| state.execution(*id)) {
            if open.tenant != tenant || !sees_task(caller, tenant, open.task, state) {
                continue;
            }
            let first = || {
                let name = caller.name_by_id(state, tenant, open.task);
                let cause = format!("its attempt on `{host}` is out of contact, and may still be running");
                let since = open.grant().map_or(agent.changed_at, |grant| grant.since.max(agent.changed_at));
                let cancel = ["execution", "cancel", &open.id.to_string(), "--force"];
                Problem {
                    remedies: vec![Remedy::of("end it, if its host will not return", &cancel)],
                    execution: Some(open.id),
                    ..Problem::of_task(ProblemKind::Unreachable, open.task, &name, cause, since)
                }
            };
            problems.entry(open.task).or_insert_with(first).hosts.push(host.clone());
        }
    }
    problems.into_values().collect()
}

/// Gives each host's problem the tasks that it holds up, and marks their problems as its effects.
fn link_effects(causes: &mut [Problem], others: &mut [Problem]) {
    let mut places = BTreeMap::new();
    for (place, cause) in causes.iter().enumerate() {
        places.extend(cause.hosts.iter().map(|host| (host.clone(), place)));
    }

    for problem in others {
        let found = Vec::from_iter(problem.hosts.iter().filter_map(|host| places.get(host).copied()));
        // Any of its hosts would end a wait. A host that was left out needs its own run, even after it has returned.
        let is_explained = problem.kind == ProblemKind::Waiting || found.len() == problem.hosts.len();
        problem.is_effect |= !found.is_empty() && is_explained;
        for place in found {
            causes[place].tasks.extend(&problem.tasks);
        }
    }
    for cause in causes {
        cause.tasks.sort_unstable();
        cause.tasks.dedup();
    }
}

impl ProblemService<'_> {
    pub(super) fn list_hosts(self, caller: &Caller, tenant: Option<TenantId>, list: &mut Problems) {
        let members = self.deps.cluster.members();
        let mut causes = Vec::new();
        self.deps.replica.read(|state| {
            if let Some(tenant) = tenant {
                list.items.extend(unreachable_attempts(caller, tenant, state));
            }
            if sees_tenant(caller, Permission::ReadAgents) {
                let tenant = tenant.unwrap_or(TenantId::CLUSTER);
                causes = self.faulty_hosts(tenant, state);
                for problem in self.offline_nodes(tenant, &members, state) {
                    // A node that is a host may be listed already.
                    if causes.iter().all(|known| known.key != problem.key) {
                        causes.push(problem);
                    }
                }
            }
        });

        link_effects(&mut causes, &mut list.items);
        list.items.append(&mut causes);
    }

    fn faulty_hosts(self, tenant: TenantId, state: &ClusterState) -> Vec<Problem> {
        let mut problems = Vec::new();
        for (owner, name, agent) in hosts_of(tenant, state).filter(|(.., agent)| !agent.is_revoked) {
            if !agent.is_online {
                let is_drained_node = || state.drained().iter().any(|node| node_host(*node) == *name);
                problems.push(offline(name, agent.is_drained || is_drained_node(), agent.changed_at));
            }

            let Some(instances) = state.instances(&(owner, name.clone())) else { continue };
            let onset = |kind| self.onset(tenant, Subject::named(kind, name.clone()), state);
            if let Some(obstacle) = instances.obstacle() {
                let cause = format!("it cannot start work: {obstacle}");
                let mut problem = host_problem("blocked", name, cause, onset(IncidentKind::Blocked(Since)));
                if agent.is_online {
                    problem.hosts.push(name.clone());
                }
                problems.push(problem);
            }
            if let Some(duplicate) = instances.duplicate() {
                let cause = format!("the agent was started twice: {duplicate}");
                problems.push(host_problem("duplicate", name, cause, onset(IncidentKind::Duplicate(Since))));
            }
        }
        problems
    }

    /// A node loses its lease in every restart, so it counts as offline only after a while.
    fn offline_nodes(self, tenant: TenantId, members: &[NodeId], state: &ClusterState) -> Vec<Problem> {
        // The only member of a cluster is the node that responds.
        if members.len() < 2 {
            return Vec::new();
        }

        let mut problems = Vec::new();
        for &node in members {
            let name = node_host(node);
            let subject = Subject::named(IncidentKind::Agent(Since), name.clone());
            if state.has_node_lease(node) {
                self.onsets.end(tenant, subject);
                continue;
            }
            let is_reported = opened_at(tenant, &subject, state).is_some();
            let since = self.onset(tenant, subject, state);
            if is_reported || self.now().since(since) >= NODE_OFFLINE_AFTER {
                problems.push(offline(&name, state.drained().contains(&node), since));
            }
        }
        problems
    }
}

//! Compares the hosts that a task selects with the registered ones, for wait reasons and for warnings on save.

use std::sync::Arc;

use escapement_base::identifier::TenantId;
use escapement_domain::hosts::{
    Agent, HostRequirement, HostSelector, KUBERNETES_FACT, agent_id, is_node_host,
};
use escapement_domain::messages::command::{Programs, WorkerCapabilities};
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::scheduling_rules::{Requirement, SchedulingRules};
use escapement_domain::workflows::Plan;
use escapement_executor::NO_SANDBOX_FACT;

use super::wait_reasons::offer;

/// Maximum host names in one message.
const NAMES_SHOWN_MAX: usize = 5;

/// Why a host does not [understand](Agent::understands) some work.
fn unsuited(agent: &Agent, needs: &HostRequirement) -> &'static str {
    if needs.has_workspace() && agent.report.facts.contains_key(KUBERNETES_FACT) {
        "an agent for Kubernetes Jobs, which cannot have a workspace: pass files as results, or choose other hosts"
    } else if matches!(needs.work, Requirement::Reboot(..)) {
        "too old for a step with `reboots`: upgrade its agent"
    } else {
        "too old for a task with `script`, `workspace`, `split` or its own `env`: upgrade its agent"
    }
}

/// The work that all of `agents` refuse, with the cause if it is a program.
fn refused(agents: &[&Arc<Agent>], work: &Requirement) -> String {
    let mut cause = "";
    for agent in agents {
        let with_any_program = WorkerCapabilities { programs: Programs::Any, ..agent.report.offers.clone() };
        if !with_any_program.satisfies(work) {
            continue;
        }
        if agent.report.facts.contains_key(NO_SANDBOX_FACT) {
            cause = ": a host's kernel cannot enforce its execution.sandbox, which needs Linux 5.15 with Landlock";
            break;
        }
        if !agent.report.facts.contains_key(KUBERNETES_FACT) {
            cause = ": add the absolute path to the host's execution.process_allow or `--allow`";
        }
    }
    format!("{}{cause}", offer(work))
}

/// Why no host can take an execution now, as a code and an explanation; `None` if one can.
pub(super) fn obstacle(
    tenant: TenantId,
    needs: &HostRequirement,
    cluster_state: &ClusterState,
) -> Option<(&'static str, String)> {
    // A `finally` step goes elsewhere only once the host of its workspace is lost.
    let mut narrowed = needs.clone();
    if let Some(host) = needs.workspace_host().filter(|_| !cluster_state.has_lost_workspace(tenant, needs)) {
        narrowed.selector.get_or_insert_default().names = [host.clone()].into();
    }

    let needs = &narrowed;
    let selector = needs.selector.as_ref();
    let subject = |state: &str| match (needs.bound_to(), selector) {
        (Some(name), _) => format!("the host `{name}` is {state}"),
        (None, Some(selector)) => format!("every host that matches {} is {state}", described(selector)),
        (None, None) => format!("every node is {state}"),
    };
    let available =
        cluster_state.queue().available_hosts(tenant, needs).filter_map(|id| cluster_state.agents().get(id));
    let available: Vec<&Arc<Agent>> = available.collect();
    if available.is_empty() {
        // A node registers as a host only once it has work as one.
        let known = registered(Some(tenant), selector?, cluster_state);
        let online = known.iter().filter(|agent| agent.is_online).count();
        return Some(match (known.len(), online) {
            (0, _) if names_a_node(selector?) => return None,
            (0, _) => ("host_unknown", format!("no host matches {}", described(selector?))),
            (_, 0) => ("host_offline", subject("offline")),
            _ if has_unfit(tenant, needs, cluster_state) => (
                "host_offline",
                subject("stopped, unresponsive or unable to start work: see `escapement agent list`"),
            ),
            (all, _) if all == online => ("host_drained", subject("drained")),
            _ => ("host_offline", subject("offline or drained")),
        });
    }
    let first = available[0];
    let available: Vec<&Arc<Agent>> =
        available.into_iter().filter(|agent| agent.understands(needs)).collect();
    if available.is_empty() {
        return Some(("host_not_allowed", subject(unsuited(first, needs))));
    }
    // A bound execution goes to its host in any case, and fails there with the host's own reason.
    let accepts =
        |agent: &&Arc<Agent>| needs.bound_to().is_some() || agent.report.offers.satisfies(&needs.work);
    let capable: Vec<&Arc<Agent>> = available.iter().copied().filter(accepts).collect();
    if capable.is_empty() {
        return Some((
            "host_not_allowed",
            format!("no available host allows {}", refused(&available, &needs.work)),
        ));
    }
    capable.iter().all(|agent| agent.free() == 0).then(|| ("hosts_busy", subject("busy")))
}

/// Whether the instance of a matching host takes no work.
fn has_unfit(tenant: TenantId, needs: &HostRequirement, state: &ClusterState) -> bool {
    [tenant, TenantId::CLUSTER].into_iter().any(|owner| {
        let mut matching =
            state.agents().of(owner).filter(|(name, agent)| needs.matches(name, &agent.labels));
        matching.any(|(name, _)| state.instances(&(owner, name.clone())).is_some_and(|it| !it.takes_work()))
    })
}

/// Warns of `hosts` that match no host, name an unknown one, or select only hosts that do not allow the action.
pub(crate) fn host_warnings(tenant: &str, definition: &Definition, state: &ClusterState) -> Vec<String> {
    let steps = definition.action.steps();
    if definition.hosts.is_none() && steps.iter().all(|step| step.hosts.is_none()) {
        return Vec::new();
    }
    let placed: Vec<(String, Requirement)> = if definition.has_steps() {
        let steps = Plan::of(definition).steps.into_iter();
        let place = |name: &str, is_own: bool| {
            if is_own { format!("/action/steps/{name}/hosts") } else { "/hosts".to_owned() }
        };
        steps
            .map(|it| {
                (place(&it.name, it.step.hosts.is_some() && !it.is_set_up()), it.rules.requirement.clone())
            })
            .collect()
    } else {
        vec![("/hosts".to_owned(), SchedulingRules::of(definition).requirement)]
    };
    let tenant = state.tenant_number(tenant);
    let mut warnings = Vec::new();
    for (place, requirement) in &placed {
        let found = requirement.host().and_then(|needs| warning(tenant, needs, state));
        let found = found.map(|detail| format!("{place}: {detail}"));
        if let Some(found) = found.filter(|found| !warnings.contains(found)) {
            warnings.push(found);
        }
    }
    warnings
}

fn warning(tenant: Option<TenantId>, needs: &HostRequirement, state: &ClusterState) -> Option<String> {
    let selector = needs.selector.as_ref()?;
    let known = registered(tenant, selector, state);
    if known.is_empty() && !names_a_node(selector) {
        return Some(format!(
            "no host matches {} yet; `escapement agent list` shows the hosts",
            described(selector)
        ));
    }
    let is_unknown = |name: &&Arc<str>| !is_node_host(name) && find(tenant, name, state).is_none();
    let unknown: Vec<&Arc<str>> = selector.names.iter().filter(is_unknown).collect();
    if !unknown.is_empty() {
        return Some(format!("there is no host {} yet", listed(&unknown)));
    }
    if let Some(agent) = known.iter().find(|agent| agent.report.slots > 0 && !agent.understands(needs)) {
        return Some(format!("a host that matches {} is {}", described(selector), unsuited(agent, needs)));
    }
    // An agent without slots is stopped or has not reported yet, so its allow list is not known.
    let refuses = |agent: &&Arc<Agent>| agent.report.slots > 0 && !agent.report.offers.satisfies(&needs.work);
    (!known.is_empty() && known.iter().all(refuses)).then(|| {
        format!("no host that matches {} allows {}", described(selector), refused(&known, &needs.work))
    })
}

/// The matching hosts in any condition. `tenant` is `None` if it has not written anything yet.
fn registered<'a>(
    tenant: Option<TenantId>,
    selector: &HostSelector,
    state: &'a ClusterState,
) -> Vec<&'a Arc<Agent>> {
    if !selector.names.is_empty() {
        let matching =
            |name: &Arc<str>| find(tenant, name, state).filter(|agent| selector.matches(name, &agent.labels));
        return selector.names.iter().filter_map(matching).collect();
    }
    let all = tenant.into_iter().chain([TenantId::CLUSTER]).flat_map(|owner| state.agents().of(owner));
    let matching = all.filter(|(name, agent)| !agent.is_revoked && selector.matches(name, &agent.labels));
    matching.map(|(_, agent)| agent).collect()
}

fn find<'a>(tenant: Option<TenantId>, name: &Arc<str>, state: &'a ClusterState) -> Option<&'a Arc<Agent>> {
    let id = agent_id(tenant.unwrap_or(TenantId::CLUSTER), name);
    state.agents().get(&id).filter(|agent| !agent.is_revoked)
}

fn names_a_node(selector: &HostSelector) -> bool {
    selector.labels.is_empty() && selector.names.iter().any(|name| is_node_host(name))
}

pub(super) fn described(selector: &HostSelector) -> String {
    let labels: Vec<String> = selector.labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let names = listed(&Vec::from_iter(&selector.names));
    match (labels.is_empty(), names.is_empty()) {
        (true, true) => "`hosts`".to_owned(),
        (true, false) => names,
        (false, true) => format!("`{}`", labels.join(",")),
        (false, false) => format!("{names} with `{}`", labels.join(",")),
    }
}

pub(super) fn listed(names: &[&Arc<str>]) -> String {
    crate::context::wording::listed(names.iter().map(|name| format!("`{name}`")), NAMES_SHOWN_MAX)
}

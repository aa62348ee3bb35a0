//! The hosts and steps that `if_offline: skip` has left out of a task's runs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_domain::hosts::HostSelector;
use escapement_domain::monitoring::ledger::{LeftOut, Place};
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::state::Task;
use escapement_domain::workflows::Plan;

use super::{NAMES_SHOWN_MAX, Problem, ProblemKind, Remedy};
use crate::context::caller::Caller;
use crate::context::wording::listed;

/// The hosts that a command names. Beyond that, the task is run on all of its hosts.
const NAMED_HOSTS_MAX: usize = 10;

/// The places that the task still has, each with its hosts. Nobody can make up for any other.
fn current_places(task: &Task, state: &ClusterState) -> BTreeMap<Place, Vec<Arc<str>>> {
    let matching = |selector: &HostSelector| state.hosts_matching(task.tenant, selector);
    let mut places = BTreeMap::new();
    if !task.rules.is_workflow() {
        return places;
    }
    for step in Plan::of_sealed(&task.definition).steps {
        if let Some(hosts) = &step.each_host {
            places
                .extend(matching(&hosts.selector).into_iter().map(|it| (Place::Host(it.clone()), vec![it])));
        } else if let Some(selector) = step.rules.requirement.host().and_then(|it| it.selector.as_ref()) {
            places.insert(Place::Step(step.name.clone()), matching(selector));
        }
    }
    places
}

pub(super) fn problem(
    caller: &Caller,
    task: &Task,
    mut places: BTreeMap<Place, LeftOut>,
    state: &ClusterState,
) -> Option<Problem> {
    let current = current_places(task, state);
    places.retain(|place, _| current.contains_key(place));
    let since = places.values().map(|left_out| left_out.since).min()?;
    let run = places.values().max_by_key(|left_out| left_out.at)?.run;
    let hosts = BTreeSet::from_iter(places.keys().flat_map(|place| &current[place]).cloned());

    let names = places.keys().map(|place| match place {
        Place::Host(name) => format!("the host `{name}`"),
        Place::Step(name) => format!("the step `{name}`"),
    });
    let cause = format!("`if_offline: skip` left out {}", listed(names, NAMES_SHOWN_MAX));

    let id = run.to_string();
    let mut arguments = vec!["task", "run", "--like", &id];
    if hosts.len() <= NAMED_HOSTS_MAX && places.keys().all(|place| matches!(place, Place::Host(_))) {
        arguments.extend(hosts.iter().flat_map(|host| ["--on", &**host]));
    }
    let remedy = Remedy::of("run what was left out", &arguments);

    let name = caller.name_by_id(state, task.tenant, task.id);
    Some(Problem {
        remedies: vec![remedy],
        hosts: hosts.into_iter().collect(),
        execution: Some(run),
        ..Problem::of_task(ProblemKind::LeftOut, task.id, &name, cause, since)
    })
}

//! Finds the calls with which a rollout would do the work of all its hosts once for each host.
//!
//! A rollout makes each call once for each host, and the called task has its own `hosts`. A call is refused only if the selectors
//! show that it reaches the rollout's hosts, and if it does not say for which host it is made.

use std::collections::BTreeSet;

use escapement_base::identifier::TaskId;
use escapement_domain::hosts::HostSelector;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::workflows::Call;
use escapement_formats::json::ValidationError;

use super::call_values::placed_calls;

/// The selectors of all that runs on each host in a task, or in the tasks that it calls.
#[must_use]
pub fn fleets_of(task: TaskId, find: &dyn Fn(TaskId) -> Option<Definition>) -> BTreeSet<HostSelector> {
    let mut fleets = BTreeSet::new();
    let mut pending = vec![task];
    let mut seen = BTreeSet::new();
    while let Some(id) = pending.pop() {
        let Some(definition) = seen.insert(id).then(|| find(id)).flatten() else { continue };
        for step in definition.steps().iter().filter(|step| definition.has_host_axis(step)) {
            let hosts = step.hosts.as_deref().filter(|it| it.is_each()).or(definition.hosts.as_deref());
            fleets.extend(hosts.map(|it| it.selector.clone()));
        }
        pending.extend(placed_calls(&definition).map(|(_, call)| call.task));
    }
    fleets
}

/// Whether a call of `caller` repeats work on the hosts of a rollout, if the called task runs on each host of `fleets`.
#[must_use]
pub fn repeats_fleet(caller: &Definition, call: &Call, fleets: &BTreeSet<HostSelector>) -> bool {
    let Some(hosts) = &caller.hosts else { return false };
    let own = &hosts.selector;
    let selects_own = |fleet: &HostSelector| {
        if own.names.is_empty() {
            fleet.names.is_empty()
                && fleet.labels.iter().all(|(name, value)| own.labels.get(name) == Some(value))
        } else {
            own.names.iter().any(|name| fleet.matches(name, &own.labels))
        }
    };
    let passes_host = call.parameters.values().any(|value| value.contains("matrix.host"));
    caller.is_rollout() && !passes_host && fleets.iter().any(selects_own)
}

/// The error of such a call, with the names of both tasks.
#[must_use]
pub fn repeated_fleet_error(rollout: &str, called: &str) -> String {
    format!(
        "the rollout `{rollout}` calls `{called}` once for each host, and every call would run on each of those hosts; \
         copy the steps into the rollout, or call the task from a workflow without `hosts`. If that is meant, pass \
         `{{{{matrix.host}}}}` to a parameter of the call"
    )
}

/// The errors of a definition's own calls.
pub(super) fn errors(
    definition: &Definition,
    find: &dyn Fn(TaskId) -> Option<Definition>,
) -> Vec<ValidationError> {
    let mut errors = Vec::new();
    if !definition.is_rollout() {
        return errors;
    }
    for (place, call) in placed_calls(definition) {
        if repeats_fleet(definition, call, &fleets_of(call.task, find))
            && let Some(called) = find(call.task)
        {
            let detail = repeated_fleet_error(definition.name.unscoped(), called.name.unscoped());
            errors.push(ValidationError { pointer: format!("{place}/task"), detail });
        }
    }
    errors
}

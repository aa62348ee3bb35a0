//! Who may use agents: saving a task with `hosts` needs a permission, and an API key can be limited to host labels.
//!
//! The limit is checked against the task's selectors and not against the hosts that match now, so it also holds for
//! agents that join or are relabelled later.

use escapement_domain::agent::Hosts;
use escapement_domain::security::KeyLimits;
use escapement_domain::task::definition::Definition;
use escapement_domain::task::state::Task;
use escapement_formats::json::ValidationError;
use escapement_security::{Permission, Principal};

/// Every `hosts` of a definition, with its pointer.
fn placed_hosts(definition: &Definition) -> impl Iterator<Item = (String, &Hosts)> {
    let steps = definition.action.steps().iter();
    let of_steps =
        steps.filter_map(|step| Some((format!("/action/steps/{}/hosts", step.name), step.hosts.as_deref()?)));
    definition.hosts.as_deref().map(|hosts| ("/hosts".to_owned(), hosts)).into_iter().chain(of_steps)
}

/// A validation error for each `hosts` that the principal may not save.
pub(crate) fn missing_host_rights(
    principal: &Principal,
    definition: &Definition,
    pointer: &str,
) -> Vec<ValidationError> {
    let limits = principal.limits.as_ref();
    let detail = match principal.may(Permission::UseAgents) {
        Err(denied) => denied.to_string(),
        Ok(())
            if limits.is_some_and(|limits| limits.restricts_resources() && limits.host_labels.is_empty()) =>
        {
            "an API key that is limited to labels or queues can only choose hosts if it has host labels too"
                .into()
        }
        Ok(()) => return Vec::new(),
    };
    let error = |(place, _)| ValidationError { pointer: format!("{pointer}{place}"), detail: detail.clone() };
    placed_hosts(definition).map(error).collect()
}

/// The pointers at which a definition exceeds a key's host labels. A key without task labels has no other scope, so
/// its tasks must choose hosts.
pub(super) fn beyond_host_labels(limits: &KeyLimits, definition: &Definition) -> Vec<String> {
    if limits.host_labels.is_empty() {
        return Vec::new();
    }
    if limits.labels.is_empty() && placed_hosts(definition).next().is_none() {
        return vec!["/hosts".into()];
    }
    let is_within = |hosts: &Hosts| {
        limits.host_labels.iter().all(|label| {
            let Some((name, value)) = label.split_once('=') else { return false };
            hosts.selector.labels.get(name).is_some_and(|found| **found == *value)
        })
    };
    let beyond = placed_hosts(definition).filter(|(_, hosts)| !is_within(hosts));
    beyond.map(|(place, _)| format!("{place}/match")).collect()
}

/// Whether a task is within a key's host labels.
pub(super) fn allows_hosts_of(limits: &KeyLimits, task: &Task) -> bool {
    limits.host_labels.is_empty()
        || task
            .definition
            .open_definition()
            .is_ok_and(|definition| beyond_host_labels(limits, &definition).is_empty())
}

//! Authorizes what a definition really runs: each step with its action, hosts and secrets.
//!
//! Host labels are checked against a step's selector and not against the hosts that match now, so the limit also holds
//! for agents that join or are relabelled later. The host itself checks the program, its user and its directory.

use escapement_domain::base::collecting::SharedSort as _;
use escapement_domain::hosts::Hosts;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tenants::security::KeyLimits;
use escapement_formats::json::ValidationError;
use escapement_security::{Permission, Principal};

use super::AccessService;
use super::builtin_rights::missing_rights;
use super::scope::Scope;
use super::task_rights::OwnedTask;
use crate::context::caller::Caller;
use crate::tasks::authorship::{borrowed_identity, label_limit};

/// What a caller does with a definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StepUse {
    /// Creates or changes it, and so chooses what runs.
    Save,
    /// Starts or retries it. Its secrets and builtins are checked against its author when an attempt starts.
    Run,
}

/// Where each step that has an action or a call runs, with the pointer of the `hosts` that it has or lacks.
fn placements(definition: &Definition) -> Vec<(String, Option<&Hosts>)> {
    let steps = definition.action.steps();
    if steps.is_empty() {
        return vec![("/hosts".into(), definition.hosts.as_deref())];
    }
    let placed = steps.iter().filter(|step| step.approval().is_none() && step.wait().is_none()).map(|step| {
        let hosts = definition.hosts_of(step);
        let is_inherited = step.hosts.is_none() && hosts.is_some();
        (if is_inherited { "/hosts".into() } else { format!("/action/steps/{}/hosts", step.name) }, hosts)
    });
    placed.collect()
}

/// The pointer at which a step is beyond a key's host labels. A key without task labels has no other scope, so all
/// its steps must choose hosts.
fn beyond_host_labels(limits: &KeyLimits, place: &str, hosts: Option<&Hosts>) -> Option<String> {
    let Some(hosts) = hosts else {
        return (!limits.host_labels.is_empty() && limits.labels.is_empty()).then(|| place.to_owned());
    };
    let is_selected = |label: &std::sync::Arc<str>| {
        let Some((name, value)) = label.split_once('=') else { return false };
        hosts.selector.labels.get(name).is_some_and(|found| **found == *value)
    };
    (!limits.host_labels.iter().all(is_selected)).then(|| format!("{place}/match"))
}

/// Why a principal may not use one step's hosts.
fn refused_hosts(
    principal: &Principal,
    usage: StepUse,
    place: &str,
    hosts: Option<&Hosts>,
) -> Option<(String, String)> {
    let limits = principal.limits.as_deref();
    if let Some((limits, place)) = limits.and_then(|it| Some((it, beyond_host_labels(it, place, hosts)?))) {
        let labels = limits.host_labels.join(", ");
        return Some((
            place,
            format!("this API key can only use steps and tasks whose `hosts.match` includes {labels}"),
        ));
    }
    if usage == StepUse::Run || hosts.is_none() {
        return None;
    }
    if limits.is_some_and(|limits| limits.restricts_resources() && limits.host_labels.is_empty()) {
        let detail = "a grant cannot choose hosts, and an API key that is limited to labels or queues only if it has host labels too";
        return Some((place.to_owned(), detail.into()));
    }
    Some((place.to_owned(), principal.may(Permission::UseAgents).err()?.to_string()))
}

/// Whether every step of a task is within a key's host labels.
pub(super) fn allows_hosts_of(limits: &KeyLimits, task: OwnedTask<'_>) -> bool {
    let is_within = |definition: &Definition| {
        let placed = placements(definition);
        // A workflow of approvals has no hosts by which the key could select it.
        (!placed.is_empty() || !limits.labels.is_empty())
            && placed.iter().all(|(place, hosts)| beyond_host_labels(limits, place, *hosts).is_none())
    };
    limits.host_labels.is_empty() || task.definition().as_deref().is_some_and(is_within)
}

impl AccessService<'_> {
    /// A validation error for everything in a definition that the caller may not use in a task of `owner`.
    pub(crate) fn refused_steps(
        self,
        caller: &Caller,
        usage: StepUse,
        owner: &str,
        definition: &Definition,
        pointer: &str,
    ) -> Vec<ValidationError> {
        let (principal, action) = (&caller.principal, &definition.action);
        let error = |(place, detail)| ValidationError { pointer: format!("{pointer}{place}"), detail };
        let mut errors = Vec::new();
        if !Scope::of(principal).selects(OwnedTask::written(owner, definition)) {
            let verb = if usage == StepUse::Save { "write" } else { "run" };
            let labels = label_limit(principal).join(", ");
            let detail = format!("this API key can only {verb} tasks with the labels {labels}");
            errors.push(error(("/labels".to_owned(), detail)));
        }
        let mut placed = placements(definition);
        if placed.is_empty() {
            placed.push(("/hosts".into(), None));
        }
        errors.extend(
            placed
                .iter()
                .filter_map(|(place, hosts)| refused_hosts(principal, usage, place, *hosts))
                .map(error),
        );
        errors.shared_sort_by(|one, other| one.pointer.cmp(&other.pointer));
        errors.dedup();
        if usage == StepUse::Run {
            return errors;
        }
        let mut missing = missing_rights(principal, action, pointer);
        if missing.is_empty() && principal.subject != owner {
            missing = self.rights_that_the_key_lacks(caller.tenant(), owner, definition, pointer);
        }
        errors.extend(missing);
        if crate::tasks::authorship::may_use_secrets(action) {
            let user = self.secret_service().secret_user(caller, owner, definition.author.as_deref());
            errors.extend(self.secret_service().secrets_out_of_scope(
                caller.tenant(),
                &user,
                action,
                pointer,
            ));
            if *user.subject != *owner && !user.labels.is_empty() {
                errors.extend(borrowed_identity(owner, action, pointer));
            }
        }
        errors
    }
}

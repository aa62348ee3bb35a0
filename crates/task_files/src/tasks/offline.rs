//! Validation of `offline`: a host must be able to start the task without the cluster.
//!
//! Does not contain: the checks for secrets and for the tenant's limits, which the service makes.

use std::ops::RangeInclusive;

use escapement_base::timestamp::Span;
use escapement_domain::hosts::is_node_host;
use escapement_domain::tasks::definition::{Definition, MisfirePolicy, Overlap};
use escapement_formats::json::{Field, ValidationErrors};

/// The allowed values of `offline`.
pub(super) const OFFLINE_RANGE: RangeInclusive<Span> = Span::minutes(1)..=Span::hours(31 * 24);

/// Checks `offline` against the rest of the definition.
pub(super) fn check(definition: &Definition, task: &Field<'_>, errors: &mut ValidationErrors) {
    if definition.offline.is_none() {
        return;
    }
    for requirement in unmet_requirements(definition) {
        errors.add(task.pointer_to("offline"), format!("`offline` requires {requirement}"));
    }
    let enforced = "only the cluster can enforce it";
    let supplied = "only the cluster can supply the values";
    for (name, is_set, reason) in [
        ("parameters", !definition.parameters.is_empty(), supplied),
        ("inputs", !definition.inputs.is_empty(), supplied),
        ("resources", !definition.resources.is_empty(), enforced),
        ("max_concurrent", definition.max_concurrent.is_some(), enforced),
        ("circuit_breaker", definition.circuit_breaker.is_some(), enforced),
        ("deadline", definition.deadline.is_some(), enforced),
        ("max_runs", definition.max_runs.is_some(), "only the cluster can enforce it; use `end_at`"),
        (
            "execution_timeout",
            definition.execution_timeout.is_some(),
            "use `timeout`, which the host enforces",
        ),
    ] {
        if is_set {
            errors.add(task.pointer_to(name), format!("`{name}` is not allowed with `offline`: {reason}"));
        }
    }
    if definition.retry.max_attempts > 1 {
        let detail = "`max_attempts` must be 1 with `offline`: the host starts each occurrence at most once";
        errors.add(format!("{}/max_attempts", task.pointer_to("retry")), detail);
    }
    if definition.misfire.policy == MisfirePolicy::RunAll && definition.overlap != Overlap::Allow {
        let detail = "`overlap` must be `allow` with `offline` and `misfire: run_all`: the host has no queue, and \
                      would drop the missed occurrences";
        errors.add(task.pointer_to("overlap"), detail);
    } else if task.has("overlap") && !matches!(definition.overlap, Overlap::Skip | Overlap::Allow) {
        errors.add(task.pointer_to("overlap"), "`overlap` must be `skip` or `allow` with `offline`");
    }
}

fn unmet_requirements(definition: &Definition) -> impl Iterator<Item = &'static str> {
    let is_scheduled = definition.trigger.has_schedule();
    let hosts = definition.hosts.as_deref();
    let names = hosts.map(|hosts| &hosts.selector.names);
    let host = names.filter(|names| names.len() == 1).and_then(|names| names.first());
    let is_one_action = definition.action.steps().is_empty() && definition.action.runs_on_hosts();
    [
        (is_scheduled, "a trigger of type `cron`, `interval`, `rrule` or `once`"),
        (
            !is_scheduled || definition.trigger.event().is_none(),
            "a `trigger` without events, which only the cluster receives",
        ),
        (
            !is_scheduled || definition.trigger.awaited().is_empty(),
            "a `trigger` without `after`, because only the cluster knows when other tasks end",
        ),
        (is_one_action, "an action of type `http`, `process` or `container`, and no steps"),
        (host.is_some(), "exactly one agent in `hosts.names`"),
        (host.is_none_or(|name| !is_node_host(name)), "an agent in `hosts.names`, not a node"),
        (hosts.is_none_or(|hosts| !hosts.is_each()), "`hosts.run: one`; create one task for each host"),
    ]
    .into_iter()
    .filter_map(|(is_met, requirement)| (!is_met).then_some(requirement))
}

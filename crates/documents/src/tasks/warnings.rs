//! Warnings about definitions that are valid but probably not what was intended.
//!
//! Does not contain: validation errors, or problems that only other nodes can see.

use std::path::Path;

use escapement_domain::deadline::Deadline;
use escapement_domain::json::steps;
use escapement_domain::monitor;
use escapement_domain::schedule::looks_like_quartz;
use escapement_domain::task::action::{Action, ProcessAction};
use escapement_domain::task::definition::{Definition, Delivery};
use escapement_domain::task::trigger::{Syntax, Trigger};
use escapement_executor::ProcessRules;
use escapement_formats::json::{escaped, shown};
use serde_json::Value;

use super::{Compiled, Lint, Warning, placed_actions, written};

/// The warnings about the texts of one definition.
const TEXT_WARNINGS_MAX: usize = 20;

/// Returns the warnings for a tenant's definition. `rules` are this node's.
#[must_use]
pub fn warnings(definition: &Definition, tenant: &str, rules: &ProcessRules) -> Vec<String> {
    named_warnings(definition, Some((tenant, rules))).into_iter().map(|warning| warning.text).collect()
}

/// As [`warnings`], with their names. Without a tenant and a node's rules, nothing is said about programs and users.
#[must_use]
pub fn named_warnings(definition: &Definition, node: Option<(&str, &ProcessRules)>) -> Vec<Warning> {
    let expression = definition.trigger.parts().iter().find_map(|part| match part {
        Trigger::Cron { expression, syntax: Syntax::Crontab, .. } => looks_like_quartz(expression),
        _ => None,
    });
    let expression = expression.map(|detail| format!("/trigger/expression: {detail}"));
    let program = placed_actions(&definition.action).filter_map(|(place, action)| match action {
        Action::Process(program) if !has_hosts(definition, &place) => {
            let (tenant, rules) = node?;
            of_program(program, &place, tenant, rules)
        }
        _ => None,
    });
    let losses = (definition.max_losses.is_some_and(|most| most > 1) && definition.delivery == Delivery::AtMostOnce)
        .then(|| "/retry/max_losses: has no effect, because an at_most_once execution ends with its first lost attempt".to_owned());
    let mut lenient = Lint::NeverWorks.each(super::parameters::time_warnings(definition));
    lenient.extend(Lint::NeverWorks.each(super::condition_warnings::type_warnings(definition)));

    let found = [
        Lint::CronSyntax.each(expression),
        Lint::Program.each(program),
        of_texts(definition),
        Lint::OutdatedStep.each(super::reusable::outdated_warnings(definition)),
        Lint::NoEffect.each(losses),
        Lint::Wildcard.each(super::expression::pattern_warning(definition)),
        Lint::DroppedCatchUp.each(super::overlap_warning::of_catch_up(definition)),
        Lint::DroppedStart.each(super::overlap_warning::of_overlap(definition)),
        Lint::UnreachableStep.each(super::unreachable_steps::warnings(definition)),
        Lint::Condition.each(super::condition_warnings::warnings(definition)),
        Lint::HostOrder.each(super::hosts::order_warning(definition)),
        Lint::FailureHandler.each(super::hosts::handler_warnings(definition)),
        Lint::Deadline.each(of_deadline(definition)),
        Lint::SharedWatermark.each(super::watermarks::warning(definition)),
        Lint::NoEffect.each(of_monitor(definition)),
        Lint::NeverWorks.each(of_inputs(definition)),
        lenient.into_iter().map(|warning| Warning { is_strict: false, ..warning }).collect(),
    ];
    found.concat()
}

fn of_texts(definition: &Definition) -> Vec<Warning> {
    let mut found = super::script_checks::warnings(definition);
    found.extend(super::text_warnings::warnings(definition));
    found.truncate(TEXT_WARNINGS_MAX);
    found
}

impl Compiled {
    /// The warnings that every node would give. An invalid task has only those about its texts, which need no other field.
    #[must_use]
    pub fn warnings(&self) -> Vec<Warning> {
        match &self.task {
            Some(task) if self.errors.is_empty() => named_warnings(&task.definition, None),
            Some(task) => of_texts(&task.definition),
            None => Vec::new(),
        }
    }
}

/// The warnings about the parts of a task's document that its definition does not keep.
#[must_use]
pub fn warnings_of_document(task: &Value) -> Vec<Warning> {
    let steps = written::steps_of(task).map(|(name, step)| (format!("/action/steps/{name}"), step));
    let owners = [(String::new(), task)].into_iter().chain(steps);
    Lint::HostNames.each(owners.filter_map(|(place, owner)| {
        Some(format!("{place}/hosts/names: {}", super::hosts::names_warning(&owner["hosts"])?))
    }))
}

/// Whether the action at a JSON Pointer runs on chosen hosts, where this node's rules do not apply.
fn has_hosts(definition: &Definition, place: &str) -> bool {
    let name = place.strip_prefix("/action/steps/").and_then(|rest| rest.strip_suffix("/action"));
    let mut steps = definition.action.steps().iter();
    definition.hosts.is_some() || steps.any(|step| step.hosts.is_some() && Some(step.name.as_str()) == name)
}

/// Warns of sources that no cause has, which are usually misspelt.
fn of_inputs(definition: &Definition) -> impl Iterator<Item = String> {
    let (root, depth, fields) = match definition.trigger {
        Trigger::After { .. } => ("tasks", 2, ["execution_id", "status", "result"]),
        _ => ("event", 1, ["name", "payload", "at"]),
    };
    definition.inputs.iter().filter_map(move |(target, source)| {
        let steps = steps(source)?;
        let exists = steps.first()? == root && steps.get(depth).is_none_or(|field| fields.contains(&field.as_str()));
        let prefix = if depth == 2 { "/tasks/TASK" } else { "/event" };
        (!exists).then(|| {
            let (target, source, fields) = (escaped(target), shown(source), fields.join(", "));
            format!("/inputs/{target}: `{source}` is always null; the cause has only these below {prefix}: {fields}")
        })
    })
}

fn of_monitor(definition: &Definition) -> Option<String> {
    let is_monitor = definition.queue_timeout.is_some()
        && matches!(&definition.action, Action::Queue { queue, .. } if queue == monitor::QUEUE);
    (is_monitor && definition.retry.max_attempts > 1).then(|| {
        "/retry: has no effect, because a monitor's job runs elsewhere and is never retried".to_owned()
    })
}

fn of_deadline(definition: &Definition) -> Option<String> {
    match definition.deadline? {
        deadline @ Deadline::TimeOfDay(_) if !definition.has_zone() && !definition.joins_by_date() => {
            Some(format!(
                "/deadline: {deadline} is in UTC, because the trigger has no `timezone`, which only `cron`, `rrule` and `after` take"
            ))
        }
        Deadline::After(span) if span <= definition.jitter => {
            Some("/deadline: is not longer than jitter, so it can pass before the execution starts".into())
        }
        Deadline::TimeOfDay(_) | Deadline::After(_) => None,
    }
}

/// Returns why an attempt would fail on this node, if this node is allowed to run the program.
fn of_program(action: &ProcessAction, place: &str, tenant: &str, rules: &ProcessRules) -> Option<String> {
    let is_name = action.extension.script.is_some() && !action.program.starts_with('/');
    if !is_name {
        rules.policy.check(&action.program).ok()?;
    }
    if let Err(detail) = rules.users.choose(tenant, action.user.as_deref()) {
        return Some(format!("{place}: {detail}"));
    }
    if let (Some(sandbox), Some(directory)) = (&rules.files.sandbox, &action.directory)
        && sandbox.excludes(Path::new(directory))
    {
        return Some(format!(
            "{place}/directory: execution.sandbox of this node does not list `{}`",
            shown(directory)
        ));
    }
    // A path that cannot be checked may still exist.
    let is_missing = !is_name && matches!(Path::new(&action.program).try_exists(), Ok(false));
    is_missing.then(|| {
        format!("{place}/program: there is no `{}` on this node, which would run it", action.program)
    })
}

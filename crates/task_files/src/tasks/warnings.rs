//! Warnings about definitions that are valid but probably not what was intended.
//!
//! Does not contain: validation errors, or problems that only other nodes can see.

use std::path::Path;

use escapement_domain::monitoring::deadline::Deadline;
use escapement_domain::tasks::action::{Action, ProcessAction};
use escapement_domain::tasks::definition::Definition;
use escapement_executor::ProcessRules;
use escapement_formats::json::shown;

use super::{Compiled, Lint, Warning, placed_actions};

/// The warnings about the texts of one definition.
const TEXT_WARNINGS_MAX: usize = 20;

/// Returns the warnings for a definition. Without a tenant and a node's rules, nothing is said about programs and users.
#[must_use]
pub fn named_warnings(definition: &Definition, node: Option<(&str, &ProcessRules)>) -> Vec<Warning> {
    let program = placed_actions(&definition.action).filter_map(|(place, action)| match action {
        Action::Process(program) if !has_hosts(definition, &place) => {
            let (tenant, rules) = node?;
            of_program(program, &place, tenant, rules)
        }
        _ => None,
    });

    let found = [
        Lint::Program.each(program),
        of_texts(definition),
        Lint::OutdatedStep.each(super::reusable::outdated_warnings(definition)),
        Lint::Deadline.each(of_deadline(definition)),
    ];
    found.concat()
}

fn of_texts(definition: &Definition) -> Vec<Warning> {
    let mut found = super::script_checks::warnings(definition);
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

/// Whether the action at a JSON Pointer runs on chosen hosts, where this node's rules do not apply.
fn has_hosts(definition: &Definition, place: &str) -> bool {
    let name = place.strip_prefix("/action/steps/").and_then(|rest| rest.strip_suffix("/action"));
    let mut steps = definition.action.steps().iter();
    definition.hosts.is_some() || steps.any(|step| step.hosts.is_some() && Some(step.name.as_str()) == name)
}

fn of_deadline(definition: &Definition) -> Option<String> {
    let deadline = definition.deadline.filter(|deadline| matches!(deadline, Deadline::TimeOfDay(_)))?;
    (!definition.has_zone() && super::joins::predecessors(definition).is_empty()).then(|| {
        format!(
            "/deadline: {deadline} is in UTC, because the trigger has no `timezone`, which only `cron`, `rrule` and `after` take"
        )
    })
}

/// Returns why an attempt would fail on this node, if this node is allowed to run the program.
fn of_program(action: &ProcessAction, place: &str, tenant: &str, rules: &ProcessRules) -> Option<String> {
    let is_name = action.setup.script.is_some() && !action.program.starts_with('/');
    if !is_name {
        rules.policy.check(&action.program).ok()?;
    }
    if let Err(detail) = rules.users.choose(tenant, action.user.as_deref()) {
        return Some(format!("{place}: {detail}"));
    }
    if let (Some(sandbox), Some(directory)) = (&rules.files.sandbox, &action.directory)
        && !escapement_base::braces::occur_in(directory)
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

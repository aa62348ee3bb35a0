//! Checks where a task uses its secret parameters and its files.
//!
//! Invariant: a secret value is known only to an attempt, so nothing that the cluster decides or records may depend on it.

use escapement_base::identifier::TaskId;
use escapement_base::template::value_references;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::parameter_kinds::{ParameterKind, artifact_source};
use escapement_domain::tasks::parameters::Parameter;
use escapement_domain::tasks::texts::{References, Text};
use escapement_formats::json::{Field, ValidationError, ValidationErrors, shown};
use escapement_formats::pattern::ArtifactPattern;
use escapement_schedule::trigger::Trigger;
use escapement_security::credentials::base_reference;

use super::placed_actions;
use super::step_reads::{self, Read};
use super::steps::placed_steps;

const ONLY_ATTEMPTS: &str = "is secret, so it can stand only where `{{secrets.NAME}}` can";

/// Checks a task, and marks it if older releases could not run it.
pub(super) fn check(definition: &mut Definition, task: &Field<'_>, errors: &mut ValidationErrors) {
    let secrets = Vec::from_iter(ParameterKind::Secret.names(&definition.parameters).cloned());
    let files = Vec::from_iter(ParameterKind::File.names(&definition.parameters).cloned());
    let has_base = definition
        .action
        .leaves()
        .any(|it| matches!(it, Action::Http(call) if base_reference(&call.url).is_some()));
    let has_parameters = !secrets.is_empty() || !files.is_empty();
    definition.has_special_values = has_parameters || has_base;
    if !has_parameters {
        return;
    }

    for name in secrets.iter().chain(&files) {
        let parameter = &definition.parameters[name];
        let is_artifact = parameter.from.as_deref().and_then(artifact_source).is_some();
        let has_source = parameter.default.is_some() || parameter.from.is_some();
        let detail = match files.contains(name) {
            true if parameter.default.is_some() => "a file has no `default`",
            true if is_artifact => continue,
            true if has_source || definition.trigger != Trigger::Manual => {
                "a file comes from a manual start, or with an `after` trigger `from: /tasks/TASK/artifacts/PATH`"
            }
            false if has_source => {
                "a secret parameter has neither `default` nor `from`, because each start gives it"
            }
            false if definition.trigger != Trigger::Manual => {
                "no trigger can give a secret parameter, so its task must be a manual one"
            }
            _ => continue,
        };
        errors.add(format!("{}/parameters/{name}", task.pointer), detail);
    }
    if let Some(limits) =
        definition.per_key.as_ref().filter(|it| secrets.iter().any(|name| **name == *it.parameter))
    {
        errors.add(task.pointer_to("per_key"), format!("`{}` {ONLY_ATTEMPTS}", limits.parameter));
    }

    definition.visit_texts(&mut |text| {
        if let Some(detail) = misuse(&text, &secrets, &files) {
            errors.add(format!("{}{}", task.pointer, text.pointer()), detail);
        }
    });
    for (place, step) in placed_steps(task, definition.action.steps()) {
        if let Some(name) =
            step_reads::of(step).iter().filter_map(Read::parameter).find(|name| secrets.contains(name))
        {
            errors.add(place, format!("`{name}` {ONLY_ATTEMPTS}, and not in a condition or a matrix"));
        }
    }
    for (place, action) in placed_actions(&definition.action) {
        let detail = match action {
            Action::Container(container, _) if container.kubernetes.is_some() && !files.is_empty() => {
                "a Kubernetes Job cannot get the file of a parameter; pass it a URL"
            }
            Action::Queue { queue, .. } if !queue.is_empty() && definition.action.steps().is_empty() => {
                "an external worker gets neither secret parameters nor files"
            }
            _ => continue,
        };
        errors.add(format!("{}{place}", task.pointer), detail);
    }
}

/// The errors for the files whose paths a predecessor, which `find` returns if it exists, never keeps.
pub(super) fn artifact_errors(
    definition: &Definition,
    find: &dyn Fn(TaskId) -> Option<Definition>,
) -> Vec<ValidationError> {
    let error = |(name, parameter): (&String, &Parameter)| {
        let (task, path) = artifact_source(parameter.from.as_deref()?)?;
        let predecessor = find(task.parse().ok()?).filter(|it| !may_keep(it, &path))?;
        let advice = if predecessor.has_steps() { ", which begins with the name of a step" } else { "" };
        let detail = format!(
            "`{}` is not among the `artifacts` of `{}`, so every run would fail; add it there, or correct the path{advice}",
            shown(&path),
            predecessor.name.unscoped()
        );
        Some(ValidationError { pointer: format!("/parameters/{name}/from"), detail })
    };
    definition.parameters.iter().filter_map(error).collect()
}

fn may_keep(definition: &Definition, path: &str) -> bool {
    let keeps = |action: &Action, path: &str| {
        let (patterns, junit) = match action {
            Action::Process(it) => (&it.artifacts, &it.junit),
            Action::Container(it, _) => (&it.artifacts, &it.junit),
            // The target of a call and a worker can upload any file.
            other => return matches!(other, Action::Http(_) | Action::Queue { .. }),
        };
        patterns
            .iter()
            .chain(junit)
            .any(|pattern| ArtifactPattern::new(pattern).is_ok_and(|it| it.matches(path)))
    };
    // A step, an item of its matrix and a host each add a directory.
    let is_below =
        |action: &Action, path: &str| path.match_indices('/').any(|(at, _)| keeps(action, &path[at + 1..]));
    match definition.action.steps() {
        [] => keeps(&definition.action, path) || definition.has_steps() && is_below(&definition.action, path),
        steps => steps.iter().any(|step| {
            path.split('/').next() == Some(&step.name)
                && (step.call().is_some() || step.action().is_some_and(|action| is_below(action, path)))
        }),
    }
}

/// What is wrong with the first reference in a text that cannot have its parameter.
fn misuse(text: &Text<'_>, secrets: &[String], files: &[String]) -> Option<String> {
    if matches!(text.references, References::Literal | References::Refused) {
        return None;
    }
    let is_of_program =
        ["args", "env", "stdin", "command", "entrypoint", "interpreter"].contains(&text.field);
    value_references(text.value).into_iter().find_map(|(range, reference)| {
        let path = reference.path()?;
        let is_among = |names: &[String]| match path[..] {
            ["parameters"] => !names.is_empty(),
            ["parameters", name, ..] => names.iter().any(|other| other == name),
            _ => false,
        };
        let detail = if is_among(secrets) && text.references != References::Secrets {
            ONLY_ATTEMPTS
        } else if is_among(files) && text.references != References::Recorded && !is_of_program {
            "is a file, which only a program or a call of another task can get"
        } else if is_among(files) && is_of_program && path.len() > 2 {
            "has no value, because a program gets only the path of a file"
        } else {
            return None;
        };
        Some(format!("`{}` {detail}", shown(&text.value[range])))
    })
}

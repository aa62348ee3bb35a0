//! Warnings about text that would be sent other than its author expects: near misses of references.

use escapement_domain::task::action::Action;
use escapement_domain::task::definition::Definition;
use escapement_domain::task::sealed::Sealed;
use escapement_domain::{braces, run_values};
use escapement_formats::json::{escaped, nearest, shown};
use escapement_security::is_secret_name;

use super::action::document_with_inherited;
use super::parameter_references::visit_texts;
use super::program::shell_line;
use super::references::{has_values, recorded_name};
use super::{Lint, Warning, placed_actions};
use crate::import::is_imported;

/// The names in braces that are reported for one text.
const NAMES_MAX: usize = 5;

/// The roots of our references, each with the words that other tools use for it.
const ROOTS: [(&str, &[&str]); 4] = [
    ("secrets", &["secret", "Secrets", "SECRETS"]),
    ("parameters", &["parameter", "params", "param", "inputs", "input", "option"]),
    ("steps", &["step", "needs", "outputs"]),
    ("vars", &["var", "variables"]),
];

/// Names and functions in the templates of Airflow, Kestra and Ansible, each with our reference.
const FOREIGN: [(&str, &str); 10] = [
    ("ds", "run.date"),
    ("prev_ds", "run.previous_date"),
    ("logical_date", "run.scheduled_at"),
    ("execution_date", "run.scheduled_at"),
    ("secret", "secrets.NAME"),
    ("run_id", "run.id"),
    ("execution.id", "run.id"),
    ("trigger.date", "run.scheduled_at"),
    ("inventory_hostname", "matrix.host"),
    ("ansible_hostname", "matrix.host"),
];

pub(super) fn warnings(definition: &Definition) -> Vec<Warning> {
    let mut found = Vec::new();
    for (place, action) in placed_actions(&definition.action) {
        // An imported job keeps the texts that it had under its scheduler.
        if !is_imported(&definition.labels) {
            found.extend(of_action(definition, action, &place));
        }
    }

    let has_run = definition.has_run_references();
    if let Some(title) = &definition.title {
        found.extend(of_braces("/title", title, near_miss(title, true, true, false), has_run));
    }
    for step in definition.action.steps() {
        for (name, value) in step.call().into_iter().flat_map(|call| &call.parameters) {
            let place = format!("/action/steps/{}/call/parameters/{}", step.name, escaped(name));
            found.extend(of_braces(&place, value, None, has_run));
        }
    }
    for (_, trigger) in definition.triggers() {
        let values = trigger.parameters.as_ref().and_then(Sealed::text).unwrap_or_default();
        for reference in braces::find(values).filter(|it| root_of(it.inside).is_some()).take(NAMES_MAX) {
            let written = shown(&values[reference.range]);
            found.push(stays_text(format!(
                "/trigger: `{written}` stays text in the values of a trigger; only the `default` of a parameter can refer to the run"
            )));
        }
    }
    for (name, parameter) in &definition.parameters {
        let Some(default) = &parameter.default else { continue };
        let is_marked = definition.extension.offsets.is_some();
        let text = braces::replace(default, &mut |inside| {
            recorded_name(inside).filter(|_| is_marked).map(|_| String::new())
        });

        let is_ours = |inside: &&str| matches!(root_of(inside), Some("run" | "parameters" | "secrets"));
        let detail = braces::find(&text).map(|it| it.inside).find(is_ours).map(|inside| {
            format!(
                "`{{{{{}}}}}` stays text, because a default can refer only to the task's name and to the id, number and time of its run",
                shown(inside)
            )
        });
        found.extend(of_braces(&format!("/parameters/{}/default", escaped(name)), &text, detail, false));
    }
    found
}

fn of_action(definition: &Definition, action: &Action, place: &str) -> Vec<Warning> {
    let has_run = definition.has_run_references();
    let has_values = has_values(definition);
    let mut found = Vec::new();

    let line = if let Action::Process(process) = action { shell_line(process) } else { None };
    visit_texts(&document_with_inherited(action), place, &mut |text, pointer, _| {
        let is_script = pointer.strip_prefix(place) == Some("/script");
        let detail = near_miss(text, has_values, has_run, is_script).or_else(|| invalid_secret(text));
        let pointer = if line == Some(text) { &format!("{place}/shell") } else { pointer };
        // The other braces of a script belong to its own tools.
        found.extend(of_braces(pointer, if is_script { "" } else { text }, detail, has_run));
    });
    found
}

/// The first word of a dotted name.
fn root_of(inside: &str) -> Option<&str> {
    inside.split_once('.').map(|(root, _)| root).filter(|root| {
        root.starts_with(|first: char| first.is_ascii_alphabetic())
            && root.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'-')
    })
}

fn stays_text(text: String) -> Warning {
    Warning { is_strict: false, ..Lint::Reference.warning(text) }
}

/// A warning with a specific `detail`, and one about each other dotted name in braces that is none of ours.
fn of_braces(pointer: &str, text: &str, detail: Option<String>, has_run: bool) -> Vec<Warning> {
    let is_ours =
        |root: &str| ["secrets", "parameters", "matrix", "steps"].contains(&root) || root == "run" && has_run;
    let is_described = |inside: &str| detail.as_ref().is_some_and(|detail| detail.contains(&shown(inside)));

    let mut found = Lint::Reference.each(detail.iter().map(|detail| format!("{pointer}: {detail}")));
    let others = braces::find(text)
        .filter(|it| root_of(it.inside).is_some_and(|root| !is_ours(root)) && !is_described(it.inside));
    for other in others.take(NAMES_MAX) {
        let advice = match other.inside {
            "task.name" if !has_run => "; add `env: {}` to the task to make it one",
            "task.name" => " in this place",
            inside if inside.starts_with("task.") => "; a task has only `task.name`",
            inside if inside.starts_with("run.") => {
                "; the manual lists the values of a run, and where they work"
            }
            _ => {
                "; references begin with `parameters`, `steps`, `matrix`, `run`, `task`, `secrets` or `vars`"
            }
        };
        let written = shown(&text[other.range]);
        found.push(stays_text(format!("{pointer}: `{written}` is not a reference, and stays text{advice}")));
    }
    found
}

/// Describes the first reference to a name that no secret can have.
pub(super) fn invalid_secret(text: &str) -> Option<String> {
    braces::find(text).find_map(|found| {
        let name = found.inside.strip_prefix("secrets.").filter(|name| !is_secret_name(name))?;
        Some(format!("`{{{{secrets.{}}}}}` is not a reference: the name of a secret has only letters, digits, `-`, `_` and `.`", shown(name)))
    })
}

/// Describes the first text in braces that looks like one of our references, but stays text or keeps a `$`.
fn near_miss(text: &str, has_values: bool, has_run: bool, is_script: bool) -> Option<String> {
    braces::find(text).find_map(|found| {
        let before = &text[..found.range.start];
        let inside = found.inside;
        let is_plain = !before.ends_with('$') && !is_script;
        if let Some((_, ours)) = FOREIGN.iter().find(|(theirs, _)| inside.split('(').next() == Some(theirs)) {
            let place = if is_script { ", in `env`" } else { "" };
            let is_of_interval = inside.ends_with("ds") || inside.ends_with("_date");
            let caveat = if is_of_interval { ". Airflow 2's value is one interval earlier" } else { "" };
            return Some(format!("`{{{{{}}}}}` is not a reference, and stays text; ours is `{{{{{ours}}}}}`{place}{caveat}", shown(inside)));
        }
        let (root, rest) = inside.split_once('.').filter(|(root, _)| *root != "secrets" || !is_plain)?;
        let written = shown(inside);
        let alias = ROOTS.iter().find(|(_, aliases)| aliases.contains(&root)).map(|(ours, _)| *ours);
        let ours = alias.or_else(|| nearest(root, &["secrets", "parameters"]).filter(|ours| *ours != root && root.len() > 4));

        Some(match root {
            _ if is_script => {
                let is_foreign = ours.is_some() || root == "vars" || before.ends_with('$');
                is_foreign.then(|| format!("`{{{{{written}}}}}` stays text, because a script is not a template; pass the value in `env`"))?
            }
            _ if let Some(ours) = ours => {
                format!("`{{{{{written}}}}}` is not a reference, and stays text; did you mean `{{{{{ours}.{}}}}}`?", shown(rest))
            }
            "vars" => format!("`{{{{{written}}}}}` stays text; the command line fills it in only if the file declares `vars`"),
            "prev" | "previous" => format!(
                "`{{{{{written}}}}}` is not a reference, and stays text; give a parameter `from: /previous/result/NAME`"
            ),
            "env" => format!("`{{{{{written}}}}}` is not a reference, and stays text; a program reads the variable itself"),
            "parameters" | "matrix" | "steps" if !has_values => {
                format!("`{{{{{written}}}}}` stays text, because the task has neither `parameters` nor `steps`")
            }
            "run" if !has_run && run_values::NAMES.contains(&rest) => format!(
                "`{{{{{written}}}}}` stays text, because the task has no `script` and no `env` of its own; add `env: {{}}` \
                 to the task to make it a reference"
            ),
            "secrets" | "parameters" | "matrix" | "steps" | "run" if before.ends_with('$') => {
                format!("the `$` of `${{{{ {written} }}}}` stays in front of the value; write `{{{{{written}}}}}`")
            }
            "github" | "runner" if before.ends_with('$') => format!("`${{{{ {written} }}}}` is not a reference, and stays text"),
            _ => return None,
        })
    })
}

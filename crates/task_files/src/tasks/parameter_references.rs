//! Checks an action's references to parameters, matrix axes and steps when its task is saved.
//!
//! Does not contain: their syntax or their substitution, which the domain and the executor define.

use std::collections::BTreeMap;
use std::ops::Range;

use escapement_base::braces;
use escapement_base::template::{ValueReference, run_references, value_references};
use escapement_domain::starts::run_values;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::parameters::Parameter;
use escapement_domain::tasks::texts::{Content, References, Slot, Text, WORKSPACE};
use escapement_formats::json::{ValidationErrors, escaped, shown, suggestion};
use escapement_security::credentials::{BASE_URL_RULE, base_reference, diverts_credentials};
use serde_json::Value;

use super::compiler::Unread;
use super::parameter_commands;
use super::references::is_member;

/// The names that an action may refer to.
pub(super) struct ReferenceScope<'a> {
    /// The task's parameters.
    pub(super) parameters: &'a BTreeMap<String, Parameter>,
    /// The axes of the step's matrix.
    pub(super) axes: Vec<&'a str>,
    /// Whether an invalid field may have further axes.
    pub(super) has_unread_axes: bool,
    /// The steps that the step needs, directly or indirectly.
    pub(super) ancestors: Vec<&'a str>,
    /// The names that may follow `run.`; none if the task does not refer to its run.
    pub(super) run: &'a [&'a str],
    /// The pools of the task and of the step.
    pub(super) pools: Vec<&'a str>,
    pub(super) unread: &'a Unread,
}

/// Checks what references could choose in an action that is not a workflow. `pointer` leads to the action.
pub(super) fn check_action(
    action: &Action,
    scope: &ReferenceScope<'_>,
    pointer: &str,
    errors: &mut ValidationErrors,
) {
    super::script::check(action, scope, pointer, errors);
    match action {
        Action::Http(call) if diverts_credentials(call, scope.parameters) => {
            let field = if base_reference(&call.url).is_some() { "base_url" } else { "url" };
            let detail = format!(
                "a value cannot choose the host of a call that sends a secret, an ID token or other credentials: \
                 write the host out; {BASE_URL_RULE}"
            );
            errors.add(format!("{pointer}/{field}"), detail);
        }
        Action::Process(process) => parameter_commands::check(process, pointer, errors),
        Action::Container(container, _) => parameter_commands::check_container(container, pointer, errors),
        _ => {}
    }
}

/// Calls `visit` with each string and key of a value, its pointer, and whether it is a key.
fn visit_texts(value: &Value, pointer: &str, visit: &mut dyn FnMut(&str, &str, bool)) {
    match value {
        Value::String(text) => visit(text, pointer, false),
        Value::Array(elements) => {
            for (index, element) in elements.iter().enumerate() {
                visit_texts(element, &format!("{pointer}/{index}"), visit);
            }
        }
        Value::Object(fields) => {
            for (name, field) in fields {
                let pointer = format!("{pointer}/{}", escaped(name));
                visit(name, &pointer, true);
                visit_texts(field, &pointer, visit);
            }
        }
        _ => {}
    }
}

/// Whether a text ends inside a reference to a secret or an ID token.
fn opens_secret(text: &str) -> bool {
    braces::after_openings(braces::after_last(text)).any(is_secret)
}

/// Whether the text after a `{{` refers to a secret or an ID token, in a valid way or not.
fn is_secret(inside: &str) -> bool {
    ["secrets.", "id_token:"].iter().any(|start| inside.trim_start().starts_with(start))
}

impl ReferenceScope<'_> {
    fn run_references<'t>(&self, text: &'t str) -> Vec<(Range<usize>, ValueReference<'t>)> {
        if self.run.is_empty() { Vec::new() } else { run_references(text) }
    }

    /// Checks the references in a text of an action or a step.
    pub(super) fn check_text(&self, text: &Text<'_>, errors: &mut ValidationErrors) {
        // The workspace has its own scope, and a script its own messages.
        if text.owner == WORKSPACE || text.field == "script" {
            return;
        }
        let value = || match text.content {
            Content::Json => serde_json::from_str(text.value).unwrap_or_default(),
            _ => Value::from(text.value.as_str()),
        };
        let field = text.field.split('/').next().unwrap_or_default();
        let fixed = match text.references {
            References::Literal => return,
            References::Recorded => return self.check_template(&value(), &text.pointer(), errors),
            References::Refused if field == "parameters" => Some("the parameters of a backup".to_owned()),
            References::Refused => Some(format!("`{field}`")),
            References::Values | References::Secrets => None,
        };

        let pointer = text.pointer();
        if let Slot::Entry(name) = text.slot {
            self.check_string(name, Some(&format!("a name in `{field}`")), &pointer, errors);
        }
        visit_texts(&value(), &pointer, &mut |string, place, _| {
            self.check_string(string, fixed.as_deref(), place, errors);
        });
    }

    /// `fixed` describes the string if no value may stand in it.
    fn check_string(&self, text: &str, fixed: Option<&str>, place: &str, errors: &mut ValidationErrors) {
        for (range, reference) in value_references(text).into_iter().chain(self.run_references(text)) {
            let checked = if let Some(what) = fixed {
                Err(format!("a value cannot choose {what}: write it out"))
            } else if opens_secret(&text[..range.start]) {
                Err("a value cannot choose a secret or the audience of an ID token".to_owned())
            } else {
                self.check(reference)
            };
            if let Err(detail) = checked {
                errors.add(place, format!("`{}`: {detail}", shown(&text[range])));
            }
        }
    }

    /// Checks a title or a value of a call. The cluster substitutes their references, and records the result.
    pub(super) fn check_template(&self, value: &Value, pointer: &str, errors: &mut ValidationErrors) {
        visit_texts(value, pointer, &mut |text, place, is_key| {
            if braces::after_openings(text).any(is_secret) {
                errors.add(
                    place,
                    "this is recorded in plain text, so it cannot refer to a secret or an ID token",
                );
            }
            for (range, reference) in value_references(text).into_iter().chain(self.run_references(text)) {
                let name = reference.text().strip_prefix("run.").filter(|name| self.run.contains(name));
                let checked = if name.is_some_and(|name| !run_values::is_recorded(name))
                    || is_member(reference.text())
                {
                    Err("only an action has this value of the run".into())
                } else if is_key {
                    Err("a value cannot choose a name: write it out".into())
                } else {
                    self.check(reference)
                };
                if let Err(detail) = checked {
                    errors.add(place, format!("`{}`: {detail}", shown(&text[range])));
                }
            }
        });
    }

    fn check(&self, reference: ValueReference<'_>) -> Result<(), String> {
        let Some(path) = reference.path() else {
            return Err("expected names and list indexes separated by dots, without spaces or filters".into());
        };
        let known = |name: &str, names: &[&str], problem: &str| {
            if names.contains(&name) {
                return Ok(());
            }
            Err(match names {
                [] => format!("{problem} `{}`", shown(name)),
                _ => format!("{problem} `{}`; {}", shown(name), suggestion(name, names)),
            })
        };
        match path[..] {
            ["parameters", ..] if self.unread.lacks("parameters") => Ok(()),
            ["matrix", ..] if self.has_unread_axes => Ok(()),
            ["steps", _, "status" | "result", ..] if self.unread.has(&["needs"]) => Ok(()),
            ["run", run_values::TASK_NAME] => Ok(()),
            ["parameters", name, ..] => {
                let names: Vec<&str> = self.parameters.keys().map(String::as_str).collect();
                known(name, &names, "the task has no parameter")
            }
            ["run", "number"] if !self.run.contains(&"number") => {
                Err("a host that runs a task `offline` does not know the number; use `run.id`".into())
            }
            ["run", name @ run_values::PREVIOUS_SCHEDULED_AT] if !self.run.contains(&name) => {
                Err("a host that runs a task `offline` does not know the previous occurrence".into())
            }
            ["run", "commit"] if !self.run.contains(&"commit") => Err("this requires `workspace.git`".into()),
            ["run", run_values::MEMBER, _] if self.unread.has(&["resources"]) => Ok(()),
            ["run", run_values::MEMBER, pool] => known(pool, &self.pools, "`resources` has no pool"),
            ["run", run_values::MEMBER, ..] if !self.pools.is_empty() => {
                Err("expected `run.member.POOL`, with a pool whose name has no dot".into())
            }
            ["run", name] => known(name, self.run, "a run has no value"),
            ["run", ..] => Err(format!("expected `run.NAME`, with one of {}", self.run.join(", "))),
            ["matrix", ..] if self.axes.is_empty() => {
                Err("only a step with a `matrix` has these values; `hosts.run: each` provides `matrix.host`"
                    .into())
            }
            ["matrix", name, ..] => known(name, &self.axes, "the matrix has no axis"),
            ["steps", name, "status"] | ["steps", name, "result", ..] => {
                known(name, &self.ancestors, "`needs` does not lead to a step")
            }
            ["steps", ..] => {
                Err("expected `steps.NAME.status`, `steps.NAME.result` or a path below the result".into())
            }
            _ => Ok(()),
        }
    }
}

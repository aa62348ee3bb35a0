//! The steps that a host runs as a program of its own binary: their action, and the types of their values.
//!
//! Their inputs are variables, like those of any reusable step. [`JSON_INPUTS`] lists the values of maps that are not text.
//! It is part of `env`, so that a client which knows nothing about it sends the types back with the rest of a task.

use escapement_base::braces;
use escapement_base::codec::Since;
use escapement_base::timestamp::Span;
use escapement_domain::tasks::action::{Action, ProcessAction};
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::script::{InterpreterSource, Script};
use escapement_domain::tasks::texts::JSON_INPUTS;
use escapement_formats::json::{self, Field, Fields, Shape, ValidationErrors, shown};
use serde_json::{Value, json};

use super::{ValidationContext, placed_actions, program};

/// The time that a step gets to cancel a statement, or to remove a partial copy.
pub(super) const KILL_GRACE_DEFAULT: Span = Span::seconds(10);
const KILL_GRACE_MIN: Span = Span::seconds(5);

/// Whether an action is a built-in step.
pub(super) fn is_built_in(action: &Action) -> bool {
    action.script().is_some_and(Script::is_built_in)
}

/// Reads the fields beside the `uses` of a built-in step.
pub(super) fn read(
    name: &str,
    uses: &Field<'_>,
    fields: &mut Fields<'_>,
    context: &ValidationContext<'_>,
    errors: &mut ValidationErrors,
) -> Option<ProcessAction> {
    for replaced in ["program", "args", "shell", "interpreter"] {
        // Responses have the first two empty.
        if let Some(other) = fields.take(replaced).filter(|it| !matches!(&*it.node.compact(), "\"\"" | "[]"))
        {
            errors.add(&other.pointer, format!("the built-in step `{name}` takes no `{replaced}`"));
        }
    }
    program::offered(Script::BUILT_IN_PROGRAM, uses, context, errors);

    let script = Script::new(name, InterpreterSource::BuiltIn(Since));
    let command = (Script::BUILT_IN_PROGRAM.to_owned(), Vec::new());
    let mut action = program::read_settings(fields, uses, Some(script), Some(command), context, errors)?;
    if *action.kill_grace.get_or_insert(KILL_GRACE_DEFAULT) < KILL_GRACE_MIN {
        let detail = format!("the step `{name}` needs at least {KILL_GRACE_MIN} to stop its work");
        errors.add(fields.pointer_to("kill_grace"), detail);
    }
    Some(action)
}

/// Refuses a step whose file would be removed with the attempt's working directory.
pub(super) fn check_written_files(definition: &Definition, task: &Field<'_>, errors: &mut ValidationErrors) {
    for (place, action) in placed_actions(&definition.action).filter(|(_, action)| is_built_in(action)) {
        let Action::Process(process) = action else { continue };
        if action.workspace().is_some() || process.directory.is_some() || !process.artifacts.is_empty() {
            continue;
        }

        let input = |variable: &str| process.env.get(variable).map_or("", String::as_str);
        let mut written = Vec::new();
        match action.setup().uses.as_deref() {
            Some("copy") if input("INPUT_TO_SERVER").is_empty() => {
                written.push(("INPUT_TO", input("INPUT_TO")))
            }
            Some("sql") => {
                written.extend(["INPUT_CSV", "INPUT_JSON"].map(|variable| (variable, input(variable))));
            }
            _ => {}
        }

        for (variable, path) in written {
            // A reference may be an absolute path.
            let first = braces::find(path).next();
            let is_unknown = first.is_some_and(|it| it.range.start == 0 && !it.inside.starts_with("run."));
            if !path.is_empty() && !path.starts_with('/') && !is_unknown {
                errors.add(
                    format!("{}{place}/env/{variable}", task.pointer),
                    "this file would be removed when the step ends; write an absolute path, or give the task a \
                     `workspace`, a `directory` or `artifacts`",
                );
            }
        }
    }
}

/// Why a built-in step cannot have an `image`.
pub(super) fn image_error(name: &str) -> String {
    format!(
        "the built-in step `{name}` runs on the host itself, and not in an `image` or a Kubernetes Job; set `image` only on \
         the other steps, which share a workspace with it, or call the image's own client in a `script`"
    )
}

/// The JSON text of a value in a map, unless that value is text.
pub(super) fn json_of(value: &Field<'_>, errors: &mut ValidationErrors) -> Option<String> {
    if matches!(value.node.shape(), Shape::Number | Shape::Bool | Shape::Null) {
        return Some(value.node.text().to_owned());
    }

    let entries = value.node.entries()?;
    let [(key, digits)] = &entries[..] else { return None };
    let digits = digits.string().filter(|_| key == "number")?;
    if !json::parse(digits.as_bytes()).is_ok_and(|it| it.shape() == Shape::Number && it.text() == digits) {
        let detail = format!(
            "`{}` is not a number such as -120.50; if it is text, put it into quotes",
            shown(&digits)
        );
        errors.add(&value.pointer, detail);
    }
    Some(digits)
}

/// The inverse of [`json_of`]. A number that JSON tools would respell, such as `120.50`, becomes `{number: "120.50"}`.
pub(crate) fn written_value(json: &str) -> Value {
    match serde_json::from_str::<Value>(json) {
        Ok(value) if serde_json::to_string(&value).is_ok_and(|text| text == json) => value,
        // A mask has replaced it.
        _ if !json.contains(|it: char| it.is_ascii_digit()) => json.into(),
        _ => json!({ "number": json }),
    }
}

/// Refuses the list of typed inputs in an action that would ignore it.
pub(super) fn check_unused_types(action: &Action, fields: &Fields<'_>, errors: &mut ValidationErrors) {
    if !is_built_in(action) && action.env().is_some_and(|env| env.contains_key(JSON_INPUTS)) {
        let place = format!("{}/{JSON_INPUTS}", fields.pointer_to("env"));
        errors.add(place, format!("the scheduler sets `{JSON_INPUTS}` itself; leave it out"));
    }
}

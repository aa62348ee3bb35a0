//! Checks the values of a definition's calls against the parameters of the called tasks.

use escapement_base::braces;
use escapement_base::identifier::TaskId;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::parameter_kinds::ParameterKind;
use escapement_domain::workflows::Call;
use escapement_formats::json::{ValidationError, escaped};

/// The calls of a definition, each with its JSON Pointer.
pub fn placed_calls(definition: &Definition) -> impl Iterator<Item = (String, &Call)> {
    let steps = definition.action.steps().iter();
    steps.filter_map(|step| Some((format!("/action/steps/{}/call", step.name), step.call()?)))
}

/// The values that do not match the parameters of a called task, which `find` returns if it exists.
pub(super) fn call_errors(
    definition: &Definition,
    find: &dyn Fn(TaskId) -> Option<Definition>,
) -> Vec<ValidationError> {
    let mut errors = Vec::new();
    for (place, call) in placed_calls(definition) {
        let Some(called) = find(call.task) else { continue };
        let task = called.name.unscoped();
        let mut refuse =
            |field: &str, detail| errors.push(ValidationError { pointer: format!("{place}{field}"), detail });

        if let Some(name) = ParameterKind::Secret.names(&called.parameters).next() {
            let detail = format!(
                "the values of a call are recorded in plain text, so it cannot give `{task}` the secret parameter `{name}`"
            );
            refuse("/task", detail);
            continue;
        }
        for name in call.parameters.keys().filter(|name| !called.parameters.contains_key(*name)) {
            let detail =
                format!("`{task}` has no such parameter; declare it there first, or in the same `apply`");
            refuse(&format!("/parameters/{}", escaped(name)), detail);
        }

        // Only a task that refers to its own run stores its zone for the tasks that it calls.
        let takes_zone = called.offsets.is_some() && !called.has_zone();
        let lacks_zone = takes_zone && definition.offsets.is_none() && !definition.is_in_utc();
        for (name, parameter) in
            called.parameters.iter().filter(|(name, _)| !call.parameters.contains_key(*name))
        {
            if parameter.default.is_none() && parameter.from.as_deref() != Some("/scheduled_at") {
                refuse("", format!("`{task}` needs a value for its parameter `{name}`"));
            } else if lacks_zone && parameter.default.as_deref().is_some_and(braces::occur_in) {
                let detail = format!(
                    "the default of `{name}` in `{task}` cannot have a date in the zone of this task; pass the value, as in \
                     `{name}: \"{{{{run.date}}}}\"`"
                );
                refuse("", detail);
            }
        }
    }
    errors
}

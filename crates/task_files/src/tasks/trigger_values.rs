//! The `parameters` of schedules and events: the values that a trigger gives its task.

use escapement_base::limits::PARAMETER_VALUES_BYTES_MAX;
use escapement_base::timestamp::Timestamp;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::parameter_kinds::ParameterKind;
use escapement_domain::tasks::parameters::by_name;
use escapement_domain::tasks::trigger_options::TriggerOptions;
use escapement_formats::json::{Field, Shape, ValidationErrors};
use escapement_schedule::trigger::Trigger;

use super::{coincidence, given_values, literal_braces};

const VALUES_KEY: &str = "parameters";

/// The parts of a valid trigger as they were written.
pub(super) fn written_parts<'a>(task: &Field<'a>, errors: &mut ValidationErrors) -> Option<Vec<Field<'a>>> {
    let mut trigger = Field::indexed(task.field("trigger")?, task.pointer_to("trigger"));
    if let Some(list) = trigger.field("schedules").filter(|list| list.shape() == Shape::List) {
        trigger = Field::new(list, trigger.pointer_to("schedules"));
    }
    if trigger.node.shape() == Shape::List { trigger.elements(errors) } else { Some(vec![trigger]) }
}

/// Validates the values of each part against the task's parameters, and stores them.
pub(super) fn read(
    definition: &mut Definition,
    task: &Field<'_>,
    now: Timestamp,
    errors: &mut ValidationErrors,
) {
    // Finding the parts parses the task again.
    match definition.trigger {
        Trigger::Manual | Trigger::Timer { .. } => return,
        Trigger::After { .. } if definition.parameters.is_empty() => return,
        _ => {}
    }

    let before = errors.len();
    let parts = written_parts(task, errors).unwrap_or_default();
    let mut bytes = 0;
    for (position, part) in parts.iter().enumerate() {
        let Some(written) = part.field(VALUES_KEY) else { continue };
        bytes += written.compact().len();
        if bytes > PARAMETER_VALUES_BYTES_MAX {
            let detail = format!(
                "the values of all triggers may have at most {PARAMETER_VALUES_BYTES_MAX} bytes of JSON"
            );
            return errors.add(part.pointer_to(VALUES_KEY), detail);
        }

        match given_values(&definition.parameters, written) {
            Ok(None) => {}
            Ok(Some(values)) => {
                let values =
                    literal_braces::read_trigger_values(values, &part.pointer_to(VALUES_KEY), errors);
                definition.trigger_options.resize(parts.len(), TriggerOptions::default());
                definition.trigger_options[position].parameters = Some(values);
            }
            Err(invalid) => {
                for error in invalid {
                    errors.add(format!("{}{}", part.pointer, error.pointer), error.detail);
                }
            }
        }
    }

    if errors.len() == before {
        check_complete(definition, task, &parts, errors);
        if definition.has_schedule_values() {
            coincidence::check(definition, &parts, now, errors);
        }
    }
}

/// Each part that starts the task by itself must leave no parameter without a value.
fn check_complete(
    definition: &Definition,
    task: &Field<'_>,
    parts: &[Field<'_>],
    errors: &mut ValidationErrors,
) {
    let before = errors.len();
    for ((part, options), written) in definition.triggers().zip(parts) {
        let given = by_name(options.parameters.as_ref());
        let lacks_event = part.event().is_none() && definition.trigger.event().is_some();
        let lacks_tasks = part.awaited().is_empty() && !definition.trigger.awaited().is_empty();
        for (name, parameter) in &definition.parameters {
            let problem = match &parameter.from {
                _ if parameter.default.is_some() || given.contains_key(name) => continue,
                // These have their own error.
                _ if ParameterKind::of(parameter) != ParameterKind::Plain => continue,
                None => "this task starts by itself, so each parameter needs `default` or `from`",
                Some(from) if lacks_event && from.starts_with("/event") && part.has_schedule() => {
                    "a scheduled run has no event, so this parameter needs `default`"
                }
                Some(from) if lacks_event && from.starts_with("/event") => {
                    "a run after other tasks has no event, so this parameter needs `default`"
                }
                Some(from) if lacks_tasks && from.starts_with("/tasks") => {
                    "the runs of the other triggers have no predecessors, so this parameter needs `default`"
                }
                Some(_) => continue,
            };
            let detail = match part {
                Trigger::After { .. } => problem.to_owned(),
                _ => format!(
                    "{problem}, or a value in `{}/parameters`",
                    &written.pointer[task.pointer.len()..]
                ),
            };
            errors.add(format!("{}/parameters/{name}", task.pointer), detail);
        }
        if errors.len() > before {
            return;
        }
    }
}

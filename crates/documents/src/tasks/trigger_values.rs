//! The `parameters` of schedules and events, and the other fields of a trigger that a definition has in its extension.
//!
//! The released type of `TaskDefinition::trigger` has no such fields. For serialization, a trigger that has some is
//! therefore paired with an event without a name, which no client can write. Invariant: no definition has such a pair.

use std::collections::BTreeMap;

use escapement_domain::codec::Since;
use escapement_domain::extension::TriggerExtension;
use escapement_domain::limits::PARAMETER_VALUES_BYTES_MAX;
use escapement_domain::schedule::DateRules;
use escapement_domain::task::definition::Definition;
use escapement_domain::task::parameter_kinds::ParameterKind;
use escapement_domain::task::parameters::by_name;
use escapement_domain::task::sealed::Sealed;
use escapement_domain::task::trigger::Trigger;
use escapement_domain::timestamp::Timestamp;
use escapement_formats::json::{Field, Shape, ValidationErrors};

use super::expression::{FILTER_KEY, take_filter};
use super::{coincidence, given_values, literal_braces};

const VALUES_KEY: &str = "parameters";
const DATES_KEY: &str = "dates";

fn parts_mut(trigger: &mut Trigger) -> &mut [Trigger] {
    match trigger {
        Trigger::Schedules { schedules, .. } => schedules,
        _ => std::slice::from_mut(trigger),
    }
}

/// Moves the expressions from a trigger that was just read into its definition.
pub(super) fn store_filters(definition: &mut Definition) {
    // The extension also keeps a list with events from nodes that would not listen to them.
    let mut is_needed =
        matches!(definition.trigger, Trigger::Schedules { .. }) && definition.trigger.event().is_some();
    let mut triggers = Vec::new();
    for part in parts_mut(&mut definition.trigger) {
        let mut extension = TriggerExtension::default();
        extension.filter = take_filter(part);
        is_needed |= extension.filter.is_some();
        triggers.push(extension);
    }

    if is_needed {
        definition.extension.change(|extension| extension.triggers = triggers);
    }
}

/// The trigger for the document of a definition.
pub(super) fn for_document(definition: &Definition) -> Trigger {
    let mut trigger = definition.trigger.clone();
    for (part, extension) in parts_mut(&mut trigger).iter_mut().zip(&definition.extension.triggers) {
        if let Trigger::Event { filter, .. } = part
            && let Some(expression) = &extension.filter
        {
            filter.insert(FILTER_KEY.into(), expression.text().into());
        }

        let mut filter = BTreeMap::new();
        filter.extend(
            extension.parameters.as_ref().and_then(Sealed::text).map(|it| (VALUES_KEY.into(), it.into())),
        );
        if extension.dates != DateRules::NONE {
            filter.extend(serde_json::to_string(&extension.dates).ok().map(|it| (DATES_KEY.into(), it)));
        }
        if !filter.is_empty() {
            let schedules = vec![part.clone(), Trigger::Event { name: String::new(), filter }];
            *part = Trigger::Schedules { schedules, since: Since };
        }
    }
    trigger
}

/// The trigger, the values and the date rules of a pair that [`for_document`] has made.
pub(super) fn unpaired(pair: &Trigger) -> Option<(&Trigger, Option<&String>, DateRules)> {
    let [trigger, Trigger::Event { name, filter }] = pair.parts() else { return None };
    let dates = filter.get(DATES_KEY).and_then(|dates| serde_json::from_str(dates).ok());
    name.is_empty().then(|| (trigger, filter.get(VALUES_KEY), dates.unwrap_or_default()))
}

/// The parts of a valid trigger as they were written.
pub(super) fn written_parts<'a>(task: &Field<'a>, errors: &mut ValidationErrors) -> Option<Vec<Field<'a>>> {
    let mut trigger = Field::new(task.node.field("trigger")?, task.pointer_to("trigger"));
    if let Some(list) = trigger.node.field("schedules").filter(|list| list.shape() == Shape::List) {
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
        let Some(written) = part.node.field(VALUES_KEY) else { continue };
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
                definition.extension.change(|extension| {
                    extension.triggers.resize(parts.len(), TriggerExtension::default());
                    extension.triggers[position].parameters = Some(values);
                });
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
    for ((part, extension), written) in definition.triggers().zip(parts) {
        let given = by_name(extension.parameters.as_ref());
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

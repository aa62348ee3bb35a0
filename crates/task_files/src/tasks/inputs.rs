//! Validates event triggers and `inputs`, which copy values from an execution's cause.

use std::collections::BTreeMap;

use escapement_base::json::{InsertError, steps};
use escapement_base::limits::{
    EVENT_NAME_BYTES_MAX, FILTER_VALUE_BYTES_MAX, FILTER_VALUES_MAX, INPUTS_MAX, POINTER_BYTES_MAX,
};
use escapement_base::timestamp::Span;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::inputs;
use escapement_domain::tasks::trigger_options::TriggerOptions;
use escapement_formats::json::{Field, Fields, ValidationErrors, escaped};
use escapement_schedule::trigger::Trigger;

use super::trigger::TriggerWithOptions;

const POINTER: &str = "expected a JSON Pointer such as `/branch` or `/tests/0/name`";

/// Reads an event name.
fn event_name(fields: &mut Fields<'_>, errors: &mut ValidationErrors) -> Option<String> {
    fields.required("name", errors)?.line(EVENT_NAME_BYTES_MAX, errors)
}

/// Reads a trigger of type `event`.
pub(super) fn event(fields: &mut Fields<'_>, errors: &mut ValidationErrors) -> Option<TriggerWithOptions> {
    let name = event_name(fields, errors);
    let (filter, expression) = super::expression::read_filter(fields, errors);
    let options = vec![TriggerOptions { filter: expression, ..TriggerOptions::default() }];
    Some(TriggerWithOptions { trigger: Trigger::Event { name: name?, filter }, options })
}

/// Reads a map from JSON Pointers to the values that they must lead to.
pub(super) fn filter(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<BTreeMap<String, String>> {
    let entries = field.entries(errors)?;
    if entries.len() > FILTER_VALUES_MAX {
        let found = entries.len();
        let detail = format!("at most {FILTER_VALUES_MAX} values are allowed in a filter, got {found}");
        errors.add(&field.pointer, detail);
        return None;
    }
    let mut filter = BTreeMap::new();
    for (pointer, value) in entries {
        is_pointer(&pointer, &value.pointer, errors);
        let text = value.node.compact();
        if text.len() > FILTER_VALUE_BYTES_MAX {
            let found = text.len();
            let detail = format!("at most {FILTER_VALUE_BYTES_MAX} bytes of JSON are allowed, got {found}");
            errors.add(&value.pointer, detail);
        }
        filter.insert(pointer, text);
    }
    Some(filter)
}

fn is_pointer(text: &str, place: &str, errors: &mut ValidationErrors) {
    if text.len() > POINTER_BYTES_MAX {
        let found = text.len();
        errors.add(place, format!("a JSON Pointer may have at most {POINTER_BYTES_MAX} bytes, got {found}"));
    } else if steps(text).is_none() {
        let detail = "it must be empty or begin with `/`, and each `~` must be followed by `0` or `1`";
        errors.add(place, format!("{POINTER}: {detail}"));
    }
}

/// Reads `inputs`, a map from target to source JSON Pointer.
pub(super) fn read(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<BTreeMap<String, String>> {
    let entries = field.entries_up_to(INPUTS_MAX, "inputs", errors)?;
    let before = errors.len();
    let mut inputs = BTreeMap::new();
    for (target, source) in entries {
        is_pointer(&target, &source.pointer, errors);
        let Some(text) = source.string(errors) else { continue };
        is_pointer(&text, &source.pointer, errors);
        // Targets are compared pairwise below, and quoted in full.
        if target.len() <= POINTER_BYTES_MAX {
            inputs.insert(target, text);
        }
    }
    for target in inputs.keys() {
        if let Some(other) = inputs.keys().find(|other| is_ancestor(other, target)) {
            let place = format!("{}/{}", field.pointer, escaped(target));
            errors.add(place, format!("it is inside `{other}`, which is also an input"));
        }
    }
    (errors.len() == before).then_some(inputs)
}

fn is_ancestor(other: &str, target: &str) -> bool {
    target.strip_prefix(other).is_some_and(|rest| rest.starts_with('/'))
}

/// Checks that inputs and schedule restrictions are compatible with the trigger and the action.
pub(super) fn check_compatibility(definition: &Definition, field: &Field<'_>, errors: &mut ValidationErrors) {
    let place = |name: &str| format!("{}/{name}", field.pointer);
    let caused = definition
        .trigger
        .parts()
        .iter()
        .all(|part| matches!(part, Trigger::Event { .. } | Trigger::After { .. }));
    if caused && definition.jitter != Span::ZERO {
        errors.add(
            place("jitter"),
            "jitter delays scheduled occurrences, and this trigger has no schedule; leave it out",
        );
    }
    if !definition.trigger.awaited().is_empty() {
        for (name, _) in [("start_at", definition.start_at), ("end_at", definition.end_at)]
            .into_iter()
            .filter(|(_, bound)| bound.is_some())
        {
            errors.add(
                place(name),
                format!(
                    "`{name}` limits a schedule or events, and this task runs after other tasks; leave it out"
                ),
            );
        }
    }
    if definition.inputs.is_empty() {
        return;
    }
    if !definition.action.steps().is_empty() {
        errors.add(
            place("inputs"),
            "a workflow cannot have `inputs`; declare `parameters` with `from` instead",
        );
        return;
    }
    if definition.trigger.parts().len() > 1 && !definition.trigger.awaited().is_empty() {
        let detail = "only some runs have predecessors to take inputs from; declare `parameters` with `from` and `default` instead";
        return errors.add(place("inputs"), detail);
    }
    if !caused {
        let detail = if definition.trigger.event().is_some() {
            "a scheduled run has no event to take inputs from; declare `parameters` with `from` and `default` instead"
        } else {
            "inputs come from an execution's cause: they are only allowed with a trigger of type `event` or `after`"
        };
        errors.add(place("inputs"), detail);
        return;
    }
    match inputs::misplaced(&mut definition.action.clone(), &definition.inputs) {
        Err(_) => errors
            .add(place("inputs"), "a program's inputs are put into its `stdin`, which must then be JSON"),
        Ok(misplaced) => {
            for (target, cause) in misplaced {
                let allowed = match cause {
                    InsertError::NoPointer => POINTER,
                    InsertError::Scalar => "the target must be in an object or a list of the action's JSON",
                    InsertError::NoElement => "the target must be an existing element of the list",
                };
                errors
                    .add(format!("{}/{}", place("inputs"), escaped(&target)), format!("{cause}; {allowed}"));
            }
        }
    }
}

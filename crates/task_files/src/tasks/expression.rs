//! Reads expressions: the `if` of a step, and the filter of an event trigger.

use std::collections::BTreeMap;

use escapement_base::json::{Json, steps};
use escapement_domain::tasks::definition::Definition;
use escapement_expression::Expression;
use escapement_formats::json::{Field, Fields, Shape, ValidationErrors, shown};
use escapement_schedule::trigger::Trigger;

use super::inputs;

const FILTER_ROOTS: [&str; 1] = ["event"];

/// Reads the expression of a step. `step_references` checks its paths against the task.
pub(super) fn read(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Expression> {
    let text = field.string(errors)?;
    // That check has a better message for `matrix`.
    let parsed = Expression::parse(&text, &["parameters", "steps", "event"]).or_else(|error| {
        Expression::parse(&text, &["parameters", "steps", "event", "matrix"]).map_err(|_| error)
    });
    parsed.inspect_err(|error| errors.add(&field.pointer, error.to_string())).ok()
}

/// Reads `filter` and `expression` of an event trigger.
pub(super) fn read_filter(
    fields: &mut Fields<'_>,
    errors: &mut ValidationErrors,
) -> (BTreeMap<String, String>, Option<Expression>) {
    let mut filter = BTreeMap::new();
    let written = fields.take("filter");
    let mut source = fields.take("expression");
    match written {
        Some(field) if field.node.shape() != Shape::Text => {
            filter = inputs::filter(&field, errors).unwrap_or_default();
        }
        Some(field) if source.is_some() => {
            errors.add(&field.pointer, "this trigger also has `expression`; join the two with `&&`");
        }
        Some(field) => source = Some(field),
        None => {}
    }

    let expression = source.and_then(|field| {
        let parsed = parse_filter(&field.string(errors)?);
        parsed.map_err(|detail| errors.add(&field.pointer, detail)).ok()
    });
    (filter, expression)
}

fn parse_filter(text: &str) -> Result<Expression, String> {
    let expression = Expression::parse(text, &FILTER_ROOTS).map_err(|error| error.to_string())?;
    for path in expression.paths() {
        let path = Vec::from_iter(path.iter().map(String::as_str));
        if !matches!(path[..], [_, "name" | "at"] | [_, "payload", ..]) {
            let path = shown(&path.join("."));
            return Err(format!(
                "`{path}` has no value; a filter can read `event.name`, `event.at` and `event.payload.…`"
            ));
        }
    }
    Ok(expression)
}

/// Refuses a filter that compares a value with a pattern such as `refs/tags/v*`.
pub(super) fn check_patterns(definition: &Definition, task: &Field<'_>, errors: &mut ValidationErrors) {
    let field = if matches!(definition.trigger, Trigger::Schedules { .. }) { "" } else { "/filter" };
    for (part, options) in definition.triggers() {
        if let Some(detail) = pattern_in(part, options.filter.as_ref()) {
            errors.add(format!("{}/trigger{field}", task.pointer), detail);
        }
    }
}

fn pattern_in(trigger: &Trigger, expression: Option<&Expression>) -> Option<String> {
    let Trigger::Event { filter, .. } = trigger else { return None };
    let of_pointers = filter
        .iter()
        .filter_map(|(pointer, value)| steps(&format!("/event/payload{pointer}")).zip(Json::parse(value)));
    // A `*` that is written as an escape sequence is meant literally.
    let of_expression = expression.into_iter().flat_map(|expression| {
        let is_verbatim =
            |value: &Json| matches!(value, Json::Text(text) if expression.text().contains(text));
        expression.equalities().into_iter().filter(move |(_, value)| is_verbatim(value))
    });

    of_pointers.chain(of_expression).find_map(|(path, value)| {
        let Json::Text(pattern) = value else { return None };
        if !pattern.contains('*') {
            return None;
        }
        let advice = Expression::text_for_pattern(&path, &pattern)
            .map_or_else(|| "leave out this comparison".to_owned(), |test| format!("use the expression `{test}`"));
        Some(format!(
            "`*` is not a wildcard, so `{}` would match only itself; {advice}, or for a literal `*`, write `\\u002a` in an \
             expression",
            shown(&pattern)
        ))
    })
}

//! Validates alert rules on results, and on the duration of each run.

use std::ops::RangeInclusive;

use escapement_base::json::steps;
use escapement_base::limits::{NAME_BYTES_MAX, SPAN_MAX};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_formats::json::{Field, Node, ValidationError, ValidationErrors, read, read_object, shown};
use serde_json::Number;

use super::input::{READ_ONLY, SPREADS_MAX, scope};
use super::result_rule::BASELINE_RESULTS;
use super::{MetricRule, ResultRule};
use crate::monitoring::notifications::TaskScope;

const POINTER_HINT: &str = "a JSON Pointer to a number in the result, such as `/bytes`";

/// How far a trend may be followed.
const WITHIN: RangeInclusive<Span> = Span::minutes(1)..=SPAN_MAX;
/// The default of `at_least` for durations, which vary more than results.
const DEFAULT_MIN_DURATIONS: u32 = 3;

pub(super) fn result_rule(node: Node<'_>) -> Result<ResultRule, Vec<ValidationError>> {
    read_object(node, "an alert rule on a result", |fields, errors| {
        fields.ignore(&READ_ONLY);
        fields.ignore(&["figure", "limit", "over", "queue"]);
        refuse_metric_fields(&Field::new(node, ""), errors);

        let pointer = fields.read_required("pointer", Some(POINTER_HINT), errors, pointer);
        let step = fields.read("step", errors, read::line(NAME_BYTES_MAX));
        let above = fields.read("above", errors, number);
        let below = fields.read("below", errors, number);
        let spreads = fields.read("spreads", errors, read::integer(1..=SPREADS_MAX));
        let at_least = fields.read("at_least", errors, read::integer(1..=BASELINE_RESULTS as u32));
        let since: Option<Timestamp> = fields.read("since", errors, Field::instant);

        let within = fields.read("within", errors, read::span(WITHIN));

        let errors_before = errors.len();
        let tasks: TaskScope = fields.read("tasks", errors, scope).map(Into::into).unwrap_or_default();
        if tasks.is_all() && errors.len() == errors_before {
            errors
                .add("/tasks", "`tasks` is required for `result`: each selected task must return the number");
        }

        let rule = ResultRule {
            pointer: pointer?,
            step,
            above,
            below,
            spreads: spreads.unwrap_or(MetricRule::DEFAULT_SPREADS),
            at_least: at_least.unwrap_or(ResultRule::DEFAULT_MIN_RESULTS),
            since,
            tasks,
            within,
            is_duration: false,
        };
        if within.is_some() && !rule.has_limits() {
            errors.add(
                "/within",
                "`within` needs the limit that the trend would cross: add `above` or `below`",
            );
        }
        check_limits(&rule, errors);
        Some(rule)
    })
}

/// Whether a rule on `duration` judges each run, instead of the median of a window.
pub(super) fn judges_each_run(node: Node<'_>) -> bool {
    Field::new(node, "").has("within")
        || node.field("short").is_some_and(|it| !matches!(it.text(), "false" | "null"))
}

pub(super) fn duration_rule(node: Node<'_>) -> Result<ResultRule, Vec<ValidationError>> {
    read_object(node, "an alert rule on the duration of each run", |fields, errors| {
        fields.ignore(&READ_ONLY);
        fields.ignore(&["figure", "over", "queue"]);
        refuse_window_fields(&Field::new(node, ""), "`short` or `within`: each run", errors);

        let is_short = fields.read("short", errors, Field::boolean) == Some(true);
        let within = fields.read("within", errors, read::span(WITHIN));
        let limit = fields.read("limit", errors, read::span(Span(1)..=SPAN_MAX));
        if within.is_some() && is_short {
            errors.add("/within", "`within` is not allowed with `short`: use two rules");
        } else if within.is_some() && !Field::new(node, "").has("limit") {
            errors.add("/within", "`within` needs the `limit` that the trend would cross, such as `2h`");
        }

        let at_least = fields.read("at_least", errors, read::integer(1..=BASELINE_RESULTS as u32));
        Some(ResultRule {
            pointer: String::new(),
            step: None,
            above: limit.and_then(|limit| Number::from_f64(limit.0 as f64 / 1_000.0)),
            below: None,
            spreads: fields
                .read("spreads", errors, read::integer(1..=SPREADS_MAX))
                .unwrap_or(MetricRule::DEFAULT_SPREADS),
            at_least: at_least.unwrap_or(DEFAULT_MIN_DURATIONS),
            since: fields.read("since", errors, Field::instant),
            tasks: fields.read("tasks", errors, scope).map(Into::into).unwrap_or_default(),
            within,
            is_duration: true,
        })
    })
}

/// Responses have these fields for every rule, so the values that they have there may be sent back.
fn refuse_metric_fields(object: &Field<'_>, errors: &mut ValidationErrors) {
    if object.has("limit") {
        errors.add("/limit", "`limit` is ambiguous for `result`: use `above`, `below` or both");
    }
    refuse_window_fields(object, "`result`: each result", errors);
}

fn refuse_window_fields(object: &Field<'_>, reason: &str, errors: &mut ValidationErrors) {
    if object.has("over")
        && object.node.field("over").and_then(Node::string).as_deref() != Some(ResultRule::WINDOW)
    {
        errors.add("/over", format!("`over` is not allowed with {reason} is evaluated on its own"));
    }
    if object.has("queue") {
        errors.add("/queue", "`queue` is only allowed with `queue_length` and `queue_age`");
    }
}

fn check_limits(rule: &ResultRule, errors: &mut ValidationErrors) {
    if let [Some(low), Some(high)] = rule.limits()
        && low > high
    {
        errors.add("/below", "`below` is greater than `above`, so every number would raise the alert");
    }
    for (name, is_set) in [
        ("spreads", rule.spreads != MetricRule::DEFAULT_SPREADS),
        ("at_least", rule.at_least != ResultRule::DEFAULT_MIN_RESULTS),
        ("since", rule.since.is_some() && rule.within.is_none()),
    ] {
        if is_set && rule.has_limits() {
            let detail = format!("`{name}` is for a comparison with earlier results, which a limit replaces");
            errors.add(format!("/{name}"), detail);
        }
    }
}

fn pointer(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<String> {
    let is_plain = |text: &str| !text.chars().any(char::is_control);
    let text = field.text(0..=NAME_BYTES_MAX, is_plain, " without control characters", errors)?;
    if steps(&text).is_none() {
        errors.add(&field.pointer, format!("expected {POINTER_HINT}, got `{}`", shown(&text)));
    }
    Some(text)
}

pub(super) fn number(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Number> {
    let number = field.node.text().parse().ok();
    if number.is_none() {
        let found = shown(&field.node.string().unwrap_or_else(|| field.node.compact()));
        errors
            .add(&field.pointer, format!("expected a number without a unit, such as 1000000, got `{found}`"));
    }
    number
}

#[cfg(test)]
mod tests {
    use escapement_formats::json;
    use serde_json::{Value, json};

    use crate::monitoring::alerts::AlertRule;
    use crate::monitoring::alerts::input::alert_rule;

    fn read(rule: &Value) -> Result<AlertRule, Vec<String>> {
        let text = rule.to_string();
        let errors = |errors: Vec<json::ValidationError>| errors.into_iter().map(|it| it.pointer).collect();
        alert_rule(json::parse(text.as_bytes()).expect("JSON")).map_err(errors)
    }

    #[test]
    fn a_rule_survives_its_file_and_its_storage_and_no_field_is_ignored() {
        let valid = json!({ "figure": "result", "pointer": "/n", "below": 1.5, "tasks": { "names": ["a"] } });
        let rule = read(&valid).expect("valid");
        assert_eq!(read(&rule.clone().into_json()), Ok(rule.clone()));
        assert_eq!(AlertRule::from_stored(&rule.to_stored().expect("JSON")).ok(), Some(rule));

        for (field, value, pointer) in [
            ("figure", json!("results"), "/figure"),
            ("pointer", json!(null), "/pointer"),
            ("pointer", json!("bytes"), "/pointer"),
            ("below", json!("1GB"), "/below"),
            ("above", json!(1), "/below"),
            ("limit", json!(1), "/limit"),
            ("over", json!("1h"), "/over"),
            ("queue", json!("q"), "/queue"),
            ("spreads", json!(2), "/spreads"),
            ("at_least", json!(21), "/at_least"),
            ("tasks", json!({}), "/tasks"),
        ] {
            let mut invalid = valid.clone();
            invalid[field] = value;
            assert_eq!(read(&invalid), Err(vec![pointer.to_owned()]), "{invalid}");
        }
    }
}

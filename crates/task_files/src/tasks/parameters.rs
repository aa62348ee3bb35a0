//! Reads a task's parameters, and the values of a manual start.

use std::collections::BTreeMap;

use escapement_base::braces;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TaskId;
use escapement_base::json::{Json, quoted, steps};
use escapement_base::limits::{PARAMETER_VALUES_BYTES_MAX, PARAMETERS_MAX, POINTER_BYTES_MAX};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::artifact::is_path;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::parameter_kinds::{MASK, ParameterKind, artifact_source};
use escapement_domain::tasks::parameters::Parameter;
use escapement_domain::tasks::plan::Timetable;
use escapement_domain::tasks::sealed::Sealed;
use escapement_formats::json::{
    Encode, Field, Node, Shape, ValidationError, ValidationErrors, escaped, raw, shown, suggestion,
};
use escapement_formats::schema::{ParameterSchema, check_schema_cost, count_patterns};
use escapement_schedule::trigger::Trigger;
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

use super::references::recorded_name;
use super::{TaskNames, predecessors};

const NAME_BYTES_MAX: usize = 64;
const SCHEMA_BYTES_MAX: usize = 16 * 1024;
/// Regular expressions in all parameters of a task. Each attempt compiles them.
pub(super) const PATTERNS_MAX: usize = 32;
/// How deep a given value may be nested. The documents that hold it add levels of their own.
const VALUE_DEPTH_MAX: usize = 32;
/// The start of 2027.
const SAMPLE_TIME: Timestamp = Timestamp(1_798_761_600_000);
/// The only source that every execution has.
const SCHEDULED_AT: &str = "/scheduled_at";

/// Parameters by name. Each is a JSON Schema (draft 2020-12, without `$ref`), with two optional keywords:
/// `default`, which may refer to the run, and `from`, a JSON Pointer to its value in the cause, such as `/scheduled_at` or
/// `/event/payload/commit`, or in the task's last successful run, such as `/previous/result/last_id`. One with `secret: true` is
/// a string that is encrypted and never returned. One of `type: file` is uploaded, and a program gets its path.
#[derive(Debug, ToSchema)]
#[schema(value_type = BTreeMap<String, Object>)]
pub(crate) struct TaskParameters(#[expect(dead_code, reason = "only its schema is used")] Value);

impl Encode<BTreeMap<String, Parameter>> for TaskParameters {
    fn encode(parameters: &BTreeMap<String, Parameter>) -> impl Serialize {
        parameters
            .iter()
            .map(|(name, parameter)| (name, raw(&written(parameter))))
            .collect_tree::<BTreeMap<_, _>>()
    }
}

/// A parameter as its author wrote it.
pub(super) fn written(parameter: &Parameter) -> String {
    let keywords = parameter.schema.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
    let keywords = keywords.filter(|keywords| !keywords.is_empty()).map(str::to_owned);
    let default = parameter.default.as_ref().map(|default| format!(r#""default":{default}"#));
    let from = parameter.from.as_ref().map(|from| format!(r#""from":{}"#, quoted(from)));
    format!("{{{}}}", [keywords, default, from].into_iter().flatten().collect::<Vec<_>>().join(","))
}

/// Reads `parameters`.
pub(super) fn read(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<BTreeMap<String, Parameter>> {
    let entries = field.entries_up_to(PARAMETERS_MAX, "parameters", errors)?;
    let mut parameters = BTreeMap::new();
    let mut patterns = 0;
    for (name, field) in entries {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(is_allowed) {
            let detail =
                format!("a parameter's name has 1 to {NAME_BYTES_MAX} ASCII letters, digits, `-` and `_`");
            errors.add(&field.pointer, detail);
        }
        // The references to an invalid parameter are still valid.
        let unread = || Parameter { schema: "{}".into(), default: None, from: None };
        let parameter = read_one(&field, errors).unwrap_or_else(unread);
        patterns += count_patterns(&parameter.schema);
        if patterns > PATTERNS_MAX {
            errors
                .add(&field.pointer, format!("a task's parameters may have at most {PATTERNS_MAX} patterns"));
            break;
        }
        let compiled = ParameterSchema::compile(&parameter.schema);
        match compiled.and_then(|schema| check_schema_cost(&parameter.schema).map(|()| schema)) {
            Ok(schema) => {
                let check = |default: &str| {
                    schema.check(default).or_else(|_| schema.check(&with_sample_run(default)))
                };
                if let Some(Err(error)) = parameter.default.as_deref().map(check) {
                    errors.add(format!("{}/default{}", field.pointer, error.pointer), error.detail);
                }
            }
            Err(error) => errors.add(format!("{}{}", field.pointer, error.pointer), error.detail),
        }
        parameters.insert(name, parameter);
    }
    let defaults: usize =
        parameters.values().filter_map(|parameter| parameter.default.as_ref()).map(String::len).sum();
    if defaults > PARAMETER_VALUES_BYTES_MAX {
        errors.add(&field.pointer, too_long(defaults));
    }
    Some(parameters)
}

fn read_one(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Parameter> {
    let Some(entries) = field.node.entries() else {
        errors
            .add(&field.pointer, r#"expected a JSON Schema, such as {"type": "string", "default": "shop"}"#);
        return None;
    };
    let (mut keywords, mut default, mut from) = (Vec::new(), None, None);
    let mut is_required = None;
    for (keyword, value) in entries {
        match keyword.as_str() {
            // As a list, it is a keyword of JSON Schema.
            "required" if value.shape() == Shape::Bool => is_required = Some(value.text() == "true"),
            "default" => default = Some(value.compact()),
            "from" => from = Field::new(value, field.pointer_to("from")).line(POINTER_BYTES_MAX, errors),
            _ => keywords.push(format!("{}:{}", quoted(&keyword), value.compact())),
        }
    }
    match is_required {
        Some(true) if default.is_some() => errors.add(
            field.pointer_to("required"),
            "a parameter with a `default` is not required; remove one of the two",
        ),
        Some(false) if default.is_none() && from.is_none() => errors.add(
            field.pointer_to("required"),
            "a parameter without a `default` is required; give it one, such as `default: \"\"`",
        ),
        _ => {}
    }

    let schema = format!("{{{}}}", keywords.join(","));
    if schema.len() > SCHEMA_BYTES_MAX {
        let detail = format!("a schema may have at most {SCHEMA_BYTES_MAX} bytes, got {}", schema.len());
        errors.add(&field.pointer, detail);
        return None;
    }
    let default = default.map(|value: String| with_plain_integers(&schema, &value).unwrap_or(value));
    Some(Parameter { schema, default, from })
}

/// A default with the values of some run in place of its references.
fn with_sample_run(default: &str) -> String {
    braces::replace(default, &mut |inside| {
        let sample = match recorded_name(inside)? {
            "id" => "01900000-0000-7000-8000-000000000000",
            "scheduled_at" => "2027-01-01T01:00:00.000Z",
            "date" | "previous_date" => "2027-01-01",
            "month" | "previous_month" => "2027-01",
            "year" => "2027",
            "month_number" | "day" | "hour" => "01",
            "number" => "1",
            "weekday" => "Fri",
            "timezone" => "UTC",
            _ => "name",
        };
        Some(sample.into())
    })
}

/// Refuses each parameter whose schema does not allow the time that it gets.
pub(super) fn check_times(definition: &Definition, task: &Field<'_>, errors: &mut ValidationErrors) {
    for (name, parameter) in &definition.parameters {
        let Some(from) = parameter.from.as_deref().filter(|from| [SCHEDULED_AT, "/event/at"].contains(from))
        else {
            continue;
        };
        // A pattern may allow only the times of the schedule.
        let timetable = Timetable::compile(definition, TaskId(0), SAMPLE_TIME, Vec::new()).ok();
        let at = timetable.and_then(|timetable| timetable.next_after(SAMPLE_TIME)).unwrap_or(SAMPLE_TIME);

        if ParameterSchema::cached(&parameter.schema)
            .is_ok_and(|it| it.check(&quoted(&at.to_string())).is_err())
        {
            let detail = format!(
                "`{from}` is a time such as `{at}`, which this schema refuses, so every run would fail; for a date, write \
                 `default: \"{{{{run.date}}}}\"` in place of `from`"
            );
            errors.add(format!("{}/parameters/{name}/from", task.pointer), detail);
        }
    }
}

/// Checks that a task has the parameter that one of its fields names.
pub(super) fn check_declared(name: &str, parameters: &BTreeMap<String, Parameter>) -> Result<(), String> {
    if parameters.contains_key(name) {
        return Ok(());
    }
    let declared = Vec::from_iter(parameters.keys().map(String::as_str));
    let advice =
        if declared.is_empty() { "declare it in `parameters`".into() } else { suggestion(name, &declared) };
    Err(format!("`{}` is not a parameter of this task; {advice}", shown(name)))
}

fn too_long(bytes: usize) -> String {
    format!(
        "the values may have at most {PARAMETER_VALUES_BYTES_MAX} bytes of JSON in total, got {bytes}; a larger value \
         must be a parameter of `type: file`"
    )
}

/// Checks each `from` against the trigger, and replaces the names of predecessors in it with ids.
pub(super) fn resolve_sources(
    definition: &mut Definition,
    task: &Field<'_>,
    task_names: &TaskNames,
    errors: &mut ValidationErrors,
) {
    for (name, parameter) in &mut definition.parameters {
        let place = format!("{}/parameters/{name}", task.pointer);
        let is_file = ParameterKind::of(parameter) == ParameterKind::File;
        match parameter.from.as_deref().map(|from| source(from, &definition.trigger, task_names)) {
            Some(Ok(from)) if !is_file && artifact_source(&from).is_some() => {
                errors.add(format!("{place}/type"), "an artifact needs a parameter of `type: file`");
            }
            Some(Ok(from)) if from == SCHEDULED_AT && !accepts_text(parameter) => {
                errors.add(
                    format!("{place}/type"),
                    "`/scheduled_at` is a string, such as `2027-01-31T02:00:00Z`",
                );
            }
            Some(Ok(from)) => parameter.from = Some(from),
            Some(Err(detail)) => errors.add(format!("{place}/from"), detail),
            None => {}
        }
    }
}

fn accepts_text(parameter: &Parameter) -> bool {
    let types = types_of(&serde_json::from_str(&parameter.schema).unwrap_or_default());
    types.is_empty() || types.contains(&"string")
}

/// Checks a `from`, and returns it as it is stored.
fn source(from: &str, trigger: &Trigger, task_names: &TaskNames) -> Result<String, String> {
    let after = trigger.parts().iter().find(|part| matches!(part, Trigger::After { .. }));
    let cause =
        if from.starts_with("/tasks") { after.or(trigger.event()) } else { trigger.event().or(after) };
    let trigger = cause.unwrap_or(trigger);
    let path = steps(from).unwrap_or_default();
    let path: Vec<&str> = path.iter().map(String::as_str).collect();
    match (&path[..], trigger) {
        (["tasks", _, "artifacts", file @ ..], Trigger::After { .. }) if !is_path(&file.join("/")) => {
            Err("the path of one file must follow `artifacts/`, without `.`, `..` or an empty part".into())
        }
        (["scheduled_at"] | ["previous", "result", ..], _)
        | (["event"] | ["event", "name" | "at"] | ["event", "payload", ..], Trigger::Event { .. }) => {
            Ok(from.to_owned())
        }
        (
            ["tasks", _] | ["tasks", _, "execution_id" | "status"] | ["tasks", _, "result" | "artifacts", ..],
            Trigger::After { tasks, .. },
        ) => predecessors::resolve_source(from, tasks, task_names).unwrap_or_else(|| Ok(from.to_owned())),
        _ => {
            let others = match trigger {
                Trigger::Event { .. } => ", `/event/name`, `/event/at` and `/event/payload/…`",
                Trigger::After { .. } => {
                    ", and `execution_id`, `status`, `result/…` and `artifacts/…` below `/tasks/TASK`"
                }
                _ => "",
            };
            Err(format!(
                "the cause has no `{}`; with this trigger it has only `{SCHEDULED_AT}`, `/previous/result/…`{others}",
                shown(from)
            ))
        }
    }
}

/// Validates the field `parameters` of a request. Returns the given values as a JSON object, unless there are none.
///
/// # Errors
/// All validation errors, at least one.
pub fn parameter_values(
    parameters: &BTreeMap<String, Parameter>,
    values: Option<Node<'_>>,
) -> Result<Option<String>, Vec<ValidationError>> {
    read_values(parameters, values, ValueSource::Timer)
}

/// As [`parameter_values`] for a manual start. The service encrypts its secret values, and checks its files.
pub(super) fn values_of_start(
    parameters: &BTreeMap<String, Parameter>,
    values: Option<Node<'_>>,
) -> Result<Option<String>, Vec<ValidationError>> {
    read_values(parameters, values, ValueSource::Start)
}

/// Where values come from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ValueSource {
    Start,
    Timer,
    /// A trigger, a backfill or a correction, which need not give every value.
    Other,
}

/// As [`parameter_values`] for a trigger or a backfill, which need not give every value.
///
/// # Errors
/// All validation errors, at least one.
pub fn given_values(
    parameters: &BTreeMap<String, Parameter>,
    values: Node<'_>,
) -> Result<Option<Sealed>, Vec<ValidationError>> {
    let values = Some(values).filter(|values| values.shape() != Shape::Null);
    Ok(read_values(parameters, values, ValueSource::Other)?
        .map(|values| Sealed::in_clear(values.into_bytes())))
}

fn read_values(
    parameters: &BTreeMap<String, Parameter>,
    values: Option<Node<'_>>,
    source: ValueSource,
) -> Result<Option<String>, Vec<ValidationError>> {
    let mut errors = ValidationErrors::default();
    let field = values.map(|values| Field::new(values, "/parameters"));
    let entries = field.and_then(|field| field.entries_up_to(PARAMETERS_MAX, "parameters", &mut errors));
    let given: BTreeMap<String, String> =
        entries.into_iter().flatten().map(|(name, value)| (name, value.node.compact())).collect_tree();
    let defaults = parameters.iter().filter(|(name, _)| !given.contains_key(*name));
    let defaults = defaults.filter_map(|(_, parameter)| parameter.default.as_ref());
    let bytes: usize = given.values().chain(defaults).map(String::len).sum();
    if bytes > PARAMETER_VALUES_BYTES_MAX {
        errors.add("/parameters", too_long(bytes));
    }
    if errors.is_empty() {
        check_values(parameters, &given, source, &mut errors);
    }
    if !errors.is_empty() {
        return Err(errors.into_vec());
    }
    let values: BTreeMap<_, _> = given
        .into_iter()
        .map(|(name, value)| {
            let value =
                parameters.get(&name).and_then(|it| with_plain_integers(&it.schema, &value)).unwrap_or(value);
            (name, Json::Plain(value))
        })
        .collect_tree();
    Ok((!values.is_empty()).then(|| Json::Object(values).to_string()))
}

/// JSON Schema counts `1.0` and `1e3` as integers, but the programs that receive them do not. Returns `None` if a value has
/// no such integer.
fn with_plain_integers(schema: &str, value: &str) -> Option<String> {
    fn rewrite(schema: &Value, value: &mut Json) -> bool {
        match value {
            Json::Plain(text) => {
                let types = types_of(schema);
                let is_integer = types.contains(&"integer") && !types.contains(&"number");
                // Larger ones are not exact.
                let whole =
                    text.parse::<f64>().ok().filter(|it| it.fract() == 0.0 && it.abs() < 2_f64.powi(53));
                let plain = whole.filter(|_| is_integer && text.contains(['.', 'e', 'E']));
                plain.map(|whole| *text = format!("{}", whole + 0.0)).is_some()
            }
            Json::List(items) => {
                let schema_at = |index: usize| schema["prefixItems"].get(index).unwrap_or(&schema["items"]);
                items
                    .iter_mut()
                    .enumerate()
                    .fold(false, |any, (index, item)| rewrite(schema_at(index), item) | any)
            }
            Json::Object(fields) => {
                let schema_of =
                    |name: &str| schema["properties"].get(name).unwrap_or(&schema["additionalProperties"]);
                fields.iter_mut().fold(false, |any, (name, field)| rewrite(schema_of(name), field) | any)
            }
            Json::Text(_) => false,
        }
    }
    if !schema.contains("integer") || !value.contains(['.', 'e', 'E']) {
        return None;
    }
    let mut value = Json::parse(value)?;
    rewrite(&serde_json::from_str(schema).ok()?, &mut value).then(|| value.to_string())
}

fn check_values(
    parameters: &BTreeMap<String, Parameter>,
    given: &BTreeMap<String, String>,
    source: ValueSource,
    errors: &mut ValidationErrors,
) {
    let names: Vec<&str> = parameters.keys().map(String::as_str).collect();
    for (name, value) in given {
        let place = format!("/parameters/{}", escaped(name));
        let Some(parameter) = parameters.get(name) else {
            let advice = if names.is_empty() { "the task has none".into() } else { suggestion(name, &names) };
            errors.add(place, format!("unknown parameter `{}`; {advice}", shown(name)));
            continue;
        };
        let kind = ParameterKind::of(parameter);
        if kind != ParameterKind::Plain && source != ValueSource::Start {
            errors
                .add(place, "only a manual start can give a secret value or a file; start a new run with it");
        } else if kind == ParameterKind::Secret && (!value.starts_with('"') || *value == quoted(MASK)) {
            errors.add(
                place,
                format!("expected the secret value as a string; `{MASK}` only stands for an earlier one"),
            );
        } else if Json::parse(value).is_none_or(|value| depth(&value) > VALUE_DEPTH_MAX) {
            errors.add(place, format!("a value may be nested at most {VALUE_DEPTH_MAX} deep"));
        } else if let Err(error) =
            ParameterSchema::cached(&parameter.schema).and_then(|schema| schema.check(value))
        {
            errors.add(format!("{place}{}", error.pointer), error.detail);
        }
    }
    for (name, parameter) in parameters {
        if source != ValueSource::Other && is_required_parameter(parameter) && !given.contains_key(name) {
            errors.add(
                format!("/parameters/{name}"),
                "a value is required, because this parameter has no default",
            );
        }
    }
}

fn depth(value: &Json) -> usize {
    match value {
        Json::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        Json::List(elements) => 1 + elements.iter().map(depth).max().unwrap_or(0),
        Json::Text(_) | Json::Plain(_) => 0,
    }
}

/// Whether a manual start must give a value. It has no event and no predecessors to take one from.
#[must_use]
pub fn is_required_parameter(parameter: &Parameter) -> bool {
    parameter.default.is_none() && parameter.from.as_deref() != Some(SCHEDULED_AT)
}

/// The JSON types that a schema names; empty if it names none.
fn types_of(schema: &Value) -> Vec<&'static str> {
    let all = ["string", "integer", "number", "boolean", "null", "array", "object"];
    let named = &schema["type"];
    let is_named = |name: &&str| {
        *named == **name || named.as_array().is_some_and(|list| list.iter().any(|one| *one == **name))
    };
    all.into_iter().filter(is_named).collect()
}

/// Converts text from a command line or a form to the JSON text of a parameter's value.
///
/// The text is a string if the schema accepts that, and otherwise JSON. A schema that says nothing about the
/// type gets JSON if the text is JSON. Text that fits neither stays a string, for validation to report.
#[must_use]
pub fn typed_value(schema: &Value, text: &str) -> String {
    let string = quoted(text);
    if schema["secret"] == true || schema["type"] == "file" {
        return string;
    }
    let Ok(json) = escapement_formats::json::parse(text.as_bytes()).map(Node::compact) else { return string };
    let mut keywords = schema.as_object().cloned().unwrap_or_default();
    keywords.retain(|keyword, _| !matches!(keyword.as_str(), "default" | "from"));
    let compiled = ParameterSchema::compile(&Value::Object(keywords).to_string()).ok();
    let accepts = |value: &str| compiled.as_ref().is_some_and(|schema| schema.check(value).is_ok());
    let has_any = |keywords: &[&str]| keywords.iter().any(|keyword| schema.get(keyword).is_some());
    let is_string = match types_of(schema)[..] {
        ["string"] => true,
        [] if !has_any(&["enum", "const", "allOf", "anyOf", "oneOf"]) => {
            schema["default"].is_string() || has_any(&["pattern", "format", "minLength", "maxLength"])
        }
        _ => accepts(&string),
    };
    if is_string { string } else { json }
}

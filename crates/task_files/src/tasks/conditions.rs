//! Refuses conditions that never hold, and approvals whose condition would skip the rest of the run.

use std::collections::BTreeMap;

use escapement_base::json::Json;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::parameters::Parameter;
use escapement_domain::workflows::{Step, When};
use escapement_formats::json::{Field, ValidationErrors, shown, suggestion};

use super::compiler::Unread;
use super::step_reads::{self, Source};
use super::steps::placed_steps;

/// The combinations of parameter values with which one condition is evaluated.
const COMBINATIONS_MAX: usize = 256;

pub(super) fn check(
    definition: &Definition,
    task: &Field<'_>,
    unread: &Unread,
    errors: &mut ValidationErrors,
) {
    let steps = definition.action.steps();
    for (place, step) in placed_steps(task, steps) {
        let equalities = step.options.expression.as_ref().map(|expression| expression.equalities());
        let mut reads = step_reads::of(step).into_iter().filter(|read| read.source != Source::Waiting);
        let mismatch = reads.find_map(|read| {
            let compared = (read.path, read.compared?);
            let is_equality =
                read.source == Source::Pointer || equalities.iter().flatten().any(|it| *it == compared);
            mismatch(definition, &compared.0, &compared.1, is_equality)
                .or_else(|| stdout_mismatch(steps, &compared.0, &compared.1))
        });
        let skipping = if unread.has(&["if", "when", "needs"]) { None } else { of_approval(step, steps) };
        // The first two name the faulty operand, also where the rest of the condition can be true.
        let mistake =
            mismatch.or_else(|| non_boolean(definition, step)).or_else(|| never_true(definition, step));
        for detail in [mistake, skipping].into_iter().flatten() {
            errors.add(format!("{place}/if"), detail);
        }

        for axis in ["exclude", "include"].into_iter().filter(|axis| step.matrix.contains_key(*axis)) {
            errors.add(
                format!("{place}/matrix/{axis}"),
                format!(
                    "`{axis}` would be an axis; to remove combinations, write `exclude` beside `matrix`, or else rename the axis"
                ),
            );
        }
    }
}

/// The parameter of the task or of an approval that a path begins with, and the part of the path that leads to it.
fn declared<'a>(definition: &'a Definition, path: &'a [String]) -> Option<(&'a Parameter, &'a [String])> {
    match path {
        [root, name, ..] if root == "parameters" => Some((definition.parameters.get(name)?, &path[..2])),
        [root, step, result, field, name, ..]
            if root == "steps" && result == "result" && field == "parameters" =>
        {
            let approval = definition.action.steps().iter().find(|it| it.name == *step)?.approval()?;
            Some((approval.parameters.get(name)?, &path[..5]))
        }
        _ => None,
    }
}

/// The name and the schema of the parameter whose whole value a path reads.
fn schema_at<'a>(definition: &Definition, path: &'a [String]) -> Option<(&'a String, Json)> {
    let (parameter, _) = declared(definition, path).filter(|(_, own)| own.len() == path.len())?;
    Some((path.last()?, Json::parse(&parameter.schema)?))
}

/// Describes a comparison of a step's standard output with a number or a boolean.
fn stdout_mismatch(steps: &[Step], path: &[String], value: &Json) -> Option<String> {
    let [root, name, field] = path else { return None };
    let step = steps.iter().find(|it| root == "steps" && it.name == *name && field == "result")?;
    let is_ruled_out =
        step.action()?.setup().has_stdout_result && matches!(value, Json::Plain(it) if it != "null");
    is_ruled_out.then(|| {
        format!(
            "the standard output of `{name}` is a string, so it cannot be compared with {}; write the value in quotes, \
             or print an object such as `{{\"count\": 42}}` and read `steps.{name}.result.count`",
            shown(&value.to_string())
        )
    })
}

/// Describes an expression that reads only parameters with a fixed set of values, and is true for none of them.
fn never_true(definition: &Definition, step: &Step) -> Option<String> {
    let expression = step.options.expression.as_ref()?;
    let paths = expression.paths();
    let mut read = BTreeMap::new();
    for path in &paths {
        let (parameter, path) = declared(definition, path)?;
        read.insert(path, parameter);
    }
    // A constant `false` turns a step off on purpose.
    if read.is_empty() {
        return None;
    }

    let mut combinations = vec![Json::Object(BTreeMap::new())];
    let mut ranges = Vec::new();
    for (path, parameter) in read {
        let (name, parents) = path.split_last()?;
        let values = possible_values(parameter)?;
        if combinations.len() * values.len() > COMBINATIONS_MAX {
            return None;
        }
        let mut extended = Vec::new();
        for combination in &combinations {
            // An approval that was skipped has no values.
            let missing = (path[0] == "steps").then_some(None);
            for value in values.iter().map(Some).chain(missing) {
                let mut combination = combination.clone();
                object_at(&mut combination, parents)?.extend(value.map(|it| (name.clone(), it.clone())));
                extended.push(combination);
            }
        }
        combinations = extended;
        let listed = shown(&Json::List(values).to_string()).replace("\\\"", "\"");
        ranges.push(format!("`{name}` is one of {listed}"));
    }

    let can_hold = combinations.iter().any(|values| expression.evaluate(values) == Ok(true));
    (!can_hold).then(|| {
        format!(
            "this is never true, because {}; correct the condition, or remove the step",
            ranges.join(" and ")
        )
    })
}

/// The fields of the object at a path, which is created if it is missing.
fn object_at<'a>(value: &'a mut Json, path: &[String]) -> Option<&'a mut BTreeMap<String, Json>> {
    let Json::Object(fields) = value else { return None };
    let [first, rest @ ..] = path else { return Some(fields) };
    object_at(fields.entry(first.clone()).or_insert(Json::Object(BTreeMap::new())), rest)
}

/// All values of a parameter with an `enum`, or of a boolean.
fn possible_values(parameter: &Parameter) -> Option<Vec<Json>> {
    let schema = Json::parse(&parameter.schema)?;
    match (schema.field("enum"), schema.field("type")) {
        (Some(Json::List(values)), _) => Some(values.clone()),
        (_, Some(Json::Text(kind))) if kind == "boolean" => {
            Some(["false", "true"].map(|value| Json::Plain(value.into())).into())
        }
        _ => None,
    }
}

/// Describes a parameter of another type that a step's expression uses as a boolean.
fn non_boolean(definition: &Definition, step: &Step) -> Option<String> {
    step.options.expression.as_ref()?.boolean_paths().iter().find_map(|path| {
        let (name, schema) = schema_at(definition, path)?;
        let Json::Text(kind) = schema.field("type")? else { return None };
        (kind != "boolean").then(|| {
            format!(
                "`{name}` has the type {kind}, and only a boolean is true or false; compare it with a value"
            )
        })
    })
}

/// Describes a comparison of a parameter with a value that its schema rules out.
fn mismatch(definition: &Definition, path: &[String], value: &Json, is_equality: bool) -> Option<String> {
    if *value == Json::null() {
        return None;
    }
    let (name, schema) = schema_at(definition, path)?;
    let written = shown(&value.to_string()).replace("\\\"", "\"");

    let kinds: &[&str] = match value {
        Json::Text(_) => &["string"],
        Json::List(_) => &["array"],
        Json::Object(_) => &["object"],
        Json::Plain(text) if text == "true" || text == "false" => &["boolean"],
        Json::Plain(_) => &["number", "integer"],
    };
    if let Some(Json::Text(kind)) = schema.field("type")
        && !kinds.contains(&kind.as_str())
    {
        let advice = match value {
            Json::List(_) => {
                format!("; for one of several values, write `if: {} in [\"a\", \"b\"]`", path.join("."))
            }
            Json::Text(_) => "; write the value without quotes".to_owned(),
            _ => String::new(),
        };
        return Some(format!("`{name}` has the type {kind}, so it never equals {written}{advice}"));
    }

    let Json::List(allowed) = schema.field("enum")? else { return None };
    if !is_equality || allowed.contains(value) {
        return None;
    }
    let advice = match value {
        Json::Text(text) => {
            let texts =
                allowed.iter().filter_map(|it| if let Json::Text(text) = it { Some(&**text) } else { None });
            suggestion(text, &Vec::from_iter(texts))
        }
        // `1` equals `1.0`.
        Json::Plain(number) => {
            let number = number.parse::<f64>().ok()?;
            if allowed.iter().any(|it| it.to_string().parse() == Ok(number)) {
                return None;
            }
            "compare it with one of those values".to_owned()
        }
        Json::List(_) | Json::Object(_) => return None,
    };
    Some(format!("`{name}` never equals {written}, which is not in its `enum`; {advice}"))
}

fn of_approval(step: &Step, steps: &[Step]) -> Option<String> {
    let has_expression = step.options.expression.is_some();
    step.approval().filter(|_| has_expression || !step.condition.is_empty())?;

    let mut followers = steps.iter().filter(|other| !other.is_finally && other.needs.contains(&step.name));
    // A step with the same condition is meant to be skipped with it.
    let shares_condition = |other: &Step| {
        other.condition == step.condition && other.options.expression == step.options.expression
    };
    let runs_anyway = |other: &Step| has_expression && (other.options.is_join || other.when == When::Always);
    let skipped = followers
        .find(|other| other.when != When::Failed && !shares_condition(other) && !runs_anyway(other))?;
    let remedy = if has_expression { "" } else { "write this `if` as an expression, and " };
    Some(format!(
        "when this is false, `{0}` is skipped too, and the run succeeds; to run it without the approval, {remedy}give `{0}` \
         `when: none_failed`; to skip both, give `{0}` the same `if`",
        skipped.name
    ))
}

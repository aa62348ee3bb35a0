//! Writes the variables of a stored step back as its `with`.

use escapement_domain::tasks::texts::JSON_INPUTS;
use serde_json::{Map, Value};

use super::{KEY_SEPARATOR, PREFIX, is_input_name};
use crate::tasks::built_in_step::{KILL_GRACE_DEFAULT, written_value};
use crate::tasks::standard_steps::{StandardStep, standard_step};
use crate::tasks::typed_value;

/// The inverse of [`super::flatten`], which takes the variables out of `env`.
fn take_inputs(env: &mut Map<String, Value>) -> Map<String, Value> {
    let names = env.keys().filter_map(|name| name.strip_prefix(PREFIX));
    let names =
        Vec::from_iter(names.filter(|it| **it == it.to_ascii_uppercase()).map(str::to_ascii_lowercase));

    if let Some(Value::String(typed)) = env.remove(JSON_INPUTS) {
        for variable in typed.split(' ') {
            if let Some(value) = env.get_mut(variable) {
                *value = written_value(value.as_str().unwrap_or_default());
            }
        }
    }

    let mut with = Map::new();
    for name in names.into_iter().filter(|name| is_input_name(name)) {
        let variable = format!("{PREFIX}{}", name.to_ascii_uppercase());
        let Some(Value::String(text)) = env.remove(&variable) else { continue };
        let part = |key: &str| format!("{variable}{KEY_SEPARATOR}{key}");
        let keys = Vec::from_iter(text.split(' '));

        let value = if keys.iter().all(|key| env.contains_key(&part(key))) {
            let parts = keys.iter().filter_map(|key| Some(((*key).to_owned(), env.remove(&part(key))?)));
            let is_list = keys.iter().enumerate().all(|(index, key)| index.to_string() == *key);
            if is_list { parts.map(|(_, value)| value).collect() } else { Value::Object(parts.collect()) }
        } else {
            text.into()
        };
        with.insert(name, value);
    }
    with
}

/// As [`take_inputs`], with the types that a standard step declares, and without its defaults.
pub(super) fn take_standard_inputs(step: &StandardStep, env: &mut Map<String, Value>) -> Map<String, Value> {
    let mut with = take_inputs(env);
    with.retain(|name, value| {
        let schema = &step.document["inputs"][name];
        if let Some(text) = value.as_str().filter(|_| schema["type"] != "array") {
            *value = serde_json::from_str(&typed_value(schema, text)).unwrap_or_default();
        }
        let is_empty_collection = *value == "" && (schema["type"] == "array" || schema["type"] == "object");
        schema["default"].is_null() || *value != schema["default"] && !is_empty_collection
    });
    with
}

/// Writes the inputs of an action with `uses` as `with`. A standard step needs neither its script nor its defaults.
pub(in crate::tasks) fn shorten(action: &mut Map<String, Value>) {
    let Some(uses) = action.get("uses").and_then(Value::as_str) else { return };
    let script = action.get("script").and_then(Value::as_str);
    let standard = standard_step(uses).filter(|step| script == step.script());

    let with = match (action.get_mut("env").and_then(Value::as_object_mut), standard) {
        (Some(env), Some(step)) => take_standard_inputs(step, env),
        (Some(env), None) => take_inputs(env),
        (None, _) => Map::new(),
    };
    if let Some(step) = standard {
        action.remove("script");
        if step.script().is_none() && action.get("kill_grace") == Some(&KILL_GRACE_DEFAULT.to_string().into())
        {
            action.remove("kill_grace");
        }
    }
    action.retain(|name, value| name != "env" || value.as_object().is_none_or(|env| !env.is_empty()));
    action.extend((!with.is_empty()).then(|| ("with".to_owned(), with.into())));
}

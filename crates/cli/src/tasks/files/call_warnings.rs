//! A node compares a call with the stored task, and does not know that the same files change that task.

use escapement_formats::json::escaped;
use serde_json::{Map, Value};

/// Whether a warning about a call no longer holds with the `parameters` that the files declare, by task name.
pub(super) fn is_resolved(warning: &str, parameters: &Map<String, Value>) -> bool {
    let Some((place, text)) = warning.split_once(": `") else { return false };

    if let Some((task, _)) = text.split_once("` has no such parameter yet") {
        let mut declared = parameters.get(task).and_then(Value::as_object).into_iter().flatten();
        return declared.any(|(name, _)| place.ends_with(&format!("/call/parameters/{}", escaped(name))));
    }

    let Some((task, name)) = text.split_once("` needs a value for its parameter `") else { return false };
    parameters.get(task).is_some_and(|declared| {
        let parameter = &declared[name.split('`').next().unwrap_or_default()];
        parameter.is_null() || !parameter["default"].is_null() || parameter["from"] == "/scheduled_at"
    })
}

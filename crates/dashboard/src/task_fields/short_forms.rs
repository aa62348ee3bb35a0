//! Converts between the short forms that people write in YAML and the long forms that the controls edit.
//!
//! Invariant: both directions keep the meaning of a document, and leave anything invalid for validation to report.

use escapement_documents::tasks::SCRIPT_FIELDS;
use serde_json::{Map, Value, json};

type Object = Map<String, Value>;

/// Writes out `script`, `retry: 3`, `needs: one` and an `interpreter` of one line.
pub(super) fn expand(document: &mut Value) {
    for_task_and_steps(document, |fields| {
        if let Some(attempts) = fields.get("retry").and_then(Value::as_u64).filter(|count| *count != 1) {
            fields.insert("retry".into(), json!({ "max_attempts": attempts.max(1) }));
        }
        if let Some(needs) = fields.get_mut("needs").filter(|needs| needs.is_string()) {
            *needs = vec![needs.take()].into();
        }

        if fields.contains_key("script") && !fields.contains_key("action") {
            let mut action = json!({ "type": action_type(fields) });
            for (name, value) in SCRIPT_FIELDS.iter().filter_map(|name| fields.remove_entry(*name)) {
                action[name] = value;
            }
            fields.insert("action".into(), action);
        }
        // Quotes are an error in a line, but would be accepted in a list.
        if let Some(interpreter) = fields.get_mut("action").and_then(|action| action.get_mut("interpreter"))
            && let Some(line) = interpreter.as_str().filter(|line| !line.contains(['"', '\'', '\\']))
        {
            *interpreter = line.split_whitespace().collect();
        }
    });
}

/// The document with each script in place of its `action`.
pub(super) fn with_short_scripts(mut document: Value) -> Value {
    for_task_and_steps(&mut document, |fields| {
        let Some(mut action) = fields.get("action").and_then(Value::as_object).cloned() else { return };
        let fits = action.remove("type").is_some_and(|kind| kind == action_type(&action))
            && action.contains_key("script")
            && action.keys().all(|name| SCRIPT_FIELDS.contains(&name.as_str()) && !fields.contains_key(name));
        if fits {
            fields.remove("action");
            fields.append(&mut action);
        }
    });
    document
}

fn action_type(script: &Object) -> &'static str {
    if script.contains_key("image") { "container" } else { "process" }
}

fn for_task_and_steps(document: &mut Value, change: fn(&mut Object)) {
    document.as_object_mut().into_iter().for_each(change);
    let steps =
        document.get_mut("steps").and_then(Value::as_object_mut).into_iter().flat_map(Map::values_mut);
    steps.filter_map(Value::as_object_mut).for_each(change);
}

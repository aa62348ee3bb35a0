//! The difference between two actions as YAML, without credentials: the output of `apply` often ends up in a CI log.

use escapement_documents::tasks::{lift_finally, minimal_fields};
use escapement_formats::yaml;
use escapement_service::tasks::redaction::conceal_value;
use serde_json::{Value, json};

/// The changed lines of a whole task or setting.
pub(crate) fn definition_difference(before: &Value, after: &Value) -> Vec<String> {
    let without_action = |definition: &Value| {
        let mut fields = definition.as_object().cloned().unwrap_or_default();
        fields.retain(|name, value| name != "action" && !value.is_null());
        fields.into()
    };
    let mut lines = yaml::difference(&without_action(before), &without_action(after));
    lines.extend(action_difference(&before["action"], &after["action"]));
    lines
}

/// The changed lines.
pub(crate) fn action_difference(before: &Value, after: &Value) -> Vec<String> {
    let minimal = |action: Value| {
        let mut fields = minimal_fields(&json!({ "action": action }), &Value::Null);
        lift_finally(&mut fields);
        Value::from(fields)
    };
    let shown = |action: &Value| {
        let mut document = minimal(action.clone());
        conceal_value(&mut document);
        document
    };
    let (old, mut new) = (shown(before), shown(after));
    mark_hidden_changes([&minimal(before.clone()), &minimal(after.clone()), &old], &mut new);
    yaml::difference(&old, &new)
}

/// Keeps a change visible although both of its values are hidden.
fn mark_hidden_changes([before, after, old]: [&Value; 3], new: &mut Value) {
    let is_hidden_change = before != after && old == new;
    match new {
        Value::Object(fields) => {
            for (name, new) in fields {
                mark_hidden_changes([&before[name], &after[name], &old[name]], new);
            }
        }
        Value::Array(items) => {
            for (index, new) in items.iter_mut().enumerate() {
                mark_hidden_changes([&before[index], &after[index], &old[index]], new);
            }
        }
        Value::String(text) if is_hidden_change => text.push_str(" (changed)"),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_credential_is_reported_without_its_value() {
        let action = |secret: &str, program: &str| {
            let script = format!("curl -H 'Authorization: Bearer {secret}' https://h/?token={secret}");
            json!({ "type": "workflow", "steps": { "a": { "action": { "type": "process", "program": program,
                "args": ["--password", secret, script], "env": { "DB": format!("postgres://u:{secret}@db/app"), "DB_PASSWORD": secret, "TOKEN": "{{secrets.t}}" } } } } })
        };
        let lines = action_difference(&action("hunter2", "/a"), &action("hunter3", "/b")).join("\n");
        assert!(!lines.contains("hunter") && !lines.contains("secrets.t"), "{lines}");
        assert!(
            lines.contains("DB_PASSWORD: \"*** (changed)\"") && lines.contains("+       program: /b"),
            "{lines}"
        );
    }
}

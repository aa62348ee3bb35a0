//! The difference between two actions as YAML, without credentials: the output of `apply` often ends up in a CI log.

use std::collections::BTreeSet;

use escapement_domain::tasks::parameter_kinds::MASK;
use escapement_formats::yaml;
use escapement_security::masking::mask_document;
use escapement_task_files::tasks::{lift_finally, minimal_fields};
use serde_json::{Value, json};

/// The line that follows a difference with masks.
pub(crate) fn mask_note(lines: &[String]) -> Option<String> {
    lines.iter().any(|line| line.contains(MASK)).then(|| format!("credentials are masked as {MASK}"))
}

/// The changed lines of a whole task or setting.
pub(crate) fn definition_difference(before: &Value, after: &Value) -> Vec<String> {
    let without_action = |definition: &Value| {
        let mut fields = definition.as_object().cloned().unwrap_or_default();
        fields.retain(|name, value| name != "action" && name != "env" && !value.is_null());
        fields.into()
    };
    let mut lines = concealed_difference(&without_action(before), &without_action(after));
    lines.extend(env_difference(&before["env"], &after["env"]));
    lines.extend(action_difference(&before["action"], &after["action"]));
    lines
}

/// The changed lines of a task's `env`.
pub(crate) fn env_difference(before: &Value, after: &Value) -> Vec<String> {
    let document = |env: &Value| if env.is_null() { json!({}) } else { json!({ "env": env }) };
    concealed_difference(&document(before), &document(after))
}

/// The changed lines.
pub(crate) fn action_difference(before: &Value, after: &Value) -> Vec<String> {
    let minimal = |action: Value| {
        let mut fields = minimal_fields(&json!({ "action": action }), &Value::Null);
        lift_finally(&mut fields);
        Value::from(fields)
    };
    concealed_difference(&minimal(before.clone()), &minimal(after.clone()))
}

fn concealed_difference(before: &Value, after: &Value) -> Vec<String> {
    let [old, new] = concealed(before, after);
    yaml::difference(&old, &new)
}

/// Two versions of a document without their credentials.
pub(super) fn concealed(before: &Value, after: &Value) -> [Value; 2] {
    let mut old = before.clone();
    let mut new = after.clone();
    mask_document(&mut old);
    mask_document(&mut new);
    mark_hidden_changes([before, after, &old], &mut new);
    [old, new]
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
        Value::String(text) if text.contains('\n') => {
            mark_hidden_lines([before, after, old].map(|it| it.as_str().unwrap_or_default()), text);
        }
        Value::String(text) if is_hidden_change => text.push_str(" (changed)"),
        _ => {}
    }
}

/// The same for each line of a text. Concealing a text keeps its line breaks.
fn mark_hidden_lines([before, after, old]: [&str; 3], new: &mut String) {
    let written: BTreeSet<&str> = before.split('\n').collect();
    let shown: BTreeSet<&str> = old.split('\n').collect();
    let lines = new.split('\n').zip(after.split('\n')).map(|(line, original)| {
        let is_hidden_change = shown.contains(line) && !written.contains(original);
        if is_hidden_change { format!("{line} (changed)") } else { line.to_owned() }
    });
    *new = lines.collect::<Vec<_>>().join("\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_is_hidden_outside_the_action_too() {
        let task = |token: &str| json!({ "workspace": { "git": format!("https://{token}@h/r") } });
        let lines = definition_difference(&task("hunter2"), &task("hunter3")).join("\n");
        assert!(!lines.contains("hunter") && lines.contains("https://***@h/r (changed)"), "{lines}");
    }

    #[test]
    fn a_declared_input_is_masked_and_the_note_says_so() {
        let action = |key: &str| {
            let env = json!({ "INPUT_HOST": "h", "INPUT_KEY": key });
            json!({ "type": "process", "program": "", "uses": "ssh", "script": "older", "env": env })
        };
        let lines = action_difference(&action("hunter2\nhunter2"), &action("hunter3\nhunter3"));
        assert!(!lines.concat().contains("hunter") && lines.concat().contains("*** (changed)"), "{lines:?}");
        assert!(mask_note(&lines).is_some());
    }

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

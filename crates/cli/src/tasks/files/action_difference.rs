//! The difference between two actions as YAML, without credentials: the output of `apply` often ends up in a CI log.

use escapement_documents::tasks::{lift_finally, minimal_fields};
use escapement_formats::yaml;
use escapement_service::tasks::redaction::{conceal_json, is_credential_name};
use serde_json::{Value, json};

const HIDDEN: &str = "***";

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
        let mut action = action.clone();
        conceal_json(&mut action);
        let mut document = minimal(action);
        hide(&mut document, false);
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

/// Hides the values of fields, options and assignments whose names suggest a credential.
fn hide(value: &mut Value, is_credential: bool) {
    match value {
        Value::Object(fields) => {
            fields.iter_mut().for_each(|(name, value)| hide(value, is_credential_name(name)))
        }
        Value::Array(items) => {
            let mut is_value = is_credential;
            for item in items {
                hide(item, is_value);
                is_value = is_credential || item.as_str().is_some_and(precedes_credential);
            }
        }
        Value::String(text) if is_credential && !text.contains("{{") => *text = HIDDEN.into(),
        Value::String(text) => *text = hide_words(text),
        _ => {}
    }
}

fn precedes_credential(word: &str) -> bool {
    let word = word.trim_matches(['"', '\'']);
    let name = word.strip_prefix("--").or(word.strip_suffix(':'));
    ["Bearer", "Basic"].contains(&word)
        || name.is_some_and(|name| !name.contains('=') && is_credential_name(name))
}

/// Hides the user and password in a URL of any scheme, unless they are references.
fn hide_user(word: &str) -> String {
    let parts = word.split_once("://").and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once('@')?)));
    match parts {
        Some((scheme, (user, rest))) if !user.ends_with("}}") => format!("{scheme}://{HIDDEN}@{rest}"),
        _ => word.to_owned(),
    }
}

fn hide_words(text: &str) -> String {
    let (mut shown, mut is_value) = (String::new(), false);
    for piece in text.split_inclusive([' ', '\n', '?', '&', ';']) {
        let word = piece.trim_end_matches([' ', '\n', '?', '&', ';']);
        let assigned =
            word.split_once('=').filter(|(name, _)| is_credential_name(name.trim_start_matches('-')));
        match assigned {
            _ if word.is_empty() || word.contains("{{") || precedes_credential(word) => {
                shown += &hide_user(word)
            }
            Some((name, _)) => shown += &format!("{name}={HIDDEN}"),
            None if is_value => shown += HIDDEN,
            None => shown += &hide_user(word),
        }
        shown += &piece[word.len()..];
        is_value = precedes_credential(word) || is_value && word.is_empty();
    }
    shown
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

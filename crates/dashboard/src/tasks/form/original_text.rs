//! Serializes an edited task with the original text of its unchanged parts. A parsed value preserves neither
//! the order of keys nor the digits of long numbers, and the receiver of a payload may depend on both.

use std::collections::BTreeMap;

use escapement_base::collecting::{CollectTree as _, SharedSort as _};
use escapement_formats::json::{self, Node};
use serde_json::Value;

pub(super) fn serialize(document: &Value, original: &str) -> String {
    merge(document, json::parse(original.as_bytes()).ok())
}

fn merge(value: &Value, original: Option<Node<'_>>) -> String {
    let Some(original) = original else { return value.to_string() };
    let parse = |text: &str| serde_json::from_str::<Value>(text).ok();
    // The last digit of a float may change when it is parsed a second time, from the form.
    if parse(original.text())
        .is_some_and(|old| old == *value || parse(&old.to_string()).as_ref() == Some(value))
    {
        return original.text().to_owned();
    }
    let (Some(fields), Some(entries)) = (value.as_object(), original.entries()) else {
        return value.to_string();
    };
    let mut known: BTreeMap<_, _> =
        entries.into_iter().enumerate().map(|(index, (name, node))| (name, (index, node))).collect_tree();
    // The form writes `action.steps` in its short form.
    if let Some(steps) = original.field("action").and_then(|action| action.field("steps")) {
        known.entry("steps".into()).or_insert((0, steps));
    }
    let mut fields: Vec<_> = fields.iter().collect();
    fields.shared_sort_by_key(|(name, _)| known.get(*name).map_or(usize::MAX, |(index, _)| *index));
    let members = fields.into_iter().map(|(name, value)| {
        format!("{}:{}", Value::from(name.as_str()), merge(value, known.get(name).map(|(_, node)| *node)))
    });
    format!("{{{}}}", members.collect::<Vec<_>>().join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_that_was_not_changed_keeps_its_text() {
        let original = r#"{"z":1.50,"b":true,"a":12345678901234567890123}"#;
        let mut document: Value = serde_json::from_str(original).expect("JSON");
        document["b"] = false.into();
        assert_eq!(serialize(&document, original), original.replace("true", "false"));
    }
}

//! Human-readable differences between two task definitions.

use std::collections::{BTreeMap, BTreeSet};

use escapement_audit::definition_json;
use escapement_domain::tasks::definition::Definition;
use escapement_formats::lines;
use escapement_service::tasks::versions::DefinitionVersion;
use escapement_task_files::tasks::minimal_fields;
use serde_json::Value;

use crate::context::frame::Visitor;

/// Field labels by JSON pointer. For a pointer that ends with `/`, the rest of the path is appended to the
/// label.
const FIELD_LABELS: [(&str, &str); 47] = [
    ("/action/shell", "Command"),
    ("/action/url", "URL"),
    ("/action/type", "Action"),
    ("/action/env/", "Variable "),
    ("/env/", "Variable "),
    ("/action/headers/", "Header "),
    ("/action/args", "Arguments"),
    ("/calendars", "Calendars"),
    ("/timeout", "Attempt timeout"),
    ("/execution_timeout", "Execution timeout"),
    ("/queue_timeout", "Queue timeout"),
    ("/deadline", "Deadline"),
    ("/retry/max_attempts", "Attempts"),
    ("/retry/max_losses", "Lost attempts"),
    ("/retry/initial_delay", "Delay before the second attempt"),
    ("/overlap", "Overlap policy"),
    ("/delivery", "If a worker is lost"),
    ("/misfire/policy", "Misfire policy"),
    ("/jitter", "Jitter"),
    ("/start_at", "Not before"),
    ("/end_at", "Not after"),
    ("/max_runs", "Maximum executions"),
    ("/max_concurrent", "Maximum concurrent executions"),
    ("/per_key/parameter", "Parameter for limits per key"),
    ("/per_key/max_concurrent", "Maximum concurrent executions per key"),
    ("/per_key/rate", "Rate per key"),
    ("/per_key", "Limits per key"),
    ("/hosts/match/", "Host label "),
    ("/hosts/names", "Host names"),
    ("/hosts/run", "Run on"),
    ("/hosts/batch", "Batches of hosts"),
    ("/hosts/order", "Order of hosts"),
    ("/hosts/stop_after_failures", "Stop after failed hosts"),
    ("/hosts/if_offline", "If a host is offline"),
    ("/hosts/wait", "Wait for a host"),
    ("/workspace/git", "Repository"),
    ("/workspace/ref", "Branch, tag or commit"),
    ("/workspace/token", "Repository token"),
    ("/workspace/depth", "Commits to fetch"),
    ("/workspace", "Workspace"),
    ("/lost_after", "Lost after"),
    ("/offline", "Runs offline for"),
    ("/delete_after", "Delete after"),
    ("/keep_executions", "Keep executions for"),
    ("/keep_artifacts", "Keep artifacts for"),
    ("/labels/", "Label "),
    ("/resources/", "Share of pool "),
];
/// Fields that are shown in the viewer's zone.
const TIME_FIELDS: [&str; 4] = ["/start_at", "/end_at", "/trigger/at", "/trigger/anchor"];
/// Fields of a trigger that are listed even if the schedule's sentence changed, because it may omit them.
const TRIGGER_DETAILS: [&str; 4] =
    ["/trigger/dst/", "/trigger/anchor", "/trigger/filter", "/trigger/if_past"];
/// Fields with user-supplied JSON, which are compared as a whole.
const OPAQUE_FIELDS: [&str; 4] = ["/action/body", "/action/payload", "/action/parameters", "/trigger/filter"];

/// Fields of a step that are compared as a whole. An approval may have no fields.
const OPAQUE_STEP_FIELDS: [&str; 2] = ["/if", "/approval"];

/// One changed field, with its old and new values, if any.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Difference {
    pub(crate) what: String,
    pub(crate) before: Option<String>,
    pub(crate) after: Option<String>,
    /// In place of the values of a text with several lines: its changed lines, each after its mark.
    pub(crate) lines: Option<String>,
}

impl Difference {
    pub(crate) fn new(what: String, before: Option<String>, after: Option<String>) -> Self {
        if !before.iter().chain(&after).any(|text| text.contains('\n')) {
            return Self { what, before, after, lines: None };
        }
        let lines = lines::difference(&before.unwrap_or_default(), &after.unwrap_or_default());
        Self { what, before: None, after: None, lines: Some(lines.join("\n")) }
    }
}

/// Compares two definitions. A schedule change is shown as a sentence if the sentences differ.
pub(crate) fn differences(visitor: &Visitor, before: &Definition, after: &Definition) -> Vec<Difference> {
    let schedule = |definition: &Definition| {
        let sentence = visitor.call.service.schedule_service().describe_schedule(&visitor.caller, definition);
        visitor.zone.localize(&sentence)
    };
    let old = schedule(before);
    let new = schedule(after);
    let is_described = old != new;
    let mut found = between(&definition_json(before), &definition_json(after), is_described);
    let time_labels = TIME_FIELDS.map(field_label);
    for difference in found.iter_mut().filter(|difference| time_labels.contains(&difference.what)) {
        for time in difference.before.iter_mut().chain(&mut difference.after) {
            *time = visitor.zone.localize(time);
        }
    }
    if is_described {
        found.insert(0, Difference::new("Schedule".into(), Some(old), Some(new)));
    }
    found
}

/// As [`differences`], and names the masked credentials that have changed.
pub(crate) fn version_differences(
    visitor: &Visitor,
    before: &DefinitionVersion,
    after: &DefinitionVersion,
) -> Vec<Difference> {
    let mut found = differences(visitor, &before.definition, &after.definition);
    for pointer in after.concealed.changed_since(&before.concealed) {
        let pointer = pointer.replacen("/action/steps/", "/steps/", 1);
        let field = match pointer.rsplit_once('/') {
            Some((list, position)) if position.parse::<usize>().is_ok() => list,
            _ => &pointer,
        };
        let what = format!("{}: a hidden credential changed", field_label(field));
        found.push(Difference::new(what, None, None));
    }
    found
}

fn between(before: &Value, after: &Value, is_schedule_described: bool) -> Vec<Difference> {
    let leaves = |document: &Value| {
        let mut leaves = BTreeMap::new();
        collect_leaves(&Value::from(minimal_fields(document, &Value::Null)), String::new(), &mut leaves);
        leaves
    };
    let before = leaves(before);
    let after = leaves(after);
    let pointers: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    let differs = pointers.into_iter().filter(|pointer| before.get(*pointer) != after.get(*pointer));
    let of_schedule = |pointer: &str| {
        let is_detail = TRIGGER_DETAILS.iter().any(|detail| pointer.starts_with(detail));
        (pointer.starts_with("/trigger/") && !is_detail) || pointer == "/calendars"
    };
    let changed = differs.filter(|pointer| !(is_schedule_described && of_schedule(pointer)));
    changed
        .map(|pointer| {
            let values = [before.get(pointer), after.get(pointer)];
            let mut texts = values.map(|value| value.map(text_of));
            // Two values can read the same, such as the arguments `a, b` and the two arguments `a` and `b`.
            if texts[0] == texts[1] {
                texts = values.map(|value| value.map(Value::to_string));
            }
            let [old, new] = texts;
            Difference::new(field_label(pointer), old, new)
        })
        .collect()
}

fn text_of(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) if items.iter().all(Value::is_string) => {
            items.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(", ")
        }
        other => other.to_string(),
    }
}

/// Collects every non-object value under its JSON pointer.
fn collect_leaves(value: &Value, pointer: String, into: &mut BTreeMap<String, Value>) {
    let leaf = match value {
        Value::Object(fields) if fields.is_empty() && pointer.ends_with("/hosts") => "any agent".into(),
        Value::Object(fields) if !is_opaque(&pointer) => {
            fields.iter().for_each(|(name, value)| collect_leaves(value, format!("{pointer}/{name}"), into));
            return;
        }
        Value::Null => return,
        Value::Array(items) if items.is_empty() => return,
        other => other.clone(),
    };
    into.insert(pointer, leaf);
}

/// Splits a pointer into a step's name and the pointer within that step.
fn within_step(pointer: &str) -> Option<(&str, &str)> {
    let rest = pointer.strip_prefix("/steps/")?;
    Some(rest.split_at(rest.find('/')?))
}

fn is_opaque(pointer: &str) -> bool {
    match within_step(pointer) {
        Some((_, field)) => OPAQUE_FIELDS.contains(&field) || OPAQUE_STEP_FIELDS.contains(&field),
        None => OPAQUE_FIELDS.contains(&pointer),
    }
}

fn field_label(pointer: &str) -> String {
    if let Some((step, field)) = within_step(pointer) {
        return format!("Step {step}: {}", field_label(field));
    }
    let known = FIELD_LABELS.iter().find_map(|(known, label)| match pointer.strip_prefix(known) {
        Some(rest) if rest.is_empty() || known.ends_with('/') => Some(format!("{label}{rest}")),
        _ => None,
    });
    known.unwrap_or_else(|| {
        let label = pointer.trim_start_matches('/').replace('/', ": ").replace('_', " ");
        let mut letters = label.chars();
        letters.next().map_or_else(String::new, |first| first.to_uppercase().chain(letters).collect())
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn differences_have_readable_labels() {
        let before = json!({ "timeout": "5m", "labels": { "team": "qa" }, "retry": { "max_attempts": 1 }, "notify": [],
                             "action": { "type": "http", "body": { "a": 1 } }, "trigger": { "type": "manual" } });
        let after = json!({ "timeout": "10m", "labels": {}, "retry": { "max_attempts": 1 }, "notify": ["qa", "ops"],
                            "action": { "type": "http", "body": { "a": 2 } }, "trigger": { "type": "cron" } });
        let changed = between(&before, &after, true).into_iter().map(|found| {
            format!(
                "{} {} {}",
                found.what,
                found.before.unwrap_or("-".into()),
                found.after.unwrap_or("-".into())
            )
        });
        let expected = [
            "Action: body {\"a\":1} {\"a\":2}",
            "Label team qa -",
            "Notify - qa, ops",
            "Attempt timeout 5m 10m",
        ];
        assert_eq!(changed.collect::<Vec<_>>(), expected);
        assert_eq!(between(&before, &before, false), []);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn the_cost_of_comparing_the_largest_definitions_is_bounded() {
        use escapement_cost::{Budget, Generator, check};
        let input = |generator: &mut Generator| {
            let mut definition = || {
                let prefix = "A".repeat(170);
                let env: BTreeMap<_, _> =
                    (0..1_024).map(|_| (prefix.clone() + &generator.word(8), "a")).collect();
                json!({ "action": { "env": env } })
            };
            json!([definition(), definition()]).to_string()
        };
        check(Budget::new(200, 24), input, |text| {
            let [before, after]: [Value; 2] = serde_json::from_str(text).expect("JSON");
            assert_eq!(between(&before, &after, false).len(), 2_048);
        });
    }

    #[test]
    fn a_script_is_compared_line_by_line() {
        let task = |script: &str| json!({ "action": { "type": "process", "program": "", "args": [], "script": script } });
        let found = between(&task("a\nb\n"), &task("a\nc\n"), false);
        let lines = Some("  a\n- b\n+ c".into());
        assert_eq!(found, [Difference { what: "Script".into(), before: None, after: None, lines }]);
    }

    #[test]
    fn values_that_read_the_same_are_shown_as_json() {
        let task = |args: Value| json!({ "action": { "type": "process", "program": "mail", "args": args } });
        let found = between(&task(json!(["a, b"])), &task(json!(["a", "b"])), false);
        let texts = [r#"["a, b"]"#, r#"["a","b"]"#].map(|text| Some(text.to_owned()));
        let [before, after] = texts;
        assert_eq!(found, [Difference::new("Arguments".into(), before, after)]);
    }

    #[test]
    fn a_changed_step_is_named() {
        let workflow = |steps: Value| json!({ "action": { "type": "workflow", "steps": steps } });
        let call = |number: u8| json!({ "action": { "type": "http", "body": { "a": number } } });
        let before = workflow(json!({ "roll_back": call(1) }));
        let after = workflow(json!({ "roll_back": call(2), "gate": { "approval": { "role": null } } }));
        let labels: Vec<String> =
            between(&before, &after, false).into_iter().map(|found| found.what).collect();
        assert_eq!(labels, ["Step gate: Approval", "Step roll_back: Action: body"]);
    }
}

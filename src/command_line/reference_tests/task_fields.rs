//! Generates `task-fields.md`. Names, types and descriptions come from the JSON Schema of task files. A
//! default is the value that the real reader gives to a task that omits the field.

use std::collections::BTreeSet;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::tasks::state::Phase;
use escapement_executor::ProcessRules;
use escapement_task_files::tasks::{self, ProgramsOffered, Purpose, TaskDefinition, ValidationContext};
use serde_json::{Value, json};

/// The JSON Pointer of the step in a minimal workflow.
const STEP: &str = "/action/steps/NAME";

/// One kind of object in a task.
struct Section<'a> {
    title: String,
    schema: &'a Value,
    /// The object's JSON Pointer in `task`.
    pointer: String,
    /// A minimal task that contains the object.
    task: Value,
}

/// The smallest valid object of a nested field, or of a type of trigger or action.
fn minimal(name: &str) -> Value {
    match name {
        "cron" => json!({ "type": name, "expression": "@daily" }),
        "rrule" => json!({ "type": name, "rule": "DTSTART:20270101 RRULE:FREQ=DAILY" }),
        "interval" => json!({ "type": name, "every": "1h" }),
        "once" => json!({ "type": name, "at": "2100-01-01T00:00:00Z" }),
        "event" => json!({ "type": name, "name": "built" }),
        "after" => json!({ "type": name, "tasks": [TaskId(1).to_string()] }),
        "schedules" => json!({ "type": name, "schedules": [minimal("cron")] }),
        "business_days" => json!({ "calendar": "bank" }),
        "call" => json!({ "task": TaskId(1).to_string() }),
        "wait" => json!({ "duration": "1m" }),
        "poll" => json!({ "every": "1m", "within": "1h" }),
        "manual" | "timer" => json!({ "type": name }),
        "per_key" => json!({ "parameter": "customer", "max_concurrent": 1, "rate": "1/s" }),
        "http" => json!({ "type": name, "url": "https://runner.example/" }),
        "process" => json!({ "type": name, "program": "/usr/bin/true" }),
        "container" => json!({ "type": name, "image": "docker.io/library/alpine:3.20" }),
        "queue" => json!({ "type": name, "queue": "suites" }),
        "builtin" => json!({ "type": name, "operation": "noop" }),
        "workflow" => json!({ "type": name, "steps": { "NAME": { "approval": {} } } }),
        // It needs one class of failures, even while the other is omitted.
        "retry_on" => json!({ "signal": true, "timeout": true }),
        _ => json!({}),
    }
}

/// Validates a task, and returns it as the API would.
fn with_defaults(task: &Value) -> Value {
    let context = ValidationContext {
        own_name: None,
        format: escapement_base::codec::VERSION,
        now: Timestamp::parse("2026-01-01T00:00:00Z").expect("a timestamp"),
        purpose: Purpose::Create,
        programs: &ProgramsOffered::Any,
        tenant: "acme",
        rules: &ProcessRules::default(),
        manages_cluster: false,
        audits: false,
    };
    let mut task = task.clone();
    if task.get("per_key").is_some() {
        task["parameters"] = json!({ "customer": { "type": "string" } });
        task["overlap"] = json!("allow");
    }
    if task["action"].get("kubernetes").is_some() {
        task["hosts"] = json!({ "names": ["kubernetes"] });
    }
    if task.get("workspace").is_some() {
        task["action"] = minimal("process");
    }
    let text = task.to_string();
    let node = escapement_formats::json::parse(text.as_bytes()).expect("JSON");
    let valid = tasks::check(node, "", &context, &tasks::TaskNames::new())
        .unwrap_or_else(|errors| panic!("extend `minimal`, because {text} is invalid: {errors:?}"));
    serde_json::to_value(TaskDefinition::of(valid.definition, Phase::Active)).expect("JSON")
}

/// The schemas that a value may match, without references, `null` and deprecated ones.
fn alternatives<'a>(schema: &'a Value, definitions: &'a Value) -> Vec<&'a Value> {
    if let Some(reference) = schema["$ref"].as_str() {
        return alternatives(&definitions[reference.trim_start_matches("#/$defs/")], definitions);
    }
    match schema["oneOf"].as_array().or(schema["anyOf"].as_array()) {
        Some(list) => list.iter().flat_map(|one| alternatives(one, definitions)).collect(),
        None if schema["type"] == "null" || schema["deprecated"] == true => Vec::new(),
        None => vec![schema],
    }
}

/// The description on one line. That of a nullable reference is on one of its alternatives.
fn description(schema: &Value) -> String {
    let nested = schema["oneOf"].as_array().into_iter().flatten();
    let text = std::iter::once(schema).chain(nested).find_map(|one| one["description"].as_str());
    text.unwrap_or_else(|| panic!("no description: {schema}")).replace('\n', " ")
}

fn type_name(schema: &Value, definitions: &Value) -> String {
    let schema = alternatives(schema, definitions)[0];
    if let Some(words) = schema["enum"].as_array() {
        let words: Vec<_> = words.iter().map(code).collect();
        return words.join(", ");
    }
    // A nullable type is a list such as `["string", "null"]`.
    match schema["type"].as_str().or(schema["type"][0].as_str()) {
        None => "any JSON".into(),
        Some("array") => format!("list of {}", type_name(&schema["items"], definitions)),
        Some("object") if schema["additionalProperties"].is_object() => {
            format!("map of {}", type_name(&schema["additionalProperties"], definitions))
        }
        Some(name) => name.into(),
    }
}

fn code(value: &Value) -> String {
    match value.as_str() {
        Some(text) if !text.is_empty() => format!("`{text}`"),
        _ => format!("`{}`", value.to_string().replace(",\"", ", \"")),
    }
}

impl<'a> Section<'a> {
    /// The minimal task with a field of this object set, or omitted.
    fn task_with(&self, field: &str, value: Option<Value>) -> Value {
        let mut task = self.task.clone();
        let object = task.pointer_mut(&self.pointer).and_then(Value::as_object_mut).expect("an object");
        if ["call", "wait", "poll"].contains(&field) && value.is_some() {
            object.remove("approval");
            object.extend((field == "poll").then(|| ("action".into(), minimal("http"))));
        }
        match value {
            Some(value) => object.insert(field.into(), value),
            None => object.remove(field),
        };
        task
    }

    /// The cells for the default and the description of a field.
    fn default_and_description(&self, field: &str, text: &str) -> (String, String) {
        // The schema requires the fields of a breaker only because responses always have them.
        if self.pointer != "/circuit_breaker"
            && self.schema["required"].as_array().is_some_and(|names| names.contains(&json!(field)))
        {
            return ("required".into(), text.into());
        }
        // A step needs one of these, and a wait one of its own.
        if self.pointer == STEP && ["action", "approval", "call", "wait"].contains(&field)
            || self.pointer.ends_with("/wait")
        {
            return ("none".into(), text.into());
        }
        let task = with_defaults(&self.task_with(field, None));
        let value = task.pointer(&format!("{}/{field}", self.pointer)).filter(|value| !value.is_null());
        match (value, text.split_once(" Default: ")) {
            // This task shows only one case of a default that depends on other fields.
            (Some(_), Some((text, default))) if default.contains("otherwise") => {
                (default.trim_end_matches('.').into(), text.into())
            }
            (Some(value), _) => (code(value), text.replace(&format!(" Default: {}.", code(value)), "")),
            // Only the description knows what the absence of a value means.
            (None, Some((text, default))) => (default.trim_end_matches('.').into(), text.into()),
            (None, None) => ("none".into(), text.into()),
        }
    }

    /// The section of an object in one of this object's fields.
    fn nested(&self, field: &str, schema: &'a Value) -> Self {
        let pointer = format!("{}/{field}", self.pointer);
        let path = pointer[1..].replace("action/steps", "steps").replace('/', ".");
        let kind = schema["properties"]["type"]["enum"][0].as_str();
        Self {
            title: kind.map_or_else(|| format!("`{path}`"), |kind| format!("`{path}` of type `{kind}`")),
            schema,
            pointer,
            task: self.task_with(field, Some(minimal(kind.unwrap_or(field)))),
        }
    }

    /// Renders the object's table, followed by those of the objects in it.
    fn render(&self, definitions: &'a Value) -> String {
        let mut text = format!("\n## {}\n\n{}\n\n", self.title, description(self.schema));
        text += "| field | type | default | description |\n| --- | --- | --- | --- |\n";
        let mut below = String::new();
        for (field, schema) in self.schema["properties"].as_object().expect("fields") {
            let meaning = if field == "type" { "Selects this type.".into() } else { description(schema) };
            let (default, meaning) = self.default_and_description(field, &meaning);
            text += &format!("| `{field}` | {} | {default} | {meaning} |\n", type_name(schema, definitions));
            if field == "steps" {
                let (schema, task) = (&definitions["WorkflowStep"], self.task.clone());
                below += &Self { title: "`steps.NAME`".into(), schema, pointer: STEP.into(), task }
                    .render(definitions);
            }
            // These have the same fields in a step as in a task.
            if self.pointer == STEP && ["action", "hosts", "retry"].contains(&field.as_str()) {
                continue;
            }
            for object in alternatives(schema, definitions) {
                if object["properties"].is_object() {
                    below += &self.nested(field, object).render(definitions);
                }
            }
        }
        text + &below
    }
}

#[test]
fn every_task_field_is_listed_with_its_default() {
    let schema = escapement_http::tasks_schema();
    let definitions = &schema["$defs"];
    let task = Section {
        title: "Task".into(),
        schema: &definitions["TaskDefinition"],
        pointer: String::new(),
        task: json!({ "name": "nightly", "trigger": minimal("manual"), "action": minimal("http") }),
    };
    let text = task.render(definitions);

    // Several types of trigger or action share an object, which is listed under the first of them.
    let mut listed = BTreeSet::new();
    let sections: Vec<&str> = text.split("\n## ").filter(|section| listed.insert(*section)).collect();
    super::check("task-fields.md", &sections.join("\n## "));
}

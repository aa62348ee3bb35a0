//! A JSON Schema for task files, extracted from the OpenAPI document so that a task is described only once.

use std::collections::BTreeSet;

use serde_json::{Value, json};

const COMPONENTS: &str = "#/components/schemas/";
/// The schema name of a task definition.
const TASK: &str = "TaskDefinition";
/// The schema name of a task that has `steps` instead of `action`.
const WORKFLOW: &str = "TaskWithSteps";
/// The top-level lists of settings, with the schema name of each one's request body.
const SETTINGS: [(&str, &str); 7] = [
    ("calendars", "CalendarDefinition"),
    ("pools", "PoolCapacity"),
    ("limits", "LimitCapacity"),
    ("notifications", "NotificationDefinition"),
    ("alerts", "AlertDefinition"),
    ("hooks", "HookDefinition"),
    ("grants", "WantedGrant"),
];

/// The schema: a file holds one task, a list of tasks, or lists under `tasks` and the keys of the settings.
/// `escapement schema` adds the short forms and variables to it.
#[must_use]
pub fn tasks_schema() -> Value {
    let document: Value = serde_json::from_str(&super::served()).unwrap_or_default();
    let schemas = &document["components"]["schemas"];
    let mut pending = vec![TASK.to_owned()];
    pending.extend(SETTINGS.map(|(_, name)| name.to_owned()));
    let mut found = BTreeSet::new();
    let mut definitions = serde_json::Map::new();
    while let Some(name) = pending.pop() {
        if found.insert(name.clone()) {
            let mut schema = schemas[&name].clone();
            rewrite_references(&mut schema, &mut pending);
            definitions.insert(name, schema);
        }
    }
    let task = json!({ "anyOf": [{ "$ref": format!("#/$defs/{TASK}") }, { "$ref": format!("#/$defs/{WORKFLOW}") }] });
    let list = json!({ "type": "array", "items": task });
    let extensions = json!({ "^(x-|\\$schema$)": {} });
    let mut lists = json!({ "tasks": list });
    let mut definitions = Value::from(definitions);
    definitions[TASK]["patternProperties"] = extensions.clone();
    definitions[WORKFLOW] = with_steps(&definitions);
    for (key, name) in SETTINGS {
        // A file has the path parameters of the request among the fields of its body.
        let setting = &mut definitions[name];
        let mut required = setting["required"].as_array().cloned().unwrap_or_default();
        setting["properties"]["name"] = json!({ "type": "string", "description": "The name." });
        required.push("name".into());
        if key == "limits" {
            setting["properties"]["kind"] = json!({ "enum": ["label", "queue", "tenant"] });
            required.push("kind".into());
        }
        setting["required"] = required.into();
        lists[key] = json!({ "type": "array", "items": { "$ref": format!("#/$defs/{name}") } });
    }
    let lists = json!({ "type": "object", "properties": lists, "patternProperties": extensions, "additionalProperties": false });
    json!({
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "Escapement tasks",
        "anyOf": [task, list, lists],
        "$defs": definitions,
    })
}

/// The short form of a workflow. The OpenAPI document lacks it, because its responses always have `action`.
fn with_steps(definitions: &Value) -> Value {
    let mut task = definitions[TASK].clone();
    task["properties"]["steps"] = definitions["WorkflowAction"]["properties"]["steps"].clone();
    task["properties"]["finally"] = task["properties"]["steps"].clone();
    task["properties"]["finally"]["description"] = "Steps that run last, after every outcome.".into();
    task["properties"].as_object_mut().and_then(|fields| fields.remove("action"));
    task["required"] = json!(["name", "trigger", "steps"]);
    task
}

/// Rewrites references to point to the schema's own `$defs`, and collects their targets.
fn rewrite_references(schema: &mut Value, named: &mut Vec<String>) {
    match schema {
        Value::Object(fields) => {
            for (name, value) in fields.iter_mut() {
                let target = value.as_str().and_then(|target| target.strip_prefix(COMPONENTS));
                match target.filter(|_| name == "$ref").map(str::to_owned) {
                    Some(target) => {
                        *value = format!("#/$defs/{target}").into();
                        named.push(target);
                    }
                    None => rewrite_references(value, named),
                }
            }
            // A discriminator refers to the OpenAPI document and has no meaning in JSON Schema.
            fields.remove("discriminator");
        }
        Value::Array(items) => items.iter_mut().for_each(|item| rewrite_references(item, named)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reference_leads_to_a_definition() {
        let schema = tasks_schema();
        let text = schema.to_string();
        assert!(!text.contains(COMPONENTS));
        assert!(schema["$defs"][TASK]["properties"]["trigger"].is_object());
        assert!(schema["$defs"][WORKFLOW]["properties"]["steps"].is_object());
        assert_eq!(schema["$defs"]["LimitCapacity"]["required"], json!(["name", "kind"]));
        assert!(schema["anyOf"][2]["properties"]["notifications"].is_object());
        for part in text.split("\"#/$defs/").skip(1) {
            let name = part.split('"').next().unwrap_or_default();
            assert!(schema["$defs"][name].is_object(), "{name}");
        }
    }
}

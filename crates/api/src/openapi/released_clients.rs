//! Keeps programs compiling that use a client generated from an earlier description. Nothing here describes
//! behaviour: the added fields were never accepted or returned, and each says so and is deprecated.

use escapement_domain::base::collecting::CollectTree as _;
use serde_json::{Map, Value, json};

const DEPRECATION_NOTE: &str = "Never accepted. The first release documented this field by mistake; it remains for clients generated from that release.";
/// The fields of a completion report, which were wrongly documented for an HTTP action's `completion`.
const REPORT_FIELDS: [&str; 6] = ["error", "failed_items", "lease_token", "outcome", "result", "retry_after"];
/// The fields of a logged event, which were wrongly documented for a published event.
const EVENT_FIELDS: [&str; 11] = [
    "actor",
    "at",
    "clock_ahead_ms",
    "correlation_id",
    "data",
    "hash",
    "log_index",
    "previous_hash",
    "seq",
    "tenant",
    "type",
];

fn fields(names: &[&str]) -> Map<String, Value> {
    let field =
        |name: &&str| ((*name).to_owned(), json!({ "description": DEPRECATION_NOTE, "deprecated": true }));
    names.iter().map(field).collect_tree()
}

fn object(properties: Map<String, Value>) -> Value {
    json!({ "type": "object", "description": DEPRECATION_NOTE, "deprecated": true, "properties": properties })
}

/// Adds the released fields and names to a document's schemas.
pub(super) fn add_to(schemas: &mut Value) {
    let mut report = fields(&REPORT_FIELDS);
    report.insert("failure".into(), object(fields(&["class", "code"])));
    schemas["FormerCompletion"] = object(report);
    let completion = &mut schemas["HttpAction"]["properties"]["completion"];
    let either = json!([{ "$ref": completion["$ref"] }, { "$ref": "#/components/schemas/FormerCompletion" }]);
    *completion = json!({ "description": completion["description"], "anyOf": either });

    if let Some(publication) = schemas["Publication"].as_object_mut() {
        // `name` was not documented as required, although a request without it is rejected.
        publication.remove("required");
    }
    if let Some(published) = schemas["Publication"]["properties"].as_object_mut() {
        published.extend(fields(&EVENT_FIELDS));
    }
    // Responses always have both fields, and generated clients declare them as required.
    schemas["CircuitBreaker"]["required"] = json!(["failure_threshold", "open_for"]);
    flatten_task(schemas);
    // Lists omit the field, so generated clients have another type for their items.
    if let Some(listed) =
        schemas["List_Approval"]["properties"]["items"]["items"]["properties"].as_object_mut()
    {
        listed.remove("hold");
    }

    // No operation refers to it, but generated clients export each schema as a type.
    schemas["List_AgentInput"] = json!({
        "type": "object",
        "description": "`AgentInputs` without its links.",
        "deprecated": true,
        "properties": {
            "items": { "type": "array", "items": schemas["AgentInput"], "description": "The files." },
            "next_cursor": schemas["AgentInputs"]["properties"]["next_cursor"],
        },
        "required": ["items"],
    });
}

/// Describes a task as one flat object, as the first release did.
fn flatten_task(schemas: &mut Value) {
    let definition = schemas["TaskDefinition"].clone();
    let own = schemas["Task"]["allOf"][1].clone();
    let parts = [&definition, &own];
    let properties: Map<String, Value> =
        parts.iter().filter_map(|part| part["properties"].as_object().cloned()).flatten().collect_tree();
    let required: Vec<Value> =
        parts.iter().filter_map(|part| part["required"].as_array().cloned()).flatten().collect();
    let description = schemas["Task"]["description"].clone();
    schemas["Task"] = json!({
        "type": "object", "description": description, "properties": properties, "required": required
    });
    schemas["List_Task"]["properties"]["items"]["items"] = json!({ "$ref": "#/components/schemas/Task" });
}

//! Keeps programs compiling that use a client generated from an earlier description.
//!
//! Only what no type can declare belongs here: fields and schemas that nothing reads or returns, and flat objects,
//! because a flattened field becomes an `allOf`, which changes the types of generated clients.

use escapement_base::collecting::CollectTree as _;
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

const CORRECTION: &[&str] = &["parameters", "unset", "latest", "again"];
/// A request body, the path of the schema that declares further fields of it, and their names.
const SHARED_FIELDS: [(&str, &str, &[&str]); 6] = [
    ("AlertDefinition", "/Alert", &["pointer", "step", "above", "below", "since", "within", "short"]),
    ("BackfillRange", "/RunRequest", &["parameters"]),
    ("ExecutionRetry", "/RetryCorrection", CORRECTION),
    ("RunRetry", "/RetryCorrection", CORRECTION),
    // These response fields may be sent back, and are ignored.
    ("LimitCapacity", "/Limit", &["running_by", "waiting_by"]),
    ("PoolCapacity", "/Pool/allOf/1", &["held_by", "waiting_by"]),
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

    if let Some(published) = schemas["Publication"]["properties"].as_object_mut() {
        published.extend(fields(&EVENT_FIELDS));
    }
    flatten_bodies(schemas);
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

/// Adds to request bodies the fields that they accept, but that another type declares.
fn flatten_bodies(schemas: &mut Value) {
    for (body, source, names) in SHARED_FIELDS {
        for name in names {
            let field = schemas.pointer(&format!("{source}/properties/{name}")).cloned();
            schemas[body]["properties"][name] = field.unwrap_or_default();
        }
    }
    schemas["BackfillRange"]["properties"]["parameters"]["description"] =
        "Values for the task's parameters. They take precedence over those of the schedules.".into();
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

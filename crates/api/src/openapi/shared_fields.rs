//! Adds to request bodies the fields that they accept, but that another type declares. A flattened field would
//! become an `allOf`, which changes the types of generated clients.

use serde_json::Value;

const CORRECTION: &[&str] = &["parameters", "unset", "latest", "again"];

/// A request body, the path of the schema that declares the fields, and their names.
const SHARED: [(&str, &str, &[&str]); 6] = [
    ("AlertDefinition", "/Alert", &["pointer", "step", "above", "below", "since", "within", "short"]),
    ("BackfillRange", "/RunRequest", &["parameters"]),
    ("ExecutionRetry", "/RetryCorrection", CORRECTION),
    ("RunRetry", "/RetryCorrection", CORRECTION),
    // These response fields may be sent back, and are ignored.
    ("LimitCapacity", "/Limit", &["running_by", "waiting_by"]),
    ("PoolCapacity", "/Pool/allOf/1", &["held_by", "waiting_by"]),
];

pub(super) fn add_to(schemas: &mut Value) {
    for (body, source, names) in SHARED {
        for name in names {
            let field = schemas.pointer(&format!("{source}/properties/{name}")).cloned();
            schemas[body]["properties"][name] = field.unwrap_or_default();
        }
    }
    schemas["BackfillRange"]["properties"]["parameters"]["description"] =
        "Values for the task's parameters. They take precedence over those of the schedules.".into();
}

//! Validates an event to be published.

use std::sync::Arc;

use escapement_base::json::Json;
use escapement_base::limits::{EVENT_NAME_BYTES_MAX, EVENT_PAYLOAD_BYTES_MAX};
use escapement_formats::json::{Field, Node, ValidationError, ValidationErrors, read, request_body};
use utoipa::ToSchema;

request_body! {
    /// An external event that triggers the tasks listening for it.
    #[derive(Clone, Debug, PartialEq, Eq, ToSchema)]
    pub struct Publication("an event") {
        /// The event name.
        // The first release did not describe it as required, and its generated clients may omit it.
        #[schema(required = false, max_length = 256, example = "build.finished")]
        name: Arc<str> as String = required(read::into(read::line(EVENT_NAME_BYTES_MAX))),
        /// Any JSON, up to 16 KiB. Filters match against it, and inputs are read from it.
        #[schema(example = json!({ "branch": "main", "commit": "4f2a91c" }))]
        payload: Arc<str> as serde_json::Value = optional(payload) or Json::null().to_string().into(),
    }
}

/// Parses an event to be published.
///
/// # Errors
/// All validation errors, at least one.
pub fn publication(node: Node<'_>) -> Result<Publication, Vec<ValidationError>> {
    read::document(node, Publication::read)
}

fn payload(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Arc<str>> {
    let text = field.node.compact();
    if text.len() > EVENT_PAYLOAD_BYTES_MAX {
        let found = text.len();
        let detail = format!("at most {EVENT_PAYLOAD_BYTES_MAX} bytes of JSON are allowed, got {found}");
        errors.add(&field.pointer, detail);
        return None;
    }
    Some(text.into())
}

#[cfg(test)]
mod tests {
    use escapement_formats::json;
    use serde_json::{Value, json};

    use super::publication;

    #[track_caller]
    fn refused_publication(event: &Value, pointer: &str, detail: &str) {
        let text = event.to_string();
        let errors = publication(json::parse(text.as_bytes()).expect("JSON")).expect_err("refused");
        assert_eq!(errors.len(), 1, "{errors:?}");
        assert_eq!(errors[0].pointer, pointer, "{errors:?}");
        assert!(errors[0].detail.contains(detail), "{errors:?}");
    }

    #[test]
    fn an_event_has_a_name_and_a_json_payload() {
        let read = |text: &str| publication(json::parse(text.as_bytes()).expect("JSON")).expect("accepted");
        let event = read(r#"{"name": "e", "payload": {"z": 1.0, "a": 10000000000000000000000}}"#);
        assert_eq!(&*event.payload, r#"{"z":1.0,"a":10000000000000000000000}"#);
        assert_eq!(&*read(r#"{"name": "e"}"#).payload, "null");
        refused_publication(&json!({}), "/name", "`name` is required");
        refused_publication(&json!({ "name": "a\nb" }), "/name", "without control characters");
        refused_publication(&json!({ "name": "e", "data": 1 }), "/data", "not a field of an event");
        let long = json!({ "name": "e", "payload": "x".repeat(16 * 1024) });
        refused_publication(&long, "/payload", "at most 16384 bytes of JSON are allowed, got 16386");
    }
}

//! Converts between the `body` of an HTTP action and its stored form.
//!
//! The stored body is always JSON. Under a JSON content type it is sent as it is stored, so a text is stored as the JSON
//! that it spells. Under any other type, a text is stored as a string.
//!
//! Invariant: reading the document of a stored body gives that body again.

use escapement_base::braces;
use escapement_base::json::quoted;
use escapement_domain::tasks::action::HttpAction;
use escapement_domain::tasks::body_format::BodyFormat;
use escapement_formats::json::{self, Field, ValidationErrors};

/// The stored form of the body of a call with these headers.
pub(super) fn read(field: &Field<'_>, call: &HttpAction, errors: &mut ValidationErrors) -> Option<String> {
    let written = field.node.compact();
    let text = match serde_json::from_str::<String>(&written) {
        Ok(text) if BodyFormat::of(call) == BodyFormat::Json => with_quoted_references(&text),
        _ => return Some(written),
    };
    if let Err(error) = json::parse(text.as_bytes()) {
        let detail = format!(
            "this text is sent as JSON, but is not JSON ({error}); correct it, or declare its type, such as \
             `headers: {{Content-Type: text/plain}}`"
        );
        errors.add(&field.pointer, detail);
        return None;
    }
    Some(text)
}

/// The JSON text of the field `body` in the document of a call.
pub(super) fn document(call: &HttpAction) -> Option<String> {
    let stored = call.body.clone()?;
    if BodyFormat::of(call) != BodyFormat::Json {
        return Some(stored);
    }
    let is_read_back = match serde_json::from_str::<String>(&stored) {
        Ok(text) => with_quoted_references(&text) == stored,
        Err(_) => stored != "null" && json::parse(stored.as_bytes()).is_ok_and(|it| it.compact() == stored),
    };
    Some(if is_read_back { stored } else { quoted(&stored) })
}

/// Makes each reference that is outside of a string a whole string. That takes the type of its value, and no value can
/// change the JSON around it.
fn with_quoted_references(text: &str) -> String {
    let mut result = String::new();
    let mut is_in_string = false;
    let mut is_escaped = false;
    let mut scanned = 0;
    let mut copied = 0;
    for found in braces::find(text) {
        for byte in text[scanned..found.range.start].bytes() {
            is_in_string ^= byte == b'"' && !is_escaped;
            is_escaped = byte == b'\\' && !is_escaped;
        }
        scanned = found.range.start;
        if !is_in_string {
            result.extend([&text[copied..found.range.start], &quoted(&text[found.range.clone()])]);
            scanned = found.range.end;
            copied = found.range.end;
        }
    }
    result + &text[copied..]
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::http_call;
    use super::*;

    fn call(action: &Value) -> Option<HttpAction> {
        let text = action.to_string();
        let read = |field: &Field<'_>, errors: &mut ValidationErrors| {
            http_call::read(&mut field.object(errors)?, errors)
        };
        json::read::document(json::parse(text.as_bytes()).expect("JSON"), read).ok()
    }

    fn with_body(body: &Value) -> Option<HttpAction> {
        call(&json!({ "url": "http://h/", "body": body }))
    }

    #[test]
    fn json_text_is_sent_as_it_is_written_and_its_references_stay_inside_strings() {
        for (text, sent) in [
            ("{\"dry_run\": true}\n", "{\"dry_run\": true}\n"),
            (r#"{"a": {"b": {{parameters.n}}}}"#, r#"{"a": {"b": "{{parameters.n}}"}}"#),
            (r#"["\" {{secrets.a}}", {{secrets.a}}]"#, r#"["\" {{secrets.a}}", "{{secrets.a}}"]"#),
            ("{{parameters.all}}", r#""{{parameters.all}}""#),
        ] {
            assert_eq!(with_body(&json!(text)).and_then(|it| it.body).as_deref(), Some(sent));
        }
    }

    #[test]
    fn other_text_needs_a_content_type() {
        for text in ["a=b", r#"["\{{parameters.a}}"]"#, "[1{{parameters.a}}]"] {
            assert_eq!(with_body(&json!(text)), None, "{text}");
            let action =
                json!({ "url": "http://h/", "headers": { "content-type": "text/plain" }, "body": text });
            assert_eq!(call(&action).and_then(|it| it.body), Some(quoted(text)));
        }
    }

    #[test]
    fn a_stored_body_survives_its_document() {
        let empty = with_body(&Value::Null).expect("valid");
        for stored in
            [r#""{\"a\": 1}\n""#, r#""hi {{parameters.a}}""#, r#""{{secrets.a}}""#, "[1]", "[ 1 ]\n", "null"]
        {
            let before = HttpAction { body: Some(stored.into()), ..empty.clone() };
            let body = serde_json::from_str(&document(&before).expect("a body")).expect("JSON");
            assert_eq!(with_body(&body), Some(before), "{stored}");
        }
    }
}

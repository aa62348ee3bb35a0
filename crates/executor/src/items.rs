//! Failed items: reads them from an attempt and passes them to the retry.
//!
//! An item is any value from a target or program, such as a test case, a file or a customer. Does not
//! contain: any interpretation of items.

use std::collections::BTreeMap;

use escapement_base::limits::{FAILED_ITEMS_BYTES_MAX, STEP_RESULTS_BYTES_MAX};
use escapement_formats::json::{self, Node};
use serde_json::value::RawValue;

/// The response field that lists the failed items.
const FAILED_ITEMS: &str = "failed_items";
/// The request field that lists the items to retry.
const RETRY_ITEMS: &str = "retry_items";
/// The error of a script that has succeeded otherwise.
pub(crate) const INVALID_RESULT: &str = "the script's result is invalid or too long; its output says why";

/// Reads the list of failed items from a response's body: its field `failed_items`, if it is an object with
/// one.
pub(crate) fn of_response(body: &[u8]) -> Option<String> {
    let fields = json::parse(body).ok()?.entries()?;
    let (_, items) = fields.into_iter().find(|(name, _)| name == FAILED_ITEMS)?;
    list(items).filter(|items| items.len() <= FAILED_ITEMS_BYTES_MAX)
}

/// Parses a program's failed-items file: a JSON list, or one item per line.
///
/// # Errors
/// A message if the file is invalid or too large.
pub(crate) fn of_file(text: &str) -> Result<Option<String>, String> {
    let items = if text.trim_start().starts_with('[') {
        let whole = json::parse(text.as_bytes());
        list(whole.map_err(|error| format!("invalid JSON list: {error}"))?)
    } else {
        let lines: Vec<&str> = text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        (!lines.is_empty()).then(|| serde_json::Value::from(lines).to_string())
    };
    match items {
        Some(items) if items.len() > FAILED_ITEMS_BYTES_MAX => Err(too_many(items.len())),
        items => Ok(items),
    }
}

/// Parses a program's result file, which may hold any JSON, and returns it in compact form.
///
/// # Errors
/// A message if the file is invalid or too large.
pub(crate) fn result_of_file(text: &str, bytes_max: usize) -> Result<String, String> {
    let node = json::parse(text.as_bytes()).map_err(|error| format!("invalid JSON: {error}"))?;
    let result = node.compact();
    if result.len() > bytes_max {
        return Err(format!(
            "the limit is {bytes_max} bytes, but the result has {}{LARGER_RESULTS}",
            result.len()
        ));
    }
    Ok(result)
}

const LARGER_RESULTS: &str =
    "; keep more as an artifact, which a call can pass to a parameter of `type: file`";

/// As [`result_of_file`]. A script may also write lines.
pub(crate) fn result_of_program(text: &str, bytes_max: usize, is_script: bool) -> Result<String, String> {
    if !is_script {
        return result_of_file(text, bytes_max);
    }
    // The guardian cuts off a file that is far too long, perhaps at the end of a line.
    if text.len() > STEP_RESULTS_BYTES_MAX {
        return Err(format!(
            "the limit is {bytes_max} bytes, but the file has at least {}{LARGER_RESULTS}",
            text.len()
        ));
    }
    result_of_file(&crate::script::result_json(text)?, bytes_max)
}

/// Converts a program's standard output to its result. As in a shell's `$(…)`, the line breaks at its end are dropped.
/// The result is a string unless it is a JSON object or array, so that the type of a hash does not depend on its digits.
///
/// # Errors
/// A message, without any of the output, if that is too long or is not text.
pub(crate) fn result_of_stdout(bytes: &[u8], bytes_max: usize) -> Result<String, String> {
    if bytes.len() > STEP_RESULTS_BYTES_MAX {
        return Err(format!(
            "the limit is {bytes_max} bytes, but it has more than {STEP_RESULTS_BYTES_MAX}{LARGER_RESULTS}"
        ));
    }
    let text = str::from_utf8(bytes).map_err(|_| "it is not UTF-8; encode it, such as with `base64`")?;

    let value = match json::parse(bytes) {
        Ok(document) if text.trim_start().starts_with(['{', '[']) => document.compact(),
        _ => escapement_base::json::quoted(text.trim_end_matches(['\n', '\r'])),
    };
    result_of_file(&value, bytes_max)
}

/// The error message for a list that is too large.
pub(crate) fn too_many(bytes: usize) -> String {
    format!("the limit is {FAILED_ITEMS_BYTES_MAX} bytes, but the list has at least {bytes}")
}

/// Adds `retry_items` to `body`, which is a JSON object or absent. Returns `None` for any other body.
pub(crate) fn in_body(body: Option<&str>, items: &str) -> Option<String> {
    let mut fields: BTreeMap<&str, &RawValue> = match body {
        Some(body) => serde_json::from_str(body).ok()?,
        None => BTreeMap::new(),
    };
    let items: &RawValue = serde_json::from_str(items).ok()?;
    fields.insert(RETRY_ITEMS, items);
    serde_json::to_string(&fields).ok()
}

/// The text of a list of at least one item.
fn list(items: Node<'_>) -> Option<String> {
    items.elements().is_some_and(|items| !items.is_empty()).then(|| items.text().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_items_are_read_from_a_field_of_the_response() {
        let named = of_response(br#"{"passed": 2, "failed_items": ["a", {"id": 7}]}"#);
        assert_eq!(named.as_deref(), Some(r#"["a", {"id": 7}]"#));
        for without_items in
            [r#"{"failed_items": []}"#, r#"{"failed_items": "a"}"#, r#"["a"]"#, "no JSON", ""]
        {
            assert_eq!(of_response(without_items.as_bytes()), None, "{without_items}");
        }
    }

    #[test]
    fn a_file_is_a_json_list_or_lines() {
        assert_eq!(of_file(" [1, \"b\"]\n"), Ok(Some("[1, \"b\"]".into())));
        assert_eq!(of_file("login\n\n  check \"out\" \n"), Ok(Some(r#"["login","check \"out\""]"#.into())));
        assert_eq!(of_file("\n"), Ok(None));
        assert_eq!(of_file("[]"), Ok(None));
        assert!(of_file("[1,").is_err_and(|error| error.contains("JSON list")));
        assert!(of_file(&"x".repeat(FAILED_ITEMS_BYTES_MAX)).is_err_and(|error| error.contains("bytes")));
    }

    /// A list that clients could not parse is rejected.
    #[test]
    fn a_list_is_read_strictly() {
        let deep = format!("[{}1{}]", "[".repeat(100), "]".repeat(100));
        for nasty in [&*deep, r#"["\ud800"]"#, "[1e999]", r#"[{"a":1,"a":2}]"#] {
            let body = format!(r#"{{"failed_items":{nasty}}}"#);
            assert_eq!(of_response(body.as_bytes()), None, "{nasty}");
            assert!(of_file(nasty).is_err_and(|error| error.contains("line 1, column")), "{nasty}");
        }
    }

    #[test]
    fn items_are_a_field_of_a_body_that_is_an_object() {
        let body = |body: Option<&str>| in_body(body, r#"["a"]"#);
        assert_eq!(
            body(Some(r#"{"suite":1e400,"retry_items":null}"#)).as_deref(),
            Some(r#"{"retry_items":["a"],"suite":1e400}"#)
        );
        assert_eq!(body(None).as_deref(), Some(r#"{"retry_items":["a"]}"#));
        assert_eq!(body(Some("[1]")), None);
    }
}

//! Inputs: values from an execution's cause (an event, or the results of other tasks) that are inserted into
//! its action's JSON.
//!
//! The cause is a document such as `{"event": {"name", "payload", "at"}}`. An input maps a location in it to
//! a location in the action's JSON: an HTTP body, a queue payload, a program's standard input, or a builtin's
//! parameters.

use std::collections::BTreeMap;

use escapement_base::json::{Alteration, InsertError, Json};
use escapement_base::limits::RESOLVED_BYTES_MAX;

use super::action::Action;
use super::definition::Definition;

/// The values of a cause cannot be put into an action.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InputsError {
    /// The cause or the target document is not JSON.
    #[error("inputs: {what} is not JSON")]
    NotJson {
        /// The name of the item.
        what: &'static str,
    },
    /// A value cannot be inserted.
    #[error("inputs: cannot insert a value at `{pointer}`: {cause}")]
    NoPlace {
        /// The target pointer.
        pointer: String,
        /// The reason.
        cause: InsertError,
    },
    /// The action's JSON is too long after the values are inserted.
    #[error(
        "inputs: with the values of its cause, {what} has {found} bytes; at most {RESOLVED_BYTES_MAX} are allowed"
    )]
    TooLong {
        /// The name of the document.
        what: &'static str,
        /// How long it would be.
        found: usize,
    },
    /// A value was masked or cut.
    #[error("inputs: {0}")]
    Altered(String),
}

/// The action of an attempt, with the inputs from its cause inserted. Without a cause it is the definition's
/// action.
///
/// # Errors
/// [`InputsError`].
pub fn action_of(definition: Definition, cause: Option<&str>) -> Result<Action, InputsError> {
    let Definition { mut action, inputs, .. } = definition;
    if let Some(cause) = cause.filter(|_| !inputs.is_empty()) {
        put(&mut action, &inputs, cause)?;
    }
    Ok(action)
}

fn put(action: &mut Action, inputs: &BTreeMap<String, String>, cause: &str) -> Result<(), InputsError> {
    let cause = Json::parse(cause).ok_or(InputsError::NotJson { what: "the cause" })?;
    let (what, text) = document(action)?;
    let mut body = read(what, text.as_deref())?;
    let mut values: BTreeMap<&String, String> = BTreeMap::new();
    let mut value_bytes = 0;
    let mut omitted_bytes = 0;
    for (target, source) in inputs {
        // The check walks the whole value, and many inputs may have the same source.
        if !values.contains_key(source) {
            Alteration::check(&cause, source).map_err(InputsError::Altered)?;
        }
        let value = values
            .entry(source)
            .or_insert_with(|| cause.at(source).map_or_else(|| "null".into(), escape_templates));
        value_bytes += value.len();
        // Once the result is certain to be too long, values are only counted: all inputs may name the whole
        // cause.
        let value = if value_bytes > RESOLVED_BYTES_MAX {
            omitted_bytes += value.len();
            String::new()
        } else {
            value.clone()
        };
        body.put(target, Json::Plain(value))
            .map_err(|cause| InputsError::NoPlace { pointer: target.clone(), cause })?;
    }
    let resolved = body.to_string();
    let found = resolved.len() + omitted_bytes;
    if found > RESOLVED_BYTES_MAX {
        return Err(InputsError::TooLong { what, found });
    }
    *text = Some(resolved);
    Ok(())
}

/// Escapes `{{` in a value of the cause, so that it cannot reference a secret. Only the definition decides
/// which secrets are used where.
fn escape_templates(value: &Json) -> String {
    escapement_base::braces::escape_in_json(&value.to_string())
}

/// Returns the inputs that cannot be inserted into an action, with the reasons.
///
/// # Errors
/// [`InputsError::NotJson`], if the action holds no JSON for them.
pub fn misplaced(
    action: &mut Action,
    inputs: &BTreeMap<String, String>,
) -> Result<Vec<(String, InsertError)>, InputsError> {
    let (what, text) = document(action)?;
    let mut body = read(what, text.as_deref())?;
    let places = inputs.keys().map(|target| (target.clone(), body.put(target, Json::null())));
    Ok(places.filter_map(|(target, put)| Some((target, put.err()?))).collect())
}

/// The JSON document of an action and its name. An absent document is an empty object.
fn document(action: &mut Action) -> Result<(&'static str, &mut Option<String>), InputsError> {
    Ok(match action {
        Action::Http(http) => ("the body", &mut http.body),
        Action::Process(process) => ("stdin", &mut process.stdin),
        Action::Queue { payload, .. } => ("the payload", payload),
        Action::Builtin { parameters, .. } => ("the parameters", parameters),
        Action::Container(..) => return Err(InputsError::NotJson { what: "a container" }),
        Action::Workflow { .. } => return Err(InputsError::NotJson { what: "a workflow" }),
    })
}

fn read(what: &'static str, text: Option<&str>) -> Result<Json, InputsError> {
    Json::parse(text.unwrap_or("{}")).ok_or(InputsError::NotJson { what })
}

#[cfg(test)]
mod tests {
    use escapement_schedule::trigger::Trigger;

    use super::*;

    const CAUSE: &str =
        r#"{"event":{"name":"build.finished","payload":{"branch":"main","n":1.50},"at":"x"}}"#;

    fn queue(payload: Option<&str>, inputs: &[(&str, &str)]) -> Definition {
        let action = Action::Queue { queue: "suites".into(), payload: payload.map(str::to_owned) };
        let inputs = inputs.iter().map(|(target, source)| ((*target).into(), (*source).into())).collect();
        Definition { inputs, ..Definition::new("t", Trigger::Manual, action) }
    }

    fn payload_of(definition: Definition, cause: Option<&str>) -> Result<Option<String>, InputsError> {
        action_of(definition, cause).and_then(|mut action| Ok(document(&mut action)?.1.clone()))
    }

    #[test]
    fn values_of_the_cause_are_inserted_into_the_action() {
        let definition = queue(
            Some(r#"{"suite":7}"#),
            &[("/branch", "/event/payload/branch"), ("/build/number", "/event/payload/n"), ("/who", "/none")],
        );
        let expected = r#"{"branch":"main","build":{"number":1.50},"suite":7,"who":null}"#;
        assert_eq!(payload_of(definition, Some(CAUSE)), Ok(Some(expected.into())));
    }

    #[test]
    fn an_input_can_replace_the_whole_document() {
        let definition = queue(None, &[("", "/event/payload")]);
        assert_eq!(payload_of(definition, Some(CAUSE)), Ok(Some(r#"{"branch":"main","n":1.50}"#.into())));
    }

    #[test]
    fn a_cause_cannot_reference_a_secret() {
        let cause = r#"{"event":"{{secrets.key}} {{{x"}"#;
        let payload = payload_of(queue(None, &[("/text", "/event")]), Some(cause)).expect("a place");
        let payload = payload.expect("a payload");
        assert!(!payload.contains("{{"), "{payload}");
        assert_eq!(Json::parse(&payload), Json::parse(r#"{"text":"{{secrets.key}} {{{x"}"#));
    }

    #[test]
    fn without_a_cause_the_action_is_unchanged() {
        let written = Some(r#"{ "z": 1 }"#);
        assert_eq!(payload_of(queue(written, &[("/a", "/b")]), None), Ok(written.map(str::to_owned)));
        assert_eq!(payload_of(queue(written, &[]), Some(CAUSE)), Ok(written.map(str::to_owned)));
    }

    #[test]
    fn an_invalid_target_is_reported_with_its_pointer() {
        let inputs = [("/list/3", "/event"), ("/text/deep", "/event"), ("/fine", "/event")];
        let mut definition = queue(Some(r#"{"list":[],"text":"x"}"#), &inputs);
        let misplaced = misplaced(&mut definition.action, &definition.inputs).expect("JSON");
        let expected =
            [("/list/3".to_owned(), InsertError::NoElement), ("/text/deep".to_owned(), InsertError::Scalar)];
        assert_eq!(misplaced, expected);
        let error = payload_of(definition, Some(CAUSE)).expect_err("no place");
        assert!(error.to_string().contains("`/list/3`"), "{error}");
    }

    #[test]
    fn an_oversized_result_is_rejected() {
        let payload = "x".repeat(16 * 1024);
        let cause = format!(r#"{{"event":{{"payload":"{payload}"}}}}"#);
        let targets: Vec<String> = (0..20).map(|n| format!("/{n}")).collect();
        let inputs: Vec<(&str, &str)> = targets.iter().map(|target| (&**target, "/event/payload")).collect();
        let error = payload_of(queue(None, &inputs), Some(&cause)).expect_err("too long");
        assert!(error.to_string().contains("at most 196608 are allowed"), "{error}");
    }
}

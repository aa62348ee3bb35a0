//! The filter that selects executions for lists, counts and bulk operations.

use escapement_base::codec::Since;
use escapement_base::identifier::TaskId;
use escapement_base::json::{Json, Tokens};
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use super::cause::Cause;
use super::state::Status;

/// Conditions on parameters in one filter.
const PARAMETERS_MAX: usize = 8;
/// Bytes of one condition.
const TEXT_BYTES_MAX: usize = 1_024;

/// Selects the executions that meet all of its conditions. It selects no steps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecutionFilter {
    /// Only those of this task.
    pub task: Option<TaskId>,
    /// Only those with one of these statuses, unless it is empty.
    pub statuses: Vec<Status>,
    /// Only those scheduled at or after this time.
    pub from: Option<Timestamp>,
    /// Only those scheduled before this time.
    pub to: Option<Timestamp>,
    /// The names and values of parameters: a string without its quotes, and any other value as JSON.
    pub parameters: Vec<(String, String)>,
    /// A part of the error, ignoring the case of ASCII letters.
    pub error: Option<String>,
    /// Only failed executions with this cause.
    pub cause: Option<Cause>,
    /// Of the running executions, only the workflow runs whose open steps all wait, or only the others.
    /// The history does not know this, so the service checks it against the state.
    #[serde(with = "Since::<26>")]
    pub is_blocked: Option<bool>,
}

impl ExecutionFilter {
    /// Selects the executions of a task that have failed permanently.
    #[must_use]
    pub fn failures_of(task: TaskId) -> Self {
        Self { task: Some(task), statuses: Status::FAILURES.into(), ..Self::default() }
    }

    /// Whether it has a condition that no index covers.
    #[must_use]
    pub fn is_search(&self) -> bool {
        !self.parameters.is_empty() || self.error.is_some() || self.cause.is_some()
    }

    /// Adds a condition `NAME=VALUE`.
    ///
    /// # Errors
    /// If it has another form, repeats a name or exceeds a limit.
    pub fn add_parameter(&mut self, condition: &str) -> Result<(), String> {
        let Some((name, value)) = condition.split_once('=').filter(|(name, _)| !name.is_empty()) else {
            return Err("expected NAME=VALUE, such as order=7".into());
        };
        check_length(condition)?;
        if self.parameters.iter().any(|(known, _)| known == name) {
            return Err(format!("`{name}` is given more than once, and an execution must match all values"));
        }
        if self.parameters.len() == PARAMETERS_MAX {
            return Err(format!("at most {PARAMETERS_MAX} parameters are allowed"));
        }

        self.parameters.push((name.into(), value.into()));
        Ok(())
    }

    /// Sets the text that the error must contain.
    ///
    /// # Errors
    /// If it is empty or too long.
    pub fn set_error(&mut self, text: &str) -> Result<(), String> {
        check_length(text)?;
        self.error = Some(text.into());
        Ok(())
    }

    /// Whether an execution with this status can match.
    #[must_use]
    pub fn admits(&self, status: Status) -> bool {
        (self.statuses.is_empty() || self.statuses.contains(&status))
            && (self.cause.is_none() || status.is_failure())
            && (self.error.is_none() || status != Status::Succeeded)
    }

    /// Whether an error meets the condition `error`.
    #[must_use]
    pub fn matches_error(&self, error: &str) -> bool {
        self.error.as_ref().is_none_or(|part| error.to_ascii_lowercase().contains(&part.to_ascii_lowercase()))
    }

    /// Whether a JSON object has all the values in `parameters`.
    #[must_use]
    pub fn matches_parameters(&self, object: &str) -> bool {
        self.parameters
            .iter()
            .all(|(name, value)| field(object, name).is_some_and(|json| spells(json, value)))
    }
}

fn check_length(text: &str) -> Result<(), String> {
    match text.len() {
        1..=TEXT_BYTES_MAX => Ok(()),
        _ => Err(format!("expected 1 to {TEXT_BYTES_MAX} bytes")),
    }
}

/// The JSON text of a field. A search reads many objects, so none is built in memory.
fn field<'a>(object: &'a str, name: &str) -> Option<&'a str> {
    let mut tokens = Tokens::new(object);
    loop {
        // A name follows a brace or a comma, and precedes a colon.
        let key = tokens.nth(1)?;
        tokens.next()?;

        let rest = tokens.rest();
        if matches!(tokens.next()?, "[" | "{") {
            tokens.skip_container();
        }
        if spells(key, name) {
            return Some(rest[..rest.len() - tokens.rest().len()].trim_ascii_start());
        }
    }
}

/// Whether a JSON text is the value that a user wrote.
fn spells(json: &str, written: &str) -> bool {
    match json.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(text) if !text.contains('\\') => text == written,
        Some(_) => matches!(Json::parse(json), Some(Json::Text(text)) if text == written),
        None if json.starts_with(['[', '{']) => {
            Json::parse(written).is_some_and(|it| Some(it) == Json::parse(json))
        }
        None => json == written,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parameter_matches_by_its_whole_value() {
        let matches = |condition| {
            let mut filter = ExecutionFilter::default();
            filter.add_parameter(condition).expect("valid");
            filter.matches_parameters(r#"{"a":{"n":1,"m":[2]},"e":"","n": 70,"q":"x=\"\u00e9","s":"7"}"#)
        };
        for condition in ["n=70", "s=7", "e=", "q=x=\"é", r#"a={"m": [2], "n": 1}"#] {
            assert!(matches(condition), "{condition}");
        }
        for condition in ["n=7", "n=1", "m=[2]", "s=", "none=", "a=1"] {
            assert!(!matches(condition), "{condition}");
        }
    }
}

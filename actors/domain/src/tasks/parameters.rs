//! Parameters: named values that an execution gets from its requester, its cause or their defaults.
//!
//! Does not contain: validation against the schemas, whose result could differ between releases. The proposer
//! of a manual start validates, and so does each attempt.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::json::{Json, Tokens};
use escapement_base::limits::PARAMETER_VALUES_BYTES_MAX;
use serde::{Deserialize, Serialize};

use super::parameter_kinds::artifact_in;
use super::sealed::Sealed;

/// The start of a `from` that points into the result of the task's last successful run.
pub const PREVIOUS_RESULT: &str = "/previous/result";

/// One parameter of a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parameter {
    /// The parameter's JSON Schema as text, without `default` and `from`.
    pub schema: String,
    /// The parameter's default as JSON text.
    pub default: Option<String>,
    /// A JSON Pointer into the cause, which also has `/scheduled_at`.
    pub from: Option<String>,
}

impl Parameter {
    /// Whether a value, as [`values`] writes it, equals its default.
    #[must_use]
    pub fn is_default(&self, value: &str) -> bool {
        // Each parameter of a call may be compared with the same long default.
        let default =
            self.default.as_deref().filter(|default| Tokens::new(default).nth(value.len()).is_none());
        default.and_then(Json::parse).is_some_and(|default| default.to_string() == value)
    }

    /// The parameter's pointer within the previous result, if it comes from there.
    #[must_use]
    pub fn previous_pointer(&self) -> Option<&str> {
        self.from.as_deref()?.strip_prefix(PREVIOUS_RESULT)
    }

    /// The step of a workflow whose previous result it reads.
    #[must_use]
    pub fn previous_step(&self) -> Option<&str> {
        self.previous_pointer()?.split('/').nth(1)
    }
}

/// Returns the values of an execution as a JSON object. A given value takes precedence over one from the
/// cause, and that over the default.
///
/// A value that does not fit into [`PARAMETER_VALUES_BYTES_MAX`] is left out, so that attempts fail instead of
/// running with the default.
#[must_use]
pub fn values(parameters: &BTreeMap<String, Parameter>, given: Option<&Json>, cause: &Json) -> Sealed {
    values_and_cost(parameters, given, cause).0
}

/// As [`values`], with the bytes of JSON that were read or written.
pub(crate) fn values_and_cost(
    parameters: &BTreeMap<String, Parameter>,
    given: Option<&Json>,
    cause: &Json,
) -> (Sealed, usize) {
    let mut values = BTreeMap::new();
    let (mut bytes, mut cost) = (0, 0);
    // All parameters may name the whole cause, so each part of it is written only once.
    let mut written: BTreeMap<&str, Option<String>> = BTreeMap::new();
    for (name, parameter) in parameters {
        let mut write = |value: &Json| {
            let text = value.to_string();
            cost += text.len();
            text
        };
        let given = given.and_then(|given| given.field(name)).map(&mut write);
        let from = parameter.from.as_deref().filter(|_| given.is_none());
        let mut read = |from| match cause.at(from) {
            Some(value) => Some(write(value)),
            None => artifact_in(cause, from).as_ref().map(&mut write),
        };
        let taken = from.and_then(|from| written.entry(from).or_insert_with(|| read(from)).as_ref());
        let default = parameter.default.as_deref().filter(|_| given.is_none() && taken.is_none());
        let default = default.and_then(Json::parse).as_ref().map(write);
        let Some(text) = given.as_ref().or(taken).or(default.as_ref()) else { continue };
        if bytes + text.len() <= PARAMETER_VALUES_BYTES_MAX {
            bytes += text.len();
            values.insert(name.clone(), Json::Plain(text.clone()));
        }
    }
    (Sealed::in_clear(Json::Object(values).to_string().into_bytes()), cost)
}

/// The parameters whose given values equal their defaults, unless there are none. `is_inherited` takes a name and a value, and
/// excludes the defaults of a caller.
pub(crate) fn given_defaults(
    parameters: &BTreeMap<String, Parameter>,
    given: Option<&Json>,
    is_inherited: &dyn Fn(&str, &str) -> bool,
) -> Option<Arc<BTreeSet<Arc<str>>>> {
    let mut names = BTreeSet::new();
    for (name, parameter) in parameters {
        if parameter.default.is_some()
            && given?
                .field(name)
                .map(Json::to_string)
                .is_some_and(|it| parameter.is_default(&it) && !is_inherited(name, &it))
        {
            names.insert(name.as_str().into());
        }
    }
    (!names.is_empty()).then(|| Arc::new(names))
}

/// The fields of a JSON object with values.
#[must_use]
pub fn by_name(values: Option<&Sealed>) -> BTreeMap<String, Json> {
    match values.and_then(Sealed::text).and_then(Json::parse) {
        Some(Json::Object(fields)) => fields,
        _ => BTreeMap::new(),
    }
}

/// Values as a JSON object, unless there are none.
pub(crate) fn sealed(values: BTreeMap<String, Json>) -> Option<Sealed> {
    (!values.is_empty()).then(|| Sealed::in_clear(Json::Object(values).to_string().into_bytes()))
}

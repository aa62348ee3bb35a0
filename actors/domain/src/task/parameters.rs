//! Parameters: named values that an execution gets from its requester, its cause or their defaults.
//!
//! Does not contain: validation against the schemas, whose result could differ between releases. The proposer
//! of a manual start validates, and so does each attempt.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::sealed::Sealed;
use crate::json::Json;
use crate::limits::PARAMETER_VALUES_BYTES_MAX;

/// One parameter of a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parameter {
    /// Its JSON Schema as text, without `default` and `from`.
    pub schema: String,
    /// Its default as JSON text.
    pub default: Option<String>,
    /// A JSON Pointer into the cause, which also has `/scheduled_at`.
    pub from: Option<String>,
}

/// Returns the values of an execution as a JSON object. A given value takes precedence over one from the
/// cause, and that over the default.
///
/// A value that does not fit into [`PARAMETER_VALUES_BYTES_MAX`] is left out, so that attempts fail instead of
/// running with the default.
#[must_use]
pub fn values(parameters: &BTreeMap<String, Parameter>, given: Option<&Json>, cause: &Json) -> Sealed {
    let mut values = BTreeMap::new();
    let mut bytes = 0;
    for (name, parameter) in parameters {
        let given = given.and_then(|given| given.field(name));
        let value = given.or_else(|| cause.at(parameter.from.as_deref()?)).cloned();
        let Some(value) = value.or_else(|| Json::parse(parameter.default.as_deref()?)) else { continue };
        let text = value.to_string();
        if bytes + text.len() <= PARAMETER_VALUES_BYTES_MAX {
            bytes += text.len();
            values.insert(name.clone(), Json::Plain(text));
        }
    }
    Sealed::in_clear(Json::Object(values).to_string().into_bytes())
}

//! The parts of an error response (RFC 9457) that other responses contain too.
//!
//! Fields have defaults because a client may receive a problem from a proxy.

use escapement_formats::json::ValidationError;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Distinguishes errors that share a released `code`. No subcode has the name of a code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Subcode {
    /// The caller lacks `tasks.read`.
    ReadPermissionRequired,
    /// The caller lacks another permission that a grant can give.
    TaskPermissionRequired,
    /// The caller lacks a permission that no grant gives.
    PermissionRequired,
    /// The caller lacks the role that an approval names.
    ApproverRoleRequired,
    /// The approver requested the run.
    OwnRequest,
    /// The request exceeds the limits of its API key.
    LimitedKey,
    /// The notification has no such open incident.
    NoSuchIncident,
    /// The notification has no such undelivered message.
    NoSuchMessage,
    /// The node has no configuration file to reload.
    NoConfigurationFile,
    /// The node cannot read the format version of an agent's request.
    UnknownFormat,
    /// A delivery failed because of `email.server`.
    MailServerSetting,
    /// Another task of the tenant has the name.
    NameTaken,
}

/// A validation error for one field.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FieldError {
    /// A JSON Pointer to the field, or `?` and the name of a query parameter.
    #[serde(default)]
    #[schema(required = true)]
    pub pointer: String,
    /// What is wrong and what is allowed.
    #[serde(default)]
    #[schema(required = true)]
    pub detail: String,
}

impl From<ValidationError> for FieldError {
    fn from(error: ValidationError) -> Self {
        Self { pointer: error.pointer, detail: error.detail }
    }
}

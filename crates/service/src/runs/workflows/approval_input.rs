//! Validates decisions on approvals.

use escapement_base::limits::{APPROVAL_COMMENT_BYTES_MAX, PARAMETERS_MAX};
use escapement_domain::messages::record::Hash;
use escapement_formats::json::{Field, Node, ValidationError, ValidationErrors, raw, read, request_body};
use serde_json::value::RawValue;
use utoipa::ToSchema;

request_body! {
    /// A decision on an approval.
    #[derive(Debug, ToSchema)]
    pub struct WantedDecision("a decision") {
        /// One line of text, which is recorded with the decision.
        #[schema(max_length = 1024, example = "change 4711")]
        comment: Option<String> = optional(read::line(APPROVAL_COMMENT_BYTES_MAX)),
        /// The `digest` of the approval as it was reviewed. If the approval has another, the request is refused.
        digest: Option<String> = optional(digest),
        /// Values for the parameters that the approval `asks_for`. Omitted ones get their defaults. A rejection has none.
        #[schema(value_type = Option<std::collections::BTreeMap<String, serde_json::Value>>)]
        parameters: Option<Box<RawValue>> = optional(values),
    }
}

/// The optional parts of a decision.
#[derive(Debug, Default)]
pub struct DecisionInput {
    pub(super) comment: Option<String>,
    pub(super) digest: Option<Hash>,
    /// An object that is not yet checked against the approval.
    pub(super) parameters: Option<Box<RawValue>>,
}

/// Parses the optional body of a decision.
///
/// # Errors
/// All validation errors, at least one.
pub fn decision(node: Option<Node<'_>>) -> Result<DecisionInput, Vec<ValidationError>> {
    let Some(node) = node else { return Ok(DecisionInput::default()) };
    let body = read::document(node, WantedDecision::read)?;
    let digest = body.digest.and_then(|digest| digest.parse().ok());
    Ok(DecisionInput { comment: body.comment, digest, parameters: body.parameters })
}

/// An empty object counts as omitted.
fn values(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Box<RawValue>> {
    let entries = field.entries_up_to(PARAMETERS_MAX, "parameters", errors)?;
    if entries.is_empty() { None } else { raw(field.node.text()) }
}

fn digest(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<String> {
    let digest = Some(field.string(errors)?).filter(|digest| digest.parse::<Hash>().is_ok());
    if digest.is_none() {
        errors.add(&field.pointer, "expected the approval's digest: 64 hexadecimal digits");
    }
    digest
}

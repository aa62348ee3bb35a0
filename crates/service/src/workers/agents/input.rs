//! Validates the names and labels of agents, and join tokens.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::collecting::CollectTree as _;
use escapement_base::limits::{AGENT_NAME_BYTES_MAX, AGENTS_MAX};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::hosts::{AgentRejection, Labels, is_node_host};
use escapement_domain::tasks::state::PauseTerms;
use escapement_formats::json::{Field, Node, Shape, ValidationError, ValidationErrors, read, request_body};
use escapement_task_files::tasks::labels;
use utoipa::ToSchema;

use crate::tasks::schedules::occurrence_input::future_instant;

/// Default lifetime of a join token.
const TOKEN_LIFETIME: Span = Span::hours(1);
/// Maximum lifetime of a join token.
const TOKEN_LIFETIME_MAX: Span = Span::hours(24 * 366);
/// Maximum uses of a join token. Short-lived hosts may use one token for more agents than exist at once.
const TOKEN_USES_MAX: u32 = 50 * AGENTS_MAX as u32;

/// Names in one join token. With the longest ones, it still fits into a command.
const TOKEN_NAMES_MAX: usize = 2_000;
/// The length of the reason for a drain. Every agent may have one in the state.
const DRAIN_REASON_BYTES_MAX: usize = 256;

request_body! {
    /// A request to create a join token.
    #[derive(Debug, ToSchema)]
    pub struct WantedJoinToken("a join token") {
        /// The labels of the agents that join with it.
        #[schema(example = json!({"role": "web"}))]
        labels: BTreeMap<String, String> = optional(labels) or BTreeMap::new(),
        /// Its lifetime, at most 366 days. Default: `1h`.
        #[schema(example = "1h")]
        expires: Option<Span> as Option<String> = optional(read::span(Span::seconds(1)..=TOKEN_LIFETIME_MAX)),
        /// The names that they may have. Without it, any name that no agent has had and no task selects.
        #[schema(example = json!(["db-1"]))]
        names: Vec<String> = optional(names) or Vec::new(),
        /// How many agents may join with it. Default: the number of names, or 1.
        #[schema(minimum = 1, maximum = 1_000_000)]
        uses: Option<u32> = optional(read::integer(1..=TOKEN_USES_MAX)),
    }
}

request_body! {
    /// The labels of an agent.
    #[derive(Debug, ToSchema)]
    pub struct WantedAgentLabels("the labels of an agent") {
        /// They replace all of its labels.
        #[schema(example = json!({"role": "web"}))]
        labels: BTreeMap<String, String> = required(labels),
    }
}

request_body! {
    /// The end and the reason of a drain. They replace those of an earlier one.
    #[derive(Debug, ToSchema)]
    pub struct WantedDrain("a drain", now: Timestamp) {
        /// When the agent is undrained automatically. If omitted, it stays drained until it is undrained.
        until: Option<Timestamp> as Option<String> =
            optional(|field, errors| future_instant(field, now, errors)),
        /// A human-readable explanation.
        #[schema(max_length = 256)]
        reason: Option<String> = optional(read::line(DRAIN_REASON_BYTES_MAX)),
    }
}

/// The settings of a new join token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinTokenInput {
    /// The labels of the agents that join with it.
    pub labels: Labels,
    /// Its lifetime.
    pub lifetime: Span,
    /// How many agents may join with it.
    pub uses: u32,
    /// The names that they may have; empty if it fixes none.
    pub names: BTreeSet<Arc<str>>,
}

/// Validates the name of an agent. It begins with a letter or digit, because it is used in paths and arguments.
///
/// # Errors
/// A validation error at `/name` that says what is allowed.
pub fn check_name(name: &str) -> Result<(), ValidationError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    let starts_well = name.starts_with(|first: char| first.is_ascii_alphanumeric());
    if starts_well && name.len() <= AGENT_NAME_BYTES_MAX && name.bytes().all(is_allowed) {
        return Ok(());
    }
    let detail = format!(
        "an agent's name has 1 to {AGENT_NAME_BYTES_MAX} letters, digits, `.`, `-` and `_`, and begins with a letter or digit"
    );
    Err(ValidationError { pointer: "/name".into(), detail })
}

/// Parses the settings of a new join token.
///
/// # Errors
/// All validation errors, at least one.
pub fn join_token(node: Node<'_>) -> Result<JoinTokenInput, Vec<ValidationError>> {
    let body = read::document(node, WantedJoinToken::read)?;
    Ok(JoinTokenInput {
        labels: shared(body.labels),
        lifetime: body.expires.unwrap_or(TOKEN_LIFETIME),
        uses: body.uses.unwrap_or_else(|| u32::try_from(body.names.len()).unwrap_or(1).max(1)),
        names: body.names.into_iter().map(Arc::from).collect(),
    })
}

/// Parses the labels of an agent.
///
/// # Errors
/// All validation errors, at least one.
pub fn agent_labels(node: Node<'_>) -> Result<Labels, Vec<ValidationError>> {
    read::document(node, WantedAgentLabels::read).map(|body| shared(body.labels))
}

/// Parses the terms of a drain; `now` is the time of the request.
///
/// # Errors
/// All validation errors, at least one.
pub fn drain_terms(node: Option<Node<'_>>, now: Timestamp) -> Result<PauseTerms, Vec<ValidationError>> {
    let Some(node) = node.filter(|node| node.shape() != Shape::Null) else { return Ok(PauseTerms::NONE) };
    let body = read::document(node, |field, errors| WantedDrain::read(field, now, errors))?;
    Ok(PauseTerms { until: body.until, reason: body.reason.map(Into::into) })
}

fn names(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Vec<String>> {
    let mut names = BTreeSet::new();
    for field in field.elements_up_to(TOKEN_NAMES_MAX, "names", errors)? {
        let name = field.string(errors)?;
        if let Err(error) = check_name(&name) {
            errors.add(&field.pointer, error.detail);
        } else if is_node_host(&name) {
            errors.add(&field.pointer, AgentRejection::NameReserved.to_string());
        }
        names.insert(name);
    }
    Some(names.into_iter().collect())
}

fn shared(labels: BTreeMap<String, String>) -> Labels {
    labels.into_iter().map(|(name, value)| (name.into(), value.into())).collect_tree()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_a_short_host_name() {
        for name in ["web-1", "db_2.example.com", "7", &"a".repeat(AGENT_NAME_BYTES_MAX)] {
            assert!(check_name(name).is_ok(), "{name}");
        }
        for name in ["", "..", "-a", "a/b", "a b", "wéb", &"a".repeat(AGENT_NAME_BYTES_MAX + 1)] {
            assert!(check_name(name).is_err(), "{name}");
        }
    }
}

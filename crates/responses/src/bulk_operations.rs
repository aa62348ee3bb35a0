//! Bulk retries and cancellations.

use escapement_domain::executions::bulk_operation as domain;
use escapement_service::runs::executions::bulk::filter_data;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::executions::NotRetried;

/// The retry or cancellation of all executions that match a filter.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct BulkOperation {
    /// Its id.
    #[schema(format = "uuid")]
    pub id: String,
    /// `retry` or `cancel`.
    pub action: String,
    /// Its filter, by the names of the query parameters.
    #[schema(value_type = Object)]
    pub filter: Value,
    /// `running`, `completed` or `stopped`.
    pub state: String,
    /// Why it was stopped.
    #[schema(required = true)]
    pub stop_reason: Option<String>,
    /// Who requested it.
    pub requested_by: String,
    /// When it was accepted.
    pub started_at: String,
    /// When it ended.
    #[schema(required = true)]
    pub finished_at: Option<String>,
    /// The executions that matched: the sum of `done`, `refused` and `left`.
    pub total: u64,
    /// Those that it has retried or cancelled.
    pub done: u64,
    /// Those that were refused.
    pub refused: u64,
    /// Those that it has not reached, or that no longer matched when it did.
    pub left: u64,
    /// The refusals by their kind.
    pub reasons: Vec<BulkRefusals>,
}

/// A bulk operation's refusals of one kind.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct BulkRefusals {
    /// Their number.
    pub count: u64,
    /// The first of them.
    pub example: NotRetried,
}

/// The executions in one batch of a bulk operation.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct BulkOutcomes {
    /// Those that were retried or cancelled.
    pub done: Vec<String>,
    /// Those that were refused, each with the problem that a request for it alone would have returned.
    pub refused: Vec<NotRetried>,
    /// The cursor of the batch before it.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}

impl BulkOperation {
    /// `example` describes a group's first refusal.
    #[must_use]
    pub fn of(operation: &domain::BulkOperation, example: fn(&domain::RefusalGroup) -> NotRetried) -> Self {
        let end = operation.end.as_ref();
        let reasons = operation
            .reasons
            .iter()
            .map(|group| BulkRefusals { count: group.count, example: example(group) });
        Self {
            id: operation.id.to_string(),
            action: operation.action.name().into(),
            filter: filter_data(&operation.filter),
            state: operation.state().into(),
            stop_reason: end.and_then(|end| end.stop_reason.as_deref()).map(str::to_owned),
            requested_by: operation.requested_by.to_string(),
            started_at: operation.started_at.to_string(),
            finished_at: end.map(|end| end.at.to_string()),
            total: operation.total,
            done: operation.done,
            refused: operation.refused(),
            left: operation.left(),
            reasons: reasons.collect(),
        }
    }
}

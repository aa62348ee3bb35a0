//! Counts of executions: those that match a filter, and failures by cause.

use escapement_service::runs::executions::failure_groups;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The executions that match a filter.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ExecutionCount {
    /// Their number.
    pub count: u64,
}

impl From<u64> for ExecutionCount {
    fn from(count: u64) -> Self {
        Self { count }
    }
}

/// The executions of a task that are `failed`, `timed_out` or `lost`, by cause.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct FailureGroups {
    /// Their number.
    pub total: u64,
    /// How many are in none of the groups.
    pub other: u64,
    /// The start of every group's first bucket.
    pub chart_from: String,
    /// The length of a bucket.
    pub bucket_ms: u64,
    /// Up to 50 groups, the largest first.
    pub groups: Vec<FailureGroup>,
}

/// Failures whose errors differ only in numbers and ids.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct FailureGroup {
    /// Selects them as the filter `cause`.
    pub cause: String,
    /// The main line of their errors, with `<*>` in place of numbers and ids. For a program, its last line on standard error
    /// follows, if the output can be read.
    pub pattern: String,
    /// Their number.
    pub count: u64,
    /// When the first one ended.
    pub first_at: String,
    /// When the last one ended.
    pub last_at: String,
    /// How many ended in each of 24 buckets.
    pub buckets: Vec<u64>,
    /// The last one, as an example.
    #[schema(format = "uuid")]
    pub execution_id: String,
    /// The example's error.
    pub error: String,
    /// The last 40 lines of the example's output. Null if there are none, or if their node does not respond.
    #[schema(required = true)]
    pub traceback: Option<String>,
}

impl From<failure_groups::FailureGroups> for FailureGroups {
    fn from(found: failure_groups::FailureGroups) -> Self {
        let mut groups = Vec::new();
        for group in found.groups {
            groups.push(FailureGroup {
                cause: group.cause.to_string(),
                pattern: group.pattern,
                count: group.count,
                first_at: group.first_at.to_string(),
                last_at: group.last_at.to_string(),
                buckets: group.buckets,
                execution_id: group.example.id.to_string(),
                error: group.error,
                traceback: group.traceback,
            });
        }
        let chart_from = found.chart_from.to_string();
        Self { total: found.total, other: found.other, chart_from, bucket_ms: found.bucket.0, groups }
    }
}

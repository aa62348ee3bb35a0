//! Response types for bulk task creation.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::problem::FieldError;

/// The result of a bulk request.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct BulkResult {
    /// One result per task, in request order.
    pub items: Vec<BulkItemResult>,
    /// The number of tasks created.
    pub created: usize,
    /// The number of tasks that failed.
    pub failed: usize,
}

/// The result for one task of a bulk request.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct BulkItemResult {
    /// The zero-based index in the request.
    pub index: usize,
    /// The HTTP status that a single request would have returned.
    pub status: u16,
    /// Its id, if it was created.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = "uuid")]
    pub id: Option<String>,
    /// Its version, if it was created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// The error code, if the task failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// A human-readable description of the problem.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// The invalid fields, relative to the task.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub errors: Vec<FieldError>,
    /// Probable mistakes in a task that was created.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub warnings: Vec<String>,
}

impl From<Vec<BulkItemResult>> for BulkResult {
    fn from(items: Vec<BulkItemResult>) -> Self {
        let created = items.iter().filter(|item| item.id.is_some()).count();
        Self { created, failed: items.len() - created, items }
    }
}

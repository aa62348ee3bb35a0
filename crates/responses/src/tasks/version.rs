//! Types for the versions of a task's definition.

use escapement_documents::tasks::{TaskDefinition, definition_json};
use escapement_service::DefinitionVersion;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// One version of a task's definition.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct TaskVersion {
    /// The version, starting at 1.
    pub version: u32,
    /// When it took effect.
    pub at: String,
    /// Who wrote it.
    pub by: String,
    /// The fields that differ from the previous version. Null for the oldest known version.
    #[schema(required = true)]
    pub changed: Option<Vec<String>>,
    /// The definition. Credentials are masked for callers who may not change the task.
    #[schema(value_type = TaskDefinition)]
    pub definition: Value,
}

impl TaskVersion {
    /// A version, compared with the one before it.
    #[must_use]
    pub fn of(version: &DefinitionVersion, previous: Option<&DefinitionVersion>) -> Self {
        let definition = definition_json(&version.definition);
        Self {
            version: version.version,
            at: version.at.to_string(),
            by: version.by.to_string(),
            changed: previous.map(|it| changed_fields(&definition_json(&it.definition), &definition)),
            definition,
        }
    }
}

/// The names of the fields in which two definitions differ, including those that only one of them has.
#[must_use]
pub fn changed_fields(before: &Value, after: &Value) -> Vec<String> {
    let names = [before, after].into_iter().filter_map(Value::as_object).flat_map(|fields| fields.keys());
    let mut changed: Vec<String> = names.filter(|name| before[name] != after[name]).cloned().collect();
    changed.sort();
    changed.dedup();
    changed
}

/// The version to return to.
#[derive(Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct Rollback {
    /// An earlier version of the task.
    #[schema(minimum = 1)]
    pub version: u32,
}

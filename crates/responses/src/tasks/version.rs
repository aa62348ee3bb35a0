//! Types for the versions of a task's definition.

use escapement_service::tasks::versions::DefinitionVersion;
use escapement_task_files::tasks::{TaskDefinition, changed_fields, definition_json};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// One version of a task's definition.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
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
    /// Present if the definition has `***` in place of credentials, because the caller may not change the task.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub masked: bool,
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
            masked: !version.concealed.is_empty(),
        }
    }
}

/// The version to return to.
#[derive(Debug, Serialize, ToSchema)]
pub struct Rollback {
    /// An earlier version of the task.
    #[schema(minimum = 1)]
    pub version: u32,
}

//! Response types for artifacts.

use escapement_service::runs::executions::artifacts::ArtifactView;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A file that an attempt kept. It stays listed after its content has expired.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Artifact {
    /// The execution that kept it. In the list of a workflow, this is the step's execution, or one that it called.
    #[schema(format = "uuid")]
    pub execution_id: String,
    /// The attempt that kept it, from 1.
    pub attempt: u32,
    /// Whether that is the execution's latest attempt, whose artifacts later steps get.
    pub latest: bool,
    /// The name of the step, as `CALL/STEP` or `CALL/ITEM/STEP` in a called workflow; null outside a workflow.
    #[schema(required = true)]
    pub step: Option<String>,
    /// The position of the item in the step's matrix, from 0; null without a matrix.
    #[schema(required = true)]
    pub item: Option<u32>,
    /// The values of that item.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub matrix: Option<serde_json::Value>,
    /// Its path below the program's working directory.
    #[schema(example = "dist/app.tar.gz")]
    pub path: String,
    /// Its size.
    pub bytes: u64,
    /// The SHA-256 digest of its content, in hexadecimal.
    pub sha256: String,
    /// Whether it is executable.
    pub executable: bool,
    /// Whether it is a test report that matched the action's `junit`.
    pub junit: bool,
    /// Its target, if it is a symbolic link. Its content is then empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
    /// When its content expires. An open run or a legal hold keeps it longer.
    #[serde(default)]
    #[schema(required = true, format = DateTime)]
    pub expires_at: Option<String>,
}

impl From<&ArtifactView> for Artifact {
    fn from(view: &ArtifactView) -> Self {
        Self {
            execution_id: view.key.execution.to_string(),
            attempt: view.attempt,
            latest: view.is_latest,
            step: view.step.as_deref().map(str::to_owned),
            item: view.item,
            matrix: view.matrix.as_ref().and_then(|item| serde_json::from_str(item).ok()),
            path: view.artifact.path.to_string(),
            bytes: view.artifact.bytes,
            sha256: view.artifact.sha256.to_string(),
            executable: view.artifact.executable,
            junit: view.artifact.junit,
            expires_at: view.expires_at.map(|at| at.to_string()),
            link: view.artifact.link.as_deref().map(str::to_owned),
        }
    }
}

//! The import of a tenant, and the end of its pause.

use escapement_service::shards::ImportView;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::secrets::Undecryptable;

/// The state of an import after a step.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct TenantImport {
    /// Identifies this import. Send it with each following step.
    pub epoch: u64,
    /// Whether this was the last step, so that the tenant now exists.
    pub complete: bool,
    /// After the last step, the secrets, notifications and hooks that the node's master keys cannot decrypt.
    pub undecryptable: Vec<Undecryptable>,
}

impl From<ImportView> for TenantImport {
    fn from(ImportView { epoch, is_complete, undecryptable }: ImportView) -> Self {
        Self {
            epoch,
            complete: is_complete,
            undecryptable: undecryptable.into_iter().map(Into::into).collect(),
        }
    }
}

/// A tenant that is not paused any more.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ResumedTenant {
    /// The tenant's name.
    pub name: String,
    /// Whether it was paused. If not, the request changed nothing.
    pub was_paused: bool,
}

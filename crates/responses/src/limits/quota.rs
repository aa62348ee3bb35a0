//! Response types for tenant quotas.

use escapement_service::workers::limits::quota_input::QuotaBounds;
use escapement_service::workers::limits::quotas::QuotaView;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::received::QuotaBoundsFields;

/// A tenant's usage.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct QuotaUse {
    /// The number of tasks.
    pub tasks: u64,
    /// Executions started in the current minute; null unless that is limited.
    #[schema(required = true)]
    pub fires_this_minute: Option<u32>,
    /// The number of unfinished executions.
    pub open_executions: u64,
    /// The size of the tenant's events and uploaded files on the responding node's disk, in bytes.
    pub stored_bytes: u64,
}

/// A tenant's quota and usage.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[allow(missing_docs, reason = "field comments become part of the OpenAPI document")]
pub struct Quota {
    /// The tenant, from the path.
    #[schema(example = "acme")]
    pub tenant: String,
    #[serde(flatten, deserialize_with = "QuotaBoundsFields::deserialize")]
    pub bounds: QuotaBounds,
    /// The current usage.
    pub used: QuotaUse,
}

impl From<QuotaView> for Quota {
    fn from(view: QuotaView) -> Self {
        let bounds = QuotaBounds::from(view.quota);
        let used = QuotaUse {
            tasks: view.tasks,
            fires_this_minute: view.fires_this_minute,
            open_executions: view.open_executions,
            stored_bytes: view.stored_bytes,
        };
        Self { tenant: view.tenant.to_string(), bounds, used }
    }
}

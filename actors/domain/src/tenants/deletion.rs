//! Requests and events for tenant deletion.

use std::sync::Arc;

use escapement_base::codec::Since;
use serde::{Deserialize, Serialize};

/// Deletes a tenant with all of its data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantDeletion {
    /// The tenant's name.
    pub tenant: Arc<str>,
    /// The format version that added this request.
    pub since: Since<13>,
}

/// An event of tenant deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TenantEvent {
    /// A batch of a tenant's tasks and their executions was deleted. More follow.
    Emptied {
        /// How many.
        tasks: u32,
        /// The format version that added this variant.
        since: Since<13>,
    },
    /// The tenant was deleted. Recorded in the cluster's hash chain and as the last event of the tenant's
    /// own, whose earlier bodies are erased.
    Deleted {
        /// The tenant's name.
        tenant: Arc<str>,
        /// How many tasks it still had.
        tasks: u64,
        /// How many of its executions were open.
        executions: u64,
        /// The format version that added this variant.
        since: Since<13>,
    },
    /// A placeholder that readers get for an event that was erased with its tenant. It is never recorded.
    Erased {
        /// The name that the event had.
        event: Arc<str>,
        /// The format version that added this variant.
        since: Since<13>,
    },
}

impl TenantEvent {
    /// The name of the event in the log, streams and notifications.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Emptied { .. } => "TenantEmptied",
            Self::Deleted { .. } => "TenantDeleted",
            Self::Erased { .. } => "Erased",
        }
    }
}

//! Per-tenant quotas, set by the cluster's administrator.

use std::sync::Arc;

use escapement_base::codec::Since;
use serde::{Deserialize, Serialize};

/// A tenant's limits. An absent value is unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// Tasks.
    pub tasks: Option<u32>,
    /// Executions that begin in a minute. More of them wait for the next one.
    pub fires_per_minute: Option<u32>,
    /// Executions that have not ended.
    pub open_executions: Option<u32>,
    /// Bytes of its events on the disk of a node. Each node measures them itself: the replicated state
    /// decides nothing by it.
    pub stored_bytes: Option<u64>,
}

/// Sets a tenant's quota.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaRequest {
    /// The tenant's name.
    pub tenant: Arc<str>,
    /// The quota; the default is unlimited.
    pub quota: Quota,
    /// The format version that added this request.
    pub since: Since<13>,
}

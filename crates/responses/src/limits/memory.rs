//! Response types for memory limits.

use std::collections::BTreeMap;

use escapement_base::collecting::CollectTree as _;
use escapement_service::workers::limits::memory::MemoryView;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The memory that tenants hold in the replicated state, and its limits.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct MemoryStatus {
    /// Whether new work is refused at a limit. Otherwise the cluster only warns.
    pub enforced: bool,
    /// The bytes of all tenants together.
    pub used_bytes: u64,
    /// The limit of all tenants together; null until a node has recorded its memory.
    #[schema(required = true)]
    pub cluster_bytes: Option<u64>,
    /// The limit of each tenant; null until a node has recorded its memory.
    #[schema(required = true)]
    pub tenant_bytes: Option<u64>,
    /// The `cluster_bytes` that an operator has set; null if it is derived.
    #[schema(required = true)]
    pub configured_cluster_bytes: Option<u64>,
    /// The `tenant_bytes` that an operator has set; null if it is derived.
    #[schema(required = true)]
    pub configured_tenant_bytes: Option<u64>,
    /// The 100 largest accounts for a cluster-admin, otherwise the caller's own.
    pub accounts: Vec<MemoryAccount>,
}

/// The memory that one tenant holds.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct MemoryAccount {
    /// The tenant.
    pub tenant: String,
    /// Its bytes.
    pub used_bytes: u64,
    /// Its bytes by kind: `tasks`, `executions`, `timers`, `runs` and `requests`.
    pub kinds: BTreeMap<String, u64>,
}

impl From<MemoryView> for MemoryStatus {
    fn from(view: MemoryView) -> Self {
        let accounts = view.accounts.iter().map(|(tenant, usage)| MemoryAccount {
            tenant: tenant.to_string(),
            used_bytes: usage.total(),
            kinds: usage.by_kind().into_iter().map(|(kind, bytes)| (kind.to_owned(), bytes)).collect_tree(),
        });
        Self {
            enforced: view.settings.is_enforced,
            used_bytes: view.used_bytes,
            cluster_bytes: view.limits.cluster_bytes,
            tenant_bytes: view.limits.tenant_bytes,
            configured_cluster_bytes: view.settings.cluster_bytes,
            configured_tenant_bytes: view.settings.tenant_bytes,
            accounts: accounts.collect(),
        }
    }
}

//! The memory that tenants hold in the replicated state, and its limits.

use std::cmp::Reverse;
use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::{NodeId, TenantId};
use escapement_boxed::boxed;
use escapement_domain::messages::command::Request;
use escapement_domain::state::ClusterState;
use escapement_domain::tenants::memory::{MemoryLimits, MemoryRequest, MemorySettings, MemoryUsage};
use escapement_formats::json::{Field, Node, ValidationError, read, request_body};
use escapement_security::Permission;
use escapement_task_files::tasks::memory_size;
use utoipa::ToSchema;

use super::LimitService;
use crate::context::caller::{Caller, node_caller};
use crate::context::error::ServiceError;

/// The largest accounts that a cluster administrator sees.
const ACCOUNTS_LISTED_MAX: usize = 100;
/// Those of them that get a warning.
const ACCOUNTS_WARNED_MAX: usize = 5;

request_body! {
    /// The memory settings. An omitted or null limit is derived from the nodes' memory.
    #[derive(Debug, ToSchema)]
    pub struct MemoryConfiguration("memory settings") {
        /// Whether new work is refused at a limit. Otherwise the cluster only warns.
        enforced: bool = required(Field::boolean),
        /// The limit of all tenants together, in bytes. Default: 30 % of the smallest node's memory.
        cluster_bytes: Option<u64> = optional(memory_size),
        /// The limit of each tenant, in bytes. Default: 75 % of the cluster's limit, which also caps it.
        tenant_bytes: Option<u64> = optional(memory_size),
    }
}

/// Parses memory settings.
///
/// # Errors
/// All validation errors, at least one.
pub fn memory_settings(node: Node<'_>) -> Result<MemorySettings, Vec<ValidationError>> {
    let body = read::document(node, MemoryConfiguration::read)?;
    Ok(MemorySettings::new(body.enforced, body.cluster_bytes, body.tenant_bytes))
}

/// The memory limits and the accounts that a caller may see.
#[derive(Clone, Debug)]
pub struct MemoryView {
    /// What an operator has chosen.
    pub settings: MemorySettings,
    /// The limits in effect.
    pub limits: MemoryLimits,
    /// The bytes of all tenants together.
    pub used_bytes: u64,
    /// The accounts by tenant, largest first.
    pub accounts: Vec<(Arc<str>, MemoryUsage)>,
}

fn view(state: &ClusterState, caller: &Caller) -> MemoryView {
    let sees_all = caller.may(Permission::ManageCluster).is_ok();
    let mut accounts = Vec::new();
    for (number, tenant) in (0..).map(TenantId).zip(state.tenants()).skip(1) {
        if (sees_all || *tenant.name == *caller.tenant()) && !state.is_gone(number) {
            accounts.push((tenant.name.clone(), state.memory_usage(Some(number))));
        }
    }
    accounts.retain(|(name, _)| escapement_domain::tenants::shard::original_of(name).is_none());
    accounts.sort_unstable_by_key(|(_, usage)| Reverse(usage.total()));
    accounts.truncate(ACCOUNTS_LISTED_MAX);

    let used_bytes = state.memory_usage(None).total();
    MemoryView { settings: state.memory_settings(), limits: state.memory_limits(), used_bytes, accounts }
}

impl<'a> LimitService<'a> {
    /// Returns the memory limits, with every account for a cluster administrator and the caller's own otherwise.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn memory(self, caller: &Caller) -> Result<MemoryView, ServiceError> {
        caller.may(Permission::Read).or_else(|_| caller.may(Permission::ManageCluster))?;
        self.await_readable(caller.consistency).await?;
        Ok(self.deps.replica.read(|state| view(state, caller)))
    }

    /// Replaces the memory settings.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn configure_memory(
        self,
        caller: &Caller,
        settings: MemorySettings,
    ) -> Result<MemoryView, ServiceError> {
        caller.may(Permission::ManageCluster)?;
        self.execute(caller, Intent::Shared(Request::Memory(MemoryRequest::Configure(settings), Since)))
            .await?;
        Ok(self.deps.replica.read(|state| view(state, caller)))
    }

    /// Submits a node's own request about memory.
    ///
    /// # Errors
    /// [`ServiceError`]: it may or may not have been applied, and can be repeated.
    #[boxed('a)]
    pub async fn submit_memory_request(
        self,
        node: NodeId,
        request: MemoryRequest,
    ) -> Result<(), ServiceError> {
        self.execute(&node_caller(node), Intent::Shared(Request::Memory(request, Since))).await.map(drop)
    }

    /// A warning for each high account that the caller may see.
    pub(crate) fn memory_warnings(self, caller: &Caller) -> Vec<String> {
        self.deps.replica.read(|cluster_state| {
            let MemoryView { settings, accounts, .. } = view(cluster_state, caller);
            let tenants = accounts.iter().take(ACCOUNTS_WARNED_MAX).filter_map(|(name, _)| {
                let own = cluster_state
                    .high_account(cluster_state.tenant_number(name))
                    .filter(|it| !it.is_cluster)?;
                Some((format!("tenant {name}"), own))
            });

            let mut warnings = Vec::new();
            for (name, pressure) in
                tenants.chain(cluster_state.high_account(None).map(|it| ("the cluster".into(), it)))
            {
                let state = match (settings.is_enforced, pressure.used_bytes >= pressure.limit_bytes) {
                    (true, true) => "has reached its memory limit, and refuses new work",
                    (true, false) => "is near its memory limit, at which it refuses new work",
                    (false, true) => "has reached its memory limit, which is not enforced",
                    (false, false) => "is near its memory limit, which is not enforced",
                };
                warnings.push(format!("{name} {state}: {pressure}; see `escapement quota memory`"));
            }
            warnings
        })
    }
}

//! Tenant quotas, which cluster administrators set, and their usage.

use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::TenantId;
use escapement_boxed::boxed;
use escapement_domain::messages::command::Request;
use escapement_domain::state::CLUSTER_TENANT;
use escapement_domain::tenants::quota::{Quota, QuotaRequest};
use escapement_domain::tenants::shard::original_of;
use escapement_security::Permission;

use super::LimitService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// A tenant's quota and usage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaView {
    /// The tenant's name.
    pub tenant: Arc<str>,
    /// Its quota.
    pub quota: Quota,
    /// Its tasks.
    pub tasks: u64,
    /// Executions started in this minute; not counted without a limit on them.
    pub fires_this_minute: Option<u32>,
    /// Its open executions.
    pub open_executions: u64,
    /// Bytes of its events and uploaded files on the disk of this node.
    pub stored_bytes: u64,
}

impl<'a> LimitService<'a> {
    /// Sets a tenant's quota. The default is unlimited.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn put_quota(
        self,
        caller: &Caller,
        tenant: &str,
        quota: Quota,
    ) -> Result<QuotaView, ServiceError> {
        caller.may(Permission::ManageCluster)?;
        let request = QuotaRequest { tenant: tenant.into(), quota, since: Since };
        self.execute(caller, Intent::Shared(Request::Quota(request))).await?;
        let number = self.tenant_number(tenant).ok_or(ServiceError::Behind)?;
        self.quota_view(number, tenant.into()).await
    }

    /// Lists quotas by tenant. Cluster administrators see all tenants; others see their own, if it has a
    /// quota.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn quotas(self, caller: &Caller) -> Result<Vec<QuotaView>, ServiceError> {
        let all = caller.may(Permission::ManageCluster).is_ok();
        if !all {
            caller.may(Permission::Read)?;
        }
        self.await_readable(caller.consistency).await?;
        let tenants: Vec<_> = self.deps.replica.read(|state| {
            let known = (0..).map(TenantId).zip(state.tenants());
            let is_visible = |(number, name): (TenantId, &str)| {
                let is_own = name == caller.tenant() && state.quota(number) != Quota::default();
                let is_tenant = name != CLUSTER_TENANT && original_of(name).is_none();
                is_tenant && !state.is_gone(number) && (all || is_own)
            };
            let visible = known.filter(|(number, tenant)| is_visible((*number, &tenant.name)));
            visible.map(|(number, tenant)| (number, tenant.name.clone())).collect()
        });

        let mut views = Vec::new();
        for (number, name) in tenants {
            views.push(self.quota_view(number, name).await?);
        }
        Ok(views)
    }

    async fn quota_view(self, number: TenantId, tenant: Arc<str>) -> Result<QuotaView, ServiceError> {
        let uploaded_bytes: u64 = self.stored_uploads(number).await?.values().sum();
        Ok(self.deps.replica.read(|state| {
            let used = state.used(number);
            QuotaView {
                tenant,
                quota: state.quota(number),
                tasks: used.tasks,
                fires_this_minute: state.queue().begun_in_minute(number, self.now()),
                open_executions: used.open_executions,
                stored_bytes: self.deps.read_models.stored_bytes(number) + uploaded_bytes,
            }
        }))
    }
}

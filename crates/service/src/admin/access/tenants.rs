//! Permanent deletion of a tenant.

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_boxed::boxed;
use escapement_domain::messages::command::Request;
use escapement_domain::messages::response::Accepted;
use escapement_domain::tenants::deletion::TenantDeletion;
use escapement_security::Permission;

use super::AccessService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::tasks::bulk::part_key;

impl<'a> AccessService<'a> {
    /// Deletes a tenant and everything in it. A tenant with many tasks is deleted in steps; if the call is
    /// interrupted, call it again.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn delete_tenant(self, caller: &Caller, tenant: &str) -> Result<(), ServiceError> {
        caller.may(Permission::ManageCluster)?;
        self.barrier().await?;
        let will_be_rejected = self.deps.replica.read(|state| {
            state
                .tenant_number(tenant)
                .is_some_and(|number| state.legal_holds().has_any(number) || state.is_moving(number))
        });
        if !will_be_rejected {
            self.notification_service().close_pagers_of(tenant).await;
        }
        for step in 0.. {
            let key = caller.idempotency.as_ref().map(|key| part_key(key, step));
            let deletion = TenantDeletion { tenant: tenant.into(), since: Since };
            let intent = Intent::Shared(Request::DeleteTenant(deletion));
            match self.execute_with_key(caller, key, intent).await?.accepted {
                Accepted::TenantEmptied { .. } => {}
                _ => break,
            }
        }
        Ok(())
    }
}

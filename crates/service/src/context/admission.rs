//! Refuses a command before it is submitted, if its tenant has reached the quota of storage or the limit of memory.

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_domain::messages::command::{Client, Request};
use escapement_domain::messages::response::Rejection;
use escapement_domain::starts::hook::HookRequest;
use escapement_domain::timers::TimerRequest;

use crate::Service;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

impl Service {
    /// Rejects requests that add events once the tenant has reached its storage quota on this node. Scheduled
    /// fires continue.
    pub(crate) fn may_store(&self, caller: &Caller, intent: &Intent) -> Result<(), ServiceError> {
        let adds = match intent {
            Intent::CreateTask(_)
            | Intent::CreateTasks(_)
            | Intent::StageTasks { .. }
            | Intent::UpdateTask { .. } => true,
            Intent::ChangeTasks(changes) => {
                changes.items.iter().any(|(_, change)| change.definition().is_some())
            }
            Intent::Shared(request) => {
                matches!(
                    request,
                    Request::PublishEvent { .. }
                        | Request::Hook(HookRequest::Deliver { .. }, _)
                        | Request::Timer(TimerRequest::Set { .. } | TimerRequest::Change { .. }, _)
                )
            }
            Intent::Backfill { .. } | Intent::OfTask { .. } => false,
        };
        if adds { self.check_stored_bytes(caller) } else { Ok(()) }
    }

    /// Counts only events: nobody can delete an upload, so uploads must not keep a tenant from changing its tasks.
    fn check_stored_bytes(&self, caller: &Caller) -> Result<(), ServiceError> {
        let bounded = self.deps.replica.read(|state| {
            let tenant = state.tenant_number(caller.tenant())?;
            Some((tenant, state.quota(tenant).stored_bytes?))
        });
        let Some((tenant, most)) = bounded else { return Ok(()) };
        let used = self.deps.read_models.stored_bytes(tenant);
        if used < most {
            return Ok(());
        }
        Err(ServiceError::StorageQuota {
            usage: format!("its events use {used} of {most} bytes (stored_bytes)"),
        })
    }

    /// The rejection that new work would get from a full account. The log would remember each one, so clients that keep trying
    /// could keep the account full.
    pub(crate) fn memory_refusal(&self, client: &Client, intent: &Intent) -> Option<Rejection> {
        self.deps.replica.read(|state| {
            let tenant = state.tenant_number(&client.tenant)?;
            let pressure = state.full_account(Some(tenant))?;
            let rejection = match intent {
                Intent::Shared(request) | Intent::OfTask { request, .. } => {
                    state.check_memory(tenant, request).err()?
                }
                Intent::UpdateTask { .. } | Intent::ChangeTasks(_) => return None,
                Intent::CreateTask(_)
                | Intent::CreateTasks(_)
                | Intent::StageTasks { .. }
                | Intent::Backfill { .. } => Rejection::MemoryFull(pressure, Since),
            };
            state.window().recall(client, Some(tenant)).is_none().then_some(rejection)
        })
    }
}

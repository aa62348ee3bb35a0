//! Legal holds, which exempt a tenant's history from retention.

use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_boxed::boxed;
use escapement_domain::messages::command::Request;
use escapement_domain::tenants::legal_hold::{LegalHold, LegalHoldRequest};
use escapement_domain::tenants::rules::legal_holds::PlacedHold;
use escapement_formats::json::ValidationError;
use escapement_security::Permission;

use super::AuditService;
use super::legal_hold_input::legal_hold_name;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// A legal hold, with the name of its task if that still exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LegalHoldView {
    /// Its name.
    pub name: Arc<str>,
    /// What is held, since when, and by whom.
    pub placed: PlacedHold,
    /// The task's name.
    pub task_name: Option<String>,
}

impl<'a> AuditService<'a> {
    /// Places a hold on the history of a tenant or one of its tasks, and returns whether it is new.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn place_legal_hold(
        self,
        caller: &Caller,
        name: &str,
        hold: LegalHold,
    ) -> Result<(LegalHoldView, bool), ServiceError> {
        caller.may(Permission::ManageLegalHolds)?;
        legal_hold_name(name).map_err(|error| ServiceError::Invalid { faults: vec![error] })?;
        if let Some(task) = hold.task
            && self.require_task(caller, task).await.is_err()
        {
            let detail = "there is no such task; omit this field to hold the whole tenant's history";
            let error = ValidationError { pointer: "/task_id".into(), detail: detail.into() };
            return Err(ServiceError::Invalid { faults: vec![error] });
        }
        let is_new = self.find_legal_hold(caller, name).is_none();
        let request = LegalHoldRequest::Place { name: name.into(), hold, since: Since };
        self.execute(caller, Intent::Shared(Request::LegalHold(request))).await?;
        // It was placed, so if it is missing it has been released since.
        Ok((self.find_legal_hold(caller, name).ok_or(ServiceError::Behind)?, is_new))
    }

    /// Lists legal holds by name.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn legal_holds(self, caller: &Caller) -> Result<Vec<LegalHoldView>, ServiceError> {
        caller.may(Permission::Audit)?;
        self.await_readable(caller.consistency).await?;
        Ok(self.placed_holds(caller))
    }

    /// Releases a legal hold, so that retention applies again.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn release_legal_hold(self, caller: &Caller, name: &str) -> Result<(), ServiceError> {
        caller.may(Permission::ManageLegalHolds)?;
        let request = LegalHoldRequest::Release { name: name.into(), since: Since };
        self.execute(caller, Intent::Shared(Request::LegalHold(request))).await.map(drop)
    }

    fn find_legal_hold(self, caller: &Caller, name: &str) -> Option<LegalHoldView> {
        self.placed_holds(caller).into_iter().find(|view| *view.name == *name)
    }

    fn placed_holds(self, caller: &Caller) -> Vec<LegalHoldView> {
        let placed: Vec<(Arc<str>, PlacedHold)> = self.deps.replica.read(|state| {
            let tenant = state.tenant_number(caller.tenant());
            let holds = tenant.into_iter().flat_map(|tenant| state.legal_holds().of(tenant));
            holds.map(|(name, placed)| (name.clone(), placed.clone())).collect()
        });
        let view = |(name, placed): (Arc<str>, PlacedHold)| LegalHoldView {
            name,
            task_name: placed.hold.task.and_then(|task| self.visible_name(caller, task)),
            placed,
        };
        placed.into_iter().map(view).collect()
    }
}

//! Operations on a tenant's alert rules.

use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::messages::command::Request;
use escapement_domain::messages::response::Rejection;
use escapement_domain::monitoring::alert::{AlertFinding, AlertRequest};
use escapement_domain::monitoring::rules::alerts::StoredAlert;
use escapement_formats::json::ValidationError;
use escapement_security::Permission;

use super::input::alert_name;
use super::{AlertRule, AlertService};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// A snapshot of an alert rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlertView {
    /// Its name.
    pub name: Arc<str>,
    /// The rule.
    pub rule: AlertRule,
    /// Incremented on each change, starting at 1.
    pub version: u32,
    /// When it last changed.
    pub updated_at: Timestamp,
    /// Who changed it.
    pub updated_by: Arc<str>,
    /// Raised alerts: since when, the finding with the current value, and the name of its task.
    pub raised: Vec<(Timestamp, AlertFinding, Option<String>)>,
}

fn no_such(name: &str) -> ServiceError {
    Rejection::NoSuchAlert { name: name.into(), since: Since }.into()
}

pub(super) fn read_rule(stored: &StoredAlert) -> Result<AlertRule, ServiceError> {
    AlertRule::from_stored(&stored.rule).map_err(|error| ServiceError::internal(error.to_string()))
}

impl<'a> AlertService<'a> {
    /// Creates or replaces an alert rule, and returns whether it is new.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn put_alert(
        self,
        caller: &Caller,
        name: &str,
        rule: AlertRule,
    ) -> Result<(AlertView, bool), ServiceError> {
        caller.may(Permission::ManageNotifications)?;
        alert_name(name)
            .map_err(|invalid: ValidationError| ServiceError::Invalid { faults: vec![invalid] })?;
        let rule = rule.to_stored().map_err(|error| ServiceError::internal(error.to_string()))?;
        let request = AlertRequest::Put { name: name.into(), rule: rule.into(), since: Since };
        self.submit_alert_request(caller, request).await?;
        let view = self.view_alert(caller, name).await?.ok_or(ServiceError::Behind)?;
        let is_new = view.version == 1;
        Ok((view, is_new))
    }

    /// Returns an alert rule.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn alert(self, caller: &Caller, name: &str) -> Result<AlertView, ServiceError> {
        caller.may(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        self.view_alert(caller, name).await?.ok_or_else(|| no_such(name))
    }

    /// Lists alert rules by name.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn alerts(self, caller: &Caller) -> Result<Vec<AlertView>, ServiceError> {
        caller.may(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        let names: Vec<Arc<str>> = self.deps.replica.read(|state| {
            let tenant = state.tenant_number(caller.tenant());
            tenant
                .into_iter()
                .flat_map(|tenant| state.alerts().of(tenant))
                .map(|(name, _)| name.clone())
                .collect()
        });
        let mut views = Vec::new();
        for name in &names {
            views.extend(self.view_alert(caller, name).await?);
        }
        Ok(views)
    }

    /// Deletes an alert rule.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn delete_alert(self, caller: &Caller, name: &str) -> Result<(), ServiceError> {
        caller.may(Permission::ManageNotifications)?;
        self.submit_alert_request(caller, AlertRequest::Delete { name: name.into(), since: Since }).await
    }

    pub(crate) async fn submit_alert_request(
        self,
        caller: &Caller,
        request: AlertRequest,
    ) -> Result<(), ServiceError> {
        self.execute(caller, Intent::Shared(Request::Alert(request))).await.map(drop)
    }

    /// Returns the stored alert rule.
    pub(crate) fn find_alert(self, tenant: &str, name: &str) -> Option<StoredAlert> {
        self.deps.replica.read(|state| state.alerts().get(state.tenant_number(tenant)?, name).cloned())
    }

    async fn view_alert(self, caller: &Caller, name: &str) -> Result<Option<AlertView>, ServiceError> {
        let Some(stored) = self.find_alert(caller.tenant(), name) else { return Ok(None) };
        let rule = read_rule(&stored)?;
        let mut raised = Vec::new();
        for (at, finding) in stored.raised.values() {
            let reason = self.current_text(caller.tenant(), name, &stored, finding).await;
            let about = finding.about;
            let task = about.and_then(|(task, _)| self.visible_name(caller, task));
            raised.push((*at, AlertFinding { about, reason }, task));
        }
        let StoredAlert { version, updated_at, updated_by, .. } = stored;
        Ok(Some(AlertView { name: name.into(), rule, version, updated_at, updated_by, raised }))
    }
}

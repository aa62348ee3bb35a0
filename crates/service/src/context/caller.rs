//! The caller of a request, and its read consistency.

use std::sync::Arc;

use escapement_base::identifier::NodeId;
use escapement_domain::messages::command::Idempotency;
use escapement_domain::state::CLUSTER_TENANT;
use escapement_security::{Permission, Principal};
use sha2::{Digest as _, Sha256};

use crate::context::error::ServiceError;

/// The context of one request.
#[derive(Clone, Debug)]
pub struct Caller {
    /// The authenticated principal.
    pub principal: Principal,
    /// Links all resulting events to this request.
    pub correlation_id: Arc<str>,
    /// The client's idempotency key.
    pub idempotency: Option<Idempotency>,
    /// The required read consistency.
    pub consistency: Consistency,
}

/// The required read consistency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Consistency {
    /// Reads see every write that was acknowledged anywhere before the call.
    #[default]
    Linearizable,
    /// Reads use this node's state without contacting the leader.
    Local,
}

impl Caller {
    /// A caller without roles or an idempotency key, for a command that the service has authorized in another way.
    pub(crate) fn internal(
        subject: String,
        tenant: &str,
        correlation_id: Arc<str>,
        consistency: Consistency,
    ) -> Self {
        let principal = Principal { subject, tenant: tenant.into(), roles: Vec::new(), limits: None };
        Self { principal, correlation_id, idempotency: None, consistency }
    }

    /// The caller's tenant.
    #[must_use]
    pub fn tenant(&self) -> &str {
        &self.principal.tenant
    }

    /// Requires a permission.
    ///
    /// # Errors
    /// [`ServiceError::Denied`], which names the required role.
    pub fn may(&self, permission: Permission) -> Result<(), ServiceError> {
        Ok(self.principal.may(permission)?)
    }

    /// Requires the right to run work despite enforced calendars. It is the right to change them.
    ///
    /// # Errors
    /// As [`Caller::may`].
    pub(crate) fn may_override_calendars(&self) -> Result<(), ServiceError> {
        self.may(Permission::ManageCalendars)
    }

    /// Requires the right to change this owner's tasks.
    ///
    /// # Errors
    /// As [`Caller::may`].
    pub fn may_change(&self, owner: &str) -> Result<(), ServiceError> {
        Ok(self.principal.may_change(owner)?)
    }

    /// Requires the right to run this owner's tasks.
    ///
    /// # Errors
    /// As [`Caller::may`].
    pub fn may_operate(&self, owner: &str) -> Result<(), ServiceError> {
        Ok(self.principal.may_operate(owner)?)
    }
}

/// Hashes a request for comparison under an idempotency key: its subject, operation and content.
#[must_use]
pub fn fingerprint(subject: &str, parts: &[&str]) -> [u8; 32] {
    let mut hash = Sha256::new();
    for part in std::iter::once(&subject).chain(parts) {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part.as_bytes());
    }
    hash.finalize().into()
}

/// Returns the tenant whose events the caller requests, if the caller may audit it.
pub(crate) fn may_audit<'c>(caller: &'c Caller, tenant: Option<&'c str>) -> Result<&'c str, ServiceError> {
    let name = tenant.unwrap_or_else(|| caller.tenant());
    if name != caller.tenant() || name == CLUSTER_TENANT {
        caller.may(Permission::AuditAllTenants)?;
    } else if caller.may(Permission::AuditAllTenants).is_err() {
        caller.may(Permission::Audit)?;
    }
    Ok(name)
}

/// The caller of a node's own requests.
pub(crate) fn node_caller(node: NodeId) -> Caller {
    Caller::internal(format!("node {node}"), CLUSTER_TENANT, "configuration".into(), Consistency::Local)
}

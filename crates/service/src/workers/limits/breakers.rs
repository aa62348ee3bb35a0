//! Operations on circuit breakers.

use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::messages::command::Request;
use escapement_domain::placement::{Breaker, BreakerState};
use escapement_domain::state::ClusterState;
use escapement_security::Permission;

use super::LimitService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// A snapshot of a breaker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BreakerView {
    /// Its target, such as `http:runner.example`.
    pub target: Arc<str>,
    /// Whether calls to the target are allowed.
    pub state: BreakerState,
    /// Attempts that failed since the last one that succeeded.
    pub failures: u32,
    /// When the state last changed, if it ever did.
    pub changed_at: Option<Timestamp>,
    /// The number of executions waiting to call the target.
    pub waiting: usize,
}

impl<'a> LimitService<'a> {
    /// Lists the targets that have breaker state: those that have failed, and those set manually.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn breakers(self, caller: &Caller) -> Result<Vec<BreakerView>, ServiceError> {
        caller.may(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        Ok(self.deps.replica.read(|state| {
            let Some(tenant) = state.tenant_number(caller.tenant()) else { return Vec::new() };
            let known = state.queue().breakers_of(tenant);
            known.map(|(target, known)| BreakerView::of(state, tenant, target, known)).collect()
        }))
    }

    /// Returns a target's breaker. An unknown target's breaker is closed.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn breaker(self, caller: &Caller, target: &str) -> Result<BreakerView, ServiceError> {
        caller.may(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        Ok(self.find_breaker(caller, target))
    }

    /// Opens or closes a breaker manually. A manually opened breaker stays open.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn set_breaker(
        self,
        caller: &Caller,
        target: &str,
        open: bool,
    ) -> Result<BreakerView, ServiceError> {
        caller.may(Permission::ManageQueues)?;
        self.execute(caller, Intent::Shared(Request::SetBreaker { target: target.into(), open })).await?;
        Ok(self.find_breaker(caller, target))
    }

    fn find_breaker(self, caller: &Caller, target: &str) -> BreakerView {
        let found = self.deps.replica.read(|cluster_state| {
            let tenant = cluster_state.tenant_number(caller.tenant())?;
            let known = cluster_state.queue().breaker(tenant, target)?;
            Some(BreakerView::of(cluster_state, tenant, &target.into(), known))
        });
        found.unwrap_or_else(|| BreakerView {
            target: target.into(),
            state: BreakerState::Closed,
            failures: 0,
            changed_at: None,
            waiting: 0,
        })
    }
}

impl BreakerView {
    fn of(cluster_state: &ClusterState, tenant: TenantId, target: &Arc<str>, known: &Breaker) -> Self {
        Self {
            target: target.clone(),
            state: known.state,
            failures: known.failures,
            changed_at: Some(known.changed_at),
            waiting: cluster_state.queue().waiting_for_target(tenant, target),
        }
    }

    /// When an open breaker allows a probe. `None` unless it opened automatically.
    #[must_use]
    pub fn open_until(&self) -> Option<Timestamp> {
        match self.state {
            BreakerState::Open { until } => until,
            BreakerState::Closed | BreakerState::HalfOpen { .. } => None,
        }
    }

    /// The execution whose attempt probes the target.
    #[must_use]
    pub fn probe(&self) -> Option<ExecutionId> {
        match self.state {
            BreakerState::HalfOpen { probe } => probe,
            BreakerState::Closed | BreakerState::Open { .. } => None,
        }
    }
}

//! Submits commands on a shard, and tracks whether a request may be repeated on another one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use escapement_actors::intent::{Intent, Submission};
use escapement_domain::messages::command::Request;
use escapement_domain::messages::response::{Accepted, CommandResponse, Rejection};
use escapement_domain::state::CLUSTER_TENANT;
use escapement_domain::tenants::shard::{Location, ShardRejection};

use crate::Service;
use crate::context::error::ServiceError;
use crate::context::shard_link::Presence;

tokio::task_local! {
    /// Any handler may submit commands, so this cannot be an argument.
    static EFFECTS: Arc<RequestEffects>;
}

/// Counts the commands of one request that are in flight or were applied.
#[derive(Debug)]
pub struct RequestEffects {
    has_idempotency_key: bool,
    keyed: AtomicU32,
    unkeyed: AtomicU32,
}

impl RequestEffects {
    /// Starts counting for a request.
    pub fn new(has_idempotency_key: bool) -> Arc<Self> {
        Arc::new(Self { has_idempotency_key, keyed: AtomicU32::new(0), unkeyed: AtomicU32::new(0) })
    }

    /// Counts the commands that a handler submits.
    pub async fn track<T>(self: Arc<Self>, handler: impl Future<Output = T>) -> T {
        EFFECTS.scope(self, handler).await
    }

    /// Whether each command so far had no effect, or has an idempotency key, which moves with its tenant.
    pub fn is_repeatable(&self) -> bool {
        self.unkeyed.load(Ordering::Relaxed) == 0
    }

    /// Whether any command was or may still be applied.
    pub fn may_have_applied(&self) -> bool {
        !self.is_repeatable() || self.keyed.load(Ordering::Relaxed) > 0
    }
}

impl Service {
    /// Submits a client's command, unless it would create a tenant that the directory has not assigned here.
    pub(crate) async fn submit_on_shard(
        &self,
        mut submission: Submission,
    ) -> Result<CommandResponse, ServiceError> {
        let Submission { client, intent } = &mut submission;
        let is_cluster_command = matches!(
            intent,
            Intent::Shared(
                Request::Quota(_)
                    | Request::Memory(..)
                    | Request::DeleteTenant(_)
                    | Request::DrainNode { .. }
                    | Request::Shard(..)
            )
        );
        if is_cluster_command && !matches!(self.presence(&client.tenant), Presence::Active(_)) {
            client.tenant = CLUSTER_TENANT.into();
        }
        let created =
            if let Intent::Shared(Request::Quota(quota)) = &*intent { &quota.tenant } else { &client.tenant };
        // The state machine decides for the tenants that it knows.
        let is_known = **created == *CLUSTER_TENANT || self.presence(created).location().is_some();
        if !is_known && self.known_location(created) != Some(Location::Here) {
            return Err(Rejection::from(ShardRejection::NotHere).into());
        }
        let effects = EFFECTS.try_with(Arc::clone).ok();
        let counter = effects.as_ref().map(|it| {
            if it.has_idempotency_key && client.idempotency.is_some() { &it.keyed } else { &it.unkeyed }
        });
        if let Some(counter) = counter {
            counter.fetch_add(1, Ordering::Relaxed);
        }
        escapement_actors::pool::forbid_refusal();
        let response = self.deps.leader.submit(submission).await?;
        let is_applied = response.outcome.as_ref().is_ok_and(|it| *it != Accepted::Leased(Vec::new()));
        if let Some(counter) = counter.filter(|_| !is_applied) {
            counter.fetch_sub(1, Ordering::Relaxed);
        }
        if response.outcome.is_err() {
            // The cause may be a handover, which the caller must then see in this node's state.
            self.barrier().await?;
        }
        Ok(response)
    }
}

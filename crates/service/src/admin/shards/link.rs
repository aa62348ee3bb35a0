//! The messages between shards. Any node of a shard can serve them, and each can be repeated.
//!
//! Does not contain: addresses and authentication, which are behind [`ShardLink`].

use std::sync::Arc;

use escapement_actors::concurrency;
use escapement_actors::intent::Intent;
use escapement_boxed::boxed;
use escapement_domain::encoding::codec::{self, Since};
use escapement_domain::messages::command::Request;
use escapement_domain::messages::response::Rejection;
use escapement_domain::state::CLUSTER_TENANT;
use escapement_domain::tenants::shard::{ArrivalStatus, Place, ShardRejection, ShardRequest, ShardStep};
use escapement_security::Principal;
use futures::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::ShardService;
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;

/// The size of a request or response between shards.
pub const LINK_MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The authenticated connection to the other shards. A shard has the name of its cluster.
pub trait ShardLink: Send + Sync + 'static {
    /// The names of the other shards.
    fn peers(&self) -> Vec<Arc<str>>;

    /// Passes a request to [`ShardService::serve_link`] on a node of a shard, and returns the response within a time
    /// limit. After an error, the request may or may not have been served.
    fn call(&self, shard: &str, request: Vec<u8>) -> BoxFuture<'static, Result<Vec<u8>, String>>;

    /// The configuration of the shards. Without it, links are not checked and there is no directory.
    fn settings(&self) -> Option<&super::ShardSettings> {
        None
    }
}

/// A request to another shard. New variants go at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum LinkRequest {
    /// The response is an [`ArrivalStatus`].
    Status { tenant: Arc<str>, epoch: u64 },
    /// The response is the [`ArrivalStatus`] after the step.
    Step(Box<ShardRequest>),
    /// A query for linking, the directory or forwarding.
    Routing(Box<super::routing::RoutingRequest>),
    /// About the output and artifacts of a tenant that moves.
    Files(super::attempt_files::FileRequest),
    /// The response is the shard's view of the tenant's move after the operation, or why that was rejected.
    Admin(Box<super::administration::AdminRequest>),
    /// The response lists the tenants that the shard knows of.
    Inventory,
}

impl LinkRequest {
    /// Sends this request, whose response has the type `T`.
    pub(super) async fn send<T: DeserializeOwned>(
        &self,
        link: &dyn ShardLink,
        shard: &str,
    ) -> Result<T, LinkError> {
        let response =
            link.call(shard, codec::encode(self)).await.map_err(|reason| unavailable(shard, &reason))?;
        codec::decode::<_, LINK_MESSAGE_BYTES_MAX>("response of a shard", &response)
            .map_err(|error| unavailable(shard, &error.to_string()))?
    }
}

fn unavailable(shard: &str, reason: &str) -> LinkError {
    LinkError::Unavailable(format!("shard `{shard}`: {reason}"))
}

/// Why a request to another shard failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum LinkError {
    /// It may succeed later.
    #[error("{0}")]
    Unavailable(String),
    /// Repeating it will not help.
    #[error("{0}")]
    Rejected(String),
}

impl From<ServiceError> for LinkError {
    fn from(error: ServiceError) -> Self {
        use ShardRejection::{BadRecord, NameTaken, NewerFormat};
        match error {
            ServiceError::NoRoom
            | ServiceError::Invalid { .. }
            | ServiceError::Rejected(
                Rejection::TooMany { .. } | Rejection::Shard(NameTaken | NewerFormat(_) | BadRecord(_), _),
            ) => Self::Rejected(describe(&error)),
            _ => Self::Unavailable(error.to_string()),
        }
    }
}

fn describe(error: &ServiceError) -> String {
    match error {
        ServiceError::Invalid { faults } if let Some(first) = faults.first() => first.detail.clone(),
        _ => error.to_string(),
    }
}

/// The actor of the steps that a shard takes by itself.
pub(super) fn shard_caller(shard: &str) -> Caller {
    let principal = Principal {
        subject: format!("shard {shard}"),
        tenant: CLUSTER_TENANT.into(),
        roles: Vec::new(),
        limits: None,
    };
    Caller {
        principal,
        correlation_id: Arc::default(),
        idempotency: None,
        consistency: Consistency::Linearizable,
    }
}

impl<'a> ShardService<'a> {
    /// Connects this node to the other shards, and runs moves on the current `LocalSet` while it is the leader. Only
    /// the first call has an effect.
    pub fn connect(self, link: Arc<dyn ShardLink>) {
        if self.shards.link.set(link).is_ok() {
            self.start_routing();
            concurrency::spawn_local(super::mover::run((*self).clone()));
        }
    }

    /// The names of the other shards.
    #[must_use]
    pub fn peers(self) -> Vec<Arc<str>> {
        self.shards.link.get().map(|link| link.peers()).unwrap_or_default()
    }

    /// Serves a request of the shard `from`, which the caller has authenticated.
    #[boxed('a)]
    pub async fn serve_link(self, from: &str, request: &[u8]) -> Vec<u8> {
        match codec::decode::<_, LINK_MESSAGE_BYTES_MAX>("request of a shard", request) {
            Ok(LinkRequest::Status { tenant, epoch }) => {
                codec::encode(&self.serve_status(&tenant, epoch).await)
            }
            Ok(LinkRequest::Admin(request)) => codec::encode(&self.serve_admin(from, *request).await),
            Ok(LinkRequest::Inventory) => codec::encode(&self.serve_inventory().await),
            Ok(LinkRequest::Files(request)) => self.serve_files(from, request).await,
            Ok(LinkRequest::Routing(request)) => self.serve_routing(from, *request).await,
            Ok(LinkRequest::Step(request)) => codec::encode(&self.serve_step(from, *request).await),
            Err(error) => codec::encode(&Err::<(), _>(LinkError::Rejected(error.to_string()))),
        }
    }

    /// Sends a request whose response has the type `T`.
    pub(super) async fn call<T: DeserializeOwned>(
        self,
        shard: &str,
        request: &LinkRequest,
    ) -> Result<T, LinkError> {
        let link = self.shards.link.get().ok_or_else(|| unavailable(shard, "it is not configured"))?;
        request.send(&**link, shard).await
    }

    /// Commits a step in this cluster, and waits until this node has applied it.
    pub(super) async fn commit(self, caller: &Caller, request: ShardRequest) -> Result<(), ServiceError> {
        let intent = Intent::Shared(Request::Shard(Box::new(request), Since));
        self.execute_with_key(caller, None, intent).await.map(drop)
    }

    async fn serve_status(self, tenant: &str, epoch: u64) -> Result<ArrivalStatus, LinkError> {
        self.barrier().await?;
        Ok(self.deps.machine.read(|replica| replica.arrival_status(tenant, epoch)))
    }

    async fn serve_step(self, sender: &str, request: ShardRequest) -> Result<ArrivalStatus, LinkError> {
        let (tenant, epoch) = (request.tenant.clone(), request.epoch);
        let is_own = self.deps.machine.read(|replica| match (&request.step, replica.place(&tenant)) {
            (ShardStep::Prepare { from, .. } | ShardStep::Refuse { from, .. }, _)
                if from.as_deref() != Some(sender) =>
            {
                false
            }
            (_, Place::Arriving(arrival)) if replica.epoch(&tenant) == epoch => {
                arrival.from.as_deref() == Some(sender)
            }
            _ => true,
        });
        if !is_own || !request.step.is_for_target() {
            return Err(LinkError::Rejected(format!(
                "the step does not belong to a move from shard `{sender}`"
            )));
        }
        match self.commit(&shard_caller(sender), request).await {
            Ok(()) => Ok(self.deps.machine.read(|replica| replica.arrival_status(&tenant, epoch))),
            Err(ServiceError::Rejected(Rejection::Shard(ShardRejection::WrongEpoch(_), _))) => {
                self.serve_status(&tenant, epoch).await
            }
            Err(error) => Err(error.into()),
        }
    }
}

#[cfg(test)]
mod pins {
    use super::*;

    escapement_pins::pin!("shard_link": LinkRequest, LinkError);
}

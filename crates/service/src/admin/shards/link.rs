//! Connects this node to the other shards, and serves their requests.

use std::sync::Arc;

use escapement_actors::concurrency;
use escapement_actors::intent::Intent;
use escapement_base::codec::{self, Since};
use escapement_boxed::boxed;
use escapement_domain::messages::command::Request;
use escapement_domain::messages::response::Rejection;
use escapement_domain::state::CLUSTER_TENANT;
use escapement_domain::tenants::shard::{ArrivalStatus, Place, ShardRejection, ShardRequest, ShardStep};

use super::ShardService;
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;
use crate::context::shard_link::{LINK_MESSAGE_BYTES_MAX, ShardLink};
use crate::context::shard_messages::{LinkError, LinkRequest};

/// The actor of the steps that a shard takes by itself.
pub(super) fn shard_caller(shard: &str) -> Caller {
    Caller::internal(format!("shard {shard}"), CLUSTER_TENANT, Arc::default(), Consistency::Linearizable)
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
            Ok(LinkRequest::Files(request)) => self.attempt_file_service().serve_files(from, request).await,
            Ok(LinkRequest::Routing(request)) => self.serve_routing(from, *request).await,
            Ok(LinkRequest::Step(request)) => codec::encode(&self.serve_step(from, *request).await),
            Err(error) => codec::encode(&Err::<(), _>(LinkError::Rejected(error.to_string()))),
        }
    }

    /// Commits a step in this cluster, and waits until this node has applied it.
    pub(super) async fn commit(self, caller: &Caller, request: ShardRequest) -> Result<(), ServiceError> {
        let intent = Intent::Shared(Request::Shard(Box::new(request), Since));
        self.execute_with_key(caller, None, intent).await.map(drop)
    }

    async fn serve_status(self, tenant: &str, epoch: u64) -> Result<ArrivalStatus, LinkError> {
        self.barrier().await?;
        Ok(self.deps.replica.read(|state| state.arrival_status(tenant, epoch)))
    }

    async fn serve_step(self, sender: &str, request: ShardRequest) -> Result<ArrivalStatus, LinkError> {
        let (tenant, epoch) = (request.tenant.clone(), request.epoch);
        let is_own = self.deps.replica.read(|state| match (&request.step, state.place(&tenant)) {
            (ShardStep::Prepare { from, .. } | ShardStep::Refuse { from, .. }, _)
                if from.as_deref() != Some(sender) =>
            {
                false
            }
            (_, Place::Arriving(arrival)) if state.epoch(&tenant) == epoch => {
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
            Ok(()) => Ok(self.deps.replica.read(|state| state.arrival_status(&tenant, epoch))),
            Err(ServiceError::Rejected(Rejection::Shard(ShardRejection::WrongEpoch(_), _))) => {
                self.serve_status(&tenant, epoch).await
            }
            Err(error) => Err(error.into()),
        }
    }
}

//! Reconciles a shard that is restored from a backup with the moves that the other shards have seen since.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_boxed::boxed;
use escapement_domain::state::ClusterState;
use escapement_domain::tenants::shard::ShardRequest;
use futures::future::try_join_all;
use serde::{Deserialize, Serialize};

use super::ShardService;
use super::linking::Description;
use crate::context::error::ServiceError;
use crate::context::shard_link::{Presence, ShardLink};
use crate::context::shard_messages::{LinkError, LinkRequest, RoutingRequest};

/// The tenants of other shards, for a restore. No node of the restored shard has to run.
#[derive(Debug, Default)]
pub struct PeerTenants(BTreeMap<Arc<str>, Description>);

impl PeerTenants {
    /// Adds the tenants of a shard.
    ///
    /// # Errors
    /// [`LinkError`] if none of its nodes responds, or it has no leader.
    #[boxed]
    pub async fn fetch(&mut self, link: &dyn ShardLink, shard: &str) -> Result<(), LinkError> {
        let description = LinkRequest::Routing(Box::new(RoutingRequest::Describe)).send(link, shard).await?;
        self.0.insert(shard.into(), description);
        Ok(())
    }

    /// The steps that record, in the restored state of the shard `own`, where tenants have moved since.
    #[must_use]
    pub fn relocations(&self, own: &str, state: &ClusterState) -> Vec<ShardRequest> {
        self.0.iter().flat_map(|(shard, peer)| peer.relocations(shard, own, state)).collect()
    }

    /// The tenants that moved to the shard `own`, and are neither in its restored state nor on another shard.
    #[must_use]
    pub fn missing(&self, own: &str, state: &ClusterState) -> BTreeSet<Arc<str>> {
        let is_forwarded = |presence: &Presence| matches!(presence, Presence::Unknown | Presence::At(_));
        let all = self.0.values().flat_map(|peer| &peer.tenants);
        all.filter(|(_, presence)| matches!(presence, Presence::At(shard) if **shard == *own))
            .map(|(tenant, _)| tenant.clone())
            .filter(|tenant| is_forwarded(&Presence::of(state, tenant)))
            .filter(|tenant| self.0.values().filter_map(|peer| peer.tenants.get(tenant)).all(is_forwarded))
            .collect()
    }
}

/// The last move of a tenant that one shard knows of.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct LastMove {
    pub(super) epoch: u64,
    presence: Presence,
}

impl<'a> ShardService<'a> {
    /// The epoch of a move that brought a tenant here, if a restore has lost it and all other shards confirm that.
    #[boxed('a)]
    pub async fn lost_arrival(self, tenant: &str) -> Option<u64> {
        let peers = self.peers();
        let moves = try_join_all(peers.iter().map(|shard| self.last_move_on(shard, tenant))).await.ok()?;
        let last = moves.iter().max_by_key(|it| it.epoch)?;
        // This shard is read last, so that an arrival during the queries does not look lost.
        let is_lost = last.presence == Presence::At(self.deps.name.clone())
            && !moves.iter().any(|it| it.presence.holds_tenant())
            && self.last_move(tenant).await.ok()?.epoch < last.epoch;
        is_lost.then_some(last.epoch)
    }

    pub(super) async fn last_move(self, tenant: &str) -> Result<LastMove, ServiceError> {
        self.barrier().await?;
        let read = |state: &ClusterState| LastMove {
            epoch: state.epoch(tenant),
            presence: Presence::of(state, tenant),
        };
        Ok(self.deps.replica.read(read))
    }

    pub(super) async fn last_move_on(self, shard: &str, tenant: &str) -> Result<LastMove, LinkError> {
        self.query_shard(shard, RoutingRequest::LastMove(tenant.into())).await
    }
}

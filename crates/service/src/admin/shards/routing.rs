//! Decides where a tenant's request is served, and detects that the tenant has left meanwhile.
//!
//! Does not contain: forwarding itself, which needs HTTP.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::concurrency;
use escapement_base::codec;
use escapement_boxed::boxed;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Hash;
use escapement_domain::tenants::shard::{Location, Place};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Semaphore, watch};

use super::linking::Verdict;
use super::{ShardService, linking};
use crate::context::error::ServiceError;
use crate::context::shard_link::Cache;
use crate::context::shard_messages::{IfNew, LinkError, LinkRequest, RoutingRequest};

/// The shards that a request may pass on its way to its tenant.
pub const HOPS_MAX: u8 = 16;
/// The time limit of a query to another shard.
pub(super) const QUERY_TIMEOUT: Duration = Duration::from_secs(4);
/// Concurrent searches of other shards for requests that are not authenticated yet.
const SEARCHES_MAX: usize = 16;

/// What a node keeps in memory to route requests.
pub(crate) struct RoutingState {
    pub(super) verdicts: Mutex<BTreeMap<Arc<str>, Verdict>>,
    /// The tenants of credentials.
    pub(super) owners: Cache<Hash, Arc<str>>,
    /// When a search for a credential last found nothing.
    pub(super) misses: Cache<Hash, Duration>,
    pub(super) searches: Semaphore,
    /// Changes with each step of a move, so that other entries do not wake every open request.
    moves: watch::Sender<()>,
}

impl Default for RoutingState {
    fn default() -> Self {
        Self {
            verdicts: Mutex::default(),
            owners: Cache::default(),
            misses: Cache::default(),
            searches: Semaphore::new(SEARCHES_MAX),
            moves: watch::Sender::new(()),
        }
    }
}

/// One uninterrupted period in which a tenant is served here. Two equal values mean that no handover lies between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stay(u64);

pub(super) fn unreachable(shard: &str) -> ServiceError {
    ServiceError::ShardUnavailable { shard: shard.into(), is_refused: false }
}

impl<'a> ShardService<'a> {
    /// Where a tenant's request goes. An authenticated one gets a new tenant assigned.
    ///
    /// # Errors
    /// [`ServiceError::ShardUnavailable`] if a shard that has to be asked does not respond.
    #[boxed('a)]
    pub async fn route(
        self,
        tenant: &str,
        is_authenticated: bool,
        is_forwarded: bool,
    ) -> Result<Location, ServiceError> {
        // The sender of a forwarded request may know more than this node, and must not get it back.
        if let Some(known) = self.known_location(tenant).filter(|it| !is_forwarded || *it == Location::Here) {
            return Ok(known);
        }
        if is_authenticated {
            return self.resolve_tenant(tenant, IfNew::Assign).await;
        }
        let _permit = self.search_permit().await?;
        self.resolve_tenant(tenant, IfNew::Ignore).await
    }

    /// The tenant's current stay; `None` if it is in transit or elsewhere.
    pub fn stay(self, tenant: &str) -> Option<Stay> {
        self.deps.replica.read(|state| match state.place(tenant) {
            Place::Here | Place::Arrived(_) => Some(Stay(state.epoch(tenant))),
            // The epoch grows when a move starts, but the stay lasts until the handover.
            Place::Copying(_) => Some(Stay(state.epoch(tenant).saturating_sub(1))),
            _ => None,
        })
    }

    /// Whether a move has started, so that the handover may come at any time.
    pub fn is_leaving(self, tenant: &str) -> bool {
        self.deps.replica.read(|state| matches!(state.place(tenant), Place::Copying(_)))
    }

    /// Waits until a tenant is no longer in transit.
    #[boxed('a)]
    pub async fn await_transit(self, tenant: &str) {
        self.await_move_step(|| self.known_location(tenant) != Some(Location::InTransit)).await;
    }

    /// Waits for a condition that only a step of a move or import can bring about.
    pub async fn await_move_step(self, holds: impl Fn() -> bool) {
        let mut moves = self.routing.moves.subscribe();
        while !holds() && moves.changed().await.is_ok() {}
    }

    /// Starts the background tasks on the current `LocalSet`.
    pub(super) fn start_routing(self) {
        if self.shard_settings().is_none() {
            return;
        }
        for shard in self.peers() {
            concurrency::spawn_local(linking::monitor((*self).clone(), shard));
        }
        let state = self.routing.clone();
        let mut entries = self.deps.replica.subscribe_to(|event| matches!(event, Event::Shard(..)));
        concurrency::spawn_local(async move {
            while entries.recv().await.is_some() {
                state.moves.send_replace(());
            }
        });
    }

    pub(super) async fn query_shard<T: DeserializeOwned>(
        self,
        shard: &str,
        query: RoutingRequest,
    ) -> Result<T, LinkError> {
        let request = LinkRequest::Routing(Box::new(query));
        let response = tokio::time::timeout(QUERY_TIMEOUT, self.call_shard(shard, &request)).await;
        response.map_err(|_| LinkError::Unavailable(format!("shard `{shard}` did not respond in time")))?
    }

    /// As [`ShardService::query_shard`], but not over a refused link.
    pub(super) async fn query_linked<T: DeserializeOwned>(
        self,
        shard: &str,
        query: RoutingRequest,
    ) -> Result<T, ServiceError> {
        self.require_link(shard).await?;
        self.query_shard(shard, query).await.map_err(|error| {
            tracing::info!(shard, %error, "a query of another shard failed");
            unreachable(shard)
        })
    }

    pub(super) async fn serve_routing(self, from: &str, request: RoutingRequest) -> Vec<u8> {
        fn encoded<T: Serialize>(response: Result<T, ServiceError>) -> Vec<u8> {
            codec::encode(&response.map_err(LinkError::from))
        }
        match request {
            RoutingRequest::Describe => codec::encode(&self.description().await),
            RoutingRequest::Presence(tenant) => encoded(self.barrier().await.map(|_| self.presence(&tenant))),
            RoutingRequest::Assignment(tenant, if_new) => {
                encoded(self.serve_assignment(from, &tenant, if_new).await)
            }
            RoutingRequest::LastMove(tenant) => encoded(self.last_move(&tenant).await),
            RoutingRequest::Owner(credential) => encoded(self.current_owner(&credential).await),
            RoutingRequest::Standing(tenant, bearer) => encoded(self.standing(&tenant, &bearer).await),
            RoutingRequest::Callback(execution, token, message) => encoded(Ok(self
                .deps
                .callbacks
                .say(execution, token, message)
                .await
                .map(|(response, _)| response))),
        }
    }

    async fn serve_assignment(
        self,
        from: &str,
        tenant: &str,
        if_new: IfNew,
    ) -> Result<Option<Arc<str>>, ServiceError> {
        if self.directory().as_ref() != Some(&self.deps.name) {
            return Err(ServiceError::Unprepared { reason: "this shard is not the directory".into() });
        }
        self.require_link(from).await?;
        self.barrier().await?;
        self.assigned_shard(tenant, if_new).await
    }
}

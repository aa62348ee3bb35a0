//! Finds the shard of a tenant, and assigns new tenants.
//!
//! The directory records an assignment to another shard in its log, where it is ordered with the commands that would
//! create the tenant on the directory itself. Each former shard knows the next one, until a link check
//! finds the current one.
//!
//! Invariant: a shard creates a tenant only after the directory has named that shard.

use std::sync::Arc;

use escapement_actors::concurrency::join_few;
use escapement_boxed::boxed;
use escapement_domain::messages::record::Hash;
use escapement_domain::tenants::shard::{Location, ShardRequest, ShardStep};

use super::ShardService;
use super::link::shard_caller;
use super::routing::{HOPS_MAX, unreachable};
use crate::context::error::ServiceError;
use crate::context::shard_link::Presence;
use crate::context::shard_messages::{IfNew, RoutingRequest};

impl<'a> ShardService<'a> {
    /// Where a tenant lives. It is neither assigned nor created.
    ///
    /// # Errors
    /// [`ServiceError::ShardUnavailable`] if a shard that may have it does not respond.
    #[boxed('a)]
    pub async fn locate(self, tenant: &str) -> Result<Location, ServiceError> {
        Ok(match self.resolve_tenant(tenant, IfNew::Ignore).await? {
            Location::Here => self.deps.replica.read(|state| state.location(tenant)),
            other => other,
        })
    }

    /// Assigns a name to this shard for an import, without creating the tenant.
    ///
    /// # Errors
    /// [`ServiceError::Unprepared`] if the name belongs to another shard.
    #[boxed('a)]
    pub(crate) async fn claim_name(self, tenant: &str) -> Result<(), ServiceError> {
        match self.resolve_tenant(tenant, IfNew::AssignTo(self.deps.name.clone())).await? {
            Location::At(shard) => Err(ServiceError::Unprepared {
                reason: format!("the tenant `{tenant}` belongs to shard `{shard}`: send this request there"),
            }),
            _ => Ok(()),
        }
    }

    /// The current location. `Here` includes a tenant that this shard may create.
    pub(super) async fn resolve_tenant(self, tenant: &str, if_new: IfNew) -> Result<Location, ServiceError> {
        self.barrier().await?;
        let Some(directory) = self.directory().filter(|_| self.presence(tenant).location().is_none()) else {
            return Ok(self.deps.replica.read(|state| state.location(tenant)));
        };
        let assigned = if directory == self.deps.name {
            self.assigned_shard(tenant, if_new).await?
        } else {
            match self.query_linked(&directory, RoutingRequest::Assignment(tenant.into(), if_new)).await {
                Ok(assigned) => assigned,
                Err(error) => Some(self.holder_among_peers(tenant, &directory).await.ok_or(error)?),
            }
        };
        let Some(mut shard) = assigned else { return Ok(Location::Unknown) };
        if self.presence(tenant) == Presence::Deleted {
            shard = self.last_shard_of(tenant, shard).await?;
        }
        self.shards.homes.insert(tenant.into(), shard.clone());
        Ok(self.presence(tenant).location().unwrap_or_else(|| self.location_on(shard)))
    }

    /// On the directory, after a read barrier: a shard that has the tenant, knows where it went, or may create it.
    pub(super) async fn assigned_shard(
        self,
        tenant: &str,
        if_new: IfNew,
    ) -> Result<Option<Arc<str>>, ServiceError> {
        let own = &self.deps.name;
        let chosen = match self.presence(tenant) {
            Presence::Active(_) | Presence::InTransit | Presence::At(_) => own.clone(),
            Presence::Deleted => {
                let peer = self.peer_that_knows(tenant).await?.filter(|(_, it)| *it != Presence::Deleted);
                return Ok(Some(peer.map_or_else(|| own.clone(), |(shard, _)| shard)));
            }
            Presence::Unknown => match (self.peer_that_knows(tenant).await?, if_new) {
                (Some((shard, _)), _) | (None, IfNew::AssignTo(shard)) => shard,
                (None, IfNew::Assign) => self.shard_for_new(tenant).unwrap_or_else(|| own.clone()),
                (None, IfNew::Ignore) => return Ok(None),
            },
        };
        if chosen != *own {
            let step = ShardStep::Assign(chosen);
            self.commit(&shard_caller(own), ShardRequest { tenant: tenant.into(), epoch: 0, step }).await?;
        }
        // A concurrent request may have been first.
        Ok(Some(if let Presence::At(shard) = self.presence(tenant) { shard } else { own.clone() }))
    }

    fn shard_for_new(self, tenant: &str) -> Option<Arc<str>> {
        let shards = self.shard_settings()?.assign_to.iter();
        shards.max_by_key(|shard| Hash::of(format!("{shard} {tenant}").as_bytes())).cloned()
    }

    /// Finds a tenant that a peer had before it was linked.
    async fn peer_that_knows(self, tenant: &str) -> Result<Option<(Arc<str>, Presence)>, ServiceError> {
        let queries = self.peers().into_iter().map(|shard| async move {
            let found = self.presence_on(&shard, tenant).await;
            // A linked peer gets new names only from the directory, so its last list is enough.
            let presence = found.or_else(|error| self.last_presence(&shard, tenant).ok_or(error))?;
            Ok::<_, ServiceError>((shard, presence))
        });
        let responses = join_few(queries).await;
        if let Some(holder) = responses.iter().flatten().find(|(_, presence)| presence.holds_tenant()) {
            return Ok(Some(holder.clone()));
        }
        let all = responses.into_iter().collect::<Result<Vec<_>, _>>()?;
        let known = all.into_iter().filter(|(_, presence)| *presence != Presence::Unknown);
        Ok(known.min_by_key(|(_, presence)| *presence == Presence::Deleted))
    }

    /// Finds an existing tenant without the directory.
    async fn holder_among_peers(self, tenant: &str, directory: &str) -> Option<Arc<str>> {
        let queries =
            self.peers().into_iter().filter(|shard| **shard != *directory).map(|shard| async move {
                self.presence_on(&shard, tenant).await.ok()?.holds_tenant().then_some(shard)
            });
        join_few(queries).await.into_iter().flatten().next()
    }

    /// Follows a tenant's moves, which may end on this shard.
    async fn last_shard_of(self, tenant: &str, mut shard: Arc<str>) -> Result<Arc<str>, ServiceError> {
        for _ in 0..HOPS_MAX {
            if shard == self.deps.name {
                return Ok(shard);
            }
            let Presence::At(next) = self.presence_on(&shard, tenant).await? else { return Ok(shard) };
            shard = next;
        }
        Err(unreachable(&shard))
    }

    async fn presence_on(self, shard: &str, tenant: &str) -> Result<Presence, ServiceError> {
        self.query_linked(shard, RoutingRequest::Presence(tenant.into())).await
    }
}

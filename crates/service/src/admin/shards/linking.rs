//! Decides whether this shard may work with another one.
//!
//! Every node compares its cluster with each peer at intervals. A verdict stands while the peer is unreachable.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use escapement_base::collecting::CollectTree as _;
use escapement_boxed::boxed;
use escapement_domain::messages::record::Hash;
use escapement_domain::state::{CLUSTER_TENANT, ClusterState};
use escapement_domain::tenants::shard::{ShardRequest, ShardStep, original_of};
use escapement_security::KeyId;
use serde::{Deserialize, Serialize};

use super::ShardService;
use super::link::shard_caller;
use crate::Service;
use crate::context::error::ServiceError;
use crate::context::shard_link::Presence;
use crate::context::shard_messages::{LinkError, RoutingRequest};

/// The interval between checks of a working link, and of any other.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Clashing names that a refusal lists.
const CLASHES_SHOWN_MAX: usize = 10;

/// The state of the link to another shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LinkStatus {
    /// It works.
    Linked,
    /// The two shards must not work together, for this reason.
    Refused(String),
    /// The shard did not respond, for this reason.
    Unreachable(String),
}

/// The facts that two shards compare.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Description {
    directory: Arc<str>,
    token_keys: Hash,
    master_keys: BTreeSet<KeyId>,
    /// The master key that encrypts, and those that stored values need. Comparing these lets a rotation proceed one
    /// shard at a time.
    master_keys_in_use: BTreeSet<KeyId>,
    pub(super) tenants: Tenants,
    /// The [former shards](ClusterState::former_shards) of its tenants.
    moves: BTreeMap<Arc<str>, BTreeMap<Arc<str>, u64>>,
}

type Tenants = BTreeMap<Arc<str>, Presence>;

/// The result of the last comparison with a peer.
pub(super) struct Verdict {
    refusal: Option<String>,
    master_keys_in_use: BTreeSet<KeyId>,
    /// Only the directory keeps them, to assign tenants while the peer is unreachable.
    tenants: Tenants,
}

fn tenants_of(state: &ClusterState) -> Tenants {
    let names = state.tenants().iter().map(|tenant| original_of(&tenant.name).unwrap_or(&tenant.name));
    names
        .filter(|name| *name != CLUSTER_TENANT)
        .map(|name| (name.into(), Presence::of(state, name)))
        .collect_tree()
}

impl Description {
    fn is_active(&self, tenant: &str) -> bool {
        matches!(self.tenants.get(tenant), Some(Presence::Active(_)))
    }

    /// The steps that correct the state of the shard `own`, if this is the description of `shard`.
    pub(super) fn relocations(&self, shard: &str, own: &str, state: &ClusterState) -> Vec<ShardRequest> {
        let outdated = self.moves.iter().filter_map(|(tenant, former)| {
            let epoch = former.values().copied().max().unwrap_or(0);
            // A tenant that was deleted there does not displace one that was restored here.
            let left_in = former.get(own).copied().filter(|_| self.is_active(tenant)).unwrap_or(0);
            let step = ShardStep::Relocate { shard: shard.into(), left_in };
            state.is_outdated(tenant, epoch, left_in).then(|| ShardRequest {
                tenant: tenant.clone(),
                epoch,
                step,
            })
        });
        outdated.collect()
    }

    fn difference(&self, peer: &Self) -> Option<String> {
        let missing_there = self.master_keys_in_use.difference(&peer.master_keys);
        let mut missing = missing_there.chain(peer.master_keys_in_use.difference(&self.master_keys));
        if self.directory != peer.directory {
            let (here, there) = (&self.directory, &peer.directory);
            Some(format!("the directories differ: shards.directory is `{here}` here and `{there}` there"))
        } else if self.token_keys != peer.token_keys {
            Some("the signing keys differ: give all shards the same keys for tokens in [security]".into())
        } else {
            missing
                .next()
                .map(|key| format!("the master keys differ: only one of the two shards has key {key}"))
        }
    }
}

/// Checks the link to a peer for as long as the node runs, and logs its changes.
pub(super) async fn monitor(service: Service, shard: Arc<str>) {
    let mut last = None;
    loop {
        let status = service.shard_service().link_status(&shard).await;
        match (&status, &last) {
            (LinkStatus::Unreachable(_), Some(LinkStatus::Unreachable(_))) => {}
            _ if last.as_ref() == Some(&status) => {}
            (LinkStatus::Linked, _) => tracing::info!(%shard, "linked to a shard"),
            (LinkStatus::Refused(reason), _) => {
                tracing::error!(%shard, reason, "refused the link to a shard")
            }
            (LinkStatus::Unreachable(reason), _) => tracing::warn!(%shard, reason, "cannot reach a shard"),
        }
        tokio::time::sleep(if status == LinkStatus::Linked { CHECK_INTERVAL } else { RECHECK_INTERVAL })
            .await;
        last = Some(status);
    }
}

impl<'a> ShardService<'a> {
    /// The shard that assigns new tenants; `None` if this cluster is not a shard.
    pub fn directory(self) -> Option<Arc<str>> {
        Some(self.shard_settings()?.directory.clone())
    }

    /// The configured shard with this name or API URL, which may be this one.
    pub(crate) fn shard_named(self, name_or_url: &str) -> Option<Arc<str>> {
        let url = url::Url::parse(name_or_url).ok();
        let wanted = url.as_ref().map_or(name_or_url, |url| url.as_str().trim_end_matches('/'));
        let mut shards = self.shard_settings()?.urls.iter();
        let found = shards.find(|(name, urls)| ***name == *wanted || urls.iter().any(|url| url == wanted));
        found.map(|(name, _)| name.clone())
    }

    /// Another shard that used a master key at the last comparison. Without that key, the link would be refused.
    #[must_use]
    pub fn shard_using(self, key: KeyId) -> Option<Arc<str>> {
        let verdicts = self.routing.verdicts.lock();
        verdicts.iter().find(|(_, it)| it.master_keys_in_use.contains(&key)).map(|(shard, _)| shard.clone())
    }

    /// Compares this cluster with another shard now.
    #[boxed('a)]
    pub(crate) async fn link_status(self, shard: &str) -> LinkStatus {
        if self.shard_settings().is_none() || *shard == *self.deps.name {
            return LinkStatus::Linked;
        }
        match self.compare_with(shard).await {
            Ok(verdict) => {
                let status = verdict.refusal.clone().map_or(LinkStatus::Linked, LinkStatus::Refused);
                self.routing.verdicts.lock().insert(shard.into(), verdict);
                status
            }
            Err(error) => LinkStatus::Unreachable(error.to_string()),
        }
    }

    /// Requires that the last comparison with a shard allowed the link.
    ///
    /// # Errors
    /// [`ServiceError::ShardUnavailable`], without the reason, which may name other tenants.
    #[boxed('a)]
    pub async fn require_link(self, shard: &str) -> Result<(), ServiceError> {
        let is_linked = || self.routing.verdicts.lock().get(shard).map(|it| it.refusal.is_none());
        if is_linked().is_none() {
            self.link_status(shard).await;
        }
        match is_linked() {
            Some(true) => Ok(()),
            verdict => {
                Err(ServiceError::ShardUnavailable { shard: shard.into(), is_refused: verdict.is_some() })
            }
        }
    }

    /// Refuses to start a move unless the link is allowed. Returns the tenant's epoch on the target, or 0 if that is
    /// not known.
    pub(super) async fn check_move_to(self, shard: &str, tenant: &str) -> Result<u64, ServiceError> {
        match self.link_status(shard).await {
            LinkStatus::Linked => Ok(self.last_move_on(shard, tenant).await.map_or(0, |last| last.epoch)),
            LinkStatus::Refused(reason) => Err(ServiceError::Unprepared {
                reason: format!("the link to shard `{shard}` is refused: {reason}"),
            }),
            LinkStatus::Unreachable(_) => self.require_link(shard).await.map(|()| 0),
        }
    }

    /// On the directory: a tenant's presence on a linked peer at the last comparison.
    pub(super) fn last_presence(self, shard: &str, tenant: &str) -> Option<Presence> {
        let verdicts = self.routing.verdicts.lock();
        let verdict = verdicts.get(shard).filter(|verdict| verdict.refusal.is_none())?;
        Some(verdict.tenants.get(tenant).cloned().unwrap_or(Presence::Unknown))
    }

    pub(super) async fn description(self) -> Result<Description, LinkError> {
        self.barrier().await?;
        let settings =
            self.shard_settings().ok_or_else(|| LinkError::Rejected("it is not a shard".into()))?;
        let held = self.vault().key_ids();
        let needed = self.cluster_service().master_key_usage().into_keys().flatten();
        Ok(Description {
            directory: settings.directory.clone(),
            token_keys: (settings.token_keys)(),
            master_keys_in_use: needed
                .filter(|key| held.contains(key))
                .chain(held.first().copied())
                .collect(),
            master_keys: held.into_iter().collect(),
            tenants: self.deps.replica.read(tenants_of),
            moves: self.deps.replica.read(|state| {
                let names = state.residencies().keys();
                names
                    .filter_map(|name| Some((name.clone(), state.former_shards(name)?.clone())))
                    .collect_tree()
            }),
        })
    }

    /// Routes a peer's tenants to it directly, so that their former shards can fail or be retired.
    async fn learn_moves(self, shard: &str, peer: &Description) -> Result<(), ServiceError> {
        for tenant in peer.moves.keys().filter(|tenant| peer.is_active(tenant)) {
            self.shards.homes.insert(tenant.clone(), shard.into());
        }
        for request in self.deps.replica.read(|state| peer.relocations(shard, &self.deps.name, state)) {
            if matches!(self.presence(&request.tenant), Presence::Active(_)) {
                tracing::warn!(tenant = %request.tenant, shard, "stopping an outdated copy of a tenant that has moved");
            }
            self.commit(&shard_caller(&self.deps.name), request).await?;
        }
        Ok(())
    }

    async fn compare_with(self, shard: &str) -> Result<Verdict, LinkError> {
        let own = self.description().await?;
        let peer: Description = self.query_shard(shard, RoutingRequest::Describe).await?;
        self.barrier().await?;
        self.learn_moves(shard, &peer).await?;
        let clashes =
            self.deps.replica.read(|state| clashes(&own.tenants, &peer.tenants, &tenants_of(state)));
        let refusal = own.difference(&peer).or(clashes);
        Ok(Verdict {
            refusal,
            master_keys_in_use: peer.master_keys_in_use,
            tenants: if own.directory == self.deps.name { peer.tenants } else { Tenants::new() },
        })
    }
}

/// A moving tenant can be seen on both shards, one after the other. A name clashes only if it was active here, in the
/// same epoch, both before and after the peer had it.
fn clashes(before: &Tenants, peer: &Tenants, after: &Tenants) -> Option<String> {
    let is_active = |tenants: &Tenants, name: &str| matches!(tenants.get(name), Some(Presence::Active(_)));
    let stayed =
        before.keys().filter(|name| is_active(before, name) && before.get(*name) == after.get(*name));
    let names: Vec<&str> = stayed.filter(|name| is_active(peer, name)).map(|name| &**name).collect();
    let shown = names[..names.len().min(CLASHES_SHOWN_MAX)].join(", ");
    let more = if names.len() > CLASHES_SHOWN_MAX { " and more" } else { "" };
    (!names.is_empty()).then(|| {
        format!("tenant names clash: both shards have {shown}{more}; delete one tenant of each pair")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_that_moves_during_the_comparison_is_no_clash() {
        let with = |presence| Tenants::from([("acme".into(), presence)]);
        let active = with(Presence::Active(1));
        assert!(clashes(&active, &active, &active).is_some_and(|reason| reason.contains("acme")));
        assert_eq!(clashes(&active, &with(Presence::Deleted), &active), None);
        for other in [Presence::InTransit, Presence::At("west".into()), Presence::Active(2)].map(with) {
            assert_eq!(clashes(&active, &active, &other), None);
            assert_eq!(clashes(&other, &active, &active), None);
        }
    }

    #[test]
    fn a_master_key_may_be_missing_on_a_shard_until_it_is_used() {
        let with = |keys: &[u32]| Description {
            directory: "east".into(),
            token_keys: Hash::default(),
            master_keys: keys.iter().copied().map(KeyId).collect(),
            master_keys_in_use: keys.iter().copied().map(KeyId).take(1).collect(),
            tenants: Tenants::new(),
            moves: BTreeMap::new(),
        };
        assert_eq!(with(&[1]).difference(&with(&[1, 2])), None);
        assert_eq!(with(&[2, 1]).difference(&with(&[1, 2])), None);
        assert!(with(&[1]).difference(&with(&[2, 1])).is_some());
        assert!(with(&[1]).difference(&with(&[])).is_some());
    }
}

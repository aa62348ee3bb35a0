//! The digests of ping keys.
//!
//! A key is derived from the signing key, and only its digest is stored. It therefore stays valid when the
//! signing key changes, and neither a backup nor the event log reveals it.

use escapement_base::codec::Since;
use escapement_base::identifier::{TaskId, TenantId};
use serde::{Deserialize, Serialize};

use crate::messages::event::Event;
use crate::messages::response::{Accepted, Rejection};
use crate::monitoring::monitor::{KEY_DIGESTS_MAX, KeyDigest, MonitorEvent};
use crate::state::apply::{ApplyContext, check_limit};
use crate::state::footprint::{Counted, account};
use crate::tenants::rules::shards::Transfer;

/// The task that a key is for, or only the tenant for a tenant's ping key.
type KeyOwner = (TenantId, Option<TaskId>);

/// The valid ping keys of all tenants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PingKeys {
    /// The generation and the digests, oldest first.
    by_owner: Counted<KeyOwner, (u32, Vec<KeyDigest>)>,
    by_digest: Counted<KeyDigest, KeyOwner>,
}

account! {
    PingKeys {
        counted: by_owner, by_digest;
    }
}

impl PingKeys {
    /// The tenant and task of a key. A tenant's ping key has no task.
    #[must_use]
    pub fn owner(&self, digest: &KeyDigest) -> Option<(TenantId, Option<TaskId>)> {
        self.by_digest.get(digest).copied()
    }

    /// How often the keys of a task or tenant were rotated; `None` if none was issued.
    #[must_use]
    pub fn generation(&self, tenant: TenantId, task: Option<TaskId>) -> Option<u32> {
        self.by_owner.get(&(tenant, task)).map(|(generation, _)| *generation)
    }

    pub(crate) fn of_task(&self, tenant: TenantId, task: TaskId) -> Option<&(u32, Vec<KeyDigest>)> {
        self.by_owner.get(&(tenant, Some(task)))
    }

    pub(super) fn issue(
        &mut self,
        tenant: TenantId,
        task: Option<TaskId>,
        generation: u32,
        new: &[KeyDigest],
    ) {
        if self.generation(tenant, task) != Some(generation) {
            self.revoke(tenant, task);
        }
        self.by_owner.entry((tenant, task)).or_insert((generation, Vec::new())).1.extend(new);
        self.by_digest.extend(new.iter().map(|digest| (*digest, (tenant, task))));
    }

    pub(super) fn revoke(&mut self, tenant: TenantId, task: Option<TaskId>) {
        for digest in self.by_owner.remove(&(tenant, task)).into_iter().flat_map(|(_, digests)| digests) {
            self.by_digest.remove(&digest);
        }
    }

    pub(super) fn transfer(&mut self, source: &Self, transfer: Transfer) {
        for ((tenant, task), (generation, digests)) in transfer.entries(&source.by_owner) {
            self.issue(tenant, task, generation, &digests);
        }
    }
}

impl ApplyContext<'_> {
    pub(super) fn issue_ping_keys(
        &mut self,
        task: Option<TaskId>,
        generation: u32,
        digests: &[KeyDigest],
    ) -> Result<Accepted, Rejection> {
        task.map(|task| self.own_task(task)).transpose()?;
        let keys = &self.replica.monitors.keys;
        let kept = match keys.by_owner.get(&(self.tenant, task)) {
            // A rotation overtook this request, whose keys must stay revoked.
            Some((current, _)) if *current > generation => return Err(Rejection::Outdated),
            Some((current, known)) if *current == generation => known.len(),
            _ => 0,
        };
        let new: Vec<KeyDigest> =
            digests.iter().filter(|digest| keys.owner(digest).is_none()).copied().collect();
        check_limit("ping keys since the last rotation", kept + new.len(), KEY_DIGESTS_MAX)?;
        if !new.is_empty() {
            let event = MonitorEvent::KeysIssued { task, generation, digests: new.into(), since: Since };
            self.record(self.tenant, Event::Monitor(event));
        }
        Ok(Accepted::Done)
    }
}

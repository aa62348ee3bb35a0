//! A state that continues from an earlier copy: its fencing tokens, and the shards that may have newer tenants.
//!
//! A token is the sequence of a record plus an offset. A restored or imported state repeats sequences that its original
//! has used since, so it takes the time in microseconds as its offset. No tenant records a million events a second, so
//! the new tokens exceed those of the original, and those of any earlier restore.
//!
//! Invariant: a tenant's offset never decreases, and tokens stay below 2^53, which JSON numbers hold exactly.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::TenantId;
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use super::ClusterState;
use super::apply::ApplyContext;
use crate::encoding::capability::Capability;
use crate::messages::event::{CorrectionEvent, Event, ShardCheck};
use crate::messages::record::Record;
use crate::messages::response::Accepted;
use crate::state::footprint::account;
use crate::tenants::rules::shards::Transfer;

/// The time reaches this in the year 2246. It leaves room for 2^48 records.
const OFFSET_MAX: u64 = (1 << 53) - (1 << 48);

/// A restore or an import of a tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Restore {
    /// The tenant's last record before it.
    after: u64,
    at: Timestamp,
    offset: u64,
    has_files: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Restores {
    /// The restores and imports of each tenant, oldest first.
    by_tenant: BTreeMap<TenantId, Vec<Restore>>,
    /// The shards that have not responded since the cluster started.
    unconfirmed: BTreeSet<Arc<str>>,
}

account! {
    Restores {
        free: by_tenant = "only an operator adds to it", unconfirmed = "only an operator adds to it";
    }
}

impl Restores {
    fn last(&self, tenant: TenantId) -> Option<Restore> {
        self.by_tenant.get(&tenant)?.last().copied()
    }

    /// The original of a restored cluster may have had a tenant of the same name.
    pub(crate) fn add_tenant(&mut self, tenant: TenantId) {
        self.by_tenant
            .extend(self.last(TenantId::CLUSTER).map(|last| (tenant, vec![Restore { after: 0, ..last }])));
    }

    pub(crate) fn transfer(&mut self, source: &Self, transfer: Transfer) {
        self.by_tenant.remove(&transfer.to);
        self.by_tenant
            .extend(source.by_tenant.get(&transfer.from).map(|restores| (transfer.to, restores.clone())));
    }

    pub(crate) fn note_check(&mut self, shard: &Arc<str>, check: ShardCheck) {
        if check == ShardCheck::Confirmed {
            self.unconfirmed.remove(shard);
        } else {
            self.unconfirmed.insert(shard.clone());
        }
    }

    pub(crate) fn rewind(&mut self, back: &impl Fn(Timestamp) -> Timestamp) {
        self.by_tenant.values_mut().flatten().for_each(|restore| restore.at = back(restore.at));
    }
}

impl ClusterState {
    /// The fencing token that the record with this sequence has, or would have if it granted an attempt.
    #[must_use]
    pub fn token_at(&self, tenant: TenantId, sequence: u64) -> u64 {
        let restore =
            self.restores.by_tenant.get(&tenant).and_then(|all| all.iter().rfind(|it| it.after < sequence));
        sequence + restore.map_or(0, |restore| restore.offset)
    }

    /// Whether another cluster granted the attempt with this fencing token, before its tenant arrived here.
    #[must_use]
    pub fn is_foreign_token(&self, tenant: TenantId, token: u64) -> bool {
        let last = self.copied_through(tenant);
        last > 0 && (1..=self.token_at(tenant, last)).contains(&token)
    }

    /// Whether the attempt with this fencing token was granted before its tenant was moved, imported or restored here.
    #[must_use]
    pub fn is_inherited_token(&self, tenant: TenantId, token: u64) -> bool {
        let restored_after = self.restores.last(tenant).map_or(0, |restore| restore.after);
        self.is_foreign_token(tenant, token)
            || restored_after > 0 && (1..=self.token_at(tenant, restored_after)).contains(&token)
    }

    /// Whether a restore or an import has left the files of the attempt with this fencing token behind.
    #[must_use]
    pub fn lacks_files_of(&self, tenant: TenantId, token: u64) -> bool {
        let mut restores = self.restores.by_tenant.get(&tenant).into_iter().flatten();
        restores.any(|it| !it.has_files && it.after > 0 && token <= self.token_at(tenant, it.after))
    }

    /// The shards that have not responded since the cluster started.
    #[must_use]
    pub fn unconfirmed_shards(&self) -> &BTreeSet<Arc<str>> {
        &self.restores.unconfirmed
    }

    /// The offset of a tenant's next fencing tokens.
    pub(crate) fn token_offset(&self, tenant: TenantId) -> u64 {
        self.restores.last(tenant).map_or(0, |restore| restore.offset)
    }

    /// When a tenant was last restored or imported.
    #[must_use]
    pub fn restored_at(&self, tenant: TenantId) -> Option<Timestamp> {
        self.restores.last(tenant).map(|restore| restore.at)
    }

    /// A record of the cluster's own tenant applies to all.
    pub(crate) fn evolve_restore(&mut self, record: &Record, offset: u64, has_files: bool) {
        let own = record.header.tenant;
        let tenants = (0..).map(TenantId).zip(&self.tenants);
        for (number, tenant) in tenants.filter(|(number, _)| own == TenantId::CLUSTER || own == *number) {
            let offset = offset.max(self.token_offset(number));
            let restore = Restore { after: tenant.head.sequence, at: record.header.at, offset, has_files };
            self.restores.by_tenant.entry(number).or_default().push(restore);
        }
    }
}

impl ApplyContext<'_> {
    /// Records that a tenant, or the whole cluster, continues from an earlier state.
    pub(crate) fn record_restore(&mut self, tenant: TenantId, has_files: bool) {
        if self.replica.supports(Capability::TokenOffset) {
            let token_offset = u64::try_from(self.at.0).unwrap_or(0).saturating_mul(1_000).min(OFFSET_MAX);
            self.record(
                tenant,
                Event::Corrected(CorrectionEvent::Restored { token_offset, has_files, since: Since }),
            );
        }
    }

    /// The tenants that have notifications get the event too, because their work may run twice.
    pub(crate) fn check_shard(&mut self, shard: &Arc<str>, check: ShardCheck) -> Accepted {
        if self.replica.restores.unconfirmed.contains(shard) == (check == ShardCheck::Confirmed) {
            let notified = self.replica.notifications.all().map(|(tenant, ..)| tenant);
            for tenant in notified.chain([TenantId::CLUSTER]).collect::<BTreeSet<_>>() {
                let event = CorrectionEvent::Shard { shard: shard.clone(), check, since: Since };
                self.record(tenant, Event::Corrected(event));
            }
        }
        Accepted::Done
    }
}

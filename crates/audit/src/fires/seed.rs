//! The state from which a reconciliation starts when a tenant's earlier events are gone.
//!
//! It is the compaction snapshot if the tenant was active there. Otherwise it is the state of the tenant's move: frozen
//! in that snapshot, or received in the records before the takeover.

use std::io;
use std::sync::Arc;

use escapement_base::identifier::TenantId;
use escapement_domain::messages::record::Record;
use escapement_domain::state::ClusterState;
use escapement_domain::tenants::rules::shards::EXTRACTED;
use escapement_domain::tenants::shard::{Place, ShardFact, decompress_part, original_of};
use escapement_history::event_log::StoredSnapshot;
use escapement_history::persistence::Failure;
use escapement_history::projection::read_snapshot;

use crate::archive::{Archive, AuditError};

/// A tenant's state at one of its records.
#[derive(Debug)]
pub struct Seed {
    /// A state that contains the tenant.
    pub state: Arc<ClusterState>,
    /// The tenant's number in it.
    pub tenant: TenantId,
    /// The last record that it reflects.
    pub after: u64,
}

impl Seed {
    /// Decodes the state in a compaction snapshot, for [`Seed::find`].
    ///
    /// # Errors
    /// [`Failure`] if it is unreadable.
    pub fn snapshot_state(snapshot: Option<&StoredSnapshot>) -> Result<Option<Arc<ClusterState>>, Failure> {
        snapshot
            .map(|snapshot| read_snapshot(&mut snapshot.contents()).map(|(_, state)| Arc::new(state)))
            .transpose()
    }

    /// Finds a tenant's seed; `None` if its records are read from the first. `records` are its stored records, of
    /// which the copied ones may be left out. They are read only if the tenant has moved.
    ///
    /// # Errors
    /// [`Failure`] if a record or the received state is unreadable.
    pub fn find(
        snapshot: Option<&Arc<ClusterState>>,
        tenant: TenantId,
        pruned_through: u64,
        records: impl Iterator<Item = Result<Record, Failure>>,
    ) -> Result<Option<Self>, Failure> {
        let name = snapshot.and_then(|state| state.tenant_name(tenant));
        let in_snapshot = name.and(snapshot).map(|state| Self {
            state: state.clone(),
            tenant,
            after: state.head(tenant).sequence,
        });
        let moving = name.and_then(|name| original_of(name));
        if in_snapshot.is_some() && moving.is_none() {
            return Ok(in_snapshot);
        }
        if pruned_through == 0 {
            return Ok(None);
        }
        if let Some((state, name)) = snapshot.zip(moving)
            && let (Place::HandedOver(departure), Some(frozen)) = (state.place(name), state.frozen(name))
            && departure.number == tenant
        {
            // The handover is read again, in case the tenant was not taken back.
            let after = departure.head.sequence.saturating_sub(1).max(pruned_through);
            return Ok(Some(Self { state: frozen.clone(), tenant: EXTRACTED, after }));
        }
        Ok(Self::at_takeover(records)?.or(in_snapshot))
    }

    /// As [`Seed::find`], for a tenant in an archive.
    pub fn in_archive(
        archive: &Archive,
        snapshot: Option<&Arc<ClusterState>>,
        tenant: TenantId,
    ) -> Result<Option<Self>, AuditError> {
        let log = archive.log();
        let records = log.walk_from(tenant, 1).map(|record| record.map_err(Failure::from));
        Ok(Self::find(snapshot, tenant, log.begin(tenant).sequence, records)?)
    }

    fn at_takeover(records: impl Iterator<Item = Result<Record, Failure>>) -> Result<Option<Self>, Failure> {
        let mut bytes = Vec::new();
        for record in records {
            let record = record?;
            match record.event.shard_fact() {
                _ if record.header.origin.is_some() => {}
                Some(ShardFact::StateReceived(part)) => bytes.extend_from_slice(&decompress_part(part)),
                Some(ShardFact::TakenOver { .. }) => {
                    let state = ClusterState::restore(&mut bytes.as_slice());
                    let state = state.map_err(|error| Failure::Files(io::Error::other(error.to_string())))?;
                    return Ok(Some(Self {
                        state: Arc::new(state),
                        tenant: EXTRACTED,
                        after: record.header.sequence,
                    }));
                }
                _ => break,
            }
        }
        Ok(None)
    }
}

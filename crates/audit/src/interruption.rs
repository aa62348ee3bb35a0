//! Handles a write that was interrupted by a crash.
//!
//! Each tenant's events are in separate files, which are written in turn; the read models then record how far
//! all of them reach. Beyond that point, one hash chain may hold events of log entries whose events are
//! missing from another. Nothing is lost: the Raft log has those entries, and the node rewrites their events
//! at startup.

use std::collections::BTreeMap;

use escapement_base::identifier::TenantId;
use escapement_domain::messages::record::ChainHead;
use escapement_history::event_log::{EventLog, merged_from};
use escapement_history::persistence::HashChainError;
use escapement_history::projection::Checkpoint;

/// The heads of the hash chains, excluding the events of an interrupted write. `reached` is how far the read
/// models had got.
///
/// # Errors
/// [`HashChainError`] when a later record is damaged.
pub(crate) fn heads_before_interruption(
    log: &EventLog,
    reached: &BTreeMap<TenantId, Checkpoint>,
) -> Result<BTreeMap<TenantId, ChainHead>, HashChainError> {
    let mut heads = log.heads();
    let through = reached.values().map(|checkpoint| checkpoint.log_index).max().unwrap_or(0);
    let folded = |tenant| reached.get(tenant).map_or(0, |checkpoint| checkpoint.sequence);
    let chains: Vec<_> = heads.keys().map(|tenant| (*tenant, folded(tenant) + 1)).collect();
    let mut entry = 0;
    let mut ordinal = 0;
    let mut is_interrupted = false;
    // The heads before the current entry. Once an event is missing, they stay at that point.
    let mut before = BTreeMap::new();
    for record in merged_from(log, chains)? {
        let record = record?;
        let header = &record.header;
        if header.log_index <= through {
            continue;
        }
        if !is_interrupted {
            if header.log_index != entry {
                entry = header.log_index;
                ordinal = 0;
                before.clear();
            }
            is_interrupted = header.ordinal != ordinal;
            ordinal += 1;
        }
        let end = ChainHead { sequence: header.sequence - 1, hash: record.previous_hash };
        before.entry(header.tenant).or_insert(end);
    }
    if is_interrupted {
        heads.append(&mut before);
        heads.retain(|_, head| head.sequence > 0);
    }
    Ok(heads)
}

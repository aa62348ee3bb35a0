//! Tracks gaps in the event log after the state was replaced by a snapshot.
//!
//! Records that this node produces meanwhile are beyond the gap. The newest are buffered, so that fetching
//! can catch up with them under load; older ones are dropped and fetched like the rest. At the end of the
//! gap, the fetched hash chain is checked against the hash in the replicated state.

use std::collections::{BTreeMap, VecDeque};

use escapement_base::identifier::TenantId;
use escapement_domain::messages::record::{ChainHead, Record};

use crate::event_log::EventLog;
use crate::persistence::failure::Failure;

/// Maximum records buffered beyond a gap, per tenant.
const TAIL_MAX: usize = 8_192;

/// The gaps of a node's event log.
#[derive(Debug, Default)]
pub(super) struct CatchUp {
    gaps: BTreeMap<TenantId, Gap>,
    /// The hash chain heads in the state at a log index, to be checked against the log once that index is
    /// reached.
    unchecked: Option<(u64, Vec<(TenantId, ChainHead)>)>,
    last_fetched: Option<TenantId>,
}

#[derive(Debug, Default)]
struct Gap {
    /// The last record that is known to exist.
    target: ChainHead,
    tail: VecDeque<Record>,
}

impl CatchUp {
    /// Records the state's hash chain heads at `index`. The log must contain them once pending entries have
    /// arrived.
    pub(super) fn expect(&mut self, index: u64, heads: Vec<(TenantId, ChainHead)>) {
        self.unchecked = Some((index, heads));
        // Records from before the restore may not be contiguous with those after it.
        self.gaps.values_mut().for_each(|gap| gap.tail.clear());
    }

    /// Checks the log against the expected heads, once `seen` has reached their index.
    ///
    /// # Errors
    /// [`Failure::Diverged`] if a record in the log differs from the state's.
    pub(super) fn check(&mut self, seen: u64, log: &EventLog) -> Result<(), Failure> {
        let Some((index, heads)) = self.unchecked.take_if(|(index, _)| *index <= seen) else { return Ok(()) };
        for (tenant, head) in heads {
            if log.head(tenant).sequence >= head.sequence {
                log.compare(tenant, head)?;
                continue;
            }
            let gap = self.gaps.entry(tenant).or_default();
            if gap.target.sequence < head.sequence {
                gap.target = head;
            }
        }

        if !self.gaps.is_empty() {
            tracing::info!(
                index,
                "the state was replaced by a snapshot; fetching the earlier events from a peer"
            );
        }
        Ok(())
    }

    /// Buffers a record that is beyond the end of the local hash chain.
    pub(super) fn buffer(&mut self, record: &Record) {
        let gap = self.gaps.entry(record.header.tenant).or_default();
        gap.target = ChainHead { sequence: record.header.sequence, hash: record.hash };
        gap.tail.push_back(record.clone());
        if gap.tail.len() > TAIL_MAX {
            gap.tail.pop_front();
        }
    }

    /// Returns the buffered record that follows the current head, if any.
    pub(super) fn next_buffered(&mut self, tenant: TenantId, log: &EventLog) -> Option<Record> {
        let head = log.head(tenant).sequence;
        let tail = &mut self.gaps.get_mut(&tenant)?.tail;
        while tail.front().is_some_and(|record| record.header.sequence <= head) {
            tail.pop_front();
        }
        let follows = tail.front().is_some_and(|record| record.header.sequence == head + 1);
        if follows { tail.pop_front() } else { None }
    }

    /// Closes a tenant's gap if the log has reached its end.
    ///
    /// # Errors
    /// [`Failure::Diverged`] if the fetched history differs from the state's.
    pub(super) fn close(&mut self, tenant: TenantId, log: &EventLog) -> Result<(), Failure> {
        let Some(gap) = self.gaps.get(&tenant) else { return Ok(()) };
        if log.head(tenant).sequence < gap.target.sequence {
            return Ok(());
        }
        log.compare(tenant, gap.target)?;
        self.gaps.remove(&tenant);
        Ok(())
    }

    /// Whether the log has everything that this node knows to exist.
    pub(super) fn is_complete(&self) -> bool {
        self.gaps.is_empty() && self.unchecked.is_none()
    }

    /// Whether this tenant has the only gap, and that extends beyond a sequence.
    pub(super) fn lacks_only(&self, tenant: TenantId, after: u64) -> bool {
        self.gaps.len() == 1 && self.gaps.get(&tenant).is_some_and(|gap| gap.target.sequence > after)
    }

    /// Returns the next tenant to fetch records for, round-robin.
    pub(super) fn next_to_fetch(&mut self) -> Option<TenantId> {
        let after = self.last_fetched;
        let next = self.gaps.keys().find(|tenant| Some(**tenant) > after).or_else(|| self.gaps.keys().next());
        self.last_fetched = next.copied();
        self.last_fetched
    }
}

//! A tenant's execution metrics per quarter hour. A month is about three thousand rows, however many
//! executions ran.
//!
//! Every time zone's UTC offset is a multiple of 15 minutes, so any zone's days are made of whole quarter hours.

use std::collections::btree_map::Entry as Slot;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TenantId;
use escapement_base::timestamp::{Span, Timestamp};

use super::aggregates::ExecutionAggregates;
use super::execution::ExecutionRow;
use super::execution_summary::ExecutionMetrics;
use super::executions::{self, Flush, Transition};
use super::live_rollups::LiveRollups;
use super::scan_all;
use crate::persistence::failure::Failure;
use crate::persistence::keys;
use crate::ports::{Storage, Tree, Write};

/// The length of a quarter hour.
pub const QUARTER_HOUR: Span = Span::minutes(15);
/// Rows per storage scan.
const SCAN_BATCH: usize = 1_024;

/// A tenant and the number of a quarter hour, counted from 1970.
type Key = (TenantId, u64);

/// The quarter hours that changed since they were written.
#[derive(Debug, Default)]
pub(super) struct QuarterHours {
    changed: BTreeMap<Key, ExecutionAggregates>,
    dirty: BTreeSet<Key>,
    pub(super) live: LiveRollups,
}

/// The quarter hours that went into a batch.
#[derive(Debug)]
pub(super) struct QuarterHoursFlush(BTreeSet<Key>);

/// Returns the number of the quarter hour that contains a time.
fn number(at: Timestamp) -> u64 {
    u64::try_from(at.0).unwrap_or(0) / QUARTER_HOUR.0
}

/// Returns the start of the quarter hour with this number.
fn begin(number: u64) -> Timestamp {
    Timestamp(0).plus(Span(number * QUARTER_HOUR.0))
}

impl QuarterHours {
    /// Aggregates executions that are not stored yet.
    pub(super) fn of(rows: &[ExecutionRow]) -> Self {
        let mut quarter_hours = Self::default();
        rows.iter().for_each(|row| quarter_hours.add(row));
        quarter_hours
    }

    /// Aggregates all stored and in-memory executions, for a storage that has no quarter hours.
    pub(super) fn aggregate_all(
        storage: &dyn Storage,
        in_memory: impl Iterator<Item = Arc<ExecutionRow>>,
    ) -> Result<Self, Failure> {
        let mut quarter_hours = Self::default();
        for pair in scan_all(storage, Tree::Executions, SCAN_BATCH) {
            let (key, value) = pair?;
            // Skip the format marker.
            if keys::tenant_of(&key).is_some() {
                quarter_hours.add(&executions::decode(&value)?);
            }
        }
        in_memory.for_each(|row| quarter_hours.add(&row));
        Ok(quarter_hours)
    }

    fn add(&mut self, row: &ExecutionRow) {
        if row.id.is_step() {
            return;
        }
        let key = (row.tenant, number(row.scheduled_at));
        self.changed.entry(key).or_default().add(&ExecutionMetrics::whole(row));
        self.dirty.insert(key);
    }

    pub(super) fn fold(
        &mut self,
        tenant: TenantId,
        transition: &Transition,
        now: Timestamp,
        storage: &dyn Storage,
    ) -> Result<(), Failure> {
        let key = (tenant, number(transition.scheduled_at));
        let live_key = (tenant, begin(key.1));
        let aggregates = match self.changed.entry(key) {
            Slot::Occupied(known) => known.into_mut(),
            Slot::Vacant(vacant) => {
                let stored = storage.get(Tree::QuarterHours, &keys::numbered(tenant, key.1))?;
                let stored = stored.map(|bytes| decode(&bytes)).transpose()?.unwrap_or_default();
                self.live.follow(live_key, &stored, now, storage)?;
                vacant.insert(stored)
            }
        };
        aggregates.change(transition.before.as_ref(), &transition.after);
        self.live.fold(live_key, transition, now);
        self.dirty.insert(key);
        Ok(())
    }

    /// Resets all of a tenant's counts.
    pub(super) fn forget(&mut self, tenant: TenantId, storage: &dyn Storage) -> Result<(), Failure> {
        let mut known: BTreeSet<Key> =
            self.changed.range((tenant, 0)..=(tenant, u64::MAX)).map(|(key, _)| *key).collect_tree();
        known.extend(stored(storage, tenant, 0..u64::MAX)?.into_iter().map(|(number, _)| (tenant, number)));
        self.live.forget(tenant);
        self.dirty.extend(&known);
        self.changed.extend(known.into_iter().map(|key| (key, ExecutionAggregates::default())));
        Ok(())
    }

    pub(super) fn flush_into(&mut self, flush: Flush, batch: &mut Vec<Write>) -> QuarterHoursFlush {
        let flushing = std::mem::take(&mut self.dirty);
        batch.extend(flushing.iter().filter_map(|key| {
            let aggregates = self.changed.get(key)?;
            self.live.note_quarter_hour((key.0, begin(key.1)), aggregates);
            let value = (!aggregates.is_empty()).then(|| aggregates.encode());
            Some(Write { tree: Tree::QuarterHours, key: keys::numbered(key.0, key.1), value })
        }));
        self.live.flush_into(flush, batch);
        QuarterHoursFlush(flushing)
    }

    /// Evicts written quarter hours that have not changed since.
    pub(super) fn flushed(&mut self, flush: &QuarterHoursFlush) {
        self.live.flushed();
        flush.0.iter().filter(|key| !self.dirty.contains(key)).for_each(|key| drop(self.changed.remove(key)));
    }

    /// Returns the non-empty quarter hours that overlap a time range with their start times, oldest first.
    pub(super) fn between(
        &self,
        storage: &dyn Storage,
        tenant: TenantId,
        from: Timestamp,
        to: Timestamp,
    ) -> Result<Vec<(Timestamp, ExecutionAggregates)>, Failure> {
        if from >= to {
            return Ok(Vec::new());
        }
        let range = number(from)..number(Timestamp(to.0.saturating_sub(1))) + 1;
        let rows = stored(storage, tenant, range.clone())?.into_iter();
        let mut found = rows
            .map(|(number, bytes)| Ok((number, decode(&bytes)?)))
            .collect::<Result<BTreeMap<u64, ExecutionAggregates>, Failure>>()?;
        let changed = self.changed.range((tenant, range.start)..(tenant, range.end));
        found.extend(changed.map(|((_, number), aggregates)| (*number, aggregates.clone())));
        found.retain(|_, aggregates| !aggregates.is_empty());
        Ok(found.into_iter().map(|(number, aggregates)| (begin(number), aggregates)).collect_tree())
    }

    /// Adds to a batch the removal of up to `limit` quarter hours that ended before a cutoff, except those with
    /// pending changes.
    pub(super) fn remove_before(
        &self,
        storage: &dyn Storage,
        tenant: TenantId,
        cutoff: Timestamp,
        limit: usize,
        batch: &mut Vec<Write>,
    ) -> Result<(), Failure> {
        let low = keys::numbered(tenant, 0);
        let high = keys::numbered(tenant, number(cutoff));
        for (key, _) in storage.scan(Tree::QuarterHours, &low, &high, limit, false)? {
            let number = keys::number_of(&key);
            if number.is_some_and(|number| !self.changed.contains_key(&(tenant, number))) {
                batch.push(Write { tree: Tree::QuarterHours, key, value: None });
            }
        }
        Ok(())
    }
}

/// The rows of a tenant's quarter hours in a range, in order.
fn stored(
    storage: &dyn Storage,
    tenant: TenantId,
    mut range: Range<u64>,
) -> Result<Vec<(u64, Vec<u8>)>, Failure> {
    let mut found = Vec::new();
    loop {
        let low = keys::numbered(tenant, range.start);
        let high = keys::numbered(tenant, range.end);
        let pairs = storage.scan(Tree::QuarterHours, &low, &high, SCAN_BATCH, false)?;
        let was_full = pairs.len() == SCAN_BATCH;
        found.extend(pairs.into_iter().filter_map(|(key, row)| Some((keys::number_of(&key)?, row))));
        match found.last() {
            Some((last, _)) if was_full => range.start = last + 1,
            _ => return Ok(found),
        }
    }
}

fn decode(bytes: &[u8]) -> Result<ExecutionAggregates, Failure> {
    ExecutionAggregates::decode(bytes)
        .map_err(|error| Failure::Row { tree: Tree::QuarterHours.name(), detail: error.to_string() })
}

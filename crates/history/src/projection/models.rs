//! All read models except for the ledgers: applying records to them, and flushing them.
//!
//! A flush writes one batch, including the checkpoints. After a crash the models therefore match their
//! checkpoints exactly, and the event log reaches at least as far.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::codec::{self, Since};
use escapement_base::identifier::TenantId;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use serde::{Deserialize, Serialize};

use super::execution::ExecutionRow;
use super::executions::{Executions, ExecutionsFlush, Flush};
use super::quarter_hours::{QuarterHours, QuarterHoursFlush};
use super::statistics::Statistics;
use super::streams::{StreamIndex, StreamIndexFlush};
use super::summaries::{Summaries, SummariesFlush};
use crate::event_log::{EventLog, StoredSnapshot, arrival_begin};
use crate::persistence::failure::{Failure, HashChainError, HashChainErrorKind};
use crate::persistence::keys;
use crate::ports::{Storage, Tree, Write};

/// The format version of the read models. A mismatch triggers a rebuild from the event log.
const FORMAT: u8 = 3;
/// Entries per storage scan.
const SCAN_BATCH: usize = 1_024;

/// The in-memory part of every read model.
#[derive(Debug, Default)]
pub(super) struct Models {
    pub(super) executions: Executions,
    pub(super) notes: StreamIndex,
    pub(super) statistics: BTreeMap<TenantId, Statistics>,
    pub(super) quarter_hours: QuarterHours,
    pub(super) summaries: Summaries,
    /// Whether the storage has no quarter hours yet.
    lacks_quarter_hours: bool,
    folded: BTreeMap<TenantId, Checkpoint>,
    dirty: BTreeSet<TenantId>,
    /// Records folded since the last flush began.
    pub(super) unflushed: usize,
}

/// How far a tenant's records were folded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The sequence of the last record.
    pub sequence: u64,
    /// The log index of that record.
    pub log_index: u64,
    /// The first record of an unwritten execution, if any. Such executions are folded again from there.
    #[serde(with = "Since::<12>")]
    pub(crate) deferred_since: Option<u64>,
}

/// The model data written in a batch.
#[derive(Debug)]
pub(super) struct ModelsFlush {
    executions: ExecutionsFlush,
    notes: StreamIndexFlush,
    quarter_hours: QuarterHoursFlush,
    summaries: SummariesFlush,
}

impl Models {
    /// Loads the models. If any is missing or has another format, all are cleared and rebuilt.
    pub(super) fn load(storage: &dyn Storage) -> Result<Self, Failure> {
        let mut models = Self::default();
        for tree in Tree::DERIVED {
            let marker = storage.get(tree, keys::MARKER)?;
            if tree == Tree::QuarterHours && marker.is_none() {
                // An earlier release had no quarter hours. Aggregating the stored executions is much faster than a
                // full rebuild.
                models.lacks_quarter_hours = true;
            } else if tree == Tree::Summaries && marker.is_none() {
                // Also from an earlier release. Records without a summary are read whenever they might match.
            } else if marker.as_deref() != Some(&[FORMAT]) {
                return Self::reset(storage);
            }
        }
        models.folded = checkpoints(storage)?.unwrap_or_default();
        for (tenant, bytes) in rows(storage, Tree::Statistics)? {
            models.statistics.insert(tenant, decoded(Tree::Statistics, Statistics::decode(&bytes))?);
        }
        Ok(models)
    }

    /// Clears every stored model for a rebuild.
    pub(super) fn reset(storage: &dyn Storage) -> Result<Self, Failure> {
        rebuild(storage)?;
        Ok(Self::default())
    }

    /// Creates models at a starting point, with nothing stored yet.
    pub(super) fn starting_at(
        folded: BTreeMap<TenantId, Checkpoint>,
        statistics: BTreeMap<TenantId, Statistics>,
        open: Vec<ExecutionRow>,
    ) -> Self {
        let dirty = folded.keys().copied().collect();
        let unflushed = open.len();
        let quarter_hours = QuarterHours::of(&open);
        Self {
            executions: Executions::open(open),
            statistics,
            quarter_hours,
            folded,
            dirty,
            unflushed,
            ..Self::default()
        }
    }

    /// The last record of a tenant that was folded.
    pub(super) fn folded(&self, tenant: TenantId) -> Checkpoint {
        self.folded.get(&tenant).copied().unwrap_or_default()
    }

    /// Whether the models can continue from this log: they are neither ahead of it nor behind its pruned
    /// prefix.
    pub(super) fn can_resume_from(&self, log: &EventLog) -> bool {
        let snapshot = log.compaction_snapshot();
        let snapshot_head =
            |tenant| snapshot.as_ref().map_or(0, |snapshot| snapshot.header().chain(tenant).1.sequence);
        let is_ahead = |(tenant, folded): (&TenantId, &Checkpoint)| {
            folded.sequence > log.head(*tenant).sequence.max(snapshot_head(*tenant))
        };
        let is_behind = |tenant| {
            self.folded(tenant).sequence.max(log.arrived_after(tenant).sequence) < log.begin(tenant).sequence
        };
        !self.folded.iter().any(is_ahead) && !log.heads().into_keys().any(is_behind)
    }

    /// Applies a tenant's next record to the models. A record that was already folded is ignored.
    ///
    /// # Errors
    /// [`Failure`] if a row cannot be read, or earlier records are missing.
    pub(super) fn fold(&mut self, record: &Record, storage: &dyn Storage) -> Result<(), Failure> {
        let tenant = record.header.tenant;
        let next = self.folded(tenant).sequence + 1;
        if record.header.sequence < next {
            return Ok(());
        }
        if record.header.sequence > next && !(next == 1 && arrival_begin(record).is_some()) {
            return Err(HashChainError::new(tenant, next, HashChainErrorKind::Missing).into());
        }
        if record.ends_tenant() {
            self.forget(tenant, storage)?;
        }
        let moved = self.executions.fold(record, storage)?;
        while let Some(started) = self.executions.started_runs.pop() {
            self.quarter_hours.fold(tenant, &started, record.header.at, storage)?;
        }
        self.notes.fold(record);
        self.summaries.fold(record, storage)?;
        let statistics = self.statistics.entry(tenant).or_default();
        if let Some(moved) = moved {
            statistics.record_transition(moved.before.map(|before| before.status), moved.after.status);
            self.quarter_hours.fold(tenant, &moved, record.header.at, storage)?;
            // A lent occurrence is late by its start on the host. One that is lost without a start has no lateness.
            if let Event::TaskStarted { holder, .. } = &record.event
                && let Some(lent) = holder.lent()
            {
                statistics.fired_late(lent.handled_at, lent.handled_at.since(moved.scheduled_at));
            }
        }
        match &record.event {
            Event::TaskScheduled { execution, occurrence, scheduled_at, .. } if !execution.is_step() => {
                statistics.fired();
                if matches!(occurrence, Occurrence::Scheduled(_)) && record.event.lent().is_none() {
                    let at = record.header.at;
                    statistics.fired_late(at, at.since(*scheduled_at));
                }
            }
            Event::TaskMissed { count, .. } => statistics.record_missed(*count),
            _ => {}
        }
        let sequence = record.header.sequence;
        let log_index = record.header.log_index;
        let deferred_since = self.folded(tenant).deferred_since;
        let checkpoint = Checkpoint { sequence, log_index, deferred_since };
        self.folded.insert(tenant, checkpoint);
        self.dirty.insert(tenant);
        self.unflushed += escapement_actors::local_replica::weight_of(record);
        Ok(())
    }

    /// Drops a deleted tenant's in-memory data and all of its counts.
    pub(super) fn forget(&mut self, tenant: TenantId, storage: &dyn Storage) -> Result<(), Failure> {
        self.executions.forget(tenant);
        self.notes.forget(tenant);
        self.statistics.remove(&tenant);
        self.quarter_hours.forget(tenant, storage)
    }

    /// Replays the records of executions whose write was deferred when the node stopped.
    pub(super) fn replay_deferred(
        &mut self,
        log: &EventLog,
        storage: &dyn Storage,
        open_in: impl Fn(&StoredSnapshot) -> Result<Vec<Arc<ExecutionRow>>, Failure>,
    ) -> Result<(), Failure> {
        let mut open = None;
        for (tenant, folded) in self.folded.clone() {
            let Some(mut since) = folded.deferred_since else { continue };
            // Retention has pruned the first of these records, so continue from its compaction snapshot.
            if let Some(snapshot) = log.compaction_snapshot().filter(|_| since <= log.begin(tenant).sequence)
                && snapshot.header().chain(tenant).1.sequence <= folded.sequence
            {
                let open = match &mut open {
                    Some(open) => open,
                    unread => unread.insert(open_in(&snapshot)?),
                };
                for row in open.extract_if(.., |row| row.tenant == tenant) {
                    self.executions.defer_unless_stored(Arc::unwrap_or_clone(row), since, None, storage)?;
                }
                since = snapshot.header().chain(tenant).1.sequence + 1;
            }
            for record in log.walk_from(tenant, since.max(log.begin(tenant).sequence + 1)) {
                let record = record?;
                if record.header.sequence > folded.sequence {
                    break;
                }
                if record.ends_tenant() {
                    self.executions.forget(tenant);
                }
                self.executions.replay(&record, storage)?;
            }
        }
        self.executions.replayed();
        if self.lacks_quarter_hours {
            self.quarter_hours = QuarterHours::aggregate_all(storage, self.executions.all())?;
        }
        Ok(())
    }

    /// Adds the changes and their checkpoints to a batch.
    pub(super) fn flush_into(&mut self, flush: Flush, batch: &mut Vec<Write>) -> ModelsFlush {
        self.unflushed = 0;
        if std::mem::take(&mut self.lacks_quarter_hours) {
            batch.push(marker(Tree::QuarterHours));
        }
        let flush = ModelsFlush {
            executions: self.executions.flush_into(flush, batch),
            notes: self.notes.flush_into(batch),
            quarter_hours: self.quarter_hours.flush_into(flush, batch),
            summaries: self.summaries.flush_into(batch),
        };
        // Update checkpoints whose tenants no longer have deferred executions.
        let grown = |(tenant, folded): (&TenantId, &Checkpoint)| {
            (folded.deferred_since.is_some() && self.executions.deferred_since(*tenant).is_none())
                .then_some(*tenant)
        };
        self.dirty.extend(self.folded.iter().filter_map(grown));
        for tenant in std::mem::take(&mut self.dirty) {
            let statistics = self.statistics.get(&tenant).map(Statistics::encode);
            batch.push(Write { tree: Tree::Statistics, key: keys::scope(tenant), value: statistics });
            let deferred_since = self.executions.deferred_since(tenant);
            let checkpoint = Checkpoint { deferred_since, ..self.folded(tenant) };
            self.folded.insert(tenant, checkpoint);
            let checkpoint = codec::encode(&checkpoint);
            batch.push(Write { tree: Tree::Checkpoints, key: keys::scope(tenant), value: Some(checkpoint) });
        }
        flush
    }

    /// Evicts written data that is no longer needed.
    pub(super) fn flushed(&mut self, flush: &ModelsFlush) {
        self.executions.flushed(&flush.executions);
        self.notes.flushed(&flush.notes);
        self.quarter_hours.flushed(&flush.quarter_hours);
        self.summaries.flushed(&flush.summaries);
    }
}

/// Returns each tenant's checkpoint in a storage; the event log reached at least as far. Returns `None` if
/// the read models are missing or have another format.
///
/// # Errors
/// [`Failure`] if the storage fails or a row cannot be read.
pub fn checkpoints(storage: &dyn Storage) -> Result<Option<BTreeMap<TenantId, Checkpoint>>, Failure> {
    if storage.get(Tree::Checkpoints, keys::MARKER)?.as_deref() != Some(&[FORMAT]) {
        return Ok(None);
    }
    let rows = rows(storage, Tree::Checkpoints)?.into_iter();
    rows.map(|(tenant, bytes)| {
        Ok((tenant, decoded(Tree::Checkpoints, codec::decode::<_, 64>("checkpoint", &bytes))?))
    })
    .collect::<Result<_, Failure>>()
    .map(Some)
}

/// Builds the write for a tree's format marker.
fn marker(tree: Tree) -> Write {
    Write { tree, key: keys::MARKER.to_vec(), value: Some(vec![FORMAT]) }
}

fn rebuild(storage: &dyn Storage) -> Result<(), Failure> {
    for tree in Tree::DERIVED {
        storage.clear(tree)?;
    }
    storage.write(Tree::DERIVED.map(marker).to_vec())?;
    Ok(())
}

/// The rows of a tree that has one for each tenant.
fn rows(storage: &dyn Storage, tree: Tree) -> Result<Vec<(TenantId, Vec<u8>)>, Failure> {
    let mut found = Vec::new();
    for pair in super::scan_all(storage, tree, SCAN_BATCH) {
        let (key, value) = pair?;
        if let Some((tenant, _)) = keys::tenant_of(&key) {
            found.push((tenant, value));
        }
    }
    Ok(found)
}

fn decoded<T>(tree: Tree, result: Result<T, codec::CodecError>) -> Result<T, Failure> {
    result.map_err(|error| Failure::Row { tree: tree.name(), detail: error.to_string() })
}

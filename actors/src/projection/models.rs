//! The read models together: how a record changes them, and what of them is written.
//!
//! Everything that one flush writes of them, checkpoints among it, is one batch: after a crash the models stand exactly where
//! their checkpoints say, and the event log reaches at least as far.

use std::collections::{BTreeMap, BTreeSet};

use escapement_domain::codec::{self, Since};
use escapement_domain::event::Event;
use escapement_domain::execution::state::Occurrence;
use escapement_domain::identifier::TenantId;
use escapement_domain::record::Record;
use serde::{Deserialize, Serialize};

use super::event_log::EventLog;
use super::execution::ExecutionRow;
use super::executions::{Executions, ExecutionsFlush, Flush};
use super::failure::{Failure, Fault, FaultKind};
use super::keys;
use super::quarters::{Quarters, QuartersFlush};
use super::statistics::Statistics;
use super::streams::{Notes, NotesFlush};
use super::summaries::{Summaries, SummariesFlush};
use crate::ports::{Storage, Tree, Write};

/// The format of the read models. Another one makes them be built again from the event log.
const FORMAT: u8 = 3;
/// Pairs that one look at a tree takes.
const SCAN: usize = 1_024;

/// Every read model, as far as it is not only in the storage.
#[derive(Debug, Default)]
pub(super) struct Models {
    pub(super) executions: Executions,
    pub(super) notes: Notes,
    pub(super) statistics: BTreeMap<TenantId, Statistics>,
    pub(super) quarters: Quarters,
    pub(super) summaries: Summaries,
    /// Whether the storage has no quarters yet.
    lacks_quarters: bool,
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
    /// The first record of an execution that was not written, if there is one: from there on such executions are folded again.
    #[serde(with = "Since::<12>")]
    pub deferred_since: Option<u64>,
}

/// What of the models went into a batch.
#[derive(Debug)]
pub(super) struct ModelsFlush {
    executions: ExecutionsFlush,
    notes: NotesFlush,
    quarters: QuartersFlush,
    summaries: SummariesFlush,
}

impl Models {
    /// Loads the models, or clears what is there if some of it is missing or of another format; then all is folded again.
    pub(super) fn load(storage: &dyn Storage) -> Result<Self, Failure> {
        let mut models = Self::default();
        for tree in Tree::DERIVED {
            let marker = storage.get(tree, keys::MARKER)?;
            if tree == Tree::Quarters && marker.is_none() {
                // An earlier release left it. What is there is added up, which is much sooner done than to fold everything again.
                models.lacks_quarters = true;
            } else if tree == Tree::Summaries && marker.is_none() {
                // The same; records without a summary are read when they may be wanted.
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

    /// Clears every model in the storage, to be folded again.
    pub(super) fn reset(storage: &dyn Storage) -> Result<Self, Failure> {
        rebuild(storage)?;
        Ok(Self::default())
    }

    /// The models at a point from which records go on; no storage has anything of them yet.
    pub(super) fn begun(
        folded: BTreeMap<TenantId, Checkpoint>,
        statistics: BTreeMap<TenantId, Statistics>,
        open: Vec<ExecutionRow>,
    ) -> Self {
        let (dirty, unflushed) = (folded.keys().copied().collect(), open.len());
        let quarters = Quarters::of(&open);
        Self {
            executions: Executions::open(open),
            statistics,
            quarters,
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

    /// Whether the models can go on with the records of a log: nothing was folded that it never had, and nothing that was let go
    /// is missing.
    pub(super) fn fit(&self, log: &EventLog) -> bool {
        let base = log.base();
        let rested = |tenant| base.as_ref().map_or(0, |base| base.heading().chain(tenant).1.sequence);
        let is_ahead = |(tenant, folded): (&TenantId, &Checkpoint)| {
            folded.sequence > log.head(*tenant).sequence.max(rested(*tenant))
        };
        let is_behind = |tenant| self.folded(tenant).sequence < log.begin(tenant).sequence;
        !self.folded.iter().any(is_ahead) && !log.heads().into_keys().any(is_behind)
    }

    /// Lets the next record of its tenant change the models; one that was folded before changes nothing.
    ///
    /// # Errors
    /// [`Failure`] when a row cannot be read, or records between the last one and this one are missing.
    pub(super) fn fold(&mut self, record: &Record, storage: &dyn Storage) -> Result<(), Failure> {
        let tenant = record.header.tenant;
        let next = self.folded(tenant).sequence + 1;
        if record.header.sequence < next {
            return Ok(());
        }
        if record.header.sequence > next {
            return Err(Fault::new(tenant, next, FaultKind::Missing).into());
        }
        if record.ends_tenant() {
            self.forget(tenant, storage)?;
        }
        let moved = self.executions.fold(record, storage)?;
        self.notes.fold(record);
        self.summaries.fold(record, storage)?;
        let statistics = self.statistics.entry(tenant).or_default();
        if let Some(moved) = moved {
            statistics.moved(moved.before.map(|before| before.status), moved.after.status);
            self.quarters.fold(tenant, &moved, storage)?;
        }
        match &record.event {
            Event::TaskScheduled { occurrence, scheduled_at, .. } => {
                statistics.fired();
                if matches!(occurrence, Occurrence::Scheduled(_)) {
                    let at = record.header.at;
                    statistics.fired_late(at, at.since(*scheduled_at));
                }
            }
            Event::TaskMissed { count, .. } => statistics.passed_by(*count),
            _ => {}
        }
        let (sequence, log_index) = (record.header.sequence, record.header.log_index);
        let deferred_since = self.folded(tenant).deferred_since;
        let checkpoint = Checkpoint { sequence, log_index, deferred_since };
        self.folded.insert(tenant, checkpoint);
        self.dirty.insert(tenant);
        self.unflushed += 1;
        Ok(())
    }

    /// Forgets what memory has of a tenant that was deleted, and all that is counted of it.
    pub(super) fn forget(&mut self, tenant: TenantId, storage: &dyn Storage) -> Result<(), Failure> {
        self.executions.forget(tenant);
        self.notes.forget(tenant);
        self.statistics.remove(&tenant);
        self.quarters.forget(tenant, storage)
    }

    /// Folds once more what was not written of the executions whose write was deferred when the node ended.
    pub(super) fn replay_deferred(&mut self, log: &EventLog, storage: &dyn Storage) -> Result<(), Failure> {
        for (tenant, folded) in self.folded.clone() {
            let Some(since) = folded.deferred_since else { continue };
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
        if self.lacks_quarters {
            self.quarters = Quarters::added_up(storage, self.executions.all())?;
        }
        Ok(())
    }

    /// Adds to a batch what changed, and how far that goes.
    pub(super) fn flush_into(&mut self, flush: Flush, batch: &mut Vec<Write>) -> ModelsFlush {
        self.unflushed = 0;
        if std::mem::take(&mut self.lacks_quarters) {
            batch.push(marker(Tree::Quarters));
        }
        let flush = ModelsFlush {
            executions: self.executions.flush_into(flush, batch),
            notes: self.notes.flush_into(batch),
            quarters: self.quarters.flush_into(batch),
            summaries: self.summaries.flush_into(batch),
        };
        // Where nothing is deferred any more, the checkpoint is to say so.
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

    /// Forgets what was written and is needed no more.
    pub(super) fn flushed(&mut self, flush: &ModelsFlush) {
        self.executions.flushed(&flush.executions);
        self.notes.flushed(&flush.notes);
        self.quarters.flushed(&flush.quarters);
        self.summaries.flushed(&flush.summaries);
    }
}

/// How far the read models in a storage had folded each tenant: the event log beside them reached at least as far. `None`
/// where they are missing or of another format.
///
/// # Errors
/// [`Failure`] when the storage fails or a row cannot be read.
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

/// Says which format a tree has.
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
    for pair in super::scan_all(storage, tree, SCAN) {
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

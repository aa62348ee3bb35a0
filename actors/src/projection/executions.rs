//! Executions by name, by task and by how they stand: the newest in memory, all of them in the storage.
//!
//! Open executions stay in memory; ended ones leave it once they are written. A reader asks memory first: what is not there is in the
//! storage as it is. Most executions are open for a moment, and are written once, at their end: an open one is written only when it
//! has been open for a minute. After a crash those whose write was deferred are folded again from the event log, which has them.
//!
//! Invariant: what is written of an execution depends on its records alone, so folding them again gives the same rows.

use std::cmp::Reverse;
use std::collections::btree_map::Entry as Slot;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use escapement_domain::event::Event;
use escapement_domain::execution::state::Status;
use escapement_domain::identifier::{ExecutionId, TenantId};
use escapement_domain::record::Record;
use escapement_domain::timestamp::Timestamp;

use super::brief::Brief;
use super::execution::ExecutionRow;
use super::failure::Failure;
use super::keys;
use crate::ports::{Storage, Tree, Write};

type Key = (TenantId, ExecutionId);

/// Ticks for which the first write of an open execution is deferred: a minute.
const DEFERRED_TICKS: u64 = 240;

/// Executions that are open, or that the storage does not have as they are.
#[derive(Debug, Default)]
pub(super) struct Executions {
    open: BTreeMap<Key, Entry>,
    /// Apart from those, of which there may be millions, since each is looked up again when it is written.
    ended: BTreeMap<Key, Entry>,
    dirty: BTreeSet<Key>,
    /// Those that came last, oldest first; some have been written by now.
    deferred: BTreeMap<TenantId, VecDeque<Deferred>>,
    /// When the last flush was.
    tick: u64,
}

/// An execution that was not written when it came.
#[derive(Debug)]
struct Deferred {
    id: ExecutionId,
    /// The record that made it.
    sequence: u64,
    /// When that was folded.
    tick: u64,
}

#[derive(Debug)]
struct Entry {
    row: Arc<ExecutionRow>,
    /// How the storage has it; none if it does not.
    stored: Option<Status>,
    /// Whether the storage's lists are known to have it.
    listed: bool,
    /// Whether its first write is deferred.
    is_deferred: bool,
}

/// When what changed is written.
#[derive(Clone, Copy, Debug)]
pub(super) enum Flush {
    /// Without what is deferred still by this tick.
    At(u64),
    /// All of it.
    Everything,
}

/// How a record moved an execution.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Moved {
    /// The instant that the execution is for.
    pub(super) scheduled_at: Timestamp,
    pub(super) before: Option<Brief>,
    pub(super) after: Brief,
}

/// What of the executions went into a batch.
#[derive(Debug)]
pub(super) struct ExecutionsFlush(Vec<Arc<ExecutionRow>>);

impl Executions {
    /// Executions that no storage has yet.
    pub(super) fn open(rows: Vec<ExecutionRow>) -> Self {
        let mut executions = Self::default();
        for row in rows {
            executions.dirty.insert((row.tenant, row.id));
            executions.put(Entry { row: Arc::new(row), stored: None, listed: false, is_deferred: false });
        }
        executions
    }

    /// Every execution in memory.
    pub(super) fn all(&self) -> impl Iterator<Item = Arc<ExecutionRow>> {
        self.open.values().chain(self.ended.values()).map(|entry| entry.row.clone())
    }

    /// Keeps an entry where its status says, in the place of another one of its name.
    fn put(&mut self, entry: Entry) {
        let key = (entry.row.tenant, entry.row.id);
        if entry.row.status.is_final() {
            self.open.remove(&key);
            self.ended.insert(key, entry);
        } else {
            self.ended.remove(&key);
            self.open.insert(key, entry);
        }
    }

    /// Lets a record change the execution that it is about.
    pub(super) fn fold(&mut self, record: &Record, storage: &dyn Storage) -> Result<Option<Moved>, Failure> {
        if matches!(record.event, Event::TaskResultRefused { .. }) {
            return Ok(None);
        }
        let Some(execution) = record.event.execution() else { return Ok(None) };
        let key = (record.header.tenant, execution);
        let mut made = ExecutionRow::made_by(record);
        let reopens = matches!(record.event, Event::TaskReopened { .. });
        if let Some(row) = made.take_if(|_| !reopens) {
            let (scheduled_at, after) = (row.scheduled_at, Brief::of(&row));
            self.begin(row, record.header.sequence);
            return Ok(Some(Moved { scheduled_at, before: None, after }));
        }
        let mut slot = match self.open.entry(key) {
            Slot::Occupied(occupied) => occupied,
            Slot::Vacant(vacant) => vacant.insert_entry(match self.ended.remove(&key) {
                Some(entry) => entry,
                None => {
                    let stored = load(storage, key)?;
                    let status = stored.as_ref().map(|row| row.status);
                    let Some(row) = stored.or(made) else { return Ok(None) };
                    Entry { row: Arc::new(row), stored: status, listed: true, is_deferred: false }
                }
            }),
        };
        let entry = slot.get_mut();
        // Retention may have removed one that had ended, or be about to.
        entry.listed &= !reopens;
        let before = Some(Brief::of(&entry.row));
        Arc::make_mut(&mut entry.row).evolve(record);
        let (scheduled_at, after) = (entry.row.scheduled_at, Brief::of(&entry.row));
        if !entry.is_deferred || after.status.is_final() {
            self.dirty.insert(key);
        }
        if after.status.is_final() {
            self.ended.insert(key, slot.remove());
        }
        Ok(Some(Moved { scheduled_at, before, after }))
    }

    /// Forgets the executions of a tenant.
    pub(super) fn forget(&mut self, tenant: TenantId) {
        self.open.retain(|(owner, _), _| *owner != tenant);
        self.ended.retain(|(owner, _), _| *owner != tenant);
        self.dirty.retain(|(owner, _)| *owner != tenant);
        self.deferred.remove(&tenant);
    }

    fn begin(&mut self, row: ExecutionRow, sequence: u64) {
        let key = (row.tenant, row.id);
        if row.status.is_final() {
            self.dirty.insert(key);
        }
        let deferred = Deferred { id: row.id, sequence, tick: self.tick };
        self.deferred.entry(row.tenant).or_default().push_back(deferred);
        let row = Arc::new(row);
        self.put(Entry { row, stored: None, listed: false, is_deferred: true });
    }

    /// Folds a record again that was folded before a crash, for the executions whose write was deferred then. Call it for every record since
    /// the one that [`deferred_since`](Self::deferred_since) named, and [`replayed`](Self::replayed) after them.
    pub(super) fn replay(&mut self, record: &Record, storage: &dyn Storage) -> Result<(), Failure> {
        let Some(execution) = record.event.execution() else { return Ok(()) };
        let key = (record.header.tenant, execution);
        if matches!(record.event, Event::TaskScheduled { .. }) {
            if load(storage, key)?.is_none()
                && let Some(row) = ExecutionRow::made_by(record)
            {
                self.begin(row, record.header.sequence);
            }
        } else if !matches!(record.event, Event::TaskResultRefused { .. })
            && let Some(entry) = self.open.get_mut(&key)
        {
            Arc::make_mut(&mut entry.row).evolve(record);
        }
        Ok(())
    }

    /// Forgets what had ended before the crash: that was written then, and has been removed since.
    pub(super) fn replayed(&mut self) {
        self.open.retain(|_, entry| !entry.row.status.is_final());
    }

    /// The first record of a tenant that made an execution which is not written; none if all are.
    pub(super) fn deferred_since(&self, tenant: TenantId) -> Option<u64> {
        self.deferred.get(&tenant)?.front().map(|first| first.sequence)
    }

    /// Has written what is deferred no longer, or everything.
    fn end_deferral(&mut self, flush: Flush) {
        let is_over = |came: u64| match flush {
            Flush::At(tick) => tick.saturating_sub(came) >= DEFERRED_TICKS,
            Flush::Everything => true,
        };
        if let Flush::At(tick) = flush {
            self.tick = tick;
        }
        for (tenant, deferred) in &mut self.deferred {
            while let Some(first) = deferred.front() {
                let key = (*tenant, first.id);
                let waits = |entry: &Entry| entry.is_deferred;
                // The few that are written now are found sooner than one among all.
                if !self.dirty.contains(&key) && self.open.get(&key).is_some_and(waits) {
                    if !is_over(first.tick) {
                        break;
                    }
                    self.dirty.insert(key);
                }
                deferred.pop_front();
            }
        }
        self.deferred.retain(|_, deferred| !deferred.is_empty());
    }

    /// Adds to a batch what changed.
    pub(super) fn flush_into(&mut self, flush: Flush, batch: &mut Vec<Write>) -> ExecutionsFlush {
        self.end_deferral(flush);
        let mut flushing = Vec::with_capacity(self.dirty.len());
        for key in std::mem::take(&mut self.dirty) {
            let Some(entry) = self.ended.get_mut(&key).or_else(|| self.open.get_mut(&key)) else { continue };
            let row = entry.row.clone();
            write_row(&row, entry, batch);
            entry.stored = Some(row.status);
            entry.listed = true;
            entry.is_deferred = false;
            flushing.push(row);
        }
        ExecutionsFlush(flushing)
    }

    /// Forgets what ended and has been written.
    pub(super) fn flushed(&mut self, flush: &ExecutionsFlush) {
        for written in &flush.0 {
            if let Slot::Occupied(entry) = self.ended.entry((written.tenant, written.id))
                && Arc::ptr_eq(&entry.get().row, written)
            {
                entry.remove();
            }
        }
    }

    /// The execution, if it is in memory.
    pub(super) fn get(&self, tenant: TenantId, execution: ExecutionId) -> Option<Arc<ExecutionRow>> {
        let key = (tenant, execution);
        self.ended.get(&key).or_else(|| self.open.get(&key)).map(|entry| entry.row.clone())
    }

    /// Executions in memory from `low` to below `high` that fit, newest first.
    pub(super) fn newest(
        &self,
        tenant: TenantId,
        range: std::ops::Range<ExecutionId>,
        fits: impl Fn(&ExecutionRow) -> bool,
        limit: usize,
    ) -> Vec<Arc<ExecutionRow>> {
        if range.is_empty() {
            return Vec::new();
        }
        let mut rows = Vec::new();
        for entries in [&self.open, &self.ended] {
            let newest = entries.range((tenant, range.start)..(tenant, range.end)).rev();
            rows.extend(newest.map(|(_, entry)| &entry.row).filter(|row| fits(row)).take(limit).cloned());
        }
        rows.sort_by_key(|row| Reverse(row.id));
        rows.truncate(limit);
        rows
    }
}

/// Reads an execution from the storage.
pub(super) fn load(storage: &dyn Storage, (tenant, execution): Key) -> Result<Option<ExecutionRow>, Failure> {
    match storage.get(Tree::Executions, &keys::execution(tenant, execution))? {
        Some(bytes) => decode(&bytes).map(Some),
        None => Ok(None),
    }
}

/// Reads an execution's row.
pub(super) fn decode(bytes: &[u8]) -> Result<ExecutionRow, Failure> {
    ExecutionRow::decode(bytes)
        .map_err(|error| Failure::Row { tree: Tree::Executions.name(), detail: error.to_string() })
}

/// Whether executions that stand so are listed by their status: all but the many that succeeded.
pub(super) fn is_listed(status: Status) -> bool {
    status != Status::Succeeded
}

/// The lists in which an execution is while it stands so: by task, and by its status alone.
fn lists(row: &ExecutionRow, status: Status) -> impl Iterator<Item = (Tree, Vec<u8>)> {
    let of_task = (Tree::TaskExecutions, keys::task_status(row.tenant, row.task, status));
    let of_tenant = is_listed(status).then(|| (Tree::ExecutionStatuses, keys::status(row.tenant, status)));
    let id = row.id;
    std::iter::once(of_task)
        .chain(of_tenant)
        .map(move |(tree, beginning)| (tree, keys::with_execution(beginning, id)))
}

/// The list of the run that an execution follows in.
fn list_of_run(row: &ExecutionRow) -> Option<(Tree, Vec<u8>)> {
    let beginning = row.follows().then(|| keys::run(row.tenant, row.run()))?;
    Some((Tree::RunExecutions, keys::with_execution(beginning, row.id)))
}

fn write_row(row: &ExecutionRow, entry: &Entry, batch: &mut Vec<Write>) {
    let mut put = |(tree, key), value| batch.push(Write { tree, key, value });
    put((Tree::Executions, keys::execution(row.tenant, row.id)), Some(row.encode()));
    if !entry.listed {
        list_of_run(row).into_iter().for_each(|place| put(place, Some(Vec::new())));
    }
    if entry.listed && entry.stored == Some(row.status) {
        return;
    }
    if let Some(before) = entry.stored.filter(|before| *before != row.status) {
        lists(row, before).for_each(|place| put(place, None));
    }
    for place in lists(row, row.status) {
        let value = match place.0 {
            Tree::ExecutionStatuses => row.task.0.to_be_bytes().to_vec(),
            // An open one changes without changing lists.
            _ if row.status.is_final() => Brief::whole(row).encode(),
            _ => Vec::new(),
        };
        put(place, Some(value));
    }
}

/// Adds to a batch the removal of an ended execution.
pub(super) fn remove_row(row: &ExecutionRow, batch: &mut Vec<Write>) {
    let itself = (Tree::Executions, keys::execution(row.tenant, row.id));
    let places = std::iter::once(itself).chain(list_of_run(row)).chain(lists(row, row.status));
    batch.extend(places.map(|(tree, key)| Write { tree, key, value: None }));
}

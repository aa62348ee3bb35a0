//! Executions by id, task and status: the newest in memory, and all of them in the storage.
//!
//! Finished executions are evicted once written, and so are the queued ones of a large backlog.
//! Readers check memory first, and
//! anything not there is current in the storage. Most executions are short and written once, when they
//! finish: an open one is written only after a minute. After a crash, deferred executions are folded again
//! from the event log.
//!
//! Invariant: an execution's rows depend only on its records and those of its steps, so folding them again gives the same rows.

use std::cmp::Reverse;
use std::collections::btree_map::Entry as Slot;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::num::NonZeroU64;
use std::ops::RangeInclusive;
use std::sync::Arc;

use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::state::Status;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::starts::StartEvent;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::workflows::WorkflowEvent;

use super::execution::ExecutionRow;
use super::execution_summary::{ExecutionMetrics, TaskEntry};
use super::failure_groups::status_entry;
use super::parameters::reference_to;
use super::rollup::LongestExecution;
use super::start_times::StepStart;
use super::timers;
use crate::persistence::failure::Failure;
use crate::persistence::keys;
use crate::ports::{Storage, Tree, Write};

type Key = (TenantId, ExecutionId);

/// Ticks for which the first write of an open execution is deferred: a minute.
const DEFERRED_TICKS: u64 = 240;
/// Open executions beyond which a queued one is evicted after its first write. Its start then costs a read.
const OPEN_KEPT_MAX: usize = if cfg!(test) { 4 } else { 10_000 };

/// Executions that are open or have unwritten changes.
#[derive(Debug, Default)]
pub(super) struct Executions {
    open: BTreeMap<Key, Entry>,
    /// Separate from the open ones, which may number millions, because each is looked up again when written.
    ended: BTreeMap<Key, Entry>,
    dirty: BTreeSet<Key>,
    /// The index keys of the executions of timers that are not written yet.
    pub(super) timers: BTreeSet<Vec<u8>>,
    /// Recently created executions, oldest first. Some may be written already.
    deferred: BTreeMap<TenantId, VecDeque<Deferred>>,
    /// The tick of the last flush.
    tick: u64,
    /// The resumption of a run whose row was removed. The next record creates the row again.
    resumed: Option<WorkflowEvent>,
    /// How many rows got a [copy of their parameters](Self::copy_parameters).
    copies: u64,
    /// How many of them are written.
    written_copies: u64,
    /// The workflows whose start the last record changed.
    pub(super) started_runs: Vec<Transition>,
    /// Whether the format allows [`TaskEntry::parameters_record`].
    pub(super) indexes_parameters: bool,
}

/// An execution whose first write was deferred.
#[derive(Debug)]
struct Deferred {
    id: ExecutionId,
    /// The record that created it.
    sequence: u64,
    /// The tick at which that record was folded.
    tick: u64,
}

#[derive(Clone, Debug)]
struct Entry {
    row: Arc<ExecutionRow>,
    /// The status in the storage, or `None` if it is not stored.
    stored: Option<Status>,
    /// Whether it is known to be in the storage's indexes.
    indexed: bool,
    /// Whether its first write is deferred.
    is_deferred: bool,
    /// The record to which the stored row refers for its [parameters](super::parameters).
    parameters_record: Option<NonZeroU64>,
}

impl Entry {
    fn evolve(&mut self, record: &Record) {
        // The record that created it no longer has all of its parameters.
        if matches!(record.event.start_event(), Some(StartEvent::PreviousRead { .. }))
            || matches!(record.event, Event::ExecutionRedefined { .. })
        {
            self.parameters_record = None;
        }
        Arc::make_mut(&mut self.row).evolve(record);
    }

    fn new(row: ExecutionRow, stored: Option<Status>) -> Self {
        let parameters_record = row.parameters_record();
        Self { row: Arc::new(row), stored, indexed: stored.is_some(), is_deferred: false, parameters_record }
    }
}

/// Which changes a flush writes.
#[derive(Clone, Copy, Debug)]
pub(super) enum Flush {
    /// All except those still deferred at this tick.
    At(u64),
    /// All changes.
    Everything,
}

/// The change that a record made to an execution.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Transition {
    /// The execution's scheduled time.
    pub(super) scheduled_at: Timestamp,
    pub(super) before: Option<ExecutionMetrics>,
    pub(super) after: ExecutionMetrics,
    pub(super) task: TaskId,
    pub(super) id: ExecutionId,
    pub(super) queue_time_before: Option<u64>,
    pub(super) queue_time: Option<u64>,
    pub(super) finished: Option<LongestExecution>,
}

impl Transition {
    fn to(row: &ExecutionRow, before: Option<ExecutionMetrics>, queue_time_before: Option<u64>) -> Self {
        Self {
            scheduled_at: row.scheduled_at,
            before,
            after: ExecutionMetrics::of(row),
            task: row.task,
            id: row.id,
            queue_time_before,
            queue_time: row.queue_time_ms(),
            finished: LongestExecution::of(row),
        }
    }
}

/// The executions written in a batch.
#[derive(Debug)]
pub(super) struct ExecutionsFlush {
    rows: Vec<Arc<ExecutionRow>>,
    /// Those that were queued when they were first written.
    backlog: Vec<Arc<ExecutionRow>>,
    copies: u64,
}

impl Executions {
    /// Creates the model from executions that are not stored yet.
    pub(super) fn open(rows: Vec<ExecutionRow>) -> Self {
        let mut executions = Self::default();
        for row in rows {
            executions.dirty.insert((row.tenant, row.id));
            executions.put(Entry::new(row, None));
        }
        executions
    }

    /// Every execution in memory.
    pub(super) fn all(&self) -> impl Iterator<Item = Arc<ExecutionRow>> {
        self.open.values().chain(self.ended.values()).map(|entry| entry.row.clone())
    }

    /// Inserts an entry into the map for its status, replacing any with the same id.
    fn put(&mut self, entry: Entry) {
        let key = (entry.row.tenant, entry.row.id);
        self.timers.extend(timers::index_key(&entry.row));
        if entry.row.status.is_final() {
            self.open.remove(&key);
            self.ended.insert(key, entry);
        } else {
            self.ended.remove(&key);
            self.open.insert(key, entry);
        }
    }

    /// Applies a record to its execution. Steps yield no transition, because statistics count whole runs.
    pub(super) fn fold(
        &mut self,
        record: &Record,
        storage: &dyn Storage,
    ) -> Result<Option<Transition>, Failure> {
        if matches!(record.event, Event::TaskResultRefused { .. } | Event::Deadline(_)) {
            return Ok(None);
        }
        let Some(execution) = record.event.execution() else { return Ok(None) };
        let key = (record.header.tenant, execution);
        let mut created = ExecutionRow::created_by(record);
        let reopens = matches!(record.event, Event::TaskReopened { .. });
        if let Some(row) = created.take_if(|_| !reopens) {
            let transition = Transition::to(&row, None, None);
            self.begin(row, record.header.sequence, reference_to(record));
            if record.header.origin.is_some() {
                // A tenant arrives with its whole backlog at once, and these rows share nothing with the state.
                self.dirty.insert(key);
            }
            return Ok((!execution.is_step()).then_some(transition));
        }
        if let Some((row, resumed)) = created.as_mut().zip(self.resumed.take())
            && resumed.execution() == execution
        {
            row.evolve_workflow(&resumed);
        }
        let mut slot = match self.open.entry(key) {
            Slot::Occupied(occupied) => occupied,
            Slot::Vacant(vacant) => vacant.insert_entry(match self.ended.remove(&key) {
                Some(entry) => entry,
                None => {
                    let stored = load(storage, key)?;
                    let status = stored.as_ref().map(|row| row.status);
                    let Some(row) = stored.or(created) else {
                        if let Event::Workflow(event @ WorkflowEvent::WorkflowResumed { .. }, _) =
                            &record.event
                        {
                            self.resumed = Some(event.clone());
                        }
                        return Ok(None);
                    };
                    Entry::new(row, status)
                }
            }),
        };
        let entry = slot.get_mut();
        if reopens {
            // Retention may have removed a finished execution, or be about to.
            entry.indexed = false;
            entry.parameters_record = reference_to(record);
        }
        let before = Some(ExecutionMetrics::of(&entry.row));
        let queue_time_before = entry.row.queue_time_ms();
        let start_before = entry.row.started_at;
        entry.evolve(record);
        let parent = entry.row.parent_run().zip(StepStart::of(&entry.row, start_before, record));
        let transition = Transition::to(&entry.row, before, queue_time_before);
        let after = &transition.after;
        if !entry.is_deferred || after.status.is_final() {
            self.dirty.insert(key);
        }
        if after.status.is_final() {
            self.ended.insert(key, slot.remove());
        }
        if let Some((run, start)) = parent {
            self.start_run((key.0, run), start, storage)?;
        }
        Ok((!execution.is_step()).then_some(transition))
    }

    /// Applies the start of a step to its workflow, and to the workflows that called that one.
    fn start_run(&mut self, key: Key, start: StepStart, storage: &dyn Storage) -> Result<(), Failure> {
        let entry = match self.open.entry(key) {
            Slot::Occupied(occupied) => occupied.into_mut(),
            Slot::Vacant(_) if self.ended.contains_key(&key) => return Ok(()),
            Slot::Vacant(vacant) => {
                let Some(row) = load(storage, key)?.filter(|row| !row.status.is_final()) else {
                    return Ok(());
                };
                let status = row.status;
                vacant.insert(Entry::new(row, Some(status)))
            }
        };
        let started_at = start.applied_to(entry.row.started_at);
        if started_at == entry.row.started_at {
            return Ok(());
        }

        let before = ExecutionMetrics::of(&entry.row);
        let queue_time_before = entry.row.queue_time_ms();
        Arc::make_mut(&mut entry.row).started_at = started_at;
        self.started_runs.push(Transition::to(&entry.row, Some(before), queue_time_before));
        // Its write cannot be deferred any longer, because `replay` gives a row only its own records.
        self.dirty.insert(key);

        entry.row.parent_run().map_or(Ok(()), |caller| self.start_run((key.0, caller), start, storage))
    }

    /// Gives the execution that refers to one of `records` its own copy of the parameters, unless it ended before `cutoff`.
    /// Returns whether it needs one. Without `parameters`, nothing changes.
    pub(super) fn copy_parameters(
        &mut self,
        key: Key,
        records: RangeInclusive<u64>,
        parameters: Option<&Sealed>,
        cutoff: Timestamp,
        storage: &dyn Storage,
    ) -> Result<bool, Failure> {
        let mut entry = match self.open.get(&key).or_else(|| self.ended.get(&key)) {
            Some(entry) => entry.clone(),
            None => {
                let Some(row) = load(storage, key)? else { return Ok(false) };
                let status = row.status;
                Entry::new(row, Some(status))
            }
        };
        if !entry.parameters_record.is_some_and(|sequence| records.contains(&sequence.get()))
            || entry.row.finished_at.is_some_and(|at| at < cutoff)
        {
            return Ok(false);
        }

        let Some(parameters) = parameters else { return Ok(true) };
        Arc::make_mut(&mut entry.row).set_parameters(parameters.clone());
        entry.parameters_record = None;
        entry.indexed = false;
        self.put(entry);
        self.dirty.insert(key);
        self.copies += 1;
        Ok(true)
    }

    pub(super) fn has_unwritten_copies(&self) -> bool {
        self.written_copies < self.copies
    }

    /// Forgets the executions of a tenant.
    pub(super) fn forget(&mut self, tenant: TenantId) {
        self.open.retain(|(owner, _), _| *owner != tenant);
        self.ended.retain(|(owner, _), _| *owner != tenant);
        self.dirty.retain(|(owner, _)| *owner != tenant);
        self.deferred.remove(&tenant);
        let scope = keys::scope(tenant);
        self.timers.retain(|key| !key.starts_with(&scope));
    }

    fn begin(&mut self, row: ExecutionRow, sequence: u64, parameters_record: Option<NonZeroU64>) {
        let key = (row.tenant, row.id);
        if row.status.is_final() {
            self.dirty.insert(key);
        }
        let deferred = Deferred { id: row.id, sequence, tick: self.tick };
        self.deferred.entry(row.tenant).or_default().push_back(deferred);
        self.put(Entry { is_deferred: true, parameters_record, ..Entry::new(row, None) });
    }

    /// After a crash, restores an execution that the record `sequence` or a later one created.
    pub(super) fn defer_unless_stored(
        &mut self,
        row: ExecutionRow,
        sequence: u64,
        parameters_record: Option<NonZeroU64>,
        storage: &dyn Storage,
    ) -> Result<(), Failure> {
        if load(storage, (row.tenant, row.id))?.is_none() {
            self.begin(row, sequence, parameters_record);
        }
        Ok(())
    }

    /// Replays a record folded before a crash, for executions whose write was deferred. Call it for every
    /// record since [`deferred_since`](Self::deferred_since), then call [`replayed`](Self::replayed).
    pub(super) fn replay(&mut self, record: &Record, storage: &dyn Storage) -> Result<(), Failure> {
        let Some(execution) = record.event.execution() else { return Ok(()) };
        let key = (record.header.tenant, execution);
        if matches!(record.event, Event::TaskScheduled { .. }) {
            if let Some(row) = ExecutionRow::created_by(record) {
                self.defer_unless_stored(row, record.header.sequence, reference_to(record), storage)?;
            }
        } else if !matches!(record.event, Event::TaskResultRefused { .. } | Event::Deadline(_))
            && let Some(entry) = self.open.get_mut(&key)
        {
            entry.evolve(record);
        }
        Ok(())
    }

    /// Drops executions that finished before the crash. They were written then and have been pruned since.
    pub(super) fn replayed(&mut self) {
        self.open.retain(|_, entry| !entry.row.status.is_final());
        self.timers = self.all().filter_map(|row| timers::index_key(&row)).collect();
    }

    /// Returns a tenant's first record that created an unwritten execution, if any.
    pub(super) fn deferred_since(&self, tenant: TenantId) -> Option<u64> {
        self.deferred.get(&tenant)?.front().map(|first| first.sequence)
    }

    /// Marks executions as dirty when their deferral has expired, or all of them.
    fn end_deferral(&mut self, flush: Flush) {
        let is_over = |created_tick: u64| match flush {
            Flush::At(tick) => tick.saturating_sub(created_tick) >= DEFERRED_TICKS,
            Flush::Everything => true,
        };
        if let Flush::At(tick) = flush {
            self.tick = tick;
        }
        for (tenant, deferred) in &mut self.deferred {
            while let Some(first) = deferred.front() {
                let key = (*tenant, first.id);
                let waits = |entry: &Entry| entry.is_deferred;
                // Check the small dirty set first: it is faster than a lookup among all open executions.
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

    /// Adds the changes to a batch.
    pub(super) fn flush_into(&mut self, flush: Flush, batch: &mut Vec<Write>) -> ExecutionsFlush {
        self.end_deferral(flush);
        let mut backlog = Vec::new();
        let mut flushing = Vec::with_capacity(self.dirty.len());
        for key in std::mem::take(&mut self.dirty) {
            let Some(entry) = self.ended.get_mut(&key).or_else(|| self.open.get_mut(&key)) else { continue };
            let row = entry.row.clone();
            // A compaction snapshot flushes everything, and has no storage to read the row from.
            if entry.is_deferred && row.status == Status::Queued && matches!(flush, Flush::At(_)) {
                backlog.push(row.clone());
            }
            write_row(&row, entry, self.indexes_parameters, batch);
            entry.stored = Some(row.status);
            entry.indexed = true;
            entry.is_deferred = false;
            flushing.push(row);
        }
        ExecutionsFlush { rows: flushing, backlog, copies: self.copies }
    }

    /// Evicts the written executions that need not stay in memory.
    pub(super) fn flushed(&mut self, flush: &ExecutionsFlush) {
        self.written_copies = flush.copies;
        for written in &flush.backlog {
            if self.open.len() > OPEN_KEPT_MAX
                && let Slot::Occupied(entry) = self.open.entry((written.tenant, written.id))
                && Arc::ptr_eq(&entry.get().row, written)
            {
                entry.remove();
            }
        }
        for written in &flush.rows {
            if let Some(key) = timers::index_key(written) {
                self.timers.remove(&key);
            }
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

    /// Returns matching in-memory executions in a range, newest first.
    pub(super) fn newest(
        &self,
        tenant: TenantId,
        range: std::ops::Range<ExecutionId>,
        matches: impl Fn(&ExecutionRow) -> bool,
        limit: usize,
    ) -> Vec<Arc<ExecutionRow>> {
        self.newest_with_status(tenant, range, None, &matches, limit)
    }

    /// As [`Self::newest`]. If `matches` requires a final `status`, the backlog is not searched.
    pub(super) fn newest_with_status(
        &self,
        tenant: TenantId,
        range: std::ops::Range<ExecutionId>,
        status: Option<Status>,
        matches: &dyn Fn(&ExecutionRow) -> bool,
        limit: usize,
    ) -> Vec<Arc<ExecutionRow>> {
        if range.is_empty() {
            return Vec::new();
        }
        let mut rows = Vec::new();
        let open = (!status.is_some_and(Status::is_final)).then_some(&self.open);
        for entries in open.into_iter().chain([&self.ended]) {
            let newest = entries.range((tenant, range.start)..(tenant, range.end)).rev();
            rows.extend(newest.map(|(_, entry)| &entry.row).filter(|row| matches(row)).take(limit).cloned());
        }
        rows.shared_sort_by_key(|row| Reverse(row.id));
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

/// Whether executions with this status are indexed by status. Successes are too numerous.
pub(super) fn is_indexed(status: Status) -> bool {
    status != Status::Succeeded
}

/// Returns the index keys of an execution with this status: by task, and by status alone. Steps have none,
/// because a workflow has one history.
fn index_keys(row: &ExecutionRow, status: Status) -> impl Iterator<Item = (Tree, Vec<u8>)> {
    let of_task = (Tree::TaskExecutions, keys::task_status(row.tenant, row.task, status));
    let of_tenant = is_indexed(status).then(|| (Tree::ExecutionStatuses, keys::status(row.tenant, status)));
    let id = row.id;
    std::iter::once(of_task)
        .chain(of_tenant)
        .filter(move |_| !id.is_step())
        .map(move |(tree, prefix)| (tree, keys::with_execution(prefix, id)))
}

/// Returns the key in the run index, for an execution that follows others or that a timer started.
fn run_index_key(row: &ExecutionRow) -> Option<(Tree, Vec<u8>)> {
    let prefix = row.follows().then(|| keys::run(row.tenant, row.run()));
    let in_run = prefix.map(|prefix| keys::with_execution(prefix, row.id));
    Some((Tree::RunExecutions, in_run.or_else(|| timers::index_key(row))?))
}

fn write_row(row: &ExecutionRow, entry: &Entry, indexes_parameters: bool, batch: &mut Vec<Write>) {
    let mut put = |(tree, key), value| batch.push(Write { tree, key, value });
    put(
        (Tree::Executions, keys::execution(row.tenant, row.id)),
        Some(row.encode_referring_to(entry.parameters_record)),
    );
    if !entry.indexed {
        run_index_key(row).into_iter().for_each(|place| put(place, Some(Vec::new())));
    }
    if entry.indexed && entry.stored == Some(row.status) {
        return;
    }
    if let Some(before) = entry.stored.filter(|before| *before != row.status) {
        index_keys(row, before).for_each(|place| put(place, None));
    }
    for place in index_keys(row, row.status) {
        let value = match place.0 {
            Tree::ExecutionStatuses => status_entry(row),
            // An open execution changes without moving between indexes.
            _ if row.status.is_final() => {
                TaskEntry::encode(row, entry.parameters_record.filter(|_| indexes_parameters))
            }
            _ => Vec::new(),
        };
        put(place, Some(value));
    }
}

/// Adds to a batch the removal of an ended execution.
pub(super) fn remove_row(row: &ExecutionRow, batch: &mut Vec<Write>) {
    let itself = (Tree::Executions, keys::execution(row.tenant, row.id));
    let places = std::iter::once(itself).chain(run_index_key(row)).chain(index_keys(row, row.status));
    batch.extend(places.map(|(tree, key)| Write { tree, key, value: None }));
}

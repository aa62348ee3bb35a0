//! The stored rows of one tenant's ledger, and a write-back cache over them.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use escapement_base::codec::{self, CodecError};
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_schedule::calendar::Calendar;
use serde::de::DeserializeOwned;

use super::PROBLEM_LISTED_FOR;
use super::block::{Block, number_of};
use super::entry::Day;
use super::recent_map::RecentMap;
use super::task::{OpenRun, TaskRow};
use super::waits::WaitRow;

/// The memory of a row's strings and lists is at most about this many times their encoding.
const DECODED_FACTOR: usize = 4;
/// A map allocates room for this many entries at a time.
const MAP_NODE_ENTRIES: usize = 11;

/// The calendars by name, each with the person who saved it.
pub(super) type Calendars = BTreeMap<Arc<str>, (Arc<str>, Arc<Calendar>)>;
/// When each of a task's belated problems was recorded, by its scheduled time.
pub(super) type Belated = BTreeMap<Timestamp, Timestamp>;
/// Rows to write or, without a value, to remove.
pub type Changes = Vec<(Key, Option<Vec<u8>>)>;

/// The key of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Key {
    /// The sequence of the last folded record.
    Folded,
    /// The tenant's calendars.
    Calendars,
    /// A task.
    Task(TaskId),
    /// Marks a task that may be unhealthy, or was late.
    Attention(TaskId),
    /// A task's occurrences in a period.
    Block {
        /// The number of the period.
        period: u32,
        /// The task.
        task: TaskId,
    },
    /// Marks a task that was deleted in a period.
    Deleted {
        /// The number of the period.
        period: u32,
        /// The task.
        task: TaskId,
    },
    /// The creation time of a task that is not in the ledger. It anchors an interval that the task may get later.
    Created(TaskId),
    /// Marks a task with a problem that is listed from a day in UTC.
    Problem {
        /// The number of the day.
        day: u32,
        /// The task.
        task: TaskId,
    },
    /// A task's waiting steps, and the hosts that it has left out.
    Waits(TaskId),
    /// A task's problems that were recorded well after their scheduled times. They have a row of their own, because a node
    /// in format 25 must write no field that the last release cannot read.
    Belated(TaskId),
}

impl Key {
    /// The keys of all tasks.
    pub const TASKS: Range<Self> = Self::Task(TaskId(0))..Self::Attention(TaskId(0));
    /// The keys of all marks for attention.
    pub const ATTENTION: Range<Self> = Self::Attention(TaskId(0))..Self::Block { period: 0, task: TaskId(0) };

    /// The keys of the tasks that had a problem in the week before an instant, and of those that may have left out hosts.
    #[must_use]
    pub fn troubles(now: Timestamp) -> [Range<Self>; 2] {
        let problems = Self::Problem { day: first_listed_day(now), task: TaskId(0) }..Self::Waits(TaskId(0));
        [problems, Self::Waits(TaskId(0))..Self::Waits(TaskId(u128::MAX))]
    }

    /// The keys of the blocks that end before an instant, and the marks of the tasks that were deleted or had a problem in them.
    #[must_use]
    pub fn before(at: Timestamp) -> [Range<Self>; 3] {
        let task = TaskId(0);
        let period = number_of(at);
        [
            Self::Block { period: 0, task }..Self::Block { period, task },
            Self::Deleted { period: 0, task }..Self::Deleted { period, task },
            Self::Problem { day: 0, task }..Self::Problem { day: day_number(at), task },
        ]
    }

    /// The key's bytes, which end with those of its task.
    #[must_use]
    pub fn to_bytes(self) -> Vec<u8> {
        let (kind, number, task) = match self {
            Self::Folded => (0, None, None),
            Self::Calendars => (1, None, None),
            Self::Task(task) => (2, None, Some(task)),
            Self::Attention(task) => (3, None, Some(task)),
            Self::Block { period, task } => (4, Some(period), Some(task)),
            Self::Deleted { period, task } => (5, Some(period), Some(task)),
            Self::Created(task) => (6, None, Some(task)),
            Self::Problem { day, task } => (7, Some(day), Some(task)),
            Self::Waits(task) => (8, None, Some(task)),
            Self::Belated(task) => (9, None, Some(task)),
        };
        let mut bytes = Vec::with_capacity(1 + size_of::<u32>() + size_of::<u128>());
        bytes.push(kind);
        number.into_iter().for_each(|number| bytes.extend_from_slice(&number.to_be_bytes()));
        task.into_iter().for_each(|task| bytes.extend_from_slice(&task.0.to_be_bytes()));
        bytes
    }
}

fn day_number(at: Timestamp) -> u32 {
    u32::try_from(Day::in_utc(at).0).unwrap_or(0)
}

fn first_listed_day(now: Timestamp) -> u32 {
    day_number(now.minus(PROBLEM_LISTED_FOR))
}

/// The stored rows of one tenant. An implementation that can fail remembers its error, and returns nothing.
pub trait Source {
    /// Reads a row.
    fn read(&self, key: Key) -> Option<Vec<u8>>;

    /// Receives the error of a row that cannot be decoded.
    fn report(&self, error: CodecError);
}

/// The source of a ledger that stays in memory.
#[derive(Clone, Copy, Debug)]
pub struct NoRows;

impl Source for NoRows {
    fn read(&self, _: Key) -> Option<Vec<u8>> {
        None
    }

    fn report(&self, _: CodecError) {}
}

pub(super) fn load<T: DeserializeOwned>(source: &dyn Source, key: Key) -> Option<T> {
    decode(source, &source.read(key)?)
}

fn decode<T: DeserializeOwned>(source: &dyn Source, bytes: &[u8]) -> Option<T> {
    let decoded = codec::decode::<_, { codec::UNLIMITED }>("row of the ledger", bytes);
    decoded.map_err(|error| source.report(error)).ok()
}

fn load_block(source: &dyn Source, task: TaskId, number: u32) -> Block {
    let decode = |bytes: Vec<u8>| Block::decode(number, &bytes).map_err(|error| source.report(error)).ok();
    source.read(Key::Block { period: number, task }).and_then(decode).unwrap_or_default()
}

fn encode_block(task: TaskId, number: u32, block: Block) -> (Key, Option<Vec<u8>>) {
    (Key::Block { period: number, task }, block.encode(number))
}

/// A task's row, and the marks that it has in the source.
#[derive(Debug)]
struct CachedTask {
    row: Box<TaskRow>,
    is_marked: bool,
    deleted_at: Option<Timestamp>,
    /// The length of the row in the source; `None` if the row is new, or has another definition.
    stored_bytes: Option<usize>,
}

impl CachedTask {
    fn of(row: Box<TaskRow>, stored_bytes: Option<usize>) -> Self {
        Self { is_marked: row.needs_attention(), deleted_at: row.deleted_at, stored_bytes, row }
    }

    fn load(source: &dyn Source, task: TaskId) -> Option<Self> {
        let bytes = source.read(Key::Task(task))?;
        Some(Self::of(decode(source, &bytes)?, Some(bytes.len())))
    }

    /// Estimates the memory of the row and its blocks. `None` if it has no open run, or its size is unknown.
    fn open_bytes<'a>(&self, blocks: impl Iterator<Item = &'a Block>) -> Option<usize> {
        if self.row.open.is_empty() {
            return None;
        }

        let row = size_of::<KeptTask>() + size_of::<TaskRow>() + DECODED_FACTOR * self.stored_bytes?;
        let runs =
            self.row.open.len().next_multiple_of(MAP_NODE_ENTRIES) * size_of::<(ExecutionId, OpenRun)>();
        Some(row + runs + blocks.map(Block::bytes).sum::<usize>())
    }

    fn encode(self, task: TaskId, changes: &mut Changes) {
        let Self { row, is_marked, deleted_at, .. } = self;
        changes.push((Key::Task(task), Some(codec::encode(&row))));
        // In this order, because both marks may have the same key.
        changes.extend(deleted_at.map(|at| (Key::Deleted { period: number_of(at), task }, None)));
        changes.extend(
            row.deleted_at.map(|at| (Key::Deleted { period: number_of(at), task }, Some(Vec::new()))),
        );
        if row.needs_attention() != is_marked {
            changes.push((Key::Attention(task), (!is_marked).then(Vec::new)));
        }
    }
}

/// The changed rows of a task with an open run. They stay decoded, because the run's end changes them again.
#[derive(Debug)]
struct KeptTask {
    task: CachedTask,
    blocks: Vec<(u32, Block)>,
    /// An estimate of their memory.
    bytes: usize,
}

/// The rows that have changed since they were last taken.
#[derive(Debug, Default)]
pub(super) struct Rows {
    tasks: RecentMap<TaskId, CachedTask>,
    /// Tasks that are known to have no row. A queue's jobs would otherwise read the source for each record.
    absent: BTreeSet<TaskId>,
    blocks: RecentMap<(TaskId, u32), Block>,
    calendars: Option<Calendars>,
    /// The rows of [`Key::Created`]; `None` for a removed one.
    created: BTreeMap<TaskId, Option<Timestamp>>,
    /// The rows of [`Key::Problem`].
    problems: BTreeSet<(u32, TaskId)>,
    /// The rows of [`Key::Waits`], each with whether the source has it.
    waits: BTreeMap<TaskId, (WaitRow, bool)>,
    /// The rows of [`Key::Belated`].
    belated: BTreeMap<TaskId, Belated>,
    /// Tasks that are in neither `tasks` nor `blocks`. A record looks its task up many times, so those maps must stay small.
    kept: BTreeMap<TaskId, KeptTask>,
    kept_bytes: usize,
}

impl Rows {
    /// The number of rows, apart from the kept ones.
    pub(super) fn len(&self) -> usize {
        let flags = self.absent.len() + self.created.len() + self.problems.len();
        self.tasks.len() + self.blocks.len() + self.waits.len() + self.belated.len() + flags
    }

    pub(super) fn kept_bytes(&self) -> usize {
        self.kept_bytes
    }

    pub(super) fn cached_tasks(&self) -> impl Iterator<Item = (TaskId, &TaskRow)> {
        let kept = self.kept.iter().map(|(id, kept)| (id, &kept.task));
        kept.chain(self.tasks.iter()).map(|(id, cached)| (*id, &*cached.row))
    }

    /// Lets a kept task be changed again. Returns whether it was kept.
    fn resume(&mut self, task: TaskId) -> bool {
        let Some(kept) = self.kept.remove(&task) else { return false };
        self.kept_bytes -= kept.bytes;
        self.tasks.insert_new(task, kept.task);
        for (number, block) in kept.blocks {
            self.blocks.insert_new((task, number), block);
        }
        true
    }

    /// Notes that a task's row may have any size now.
    pub(super) fn redefine(&mut self, task: TaskId) {
        if let Some(cached) = self.tasks.get_mut(task) {
            cached.stored_bytes = None;
        }
    }

    pub(super) fn task(&self, source: &dyn Source, task: TaskId) -> Option<Cow<'_, TaskRow>> {
        match self.tasks.get(task).or_else(|| Some(&self.kept.get(&task)?.task)) {
            Some(cached) => Some(Cow::Borrowed(&cached.row)),
            None => load(source, Key::Task(task)).map(Cow::Owned),
        }
    }

    /// Loads a task's row for changes, and returns whether it has one.
    pub(super) fn has_task(&mut self, source: &dyn Source, task: TaskId) -> bool {
        if self.tasks.get_mut(task).is_some() || self.resume(task) {
            return true;
        }
        if self.absent.contains(&task) {
            return false;
        }

        let Some(cached) = CachedTask::load(source, task) else {
            self.absent.insert(task);
            return false;
        };
        self.tasks.insert_new(task, cached);
        true
    }

    /// A task's row, which is created if it is missing.
    pub(super) fn task_mut(&mut self, source: &dyn Source, task: TaskId) -> &mut TaskRow {
        if !self.has_task(source, task) {
            self.absent.remove(&task);
        }
        &mut self.tasks.get_or_insert_with(task, || CachedTask::of(Box::default(), None)).row
    }

    pub(super) fn block(&self, source: &dyn Source, task: TaskId, number: u32) -> Cow<'_, Block> {
        let kept = || Some(&self.kept.get(&task)?.blocks.iter().find(|(other, _)| *other == number)?.1);
        self.blocks
            .get((task, number))
            .or_else(kept)
            .map_or_else(|| Cow::Owned(load_block(source, task, number)), Cow::Borrowed)
    }

    pub(super) fn block_mut(&mut self, source: &dyn Source, task: TaskId, at: Timestamp) -> &mut Block {
        if self.tasks.get_mut(task).is_none() {
            self.resume(task);
        }

        let number = number_of(at);
        // Before its first occurrence a task has no block, so a one-time task needs no read.
        let is_new = || self.tasks.get(task).is_some_and(|cached| cached.row.newest.is_none());
        let load = || if is_new() { Block::default() } else { load_block(source, task, number) };
        self.blocks.get_or_insert_with((task, number), load)
    }

    pub(super) fn calendars(&self, source: &dyn Source) -> Cow<'_, Calendars> {
        match &self.calendars {
            Some(calendars) => Cow::Borrowed(calendars),
            None => Cow::Owned(load(source, Key::Calendars).unwrap_or_default()),
        }
    }

    pub(super) fn calendars_mut(&mut self, source: &dyn Source) -> &mut Calendars {
        self.calendars.get_or_insert_with(|| load(source, Key::Calendars).unwrap_or_default())
    }

    pub(super) fn mark_problem(&mut self, task: TaskId, at: Timestamp) {
        self.problems.insert((day_number(at), task));
    }

    pub(super) fn cached_troubles(&self, now: Timestamp) -> impl Iterator<Item = TaskId> {
        let problems = self.problems.range((first_listed_day(now), TaskId(0))..).map(|(_, task)| *task);
        problems.chain(self.waits.iter().filter(|(_, (row, _))| !row.is_empty()).map(|(task, _)| *task))
    }

    pub(super) fn waits(&self, source: &dyn Source, task: TaskId) -> Cow<'_, WaitRow> {
        match self.waits.get(&task) {
            Some((row, _)) => Cow::Borrowed(row),
            None => Cow::Owned(load(source, Key::Waits(task)).unwrap_or_default()),
        }
    }

    pub(super) fn waits_mut(&mut self, source: &dyn Source, task: TaskId) -> &mut WaitRow {
        let stored = || load(source, Key::Waits(task)).map_or_else(Default::default, |row| (row, true));
        &mut self.waits.entry(task).or_insert_with(stored).0
    }

    pub(super) fn belated(&self, source: &dyn Source, task: TaskId) -> Cow<'_, Belated> {
        match self.belated.get(&task) {
            Some(row) => Cow::Borrowed(row),
            None => Cow::Owned(load(source, Key::Belated(task)).unwrap_or_default()),
        }
    }

    pub(super) fn belated_mut(&mut self, source: &dyn Source, task: TaskId) -> &mut Belated {
        self.belated.entry(task).or_insert_with(|| load(source, Key::Belated(task)).unwrap_or_default())
    }

    pub(super) fn put_created(&mut self, task: TaskId, at: Timestamp) {
        self.created.insert(task, Some(at));
    }

    /// Removes and returns a task's row of [`Key::Created`].
    pub(super) fn take_created(&mut self, source: &dyn Source, task: TaskId) -> Option<Timestamp> {
        let at = self.created.get(&task).copied().unwrap_or_else(|| load(source, Key::Created(task)))?;
        self.created.insert(task, None);
        Some(at)
    }

    /// Takes the changes, except for the rows of open runs that fit into `kept_bytes_max`.
    pub(super) fn take_changes(&mut self, kept_bytes_max: usize) -> Changes {
        let mut changes = Changes::with_capacity(self.len());
        while self.kept_bytes > kept_bytes_max
            && let Some((task, kept)) = self.kept.pop_last()
        {
            self.kept_bytes -= kept.bytes;
            kept.task.encode(task, &mut changes);
            changes.extend(kept.blocks.into_iter().map(|(number, block)| encode_block(task, number, block)));
        }

        let kept = std::mem::take(&mut self.kept);
        let mut rows = std::mem::replace(self, Self { kept, kept_bytes: self.kept_bytes, ..Self::default() });
        let mut changed_blocks = std::mem::take(&mut rows.blocks).into_tree();
        for (task, cached) in std::mem::take(&mut rows.tasks).into_tree() {
            let of_task = (task, 0)..=(task, u32::MAX);
            let bytes = cached.open_bytes(changed_blocks.range(of_task.clone()).map(|(_, block)| block));
            let Some(bytes) = bytes.filter(|bytes| self.kept_bytes + bytes <= kept_bytes_max) else {
                cached.encode(task, &mut changes);
                continue;
            };
            let blocks = changed_blocks.extract_if(of_task, |_, _| true);
            let mut kept = KeptTask { task: cached, blocks: Vec::with_capacity(1), bytes };
            kept.blocks.extend(blocks.map(|((_, number), block)| (number, block)));
            self.kept_bytes += bytes;
            self.kept.insert(task, kept);
        }
        for ((task, number), block) in changed_blocks {
            changes.push(encode_block(task, number, block));
        }
        rows.encode_others(&mut changes);
        changes
    }

    /// Encodes all rows but those of tasks and blocks.
    fn encode_others(self, changes: &mut Changes) {
        for (task, at) in self.created {
            changes.push((Key::Created(task), at.as_ref().map(codec::encode)));
        }
        for (day, task) in self.problems {
            changes.push((Key::Problem { day, task }, Some(Vec::new())));
        }
        for (task, (row, is_stored)) in self.waits {
            if is_stored || !row.is_empty() {
                changes.push((Key::Waits(task), (!row.is_empty()).then(|| codec::encode(&row))));
            }
        }
        for (task, row) in self.belated {
            changes.push((Key::Belated(task), (!row.is_empty()).then(|| codec::encode(&row))));
        }
        if let Some(calendars) = self.calendars {
            changes.push((Key::Calendars, (!calendars.is_empty()).then(|| codec::encode(&calendars))));
        }
    }
}

#[cfg(test)]
mod pins {
    use super::*;

    escapement_pins::pin!("ledger_rows": TaskRow, WaitRow, Calendars);
}

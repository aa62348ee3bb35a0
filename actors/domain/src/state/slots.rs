//! Tasks in numbered slots, stored in copy-on-write chunks.
//!
//! Cloning copies one pointer per chunk; the first write afterwards copies only that chunk. Freed slots are
//! reused, lowest first, so every replica puts a task into the same slot.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use escapement_base::footprint::Footprint;
use escapement_base::identifier::TenantId;
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use super::accounts::TASK_INDEX_BYTES;
use crate::state::footprint::{Account, Charge, Meter};
use crate::tasks::sealed::Sealed;
use crate::tasks::state::{Phase, Task};

/// Tasks of one chunk.
pub(crate) const CHUNK: usize = 128;

/// Tasks by slot.
#[derive(Clone, Debug, Default)]
pub struct Slots {
    chunks: Vec<Arc<Chunk>>,
    free: BTreeSet<u32>,
    length: u32,
    occupied: usize,
    meter: Meter<u32>,
}

impl Account for Slots {
    fn held(&self, tenant: Option<TenantId>) -> u64 {
        // A free slot stays allocated, and belongs to no tenant.
        let Self { chunks, free: _, length: _, occupied: _, meter } = self;
        meter.held(tenant, |slot| charge_in(chunks, *slot))
    }
}

fn charge_in(chunks: &[Arc<Chunk>], slot: u32) -> Option<Charge> {
    let slot = slot as usize;
    let task = chunks.get(slot / CHUNK)?.0.get(slot % CHUNK)?.as_ref()?;
    Some(Charge { tenant: task.tenant, bytes: Task::SIZE + TASK_INDEX_BYTES + task.heap() })
}

/// The tasks of consecutive slots, with cached aggregates that are cleared on change.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Chunk(pub Vec<Option<Task>>, #[serde(skip)] ChunkCache);

#[derive(Clone, Debug, Default)]
struct ChunkCache {
    earliest: OnceLock<Option<Timestamp>>,
    revision: OnceLock<u64>,
    has_overrides: OnceLock<bool>,
    troubled: OnceLock<Selection>,
    one_per_owner: OnceLock<Selection>,
    with_other_author: OnceLock<Selection>,
}

/// Some tasks of a chunk, with one bit for each slot.
type Selection = u128;

const _: () = assert!(CHUNK <= Selection::BITS as usize);

impl PartialEq for Chunk {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0
    }
}

impl Eq for Chunk {}

impl Chunk {
    /// The earliest time at which a task here fires; `None` if none does.
    #[must_use]
    pub fn earliest(&self) -> Option<Timestamp> {
        *self.1.earliest.get_or_init(|| {
            let active = self.0.iter().flatten().filter(|task| task.phase() == Phase::Active);
            active.filter_map(Task::earliest_fire).min()
        })
    }

    /// The tasks here that are failing, have paused themselves, or had their last execution cancelled or skipped.
    pub fn troubled(&self) -> impl Iterator<Item = &Task> {
        self.selected(*self.1.troubled.get_or_init(|| self.select(Task::is_troubled)))
    }

    /// The first task of each owner here. Owners of different tenants are different.
    pub fn one_per_owner(&self) -> impl Iterator<Item = &Task> {
        self.selected(*self.1.one_per_owner.get_or_init(|| {
            let mut seen = BTreeSet::new();
            self.select(|task| seen.insert((task.tenant, &*task.owner)))
        }))
    }

    /// The tasks here that depend on the rights of an editor who is not their owner.
    pub fn with_other_author(&self) -> impl Iterator<Item = &Task> {
        self.selected(*self.1.with_other_author.get_or_init(|| self.select(Task::has_other_author)))
    }

    fn select<'a>(&'a self, mut is_selected: impl FnMut(&'a Task) -> bool) -> Selection {
        let mut selection: Selection = 0;
        for (place, task) in self.0.iter().enumerate() {
            if task.as_ref().is_some_and(&mut is_selected) {
                selection |= 1 << place;
            }
        }
        selection
    }

    fn selected(&self, mut selection: Selection) -> impl Iterator<Item = &Task> {
        std::iter::from_fn(move || {
            // An empty selection has 128 trailing zeros, which is past the last slot.
            let place = selection.trailing_zeros() as usize;
            selection &= selection.wrapping_sub(1);
            self.0.get(place)?.as_ref()
        })
    }

    /// The newest revision of a task here. It grows with every new definition.
    pub(crate) fn revision(&self) -> u64 {
        *self.1.revision.get_or_init(|| self.0.iter().flatten().map(|task| task.revision).max().unwrap_or(0))
    }

    /// Whether a task here has a skipped or moved future occurrence.
    pub(crate) fn has_overrides(&self) -> bool {
        *self
            .1
            .has_overrides
            .get_or_init(|| self.0.iter().flatten().any(|task| !task.activity.overrides.is_empty()))
    }

    /// Lets the definitions share one allocation, which takes a quarter less than one for each.
    pub(crate) fn pack(&mut self) {
        Sealed::pack(self.0.iter_mut().flatten().map(|task| &mut task.definition));
    }

    fn change(self: &mut Arc<Self>) -> &mut Vec<Option<Task>> {
        let chunk = Arc::make_mut(self);
        chunk.1 = ChunkCache::default();
        &mut chunk.0
    }
}

impl Slots {
    /// The slot that the next task is put into.
    #[must_use]
    pub fn vacant(&self) -> u32 {
        self.free.first().copied().unwrap_or(self.length)
    }

    /// Vacant slots for any number of tasks: the lowest `ranges_max` free ranges, then all slots after the last.
    pub(crate) fn vacancies(&self, ranges_max: usize) -> Vec<std::ops::Range<u32>> {
        let mut ranges: Vec<std::ops::Range<u32>> = Vec::new();
        for slot in &self.free {
            let is_full = ranges.len() == ranges_max;
            match ranges.last_mut() {
                Some(last) if last.end == *slot => last.end += 1,
                _ if is_full => break,
                _ => ranges.push(*slot..*slot + 1),
            }
        }
        ranges.push(self.length..u32::MAX);
        ranges
    }

    /// How many tasks there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.occupied
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.occupied == 0
    }

    /// The task in a slot.
    #[must_use]
    pub fn get(&self, slot: u32) -> Option<&Task> {
        let slot = slot as usize;
        self.chunks.get(slot / CHUNK)?.0.get(slot % CHUNK)?.as_ref()
    }

    /// The task in a slot, to change it.
    #[must_use]
    pub fn get_mut(&mut self, slot: u32) -> Option<&mut Task> {
        self.lend(slot);
        let slot = slot as usize;
        self.chunks.get_mut(slot / CHUNK)?.change().get_mut(slot % CHUNK)?.as_mut()
    }

    /// Stores a task in a slot, replacing any task there.
    pub fn put(&mut self, slot: u32, task: Task) {
        self.lend(slot);
        let fills_chunk = self.length <= slot && slot as usize % CHUNK == CHUNK - 1;
        while self.length <= slot {
            self.free.insert(self.length);
            if (self.length as usize).is_multiple_of(CHUNK) {
                self.chunks.push(Arc::new(Chunk(Vec::with_capacity(CHUNK), ChunkCache::default())));
            }
            let chunk = self.length as usize / CHUNK;
            self.chunks[chunk].change().push(None);
            self.length += 1;
        }
        self.free.remove(&slot);
        let place = &mut self.chunks[slot as usize / CHUNK].change()[slot as usize % CHUNK];
        if place.replace(task).is_none() {
            self.occupied += 1;
        }
        if fills_chunk {
            Arc::make_mut(&mut self.chunks[slot as usize / CHUNK]).pack();
        }
    }

    /// Takes the task out of a slot.
    pub fn take(&mut self, slot: u32) -> Option<Task> {
        self.lend(slot);
        let index = slot as usize;
        let task = self.chunks.get_mut(index / CHUNK)?.change().get_mut(index % CHUNK)?.take()?;
        self.free.insert(slot);
        self.occupied -= 1;
        Some(task)
    }

    /// How many slots there are, empty ones included.
    #[must_use]
    pub fn slots(&self) -> u32 {
        self.length
    }

    /// Every task, by slot.
    pub fn iter(&self) -> impl Iterator<Item = &Task> {
        self.chunks.iter().flat_map(|chunk| chunk.0.iter().flatten())
    }

    /// The chunks, in order.
    #[must_use]
    pub fn chunks(&self) -> &[Arc<Chunk>] {
        &self.chunks
    }

    /// Rebuilds the slots from their chunks.
    #[must_use]
    pub(crate) fn from_chunks(chunks: Vec<Chunk>) -> Self {
        let mut slots = Self::default();
        for chunk in chunks {
            for place in &chunk.0 {
                match place {
                    Some(_) => slots.occupied += 1,
                    None => drop(slots.free.insert(slots.length)),
                }
                slots.length += 1;
            }
            slots.chunks.push(Arc::new(chunk));
        }
        slots.meter = (0..slots.length).filter_map(|slot| charge_in(&slots.chunks, slot)).collect();
        slots
    }

    fn lend(&mut self, slot: u32) {
        self.meter.lend(&slot, |slot| charge_in(&self.chunks, *slot));
    }
}

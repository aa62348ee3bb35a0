//! Finds the tasks that may have an instant in a past or future range without decoding their definitions, at
//! twelve bytes per task.
//!
//! The index is derived from triggers alone and is not part of the state; its user owns it. Invariant: it may
//! return false positives, never false negatives.

use std::collections::BTreeMap;
use std::ops::Range;

use escapement_base::timestamp::Timestamp;
use escapement_schedule::{Recurrence, Schedule};

use crate::state::slots::{CHUNK, Chunk};
use crate::tasks::state::Task;

/// Maximum number of distinct cron schedules and recurrence rules. Tasks with further ones match every range.
const CRONS_MAX: usize = 65_536;

/// When a task's trigger is due.
#[derive(Clone, Copy, Debug)]
enum Entry {
    Unknown,
    Never,
    Once { second: u32 },
    Every { period_ms: u32, phase_ms: u32 },
    Cron { number: u32 },
}

/// The entries of a chunk when it had a revision.
#[derive(Debug)]
struct Indexed {
    revision: u64,
    entries: Box<[Entry; CHUNK]>,
}

/// The triggers of the tasks of one state, by slot.
#[derive(Debug, Default)]
pub struct ScheduleIndex {
    chunks: BTreeMap<usize, Indexed>,
    crons: Crons,
}

#[derive(Debug, Default)]
struct Crons {
    numbers: BTreeMap<Recurrence, u32>,
    schedules: Vec<Schedule>,
}

/// A range query against one index.
#[derive(Debug)]
pub struct Search {
    range: Range<Timestamp>,
    /// Whether each cron schedule has an instant in it.
    crons: Vec<bool>,
}

impl Search {
    /// A search for instants in a range.
    #[must_use]
    pub fn new(range: Range<Timestamp>) -> Self {
        Self { range, crons: Vec::new() }
    }

    fn may_find(&self, entry: Entry) -> bool {
        let from = self.range.start.0;
        let to = self.range.end.0;
        match entry {
            Entry::Unknown => true,
            Entry::Never => false,
            Entry::Once { second } => (from / 1_000..=(to - 1) / 1_000).contains(&second.into()),
            Entry::Every { period_ms, phase_ms } => {
                (i64::from(phase_ms) - from).rem_euclid(period_ms.into()) < to - from
            }
            Entry::Cron { number } => self.crons[number as usize],
        }
    }
}

impl Crons {
    /// The entry for a task; `None` if an entry cannot represent its trigger.
    fn entry_of(&mut self, task: &Task) -> Option<Entry> {
        // Business days move instants without a change of the task.
        let definition = task.definition.open_definition().ok().filter(|it| !it.has_business_days())?;
        let schedule = Schedule::compile(&definition.trigger, task.id, task.created_at).ok()?;
        let first = || schedule.next_after(Timestamp(Timestamp::MIN.0 - 1));
        Some(match schedule.recurrence() {
            Recurrence::Once => match first() {
                Some(at) => Entry::Once { second: (at.0 / 1_000).try_into().ok()? },
                None => Entry::Never,
            },
            Recurrence::Every(period) => {
                Entry::Every { period_ms: period.0.try_into().ok()?, phase_ms: first()?.0.try_into().ok()? }
            }
            Recurrence::Business(..) => return None,
            cron @ (Recurrence::Cron(_) | Recurrence::Rule(..) | Recurrence::Several(_)) => {
                if !self.numbers.contains_key(&cron) && self.schedules.len() < CRONS_MAX {
                    self.numbers.insert(cron.clone(), self.schedules.len().try_into().ok()?);
                    self.schedules.push(schedule);
                }
                Entry::Cron { number: *self.numbers.get(&cron)? }
            }
        })
    }
}

impl ScheduleIndex {
    /// Indexes the chunk at a position among [the state's](crate::state::slots::Slots::chunks). Returns how many
    /// definitions were decoded.
    pub fn update(&mut self, position: usize, chunk: &Chunk) -> usize {
        let blank = || Indexed { revision: 0, entries: Box::new([Entry::Unknown; CHUNK]) };
        let indexed = self.chunks.entry(position).or_insert_with(blank);
        let known = std::mem::replace(&mut indexed.revision, chunk.revision());
        if known == chunk.revision() {
            return 0;
        }
        // A lower revision may come from an older copy of the state.
        let known = if known < chunk.revision() { known } else { 0 };
        let mut opened = 0;
        for (entry, task) in indexed.entries.iter_mut().zip(&chunk.0) {
            match task {
                Some(task) if task.revision <= known => {}
                Some(task) => {
                    *entry = self.crons.entry_of(task).unwrap_or(Entry::Unknown);
                    opened += 1;
                }
                None => *entry = Entry::Unknown,
            }
        }
        opened
    }

    /// Adds to `found` the tasks of a chunk whose triggers may be due in the range, and those with a manually
    /// changed occurrence. [Updates](Self::update) the index first and returns that result.
    pub fn find<'c>(
        &mut self,
        position: usize,
        chunk: &'c Chunk,
        search: &mut Search,
        found: &mut Vec<&'c Task>,
    ) -> usize {
        let opened = self.update(position, chunk);
        let Range { start, end } = search.range;
        let new = self.crons.schedules.iter().skip(search.crons.len());
        search
            .crons
            .extend(new.map(|cron| cron.next_after(Timestamp(start.0 - 1)).is_some_and(|next| next < end)));
        let has_overrides = chunk.has_overrides();
        for (entry, task) in self.chunks[&position].entries.iter().zip(&chunk.0) {
            if search.may_find(*entry) {
                found.extend(task);
            } else if has_overrides {
                found.extend(task.iter().filter(|task| !task.activity.overrides.is_empty()));
            }
        }
        opened
    }
}

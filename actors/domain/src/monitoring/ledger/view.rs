//! Reads a ledger: the occurrences of a range of dates.
//!
//! The occurrences of a pause are settled only when it ends. Until then, a reader derives them from the schedule.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{CommandId, TaskId};
use escapement_base::timestamp::Timestamp;

use super::block::{number_of, numbers_of};
use super::entry::{Counts, Day, Entry};
use super::gaps::Stretch;
use super::rows::{Rows, Source};
use super::task::TaskRow;

/// A ledger at one moment.
#[derive(Clone, Copy)]
pub struct Reader<'a> {
    pub(super) rows: &'a Rows,
    pub(super) source: &'a dyn Source,
    pub(super) now: Timestamp,
}

/// The occurrences of one task in a range of dates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskDays {
    /// The task.
    pub task: TaskId,
    /// The task's latest name. Empty if the events that define it were pruned on another shard.
    pub name: Arc<str>,
    /// The task's latest labels, as `name=value`.
    pub labels: Vec<Arc<str>>,
    /// Whether it was deleted.
    pub is_deleted: bool,
    /// The listed occurrences, in order.
    pub entries: Vec<Entry>,
    /// The occurrences that are not listed, on the dates that have too many.
    pub counted: BTreeMap<Day, Counts>,
}

impl TaskDays {
    /// All occurrences by date.
    #[must_use]
    pub fn days(&self) -> BTreeMap<Day, Counts> {
        let mut days = self.counted.clone();
        self.entries.iter().for_each(|entry| days.entry(entry.day).or_default().add(entry, 1));
        days
    }

    /// All occurrences.
    #[must_use]
    pub fn totals(&self) -> Counts {
        let mut totals = Counts::default();
        self.counted.values().for_each(|counts| totals.merge(counts));
        self.entries.iter().for_each(|entry| totals.add(entry, 1));
        totals
    }
}

impl Reader<'_> {
    pub(super) fn row(&self, task: TaskId) -> Option<Cow<'_, TaskRow>> {
        self.rows.task(self.source, task)
    }

    pub(super) fn listed(&self, task: TaskId, at: Timestamp) -> Option<Entry> {
        self.rows.block(self.source, task, number_of(at)).get(at).cloned()
    }

    pub(super) fn listed_times(&self, task: TaskId, range: RangeInclusive<Timestamp>) -> Vec<Timestamp> {
        let mut times = Vec::new();
        for number in (number_of(*range.start())..=number_of(*range.end())).filter(|_| !range.is_empty()) {
            let block = self.rows.block(self.source, task, number);
            times.extend(block.entries.iter().map(|entry| entry.at).filter(|at| range.contains(at)));
        }
        times
    }

    pub(super) fn all_unsettled(
        &self,
        task: TaskId,
        row: &TaskRow,
        range: RangeInclusive<Timestamp>,
    ) -> Vec<Stretch> {
        match row.after {
            Some(_) => self.awaiting_predecessors(task, row, range),
            None => self.unsettled(task, row, range),
        }
    }

    pub(super) fn unsettled_at(&self, task: TaskId, at: Timestamp) -> Option<Entry> {
        Some(self.all_unsettled(task, &*self.row(task)?, at..=at).pop()?.0)
    }

    /// The tasks in memory, or only those among them that may be unhealthy or late. The source has the others.
    #[must_use]
    pub fn cached_tasks(&self, only_attention: bool) -> BTreeSet<TaskId> {
        let tasks = self.rows.cached_tasks().filter(|(_, row)| !only_attention || row.needs_attention());
        tasks.map(|(task, _)| task).collect()
    }

    /// The tasks whose rows of [`Key::troubles`](super::Key::troubles) are in memory.
    #[must_use]
    pub fn cached_troubles(&self) -> BTreeSet<TaskId> {
        self.rows.cached_troubles(self.now).collect()
    }

    /// A task's latest name, even if it was deleted.
    #[must_use]
    pub fn name(&self, task: TaskId) -> Option<Arc<str>> {
        Some(self.row(task)?.name.clone()).filter(|name| !name.is_empty())
    }

    /// When a task was deleted.
    #[must_use]
    pub fn deleted_at(&self, task: TaskId) -> Option<Timestamp> {
        self.row(task)?.deleted_at
    }

    /// Whether a backfill was given values before format 26, so that it does other work than the occurrences.
    #[must_use]
    pub fn is_backfill_with_values(&self, task: TaskId, backfill: CommandId) -> bool {
        self.row(task).is_some_and(|row| row.backfills_with_values.contains(&backfill))
    }

    /// One occurrence, unless it was not due or is only counted.
    #[must_use]
    pub fn entry(&self, task: TaskId, at: Timestamp) -> Option<Entry> {
        self.listed(task, at).or_else(|| self.unsettled_at(task, at))
    }

    /// A task's occurrences in a range of dates. `None` if it has none, or `is_wanted` refuses its name and labels.
    #[must_use]
    pub fn days(
        &self,
        task: TaskId,
        days: RangeInclusive<Day>,
        is_wanted: &dyn Fn(&str, &[Arc<str>]) -> bool,
    ) -> Option<TaskDays> {
        let row = self.row(task).filter(|row| is_wanted(&row.name, &row.labels))?;
        let mut found = self.stored_days(task, &row, &days);

        // Zones differ from UTC by less than a day, and a business date can end almost a day after midnight.
        let margin = i32::from(row.has_own_dates() || row.after.is_some());
        let range = Day(days.start().0 - margin).start()..=Day(days.end().0 + 1 + 2 * margin).start();

        // A moved occurrence keeps its date, however far it has moved.
        let ancestors = if row.after.is_some() { self.ancestors(task) } else { BTreeSet::new() };
        let origins = ancestors.into_iter().filter_map(|id| self.row(id)).chain([Cow::Borrowed(&*row)]);
        let moved = origins.flat_map(|origin| Vec::from_iter(origin.moved.values().flatten().copied()));
        let beyond: BTreeSet<_> = moved.filter(|to| !range.contains(to)).collect_tree();
        let ranges = beyond.into_iter().map(|to| to..=to).chain([range]);

        let listed = found.entries.len();
        let unsettled = ranges.flat_map(|range| self.all_unsettled(task, &row, range));
        for (entry, count) in unsettled.filter(|(it, _)| days.contains(&it.day)) {
            if count > 1 {
                found.counted.entry(entry.day).or_default().add(&entry, count - 1);
            }
            if found.entries[..listed].binary_search_by_key(&entry.at, |known| known.at).is_err() {
                found.entries.push(entry);
            }
        }

        found.entries.sort_by_key(|entry| entry.at);
        // A query keeps the entries of all of its tasks.
        found.entries.shrink_to_fit();
        (!found.entries.is_empty() || !found.counted.is_empty()).then_some(found)
    }

    /// As [`Reader::days`], without the occurrences that only the schedule knows so far.
    #[must_use]
    pub fn recorded(&self, task: TaskId, days: RangeInclusive<Day>) -> Option<TaskDays> {
        Some(self.stored_days(task, &*self.row(task)?, &days))
    }

    pub(super) fn stored_days(&self, task: TaskId, row: &TaskRow, days: &RangeInclusive<Day>) -> TaskDays {
        let mut entries = Vec::new();
        let mut counted = BTreeMap::<Day, Counts>::new();
        for number in numbers_of(days, row.reach) {
            let block = self.rows.block(self.source, task, number).into_owned();
            entries.extend(block.entries.into_iter().filter(|entry| days.contains(&entry.day)));
            for (day, counts) in block.counted.iter().filter(|(day, _)| days.contains(day)) {
                counted.entry(*day).or_default().merge(counts);
            }
        }

        let is_deleted = row.deleted_at.is_some();
        TaskDays { task, name: row.name.clone(), labels: row.labels.clone(), is_deleted, entries, counted }
    }
}

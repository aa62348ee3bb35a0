//! Reads a ledger: the occurrences of a range of dates, and the health of a task.
//!
//! The occurrences of a pause are settled only when it ends. Until then, a reader derives them from the schedule.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use super::block::{number_of, numbers_of};
use super::entry::{Counts, Day, Entry, Outcome, Verdict};
use super::gaps::Stretch;
use super::rows::{Rows, Source};
use super::task::{RECENT, TaskRow};
use crate::identifier::TaskId;
use crate::timestamp::{Span, Timestamp};

/// How far back a task's health looks for occurrences that have not started.
const OVERDUE_LOOKBACK: Span = Span::hours(32 * 24);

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
    /// Its latest name. Empty if the events that define it were pruned on another shard.
    pub name: Arc<str>,
    /// Its latest labels, as `name=value`.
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

/// The health of a task.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// Its latest occurrence, apart from excused and pending ones and tolerated overlaps. A failure stays while it is retried.
    pub latest: Option<Entry>,
    /// An occurrence that is still pending after its deadline, or else one that has succeeded late within the last day.
    pub late: Option<Entry>,
}

impl Standing {
    /// Why a pending occurrence is late.
    pub const OVERDUE: &str = "its deadline has passed, and it has not succeeded yet";

    /// The occurrence that makes the task unhealthy.
    #[must_use]
    pub fn problem(&self) -> Option<&Entry> {
        self.latest.as_ref().filter(|latest| latest.is_problem())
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

    fn all_unsettled(&self, task: TaskId, row: &TaskRow, range: RangeInclusive<Timestamp>) -> Vec<Stretch> {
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
        let origins = self.ancestors(task).into_iter().chain([task]).filter_map(|id| self.row(id));
        let moved = origins.flat_map(|origin| Vec::from_iter(origin.moved.values().flatten().copied()));
        let beyond = BTreeSet::from_iter(moved.filter(|to| !range.contains(to)));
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
        (!found.entries.is_empty() || !found.counted.is_empty()).then_some(found)
    }

    /// As [`Reader::days`], without the occurrences that only the schedule knows so far.
    #[must_use]
    pub fn recorded(&self, task: TaskId, days: RangeInclusive<Day>) -> Option<TaskDays> {
        Some(self.stored_days(task, &*self.row(task)?, &days))
    }

    fn stored_days(&self, task: TaskId, row: &TaskRow, days: &RangeInclusive<Day>) -> TaskDays {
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

    /// The health of a task.
    #[must_use]
    pub fn standing(&self, task: TaskId) -> Standing {
        let Some(row) = self.row(task).filter(|row| row.deleted_at.is_none()) else {
            return Standing::default();
        };
        let late = row.late.clone().filter(|(succeeded_at, _)| self.now.since(*succeeded_at) <= RECENT);

        let mut latest = row.latest.clone();
        if matches!(row.current_pause(), Some(Outcome::NotRun(_))) {
            let after = latest.as_ref().map_or(Timestamp::MIN, |latest| latest.at);
            let unsettled = self.unsettled(task, &row, after..=self.now).into_iter().map(|(entry, _)| entry);
            latest = unsettled
                .filter(|entry| entry.at > after && entry.is_problem())
                .max_by_key(|entry| entry.at)
                .or(latest);
        }
        Standing { latest, late: self.overdue(task, &row).or(late.map(|(_, entry)| entry)) }
    }

    /// The oldest occurrence that is pending after its deadline, whether or not it has started.
    fn overdue(&self, task: TaskId, row: &TaskRow) -> Option<Entry> {
        let mut pending = Vec::from_iter(row.open.values().filter_map(|run| self.listed(task, run.at)));
        if row.may_be_overdue_unstarted() {
            let unsettled = self.all_unsettled(task, row, self.now.minus(OVERDUE_LOOKBACK)..=self.now);
            let unstarted = unsettled.into_iter().map(|(entry, _)| entry);
            pending.extend(unstarted.filter(|entry| self.listed(task, entry.at).is_none()));
        }

        let is_overdue =
            |it: &Entry| it.verdict() == Verdict::Pending && it.deadline().is_some_and(|due| due < self.now);
        pending.into_iter().filter(is_overdue).min_by_key(|entry| entry.at)
    }
}

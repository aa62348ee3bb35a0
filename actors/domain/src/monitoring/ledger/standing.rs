//! The health of a task: which of its failed and missing occurrences still need a person.
//!
//! The latest verdict always counts. A task that is due at most four times a day does other work each time, so its earlier
//! problems count too, for a week after they were recorded. For a more frequent task, the next success covers them.

use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::TaskId;
use escapement_base::planted::Bug;
use escapement_base::timestamp::{Span, Timestamp};

use super::entry::{Day, Entry, EntryOutcome, Verdict};
use super::fold::Fold;
use super::task::{RECENT, TaskRow};
use super::view::Reader;
use super::{PROBLEM_LISTED_FOR, RARE_PER_DAY_MAX, START_GRACE};
use crate::tasks::state::LastExecution;

/// How far back a task's health looks for occurrences that have not started.
const OVERDUE_LOOKBACK: Span = Span::hours(32 * 24);
/// How long after its scheduled time a problem can be recorded and still get its week. This bounds the blocks that are read.
const BELATED_AGE_MAX: Span = Span::hours(100 * 24);
/// The belated problems that a task remembers: as many as a rare task can have in that time.
const BELATED_MAX: usize = 400;

/// The health of a task.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// The task's latest occurrence, apart from excused and pending ones and tolerated overlaps. A failure stays while it is retried.
    pub latest: Option<Entry>,
    /// The failed and missing occurrences that need a person, oldest first.
    pub open: Vec<Entry>,
    /// Whether an occurrence after all of the open ones has succeeded.
    pub is_recovered: bool,
    /// If none is open: its latest failed or missing occurrence of the last day.
    pub recent_failure: Option<Entry>,
    /// An occurrence that is still pending after its deadline, or else one that has succeeded late within the last day.
    pub late: Option<Entry>,
    /// The task's resolved occurrences of the last week.
    resolved: Vec<Entry>,
}

impl Standing {
    /// Why a pending occurrence is late.
    pub const OVERDUE: &str = "its deadline has passed, and it has not succeeded yet";

    /// The newest occurrence that makes the task unhealthy.
    #[must_use]
    pub fn problem(&self) -> Option<&Entry> {
        self.open.last()
    }

    /// The occurrence that is still pending after its deadline.
    #[must_use]
    pub fn overdue(&self) -> Option<&Entry> {
        self.late.as_ref().filter(|late| late.verdict() == Verdict::Pending)
    }

    /// Whether an operator has closed the task's failures since its last execution ended. A manual run that fails after the
    /// resolution is a new failure.
    #[must_use]
    pub fn has_resolved(&self, last: Option<LastExecution>) -> bool {
        let own = self.resolved.iter().filter(|entry| last.is_some_and(|last| last.scheduled_at == entry.at));
        let closed = own.chain(&self.latest).filter(|entry| entry.verdict() == Verdict::Resolved);
        closed.filter_map(Entry::resolution).any(|it| Some(it.at) >= last.map(|last| last.finished_at))
    }
}

impl Fold<'_> {
    /// Begins the week in which a problem is listed. For a problem that is recorded promptly, the scheduled time stands for
    /// the time of the record, so that most problems need no further row.
    pub(super) fn list_problem(&mut self, task: TaskId, at: Timestamp) {
        let now = self.at;
        let age = now.since(at);
        if age <= START_GRACE || age > BELATED_AGE_MAX {
            return self.rows.mark_problem(task, at);
        }

        self.rows.mark_problem(task, now);
        let belated = self.rows.belated_mut(self.source, task);
        belated.retain(|_, recorded_at| now.since(*recorded_at) <= PROBLEM_LISTED_FOR);
        belated.insert(at, now);
        if belated.len() > BELATED_MAX {
            belated.pop_first();
        }
    }
}

impl Reader<'_> {
    /// The health of a task.
    #[must_use]
    pub fn standing(&self, task: TaskId) -> Standing {
        let Some(row) = self.row(task).filter(|row| row.deleted_at.is_none()) else {
            return Standing::default();
        };
        let late = row.late.clone().filter(|(succeeded_at, _)| self.now.since(*succeeded_at) <= RECENT);
        let late = self.overdue(task, &row).or(late.map(|(_, entry)| entry));

        let from = self.now.minus(PROBLEM_LISTED_FOR);
        let mut belated = self.rows.belated(self.source, task).into_owned();
        belated.retain(|_, recorded_at| *recorded_at >= from);
        let oldest = belated.keys().next().map_or(from, |at| from.min(*at));

        // Zones differ from UTC by less than a day, and a business date can end almost a day after midnight.
        let first_day = |at: Timestamp| Day(Day::in_utc(at).0 - 2);
        let days = first_day(oldest)..=Day(Day::in_utc(self.now).0 + 1);
        let recorded = self.stored_days(task, &row, &days);
        let is_crowded =
            recorded.days().range(first_day(from)..).any(|(_, day)| day.total() > RARE_PER_DAY_MAX);
        let mut week = recorded.entries;

        let mut latest = row.latest.clone();
        if matches!(row.current_pause(), Some(EntryOutcome::NotRun(_))) {
            let after = latest.as_ref().map_or(Timestamp::MIN, |latest| latest.at);
            // Resolving an occurrence of the pause records it, but not those before it.
            let unsettled = self.unsettled(task, &row, after.min(from)..=self.now).into_iter().map(|it| it.0);
            let is_unlisted = |entry: &Entry| week.iter().all(|listed| listed.at != entry.at);
            let missing = Vec::from_iter(unsettled.filter(|it| it.is_problem() && is_unlisted(it)));
            latest = missing.iter().filter(|it| it.at > after).max_by_key(|it| it.at).cloned().or(latest);
            week.extend(missing);
            week.shared_sort_by_key(|entry| entry.at);
        }
        week.retain(|entry| entry.at >= from || belated.contains_key(&entry.at));

        let current = latest.as_ref().filter(|latest| latest.is_problem());
        let is_earlier = |entry: &&Entry| entry.is_problem() && current.is_none_or(|it| entry.at < it.at);
        let mut open = Vec::from_iter(week.iter().filter(is_earlier).cloned());
        let mut recent_failure = None;
        if !open.is_empty() && (is_crowded || self.is_frequent(task) || Bug::ForgottenProblem.is_planted()) {
            recent_failure = open.pop().filter(|it| current.is_none() && self.now.since(it.at) <= RECENT);
            open.clear();
        }
        open.extend(current.cloned());

        let mut successes = week.iter().chain(&latest).filter(|entry| entry.outcome.is_success());
        let is_recovered = open.last().is_some_and(|newest| successes.any(|entry| entry.at > newest.at));
        week.retain(|entry| entry.verdict() == Verdict::Resolved);
        Standing { latest, open, is_recovered, recent_failure, late, resolved: week }
    }

    /// Whether a task is due often today or tomorrow. Its records alone do not show that on its first day.
    fn is_frequent(&self, task: TaskId) -> bool {
        let today = Day::in_utc(self.now);
        let coming = self.days(task, today..=Day(today.0 + 1), &|_, _| true);
        coming.is_some_and(|it| it.days().values().any(|day| day.total() > RARE_PER_DAY_MAX))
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

//! The mergeable metrics that reports and alert rules read, and the collector that sums them by task.

use std::collections::BTreeMap;
use std::fmt;

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use super::aggregates::{ExecutionAggregates, MillisHistogram};
use super::execution::ExecutionRow;
use super::execution_summary::ExecutionMetrics;
use super::executions::Transition;

/// The most tasks that a collector tracks individually. This bounds its memory.
pub const ROLLUP_TASKS_MAX: usize = 50_000;

/// The metrics of a set of executions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollup {
    /// Outcomes, durations and lateness.
    pub metrics: ExecutionAggregates,
    queue_times: MillisHistogram,
    /// The finished execution that ran longest, whatever its outcome.
    pub longest: Option<LongestExecution>,
}

/// A finished execution, ordered by how long it ran.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LongestExecution {
    /// The time from its first attempt to its end.
    pub ran: Span,
    /// When it started.
    pub started_at: Timestamp,
    /// Its id.
    pub id: ExecutionId,
}

impl LongestExecution {
    pub(super) fn of(row: &ExecutionRow) -> Option<Self> {
        Some(Self { started_at: row.started_at?, ran: row.final_duration()?, id: row.id })
    }
}

impl Rollup {
    /// Adds an execution.
    pub fn add(&mut self, row: &ExecutionRow) {
        self.metrics.add(&ExecutionMetrics::whole(row));
        self.queue_times.replace(None, row.queue_time_ms());
        self.longest = self.longest.max(LongestExecution::of(row));
    }

    /// Records a new or changed execution. Returns whether that may have removed a maximum, so that the rollup no longer
    /// equals one that is built from the executions.
    pub(super) fn change(&mut self, transition: &Transition) -> bool {
        let lost_maxima = [
            self.metrics.change(transition.before.as_ref(), &transition.after),
            self.queue_times.replace(transition.queue_time_before, transition.queue_time),
            self.longest.is_some_and(|it| it.id == transition.id && Some(it) != transition.finished),
        ];
        self.longest = self.longest.max(transition.finished);
        lost_maxima.contains(&true)
    }

    /// Merges the metrics of other executions.
    pub fn join(&mut self, other: &Self) {
        self.metrics.join(&other.metrics);
        self.queue_times.join(&other.queue_times);
        self.longest = self.longest.max(other.longest);
    }

    /// How long executions waited for their first attempt.
    #[must_use]
    pub fn queue_times(&self) -> &MillisHistogram {
        &self.queue_times
    }
}

/// Decides whether a task's executions are counted.
pub type TaskPredicate<'f> = Box<dyn FnMut(TaskId) -> bool + Send + 'f>;

/// Sums the metrics of executions, in total and optionally by task.
#[derive(Default)]
pub struct RollupCollector<'f> {
    filter: Option<TaskPredicate<'f>>,
    is_by_task: bool,
    /// The metrics of all selected tasks.
    pub total: Rollup,
    /// The metrics of each selected task, if they were requested.
    pub tasks: BTreeMap<TaskId, Rollup>,
    /// Whether there were more than [`ROLLUP_TASKS_MAX`] tasks. `total` is still complete. With a filter,
    /// `tasks` has the complete metrics of some of them; without one, it is empty.
    pub overflowed: bool,
}

impl fmt::Debug for RollupCollector<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("RollupCollector").field("total", &self.total).finish_non_exhaustive()
    }
}

impl<'f> RollupCollector<'f> {
    /// Collects the total of the tasks that pass the filter, or of all tasks.
    #[must_use]
    pub fn totals(filter: Option<TaskPredicate<'f>>) -> Self {
        Self { filter, ..Self::default() }
    }

    /// Collects each task's metrics as well as the total.
    #[must_use]
    pub fn by_task(filter: Option<TaskPredicate<'f>>) -> Self {
        Self { filter, is_by_task: true, ..Self::default() }
    }

    /// Adds an execution, if its task is selected.
    pub fn add(&mut self, row: &ExecutionRow) {
        if self.selects(row.task) {
            self.total.add(row);
            self.of_task(row.task).into_iter().for_each(|task| task.add(row));
        }
    }

    /// Adds metrics of a selected task.
    pub(super) fn join(&mut self, task: TaskId, rollup: &Rollup) {
        self.total.join(rollup);
        self.of_task(task).into_iter().for_each(|task| task.join(rollup));
    }

    pub(super) fn selects(&mut self, task: TaskId) -> bool {
        self.filter.as_mut().is_none_or(|filter| filter(task))
    }

    pub(super) fn is_filtered(&self) -> bool {
        self.filter.is_some()
    }

    /// Whether the total of all tasks is not enough.
    pub(super) fn needs_tasks(&self) -> bool {
        self.is_by_task || self.is_filtered()
    }

    /// Records that there are too many tasks. Without a filter it then stops tracking tasks, so that only
    /// totals are read.
    pub(super) fn overflow(&mut self) {
        self.overflowed = true;
        if !self.is_filtered() {
            self.is_by_task = false;
            self.tasks.clear();
        }
    }

    fn of_task(&mut self, task: TaskId) -> Option<&mut Rollup> {
        if self.tasks.len() >= ROLLUP_TASKS_MAX && !self.tasks.contains_key(&task) {
            self.overflow();
            return None;
        }
        self.is_by_task.then(|| self.tasks.entry(task).or_default())
    }
}

//! The rollups of quarter hours whose executions still change.
//!
//! A [stored rollup](super::rollup_cache) of such a quarter hour is outdated at once, and each reader would build it from all
//! executions again. Folding therefore updates it in memory, and stores it when the quarter hour is quiet or the node stops.
//!
//! Invariant: a live rollup has seen every change of its quarter hour. It starts with an empty quarter hour, or from a stored
//! rollup that is current. Any other quarter hour, such as the one in which the node crashed, is left to its readers.

use std::collections::BTreeMap;

use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};

use super::aggregates::ExecutionAggregates;
use super::executions::{Flush, Transition};
use super::quarter_hours::QUARTER_HOUR;
use super::rollup::Rollup;
use super::rollup_cache::{load_quarter_hour, rows_of_quarter_hour};
use crate::persistence::failure::Failure;
use crate::ports::{Storage, Write};

/// The most tasks in one live rollup.
pub const LIVE_ROLLUP_TASKS_MAX: usize = 5_000;
/// The most tasks in all of them. Each takes about 1 KB.
const ALL_TASKS_MAX: usize = 20_000;
/// A past quarter hour without changes for this long is stored.
const QUIET: Span = Span::minutes(1);

/// A tenant and the start of a quarter hour.
type Key = (TenantId, Timestamp);

#[derive(Debug)]
struct LiveRollup {
    tasks: BTreeMap<TaskId, Rollup>,
    changed_at: Timestamp,
    /// The quarter hour's metrics as of the last flush, against which readers check the stored rollup.
    quarter_hour: ExecutionAggregates,
    /// Whether it went into a batch, and has not changed since.
    is_flushing: bool,
}

#[derive(Debug, Default)]
pub(super) struct LiveRollups {
    rollups: BTreeMap<Key, LiveRollup>,
    task_count: usize,
    /// The time of the last change.
    now: Timestamp,
}

impl LiveRollups {
    /// Starts to follow a quarter hour that is about to change, if that is possible.
    pub(super) fn follow(
        &mut self,
        key: Key,
        quarter_hour: &ExecutionAggregates,
        now: Timestamp,
        storage: &dyn Storage,
    ) -> Result<(), Failure> {
        if self.rollups.contains_key(&key) {
            return Ok(());
        }

        let (tenant, from) = key;
        let tasks = if quarter_hour.is_empty() {
            // An older quarter hour may have been pruned, and a backfill would fill the memory with them.
            (now.since(from.plus(QUARTER_HOUR)) < QUARTER_HOUR).then(BTreeMap::new)
        } else {
            let tasks_max = ALL_TASKS_MAX.saturating_sub(self.task_count).min(LIVE_ROLLUP_TASKS_MAX);
            load_quarter_hour(storage, tenant, from, quarter_hour, tasks_max)?
        };

        if let Some(tasks) = tasks {
            self.task_count += tasks.len();
            let quarter_hour = quarter_hour.clone();
            self.rollups.insert(key, LiveRollup { tasks, changed_at: now, quarter_hour, is_flushing: false });
        }
        Ok(())
    }

    pub(super) fn fold(&mut self, key: Key, transition: &Transition, now: Timestamp) {
        self.now = now;
        let Some(live) = self.rollups.get_mut(&key) else { return };
        live.changed_at = now;
        live.is_flushing = false;

        let known = live.tasks.len();
        let is_outdated = live.tasks.entry(transition.task).or_default().change(transition);
        self.task_count += live.tasks.len() - known;

        if is_outdated || live.tasks.len() > LIVE_ROLLUP_TASKS_MAX || self.task_count > ALL_TASKS_MAX {
            self.task_count -= live.tasks.len();
            self.rollups.remove(&key);
        }
    }

    pub(super) fn tasks(&self, key: Key) -> Option<&BTreeMap<TaskId, Rollup>> {
        Some(&self.rollups.get(&key)?.tasks)
    }

    /// Records the metrics with which a quarter hour is being written.
    pub(super) fn note_quarter_hour(&mut self, key: Key, quarter_hour: &ExecutionAggregates) {
        if let Some(live) = self.rollups.get_mut(&key) {
            live.quarter_hour.clone_from(quarter_hour);
        }
    }

    pub(super) fn flush_into(&mut self, flush: Flush, batch: &mut Vec<Write>) {
        for ((tenant, from), live) in &mut self.rollups {
            let is_quiet = self.now.since(live.changed_at.max(from.plus(QUARTER_HOUR))) >= QUIET;
            // Time goes back when a rebuild continues with the next tenant.
            let is_left_behind = live.changed_at.since(self.now) >= QUARTER_HOUR;
            if matches!(flush, Flush::Everything) || is_quiet || is_left_behind {
                batch.extend(rows_of_quarter_hour(*tenant, *from, &live.quarter_hour, &live.tasks));
                live.is_flushing = true;
            }
        }
    }

    pub(super) fn flushed(&mut self) {
        self.evict(&|_, live| live.is_flushing);
    }

    pub(super) fn forget(&mut self, tenant: TenantId) {
        self.evict(&|owner, _| owner == tenant);
    }

    fn evict(&mut self, is_evicted: &dyn Fn(TenantId, &LiveRollup) -> bool) {
        self.rollups.retain(|(tenant, _), live| !is_evicted(*tenant, live));
        self.task_count = self.rollups.values().map(|live| live.tasks.len()).sum();
    }
}

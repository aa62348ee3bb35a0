//! Execution summaries for metrics and for finding failed tasks. They are read from the indexes, without
//! loading execution rows.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::ops::Range;

use escapement_base::codec::{self, CodecError, Since};
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::state::Status;
use escapement_domain::executions::usage::Usage;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

use super::execution::ExecutionRow;
use super::executions::load;
use super::models::Models;
use crate::persistence::failure::Failure;
use crate::persistence::keys;
use crate::ports::{Storage, Tree};

/// Entries per storage scan.
const SCAN_BATCH: usize = 1_024;
/// Maximum size of an encoded summary.
const BYTES_MAX: usize = 128;

/// The fields of an execution that metrics need.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecutionMetrics {
    pub(super) status: Status,
    /// Attempts after the first one.
    pub(super) retries: u32,
    /// Resource usage of its processes.
    pub(super) usage: Option<Usage>,
    /// Milliseconds from its first attempt to its end, if it succeeded.
    pub(super) took: Option<u64>,
    /// Lateness in milliseconds, unless it is a backfill.
    pub(super) late: Option<u64>,
    /// The start delay in milliseconds.
    #[serde(with = "Since::<23>")]
    pub(super) delay: Option<u64>,
}

impl ExecutionMetrics {
    /// Summarizes an execution with the usage of its last attempt.
    pub(super) fn of(row: &ExecutionRow) -> Self {
        let took = row.final_duration().filter(|_| row.status == Status::Succeeded);
        Self {
            status: row.status,
            retries: row.retries(),
            usage: row.attempts.last().and_then(|attempt| attempt.usage),
            took: took.map(|took| took.0),
            late: row.lateness_ms(),
            // A row without a number may have to stay readable by an older release.
            delay: row.number.and(row.start_delay_ms()),
        }
    }

    /// Summarizes an execution with the usage of all attempts.
    #[must_use]
    pub fn whole(row: &ExecutionRow) -> Self {
        let used = row.attempts.iter().filter_map(|attempt| attempt.usage);
        Self { usage: used.reduce(combine_usage), ..Self::of(row) }
    }
}

/// The entry of an ended execution in the index of its task.
#[derive(Serialize, Deserialize)]
pub(super) struct TaskEntry {
    metrics: ExecutionMetrics,
    /// The record that has its [parameters](super::parameters), so that a search need not read the row. 0 if unknown.
    #[serde(with = "Since::<24>")]
    pub(super) parameters_record: u64,
}

impl TaskEntry {
    pub(super) fn encode(row: &ExecutionRow, record: Option<NonZeroU64>) -> Vec<u8> {
        let parameters_record = record.map_or(0, NonZeroU64::get);
        codec::encode(&Self { metrics: ExecutionMetrics::whole(row), parameters_record })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        codec::decode::<_, BYTES_MAX>("execution summary", bytes)
    }
}

/// Combines two usages: the sum of CPU time and the maximum of peak memory.
pub(super) fn combine_usage(one: Usage, other: Usage) -> Usage {
    Usage {
        cpu_ms: one.cpu_ms + other.cpu_ms,
        peak_memory_bytes: one.peak_memory_bytes.max(other.peak_memory_bytes),
    }
}

/// Extracts the scheduled time from an execution id.
pub(super) fn instant_of(id: ExecutionId) -> Timestamp {
    Timestamp(i64::try_from(id.0 >> 80).unwrap_or(i64::MAX))
}

/// Visits every execution of the given tasks in a range, with its scheduled time.
pub(super) fn each_of_tasks(
    models: &RwLock<Models>,
    storage: &dyn Storage,
    tenant: TenantId,
    tasks: &BTreeSet<TaskId>,
    range: Range<ExecutionId>,
    visit: &mut dyn FnMut(TaskId, Timestamp, &ExecutionMetrics),
) -> Result<(), Failure> {
    // Read memory first: a row flushed meanwhile is then in the storage, and is visited once.
    let of_tasks = |row: &ExecutionRow| tasks.contains(&row.task) && !row.id.is_step();
    let in_memory = models.read().executions.newest(tenant, range.clone(), of_tasks, usize::MAX);
    let known: BTreeSet<ExecutionId> = in_memory.iter().map(|row| row.id).collect();
    in_memory.iter().for_each(|row| visit(row.task, row.scheduled_at, &ExecutionMetrics::whole(row)));
    for task in tasks {
        for status in Status::ALL {
            let prefix = keys::task_status(tenant, *task, status);
            each(storage, Tree::TaskExecutions, prefix, &range, usize::MAX, |id, value| {
                if known.contains(&id) {
                    return Ok(());
                }
                let summary = if value.is_empty() {
                    load(storage, (tenant, id))?.as_ref().map(ExecutionMetrics::whole)
                } else {
                    let entry = TaskEntry::decode(value).map_err(|error| Failure::Row {
                        tree: Tree::TaskExecutions.name(),
                        detail: error.to_string(),
                    })?;
                    Some(entry.metrics)
                };
                summary.iter().for_each(|summary| visit(*task, instant_of(id), summary));
                Ok(())
            })?;
        }
    }
    Ok(())
}

/// Returns up to `limit` failed executions in a range with their tasks, newest first.
pub(super) fn failures(
    models: &RwLock<Models>,
    storage: &dyn Storage,
    tenant: TenantId,
    range: Range<ExecutionId>,
    limit: usize,
) -> Result<Vec<(ExecutionId, TaskId)>, Failure> {
    let has_failed = |row: &ExecutionRow| row.status.is_failure() && !row.id.is_step();
    let in_memory = models.read().executions.newest_with_status(
        tenant,
        range.clone(),
        Some(Status::Failed),
        &has_failed,
        limit,
    );
    let mut found: BTreeMap<ExecutionId, TaskId> =
        in_memory.into_iter().map(|row| (row.id, row.task)).collect_tree();
    for status in Status::FAILURES {
        let prefix = keys::status(tenant, status);
        each(storage, Tree::ExecutionStatuses, prefix, &range, limit, |id, task| {
            let task = match task.first_chunk() {
                Some(task) => Some(TaskId(u128::from_be_bytes(*task))),
                // An earlier release did not write it here.
                None => load(storage, (tenant, id))?.map(|row| row.task),
            };
            found.extend(task.map(|task| (id, task)));
            Ok(())
        })?;
    }
    Ok(found.into_iter().rev().take(limit).collect())
}

/// Visits the newest executions of an index, with their values.
fn each(
    storage: &dyn Storage,
    tree: Tree,
    prefix: Vec<u8>,
    range: &Range<ExecutionId>,
    mut limit: usize,
    mut visit: impl FnMut(ExecutionId, &[u8]) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let low = keys::with_execution(prefix.clone(), range.start);
    let mut high = keys::with_execution(prefix, range.end);
    while limit > 0 {
        let batch_size = limit.min(SCAN_BATCH);
        let pairs = storage.scan(tree, &low, &high, batch_size, true)?;
        for (key, value) in &pairs {
            keys::last_execution(key).map_or(Ok(()), |id| visit(id, value))?;
        }
        match pairs.last() {
            Some((oldest, _)) if pairs.len() == batch_size => high.clone_from(oldest),
            _ => break,
        }
        limit -= batch_size;
    }
    Ok(())
}

#[cfg(test)]
mod pins {
    use super::*;
    use crate::projection::aggregates::ExecutionAggregates;
    use crate::projection::models::Checkpoint;
    use crate::projection::statistics::Statistics;

    escapement_pins::pin!("read_models": ExecutionRow, Statistics, ExecutionAggregates, TaskEntry, Checkpoint);
}

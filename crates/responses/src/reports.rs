//! Execution statistics for a time range.

use std::collections::BTreeMap;
use std::time::Duration;

use escapement_base::collecting::CollectTree as _;
use escapement_service::insight::reports::statistics;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Execution statistics for a time range.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Statistics {
    /// The earliest scheduled time counted (inclusive). If more than 5,000 executions are counted, the
    /// requested range is widened to whole quarter hours.
    pub from: String,
    /// The end of the counted range (exclusive).
    pub to: String,
    /// The length of a step; null unless steps were requested.
    #[schema(required = true)]
    pub step: Option<String>,
    /// Statistics for all executions.
    pub total: Metrics,
    /// Statistics per step, in order.
    pub steps: Vec<TimeStep>,
    /// Statistics per task with executions, most failures first.
    pub tasks: Vec<TaskMetrics>,
    /// The number of tasks with executions beyond `limit`; null if there are too many to count.
    #[schema(required = true)]
    pub(crate) tasks_left_out: Option<usize>,
}

/// The statistics of one time step.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct TimeStep {
    /// The start time.
    pub at: String,
    /// The execution statistics.
    #[serde(rename = "figures")]
    pub metrics: Metrics,
}

/// The statistics of one task.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = TaskFigures)]
pub struct TaskMetrics {
    /// The task.
    pub task_id: String,
    /// Its name; null if it was deleted.
    #[schema(required = true)]
    pub task_name: Option<String>,
    /// The execution statistics.
    #[serde(rename = "figures")]
    pub metrics: Metrics,
}

/// Statistics for a set of executions.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Figures)]
pub struct Metrics {
    /// The number of executions.
    pub executions: u64,
    /// The number of executions per status. Zero counts are omitted.
    pub counts: BTreeMap<String, u64>,
    /// Successes divided by successes plus permanent failures, from 0 to 1; null if there are neither.
    #[schema(required = true)]
    pub success_rate: Option<f64>,
    /// Attempts after the first ones.
    pub retries: u64,
    /// The number of executions that succeeded after a retry.
    pub saved_by_retries: u64,
    /// Duration of successful executions, from the first attempt to the end; null if there are none.
    #[schema(required = true)]
    pub duration_ms: Option<Spread>,
    /// Lateness of fires, excluding backfills; null if there are none.
    #[schema(required = true)]
    pub lateness_ms: Option<Spread>,
    /// From being due to the first attempt, which includes waits for pools, limits and workers; null if none has started.
    #[serde(default)]
    pub start_delay_ms: Option<Spread>,
    /// Total CPU time of all attempts' programs; null if no program ran.
    #[schema(required = true)]
    pub cpu_seconds: Option<f64>,
    /// The highest peak memory of any program; null if no program ran.
    #[schema(required = true)]
    pub peak_memory_bytes: Option<u64>,
}

/// The 50th, 90th and 99th percentiles, overestimated by at most 1/32, and the maximum, in milliseconds.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[allow(missing_docs, reason = "field comments become part of the OpenAPI document")]
pub struct Spread {
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub max: u64,
}

impl From<statistics::Percentiles> for Spread {
    fn from(spread: statistics::Percentiles) -> Self {
        let statistics::Percentiles { p50, p90, p99, max } = spread;
        Self { p50, p90, p99, max }
    }
}

impl From<statistics::ExecutionAggregates> for Metrics {
    fn from(metrics: statistics::ExecutionAggregates) -> Self {
        let succeeded = metrics.succeeded();
        let failed = metrics.failed();
        let decided = succeeded + failed;
        Self {
            executions: metrics.count(),
            success_rate: (decided > 0).then(|| succeeded as f64 / decided as f64),
            retries: metrics.retries,
            saved_by_retries: metrics.saved,
            duration_ms: metrics.duration().map(Spread::from),
            start_delay_ms: metrics.start_delay().map(Spread::from),
            lateness_ms: metrics.lateness().map(Spread::from),
            cpu_seconds: metrics.usage.map(|used| Duration::from_millis(used.cpu_ms).as_secs_f64()),
            peak_memory_bytes: metrics.usage.map(|used| used.peak_memory_bytes),
            counts: metrics
                .by_status()
                .into_iter()
                .map(|(status, count)| (status.into(), count))
                .collect_tree(),
        }
    }
}

impl Statistics {
    /// Converts the result of a query, and lists at most `limit` tasks.
    pub fn of(query: &statistics::StatisticsQuery, found: statistics::Statistics, limit: usize) -> Self {
        Self {
            from: found.range.0.to_string(),
            to: found.range.1.to_string(),
            step: query.step.map(|step| step.to_string()),
            total: found.total.into(),
            steps: found
                .steps
                .into_iter()
                .map(|(at, metrics)| TimeStep { at: at.to_string(), metrics: metrics.into() })
                .collect(),
            tasks_left_out: found.left_out.map(|more| more + found.tasks.len().saturating_sub(limit)),
            tasks: found
                .tasks
                .into_iter()
                .take(limit)
                .map(|(task, task_name, metrics)| TaskMetrics {
                    task_id: task.to_string(),
                    task_name,
                    metrics: metrics.into(),
                })
                .collect(),
        }
    }
}

//! A report as CSV, with one line per task.

use escapement_domain::identifier::TaskId;
use escapement_formats::csv::{lines, optional_cell};

use super::Report;
use super::statistics::{ExecutionAggregates, Statistics};

const HEAD: &str = "task_id,task,runs,succeeded,failed,success_rate,retries,took_p50_ms,took_p90_ms,late_p99_ms,cpu_ms,peak_memory_bytes,start_delay_p99_ms";

impl Report {
    /// The report as CSV.
    #[must_use]
    pub fn table(&self) -> String {
        table(&self.now)
    }
}

/// The statistics of each task, as CSV.
pub fn table(found: &Statistics) -> String {
    let row = |(task, name, metrics): &(TaskId, Option<String>, ExecutionAggregates)| {
        let duration = metrics.duration();
        let lateness = metrics.lateness();
        vec![
            task.to_string(),
            optional_cell(name.as_ref()),
            metrics.count().to_string(),
            metrics.succeeded().to_string(),
            metrics.failed().to_string(),
            optional_cell(metrics.success_rate().map(|rate| format!("{:.3}", rate as f64 / 1_000.0))),
            metrics.retries.to_string(),
            optional_cell(duration.map(|duration| duration.p50)),
            optional_cell(duration.map(|duration| duration.p90)),
            optional_cell(lateness.map(|lateness| lateness.p99)),
            optional_cell(metrics.usage.map(|used| used.cpu_ms)),
            optional_cell(metrics.usage.map(|used| used.peak_memory_bytes)),
            optional_cell(metrics.start_delay().map(|delay| delay.p99)),
        ]
    };
    format!("{HEAD}\r\n{}", lines(&found.tasks.iter().map(row).collect()))
}

//! `statistics`: outcomes, durations and lateness of executions, per task.
//!
//! Does not contain: aggregation, which the node does.

use clap::Args;
use escapement_base::timestamp::Span;
use escapement_client::client::{Client, Request};
use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::screen::Screen;
use escapement_client::table::{Narrow, Table, shortened};
use escapement_responses::reports::{Metrics, Statistics};

use crate::context::date_range::{RangeEnd, parse_range_end, utc_days};

/// Durations of at least this many milliseconds are shown in whole seconds.
const SECONDS_ONLY: u64 = 10_000;

const EXAMPLES: &str = "Examples:
  escapement statistics                                  the last 24 hours
  escapement statistics --from 2026-03-01T00:00:00Z --to 2026-04-01T00:00:00Z --label team=qa
  escapement statistics --sort cpu                       the tasks with the most CPU time
  escapement statistics --output json | jq .total.success_rate

Tasks with the most failures come first, unless --sort is given. DURATION shows the 50th and 90th percentiles for successful executions, and LATE the 99th percentile of fire lateness. CPU is the total CPU time of all programs, and MEMORY the highest peak of any one.";

/// Show execution outcomes, durations and lateness
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub(crate) struct StatisticsOptions {
    /// Only executions scheduled on or after this day in UTC, or from this time on [default: a day before --to]
    #[arg(long, value_name = "DATE|TIME", value_parser = parse_range_end, allow_hyphen_values = true)]
    from: Option<RangeEnd>,
    /// Only executions scheduled up to and including this day in UTC, or before this time [default: now]
    #[arg(long, value_name = "DATE|TIME", value_parser = parse_range_end, allow_hyphen_values = true)]
    to: Option<RangeEnd>,
    /// Only tasks with this label, such as team=qa
    #[arg(long, value_name = "NAME=VALUE")]
    label: Option<String>,
    /// Sort tasks by number of failures or by CPU time
    #[arg(long, value_name = "BY", value_parser = ["failures", "cpu"])]
    sort: Option<String>,
}

impl StatisticsOptions {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let request = Request::get(["api", "statistics"])
            .query("from", self.from.map(|from| from.start(utc_days())))
            .query("to", self.to.map(|to| to.end(utc_days())))
            .query("label", self.label.as_ref())
            .query("sort", self.sort.as_ref())
            .slow();
        let response = client.execute(&request).await?;
        if screen.output == Output::Json {
            return screen.line(response.body.trim_end());
        }

        // Only executions carry the name of a deleted task. If that request fails, the id remains.
        let mut statistics: Statistics = response.parse()?;
        for task in statistics.tasks.iter_mut().filter(|task| task.task_name.is_none()) {
            let request = Request::get(["api", "executions", ""])
                .query("task_id", Some(&task.task_id))
                .query("limit", Some(1));
            let Ok(latest) = client.execute(&request).await else { break };
            task.task_name = latest.json()?["items"][0]["deleted_task_name"]
                .as_str()
                .map(|name| format!("{name} (deleted)"));
        }
        screen.formatted(&show(&statistics).to_string())
    }
}

fn show(statistics: &Statistics) -> Table {
    let headers = [
        "TASK",
        ">EXECUTIONS",
        ">FAILED",
        ">SUCCESS",
        ">RETRIES",
        ">MEDIAN DURATION",
        ">P90",
        ">LATENESS P99",
        ">START DELAY P99",
        ">CPU",
        ">MEMORY",
    ];
    let mut table = Table::new(headers).narrowing(&[
        Narrow::Hide("MEMORY"),
        Narrow::Hide("CPU"),
        Narrow::Hide("P90"),
        Narrow::Hide("RETRIES"),
        Narrow::Hide("LATENESS P99"),
        Narrow::Cut("TASK"),
    ]);
    for task in &statistics.tasks {
        let name = task.task_name.as_ref().unwrap_or(&task.task_id);
        table.row(row(shortened(name), &task.metrics));
    }
    table.row(row("all".into(), &statistics.total));
    table
}

fn row(name: String, metrics: &Metrics) -> [String; 11] {
    let count = |status: &str| metrics.counts.get(status).copied().unwrap_or_default();
    let failed = count("failed") + count("timed_out") + count("lost");
    let rate = metrics.success_rate;
    // Milliseconds are noise in long durations.
    let duration =
        |span: u64| Span(if span < SECONDS_ONLY { span } else { span / 1_000 * 1_000 }).to_string();

    let used = metrics.cpu_seconds.map(|seconds| duration((seconds * 1_000.0) as u64));
    let memory = metrics.peak_memory_bytes.map(|bytes| format!("{} MiB", bytes.div_ceil(1 << 20)));
    [
        name,
        metrics.executions.to_string(),
        failed.to_string(),
        // Rounded down, so that a task with any failure never shows 100 %.
        rate.map_or_else(String::new, |rate| format!("{:.1} %", (rate * 1_000.0).floor() / 10.0)),
        metrics.retries.to_string(),
        metrics.duration_ms.as_ref().map(|spread| duration(spread.p50)).unwrap_or_default(),
        metrics.duration_ms.as_ref().map(|spread| duration(spread.p90)).unwrap_or_default(),
        metrics.lateness_ms.as_ref().map(|spread| duration(spread.p99)).unwrap_or_default(),
        metrics.start_delay_ms.as_ref().map(|spread| duration(spread.p99)).unwrap_or_default(),
        used.unwrap_or_default(),
        memory.unwrap_or_default(),
    ]
}

#[cfg(test)]
mod tests {
    use escapement_client::fixtures::read;
    use serde_json::json;

    use super::*;

    #[test]
    fn one_failure_of_many_is_not_rounded_away() {
        let metrics = json!({
            "executions": 9_999, "counts": { "succeeded": 9_998, "failed": 1 }, "success_rate": 0.999_9, "retries": 2,
            "duration_ms": { "p50": 1_500, "p90": 61_234, "p99": 70_000, "max": 70_000 },
            "saved_by_retries": 0, "lateness_ms": null, "cpu_seconds": 75.25,
            "peak_memory_bytes": 2_097_153,
        });
        let statistics = json!({
            "from": "2026-03-01T00:00:00.000Z", "to": "2026-03-02T00:00:00.000Z", "total": metrics, "steps": [],
            "tasks": [{ "task_id": "7", "task_name": null, "figures": metrics }],
        });
        let expected =
            "TASK  EXECUTIONS  FAILED  SUCCESS  RETRIES  MEDIAN DURATION   P90  LATENESS P99  START DELAY P99    CPU  MEMORY
7           9999       1   99.9 %        2          1s500ms  1m1s                                 1m15s   3 MiB
all         9999       1   99.9 %        2          1s500ms  1m1s                                 1m15s   3 MiB
";
        assert_eq!(show(&read(statistics)).to_string(), expected);
    }
}

//! `bench storage`: fires at a steady rate and measures disk usage once it is stable.

use std::time::Duration;

use escapement_base::timestamp::Timestamp;
use escapement_client::client::Request;
use escapement_client::failure::Failure;
use escapement_client::progress::Progress;
use escapement_client::system::{self, Stopwatch};
use serde::Serialize;
use serde_json::{Value, json};

use super::fires::completion_timeout;
use super::load::{Load, creation_time, from_now, sleep_until};
use super::report::Report;
use super::statistics::{as_f64, rounded};

/// Interval for polling whether all executions have finished.
const POLL: Duration = Duration::from_millis(500);
/// Interval for polling disk usage, which nodes measure every few seconds.
const DISK_POLL_INTERVAL: Duration = Duration::from_secs(6);
/// Disk usage is stable after this many equal samples in a row.
const STABLE_SAMPLES: usize = 5;
/// Samples that differ by less are equal. Even an idle node adds a kilobyte to its read models twice a minute.
const STABLE_TOLERANCE_BYTES: u64 = 16 * 1024;
/// Maximum wait for stable disk usage.
const STABLE_TIMEOUT: Duration = Duration::from_secs(300);
/// The categories of disk usage that a node reports.
const KINDS: [&str; 5] = ["raft_log", "snapshots", "event_log", "read_models", "output"];

/// A node's total disk usage divided by the number of executions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub(crate) struct BytesPerExecution {
    raft_log: f64,
    snapshots: f64,
    event_log: f64,
    read_models: f64,
    output: f64,
    all: f64,
}

impl BytesPerExecution {
    fn of(disk_usage: [u64; KINDS.len()], executions: u64) -> Self {
        let each = |bytes: u64| rounded(as_f64(bytes) / as_f64(executions.max(1)));
        let [raft_log, snapshots, event_log, read_models, output] = disk_usage.map(each);
        Self { raft_log, snapshots, event_log, read_models, output, all: each(disk_usage.iter().sum()) }
    }
}

/// Runs the benchmark: `rate` tasks fire every second, `seconds` times each.
pub(crate) async fn measure(
    load: &Load,
    rate: u64,
    seconds: u64,
    report: &mut Report,
) -> Result<(), Failure> {
    let executions = rate.saturating_mul(seconds);
    let first = from_now(creation_time(rate));
    let (_, ended_before) = load.execution_counts().await?;
    let definition = |number| every_second(number, first, rate, seconds);
    report.bulk_per_second = Some(load.create_all("creating", rate, definition).await?);
    if system::now() >= first {
        return Err(Failure::stopped(
            "the tasks were not all created before they were due; nothing was measured",
        )
        .advise("use a lower --rate"));
    }
    let watch = Stopwatch::start();
    sleep_until(Timestamp(first.0.saturating_add(millis(seconds)))).await;
    let all_ended =
        load.wait_for_finished(ended_before, executions, completion_timeout(executions), POLL).await?;
    let (_, ended) = load.execution_counts().await?;
    report.seconds = watch.elapsed().as_secs_f64();
    (report.tasks, report.rate) = (Some(rate), Some(rate));
    report.per_second = Some(as_f64(ended - ended_before) / report.seconds);
    report.lost = Some(if all_ended { 0 } else { executions.saturating_sub(ended - ended_before) });
    report.doubled = Some((ended - ended_before).saturating_sub(executions));
    report.bytes_per_execution =
        Some(BytesPerExecution::of(stable_disk_usage(load).await?, ended - ended_before));
    Ok(())
}

fn millis(seconds: u64) -> i64 {
    i64::try_from(seconds.saturating_mul(1_000)).unwrap_or(i64::MAX)
}

/// One of `rate` staggered tasks that each fire every second, `times` times.
pub(crate) fn every_second(number: u64, first: Timestamp, rate: u64, times: u64) -> Value {
    let offset = i64::try_from(number * 1_000 / rate.max(1)).unwrap_or(0);
    json!({
        "name": format!("bench storage {number}"), "overlap": "allow", "max_runs": times,
        "start_at": first.to_string(),
        "trigger": { "type": "interval", "every": "1s", "anchor": Timestamp(first.0 + offset).to_string() },
        "action": { "type": "builtin", "operation": "noop" },
    })
}

/// Waits until disk usage is stable and returns it by category, averaged over the nodes.
async fn stable_disk_usage(load: &Load) -> Result<[u64; KINDS.len()], Failure> {
    let waited = Stopwatch::start();
    let mut progress = Progress::new("stable disk usage samples");
    let mut last = disk_usage(load).await?;
    let mut same = 0;
    while same < STABLE_SAMPLES && waited.elapsed() < STABLE_TIMEOUT {
        tokio::time::sleep(DISK_POLL_INTERVAL).await;
        let now = disk_usage(load).await?;
        let is_equal = now.iter().zip(last).all(|(now, last)| now.abs_diff(last) < STABLE_TOLERANCE_BYTES);
        same = if is_equal { same + 1 } else { 0 };
        last = now;
        progress.show(same as u64, STABLE_SAMPLES as u64);
    }
    progress.finish();
    Ok(last)
}

async fn disk_usage(load: &Load) -> Result<[u64; KINDS.len()], Failure> {
    let status = load.client().execute(&Request::get(["api", "cluster", "status"])).await?.json()?;
    let disks: Vec<&Value> =
        status["nodes"].as_array().into_iter().flatten().map(|node| &node["disk"]).collect();
    if disks.is_empty() || disks.iter().any(|disk| disk.is_null()) {
        return Err(Failure::stopped("a node does not report its disk usage"));
    }
    let mean =
        |kind: &str| disks.iter().filter_map(|disk| disk[kind].as_u64()).sum::<u64>() / disks.len() as u64;
    Ok(KINDS.map(mean))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_fire_in_turn_within_a_second() {
        let first = Timestamp(1_772_323_200_000);
        let anchors = [0, 1, 3].map(|number| every_second(number, first, 4, 9)["trigger"]["anchor"].clone());
        assert_eq!(
            anchors,
            ["2026-03-01T00:00:00.000Z", "2026-03-01T00:00:00.250Z", "2026-03-01T00:00:00.750Z"]
        );
    }

    #[test]
    fn everything_on_the_disk_counts() {
        let bytes = BytesPerExecution::of([10_000, 20_000, 30_000, 40_000, 5], 1_000);
        assert_eq!((bytes.raft_log, bytes.output, bytes.all), (10.0, 0.005, 100.005));
    }
}

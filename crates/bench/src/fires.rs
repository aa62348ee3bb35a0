//! `bench fires`: makes many tasks due at one instant, and measures the time until the last fire is
//! committed.

use std::collections::BTreeMap;
use std::time::Duration;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_client::failure::Failure;
use escapement_client::system::{self, Stopwatch};
use serde_json::{Value, json};

use super::load::{Fire, Load, from_now, sleep_until};
use super::report::Report;
use super::statistics::as_f64;

/// Number of tasks created first, to estimate how long creating the rest takes.
const PROBE: u64 = 2_000;
/// Minimum time until the due instant.
const LEAD_MIN: Duration = Duration::from_secs(5);
/// Safety factor on the creation time estimated by the probe.
const LEAD_FACTOR: f64 = 2.0;
/// Interval for polling whether all executions have finished.
const POLL: Duration = Duration::from_millis(250);
/// Interval for polling the committed count. It sets the resolution of the rate and the percentiles.
const COMMIT_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Completion timeout: this base, plus one second per `COMPLETION_TASKS_PER_SECOND` tasks.
const COMPLETION_TIMEOUT_BASE: Duration = Duration::from_secs(60);
const COMPLETION_TASKS_PER_SECOND: u64 = 200;

/// A no-op task that fires once.
pub(crate) fn once(name: &str, at: Timestamp) -> Value {
    json!({
        "name": name, "overlap": "skip",
        "trigger": { "type": "once", "at": at.to_string() },
        "action": { "type": "builtin", "operation": "noop" },
    })
}

/// Runs the benchmark.
pub(crate) async fn measure(load: &Load, tasks: u64, report: &mut Report) -> Result<(), Failure> {
    let (before, ended_before) = load.execution_counts().await?;
    let definition = |number, due| once(&format!("bench fire {number}"), due);
    let due = create_due_together(load, tasks, definition, report).await?;
    sleep_until(due).await;
    let seen = watch(load, before, tasks, due).await?;
    load.wait_for_finished(ended_before, tasks, completion_timeout(tasks), POLL).await?;
    let fires = load.fires(due, due, tasks).await?;
    report.p50_ms = seen.after(50);
    report.p99_ms = seen.after(99);
    summarize_fires(report, &fires, tasks, due, seen.all_at);
    Ok(())
}

/// Creates tasks that are all due at one instant, soon after the last is created, and returns that instant.
pub(crate) async fn create_due_together(
    load: &Load,
    tasks: u64,
    definition: impl Fn(u64, Timestamp) -> Value,
    report: &mut Report,
) -> Result<Timestamp, Failure> {
    let far = from_now(Duration::from_secs(86_400 * 365));
    let probed = load
        .create_all("probing", PROBE.min(tasks), |number| once(&format!("bench probe {number}"), far))
        .await?;
    let lead = Duration::from_secs_f64(as_f64(tasks) / probed * LEAD_FACTOR) + LEAD_MIN;
    let due = from_now(lead);
    let bulk_per_second = load.create_all("creating", tasks, |number| definition(number, due)).await?;
    if system::now() >= due {
        return Err(Failure::stopped(
            "the tasks were not all created before they were due; nothing was measured",
        )
        .advise("run it again; the machine was busier during the creation than during the probe"));
    }
    report.tasks = Some(tasks);
    report.bulk_per_second = Some(bulk_per_second);
    Ok(due)
}

/// The number of readable executions over time. An execution's own timestamp is set when the fire is
/// proposed, so only readability proves the commit.
#[derive(Debug, Default)]
struct CommitProgress {
    of: u64,
    /// Milliseconds since the due instant, and the number of executions readable by then.
    samples: Vec<(f64, u64)>,
    /// When all executions were readable.
    all_at: Option<Timestamp>,
}

impl CommitProgress {
    /// Milliseconds until `percent` of the executions were readable.
    fn after(&self, percent: u64) -> Option<f64> {
        let wanted = (self.of * percent).div_ceil(100);
        self.samples.iter().find(|(_, count)| *count >= wanted).map(|(after, _)| *after)
    }
}

/// Polls until `of` executions beyond `before` are readable.
async fn watch(load: &Load, before: u64, of: u64, due: Timestamp) -> Result<CommitProgress, Failure> {
    let waited = Stopwatch::start();
    let timeout = completion_timeout(of);
    let mut seen = CommitProgress { of, ..CommitProgress::default() };
    while waited.elapsed() < timeout {
        let count = load.execution_counts().await?.0.saturating_sub(before);
        let now = system::now();
        seen.samples.push((as_f64(now.since(due).0), count));
        if count >= of {
            seen.all_at = Some(now);
            break;
        }
        tokio::time::sleep(COMMIT_POLL_INTERVAL).await;
    }
    Ok(seen)
}

/// How long `tasks` fires may take.
pub(crate) fn completion_timeout(tasks: u64) -> Duration {
    COMPLETION_TIMEOUT_BASE + Duration::from_secs(tasks / COMPLETION_TASKS_PER_SECOND)
}

/// Fills in the report for `tasks` fires due from `first_due` on. `seen` is the time by which all were
/// committed, if known.
pub(crate) fn summarize_fires(
    report: &mut Report,
    fires: &[Fire],
    tasks: u64,
    first_due: Timestamp,
    seen: Option<Timestamp>,
) {
    let mut by_occurrence: BTreeMap<(TaskId, Option<u64>), u64> = BTreeMap::new();
    let mut early = 0;
    for fire in fires {
        *by_occurrence.entry((fire.task, fire.timer)).or_default() += 1;
        early += u64::from(fire.fired_at < fire.scheduled_at);
    }
    let per_second = |last: Option<Timestamp>, count: usize| {
        let millis = last?.since(first_due).0.max(1);
        Some(as_f64(count as u64) * 1_000.0 / as_f64(millis))
    };
    let last_fire = fires.iter().map(|fire| fire.fired_at).max().max(seen);
    let ends: Vec<Timestamp> = fires.iter().filter_map(|fire| fire.finished_at).collect();
    report.seconds = last_fire.map_or(0.0, |last| as_f64(last.since(first_due).0) / 1_000.0);
    report.per_second = per_second(last_fire, fires.len());
    report.completed_per_second = per_second(ends.iter().copied().max(), ends.len());
    report.lost = Some(tasks.saturating_sub(by_occurrence.len() as u64));
    report.doubled = Some(by_occurrence.values().map(|count| count - 1).sum());
    report.early = Some(early);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fire(task: u128, scheduled_at: i64, fired_at: i64) -> Fire {
        Fire {
            task: TaskId(task),
            timer: None,
            scheduled_at: Timestamp(scheduled_at),
            fired_at: Timestamp(fired_at),
            begun_at: None,
            finished_at: Some(Timestamp(fired_at + 100)),
        }
    }

    #[test]
    fn the_rate_counts_readable_executions() {
        let mut report = Report::default();
        let fires: Vec<Fire> = (0..1_000)
            .map(|task| fire(task, 1_000, 1_000 + i64::try_from(task / 2).expect("small")))
            .collect();
        summarize_fires(&mut report, &fires, 1_000, Timestamp(1_000), Some(Timestamp(2_000)));
        assert_eq!((report.lost, report.doubled, report.early), (Some(0), Some(0), Some(0)));
        assert_eq!(report.per_second.map(f64::round), Some(1_000.0));
        assert!(report.completed_per_second > report.per_second);
    }

    #[test]
    fn lost_duplicate_and_early_fires_are_counted() {
        let mut report = Report::default();
        summarize_fires(
            &mut report,
            &[fire(1, 1_000, 1_001), fire(1, 1_000, 1_002), fire(2, 1_000, 999)],
            4,
            Timestamp(1_000),
            None,
        );
        assert_eq!((report.lost, report.doubled, report.early), (Some(2), Some(1), Some(1)));
    }

    #[test]
    fn without_fires_all_count_as_lost() {
        let mut report = Report::default();
        summarize_fires(&mut report, &[], 4, Timestamp(1_000), None);
        assert_eq!((report.lost, report.per_second), (Some(4), None));
    }

    #[test]
    fn a_percentile_is_the_time_until_that_share_is_readable() {
        let samples = vec![(3.0, 0), (14.0, 499), (25.0, 500), (36.0, 989), (47.0, 1_000)];
        let seen = CommitProgress { of: 1_000, samples, all_at: None };
        assert_eq!((seen.after(50), seen.after(99)), (Some(25.0), Some(47.0)));
        assert_eq!(CommitProgress { of: 4, ..CommitProgress::default() }.after(50), None);
    }
}

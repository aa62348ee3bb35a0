//! `bench lateness`: fires at a steady rate and measures the delay until each first attempt starts, which is
//! never before the fire is committed.

use std::time::Duration;

use escapement_base::timestamp::Timestamp;
use escapement_client::failure::Failure;
use escapement_client::system;

use super::fires::{completion_timeout, once, summarize_fires};
use super::load::{Fire, Load, creation_time, from_now, sleep_until};
use super::report::Report;
use super::statistics::{Samples, as_f64};

/// Interval for polling whether all tasks have fired.
const POLL: Duration = Duration::from_millis(500);

/// Runs the benchmark.
pub(crate) async fn measure(
    load: &Load,
    rate: u64,
    seconds: u64,
    report: &mut Report,
) -> Result<(), Failure> {
    let tasks = rate.saturating_mul(seconds);
    if tasks > super::TASKS_MAX {
        return Err(Failure::Usage(format!(
            "--rate times --seconds is more than {} tasks",
            super::TASKS_MAX
        )));
    }
    let first = from_now(creation_time(tasks));
    let (_, ended_before) = load.execution_counts().await?;
    let definition = |number| once(&format!("bench lateness {number}"), due(first, number, rate));
    report.bulk_per_second = Some(load.create_all("creating", tasks, definition).await?);
    if system::now() >= first {
        return Err(Failure::stopped(
            "the tasks were not all created before the first was due; nothing was measured",
        )
        .advise("use a lower --rate or fewer --seconds"));
    }
    let last = due(first, tasks - 1, rate);
    sleep_until(last).await;
    load.wait_for_finished(ended_before, tasks, completion_timeout(tasks), POLL).await?;
    let fires = load.fires(first, last, tasks).await?;
    (report.tasks, report.rate) = (Some(tasks), Some(rate));
    let mut lateness = Samples::default();
    fires.iter().filter_map(late_by).for_each(|late| lateness.add(late));
    (report.p50_ms, report.p99_ms) = lateness.p50_p99().unzip();
    summarize_fires(report, &fires, tasks, first, fires.iter().filter_map(|fire| fire.begun_at).max());
    report.seconds = as_f64(seconds);
    Ok(())
}

/// Milliseconds from the scheduled time to the start of the first attempt. The leader's timestamp alone would
/// precede the commit.
pub(crate) fn late_by(fire: &Fire) -> Option<f64> {
    Some(as_f64(fire.begun_at?.max(fire.fired_at).since(fire.scheduled_at).0))
}

/// The due time of task `number`, at `rate` tasks per second.
pub(crate) fn due(first: Timestamp, number: u64, rate: u64) -> Timestamp {
    Timestamp(first.0 + i64::try_from(u128::from(number) * 1_000 / u128::from(rate)).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fire_is_late_until_its_attempt_begins() {
        let at = |begun_at| Fire {
            task: escapement_base::identifier::TaskId(1),
            timer: None,
            scheduled_at: Timestamp(1_000),
            fired_at: Timestamp(1_001),
            begun_at,
            finished_at: None,
        };
        assert_eq!(late_by(&at(Some(Timestamp(1_007)))), Some(7.0));
        assert_eq!(late_by(&at(None)), None, "an execution that never started is not measured");
    }

    #[test]
    fn fires_are_spread_evenly() {
        let first = Timestamp(1_000);
        assert_eq!(
            [0, 1, 2, 3, 4].map(|number| due(first, number, 3).0),
            [1_000, 1_333, 1_666, 2_000, 2_333]
        );
        assert_eq!(due(first, 3_999, 2_000).0, 2_999);
    }
}

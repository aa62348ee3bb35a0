//! `bench calls`: makes many HTTP tasks due at one instant, and measures the time until the last call has
//! completed.

use std::time::Duration;

use escapement_base::timestamp::Timestamp;
use escapement_client::failure::Failure;

use super::fires::{completion_timeout, create_due_together, summarize_fires};
use super::load::{Load, sleep_until};
use super::report::Report;
use super::statistics::{Samples, as_f64};
use super::target::Target;

const POLL: Duration = Duration::from_millis(250);

/// Runs the benchmark.
pub(crate) async fn measure(load: &Load, tasks: u64, report: &mut Report) -> Result<(), Failure> {
    let target = Target::start(Duration::ZERO).await?;
    let (_, ended_before) = load.execution_counts().await?;
    let definition = |number, due| target.task(&format!("bench call {number}"), due);
    let due = create_due_together(load, tasks, definition, report).await?;
    await_calls(load, &target, due, ended_before, tasks, report).await
}

/// Waits for `tasks` calls that are due at one instant, and reports them.
pub(crate) async fn await_calls(
    load: &Load,
    target: &Target,
    due: Timestamp,
    ended_before: u64,
    tasks: u64,
    report: &mut Report,
) -> Result<(), Failure> {
    sleep_until(due).await;
    load.wait_for_finished(ended_before, tasks, completion_timeout(tasks), POLL).await?;
    let fires = load.fires(due, due, tasks).await?;
    let finishes = || fires.iter().filter_map(|fire| fire.finished_at);
    summarize_fires(report, &fires, tasks, due, finishes().max());
    let mut delays = Samples::default();
    finishes().for_each(|finish| delays.add(as_f64(finish.since(due).0)));
    (report.p50_ms, report.p99_ms) = delays.p50_p99().unzip();
    // A failed execution finishes too, so only the target knows that every call arrived.
    report.lost = report.lost.max(Some(tasks.saturating_sub(target.completed())));
    report.doubled = report.doubled.max(Some(target.completed().saturating_sub(tasks)));
    Ok(())
}

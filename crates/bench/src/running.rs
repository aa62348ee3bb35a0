//! `bench running`: measures the memory of many concurrent attempts on one node, each calling a target that
//! takes ten seconds.

use std::time::Duration;

use escapement_client::failure::Failure;
use escapement_client::progress::Progress;

use super::fires::{completion_timeout, summarize_fires};
use super::load::{Load, creation_time, from_now, sleep_until};
use super::nodes::Nodes;
use super::report::Report;
use super::target::Target;

/// The target's response delay.
const TARGET_DELAY: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(100);

/// Runs the benchmark. Node memory is read when all calls have arrived and none has completed.
pub(crate) async fn measure(
    load: &Load,
    tasks: u64,
    nodes: Option<&Nodes>,
    report: &mut Report,
) -> Result<(), Failure> {
    let target = Target::start(TARGET_DELAY).await?;
    let due = from_now(creation_time(tasks));
    let (_, ended_before) = load.execution_counts().await?;
    let definition = |number| target.task(&format!("bench running {number}"), due);
    report.bulk_per_second = Some(load.create_all("creating", tasks, definition).await?);
    sleep_until(due).await;
    let mut progress = Progress::new("calls at once");
    while target.peak() < tasks && target.completed() == 0 {
        progress.show(target.peak(), tasks);
        tokio::time::sleep(POLL).await;
    }
    report.memory_mib = nodes.and_then(Nodes::memory_mib);
    load.wait_for_finished(ended_before, tasks, completion_timeout(tasks), POLL).await?;
    let fires = load.fires(due, due, tasks).await?;
    report.tasks = Some(tasks);
    report.at_once = Some(target.peak());
    summarize_fires(report, &fires, tasks, due, fires.iter().filter_map(|fire| fire.begun_at).max());
    Ok(())
}

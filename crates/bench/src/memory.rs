//! `bench memory` and `bench restart`: memory use with many idle tasks, and recovery time after `kill -9`.

use std::time::Duration;

use escapement_client::client::Request;
use escapement_client::failure::Failure;
use escapement_client::system::Stopwatch;
use serde_json::{Value, json};

use super::load::Load;
use super::nodes::Nodes;
use super::report::Report;
use super::statistics::as_f64;

/// How long nodes may settle before their memory is read.
pub(crate) const SETTLE_TIME: Duration = Duration::from_secs(5);
pub(crate) const BYTES_PER_MIB: f64 = 1_048_576.0;
/// Timeout for the first response after the nodes are ready.
const FIRST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// Creates `tasks` tasks, each with its own schedule that is not due soon.
pub(crate) async fn fill(
    load: &Load,
    tasks: u64,
    nodes: Option<&Nodes>,
    report: &mut Report,
) -> Result<(), Failure> {
    let before = nodes.and_then(Nodes::memory_mib);
    let watch = Stopwatch::start();
    let per_second = load.create_all("creating", tasks, definition).await?;
    report.seconds = watch.elapsed().as_secs_f64();
    tokio::time::sleep(SETTLE_TIME).await;
    let after = nodes.and_then(Nodes::memory_mib);
    report.tasks = Some(tasks);
    report.bulk_per_second = Some(per_second);
    report.per_second = Some(per_second);
    let grown = before.zip(after).map(|(before, after)| after - before);
    report.bytes_per_task =
        grown.map(|mib| mib * BYTES_PER_MIB / as_f64(tasks) / as_f64(report.nodes.max(1)));
    Ok(())
}

/// Kills all nodes at once, restarts them, and waits for readiness and the first response.
pub(crate) async fn restart(load: &Load, nodes: &mut Nodes, report: &mut Report) -> Result<(), Failure> {
    nodes.kill();
    let watch = Stopwatch::start();
    nodes.start().await?;
    report.ready_ms = Some(watch.elapsed_ms());
    let request = Request::get(["api", "scheduled-tasks", ""]).query("limit", Some(1));
    loop {
        match load.client().execute(&request).await {
            Ok(response) => {
                report.first_answer_ms = Some(watch.elapsed_ms());
                let kept = response.json()?["items"].as_array().is_some_and(|items| !items.is_empty());
                report.lost = Some(if kept { 0 } else { report.tasks.unwrap_or_default() });
                return Ok(());
            }
            Err(failure) if watch.elapsed() > FIRST_RESPONSE_TIMEOUT => return Err(failure),
            Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    }
}

/// A realistic task, due at some minute of New Year's Day.
pub(crate) fn definition(number: u64) -> Value {
    json!({
        "name": format!("bench task {number}"),
        "kind": "maintenance",
        "trigger": { "type": "cron", "expression": format!("{} {} 1 1 *", number % 60, number / 60 % 24), "timezone": "Europe/Berlin" },
        "action": { "type": "builtin", "operation": "noop" },
        "labels": { "team": format!("team-{}", number % 100) },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_definition_is_a_minute_of_the_year() {
        assert_eq!(definition(0)["trigger"]["expression"], "0 0 1 1 *");
        assert_eq!(definition(1_439)["trigger"]["expression"], "59 23 1 1 *");
        assert_eq!(definition(1_440)["trigger"]["expression"], "0 0 1 1 *");
    }
}

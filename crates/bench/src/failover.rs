//! `bench failover`: repeatedly kills the leader while tasks fire, and measures the time from each kill until
//! a later fire is readable.

use std::collections::BTreeSet;
use std::time::Duration;

use escapement_base::collecting::CollectTree as _;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_client::client::Request;
use escapement_client::failure::Failure;
use escapement_client::progress::Progress;
use escapement_client::system::{self, Stopwatch};
use serde_json::{Value, json};

use super::load::{Load, from_now, sleep_until};
use super::nodes::Nodes;
use super::report::Report;
use super::statistics::Samples;

/// Tasks that each fire every second, evenly spread.
const TASKS: u64 = 50;
/// Interval for polling for a new fire.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long all nodes run between two kills, and after the last one.
const STABLE_PERIOD: Duration = Duration::from_secs(1);
/// Maximum time without a fire.
const FIRE_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs the benchmark.
pub(crate) async fn measure(
    load: &Load,
    kills: u64,
    nodes: &mut Nodes,
    report: &mut Report,
) -> Result<(), Failure> {
    load.create_all("creating", TASKS, definition).await?;
    let first = from_now(POLL_INTERVAL);
    let whole = Stopwatch::start();
    let mut gaps = Samples::default();
    let mut progress = Progress::new("leaders killed");
    for killed in 1..=kills {
        sleep_until(from_now(STABLE_PERIOD)).await;
        let status = load.client().execute(&Request::get(["api", "cluster", "status"])).await?.json()?;
        let leader =
            status["leader"].as_u64().ok_or_else(|| Failure::stopped("the cluster has no leader"))?;
        let gap = Stopwatch::start();
        nodes.kill_one(leader);
        await_fire(load, Timestamp(system::now().0 + 1)).await?;
        gaps.add(gap.elapsed_ms());
        nodes.start().await?;
        progress.show(killed, kills);
    }
    let seconds = whole.elapsed().as_secs();
    await_fire(load, from_now(STABLE_PERIOD)).await?;
    let fires = load.fires(first, first.plus(Span(seconds * 1_000 - 1)), seconds * TASKS).await?;
    let occurrences: BTreeSet<_> = fires.iter().map(|fire| (fire.task, fire.scheduled_at)).collect_tree();
    report.tasks = Some(TASKS);
    report.seconds = whole.elapsed().as_secs_f64();
    (report.p50_ms, report.p99_ms) = gaps.p50_p99().unzip();
    report.lost = Some((seconds * TASKS).saturating_sub(occurrences.len() as u64));
    report.doubled = Some((fires.len() - occurrences.len()) as u64);
    Ok(())
}

/// Waits until any node has an execution for this instant or a later one.
async fn await_fire(load: &Load, from: Timestamp) -> Result<(), Failure> {
    let request = Request::get(["api", "executions", ""]).query("from", Some(from)).query("limit", Some(1));
    let waited = Stopwatch::start();
    while waited.elapsed() < FIRE_TIMEOUT {
        if let Ok((_, _, body)) = load.client().execute_once(&request).await
            && serde_json::from_str::<Value>(&body).is_ok_and(|page| page["items"][0].is_object())
        {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(Failure::stopped(format!("nothing fired for {} s", FIRE_TIMEOUT.as_secs())))
}

fn definition(number: u64) -> Value {
    let anchor = Timestamp::MIN.plus(Span(number * 1_000 / TASKS));
    json!({
        "name": format!("bench failover {number}"), "overlap": "allow",
        "trigger": { "type": "interval", "every": "1s", "anchor": anchor.to_string() },
        "action": { "type": "builtin", "operation": "noop" },
    })
}

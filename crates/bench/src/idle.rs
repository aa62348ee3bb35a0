//! `bench idle`: measures what external workers that long-poll an empty queue cost the nodes.

use std::time::Duration;

use escapement_client::client::Request;
use escapement_client::failure::Failure;
use escapement_client::progress::Progress;
use escapement_client::system::Stopwatch;
use futures::stream::{FuturesUnordered, StreamExt};
use reqwest::StatusCode;
use serde_json::json;

use super::load::Load;
use super::nodes::Nodes;
use super::report::Report;
use super::statistics::as_f64;

/// Number of connections opened per batch.
const CONNECT_BATCH_SIZE: usize = 200;
/// Time for the nodes to settle before they are sampled.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// Time allowed for the response after a poll's wait has ended.
const RESPONSE_MARGIN: Duration = Duration::from_secs(20);
const BYTES_PER_MIB: f64 = 1_048_576.0;

/// Measures what `clients` long polls cost for `seconds`.
pub(crate) async fn measure(
    load: &Load,
    clients: u64,
    seconds: u64,
    nodes: Option<&Nodes>,
    report: &mut Report,
) -> Result<(), Failure> {
    let before = nodes.and_then(Nodes::memory_mib);
    let wait = Duration::from_secs(seconds) + SETTLE_TIME + Duration::from_secs(clients / 500);
    let mut progress = Progress::new("workers waiting");
    let mut polls = FuturesUnordered::new();
    for number in 0..clients {
        polls.push(poll(load, number, wait));
        if polls.len().is_multiple_of(CONNECT_BATCH_SIZE) {
            // Drive the futures between batches, so that they do not all connect at once.
            let _ = tokio::time::timeout(Duration::from_millis(50), polls.next()).await;
            progress.show(number, clients);
        }
    }
    let _ = tokio::time::timeout(SETTLE_TIME, polls.next()).await;
    let used = nodes.and_then(Nodes::cpu_seconds);
    let watch = Stopwatch::start();
    let early = tokio::time::timeout(Duration::from_secs(seconds), polls.next()).await;
    let elapsed = watch.elapsed().as_secs_f64();
    let spent = nodes.and_then(Nodes::cpu_seconds).zip(used).map(|(after, before)| after - before);
    report.memory_mib = nodes.and_then(Nodes::memory_mib);
    if let Ok(Some(ended)) = early {
        ended?;
        return Err(Failure::stopped("a worker's long poll returned early"));
    }
    let mut completed = 0;
    while let Some(ended) = polls.next().await {
        ended?;
        completed += 1;
        progress.show(completed, clients);
    }
    report.clients = Some(clients);
    report.seconds = elapsed;
    report.cpu_percent = spent.map(|spent| spent / elapsed * 100.0);
    let grown = before.zip(report.memory_mib).map(|(before, after)| after - before);
    report.bytes_per_client = grown.map(|mib| mib * BYTES_PER_MIB / as_f64(clients.max(1)));
    Ok(())
}

/// One worker's long poll, which returns no work.
async fn poll(load: &Load, number: u64, wait: Duration) -> Result<(), Failure> {
    let body =
        json!({ "worker": format!("idle-{number}"), "max": 1, "wait": format!("{}s", wait.as_secs()) });
    let request = Request::post(["api", "workers", "idle", "lease"]).body(body.to_string());
    let (status, _, body) = load.client().execute_once(&request.timeout(wait + RESPONSE_MARGIN)).await?;
    match status {
        StatusCode::OK => Ok(()),
        other => Err(Failure::stopped(format!("a worker's long poll failed with {other}: {body}"))),
    }
}

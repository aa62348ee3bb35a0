//! Closed-loop clients: each sends one request at a time for a fixed duration and records the latency.

use std::time::Duration;

use escapement_client::failure::Failure;
use escapement_client::system::Stopwatch;
use futures::future::try_join_all;

use super::load::Load;
use super::report::Report;
use super::session::{CallOutcome, Session};
use super::statistics::{Samples, as_f64};

/// Delay after a busy response without `Retry-After`.
const DEFAULT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Runs the clients and reports the rate and latency of successful calls. `call` receives the client number
/// and the call number.
pub(crate) async fn run(
    load: &Load,
    clients: u64,
    seconds: u64,
    report: &mut Report,
    call: impl AsyncFn(&mut Session, u64, u64) -> Result<CallOutcome, Failure>,
) -> Result<(), Failure> {
    let mut sessions = Vec::new();
    for _ in 0..clients {
        sessions.push(load.session().await?);
    }
    let watch = Stopwatch::start();
    let duration = Duration::from_secs(seconds);
    let call = &call;
    let clients = sessions.into_iter().zip(0..).map(|(mut session, client)| async move {
        let mut latency = Samples::default();
        let mut refused = 0;
        for number in (0..).take_while(|_| watch.elapsed() < duration) {
            let one = Stopwatch::start();
            match call(&mut session, client, number).await? {
                CallOutcome::Done => latency.add(one.elapsed_ms()),
                CallOutcome::Busy(wait) => {
                    refused += 1;
                    tokio::time::sleep(wait.map_or(DEFAULT_RETRY_DELAY, |wait| wait.min(duration))).await;
                }
            }
        }
        Ok::<_, Failure>((latency, refused))
    });
    let results = try_join_all(clients).await?;
    report.seconds = watch.elapsed().as_secs_f64();
    report.clients = Some(results.len() as u64);
    report.refused = Some(results.iter().map(|(_, refused)| refused).sum());
    let mut latency = Samples::default();
    results.into_iter().for_each(|(one, _)| latency.merge(one));
    report.per_second = Some(as_f64(latency.count()) / report.seconds);
    (report.p50_ms, report.p99_ms) = latency.p50_p99().unzip();
    Ok(())
}

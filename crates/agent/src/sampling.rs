//! Measures a host and its programs, and reports that to a node. Samples never reach the log.

use std::path::{Path, PathBuf};
use std::time::Duration;

use escapement_actors::host_samples::{HostSample, SAMPLE_INTERVAL};
use escapement_executor::running_programs;
use serde::Deserialize;
use tokio::sync::watch;

use super::cluster::{HttpCluster, body_of};
use super::disk::{disk_space, paced};
use super::memory::memory_available;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 1024;
/// The pause after a refusal, which the node logs.
const REFUSED_INTERVAL: Duration = Duration::from_secs(60);

/// Samples this host on a thread, because its disk may hang. The thread ends with the receiver.
pub fn sample_host(data: PathBuf) -> watch::Receiver<HostSample> {
    let (sender, receiver) = watch::channel(HostSample::default());
    let work = move || loop {
        let (sample, pause) = paced(|| measure(&data));
        if sender.send(sample).is_err() {
            return;
        }
        std::thread::sleep(pause.max(SAMPLE_INTERVAL));
    };
    if let Err(error) = std::thread::Builder::new().name("samples".into()).spawn(work) {
        tracing::warn!(%error, "cannot start a thread, so this host reports no load, memory or disk space");
    }
    receiver
}

fn measure(data: &Path) -> HostSample {
    let read = |file| std::fs::read_to_string(file).unwrap_or_default();
    HostSample {
        load: load_in(&read("/proc/loadavg"), &read("/proc/stat")),
        memory_free: memory_available(Path::new("/")),
        disk_free: disk_space(data).ok().map(|space| space.free),
        programs: running_programs::measure(),
        addresses: Vec::new(),
    }
}

/// The load average covers the whole machine, so it is divided by all processors, and not by those of this process.
fn load_in(averages: &str, statistics: &str) -> Option<f64> {
    let load: f64 = averages.split_whitespace().next()?.parse().ok()?;
    let processors =
        statistics.lines().filter(|line| line.starts_with("cpu") && !line.starts_with("cpu ")).count();
    (processors > 0).then(|| (load / processors as f64 * 100.0).round() / 100.0)
}

#[derive(Deserialize)]
struct Receipt {
    interval_ms: u64,
}

/// Sends each sample for as long as the agent runs. A failure is left to the heartbeat, which fails over.
pub(crate) async fn report_samples(cluster: HttpCluster, data: PathBuf) {
    let mut samples = sample_host(data);
    let mut is_measured = samples.changed().await.is_ok();
    while is_measured {
        let sample =
            HostSample { addresses: cluster.nodes.authorities(), ..samples.borrow_and_update().clone() };
        let build = |client: &reqwest::Client, url| {
            client.post(url).bearer_auth(cluster.key.expose()).timeout(REQUEST_TIMEOUT).json(&sample)
        };

        let pause = match cluster.nodes.send_once(&["samples"], build).await {
            Ok(response) => {
                let body = body_of(response, RESPONSE_BYTES_MAX).await.unwrap_or_default();
                let interval = serde_json::from_slice(&body).map_or(0, |it: Receipt| it.interval_ms);
                Duration::from_millis(interval).saturating_sub(SAMPLE_INTERVAL)
            }
            Err(super::RequestError::Refused { .. }) => REFUSED_INTERVAL,
            Err(super::RequestError::Unavailable(_)) => Duration::ZERO,
        };
        let next_sample = async {
            tokio::time::sleep(pause).await;
            samples.changed().await.is_ok()
        };
        // New addresses are reported at once, because `cluster remove-node` warns of agents that know too few.
        is_measured = tokio::select! {
            is_measured = next_sample => is_measured,
            () = cluster.nodes.addresses_changed.notified() => true,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_is_per_processor() {
        assert_eq!(load_in("3.00 0.40 0.10 2/300 77\n", "cpu  1 2\ncpu0 1\ncpu1 1\nintr 5\n"), Some(1.5));
        assert_eq!(load_in("", ""), None);
    }
}

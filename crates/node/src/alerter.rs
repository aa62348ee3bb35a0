//! Evaluates the tenants' alert rules while this node is the leader, and samples the disks on every node.
//! Does not contain: the metrics or the rules.

use std::time::Duration;

use escapement_actors::ports::Leadership;
use escapement_service::Service;
use escapement_service::monitoring::alerts::{DISK_SAMPLE_INTERVAL, ResultWatch};
use tokio::sync::watch;

/// Minimum interval between evaluations.
const EVALUATION_INTERVAL: Duration = Duration::from_secs(5);
/// The pause is at least this many times as long as the last evaluation, which bounds the load.
const PAUSE_FACTOR: u32 = 20;
/// Minimum interval between checks of new results. A check reads nothing unless there are new events.
const RESULT_INTERVAL: Duration = Duration::from_secs(1);
/// Lower than [`PAUSE_FACTOR`], because these checks must keep up with the event log.
const RESULT_PAUSE_FACTOR: u32 = 2;

/// Evaluates the rules periodically whenever this node is the leader.
pub(crate) async fn evaluate_alerts_periodically(service: Service, leadership: watch::Receiver<Leadership>) {
    tokio::select! {
        biased;
        () = evaluate_while_leading(&service, leadership.clone()) => {}
        () = check_results_while_leading(&service, leadership) => {}
        () = sample_disks(&service) => {}
    }
}

async fn sample_disks(service: &Service) {
    loop {
        tokio::time::sleep(DISK_SAMPLE_INTERVAL).await;
        service.alert_service().sample_disks().await;
    }
}

async fn evaluate_while_leading(service: &Service, mut leadership: watch::Receiver<Leadership>) {
    while leadership.wait_for(|now| now.leading).await.is_ok() {
        let started = service.clock().monotonic();
        service.alert_service().check_all_alerts().await;
        let elapsed = service.clock().monotonic().saturating_sub(started);
        tokio::time::sleep(EVALUATION_INTERVAL.max(elapsed * PAUSE_FACTOR)).await;
    }
}

async fn check_results_while_leading(service: &Service, mut leadership: watch::Receiver<Leadership>) {
    let mut results = ResultWatch::default();
    let mut watched_term = None;
    while let Ok(term) = leadership.wait_for(|now| now.leading).await.map(|now| now.term) {
        // Another leader may have evaluated results since this node last led.
        if watched_term.replace(term) != Some(term) {
            results = ResultWatch::default();
        }

        let started = service.clock().monotonic();
        service.alert_service().check_results(&mut results).await;
        let elapsed = service.clock().monotonic().saturating_sub(started);
        tokio::time::sleep(RESULT_INTERVAL.max(elapsed * RESULT_PAUSE_FACTOR)).await;
    }
}

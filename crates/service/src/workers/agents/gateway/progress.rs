//! Records the progress that attempts report in the output that this node receives.

use std::sync::Arc;
use std::time::Duration;

use escapement_base::codec::Since;
use escapement_base::limits::RESULTS_PER_COMMAND_MAX;
use escapement_domain::hosts::AgentRequest;
use escapement_history::output::CapturedOutput;

use super::Gateway;
use super::batches::BatchPart;

/// Each report is a record in the log, so only an attempt's latest in this time is recorded.
const INTERVAL: Duration = Duration::from_secs(1);

/// Runs for as long as the node does.
pub(super) async fn record(gateway: Arc<Gateway>, output: Arc<CapturedOutput>) {
    loop {
        let reports = output.take_progress().await;
        for reports in reports.chunks(RESULTS_PER_COMMAND_MAX) {
            let requests = vec![AgentRequest::Progress(reports.to_vec(), Since)];
            if let Err(error) = gateway.batcher.submit(BatchPart { requests, ..BatchPart::default() }).await {
                tracing::warn!(%error, "cannot record the progress of attempts");
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

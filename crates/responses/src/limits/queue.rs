//! Response types for queues.

use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::placement::rules::queue_counts::{QueueMetrics, Traffic};
use escapement_service::workers::limits::queues::{QueueDetails, QueueView};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A queue.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Queue {
    /// The name.
    pub name: String,
    /// Whether the queue is paused and grants no leases.
    pub paused: bool,
    /// Whether the queue is paused and has no running attempts.
    pub drained: bool,
    /// The number of waiting executions.
    pub waiting: usize,
    /// The number of attempts held by workers.
    pub running: usize,
    /// The sum of `waiting` and `running`.
    pub open: usize,
    // The responses to a pause and a resume lack the following fields.
    /// The waiting executions that pools, limits, rates, breakers and a pause would let start now.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub ready: Option<usize>,
    /// The sum of `ready` and `running`: the worker slots that the queue can use. Scale workers by it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub demand: Option<usize>,
    /// The executions that wait for the end of their delay. They are not in `waiting`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub delayed: Option<usize>,
    /// The executions that wait for their next attempt. They are not in `waiting`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub retrying: Option<usize>,
    /// The executions that wait for a hold, an enforced calendar or an earlier execution. They are not in `waiting`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub held: Option<usize>,
    /// How long the oldest of `waiting` has waited; 0 if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub oldest_age_ms: Option<u64>,
    /// The traffic of the last 60 seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = QueueTraffic)]
    pub last_minute: Option<QueueTraffic>,
    /// With `details`: the traffic of up to 60 minutes, oldest first. A node that has restarted may know fewer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<Vec<QueueTraffic>>,
    /// With `details`: the workers that hold or wait for its executions, by name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub workers: Option<Vec<QueueWorker>>,
}

/// The executions that entered and left a queue in one minute.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct QueueTraffic {
    /// The start of the minute.
    pub since: String,
    /// Started, or retried manually.
    pub added: usize,
    /// Succeeded.
    pub succeeded: usize,
    /// Failed, timed out or lost, with no attempt left.
    pub failed: usize,
}

/// A worker of a queue.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct QueueWorker {
    /// Its self-chosen name.
    pub id: String,
    /// The executions of this queue that it holds.
    pub running: usize,
}

impl QueueTraffic {
    fn of(&(since, Traffic { added, succeeded, failed, .. }): &(Timestamp, Traffic)) -> Self {
        Self { since: since.to_string(), added, succeeded, failed }
    }
}

impl Queue {
    /// Converts the metrics that a queue has at `now`.
    #[must_use]
    pub fn new(metrics: &QueueMetrics, details: Option<&QueueDetails>, now: Timestamp) -> Self {
        let workers = details.map(|details| {
            details
                .workers
                .iter()
                .map(|it| QueueWorker { id: it.name.to_string(), running: it.running })
                .collect()
        });
        Self {
            ready: Some(metrics.ready),
            demand: Some(metrics.demand()),
            delayed: Some(metrics.depth.delayed),
            retrying: Some(metrics.depth.retrying),
            held: Some(metrics.depth.held),
            oldest_age_ms: Some(metrics.depth.oldest.map_or(0, |oldest| now.since(oldest).0)),
            last_minute: Some(QueueTraffic::of(&(now.minus(Span::minutes(1)), metrics.last_minute))),
            history: details.map(|details| details.history.iter().map(QueueTraffic::of).collect()),
            workers,
            ..QueueView::from(metrics).into()
        }
    }
}

impl From<QueueView> for Queue {
    fn from(view: QueueView) -> Self {
        Self {
            name: view.name.to_string(),
            paused: view.paused,
            drained: view.paused && view.running == 0,
            waiting: view.waiting,
            running: view.running,
            open: view.waiting + view.running,
            ..Self::default()
        }
    }
}

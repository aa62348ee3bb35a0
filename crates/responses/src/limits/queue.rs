//! The fields that a queue's response has gained since release 0.3.0, whose [`Queue`] cannot grow.

use escapement_domain::replica::queue_counts::{QueueMetrics, Traffic};
use escapement_domain::timestamp::{Span, Timestamp};
use escapement_service::{QueueDetails, QueueView};
use serde::Serialize;
use utoipa::ToSchema;

use super::gate::Queue;

/// Later fields of a [`Queue`].
#[derive(Debug, Serialize, ToSchema)]
pub struct QueueExtension {
    /// The waiting executions that pools, limits, rates, breakers and a pause would let start now.
    pub ready: usize,
    /// The sum of `ready` and `running`: the worker slots that the queue can use. Scale workers by it.
    pub demand: usize,
    /// The executions that wait for the end of their delay. They are not in `waiting`.
    pub delayed: usize,
    /// The executions that wait for their next attempt. They are not in `waiting`.
    pub retrying: usize,
    /// The executions that wait for a hold, an enforced calendar or an earlier execution. They are not in `waiting`.
    pub held: usize,
    /// How long the oldest of `waiting` has waited; 0 if there is none.
    pub oldest_age_ms: u64,
    /// The traffic of the last 60 seconds.
    pub last_minute: QueueTraffic,
    /// With `details`: the traffic of up to 60 minutes, oldest first. A node that has restarted may know fewer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<Vec<QueueTraffic>>,
    /// With `details`: the workers that hold or wait for its executions, by name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub workers: Option<Vec<QueueWorker>>,
}

/// The executions that entered and left a queue in one minute.
#[derive(Debug, Serialize, ToSchema)]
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
#[derive(Debug, Serialize, ToSchema)]
pub struct QueueWorker {
    /// Its self-chosen name.
    pub id: String,
    /// The executions of this queue that it holds.
    pub running: usize,
}

/// A queue with all of its fields.
#[derive(Debug, Serialize)]
pub struct ExtendedQueue {
    /// Those of release 0.3.0.
    #[serde(flatten)]
    pub queue: Queue,
    /// The later ones.
    #[serde(flatten)]
    pub extension: QueueExtension,
}

impl QueueTraffic {
    fn of(&(since, Traffic { added, succeeded, failed, .. }): &(Timestamp, Traffic)) -> Self {
        Self { since: since.to_string(), added, succeeded, failed }
    }
}

impl ExtendedQueue {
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
        let extension = QueueExtension {
            ready: metrics.ready,
            demand: metrics.demand(),
            delayed: metrics.depth.delayed,
            retrying: metrics.depth.retrying,
            held: metrics.depth.held,
            oldest_age_ms: metrics.depth.oldest.map_or(0, |oldest| now.since(oldest).0),
            last_minute: QueueTraffic::of(&(now.minus(Span::minutes(1)), metrics.last_minute)),
            history: details.map(|details| details.history.iter().map(QueueTraffic::of).collect()),
            workers,
        };
        Self { queue: QueueView::from(metrics).into(), extension }
    }
}

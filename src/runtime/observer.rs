//! Updates the metrics from actor activity and execution outcomes.

use std::sync::Arc;
use std::time::Duration;

use escapement_actors::intent::SubmitError;
use escapement_actors::local_replica::LocalReplica;
use escapement_actors::ports::{Leadership, Observer};
use escapement_base::identifier::NodeId;
use escapement_base::timestamp::Span;
use escapement_domain::messages::event::{AttemptEnded, Event};
use escapement_domain::messages::record::Record;
use escapement_node::clock::SystemClock;
use escapement_raft::Group;
use escapement_telemetry::{ExecutionEnding, Metrics};
use parking_lot::Mutex;

use super::failure_log::FailureLog;

/// Updates the metrics of the actors.
pub(super) struct MetricsObserver {
    metrics: Metrics,
    leader: Mutex<Option<NodeId>>,
}

impl MetricsObserver {
    pub(super) fn new(metrics: Metrics) -> Self {
        Self { metrics, leader: Mutex::new(None) }
    }
}

impl Observer for MetricsObserver {
    fn leadership(&self, leadership: Leadership) {
        self.metrics.term.set(leadership.term);
        self.metrics.set_leader_role(leadership.leading);
        let mut leader = self.leader.lock();
        if leadership.leader.is_some() && *leader != leadership.leader {
            *leader = leadership.leader;
            self.metrics.leader_changes.inc();
        }
    }

    fn fired(&self, fired: u32, lateness: &[Span]) {
        self.metrics.fires.inc_by(fired.into());
        lateness.iter().for_each(|late| self.metrics.late((*late).into()));
    }

    fn committed(&self, latency: Duration) {
        self.metrics.committed(latency);
    }

    fn proposal_failed(&self, error: &SubmitError) {
        tracing::debug!(%error, "scheduler proposal failed; occurrences that are still due will be proposed again");
    }

    fn timers(&self, count: usize) {
        self.metrics.wheel_timers.set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    fn attempt_started(&self) {
        self.metrics.attempts_running.inc();
    }

    fn attempt_over(&self) {
        self.metrics.attempts_running.dec();
    }
}

/// Reads the Raft gauges at each scrape: alert rules compare them across nodes, and losing a quorum raises no
/// event.
pub(super) fn sample_raft_on_scrape(group: Group, metrics: &Metrics) {
    metrics.sample_on_scrape(move |metrics| {
        let status = group.status();
        metrics.is_leader.set(i64::from(group.leads_with_quorum()));
        metrics.applied_index.set(status.applied);
        metrics.sync_pending.set(group.sync_pending().unwrap_or_default().as_secs_f64());
        metrics.log_last_index.set(status.last.unwrap_or_default());
    });
}

/// Counts executions and attempts that end, and logs failed executions, until the state is dropped. Only the
/// leader does, so that a sum over the nodes counts each once. A workflow counts as one execution, and the
/// attempts are those of its steps.
pub(super) async fn count_outcomes(replica: Arc<LocalReplica>, metrics: Metrics) {
    let mut entries = replica.subscribe_to(|event| outcome(event).is_some() || ended(event).is_some());
    let mut failures = FailureLog::new(Arc::downgrade(&replica), Arc::new(SystemClock));
    drop(replica);
    loop {
        let applied = tokio::select! {
            applied = entries.recv() => applied,
            () = failures.report_suppressed_when_due() => continue,
        };
        let Some(applied) = applied else { return };
        if !metrics.has_leader_role() {
            continue;
        }
        for record in applied.records.iter() {
            let Record { event, .. } = record;
            if !event.is_of_step() {
                outcome(event).into_iter().for_each(|outcome| metrics.execution_ended(outcome));
                failures.observe(record);
            }
            // No worker holds a workflow's run or an approval, so they end without a fencing token.
            if let Some(ended) = ended(event).filter(|ended| ended.token != 0) {
                metrics.attempt_ended(ended.finished_at.since(ended.started_at).into(), ended.usage);
            }
            if matches!(event, Event::TaskRetry { .. }) && !event.is_try() {
                metrics.retries.inc();
            }
        }
    }
}

/// The end of an attempt as its worker saw it, if the event records one.
fn ended(event: &Event) -> Option<&AttemptEnded> {
    match event {
        Event::TaskRetry { ended, .. }
        | Event::TaskCompleted { ended, .. }
        | Event::TaskFailed { ended, .. } => Some(ended),
        Event::TaskTimedOut { ended, .. } | Event::TaskCancelled { ended, .. } => ended.as_ref(),
        _ => None,
    }
}

/// The outcome of an execution, if the event ends one.
fn outcome(event: &Event) -> Option<ExecutionEnding> {
    Some(match event {
        Event::TaskCompleted { .. } => ExecutionEnding::Succeeded,
        Event::TaskFailed { .. } => ExecutionEnding::Failed,
        Event::TaskTimedOut { .. } => ExecutionEnding::TimedOut,
        Event::TaskCancelled { .. } => ExecutionEnding::Cancelled,
        Event::TaskLost { .. } => ExecutionEnding::Lost,
        Event::TaskSkipped { .. } => ExecutionEnding::Skipped,
        _ => return None,
    })
}

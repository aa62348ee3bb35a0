//! Audit events for activity on this node that does not change the replicated state, such as sign-ins and
//! refused requests.
//!
//! The first occurrence is logged at once. Repetitions soon after it are counted and logged later as one
//! event. Invariant: the events added per minute are bounded, however many requests arrive.

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::NodeId;
use escapement_base::limits::ACTIVITIES_PER_COMMAND_MAX;
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::messages::command::{Idempotency, Request};
use escapement_domain::state::CLUSTER_TENANT;
use escapement_domain::tenants::activity::{Activity, ActivityKind};
use escapement_domain::tenants::security::SecurityRequest;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::Service;
use crate::context::caller::{Caller, Consistency, fingerprint};
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionRow;

/// Maximum distinct activities tracked per kind and tenant. Further ones are counted together.
const DISTINCT_MAX: usize = 20;
/// Maximum distinct reads of executions tracked per tenant. Further ones are counted together for each subject.
const DISTINCT_READS_MAX: usize = 5_000;
/// The window for reads of an execution, which an open page repeats on every change.
const EXECUTION_READ_WINDOW: Duration = Duration::from_secs(10 * 60);
/// How long repetitions are counted before they are logged.
const COALESCE_WINDOW: Duration = Duration::from_secs(60);
/// The window for reads of audit data, which an open dashboard page repeats on every change.
const READ_COALESCE_WINDOW: Duration = Duration::from_secs(60 * 60);
/// How long to wait for more activities before writing a batch.
const BATCH_DELAY: Duration = Duration::from_millis(100);
/// The delay before a failed write is retried.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// An action, its subject and its source address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AuditedAction {
    /// The tenant whose log records it.
    pub tenant: Arc<str>,
    /// The kind of action.
    pub kind: ActivityKind,
    /// Who did it; empty if unknown.
    pub subject: Arc<str>,
    /// The client address; empty if irrelevant.
    pub address: Arc<str>,
}

/// How often an action occurred since it was last logged.
#[derive(Clone, Debug)]
struct Repetitions {
    count: u32,
    first_at: Timestamp,
    last_at: Timestamp,
    correlation_id: Arc<str>,
    /// When the entry is next logged or dropped, on the monotonic clock.
    due: Duration,
}

/// Actions that this node has not logged yet or logged recently.
#[derive(Default)]
pub(crate) struct Activities {
    pending: Mutex<BTreeMap<AuditedAction, Repetitions>>,
    changed: Notify,
}

impl AuditedAction {
    /// The aggregate entry used once too many of its kind are tracked. Actions that only cluster
    /// administrators can take are never aggregated.
    fn aggregated(&self) -> Self {
        let kind = match &self.kind {
            ActivityKind::RequestsRefused { status, .. } => {
                ActivityKind::RequestsRefused { call: "".into(), status: *status }
            }
            ActivityKind::SignedIn(_) | ActivityKind::TokensRefused | ActivityKind::AuditRead { .. } => {
                self.kind.clone()
            }
            ActivityKind::ExecutionRead { is_artifact, since, .. } => {
                let kind = ActivityKind::ExecutionRead { is_artifact: *is_artifact, of: None, since: *since };
                return Self { kind, ..self.clone() };
            }
            _ => return self.clone(),
        };
        Self { tenant: self.tenant.clone(), kind, subject: "".into(), address: "".into() }
    }

    fn coalesce_window(&self) -> Duration {
        match self.kind {
            ActivityKind::AuditRead { .. } => READ_COALESCE_WINDOW,
            ActivityKind::ExecutionRead { .. } => EXECUTION_READ_WINDOW,
            _ => COALESCE_WINDOW,
        }
    }
}

impl Activities {
    fn add(&self, action: AuditedAction, correlation_id: Arc<str>, at: Timestamp, now: Duration) {
        let mut pending = self.pending.lock();
        let is_alike = |other: &&AuditedAction| {
            other.tenant == action.tenant && discriminant(&other.kind) == discriminant(&action.kind)
        };
        let most = if matches!(action.kind, ActivityKind::ExecutionRead { .. }) {
            DISTINCT_READS_MAX
        } else {
            DISTINCT_MAX
        };
        // Alike actions are adjacent, so the count does not pass those of other tenants and kinds.
        let alike = || {
            let before = pending.range(..&action).rev().map(|(other, _)| other).take_while(is_alike);
            before.chain(pending.range(&action..).map(|(other, _)| other).take_while(is_alike)).count()
        };
        let is_distinct = pending.contains_key(&action) || alike() < most;
        let action = if is_distinct { action } else { action.aggregated() };
        let found = pending.entry(action).or_insert_with(|| Repetitions {
            count: 0,
            first_at: at,
            last_at: at,
            correlation_id: correlation_id.clone(),
            due: now,
        });
        if found.count == 0 {
            found.first_at = at;
            found.correlation_id = correlation_id;
        }
        found.count = found.count.saturating_add(1);
        found.last_at = at;
        let is_due = found.due <= now;
        drop(pending);
        if is_due {
            self.changed.notify_one();
        }
    }

    /// Removes and returns the activities that are due.
    fn take_due(&self, now: Duration) -> Vec<Activity> {
        let mut due = Vec::new();
        self.pending.lock().retain(|action, found| {
            if found.due > now {
                return true;
            }
            if found.count == 0 {
                return false;
            }
            due.push(Activity {
                kind: action.kind.clone(),
                tenant: action.tenant.clone(),
                subject: action.subject.clone(),
                address: action.address.clone(),
                count: std::mem::take(&mut found.count),
                first_at: found.first_at,
                last_at: found.last_at,
                correlation_id: found.correlation_id.clone(),
            });
            found.due = now.saturating_add(action.coalesce_window());
            true
        });
        due
    }

    fn next_due(&self) -> Option<Duration> {
        self.pending.lock().values().map(|found| found.due).min()
    }
}

impl Service {
    /// Queues an action for the event log.
    pub fn note(&self, action: AuditedAction, correlation_id: Arc<str>) {
        self.activities.add(action, correlation_id, self.now(), self.clock().monotonic());
    }

    /// Queues a caller's action on the cluster.
    pub(crate) fn note_cluster_activity(&self, caller: &Caller, kind: ActivityKind) {
        self.note_in(CLUSTER_TENANT, caller, kind);
    }

    /// Queues a caller's read of a tenant's audit data.
    pub fn note_read(&self, caller: &Caller, tenant: &str, what: &str) {
        self.note_in(tenant, caller, ActivityKind::AuditRead { what: what.into() });
    }

    /// Queues a caller's read of an execution's output or artifacts.
    pub fn note_execution_read(&self, caller: &Caller, row: &ExecutionRow, is_artifact: bool) {
        let kind = ActivityKind::ExecutionRead { is_artifact, of: Some((row.task, row.id)), since: Since };
        self.note_in(caller.tenant(), caller, kind);
    }

    /// Queues a change of a node's token verification keys; `source` is their file or URL.
    pub fn record_key_change(&self, node: NodeId, source: &str) {
        let kind = ActivityKind::TokenKeysChanged { source: source.into() };
        let subject = node_subject(node).into();
        self.note(
            AuditedAction { tenant: CLUSTER_TENANT.into(), kind, subject, address: "".into() },
            "".into(),
        );
    }

    fn note_in(&self, tenant: &str, caller: &Caller, kind: ActivityKind) {
        let subject = caller.principal.subject.as_str().into();
        let action = AuditedAction { tenant: tenant.into(), kind, subject, address: "".into() };
        self.note(action, caller.correlation_id.clone());
    }

    /// Writes queued activities to the log for as long as the node runs.
    #[boxed]
    pub async fn write_activities(&self, node: NodeId) {
        loop {
            let wait = self.activities.next_due().map(|due| due.saturating_sub(self.clock().monotonic()));
            tokio::select! {
                () = self.activities.changed.notified() => tokio::time::sleep(BATCH_DELAY).await,
                () = tokio::time::sleep(wait.unwrap_or(COALESCE_WINDOW)) => {}
            }
            for batch in self.activities.take_due(self.clock().monotonic()).chunks(ACTIVITIES_PER_COMMAND_MAX)
            {
                // Retries use the same key, so the batch is logged once.
                let key = self.fresh_command().to_string();
                while let Err(error) = self.record_activities(node, batch, &key).await {
                    tracing::debug!(%error, "cannot record this node's activities in the event log; retrying");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Records a repair that a node made at `at`. Repeated under the same key, it is recorded once.
    #[boxed]
    pub async fn record_repair(
        &self,
        node: NodeId,
        kind: ActivityKind,
        at: Timestamp,
        key: &str,
    ) -> Result<(), ServiceError> {
        let activity = Activity {
            kind,
            tenant: CLUSTER_TENANT.into(),
            subject: node_subject(node).into(),
            address: "".into(),
            count: 1,
            first_at: at,
            last_at: at,
            correlation_id: "repair".into(),
        };
        self.record_activities(node, &[activity], key).await
    }

    async fn record_activities(
        &self,
        node: NodeId,
        batch: &[Activity],
        key: &str,
    ) -> Result<(), ServiceError> {
        let subject = node_subject(node);
        let idempotency = Idempotency { key: key.into(), digest: fingerprint(&subject, &[key]) };
        let mut caller = Caller::internal(subject, CLUSTER_TENANT, "activities".into(), Consistency::Local);
        caller.idempotency = Some(idempotency);
        let request = SecurityRequest::Note { activities: batch.to_vec(), since: Since };
        self.execute(&caller, Intent::Shared(Request::Security(request))).await.map(drop)
    }
}

/// The subject under which a node logs its own actions.
fn node_subject(node: NodeId) -> String {
    format!("node {node}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(subject: &str, call: &str) -> AuditedAction {
        let kind = ActivityKind::RequestsRefused { call: call.into(), status: 403 };
        AuditedAction { tenant: "acme".into(), kind, subject: subject.into(), address: "127.0.0.1".into() }
    }

    /// Adds actions at `second`, and returns the counts that are due by then, in order.
    fn logged(activities: &Activities, second: u64, actions: &[AuditedAction]) -> Vec<(String, u32)> {
        let now = Duration::from_secs(second);
        for action in actions {
            activities.add(action.clone(), "x".into(), Timestamp(second as i64 * 1_000), now);
        }
        let due = activities.take_due(now).into_iter();
        due.map(|activity| (activity.subject.to_string(), activity.count)).collect()
    }

    #[test]
    fn the_first_occurrence_is_logged_at_once_and_repeats_are_counted() {
        let activities = Activities::default();
        let refused = vec![refusal("ann", "PUT /"); 1_000];
        assert_eq!(logged(&activities, 0, &refused[..1]), [("ann".into(), 1)]);
        assert_eq!(logged(&activities, 10, &refused), []);
        assert_eq!(logged(&activities, 59, &[refusal("bob", "PUT /")]), [("bob".into(), 1)]);
        assert_eq!(logged(&activities, 60, &refused[..5]), [("ann".into(), 1_005)]);
        assert_eq!(logged(&activities, 130, &[]), [], "and then forgotten");
        assert_eq!(activities.next_due(), None);
    }

    #[test]
    fn many_distinct_requests_do_not_flood_the_log() {
        let activities = Activities::default();
        let calls: Vec<AuditedAction> = (0..10_000).map(|n| refusal("ann", &format!("PUT /{n}"))).collect();
        let first = logged(&activities, 0, &calls);
        let count = u32::try_from(calls.len() - DISTINCT_MAX).expect("small");
        assert_eq!((first.len(), &first[0]), (DISTINCT_MAX + 1, &(String::new(), count)));
        let other = AuditedAction { tenant: "other".into(), ..refusal("eve", "GET /") };
        assert_eq!(
            logged(&activities, 1, &[other]),
            [("eve".into(), 1)],
            "other tenants are still tracked separately"
        );
    }
}

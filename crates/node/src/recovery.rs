//! How a node handles damage to its Raft log and snapshots: it accepts no work while it recovers, reports
//! that in the cluster status, and records each repair.

use std::sync::Arc;

use escapement_actors::intent::{Heartbeat, HeartbeatResponse, Renewal, Renewed, Submission, SubmitError};
use escapement_actors::local_replica::LocalReplica;
use escapement_actors::ports::Leader;
use escapement_boxed::boxed;
use escapement_domain::messages::command::Report;
use escapement_domain::messages::response::CommandResponse;
use escapement_raft::{Damage, Group, Recovery, Repaired, StoragePart};
use escapement_telemetry::Metrics;
use futures::future::{BoxFuture, ready};
use tokio::sync::watch;

use super::repairs::{FileKind, Repair, Repairs};

/// Blocks the lease renewals of this node's worker during recovery. Without a lease it is granted no
/// attempts.
pub(crate) struct WorkerGate {
    pub(crate) leader: Arc<dyn Leader>,
    pub(crate) replica: Arc<LocalReplica>,
    pub(crate) recovery: watch::Receiver<Option<Recovery>>,
}

impl Leader for WorkerGate {
    fn submit(&self, submission: Submission) -> BoxFuture<'static, Result<CommandResponse, SubmitError>> {
        self.leader.submit(submission)
    }

    fn report(&self, report: Report) -> BoxFuture<'static, Result<CommandResponse, SubmitError>> {
        self.leader.report(report)
    }

    fn renew(&self, renewal: Renewal) -> BoxFuture<'static, Result<Renewed, SubmitError>> {
        if self.recovery.borrow().is_some() {
            return Box::pin(ready(Err(SubmitError::NotLeader { leader: None })));
        }
        let (renewed, replica) = (self.leader.renew(renewal), self.replica.clone());
        // A leader that renews leases has already checked the state.
        Box::pin(async move { renewed.await.inspect(|_| replica.release()) })
    }

    fn heartbeat(&self, heartbeat: Heartbeat) -> BoxFuture<'static, Result<HeartbeatResponse, SubmitError>> {
        self.leader.heartbeat(heartbeat)
    }
}

/// One line for each member that is recovering, and one if they only wait for each other.
pub(crate) fn recovery_warnings(group: &Group) -> Vec<String> {
    let recovering = group.recovering_members();
    let mut warnings: Vec<_> =
        recovering.iter().map(|(node, recovery)| format!("node {node} {recovery}")).collect();
    let is_stuck = |recovery: &Recovery| {
        !recovery.waiting_for.is_empty()
            && recovery.waiting_for.iter().all(|peer| recovering.contains_key(peer))
    };
    if !recovering.is_empty() && recovering.values().all(is_stuck) {
        let advice = "too many nodes have lost data, and they cannot recover from each other: see \
                      docs/operations/damaged-data.md#most-nodes-have-lost-data";
        warnings.push(advice.to_owned());
    }
    warnings
}

fn kind_of(damage: &Damage) -> FileKind {
    match damage.part {
        StoragePart::Log => FileKind::RaftLog,
        StoragePart::Snapshot => FileKind::Snapshot,
    }
}

/// Sets the metrics of the Raft log and the snapshots from what the scrub could not repair, and from a
/// recovery.
pub fn publish_damage(group: &Group, unrepaired: &[Damage], metrics: &Metrics) {
    let recovering = group.recovery().borrow().clone().map(|recovery| recovery.damage);
    for kind in [FileKind::RaftLog, FileKind::Snapshot] {
        let count = unrepaired.iter().chain(&recovering).filter(|damage| kind_of(damage) == kind).count();
        metrics.damage.set_damaged(kind.name(), count);
    }
}

/// Records repairs, and keeps the metrics current during a recovery, for as long as the node runs.
#[boxed]
pub async fn record_recoveries(group: Group, repairs: Repairs, metrics: Metrics) {
    let mut recovery = group.recovery();
    recovery.mark_changed();
    loop {
        tokio::select! {
            Ok(()) = recovery.changed() => publish_damage(&group, &[], &metrics),
            Repaired { damage, from_peers } = group.next_repair() => {
                let outcome = if from_peers { "recovered from peers" } else { "written again from this node's own data" };
                let kind = kind_of(&damage);
                let Damage { file, reason, .. } = damage;
                repairs.record(Repair { kind, file, reason, outcome: outcome.into() });
            }
        }
    }
}

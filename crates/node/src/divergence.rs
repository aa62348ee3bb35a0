//! Detects diverged nodes by comparing hash chain heads.
//!
//! With each renewal of its worker's lease, a node sends some of its hash chain heads to the leader, which
//! compares them with its own event log. A node that differs can no longer be trusted and must stop. Either
//! it or the leader applied something else, and only an operator can decide which.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use escapement_actors::local_replica::LocalReplica;
use escapement_base::identifier::TenantId;
use escapement_domain::messages::record::Hash;
use escapement_history::projection::Projections;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

/// The head of one hash chain on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReportedHead {
    /// The tenant that owns the hash chain.
    pub(crate) tenant: TenantId,
    /// The sequence of its last record.
    pub(crate) sequence: u64,
    /// The hash of that record.
    pub(crate) hash: Hash,
}

/// Supplies this node's hash chain heads, and records a reported mismatch.
#[derive(Clone)]
pub(crate) struct DivergenceDetector {
    replica: Arc<LocalReplica>,
    turn: Arc<AtomicUsize>,
    diverged: watch::Sender<Option<ReportedHead>>,
}

impl DivergenceDetector {
    pub(crate) fn new(replica: Arc<LocalReplica>) -> Self {
        Self { replica, turn: Arc::default(), diverged: watch::Sender::new(None) }
    }

    /// The heads of the cluster's own hash chain and of one tenant's, in rotation.
    pub(crate) fn evidence(&self) -> Vec<ReportedHead> {
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        self.replica.read(|state| {
            let tenants = state.tenants();
            let chosen = 1 + turn.checked_rem(tenants.len() - 1).unwrap_or(0);
            (0..)
                .zip(tenants)
                .filter(|(number, tenant)| (*number == 0 || *number == chosen) && tenant.head.sequence > 0)
                .map(|(number, tenant)| ReportedHead {
                    tenant: TenantId(u32::try_from(number).unwrap_or(u32::MAX)),
                    sequence: tenant.head.sequence,
                    hash: tenant.head.hash,
                })
                .collect()
        })
    }

    /// Records that the leader reported a mismatch.
    pub(crate) fn report_mismatch(&self, evidence: ReportedHead) {
        self.diverged.send_replace(Some(evidence));
    }

    /// Resolves with the reason when this node has diverged.
    pub(crate) async fn diverged(&self) -> String {
        let mut receiver = self.diverged.subscribe();
        let found = receiver.wait_for(Option::is_some).await.map(|found| *found);
        match found {
            Ok(Some(ReportedHead { tenant, sequence, hash })) => format!(
                "record {sequence} of tenant {} has the hash {hash} here and a different one on the \
                 leader: this node diverged. It may hold the only copy of acknowledged writes, so keep its \
                 data directory (docs/operations/damaged-data.md)",
                tenant.0
            ),
            // The sender lives as long as this borrow.
            _ => std::future::pending().await,
        }
    }
}

/// Finds a head that contradicts this node's event log. Records that are not yet or no longer in the log are
/// ignored.
pub(crate) fn find_mismatch(projections: &Projections, evidence: &[ReportedHead]) -> Option<ReportedHead> {
    evidence.iter().copied().find(|reported| match projections.record(reported.tenant, reported.sequence) {
        Ok(Some(record)) => record.hash != reported.hash,
        Ok(None) | Err(_) => false,
    })
}

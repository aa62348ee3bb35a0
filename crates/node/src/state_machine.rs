//! Adapts the replicated state to Raft's state machine interface.
//!
//! It also ties the two logs together: a snapshot is published, and the Raft log purged up to it, only when
//! the event log and the read models have synced everything up to that index.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};

use bytes::Bytes;
use escapement_audit::backup::FrozenState;
use escapement_raft::{ApplyError, CommittedEntry, Frozen, Member, NodeId, Replicated, RestoreError};
use futures::FutureExt as _;
use futures::future::BoxFuture;

use crate::history_guard::HistoryGuard;

/// A node's state machine. It reaches the state and the read models through the history guard.
pub(crate) struct StateMachine(pub(crate) HistoryGuard);

impl Replicated for StateMachine {
    fn apply(&self, entry: &CommittedEntry<'_>) -> Result<Vec<Bytes>, ApplyError> {
        self.0.replica.apply(entry.index, entry.commands).map_err(ApplyError::new)
    }

    fn membership_changed(&self, index: u64, _: &BTreeMap<NodeId, Member>, _: &BTreeSet<NodeId>) {
        self.0.replica.advance(index);
    }

    fn ready(&self) -> BoxFuture<'static, ()> {
        self.0.projections.ready()
    }

    fn freeze(&self) -> Box<dyn Frozen> {
        let (index, snapshot) = self.0.replica.freeze();
        Box::new(FrozenState { index, snapshot })
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        let mut index = [0_u8; 8];
        snapshot.read_exact(&mut index)?;
        self.0.replica.restore(u64::from_be_bytes(index), snapshot).map_err(RestoreError::new)
    }

    fn derived_synced(&self, index: u64) -> BoxFuture<'static, io::Result<()>> {
        // Raft's internal entries produce no records, so nothing is derived beyond the applied index.
        self.0.projections.synced(index.min(self.0.replica.applied()))
    }

    fn last_derived(&self) -> u64 {
        let projections = &self.0.projections;
        let heads = projections.log().heads().into_iter();
        let last = heads.filter_map(|(tenant, head)| projections.record(tenant, head.sequence).ok()?);
        last.map(|record| record.header.log_index).max().unwrap_or(0)
    }

    fn may_vote(&self, node: NodeId, others: &BTreeSet<NodeId>) -> BoxFuture<'static, Result<(), String>> {
        self.0.clone().may_vote(node, others.clone()).boxed()
    }

    fn may_leave(&self, node: NodeId, others: &BTreeSet<NodeId>) -> BoxFuture<'static, Result<(), String>> {
        self.0.clone().may_leave(node, others.clone()).boxed()
    }
}

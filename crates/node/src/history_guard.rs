//! Ensures that no membership change loses the event history.
//!
//! A node that installs a snapshot has the state at once, and fetches the earlier events from its peers
//! afterwards. It cannot become a voter until it has them. A node that holds events that no other node has
//! cannot be removed until one does. The leader checks this before it proposes the change.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::concurrency::join_few;
use escapement_actors::local_replica::LocalReplica;
use escapement_actors::ports::Clock;
use escapement_base::identifier::NodeId;
use escapement_history::projection::Projections;
use escapement_raft::Transport;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::peer::{PeerRequest, Reply};

/// Timeout for querying a node's history status.
const QUERY_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a change waits for a node that is fetching or unresponsive.
const WAIT_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between queries.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How much of the event history a node has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HistoryStatus {
    /// Whether it has all events that it knows to exist.
    pub(crate) complete: bool,
    /// The log index up to which everything is synced to disk.
    pub(crate) synced: u64,
    /// The number of records of all tenants, counting each tenant up to its first gap.
    pub(crate) records: u64,
}

impl HistoryStatus {
    /// This node's status. Also requests a sync up to a log index.
    pub(crate) fn here(projections: &Projections, wanted: u64) -> Self {
        // The caller polls, so this only speeds up the sync.
        drop(projections.synced(wanted.min(projections.folded())));
        Self {
            complete: projections.complete(),
            synced: projections.on_disk(),
            records: projections.log().heads().into_values().map(|head| head.sequence).sum(),
        }
    }

    fn covers(self, index: u64) -> bool {
        self.complete && self.synced >= index
    }
}

/// Why a membership change is not possible now.
enum Blocker {
    /// The change is refused while this reason applies.
    Refused(String),
    /// This node is unresponsive. After the timeout it counts as lost.
    Unresponsive(u64),
}

/// Queries the members' history status to check membership changes.
#[derive(Clone)]
pub(crate) struct HistoryGuard {
    pub(crate) node: NodeId,
    pub(crate) replica: Arc<LocalReplica>,
    pub(crate) projections: Projections,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) clock: Arc<dyn Clock>,
}

impl HistoryGuard {
    /// A node's history status, or `None` if it does not respond in time.
    pub(crate) async fn held(&self, node: NodeId, wanted: u64, timeout: Duration) -> Option<HistoryStatus> {
        if node == self.node {
            return Some(HistoryStatus::here(&self.projections, wanted));
        }
        match (PeerRequest::History { wanted }).send(&*self.transport, node, timeout).await {
            Some(Reply::History(held)) => Some(held),
            _ => None,
        }
    }

    /// Waits until a prospective voter has the full history up to now.
    ///
    /// # Errors
    /// The reason why it cannot vote yet.
    pub(crate) async fn may_vote(self, node: u64, others: BTreeSet<u64>) -> Result<(), String> {
        let now = self.replica.applied();
        self.poll_until_clear(|| self.check_promotion(node, &others, now).boxed()).await
    }

    async fn check_promotion(&self, node: u64, others: &BTreeSet<u64>, now: u64) -> Result<(), Blocker> {
        let Some(held) = self.held(NodeId(node), now, QUERY_TIMEOUT).await else {
            return Err(Blocker::Refused(format!(
                "node {node} did not report its event history status: check that it is running and has the same version"
            )));
        };
        if held.covers(now) {
            return Ok(());
        }
        let of_others = self.held_by(others, now).await;
        if !held.complete && of_others.iter().all(|held| held.is_some_and(|held| !held.complete)) {
            tracing::warn!(
                node,
                "promoting a node with incomplete event history: no member has the full history"
            );
            return Ok(());
        }
        Err(Blocker::Refused(format!(
            "node {node} does not have the full event history yet and cannot vote until it does: it is \
             fetching the rest from its peers, retry later"
        )))
    }

    /// Waits until another node has all the history of a node that is to be removed.
    ///
    /// # Errors
    /// The reason why it cannot be removed.
    pub(crate) async fn may_leave(self, node: u64, others: BTreeSet<u64>) -> Result<(), String> {
        let now = self.replica.applied();
        self.poll_until_clear(|| self.check_removal(node, &others, now).boxed()).await
    }

    async fn check_removal(&self, node: u64, others: &BTreeSet<u64>, now: u64) -> Result<(), Blocker> {
        let staying: Vec<HistoryStatus> = self.held_by(others, now).await.into_iter().flatten().collect();
        if staying.iter().any(|held| held.covers(now)) {
            return Ok(());
        }
        let Some(leaving) = self.held(NodeId(node), now, QUERY_TIMEOUT).await else {
            return Err(Blocker::Unresponsive(node));
        };
        if !leaving.complete && staying.iter().any(|held| held.records >= leaving.records) {
            return Ok(());
        }
        Err(Blocker::Refused(format!(
            "node {node} has more event history than any other reachable node, and they are fetching it \
             from there: retry when `escapement cluster status` shows no warning for the other nodes"
        )))
    }

    /// Queries the history status of several nodes concurrently.
    async fn held_by(&self, nodes: &BTreeSet<u64>, now: u64) -> Vec<Option<HistoryStatus>> {
        let mut query = Vec::with_capacity(nodes.len());
        for node in nodes {
            query.push(self.held(NodeId(*node), now, QUERY_TIMEOUT));
        }
        join_few(query).await
    }

    /// Repeats a check until it passes or the timeout expires.
    async fn poll_until_clear<'a>(
        &self,
        check_once: impl Fn() -> BoxFuture<'a, Result<(), Blocker>> + Send,
    ) -> Result<(), String> {
        let until = self.clock.monotonic() + WAIT_TIMEOUT;
        loop {
            let Err(blocker) = check_once().await else { return Ok(()) };
            if self.clock.monotonic() < until {
                sleep(POLL_INTERVAL).await;
                continue;
            }
            return match blocker {
                Blocker::Refused(reason) => Err(reason),
                Blocker::Unresponsive(node) => {
                    tracing::warn!(node, "removing a node that did not report its event history status");
                    Ok(())
                }
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::atomic::{AtomicU64, Ordering};

    use bytes::Bytes;
    use escapement_base::timestamp::Timestamp;
    use escapement_raft::{GroupId, Local, Member, MemoryNetwork, PeerService};
    use escapement_store::{MemoryFiles, MemoryStorage};

    use super::*;

    /// A clock that advances one second per read, so that timeouts expire quickly.
    struct FastClock(AtomicU64);

    impl Clock for FastClock {
        fn now(&self) -> Timestamp {
            Timestamp(0)
        }

        fn monotonic(&self) -> Duration {
            Duration::from_secs(self.0.fetch_add(1, Ordering::Relaxed))
        }
    }

    /// A peer with a fixed reply.
    #[derive(Clone, Copy)]
    struct Peer {
        complete: bool,
        records: u64,
    }

    const COMPLETE: Option<Peer> = Some(Peer { complete: true, records: 9 });
    const FETCHING: Option<Peer> = Some(Peer { complete: false, records: 2 });
    const ALMOST_COMPLETE: Option<Peer> = Some(Peer { complete: false, records: 7 });

    impl PeerService for Peer {
        fn handle(&self, _from: u64, _request: Bytes) -> BoxFuture<'static, Result<Bytes, String>> {
            let held = HistoryStatus { complete: self.complete, synced: 0, records: self.records };
            Box::pin(async move { Ok(Bytes::from(Reply::History(held).encode())) })
        }
    }

    /// Runs a check on node 1, with peers numbered from 2. `None` is an unreachable peer.
    fn check<T>(peers: &[Option<Peer>], operation: impl AsyncFnOnce(HistoryGuard) -> T) -> T {
        actix::System::new().block_on(async move {
            let network = MemoryNetwork::new();
            let group = GroupId(0);
            let local = |node| Local { cluster: "test".into(), node, disk: u128::from(node) };
            let member = |node: u64| {
                let address = format!("node-{node}");
                (node, Member { api: address.clone(), peer: address, disk: u128::from(node) })
            };
            let members: BTreeMap<_, _> = (1..).take(peers.len() + 1).map(member).collect();
            let here = network.connect(local(1), "node-1");
            here.learn(group, &members);
            let mut listening = Vec::new();
            for (node, peer) in (2..).zip(peers) {
                let Some(peer) = peer else { continue };
                let transport = network.connect(local(node), format!("node-{node}"));
                let service = Arc::new(*peer);
                let weak: std::sync::Weak<dyn PeerService> =
                    Arc::downgrade(&(service.clone() as Arc<dyn PeerService>));
                transport.learn(group, &members);
                transport.register(weak);
                listening.push((transport, service));
            }
            let replica = Arc::<LocalReplica>::default();
            let storage = Arc::new(MemoryStorage::default());
            let guard = HistoryGuard {
                node: NodeId(1),
                projections: Projections::start(replica.clone(), storage, Arc::new(MemoryFiles::default()))
                    .expect("an empty storage"),
                replica,
                transport: Arc::new(here),
                clock: Arc::new(FastClock(AtomicU64::new(0))),
            };
            operation(guard).await
        })
    }

    #[test]
    fn a_node_votes_when_it_has_all_of_the_history() {
        let vote = |peers: &[Option<Peer>]| {
            check(peers, async |guard| guard.may_vote(2, BTreeSet::from([3, 4])).await)
        };
        assert_eq!(vote(&[COMPLETE, None, FETCHING]), Ok(()));
        for others in [[COMPLETE, FETCHING], [None, ALMOST_COMPLETE]] {
            let refused = vote(&[FETCHING, others[0], others[1]]).expect_err("somebody may have the rest");
            assert!(refused.contains("node 2 does not have the full event history"), "{refused}");
        }
        assert_eq!(vote(&[FETCHING, FETCHING, ALMOST_COMPLETE]), Ok(()), "no member has the rest");
        let refused = vote(&[None, COMPLETE, COMPLETE]).expect_err("the status is unknown");
        assert!(refused.contains("did not report its event history status"), "{refused}");
    }

    #[test]
    fn a_node_with_more_history_than_the_others_cannot_be_removed() {
        let leave = |peers: &[Option<Peer>]| {
            check(peers, async |guard| guard.may_leave(2, BTreeSet::from([3, 4])).await)
        };
        for leaving in [COMPLETE, ALMOST_COMPLETE] {
            let refused = leave(&[leaving, FETCHING, None]).expect_err("the rest would be gone");
            assert!(refused.contains("node 2 has more event history"), "{refused}");
        }
        // Another node has the history, or there is none to preserve.
        assert_eq!(leave(&[COMPLETE, None, COMPLETE]), Ok(()));
        assert_eq!(leave(&[FETCHING, ALMOST_COMPLETE, None]), Ok(()));
        assert_eq!(leave(&[None, FETCHING, None]), Ok(()), "it stays unresponsive");
    }
}

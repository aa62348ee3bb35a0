//! Compares the leader's clock with the voters', and transfers leadership if it is the outlier. One bad clock
//! must not affect the cluster.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::concurrency::join_few;
use escapement_actors::ports::{Clock, Leadership};
use escapement_actors::worker::clocks::ClockWatch;
use escapement_base::identifier::NodeId;
use escapement_raft::{Group, Transport};
use escapement_schedule::zone_data_version;
use tokio::sync::watch;
use tokio::time::timeout;

use super::membership::zone_data;
use super::peer::{PeerRequest, Reply};

/// Interval between clock comparisons.
const COMPARE_INTERVAL: Duration = Duration::from_secs(2);
/// Retry delay while too few voters have responded.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Maximum round trip of a usable sample. The error can be up to half the round trip.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(800);

/// Compares the voters' clocks.
pub(crate) struct Timekeeper {
    pub(crate) node: NodeId,
    pub(crate) group: Group,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) clocks: Arc<ClockWatch>,
    pub(crate) leadership: watch::Receiver<Leadership>,
}

impl Timekeeper {
    /// Runs for the lifetime of the node.
    pub(crate) async fn run(mut self) {
        let mut jumps = self.clocks.jumps();
        let mut warned_in = None;
        while let Ok(term) = self.leadership.wait_for(|now| now.leading).await.map(|now| now.term) {
            self.compare().await;
            if warned_in.replace(term) != Some(term) {
                self.warn_of_other_zone_data().await;
            }
            let pause = if self.clocks.is_agreed() { COMPARE_INTERVAL } else { RETRY_DELAY };
            // React at once to a clock jump or a leadership change.
            let change = async {
                tokio::select! {
                    biased;
                    _ = jumps.changed() => true,
                    changed = self.leadership.changed() => changed.is_ok(),
                }
            };
            if timeout(pause, change).await == Ok(false) {
                return;
            }
        }
    }

    /// Samples the clock of every voter that responds in time.
    async fn compare(&self) {
        let members = self.group.status().members;
        let voters: BTreeSet<NodeId> =
            members.iter().filter(|(_, member)| member.voter).map(|(id, _)| NodeId(*id)).collect();
        let others = voters.iter().copied().filter(|voter| *voter != self.node).collect::<Vec<_>>();
        self.clocks.count(voters);
        join_few(others.into_iter().map(|voter| self.sample_clock(voter))).await;
    }

    /// Warns about nodes whose zone data would give other occurrence times if they were the leader.
    async fn warn_of_other_zone_data(&self) {
        let others = self.group.status().members.into_keys().map(NodeId).filter(|node| *node != self.node);
        let requests =
            others.map(|node| async move { (node, zone_data(&*self.transport, self.node, node).await) });
        for (node, version) in join_few(requests).await {
            if let Some(version) = version.filter(|version| version != zone_data_version()) {
                tracing::warn!(
                    %node,
                    theirs = version,
                    ours = zone_data_version(),
                    "time zone data versions differ between nodes: update Escapement and the system's zone data on every node"
                );
            }
        }
    }

    async fn sample_clock(&self, voter: NodeId) {
        let sent_at = self.clock.monotonic();
        let reply = PeerRequest::Clock.send(&*self.transport, voter, ROUND_TRIP_MAX).await;
        let round_trip = self.clock.monotonic().saturating_sub(sent_at);
        if let Some(Reply::Clock(remote_time)) = reply
            && round_trip <= ROUND_TRIP_MAX
        {
            self.clocks.record_reading(voter, remote_time, round_trip / 2);
        }
    }
}

/// Transfers leadership when no majority agrees with this node's clock, including a skew that was known
/// before it became the leader.
pub(crate) async fn step_down_with_a_bad_clock(group: Group, clocks: Arc<ClockWatch>) {
    let mut clock_skew = clocks.trouble();
    let mut leadership = group.leadership();
    loop {
        // Samples from an earlier term as leader may have expired.
        clocks.is_agreed();
        let found = *clock_skew.borrow_and_update();
        let leading = leadership.borrow_and_update().leading;
        let mut pause = Duration::MAX;
        if let Some(found) = found.filter(|_| leading && group.status().members.len() > 1) {
            tracing::error!(trouble = %found, "clock skew detected on this node: stepping down as leader");
            if let Err(error) = group.transfer_leadership(None).await {
                tracing::warn!(%error, "leadership transfer failed: still leading with a skewed clock");
                pause = COMPARE_INTERVAL;
            }
        }
        let change = async {
            tokio::select! {
                biased;
                changed = clock_skew.changed() => changed.is_ok(),
                changed = leadership.changed() => changed.is_ok(),
            }
        };
        if timeout(pause, change).await == Ok(false) {
            return;
        }
    }
}

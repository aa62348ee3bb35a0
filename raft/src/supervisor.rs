//! Supervises the Raft core of one group.
//!
//! openraft's core can panic while its metrics still look healthy. So the core is probed periodically, and a
//! closed metrics channel counts as its death. Invariant: any cause of the core's death becomes a [`Failure`]
//! with a message for the operator, and the rest of the group stops too. Does not contain: restarting a core.
//! The process must exit and restart from its disk.

use std::sync::Arc;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::change::{is_joint, leave_joint_change};
use crate::consensus::{self, Consensus, LogId};
use crate::failure::{Failure, Latch};
use crate::group::Raft;
use crate::machine::Progress;
use crate::options::Options;
use crate::runtime::{self, Instant};
use crate::server_watch::ServerWatch;
use crate::status::{self, Leadership};
use crate::transport::Transport;

/// A core that misses this many consecutive probes is dead.
const MISSED_PROBES_MAX: u32 = 120;

/// The task that watches the core.
pub(crate) struct Supervisor {
    pub(crate) raft: Raft,
    pub(crate) options: Arc<Options>,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) progress: Arc<Progress>,
    pub(crate) latch: Latch,
    pub(crate) leadership: watch::Sender<Leadership>,
    pub(crate) stop: CancellationToken,
}

impl Supervisor {
    /// Runs until the group stops, and stops it when the core dies.
    pub(crate) async fn run(self) {
        tokio::select! {
            biased;
            () = self.stop.cancelled() => {}
            _ = self.latch.failed() => {}
            () = self.watch() => {}
            () = self.probe() => {}
        }
        self.transport.leave(self.options.group);
        if let Err(error) = self.raft.shutdown().await {
            let reason = format!("it did not shut down cleanly: {error}");
            self.latch.fail(Failure::Core { reason });
        }
        self.leadership.send_modify(|leadership| leadership.leading = false);
    }

    /// Publishes leadership and membership changes until the core ends.
    async fn watch(&self) {
        let mut server = ServerWatch::new(&self.raft);
        loop {
            let now = server.seen();
            let members = consensus::members(now.membership_config.membership());
            self.transport.learn(self.options.group, &members);
            // A leader without peers has no heartbeats to send; their timer would be most of what it does at
            // rest.
            self.raft.runtime_config().tick(!(now.state.is_leader() && members.len() == 1));
            let leadership = status::leadership(now);
            self.leadership.send_if_modified(|held| std::mem::replace(held, leadership) != leadership);
            if server.changed().await.is_err() {
                self.core_ended("its metrics channel closed");
                return;
            }
        }
    }

    /// Probes the core's liveness, and triggers a snapshot when one is due.
    async fn probe(&self) {
        let mut missed_probes = 0;
        let mut joint_entry = None;
        loop {
            tokio::time::sleep(self.options.probe).await;
            self.finish_change(&mut joint_entry).await;
            match timeout(self.options.probe, self.raft.is_initialized()).await {
                Ok(Ok(_)) => missed_probes = 0,
                Ok(Err(fatal)) => {
                    self.core_died(&fatal);
                    return;
                }
                Err(_) => missed_probes += 1,
            }
            if missed_probes >= MISSED_PROBES_MAX {
                self.core_ended("it does not respond");
                return;
            }
            if self.progress.is_snapshot_due(&self.options) {
                // A core that cannot be reached is noticed by the next probe.
                let _ = self.raft.trigger().snapshot().await;
            }
        }
    }

    /// Completes a membership change that is stuck in joint consensus because its leader died or timed out.
    /// Otherwise the group would keep needing the old voters.
    async fn finish_change(&self, seen: &mut Option<(LogId, Instant)>) {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let joint_entry = metrics.membership_config.log_id().filter(|_| is_joint(&metrics));
        let Some(entry) = joint_entry.filter(|_| metrics.state.is_leader()) else {
            *seen = None;
            return;
        };
        let (known, since) = *seen.get_or_insert_with(|| (entry, runtime::now()));
        if known != entry {
            *seen = None;
            return;
        }
        let of_earlier_leader = entry.leader_id.term < metrics.current_term;
        if of_earlier_leader || runtime::now() - since > self.options.change_timeout {
            tracing::info!(index = entry.index, "completing an interrupted membership change");
            let finished = self.raft.change_membership(leave_joint_change(), false);
            // Without a majority it is tried again.
            let _ = timeout(self.options.probe, finished).await;
        }
    }

    fn core_died(&self, fatal: &Fatal<Consensus>) {
        let failure = match fatal {
            Fatal::StorageError(error) => Failure::Log { reason: error.to_string() },
            Fatal::Panicked => Failure::Core { reason: "it panicked".to_owned() },
            Fatal::Stopped => Failure::Core { reason: "it stopped".to_owned() },
        };
        self.latch.fail(failure);
    }

    fn core_ended(&self, reason: &str) {
        self.latch.fail(Failure::Core { reason: reason.to_owned() });
    }
}

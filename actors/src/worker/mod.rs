//! The leader's view of the workers: valid leases, expired leases, and clock skew.
//!
//! A worker is a node plus one incarnation of its dispatcher. Leases are renewed outside the log; joining,
//! draining and losing a worker are commands. The lease table is in memory: a new leader grants every known
//! worker a full lease from the moment it leads. A renewal gets a response only after the log has confirmed
//! this node's leadership, so no worker trusts a lease from a leader that was deposed before the renewal was
//! sent. External workers have one lease per attempt, handled the same way, and so are the heartbeats of agents.
//!
//! Invariant: once a leader has reported to a worker that it is lost, that leader never renews its lease.
//! Does not contain: assigning attempts (the replicated state does that), or the worker's side (see
//! [`dispatcher`](crate::dispatcher)).

mod actor;
pub mod clocks;
mod contact;
mod external;
mod length;
mod table;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use escapement_base::identifier::{Incarnation, NodeId};
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::oneshot;

use self::actor::{ExtendLease, GetRemaining, LeaseActor, Renew, SyncAgents};
use self::clocks::ClockWatch;
pub use self::length::{default_lease, shortest_lease};
use crate::intent::{
    AgentBatch, AgentBatchReply, Heartbeat, HeartbeatResponse, Renewal, Renewed, SubmitError,
};
use crate::local_replica::LocalReplica;
use crate::ports::{Clock, Log};
use crate::supervisor::Supervised;

/// The shortest lease, and the one that goes with the default election timeouts.
pub const LEASE: Duration = Duration::from_secs(3);

/// Dependencies of the lease table.
#[derive(Clone)]
pub struct LeasesDependencies {
    /// The log of this node.
    pub log: Arc<dyn Log>,
    /// The replicated state.
    pub replica: Arc<LocalReplica>,
    /// This node's clock.
    pub clock: Arc<dyn Clock>,
    /// Tracks clock agreement.
    pub clocks: Arc<ClockWatch>,
    /// The lease that this node wants to grant while it leads, such as [`default_lease`].
    pub lease: Duration,
}

/// This node's lease table. It serves requests while the node is the leader.
#[derive(Clone, Debug)]
pub struct Leases {
    actor: Supervised<LeaseActor>,
}

impl Leases {
    /// Starts the table on the current `LocalSet`.
    #[must_use]
    pub fn start(dependencies: LeasesDependencies) -> Self {
        Self {
            actor: Supervised::start("leases", move |lifeline| {
                LeaseActor::new(dependencies.clone(), lifeline)
            }),
        }
    }

    /// Renews a worker's lease, registering the worker first if it is new. Can be called from any thread.
    ///
    /// # Errors
    /// [`SubmitError`], which says what the worker should do. Renewals are safe to repeat.
    pub fn renew(&self, renewal: Renewal) -> BoxFuture<'static, Result<Renewed, SubmitError>> {
        let (reply, response) = oneshot::channel();
        let sent = self.actor.address().try_send(Renew { renewal, reply });
        async move {
            match sent {
                Ok(()) => response.await.unwrap_or(Err(SubmitError::Unknown)),
                Err(_) => Err(SubmitError::Busy),
            }
        }
        .boxed()
    }

    /// Extends an external worker's lease. Can be called from any thread.
    ///
    /// # Errors
    /// [`SubmitError`], which says what the worker should do. Heartbeats are safe to repeat.
    pub fn heartbeat(
        &self,
        heartbeat: Heartbeat,
    ) -> BoxFuture<'static, Result<HeartbeatResponse, SubmitError>> {
        let (reply, response) = oneshot::channel();
        let sent = self.actor.address().try_send(ExtendLease { heartbeat, reply });
        async move {
            match sent {
                Ok(()) => response.await.unwrap_or(Err(SubmitError::Unknown)),
                Err(_) => Err(SubmitError::Busy),
            }
        }
        .boxed()
    }

    /// Records the heartbeats of agents and commits their updates. Can be called from any thread.
    ///
    /// # Errors
    /// [`SubmitError`], which says what the node should do. Batches are safe to repeat.
    pub fn sync_agents(&self, batch: AgentBatch) -> BoxFuture<'static, Result<AgentBatchReply, SubmitError>> {
        let (reply, response) = oneshot::channel();
        let sent = self.actor.address().try_send(SyncAgents { batch, reply });
        async move {
            match sent {
                Ok(()) => response.await.unwrap_or(Err(SubmitError::Unknown)),
                Err(_) => Err(SubmitError::Busy),
            }
        }
        .boxed()
    }

    /// Returns the remaining time of each worker's lease. Empty if this node is not the leader.
    pub fn remaining(&self) -> BoxFuture<'static, BTreeMap<(NodeId, Incarnation), Duration>> {
        let response = self.actor.address().send(GetRemaining);
        async move { response.await.unwrap_or_default() }.boxed()
    }
}

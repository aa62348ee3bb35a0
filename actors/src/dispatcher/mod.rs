//! This node as a worker: it joins, renews its lease, starts granted attempts, and reports their outcomes.
//!
//! The replicated state defines what this node's incarnation should run. The dispatcher follows the records
//! of applied entries, and reconciles with the state whenever there may be a gap. An attempt starts only
//! under a lease that is valid on the monotonic clock, and is killed a margin before the lease expires. An
//! expired lease ends the incarnation: killed attempts are never reported, and the node rejoins as a new
//! incarnation.
//!
//! Invariants: no attempt outlives its lease; an attempt is started at most once; a report keeps its sequence
//! number and content until it is acknowledged. Does not contain: placement or retries.

mod actor;
mod attempts;
mod cadence;
mod capacity;
mod draining;
mod lease;
mod orders;
mod outbox;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use escapement_base::identifier::{Incarnation, NodeId};
use escapement_domain::messages::command::WorkerCapabilities;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::oneshot;

use self::actor::{DispatcherActor, GetStatus};
use self::draining::Drain;
pub use self::orders::order_of;
pub use self::outbox::outcome_of;
use crate::local_replica::LocalReplica;
use crate::ports::{Clock, Entropy, Executors, Leader, Observer, OutputStore};
use crate::supervisor::Supervised;

/// Dependencies of a dispatcher.
#[derive(Clone)]
pub struct DispatcherDependencies {
    /// This node.
    pub node: NodeId,
    /// Maximum concurrent attempts.
    pub slots: u32,
    /// The actions this node can execute.
    pub offers: WorkerCapabilities,
    /// Client for the current leader.
    pub leader: Arc<dyn Leader>,
    /// The replicated state on this node.
    pub replica: Arc<LocalReplica>,
    /// This node's clock.
    pub clock: Arc<dyn Clock>,
    /// Random numbers.
    pub entropy: Arc<dyn Entropy>,
    /// The executors that run attempts.
    pub executors: Arc<Executors>,
    /// Stores attempt output.
    pub outputs: Arc<dyn OutputStore>,
    /// Receives metrics.
    pub observer: Arc<dyn Observer>,
    /// How often the lease is renewed, such as a third of [`LEASE`](crate::worker::LEASE).
    pub renew_every: Duration,
    /// How long before the end of the lease attempts are killed, such as a sixth of it.
    pub margin: Duration,
}

/// Status of a dispatcher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DispatcherStatus {
    /// The current incarnation.
    pub incarnation: Incarnation,
    /// Whether the lease is valid.
    pub fresh: bool,
    /// Number of running attempts.
    pub running: usize,
    /// Number of outcomes not yet acknowledged by the log.
    pub unreported: usize,
    /// Whether it is draining.
    pub draining: bool,
}

/// The dispatcher of this node. Cheap to clone; used from any thread.
#[derive(Clone)]
pub struct Dispatcher {
    actor: Supervised<DispatcherActor>,
    dependencies: capacity::SharedDependencies,
}

impl fmt::Debug for Dispatcher {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Dispatcher")
    }
}

impl Dispatcher {
    /// Starts the dispatcher on the current `LocalSet`. It joins as soon as a leader responds.
    #[must_use]
    pub fn start(dependencies: DispatcherDependencies) -> Self {
        let dependencies = capacity::SharedDependencies::new(dependencies.into());
        let current = dependencies.clone();
        let build = move |lifeline| DispatcherActor::new(current.lock().clone(), lifeline);
        Self { actor: Supervised::start("dispatcher", build), dependencies }
    }

    /// Stops accepting work. Running attempts have `deadline` to finish; the rest are cancelled and handed
    /// back. Resolves when everything is reported, or when no leader has accepted the reports for one lease
    /// period after the deadline.
    pub fn drain(&self, deadline: Duration) -> BoxFuture<'static, ()> {
        let (done, drained) = oneshot::channel();
        self.actor.address().do_send(Drain { deadline, done });
        // A dispatcher that died has already killed its attempts, so there is nothing to wait for.
        async move { drained.await.unwrap_or_default() }.boxed()
    }

    /// Returns the status, or `None` while the actor is restarting.
    pub fn status(&self) -> BoxFuture<'static, Option<DispatcherStatus>> {
        let response = self.actor.address().send(GetStatus);
        async move { response.await.ok() }.boxed()
    }
}

//! One replicated group on one node: proposals, reads, membership changes and shutdown.
//!
//! Invariants: a running group was opened from intact storage; after a [`Failure`] it proposes and
//! acknowledges nothing; it stops when the last handle is dropped. Does not contain: the replicated state, or
//! any openraft type in its interface.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use escapement_boxed::boxed;
use futures::FutureExt;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{InitializeError as RaftInitializeError, RaftError};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::barrier::Barrier;
use crate::change::{ChangeError, GroupChange};
use crate::consensus::{Consensus, Metrics};
use crate::failure::{Failure, Latch};
use crate::identity::DataDirectory;
use crate::integrity::{Guard, LiveLog, Volume};
use crate::log::PendingSyncs;
use crate::machine::{Progress, StateMachineAdapter};
use crate::member::{Address, GroupId, Member, NodeId};
use crate::options::{Options, OptionsError};
use crate::proposer::{Committed, ProposeError, Proposer};
use crate::replicated::Replicated;
use crate::snapshot::SnapshotStore;
use crate::status::{self, Leadership, Status};
use crate::transport::{Lane, Peer, Transport, TransportError};
use crate::wire::{self, Request, Response};

pub(crate) type Raft = openraft::Raft<Consensus, StateMachineAdapter>;

/// Why a group did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The options are invalid.
    #[error(transparent)]
    Options(#[from] OptionsError),
    /// The transport or the directory belongs to a different cluster or node than the options.
    #[error("the {what} belongs to {found}, not to {wanted}")]
    Mismatch {
        /// The name of the item.
        what: &'static str,
        /// The actual owner.
        found: String,
        /// The expected owner.
        wanted: String,
    },
    /// The data on disk cannot be used; nothing was changed.
    #[error(transparent)]
    Failed(#[from] Failure),
}

/// Why a group could not be initialized.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InitializeError {
    /// This node holds a vote or an entry already.
    #[error("this node already has state")]
    NotPristine,
    /// This node is not among the members.
    #[error("this node is not among the members")]
    NotListed,
    /// This node is stopping.
    #[error("this node is stopping: {reason}")]
    Stopped {
        /// The reason.
        reason: String,
    },
}

/// Why a linearizable read cannot be served. It had no effect and may be retried.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No node can confirm its leadership. Retry after an election, or on `leader`.
    #[error("cannot confirm leadership (leader: {leader:?})")]
    NotLeader {
        /// The leader, as far as this node knows.
        leader: Option<NodeId>,
    },
    /// The leader did not respond. Retry.
    #[error("the leader did not respond")]
    Leader(#[source] TransportError),
    /// This node has not applied the read index yet. Retry, here or on another node.
    #[error("entry {index} was not applied within {} ms", waited.as_millis())]
    Behind {
        /// The index that is waited for.
        index: u64,
        /// The time waited.
        waited: Duration,
    },
    /// This node is stopping. Retry on another node.
    #[error("this node is stopping")]
    Stopped,
}

/// A handle of a running group; clones are the same group.
#[derive(Clone)]
pub struct Group {
    pub(crate) inner: Arc<Inner>,
}

pub(crate) struct Inner {
    pub(crate) local: NodeId,
    pub(crate) options: Arc<Options>,
    pub(crate) raft: Raft,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) progress: Arc<Progress>,
    pub(crate) barrier: Barrier,
    pub(crate) latch: Latch,
    /// Weak because the application may hold this group. The state machine worker keeps it alive.
    pub(crate) replicated: Weak<dyn Replicated>,
    /// Held while a change of the members is made here.
    pub(crate) changing: tokio::sync::Mutex<()>,
    pub(crate) guard: Arc<Guard>,
    pub(crate) volume: Arc<dyn Volume>,
    /// The identity file as read at startup, used to repair it.
    pub(crate) identity: Option<Vec<u8>>,
    pub(crate) snapshots: Arc<dyn SnapshotStore>,
    /// Gone when the group stops, so that a handle that is kept does not keep the storage open.
    pub(crate) log: Weak<dyn LiveLog>,
    /// Held while the files are verified or repaired.
    pub(crate) scrubbing: tokio::sync::Mutex<()>,
    pub(crate) proposer: Proposer,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) stop: CancellationToken,
    pub(crate) pending_syncs: PendingSyncs,
    /// Gone when the storage is closed.
    pub(crate) open: Weak<Option<DataDirectory>>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.stop.cancel();
        self.transport.leave(self.options.group);
    }
}

impl Inner {
    pub(crate) fn metrics(&self) -> Metrics {
        self.raft.metrics().borrow_watched().clone()
    }
}

impl Group {
    /// This node's number.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.inner.local
    }

    /// The group's number.
    #[must_use]
    pub fn id(&self) -> GroupId {
        self.inner.options.group
    }

    /// Proposes a command and waits until a majority has it on disk and this node has applied it.
    ///
    /// The proposals of one caller that awaits each keep their order. Dropping the future does not cancel the
    /// command.
    ///
    /// # Errors
    /// [`ProposeError`], which says whether the command may yet commit and what to do.
    pub async fn propose(&self, command: Bytes) -> Result<Committed, ProposeError> {
        self.inner.proposer.propose(command).await
    }

    /// As [`Group::propose`], for a command of up to
    /// [`LARGE_COMMAND_BYTES_MAX`](crate::limits::LARGE_COMMAND_BYTES_MAX).
    /// One that exceeds the size of an entry gets an entry of its own.
    ///
    /// # Errors
    /// As [`Group::propose`].
    pub async fn propose_large(&self, command: Bytes) -> Result<Committed, ProposeError> {
        self.inner.proposer.propose_up_to(crate::limits::LARGE_COMMAND_BYTES_MAX, command).await
    }

    /// Waits until this node has applied everything that was committed anywhere before the call, and
    /// returns the index that proves it. A read of the applied state is linearizable after it.
    ///
    /// On a follower the leader is asked for the index. Costs one round trip of the leader to a majority,
    /// which concurrent calls share.
    ///
    /// # Errors
    /// [`ReadError`].
    #[boxed]
    pub async fn read_barrier(&self) -> Result<u64, ReadError> {
        let waited = self.inner.options.request_timeout;
        let index = self.read_index().await?;
        if *self.applied().borrow() >= index {
            return Ok(index);
        }
        match timeout(waited, self.wait_applied(index)).await {
            Ok(applied) => applied.map(|()| index),
            Err(_) => Err(ReadError::Behind { index, waited }),
        }
    }

    /// Returns the index that this node must apply before a read is linearizable. Like
    /// [`read_barrier`](Self::read_barrier) without the wait, since the state machine may have a backlog.
    ///
    /// # Errors
    /// [`ReadError`].
    #[boxed]
    pub async fn read_index(&self) -> Result<u64, ReadError> {
        if self.inner.barrier.can_skip_round() && self.inner.latch.get().is_none() {
            return Ok(*self.applied().borrow());
        }
        let result = timeout(self.inner.options.request_timeout, self.request_read_index()).await;
        result.unwrap_or(Err(ReadError::NotLeader { leader: None }))
    }

    async fn request_read_index(&self) -> Result<u64, ReadError> {
        let leader = match self.inner.barrier.index().await {
            Ok(index) => return Ok(index),
            Err(refusal) => refusal.leader.filter(|leader| *leader != self.inner.local),
        };
        let no_proof = ReadError::NotLeader { leader };
        let Some(leader) = leader else { return Err(no_proof) };
        let Some(member) = self.inner.metrics().membership_config.get_node(&leader).cloned() else {
            return Err(no_proof);
        };
        let peer = Peer { node: leader, member };
        let refused = |error: crate::codec::CodecError| {
            let to = format!("node {leader}");
            let reason = error.to_string();
            ReadError::Leader(TransportError::Refused { to, reason })
        };
        let request = wire::encode(&Request::ReadIndex).map_err(refused)?;
        let options = &self.inner.options;
        let call = self.inner.transport.call(
            &peer,
            Lane::Application,
            options.group,
            request,
            options.request_timeout,
        );
        match wire::decode(&call.await.map_err(ReadError::Leader)?).map_err(refused)? {
            Response::ReadIndex(Ok(index)) => Ok(index),
            Response::ReadIndex(Err(refusal)) => Err(ReadError::NotLeader { leader: refusal.leader }),
            _ => Err(no_proof),
        }
    }

    /// Waits until this node has applied the entry at `index`.
    ///
    /// # Errors
    /// [`ReadError::Stopped`] when it no longer will.
    #[boxed]
    pub(crate) async fn wait_applied(&self, index: u64) -> Result<(), ReadError> {
        let mut applied = self.applied();
        tokio::select! {
            biased;
            reached = applied.wait_for(|applied| *applied >= index) => {
                reached.map(drop).map_err(|_| ReadError::Stopped)
            }
            () = self.inner.stop.cancelled() => Err(ReadError::Stopped),
            _ = self.inner.latch.failed() => Err(ReadError::Stopped),
        }
    }

    /// The index of the last entry applied here; 0 before the first.
    #[must_use]
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.inner.progress.applied()
    }

    /// The leader, as far as this node knows.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.leadership.clone()
    }

    /// How long the oldest pending log sync has been running; `None` if none is pending.
    #[must_use]
    pub fn sync_pending(&self) -> Option<Duration> {
        self.inner.pending_syncs.longest()
    }

    /// The group's status as this node sees it.
    #[must_use]
    pub fn status(&self) -> Status {
        status::status(&self.inner.metrics(), *self.applied().borrow())
    }

    /// Whether this node holds neither a vote nor an entry.
    #[boxed]
    pub async fn pristine(&self) -> bool {
        matches!(self.inner.raft.is_initialized().await, Ok(false))
    }

    /// Initializes the group with these voters. Call it on one pristine node; see [`form`](crate::form) for
    /// when that is safe.
    ///
    /// # Errors
    /// [`InitializeError`].
    #[boxed]
    pub async fn initialize(&self, members: BTreeMap<NodeId, Member>) -> Result<(), InitializeError> {
        match self.inner.raft.initialize(members).await {
            Ok(()) => Ok(()),
            Err(RaftError::APIError(RaftInitializeError::NotAllowed(_))) => Err(InitializeError::NotPristine),
            // Every member becomes a voter, so only an empty map is invalid.
            Err(RaftError::APIError(
                RaftInitializeError::NotInMembers(_) | RaftInitializeError::InvalidMembership(_),
            )) => Err(InitializeError::NotListed),
            Err(RaftError::Fatal(fatal)) => Err(InitializeError::Stopped { reason: fatal.to_string() }),
        }
    }

    /// Adds a learner, which receives the log and does not vote, or updates a member's address. The node is
    /// queried at that address for its disk ID. The leader's [`status`](Self::status) shows its progress.
    ///
    /// # Errors
    /// [`ChangeError`].
    #[boxed]
    pub async fn add_learner(&self, node: NodeId, address: Address) -> Result<(), ChangeError> {
        self.inner.change(GroupChange::AddLearner { node, address }).await
    }

    /// Lets a learner vote that has caught up.
    ///
    /// # Errors
    /// [`ChangeError`].
    #[boxed]
    pub async fn promote(&self, node: NodeId) -> Result<(), ChangeError> {
        self.inner.change(GroupChange::Promote { node }).await
    }

    /// Removes a node permanently. A leader hands over first.
    ///
    /// # Errors
    /// [`ChangeError`].
    #[boxed]
    pub async fn remove_node(&self, node: NodeId) -> Result<(), ChangeError> {
        self.inner.change(GroupChange::Remove { node }).await
    }

    /// Transfers leadership to the given voter, or to the most up-to-date one.
    ///
    /// # Errors
    /// [`ChangeError`].
    #[boxed]
    pub async fn transfer_leadership(&self, to: Option<NodeId>) -> Result<(), ChangeError> {
        self.inner.change(GroupChange::TransferLeadership { to }).await
    }

    /// Stops, and returns when the storage is closed. The other nodes see it as a crash: hand the
    /// leadership over first where that matters.
    #[boxed]
    pub async fn shutdown(&self) {
        const POLL_INTERVAL: Duration = Duration::from_millis(1);
        const POLLS_MAX: u32 = 5_000;
        self.inner.stop.cancel();
        // Fails only if the core has already died, which `failed` reports.
        let _ = self.inner.raft.shutdown().await;
        for _ in 0..POLLS_MAX {
            if self.inner.open.strong_count() == 0 {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
        tracing::warn!(node = self.inner.local, "the storage is still in use after the core ended");
    }

    /// Resolves with the reason when this node must stop because it can no longer be trusted; never
    /// after an ordinary [`shutdown`](Self::shutdown). The process should then end.
    pub fn failed(&self) -> impl Future<Output = Failure> + Send + 'static {
        let latch = self.inner.latch.clone();
        async move { latch.failed().await }.boxed()
    }
}

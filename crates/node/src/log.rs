//! Adapts the Raft group to the actors' log port.
//!
//! Invariant: while the state [is outdated](LocalReplica::is_outdated), the port has no leader, accepts no command and passes no
//! read. No actor and no operation therefore has code for a format before that of the last release.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use escapement_actors::intent::SubmitError;
use escapement_actors::local_replica::LocalReplica;
use escapement_actors::ports::{Clock, Leadership, Log, Observer};
use escapement_base::identifier::NodeId;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::messages::record::version_of;
use escapement_domain::messages::response::CommandResponse;
use escapement_domain::state::ClusterState;
use escapement_raft::{Group, ProposeError, ReadError};
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::timeout;

use super::removal::{NOT_MEMBER, Removal};

/// How long a command waits for the cluster to adopt the format version that it needs.
const FORMAT_WAIT_TIMEOUT: Duration = Duration::from_secs(2);

const NO_LEADER: SubmitError = SubmitError::NotLeader { leader: None };

/// The log of this node.
pub struct GroupLog {
    group: Group,
    replica: Arc<LocalReplica>,
    leadership: watch::Receiver<Leadership>,
    clock: Arc<dyn Clock>,
    observer: Arc<dyn Observer>,
    removal: Removal,
}

impl GroupLog {
    /// Wraps a group. [`follow_leadership`] updates `leadership`, and `observer` receives commit latencies.
    pub(crate) fn new(
        group: Group,
        replica: Arc<LocalReplica>,
        leadership: watch::Receiver<Leadership>,
        clock: Arc<dyn Clock>,
        observer: Arc<dyn Observer>,
        removal: Removal,
    ) -> Self {
        Self { group, replica, leadership, clock, observer, removal }
    }
}

/// Rejects an encoded request that its reader would not accept.
pub(crate) fn check_size(request: &[u8], bytes_max: usize) -> Result<(), SubmitError> {
    if request.len() <= bytes_max {
        return Ok(());
    }
    let detail = format!("the request takes {} bytes; at most {bytes_max} are allowed", request.len());
    Err(SubmitError::Unschedulable { pointer: "".into(), detail: detail.into() })
}

/// Converts the group's leadership updates to the actors' type until the group stops.
pub(crate) async fn follow_leadership(
    mut raft_leadership: watch::Receiver<escapement_raft::Leadership>,
    sender: watch::Sender<Leadership>,
) {
    loop {
        let now = *raft_leadership.borrow_and_update();
        sender.send_replace(Leadership {
            term: now.term,
            leader: now.leader.map(NodeId),
            leading: now.leading,
        });
        if raft_leadership.changed().await.is_err() {
            sender.send_replace(Leadership::default());
            return;
        }
    }
}

/// Passes on the leadership from the moment at which the state is no longer outdated, until the group stops.
pub(crate) async fn follow_once_current(
    replica: Arc<LocalReplica>,
    mut raft_leadership: watch::Receiver<escapement_raft::Leadership>,
    sender: watch::Sender<Leadership>,
) {
    let stopped = async { while raft_leadership.changed().await.is_ok() {} };
    tokio::select! {
        biased;
        () = replica.until_current() => {}
        () = stopped => return,
    }
    follow_leadership(raft_leadership, sender).await;
}

impl Log for GroupLog {
    fn propose(&self, command: Vec<u8>) -> BoxFuture<'static, Result<CommandResponse, SubmitError>> {
        let group = self.group.clone();
        let clock = self.clock.clone();
        let observer = self.observer.clone();
        let replica = self.replica.clone();
        Box::pin(async move {
            if replica.is_outdated() {
                return Err(NO_LEADER);
            }
            // Raft would commit a larger command, which no replica decodes.
            check_size(&command, escapement_domain::tenants::shard::COMMAND_BYTES_MAX)?;
            await_format(&replica, version_of(&command)).await?;
            let since = clock.monotonic();
            let committed = match version_of(&command) {
                // The move of a tenant copies events, which can be larger than the commands that caused them.
                version if Capability::Shards.is_in(version) => {
                    group.propose_large(Bytes::from(command)).await
                }
                _ => group.propose(Bytes::from(command)).await,
            };
            let committed = committed.map_err(map_propose_error)?;
            observer.committed(clock.monotonic().saturating_sub(since));
            CommandResponse::decode(&committed.answer)
                .map_err(|error| SubmitError::Stopped { reason: error.to_string().into() })
        })
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    fn read_barrier(&self) -> BoxFuture<'static, Result<u64, SubmitError>> {
        let group = self.group.clone();
        let replica = self.replica.clone();
        let removal = self.removal.clone();
        let is_leading = self.leadership.borrow().leading;
        Box::pin(async move {
            // A removed node would wait forever for entries that it is no longer sent.
            tokio::select! {
                biased;
                () = removal.known(), if !is_leading => return Err(NOT_MEMBER),
                passed = group.read_barrier() => passed.map_err(map_read_error)?,
            };
            if replica.is_outdated() {
                return Err(NO_LEADER);
            }
            // The group has applied everything up to the barrier. Raft's internal entries never reach the
            // state machine.
            Ok(replica.applied())
        })
    }

    fn read_index(&self) -> BoxFuture<'static, Result<u64, SubmitError>> {
        let group = self.group.clone();
        let replica = self.replica.clone();
        Box::pin(async move {
            let index = group.read_index().await.map_err(map_read_error)?;
            // As above, the last entry may be an internal one.
            Ok(if *group.applied().borrow() >= index { replica.applied() } else { index })
        })
    }
}

fn map_read_error(error: ReadError) -> SubmitError {
    match error {
        ReadError::NotLeader { leader } => SubmitError::NotLeader { leader: leader.map(NodeId) },
        ReadError::Leader(_) | ReadError::Behind { .. } => SubmitError::Unknown,
        ReadError::Stopped => SubmitError::Stopped { reason: "it is shutting down".into() },
    }
}

/// Waits until every member can read a format version. A newly formed or upgraded cluster adopts it quickly.
async fn await_format(replica: &LocalReplica, version: u8) -> Result<(), SubmitError> {
    let adopted = || replica.read(ClusterState::format);
    if version <= adopted() {
        return Ok(());
    }
    let mut applied = replica.watch_applied();
    let read_by_all = async {
        while version > adopted() {
            applied.changed().await.map_err(|_| ())?;
        }
        Ok::<_, ()>(())
    };
    if let Ok(Ok(())) = timeout(FORMAT_WAIT_TIMEOUT, read_by_all).await {
        return Ok(());
    }
    let detail = format!(
        "this requires format version {version}, but the cluster writes version {} until every node runs a \
         release that supports a newer one and none is held back by `storage.format`",
        adopted()
    );
    Err(SubmitError::Unschedulable { pointer: "".into(), detail: detail.into() })
}

fn map_propose_error(error: ProposeError) -> SubmitError {
    match error {
        ProposeError::NotLeader { leader } => SubmitError::NotLeader { leader: leader.map(NodeId) },
        ProposeError::Unknown { .. } => SubmitError::Unknown,
        ProposeError::Busy => SubmitError::Busy,
        ProposeError::TooLarge { .. } | ProposeError::Storage(_) => {
            SubmitError::Stopped { reason: error.to_string().into() }
        }
        ProposeError::Stopped => SubmitError::Stopped { reason: "it is shutting down".into() },
    }
}

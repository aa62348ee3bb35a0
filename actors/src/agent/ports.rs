//! The sides of an agent: the cluster, the supervisors of its attempts, and the ledger of its loans.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::hosts::AgentEnd;
use escapement_domain::hosts::protocol::{
    AttemptId, Chunk, EncodedOrder, Position, SyncRequest, SyncResponse,
};
use futures::future::BoxFuture;

/// The cluster, through whichever node responds.
pub trait Cluster: Send + Sync + 'static {
    /// Sends one request to one node. After an error, the next call tries another node.
    ///
    /// # Errors
    /// [`SyncError`], which says whether to try again.
    fn sync(&self, request: SyncRequest) -> BoxFuture<'static, Result<SyncResponse, SyncError>>;
}

/// Why a request got no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SyncError {
    /// The node or the leader cannot be reached. Try again.
    #[error("{0}")]
    Unavailable(String),
    /// The cluster does not know the agent's key, for example because it was revoked. Do not try again.
    #[error("{0}")]
    Rejected(String),
}

/// The journal of a host's attempts, and their supervisors. Both outlive the agent.
///
/// A deadline is a time on the clock of [`Supervisors::now`]. A supervisor kills its attempt at the deadline, and
/// the attempt then ends as lost.
pub trait Supervisors: Send + Sync + 'static {
    /// The time since the host booted, including suspend.
    fn now(&self) -> Duration;
    /// Every attempt in the journal. One whose supervisor is gone without a result has ended as lost.
    fn attempts(&self) -> Vec<LocalAttempt>;
    /// Journals an attempt durably, and then starts it. An attempt that cannot be started ends as failed.
    ///
    /// # Errors
    /// The journal cannot be written. Nothing was started.
    fn start(&self, id: AttemptId, order: EncodedOrder, deadline: Option<Duration>) -> io::Result<()>;
    /// Moves an attempt's deadline.
    fn extend(&self, id: AttemptId, deadline: Duration);
    /// Stops an attempt gracefully; it ends as cancelled.
    fn cancel(&self, id: AttemptId);
    /// Kills an attempt at once; it ends as lost.
    fn kill(&self, id: AttemptId);
    /// Removes an ended attempt from the journal.
    fn forget(&self, id: AttemptId);
    /// Reads output and artifacts from a position: about `bytes_max`, but at least one chunk if there is one.
    ///
    /// # Errors
    /// The spool cannot be read.
    fn read(&self, id: AttemptId, from: Position, bytes_max: usize) -> io::Result<(Vec<Chunk>, Vec<u8>)>;
    /// Resolves when [`Supervisors::attempts`] may have changed since it was last called. Cancel-safe.
    fn changed(&self) -> BoxFuture<'static, ()>;
    /// Checks that the journal can take another attempt.
    ///
    /// # Errors
    /// Why it cannot, for an administrator.
    fn check(&self) -> io::Result<()> {
        Ok(())
    }
    /// Identifies the journal's lock in this boot of this machine. A copy of the journal has another.
    fn lock(&self) -> Option<u64> {
        None
    }
    /// Identifies the journal and its machine across boots. A copy has another, where the host can tell.
    fn origin(&self) -> Option<u64> {
        None
    }
    /// Where an administrator finds this process.
    fn description(&self) -> String {
        "an unnamed process".into()
    }
    /// What attempts are waiting for on the host, or that they no longer are.
    fn waits(&self) -> Vec<(AttemptId, Arc<str>)> {
        Vec::new()
    }
    /// Whether a started attempt waits for the killed ones of its task. Otherwise none starts while any is being killed.
    fn waits_for_kills(&self) -> bool {
        false
    }
    /// Another instance serves the agent. Attempts that it shares with this one are no longer listed, so that they are not killed.
    fn yield_to_other_instance(&self) {}
}

/// An attempt in the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalAttempt {
    /// The attempt.
    pub id: AttemptId,
    /// How much it has spooled. Artifacts count only once it has ended, when this is final.
    pub spooled: Position,
    /// How it ended. It is set only when nothing of the attempt runs any more.
    pub end: Option<AgentEnd>,
}

/// The host's durable record of its loans: one opaque entry for each task.
pub trait LoanStore: Send + Sync + 'static {
    /// Reads every entry. One that is damaged is listed with its error.
    fn load(&self) -> Vec<(TaskId, io::Result<Vec<u8>>)>;
    /// Replaces an entry atomically and durably.
    ///
    /// # Errors
    /// The entry may be the old or the new one.
    fn store(&self, task: TaskId, entry: &[u8]) -> io::Result<()>;
    /// Removes an entry durably.
    ///
    /// # Errors
    /// The entry may still exist.
    fn remove(&self, task: TaskId) -> io::Result<()>;
    /// The time before which it has no record. The default is for a ledger that cannot be lost.
    fn created_at(&self) -> Timestamp {
        Timestamp::MIN
    }
    /// Whether it was copied from another directory or machine, and has not been adopted since.
    fn is_copy(&self) -> bool {
        false
    }
    /// Records durably that a copy is up to date.
    ///
    /// # Errors
    /// It is still a copy.
    fn adopt(&self) -> io::Result<()> {
        Ok(())
    }
}

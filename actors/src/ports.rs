//! The actors' external dependencies, as traits that a simulation can replace.

mod artifacts;

use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use escapement_base::identifier::{ExecutionId, NodeId, TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::dependencies::rules::chains::AttemptValues;
use escapement_domain::executions::artifact::Artifact;
use escapement_domain::executions::error_line::LineDigest;
use escapement_domain::executions::failure::FailureClass;
use escapement_domain::executions::usage::Usage;
use escapement_domain::messages::command::{AttemptResult, Report};
use escapement_domain::messages::response::CommandResponse;
use escapement_domain::tasks::action::Action;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::intent::{
    AgentBatch, AgentBatchReply, Heartbeat, HeartbeatResponse, Renewal, Renewed, Submission, SubmitError,
};

pub use artifacts::{
    ARTIFACT_CHUNK_BYTES, ArtifactKey, ArtifactRange, ArtifactReadError, ArtifactStore, ArtifactWriter,
};

/// Wall time for timestamps and monotonic time for durations.
pub trait Clock: Send + Sync + 'static {
    /// The wall clock of this node.
    fn now(&self) -> Timestamp;
    /// Time since an arbitrary start of this process; never goes back and counts time in suspend.
    fn monotonic(&self) -> Duration;
    /// Resolves when the wall clock should show `instant`, or a little later. A step of the clock meanwhile
    /// does not change the wait.
    fn sleep_until(&self, instant: Timestamp) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(instant.since(self.now()).into()))
    }
    /// By how much a leader shortens the deduplication windows. Only an endurance test has more than 1.
    fn window_divisor(&self) -> std::num::NonZeroU64 {
        std::num::NonZeroU64::MIN
    }
}

/// Random numbers.
pub trait Entropy: Send + Sync + 'static {
    /// 128 random bits.
    fn bits(&self) -> u128;
}

/// The disk on which a node keeps its data.
pub trait DiskMonitor: Send + Sync + 'static {
    /// Returns the total and free disk space.
    ///
    /// # Errors
    /// Any file system error.
    fn space(&self) -> io::Result<Space>;
    /// Returns the most recently measured disk usage of the node's data.
    fn used(&self) -> DiskUse;
    /// Returns the usage of everything else in the node's directory.
    fn used_besides(&self) -> OtherDiskUse {
        OtherDiskUse::default()
    }
}

/// The size of a disk, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// Total size.
    pub size: u64,
    /// Free space.
    pub free: u64,
}

/// Disk usage of a node's data, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskUse {
    /// The Raft log.
    pub raft_log: u64,
    /// Snapshots of the replicated state.
    pub snapshots: u64,
    /// The event log.
    pub event_log: u64,
    /// The read models.
    pub read_models: u64,
    /// Attempt output and artifacts.
    pub output: u64,
}

/// The bytes of a node's directory that [`DiskUse`] does not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherDiskUse {
    /// The workspaces of runs.
    pub workspaces: u64,
    /// All files of no other kind.
    pub other: u64,
}

/// A disk that is always empty and never fills up.
#[derive(Clone, Copy, Debug, Default)]
pub struct UnlimitedDisk;

impl DiskMonitor for UnlimitedDisk {
    fn space(&self) -> io::Result<Space> {
        Ok(Space { size: u64::MAX, free: u64::MAX })
    }

    fn used(&self) -> DiskUse {
        DiskUse::default()
    }
}

/// The work that an attempt must do.
#[derive(Clone, Debug)]
pub struct AttemptOrder {
    /// The task's tenant.
    pub tenant: String,
    /// The task.
    pub task: TaskId,
    /// The task's owner.
    pub owner: String,
    /// The user who requested the execution, or `None` if it was scheduled.
    pub requested_by: Option<String>,
    /// The execution: the idempotency key that every attempt of it shares.
    pub execution: ExecutionId,
    /// Which attempt, counted from 1.
    pub attempt: u32,
    /// Increases with every attempt of a task, so that a target can reject stale attempts.
    pub fencing_token: u64,
    /// The instant of the occurrence.
    pub scheduled_at: Timestamp,
    /// The action to run.
    pub action: Action,
    /// Whether the task has inputs but the execution has no cause to take them from.
    pub without_cause: bool,
    /// The values that the action may refer to; `None` unless its task has parameters or steps.
    pub values: Option<Arc<AttemptValues>>,
    /// Bytes of the result that the attempt may return.
    pub result_bytes_max: usize,
    /// How long the attempt may take.
    pub timeout: Span,
    /// Identifies the request that caused this work.
    pub correlation_id: String,
    /// JSON list of the items that failed last time. Only these need to be retried.
    pub retry_items: Option<String>,
}

/// How an attempt ended, as its executor saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AttemptEnd {
    /// It succeeded.
    Succeeded {
        /// The result as JSON text.
        result: Option<String>,
    },
    /// It failed.
    Failed(AttemptFailure),
    /// It timed out, and no details are known; see [`AttemptEnd::overran`].
    TimedOut,
    /// It was cancelled.
    Cancelled,
    /// It was cancelled before it started.
    NotStarted,
}

impl AttemptEnd {
    /// The outcome of an attempt that was stopped for exceeding `timeout`.
    #[must_use]
    pub fn overran(timeout: Span) -> Self {
        let error = format!("ran longer than {timeout}");
        Self::Failed(AttemptFailure { class: FailureClass::TimedOut, ..AttemptFailure::new(error) })
    }
}

/// A failure, as an executor saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttemptFailure {
    /// A human-readable message.
    pub error: String,
    /// The class of failure.
    pub class: FailureClass,
    /// The result as JSON text, if any.
    pub result: Option<String>,
    /// The retry delay requested by the target.
    pub retry_after: Option<Span>,
    /// JSON text of a list: the items that failed.
    pub failed_items: Option<String>,
}

impl AttemptFailure {
    /// Creates an unclassified failure with only a message.
    #[must_use]
    pub fn new(error: impl Into<String>) -> Self {
        Self {
            error: error.into(),
            class: FailureClass::Other,
            result: None,
            retry_after: None,
            failed_items: None,
        }
    }
}

/// A finished attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finished {
    /// How it ended.
    pub end: AttemptEnd,
    /// Resource usage, if known.
    pub usage: Option<Usage>,
    /// The files that it kept, within the limits of the log.
    pub artifacts: Vec<Artifact>,
}

impl From<AttemptEnd> for Finished {
    fn from(end: AttemptEnd) -> Self {
        Self { end, usage: None, artifacts: Vec::new() }
    }
}

impl From<AttemptFailure> for AttemptEnd {
    fn from(failure: AttemptFailure) -> Self {
        Self::Failed(failure)
    }
}

/// A chunk of attempt output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutputChunk {
    /// When it was read.
    pub at: Timestamp,
    /// Where it was written.
    pub stream: OutputStream,
    /// The text; bytes that are not UTF-8 are replaced.
    pub text: String,
}

/// An output stream of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutputStream {
    /// Standard output.
    Stdout,
    /// Standard error.
    Stderr,
    /// The scheduler's own messages about the attempt.
    System,
}

/// Receives attempt output. It is bounded: excess output is truncated with a notice.
pub trait OutputSink: Send + Sync + 'static {
    /// Writes one chunk.
    fn write(&self, chunk: OutputChunk);

    /// The last line that was written to standard error, if the sink stores output.
    fn error_line(&self) -> Option<LineDigest> {
        None
    }
}

/// Runs attempts of one kind of action.
pub trait Executor: Send + Sync + 'static {
    /// Runs the order. It ends at the order's timeout, or soon after `cancel` fires: gracefully first, then
    /// forcibly. Nothing it started outlives the returned future. Dropping the future kills it immediately.
    fn run(
        &self,
        order: AttemptOrder,
        output: Arc<dyn OutputSink>,
        cancel: CancellationToken,
    ) -> BoxFuture<'static, Finished>;
}

/// The executors of a node by the kind of their action.
pub struct Executors {
    /// Runs [`Action::Http`].
    pub http: Arc<dyn Executor>,
    /// Runs [`Action::Process`].
    pub process: Arc<dyn Executor>,
    /// Runs [`Action::Builtin`].
    pub builtin: Arc<dyn Executor>,
}

impl fmt::Debug for Executors {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Executors")
    }
}

/// Client for the current leader, on whichever node that is.
pub trait Leader: Send + Sync + 'static {
    /// Sends a client request to the leader and waits for the response. Discovers the leader and retries with
    /// the same command id for a bounded time.
    ///
    /// # Errors
    /// [`SubmitError`], which says what the caller should do.
    fn submit(&self, submission: Submission) -> BoxFuture<'static, Result<CommandResponse, SubmitError>>;
    /// Sends a report of finished attempts to the leader.
    ///
    /// # Errors
    /// As [`Leader::submit`]. Reports are idempotent.
    fn report(&self, report: Report) -> BoxFuture<'static, Result<CommandResponse, SubmitError>>;
    /// Renews a worker's lease.
    ///
    /// # Errors
    /// As [`Leader::submit`].
    fn renew(&self, renewal: Renewal) -> BoxFuture<'static, Result<Renewed, SubmitError>>;
    /// Sends an external worker's heartbeat to the leader.
    ///
    /// # Errors
    /// As [`Leader::submit`].
    fn heartbeat(&self, heartbeat: Heartbeat) -> BoxFuture<'static, Result<HeartbeatResponse, SubmitError>>;
    /// Sends the heartbeats and updates of this node's agents to the leader. By default, agents are not served.
    ///
    /// # Errors
    /// As [`Leader::submit`].
    fn sync_agents(&self, _batch: AgentBatch) -> BoxFuture<'static, Result<AgentBatchReply, SubmitError>> {
        Box::pin(async { Err(SubmitError::Stopped { reason: "this leader does not serve agents".into() }) })
    }
}

/// The log of this node.
pub trait Log: Send + Sync + 'static {
    /// Proposes an encoded command, if this node leads, and waits until it is applied here.
    ///
    /// # Errors
    /// [`SubmitError`], which says what the caller should do.
    fn propose(&self, command: Vec<u8>) -> BoxFuture<'static, Result<CommandResponse, SubmitError>>;
    /// This node's view of the leadership. Only a response to a proposal is proof of it.
    fn leadership(&self) -> watch::Receiver<Leadership>;
    /// Waits until everything acknowledged anywhere before this call is applied here, and returns its index.
    /// A leader responds only after a majority has confirmed its leadership since the call.
    ///
    /// # Errors
    /// [`SubmitError`] if no leader is reachable.
    fn read_barrier(&self) -> BoxFuture<'static, Result<u64, SubmitError>>;
    /// Returns the index that a state must reach for a linearizable read. This node's state may not have
    /// reached it yet.
    ///
    /// # Errors
    /// As [`read_barrier`](Self::read_barrier).
    fn read_index(&self) -> BoxFuture<'static, Result<u64, SubmitError>> {
        self.read_barrier()
    }
}

/// The current leader and term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Leadership {
    /// The term.
    pub term: u64,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// Whether it is this node.
    pub leading: bool,
}

/// Stores the output of attempts run on this node.
pub trait OutputStore: Send + Sync + 'static {
    /// Opens the output sink of one attempt.
    fn sink(&self, tenant: TenantId, execution: ExecutionId, attempt: u32) -> Arc<dyn OutputSink>;

    /// Resolves once the output of these attempts would outlive this process. Returns `None` if there is nothing to write.
    fn write_ahead(&self, _ended: &[AttemptResult]) -> Option<BoxFuture<'static, io::Result<()>>> {
        None
    }
}

/// Observes the actors, for metrics. Called on the actors' thread, so it must be fast and must not call back.
///
/// Every method defaults to a no-op.
pub trait Observer: Send + Sync + 'static {
    /// This node's view of the leadership changed.
    fn leadership(&self, _leadership: Leadership) {}
    /// A command with due occurrences was committed. Gives the number that became executions (at least one)
    /// and the lateness of each occurrence.
    fn fired(&self, _fired: u32, _lateness: &[Span]) {}
    /// A command was committed and applied here, with this latency since its proposal.
    fn committed(&self, _latency: Duration) {}
    /// A proposal of the timer wheel got no response and is recomputed from the state.
    fn proposal_failed(&self, _error: &SubmitError) {}
    /// How many timers the wheel holds.
    fn timers(&self, _count: usize) {}
    /// The number of active task actors changed.
    fn tasks_in_motion(&self, _count: usize) {}
    /// An attempt started on this node. Attempts that finish immediately are not reported.
    fn attempt_started(&self) {}
    /// An attempt on this node finished, was killed, or was abandoned.
    fn attempt_over(&self) {}
    /// This node's worker rejoined as a new incarnation.
    fn worker_renewed(&self) {}
}

/// An observer that ignores everything.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoopObserver;

impl Observer for NoopObserver {}

/// Streams the current leadership and then each change. Ends with the log.
pub(crate) fn leadership_changes(
    receiver: watch::Receiver<Leadership>,
) -> impl futures::Stream<Item = Leadership> + 'static {
    futures::stream::unfold((receiver, true), |(mut receiver, first)| async move {
        if !first {
            receiver.changed().await.ok()?;
        }
        let leadership = *receiver.borrow_and_update();
        Some((leadership, (receiver, false)))
    })
}

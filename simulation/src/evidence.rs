//! The checker's input: the log's records, and what clients and an external witness observed.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use escapement_base::identifier::{CommandId, ExecutionId, NodeId, TaskId, TenantId};
use escapement_base::rate::Rate;
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::command::OccurrenceOverride;
use escapement_domain::messages::record::{Hash, Record};
use escapement_domain::placement::ConcurrencyLimit;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::definition::Definition;
use escapement_schedule::calendar::Calendar;
use escapement_service::monitoring::problems::Problem;
use escapement_service::tasks::view::TaskState;

use crate::profile::{LATENESS_MS, LATENESS_WITH_QUORUM_MS, Settings};
use crate::starts::StartCall;
use crate::timers::{TimerCall, TimerKey, TimerReply};

/// The page size with which a client reads a task's records.
pub const EVENTS_READ: usize = 50;

/// A violation of an invariant.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The invariant that does not hold.
    pub invariant: &'static str,
    /// The observation.
    pub detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.invariant, self.detail)
    }
}

/// A client's request.
#[derive(Clone, Debug)]
pub enum ClientRequest {
    /// Create tasks independently.
    Create(Vec<Definition>),
    /// Create tasks atomically.
    CreateAll(Vec<Definition>),
    /// Replace a definition.
    Update(TaskId, Box<Definition>),
    /// Pause a task.
    Pause(TaskId),
    /// Resume a task.
    Resume(TaskId),
    /// Delete a task.
    Delete(TaskId),
    /// Start a task manually.
    Run(TaskId),
    /// Start this many jobs of a task atomically.
    RunMany(TaskId, usize),
    /// Cancel an execution.
    Cancel(ExecutionId),
    /// Retry a finished execution.
    Retry(ExecutionId),
    /// Cancel a run of a chain.
    CancelRun(ExecutionId),
    /// Retry a run of a chain from where it failed.
    RetryRun(ExecutionId),
    /// Skip or move an upcoming occurrence.
    ChangeOccurrence(TaskId, Timestamp, OccurrenceOverride),
    /// Backfill a past range with this concurrency.
    Backfill(TaskId, (Timestamp, Timestamp), u32),
    /// Replace the tenant's calendar.
    PutCalendar(Box<Calendar>),
    /// Change a pool, limit, priority, queue or breaker.
    Hold(AdmissionChange),
    /// Publish an event with this value in its filter field.
    Publish(u64),
    /// Read a task's state.
    Read(TaskId),
    /// Read a task's events.
    ReadEvents(TaskId),
    /// An action on a run of a workflow.
    Workflow(WorkflowChange),
    /// Set, cancel or read a timer.
    Timer(TimerKey, TimerCall),
    /// Start, hold or restore the work of a task.
    Start(TaskId, StartCall),
}

/// An action on a run of a workflow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WorkflowChange {
    /// Retries a run from what failed, or from the named step.
    Retry(ExecutionId, Option<String>),
    /// Grants or rejects an approval.
    Decide {
        /// The approval.
        execution: ExecutionId,
        /// Whether it is granted.
        is_granted: bool,
        /// Whether the user who starts runs decides, instead of another.
        is_requester: bool,
        /// The value for its parameter `wave`.
        wave: Option<u8>,
    },
    /// Retries a run with the correction in this JSON text.
    Correct(ExecutionId, String),
    /// Lets a run go on without the named step.
    Skip(ExecutionId, String),
}

/// A manual change to admission control.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdmissionChange {
    /// Set the capacity of a pool or limit.
    PutGate(ConcurrencyLimit, u32),
    /// Delete a limit.
    DeleteLimit(ConcurrencyLimit),
    /// Change the priority of a waiting execution.
    Prioritise(ExecutionId, u8),
    /// Pause or resume the tenant's queue.
    PauseQueue(bool),
    /// Force a target's breaker open, or close it.
    SetBreaker(Arc<str>, bool),
    /// Set the capacity and the rate of a limit.
    PutRate(ConcurrencyLimit, u32, Rate),
}

impl ClientRequest {
    /// Whether it changes anything.
    #[must_use]
    pub fn writes(&self) -> bool {
        !matches!(self, Self::Read(_) | Self::ReadEvents(_) | Self::Timer(_, TimerCall::Read))
    }

    /// The maximum number of log entries that may apply it, or `None` for a bulk that is split into parts.
    #[must_use]
    pub fn entries(&self) -> Option<usize> {
        (!matches!(self, Self::CreateAll(_) | Self::Start(_, StartCall::Bulk(_)))).then_some(1)
    }
}

/// A task's state as returned to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObservedTask {
    /// The task.
    pub task: TaskId,
    /// Its version.
    pub version: u32,
    /// Whether it fires.
    pub state: TaskState,
}

/// The response to a successful operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientResponse {
    /// These tasks were created.
    Tasks(Vec<TaskId>),
    /// The task's state.
    Task(ObservedTask),
    /// There is no such task.
    Absent,
    /// An execution was created or changed.
    Execution(ExecutionId),
    /// These jobs were started.
    Executions(Vec<ExecutionId>),
    /// An event is in the log.
    Published(CommandId),
    /// The task's first records: their sequence numbers in the tenant's hash chain, and their hashes.
    Events(Vec<(u64, Hash)>),
    /// The task was deleted.
    Gone,
    /// The change was applied.
    Changed,
    /// The response about a timer.
    Timer(TimerReply),
}

/// The resource in a not-found response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Missing {
    /// A task.
    Task,
    /// An execution.
    Execution,
    /// A calendar.
    Calendar,
}

/// The outcome of an operation, as its client knows it.
#[derive(Clone, Debug)]
pub enum OperationOutcome {
    /// No response yet.
    Pending,
    /// It was applied.
    Done(ClientResponse),
    /// It was not applied, and never will be.
    Refused(String),
    /// A resource was not found. An earlier try may already have been applied.
    Missing(Missing),
    /// The client gave up, or got a response that the outcome is unknown.
    Unknown,
}

/// One operation of one client, as the client saw it.
#[derive(Clone, Debug)]
pub struct Operation {
    /// Its index, which is also its correlation id.
    pub number: usize,
    /// The tenant.
    pub tenant: &'static str,
    /// The request.
    pub wish: ClientRequest,
    /// The client's idempotency key.
    pub key: Option<u64>,
    /// When it was issued, in simulated ms.
    pub issued: u64,
    /// The outcome.
    pub knowledge: OperationOutcome,
    /// When the outcome was known, in simulated ms.
    pub answered: u64,
}

/// How an attempt ended, as the witness saw it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// It is still running.
    Not,
    /// It succeeded.
    Succeeded,
    /// It failed or timed out.
    Failed,
    /// It was cancelled.
    Stopped,
    /// Its node killed it, because its lease expired or it was revoked.
    Killed,
    /// Its node died.
    Died,
}

/// One attempt, as the witness saw it.
#[derive(Clone, Debug)]
pub struct Attempt {
    /// The task.
    pub task: TaskId,
    /// The execution.
    pub execution: ExecutionId,
    /// The scheduled time.
    pub scheduled_at: Timestamp,
    /// The attempt number, from 1.
    pub number: u32,
    /// The fencing token.
    pub token: u64,
    /// The node that ran it.
    pub node: NodeId,
    /// When it began, in simulated ms.
    pub started: u64,
    /// When it ended, in simulated ms.
    pub ended: u64,
    /// When its program exited, if it then waited for a reboot.
    pub exited: Option<u64>,
    /// How it ended.
    pub how: Ended,
}

/// A period in which an agent's host had a fault.
#[derive(Clone, Copy, Debug)]
pub struct HostOutage {
    /// The host's identity at the witness.
    pub host: NodeId,
    /// Its start, in simulated ms.
    pub from: u64,
    /// Its end, in simulated ms.
    pub until: u64,
    /// Whether the host was partitioned. Otherwise its agent did not run.
    pub is_partition: bool,
    /// Whether it is the moment in which the agent started with a damaged ledger.
    pub is_damage: bool,
}

/// A tenant's list of problems, as a node returned it.
#[derive(Clone, Debug)]
pub struct ProblemList {
    /// The node.
    pub node: NodeId,
    /// The tenant.
    pub tenant: TenantId,
    /// The true time of the request.
    pub at: Timestamp,
    /// The number of records, which was the same at the request and at the response.
    pub records: usize,
    /// The problems.
    pub problems: Vec<Problem>,
}

/// Counters of injected faults and other events in a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// Nodes that crashed.
    pub crashes: u64,
    /// Writes that were torn by a crash.
    pub torn: u64,
    /// Node freezes longer than the election timeout.
    pub freezes: u64,
    /// Shorter node freezes.
    pub short_freezes: u64,
    /// One-way partitions.
    pub cuts_one_way: u64,
    /// Two-way partitions.
    pub cuts_both_ways: u64,
    /// Periods of network faults.
    pub storms: u64,
    /// Messages lost.
    pub lost: u64,
    /// Messages delayed beyond the fault-free maximum.
    pub late: u64,
    /// Reordered messages.
    pub overtaking: u64,
    /// Duplicated requests.
    pub repeated: u64,
    /// Clocks that jumped.
    pub jumps: u64,
    /// Disks that stalled.
    pub stalls: u64,
    /// Sync failures that were reported to a node.
    pub failed_syncs: u64,
    /// Disks that were full.
    pub full: u64,
    /// Bits that were flipped.
    pub flips: u64,
    /// Raft logs and snapshots that were cut, deleted or replaced, or had a length changed.
    pub damaged_logs: u64,
    /// Disks that were lost.
    pub lost_disks: u64,
    /// Graceful shutdowns.
    pub stops: u64,
    /// Nodes that stopped themselves with an error.
    pub failures: u64,
    /// Members added.
    pub added: u64,
    /// Members removed.
    pub removed: u64,
    /// Power failures of all nodes at once.
    pub outages: u64,
    /// Elections won.
    pub elections: u64,
    /// Leader changes from one node to another.
    pub changes: u64,
    /// Snapshots installed from another node.
    pub restores: u64,
    /// Entries of the log with records.
    pub entries: u64,
    /// False worker reports that got a response.
    pub lies: u64,
    /// The simulated duration in ms, without the time that was skipped.
    pub world_ms: u64,
}

/// Everything that the checker reads.
#[derive(Clone, Debug)]
pub struct Evidence {
    /// The fault settings.
    pub settings: Settings,
    /// The wall clock time at simulated time zero.
    pub epoch: i64,
    /// When healing began, in simulated ms.
    pub healed: u64,
    /// When the final pausing of tasks began, in simulated ms.
    pub quiesced: u64,
    /// The records, in order.
    pub records: Vec<Record>,
    /// When each entry with records was first applied on any node, in simulated ms.
    pub committed: BTreeMap<u64, u64>,
    /// The state of a node at the end.
    pub last: ClusterState,
    /// The clients' operations.
    pub operations: Vec<Operation>,
    /// Attempts.
    pub attempts: Vec<Attempt>,
    /// Periods with an active fault, in order.
    pub disturbances: Vec<(u64, u64)>,
    /// Periods without a healthy, connected majority, including a recovery margin, in order.
    pub without_quorum: Vec<(u64, u64)>,
    /// Periods in which a node was frozen.
    pub frozen: Vec<(NodeId, u64, u64)>,
    /// The faults of agents' hosts, which are not among the disturbances.
    pub host_outages: Vec<HostOutage>,
    /// The lists of problems that were read, in order.
    pub problem_lists: Vec<ProblemList>,
    /// Violations found during the run.
    pub seen: Vec<Violation>,
    /// The run's counters.
    pub counts: Counts,
}

impl Evidence {
    /// When a record's entry was committed, in simulated ms.
    #[must_use]
    pub fn committed_at(&self, record: &Record) -> u64 {
        self.committed.get(&record.header.log_index).copied().unwrap_or(0)
    }

    /// The request with a record's correlation id.
    pub(crate) fn request_of(&self, record: &Record) -> Option<&ClientRequest> {
        let number: usize = record.header.correlation_id.parse().ok()?;
        Some(&self.operations.get(number)?.wish)
    }

    /// Whether a record belongs to a start that asked to override calendars.
    pub(crate) fn is_override(&self, record: &Record) -> bool {
        record.header.command.is_some()
            && matches!(
                self.request_of(record),
                Some(ClientRequest::Start(_, StartCall::Run { is_override: true, .. }))
            )
    }

    /// Whether a record was committed later after `due`, in simulated ms, than the faults excuse.
    pub(crate) fn is_late(&self, record: &Record, due: i64) -> bool {
        let at = self.committed_at(record).cast_signed();
        at - due > LATENESS_MS && !self.disturbed(due, at)
            || at - due > LATENESS_WITH_QUORUM_MS && self.had_quorum(due, at)
    }

    /// Converts a timestamp to simulated ms, which is negative before the start.
    #[must_use]
    pub fn world_time(&self, instant: Timestamp) -> i64 {
        instant.0 - self.epoch
    }

    /// Whether a fault was active at any time in a period.
    #[must_use]
    pub fn disturbed(&self, from: i64, to: i64) -> bool {
        overlaps(&self.disturbances, from, to)
    }

    /// Whether a majority was healthy and connected throughout a period.
    #[must_use]
    pub fn had_quorum(&self, from: i64, to: i64) -> bool {
        !overlaps(&self.without_quorum, from, to)
    }
}

fn overlaps(spans: &[(u64, u64)], from: i64, to: i64) -> bool {
    spans.iter().any(|(start, end)| start.cast_signed() <= to && from <= end.cast_signed())
}

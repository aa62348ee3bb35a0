//! Commands proposed to the log: a header with origin and time, and a request.
//!
//! The proposer supplies everything non-deterministic: the time, fresh identifiers and the next instant of a
//! schedule. [`codec`] describes how these types may evolve.

mod claim;
mod client;
mod planning;
mod reopening;
mod results;
mod task_batches;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use self::claim::ExecutionClaim;
pub use self::client::{Client, Idempotency};
pub use self::planning::{Replanned, SetBack};
pub use self::reopening::{ExecutionSelection, RecalledRun, RecalledSkip, RecalledStep, Reopening};
pub use self::results::{AttemptOutcome, AttemptResult, LeaseEnd, Report};
pub use self::task_batches::{Changed, TaskChange, TaskChanges};

use escapement_base::codec::{self, CodecError, Since};
use escapement_base::identifier::{CommandId, ExecutionId, Incarnation, NodeId, TaskId, TenantId};
use escapement_base::limits::COMMAND_BYTES_MAX;
use escapement_base::timestamp::{Span, Stamp, Timestamp};
use escapement_schedule::calendar::Calendar;

use crate::encoding::capability::Capability;
use crate::executions::artifact::Artifact;
use crate::executions::bulk_operation::BulkRequest;
use crate::executions::test_exemption::ExemptionChange;
use crate::executions::waits::Wait;
use crate::monitoring::alert::AlertRequest;
use crate::monitoring::notification::NotificationRequest;
use crate::placement::ConcurrencyLimit;
use crate::placement::configuration::NodeSettings;
use crate::starts::StartRequest;
use crate::starts::counting::RunDates;
use crate::tasks::scheduling_rules::SchedulingRules;
use crate::tasks::sealed::Sealed;
use crate::tasks::state::PauseTerms;
use crate::tenants::legal_hold::LegalHoldRequest;
use crate::tenants::memory::MemoryRequest;
use crate::tenants::security::SecurityRequest;

/// One proposal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// When the leader stamped it.
    pub stamp: Stamp,
    /// Who proposed it.
    pub origin: Origin,
    /// The request.
    pub request: Request,
}

impl Command {
    /// Returns the command's bytes in the log.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(self)
    }

    /// Reads a command of the log.
    ///
    /// # Errors
    /// [`CodecError`] when the bytes are not a command, or one of a newer version.
    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        if bytes.first().is_some_and(|version| Capability::Shards.is_in(*version)) {
            return codec::decode::<_, { crate::tenants::shard::COMMAND_BYTES_MAX }>("command", bytes);
        }
        codec::decode::<_, COMMAND_BYTES_MAX>("command", bytes)
    }
}

/// The proposer of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Origin {
    /// The scheduler itself: a repeated proposal is recognised by its subject, not by an id.
    Scheduler,
    /// An authenticated client.
    Client(Client),
}

/// The operation that a command requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub enum Request {
    /// Creates tasks independently: a rejected one does not affect the others.
    CreateTasks(Vec<NewTask>),
    /// Replaces a task's definition.
    UpdateTask {
        /// The task.
        task: TaskId,
        /// The version that the client expects, if given.
        expected_version: Option<u32>,
        /// The new rules.
        rules: Box<SchedulingRules>,
        /// The new definition.
        #[serde(serialize_with = "Sealed::serialize_definition")]
        definition: Sealed,
        /// The task's first instant after the command's.
        next: Option<Timestamp>,
        /// The times of the new schedule that would repeat a date.
        #[serde(with = "Since::<26>")]
        covers: Vec<Cover>,
    },
    /// Pauses a task until it is resumed.
    PauseTask {
        /// The task.
        task: TaskId,
        /// The duration and reason of the pause.
        #[serde(with = "Since::<12>")]
        terms: PauseTerms,
    },
    /// Resumes a task. The misfire policy settles the occurrences that were due during the pause.
    ResumeTask {
        /// The task.
        task: TaskId,
    },
    /// Deletes a task and cancels its open executions.
    DeleteTask {
        /// The task.
        task: TaskId,
        /// The version that the client expects, if given.
        expected_version: Option<u32>,
    },
    /// Starts a task manually.
    RunTask {
        /// The task.
        task: TaskId,
    },
    /// Cancels an execution.
    CancelExecution {
        /// The execution.
        execution: ExecutionId,
    },
    /// An ended execution gets another attempt.
    RetryExecution(Box<Reopening>),
    /// Occurrences are due.
    Fire(Vec<Due>),
    /// Timers of executions have expired: retry delays or timeouts.
    WaitsOver(Vec<(ExecutionId, Wait)>),
    /// Registers a worker.
    JoinWorker {
        /// The worker's node.
        node: NodeId,
        /// The worker's incarnation.
        incarnation: Incarnation,
        /// Maximum concurrent attempts.
        slots: u32,
        /// The worker's capabilities.
        offers: WorkerCapabilities,
    },
    /// Drains a worker: it receives no new attempts.
    DrainWorker {
        /// The worker's node.
        node: NodeId,
        /// The worker's incarnation.
        incarnation: Incarnation,
    },
    /// Removes a worker whose lease expired or that signed off.
    LoseWorker {
        /// The worker's node.
        node: NodeId,
        /// The worker's incarnation.
        incarnation: Incarnation,
    },
    /// Attempts ended.
    Report(Report),
    /// Advances the deduplication windows for command ids and idempotency keys.
    AdvanceWindow {
        /// For command ids.
        commands: Timestamp,
        /// For idempotency keys.
        keys: Timestamp,
    },
    /// Continues work that an earlier command left over at its per-command limit.
    Continue,
    /// Stages one part of an atomic bulk create.
    StageTasks {
        /// The bulk.
        bulk: CommandId,
        /// Which part, counted from 0.
        part: u32,
        /// The part's tasks.
        tasks: Vec<NewTask>,
    },
    /// Creates all staged tasks.
    CommitStaged {
        /// The bulk.
        bulk: CommandId,
        /// The expected number of parts.
        parts: u32,
    },
    /// Discards the staged parts.
    AbandonStaged {
        /// The bulk.
        bulk: CommandId,
    },
    /// Skips, moves or restores a future occurrence.
    ChangeOccurrence {
        /// The task.
        task: TaskId,
        /// The occurrence's instant.
        at: Timestamp,
        /// The change to the occurrence.
        change: OccurrenceOverride,
    },
    /// Fires moved occurrences whose new time has come: the task's slot and the original instant.
    FireMoved(Vec<(u32, Timestamp)>),
    /// Runs past instants, each once for this command.
    Backfill {
        /// The task.
        task: TaskId,
        /// The instants, in order.
        instants: Vec<Timestamp>,
        /// The maximum number of concurrent executions.
        concurrency: u32,
    },
    /// Cancels the remaining instants of a backfill.
    CancelBackfill {
        /// The task.
        task: TaskId,
        /// The backfill, identified by its command.
        backfill: CommandId,
    },
    /// Creates or replaces a calendar.
    PutCalendar {
        /// The calendar's name.
        name: Arc<str>,
        /// The calendar's days and windows.
        calendar: Calendar,
    },
    /// Deletes a calendar.
    DeleteCalendar {
        /// The calendar's name.
        name: Arc<str>,
    },
    /// Updates next instants for newer time zone data.
    Replan(Vec<Replanned>),
    /// Adopts a time zone data version, once every task is planned with it or a newer one.
    AdoptZoneData {
        /// The version.
        version: Arc<str>,
    },
    /// An external worker leases executions from a queue.
    Lease {
        /// The queue.
        queue: Arc<str>,
        /// The worker's self-reported name.
        worker: Arc<str>,
        /// The maximum number of executions.
        most: u32,
        /// The lease duration, counted from each heartbeat.
        lease: Span,
        /// How long it waits for work.
        wait: Span,
    },
    /// An external worker reports the outcome of an attempt.
    CompleteAttempt {
        /// The execution.
        execution: ExecutionId,
        /// The fencing token of the worker's attempt.
        token: u64,
        /// How it ended.
        outcome: AttemptOutcome,
    },
    /// The holder of an attempt reports progress.
    ReportProgress {
        /// The execution.
        execution: ExecutionId,
        /// The fencing token of the worker's attempt.
        token: u64,
        /// The progress in percent.
        percent: Option<u8>,
        /// A human-readable message.
        message: Option<Arc<str>>,
        /// Whether the holder is a node whose target reports asynchronously, rather than an external worker.
        of_node: bool,
    },
    /// Ends attempts of external workers whose lease expired or that timed out.
    EndLeases(Vec<LeaseEnd>),
    /// Creates a pool or limit, or changes its capacity.
    PutGate {
        /// The pool or limit.
        gate: ConcurrencyLimit,
        /// The capacity.
        capacity: u32,
    },
    /// Deletes a pool or limit.
    DeleteGate {
        /// The pool or limit.
        gate: ConcurrencyLimit,
    },
    /// Pauses or resumes a queue.
    PauseQueue {
        /// The queue.
        queue: Arc<str>,
        /// Whether it is paused.
        paused: bool,
    },
    /// Changes the priority of a queued execution.
    SetPriority {
        /// The execution.
        execution: ExecutionId,
        /// The priority, from 0 to 9.
        priority: u8,
    },
    /// Opens or closes the circuit breaker of a target.
    SetBreaker {
        /// The breaker's target.
        target: Arc<str>,
        /// Whether its breaker is open.
        open: bool,
    },
    /// Breakers whose open period has ended: tenant, target and end time.
    BreakersDue(Vec<(TenantId, Arc<str>, Timestamp)>),
    /// Marks moved occurrences as missed when their new time fell into a pause and their task is about to
    /// change: the task's slot and the original instant.
    MissMoved(Vec<(u32, Timestamp)>),
    /// Cancels the open executions of a run and starts no further steps.
    CancelRun {
        /// The run, identified by its first execution.
        run: ExecutionId,
    },
    /// Retries an ended run from its failed steps.
    RetryRun(Box<RecalledRun>),
    /// Publishes an external event, which starts the tasks that listen to it.
    PublishEvent {
        /// The event's name.
        name: Arc<str>,
        /// The payload as JSON text.
        payload: Sealed,
    },
    /// Drains or undrains a node, across all of its incarnations.
    DrainNode {
        /// The node.
        node: NodeId,
        /// Whether it is drained.
        drained: bool,
    },
    /// Binds these executions to the client's idempotency key, so that a repeated request returns the same
    /// ones. Has no other effect.
    ChooseExecutions(ExecutionSelection),
    /// Queues at which no worker has polled for long enough: tenant, queue, and the time until which it
    /// counted as attended.
    AttendanceOver(Vec<(TenantId, Arc<str>, Timestamp)>),
    /// Rejects the client's idempotency key because the request cannot be scheduled. An earlier try with the
    /// same key that is applied later is rejected too; one that was applied before keeps its response.
    Refuse {
        /// A JSON Pointer to the field in the request.
        pointer: Arc<str>,
        /// The validation error, including the allowed values.
        detail: Arc<str>,
    },
    /// Adopts a format version that every member can read, so that it may be written from now on.
    AdoptFormat {
        /// The version.
        version: u8,
        /// The format version that added this variant.
        since: Since<10>,
    },
    /// Corrects logged time that is ahead of the majority of clocks.
    CorrectClock {
        /// The corrected time.
        to: Timestamp,
        /// The format version that added this variant.
        since: Since<10>,
    },
    /// Rewinds tasks that were settled or changed under a clock that ran ahead.
    SetTasksBack {
        /// The tasks and their next instants.
        items: Vec<SetBack>,
        /// The format version that added this variant.
        since: Since<10>,
    },
    /// Changes a secret or an API key.
    Security(SecurityRequest),
    /// Changes a notification.
    Notification(NotificationRequest),
    /// An external worker has already started an execution.
    Take(ExecutionClaim),
    /// Places or releases a legal hold.
    LegalHold(LegalHoldRequest),
    /// Reports a node's configuration.
    TellSettings(NodeSettings),
    /// Ends timed pauses: the slot of each task and the end of its pause.
    EndPauses {
        /// The pauses.
        items: Vec<(u32, Timestamp)>,
        /// The format version that added this variant.
        since: Since<12>,
    },
    /// Changes an alert rule or an alert.
    Alert(AlertRequest),
    /// Sets a tenant's quota.
    Quota(crate::tenants::quota::QuotaRequest),
    /// Deletes a tenant with all of its data.
    DeleteTenant(crate::tenants::deletion::TenantDeletion),
    /// Creates, updates and deletes tasks atomically.
    ChangeTasks(TaskChanges),
    /// Records the upper bound of node leases ([`ClusterState::node_lease`](crate::state::ClusterState::node_lease)).
    SetNodeLease {
        /// The bound.
        lease: Span,
        /// The format version that added this variant.
        since: Since<16>,
    },
    /// Timers of deadlines have expired.
    CheckDeadlines {
        /// The watched occurrences.
        checks: Vec<crate::monitoring::deadline::DeadlineCheck>,
        /// The format version that added this variant.
        since: Since<17>,
    },
    /// Reports queues whose work waits with no external worker, and the end of that.
    ReportQueues {
        /// The queues that have lacked a worker for the grace period.
        unattended: Vec<(TenantId, Arc<str>)>,
        /// The reported queues that no longer need a worker.
        attended: Vec<(TenantId, Arc<str>)>,
        /// The format version that added this variant.
        since: Since<17>,
    },
    /// Reports a ping or an expired deadline of a monitor, or stores ping keys.
    Monitor(crate::monitoring::monitor::MonitorRequest),
    /// Starts a task with parameters, or decides an approval.
    Workflow(crate::workflows::WorkflowRequest, Since<19>),
    /// Changes a hook, or publishes a delivery to one.
    Hook(crate::starts::hook::HookRequest, Since<19>),
    /// Changes an agent, a join token, or attempts on agents.
    Agent(crate::hosts::AgentRequest, Since<20>),
    /// Sets, cancels or fires timers.
    Timer(crate::timers::TimerRequest, Since<21>),
    /// Deletes the tasks in these slots whose `delete_after` has passed.
    ExpireTasks(Vec<u32>, Since<21>),
    /// As [`Request::PutGate`], for a limit that also has a rate.
    PutRateLimit {
        /// The limit.
        gate: ConcurrencyLimit,
        /// The capacity.
        capacity: u32,
        /// The rate.
        rate: escapement_base::rate::Rate,
        /// The format version that added this variant.
        since: Since<21>,
    },
    /// A step of moving or importing a tenant.
    Shard(Box<crate::tenants::shard::ShardRequest>, Since<22>),
    /// Records whether a shard has responded since this cluster started.
    CheckShard {
        /// The shard that was checked.
        shard: Arc<str>,
        /// The result.
        check: crate::messages::event::ShardCheck,
        /// The format version that added this variant.
        since: Since<23>,
    },
    /// Many of [`Request::CompleteAttempt`]. The response lists the attempts that have ended; the others are ignored.
    CompleteAttempts(Vec<(ExecutionId, u64, AttemptOutcome)>, Since<23>),
    /// As [`Request::CompleteAttempt`], with the files that the worker has delivered.
    CompleteWithArtifacts(Box<(ExecutionId, u64, AttemptOutcome, Vec<Artifact>)>, Since<23>),
    /// Appends to the history of a task's test results.
    RecordTests(Box<crate::executions::test_history::TestRecordPart>, Since<23>),
    /// Records why these executions, and the others in their lines, are queued.
    NoteWaits(Vec<ExecutionId>, Since<23>),
    /// A request about memory limits.
    Memory(MemoryRequest, Since<24>),
    /// A request about starts.
    Start(Box<StartRequest>, Since<24>),
    /// Drains an agent, with an end or a reason.
    DrainAgent {
        /// The agent's name.
        name: Arc<str>,
        /// The end and the reason.
        terms: PauseTerms,
        /// The format version that added this variant.
        since: Since<24>,
    },
    /// Undrains the agents whose drains end at or before this time.
    EndDrains(Timestamp, Since<24>),
    /// Returns an attempt that has not started.
    HandBack {
        /// The execution.
        execution: ExecutionId,
        /// The attempt's fencing token.
        token: u64,
        /// Why the worker returns it.
        reason: Arc<str>,
        /// The format version that added this variant.
        since: Since<24>,
    },
    /// A request about a bulk operation.
    Bulk(Box<BulkRequest>, Since<24>),
    /// Changes an exemption of a task's tests.
    Exemption {
        /// The change.
        change: Box<ExemptionChange>,
        /// The task.
        task: TaskId,
        /// The format version that added this variant.
        since: Since<24>,
    },
    /// Closes an occurrence. The proposer has checked its verdict.
    Resolve {
        /// The task.
        task: TaskId,
        /// The scheduled time.
        at: Timestamp,
        /// Why it is closed.
        reason: Arc<str>,
        /// The format version that added this variant.
        since: Since<25>,
    },
    /// Gives a task to another owner.
    ChangeOwner {
        /// The task.
        task: TaskId,
        /// The new owner.
        owner: Arc<str>,
        /// The version that the task must still have.
        version: u32,
        /// The format version that added this variant.
        since: Since<25>,
    },
    /// A request about dates.
    Date(Box<crate::dependencies::by_date::DateRequest>, Since<25>),
    /// Gives a task's waiting jobs its definition.
    Redefine {
        /// The task.
        task: TaskId,
        /// The version that the task must still have.
        version: u32,
        /// The jobs.
        jobs: Vec<ExecutionId>,
        /// The format version that added this variant.
        since: Since<25>,
    },
    /// Creates a pool, or sets its capacity and its members.
    PutPool {
        /// The pool's name.
        name: Arc<str>,
        /// The pool's capacity.
        capacity: u32,
        /// The pool's members.
        members: Vec<Arc<str>>,
        /// The format version that added this variant.
        since: Since<25>,
    },
    /// Lets an open run go on without a step that waits. An ended run skips a step in its retry.
    SkipStep {
        /// The run.
        run: ExecutionId,
        /// The step, and why it is skipped.
        skip: Box<crate::workflows::StepSkip>,
        /// The format version that added this variant.
        since: Since<26>,
    },
    /// Changes a setting, unless its labels have changed.
    Setting(Box<crate::tasks::setting_change::SettingChange>, Since<26>),
    /// As [`Request::ResumeTask`], once the occurrences of the pause are settled as missed.
    ResumeSkipping {
        /// The task.
        task: TaskId,
        /// The format version that added this variant.
        since: Since<26>,
    },
}

/// An override of one future occurrence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum OccurrenceOverride {
    /// It is not run.
    Skip,
    /// It is run at another time.
    Move {
        /// The new time.
        to: Timestamp,
    },
    /// It runs at its scheduled time again.
    Restore,
    /// It is not run, because an earlier schedule had the occurrence of its date. It then counts as moved to that time.
    Covered {
        /// The time of that occurrence.
        by: Timestamp,
        /// The format version that added this variant.
        since: Since<26>,
    },
}

/// A time at which a new schedule would repeat a date.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cover {
    /// The time that must not run.
    pub at: Timestamp,
    /// The date's time under the old schedule. If that is still to come when the update applies, `at` runs in its place.
    pub by: Timestamp,
}

/// A task to create.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewTask {
    /// The task's identifier, generated by the proposer.
    pub task: TaskId,
    /// The rules derived from its definition.
    pub rules: Box<SchedulingRules>,
    /// The task's definition.
    #[serde(serialize_with = "Sealed::serialize_definition")]
    pub definition: Sealed,
    /// When it is created, by the proposer: the instant from which `next` was computed, and which anchors an
    /// interval.
    pub created_at: Timestamp,
    /// The task's first instant.
    pub next: Option<Timestamp>,
    /// Whether it starts out paused.
    pub paused: bool,
}

/// One due occurrence, or a range of instants that are skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Due {
    /// The task's slot.
    pub slot: u32,
    /// The revision under which the instants were computed
    /// ([`ClusterState::revision`](crate::state::ClusterState::revision)).
    pub revision: u64,
    /// The first instant that is not settled.
    pub due: Timestamp,
    /// The range, if this instant and the following ones are skipped.
    pub passed: Option<SkippedRange>,
    /// The instant that follows; `None` when there is none.
    pub next: Option<Timestamp>,
    /// The first following instant that is not forbidden by a calendar, skipped or moved. It determines
    /// whether a missed instant is the latest. May be `None` if it is in the future.
    pub next_allowed: Option<Timestamp>,
    /// The dates of the occurrence.
    #[serde(with = "Since::<26>")]
    pub dates: Option<RunDates>,
}

/// A range of skipped instants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkippedRange {
    /// The last of them.
    pub last: Timestamp,
    /// The number of skipped instants.
    pub count: u32,
    /// The reason.
    pub cause: SkippedRangeCause,
}

/// Why instants are skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SkippedRangeCause {
    /// They could not be fired in time, and the misfire policy does not run them.
    Missed,
    /// A calendar forbids them.
    Forbidden {
        /// The calendar's index among the task's calendars.
        calendar: u8,
    },
    /// They are lent to the task's host.
    Lent {
        /// The format version that added this variant.
        since: Since<20>,
    },
}

/// A worker's capabilities.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerCapabilities {
    /// HTTP calls.
    pub http: bool,
    /// The node's own operations.
    pub builtin: bool,
    /// Programs.
    pub programs: Programs,
    /// The container images that it allows, as [patterns](crate::hosts::image_matches).
    #[serde(with = "Since::<20>")]
    pub images: Vec<Arc<str>>,
}

/// Which programs a worker runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Programs {
    /// Any program, as on a developer's machine.
    Any,
    /// Only the listed programs.
    Listed(Vec<Arc<str>>),
}

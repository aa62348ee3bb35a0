//! The state of an open execution.

use std::fmt;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{CommandId, ExecutionId, Incarnation, NodeId, TaskId, TenantId};
use escapement_base::planted::Bug;
use escapement_base::timestamp::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use super::inputs::{Caller, ExecutionInputs, StartOptions};
use crate::hosts::loan::Lent;
use crate::hosts::{AgentId, agent_id};
use crate::tasks::definition::Overlap;
use crate::tasks::scheduling_rules::SchedulingRules;
use crate::tasks::sealed::Sealed;

/// The status of an execution.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Status {
    /// It waits for a worker, or for its turn.
    Queued,
    /// A worker is running an attempt.
    Running,
    /// An attempt failed; the next one waits for its time.
    Retrying,
    /// It succeeded.
    Succeeded,
    /// The execution's last attempt failed.
    Failed,
    /// It was cancelled.
    Cancelled,
    /// The execution's last attempt timed out.
    TimedOut,
    /// The execution's worker was lost and it may not be retried.
    Lost,
    /// It was never started, for a reason.
    Skipped,
}

impl Status {
    /// Every status, open ones first.
    pub const ALL: [Self; 9] = [
        Self::Queued,
        Self::Running,
        Self::Retrying,
        Self::Succeeded,
        Self::Failed,
        Self::Cancelled,
        Self::TimedOut,
        Self::Lost,
        Self::Skipped,
    ];

    /// Whether the status is terminal.
    #[must_use]
    pub fn is_final(self) -> bool {
        !matches!(self, Self::Queued | Self::Running | Self::Retrying)
    }

    /// The statuses of an execution that failed permanently without being cancelled.
    pub const FAILURES: [Self; 3] = [Self::Failed, Self::TimedOut, Self::Lost];

    /// Whether it is one of [`Status::FAILURES`].
    #[must_use]
    pub fn is_failure(self) -> bool {
        Self::FAILURES.contains(&self)
    }

    /// The name that the API uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Queued => "queued",
            Self::Running => "running",
            Self::Retrying => "retrying",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
            Self::TimedOut => "timed_out",
            Self::Lost => "lost",
            Self::Skipped => "skipped",
        }
    }
}

/// The trigger of an execution, which is also its exactly-once key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Occurrence {
    /// An instant of the task's schedule.
    Scheduled(Timestamp),
    /// A manual start, identified by its command.
    Manual(CommandId),
    /// A manually moved occurrence, identified by its original instant.
    Moved(Timestamp),
    /// A backfilled instant, which may or may not have run before.
    Backfill {
        /// The command that started the backfill.
        backfill: CommandId,
        /// The instant.
        instant: Timestamp,
    },
    /// An event that the task listens to, by the command that published it.
    Event(CommandId),
    /// The ends of other tasks within the run of a chain.
    After {
        /// The run, identified by its first execution.
        run: ExecutionId,
        /// How often the run was retried manually.
        round: u32,
    },
    /// The outcomes of tasks in several chains, each with its own runs.
    Joined {
        /// The sequence, in the tenant's log, of the record of the last of those outcomes.
        end: u64,
    },
    /// A ping of a monitor, or a missed one.
    Monitor {
        /// The sequence, in the tenant's log, of the record that opened the execution.
        sequence: u64,
        /// The format version that added this variant.
        since: Since<17>,
    },
    /// A step of a workflow, or an item of its matrix.
    Step {
        /// The run, identified by the workflow's execution.
        run: ExecutionId,
        /// The attempt of that execution, from 1. Each retry of the run is one.
        round: u32,
        /// The step's position in the workflow.
        step: u16,
        /// The item's position in the matrix.
        item: Option<u32>,
        /// The format version that added this variant.
        since: Since<19>,
    },
    /// A timer.
    Timer {
        /// The sequence, in the tenant's log, of the record that set it.
        sequence: u64,
        /// The format version that added this variant.
        since: Since<21>,
    },
    /// A call by a step of a workflow.
    Called {
        /// The execution of the step that called it first. A retry of that step has another.
        step: ExecutionId,
        /// The format version that added this variant.
        since: Since<23>,
    },
}

impl Occurrence {
    /// The run that an execution of this occurrence belongs to.
    #[must_use]
    pub fn run_of(self, execution: ExecutionId) -> ExecutionId {
        match self {
            Self::After { run, .. } | Self::Step { run, .. } => run,
            _ => execution,
        }
    }
}

/// One execution that has not ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Execution {
    /// The execution's identifier, derived from the task and the occurrence.
    pub id: ExecutionId,
    /// The execution's task.
    pub task: TaskId,
    /// The slot of its task.
    pub slot: u32,
    /// The execution's tenant.
    pub tenant: TenantId,
    /// The version of the definition that it runs.
    pub task_version: u32,
    /// The occurrence that triggered it.
    pub occurrence: Occurrence,
    /// The execution's scheduled time.
    pub scheduled_at: Timestamp,
    /// When it was queued.
    pub fired_at: Timestamp,
    /// When it began to wait for a worker, for its turn, or for its next attempt, the last time.
    pub queued_at: Timestamp,
    /// The index of the log entry that queued it.
    pub log_index: u64,
    /// The execution's correlation ID.
    pub correlation_id: Arc<str>,
    /// The rules derived from its definition.
    pub rules: Arc<SchedulingRules>,
    /// The execution's definition.
    #[serde(serialize_with = "Sealed::serialize_definition")]
    pub definition: Sealed,
    /// The priority, from 0 to 9.
    pub priority: u8,
    /// The execution's place in the queue among those of its priority.
    pub turn: u64,
    /// The execution's stage.
    pub stage: Stage,
    /// Attempts granted so far.
    pub attempts: u32,
    /// Attempts that are known to have failed.
    pub failures: u32,
    /// The cause, if cancellation was requested while an attempt ran.
    pub cancelling: Option<CancelCause>,
    /// JSON text of a list: the items that failed last, for the next attempt.
    pub retry_items: Option<Sealed>,
    /// The execution's cause document as JSON text, if it was supplied by a manual retry.
    pub cause: Option<Sealed>,
    /// Who requested it; `None` if the schedule did.
    #[serde(with = "Since::<13>")]
    pub requested_by: Option<Arc<str>>,
    /// Attempts whose worker was lost since it was last opened. Counted from format 16 on.
    #[serde(with = "Since::<16>")]
    pub losses: u32,
    /// The execution's parameters, or its place in a workflow.
    #[serde(with = "Since::<19>")]
    pub binding: Option<Arc<ExecutionInputs>>,
}

impl Execution {
    /// The run that it belongs to, identified by the run's first execution. That is this execution, unless it
    /// is a step of another's run.
    #[must_use]
    pub fn run(&self) -> ExecutionId {
        self.occurrence.run_of(self.id)
    }

    /// The values of its parameters as a JSON object.
    #[must_use]
    pub fn parameters(&self) -> Option<&str> {
        self.binding.as_ref()?.parameters.as_ref()?.text()
    }

    /// The correlation ID of the execution and its successors. Defaults to the execution's own ID.
    #[must_use]
    pub fn correlation(&self) -> Arc<str> {
        if self.correlation_id.is_empty() { self.id.to_string().into() } else { self.correlation_id.clone() }
    }

    /// The execution's status as the API shows it.
    #[must_use]
    pub fn status(&self) -> Status {
        match self.stage {
            Stage::Held | Stage::Queued => Status::Queued,
            Stage::Running(_) | Stage::RunningSteps { .. } => Status::Running,
            Stage::Retrying { .. } => Status::Retrying,
        }
    }

    /// The execution's host, if it is a step's execution on one of several hosts.
    #[must_use]
    pub fn host(&self) -> Option<&Arc<str>> {
        self.binding.as_ref()?.host.as_ref()
    }

    /// The step that has called it.
    #[must_use]
    pub fn caller(&self) -> Option<&Caller> {
        self.binding.as_ref()?.caller.as_deref()
    }

    /// The execution that it calls, if it is such a step.
    #[must_use]
    pub fn callee(&self) -> Option<ExecutionId> {
        self.binding.as_ref()?.callee.as_deref().copied()
    }

    /// The time that its action sets between SIGTERM and SIGKILL. It decodes the definition.
    #[must_use]
    pub fn kill_grace(&self) -> Span {
        self.definition.open_definition().ok().and_then(|it| it.action.kill_grace()).unwrap_or(Span::ZERO)
    }

    /// Whether it is in its task's backlog.
    pub(crate) fn is_backlog(&self) -> bool {
        self.binding.as_ref().is_some_and(|binding| binding.is_backlog) && !Bug::ForgottenBacklog.is_planted()
    }

    /// The options with which it was started.
    #[must_use]
    pub fn options(&self) -> &StartOptions {
        StartOptions::of(self.binding.as_deref())
    }

    pub(crate) fn binding_mut(&mut self) -> &mut ExecutionInputs {
        Arc::make_mut(self.binding.get_or_insert_default())
    }

    pub(crate) fn change_options(&mut self, change: impl FnOnce(&mut StartOptions)) {
        self.binding_mut().options.change(change);
    }

    /// Whether it waits for the end of its delay.
    #[must_use]
    pub fn is_delayed(&self) -> bool {
        self.options().delay.is_some()
    }

    /// Whether it runs, or has had an attempt since it was last opened. One that was handed back does not count.
    #[must_use]
    pub fn has_begun(&self) -> bool {
        self.status() == Status::Running || self.failures > 0 || self.losses > 0
    }

    /// Whether it has had an attempt since it was last opened, and waits for the next.
    pub(crate) fn awaits_retry(&self) -> bool {
        self.has_begun() && self.status() != Status::Running
    }

    /// Whether it reads or moves a watermark.
    pub(crate) fn is_load(&self) -> bool {
        self.options().awaits_watermarks || self.options().moves_watermarks
    }

    /// Whether the overlap policy counts it. The run of a backfill counts if it was marked when it opened.
    #[must_use]
    pub fn takes_turns(&self) -> bool {
        match self.occurrence {
            Occurrence::Backfill { .. } => self.options().is_catch_up || self.options().is_exclusive,
            _ => !self.is_delayed(),
        }
    }

    /// Whether its host must keep it apart from the task's lent occurrences.
    ///
    /// A host can skip an occurrence, but cannot make it wait. A backfill must not cost an occurrence, so it never counts.
    #[must_use]
    pub fn excludes_lent_starts(&self) -> bool {
        self.rules.offline.is_some()
            && self.rules.overlap == Overlap::Skip
            && !matches!(self.occurrence, Occurrence::Backfill { .. })
    }

    /// The agent that holds its running attempt.
    #[must_use]
    pub fn agent(&self) -> Option<AgentId> {
        match &self.grant()?.holder {
            Holder::Agent { name, .. } => Some(agent_id(self.tenant, name)),
            _ => None,
        }
    }

    /// The running attempt, if any.
    #[must_use]
    pub fn grant(&self) -> Option<&Grant> {
        match &self.stage {
            Stage::Running(grant) => Some(grant),
            Stage::Held | Stage::Queued | Stage::Retrying { .. } | Stage::RunningSteps { .. } => None,
        }
    }
}

/// The stage of an open execution.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// It waits for an earlier execution of its task to end, or for an approval.
    Held,
    /// It waits for a worker.
    Queued,
    /// A worker is running it.
    Running(Grant),
    /// It waits for the time of its next attempt.
    Retrying {
        /// The time of the next attempt.
        until: Timestamp,
    },
    /// It is a workflow whose steps run, or a step whose call runs. No worker holds it, and no token can end it.
    RunningSteps {
        /// The format version that added this variant.
        since: Since<19>,
    },
}

/// One attempt granted to one worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The worker that holds it.
    pub holder: Holder,
    /// The fencing token: the sequence of the event that granted or lent it, plus that event's offset.
    pub token: u64,
    /// When it was granted.
    pub since: Timestamp,
}

impl Grant {
    /// The worker, unless it is an external one.
    #[must_use]
    pub fn of_node(&self) -> Option<(NodeId, Incarnation)> {
        match self.holder {
            Holder::Node { node, incarnation } => Some((node, incarnation)),
            Holder::Outside { .. } | Holder::Cluster { .. } | Holder::Agent { .. } => None,
        }
    }

    /// Whether an external worker holds it.
    #[must_use]
    pub fn is_leased(&self) -> bool {
        matches!(self.holder, Holder::Outside { .. })
    }
}

/// The holder of an attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Holder {
    /// A node of the cluster, in one incarnation of its dispatcher.
    Node {
        /// The node.
        node: NodeId,
        /// The incarnation.
        incarnation: Incarnation,
    },
    /// An external worker that leased it from a queue.
    Outside {
        /// The worker's self-reported name.
        worker: Arc<str>,
        /// The lease duration, counted from each heartbeat.
        lease: Span,
    },
    /// The state machine, which runs the steps of a workflow. It occurs in events, but in no [`Grant`].
    Cluster {
        /// The format version that added this variant.
        since: Since<19>,
    },
    /// An agent, or a node as a host. A supervisor keeps the attempt across restarts.
    Agent {
        /// The name of the host.
        name: Arc<str>,
        /// The execution's loan, if the host started the attempt by itself.
        lent: Option<Arc<Lent>>,
        /// The format version that added this variant.
        since: Since<20>,
    },
}

impl Holder {
    /// The loan under which it started the attempt.
    #[must_use]
    pub fn lent(&self) -> Option<&Lent> {
        match self {
            Self::Agent { lent, .. } => lent.as_deref(),
            _ => None,
        }
    }

    /// The fencing token of its attempt, given the sequence of the `TaskStarted` record plus its `token_offset`.
    #[must_use]
    pub fn token(&self, sequence: u64) -> u64 {
        self.lent().map_or(sequence, |lent| lent.token)
    }
}

impl fmt::Display for Holder {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node { node, .. } => write!(formatter, "node {node}"),
            Self::Outside { worker, .. } => write!(formatter, "worker {worker}"),
            Self::Agent { name, .. } => write!(formatter, "host {name}"),
            Self::Cluster { .. } => formatter.write_str("the cluster"),
        }
    }
}

/// Why an execution is cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CancelCause {
    /// A user requested it.
    Requested,
    /// A newer occurrence takes its place.
    Superseded,
    /// The execution's task was deleted.
    TaskDeleted,
    /// The execution timeout expired; the execution ends as timed out.
    OutOfTime,
    /// The execution's next attempt was due while its task's owner was disabled.
    OwnerDisabled {
        /// The format version that added this variant.
        since: Since<15>,
    },
    /// The execution's monitor was paused, removed, migrated or restored, and no longer waits for the ping that would end it.
    MonitorReset {
        /// The format version that added this variant.
        since: Since<17>,
    },
    /// It is a step of a workflow whose run timed out.
    RunTimedOut {
        /// The format version that added this variant.
        since: Since<19>,
    },
    /// It is a workflow, and one of its steps was cancelled.
    StepCancelled {
        /// The format version that added this variant.
        since: Since<19>,
    },
    /// The execution's host became unavailable while it was queued, and it does not wait.
    HostUnavailable {
        /// The format version that added this variant.
        since: Since<20>,
    },
    /// It had not started when too many other hosts of its run had failed.
    FailureLimit {
        /// The format version that added this variant.
        since: Since<20>,
    },
    /// The step that called it was cancelled.
    CallerStopped {
        /// The format version that added this variant.
        since: Since<23>,
    },
    /// It is a step, and the execution that it called was cancelled.
    CalleeCancelled {
        /// The format version that added this variant.
        since: Since<23>,
    },
}

//! Response types for executions, their attempts, counts and output.

use std::collections::BTreeMap;
use std::time::Duration;

use escapement_base::collecting::CollectTree as _;
use escapement_base::sparse_box::Sparse as _;
use escapement_domain::executions::state::{Occurrence, Status as DomainStatus};
use escapement_domain::tasks::parameter_kinds::concealed;
use escapement_formats::string_enum;
use escapement_service::context::read_models::{AttemptRow, AttemptWorker, ExecutionRow, OutputLine};
use escapement_service::context::scope::ScopedNames;
use escapement_service::runs::executions::service::{ExecutionCounts, OpenExecutionState};
use escapement_service::runs::workflows::step_summary::StepSummary;
use escapement_service::workers::service::{ExternalWorkerView, WorkerView};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::OpenEnum;

/// An execution: one occurrence of a task with all of its attempts.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Execution {
    /// The execution's id, which its target also receives as `Idempotency-Key`.
    #[schema(format = "uuid")]
    pub id: String,
    /// The task.
    #[schema(format = "uuid")]
    pub task_id: String,
    /// The task's current name; null if the task was deleted.
    #[schema(required = true)]
    pub task_name: Option<String>,
    /// The run that the execution belongs to: its own id, unless it follows other executions in their run.
    #[schema(format = "uuid")]
    pub run_id: String,
    /// Its number among the runs of its task, from 1. Steps and skipped executions have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub number: Option<u64>,
    /// Its title, if its task has `title`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// The run whose step has called it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calling_run_id: Option<String>,
    /// The execution that it has called, if it is such a step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub called_execution_id: Option<String>,
    /// Whether it is the run of a workflow, whose steps `GET /api/runs/{id}` lists.
    pub is_workflow: bool,
    /// The name of its step, if it is a step of a workflow.
    #[schema(required = true)]
    pub step: Option<String>,
    /// The attempt of its workflow's run to which the step belongs, from 1.
    #[schema(required = true)]
    pub round: Option<u32>,
    /// Its item of the step's matrix, with one value of each axis.
    #[schema(required = true, value_type = Option<Object>)]
    pub matrix: Option<Box<RawValue>>,
    /// Its host: the one that a run on each host gave it, or else the agent of its latest attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// The values of its task's parameters. Those of a step are in the execution of its run.
    #[schema(required = true, value_type = Option<Object>)]
    pub parameters: Option<Box<RawValue>>,
    /// The version of the definition that it runs.
    pub task_version: u32,
    /// The tenant.
    pub tenant: String,
    /// What triggered the execution.
    #[schema(value_type = TriggeredBy)]
    pub trigger: OpenEnum<TriggeredBy>,
    /// The key of the timer that started it, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timer_key: Option<String>,
    /// The status.
    #[schema(value_type = Status)]
    pub status: OpenEnum<Status>,
    /// The scheduled time.
    pub scheduled_at: String,
    /// When the leader timestamped the fire to propose it. The commit follows after the commit latency
    /// (metric `escapement_commit_latency_seconds`). Null if the execution was skipped. For a lent occurrence it
    /// is the start on the host, or null if that is unknown.
    #[schema(required = true)]
    pub fired_at: Option<String>,
    /// When its first attempt started; for a workflow, that of its first step. An attempt that its host did not accept, or
    /// that its worker returned without running it, does not count.
    #[schema(required = true)]
    pub started_at: Option<String>,
    /// The end time.
    #[schema(required = true)]
    pub finished_at: Option<String>,
    /// Milliseconds from `started_at` to `finished_at`, without the time before a manual retry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duration_ms: Option<u64>,
    /// Milliseconds from `scheduled_at` to `fired_at`. The leader's metric `escapement_lateness_seconds`
    /// measures up to the commit instead.
    #[schema(required = true)]
    pub lateness_ms: Option<u64>,
    /// Milliseconds from when it was due, which is after its delay, to `started_at`. Absent for steps and backfills.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_delay_ms: Option<u64>,
    /// Milliseconds by which the leader's clock was ahead of most nodes' at the fire: by their clocks, it
    /// fired that much earlier. Negative if later; null if no offset was known.
    #[schema(required = true)]
    pub clock_ahead_ms: Option<i32>,
    /// The number of its latest attempt; 0 before the first.
    pub attempt: u32,
    /// Its latest attempts, oldest first.
    pub attempts: Vec<Attempt>,
    /// The reported progress.
    #[schema(required = true)]
    pub progress: Option<Progress>,
    /// The result.
    #[schema(required = true, value_type = Option<serde_json::Value>)]
    pub result: Option<Box<RawValue>>,
    /// Why its last attempt failed.
    #[schema(required = true)]
    pub error: Option<String>,
    /// The items last reported as failed. They are passed to the next attempt.
    #[schema(required = true, value_type = Option<Vec<serde_json::Value>>)]
    pub retry_items: Option<Box<RawValue>>,
    /// Why the execution waited for an earlier one, or was skipped, cancelled, lost or abandoned.
    #[schema(required = true)]
    pub reason: Option<String>,
    /// The priority, from 0 (lowest) to 9; null once the execution has ended.
    #[schema(required = true)]
    pub priority: Option<u8>,
    /// What the execution is waiting for; null while it runs and once it has ended.
    #[schema(required = true)]
    pub waiting_for: Option<String>,
    /// The index of the log entry that created the execution.
    pub log_index: u64,
    /// The request that the execution originates from.
    pub correlation_id: String,
    /// The key with which it was started. Absent in leases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The end of the delay with which it was started. Absent in leases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delayed_until: Option<String>,
    /// For a manual start with options, also for a date or in a rerun: who started, joined or last retried it. Absent in leases.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub requesters: Vec<String>,
    /// Why it may run despite enforced calendars. Absent in leases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub override_calendar: Option<String>,
    /// The hosts to which `on` narrowed its start. Absent in steps and leases.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub narrowed_to: Vec<String>,
    /// Present and true if the run is extra, so that it counts for no verdict, join, wait, watermark or incident. Absent in steps
    /// and leases.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub extra: bool,
    /// The business date for which the run works, if its start has recorded one. Absent in steps and leases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub business_date: Option<String>,
    /// For a step of a task with `order: by_host`: the host on whose behalf it runs. `host` is where it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout_host: Option<String>,
    /// In the response to a start with options: whether it was already waiting with that key, so that no job was added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub joined: Option<bool>,
    /// For a successful run of a workflow: its steps that were skipped.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skipped_steps: Vec<String>,
    /// For a successful run of a workflow: its steps that failed with `allow_failure`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_steps: Vec<String>,
    /// For a successful run: the pointers that parameters read from `/previous/result`, and that its result lacks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_watermarks: Vec<String>,
    /// If `task_name` is null: the name that the task had when it last ran, while that definition's event is retained.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted_task_name: Option<String>,
    /// In the response to a start: what its requester should know, with the remedy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The member that its latest attempt got of each pool that has members. A step also uses those of its run.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub members: BTreeMap<String, String>,
    /// While its program runs: the CPU time so far, from a sample that is a few seconds old. Absent in lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running_cpu_seconds: Option<f64>,
    /// While its program runs: the memory of all its processes in that sample. Absent in lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running_memory_bytes: Option<u64>,
}

/// One attempt.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Attempt {
    /// The attempt number, from 1.
    pub number: u32,
    /// The worker that ran the attempt.
    pub worker: String,
    /// The host, if an agent ran the attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// Present and true while its host has been out of contact for the task's `lost_after`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unreachable: bool,
    /// The start time.
    pub started_at: String,
    /// The end time.
    #[schema(required = true)]
    pub finished_at: Option<String>,
    /// The outcome; null while the attempt runs. A try of a `poll` that is repeated has `not_yet`.
    #[schema(required = true)]
    pub outcome: Option<String>,
    /// The failure class; null if the attempt did not fail.
    #[schema(required = true)]
    pub failure: Option<Failure>,
    /// Why it failed.
    #[schema(required = true)]
    pub error: Option<String>,
    /// CPU time of the program and its descendants; null for other actions, or if unknown.
    #[schema(required = true)]
    pub cpu_seconds: Option<f64>,
    /// Peak memory of the largest process, in bytes.
    #[schema(required = true)]
    pub peak_memory_bytes: Option<u64>,
}

/// The class of an attempt's failure, as matched by a task's `retry.retry_on`.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Failure {
    /// `http_status`, `exit_code`, `signal`, `timeout`, `connection`, `other`, or `inputs` and `permanent`, which are never
    /// retried.
    pub class: String,
    /// The status, the exit code or the signal.
    #[schema(required = true)]
    pub code: Option<i32>,
}

/// The progress of an execution.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Progress {
    /// From 0 to 100.
    pub percent: u8,
    /// A progress message.
    pub message: String,
}

string_enum! {
    /// What triggered an execution.
    #[derive(Debug, Serialize, ToSchema)]
    pub enum TriggeredBy {
        /// The task's schedule.
        Schedule = "schedule",
        /// A manual start.
        Manual = "manual",
        /// A timer.
        Timer = "timer",
        /// A published event.
        Event = "event",
        /// The end of preceding tasks.
        After = "after",
        /// A backfill.
        Backfill = "backfill",
        /// A ping of a monitor, or a missed one.
        Monitor = "monitor",
        /// The run of its workflow.
        Step = "step",
        /// A step of another task.
        Call = "call",
    }
}

string_enum! {
    /// The status of an execution.
    #[derive(Debug, Serialize, ToSchema)]
    pub enum Status {
        /// Waiting for a worker.
        Queued = "queued",
        /// An attempt is running.
        Running = "running",
        /// Waiting for the next attempt.
        Retrying = "retrying",
        /// An attempt succeeded.
        Succeeded = "succeeded",
        /// Failed permanently.
        Failed = "failed",
        /// Cancelled before it ended.
        Cancelled = "cancelled",
        /// Exceeded a time limit.
        TimedOut = "timed_out",
        /// The outcome is unknown.
        Lost = "lost",
        /// Never started.
        Skipped = "skipped",
    }
}

/// The result of retrying dead letters.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct DeadLettersRetried<Refusal = NotRetried> {
    /// The executions that were retried.
    pub retried: Vec<String>,
    /// The executions that were not retried.
    #[schema(value_type = Vec<NotRetried>)]
    pub refused: Vec<Refusal>,
    /// The `cursor` for the next request; null if there are no more.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}

/// An execution that was not retried.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct NotRetried {
    /// The execution.
    #[schema(format = "uuid")]
    pub execution_id: String,
    /// The HTTP status that retrying it alone would have returned.
    pub status: u16,
    /// The error code.
    pub code: String,
    /// A human-readable description of the problem.
    pub detail: String,
}

/// One piece of an attempt's output.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct LogLine {
    /// When it was read.
    pub at: String,
    /// `stdout`, `stderr`, or `system` for messages from the scheduler.
    pub stream: String,
    /// The text.
    pub text: String,
    /// The attempt number.
    pub attempt: u32,
}

/// The end of an execution's output.
#[derive(Debug, Serialize, Deserialize)]
pub struct LogEnd {
    /// The execution's status.
    pub status: OpenEnum<Status>,
}

impl LogEnd {
    /// The last event of the output of an execution that ended with `status`.
    pub fn of(status: DomainStatus) -> Self {
        Self { status: Status::from(status).into() }
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// Counts of executions.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Counts {
    /// The number of pending timers; absent if there are none.
    #[serde(default, skip_serializing_if = "is_zero")]
    #[schema(required = false)]
    pub pending_timers: u64,
    /// The number of executions per status.
    pub counts: BTreeMap<String, u64>,
    /// Executions that wait for a worker.
    pub queue_depth: u64,
    /// Executions with an attempt running on a worker.
    pub running: u64,
    /// Median lateness of the last hour's fires, measured to `fired_at`; null without fires.
    #[schema(required = true)]
    pub lateness_p50_ms: Option<u64>,
    /// The 99th percentile of that lateness.
    #[schema(required = true)]
    pub lateness_p99_ms: Option<u64>,
    /// Workers that accept new work.
    pub workers: usize,
}

/// A worker.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Worker {
    /// The worker's name, as shown in attempts.
    pub id: String,
    /// The node ID; null for an external worker.
    #[schema(required = true)]
    pub node: Option<u64>,
    /// Identifies the current start of the node; null for an external worker.
    #[schema(required = true)]
    pub incarnation: Option<String>,
    /// `ready`, `draining` or `lost`.
    pub state: String,
    /// Maximum concurrent attempts; null for an external worker, which leases as many as it requests.
    #[schema(required = true)]
    pub slots: Option<u32>,
    /// The number of attempts that the worker holds.
    pub running: usize,
    /// This tenant's attempts on the worker; at most 1000 are listed.
    pub holds: Vec<Held>,
    /// The actions that the worker can run; null for an external worker, which leases from queues.
    #[schema(required = true)]
    pub offers: Option<Offers>,
}

/// An attempt held by a worker.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Held {
    /// The execution.
    pub execution_id: String,
    /// The task.
    pub task_id: String,
}

/// The actions that a worker can run.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Offers {
    /// HTTP calls.
    pub http: bool,
    /// Built-in operations.
    pub builtin: bool,
    /// The allowed programs; null allows any.
    #[schema(required = true)]
    pub programs: Option<Vec<String>>,
}

fn worker_name(node: escapement_base::identifier::NodeId) -> String {
    format!("node-{node}")
}

impl Execution {
    /// The task's name, or its id if the task was deleted.
    pub fn task_label(&self) -> &str {
        self.task_name.as_deref().unwrap_or(&self.task_id)
    }

    /// The task's label with the run's number, such as `release#412`.
    pub fn run_label(&self) -> String {
        self.number
            .map_or_else(|| self.task_label().to_owned(), |number| format!("{}#{number}", self.task_label()))
    }

    /// What a successful run left undone, if anything.
    #[must_use]
    pub fn step_summary(&self) -> Option<String> {
        let mut summary = StepSummary::new(self.skipped_steps.clone(), self.failed_steps.clone());
        summary.missing_watermarks.clone_from(&self.missing_watermarks);
        summary.text()
    }

    /// Converts a stored execution as a lease shows it. `open` is its queue state, unless it has ended.
    pub fn of(
        row: &ExecutionRow,
        names: ScopedNames<'_>,
        task_name: Option<String>,
        open: Option<OpenExecutionState>,
    ) -> Self {
        Self {
            id: row.id.to_string(),
            task_id: row.task.to_string(),
            task_name,
            run_id: row.run().to_string(),
            number: row.number.map(u64::from),
            title: row.title().map(str::to_owned),
            calling_run_id: row.calling_run().map(|run| run.to_string()),
            called_execution_id: row.callee().map(|callee| callee.to_string()),
            duration_ms: row.final_duration().map(|duration| duration.0),
            is_workflow: row.workflow.is_some() || open.as_ref().is_some_and(|open| open.is_workflow),
            step: row.step_name().map(str::to_owned),
            round: match row.occurrence {
                Occurrence::Step { round, .. } => Some(round),
                _ => None,
            },
            matrix: row.matrix_text().and_then(escapement_formats::json::raw),
            host: row.host().map(str::to_owned),
            parameters: row.binding.as_ref().and_then(|binding| {
                escapement_formats::json::raw(&concealed(binding.parameters.as_ref()?.text()?))
            }),
            task_version: row.task_version,
            tenant: names.tenant().to_owned(),
            trigger: OpenEnum::parse(row.trigger()),
            timer_key: row.timer_key().map(str::to_owned),
            status: Status::from(row.status).into(),
            scheduled_at: row.scheduled_at.to_string(),
            fired_at: row.fired_at.map(|instant| instant.to_string()),
            started_at: row.started_at.map(|instant| instant.to_string()),
            finished_at: row.finished_at.map(|instant| instant.to_string()),
            lateness_ms: row.lateness_ms(),
            start_delay_ms: row.start_delay_ms(),
            clock_ahead_ms: Some(row.clock_ahead_ms).filter(|ahead| *ahead != 0),
            attempt: row.attempt,
            attempts: row.attempts.iter().map(|attempt| Attempt::of(attempt, names)).collect(),
            progress: row.progress.as_ref().map(|progress| Progress {
                percent: progress.percent,
                message: progress.message.to_string(),
            }),
            result: row.result_text().and_then(escapement_formats::json::raw),
            error: row.error.as_ref().map(|error| names.error(error)),
            retry_items: row.retry_items_text().and_then(escapement_formats::json::raw),
            reason: row.reason.as_ref().map(|reason| reason.explanation().into_owned()),
            priority: open.as_ref().map(|open| open.priority),
            waiting_for: open.and_then(|open| open.waiting_for),
            log_index: row.log_index,
            correlation_id: row.correlation(),
            key: None,
            delayed_until: None,
            requesters: Vec::new(),
            override_calendar: None,
            narrowed_to: Vec::new(),
            extra: false,
            business_date: None,
            rollout_host: None,
            joined: None,
            skipped_steps: Vec::new(),
            failed_steps: Vec::new(),
            missing_watermarks: Vec::new(),
            deleted_task_name: None,
            warnings: Vec::new(),
            members: BTreeMap::new(),
            running_cpu_seconds: None,
            running_memory_bytes: None,
        }
    }

    /// Adds the options of its start, which leases omit.
    #[must_use]
    pub fn with_options(mut self, row: &ExecutionRow) -> Self {
        let options = row.options();
        self.key = options.key.as_deref().map(str::to_owned);
        self.delayed_until = row.delayed_until().map(|until| until.to_string());
        self.override_calendar = options.override_reason.as_deref().map(str::to_owned);
        self.rollout_host = options.rollout_host.as_deref().map(str::to_owned);
        let members = options.members.iter().flat_map(|members| members.iter());
        self.members = members.map(|(pool, member)| (pool.to_string(), member.to_string())).collect_tree();
        if let Some(hosts) = options.hosts.as_ref().filter(|_| !row.id.is_step()) {
            self.narrowed_to = hosts.iter().map(ToString::to_string).collect();
        }
        if !row.id.is_step() {
            let role = row.role();
            self.extra = !role.is_regular();
            self.business_date = role.dates.map(|dates| dates.business.to_string());
        }
        if !options.is_none() && matches!(row.occurrence, Occurrence::Manual(_) | Occurrence::Backfill { .. })
        {
            self.requesters = row.requesters().into_iter().map(str::to_owned).collect();
        }
        self
    }
}

impl Attempt {
    fn of(attempt: &AttemptRow, names: ScopedNames<'_>) -> Self {
        Self {
            number: attempt.number,
            worker: attempt.worker.to_string(),
            host: attempt.worker.host().map(str::to_owned),
            is_unreachable: attempt.outcome.is_none()
                && matches!(attempt.worker, AttemptWorker::Agent { is_unreachable: true, .. }),
            started_at: attempt.started_at.to_string(),
            finished_at: attempt.finished_at.map(|instant| instant.to_string()),
            outcome: attempt.outcome_name().map(Into::into),
            failure: attempt.failure.map(|class| Failure { class: class.name().into(), code: class.code() }),
            error: attempt.error.as_ref().map(|error| names.error(error)),
            cpu_seconds: attempt.usage.map(|usage| Duration::from_millis(usage.cpu_ms).as_secs_f64()),
            peak_memory_bytes: attempt.usage.map(|usage| usage.peak_memory_bytes),
        }
    }
}

impl From<DomainStatus> for Status {
    fn from(status: DomainStatus) -> Self {
        match status {
            DomainStatus::Queued => Self::Queued,
            DomainStatus::Running => Self::Running,
            DomainStatus::Retrying => Self::Retrying,
            DomainStatus::Succeeded => Self::Succeeded,
            DomainStatus::Failed => Self::Failed,
            DomainStatus::Cancelled => Self::Cancelled,
            DomainStatus::TimedOut => Self::TimedOut,
            DomainStatus::Lost => Self::Lost,
            DomainStatus::Skipped => Self::Skipped,
        }
    }
}

impl From<OutputLine> for LogLine {
    fn from(line: OutputLine) -> Self {
        Self {
            at: line.at.to_string(),
            stream: line.stream.name().into(),
            text: line.text,
            attempt: line.attempt,
        }
    }
}

impl From<ExecutionCounts> for Counts {
    fn from(counts: ExecutionCounts) -> Self {
        let by_status: BTreeMap<String, u64> =
            counts.by_status.iter().map(|(status, count)| (status.name().into(), *count)).collect_tree();
        let of = |name: &str| by_status.get(name).copied().unwrap_or(0);
        Self {
            queue_depth: of("queued"),
            running: of("running"),
            lateness_p50_ms: counts.lateness_p50_ms,
            lateness_p99_ms: counts.lateness_p99_ms,
            workers: counts.workers,
            counts: by_status,
            pending_timers: 0,
        }
    }
}

impl From<WorkerView> for Worker {
    fn from(worker: WorkerView) -> Self {
        let held = |(execution, task): (_, _)| held(execution, task);
        Self {
            id: worker_name(worker.node),
            node: Some(worker.node.0),
            incarnation: Some(worker.incarnation.to_string()),
            state: worker.state.name().into(),
            slots: Some(worker.slots),
            running: worker.running,
            holds: worker.holds.into_iter().map(held).collect(),
            offers: Some(Offers {
                http: worker.http,
                builtin: worker.builtin,
                programs: worker.programs.map(|listed| listed.iter().map(ToString::to_string).collect()),
            }),
        }
    }
}

impl From<ExternalWorkerView> for Worker {
    fn from(worker: ExternalWorkerView) -> Self {
        Self {
            id: worker.name.to_string(),
            node: None,
            incarnation: None,
            state: "ready".into(),
            slots: None,
            running: worker.running,
            holds: worker.holds.into_iter().map(|(execution, task)| held(execution, task)).collect(),
            offers: None,
        }
    }
}

fn held(
    execution: escapement_base::identifier::ExecutionId,
    task: escapement_base::identifier::TaskId,
) -> Held {
    Held { execution_id: execution.to_string(), task_id: task.to_string() }
}

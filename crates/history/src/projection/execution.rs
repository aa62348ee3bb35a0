//! The history of one execution: a row folded from its tenant's records.
//!
//! The execution's timestamps come from the leader, so they are ordered regardless of the workers' clocks.
//! The timestamps of finished attempts come from the worker, and so do those of a lent occurrence, whose records
//! may be written hours later.

use std::num::NonZeroU64;
use std::sync::Arc;

use escapement_base::codec::{self, CodecError, Since};
use escapement_base::identifier::{ExecutionId, NodeId, TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::artifact::{self, Artifact};
use escapement_domain::executions::error_line::LineDigest;
use escapement_domain::executions::failure::FailureClass;
use escapement_domain::executions::inputs::ExecutionInputs;
use escapement_domain::executions::state::{Holder, Occurrence, Status};
use escapement_domain::executions::usage::Usage;
use escapement_domain::hosts::AgentEvent;
use escapement_domain::messages::event::{AttemptEnded, Event, RequeueCause, RunEvent};
use escapement_domain::messages::record::{Record, RecordHeader};
use escapement_domain::tasks::name::StoredError;
use escapement_domain::tasks::sealed::Sealed;
use serde::{Deserialize, Serialize};

use super::attempt_worker::AttemptWorker;
use super::lent;
pub use super::reason::Reason;
use super::workflow::WorkflowRow;
use crate::persistence::ANY_SIZE;

/// Number of most recent attempts that a row keeps.
pub(crate) const ATTEMPTS_KEPT: usize = 100;
/// Maximum size of the artifact lists of a row. The event log still has the lists of older attempts.
const ARTIFACT_LISTS_BYTES_MAX: usize = 256 * 1024;

/// One execution.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecutionRow {
    /// Its id.
    pub id: ExecutionId,
    /// Its task.
    pub task: TaskId,
    /// The version of the definition that it runs, or ran last.
    pub task_version: u32,
    /// Its tenant.
    pub tenant: TenantId,
    /// The occurrence that created it.
    pub occurrence: Occurrence,
    /// Its status.
    pub status: Status,
    /// Its scheduled time.
    pub scheduled_at: Timestamp,
    /// When the leader queued it. This precedes the commit, whose time no replica can know. `None` if it was
    /// skipped. For a lent occurrence it is the start on the host, or `None` if that is unknown.
    pub fired_at: Option<Timestamp>,
    /// Estimated milliseconds by which the leader's clock was ahead of the voter majority at that time. By
    /// their clocks it fired this much earlier, or later if negative.
    pub clock_ahead_ms: i32,
    /// When its first attempt started; for a workflow, that of its first step. An attempt that its worker did not accept,
    /// or returned without running it, does not count.
    pub started_at: Option<Timestamp>,
    /// When it ended, or was skipped.
    pub finished_at: Option<Timestamp>,
    /// Number of attempts granted so far, including those before it was reopened.
    pub attempt: u32,
    /// The latest of its attempts, oldest first.
    pub attempts: Vec<AttemptRow>,
    /// Progress as reported by the worker.
    pub progress: Option<Progress>,
    /// The result as JSON text.
    pub result: Option<Sealed>,
    /// Why its last attempt failed.
    pub error: Option<StoredError>,
    /// JSON text of a list: the items that failed last, for its next attempt.
    pub retry_items: Option<Sealed>,
    /// Why it was held, skipped, cancelled, lost or not retried.
    pub reason: Option<Reason>,
    /// Whether the run that it started was cancelled as a whole.
    pub run_cancelled: bool,
    /// The index of the log entry that created it.
    pub log_index: u64,
    /// Identifies the request that caused it. Empty if its own id is used instead.
    pub correlation_id: Arc<str>,
    /// Its parameters, or its place in a workflow.
    #[serde(with = "Since::<19>")]
    pub binding: Option<Arc<ExecutionInputs>>,
    /// Who caused it, if it is a workflow or has parameters.
    #[serde(with = "Since::<19>")]
    pub requested_by: Option<Arc<str>>,
    /// Its rounds, if it has started as a workflow.
    #[serde(with = "Since::<19>")]
    pub workflow: Option<Box<WorkflowRow>>,
    /// Its number among the runs of its task. Steps, skips and runs from before format 23 have none.
    #[serde(with = "Since::<23>")]
    pub number: Option<NonZeroU64>,
    /// Milliseconds between its earlier ends and their manual retries.
    #[serde(with = "Since::<23>")]
    pub ended_for_ms: u64,
    /// The last line on standard error of the attempt that ended last, if its program failed.
    #[serde(with = "Since::<26>")]
    pub error_line: Option<LineDigest>,
}

/// One attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptRow {
    /// Counted from 1.
    pub number: u32,
    /// The worker that ran it.
    pub worker: AttemptWorker,
    /// Its fencing token.
    pub token: u64,
    /// When it started: the time of the grant or the acceptance, until the worker reports the actual time.
    pub started_at: Timestamp,
    /// When it ended.
    pub finished_at: Option<Timestamp>,
    /// The outcome, or `None` while it runs.
    pub outcome: Option<AttemptEnding>,
    /// The failure class, if it failed.
    pub failure: Option<FailureClass>,
    /// Why it failed.
    pub error: Option<StoredError>,
    /// Resource usage, if the worker measured it.
    pub usage: Option<Usage>,
    /// The files that it kept. Empty for old attempts of a row whose lists are too large together.
    #[serde(with = "Since::<19>")]
    pub artifacts: Vec<Artifact>,
    /// Whether the execution ended after it, and was then retried manually.
    #[serde(with = "Since::<23>")]
    pub precedes_manual_retry: bool,
}

impl AttemptRow {
    /// The node that stores its artifacts, if any does.
    #[must_use]
    pub fn artifact_node(&self) -> Option<NodeId> {
        self.artifacts.first().and_then(|first| first.stored_on).or(self.worker.storing_node())
    }
}

fn text_in(sealed: &Sealed) -> Option<&str> {
    std::str::from_utf8(sealed.open().ok()?).ok()
}

/// How an attempt ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AttemptEnding {
    /// It succeeded.
    Succeeded,
    /// It failed.
    Failed,
    /// It timed out.
    TimedOut,
    /// It was cancelled.
    Cancelled,
    /// Its worker was lost.
    Lost,
    /// Its worker shut down and handed it back.
    HandedBack,
}

impl AttemptEnding {
    /// The name that the API uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::TimedOut => "timed_out",
            Self::Cancelled => "cancelled",
            Self::Lost => "lost",
            Self::HandedBack => "handed_back",
        }
    }
}

/// The progress of an execution.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// From 0 to 100.
    pub percent: u8,
    /// A human-readable message.
    pub message: Arc<str>,
}

impl ExecutionRow {
    /// Returns the trigger's name in the API.
    #[must_use]
    pub fn trigger(&self) -> &'static str {
        match self.occurrence {
            Occurrence::Scheduled(_) | Occurrence::Moved(_) => "schedule",
            Occurrence::Manual(_) => "manual",
            Occurrence::Monitor { .. } => "monitor",
            Occurrence::Timer { .. } => "timer",
            Occurrence::Called { .. } => "call",
            Occurrence::Step { .. } => "step",
            Occurrence::Backfill { .. } => "backfill",
            Occurrence::Event(_) => "event",
            Occurrence::After { .. } | Occurrence::Joined { .. } => "after",
        }
    }

    /// Returns its run, identified by the execution that started the run.
    #[must_use]
    pub fn run(&self) -> ExecutionId {
        self.occurrence.run_of(self.id)
    }

    /// Whether it belongs to a run that another execution started.
    #[must_use]
    pub fn follows(&self) -> bool {
        self.run() != self.id
    }

    /// Milliseconds from the scheduled time to the fire. `None` for skips, backfills and steps.
    #[must_use]
    pub fn lateness_ms(&self) -> Option<u64> {
        let in_time = self
            .fired_at
            .filter(|_| !matches!(self.occurrence, Occurrence::Backfill { .. } | Occurrence::Step { .. }));
        // A call or a step of a chain has its run's scheduled time, but is due only when it is fired.
        let is_inherited = matches!(self.occurrence, Occurrence::After { .. } | Occurrence::Called { .. })
            || self.occurrence.date().is_some();
        in_time.map(|fired| if is_inherited { 0 } else { fired.since(self.scheduled_at).0 })
    }

    /// Milliseconds from when it was due until its first attempt, which includes every wait. `None` for backfills and steps.
    #[must_use]
    pub fn start_delay_ms(&self) -> Option<u64> {
        Some(self.lateness_ms()? + self.queue_time_ms()?)
    }

    /// How long it has run, or ran, without the time before a manual retry.
    #[must_use]
    pub fn duration(&self, now: Timestamp) -> Option<Span> {
        let whole = self.finished_at.unwrap_or(now).since(self.running_since()?);
        Some(Span(whole.0.saturating_sub(self.ended_for_ms)))
    }

    /// Its duration, if it has started and ended.
    #[must_use]
    pub fn final_duration(&self) -> Option<Span> {
        self.duration(self.finished_at?)
    }

    /// Why it was skipped, if it was.
    #[must_use]
    pub fn skip_reason(&self) -> Option<&escapement_domain::messages::event::SkipReason> {
        match &self.reason {
            Some(Reason::Skipped(reason)) => Some(reason),
            _ => None,
        }
    }

    /// Its host: the one that a run on each host gave it, or else that of its latest attempt.
    #[must_use]
    pub fn host(&self) -> Option<&str> {
        self.bound_host().map(|host| &**host).or_else(|| self.attempts.last()?.worker.host())
    }

    /// Its host, if it is an item of a step that runs on each host.
    #[must_use]
    pub fn bound_host(&self) -> Option<&Arc<str>> {
        self.binding.as_ref()?.host.as_ref()
    }

    /// Whether its running attempt has been out of contact for the task's `lost_after`.
    #[must_use]
    pub fn is_unreachable(&self) -> bool {
        let running = self.attempts.last().filter(|attempt| attempt.outcome.is_none());
        running.is_some_and(|it| matches!(it.worker, AttemptWorker::Agent { is_unreachable: true, .. }))
    }

    /// Returns the correlation id, or the execution id if there is none.
    #[must_use]
    pub fn correlation(&self) -> String {
        if self.correlation_id.is_empty() { self.id.to_string() } else { self.correlation_id.to_string() }
    }

    /// Returns the result as JSON text, if it is present and readable.
    #[must_use]
    pub fn result_text(&self) -> Option<&str> {
        text_in(self.result.as_ref()?)
    }

    /// Returns the last failed items as JSON text, if they are present and readable.
    #[must_use]
    pub fn retry_items_text(&self) -> Option<&str> {
        text_in(self.retry_items.as_ref()?)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        codec::encode(self)
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        codec::decode::<_, ANY_SIZE>("execution row", bytes)
    }

    /// Returns the row that a record creates, if any. For `TaskReopened` it is used only if the old row was
    /// removed.
    pub(super) fn created_by(record: &Record) -> Option<Self> {
        let header = &record.header;
        let lent = record.event.lent();
        let at = lent.map_or(header.at, |lent| lent.handled_at);
        match &record.event {
            Event::TaskScheduled {
                task,
                execution,
                occurrence,
                scheduled_at,
                task_version,
                held,
                binding,
                number,
                ..
            } => {
                let mut row = Self::new(header, *execution, *task, *task_version, *occurrence, *scheduled_at);
                row.fired_at = Some(at);
                row.number = NonZeroU64::new(*number);
                row.retry_items = binding.as_ref().and_then(|binding| binding.retry_items.clone());
                row.clock_ahead_ms = if lent.is_some() { 0 } else { header.ahead_ms };
                row.bind(binding.as_ref(), header);
                let is_by_policy = row.options().key.is_none() && row.options().delay.is_none();
                row.reason = (*held && is_by_policy && !execution.is_step()).then_some(Reason::Held);
                Some(row)
            }
            Event::TaskSkipped {
                task,
                execution,
                occurrence,
                scheduled_at,
                task_version,
                reason,
                binding,
                ..
            } => {
                let mut row = Self::new(header, *execution, *task, *task_version, *occurrence, *scheduled_at);
                row.status = Status::Skipped;
                row.finished_at = Some(at);
                row.reason = Some(Reason::Skipped(reason.clone()));
                row.bind(binding.as_ref(), header);
                Some(row)
            }
            Event::TaskReopened {
                task,
                execution,
                occurrence,
                scheduled_at,
                task_version,
                attempts,
                status,
                retry_items,
                ..
            } => {
                let mut row = Self::new(header, *execution, *task, *task_version, *occurrence, *scheduled_at);
                row.attempt = *attempts;
                row.status = *status;
                row.retry_items = retry_items.clone();
                Some(row)
            }
            _ => None,
        }
    }

    fn new(
        header: &RecordHeader,
        id: ExecutionId,
        task: TaskId,
        task_version: u32,
        occurrence: Occurrence,
        scheduled_at: Timestamp,
    ) -> Self {
        Self {
            id,
            task,
            task_version,
            tenant: header.tenant,
            occurrence,
            status: Status::Queued,
            scheduled_at,
            fired_at: None,
            clock_ahead_ms: 0,
            started_at: None,
            finished_at: None,
            attempt: 0,
            attempts: Vec::new(),
            progress: None,
            result: None,
            error: None,
            retry_items: None,
            reason: None,
            run_cancelled: false,
            log_index: header.log_index,
            correlation_id: header.correlation_id.clone(),
            binding: None,
            requested_by: None,
            workflow: None,
            number: None,
            ended_for_ms: 0,
            error_line: None,
        }
    }

    /// Only rows with a binding record their requester, so that all others stay readable by older releases.
    pub(super) fn bind(&mut self, binding: Option<&Arc<ExecutionInputs>>, header: &RecordHeader) {
        self.binding = binding.map(|binding| binding.abbreviated(header.sequence));
        let is_recorded =
            binding.is_some_and(|it| it.lent.is_none()) && !self.id.is_step() && !header.actor.is_empty();
        // The scheduler starts the tasks of a rerun.
        let of_rerun = binding.filter(|it| it.options.is_again).and_then(|it| it.requesters.first().cloned());
        self.requested_by = is_recorded.then(|| header.actor.clone()).or(of_rerun);
    }

    /// Applies a later record of the execution to the row.
    pub(super) fn evolve(&mut self, record: &Record) {
        let at = record.header.at;
        let sequence = record.header.sequence;
        match &record.event {
            Event::TaskStarted { attempt, holder, token_offset, .. } => {
                if matches!(holder, Holder::Cluster { .. }) && self.workflow.is_none() && !self.id.is_step() {
                    self.workflow = Some(Box::new(WorkflowRow::new(*attempt, self.requested_by.clone())));
                }
                let at = holder.lent().map_or(at, |lent| lent.handled_at);
                self.start(*attempt, AttemptWorker::of(holder), holder.token(sequence + token_offset), at);
            }
            Event::Workflow(event, _) => self.evolve_workflow(event),
            Event::Lease { event, .. } => self.evolve_lease(event),
            Event::Start(event, _) => self.evolve_start(event, &record.header),
            Event::ExecutionRedefined { version, binding, .. } => {
                self.redefine(*version, binding.as_deref());
            }
            Event::StepSkipped { skip, .. } => self.note_skip(skip, record),
            Event::MembersAssigned { members, .. } => self.assign(members),
            Event::Agent(AgentEvent::Acceptance { is_overdue: false, .. }, _) => self.correct_start(Some(at)),
            Event::Agent(event, _) => {
                if let Some(attempt) = self.running() {
                    attempt.worker.evolve(event, attempt.token);
                }
            }
            Event::TaskProgress { percent, message, .. } => {
                let known = self.progress.take();
                let percent = percent.or(known.as_ref().map(|known| known.percent)).unwrap_or(0);
                let message = message.clone().or(known.map(|known| known.message)).unwrap_or_default();
                self.progress = Some(Progress { percent, message });
            }
            Event::TaskRetry { ended, .. } => {
                let outcome = if record.event.is_try() { AttemptEnding::Failed } else { outcome_of(ended) };
                self.end_attempt(ended, outcome);
                self.status = Status::Retrying;
            }
            Event::TaskRequeued { cause, .. } => {
                if matches!(cause, RequeueCause::NotStarted { .. }) {
                    self.correct_start(None);
                }
                if cause.lost_token().is_some() {
                    self.abort_attempt(AttemptEnding::Lost, at);
                } else if *cause != RequeueCause::RetryDue {
                    self.abort_attempt(AttemptEnding::HandedBack, at);
                }
                self.status = Status::Queued;
            }
            Event::Chain(run_event) => {
                self.run_cancelled = matches!(run_event, RunEvent::RunCancelled { .. });
            }
            // An override that overtakes at once has waited for nothing.
            Event::TaskReleased { .. }
                if self.fired_at == Some(at) && self.options().override_reason.is_some() =>
            {
                self.reason = None;
            }
            Event::TaskCancelRequested { cause, .. } => self.reason = Some(Reason::Cancelled(*cause)),
            Event::TaskReopened { task_version, attempts, binding, .. } => {
                self.rebind(binding.as_ref(), &record.header);
                // Unless it was resumed, it starts again with the task's current definition.
                self.workflow.take_if(|workflow| !std::mem::take(&mut workflow.is_resuming));
                self.reopen(*task_version, *attempts, at);
            }
            _ => self.finish(&record.event, lent::end_time(record, self.lent_token())),
        }
    }

    fn start(&mut self, number: u32, worker: AttemptWorker, token: u64, at: Timestamp) {
        self.status = Status::Running;
        self.attempt = number;
        self.forget_hand_back();
        if self.id.is_step() || !matches!(worker, AttemptWorker::Cluster(_)) {
            self.started_at.get_or_insert(at);
        }
        self.progress = None;
        if self.attempts.len() >= ATTEMPTS_KEPT {
            self.attempts.remove(0);
        }
        let attempt = AttemptRow {
            number,
            worker,
            token,
            started_at: at,
            finished_at: None,
            outcome: None,
            failure: None,
            error: None,
            usage: None,
            artifacts: Vec::new(),
            precedes_manual_retry: false,
        };
        // Most executions have one attempt, and a burst keeps many rows in memory.
        self.attempts.reserve_exact(1);
        self.attempts.push(attempt);
    }

    fn finish(&mut self, event: &Event, at: Timestamp) {
        self.status = match event {
            Event::TaskCompleted { ended, result, .. } => {
                // A workflow may have skipped every step.
                self.started_at = self.running_since();
                self.end_attempt(ended, AttemptEnding::Succeeded);
                self.result = result.clone();
                // It finished before the cancellation took effect.
                self.reason = self.reason.take().filter(|reason| !matches!(reason, Reason::Cancelled(_)));
                Status::Succeeded
            }
            Event::TaskFailed { ended, result, cause, .. } => {
                self.end_attempt(ended, AttemptEnding::Failed);
                self.result = result.clone();
                self.reason = Some(Reason::GivenUp(*cause));
                Status::Failed
            }
            Event::TaskTimedOut { ended, cause, .. } => {
                match ended {
                    Some(ended) => self.end_attempt(ended, outcome_of(ended)),
                    None => self.abort_attempt(AttemptEnding::Lost, at),
                }
                self.reason = Some(Reason::GivenUp(*cause));
                Status::TimedOut
            }
            Event::TaskCancelled { cause, ended, .. } => {
                match ended {
                    Some(ended) => self.end_attempt(ended, AttemptEnding::Cancelled),
                    None => self.abort_attempt(AttemptEnding::Cancelled, at),
                }
                self.reason = Some(Reason::Cancelled(*cause));
                Status::Cancelled
            }
            Event::TaskLost { cause, .. } => {
                self.abort_attempt(AttemptEnding::Lost, at);
                let is_lent = self.lent_token().is_some() && self.lent_token() == cause.lost_token();
                self.reason = Some(if is_lent { Reason::LostOnLoan(Since) } else { Reason::Lost(*cause) });
                self.fired_at.take_if(|_| is_lent && self.attempt == 0);
                Status::Lost
            }
            _ => return,
        };
        self.finished_at = Some(at);
    }

    /// The fencing token under which its occurrence was lent.
    fn lent_token(&self) -> Option<u64> {
        Some(self.binding.as_ref()?.lent.as_ref()?.token)
    }

    fn reopen(&mut self, task_version: u32, attempts: u32, at: Timestamp) {
        self.task_version = task_version;
        self.attempt = attempts;
        self.status = Status::Queued;
        // An occurrence that was skipped is fired now.
        self.fired_at.get_or_insert(at);
        // A row without a number may have to stay readable by an older release.
        if let Some(ended) = self.finished_at.take().filter(|_| self.number.is_some()) {
            self.ended_for_ms += self.started_at.map_or(0, |_| at.since(ended).0);
            self.attempts.last_mut().into_iter().for_each(|last| last.precedes_manual_retry = true);
        }
        self.result = None;
        self.error = None;
        self.reason = None;
    }

    /// Returns the running attempt.
    pub(super) fn running(&mut self) -> Option<&mut AttemptRow> {
        self.attempts.last_mut().filter(|attempt| attempt.outcome.is_none())
    }

    fn end_attempt(&mut self, ended: &AttemptEnded, outcome: AttemptEnding) {
        let is_workflow = self.workflow.is_some();
        if self.running().is_some() {
            self.attempts.retain(|attempt| !attempt.is_try());
        }
        if let Some(attempt) = self.running() {
            // The end of a workflow has the time at which it was queued instead.
            if !is_workflow {
                attempt.started_at = ended.started_at;
            }
            attempt.finished_at = Some(ended.finished_at);
            attempt.outcome = Some(outcome);
            attempt.failure = ended.failure;
            attempt.usage = ended.usage;
            attempt.error = ended.error.clone().map(StoredError::from);
            attempt.artifacts.clone_from(&ended.artifacts);
        }
        let mut listed = 0;
        for attempt in self.attempts.iter_mut().rev() {
            listed += artifact::list_bytes(&attempt.artifacts);
            if listed > ARTIFACT_LISTS_BYTES_MAX {
                attempt.artifacts = Vec::new();
            }
        }
        self.error = self.error_with_last_try(ended);
        self.error_line = ended.error_line;
        if ended.failed_items.is_some() {
            self.retry_items = ended.failed_items.clone();
        }
    }

    fn abort_attempt(&mut self, outcome: AttemptEnding, at: Timestamp) {
        if let Some(attempt) = self.running() {
            attempt.finished_at = Some(at);
            attempt.outcome = Some(outcome);
        }
    }
}

/// Returns the outcome of an unsuccessful attempt.
fn outcome_of(ended: &AttemptEnded) -> AttemptEnding {
    match ended.failure {
        Some(FailureClass::TimedOut) => AttemptEnding::TimedOut,
        Some(_) => AttemptEnding::Failed,
        None => AttemptEnding::Cancelled,
    }
}

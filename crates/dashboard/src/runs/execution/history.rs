//! What happened to an execution, and who started, cancelled, retried or approved it.
//!
//! Only events name their actor, and they are indexed by task. A bounded number of the task's events is read
//! after the execution's start and before its end.

use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::{CancelCause, Occurrence, Status};
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::starts::StartEvent;
use escapement_domain::workflows::WorkflowEvent;
use escapement_service::context::read_models::{AttemptWorker, ExecutionRow, StreamPage};
use escapement_service::{Caller, Consistency, Service, ServiceError};

use crate::context::formatting::{DisplayTime, format_duration};
use crate::context::frame::Visitor;
use crate::context::paging::{LIST_BYTES_MAX, Pager, cut_text, html_bytes};

/// Events read at each end of an execution.
const EVENTS_MAX: usize = 512;
/// The binary search stops this many events from its target.
const SEARCH_STEP_EVENTS: u64 = 64;
/// Entries shown until the user asks for all.
const ENTRIES_MAX: usize = 24;
const DETAIL_BYTES_MAX: usize = 400;
/// Shorter waits for a worker are not listed.
const WAIT_MIN: Span = Span(1_000);

pub(crate) struct HistoryEntry {
    instant: Timestamp,
    pub(crate) at: DisplayTime,
    pub(crate) heading: String,
    /// The rest of the sentence, with its leading space or colon.
    pub(crate) detail: String,
}

#[derive(Default)]
pub(crate) struct ExecutionHistory {
    pub(crate) entries: Vec<HistoryEntry>,
    /// Whether entries were left out or shortened.
    pub(crate) is_abridged: bool,
    /// Whether some of the task's events during the execution were not read.
    pub(crate) is_partial: bool,
    /// The position in the unabridged history.
    pub(crate) pager: Option<Pager>,
}

impl ExecutionHistory {
    pub(crate) async fn of(visitor: &Visitor, row: &ExecutionRow, is_full: bool) -> Self {
        let caller = Caller { consistency: Consistency::Local, ..visitor.caller.clone() };
        let events = TaskEventReader { service: &visitor.call.service, caller, task: row.task };
        // The output must stay readable when the events were pruned or are damaged.
        let (records, is_partial) = events.during(row).await.unwrap_or((Vec::new(), true));
        let mut history = Self { is_partial, ..Self::default() };
        let mut add = |instant, heading: String, detail: String| {
            let mut detail = visitor.zone.localize(&detail);
            history.is_abridged |= !is_full && cut_text(&mut detail, DETAIL_BYTES_MAX);
            history.entries.push(HistoryEntry { instant, at: visitor.zone.clock(instant), heading, detail });
        };
        add_start(row, &records, &mut add);
        add_user_actions(row, &records, &mut add);
        add_attempts(visitor, row, &mut add);
        history.entries.shared_sort_by_key(|entry| entry.instant);
        if is_full {
            let bytes = |entry: &HistoryEntry| html_bytes(&entry.detail);
            history.pager = Some(Pager::cut_to_bytes(
                visitor,
                "history",
                &mut history.entries,
                LIST_BYTES_MAX / 2,
                bytes,
            ));
        } else if history.entries.len() > ENTRIES_MAX {
            history.entries.drain(1..=history.entries.len() - ENTRIES_MAX);
            history.is_abridged = true;
        }
        history
    }
}

fn add_start(row: &ExecutionRow, records: &[Record], add: &mut impl FnMut(Timestamp, String, String)) {
    let Some(at) = row.fired_at else {
        let heading = if row.status == Status::Skipped { "Skipped" } else { "Due" };
        return add(row.scheduled_at, heading.into(), String::new());
    };
    let is_start =
        |it: &&Record| matches!(it.event, Event::TaskScheduled { execution, .. } if execution == row.id);
    let actor =
        records.iter().find(is_start).map(|record| &record.header.actor).or(row.requested_by.as_ref());
    let by = actor.filter(|actor| !actor.is_empty()).map(|actor| format!(" by {actor}"));
    let (heading, detail) = match row.occurrence {
        Occurrence::Manual(_) => ("Started", by.unwrap_or_else(|| " manually".into())),
        Occurrence::Event(_) => ("Fired", format!(" when an event was published{}", by.unwrap_or_default())),
        Occurrence::Backfill { .. } => ("Started", " by a backfill".into()),
        Occurrence::Step { .. } => ("Started", " by its workflow".into()),
        Occurrence::Called { .. } => ("Started", " by a step that calls its task".into()),
        Occurrence::Monitor { .. } => ("Recorded", " by its monitor".into()),
        Occurrence::Timer { .. } => {
            ("Fired", format!(" by the timer `{}`", row.timer_key().unwrap_or_default()))
        }
        Occurrence::After { .. } | Occurrence::Joined { .. } => {
            ("Fired", " after the tasks that it follows".into())
        }
        Occurrence::Scheduled(_) | Occurrence::Moved(_) => {
            ("Fired", format!(" {} after it was due", format_duration(at.since(row.scheduled_at))))
        }
    };
    add(at, heading.into(), detail);
    if let Some(key) = &row.options().key {
        add(
            at,
            "Key".into(),
            format!(" `{key}`, requested by {}", Vec::from_iter(row.requesters()).join(", ")),
        );
    }
    if let Some(hosts) = super::narrowed_hosts(row) {
        add(at, "Narrowed".into(), format!(" to {hosts}"));
    }
    if let Some(until) = row.delayed_until() {
        add(at, "Delayed".into(), format!(" until {until}"));
    }
    // The event also has the actor and the time, but may not be among those that were read.
    let is_override = |it: &Record| matches!(it.event.start_event(), Some(StartEvent::Overridden { execution: id, .. }) if *id == row.id);
    let is_listed = records.iter().any(|it| is_override(it) && !it.header.actor.is_empty());
    if let Some(reason) = row.options().override_reason.as_ref().filter(|_| !is_listed) {
        add(at, "Calendars overridden".into(), format!(": {reason}"));
    }
    if let Some(waited) = row.queue_time_ms().map(Span).filter(|waited| *waited >= WAIT_MIN) {
        add(
            row.delayed_until().unwrap_or(at),
            format!("Waited {}", format_duration(waited)),
            " for its first attempt".into(),
        );
    }
}

fn add_user_actions(row: &ExecutionRow, records: &[Record], add: &mut impl FnMut(Timestamp, String, String)) {
    // After a request, the actor of `TaskCancelled` is the worker that complied.
    let mut is_cancelling = false;
    for record in records.iter().filter(|record| !record.header.actor.is_empty()) {
        let is_own = record.event.execution() == Some(row.id);
        let (heading, rest) = match &record.event {
            Event::TaskCancelRequested { cause, .. } | Event::TaskCancelled { cause, ended: None, .. }
                if is_own && !is_cancelling =>
            {
                is_cancelling = true;
                match cause {
                    CancelCause::Requested => ("Cancelled", String::new()),
                    CancelCause::TaskDeleted => ("Cancelled", ", who deleted the task".into()),
                    _ => continue,
                }
            }
            Event::TaskReopened { binding, task_version, .. } if is_own => {
                is_cancelling = false;
                let is_corrected = binding.as_ref().is_some_and(|it| it.options.is_corrected);
                (
                    "Retried",
                    if is_corrected {
                        format!(", with a correction and version {task_version}")
                    } else {
                        String::new()
                    },
                )
            }
            Event::ExecutionRedefined { version, .. } if is_own => {
                ("Definition changed", format!(" to version {version}"))
            }
            event if is_own && let Some(StartEvent::Overridden { reason, .. }) = event.start_event() => {
                ("Calendars overridden", format!(": {reason}"))
            }
            Event::StepSkipped { skip, .. } if is_own => {
                ("Skipped", format!(" at step `{}`: {}", skip.name, skip.reason))
            }
            Event::TaskPriorityChanged { priority, .. } if is_own => {
                ("Priority changed", format!(" to {priority}"))
            }
            Event::Workflow(WorkflowEvent::ApprovalDecided { run, name, is_granted, comment, .. }, _)
                if is_own || *run == row.id =>
            {
                let comment = comment.as_ref().map(|comment| format!(": {comment}")).unwrap_or_default();
                (if *is_granted { "Approved" } else { "Rejected" }, format!(" at step `{name}`{comment}"))
            }
            _ => continue,
        };
        add(record.header.at, heading.into(), format!(" by {}{rest}", record.header.actor));
    }
}

fn add_attempts(visitor: &Visitor, row: &ExecutionRow, add: &mut impl FnMut(Timestamp, String, String)) {
    for attempt in &row.attempts {
        let started = match &attempt.worker {
            AttemptWorker::Cluster(_) => " started".into(),
            worker if row.was_returned(attempt) => format!(" offered to {worker}"),
            worker => format!(" started on {worker}"),
        };
        add(attempt.started_at, format!("Attempt {}", attempt.number), started);
        if let (Some(at), Some(outcome)) = (attempt.finished_at, attempt.outcome_name()) {
            let error = attempt
                .error
                .as_ref()
                .map(|error| format!(": {}", visitor.names().error(error)))
                .unwrap_or_default();
            add(at, format!("Attempt {} {}", attempt.number, outcome.replace('_', " ")), error);
        }
    }
}

struct TaskEventReader<'a> {
    service: &'a Service,
    caller: Caller,
    task: TaskId,
}

impl TaskEventReader<'_> {
    async fn read(&self, after: u64, limit: usize) -> Result<StreamPage, ServiceError> {
        self.service.audit_service().task_events(&self.caller, self.task, after, limit).await
    }

    /// Returns the task's events during an execution, and whether some in the middle are missing.
    async fn during(&self, row: &ExecutionRow) -> Result<(Vec<Record>, bool), ServiceError> {
        let start = self.position_before(0, |record| record.header.log_index >= row.log_index).await?;
        let StreamPage { mut records, next } = self.read(start, EVENTS_MAX).await?;
        let is_past_end = |record: &Record| row.finished_at.is_some_and(|end| record.header.at > end);
        let Some(next) = next.filter(|_| !records.last().is_some_and(is_past_end)) else {
            return Ok((records, false));
        };
        let end = self.position_before(next, is_past_end).await? + SEARCH_STEP_EVENTS;
        let resumed = end.saturating_sub(EVENTS_MAX as u64).max(next);
        records.extend(self.read(resumed, EVENTS_MAX).await?.records);
        Ok((records, resumed > next))
    }

    /// A position at most [`SEARCH_STEP_EVENTS`] before the first event that is reached, or before the end.
    async fn position_before(
        &self,
        mut low: u64,
        is_reached: impl Fn(&Record) -> bool,
    ) -> Result<u64, ServiceError> {
        let mut step = SEARCH_STEP_EVENTS;
        let mut has_overshot = false;
        while step >= SEARCH_STEP_EVENTS {
            if self.read(low + step, 1).await?.records.first().is_none_or(&is_reached) {
                has_overshot = true;
            } else {
                low += step;
            }
            step = if has_overshot { step / 2 } else { step * 8 };
        }
        Ok(low)
    }
}

//! Finds the records that client commands caused, and checks them against the requests.

use std::collections::BTreeMap;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::bulk_operation::{BulkAction, BulkEvent};
use escapement_domain::executions::state::{CancelCause, Occurrence};
use escapement_domain::messages::command::OccurrenceOverride;
use escapement_domain::messages::event::{Event, PlacementEvent, RunEvent};
use escapement_domain::messages::record::Record;
use escapement_domain::starts::StartEvent;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::scheduling_rules::Timing;
use escapement_domain::timers::TimerEvent;
use escapement_domain::workflows::WorkflowEvent;

use crate::definitions::{CALENDAR, EVENT, FILTER_FIELD, QUEUE};
use crate::evidence::{AdmissionChange, ClientRequest, Evidence, Operation, WorkflowChange};
use crate::starts::StartCall;
use crate::timers::TimerCall;

/// The records that client commands caused, by correlation id.
pub(super) type Effects<'a> = BTreeMap<String, Vec<&'a Record>>;

/// Groups the records that client commands caused by correlation id.
pub(super) fn effects(evidence: &Evidence) -> Effects<'_> {
    let mut effects = Effects::new();
    let is_from_client = |record: &&Record| match &record.event {
        Event::TaskCreated { .. }
        | Event::TaskUpdated { .. }
        | Event::TaskPaused { .. }
        | Event::TaskResumed { .. }
        | Event::TaskDeleted { .. }
        | Event::TaskReopened { .. }
        | Event::TaskOccurrenceChanged { .. }
        | Event::CalendarPut { .. }
        | Event::TaskPriorityChanged { .. }
        | Event::Placement(
            PlacementEvent::GatePut { .. }
            | PlacementEvent::GateDeleted { .. }
            | PlacementEvent::QueuePaused { .. }
            | PlacementEvent::QueueResumed { .. }
            | PlacementEvent::BreakerOpened { execution: None, .. }
            | PlacementEvent::BreakerClosed { execution: None, .. },
        )
        | Event::BackfillStarted { .. }
        | Event::EventPublished { .. }
        | Event::Chain(_)
        | Event::Timer(..)
        | Event::Workflow(WorkflowEvent::ApprovalDecided { .. } | WorkflowEvent::WorkflowResumed { .. }, _)
        | Event::BulkCommitted { .. } => !record.header.correlation_id.is_empty(),
        event if matches!(BulkEvent::of(event), Some(BulkEvent::Started(_))) => true,
        // The scheduler's own events on an execution inherit the correlation id of its requester.
        Event::TaskCancelRequested { .. } | Event::TaskCancelled { .. } => record.header.command.is_some(),
        Event::TaskScheduled { occurrence, .. } | Event::TaskSkipped { occurrence, .. } => {
            record.header.command.is_some() && matches!(occurrence, Occurrence::Manual(_))
        }
        event => {
            record.header.command.is_some()
                && matches!(
                    event.start_event(),
                    Some(StartEvent::Held(_) | StartEvent::Joined { .. } | StartEvent::Overridden { .. })
                )
        }
    };
    for record in evidence.records.iter().filter(is_from_client) {
        effects.entry(record.header.correlation_id.to_string()).or_default().push(record);
    }
    effects
}

/// The first of an operation's records that does not match its request, if any.
pub(super) fn unexpected_effect<'a>(
    evidence: &Evidence,
    operation: &Operation,
    effects: &[&'a Record],
) -> Option<&'a Record> {
    let mut requested = match &operation.wish {
        ClientRequest::Create(definitions) | ClientRequest::CreateAll(definitions) => definitions.as_slice(),
        _ => &[],
    }
    .iter();
    effects.iter().copied().find(|record| match &record.event {
        // Some of the definitions may be rejected. The rest are created in order.
        Event::TaskCreated { definition, .. } => {
            let created = definition.open_definition().ok();
            !requested.any(|requested| created.as_ref() == Some(requested))
        }
        // The only occurrence of a date is backfilled at its own time, also if a move or an update has changed that.
        Event::BackfillStarted { instants, .. }
            if let (&ClientRequest::Backfill(task, _, at_once), &[at]) = (&operation.wish, &instants[..])
                && was_due_once(evidence, task, at) =>
        {
            !may_cause(&ClientRequest::Backfill(task, (at, at), at_once), &record.event)
        }
        event => !may_cause(&operation.wish, event),
    })
}

/// Whether a task has had a one-off time, and was due at `at`.
fn was_due_once(evidence: &Evidence, task: TaskId, at: Timestamp) -> bool {
    let mut events = evidence.records.iter().map(|it| &it.event).filter(|it| it.task() == Some(task));
    let is_once = events.clone().any(|event| {
        matches!(event, Event::TaskCreated { rules, .. } | Event::TaskUpdated { rules, .. }
            if matches!(rules.timing, Timing::Once { .. }))
    });
    is_once
        && events.any(|event| match event {
            Event::TaskCreated { next, .. } | Event::TaskUpdated { next, .. } => *next == Some(at),
            Event::TaskOccurrenceChanged { change, .. } => *change == OccurrenceOverride::Move { to: at },
            _ => false,
        })
}

/// Whether a request may cause an event.
fn may_cause(request: &ClientRequest, event: &Event) -> bool {
    let same = |requested: &Definition, found: &escapement_domain::tasks::sealed::Sealed| {
        found.open_definition().is_ok_and(|found| found == *requested)
    };
    match (request, event) {
        (ClientRequest::CreateAll(_), Event::BulkCommitted { .. }) => true,
        (
            ClientRequest::Update(requested, definition),
            Event::TaskUpdated { task, definition: found, .. },
        ) => requested == task && same(definition, found),
        (ClientRequest::Pause(requested), Event::TaskPaused { task, .. })
        | (ClientRequest::Resume(requested), Event::TaskResumed { task, .. })
        | (ClientRequest::RunMany(requested, _), Event::TaskScheduled { task, .. })
        | (ClientRequest::Delete(requested), Event::TaskDeleted { task, .. })
        | (
            ClientRequest::Run(requested),
            Event::TaskScheduled { task, .. } | Event::TaskSkipped { task, .. },
        ) => requested == task,
        (
            ClientRequest::Delete(requested),
            Event::TaskCancelRequested { task, cause, .. } | Event::TaskCancelled { task, cause, .. },
        ) => requested == task && *cause == CancelCause::TaskDeleted,
        (
            ClientRequest::Run(requested),
            Event::TaskCancelRequested { task, cause, .. } | Event::TaskCancelled { task, cause, .. },
        ) => requested == task && *cause == CancelCause::Superseded,
        (
            ClientRequest::Cancel(requested),
            Event::TaskCancelRequested { execution, cause, .. }
            | Event::TaskCancelled { execution, cause, .. },
        ) => requested == execution && *cause == CancelCause::Requested,
        (
            ClientRequest::CancelRun(_) | ClientRequest::Workflow(WorkflowChange::Skip(..)),
            Event::TaskCancelRequested { cause, .. } | Event::TaskCancelled { cause, .. },
        ) => *cause == CancelCause::Requested,
        (ClientRequest::CancelRun(requested), Event::Chain(RunEvent::RunCancelled { run, .. }))
        | (ClientRequest::RetryRun(requested), Event::Chain(RunEvent::RunTakenUp { run, .. })) => {
            requested == run
        }
        (
            ClientRequest::Retry(_)
            | ClientRequest::Workflow(
                WorkflowChange::Retry(..) | WorkflowChange::Correct(..) | WorkflowChange::Skip(..),
            ),
            Event::TaskReopened { .. }
            | Event::Chain(RunEvent::RunTakenUp { .. })
            | Event::Workflow(WorkflowEvent::WorkflowResumed { .. }, _),
        )
        | (ClientRequest::RetryRun(_), Event::TaskReopened { .. }) => true,
        (
            ClientRequest::Workflow(WorkflowChange::Decide {
                execution: requested,
                is_granted: wanted,
                wave,
                ..
            }),
            Event::Workflow(WorkflowEvent::ApprovalDecided { execution, is_granted, parameters, .. }, _),
        ) => {
            // Without a value, the approval has its default or no parameters.
            let expected = format!(r#"{{"wave":{}}}"#, wave.unwrap_or(0));
            let has_values = parameters.as_ref().map_or(wave.is_none(), |it| it.text() == Some(&*expected));
            (requested, wanted) == (execution, is_granted) && has_values
        }
        (
            ClientRequest::ChangeOccurrence(requested, instant, wanted),
            Event::TaskOccurrenceChanged { task, at, change, .. },
        ) => (requested, instant, wanted) == (task, at, change),
        (
            ClientRequest::Backfill(requested, (from, to), at_once),
            Event::BackfillStarted { task, instants, concurrency, .. },
        ) => {
            (requested, at_once) == (task, concurrency)
                && instants.iter().all(|instant| from <= instant && instant <= to)
        }
        (ClientRequest::PutCalendar(requested), Event::CalendarPut { name, calendar, .. }) => {
            **requested == calendar.without_edits() && **name == *CALENDAR
        }
        (
            ClientRequest::Timer((requested, name), TimerCall::Set { parameters: wanted, .. }),
            Event::Timer(TimerEvent::Set { task, key, parameters: Some(found), .. }, _),
        ) => (requested, name) == (task, key) && found.text() == Some(wanted),
        (
            ClientRequest::Timer((requested, name), TimerCall::Cancel),
            Event::Timer(TimerEvent::Cancelled { task, key, .. }, _),
        ) => (requested, name) == (task, key),
        (ClientRequest::Start(task, StartCall::Bulk(action)), event) => bulk_may_cause(*task, *action, event),
        (ClientRequest::Start(task, call), event) => {
            event.task() == Some(*task) && start_may_cause(*task, call, event)
        }
        (ClientRequest::Hold(hold), event) => admission_change_may_cause(hold, event),
        (ClientRequest::Publish(side), Event::EventPublished { name, payload: found, .. }) => {
            **name == *EVENT && found.text() == Some(&format!("{{\"{}\":{side}.0}}", FILTER_FIELD.0))
        }
        _ => false,
    }
}

fn bulk_may_cause(requested: TaskId, action: BulkAction, event: &Event) -> bool {
    match event {
        Event::TaskReopened { task, .. } => (*task, action) == (requested, BulkAction::Retry),
        Event::Chain(RunEvent::RunTakenUp { .. })
        | Event::Workflow(WorkflowEvent::WorkflowResumed { .. }, _) => action == BulkAction::Retry,
        Event::TaskCancelRequested { task, cause, .. } | Event::TaskCancelled { task, cause, .. } => {
            (*task, action, *cause) == (requested, BulkAction::Cancel, CancelCause::Requested)
        }
        _ => matches!(BulkEvent::of(event), Some(BulkEvent::Started(started)) if started.action == action),
    }
}

fn start_may_cause(task: TaskId, call: &StartCall, event: &Event) -> bool {
    match (call, event.start_event()) {
        (StartCall::Run { .. }, None) => may_cause(&ClientRequest::Run(task), event),
        (StartCall::Undo { backfills: true, .. }, None) => matches!(event, Event::BackfillStarted { .. }),
        (StartCall::ResumeWithLatest, None) => may_cause(&ClientRequest::Resume(task), event),
        (StartCall::Hold, None) => may_cause(&ClientRequest::Pause(task), event),
        (StartCall::Run { .. }, Some(StartEvent::Joined { .. }))
        | (StartCall::Hold, Some(StartEvent::Held(_))) => true,
        (StartCall::Run { is_override, .. }, Some(StartEvent::Overridden { .. })) => *is_override,
        (StartCall::Override(requested), Some(StartEvent::Overridden { execution, .. })) => {
            requested == execution
        }
        _ => false,
    }
}

/// Whether an event is the outcome of one requested job.
pub(super) fn settles_job(event: &Event) -> bool {
    match event {
        Event::TaskScheduled { occurrence, .. } | Event::TaskSkipped { occurrence, .. } => {
            matches!(occurrence, Occurrence::Manual(_))
        }
        _ => matches!(event.start_event(), Some(StartEvent::Joined { .. })),
    }
}

/// Whether an admission control change may cause an event.
fn admission_change_may_cause(hold: &AdmissionChange, event: &Event) -> bool {
    if let (
        AdmissionChange::Prioritise(requested, wanted),
        Event::TaskPriorityChanged { execution, priority, .. },
    ) = (hold, event)
    {
        return (requested, wanted) == (execution, priority);
    }
    let Event::Placement(placement) = event else { return false };
    match (hold, placement) {
        (AdmissionChange::PutGate(requested, wanted), PlacementEvent::GatePut { gate, capacity, .. }) => {
            (requested, wanted) == (gate, capacity)
        }
        (
            AdmissionChange::PutRate(requested, most, wanted),
            PlacementEvent::GatePut { gate, capacity, rate: Some(rate), .. },
        ) => (requested, most, wanted) == (gate, capacity, rate),
        (AdmissionChange::DeleteLimit(requested), PlacementEvent::GateDeleted { gate }) => requested == gate,
        (AdmissionChange::PauseQueue(true), PlacementEvent::QueuePaused { queue })
        | (AdmissionChange::PauseQueue(false), PlacementEvent::QueueResumed { queue }) => **queue == *QUEUE,
        (
            AdmissionChange::SetBreaker(requested, true),
            PlacementEvent::BreakerOpened { target, until, .. },
        ) => requested == target && until.is_none(),
        (AdmissionChange::SetBreaker(requested, false), PlacementEvent::BreakerClosed { target, .. }) => {
            requested == target
        }
        _ => false,
    }
}

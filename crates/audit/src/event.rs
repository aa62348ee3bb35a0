//! An event's fields as a readable JSON object.
//!
//! Slots and other positions that only the replicated state needs are left out: the hash covers the stored
//! bytes, not this.

use escapement_domain::executions::inputs::StartOptions;
use escapement_domain::executions::state::{CancelCause, Holder};
use escapement_domain::messages::command::{OccurrenceOverride, Programs, WorkerCapabilities};
use escapement_domain::messages::event::{
    AttemptEnded, CorrectionEvent, Distribution, Event, ReleaseCause, RequeueCause, SkipReason,
};
use escapement_domain::messages::response::{Accepted, CommandResponse};
use escapement_domain::tenants::legal_hold::LegalHoldEvent;
use serde_json::{Value, json};

use super::agent::{agent_data, with_loan};
use super::alert::alert_data;
use super::deadline::deadline_data;
use super::definition::{calendar_json, instant, sealed_definition, sealed_text};
use super::event_data::{EventData, fields};
use super::notification::notification_data;
use super::occurrence::{made_by, trigger};
use super::placement::placement_data;
use super::run::run_data;
use super::security::security_data;
use super::tenant::tenant_data;
use super::workflow::{with_binding, workflow_data};

/// Renders an event's data.
pub(crate) fn event_data(event: &Event) -> EventData {
    match event {
        Event::TaskScheduled { .. } | Event::TaskSkipped { .. } | Event::TaskMissed { .. } => {
            with_loan(with_binding(occurrence_data(event), event), event)
        }
        Event::CommandAnswered { command, idempotency, answer: response, .. } => fields! {
            "command_id": command.to_string(),
            "idempotency_key": idempotency.as_ref().map(|idempotency| &*idempotency.key),
            "answer": response_data(response),
        },
        _ => match other_data(event) {
            Some(data) => EventData::Json(data),
            None => with_loan(with_binding(execution_data(event), event), event),
        },
    }
}

/// The data of the less frequent events; `None` for an event in the life of an execution.
fn other_data(event: &Event) -> Option<Value> {
    Some(match event {
        Event::TenantAdded { number, name } => json!({ "tenant": name, "number": number.0 }),
        Event::TaskCreated { .. }
        | Event::TaskUpdated { .. }
        | Event::TaskPaused { .. }
        | Event::TaskResumed { .. }
        | Event::TaskDeleted { .. } => definition_data(event),
        Event::TaskSuppressed { .. }
        | Event::TaskOccurrenceChanged { .. }
        | Event::TaskMoved { .. }
        | Event::TaskReplanned { .. } => change_data(event),
        Event::BackfillStarted { task, backfill, instants, concurrency, .. } => json!({
            "task_id": task.to_string(),
            "backfill_id": backfill.to_string(),
            "from": instant(instants.first().copied()),
            "to": instant(instants.last().copied()),
            "count": instants.len(),
            "concurrency": concurrency,
        }),
        Event::BackfillEnded { task, backfill, left_out } => json!({
            "task_id": task.to_string(), "backfill_id": backfill.to_string(), "left_out": left_out,
        }),
        Event::EventPublished { event, name, payload, .. } => {
            json!({ "event_id": event.to_string(), "name": name, "payload": sealed_text(payload) })
        }
        Event::EventHandedOut(Distribution { event, up_to, met }) => json!({
            "event_id": event.to_string(),
            "up_to_task": up_to.map(|task| task.to_string()),
            "met": met,
        }),
        Event::CalendarPut { name, version, calendar } => {
            json!({ "calendar": name, "version": version, "definition": calendar_json(calendar) })
        }
        Event::CalendarDeleted { name } => json!({ "calendar": name }),
        Event::Placement(event) => placement_data(event),
        Event::Chain(event) => run_data(event),
        Event::Workflow(event, _) => workflow_data(event),
        Event::ZoneDataAdopted(version) => json!({ "version": version }),
        Event::FormatAdopted(version, _) => json!({ "version": version }),
        Event::Corrected(what) => correcting_data(what),
        Event::Security(event) => security_data(event),
        Event::Notification(event) => notification_data(event),
        Event::LegalHold(event) => legal_hold_data(event),
        Event::Hook(event, _) => super::hook::hook_data(event),
        Event::Timer(event, _) => super::timer::timer_data(event),
        Event::TestResultsRecorded { part, .. } => json!({
            "task_id": part.task.to_string(),
            "execution": part.run.to_string(),
            "part": part.part,
            "is_last": part.is_last,
            "is_base": part.is_base,
            "bytes": part.content.as_ref().map_or(0, escapement_domain::tasks::sealed::Sealed::size),
        }),
        Event::Change(event, _) => super::change::change_data(event),
        Event::Memory(event, _) => super::placement::memory_data(event),
        Event::Bulk(event, _) => super::bulk_operation::bulk_data(event),
        Event::Exemption { change: it, task, .. } => super::change::exemption_data(*task, it),
        Event::PoolMembers { pool, members, .. } => json!({ "pool": pool, "members": members }),
        Event::PoolLabels { pool, labels, .. } => json!({ "pool": pool, "labels": labels }),
        Event::Date(event, _) => super::by_date::date_data(event),
        Event::Resolved { task, at, reason, .. } => {
            json!({ "task_id": task.to_string(), "scheduled_at": at.to_string(), "reason": reason })
        }
        Event::OwnerChanged { task, from, to, .. } => {
            json!({ "task_id": task.to_string(), "from": from, "to": to })
        }
        Event::DrainTerms { name, terms, .. } => {
            json!({ "agent": name, "until": terms.until.map(|at| at.to_string()), "reason": terms.reason })
        }
        Event::WaitNoted(note, _) => super::change::wait_data(note),
        Event::Shard(event, _) => super::shard::shard_data(event),
        Event::Agent(event, _) => agent_data(event),
        Event::Alert(event) => alert_data(event),
        Event::Tenant(event) => tenant_data(event),
        Event::Deadline(event) => deadline_data(event),
        Event::Monitor(event) => super::monitor::monitor_data(event),
        Event::WorkerJoined { .. }
        | Event::WorkerDraining { .. }
        | Event::WorkerLost { .. }
        | Event::WorkerReported { .. } => worker_data(event),
        Event::WindowAdvanced { commands, keys } => {
            json!({ "commands_before": commands.to_string(), "keys_before": keys.to_string() })
        }
        Event::TasksStaged { .. }
        | Event::BulkCommitted { .. }
        | Event::BulkContinued { .. }
        | Event::BulkEnded { .. } => bulk_data(event),
        _ => return None,
    })
}

fn correcting_data(what: &CorrectionEvent) -> Value {
    match what {
        CorrectionEvent::Clock { from, to, .. } => json!({ "from": from.to_string(), "to": to.to_string() }),
        CorrectionEvent::Restored { token_offset, has_files, .. } => {
            json!({ "token_offset": token_offset, "has_files": has_files })
        }
        CorrectionEvent::Shard { shard, check, .. } => {
            json!({ "shard": shard, "waiting": *check == escapement_domain::messages::event::ShardCheck::Waiting })
        }
        CorrectionEvent::Task { task, next, .. } => {
            json!({ "task_id": task.to_string(), "next_fire_at": instant(*next) })
        }
    }
}

fn bulk_data(event: &Event) -> Value {
    match event {
        Event::TasksStaged { bulk, part, tasks } => {
            let tasks: Vec<String> = tasks.iter().map(|task| task.task.to_string()).collect();
            json!({ "bulk_id": bulk.to_string(), "part": part, "task_ids": tasks })
        }
        Event::BulkCommitted { bulk, owner } => json!({ "bulk_id": bulk.to_string(), "owner": owner }),
        Event::BulkContinued { bulk, created } => json!({ "bulk_id": bulk.to_string(), "created": created }),
        Event::BulkEnded { bulk, created } => json!({ "bulk_id": bulk.to_string(), "created": created }),
        _ => Value::Null,
    }
}

fn definition_data(event: &Event) -> Value {
    match event {
        Event::TaskCreated { task, owner, definition, created_at, next, paused, .. } => json!({
            "task_id": task.to_string(),
            "owner": owner,
            "created_at": created_at.to_string(),
            "version": 1,
            "state": if *paused { "paused" } else { "active" },
            "next_fire_at": instant(*next),
            "definition": sealed_definition(definition),
        }),
        Event::TaskUpdated { task, version, definition, next, .. } => json!({
            "task_id": task.to_string(),
            "version": version,
            "next_fire_at": instant(*next),
            "definition": sealed_definition(definition),
        }),
        Event::TaskPaused { task, cause, terms, .. } => json!({
            "task_id": task.to_string(),
            "cause": cause.name(),
            "explanation": cause.explanation(),
            "until": instant(terms.until),
            "reason": terms.reason,
        }),
        Event::TaskResumed { task, .. } | Event::TaskDeleted { task, .. } => {
            json!({ "task_id": task.to_string() })
        }
        _ => Value::Null,
    }
}

fn occurrence_data(event: &Event) -> EventData {
    match event {
        Event::TaskScheduled {
            task,
            execution,
            occurrence,
            scheduled_at,
            task_version,
            next,
            held,
            binding,
            ..
        } => fields! {
            "task_id": task.to_string(),
            "execution_id": execution.to_string(),
            "trigger": trigger(*occurrence),
            "made_by": made_by(*occurrence),
            "scheduled_at": scheduled_at.to_string(),
            "task_version": *task_version,
            "next_fire_at": instant(*next),
            "waits_for_an_earlier_one": *held && !execution.is_step() && StartOptions::of(binding.as_deref()).delay.is_none(),
        },
        Event::TaskSkipped {
            task, execution, occurrence, scheduled_at, task_version, next, reason, ..
        } => fields! {
            "task_id": task.to_string(),
            "execution_id": execution.to_string(),
            "trigger": trigger(*occurrence),
            "made_by": made_by(*occurrence),
            "scheduled_at": scheduled_at.to_string(),
            "task_version": *task_version,
            "next_fire_at": instant(*next),
            "reason": reason.name(),
            "explanation": reason.explanation(),
        },
        Event::TaskMissed { task, first, last, count, next, .. } => fields! {
            "task_id": task.to_string(),
            "first": first.to_string(),
            "last": last.to_string(),
            "count": *count,
            "next_fire_at": instant(*next),
        },
        _ => EventData::Json(Value::Null),
    }
}

/// Changes to occurrences by calendars, manual overrides and newer time zone data.
fn change_data(event: &Event) -> Value {
    match event {
        Event::TaskSuppressed { task, first, last, count, calendar, next, .. } => json!({
            "task_id": task.to_string(),
            "first": first.to_string(),
            "last": last.to_string(),
            "count": count,
            "reason": "calendar",
            "calendar": calendar,
            "explanation": SkipReason::Forbidden { calendar: calendar.clone() }.explanation(),
            "next_fire_at": instant(*next),
        }),
        Event::TaskOccurrenceChanged { task, at, change, .. } => {
            let (done, to) = match change {
                OccurrenceOverride::Skip => ("skip", None),
                OccurrenceOverride::Move { to } | OccurrenceOverride::Covered { by: to, .. } => {
                    ("move", Some(*to))
                }
                OccurrenceOverride::Restore => ("restore", None),
            };
            json!({ "task_id": task.to_string(), "at": at.to_string(), "do": done, "to": instant(to) })
        }
        Event::TaskMoved { task, at, to, next, .. } => json!({
            "task_id": task.to_string(),
            "at": at.to_string(),
            "to": to.to_string(),
            "next_fire_at": instant(*next),
        }),
        Event::TaskReplanned { task, before, next, .. } => json!({
            "task_id": task.to_string(),
            "before": before.to_string(),
            "next_fire_at": instant(*next),
        }),
        _ => Value::Null,
    }
}

fn execution_data(event: &Event) -> EventData {
    let mut data = match event {
        Event::TaskStarted { attempt, holder, token_offset, .. } => {
            super::agent::with_token_offset(started_data(*attempt, holder), *token_offset)
        }
        Event::TaskCompleted { ended, result, .. } => {
            fields! { "ended": attempt_ended(ended), "result": result.as_ref().map(sealed_text) }
        }
        _ => match lifecycle_data(event) {
            Value::Null => EventData::Fields(Vec::new()),
            data => EventData::Json(data),
        },
    };
    if let Some(execution) = event.execution() {
        data.set("execution_id", execution.to_string());
    }
    if let Some(task) = event.task() {
        data.set("task_id", task.to_string());
    }
    data
}

/// The fields of the less frequent events of an execution, other than their IDs.
fn lifecycle_data(event: &Event) -> Value {
    match event {
        Event::TaskProgress { token, percent, message, .. } => {
            json!({ "fencing_token": token, "percent": percent, "message": message.as_deref() })
        }
        Event::TaskPriorityChanged { priority, .. } => json!({ "priority": priority }),
        Event::TaskRetry { ended, until, retry_after, .. } => json!({
            "ended": attempt_ended(ended),
            "retry_at": until.to_string(),
            "retry_after": retry_after.map(|delay| delay.to_string()),
        }),
        Event::ExecutionRedefined { version, .. } => {
            json!({ "task_version": version })
        }
        Event::StepSkipped { run, skip, .. } => {
            json!({ "run_id": run.to_string(), "step": &*skip.name, "reason": &*skip.reason })
        }
        Event::MembersAssigned { members, .. } => json!({ "members": members }),
        Event::TaskReleased { cause, .. } => release_cause(*cause),
        Event::Lease { event, .. } => super::start::lease_data(event),
        Event::Start(event, _) => super::start::start_data(event),
        Event::TaskRequeued { cause, .. } | Event::TaskLost { cause, .. } => requeue_cause(*cause),
        Event::TaskFailed { ended, result, cause, .. } => {
            let result = result.as_ref().map(sealed_text);
            json!({ "ended": attempt_ended(ended), "result": result, "cause": cause.name() })
        }
        Event::TaskTimedOut { ended, cause, .. } => {
            json!({ "ended": ended.as_ref().map(attempt_ended), "cause": cause.name() })
        }
        Event::TaskCancelRequested { cause, .. } => json!({ "cause": cancel_cause(*cause) }),
        Event::TaskCancelled { cause, ended, .. } => {
            json!({ "cause": cancel_cause(*cause), "ended": ended.as_ref().map(attempt_ended) })
        }
        Event::TaskResultRefused { token, current, .. } => {
            json!({ "fencing_token": token, "current_token": current })
        }
        Event::TaskReopened {
            occurrence,
            scheduled_at,
            task_version,
            attempts,
            status,
            retry_items,
            cause,
            ..
        } => json!({
            "trigger": trigger(*occurrence),
            "scheduled_at": scheduled_at.to_string(),
            "task_version": task_version,
            "attempts": attempts,
            "previous_status": status.name(),
            "retry_items": retry_items.as_ref().map(sealed_text),
            "cause": cause.as_ref().map(sealed_text),
        }),
        _ => Value::Null,
    }
}

fn worker_data(event: &Event) -> Value {
    match event {
        Event::WorkerJoined { node, incarnation, slots, offers } => json!({
            "worker": node.0,
            "incarnation": incarnation.to_string(),
            "slots": slots,
            "offers": offered(offers),
        }),
        Event::WorkerDraining { node, incarnation } | Event::WorkerLost { node, incarnation } => {
            json!({ "worker": node.0, "incarnation": incarnation.to_string() })
        }
        Event::WorkerReported { node, incarnation, sequence } => {
            json!({ "worker": node.0, "incarnation": incarnation.to_string(), "report": sequence })
        }
        _ => Value::Null,
    }
}

pub(crate) fn offered(offers: &WorkerCapabilities) -> Value {
    let programs = match &offers.programs {
        Programs::Any => json!("any"),
        Programs::Listed(programs) => json!(programs.iter().map(|program| &**program).collect::<Vec<&str>>()),
    };
    let mut data = json!({ "http": offers.http, "builtin": offers.builtin, "programs": programs });
    if !offers.images.is_empty() {
        data["images"] = json!(offers.images);
    }
    data
}

fn started_data(attempt: u32, holder: &Holder) -> EventData {
    match holder {
        Holder::Node { node, incarnation } => {
            fields! { "attempt": attempt, "worker": node.0, "incarnation": incarnation.to_string() }
        }
        Holder::Outside { worker, lease } => {
            fields! { "attempt": attempt, "worker": &**worker, "lease": lease.to_string() }
        }
        Holder::Cluster { .. } => fields! { "attempt": attempt, "worker": "cluster" },
        Holder::Agent { name, .. } => fields! { "attempt": attempt, "worker": &**name, "host": &**name },
    }
}

fn attempt_ended(ended: &AttemptEnded) -> EventData {
    fields! {
        "fencing_token": ended.token,
        "started_at": ended.started_at.to_string(),
        "finished_at": ended.finished_at.to_string(),
        "failure": ended.failure.map(|class| json!({ "class": class.name(), "code": class.code() })),
        "error": ended.error.as_deref(),
        "failed_items": ended.failed_items.as_ref().map(sealed_text),
        "cpu_ms": ended.usage.map(|usage| usage.cpu_ms),
        "peak_memory_bytes": ended.usage.map(|usage| usage.peak_memory_bytes),
    }
}

fn response_data(response: &CommandResponse) -> Value {
    match &response.outcome {
        Err(rejection) => json!({ "rejected": rejection.to_string() }),
        Ok(Accepted::Started(jobs, _)) => super::start::started_jobs(jobs),
        Ok(Accepted::Done | Accepted::BulkOperation(..)) => json!("done"),
        Ok(Accepted::Task { task, version }) => json!({ "task_id": task.to_string(), "version": version }),
        Ok(Accepted::Tasks(tasks)) => {
            let items = tasks.iter().map(|task| match task {
                Ok(task) => json!({ "task_id": task.to_string() }),
                Err(rejection) => json!({ "rejected": rejection.to_string() }),
            });
            json!({ "tasks": items.collect::<Vec<Value>>() })
        }
        Ok(Accepted::Execution { execution, status }) => {
            json!({ "execution_id": execution.to_string(), "status": status.name() })
        }
        Ok(Accepted::Settled { fired, passed_over, ignored }) => {
            json!({ "fired": fired, "passed_over": passed_over, "ignored": ignored })
        }
        Ok(Accepted::Backfill { backfill, total }) => {
            json!({ "backfill_id": backfill.to_string(), "total": total })
        }
        Ok(
            Accepted::Calendar { version }
            | Accepted::Gate { version }
            | Accepted::Secret { version, .. }
            | Accepted::Notification { version, .. },
        ) => json!({ "version": version }),
        Ok(Accepted::Event { event, at, met, executions, complete, unstarted: _ }) => json!({
            "event_id": event.to_string(),
            "at": at.to_string(),
            "met": met,
            "executions": executions.iter().map(ToString::to_string).collect::<Vec<String>>(),
            "complete": complete,
        }),
        Ok(Accepted::Timers(timers, _)) => json!({ "replaced": timers.replaced }),
        Ok(Accepted::TenantEmptied { left, .. }) => json!({ "tasks_left": left }),
        Ok(Accepted::Changed(tasks)) => {
            json!({ "created": tasks.created.len(), "changed": tasks.updated.len(), "deleted": tasks.deleted.len() })
        }
        Ok(Accepted::Chosen(choice)) => {
            json!({ "chosen": choice.executions.iter().map(ToString::to_string).collect::<Vec<String>>() })
        }
        Ok(Accepted::Leased(leased)) => {
            let items = leased.iter().map(
                |(execution, token)| json!({ "execution_id": execution.to_string(), "fencing_token": token }),
            );
            json!({ "leased": items.collect::<Vec<Value>>() })
        }
    }
}

fn cancel_cause(cause: CancelCause) -> &'static str {
    match cause {
        CancelCause::Requested => "requested",
        CancelCause::Superseded => "superseded",
        CancelCause::TaskDeleted => "task_deleted",
        CancelCause::OutOfTime => "execution_timeout",
        CancelCause::OwnerDisabled { .. } => "owner_disabled",
        CancelCause::MonitorReset { .. } => "monitor_reset",
        CancelCause::RunTimedOut { .. } => "run_timed_out",
        CancelCause::StepCancelled { .. } => "step_cancelled",
        CancelCause::HostUnavailable { .. } => "host_unavailable",
        CancelCause::FailureLimit { .. } => "failure_limit",
        CancelCause::CallerStopped { .. } => "caller_cancelled",
        CancelCause::CalleeCancelled { .. } => "call_cancelled",
    }
}

fn release_cause(cause: ReleaseCause) -> Value {
    match cause {
        ReleaseCause::Ended { earlier } => {
            json!({ "cause": "earlier_ended", "earlier_execution_id": earlier.to_string() })
        }
        ReleaseCause::OverlapAllowed => json!({ "cause": "overlap_allowed" }),
    }
}

fn requeue_cause(cause: RequeueCause) -> Value {
    match cause {
        RequeueCause::RetryDue => json!({ "cause": "retry_due" }),
        RequeueCause::WorkerLost { token } => json!({ "cause": "worker_lost", "fencing_token": token }),
        RequeueCause::LeaseExpired { token } => json!({ "cause": "lease_expired", "fencing_token": token }),
        RequeueCause::HandedBack { token } => json!({ "cause": "handed_back", "fencing_token": token }),
        RequeueCause::NotStarted { token } => json!({ "cause": "not_started", "fencing_token": token }),
        RequeueCause::Stalled { token, .. } => json!({ "cause": "stalled", "fencing_token": token }),
        RequeueCause::TooManyLosses { token, losses, .. } => {
            json!({ "cause": "too_many_losses", "fencing_token": token, "losses": losses })
        }
    }
}

fn legal_hold_data(event: &LegalHoldEvent) -> Value {
    match event {
        LegalHoldEvent::Placed { name, hold, .. } => json!({
            "legal_hold": name, "task_id": hold.task.map(|task| task.to_string()), "reason": hold.reason,
        }),
        LegalHoldEvent::Released { name, .. } => json!({ "legal_hold": name }),
    }
}

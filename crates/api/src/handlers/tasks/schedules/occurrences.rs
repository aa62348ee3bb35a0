//! Handlers for single occurrences of a task: skipping or moving upcoming ones, and backfilling past ones.

use actix_web::HttpResponse;
use escapement_responses::List;
use escapement_responses::schedules::occurrence::{Backfill, ChangedOccurrence, OccurrenceOutcome};
use escapement_service::tasks::schedules::occurrence_input::{
    BackfillRange, OccurrenceChange, backfill_range, occurrence_change,
};

use crate::openapi::parameters::{IdempotencyKey, ReadConsistency, TaskInPath};
use crate::problem::Problem;
use crate::request::{Call, Content, HandlerResult};

/// Skips, moves or restores one upcoming occurrence without changing the definition.
#[utoipa::path(
    post, path = "/api/scheduled-tasks/{id}/occurrences", operation_id = "change_occurrence", tag = "tasks",
    params(TaskInPath, IdempotencyKey),
    request_body = OccurrenceChange,
    responses(
        (status = 200, description = "The applied change", body = OccurrenceOutcome),
        (status = 404, description = "Task not found"),
        (status = 409, description = "The occurrence has passed, or is neither skipped nor moved"),
        (status = 422, description = "Validation failed, the task has no occurrence at that time, or a calendar blocks it"),
    )
)]
pub(crate) async fn change(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let caller = call.writer(Some(node))?;
    let id = call.task()?;
    let (at, change) = occurrence_change(node).map_err(Problem::invalid)?;
    call.service.schedule_service().change_occurrence(&caller, id, at, change).await?;
    Ok(HttpResponse::Ok().json(OccurrenceOutcome::of(id, at, change)))
}

/// Lists the occurrences of a task that are skipped or moved.
#[utoipa::path(
    get, path = "/api/scheduled-tasks/{id}/occurrences", operation_id = "list_changed_occurrences", tag = "tasks",
    params(TaskInPath, ReadConsistency),
    responses(
        (status = 200, description = "The occurrences, ordered by scheduled time", body = List<ChangedOccurrence>),
        (status = 404, description = "Task not found"),
    )
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;
    let changed = call.service.schedule_service().changed_occurrences(&caller, call.task()?).await?;
    Ok(HttpResponse::Ok()
        .json(List::whole(changed.into_iter().map(ChangedOccurrence::from).collect::<Vec<_>>())))
}

/// Runs the occurrences of a past range that are not done, resolved or under way, with limited concurrency. Occurrences that a
/// calendar blocks are omitted.
#[utoipa::path(
    post, path = "/api/scheduled-tasks/{id}/backfill", operation_id = "backfill_task", tag = "tasks",
    params(TaskInPath, IdempotencyKey),
    request_body = BackfillRange,
    responses(
        (status = 200, description = "The backfill", body = Backfill),
        (status = 404, description = "Task not found"),
        (status = 422, description = "Validation failed, or the range has no occurrences or too many"),
    )
)]
pub(crate) async fn backfill(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let caller = call.writer(Some(node))?;
    let id = call.task()?;
    let range = backfill_range(node, call.service.now()).map_err(Problem::invalid)?;
    let started =
        call.service.schedule_service().backfill(&caller, id, range, node.field("parameters")).await?;
    Ok(HttpResponse::Ok().json(Backfill::from(started)))
}

/// Lists a task's unfinished backfills.
#[utoipa::path(
    get, path = "/api/scheduled-tasks/{id}/backfills", operation_id = "list_backfills", tag = "tasks",
    params(TaskInPath, ReadConsistency),
    responses(
        (status = 200, description = "The backfills, oldest first", body = List<Backfill>),
        (status = 404, description = "Task not found"),
    )
)]
pub(crate) async fn backfills(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;
    let running = call.service.schedule_service().backfills(&caller, call.task()?).await?;
    Ok(HttpResponse::Ok().json(List::whole(running.into_iter().map(Backfill::from).collect::<Vec<_>>())))
}

/// Cancels a backfill: its remaining occurrences do not run, and its unfinished executions are cancelled.
#[utoipa::path(
    delete, path = "/api/scheduled-tasks/{id}/backfills/{backfill}", tag = "tasks",
    params(TaskInPath, ("backfill" = String, Path, description = "The backfill's id"), IdempotencyKey),
    responses(
        (status = 204, description = "Cancelled"),
        (status = 404, description = "Task not found, or it has no such unfinished backfill"),
    )
)]
pub(crate) async fn cancel_backfill(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;
    let caller = call.writer(None)?;
    call.service.schedule_service().cancel_backfill(&caller, call.task()?, call.backfill()?).await?;
    Ok(HttpResponse::NoContent().finish())
}

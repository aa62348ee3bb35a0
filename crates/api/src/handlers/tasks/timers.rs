//! Handlers for timers. Each operation has two routes: by the id of the task, and by its name.

use actix_web::HttpResponse;
use escapement_base::timestamp::Timestamp;
use escapement_domain::timers::TimerId;
use escapement_responses::List;
use escapement_responses::timers::{Timer, TimersSet};
use escapement_service::tasks::timers::TimerCounts;
use escapement_service::tasks::timers::input::{BulkTimer, TimerSetting};

use super::by_name::task_of;
use crate::cursor::Listing;
use crate::openapi::parameters::{IdempotencyKey, ReadConsistency, TaskInPath};
use crate::problem::Problem;
use crate::request::{Call, Content, HandlerResult};

fn position_of(timer: TimerId) -> Vec<u8> {
    [timer.at.0.to_be_bytes(), timer.sequence.to_be_bytes()].concat()
}

fn timer_at(position: &[u8]) -> Option<TimerId> {
    let at = Timestamp(i64::from_be_bytes(*position.first_chunk()?));
    Some(TimerId { at, sequence: u64::from_be_bytes(*position.last_chunk()?) })
}

/// Lists a task's pending timers in the order in which they fire.
#[utoipa::path(
    get, path = "/api/scheduled-tasks/{id}/timers", operation_id = "list_timers", tag = "timers",
    params(
        TaskInPath,
        ("limit" = Option<u32>, Query, minimum = 1, maximum = 1000, description = "The page size; 100 by default"),
        ("cursor" = Option<String>, Query, description = "The `next_cursor` of the previous page"),
        ReadConsistency,
    ),
    responses(
        (status = 200, description = "A page of timers", body = List<Timer>),
        (status = 404, description = "Task not found"),
    )
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let listing =
        Listing::new("timers", caller.tenant()).filtered(call.segment("id")).filtered(call.segment("name"));
    let limit = parameters.limit();
    let after = parameters.cursor(|text| timer_at(&listing.position::<16>(text)?));
    parameters.finish()?;
    let task = task_of(&call, &caller).await?;
    let timers = call.service.timer_service().timers(&caller, task, after, limit + 1).await?;
    let next_cursor = (timers.len() > limit).then(|| listing.cursor(&position_of(timers[limit - 1].id())));
    let items = timers.iter().take(limit).map(|timer| Timer::of(task, timer)).collect();
    Ok(HttpResponse::Ok().json(List { items, next_cursor }))
}

/// Lists a task's pending timers in the order in which they fire.
#[utoipa::path(
    get, path = "/api/scheduled-tasks/by-name/{name}/timers", operation_id = "list_timers_by_name", tag = "timers",
    params(
        ("name" = String, Path, description = "The task's name; encode `/` as `%2F`"),
        ("limit" = Option<u32>, Query, minimum = 1, maximum = 1000, description = "The page size; 100 by default"),
        ("cursor" = Option<String>, Query, description = "The `next_cursor` of the previous page"),
        ReadConsistency,
    ),
    responses(
        (status = 200, description = "A page of timers", body = List<Timer>),
        (status = 404, description = "Task not found"),
        (status = 409, description = "Several tasks have this name"),
    )
)]
pub(crate) async fn list_by_name(call: Call) -> HandlerResult {
    list(call).await
}

/// Returns a pending timer.
#[utoipa::path(
    get, path = "/api/scheduled-tasks/{id}/timers/{key}", operation_id = "get_timer", tag = "timers",
    params(
        TaskInPath,
        ("key" = String, Path, description = "The timer's key, percent-encoded"),
        ReadConsistency,
    ),
    responses(
        (status = 200, description = "The timer", body = Timer),
        (status = 404, description = "Task not found, or no timer with this key is pending (`no_such_timer`)"),
    )
)]
pub(crate) async fn get(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;
    let task = task_of(&call, &caller).await?;
    let timer = call.service.timer_service().timer(&caller, task, &call.text_segment("key")).await?;
    Ok(HttpResponse::Ok().json(Timer::of(task, &timer.ok_or_else(Problem::no_such_timer)?)))
}

/// Returns a pending timer.
#[utoipa::path(
    get, path = "/api/scheduled-tasks/by-name/{name}/timers/{key}", operation_id = "get_timer_by_name", tag = "timers",
    params(
        ("name" = String, Path, description = "The task's name; encode `/` as `%2F`"),
        ("key" = String, Path, description = "The timer's key, percent-encoded"),
        ReadConsistency,
    ),
    responses(
        (status = 200, description = "The timer", body = Timer),
        (status = 404, description = "Task not found, or no timer with this key is pending (`no_such_timer`)"),
        (status = 409, description = "Several tasks have this name"),
    )
)]
pub(crate) async fn get_by_name(call: Call) -> HandlerResult {
    get(call).await
}

/// Sets a timer, or replaces the pending one with the same key.
#[utoipa::path(
    put, path = "/api/scheduled-tasks/{id}/timers/{key}", operation_id = "set_timer", tag = "timers",
    params(
        TaskInPath,
        ("key" = String, Path, description = "The timer's key, percent-encoded"),
        IdempotencyKey,
    ),
    request_body = TimerSetting,
    responses(
        (status = 200, description = "It replaced a pending timer", body = Timer),
        (status = 201, description = "It is new", body = Timer),
        (status = 404, description = "Task not found"),
        (status = 409, description = "The task has another trigger, or its owner is disabled"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn set(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let caller = call.writer(Some(node))?;
    let task = task_of(&call, &caller).await?;
    let (is_new, timer) =
        call.service.timer_service().set_timer(&caller, task, &call.text_segment("key"), node).await?;
    let mut response = if is_new { HttpResponse::Created() } else { HttpResponse::Ok() };
    Ok(response.json(Timer::of(task, &timer)))
}

/// Sets a timer, or replaces the pending one with the same key.
#[utoipa::path(
    put, path = "/api/scheduled-tasks/by-name/{name}/timers/{key}", operation_id = "set_timer_by_name", tag = "timers",
    params(
        ("name" = String, Path, description = "The task's name; encode `/` as `%2F`"),
        ("key" = String, Path, description = "The timer's key, percent-encoded"),
        IdempotencyKey,
    ),
    request_body = TimerSetting,
    responses(
        (status = 200, description = "It replaced a pending timer", body = Timer),
        (status = 201, description = "It is new", body = Timer),
        (status = 404, description = "Task not found"),
        (status = 409, description = "The task has another trigger, or its owner is disabled"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn set_by_name(call: Call, body: Content) -> HandlerResult {
    set(call, body).await
}

/// Sets up to 10,000 timers. None is set if one is invalid.
#[utoipa::path(
    post, path = "/api/scheduled-tasks/{id}/timers/bulk", operation_id = "set_timers", tag = "timers",
    params(TaskInPath, IdempotencyKey),
    request_body = Vec<BulkTimer>,
    responses(
        (status = 200, description = "All were set", body = TimersSet),
        (status = 404, description = "Task not found"),
        (status = 409, description = "The task has another trigger, or its owner is disabled"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn set_many(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let caller = call.writer(Some(node))?;
    let task = task_of(&call, &caller).await?;
    let TimerCounts { created, replaced } =
        call.service.timer_service().set_timers(&caller, task, node).await?;
    Ok(HttpResponse::Ok().json(TimersSet { created, replaced }))
}

/// Sets up to 10,000 timers. None is set if one is invalid.
#[utoipa::path(
    post, path = "/api/scheduled-tasks/by-name/{name}/timers/bulk", operation_id = "set_timers_by_name", tag = "timers",
    params(("name" = String, Path, description = "The task's name; encode `/` as `%2F`"), IdempotencyKey),
    request_body = Vec<BulkTimer>,
    responses(
        (status = 200, description = "All were set", body = TimersSet),
        (status = 404, description = "Task not found"),
        (status = 409, description = "The task has another trigger, or its owner is disabled"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn set_many_by_name(call: Call, body: Content) -> HandlerResult {
    set_many(call, body).await
}

/// Cancels a pending timer.
#[utoipa::path(
    delete, path = "/api/scheduled-tasks/{id}/timers/{key}", operation_id = "cancel_timer", tag = "timers",
    params(
        TaskInPath,
        ("key" = String, Path, description = "The timer's key, percent-encoded"),
        IdempotencyKey,
    ),
    responses(
        (status = 204, description = "Cancelled: it will never run"),
        (status = 404, description = "Task not found, or the timer is unknown (`no_such_timer`)"),
        (status = 409, description = "It has fired (`timer_fired`), and `execution_id` is its execution"),
        (status = 422, description = "The key is invalid"),
    )
)]
pub(crate) async fn cancel(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;
    let caller = call.writer(None)?;
    let task = task_of(&call, &caller).await?;
    call.service.timer_service().cancel_timer(&caller, task, &call.text_segment("key")).await?;
    Ok(HttpResponse::NoContent().finish())
}

/// Cancels a pending timer.
#[utoipa::path(
    delete, path = "/api/scheduled-tasks/by-name/{name}/timers/{key}", operation_id = "cancel_timer_by_name", tag = "timers",
    params(
        ("name" = String, Path, description = "The task's name; encode `/` as `%2F`"),
        ("key" = String, Path, description = "The timer's key, percent-encoded"),
        IdempotencyKey,
    ),
    responses(
        (status = 204, description = "Cancelled: it will never run"),
        (status = 404, description = "Task not found, or the timer is unknown (`no_such_timer`)"),
        (status = 409, description = "It has fired (`timer_fired`), and `execution_id` is its execution"),
        (status = 422, description = "The key is invalid"),
    )
)]
pub(crate) async fn cancel_by_name(call: Call, body: Content) -> HandlerResult {
    cancel(call, body).await
}

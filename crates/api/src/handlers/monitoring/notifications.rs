//! Handlers for notifications.

use actix_web::HttpResponse;
use escapement_responses::List;
use escapement_responses::notifications::{Notification, UndeliveredMessage};
use escapement_service::monitoring::notifications::input::{
    Acknowledgement, NotificationDefinition, Replay, acknowledgement, notification, replay,
};

use crate::cursor::Listing;
use crate::openapi::parameters::{IdempotencyKey, Paging, ReadConsistency};
use crate::problem::Problem;
use crate::put_response;
use crate::request::{Call, Content, HandlerResult};

/// Creates or replaces a notification. It applies to events from now on.
#[utoipa::path(
    put, path = "/api/notifications/{name}", operation_id = "put_notification", tag = "notifications",
    params(
        ("name" = String, Path, description = "The name: 1 to 128 letters, digits, `-`, `_` and `.`"),
        IdempotencyKey,
    ),
    request_body = NotificationDefinition,
    responses(
        (status = 200, description = "The updated notification", body = Notification),
        (status = 201, description = "The new notification", body = Notification, headers(("Location" = String))),
        (status = 403, description = "Requires the admin role"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn put(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let caller = call.writer(Some(node))?;
    let input = notification(node).map_err(Problem::invalid)?;
    let (view, is_new) =
        call.service.notification_service().put_notification(&caller, call.segment("name"), input).await?;
    let location = format!("/api/notifications/{}", view.name);
    let warnings = call.service.notification_service().routing_warnings(&view.ways);
    Ok(put_response(is_new, location).json(Notification { warnings, ..Notification::from(view) }))
}

/// Lists notifications by name, each with its open incidents and its destinations.
#[utoipa::path(
    get, path = "/api/notifications", operation_id = "list_notifications", tag = "notifications",
    params(Paging, ReadConsistency),
    responses((status = 200, description = "A page of results", body = List<Notification>))
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let page = Listing::new("notifications", caller.tenant()).page(&mut parameters);
    parameters.finish()?;
    let found = call.service.notification_service().notifications(&caller).await?;
    let page = page.of(found, |notification| notification.name.to_string()).map(Notification::from);
    Ok(HttpResponse::Ok().json(page))
}

/// Returns a notification.
#[utoipa::path(
    get, path = "/api/notifications/{name}", operation_id = "get_notification", tag = "notifications",
    params(("name" = String, Path, description = "The name"), ReadConsistency),
    responses(
        (status = 200, description = "The notification", body = Notification),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn get(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;
    let view = call.service.notification_service().notification(&caller, call.segment("name")).await?;
    Ok(HttpResponse::Ok().json(Notification::from(view)))
}

/// Deletes a notification.
#[utoipa::path(
    delete, path = "/api/notifications/{name}", operation_id = "delete_notification", tag = "notifications",
    params(("name" = String, Path, description = "The name"), IdempotencyKey),
    responses(
        (status = 204, description = "Deleted"),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn delete(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;
    let caller = call.writer(None)?;
    call.service.notification_service().delete_notification(&caller, call.segment("name")).await?;
    Ok(HttpResponse::NoContent().finish())
}

/// Sends a test message to every destination, including the escalation steps.
#[utoipa::path(
    post, path = "/api/notifications/{name}/test", operation_id = "test_notification", tag = "notifications",
    params(("name" = String, Path, description = "The name")),
    responses(
        (status = 204, description = "Every destination accepted the message"),
        (status = 404, description = "Not found"),
        (status = 502, description = "A destination did not accept it; `detail` gives the result of each"),
    )
)]
pub(crate) async fn test(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;
    let caller = call.writer(None)?;
    call.service.notification_service().test_notification(&caller, call.segment("name")).await?;
    Ok(HttpResponse::NoContent().finish())
}

/// Resends the messages after an event, each with its original id.
#[utoipa::path(
    post, path = "/api/notifications/{name}/replay", operation_id = "replay_notification", tag = "notifications",
    params(("name" = String, Path, description = "The name"), IdempotencyKey),
    request_body = Replay,
    responses(
        (status = 200, description = "The notification", body = Notification),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn replay_after(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let caller = call.writer(Some(node))?;
    let after = replay(node).map_err(Problem::invalid)?;
    let view =
        call.service.notification_service().replay_notification(&caller, call.segment("name"), after).await?;
    Ok(HttpResponse::Ok().json(Notification::from(view)))
}

/// Acknowledges a failing task. No more messages are sent about it until the given time, or until it
/// recovers.
#[utoipa::path(
    post, path = "/api/notifications/{name}/problems/{id}/acknowledge", operation_id = "acknowledge_problem", tag = "notifications",
    params(
        ("name" = String, Path, description = "The notification's name"),
        ("id" = String, Path, description = "The failing task"),
        IdempotencyKey,
    ),
    request_body = Option<Acknowledgement>,
    responses(
        (status = 200, description = "The notification", body = Notification),
        (status = 404, description = "The notification does not exist, or the task is not failing"),
    )
)]
pub(crate) async fn acknowledge(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.content(&body)?;
    let caller = call.writer(node)?;
    let until = acknowledgement(node).map_err(Problem::invalid)?;
    let view = call
        .service
        .notification_service()
        .acknowledge(&caller, call.segment("name"), call.task()?, until)
        .await?;
    Ok(HttpResponse::Ok().json(Notification::from(view)))
}

/// Acknowledges an incident of any kind. Its reminders and escalations stop until the given time, or until it
/// is resolved.
#[utoipa::path(
    post, path = "/api/notifications/{name}/incidents/{number}/acknowledge", operation_id = "acknowledge_incident", tag = "notifications",
    params(
        ("name" = String, Path, description = "The notification's name"),
        ("number" = u64, Path, description = "The incident's number"),
        IdempotencyKey,
    ),
    request_body = Option<Acknowledgement>,
    responses(
        (status = 200, description = "The notification", body = Notification),
        (status = 404, description = "The notification does not exist, or the incident is not open"),
    )
)]
pub(crate) async fn acknowledge_incident(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.content(&body)?;
    let caller = call.writer(node)?;
    let until = acknowledgement(node).map_err(Problem::invalid)?;
    let service = call.service.notification_service();
    let view = service.acknowledge_incident(&caller, call.segment("name"), call.incident()?, until).await?;
    Ok(HttpResponse::Ok().json(Notification::from(view)))
}

/// Lists the messages that a destination refused or did not accept within a day, oldest first.
#[utoipa::path(
    get, path = "/api/notifications/{name}/undelivered", operation_id = "list_undelivered_messages", tag = "notifications",
    params(("name" = String, Path, description = "The notification's name"), Paging, ReadConsistency),
    responses(
        (status = 200, description = "A page of results", body = List<UndeliveredMessage>),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn undelivered(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let name = call.segment("name");
    let page = Listing::new("undelivered", caller.tenant()).filtered(name).page(&mut parameters);
    parameters.finish()?;
    let found = call.service.notification_service().undelivered(&caller, name).await?;
    // Pages are ordered by text, so the numbers are padded.
    let page = page.of(found, |message| format!("{:020}", message.number)).map(UndeliveredMessage::from);
    Ok(HttpResponse::Ok().json(page))
}

/// Queues all undelivered messages again, each with its original id. An outdated message is followed by the
/// current state of its subjects.
#[utoipa::path(
    post, path = "/api/notifications/{name}/undelivered/resend", operation_id = "resend_undelivered_messages", tag = "notifications",
    params(("name" = String, Path, description = "The notification's name"), IdempotencyKey),
    responses(
        (status = 200, description = "The notification", body = Notification),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn resend_all(call: Call, body: Content) -> HandlerResult {
    resend(&call, &body, None).await
}

/// Queues one undelivered message again, with its original id.
#[utoipa::path(
    post, path = "/api/notifications/{name}/undelivered/{number}/resend", operation_id = "resend_undelivered_message", tag = "notifications",
    params(
        ("name" = String, Path, description = "The notification's name"),
        ("number" = u64, Path, description = "The message's number"),
        IdempotencyKey,
    ),
    responses(
        (status = 200, description = "The notification", body = Notification),
        (status = 404, description = "The notification does not exist, or has no such undelivered message"),
    )
)]
pub(crate) async fn resend_one(call: Call, body: Content) -> HandlerResult {
    resend(&call, &body, Some(call.undelivered_message()?)).await
}

async fn resend(call: &Call, body: &Content, message: Option<u64>) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(body)?;
    let caller = call.writer(None)?;
    let view = call.service.notification_service().resend(&caller, call.segment("name"), message).await?;
    Ok(HttpResponse::Ok().json(Notification::from(view)))
}

/// Removes all undelivered messages.
#[utoipa::path(
    post, path = "/api/notifications/{name}/undelivered/discard", operation_id = "discard_undelivered_messages", tag = "notifications",
    params(("name" = String, Path, description = "The notification's name"), IdempotencyKey),
    responses(
        (status = 200, description = "The notification", body = Notification),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn discard_all(call: Call, body: Content) -> HandlerResult {
    discard(&call, &body, None).await
}

/// Removes one undelivered message.
#[utoipa::path(
    post, path = "/api/notifications/{name}/undelivered/{number}/discard", operation_id = "discard_undelivered_message", tag = "notifications",
    params(
        ("name" = String, Path, description = "The notification's name"),
        ("number" = u64, Path, description = "The message's number"),
        IdempotencyKey,
    ),
    responses(
        (status = 200, description = "The notification", body = Notification),
        (status = 404, description = "The notification does not exist, or has no such undelivered message"),
    )
)]
pub(crate) async fn discard_one(call: Call, body: Content) -> HandlerResult {
    discard(&call, &body, Some(call.undelivered_message()?)).await
}

async fn discard(call: &Call, body: &Content, message: Option<u64>) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(body)?;
    let caller = call.writer(None)?;
    let view = call.service.notification_service().discard(&caller, call.segment("name"), message).await?;
    Ok(HttpResponse::Ok().json(Notification::from(view)))
}

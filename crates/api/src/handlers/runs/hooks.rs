//! Handlers for hooks and their deliveries.

use actix_web::dev::Payload;
use actix_web::http::StatusCode;
use actix_web::{FromRequest as _, HttpRequest, HttpResponse, web};
use escapement_responses::List;
use escapement_responses::hooks::{Hook, HookDelivery};
use escapement_security::webhook::WebhookRequest;
use escapement_service::runs::hooks::input::{HookDefinition, hook};
use escapement_service::runs::hooks::{DeliveryError, DeliveryOutcome};

use crate::cursor::Listing;
use crate::openapi::parameters::{IdempotencyKey, Paging, ReadConsistency};
use crate::problem::Problem;
use crate::put_response;
use crate::request::{Call, Content, HandlerResult, Report};

/// Creates or replaces a hook: a URL at which another system publishes events with its webhooks. A replaced
/// hook keeps its URL.
#[utoipa::path(
    put, path = "/api/hooks/{name}", operation_id = "put_hook", tag = "hooks",
    params(
        ("name" = String, Path, description = "The name: 1 to 128 letters, digits, `-`, `_` and `.`"),
        IdempotencyKey,
    ),
    request_body = HookDefinition,
    responses(
        (status = 200, description = "The replaced hook", body = Hook),
        (status = 201, description = "The new hook", body = Hook),
        (status = 403, description = "Requires the admin role"),
        (status = 409, description = "The cluster has no master key, or the hook was modified concurrently"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn put(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let definition = hook(node).map_err(Problem::invalid)?;
    let caller = call.writer(Some(node))?;
    let (view, is_new) =
        call.service.hook_service().put_hook(&caller, call.segment("name"), definition).await?;
    let location = format!("/api/hooks/{}", view.name);
    Ok(put_response(is_new, location).json(Hook::of(view, &call.site())))
}

/// Lists hooks by name.
#[utoipa::path(
    get, path = "/api/hooks", operation_id = "list_hooks", tag = "hooks",
    params(Paging, ReadConsistency),
    responses((status = 200, description = "A page of results", body = List<Hook>))
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let page = Listing::new("hooks", caller.tenant()).page(&mut parameters);
    parameters.finish()?;
    let hooks = call.service.hook_service().hooks(&caller).await?;
    let site = call.site();
    Ok(HttpResponse::Ok()
        .json(page.of(hooks, |view| view.name.to_string()).map(|view| Hook::of(view, &site))))
}

/// Returns a hook, without its secret.
#[utoipa::path(
    get, path = "/api/hooks/{name}", operation_id = "get_hook", tag = "hooks",
    params(("name" = String, Path, description = "The name"), ReadConsistency),
    responses((status = 200, description = "The hook", body = Hook), (status = 404, description = "Not found"))
)]
pub(crate) async fn get(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;
    let view = call.service.hook_service().hook(&caller, call.segment("name")).await?;
    Ok(HttpResponse::Ok().json(Hook::of(view, &call.site())))
}

/// Gives a hook a new URL, and revokes the old one.
#[utoipa::path(
    post, path = "/api/hooks/{name}/rotate", operation_id = "rotate_hook_url", tag = "hooks",
    params(("name" = String, Path, description = "The name"), IdempotencyKey),
    responses(
        (status = 200, description = "The hook with its new URL", body = Hook),
        (status = 404, description = "Not found"),
        (status = 409, description = "The hook cannot be decrypted, or was modified concurrently"),
    )
)]
pub(crate) async fn rotate(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;
    let view = call.service.hook_service().rotate_hook_url(&call.writer(None)?, call.segment("name")).await?;
    Ok(HttpResponse::Ok().json(Hook::of(view, &call.site())))
}

/// Deletes a hook. Its URL stops working.
#[utoipa::path(
    delete, path = "/api/hooks/{name}", operation_id = "delete_hook", tag = "hooks",
    params(("name" = String, Path, description = "The name"), IdempotencyKey),
    responses((status = 204, description = "Deleted"), (status = 404, description = "Not found"))
)]
pub(crate) async fn delete(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;
    call.service.hook_service().delete_hook(&call.writer(None)?, call.segment("name")).await?;
    Ok(HttpResponse::NoContent().finish())
}

/// Receives a webhook of up to 1 MiB, and publishes the hook's event. The key in the path and the sender's
/// signature are its credentials. Query parameters are not read.
#[utoipa::path(
    post, path = "/hooks/{key}", operation_id = "deliver_to_hook", tag = "hooks",
    params(("key" = String, Path, description = "The key from the hook's URL")),
    request_body = serde_json::Value,
    responses(
        (status = 200, description = "A duplicate, or a type that the hook does not publish", body = HookDelivery),
        (status = 202, description = "The event is in the log", body = HookDelivery),
        (status = 400, description = "The body is neither JSON nor a form"),
        (status = 401, description = "The signature or token is missing, wrong or too old"),
        (status = 404, description = "Unknown key"),
        (status = 413, description = "The body exceeds 1 MiB"),
        (status = 422, description = "The event cannot be published; the errors say why"),
        (status = 503, description = "There is no leader, or the hook's secret is not available"),
    )
)]
pub(crate) async fn deliver(
    report: Report,
    request: HttpRequest,
    payload: web::Payload,
) -> actix_web::Result<HttpResponse> {
    let call = &report.call;
    let hooks = call.service.hook_service();
    hooks.check_hook_key(call.segment("key")).map_err(Problem::from)?;
    let mut payload: Payload = payload.into_inner();
    let body = match Content::from_request(&request, &mut payload).await {
        Ok(body) => body,
        Err(error) if error.as_response_error().status_code() == StatusCode::PAYLOAD_TOO_LARGE => {
            hooks.log_oversized_delivery(call.segment("key"), &call.correlation_id());
            return Err(Problem::too_large("the body of a webhook delivery is limited to 1 MiB").into());
        }
        Err(error) => return Err(error),
    };
    // GitLab's token can be any text, which `to_str` would refuse.
    let headers = request.headers().iter();
    let headers: Vec<(&str, &str)> = headers
        .filter_map(|(name, value)| Some((name.as_str(), std::str::from_utf8(value.as_bytes()).ok()?)))
        .collect();
    let webhook = WebhookRequest { headers: &headers, body: body.bytes() };
    let outcome =
        hooks.deliver(call.segment("key"), webhook, call.correlation_id()).await.map_err(problem_of)?;
    if let DeliveryOutcome::Challenge(challenge) = &outcome {
        return Ok(HttpResponse::Ok().json(serde_json::json!({ "challenge": challenge })));
    }
    if hooks.is_for_slack(call.segment("key")) {
        // Interactions come in this field. A modal takes any body for an instruction, and closes only without one.
        if body.bytes().starts_with(b"payload=") {
            return Ok(HttpResponse::Ok().finish());
        }
        // Slack shows `text` to the user of a command, and takes any other status for an error.
        let text = match &outcome {
            DeliveryOutcome::Published { name, event, .. } => {
                let mut text = format!("Published {name}; tasks that listen to it: {}", event.met);
                for unstarted in event.failed.iter().chain(&event.skipped) {
                    text +=
                        &format!("\nExecution {} did not start: {}", unstarted.execution, unstarted.reason);
                }
                text
            }
            _ => HookDelivery::from(outcome).detail,
        };
        return Ok(HttpResponse::Ok().json(serde_json::json!({ "text": text })));
    }
    let is_published = matches!(outcome, DeliveryOutcome::Published { .. });
    let mut response = if is_published { HttpResponse::Accepted() } else { HttpResponse::Ok() };
    Ok(response.json(HookDelivery::from(outcome)))
}

fn problem_of(error: DeliveryError) -> Problem {
    match error {
        DeliveryError::NotAuthentic(error) => Problem::unauthenticated(error.to_string()),
        DeliveryError::NoSecret => Problem::not_ready(&error.to_string()),
        DeliveryError::Malformed(error) => error.into(),
        DeliveryError::Service(error) => error.into(),
    }
}

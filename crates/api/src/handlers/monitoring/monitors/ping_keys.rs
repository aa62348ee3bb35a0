//! Handlers that issue and rotate ping URLs and the tenant's ping key.

use actix_web::HttpResponse;
use escapement_responses::monitors::{PingAddress, PingKey};
use escapement_service::ServiceError;
use escapement_service::monitoring::monitors::PING_SECRET_PURPOSE;

use crate::request::{Call, Content, HandlerResult};

/// The secret from which ping keys are derived; `None` on a node that can only verify tokens.
pub(super) fn secret(call: &Call) -> Option<[u8; 32]> {
    call.shared()?.admission.secret_for(PING_SECRET_PURPOSE)
}

fn require_secret(call: &Call) -> Result<[u8; 32], ServiceError> {
    let reason = "this cluster can only verify tokens: ping URLs need a signing key (security.jwt_key_file)";
    secret(call).ok_or_else(|| ServiceError::Unprepared { reason: reason.into() })
}

async fn task_address(call: &Call, rotate: bool) -> HandlerResult {
    call.parameters()?.finish()?;
    let caller = call.writer(None)?;
    let keys = call
        .service
        .monitor_service()
        .task_ping_keys(&caller, call.task()?, &require_secret(call)?, rotate)
        .await?;
    let url_of = |key: &String| format!("{}/ping/{key}", call.site());
    let url = url_of(keys.signed.as_ref().unwrap_or(&keys.uuid));
    Ok(HttpResponse::Ok().json(PingAddress { url, uuid_url: Some(url_of(&keys.uuid)) }))
}

async fn tenant_key(call: &Call, rotate: bool) -> HandlerResult {
    call.parameters()?.finish()?;
    let caller = call.writer(None)?;
    let ping_key =
        call.service.monitor_service().tenant_ping_key(&caller, &require_secret(call)?, rotate).await?;
    Ok(HttpResponse::Ok().json(PingKey { url: format!("{}/ping/{ping_key}", call.site()), ping_key }))
}

/// Returns the ping URLs of a monitor, or of another task with a `queue` action.
#[utoipa::path(
    get, path = "/api/scheduled-tasks/{id}/ping", operation_id = "get_ping_address", tag = "tasks",
    params(("id" = String, Path, description = "The task")),
    responses(
        (status = 200, description = "The ping URL", body = PingAddress),
        (status = 404, description = "Task not found"),
        (status = 409, description = "The cluster runs this task itself"),
    )
)]
pub(crate) async fn address(call: Call) -> HandlerResult {
    task_address(&call, false).await
}

/// Gives a task a new ping URL, and revokes all of its earlier ones.
#[utoipa::path(
    post, path = "/api/scheduled-tasks/{id}/ping/rotate", operation_id = "rotate_ping_address", tag = "tasks",
    params(("id" = String, Path, description = "The task")),
    responses(
        (status = 200, description = "The new ping URL", body = PingAddress),
        (status = 404, description = "Task not found"),
        (status = 409, description = "The cluster runs this task itself"),
    )
)]
pub(crate) async fn rotate_address(call: Call, body: Content) -> HandlerResult {
    call.no_content(&body)?;
    task_address(&call, true).await
}

/// Returns the tenant's ping key, for slug URLs.
#[utoipa::path(
    get, path = "/api/ping-key", operation_id = "get_ping_key", tag = "pings",
    responses(
        (status = 200, description = "The ping key", body = PingKey),
        (status = 409, description = "The cluster has no signing key, or not every node supports ping keys yet"),
    )
)]
pub(crate) async fn key(call: Call) -> HandlerResult {
    tenant_key(&call, false).await
}

/// Gives the tenant a new ping key, and revokes all of its earlier ones.
#[utoipa::path(
    post, path = "/api/ping-key/rotate", operation_id = "rotate_ping_key", tag = "pings",
    responses(
        (status = 200, description = "The new ping key", body = PingKey),
        (status = 409, description = "The cluster has no signing key, or not every node supports ping keys yet"),
    )
)]
pub(crate) async fn rotate_key(call: Call, body: Content) -> HandlerResult {
    call.no_content(&body)?;
    tenant_key(&call, true).await
}

//! Handlers that move a tenant between shards. Any shard serves them.

use actix_web::HttpResponse;
use escapement_responses::tenants::TenantMove;
use escapement_service::admin::shards::{MoveTarget, move_target};

use crate::problem::Problem;
use crate::request::{Call, Content, HandlerResult};

/// Starts moving a tenant to another shard. Nothing changes if it is on its way there, or is already there.
#[utoipa::path(
    put, path = "/api/tenants/{name}/move", operation_id = "move_tenant", tag = "cluster",
    params(("name" = String, Path, description = "The tenant's name, as in its tokens"), ("force" = Option<bool>, Query, description = "Continues without the artifacts that open runs need, if they cannot be sent")),
    request_body = MoveTarget,
    responses(
        (status = 200, description = "The move, which continues in the background", body = TenantMove),
        (status = 403, description = "Requires the cluster-admin role"),
        (status = 404, description = "Tenant not found"),
        (status = 409, description = "Another move has not ended, or the shards are not linked"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn start(call: Call, body: Content) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let is_forced = parameters.flag("force");
    parameters.finish()?;
    let node = call.required_content(&body)?;
    let caller = call.writer(Some(node))?;
    let input = move_target(node).map_err(Problem::invalid)?;
    let tenant = call.text_segment("name");
    let shards = call.service.shard_service();
    // The source forgets the tasks at the handover.
    let mut warnings = shards.move_warnings(&caller, &tenant).await;
    let (target, report) = shards.request_move(&caller, &tenant, &input.to).await?;
    if is_forced {
        shards.request_force(&caller, &tenant, &report).await?;
    }
    warnings.retain(|_| report.route().is_some() || *report.holder() != report.shard);
    Ok(HttpResponse::Ok().json(TenantMove { target: Some(target.to_string()), warnings, ..report.into() }))
}

/// Returns the progress of a tenant's last move.
#[utoipa::path(
    get, path = "/api/tenants/{name}/move", operation_id = "get_tenant_move", tag = "cluster",
    params(("name" = String, Path, description = "The tenant's name, as in its tokens")),
    responses(
        (status = 200, description = "The move", body = TenantMove),
        (status = 403, description = "Requires the cluster-admin role"),
        (status = 404, description = "Tenant not found"),
    )
)]
pub(crate) async fn get(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;
    let report = call.service.shard_service().find_move(&caller, &call.text_segment("name")).await?;
    Ok(HttpResponse::Ok().json(TenantMove::from(report)))
}

/// Aborts a move before the handover. Sent to the target, it refuses the arrival, which is possible until the
/// takeover.
#[utoipa::path(
    delete, path = "/api/tenants/{name}/move", operation_id = "abort_tenant_move", tag = "cluster",
    params(
        ("name" = String, Path, description = "The tenant's name, as in its tokens"),
        ("abandon_source" = Option<bool>, Query, description = "Instead, end a move after the takeover without its source. Attempts that still run there are lost"),
    ),
    responses(
        (status = 204, description = "The move is aborted, or its source is abandoned"),
        (status = 403, description = "Requires the cluster-admin role"),
        (status = 404, description = "Tenant not found"),
        (status = 409, description = "The move's phase does not allow it"),
    )
)]
pub(crate) async fn abort(call: Call, body: Content) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let abandons_source = parameters.flag("abandon_source");
    parameters.finish()?;
    call.no_content(&body)?;
    let caller = call.writer(None)?;
    let tenant = call.text_segment("name");
    if abandons_source {
        call.service.shard_service().request_abandonment(&caller, &tenant).await?;
    } else {
        call.service.shard_service().request_abort(&caller, &tenant).await?;
    }
    Ok(HttpResponse::NoContent().finish())
}

//! The handlers that export, import and resume a tenant.

use actix_web::HttpResponse;
use escapement_responses::tenant_files::{ResumedTenant, TenantImport};
use escapement_service::admin::shards::ImportStep;

use crate::handlers::admin::cluster::backup::streamed;
use crate::problem::Problem;
use crate::request::{Call, Content, HandlerResult};

/// Exports a tenant: its state at one log index, and the events that led to it, without output and artifacts.
///
/// The response is streamed, and encrypted if the cluster has a master key. It is complete only if the stream ends
/// normally; `escapement tenant export` checks that and writes it to a file.
#[utoipa::path(
    get, path = "/api/tenants/{name}/export", operation_id = "export_tenant", tag = "cluster",
    params(
        ("name" = String, Path, description = "The tenant's name, as in its tokens"),
        ("consistency" = Option<String>, Query, description = "`local`: export this node's state, even without a leader"),
    ),
    responses(
        (status = 200, description = "The export", body = Vec<u8>, content_type = "application/octet-stream"),
        (status = 403, description = "Requires the cluster-admin role"),
        (status = 404, description = "Tenant not found"),
        (status = 409, description = "The tenant is on another shard, or is being handed over or imported"),
    )
)]
pub(crate) async fn export(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;
    let write = call.service.shard_service().export_tenant(&caller, &call.text_segment("name")).await?;
    Ok(streamed("export of a tenant", write))
}

/// Imports the next step of an exported tenant.
///
/// `escapement tenant import` verifies a file and sends its steps in order. The first step discards an unfinished
/// import. After the last one the tenant exists, and is paused. A step can be repeated until the next one is sent.
#[utoipa::path(
    post, path = "/api/tenants/{name}/import", operation_id = "import_tenant", tag = "cluster",
    params(("name" = String, Path, description = "The tenant's name, as in the export")),
    request_body = ImportStep,
    responses(
        (status = 200, description = "The step was applied", body = TenantImport),
        (status = 403, description = "Requires the cluster-admin role"),
        (status = 409, description = "The tenant exists, the step is out of order, or the import was replaced or refused"),
        (status = 422, description = "The body is not a step of an export"),
    )
)]
pub(crate) async fn import(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let step = ImportStep::parse(call.required_content(&body)?).map_err(Problem::invalid)?;
    let caller = call.writer(None)?;
    let view = call.service.shard_service().import_step(&caller, &call.text_segment("name"), step).await?;
    Ok(HttpResponse::Ok().json(TenantImport::from(view)))
}

/// Ends the pause of an imported tenant, and resumes the tasks that the import paused. It is safe to repeat.
#[utoipa::path(
    post, path = "/api/tenants/{name}/resume", operation_id = "resume_tenant", tag = "cluster",
    params(
        ("name" = String, Path, description = "The tenant's name, as in its tokens"),
        ("keep_tasks_paused" = Option<bool>, Query, description = "Leave the tasks paused, to resume them one by one"),
    ),
    responses(
        (status = 200, description = "The tenant is not paused", body = ResumedTenant),
        (status = 403, description = "Requires the cluster-admin role"),
        (status = 404, description = "Tenant not found"),
        (status = 409, description = "The tenant is on another shard, or is being handed over or imported"),
    )
)]
pub(crate) async fn resume(call: Call, body: Content) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let with_tasks = !parameters.flag("keep_tasks_paused");
    parameters.finish()?;
    call.no_content(&body)?;
    let caller = call.writer(None)?;
    let name = call.text_segment("name");
    let was_paused = call.service.shard_service().resume_tenant(&caller, &name, with_tasks).await?;
    Ok(HttpResponse::Ok().json(ResumedTenant { name, was_paused }))
}

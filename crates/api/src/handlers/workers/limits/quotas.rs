//! Handlers for tenant quotas and memory limits.

use actix_web::HttpResponse;
use escapement_domain::tenants::quota::Quota as Bounds;
use escapement_responses::List;
use escapement_responses::limits::memory::MemoryStatus;
use escapement_responses::limits::quota::Quota;
use escapement_service::workers::limits::memory::{MemoryConfiguration, memory_settings};
use escapement_service::workers::limits::quota_input::{QuotaBounds, quota, quota_tenant};

use crate::cursor::Listing;
use crate::openapi::parameters::{IdempotencyKey, Paging, ReadConsistency};
use crate::problem::Problem;
use crate::request::{Call, Content, HandlerResult};

/// Sets a tenant's quota, replacing the previous one.
#[utoipa::path(
    put, path = "/api/quotas/{name}", operation_id = "put_quota", tag = "limits",
    params(("name" = String, Path, description = "The tenant's name, as in its tokens"), IdempotencyKey),
    request_body = QuotaBounds,
    responses(
        (status = 200, description = "The quota and its usage", body = Quota),
        (status = 403, description = "Requires the cluster-admin role"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn put(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let caller = call.writer(Some(node))?;
    let tenant = tenant_of(&call)?;
    let input = quota(node).map_err(Problem::invalid)?;
    Ok(HttpResponse::Ok()
        .json(Quota::from(call.service.limit_service().put_quota(&caller, &tenant, input).await?)))
}

/// Lists quotas and their usage: all tenants for a cluster-admin, otherwise the caller's own.
#[utoipa::path(
    get, path = "/api/quotas", operation_id = "list_quotas", tag = "limits",
    params(Paging, ReadConsistency),
    responses((status = 200, description = "A page of results", body = List<Quota>))
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let page = Listing::new("quotas", caller.tenant()).page(&mut parameters);
    parameters.finish()?;
    let quotas = call.service.limit_service().quotas(&caller).await?;
    Ok(HttpResponse::Ok().json(page.of(quotas, |view| view.tenant.to_string()).map(Quota::from)))
}

/// Deletes a tenant's quota.
#[utoipa::path(
    delete, path = "/api/quotas/{name}", operation_id = "delete_quota", tag = "limits",
    params(("name" = String, Path, description = "The tenant's name, as in its tokens"), IdempotencyKey),
    responses(
        (status = 204, description = "The tenant has no quota"),
        (status = 403, description = "Requires the cluster-admin role"),
    )
)]
pub(crate) async fn delete(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;
    let caller = call.writer(None)?;
    let tenant = tenant_of(&call)?;
    call.service.limit_service().put_quota(&caller, &tenant, Bounds::default()).await?;
    Ok(HttpResponse::NoContent().finish())
}

/// Returns the memory that tenants hold in the replicated state, and its limits.
#[utoipa::path(
    get, path = "/api/cluster/memory", tag = "limits",
    params(ReadConsistency),
    responses((status = 200, description = "The limits and their usage", body = MemoryStatus))
)]
pub(crate) async fn get_memory(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;
    Ok(HttpResponse::Ok().json(MemoryStatus::from(call.service.limit_service().memory(&caller).await?)))
}

/// Sets the memory limits and whether they are enforced, replacing the previous settings.
#[utoipa::path(
    put, path = "/api/cluster/memory", tag = "limits",
    params(IdempotencyKey),
    request_body = MemoryConfiguration,
    responses(
        (status = 200, description = "The limits and their usage", body = MemoryStatus),
        (status = 403, description = "Requires the cluster-admin role"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn put_memory(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let caller = call.writer(Some(node))?;
    let settings = memory_settings(node).map_err(Problem::invalid)?;
    let view = call.service.limit_service().configure_memory(&caller, settings).await?;
    Ok(HttpResponse::Ok().json(MemoryStatus::from(view)))
}

fn tenant_of(call: &Call) -> Result<String, Problem> {
    let tenant = call.text_segment("name");
    quota_tenant(&tenant).map_err(|error| Problem::invalid(vec![error]))?;
    Ok(tenant)
}

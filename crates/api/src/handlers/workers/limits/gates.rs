//! Handlers for pools and concurrency limits.

use actix_web::HttpResponse;
use escapement_domain::placement::ConcurrencyLimit;
use escapement_formats::json::read;
use escapement_responses::List;
use escapement_responses::limits::gate::{Limit, Pool, PoolCapacity};
use escapement_service::workers::limits::gate_input::{LimitCapacity, limit, pool};
use escapement_service::workers::limits::gates::GateKind;
use escapement_service::workers::limits::pools::pool_definition;

use crate::cursor::Listing;
use crate::openapi::parameters::{IdempotencyKey, Paging, ReadConsistency};
use crate::problem::Problem;
use crate::put_response;
use crate::request::{Call, Content, HandlerResult};

/// Creates a pool or changes its capacity or its members. Shares that are already held are not revoked.
#[utoipa::path(
    put, path = "/api/pools/{name}", tag = "limits",
    params(
        ("name" = String, Path, description = "The name: 1 to 128 letters, digits, `-`, `_` and `.`"),
        IdempotencyKey,
    ),
    request_body = PoolCapacity,
    responses(
        (status = 200, description = "The updated pool", body = Pool),
        (status = 201, description = "The new pool", body = Pool, headers(("Location" = String))),
        (status = 403, description = "Requires the admin role"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn put_pool(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let caller = call.writer(Some(node))?;
    let name = call.text_segment("name");
    pool(&name).map_err(|error| Problem::invalid(vec![error]))?;
    let definition = pool_definition(node).map_err(Problem::invalid)?;
    let (view, new) = call.service.limit_service().put_pool(&caller, &name, definition).await?;
    let location = format!("/api/pools/{}", call.segment("name"));
    Ok(put_response(new, location).json(Pool::of(&call.service, &caller, view)))
}

/// Lists pools by name.
#[utoipa::path(
    get, path = "/api/pools", tag = "limits",
    params(Paging, ReadConsistency),
    responses((status = 200, description = "A page of results", body = List<Pool>))
)]
pub(crate) async fn list_pools(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let page = Listing::new("pools", caller.tenant()).page(&mut parameters);
    parameters.finish()?;
    let pools = call.service.limit_service().gates(&caller, GateKind::Pools).await?;
    let pools = page.of(pools, |view| match &view.gate {
        ConcurrencyLimit::Pool(name) => name.to_string(),
        ConcurrencyLimit::Label(_) | ConcurrencyLimit::Queue(_) | ConcurrencyLimit::Tenant => String::new(),
    });
    Ok(HttpResponse::Ok().json(pools.map(|view| Pool::of(&call.service, &caller, view))))
}

/// Returns a pool, with its holders and waiting executions.
#[utoipa::path(
    get, path = "/api/pools/{name}", tag = "limits",
    params(("name" = String, Path, description = "The name"), ReadConsistency),
    responses(
        (status = 200, description = "The pool", body = Pool),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn get_pool(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;
    let view = call
        .service
        .limit_service()
        .gate(&caller, &ConcurrencyLimit::Pool(call.text_segment("name").into()))
        .await?;
    Ok(HttpResponse::Ok().json(Pool::of(&call.service, &caller, view)))
}

/// Deletes a pool that no task references.
#[utoipa::path(
    delete, path = "/api/pools/{name}", tag = "limits",
    params(("name" = String, Path, description = "The name"), IdempotencyKey),
    responses(
        (status = 204, description = "Deleted"),
        (status = 404, description = "Not found"),
        (status = 409, description = "Tasks reference the pool"),
    )
)]
pub(crate) async fn delete_pool(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;
    let caller = call.writer(None)?;
    call.service
        .limit_service()
        .delete_gate(&caller, ConcurrencyLimit::Pool(call.text_segment("name").into()))
        .await?;
    Ok(HttpResponse::NoContent().finish())
}

/// Limits the concurrency or rate of executions for a label, a queue or the whole tenant.
#[utoipa::path(
    put, path = "/api/limits/{kind}/{name}", tag = "limits",
    params(
        ("kind" = String, Path, description = "`label`, `queue` or `tenant`"),
        ("name" = String, Path, description = "The label as `name=value`, the queue, or the tenant"),
        IdempotencyKey,
    ),
    request_body = LimitCapacity,
    responses(
        (status = 200, description = "The updated limit", body = Limit),
        (status = 201, description = "The new limit", body = Limit, headers(("Location" = String))),
        (status = 403, description = "Requires the admin role"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn put_limit(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let caller = call.writer(Some(node))?;
    let gate = limit_of(&call, caller.tenant())?;
    let LimitCapacity { max_concurrent, rate } =
        read::document(node, LimitCapacity::read).map_err(Problem::invalid)?;
    let (view, new) = call.service.limit_service().put_limit(&caller, gate, max_concurrent, rate).await?;
    let location = format!("/api/limits/{}/{}", call.segment("kind"), call.segment("name"));
    Ok(put_response(new, location).json(Limit::of(view, caller.tenant())))
}

/// Lists limits by kind and name.
#[utoipa::path(
    get, path = "/api/limits", tag = "limits",
    params(Paging, ReadConsistency),
    responses((status = 200, description = "A page of results", body = List<Limit>))
)]
pub(crate) async fn list_limits(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let page = Listing::new("limits", caller.tenant()).page(&mut parameters);
    parameters.finish()?;
    let limits = call.service.limit_service().gates(&caller, GateKind::Limits).await?;
    let limits = page.of(limits, |view| match &view.gate {
        ConcurrencyLimit::Label(label) => format!("label/{label}"),
        ConcurrencyLimit::Queue(queue) => format!("queue/{queue}"),
        ConcurrencyLimit::Pool(_) | ConcurrencyLimit::Tenant => "tenant".into(),
    });
    Ok(HttpResponse::Ok().json(limits.map(|view| Limit::of(view, caller.tenant()))))
}

/// Returns a limit, with its running and waiting executions.
#[utoipa::path(
    get, path = "/api/limits/{kind}/{name}", tag = "limits",
    params(
        ("kind" = String, Path, description = "`label`, `queue` or `tenant`"),
        ("name" = String, Path, description = "The label as `name=value`, the queue, or the tenant"),
        ReadConsistency,
    ),
    responses(
        (status = 200, description = "The limit", body = Limit),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn get_limit(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;
    let view = call.service.limit_service().gate(&caller, &limit_of(&call, caller.tenant())?).await?;
    Ok(HttpResponse::Ok().json(Limit::of(view, caller.tenant())))
}

/// Deletes a limit.
#[utoipa::path(
    delete, path = "/api/limits/{kind}/{name}", tag = "limits",
    params(
        ("kind" = String, Path, description = "`label`, `queue` or `tenant`"),
        ("name" = String, Path, description = "The label as `name=value`, the queue, or the tenant"),
        IdempotencyKey,
    ),
    responses(
        (status = 204, description = "Deleted"),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn delete_limit(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;
    let caller = call.writer(None)?;
    call.service.limit_service().delete_gate(&caller, limit_of(&call, caller.tenant())?).await?;
    Ok(HttpResponse::NoContent().finish())
}

fn limit_of(call: &Call, tenant: &str) -> Result<ConcurrencyLimit, Problem> {
    limit(call.segment("kind"), &call.text_segment("name"), tenant)
        .map_err(|error| Problem::invalid(vec![error]))
}

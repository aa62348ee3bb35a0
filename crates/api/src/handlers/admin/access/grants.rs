//! Handlers for grants.

use actix_web::HttpResponse;
use escapement_responses::List;
use escapement_responses::access::Grant;
use escapement_service::admin::access::grants::{WantedGrant, wanted_grant};

use crate::cursor::Listing;
use crate::openapi::parameters::{IdempotencyKey, Paging, ReadConsistency};
use crate::problem::Problem;
use crate::put_response;
use crate::request::{Call, Content, HandlerResult};

/// Gives a user, an API key or a group a role on the tasks that have certain labels.
#[utoipa::path(
    put, path = "/api/grants/{name}", operation_id = "put_grant", tag = "security",
    params(
        ("name" = String, Path, description = "The name: 1 to 128 letters, digits, `-`, `_` and `.`"),
        IdempotencyKey,
    ),
    request_body = WantedGrant,
    responses(
        (status = 200, description = "The replaced grant", body = Grant),
        (status = 201, description = "The new grant", body = Grant),
        (status = 409, description = "Not every node supports grants yet"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn put(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let wanted = wanted_grant(node).map_err(Problem::invalid)?;
    let (caller, name) = (call.writer(Some(node))?, call.segment("name"));
    let roles = call.shared().map(|shared| shared.admission.roles()).unwrap_or_default();
    let (stored, is_new) = call.service.access_service().put_grant(&caller, name, wanted, &roles).await?;
    Ok(put_response(is_new, format!("/api/grants/{name}")).json(Grant::of(name, &stored)))
}

/// Lists grants by name.
#[utoipa::path(
    get, path = "/api/grants", operation_id = "list_grants", tag = "security",
    params(Paging, ReadConsistency),
    responses((status = 200, description = "A page of results", body = List<Grant>))
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let page = Listing::new("grants", caller.tenant()).page(&mut parameters);
    parameters.finish()?;
    let grants = call.service.access_service().grants(&caller).await?;
    Ok(HttpResponse::Ok()
        .json(page.of(grants, |(name, _)| name.to_string()).map(|(name, stored)| Grant::of(&name, &stored))))
}

/// Revokes a grant. Runs that were started with it continue.
#[utoipa::path(
    delete, path = "/api/grants/{name}", operation_id = "revoke_grant", tag = "security",
    params(("name" = String, Path, description = "The name"), IdempotencyKey),
    responses(
        (status = 204, description = "Revoked"),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn revoke(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;
    call.service.access_service().revoke_grant(&call.writer(None)?, call.segment("name")).await?;
    Ok(HttpResponse::NoContent().finish())
}

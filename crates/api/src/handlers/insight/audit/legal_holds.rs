//! Handlers for legal holds.

use actix_web::HttpResponse;
use escapement_responses::List;
use escapement_responses::audit::legal_hold::LegalHold;
use escapement_service::insight::audit::legal_hold_input::{WantedLegalHold, legal_hold};

use crate::cursor::Listing;
use crate::openapi::parameters::{IdempotencyKey, Paging, ReadConsistency};
use crate::problem::Problem;
use crate::put_response;
use crate::request::{Call, Content, HandlerResult};

/// Places a legal hold on the history of the tenant or of one task. Retention prunes none of it while the
/// hold exists.
#[utoipa::path(
    put, path = "/api/legal-holds/{name}", operation_id = "place_legal_hold", tag = "audit",
    params(
        ("name" = String, Path, description = "The name: 1 to 128 letters, digits, `-`, `_` and `.`"),
        IdempotencyKey,
    ),
    request_body = WantedLegalHold,
    responses(
        (status = 200, description = "The updated hold", body = LegalHold),
        (status = 201, description = "The new hold", body = LegalHold),
        (status = 403, description = "Requires the admin role"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn put(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let hold = legal_hold(node).map_err(Problem::invalid)?;
    let caller = call.writer(Some(node))?;
    let (view, is_new) =
        call.service.audit_service().place_legal_hold(&caller, call.segment("name"), hold).await?;
    let location = format!("/api/legal-holds/{}", view.name);
    Ok(put_response(is_new, location).json(LegalHold::from(view)))
}

/// Lists legal holds by name.
#[utoipa::path(
    get, path = "/api/legal-holds", operation_id = "list_legal_holds", tag = "audit",
    params(Paging, ReadConsistency),
    responses((status = 200, description = "A page of results", body = List<LegalHold>))
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let page = Listing::new("legal-holds", caller.tenant()).page(&mut parameters);
    parameters.finish()?;
    let holds = call.service.audit_service().legal_holds(&caller).await?;
    Ok(HttpResponse::Ok().json(page.of(holds, |hold| hold.name.to_string()).map(LegalHold::from)))
}

/// Releases a legal hold, so that retention applies again.
#[utoipa::path(
    delete, path = "/api/legal-holds/{name}", operation_id = "release_legal_hold", tag = "audit",
    params(("name" = String, Path, description = "The name"), IdempotencyKey),
    responses(
        (status = 204, description = "Released"),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn delete(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;
    let caller = call.writer(None)?;
    call.service.audit_service().release_legal_hold(&caller, call.segment("name")).await?;
    Ok(HttpResponse::NoContent().finish())
}

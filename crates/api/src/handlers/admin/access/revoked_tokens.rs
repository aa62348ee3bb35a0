//! Handlers for revoking tokens before they expire.

use actix_web::HttpResponse;
use escapement_responses::List;
use escapement_responses::access::RevokedToken;
use escapement_service::admin::access::input::{TokenToRevoke, token_to_revoke};

use crate::cursor::Listing;
use crate::openapi::parameters::{IdempotencyKey, Paging, ReadConsistency};
use crate::problem::Problem;
use crate::request::{Call, Content, HandlerResult};

/// Revokes a JSON Web Token of the caller's tenant by its `jti`.
#[utoipa::path(
    post, path = "/api/revoked-tokens", operation_id = "revoke_token", tag = "security",
    params(IdempotencyKey),
    request_body = TokenToRevoke,
    responses(
        (status = 204, description = "Revoked"),
        (status = 403, description = "Requires the admin role"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn revoke(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let (id, expires_at) = token_to_revoke(node).map_err(Problem::invalid)?;
    call.service.access_service().revoke_token(&call.writer(Some(node))?, &id, expires_at).await?;
    Ok(HttpResponse::NoContent().finish())
}

/// Lists revoked tokens by `jti`. Expired ones are eventually removed.
#[utoipa::path(
    get, path = "/api/revoked-tokens", operation_id = "list_revoked_tokens", tag = "security",
    params(Paging, ReadConsistency),
    responses((status = 200, description = "A page of results", body = List<RevokedToken>))
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let page = Listing::new("revoked tokens", caller.tenant()).page(&mut parameters);
    parameters.finish()?;
    let tokens = call.service.access_service().revoked_tokens(&caller).await?;
    Ok(HttpResponse::Ok().json(page.of(tokens, |token| token.id.to_string()).map(RevokedToken::from)))
}

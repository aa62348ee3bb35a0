//! Handlers for join tokens.

use actix_web::HttpResponse;
use actix_web::http::header::LOCATION;
use escapement_responses::List;
use escapement_responses::agents::{JoinToken, NewJoinToken};
use escapement_service::workers::agents::input::{WantedJoinToken, join_token};

use crate::cursor::Listing;
use crate::openapi::parameters::{IdempotencyKey, Paging, ReadConsistency};
use crate::problem::Problem;
use crate::request::{Call, Content, HandlerResult};

/// Creates a join token, which fixes the tenant and the labels of new agents. The token is returned only once.
#[utoipa::path(
    post, path = "/api/agent-tokens", operation_id = "create_join_token", tag = "agents",
    request_body = WantedJoinToken,
    responses(
        (status = 201, description = "The token", body = NewJoinToken, headers(("Location" = String))),
        (status = 409, description = "Not every node supports agents yet"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn create(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let input = join_token(call.required_content(&body)?).map_err(Problem::invalid)?;
    let (token, text) = call.service.agent_service().create_join_token(&call.writer(None)?, input).await?;
    let created = NewJoinToken { token: text.expose(), details: JoinToken::of(&text.id, &token) };
    Ok(HttpResponse::Created()
        .insert_header((LOCATION, format!("/api/agent-tokens/{}", text.id)))
        .json(created))
}

/// Lists the join tokens that are still valid.
#[utoipa::path(
    get, path = "/api/agent-tokens", operation_id = "list_join_tokens", tag = "agents",
    params(Paging, ReadConsistency),
    responses((status = 200, description = "A page of results", body = List<JoinToken>))
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let page = Listing::new("join tokens", caller.tenant()).page(&mut parameters);
    parameters.finish()?;
    let tokens = call.service.agent_service().join_tokens(&caller).await?;
    let tokens = page.of(tokens, |(id, _)| id.to_string());
    Ok(HttpResponse::Ok().json(tokens.map(|(id, token)| JoinToken::of(&id, &token))))
}

/// Revokes a join token. Agents that have joined with it stay.
#[utoipa::path(
    delete, path = "/api/agent-tokens/{id}", operation_id = "revoke_join_token", tag = "agents",
    params(("id" = String, Path, description = "The token's public identifier"), IdempotencyKey),
    responses(
        (status = 204, description = "Revoked"),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn revoke(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;
    call.service.agent_service().revoke_join_token(&call.writer(None)?, call.segment("id")).await?;
    Ok(HttpResponse::NoContent().finish())
}

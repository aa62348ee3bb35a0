//! Handlers for API keys, which programs use instead of tokens.

use actix_web::HttpResponse;
use actix_web::http::header::LOCATION;
use escapement_formats::json::ValidationError;
use escapement_responses::List;
use escapement_responses::access::{ApiKey, NewApiKey};
use escapement_service::access::input::{WantedApiKey, api_key};

use crate::cursor::Listing;
use crate::middleware::limited_keys::check_names;
use crate::openapi::parameters::{IdempotencyKey, Paging, ReadConsistency};
use crate::problem::Problem;
use crate::request::{Call, Content};

type HandlerResult = Result<HttpResponse, Problem>;

/// Creates an API key, to be sent as `Authorization: Bearer esc_…`. The key is returned only once.
#[utoipa::path(
    post, path = "/api/api-keys", operation_id = "create_api_key", tag = "security",
    request_body = WantedApiKey,
    responses(
        (status = 201, description = "The key", body = NewApiKey, headers(("Location" = String))),
        (status = 403, description = "Requires the admin role"),
        (status = 409, description = "A key with this name already exists"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn create(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let roles = call.shared().map(|shared| shared.admission.roles()).unwrap_or_default();
    let input = api_key(node, &roles).map_err(Problem::invalid)?;
    check_names(&input.limits.calls).map_err(|(place, detail)| {
        Problem::invalid(vec![ValidationError { pointer: format!("/calls/{place}"), detail }])
    })?;
    let (view, text) = call.service.access_service().create_api_key(&call.writer(None)?, &input).await?;
    let location = format!("/api/api-keys/{}", view.name);
    let created = NewApiKey { token: text.text().to_owned(), key: view.into() };
    Ok(HttpResponse::Created().insert_header((LOCATION, location)).json(created))
}

/// Lists API keys by name, with the time of their last use.
#[utoipa::path(
    get, path = "/api/api-keys", operation_id = "list_api_keys", tag = "security",
    params(Paging, ReadConsistency),
    responses((status = 200, description = "A page of results", body = List<ApiKey>))
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let page = Listing::new("api keys", caller.tenant()).page(&mut parameters);
    parameters.finish()?;
    let keys = call.service.access_service().api_keys(&caller).await?;
    Ok(HttpResponse::Ok().json(page.of(keys, |key| key.name.to_string()).map(ApiKey::from)))
}

/// Revokes an API key.
#[utoipa::path(
    delete, path = "/api/api-keys/{name}", operation_id = "revoke_api_key", tag = "security",
    params(("name" = String, Path, description = "The name"), IdempotencyKey),
    responses(
        (status = 204, description = "Revoked"),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn revoke(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;
    call.service.access_service().revoke_api_key(&call.writer(None)?, call.segment("name")).await?;
    Ok(HttpResponse::NoContent().finish())
}

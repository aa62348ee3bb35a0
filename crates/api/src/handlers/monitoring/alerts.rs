//! Handlers for alert rules.

use actix_web::HttpResponse;
use escapement_base::timestamp::Span;
use escapement_responses::List;
use escapement_responses::alerts::{Alert, AlertTrial};
use escapement_service::monitoring::alerts::input::{AlertDefinition, alert_rule};

use crate::cursor::Listing;
use crate::openapi::parameters::{IdempotencyKey, Paging, ReadConsistency};
use crate::problem::Problem;
use crate::put_response;
use crate::request::{Call, Content, HandlerResult};

/// The default time range for testing a rule.
const RANGE_DEFAULT: Span = Span::hours(7 * 24);

/// Creates or replaces an alert rule.
#[utoipa::path(
    put, path = "/api/alerts/{name}", operation_id = "put_alert", tag = "notifications",
    params(
        ("name" = String, Path, description = "The name: 1 to 128 letters, digits, `-`, `_` and `.`"),
        IdempotencyKey,
    ),
    request_body = AlertDefinition,
    responses(
        (status = 200, description = "The updated rule", body = Alert),
        (status = 201, description = "The new rule", body = Alert, headers(("Location" = String))),
        (status = 403, description = "Requires the admin role"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn put(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let rule = alert_rule(node).map_err(Problem::invalid)?;
    let caller = call.writer(Some(node))?;
    let (view, is_new) = call.service.alert_service().put_alert(&caller, call.segment("name"), rule).await?;
    let location = format!("/api/alerts/{}", view.name);
    Ok(put_response(is_new, location).json(Alert::from(view)))
}

/// Lists alert rules by name, each with its active alerts.
#[utoipa::path(
    get, path = "/api/alerts", operation_id = "list_alerts", tag = "notifications",
    params(Paging, ReadConsistency),
    responses((status = 200, description = "A page of results", body = List<Alert>))
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let page = Listing::new("alerts", caller.tenant()).page(&mut parameters);
    parameters.finish()?;
    let found = call.service.alert_service().alerts(&caller).await?;
    Ok(HttpResponse::Ok().json(page.of(found, |alert| alert.name.to_string()).map(Alert::from)))
}

/// Returns an alert rule.
#[utoipa::path(
    get, path = "/api/alerts/{name}", operation_id = "get_alert", tag = "notifications",
    params(("name" = String, Path, description = "The name"), ReadConsistency),
    responses(
        (status = 200, description = "The rule", body = Alert),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn get(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;
    Ok(HttpResponse::Ok()
        .json(Alert::from(call.service.alert_service().alert(&caller, call.segment("name")).await?)))
}

/// Deletes an alert rule.
#[utoipa::path(
    delete, path = "/api/alerts/{name}", operation_id = "delete_alert", tag = "notifications",
    params(("name" = String, Path, description = "The name"), IdempotencyKey),
    responses(
        (status = 204, description = "Deleted"),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn delete(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;
    let caller = call.writer(None)?;
    call.service.alert_service().delete_alert(&caller, call.segment("name")).await?;
    Ok(HttpResponse::NoContent().finish())
}

/// Tests an alert rule against past data: the rule in the body, or the stored rule with this name. No
/// notification is sent.
#[utoipa::path(
    post, path = "/api/alerts/{name}/test", operation_id = "test_alert", tag = "notifications",
    params(
        ("name" = String, Path, description = "The rule's name; it need not exist if a rule is sent in the body"),
        ("from" = Option<String>, Query, description = "Start of the time range (default: 7 days before `to`)"),
        ("to" = Option<String>, Query, description = "End of the time range (default: now)"),
    ),
    request_body(content = Option<AlertDefinition>),
    responses(
        (status = 200, description = "The alerts that the rule would have raised", body = AlertTrial),
        (status = 404, description = "The rule does not exist and none was sent"),
        (status = 422, description = "Validation failed, or there is no historical data"),
    )
)]
pub(crate) async fn test(call: Call, body: Content) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let to = parameters.instant("to").unwrap_or_else(|| call.service.now());
    let from = parameters.instant("from").unwrap_or_else(|| to.minus(RANGE_DEFAULT));
    if from >= to {
        parameters.refuse("from", format!("must be before `to`, {to}"));
    }
    parameters.finish()?;
    let node = call.content(&body)?;
    let caller = call.writer(node)?;
    let rule = match node {
        Some(node) => alert_rule(node).map_err(Problem::invalid)?,
        None => call.service.alert_service().alert(&caller, call.segment("name")).await?.rule,
    };
    let found = call.service.alert_service().try_alert(&caller, &rule, (from, to)).await?;
    Ok(HttpResponse::Ok().json(AlertTrial::of(from, to, found)))
}

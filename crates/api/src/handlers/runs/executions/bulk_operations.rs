//! Handlers for bulk retries and cancellations.

use actix_web::HttpResponse;
use escapement_base::identifier::{CommandId, ExecutionId};
use escapement_domain::executions::bulk_operation::{self as domain, BulkAction, Refusal};
use escapement_formats::json::{Shape, read};
use escapement_responses::List;
use escapement_responses::bulk_operations::{BulkOperation, BulkOutcomes};
use escapement_responses::executions::NotRetried;
use escapement_service::ServiceError;
use escapement_service::runs::executions::corrections::RetryCorrection;

use super::dead_letters::not_retried;
use crate::openapi::parameters::{ExecutionSearch, IdempotencyKey, ReadConsistency};
use crate::problem::Problem;
use crate::request::{Call, Content, HandlerResult};

fn operation_in(call: &Call) -> Result<CommandId, Problem> {
    let id = call.segment("id").parse();
    id.map_err(|_| Problem::not_found("there is no such bulk operation: the id in the path must be a UUID"))
}

fn refused(execution: ExecutionId, refusal: &Refusal) -> NotRetried {
    let error = match refusal {
        Refusal::Rejected(rejection) => rejection.clone().into(),
        Refusal::Forbidden(_) => ServiceError::Forbidden { reason: refusal.to_string() },
        _ => ServiceError::Unprepared { reason: refusal.to_string() },
    };
    not_retried(execution, error)
}

fn response(operation: &domain::BulkOperation) -> BulkOperation {
    BulkOperation::of(operation, |group| refused(group.example, &group.refusal))
}

/// Starts to retry or cancel all executions that match a filter. The cluster continues after the response.
#[utoipa::path(
    post, path = "/api/bulk-operations", operation_id = "start_bulk_operation", tag = "executions",
    params(
        ("action" = String, Query, description = "`retry` or `cancel`"),
        ("task_id" = Option<String>, Query, description = "Filter by task"),
        ("status" = Option<String>, Query, description = "For `retry`: `failed`, `timed_out` or `lost`. For `cancel`: `queued`, `running` or `retrying`. By default all three"),
        ("from" = Option<String>, Query, description = "Earliest scheduled time (inclusive)"),
        ("to" = Option<String>, Query, description = "Latest scheduled time (exclusive)"),
        ExecutionSearch,
        IdempotencyKey,
    ),
    request_body = Option<RetryCorrection>,
    responses(
        (status = 202, description = "The operation, with the number of its executions", body = BulkOperation),
        (status = 409, description = "Not every node supports bulk operations yet"),
        (status = 422, description = "The tenant has too many running operations"),
    )
)]
pub(crate) async fn start(call: Call, body: Content) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let node = call.content(&body)?.filter(|node| node.shape() != Shape::Null);
    let correction = node.map(|node| read::document(node, RetryCorrection::read)).transpose();
    let correction = correction.map_err(Problem::invalid)?.unwrap_or_default();
    let caller = call.writer(node.filter(|_| !correction.is_empty()))?;

    if !parameters.has("action") {
        parameters.refuse("action", "action is required: `retry` or `cancel`");
    }
    let actions = [BulkAction::Retry, BulkAction::Cancel].map(|action| (action.name(), action));
    let action = parameters.choice("action", &actions).unwrap_or(BulkAction::Retry);

    let mut filter = parameters.search();
    filter.task = parameters.id("task_id");
    filter
        .statuses
        .extend(parameters.choice("status", &action.statuses().map(|status| (status.name(), status))));
    filter.from = parameters.instant("from");
    filter.to = parameters.instant("to");
    parameters.finish()?;

    let service = call.service.correcting(correction).await?;
    let operation = service.execution_service().start_bulk(&caller, action, &filter, None).await?;
    Ok(HttpResponse::Accepted().json(response(&operation)))
}

/// Lists the running and the latest ended bulk operations, newest first.
#[utoipa::path(
    get, path = "/api/bulk-operations", operation_id = "list_bulk_operations", tag = "executions",
    params(ReadConsistency),
    responses((status = 200, description = "All of them", body = List<BulkOperation>))
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;

    let operations = call.service.execution_service().bulk_operations(&caller).await?;
    let items: Vec<_> = operations.iter().map(|operation| response(operation)).collect();
    Ok(HttpResponse::Ok().json(List { items, next_cursor: None }))
}

/// Returns the progress of a bulk operation.
#[utoipa::path(
    get, path = "/api/bulk-operations/{id}", operation_id = "get_bulk_operation", tag = "executions",
    params(("id" = String, Path, description = "The operation"), ReadConsistency),
    responses((status = 200, description = "The operation", body = BulkOperation), (status = 404, description = "Not found"))
)]
pub(crate) async fn get(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;

    let operation = call.service.execution_service().bulk_operation(&caller, operation_in(&call)?).await?;
    Ok(HttpResponse::Ok().json(response(&operation)))
}

/// Names the executions that a bulk operation has acted on or refused, one batch at a time, from the latest.
#[utoipa::path(
    get, path = "/api/bulk-operations/{id}/outcomes", operation_id = "get_bulk_outcomes", tag = "executions",
    params(
        ("id" = String, Path, description = "The operation"),
        ("cursor" = Option<String>, Query, description = "The `next_cursor` of the previous page"),
        ReadConsistency,
    ),
    responses(
        (status = 200, description = "One batch", body = BulkOutcomes),
        (status = 404, description = "Not found"),
        (status = 409, description = "Its events have been pruned"),
    )
)]
pub(crate) async fn outcomes(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let batch = parameters.cursor(|cursor| cursor.parse().ok());
    parameters.finish()?;

    let outcome = call.service.execution_service().bulk_outcome(&caller, operation_in(&call)?, batch).await?;
    let mut page = BulkOutcomes::default();
    page.done.extend(outcome.done.iter().map(ToString::to_string));
    page.refused.extend(outcome.refused.iter().map(|(execution, refusal)| refused(*execution, refusal)));
    page.next_cursor = outcome.previous.map(|sequence| sequence.to_string());
    Ok(HttpResponse::Ok().json(page))
}

/// Stops a bulk operation, unless it has ended. What it has retried or cancelled stays so.
#[utoipa::path(
    post, path = "/api/bulk-operations/{id}/stop", operation_id = "stop_bulk_operation", tag = "executions",
    params(("id" = String, Path, description = "The operation"), IdempotencyKey),
    responses((status = 200, description = "The operation", body = BulkOperation), (status = 404, description = "Not found"))
)]
pub(crate) async fn stop(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;

    let operation =
        call.service.execution_service().stop_bulk(&call.writer(None)?, operation_in(&call)?).await?;
    Ok(HttpResponse::Ok().json(response(&operation)))
}

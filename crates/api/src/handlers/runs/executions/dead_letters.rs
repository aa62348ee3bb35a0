//! Handlers for dead letters: executions that failed permanently.

use actix_web::HttpResponse;
use escapement_base::identifier::ExecutionId;
use escapement_domain::executions::state::Status;
use escapement_responses::List;
use escapement_responses::executions::{DeadLettersRetried, Execution, NotRetried};
use escapement_service::ServiceError;
use escapement_service::runs::executions::dead_letters::Retried;

use super::search::list_name;
use super::{filter, summarized_responses};
use crate::openapi::parameters::{ExecutionSearch, Paging, ReadConsistency};
use crate::problem::Problem;
use crate::request::{Call, Content, HandlerResult, Parameters};

/// The list's name in its cursors.
const LIST: &str = "dead-letters";

/// Reads the optional filter on the failure status.
fn failure(parameters: &mut Parameters) -> Option<Status> {
    parameters.choice("status", &Status::FAILURES.map(|status| (status.name(), status)))
}

/// Lists permanently failed executions (`failed`, `timed_out` or `lost`) with their reasons, newest first.
#[utoipa::path(
    get, path = "/api/dead-letters", operation_id = "list_dead_letters", tag = "executions",
    params(
        ("task_id" = Option<String>, Query, description = "Filter by task"),
        ("status" = Option<String>, Query, description = "Filter by status: `failed`, `timed_out` or `lost`"),
        ("from" = Option<String>, Query, description = "Earliest scheduled time (inclusive)"),
        ("to" = Option<String>, Query, description = "Latest scheduled time (exclusive)"),
        ExecutionSearch,
        Paging,
        ReadConsistency,
    ),
    responses((status = 200, description = "A page of results", body = List<Execution>))
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let failure = failure(&mut parameters);
    let search = parameters.search();
    let (query, listing) = filter(&list_name(LIST, &search), None, failure, &mut parameters, &caller);
    parameters.finish()?;

    let search = query.narrow(search, &Status::FAILURES);
    let page = call.service.execution_service().search(&caller, &search, query.before, query.limit).await?;
    Ok(HttpResponse::Ok().json(List {
        items: summarized_responses(&call, &caller, &page.items).await?,
        next_cursor: page.next.map(|next| listing.cursor(&next.0.to_be_bytes())),
    }))
}

/// Retries the dead letters that match the filter, up to the limit, and returns which ones were retried.
#[utoipa::path(
    post, path = "/api/dead-letters/retry", operation_id = "retry_dead_letters", tag = "executions",
    params(
        ("task_id" = Option<String>, Query, description = "Filter by task"),
        ("status" = Option<String>, Query, description = "Filter by status: `failed`, `timed_out` or `lost`"),
        ("from" = Option<String>, Query, description = "Earliest scheduled time (inclusive)"),
        ("to" = Option<String>, Query, description = "Latest scheduled time (exclusive)"),
        ("limit" = Option<u32>, Query, description = "Page size, 1 to 1000 (default 100)"),
        ("cursor" = Option<String>, Query, description = "The `next_cursor` from this operation or from the list"),
        ("Idempotency-Key" = Option<String>, Header, description = "Deduplicates retries of the request for one hour: a repeat selects the same executions and retries none twice"),
    ),
    responses(
        (status = 200, description = "The executions that were retried, and those that were not", body = DeadLettersRetried),
        (status = 403, description = "The token lacks the permission to operate tasks"),
    )
)]
pub(crate) async fn retry(call: Call, body: Content) -> HandlerResult {
    let mut parameters = call.parameters()?;
    call.no_content(&body)?;
    let caller = call.writer(None)?;
    let failure = failure(&mut parameters);
    let (query, listing) = filter(LIST, None, failure, &mut parameters, &caller);
    parameters.finish()?;
    let retried = call.service.execution_service().retry_dead_letters(&caller, &query).await?;
    let next_cursor = retried.next.map(|next| listing.cursor(&next.0.to_be_bytes()));
    Ok(HttpResponse::Ok().json(retry_response(retried, next_cursor)))
}

/// Describes a refusal as the problem that a request for the single execution would have returned.
pub(super) fn not_retried(execution: ExecutionId, error: ServiceError) -> NotRetried {
    let problem = Problem::from(error);
    NotRetried {
        execution_id: execution.to_string(),
        status: problem.status.as_u16(),
        code: problem.code().to_owned(),
        detail: problem.detail().to_owned(),
    }
}

fn retry_response(retried: Retried, next_cursor: Option<String>) -> DeadLettersRetried {
    let refused = retried.refused.into_iter().map(|(execution, error)| not_retried(execution, error));
    DeadLettersRetried {
        retried: retried.retried.iter().map(ToString::to_string).collect(),
        refused: refused.collect(),
        next_cursor,
    }
}

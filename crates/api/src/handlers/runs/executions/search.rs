//! Handlers that count executions: by a filter, and by the cause of their failure.

use actix_web::HttpResponse;
use escapement_domain::executions::filter::ExecutionFilter;
use escapement_domain::executions::state::Status;
use escapement_formats::json::unknown_name_error;
use escapement_responses::failure_groups::{ExecutionCount, FailureGroups};

use crate::openapi::parameters::{ExecutionSearch, ReadConsistency, TaskInPath};
use crate::request::{Call, HandlerResult};

/// The name of a list in its cursors, which ties them to a search.
pub(super) fn list_name(list: &str, search: &ExecutionFilter) -> String {
    if search.is_search() {
        format!("{list} {:?} {:?} {:?}", search.parameters, search.error, search.cause)
    } else {
        list.into()
    }
}

fn statuses(names: &str) -> Result<Vec<Status>, String> {
    let mut statuses = Vec::new();
    for name in names.split(',') {
        let status = Status::ALL.into_iter().find(|status| status.name() == name);
        statuses.push(status.ok_or_else(|| unknown_name_error(name, &Status::ALL.map(Status::name)))?);
    }
    Ok(statuses)
}

/// Counts the retained executions that match a filter.
#[utoipa::path(
    get, path = "/api/executions/count", operation_id = "count_matching_executions", tag = "executions",
    params(
        ("task_id" = Option<String>, Query, description = "Filter by task"),
        ("status" = Option<String>, Query, description = "Filter by statuses, separated by commas"),
        ("from" = Option<String>, Query, description = "Earliest scheduled time (inclusive)"),
        ("to" = Option<String>, Query, description = "Latest scheduled time (exclusive)"),
        ExecutionSearch,
        ReadConsistency,
    ),
    responses((status = 200, description = "The count", body = ExecutionCount))
)]
pub(crate) async fn count(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let mut filter = parameters.search();
    filter.task = parameters.id("task_id");
    filter.statuses = parameters.read("status", statuses).unwrap_or_default();
    filter.from = parameters.instant("from");
    filter.to = parameters.instant("to");
    parameters.finish()?;

    let count = call.service.execution_service().count(&caller, &filter).await?;
    Ok(HttpResponse::Ok().json(ExecutionCount::from(count)))
}

/// Groups the permanently failed executions of a task by cause, ignoring the numbers and ids in their errors.
#[utoipa::path(
    get, path = "/api/scheduled-tasks/{id}/errors", operation_id = "get_task_errors", tag = "executions",
    params(
        TaskInPath,
        ("from" = Option<String>, Query, description = "Earliest scheduled time (inclusive)"),
        ("to" = Option<String>, Query, description = "Latest scheduled time (exclusive)"),
        ReadConsistency,
    ),
    responses((status = 200, description = "The groups", body = FailureGroups), (status = 404, description = "Not found"))
)]
pub(crate) async fn errors(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let from = parameters.instant("from");
    let to = parameters.instant("to");
    parameters.finish()?;

    let groups = call.service.execution_service().failure_groups(&caller, call.task()?, from, to).await?;
    Ok(HttpResponse::Ok().json(FailureGroups::from(groups)))
}

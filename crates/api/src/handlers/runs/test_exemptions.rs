//! Handlers for quarantined cases and excluded runs. Names are in the body or the query, because they may contain slashes.

use actix_web::HttpResponse;
use escapement_responses::List;
use escapement_responses::test_exemptions::TestExemption;
use escapement_service::runs::test_results::{TargetName, WantedTestExemption};

use crate::openapi::parameters::{IdempotencyKey, ReadConsistency, TaskInPath};
use crate::request::{Call, Content, HandlerResult};

/// Lists a task's quarantined test cases by name, and then the runs that are excluded from flakiness.
#[utoipa::path(
    get, path = "/api/scheduled-tasks/{id}/tests/exemptions", operation_id = "list_test_exemptions", tag = "tasks",
    params(TaskInPath, ReadConsistency),
    responses(
        (status = 200, description = "All of them, in one page", body = List<TestExemption>),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;

    let all = call.service.test_result_service().list_exemptions(&caller, call.task()?).await?;
    let items = all.iter().map(|it| TestExemption::of(it, call.service.now())).collect();
    Ok(HttpResponse::Ok().json(List { items, next_cursor: None }))
}

/// Quarantines a test case, so that `tests quarantined --for` leaves it out, or excludes a run from flakiness. Replaces
/// an earlier exemption of that case or run.
#[utoipa::path(
    post, path = "/api/scheduled-tasks/{id}/tests/exemptions", operation_id = "set_test_exemption", tag = "tasks",
    params(TaskInPath, IdempotencyKey),
    request_body = WantedTestExemption,
    responses(
        (status = 200, description = "The exemption", body = TestExemption),
        (status = 404, description = "Not found"),
        (status = 422, description = "Validation failed. For an unknown or ambiguous case, the error names the candidates"),
    )
)]
pub(crate) async fn set(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let caller = call.writer(Some(node))?;

    let exemption = call.service.test_result_service().exempt(&caller, call.task()?, node).await?;
    Ok(HttpResponse::Ok().json(TestExemption::of(&exemption, call.service.now())))
}

/// Ends the quarantine of a test case, or the exclusion of a run.
#[utoipa::path(
    delete, path = "/api/scheduled-tasks/{id}/tests/exemptions", operation_id = "end_test_exemption", tag = "tasks",
    params(
        TaskInPath,
        ("case" = Option<String>, Query, description = "The case's full name, or its last parts. Either this or `run` is required"),
        ("run" = Option<String>, Query, description = "The run's number or its execution's id"),
        IdempotencyKey,
    ),
    responses(
        (status = 204, description = "Ended"),
        (status = 404, description = "Not found"),
        (status = 422, description = "The case or run has no exemption, or the case is ambiguous"),
    )
)]
pub(crate) async fn end(call: Call, body: Content) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let [case, run] = ["case", "run"].map(|name| parameters.text(name).unwrap_or_default());
    if case.is_empty() == run.is_empty() {
        parameters.refuse("case", "exactly one of `case` and `run` is required");
    }
    parameters.finish()?;
    call.no_content(&body)?;

    let name = if run.is_empty() { TargetName::Case(case) } else { TargetName::Run(run) };
    call.service.test_result_service().end_exemption(&call.writer(None)?, call.task()?, name).await?;
    Ok(HttpResponse::NoContent().finish())
}

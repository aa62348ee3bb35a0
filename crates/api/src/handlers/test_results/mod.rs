//! Handlers for test results.

use actix_web::HttpResponse;
use escapement_responses::test_results::{FlakyTests, TestCase, TestHistory, TestResults, TestStatus};
use escapement_service::test_results::{CaseStatus, EXECUTIONS_DEFAULT, EXECUTIONS_MAX};

use crate::cursor::Listing;
use crate::openapi::parameters::{ExecutionInPath, Paging, ReadConsistency, TaskInPath};
use crate::problem::Problem;
use crate::request::{Call, Parameters};

type HandlerResult = Result<HttpResponse, Problem>;

/// Lists the test cases of an execution, merged across its attempts. For a workflow run, these are the cases
/// of all steps and matrix items.
#[utoipa::path(
    get, path = "/api/executions/{id}/tests", operation_id = "list_execution_tests", tag = "executions",
    params(
        ExecutionInPath,
        ("status" = Option<TestStatus>, Query, description = "Filter by status"),
        Paging,
        ReadConsistency,
    ),
    responses(
        (status = 200, description = "A page of cases, with the counts of all", body = TestResults),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let id = call.execution()?;
    let status = status(&mut parameters);
    let limit = parameters.limit();
    let listing = Listing::new("tests", caller.tenant()).filtered(&format!("{id} {status:?}"));
    let start = parameters.cursor(|text| usize::try_from(u64::from_be_bytes(listing.position(text)?)).ok());
    parameters.finish()?;
    let tests = call.service.test_result_service().execution_tests(&caller, id).await?;
    let counts = tests.counts().into();
    let start = start.unwrap_or(0);
    let mut cases =
        tests.cases.into_iter().filter(|case| status.is_none_or(|only| only == case.status)).skip(start);
    let items = cases.by_ref().take(limit).map(TestCase::from).collect();
    let next_cursor = cases.next().map(|_| listing.cursor(&((start + limit) as u64).to_be_bytes()));
    Ok(HttpResponse::Ok().json(TestResults { counts, items, next_cursor, problems: tests.problems }))
}

/// Lists the results of one test case in a task's latest executions.
#[utoipa::path(
    get, path = "/api/scheduled-tasks/{id}/tests/history", operation_id = "get_test_history", tag = "tasks",
    params(
        TaskInPath,
        ("case" = String, Query, description = "The case's name"),
        ("executions" = Option<u32>, Query, description = "How many of the latest executions to read, 1 to 500 (default 30)"),
        ReadConsistency,
    ),
    responses(
        (status = 200, description = "The case's results", body = TestHistory),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn history(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let task = call.task()?;
    let name = parameters.text("case").unwrap_or_default();
    if name.is_empty() {
        parameters.refuse("case", "`case` is required: the name of a test case");
    }
    let executions = executions(&mut parameters);
    parameters.finish()?;
    let history = call.service.test_result_service().case_history(&caller, task, &name, executions).await?;
    Ok(HttpResponse::Ok().json(TestHistory::from(history)))
}

/// Lists the test cases that were flaky in a task's latest executions, the flakiest first.
#[utoipa::path(
    get, path = "/api/scheduled-tasks/{id}/tests/flaky", operation_id = "list_flaky_tests", tag = "tasks",
    params(
        TaskInPath,
        ("executions" = Option<u32>, Query, description = "How many of the latest executions to read, 1 to 500 (default 30)"),
        ("limit" = Option<u32>, Query, description = "Maximum number of cases, 1 to 1000 (default 100)"),
        ReadConsistency,
    ),
    responses(
        (status = 200, description = "The flaky cases", body = FlakyTests),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn flaky(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let task = call.task()?;
    let executions = executions(&mut parameters);
    let limit = parameters.limit();
    parameters.finish()?;
    let found = call.service.test_result_service().flaky_cases(&caller, task, executions).await?;
    Ok(HttpResponse::Ok().json(FlakyTests::of(found, limit)))
}

/// Consumes `status`.
pub fn status(parameters: &mut Parameters) -> Option<CaseStatus> {
    parameters.choice("status", &CaseStatus::ALL.map(|status| (status.name(), status)))
}

/// Consumes `executions`.
pub fn executions(parameters: &mut Parameters) -> usize {
    let number = parameters.number("executions", 1..=EXECUTIONS_MAX as u64);
    number.and_then(|number| usize::try_from(number).ok()).unwrap_or(EXECUTIONS_DEFAULT)
}

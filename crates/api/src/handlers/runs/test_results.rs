//! Handlers for test results.

use actix_web::HttpResponse;
use actix_web::http::header::CONTENT_DISPOSITION;
use escapement_domain::executions::cause::Cause;
use escapement_responses::test_results::{FlakyTests, TestCase, TestHistory, TestResults, TestStatus};
use escapement_responses::test_trend::{TestGroup, TestSummary, TestTrend};
use escapement_service::Caller;
use escapement_service::runs::test_results::{CaseGroup, CaseStatus, EXECUTIONS_DEFAULT, EXECUTIONS_MAX};

use crate::cursor::Listing;
use crate::openapi::parameters::{ExecutionInPath, Paging, ReadConsistency, TaskInPath};
use crate::request::{Call, HandlerResult, Parameters};

/// Lists the test cases of an execution, merged across its attempts. For a workflow run, these are the cases
/// of all steps and matrix items.
#[utoipa::path(
    get, path = "/api/executions/{id}/tests", operation_id = "list_execution_tests", tag = "executions",
    params(
        ExecutionInPath,
        ("status" = Option<TestStatus>, Query, description = "Filter by status"),
        ("cause" = Option<String>, Query, description = "Only the failed and flaky cases with this cause of the summary"),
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
    let cause = cause(&mut parameters);
    let limit = parameters.limit();
    let filter = format!("{id} {status:?}{}", cause.map(|it| it.to_string()).unwrap_or_default());
    let listing = Listing::new("tests", caller.tenant()).filtered(&filter);
    let start = start(&mut parameters, &listing);
    parameters.finish()?;
    let mut tests = call.service.test_result_service().execution_tests(&caller, id).await?;
    let counts = tests.counts().into();
    tests.cases.retain(|case| cause.is_none() || case.cause() == cause);
    let mut cases =
        tests.cases.into_iter().filter(|case| status.is_none_or(|only| only == case.status)).skip(start);
    let items = cases.by_ref().take(limit).map(TestCase::from).collect();
    let next_cursor = cases.next().map(|_| listing.cursor(&((start + limit) as u64).to_be_bytes()));
    Ok(HttpResponse::Ok().json(TestResults { counts, items, next_cursor, problems: tests.problems }))
}

/// Returns what the counts of an execution's test cases do not show: quarantines, the result before a manual retry, missing
/// cases, and the causes of the failures.
#[utoipa::path(
    get, path = "/api/executions/{id}/tests/summary", operation_id = "get_test_summary", tag = "executions",
    params(
        ExecutionInPath,
        ("causes" = Option<bool>, Query, description = "Also group the failed and flaky cases by cause"),
        ReadConsistency,
    ),
    responses(
        (status = 200, description = "The summary", body = TestSummary),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn summary(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let with_causes = parameters.flag("causes");
    parameters.finish()?;

    let row = call.service.execution_service().execution(&caller, call.execution()?).await?;
    let remarks = call.service.test_result_service().remarks(&caller, &row).await?;
    let mut summary = TestSummary::of(&remarks, &[]);
    if with_causes {
        let tests = call.service.test_result_service().execution_tests(&caller, row.id).await?;
        summary = TestSummary::of(&remarks, &tests.causes());
        summary.notes.extend(tests.problems);
    }
    Ok(HttpResponse::Ok().json(summary))
}

/// Lists the results of one test case in a task's latest executions.
#[utoipa::path(
    get, path = "/api/scheduled-tasks/{id}/tests/history", operation_id = "get_test_history", tag = "tasks",
    params(
        TaskInPath,
        ("case" = Option<String>, Query, description = "The case's name or full name. Either this or `search` is required"),
        ("search" = Option<String>, Query, description = "A part of the name, or the id that the runner prints; up to 20 cases match"),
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
    let [name, search] = ["case", "search"].map(|name| parameters.text(name).unwrap_or_default());
    if name.is_empty() == search.is_empty() {
        parameters.refuse(
            "case",
            "either `case` or `search` is required: the name of a test case, or a part of it",
        );
    }
    let executions = executions(&mut parameters);
    parameters.finish()?;
    let history = match call.service.test_result_service() {
        tests if name.is_empty() => tests.search_history(&caller, task, &search, executions).await?,
        tests => tests.case_history(&caller, task, &name, executions).await?,
    };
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

/// Returns the totals of a task's latest executions, and the cases that failed in any of them, by group.
#[utoipa::path(
    get, path = "/api/scheduled-tasks/{id}/tests/trend", operation_id = "get_test_trend", tag = "tasks",
    params(
        TaskInPath,
        ("executions" = Option<u32>, Query, description = "How many of the latest executions to read, 1 to 500 (default 30)"),
        ("group" = Option<TestGroup>, Query, description = "Only the cases of this group"),
        Paging,
        ReadConsistency,
    ),
    responses(
        (status = 200, description = "The runs, and a page of cases", body = TestTrend),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn trend(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let task = call.task()?;
    let (executions, group, limit) =
        (executions(&mut parameters), group(&mut parameters), parameters.limit());
    let listing = Listing::new("trend", caller.tenant()).filtered(&format!("{task} {executions} {group:?}"));
    let start = start(&mut parameters, &listing);
    parameters.finish()?;
    let trend = call.service.test_result_service().trend(&caller, task, executions).await?;
    let mut cases = trend.cases.iter().filter(|case| group.is_none_or(|only| only == case.group)).skip(start);
    let items = cases.by_ref().take(limit).map(Into::into).collect();
    let next_cursor = cases.next().map(|_| listing.cursor(&((start + limit) as u64).to_be_bytes()));
    Ok(HttpResponse::Ok().json(TestTrend::of(&trend, items, next_cursor)))
}

/// Returns the merged results of an execution or a workflow run as one `JUnit` XML report.
#[utoipa::path(
    get, path = "/api/executions/{id}/tests/export", operation_id = "export_execution_tests", tag = "executions",
    params(ExecutionInPath, ReadConsistency),
    responses(
        (status = 200, description = "The report", body = String, content_type = "application/xml"),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn export(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;
    respond_with_report(&call, &caller).await
}

/// The merged report of the execution that the path names, as an attachment.
pub async fn respond_with_report(call: &Call, caller: &Caller) -> HandlerResult {
    let row = call.service.execution_service().execution(caller, call.execution()?).await?;
    let tests = call.service.test_result_service().execution_tests(caller, row.id).await?;
    let name = call.service.visible_name(caller, row.task).unwrap_or_default();

    let service = call.service.test_result_service();
    let names = service.remarks(caller, &row).await?.run.map(|run| run.quarantined).unwrap_or_default();
    let mut quarantined = Vec::new();
    for case in tests.cases.iter().filter(|case| case.status.has_failed() && names.contains(&case.full_name))
    {
        // A called task may have a case of the same name.
        if service.task_of(caller, case).is_none_or(|task| task == row.task) {
            quarantined.push(case.clone());
        }
    }

    let report = call.service.compute(caller, move || tests.to_junit(&name, &quarantined)).await;
    let disposition = (CONTENT_DISPOSITION, format!("attachment; filename=\"tests-{}.xml\"", row.id));
    Ok(HttpResponse::Ok().content_type("application/xml").insert_header(disposition).body(report))
}

/// Consumes `cursor`, which has the position of the first case.
fn start(parameters: &mut Parameters, listing: &Listing) -> usize {
    parameters.cursor(|text| usize::try_from(u64::from_be_bytes(listing.position(text)?)).ok()).unwrap_or(0)
}

/// Consumes `cause`.
pub fn cause(parameters: &mut Parameters) -> Option<Cause> {
    let refusal = "expected the 16 hexadecimal digits of a cause, as `tests causes` lists them";
    parameters.read("cause", |text| text.parse().map_err(|_| refusal.to_owned()))
}

/// Consumes `group`.
pub fn group(parameters: &mut Parameters) -> Option<CaseGroup> {
    parameters.choice("group", &CaseGroup::ALL.map(|group| (group.name(), group)))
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

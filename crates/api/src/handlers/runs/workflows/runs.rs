//! Handlers for runs of workflows and chains.

use actix_web::HttpResponse;
use actix_web::http::header::LOCATION;
use escapement_base::identifier::ExecutionId;
use escapement_domain::executions::state::Status as DomainStatus;
use escapement_formats::json::{Shape, read, shown};
use escapement_responses::List;
use escapement_responses::executions::Status;
use escapement_responses::workflows::run::Run;
use escapement_responses::workflows::steps::{MatrixItem, items_of};
use escapement_service::Caller;
use escapement_service::runs::executions::corrections::RetryCorrection;
use escapement_service::runs::workflows::host_grid::HostGrid;
use escapement_service::runs::workflows::step_retries::RunRetryBody;
use escapement_service::runs::workflows::step_skips::StepSkipBody;
use escapement_service::runs::workflows::steps::{WholeRun, WorkflowStep};

use crate::cursor::Listing;
use crate::handlers::runs::executions::read_retry;
use crate::openapi::parameters::{Paging, ReadConsistency};
use crate::problem::Problem;
use crate::request::{Call, Content, HandlerResult};

/// Returns a run of a workflow or chain with its steps.
#[utoipa::path(
    get, path = "/api/runs/{id}", operation_id = "get_run", tag = "runs",
    params(("id" = String, Path, description = "The run's id, which is that of its first execution"), ReadConsistency),
    responses(
        (status = 200, description = "The run", body = Run),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn get(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;

    let workflows = call.service.workflow_service();
    let run = workflows.whole_run(&caller, call.run()?).await?;
    // A called run is retried with its caller.
    let clean_up = match run.workflow.as_ref().filter(|workflow| workflow.row.calling_run().is_none()) {
        Some(workflow) => workflows.clean_up_of(&caller, workflow).await,
        None => None,
    };
    let grid = match run.workflow.as_ref().filter(|it| it.steps.iter().any(WorkflowStep::is_on_each_host)) {
        Some(workflow) => HostGrid::of(workflow, workflows.plan_of(&workflow.row).await?.as_deref()),
        None => None,
    };
    let later = match &run.workflow {
        Some(workflow) => workflows.later_run_of(workflow).await,
        None => None,
    };

    let mut shown = response(&call, &caller, &run);
    (shown.cleaned_up_by, shown.retry_from) = clean_up.map(|it| (it.step, it.retry_from)).unzip();
    (shown.later_run_id, shown.later_run) = later.map(|it| (it.row.id.to_string(), it.sentence())).unzip();
    if let Some(grid) = &grid {
        shown.add_host_grid(grid, call.service.names_for(&caller));
    }
    Ok(HttpResponse::Ok().json(shown))
}

/// Lists the started items of a step's matrix, in the order of the matrix.
#[utoipa::path(
    get, path = "/api/runs/{id}/steps/{step}/items", operation_id = "list_matrix_items", tag = "runs",
    params(
        ("id" = String, Path, description = "The run's id"),
        ("step" = String, Path, description = "The step's name"),
        ("status" = Option<Status>, Query, description = "Filter by status"),
        Paging,
        ReadConsistency,
    ),
    responses(
        (status = 200, description = "A page of results", body = List<MatrixItem>),
        (status = 404, description = "There is no such run or step"),
    )
)]
pub(crate) async fn items(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let (id, name) = (call.run()?, call.segment("step"));
    let status = parameters.choice("status", &DomainStatus::ALL.map(|status| (status.name(), status)));
    let limit = parameters.limit();
    let listing = item_listing(&caller, id, name, status);
    let start = parameters.cursor(|text| listing.position(text).map(u32::from_be_bytes));
    parameters.finish()?;
    let workflow = call.service.workflow_service().workflow_run(&caller, id).await?;
    let Some(step) = workflow.as_ref().and_then(|workflow| workflow.step(name)) else {
        return Err(Problem::not_found(format!("the run has no step `{}`", shown(name))));
    };
    let cursor = |next: u32| listing.cursor(&next.to_be_bytes());
    Ok(HttpResponse::Ok().json(items_of(
        step,
        call.service.names_for(&caller),
        status,
        start.unwrap_or(0),
        limit,
        cursor,
    )))
}

fn item_listing(caller: &Caller, run: ExecutionId, step: &str, status: Option<DomainStatus>) -> Listing {
    Listing::new("matrix items", caller.tenant()).filtered(&format!("{run} {step} {status:?}"))
}

fn response(call: &Call, caller: &Caller, run: &WholeRun) -> Run {
    let id = run.run.id;
    Run::whole(run, call.service.names_for(caller), |step, next| {
        item_listing(caller, id, step, None).cursor(&next.to_be_bytes())
    })
}

/// Cancels a run: its unfinished executions are cancelled and no further step starts, except a workflow's
/// `always` steps.
#[utoipa::path(
    post, path = "/api/runs/{id}/cancel", operation_id = "cancel_run", tag = "runs",
    params(("id" = String, Path, description = "The run's id")),
    responses(
        (status = 202, description = "Cancellation was requested", body = Run),
        (status = 404, description = "Not found"),
        (status = 409, description = "The run has already ended"),
    )
)]
pub(crate) async fn cancel(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;
    let caller = call.writer(None)?;
    Ok(accepted(
        &call,
        &caller,
        call.service.workflow_service().cancel_whole_run(&caller, call.run()?).await?,
    ))
}

/// Retries a run from its failed steps. The first failed step on each path gets another attempt, later steps
/// are re-evaluated, and successful steps are kept. With `from`, a workflow repeats that step and those that
/// follow it, even if the run succeeded.
#[utoipa::path(
    post, path = "/api/runs/{id}/retry", operation_id = "retry_run", tag = "runs",
    params(("id" = String, Path, description = "The run's id")),
    request_body = Option<RunRetryBody>,
    responses(
        (status = 202, description = "The run continues", body = Run),
        (status = 404, description = "Not found"),
        (status = 409, description = "The run has not ended, no step failed, or its history or its failed cases are not known"),
        (status = 422, description = "`from` is not a step of the run"),
    )
)]
pub(crate) async fn retry(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.content(&body)?.filter(|node| node.shape() != Shape::Null);
    let (retry, correction) = read_retry(node, RunRetryBody::read)?;
    let RunRetryBody { from, failed_cases, override_calendar, .. } = retry.unwrap_or_default();
    let failed_cases = failed_cases == Some(true);
    // An empty body and `{}` are the same request for an idempotency key.
    let has_fields = from.is_some() || failed_cases || override_calendar.is_some() || !correction.is_empty();
    let caller = call.writer(node.filter(|_| has_fields))?;

    let service = call.service.overriding_calendars(&caller, override_calendar.as_deref())?;
    let service = service.correcting(correction).await?;
    let run = match (service.workflow_service(), call.run()?) {
        (workflows, id) if failed_cases => workflows.retry_failed_cases(&caller, id, from.as_deref()).await?,
        (workflows, id) => workflows.retry_whole_run(&caller, id, from.as_deref()).await?,
    };
    Ok(accepted(&call, &caller, run))
}

/// Lets a run of a workflow go on without a step. In an open run, the step must wait, poll or retry. In a run that
/// has ended, it must have failed, and the rest of the run is retried. Later steps treat it as a success without a result.
#[utoipa::path(
    post, path = "/api/runs/{id}/skip", operation_id = "skip_step", tag = "runs",
    params(("id" = String, Path, description = "The run's id")),
    request_body = StepSkipBody,
    responses(
        (status = 202, description = "The run continues", body = Run),
        (status = 404, description = "Not found"),
        (status = 409, description = "The step cannot be skipped, or the run cannot be retried"),
        (status = 422, description = "`step` is not a step of the run"),
    )
)]
pub(crate) async fn skip(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let StepSkipBody { step, reason, again, .. } =
        read::document(node, StepSkipBody::read).map_err(Problem::invalid)?;
    let caller = call.writer(Some(node))?;

    let service = call.service.correcting(RetryCorrection::with_again(again == Some(true))).await?;
    let run = service.workflow_service().skip_step(&caller, call.run()?, &step, &reason).await?;
    Ok(accepted(&call, &caller, run))
}

fn accepted(call: &Call, caller: &Caller, run: WholeRun) -> HttpResponse {
    let location = format!("/api/runs/{}", run.run.id);
    HttpResponse::Accepted().insert_header((LOCATION, location)).json(response(call, caller, &run))
}

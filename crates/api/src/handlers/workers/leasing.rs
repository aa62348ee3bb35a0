//! Handlers for external workers (leases and reports), and for targets that report their attempts
//! asynchronously.

use actix_web::HttpResponse;
use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::Span;
use escapement_domain::messages::command::AttemptOutcome;
use escapement_executor::LeaseToken;
use escapement_formats::json::{Node, ValidationError};
use escapement_responses::List;
use escapement_responses::executions::Execution;
use escapement_responses::workers::{
    ExchangeResponse, Leased, LeasedJob, RenewedLease, ReportError, ReportResult, StoredOutput,
};
use escapement_security::TokenError;
use escapement_service::workers::exchange::{Exchange, ExchangeRequest, ReportOutcome};
use escapement_service::workers::input::{self, CompletionReport, Heartbeat, LeaseRequest, ProgressReport};
use escapement_service::workers::leasing::Job;
use escapement_service::workers::output::OutputReport;

use crate::handlers::runs::executions::{job_response, leased_execution, wait_left};
use crate::openapi::parameters::{ExecutionInPath, IdempotencyKey};
use crate::problem::Problem;
use crate::request::{Call, Content, HandlerResult, Report};

/// Leases executions from a queue to a worker. With `wait`, the request blocks until one is available.
#[utoipa::path(
    post, path = "/api/workers/{queue}/lease", operation_id = "lease_executions", tag = "workers",
    params(("queue" = String, Path, description = "The queue's name, as in the tasks' action; encode `%` as `%25`"), IdempotencyKey),
    request_body = LeaseRequest,
    responses(
        (status = 200, description = "The leased executions; empty if none became available in time", body = List<Leased>),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn lease(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let caller = call.writer(Some(node))?;
    let mut request = input::lease_request(&call.text_segment("queue"), node).map_err(Problem::invalid)?;
    request.wait = wait_left(&call, request.wait);
    let leased = call
        .service
        .worker_service()
        .lease_jobs(&caller, &request, true, &|| call.check_credential().is_ok())
        .await?;
    check_after_lease(&call, !leased.is_empty(), request.wait)?;
    let to_response = |mut job: Job| {
        let row = job.row.take()?;
        Some(Leased::of(job, &row, leased_execution(&call, &caller, &row)))
    };
    Ok(HttpResponse::Ok().json(List::whole(leased.into_iter().filter_map(to_response).collect())))
}

/// Reports on many attempts and leases the next executions, in one request.
///
/// Each report has its own result. The idempotency key applies to the lease; a repeated completion gets the error 409.
#[utoipa::path(
    post, path = "/api/workers/{queue}/exchange", operation_id = "exchange_work", tag = "workers",
    params(("queue" = String, Path, description = "The queue's name, as in the tasks' action; encode `%` as `%25`"), IdempotencyKey),
    request_body = ExchangeRequest,
    responses(
        (status = 200, description = "The results of the reports, and the leased executions", body = ExchangeResponse),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn exchange(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let caller = call.writer(Some(node))?;
    let mut request = Exchange::parse(&call.text_segment("queue"), node).map_err(Problem::invalid)?;
    request.lease.wait = wait_left(&call, request.lease.wait);
    let (outcomes, leased) =
        call.service.worker_service().exchange(&caller, &request, || call.check_credential().is_ok()).await?;
    let to_result = |mut outcome: ReportOutcome| {
        let error = outcome
            .error
            .take()
            .map(Problem::from)
            .map(|problem| ReportError::new(problem.status.as_u16(), problem.code(), problem.detail()));
        ReportResult::of(&outcome, error)
    };
    check_after_lease(&call, !leased.is_empty(), request.lease.wait)?;
    let to_item = |job: Job| {
        let execution = job.row.as_ref().map(|row| leased_execution(&call, &caller, row));
        LeasedJob::of(job, execution)
    };
    let items = leased.into_iter().map(to_item).collect();
    Ok(HttpResponse::Ok().json(ExchangeResponse::new(outcomes.into_iter().map(to_result).collect(), items)))
}

fn check_after_lease(call: &Call, has_leased: bool, wait: Span) -> Result<(), TokenError> {
    match call.check_credential() {
        // The token was accepted for this request, and the worker can report with its next one.
        Err(TokenError::Expired) if has_leased || wait == Span::ZERO => Ok(()),
        // If a revocation overtook the proposal, the payloads are withheld and the leases expire.
        checked => checked,
    }
}

/// Sends a heartbeat: extends the attempt's lease and returns whether the attempt should stop.
#[utoipa::path(
    post, path = "/api/executions/{id}/heartbeat", operation_id = "extend_lease", tag = "workers",
    params(ExecutionInPath),
    request_body = Heartbeat,
    responses(
        (status = 200, description = "The extended lease", body = RenewedLease),
        (status = 401, description = "Neither a token nor a target's lease token was sent"),
        (status = 404, description = "Execution not found"),
        (status = 409, description = "The attempt has ended or is held by another worker"),
    )
)]
pub(crate) async fn heartbeat(report: Report, body: Content) -> HandlerResult {
    let (node, id, target) = read_report(&report, &body)?;
    let call = &report.call;
    let renewal = match target {
        None => {
            let caller = call.writer(Some(node))?;
            let token = input::heartbeat(node).map_err(Problem::invalid)?;
            call.service.worker_service().heartbeat(&caller, id, token).await?
        }
        Some(token) => {
            input::heartbeat(node).map_err(Problem::invalid)?;
            call.service.callback_service().target_lives(id, token).await?
        }
    };
    Ok(HttpResponse::Ok().json(RenewedLease::from(renewal)))
}

/// Reports an attempt's progress.
#[utoipa::path(
    post, path = "/api/executions/{id}/progress", operation_id = "report_progress", tag = "workers",
    params(ExecutionInPath),
    request_body = ProgressReport,
    responses(
        (status = 200, description = "The execution", body = Execution),
        (status = 401, description = "Neither a token nor a target's lease token was sent"),
        (status = 404, description = "Execution not found"),
        (status = 409, description = "The attempt has ended or is held by another worker"),
    )
)]
pub(crate) async fn progress(report: Report, body: Content) -> HandlerResult {
    let (node, id, target) = read_report(&report, &body)?;
    let call = &report.call;
    let (row, caller) = match target {
        None => {
            let caller = call.writer(Some(node))?;
            let (token, reported) = input::progress(node).map_err(Problem::invalid)?;
            (call.service.worker_service().report_progress(&caller, id, token, reported).await?, caller)
        }
        Some(token) => {
            let (_, reported) = input::progress(node).map_err(Problem::invalid)?;
            call.service
                .callback_service()
                .target_progresses(call.correlation_id(), id, token, reported)
                .await?
        }
    };
    Ok(HttpResponse::Ok().json(job_response(call, &caller, &row)))
}

/// Appends lines to an attempt's output. Repeated lines are ignored, and nothing is stored after a gap.
#[utoipa::path(
    post, path = "/api/executions/{id}/output", operation_id = "append_output", tag = "workers",
    params(ExecutionInPath),
    request_body = OutputReport,
    responses(
        (status = 200, description = "The position from which to continue", body = StoredOutput),
        (status = 404, description = "Execution not found"),
        (status = 409, description = "The attempt has ended or is held by another worker"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn output(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let caller = call.writer(Some(node))?;
    let id = call.execution()?;
    let report = OutputReport::parse(node).map_err(Problem::invalid)?;
    let stored = call.service.worker_service().append_output(&caller, id, report).await?;
    Ok(HttpResponse::Ok().json(StoredOutput { stored }))
}

/// Completes an attempt.
#[utoipa::path(
    post, path = "/api/executions/{id}/complete", operation_id = "complete_attempt", tag = "workers",
    params(ExecutionInPath, IdempotencyKey),
    request_body = CompletionReport,
    responses(
        (status = 200, description = "The execution", body = Execution),
        (status = 401, description = "Neither a token nor a target's lease token was sent"),
        (status = 404, description = "Execution not found"),
        (status = 409, description = "The attempt has already ended or is held by another worker"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn complete(report: Report, body: Content) -> HandlerResult {
    let (node, id, target) = read_report(&report, &body)?;
    let call = &report.call;
    let result_bytes_max = call.service.worker_service().result_bytes_max(id).await?;
    let (row, caller) = match target {
        None => {
            let caller = call.writer(Some(node))?;
            let input::Completion { token, outcome } =
                input::completion(node, result_bytes_max).map_err(Problem::invalid)?;
            let workers = call.service.worker_service();
            let row = match input::hand_back_error(node, &outcome) {
                Some(error) => workers.hand_back(&caller, id, token, error).await?,
                None => workers.complete_attempt(&caller, id, token, outcome, None).await?,
            };
            (row, caller)
        }
        Some(token) => {
            let outcome = input::completion(node, result_bytes_max).map_err(Problem::invalid)?.outcome;
            if matches!(outcome, AttemptOutcome::HandedBack | AttemptOutcome::NotStarted) {
                let detail = "a target reports `succeeded` or `failed`".into();
                return Err(Problem::invalid(vec![ValidationError { pointer: "/outcome".into(), detail }]));
            }
            call.service
                .callback_service()
                .target_completes(call.correlation_id(), id, token, outcome, None)
                .await?
        }
    };
    Ok(HttpResponse::Ok().json(job_response(call, &caller, &row)))
}

/// Reads the parts common to all reports, and the lease token if it is a target's, which needs no other
/// credential.
fn read_report<'b>(
    report: &Report,
    body: &'b Content,
) -> Result<(Node<'b>, ExecutionId, Option<LeaseToken>), Problem> {
    let call = &report.call;
    let content = call.required_content(body);
    let target = content.as_ref().ok().and_then(|node| input::lease_token(*node));
    if report.is_anonymous && target.is_none() {
        // An unauthenticated caller learns nothing else.
        return Err(TokenError::Missing.into());
    }
    call.parameters()?.finish()?;
    Ok((content?, call.execution()?, target))
}

//! Handlers for approvals.

use actix_web::HttpResponse;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_responses::List;
use escapement_responses::holds::TaskHold;
use escapement_responses::workflows::approval::{Approval, ApprovalDecision};
use escapement_service::runs::workflows::approval_input::{WantedDecision, decision};

use crate::cursor::Listing;
use crate::openapi::parameters::{IdempotencyKey, Paging, ReadConsistency};
use crate::problem::Problem;
use crate::request::{Call, Content, HandlerResult};

/// Lists the approvals that wait for a decision, oldest first.
#[utoipa::path(
    get, path = "/api/approvals", operation_id = "list_approvals", tag = "runs",
    params(
        ("task_id" = Option<String>, Query, description = "Filter by task, including the tasks that its runs have called"),
        ("run_id" = Option<String>, Query, description = "Filter by run, including its calls"),
        Paging,
        ReadConsistency,
    ),
    responses((status = 200, description = "A page of results", body = List<Approval>))
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let task: Option<TaskId> = parameters.id("task_id");
    let run: Option<ExecutionId> = parameters.id("run_id");
    let page = Listing::new("approvals", caller.tenant()).page(&mut parameters);
    parameters.finish()?;
    let workflows = call.service.workflow_service();
    let mut waiting = workflows.waiting_approvals(&caller).await?;
    waiting.retain(|approval| {
        approval
            .waiting_runs()
            .any(|own| run.is_none_or(|run| run == own.0) && task.is_none_or(|task| task == own.1))
    });
    let List { items, next_cursor } =
        page.of(waiting, |approval| format!("{} {}", approval.requested_at, approval.id));
    let items = workflows.review_approvals(items).await?;
    Ok(HttpResponse::Ok().json(List { items, next_cursor }.map(Approval::from)))
}

/// Returns an approval that waits for a decision. After the decision, the `result` of its execution describes it.
#[utoipa::path(
    get, path = "/api/approvals/{id}", operation_id = "get_approval", tag = "runs",
    params(("id" = String, Path, description = "The id of the step's execution"), ReadConsistency),
    responses(
        (status = 200, description = "The approval", body = Approval),
        (status = 404, description = "Not found"),
        (status = 409, description = "The execution is not waiting for an approval"),
    )
)]
pub(crate) async fn get(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;
    let review = call.service.workflow_service().review_approval(&caller, call.execution()?).await?;
    let hold = call.service.task_service().hold_after_approval(review.approval.run);
    Ok(HttpResponse::Ok().json(Approval { hold: hold.map(TaskHold::from), ..review.into() }))
}

/// Grants an approval, so that its run continues. The caller also needs the step's `role` or, if it has none, the
/// right to operate the task. Repeating one's own decision returns it again.
#[utoipa::path(
    post, path = "/api/executions/{id}/approve", operation_id = "approve_execution", tag = "runs",
    params(("id" = String, Path, description = "The id of the step's execution"), IdempotencyKey),
    request_body = Option<WantedDecision>,
    responses(
        (status = 200, description = "The decision", body = ApprovalDecision),
        (status = 403, description = "The caller lacks the role, or may not approve their own request"),
        (status = 404, description = "Not found"),
        (status = 409, description = "The execution is not waiting for an approval, or the digest differs"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn approve(call: Call, body: Content) -> HandlerResult {
    decide(call, body, true).await
}

/// Rejects an approval, which fails its run. The caller also needs the step's `role` or, if it has none, the right
/// to operate the task. Repeating one's own decision returns it again.
#[utoipa::path(
    post, path = "/api/executions/{id}/reject", operation_id = "reject_execution", tag = "runs",
    params(("id" = String, Path, description = "The id of the step's execution"), IdempotencyKey),
    request_body = Option<WantedDecision>,
    responses(
        (status = 200, description = "The decision", body = ApprovalDecision),
        (status = 403, description = "The caller lacks the role"),
        (status = 404, description = "Not found"),
        (status = 409, description = "The execution is not waiting for an approval, or the digest differs"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn reject(call: Call, body: Content) -> HandlerResult {
    decide(call, body, false).await
}

async fn decide(call: Call, body: Content, is_granted: bool) -> HandlerResult {
    call.parameters()?.finish()?;
    let id = call.execution()?;
    let node = call.content(&body)?;
    let input = decision(node).map_err(Problem::invalid)?;
    let caller = call.writer(node)?;
    let recorded = call.service.workflow_service().decide_approval(&caller, id, is_granted, input).await?;

    // The decision is recorded, so the request must not fail any more.
    let step = call.service.execution_service().execution(&caller, id).await.ok().filter(|_| is_granted);
    let hold = step.and_then(|step| call.service.task_service().hold_after_approval(step.run()));
    Ok(HttpResponse::Ok()
        .json(ApprovalDecision { hold: hold.map(TaskHold::from), ..ApprovalDecision::of(id, recorded) }))
}

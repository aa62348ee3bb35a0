//! Atomic changes to several tasks.

use actix_web::HttpResponse;
use escapement_base::limits::BULK_TASKS_MAX;
use escapement_domain::messages::response::Rejection;
use escapement_responses::tasks::apply::TaskChangesResult;
use escapement_service::tasks::apply::TaskChanges;
use escapement_service::tasks::batch::TaskChangeError;

use super::batch;
use crate::openapi::parameters::IdempotencyKey;
use crate::problem::Problem;
use crate::request::{Call, Content, HandlerResult};

/// Atomically creates or replaces tasks by name and deletes others. Unchanged tasks are left alone. Replacing
/// or deleting a task requires the permission to change it.
#[utoipa::path(
    post, path = "/api/scheduled-tasks/apply", operation_id = "apply_tasks", tag = "tasks",
    params(
        ("dry_run" = Option<bool>, Query, description = "`true`: return the changes without applying them"),
        IdempotencyKey,
    ),
    request_body = TaskChanges,
    responses(
        (status = 200, description = "All changes were applied", body = TaskChangesResult),
        (status = 409, description = "Other tasks depend on a task to be deleted; or, with the code `unprepared`, not every node supports this operation"),
        (status = 422, description = "`errors` lists the rejected fields; `limit_reached` without `errors` means that the changes are too many or too large for one request"),
    )
)]
pub(crate) async fn apply(call: Call, body: Content) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let is_dry = parameters.flag("dry_run");
    parameters.finish()?;
    batch::check_size(&body, |_| {
        Rejection::TooMany { what: "tasks in one request".into(), limit: BULK_TASKS_MAX as u64 }.into()
    })?;
    let node = call.required_content(&body)?;
    let caller = call.writer(Some(node))?;
    match call.service.task_service().apply_tasks(&caller, node, is_dry).await {
        Ok(applied) => Ok(HttpResponse::Ok().json(TaskChangesResult::from(applied))),
        Err(TaskChangeError { pointer: Some(pointer), error }) => {
            Err(Problem::from(error).at_pointer(&pointer))
        }
        Err(TaskChangeError { pointer: None, error }) => Err(error.into()),
    }
}

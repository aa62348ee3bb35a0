//! The handler for the rerun of a date.

use actix_web::HttpResponse;
use escapement_base::identifier::TaskId;
use escapement_domain::dependencies::by_date::RERUN_TASKS_MAX;
use escapement_domain::monitoring::ledger::Day;
use escapement_formats::json::{Field, ValidationErrors, read, request_body};
use escapement_responses::ledger::rerun::Rerun;
use escapement_service::runs::dates::RerunRequest;
use utoipa::ToSchema;

use crate::openapi::parameters::{IdempotencyKey, TaskInPath};
use crate::problem::Problem;
use crate::request::{Call, Content, HandlerResult};

request_body! {
    /// The date for which a task runs again.
    #[derive(Debug, ToSchema)]
    pub(crate) struct RerunOrder("this call") {
        /// The business date.
        #[schema(example = "2027-01-29")]
        date: Day as String = required(date),
        /// Whether the joins by date and the waits that have used its result run again too. Default: false.
        downstream: bool = optional(Field::boolean) or false,
        /// The `task_id` of each task, as a request without this field has listed them. Only then does the rerun start.
        confirm: Option<Vec<TaskId>> as Option<Vec<String>> = optional(tasks),
    }
}

fn date(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Day> {
    let date = Day::parse(&field.string(errors)?);
    date.or_else(|| {
        errors.add(&field.pointer, "expected a date such as 2027-01-29");
        None
    })
}

fn tasks(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Vec<TaskId>> {
    let mut tasks = Vec::new();
    for element in field.elements_up_to(RERUN_TASKS_MAX, "tasks", errors)? {
        let id = element.string(errors)?.parse();
        tasks.push(id.map_err(|_| errors.add(&element.pointer, "expected a task id (a UUID)")).ok()?);
    }
    Some(tasks)
}

/// Lists the tasks that would run again for a business date. With that list as `confirm`, it runs them, in order and once each.
#[utoipa::path(
    post, path = "/api/scheduled-tasks/{id}/rerun", operation_id = "rerun_task", tag = "tasks",
    params(TaskInPath, IdempotencyKey),
    request_body = RerunOrder,
    responses(
        (status = 200, description = "The tasks of the rerun", body = Rerun),
        (status = 404, description = "Task not found"),
        (status = 409, description = "A run for that date is open, the list has changed, or a predecessor has not succeeded"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn rerun(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let caller = call.writer(Some(node))?;
    let task = call.task()?;
    let RerunOrder { date, downstream, confirm } =
        read::document(node, RerunOrder::read).map_err(Problem::invalid)?;

    let request = RerunRequest { task, date, is_downstream: downstream, confirmed: confirm };
    let listed = call.service.date_service().rerun(&caller, &request).await?;
    Ok(HttpResponse::Ok().json(Rerun::of(&request, &listed)))
}

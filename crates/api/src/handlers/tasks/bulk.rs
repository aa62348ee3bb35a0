//! Bulk task creation.

use actix_web::HttpResponse;
use escapement_base::limits::BULK_TASKS_MAX;
use escapement_formats::json::{Node, ValidationError, ValidationErrors};
use escapement_responses::tasks::bulk::{BulkItemResult, BulkResult};
use escapement_service::ServiceError;
use escapement_service::tasks::bulk::BulkOutcome;
use escapement_task_files::tasks::TaskDefinition;
use tokio::task::yield_now;

use super::batch;
use crate::openapi::parameters::IdempotencyKey;
use crate::problem::Problem;
use crate::request::{Call, Content, HandlerResult};

/// Creates up to 10,000 tasks: independently, or all or none with `atomic=true`.
#[utoipa::path(
    post, path = "/api/scheduled-tasks/bulk", operation_id = "create_tasks", tag = "tasks",
    params(("atomic" = Option<bool>, Query, description = "`true`: all or none"), IdempotencyKey),
    request_body = Vec<TaskDefinition>,
    responses(
        (status = 200, description = "One result per task", body = BulkResult),
        (status = 422, description = "The request is atomic and some tasks cannot be created"),
    )
)]
pub(crate) async fn create(call: Call, body: Content) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let atomic = parameters.flag("atomic");
    parameters.finish()?;
    batch::check_size(&body, |count| {
        let detail = format!("at most {BULK_TASKS_MAX} tasks are allowed; got {count}");
        Problem::invalid(vec![ValidationError { pointer: String::new(), detail }])
    })?;
    let node = call.required_content(&body)?;
    let caller = call.writer(Some(node))?;
    let (place, items) = items_of(node)?;
    let names = call.service.task_service().names_in(&caller, &items).await?;
    let mut warnings = vec![Vec::new(); items.len()];
    let outcomes = if atomic {
        let mut checked = Vec::with_capacity(items.len());
        let mut errors = Vec::new();
        for (index, item) in items.into_iter().enumerate() {
            match call
                .service
                .task_service()
                .validate_new(&caller, item, &format!("{place}/{index}"), &names)
                .await
            {
                Ok(task) => {
                    warnings[index] = call.service.task_service().warnings(&caller, &task.definition).await;
                    checked.push(task);
                }
                Err(found) => errors.extend(found.into_iter().take(ERRORS_MAX - errors.len())),
            }
            yield_now().await;
        }
        if !errors.is_empty() {
            return Err(Problem::invalid_bulk(errors));
        }
        let created = call.service.task_service().create_tasks_atomically(&caller, checked).await;
        let created = created.map_err(|error| Problem::from(error).with_pointer_prefix(place))?;
        created.into_iter().map(BulkOutcome::Created).collect()
    } else {
        let mut errors_left = ERRORS_MAX;
        let mut checked = Vec::with_capacity(items.len());
        for (index, item) in items.into_iter().enumerate() {
            let task = call.service.task_service().validate_new(&caller, item, "", &names).await;
            if let Ok(task) = &task {
                warnings[index] = call.service.task_service().warnings(&caller, &task.definition).await;
            }
            checked.push(task.map_err(|mut errors| {
                // Beyond the limit, each invalid item still gets one reason.
                errors.truncate(errors_left.max(1));
                errors.shrink_to_fit();
                errors_left = errors_left.saturating_sub(errors.len());
                errors
            }));
            yield_now().await;
        }
        call.service.task_service().create_tasks(&caller, checked).await?
    };
    let items = outcomes.into_iter().zip(warnings).enumerate();
    let items = items.map(|(index, (outcome, warnings))| item_result(index, outcome, warnings));
    Ok(HttpResponse::Ok().json(BulkResult::from(items.collect::<Vec<_>>())))
}

/// Describes one task's outcome as the response that a single request would have returned.
fn item_result(index: usize, outcome: BulkOutcome, warnings: Vec<String>) -> BulkItemResult {
    let problem = match outcome {
        BulkOutcome::Created(task) => {
            return BulkItemResult {
                index,
                status: 201,
                id: Some(task.to_string()),
                version: Some(1),
                code: None,
                detail: None,
                errors: Vec::new(),
                warnings,
            };
        }
        BulkOutcome::Invalid(errors) => Problem::from(ServiceError::Invalid { faults: errors }),
        BulkOutcome::Failed(error) => Problem::from(error),
    };
    BulkItemResult {
        index,
        status: problem.status.as_u16(),
        id: None,
        version: None,
        code: Some(problem.code().to_owned()),
        detail: Some(problem.detail().to_owned()),
        errors: problem.errors().to_vec(),
        warnings: Vec::new(),
    }
}

/// Maximum number of validation errors reported for a bulk request.
const ERRORS_MAX: usize = 1_000;

/// Returns the JSON pointer of the task list, and its items. The body is a list, or an object with the list
/// in `items`.
fn items_of(node: Node<'_>) -> Result<(&'static str, Vec<Node<'_>>), Problem> {
    let refused = |pointer: &str, detail: &str| {
        Problem::invalid(vec![ValidationError { pointer: pointer.into(), detail: detail.into() }])
    };
    if let Some(items) = node.elements() {
        return Ok(("", items));
    }
    let expected = "expected a list of tasks, or an object with the list in `items`";
    let entries = node.entries().ok_or_else(|| refused("", expected))?;
    let mut items = None;
    let mut errors = ValidationErrors::default();
    for (name, value) in entries {
        if name == "items" {
            items = Some(value.elements().ok_or_else(|| refused("/items", "expected a list of tasks"))?);
        } else {
            let pointer = format!("/{}", escapement_formats::json::escaped(&name));
            errors.add(pointer, "unknown field of a bulk request; allowed: items");
        }
    }
    match items {
        _ if !errors.is_empty() => Err(Problem::invalid(errors.into_vec())),
        Some(items) => Ok(("/items", items)),
        None => Err(refused("/items", "`items` is required")),
    }
}

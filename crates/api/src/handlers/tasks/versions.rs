//! Handlers for the versions of a task's definition.

use actix_web::HttpResponse;
use escapement_formats::json;
use escapement_responses::List;
use escapement_responses::tasks::task::Task;
use escapement_responses::tasks::version::{Rollback, TaskVersion};
use escapement_service::Caller;
use escapement_service::tasks::Occasion;
use escapement_service::tasks::versions::DefinitionVersion;
use escapement_task_files::tasks::definition_json;

use super::{expected_version, task_response};
use crate::cursor::Listing;
use crate::openapi::parameters::{IdempotencyKey, Paging, ReadConsistency, TaskInPath};
use crate::problem::Problem;
use crate::request::{Call, Content, HandlerResult};

/// The maximum number of versions in a page, because each has a whole definition.
const PAGE_MAX: usize = 100;

/// Lists the versions of a task's definition, newest first, and at most 100 in a page. The list ends at the first
/// version whose event was pruned.
#[utoipa::path(
    get, path = "/api/scheduled-tasks/{id}/versions", operation_id = "list_task_versions", tag = "tasks",
    params(
        TaskInPath,
        ("newest" = Option<u32>, Query, description = "Leave out later versions"),
        Paging,
        ReadConsistency,
    ),
    responses(
        (status = 200, description = "A page of results", body = List<TaskVersion>),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let id = call.task()?;
    let limit = parameters.limit().min(PAGE_MAX);
    let newest = parameters.number("newest", 1..=u32::MAX.into()).and_then(|it| u32::try_from(it).ok());
    let listing = Listing::new("task versions", caller.tenant()).filtered(&id.to_string());
    let resumed = parameters.cursor(|text| listing.position(text).map(u32::from_be_bytes));
    parameters.finish()?;
    let found = call.service.task_service().definitions(&caller, id, resumed.or(newest), limit + 1).await?;
    let items = found.iter().enumerate().take(limit).map(|(at, it)| TaskVersion::of(it, found.get(at + 1)));
    Ok(HttpResponse::Ok().json(List {
        items: items.collect::<Vec<_>>(),
        next_cursor: found.get(limit).map(|next| listing.cursor(&next.version.to_be_bytes())),
    }))
}

/// Saves an earlier definition of a task as its next version. It is validated and authorized like any update. A
/// paused task stays paused.
#[utoipa::path(
    post, path = "/api/scheduled-tasks/{id}/rollback", operation_id = "roll_back_task", tag = "tasks",
    params(
        TaskInPath,
        ("If-Match" = Option<String>, Header, description = "The `ETag` of the version that is to be replaced"),
        IdempotencyKey,
    ),
    request_body = Rollback,
    responses(
        (status = 200, description = "The updated task", body = Task, headers(("ETag" = String))),
        (status = 404, description = "The task or the version was not found"),
        (status = 412, description = "The version does not match"),
        (status = 422, description = "The earlier definition is no longer valid"),
    )
)]
pub(crate) async fn roll_back(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let id = call.task()?;
    let node = call.required_content(&body)?;
    let version = json::read_object(node, "a rollback", |fields, errors| {
        u32::try_from(fields.required("version", errors)?.integer(1..=u32::MAX.into(), errors)?).ok()
    });
    let caller = call.writer(Some(node))?;
    let earlier = find_version(&call, &caller, version.map_err(Problem::invalid)?).await?;
    let text = definition_json(&earlier.definition).to_string();
    let tasks = call.service.task_service();
    let checked =
        tasks.check_replacement(&caller, id, json::parse(text.as_bytes())?, Occasion::Restore).await?;
    let expected = expected_version(&call, &caller, id).await?;
    Ok(task_response(&call, HttpResponse::Ok(), tasks.update_task(&caller, id, expected, checked).await?))
}

/// One version of the task that the path names.
///
/// # Errors
/// If the caller may not read the task, or the version is not known.
pub async fn find_version(call: &Call, caller: &Caller, version: u32) -> Result<DefinitionVersion, Problem> {
    let found = call.service.task_service().definitions(caller, call.task()?, Some(version), 1).await?;
    let found = found.into_iter().find(|found| found.version == version);
    found.ok_or_else(|| Problem::not_found(format!("version {version} has been pruned or never existed")))
}

//! The upload of a file for a task's parameter.

use actix_web::HttpResponse;
use escapement_responses::tasks::uploaded_file::UploadedFile;

use super::{HandlerResult, by_name};
use crate::openapi::parameters::TaskInPath;
use crate::request::{Call, Content};

/// Stores a file for a parameter of `type: file`.
///
/// The body is the file, of at most 64 MiB. Give the response as the parameter's value to a start of this task, within
/// 12 hours.
#[utoipa::path(
    post, path = "/api/scheduled-tasks/{id}/files", operation_id = "upload_file", tag = "tasks",
    params(TaskInPath, ("filename" = Option<String>, Query, description = "The name that the execution shows")),
    request_body(content = String, content_type = "application/octet-stream"),
    responses(
        (status = 201, description = "A majority of the nodes has stored it", body = UploadedFile),
        (status = 404, description = "Task not found"),
        (status = 409, description = "Too few nodes can store it"),
        (status = 422, description = "The task takes no file, or the tenant's quota is reached"),
    )
)]
pub(crate) async fn upload(call: Call, body: Content) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let name = parameters.text("filename").unwrap_or_default();
    parameters.finish()?;
    let caller = call.writer(None)?;
    let task = by_name::task_of(&call, &caller).await?;

    let upload = call.service.task_service().upload_file(&caller, task, body.into_bytes()).await?;
    Ok(HttpResponse::Created().json(UploadedFile::new(&name, upload)))
}

/// Stores a file for a parameter of `type: file`, by the task's name.
#[utoipa::path(
    post, path = "/api/scheduled-tasks/by-name/{name}/files", operation_id = "upload_file_by_name", tag = "tasks",
    params(
        ("name" = String, Path, description = "The task's name; encode `/` as `%2F`"),
        ("filename" = Option<String>, Query, description = "The name that the execution shows"),
    ),
    request_body(content = String, content_type = "application/octet-stream"),
    responses(
        (status = 201, description = "A majority of the nodes has stored it", body = UploadedFile),
        (status = 404, description = "Task not found"),
        (status = 409, description = "Several tasks have this name, or too few nodes can store the file"),
        (status = 422, description = "The task takes no file, or the tenant's quota is reached"),
    )
)]
pub(crate) async fn upload_by_name(call: Call, body: Content) -> HandlerResult {
    upload(call, body).await
}

//! The upload of a file for a task's parameter.

use actix_web::HttpResponse;
use actix_web::web::Payload;
use escapement_domain::tasks::parameter_kinds::FILE_BYTES_MAX;
use escapement_responses::tasks::uploaded_file::UploadedFile;
use escapement_service::context::reservations::UploadSize;
use escapement_service::tasks::uploads::file_too_large;

use super::by_name;
use crate::openapi::parameters::TaskInPath;
use crate::request::{Call, HandlerResult};
use crate::streaming::{StreamedBody, content_length};

/// Stores a file for a parameter of `type: file`.
///
/// The body is the file, of at most 64 MiB. Give the response as the parameter's value to a start of this task, within
/// 12 hours. The `Content-Length` is reserved in the tenant's quota first; without one, up to 64 MiB are.
#[utoipa::path(
    post, path = "/api/scheduled-tasks/{id}/files", operation_id = "upload_file", tag = "tasks",
    params(TaskInPath, ("filename" = Option<String>, Query, description = "The name that a program gets the file under")),
    request_body(content = String, content_type = "application/octet-stream"),
    responses(
        (status = 201, description = "A majority of the nodes has stored it", body = UploadedFile),
        (status = 404, description = "Task not found"),
        (status = 409, description = "Too few nodes can store it"),
        (status = 413, description = "The file has more than 64 MiB"),
        (status = 422, description = "The task takes no file, or the tenant's quota is reached"),
    )
)]
pub(crate) async fn upload(call: Call, payload: Payload) -> HandlerResult {
    let mut body = StreamedBody::new(call.headers(), payload.into_inner(), FILE_BYTES_MAX, &file_too_large());
    let response = receive(&call, &mut body).await;
    if response.is_err() {
        body.discard().await?;
    }
    response
}

async fn receive(call: &Call, body: &mut StreamedBody) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let name = parameters.text("filename").unwrap_or_default();
    parameters.finish()?;
    let caller = call.writer(None)?;
    let task = by_name::task_of(call, &caller).await?;

    let tasks = call.service.task_service();
    let size = content_length(call.headers()).map_or(UploadSize::AtMost(u64::MAX), UploadSize::Exactly);
    let mut file = tasks.begin_upload(&caller, task, size).await?;
    while let Some(chunk) = body.chunk().await? {
        file.write(&chunk).await?;
    }
    let upload = tasks.finish_upload(file).await?;
    Ok(HttpResponse::Created().json(UploadedFile::new(&name, upload)))
}

/// Stores a file for a parameter of `type: file`, by the task's name.
#[utoipa::path(
    post, path = "/api/scheduled-tasks/by-name/{name}/files", operation_id = "upload_file_by_name", tag = "tasks",
    params(
        ("name" = String, Path, description = "The task's name; encode `/` as `%2F`"),
        ("filename" = Option<String>, Query, description = "The name that a program gets the file under"),
    ),
    request_body(content = String, content_type = "application/octet-stream"),
    responses(
        (status = 201, description = "A majority of the nodes has stored it", body = UploadedFile),
        (status = 404, description = "Task not found"),
        (status = 409, description = "Several tasks have this name, or too few nodes can store the file"),
        (status = 413, description = "The file has more than 64 MiB"),
        (status = 422, description = "The task takes no file, or the tenant's quota is reached"),
    )
)]
pub(crate) async fn upload_by_name(call: Call, payload: Payload) -> HandlerResult {
    upload(call, payload).await
}

//! Handlers for artifacts.
//!
//! Invariant: a download is never rendered by a browser, whatever its name or content.

use actix_web::HttpResponse;
use actix_web::http::header::{CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG};
use escapement_responses::List;
use escapement_responses::artifacts::Artifact;
use escapement_service::Caller;
use escapement_service::runs::executions::artifacts::{ArtifactCursor, ArtifactQuery};
use futures::TryStreamExt as _;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::cursor::Listing;
use crate::openapi::parameters::{ExecutionInPath, Paging, ReadConsistency};
use crate::request::{Call, HandlerResult, Parameters};

/// Characters that are percent-encoded in a file name (RFC 8187).
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
/// If a browser renders the file all the same, it has no origin and runs no script.
const POLICY: &str = "sandbox; default-src 'none'";

fn attempt(parameters: &mut Parameters) -> Option<u32> {
    parameters.number("attempt", 1..=u64::from(u32::MAX)).and_then(|attempt| u32::try_from(attempt).ok())
}

/// Lists the artifacts of an execution's attempts. For a workflow's execution, lists those of its steps.
#[utoipa::path(
    get, path = "/api/executions/{id}/artifacts", operation_id = "list_artifacts", tag = "executions",
    params(
        ExecutionInPath,
        ("attempt" = Option<u32>, Query, description = "Filter by attempt; in a workflow, by the attempt of each step"),
        Paging,
        ReadConsistency,
    ),
    responses(
        (status = 200, description = "A page of results", body = List<Artifact>),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let id = call.execution()?;
    let attempt = attempt(&mut parameters);
    let limit = parameters.limit();
    let listing = Listing::new("artifacts", caller.tenant()).filtered(&format!("{id} {attempt:?}"));
    let after = parameters.cursor(|text| listing.position(text).map(decode_cursor));
    parameters.finish()?;
    let page = call
        .service
        .execution_service()
        .artifacts(&caller, id, ArtifactQuery { attempt, after, limit })
        .await?;
    Ok(HttpResponse::Ok().json(List {
        items: page.items.iter().map(Artifact::from).collect::<Vec<_>>(),
        next_cursor: page.next.map(|next| listing.cursor(next.map(u32::to_be_bytes).as_flattened())),
    }))
}

fn decode_cursor(bytes: [u8; 16]) -> ArtifactCursor {
    let (fields, _) = bytes.as_chunks::<4>();
    std::array::from_fn(|at| u32::from_be_bytes(fields[at]))
}

/// Downloads an artifact, from whichever node has it. The content is verified against the digest in the log
/// while it is sent: if it does not match, the response is aborted before its last bytes.
#[utoipa::path(
    get, path = "/api/executions/{id}/artifacts/content", operation_id = "download_artifact", tag = "executions",
    params(
        ("id" = String, Path, description = "The artifact's `execution_id`"),
        ("path" = String, Query, description = "The artifact's `path`"),
        ("attempt" = Option<u32>, Query, description = "The attempt (default: the latest that kept this path)"),
        ReadConsistency,
    ),
    responses(
        (status = 200, description = "The file", body = Vec<u8>, content_type = "application/octet-stream"),
        (status = 404, description = "Not found, or expired"),
    )
)]
pub(crate) async fn download(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    respond_with_file(&call, &caller, parameters).await
}

/// Responds with the artifact that the query names.
pub async fn respond_with_file(call: &Call, caller: &Caller, mut parameters: Parameters) -> HandlerResult {
    let attempt = attempt(&mut parameters);
    let path = parameters.text("path").unwrap_or_default();
    if path.is_empty() {
        parameters.refuse("path", "`path` is required");
    }
    parameters.finish()?;
    let executions = call.service.execution_service();
    let (view, content) = executions.open_artifact(caller, call.execution()?, attempt, &path).await?;
    let execution = view.key.execution;
    let content = content
        .inspect_err(move |error| tracing::warn!(%execution, %error, "aborted the download of an artifact"));
    let name = utf8_percent_encode(path.rsplit('/').next().unwrap_or(&path), ESCAPED);
    Ok(HttpResponse::Ok()
        .insert_header((CONTENT_TYPE, "application/octet-stream"))
        .insert_header((
            CONTENT_DISPOSITION,
            format!("attachment; filename=\"{name}\"; filename*=UTF-8''{name}"),
        ))
        .insert_header((CONTENT_SECURITY_POLICY, POLICY))
        .insert_header((ETAG, format!("\"{}\"", view.artifact.sha256)))
        .streaming(content))
}

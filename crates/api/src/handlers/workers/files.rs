//! The completion of an attempt together with its files, as a multipart form.

use std::convert::Infallible;

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use actix_web::http::header::{CONTENT_TYPE, HeaderMap};
use actix_web::web::{Bytes, Payload};
use escapement_domain::command::AttemptOutcome;
use escapement_executor::LeaseToken;
use escapement_formats::json::{self, ValidationError, shown};
use escapement_responses::executions::Execution;
use escapement_security::TokenError;
use escapement_service::agents::gateway::Delivery;
use escapement_service::workers::input;
use futures::channel::mpsc;
use futures::{SinkExt as _, StreamExt as _, TryStreamExt as _, stream};
use multer::{Constraints, Multipart, SizeLimit};
use utoipa::ToSchema;

use crate::handlers::executions::execution_response;
use crate::openapi::parameters::{ExecutionInPath, IdempotencyKey};
use crate::problem::Problem;
use crate::request::{BODY_TIMEOUT, Report};
use crate::router::BODY_BYTES_MAX;

/// Bytes of a whole request.
pub(crate) const FORM_BYTES_MAX: usize = 64 << 20;

/// A completion with files. The `filename` of each is its path among the attempt's artifacts.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only describes the request")]
struct CompletionWithFiles {
    /// The first part: the JSON of a completion, with the outcome `succeeded` or `failed`.
    completion: String,
    /// `JUnit` XML reports.
    #[schema(value_type = Option<Vec<String>>)]
    junit: Vec<String>,
    /// Other files.
    #[schema(value_type = Option<Vec<String>>)]
    artifact: Vec<String>,
}

fn invalid(pointer: &str, detail: impl Into<String>) -> Problem {
    Problem::invalid(vec![ValidationError { pointer: pointer.into(), detail: detail.into() }])
}

fn too_large() -> Problem {
    Problem::too_large(&format!(
        "a completion may have {} MiB with its files, and those at most execution.artifact_bytes",
        FORM_BYTES_MAX >> 20
    ))
}

fn unreadable(error: &multer::Error) -> Problem {
    match error {
        multer::Error::FieldSizeExceeded { .. } => invalid("/completion", "the part is too large"),
        error => invalid("", format!("cannot read the form: {error}")),
    }
}

fn form<'f>(
    headers: &HeaderMap,
    body: impl futures::Stream<Item = Bytes> + Send + 'f,
) -> Result<Multipart<'f>, Problem> {
    let content_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let boundary = multer::parse_boundary(content_type).map_err(|_| {
        Problem::unsupported("the body must be a form: send Content-Type: multipart/form-data")
    })?;
    let limits =
        Constraints::new().size_limit(SizeLimit::new().for_field("completion", BODY_BYTES_MAX as u64));
    Ok(Multipart::with_constraints(body.map(Ok::<_, Infallible>), boundary, limits))
}

async fn completion_in(form: &mut Multipart<'_>) -> Result<Bytes, Problem> {
    let first = form.next_field().await.map_err(|error| unreadable(&error))?;
    let first = first.filter(|part| part.name() == Some("completion"));
    let first = first.ok_or_else(|| invalid("/completion", "the first part must be `completion`"))?;
    first.bytes().await.map_err(|error| unreadable(&error))
}

/// The lease token of a target at the start of a form.
pub(crate) async fn lease_token_in(headers: &HeaderMap, start: Bytes) -> Option<LeaseToken> {
    let completion = completion_in(&mut form(headers, stream::iter([start])).ok()?).await.ok()?;
    input::lease_token(json::parse(&completion).ok()?)
}

/// Completes an attempt, and keeps files as its artifacts.
///
/// Failed cases in its test reports fail the attempt, and are the `retry_items` of the next one unless the
/// completion has `failed_items`. The request may have 64 MiB.
#[utoipa::path(
    post, path = "/api/executions/{id}/complete-with-files", operation_id = "complete_attempt_with_files", tag = "workers",
    params(ExecutionInPath, IdempotencyKey),
    request_body(content = CompletionWithFiles, content_type = "multipart/form-data"),
    responses(
        (status = 200, description = "The execution", body = Execution),
        (status = 401, description = "Neither a token nor a target's lease token was sent"),
        (status = 404, description = "Execution not found"),
        (status = 409, description = "The attempt has already ended or is held by another worker"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn complete(report: Report, mut payload: Payload) -> Result<HttpResponse, Problem> {
    // The parser needs a stream that is `Send`, and the payload is not.
    let (mut sender, chunks) = mpsc::channel(0);
    let receiving = async move {
        let (mut bytes, stalled) = (0, |status| Problem::of_status(status, &HeaderMap::new()));
        loop {
            let chunk = tokio::time::timeout(BODY_TIMEOUT, payload.next()).await;
            let Some(chunk) = chunk.map_err(|_| stalled(StatusCode::REQUEST_TIMEOUT))? else { return Ok(()) };
            let chunk = chunk.map_err(|_| stalled(StatusCode::BAD_REQUEST))?;
            bytes += chunk.len();
            if bytes > FORM_BYTES_MAX {
                return Err(too_large());
            }
            // The rest of a refused form is read too, so that its sender gets the response.
            let _ = sender.send(chunk).await;
        }
    };
    let (received, response) = futures::join!(receiving, complete_from(&report, chunks));
    response.or_else(|problem| received.and(Err(problem)))
}

async fn complete_from(report: &Report, chunks: mpsc::Receiver<Bytes>) -> Result<HttpResponse, Problem> {
    let (call, workers) = (&report.call, report.call.service.worker_service());
    let opened = async {
        let mut form = form(call.headers(), chunks)?;
        Ok::<_, Problem>((completion_in(&mut form).await?, form))
    };
    let opened = opened.await;
    let target = opened.as_ref().ok().and_then(|(text, _)| input::lease_token(json::parse(text).ok()?));
    if report.is_anonymous && target.is_none() {
        // An unauthenticated caller learns nothing else.
        return Err(TokenError::Missing.into());
    }
    call.parameters()?.finish()?;
    let ((text, form), id) = (opened?, call.execution()?);
    let node = json::parse(&text)?;
    let input::Completion { token, outcome } =
        input::completion_within(node, workers.result_bytes_max(id).await?).map_err(Problem::invalid)?;
    if matches!(outcome, AttemptOutcome::HandedBack | AttemptOutcome::NotStarted) {
        return Err(invalid("/outcome", "only the outcomes `succeeded` and `failed` can have files"));
    }
    let has_items = node.field("failed_items").is_some_and(|items| items.elements().is_some());
    let (row, caller) = if let Some(token) = target {
        let delivery = receive(form, has_items, workers.begin_target_delivery(id, token).await?).await?;
        workers.target_completes_with(call.correlation_id(), id, token, outcome, delivery).await?
    } else {
        let caller = call.writer(Some(node))?;
        let delivery = receive(form, has_items, workers.begin_delivery(&caller, id, token).await?).await?;
        (workers.complete_attempt_with(&caller, id, token, outcome, delivery).await?, caller)
    };
    Ok(HttpResponse::Ok().json(execution_response(call, &caller, &row)))
}

/// Stores the remaining parts, unless the attempt has ended.
async fn receive(
    mut form: Multipart<'_>,
    has_items: bool,
    delivery: Option<Delivery>,
) -> Result<Option<Delivery>, Problem> {
    let Some(mut delivery) = delivery else { return Ok(None) };
    if has_items {
        delivery.use_own_items();
    }
    let mut bytes_left = delivery.bytes_max;
    while let Some(part) = form.next_field().await.map_err(|error| unreadable(&error))? {
        let is_report = match part.name().unwrap_or_default() {
            "junit" => true,
            "artifact" => false,
            other => {
                return Err(invalid(
                    "",
                    format!("expected a part `junit` or `artifact`, got `{}`", shown(other)),
                ));
            }
        };
        let path = part.file_name().ok_or_else(|| invalid("", "each file needs a `filename`"))?.to_owned();
        delivery.check(&path)?;
        let mut refusal = None;
        let content = part.into_stream().map(|chunk| {
            let chunk = chunk.map_err(|error| unreadable(&error)).and_then(|chunk| {
                bytes_left = bytes_left.checked_sub(chunk.len() as u64).ok_or_else(too_large)?;
                Ok(chunk)
            });
            chunk.map_err(|problem| refusal.insert(problem).detail().to_owned())
        });
        let kept = delivery.keep(&path, is_report, content.boxed()).await;
        kept.map_err(|error| refusal.unwrap_or_else(|| Problem::not_ready(&error)))?;
    }
    Ok(Some(delivery))
}

//! The completion of an attempt together with its files, as a multipart form.

use actix_web::HttpResponse;
use actix_web::dev::Payload;
use actix_web::http::header::HeaderMap;
use actix_web::web::{self, Bytes};
use escapement_domain::messages::command::AttemptOutcome;
use escapement_executor::LeaseToken;
use escapement_formats::json::{self, ValidationError, shown};
use escapement_responses::executions::Execution;
use escapement_security::TokenError;
use escapement_service::workers::agents::gateway::Delivery;
use escapement_service::workers::input;
use futures::channel::mpsc;
use futures::{SinkExt as _, StreamExt as _};
use utoipa::ToSchema;

use crate::handlers::runs::executions::job_response;
use crate::openapi::parameters::{ExecutionInPath, IdempotencyKey};
use crate::problem::Problem;
use crate::request::{HandlerResult, Report};
use crate::router::BODY_BYTES_MAX;
use crate::streaming::{StreamedBody, StreamedForm, form_boundary};

/// Bytes of a whole request.
const FORM_BYTES_MAX: usize = 64 << 20;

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

fn too_large() -> String {
    format!(
        "a completion may have {} MiB with its files, and those at most execution.artifact_bytes",
        FORM_BYTES_MAX >> 20
    )
}

fn form(headers: &HeaderMap, payload: Payload) -> Result<StreamedForm, Problem> {
    let boundary = form_boundary(headers).ok_or_else(|| {
        Problem::unsupported("the body must be a form: send Content-Type: multipart/form-data")
    })?;
    Ok(StreamedForm::new(StreamedBody::new(headers, payload, FORM_BYTES_MAX, &too_large()), boundary))
}

async fn completion_in(form: &mut StreamedForm) -> Result<Bytes, Problem> {
    if form.next_part().await?.is_none_or(|first| first.name != "completion") {
        return Err(invalid("/completion", "the first part must be `completion`"));
    }
    form.content(BODY_BYTES_MAX).await?.ok_or_else(|| invalid("/completion", "the part is too large"))
}

/// The lease token of a target at the start of a form.
pub(crate) async fn lease_token_in(headers: &HeaderMap, start: Bytes) -> Option<LeaseToken> {
    let completion = completion_in(&mut form(headers, Payload::from(start)).ok()?).await.ok()?;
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
pub(crate) async fn complete(report: Report, payload: web::Payload) -> HandlerResult {
    let mut form = match form(report.call.headers(), payload.into_inner()) {
        Ok(form) => form,
        Err(_) if report.is_anonymous => return Err(TokenError::Missing.into()),
        Err(problem) => return report.call.parameters()?.finish().and(Err(problem)),
    };
    let response = complete_from(&report, &mut form).await;
    let received = form.discard().await;
    response.or_else(|problem| received.and(Err(problem)))
}

async fn complete_from(report: &Report, form: &mut StreamedForm) -> HandlerResult {
    let (call, workers) = (&report.call, report.call.service.worker_service());
    let text = completion_in(form).await;
    let target = text.as_ref().ok().and_then(|text| input::lease_token(json::parse(text).ok()?));
    if report.is_anonymous && target.is_none() {
        // An unauthenticated caller learns nothing else.
        return Err(TokenError::Missing.into());
    }
    call.parameters()?.finish()?;
    let text = text?;
    let id = call.execution()?;
    let node = json::parse(&text)?;
    let input::Completion { token, outcome } =
        input::completion(node, workers.result_bytes_max(id).await?).map_err(Problem::invalid)?;
    if matches!(outcome, AttemptOutcome::HandedBack | AttemptOutcome::NotStarted) {
        return Err(invalid("/outcome", "only the outcomes `succeeded` and `failed` can have files"));
    }
    let has_items = node.field("failed_items").is_some_and(|items| items.elements().is_some());
    let (row, caller) = if let Some(token) = target {
        let delivery =
            receive(form, has_items, call.service.callback_service().begin_target_delivery(id, token).await?)
                .await?;
        call.service
            .callback_service()
            .target_completes(call.correlation_id(), id, token, outcome, delivery)
            .await?
    } else {
        let caller = call.writer(Some(node))?;
        let delivery = receive(form, has_items, workers.begin_delivery(&caller, id, token).await?).await?;
        (workers.complete_attempt(&caller, id, token, outcome, delivery).await?, caller)
    };
    Ok(HttpResponse::Ok().json(job_response(call, &caller, &row)))
}

/// Stores the remaining parts, unless the attempt has ended.
async fn receive(
    form: &mut StreamedForm,
    has_items: bool,
    delivery: Option<Delivery>,
) -> Result<Option<Delivery>, Problem> {
    let Some(mut delivery) = delivery else { return Ok(None) };
    if has_items {
        delivery.use_own_items();
    }
    let mut bytes_left = delivery.bytes_max;
    while let Some(part) = form.next_part().await? {
        let is_report = match part.name.as_str() {
            "junit" => true,
            "artifact" => false,
            other => {
                return Err(invalid(
                    "",
                    format!("expected a part `junit` or `artifact`, got `{}`", shown(other)),
                ));
            }
        };
        let path = part.file_name.ok_or_else(|| invalid("", "each file needs a `filename`"))?;
        delivery.check(&path)?;

        // The delivery needs a stream that is `Send`, and the form is not.
        let (mut sender, content) = mpsc::channel(0);
        let reading = async {
            let read = pass_on(form, &mut bytes_left, &mut sender).await;
            if let Err(problem) = &read {
                // Otherwise the file would look complete.
                let _ = sender.send(Err(problem.detail().to_owned())).await;
            }
            sender.close_channel();
            read
        };
        let (read, kept) = futures::join!(reading, delivery.keep(&path, is_report, content.boxed()));
        read?;
        kept.map_err(|error| Problem::not_ready(&error))?;
    }
    Ok(Some(delivery))
}

/// Sends the content of the current part, until it ends or its receiver fails.
async fn pass_on(
    form: &mut StreamedForm,
    bytes_left: &mut u64,
    sender: &mut mpsc::Sender<Result<Bytes, String>>,
) -> Result<(), Problem> {
    while let Some(chunk) = form.chunk().await? {
        let left = bytes_left.checked_sub(chunk.len() as u64);
        *bytes_left = left.ok_or_else(|| Problem::too_large(&too_large()))?;
        if sender.send(Ok(chunk)).await.is_err() {
            break;
        }
    }
    Ok(())
}

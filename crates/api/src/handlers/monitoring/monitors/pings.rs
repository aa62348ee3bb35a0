//! Pings from jobs that run elsewhere, compatible with the pinging API of Healthchecks.
//!
//! The key in a URL is its credential. With a UUID or a tenant's ping key, responses have the plain texts of
//! Healthchecks, which its clients compare. With any other key they are problems, so that a wrong key looks like
//! an unknown path. Unknown query parameters are ignored, because a ping must not be lost to a cache buster.

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use actix_web::http::header::ACCESS_CONTROL_ALLOW_ORIGIN;
use actix_web::web::Payload;
use escapement_base::identifier::TaskId;
use escapement_service::ServiceError;
use escapement_service::monitoring::monitors::pings::Signal;
use escapement_service::monitoring::monitors::{
    PING_BODY_BYTES_MAX, PingReport, TENANT_KEY_LENGTH, ping_caller,
};

use super::{body, ping_keys};
use crate::middleware::entry::VerbatimError;
use crate::problem::Problem;
use crate::request::{Call, HandlerResult, Report};

/// The length of a UUID with hyphens.
const UUID_LENGTH: usize = 36;
/// The longest slug.
const SLUG_LENGTH_MAX: usize = 256;

/// Why a ping is not recorded.
enum PingError {
    /// The signal is unknown, or the path has too many or too few segments for its key.
    UnknownPath,
    /// The exit status is above 255, or the slug has a character that is not allowed.
    InvalidUrl,
    InvalidRunId,
    Other(Problem),
    Service(ServiceError),
}

impl From<ServiceError> for PingError {
    fn from(error: ServiceError) -> Self {
        Self::Service(error)
    }
}

/// Reads a signal; `None` is a log message.
fn signal_of(segments: &[&str]) -> Result<Option<Signal>, PingError> {
    Ok(Some(match segments {
        [] => Signal::Succeeded,
        ["start"] => Signal::Started,
        ["fail"] => Signal::Failed { code: None },
        ["log"] => return Ok(None),
        [code] if code.bytes().all(|byte| byte.is_ascii_digit()) => match code.parse() {
            Ok(0) => Signal::Succeeded,
            Ok(code) => Signal::Failed { code: Some(code) },
            Err(_) => return Err(PingError::InvalidUrl),
        },
        _ => return Err(PingError::UnknownPath),
    }))
}

fn is_slug(text: &str) -> bool {
    text.len() <= SLUG_LENGTH_MAX
        && text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_'))
}

/// Records a ping, and returns whether it created its monitor.
async fn record(call: &Call, payload: Payload) -> Result<bool, PingError> {
    let monitors = call.service.monitor_service();
    let target = monitors.ping_target(call.segment("key"), ping_keys::secret(call).as_ref()).await?;
    let caller = ping_caller(&target.tenant, call.correlation_id());
    let mut parameters = call.parameters().map_err(PingError::Other)?;
    // A run id is a UUID like any other identifier.
    let run_id = parameters.text("rid").map(|text| text.parse().map(|TaskId(id)| id)).transpose();
    let run_id = run_id.map_err(|_| PingError::InvalidRunId)?;
    let segments: Vec<&str> =
        [call.segment("slug"), call.segment("signal")].into_iter().filter(|part| !part.is_empty()).collect();
    let (signal, (task, is_new)) = match (target.task, &segments[..]) {
        (Some(task), rest) => (signal_of(rest)?, (task, false)),
        (None, [slug, rest @ ..]) if is_slug(slug) => {
            let create = parameters.text("create").is_some_and(|create| create == "1");
            (signal_of(rest)?, monitors.monitor_with_slug(&caller, slug, create).await?)
        }
        (None, []) => return Err(PingError::UnknownPath),
        (None, _) => return Err(PingError::InvalidUrl),
    };
    let output = body::tail_of(payload).await;
    monitors.record_ping(&caller, task, PingReport { signal, run_id, output: &output }).await?;
    Ok(is_new)
}

async fn respond(call: &Call, payload: Payload) -> HandlerResult {
    let is_healthchecks = matches!(call.segment("key").len(), UUID_LENGTH | TENANT_KEY_LENGTH);
    let (status, text) = match record(call, payload).await {
        Ok(true) => (StatusCode::CREATED, "Created"),
        Ok(false) => (StatusCode::OK, if is_healthchecks { "OK" } else { "OK\n" }),
        Err(
            PingError::UnknownPath | PingError::InvalidUrl | PingError::Service(ServiceError::NoSuchTask),
        ) if !is_healthchecks => {
            return Err(Problem::not_found("no such endpoint"));
        }
        Err(PingError::UnknownPath | PingError::Service(ServiceError::NoSuchTask)) => {
            (StatusCode::NOT_FOUND, "not found")
        }
        Err(PingError::InvalidUrl) => (StatusCode::BAD_REQUEST, "invalid url format"),
        Err(PingError::InvalidRunId) => (StatusCode::BAD_REQUEST, "invalid uuid format"),
        Err(PingError::Service(ServiceError::SeveralNamed { .. })) => {
            (StatusCode::CONFLICT, "ambiguous slug")
        }
        Err(PingError::Service(error)) => return Err(error.into()),
        Err(PingError::Other(problem)) => return Err(problem),
    };
    let mut response = HttpResponse::build(status)
        .content_type("text/plain; charset=utf-8")
        .insert_header(("Ping-Body-Limit", PING_BODY_BYTES_MAX))
        .insert_header((ACCESS_CONTROL_ALLOW_ORIGIN, "*"))
        .body(text);
    response.extensions_mut().insert(VerbatimError);
    Ok(response)
}

/// Reports that a job which runs elsewhere has succeeded. The end of the body is stored as its result.
#[utoipa::path(
    post, path = "/ping/{key}", operation_id = "ping", tag = "pings",
    params(
        ("key" = String, Path, description = "The key from the ping URL"),
        ("rid" = Option<String>, Query, description = "A UUID that pairs a start with its end"),
    ),
    responses(
        (status = 200, description = "The ping was recorded", body = String),
        (status = 400, description = "Invalid exit code, slug or `rid`", body = String),
        (status = 404, description = "Unknown key, slug or signal", body = String),
    )
)]
pub(crate) async fn ping(report: Report, payload: Payload) -> HandlerResult {
    respond(&report.call, payload).await
}

/// Reports success, for clients that can only send `GET` or `HEAD`.
#[utoipa::path(
    get, path = "/ping/{key}", operation_id = "ping_by_reading", tag = "pings",
    params(
        ("key" = String, Path, description = "The key from the ping URL"),
        ("rid" = Option<String>, Query, description = "A UUID that pairs a start with its end"),
    ),
    responses(
        (status = 200, description = "The ping was recorded", body = String),
        (status = 400, description = "Invalid exit code, slug or `rid`", body = String),
        (status = 404, description = "Unknown key, slug or signal", body = String),
    )
)]
pub(crate) async fn ping_by_reading(report: Report, payload: Payload) -> HandlerResult {
    respond(&report.call, payload).await
}

/// Reports a start, a failure, a log message or an exit code. After a tenant's ping key, reports the success of
/// the monitor with that slug.
#[utoipa::path(
    post, path = "/ping/{key}/{signal}", operation_id = "ping_signal", tag = "pings",
    params(
        ("key" = String, Path, description = "The key from the ping URL, or the tenant's ping key"),
        ("signal" = String, Path, description = "`start`, `fail`, `log`, or an exit code from 0 to 255; after a tenant's ping key, a slug", example = "start"),
        ("rid" = Option<String>, Query, description = "A UUID that pairs a start with its end"),
        ("create" = Option<String>, Query, description = "With a slug, `1` creates a missing monitor"),
    ),
    responses(
        (status = 200, description = "The ping was recorded", body = String),
        (status = 201, description = "The monitor was created, and the ping was recorded", body = String),
        (status = 400, description = "Invalid exit code, slug or `rid`", body = String),
        (status = 404, description = "Unknown key, slug or signal", body = String),
        (status = 409, description = "The slug is ambiguous", body = String),
    )
)]
pub(crate) async fn signal(report: Report, payload: Payload) -> HandlerResult {
    respond(&report.call, payload).await
}

/// Reports a signal, for clients that can only send `GET` or `HEAD`.
#[utoipa::path(
    get, path = "/ping/{key}/{signal}", operation_id = "ping_signal_by_reading", tag = "pings",
    params(
        ("key" = String, Path, description = "The key from the ping URL, or the tenant's ping key"),
        ("signal" = String, Path, description = "`start`, `fail`, `log`, or an exit code from 0 to 255; after a tenant's ping key, a slug", example = "start"),
        ("rid" = Option<String>, Query, description = "A UUID that pairs a start with its end"),
        ("create" = Option<String>, Query, description = "With a slug, `1` creates a missing monitor"),
    ),
    responses(
        (status = 200, description = "The ping was recorded", body = String),
        (status = 201, description = "The monitor was created, and the ping was recorded", body = String),
        (status = 400, description = "Invalid exit code, slug or `rid`", body = String),
        (status = 404, description = "Unknown key, slug or signal", body = String),
        (status = 409, description = "The slug is ambiguous", body = String),
    )
)]
pub(crate) async fn signal_by_reading(report: Report, payload: Payload) -> HandlerResult {
    respond(&report.call, payload).await
}

/// Reports a start, a failure, a log message or an exit code for the monitor with a slug.
#[utoipa::path(
    post, path = "/ping/{key}/{slug}/{signal}", operation_id = "ping_slug_signal", tag = "pings",
    params(
        ("key" = String, Path, description = "The tenant's ping key"),
        ("slug" = String, Path, description = "The monitor's slug"),
        ("signal" = String, Path, description = "`start`, `fail`, `log`, or an exit code from 0 to 255", example = "start"),
        ("rid" = Option<String>, Query, description = "A UUID that pairs a start with its end"),
        ("create" = Option<String>, Query, description = "With a slug, `1` creates a missing monitor"),
    ),
    responses(
        (status = 200, description = "The ping was recorded", body = String),
        (status = 201, description = "The monitor was created, and the ping was recorded", body = String),
        (status = 400, description = "Invalid exit code, slug or `rid`", body = String),
        (status = 404, description = "Unknown key, slug or signal", body = String),
        (status = 409, description = "The slug is ambiguous", body = String),
    )
)]
pub(crate) async fn slug_signal(report: Report, payload: Payload) -> HandlerResult {
    respond(&report.call, payload).await
}

/// Reports a signal by slug, for clients that can only send `GET` or `HEAD`.
#[utoipa::path(
    get, path = "/ping/{key}/{slug}/{signal}", operation_id = "ping_slug_signal_by_reading", tag = "pings",
    params(
        ("key" = String, Path, description = "The tenant's ping key"),
        ("slug" = String, Path, description = "The monitor's slug"),
        ("signal" = String, Path, description = "`start`, `fail`, `log`, or an exit code from 0 to 255", example = "start"),
        ("rid" = Option<String>, Query, description = "A UUID that pairs a start with its end"),
        ("create" = Option<String>, Query, description = "With a slug, `1` creates a missing monitor"),
    ),
    responses(
        (status = 200, description = "The ping was recorded", body = String),
        (status = 201, description = "The monitor was created, and the ping was recorded", body = String),
        (status = 400, description = "Invalid exit code, slug or `rid`", body = String),
        (status = 404, description = "Unknown key, slug or signal", body = String),
        (status = 409, description = "The slug is ambiguous", body = String),
    )
)]
pub(crate) async fn slug_signal_by_reading(report: Report, payload: Payload) -> HandlerResult {
    respond(&report.call, payload).await
}

//! Builds the request for a target: the task's method, URL, headers and body, plus the scheduler's headers.
//!
//! Does not contain: connections or egress checks.

use std::borrow::Cow;
use std::fmt::Write as _;

use bytes::Bytes;
use escapement_actors::ports::AttemptOrder;
use escapement_domain::tasks::action::HttpAction;
use escapement_domain::tasks::body_format::BodyFormat;
use escapement_telemetry::traceparent;
use http_body_util::Full;
use hyper::Method;
use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use super::super::callbacks::CallbackGuard;
use super::super::items;
use super::super::output::Transcript;
use super::target::Target;

/// The default `User-Agent`.
const USER_AGENT: &str = concat!("escapement/", env!("CARGO_PKG_VERSION"));
/// Maximum number of headers added to the task's.
const OWN_HEADERS_MAX: usize = 16;
/// Headers that identify the attempt, sent with every call.
static ATTEMPT_HEADERS: [HeaderName; 7] = [
    HeaderName::from_static("idempotency-key"),
    HeaderName::from_static("escapement-task-id"),
    HeaderName::from_static("escapement-execution-id"),
    HeaderName::from_static("escapement-attempt"),
    HeaderName::from_static("escapement-scheduled-at"),
    HeaderName::from_static("escapement-fencing-token"),
    HeaderName::from_static("traceparent"),
];
/// Buffer capacity for their values.
const ATTEMPT_HEADERS_BYTES: usize = 256;
const OWNER: HeaderName = HeaderName::from_static("escapement-owner");
const REQUESTED_BY: HeaderName = HeaderName::from_static("escapement-requested-by");
/// Bytes to percent-encode in a header value: control characters and `%`.
const HEADER_ENCODE_SET: AsciiSet = CONTROLS.add(b'%');
/// Headers that the connection needs; a task cannot set them.
const CONNECTION_HEADERS: [HeaderName; 7] = [
    header::HOST,
    header::CONTENT_LENGTH,
    header::TRANSFER_ENCODING,
    header::CONNECTION,
    header::UPGRADE,
    header::TE,
    header::TRAILER,
];

/// A request without its URL, which each HTTP version encodes differently.
pub(super) type Request = hyper::Request<Full<Bytes>>;

/// Builds an attempt's request. Credentials in the URL are sent as Basic authentication, unless the task sets
/// `Authorization`.
pub(super) fn request(
    order: &AttemptOrder,
    action: &HttpAction,
    target: &Target,
    expected: Option<&CallbackGuard>,
    transcript: &Transcript,
) -> Result<Request, String> {
    let method = action.method.parse().map_err(|_| format!("`{}` is not an HTTP method", action.method))?;
    let body = body(order, action, &method, transcript);
    let mut headers = headers(order, action, expected, &method, body.as_deref(), transcript)?;
    if let Some(credentials) = &target.credentials {
        headers.entry(header::AUTHORIZATION).or_insert(credentials.clone());
    }
    headers.entry(header::ACCEPT).or_insert(const { HeaderValue::from_static("*/*") });
    headers.entry(header::USER_AGENT).or_insert(const { HeaderValue::from_static(USER_AGENT) });
    let mut request = Request::new(Full::from(body.unwrap_or_default()));
    (*request.method_mut(), *request.headers_mut()) = (method, headers);
    Ok(request)
}

/// Whether requests of this method have content, even if it is empty (RFC 9110, 8.6).
fn has_content(method: &Method) -> bool {
    matches!(*method, Method::POST | Method::PUT | Method::PATCH)
}

/// The task's body, plus the items to retry, if any. A string is sent verbatim if the task declares a content
/// type other than JSON, such as a form, XML or plain text.
fn body(
    order: &AttemptOrder,
    action: &HttpAction,
    method: &Method,
    transcript: &Transcript,
) -> Option<String> {
    let is_json = BodyFormat::of(action) == BodyFormat::Json;
    let json = with_items(order, action, has_content(method) && is_json, transcript)?;
    if is_json { Some(json) } else { Some(serde_json::from_str(&json).unwrap_or(json)) }
}

fn with_items(
    order: &AttemptOrder,
    action: &HttpAction,
    accepts_body: bool,
    transcript: &Transcript,
) -> Option<String> {
    let items = order.retry_items.as_ref().filter(|items| items.trim_end() != "[]");
    let Some(items) = items else { return action.body.clone() };
    let accepts_body = accepts_body || action.body.is_some();
    let body = items::in_body(action.body.as_deref(), items).filter(|_| accepts_body);
    if body.is_none() {
        transcript.system("previously failed items are not sent: the task's body is not a JSON object");
    }
    body.or_else(|| action.body.clone())
}

/// Percent-encodes `%` and everything that is not printable ASCII, for use in a header.
fn encoded(text: &str) -> Cow<'_, str> {
    utf8_percent_encode(text, &HEADER_ENCODE_SET).into()
}

/// Adds the headers [`ATTEMPT_HEADERS`], whose values share one allocation.
fn put_attempt(order: &AttemptOrder, headers: &mut HeaderMap) -> Result<(), String> {
    let AttemptOrder { execution, task, attempt, scheduled_at, fencing_token, .. } = order;
    let parent = traceparent(&order.correlation_id, *execution, *attempt);
    let mut lines = String::with_capacity(ATTEMPT_HEADERS_BYTES);
    // Writing into a string does not fail.
    let _ = write!(
        lines,
        "{execution}\n{task}\n{execution}\n{attempt}\n{scheduled_at}\n{fencing_token}\n{parent}"
    );
    let lines = Bytes::from(lines);
    for (name, line) in ATTEMPT_HEADERS.iter().zip(lines.split(|byte| *byte == b'\n')) {
        let value = HeaderValue::from_maybe_shared(lines.slice_ref(line));
        headers.insert(name, value.map_err(|_| format!("the header {name} cannot be sent"))?);
    }
    Ok(())
}

/// The headers of an attempt: the task's, then the scheduler's, which take precedence.
fn headers(
    order: &AttemptOrder,
    action: &HttpAction,
    expected: Option<&CallbackGuard>,
    method: &Method,
    body: Option<&str>,
    transcript: &Transcript,
) -> Result<HeaderMap, String> {
    let subjects = [(OWNER, Some(&order.owner)), (REQUESTED_BY, order.requested_by.as_ref())];
    let mut headers = HeaderMap::with_capacity(OWN_HEADERS_MAX + action.headers.len());
    for (name, value) in &action.headers {
        let name: HeaderName = name.parse().map_err(|_| format!("`{name}` is not a valid header name"))?;
        let is_own = ATTEMPT_HEADERS.contains(&name) || name.as_str().starts_with("escapement-");
        let is_connection = CONNECTION_HEADERS.contains(&name) || name.as_str().starts_with("proxy-");
        if is_own || is_connection {
            transcript.system(format!("the task's header {name} is not sent: the scheduler sets it"));
            continue;
        }
        let value: HeaderValue =
            value.parse().map_err(|_| format!("the value of the header {name} cannot be sent"))?;
        headers.append(name, value);
    }
    if body.is_some() {
        headers.entry(header::CONTENT_TYPE).or_insert(HeaderValue::from_static("application/json"));
    }
    if has_content(method) && body.is_none_or(str::is_empty) {
        // The client omits it for an empty body, and some servers then respond with 411.
        headers.insert(header::CONTENT_LENGTH, HeaderValue::from_static("0"));
    }
    let callback_headers = expected.map(|expected| {
        [
            ("escapement-lease-token", expected.token().to_string()),
            ("escapement-callback-url", expected.url()),
        ]
    });
    put_attempt(order, &mut headers)?;
    for (name, value) in callback_headers.into_iter().flatten() {
        let value = HeaderValue::from_str(&value).map_err(|_| format!("the header {name} cannot be sent"))?;
        headers.insert(HeaderName::from_static(name), value);
    }
    for (name, subject) in subjects {
        // A subject may contain characters that a header cannot.
        let value = subject
            .filter(|subject| !subject.is_empty())
            .and_then(|subject| HeaderValue::from_str(&encoded(subject)).ok());
        value.into_iter().for_each(|value| drop(headers.insert(&name, value)));
    }
    Ok(headers)
}

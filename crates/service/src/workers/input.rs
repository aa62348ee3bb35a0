//! Validates requests from external workers: leases, heartbeats, progress and completions.

use std::ops::RangeInclusive;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::limits::{
    ERROR_BYTES_MAX, FAILED_ITEMS_BYTES_MAX, LEASE_MAX, LEASE_MIN, LEASES_PER_COMMAND_MAX,
    PROGRESS_BYTES_MAX, RETRY_AFTER_MAX,
};
use escapement_base::timestamp::Span;
use escapement_domain::executions::failure::{Failure, FailureClass};
use escapement_domain::messages::command::AttemptOutcome;
use escapement_domain::tasks::sealed::Sealed;
use escapement_executor::LeaseToken;
use escapement_formats::json::read::{self, Reader};
use escapement_formats::json::{Field, Node, ValidationError, ValidationErrors, request_body, string_enum};
use escapement_task_files::tasks::worker_name;
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::leasing;
use crate::runs::executions::ending::WAIT_MAX;
use crate::workers::limits::gate_input;

/// Default lease duration.
pub(super) const LEASE_DEFAULT: Span = Span::minutes(1);
/// The field that proves who holds an attempt.
const LEASE_TOKEN: &str = "lease_token";
/// A token that no attempt has. It is rejected like a stale one.
const NO_TOKEN: u64 = 0;

/// A worker's report of an attempt's end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Completion {
    /// The attempt's fencing token.
    pub token: u64,
    /// How it ended.
    pub outcome: AttemptOutcome,
}

request_body! {
    /// A worker's request to lease executions from a queue.
    #[derive(Debug, ToSchema)]
    pub struct LeaseRequest("a lease") {
        /// The worker's name, shown in attempts.
        #[schema(example = "runner-7")]
        worker: String = required(worker_name),
        /// Maximum number of executions, 1 to 100. Default: 1.
        max: Option<u32> = optional(read::integer(1..=LEASES_PER_COMMAND_MAX as u32)),
        /// How long the lease lasts after each heartbeat, 1s to 1h. Default: `1m`.
        lease: Option<Span> as Option<String> = optional(read::span(LEASE_MIN..=LEASE_MAX)),
        /// How long to wait if the queue is empty, up to `1m`. Default: no waiting.
        #[schema(example = "20s")]
        wait: Option<Span> as Option<String> = optional(read::span(Span::ZERO..=WAIT_MAX)),
    }
}

request_body! {
    /// A heartbeat.
    #[derive(Debug, ToSchema)]
    pub struct Heartbeat("a heartbeat") {
        /// The lease token.
        lease_token: u64 as String = required(token),
    }
}

request_body! {
    /// An attempt's progress: `percent`, `message` or both.
    #[derive(Debug, ToSchema)]
    pub struct ProgressReport("a progress report") {
        /// The lease token.
        lease_token: u64 as String = required(token),
        /// From 0 to 100.
        percent: Option<u8> = optional(read::integer(0..=100)),
        /// A human-readable explanation.
        message: Option<String> = optional(read::text(0..=PROGRESS_BYTES_MAX)),
    }
    check |_, errors| if percent.is_none() && message.is_none() && errors.is_empty() {
        errors.add("", "`percent` or `message` is required");
    }
}

request_body! {
    /// The completion of an attempt.
    #[derive(Debug, ToSchema)]
    pub struct CompletionReport("a completion", result_bytes_max: usize) {
        /// The lease token.
        lease_token: u64 as String = required(token),
        /// How it ended. A worker returns an attempt with `interrupted`, after which the task's `delivery` applies, or with
        /// `not_started`, after which it is queued again with a delay.
        outcome: CompletionOutcome = required(Field::word),
        /// The result: any JSON, up to 16 KiB, or 160 KiB if a later step's matrix comes from it.
        #[schema(value_type = Option<serde_json::Value>)]
        result: Option<Box<RawValue>> = optional(|field, errors| bounded(field, result_bytes_max, errors)),
        /// Why it failed, or was not started.
        error: Option<String> = optional(failed_only("error", outcome.filter(|it| *it != CompletionOutcome::NotStarted), read::text(1..=ERROR_BYTES_MAX))),
        /// The failure class, for the task's `retry_on`. Default: `other`.
        failure: Option<ReportedFailure> = optional(failed_only("failure", outcome, ReportedFailure::read)),
        /// The minimum delay before the next attempt: a duration such as `90s`, up to one day.
        retry_after: Option<Span> as Option<String> =
            optional(failed_only("retry_after", outcome, read::span(Span::ZERO..=RETRY_AFTER_MAX))),
        /// The items that failed. The next attempt receives them as `retry_items`.
        #[schema(value_type = Option<Vec<serde_json::Value>>)]
        failed_items: Option<Box<RawValue>> = optional(failed_only("failed_items", outcome, list)),
    }
    check |object, errors| check_result(object, outcome, failure.as_ref(), errors)
}

request_body! {
    /// The failure class, as reported by the worker or target.
    #[derive(Debug, ToSchema)]
    pub(crate) struct ReportedFailure("a failure") {
        /// The class.
        class: ReportedClass = required(Field::word),
        /// The HTTP status, exit code or signal. Required for those classes and not allowed for the others.
        code: Option<u16> = optional(|field, errors| code(class?, field, errors)),
    }
    check |object, errors| if class.and_then(ReportedClass::codes).is_some() {
        object.require("code", errors);
    }
}

string_enum! {
    /// The failure classes that can be reported.
    #[derive(Debug, Serialize, ToSchema)]
    pub(crate) enum ReportedClass {
        HttpStatus = "http_status",
        ExitCode = "exit_code",
        Signal = "signal",
        Timeout = "timeout",
        Connection = "connection",
        Other = "other",
        Permanent = "permanent",
    }
}

string_enum! {
    /// An attempt's outcome, as reported by its worker.
    #[derive(Debug, Serialize, ToSchema)]
    pub(crate) enum CompletionOutcome {
        Succeeded = "succeeded",
        Failed = "failed",
        Interrupted = "interrupted",
        NotStarted = "not_started",
    }
}

impl ReportedClass {
    /// The range of `code`, for the classes that have one.
    fn codes(self) -> Option<RangeInclusive<u16>> {
        match self {
            Self::HttpStatus => Some(100..=599),
            Self::ExitCode => Some(1..=255),
            Self::Signal => Some(1..=64),
            Self::Timeout | Self::Connection | Self::Other | Self::Permanent => None,
        }
    }
}

impl ReportedFailure {
    fn failure_class(&self) -> Option<FailureClass> {
        Some(match self.class {
            ReportedClass::HttpStatus => FailureClass::HttpStatus(self.code?),
            ReportedClass::ExitCode => FailureClass::ExitCode(self.code?.into()),
            ReportedClass::Signal => FailureClass::Signal(self.code?.into()),
            ReportedClass::Timeout => FailureClass::TimedOut,
            ReportedClass::Connection => FailureClass::Connection,
            ReportedClass::Other => FailureClass::Other,
            ReportedClass::Permanent => FailureClass::Permanent(Since),
        })
    }
}

/// Parses a lease request.
///
/// # Errors
/// All validation errors, at least one.
pub fn lease_request(queue: &str, node: Node<'_>) -> Result<leasing::LeaseRequest, Vec<ValidationError>> {
    read::document(node, |field, errors| {
        let queue = gate_input::queue(queue).map_err(|error| errors.add(&error.pointer, error.detail));
        let body = LeaseRequest::read(field, errors)?;
        Some(leasing::LeaseRequest {
            queue: queue.ok()?,
            worker: body.worker.into(),
            most: body.max.unwrap_or(1),
            lease: body.lease.unwrap_or(LEASE_DEFAULT),
            wait: body.wait.unwrap_or(Span::ZERO),
        })
    })
}

/// Parses a heartbeat and returns its token.
///
/// # Errors
/// All validation errors, at least one.
pub fn heartbeat(node: Node<'_>) -> Result<u64, Vec<ValidationError>> {
    read::document(node, Heartbeat::read).map(|body| body.lease_token)
}

/// Extracts the lease token that authenticates a target, if there is one.
#[must_use]
pub fn lease_token(node: Node<'_>) -> Option<LeaseToken> {
    node.field(LEASE_TOKEN)?.string()?.parse().ok()
}

/// Parses a progress report and its token.
///
/// # Errors
/// All validation errors, at least one.
pub fn progress(node: Node<'_>) -> Result<(u64, leasing::ProgressReport), Vec<ValidationError>> {
    let body = read::document(node, ProgressReport::read)?;
    Ok((
        body.lease_token,
        leasing::ProgressReport { percent: body.percent, message: body.message.map(Arc::from) },
    ))
}

/// Parses a completion whose result may have up to `result_bytes_max` bytes.
///
/// # Errors
/// All validation errors, at least one.
pub fn completion(node: Node<'_>, result_bytes_max: usize) -> Result<Completion, Vec<ValidationError>> {
    let body = read::document(node, |field, errors| CompletionReport::read(field, result_bytes_max, errors))?;
    let in_clear = |json: Box<RawValue>| Sealed::in_clear(json.get().as_bytes().to_vec());
    let result = body.result.map(in_clear);
    let outcome = match body.outcome {
        CompletionOutcome::Succeeded => AttemptOutcome::Succeeded(result),
        CompletionOutcome::Interrupted => AttemptOutcome::HandedBack,
        CompletionOutcome::NotStarted => AttemptOutcome::NotStarted,
        CompletionOutcome::Failed => AttemptOutcome::Failed(Failure {
            error: body.error.map_or_else(|| "the worker reported a failure".into(), Arc::from),
            result,
            class: body.failure.and_then(|failure| failure.failure_class()).unwrap_or(FailureClass::Other),
            retry_after: body.retry_after,
            failed_items: body.failed_items.map(in_clear),
            error_line: None,
        }),
    };
    Ok(Completion { token: body.lease_token, outcome })
}

/// The `error` of a valid completion, if that hands its job back.
#[must_use]
pub fn hand_back_error(node: Node<'_>, outcome: &AttemptOutcome) -> Option<Arc<str>> {
    if *outcome == AttemptOutcome::NotStarted { node.field("error")?.string().map(Arc::from) } else { None }
}

/// Reads the fields that are only allowed with the outcome `failed`.
fn failed_only<T>(name: &str, outcome: Option<CompletionOutcome>, reader: impl Reader<T>) -> impl Reader<T> {
    move |field: &Field<'_>, errors: &mut ValidationErrors| {
        if outcome.is_some_and(|outcome| outcome != CompletionOutcome::Failed) {
            let other = if name == "error" { " or `not_started`" } else { "" };
            errors.add(&field.pointer, format!("`{name}` is only allowed with the outcome `failed`{other}"));
        }
        reader(field, errors)
    }
}

fn check_result(
    object: &Field<'_>,
    outcome: Option<CompletionOutcome>,
    failure: Option<&ReportedFailure>,
    errors: &mut ValidationErrors,
) {
    if matches!(outcome, Some(CompletionOutcome::Interrupted | CompletionOutcome::NotStarted))
        && object.has("result")
    {
        errors.add(object.pointer_to("result"), "an attempt that is returned has no result");
    }
    if failure.is_some_and(|failure| failure.class == ReportedClass::Timeout) && object.has("result") {
        errors.add(
            object.pointer_to("result"),
            "no result is stored for an attempt that ended with a `timeout`",
        );
    }
}

fn code(class: ReportedClass, field: &Field<'_>, errors: &mut ValidationErrors) -> Option<u16> {
    let Some(codes) = class.codes() else {
        let allowed = "`code` is only allowed with the classes `http_status`, `exit_code` and `signal`";
        errors.add(&field.pointer, allowed);
        return None;
    };
    read::integer(codes)(field, errors)
}

/// Reads a list of arbitrary values. An empty list counts as omitted.
fn list(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Box<RawValue>> {
    let items = field.elements(errors)?;
    if items.is_empty() { None } else { bounded(field, FAILED_ITEMS_BYTES_MAX, errors) }
}

fn bounded(field: &Field<'_>, most: usize, errors: &mut ValidationErrors) -> Option<Box<RawValue>> {
    let text = field.node.compact();
    if text.len() <= most {
        return RawValue::from_string(text).ok();
    }
    errors.add(&field.pointer, format!("at most {most} bytes of JSON are allowed, got {}", text.len()));
    None
}

pub(super) fn token(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<u64> {
    let text = field.string(errors)?;
    // A malformed token is treated as stale, so that only the attempt's holder learns what a valid one looks
    // like.
    Some(text.parse().unwrap_or(NO_TOKEN))
}

#[cfg(test)]
mod tests {
    use super::*;
    use escapement_formats::json;

    fn read(fields: &str) -> Result<AttemptOutcome, Vec<String>> {
        let text = format!(r#"{{"lease_token": "7", {fields}}}"#);
        let node = json::parse(text.as_bytes()).expect("JSON");
        let completion =
            completion(node, escapement_base::limits::RESULT_BYTES_MAX).map(|completion| completion.outcome);
        completion.map_err(|errors| errors.into_iter().map(|error| error.pointer).collect())
    }

    #[track_caller]
    fn check_class(failure: &str, class: FailureClass) {
        let outcome = read(&format!(r#""outcome": "failed", "failure": {failure}, "retry_after": "5m""#));
        let Ok(AttemptOutcome::Failed(failure)) = outcome else { panic!("{outcome:?}") };
        assert_eq!((failure.class, failure.retry_after), (class, Some(Span::minutes(5))));
    }

    #[test]
    fn a_worker_reports_the_failure_class() {
        check_class(r#"{"class": "http_status", "code": 503}"#, FailureClass::HttpStatus(503));
        check_class(r#"{"class": "exit_code", "code": 75}"#, FailureClass::ExitCode(75));
        check_class(r#"{"class": "signal", "code": 9}"#, FailureClass::Signal(9));
        check_class(r#"{"class": "timeout"}"#, FailureClass::TimedOut);
        check_class(r#"{"class": "connection", "code": null}"#, FailureClass::Connection);
        let without_class = read(r#""outcome": "failed""#);
        let Ok(AttemptOutcome::Failed(failure)) = without_class else { panic!("{without_class:?}") };
        assert_eq!((failure.class, failure.retry_after), (FailureClass::Other, None));
    }

    #[test]
    fn invalid_failure_fields_are_reported() {
        for (fields, place) in [
            (r#""outcome": "failed", "failure": "timeout""#, "/failure"),
            (r#""outcome": "failed", "failure": {"class": "tired"}"#, "/failure/class"),
            (r#""outcome": "failed", "failure": {"code": 5}"#, "/failure/class"),
            (r#""outcome": "failed", "failure": {"class": "exit_code"}"#, "/failure/code"),
            (r#""outcome": "failed", "failure": {"class": "exit_code", "code": 0}"#, "/failure/code"),
            (r#""outcome": "failed", "failure": {"class": "http_status", "code": 600}"#, "/failure/code"),
            (r#""outcome": "failed", "failure": {"class": "timeout", "code": 5}"#, "/failure/code"),
            (r#""outcome": "failed", "failure": {"class": "other", "why": 5}"#, "/failure/why"),
            (r#""outcome": "failed", "failure": {"class": "timeout"}, "result": 5"#, "/result"),
            (r#""outcome": "failed", "retry_after": "25h""#, "/retry_after"),
            (r#""outcome": "succeeded", "failure": {"class": "other"}"#, "/failure"),
            (r#""outcome": "succeeded", "retry_after": "1s""#, "/retry_after"),
            (r#""outcome": "succeeded", "error": "no""#, "/error"),
            (r#""outcome": "succeeded", "failed_items": ["a"]"#, "/failed_items"),
        ] {
            assert_eq!(read(fields), Err(vec![place.to_owned()]), "{fields}");
        }
    }
}

//! Validates pools, limits, breaker targets and priorities.
//!
//! A name that no task could match is rejected, because it would limit nothing. Whether a pool exists is not
//! checked here.

use std::sync::Arc;

use escapement_base::limits::{CAPACITY_MAX, LABEL_BYTES_MAX, PRIORITY_MAX, WORKER_NAME_BYTES_MAX};
use escapement_base::rate::Rate;
use escapement_domain::placement::ConcurrencyLimit;
use escapement_domain::tasks::claims;
use escapement_formats::json::{
    Field, Fields, Node, ValidationError, ValidationErrors, read, read_object, request_body, shown,
    string_enum, suggestion,
};
use escapement_task_files::tasks::{
    PROGRAMS_ALLOWED, WORKER_NAMES_ALLOWED, check_name, is_program, is_worker_name, read_rate, url_error,
};
use serde::Serialize;
use utoipa::ToSchema;

/// The kinds of limits.
const KINDS: [&str; 3] = ["label", "queue", "tenant"];
/// Response fields that are ignored when a client sends them back.
pub(super) const READ_ONLY: [&str; 13] = [
    "name",
    "kind",
    "held",
    "held_by",
    "running",
    "running_by",
    "waiting",
    "waiting_by",
    "tasks",
    "version",
    "updated_at",
    "key",
    "tenant",
];

request_body! {
    /// The concurrency and the rate of a limit. A request needs at least one of them.
    #[derive(Debug, ToSchema)]
    pub struct LimitCapacity("a limit") ignoring READ_ONLY {
        /// How many attempts may start within any period, such as `100/s` or `5/10m`.
        #[schema(example = "100/s")]
        rate: Option<Rate> as Option<String> = optional(read_rate),
        /// Maximum concurrent executions. Default with a `rate`: 1000000.
        #[schema(required = false, minimum = 0, maximum = 1_000_000, example = 5)]
        max_concurrent: u32 = required_among(|fields, errors| concurrency(fields, rate, errors)),
    }
}

fn concurrency(fields: &mut Fields<'_>, rate: Option<Rate>, errors: &mut ValidationErrors) -> Option<u32> {
    let reader = read::integer(0..=CAPACITY_MAX);
    // An invalid rate has been reported, and is not a missing one.
    if rate.is_some() || !errors.is_empty() {
        return fields.read("max_concurrent", errors, reader).or(Some(CAPACITY_MAX));
    }
    fields.read_required("max_concurrent", Some("a limit needs it unless it has a `rate`"), errors, reader)
}

request_body! {
    /// A change to a queued execution.
    #[derive(Debug, ToSchema)]
    pub struct ExecutionChange("a change of an execution") {
        /// The priority, from 0 (lowest) to 9.
        #[schema(minimum = 0, maximum = 9)]
        priority: u8 = required(read::integer(0..=PRIORITY_MAX)),
    }
}

request_body! {
    /// A manual change to a circuit breaker.
    #[derive(Debug, ToSchema)]
    pub struct BreakerChange("a breaker")
        ignoring ["key", "failures", "open_until", "probe", "changed_at", "waiting"]
    {
        /// The new state.
        state: WantedBreakerState = required(Field::word),
    }
}

string_enum! {
    /// The states that can be set manually.
    #[derive(Debug, Serialize, ToSchema)]
    pub(crate) enum WantedBreakerState {
        /// Calls to the target are allowed.
        Closed = "closed",
        /// Calls are blocked: executions wait.
        Open = "open",
    }
}

/// Validates the name of a pool.
///
/// # Errors
/// A validation error that says what is allowed.
pub fn pool(name: &str) -> Result<ConcurrencyLimit, ValidationError> {
    check_name("a pool", name).map(|()| ConcurrencyLimit::Pool(name.into()))
}

/// Validates the kind and name of a limit; `tenant` is the caller's tenant.
///
/// # Errors
/// A validation error that says what is allowed.
pub fn limit(kind: &str, name: &str, tenant: &str) -> Result<ConcurrencyLimit, ValidationError> {
    match kind {
        "label" => match name.split_once('=') {
            Some((label, value)) if is_label(label, value) => Ok(ConcurrencyLimit::Label(name.into())),
            _ => invalid(format!(
                "the limit on a label is named `label=value`, such as `team=qa`, each of at most {LABEL_BYTES_MAX} bytes \
                 without control characters"
            )),
        },
        "queue" => queue(name).map(ConcurrencyLimit::Queue),
        "tenant" if name == tenant => Ok(ConcurrencyLimit::Tenant),
        "tenant" => {
            invalid(format!("the limit on the whole tenant must have the tenant's name: `{}`", shown(tenant)))
        }
        other => invalid(format!("`{}` is not a kind of limit; {}", shown(other), suggestion(other, &KINDS))),
    }
}

fn is_label(name: &str, value: &str) -> bool {
    let plain = |text: &str| text.len() <= LABEL_BYTES_MAX && !text.chars().any(char::is_control);
    !name.is_empty() && plain(name) && plain(value)
}

/// Validates the name of a queue.
///
/// # Errors
/// A validation error that says what is allowed.
pub fn queue(name: &str) -> Result<Arc<str>, ValidationError> {
    if (1..=WORKER_NAME_BYTES_MAX).contains(&name.len()) && is_worker_name(name) {
        return Ok(name.into());
    }
    let allowed = WORKER_NAMES_ALLOWED;
    invalid(format!("a queue name must have 1 to {WORKER_NAME_BYTES_MAX} bytes{allowed}"))
}

/// Reads the name of a queue.
pub(crate) fn queue_in(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<String> {
    let name = field.string(errors)?;
    let error = queue(&name).err();
    error.iter().for_each(|error| errors.add(&field.pointer, error.detail.as_str()));
    error.is_none().then_some(name)
}

/// Validates a breaker's target, such as `http:runner.example`.
///
/// # Errors
/// A validation error that says what is allowed.
pub fn target(name: &str) -> Result<Arc<str>, ValidationError> {
    match name.split_once(':') {
        Some(("http", host)) => {
            let url = format!("http://{host}/");
            if let Some(detail) = url_error(&url) {
                return invalid(format!(
                    "`http:` must be followed by a host, such as `runner.example:8080`: {detail}"
                ));
            }
            // One scheme's default port may be explicit with the other scheme.
            if claims::host(&url) != host && claims::host(&format!("https://{host}/")) != host {
                let rule = "by its host, in lower case, with its port if the URLs have one";
                return invalid(format!(
                    "an HTTP target is identified {rule}: `http:{}`",
                    claims::host(&url)
                ));
            }
        }
        Some(("process", program)) if !is_program(program) => {
            return invalid(format!("`process:` must be followed by a program: {}", PROGRAMS_ALLOWED));
        }
        Some(("queue", name)) => drop(queue(name)?),
        Some(("process", _)) => {}
        Some(("script", hash))
            if hash.len() == claims::SCRIPT_TARGET_DIGITS
                && hash.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f')) => {}
        Some(("container", image)) => {
            if let Err(detail) = escapement_executor::check_image(image) {
                return invalid(format!("`container:` must be followed by an image: {detail}"));
            }
        }
        None if name == "builtin" => {}
        _ => {
            let kinds = "`http:` and a host, `process:` and a program, `script:` and the start of its hash, `container:` and an image, `queue:` and a queue, or `builtin`";
            return invalid(format!("a target is {kinds}"));
        }
    }
    Ok(name.into())
}

fn invalid<T>(detail: String) -> Result<T, ValidationError> {
    Err(ValidationError { pointer: String::new(), detail })
}

/// Parses the capacity of a pool or limit from the field `name`.
///
/// # Errors
/// All validation errors, at least one.
pub fn capacity(node: Node<'_>, name: &'static str, of: &str) -> Result<u32, Vec<ValidationError>> {
    read_object(node, of, |fields, errors| {
        fields.ignore(&READ_ONLY);
        fields.read_required(name, None, errors, read::integer(0..=CAPACITY_MAX))
    })
}

/// Parses a priority.
///
/// # Errors
/// All validation errors, at least one.
pub fn priority(node: Node<'_>) -> Result<u8, Vec<ValidationError>> {
    read::document(node, ExecutionChange::read).map(|body| body.priority)
}

/// Parses whether a breaker is to be open.
///
/// # Errors
/// All validation errors, at least one.
pub fn breaker_state(node: Node<'_>) -> Result<bool, Vec<ValidationError>> {
    read::document(node, BreakerChange::read).map(|body| body.state == WantedBreakerState::Open)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_named_by_its_kind() {
        assert_eq!(limit("label", "team=qa", "acme"), Ok(ConcurrencyLimit::Label("team=qa".into())));
        assert_eq!(limit("queue", "ios", "acme"), Ok(ConcurrencyLimit::Queue("ios".into())));
        assert_eq!(limit("tenant", "acme", "acme"), Ok(ConcurrencyLimit::Tenant));
        for (kind, name, detail) in [
            ("label", "team", "`team=qa`"),
            ("tenant", "other", "`acme`"),
            ("tennant", "acme", "did you mean `tenant`?"),
            ("queue", "", "1 to 128 bytes"),
            ("queue", "a b", "without spaces"),
            ("queue", "a/b", "without spaces and `/`"),
            ("label", "team=q\u{7}a", "without control characters"),
            ("label", "te\nam=qa", "without control characters"),
        ] {
            let error = limit(kind, name, "acme").expect_err("wrong");
            assert!(error.detail.contains(detail), "{}", error.detail);
        }
    }

    #[test]
    fn a_target_has_a_known_kind() {
        for name in [
            "http:runner.example:8080",
            "http:[::1]:9",
            "process:/usr/bin/true",
            "process:/opt/a:b",
            "script:0123456789ab",
            "queue:ios",
            "queue:a:b%",
            "builtin",
        ] {
            assert_eq!(target(name), Ok(name.into()));
        }
        for name in ["", "http", "runner.example", "ftp:x", "builtin:", "builtin:noop"] {
            assert!(target(name).is_err(), "{name}");
        }
    }

    #[test]
    fn a_target_that_no_task_can_call_is_rejected() {
        for (name, allowed) in [
            ("http:", "followed by a host"),
            ("http:Runner.example", "`http:runner.example`"),
            ("http:runner.example/suites", "`http:runner.example`"),
            ("http:ann@runner.example", "`http:runner.example`"),
            ("http:a b", "followed by a host"),
            ("process:", "an absolute path"),
            ("process:true", "an absolute path"),
            ("process:/usr/../bin/true", "an absolute path"),
            ("queue:", "1 to 128 bytes"),
            ("queue:a/b", "without spaces and `/`"),
        ] {
            let error = target(name).expect_err(name);
            assert!(error.detail.contains(allowed), "{name}: {}", error.detail);
        }
    }
}

//! Validates HTTP actions.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::limits::SPAN_MAX;
use escapement_base::timestamp::Span;
use escapement_domain::tasks::action::{Action, Completion, HttpAction};
use escapement_formats::json::{Field, Fields, ValidationErrors, shown};
use escapement_security::credentials::{BASE_URL_RULE, base_reference};
use reqwest::Url;
use reqwest::header::{HeaderName, HeaderValue};

const METHODS: [(&str, &str); 7] = [
    ("GET", "GET"),
    ("HEAD", "HEAD"),
    ("POST", "POST"),
    ("PUT", "PUT"),
    ("PATCH", "PATCH"),
    ("DELETE", "DELETE"),
    ("OPTIONS", "OPTIONS"),
];
/// Headers that the connection or the scheduler sets on every attempt.
const RESERVED_HEADERS: [&str; 11] = [
    "host",
    "content-length",
    "transfer-encoding",
    "connection",
    "upgrade",
    "te",
    "trailer",
    "keep-alive",
    "expect",
    "idempotency-key",
    "traceparent",
];
const RESERVED_PREFIXES: [&str; 2] = ["escapement-", "proxy-"];
/// Maximum length of a URL, in bytes.
const URL_BYTES_MAX: usize = 8 * 1024;
/// Maximum headers per request.
const HEADERS_MAX: usize = 64;
/// Maximum length of a header value, in bytes.
const HEADER_BYTES_MAX: usize = 8 * 1024;

/// Reads an HTTP action.
pub(super) fn read(fields: &mut Fields<'_>, errors: &mut ValidationErrors) -> Option<HttpAction> {
    let method = fields.read("method", errors, |field, errors| field.choice(&METHODS, errors));
    let url = match fields.take("base_url") {
        Some(base) => joined_url(&base, fields.take("url").as_ref(), errors),
        None => fields.required("url", errors).and_then(|field| url(&field, errors)),
    };
    let headers = fields.read("headers", errors, headers);
    let body = fields.take("body");
    let completion = completion(fields, errors);
    let junit = fields.read("junit", errors, Field::boolean).unwrap_or(false);

    let mut call = HttpAction {
        method: method.unwrap_or("POST").into(),
        url: String::new(),
        headers: headers.unwrap_or_default(),
        body: None,
        completion,
        junit,
        secrets_in_artifacts: super::program::secrets_in_artifacts(fields, errors),
    };
    call.body = body.and_then(|body| super::http_body::read(&body, &call, errors));
    Some(HttpAction { url: url?, ..call })
}

fn url(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<String> {
    let text = field.text(1..=URL_BYTES_MAX, |_| true, "", errors)?;
    let detail = match base_reference(&text) {
        Some(end) => {
            format!("write `base_url: \"{}\"`, and the rest in `url`; {BASE_URL_RULE}", shown(&text[..end]))
        }
        None => return checked(text, field, errors),
    };
    errors.add(&field.pointer, detail);
    None
}

fn checked(url: String, field: &Field<'_>, errors: &mut ValidationErrors) -> Option<String> {
    let Some(detail) = url_error(&url) else { return Some(url) };
    errors.add(&field.pointer, detail);
    None
}

/// The URL as it is stored: one text, which can begin with a reference only if that came from `base_url`.
fn joined_url(base: &Field<'_>, path: Option<&Field<'_>>, errors: &mut ValidationErrors) -> Option<String> {
    let start = base.line(URL_BYTES_MAX, errors)?;
    let rest = path.map_or(Some(String::new()), |path| path.text(0..=URL_BYTES_MAX, |_| true, "", errors))?;
    if let Some(path) = path.filter(|_| rest.split('?').next().is_some_and(|it| it.contains("://"))) {
        errors.add(&path.pointer, "with `base_url`, expected only a path, such as `/jobs`");
        return None;
    }

    let (reference, prefix) = start.split_at(base_reference(&start).unwrap_or(0));
    if prefix.contains(['?', '#']) || !reference.is_empty() && !prefix.is_empty() && !prefix.starts_with('/')
    {
        errors
            .add(&base.pointer, "expected a URL without a query, or one reference that only a path follows");
        return None;
    }
    let slash = if rest.is_empty() || rest.starts_with(['/', '?']) { "" } else { "/" };
    let tail = format!("{}{slash}{rest}", prefix.trim_end_matches('/'));
    match reference {
        "" => checked(tail, base, errors),
        _ => checked(format!("https://host{tail}"), path.unwrap_or(base), errors)
            .map(|_| format!("{reference}{tail}")),
    }
}

/// Returns why a URL is not allowed, if it is not.
pub fn url_error(text: &str) -> Option<String> {
    let what = "expected an absolute http or https URL such as https://runner.example/suites/7";
    match Url::parse(text) {
        Err(error) => Some(format!("{what}: {error}")),
        Ok(url) if !matches!(url.scheme(), "http" | "https") => {
            Some(format!("{what}, got the scheme `{}`", shown(url.scheme())))
        }
        Ok(_) if !has_host_after_scheme(text) => Some(format!("{what}; the host must directly follow `://`")),
        Ok(url) if url.host_str().is_none_or(str::is_empty) => Some(format!("{what}; the host is missing")),
        Ok(_) if text.chars().any(|character| character.is_whitespace() || character.is_control()) => {
            Some("white space and control characters are not allowed in a URL".into())
        }
        Ok(_) => None,
    }
}

/// Whether the host directly follows `://`. HTTP clients accept `http:host/x` and `http:///host/x`, but the
/// code that identifies targets does not.
fn has_host_after_scheme(url: &str) -> bool {
    url.split_once("://").is_some_and(|(scheme, rest)| {
        scheme.bytes().all(|byte| byte.is_ascii_alphabetic()) && !rest.starts_with(['/', '\\'])
    })
}

/// Checks that the heartbeat timeout does not exceed the attempt's timeout.
pub(super) fn check_heartbeat_timeout(
    action: &Action,
    most: Span,
    place: &str,
    errors: &mut ValidationErrors,
) {
    let Action::Http(HttpAction { completion: Completion::Callback { heartbeat_timeout }, .. }) = action
    else {
        return;
    };
    let found = *heartbeat_timeout;
    if let Some(silence) = found.filter(|silence| *silence > most) {
        let detail = format!(
            "must be at most the attempt's timeout, which is {most}, got {silence}: shorten it or increase `timeout`"
        );
        errors.add(format!("{place}/heartbeat_timeout"), detail);
    }
}

fn headers(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<BTreeMap<String, String>> {
    let entries = field.entries_up_to(HEADERS_MAX, "headers", errors)?;
    let mut headers = BTreeMap::new();
    let mut seen = BTreeSet::new();
    for (name, value) in entries {
        let lower = name.to_ascii_lowercase();
        if HeaderName::from_bytes(name.as_bytes()).is_err() {
            errors.add(&value.pointer, format!("`{}` is not a valid header name", shown(&name)));
        } else if RESERVED_HEADERS.contains(&lower.as_str())
            || RESERVED_PREFIXES.iter().any(|prefix| lower.starts_with(prefix))
        {
            errors.add(&value.pointer, format!("the scheduler sets `{}` itself; leave it out", shown(&name)));
        } else if !seen.insert(lower) {
            errors.add(&value.pointer, format!("the header `{}` appears twice", shown(&name)));
        }
        let passes = |text: &str| HeaderValue::from_str(text).is_ok();
        if let Some(text) = value.text(0..=HEADER_BYTES_MAX, passes, " without control characters", errors) {
            headers.insert(name, text);
        }
    }
    Some(headers)
}

fn completion(fields: &mut Fields<'_>, errors: &mut ValidationErrors) -> Completion {
    let choices = [("response", false), ("callback", true)];
    let is_callback = fields.read("completion", errors, |field, errors| field.choice(&choices, errors));
    let silence = fields.take("heartbeat_timeout");
    let allowed = Span::seconds(1)..=SPAN_MAX;
    let heartbeat_timeout = silence.as_ref().and_then(|field| field.span(allowed, errors));
    match (is_callback, silence) {
        (Some(true), _) => Completion::Callback { heartbeat_timeout },
        (_, Some(field)) => {
            errors.add(&field.pointer, "`heartbeat_timeout` is allowed with the completion `callback` only");
            Completion::Response
        }
        _ => Completion::Response,
    }
}

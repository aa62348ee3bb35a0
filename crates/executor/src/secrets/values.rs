//! Checks references to an execution's values.
//!
//! Does not contain: their syntax, their encoding, or the references to secrets.

use std::collections::BTreeMap;

use escapement_domain::braces;
use escapement_domain::json::Json;
use escapement_domain::task::action::HttpAction;
use escapement_domain::task::parameter_kinds::ParameterKind;
use escapement_domain::task::parameters::Parameter;
use escapement_domain::template::child;
pub use escapement_domain::template::{ValueReference, value_references};
use escapement_formats::json::shown;
use escapement_security::references;

/// For errors about a value that was meant to choose a server.
pub const BASE_URL_RULE: &str = "only `base_url` takes a whole URL from a reference: a secret, a parameter with an \
                                 `enum`, or any other value if the call sends no credentials";
/// Headers that hold credentials even if they are written out.
const CREDENTIAL_HEADERS: [&str; 3] = ["authorization", "cookie", "x-api-key"];
/// Maximum number of fields that an error lists.
const LISTED_MAX: usize = 12;

/// Looks the value of a reference up in an attempt's document.
pub(super) fn find<'a>(reference: ValueReference<'_>, document: &'a Json) -> Result<&'a Json, String> {
    let whole = shown(reference.text());
    let path = reference.path().ok_or_else(|| format!("`{whole}` is not a valid reference"))?;
    let mut value = document;
    let mut is_truncated = false;
    for (depth, name) in path.iter().enumerate() {
        is_truncated |= *name == "body" && value.field("truncated").is_some();
        value = child(value, name).ok_or_else(|| {
            let parent = shown(&path[..depth].join("."));
            let reason = match value {
                Json::Text(_) if is_truncated => {
                    ", which is text, because the response was too long for a result; fetch it in a script"
                        .into()
                }
                Json::Object(fields) if (1..=LISTED_MAX).contains(&fields.len()) => {
                    let names: Vec<String> = fields.keys().map(|name| shown(name)).collect();
                    format!("; it has {}", names.join(", "))
                }
                _ => String::new(),
            };
            format!("`{{{{{whole}}}}}` has no value: there is no `{}` in `{parent}`{reason}", shown(name))
        })?;
    }
    Ok(value)
}

/// Whether a value is part of the host of a call that carries credentials, and so could divert them.
#[must_use]
pub fn chooses_credential_host(call: &HttpAction) -> bool {
    diverts_credentials(call, &BTreeMap::new())
}

/// The length of the reference that stands for the base of a URL.
#[must_use]
pub fn base_reference(url: &str) -> Option<usize> {
    braces::opened(url)?;
    braces::find(url).next().filter(|first| first.range.start == 0).map(|first| first.range.end)
}

/// The parameter whose whole value a reference is.
fn parameter_of<'a>(
    reference: ValueReference<'_>,
    parameters: &'a BTreeMap<String, Parameter>,
) -> Option<&'a Parameter> {
    parameters.get(reference.text().strip_prefix("parameters.")?)
}

/// Whether a reference brings in the value of a secret parameter.
pub(super) fn is_secret(reference: ValueReference<'_>, parameters: &BTreeMap<String, Parameter>) -> bool {
    match reference.text() {
        "parameters" => ParameterKind::Secret.names(parameters).next().is_some(),
        _ => parameter_of(reference, parameters).map(ParameterKind::of) == Some(ParameterKind::Secret),
    }
}

/// As [`chooses_credential_host`]. A secret parameter is a credential, and one with an `enum` may be the base of the URL.
#[must_use]
pub fn diverts_credentials(call: &HttpAction, parameters: &BTreeMap<String, Parameter>) -> bool {
    let is_credential =
        |name: &String| CREDENTIAL_HEADERS.iter().any(|known| name.eq_ignore_ascii_case(known));
    let has_secret = |text: &String| {
        !references(text).is_empty()
            || value_references(text).iter().any(|(_, it)| is_secret(*it, parameters))
    };
    let has_credentials = || {
        call.headers.keys().any(is_credential)
            || call.headers.values().chain(&call.body).chain([&call.url]).any(has_secret)
    };

    if let Some(end) = base_reference(&call.url) {
        let has_enum = |it: &Parameter| Json::parse(&it.schema).is_some_and(|it| it.field("enum").is_some());
        let base = value_references(&call.url[..end]).pop();
        return base.is_some_and(|(_, it)| !parameter_of(it, parameters).is_some_and(has_enum))
            && has_credentials();
    }

    let rest = call.url.split_once("://").map_or(&*call.url, |(_, rest)| rest);
    let values = value_references(rest);
    // A reference may contain the characters that delimit a host.
    let mut blanked = rest.to_owned();
    let secrets = references(rest).into_iter().map(|(range, _)| range);
    for range in secrets.chain(values.iter().map(|(range, _)| range.clone())) {
        blanked.replace_range(range.clone(), &"x".repeat(range.len()));
    }
    let authority = blanked.split(['/', '?']).next().unwrap_or_default();
    // A value in the user name or password is encoded, so it cannot reach the host. `#` and `\` end the
    // authority too, so an `@` after them does not count.
    let user_end = authority.split(['#', '\\']).next().and_then(|authority| authority.rfind('@'));
    let host = user_end.unwrap_or(0)..authority.len();
    let is_in_host = values.iter().any(|(range, _)| host.contains(&range.start));
    is_in_host && (user_end.is_some() || has_credentials())
}

//! Checks references to an execution's values.
//!
//! Does not contain: their syntax, their encoding, or the references to secrets.

use escapement_domain::json::Json;
use escapement_domain::task::action::HttpAction;
use escapement_domain::template::child;
pub use escapement_domain::template::{ValueReference, value_references};
use escapement_formats::json::shown;
use escapement_security::references;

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
    let is_credential =
        |name: &String| CREDENTIAL_HEADERS.iter().any(|known| name.eq_ignore_ascii_case(known));
    let mut texts = call.headers.values().chain(&call.body).chain([&call.url]);
    is_in_host
        && (user_end.is_some()
            || call.headers.keys().any(is_credential)
            || texts.any(|text| !references(text).is_empty()))
}

//! Recognizes credentials in a definition, and the calls in which a value could divert them to another server.

use std::collections::BTreeMap;

use escapement_base::braces;
use escapement_base::json::Json;
use escapement_base::template::{ValueReference, value_references};
use escapement_domain::tasks::action::HttpAction;
use escapement_domain::tasks::parameter_kinds::ParameterKind;
use escapement_domain::tasks::parameters::Parameter;

use crate::references;

/// For errors about a value that was meant to choose a server.
pub const BASE_URL_RULE: &str = "only `base_url` takes a whole URL from a reference: a secret, a parameter with an \
                                 `enum`, or any other value if the call sends no credentials";
/// Headers that hold credentials even if they are written out.
const CREDENTIAL_HEADERS: [&str; 3] = ["authorization", "cookie", "x-api-key"];
/// Headers that carry credentials, in lower case.
const HEADERS: [&str; 9] = [
    "authorization",
    "proxy-authorization",
    "cookie",
    "api-key",
    "x-api-key",
    "x-auth-token",
    "private-token",
    "x-gitlab-token",
    "x-vault-token",
];
/// Name suffixes of variables that carry credentials.
const VARIABLES: [&str; 8] =
    ["PASSWORD", "PASSWD", "TOKEN", "SECRET", "API_KEY", "ACCESS_KEY", "PRIVATE_KEY", "SECRET_KEY"];

/// Whether a header's name suggests a credential.
#[must_use]
pub(crate) fn is_secret_header(name: &str) -> bool {
    HEADERS.iter().any(|secret| secret.eq_ignore_ascii_case(name))
}

/// Whether a variable's name suggests a credential.
fn is_secret_variable(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    VARIABLES.iter().any(|end| name.ends_with(end))
}

/// Whether the name of a header, a variable, an option or a field suggests a credential.
#[must_use]
pub fn is_credential_name(name: &str) -> bool {
    is_secret_header(name)
        || is_secret_variable(&name.replace('-', "_"))
        || name.eq_ignore_ascii_case("apikey")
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
#[must_use]
pub fn is_secret(reference: ValueReference<'_>, parameters: &BTreeMap<String, Parameter>) -> bool {
    match reference.text() {
        "parameters" => ParameterKind::Secret.names(parameters).next().is_some(),
        _ => parameter_of(reference, parameters).map(ParameterKind::of) == Some(ParameterKind::Secret),
    }
}

/// Whether a value is part of the host of a call that carries credentials. A secret parameter is a credential, and one with an
/// `enum` may be the base of the URL.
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

//! References to an execution's values: `{{parameters.…}}`, `{{matrix.…}}` and `{{steps.…}}`.
//!
//! Does not contain: their encoding, or the references to secrets.

use std::borrow::Cow;
use std::ops::Range;

use escapement_domain::json::Json;
use escapement_domain::task::action::HttpAction;
use escapement_formats::json::shown;
use escapement_security::references;

const ROOTS: [&str; 3] = ["parameters", "matrix", "steps"];
/// Headers that hold credentials even if they are written out.
const CREDENTIAL_HEADERS: [&str; 3] = ["authorization", "cookie", "x-api-key"];

/// The text between the braces of a reference to a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValueReference<'a>(&'a str);

impl<'a> ValueReference<'a> {
    /// The field names and list indexes that lead to the value; `None` if the reference is malformed.
    #[must_use]
    pub fn path(self) -> Option<Vec<&'a str>> {
        let is_syntax = |character: char| character.is_whitespace() || "{}[]()|\"'\\".contains(character);
        self.0
            .split('.')
            .map(|name| (!name.is_empty() && !name.contains(is_syntax)).then_some(name))
            .collect()
    }

    /// Looks the value up in an attempt's document.
    pub(super) fn find(self, document: &Json) -> Result<&Json, String> {
        let path = self.path().ok_or_else(|| format!("`{}` is not a valid reference", shown(self.0)))?;
        let mut value = document;
        for (depth, name) in path.iter().enumerate() {
            let next = match value {
                Json::Object(fields) => fields.get(*name),
                Json::List(elements) => name.parse().ok().and_then(|index: usize| elements.get(index)),
                Json::Text(_) | Json::Plain(_) => None,
            };
            value = next.ok_or_else(|| {
                let (whole, parent) = (shown(self.0), shown(&path[..depth].join(".")));
                format!("`{{{{{whole}}}}}` has no value: there is no `{}` in `{parent}`", shown(name))
            })?;
        }
        Ok(value)
    }
}

/// The references to values in a text, in order, each with its range. Takes linear time.
///
/// Malformed ones are included, so that they are reported and not sent as text.
#[must_use]
pub fn value_references(text: &str) -> Vec<(Range<usize>, ValueReference<'_>)> {
    let mut found = Vec::new();
    let mut from = 0;
    while let Some(close) = text[from..].find("}}").map(|at| from + at) {
        if let Some(open) = text[from..close].rfind("{{").map(|at| from + at) {
            let inside = text[open + 2..close].trim_matches(' ');
            let mut rests = ROOTS.iter().filter_map(|root| inside.strip_prefix(root));
            if rests.any(|rest| rest.is_empty() || rest.starts_with(['.', '['])) {
                found.push((open..close + 2, ValueReference(inside)));
            }
        }
        from = close + 2;
    }
    found
}

/// A value as text: a string without its quotes, and anything else as JSON.
pub(super) fn as_text(value: &Json) -> Cow<'_, str> {
    match value {
        Json::Text(text) | Json::Plain(text) => text.into(),
        Json::Object(_) | Json::List(_) => value.to_string().into(),
    }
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

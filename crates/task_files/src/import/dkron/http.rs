//! Converts the settings of Dkron's `http` executor to an HTTP action.

use std::collections::BTreeMap;

use escapement_formats::json::shown;
use serde_json::{Value, json};

use crate::import::put;
use crate::import::source_tree::{Entry, Refusal};

/// Headers that a task may not set, and that Dkron's HTTP client also sets itself.
const CLIENT_HEADERS: [&str; 4] = ["host", "content-length", "transfer-encoding", "connection"];
/// The most digits that a floating-point number always preserves.
const EXACT_DIGITS_MAX: usize = 15;

/// Headers by their lower-case name, each with its name as written and its value.
type Headers = BTreeMap<String, (String, String)>;

pub(super) fn action(executor: Entry<'_>, settings: Entry<'_>) -> Result<Value, Refusal> {
    let url = settings.get("url").text().ok_or_else(|| settings.refusal("it has no `url`"))?;
    let method = settings.get("method").text().unwrap_or("GET").to_ascii_uppercase();
    let mut action = json!({ "type": "http", "method": method, "url": url });
    let mut headers = headers(settings.get("headers"));
    if let Some(body) = body(settings.get("body"), &mut headers) {
        action["body"] = body;
    }
    put(&mut action, "headers", headers.into_values().collect());

    let expected = settings.get("expectCode");
    match expected.text() {
        None => {
            executor.advise("counts only a 2xx status as success; without `expectCode`, Dkron accepts any");
        }
        Some(codes) if codes.split(',').all(|code| code.trim().starts_with('2')) => {
            expected.advise("is widened: any 2xx status counts as success");
        }
        Some(_) => expected.omit("only a 2xx status counts as success"),
    }
    settings.get("expectBody").omit("the response body is not checked");
    settings.get("debug").omit_harmless("the response is stored with the execution");
    settings.get("tlsNoVerifyPeer").accept_if(&["false"]);
    settings.get("tlsRootCAsFile").omit("set `execution.ca_file` on the nodes");
    Ok(action)
}

fn headers(source: Entry<'_>) -> Headers {
    let lines =
        source.parsed("a JSON list of strings", |list| serde_json::from_str::<Vec<String>>(list).ok());
    let mut headers = Headers::new();
    for line in lines.iter().flatten().filter(|line| !line.is_empty()) {
        let Some((name, value)) = line.split_once(':') else {
            source.differs("has an item without `:`, which is not imported");
            continue;
        };
        let (name, key) = (name.trim(), name.trim().to_ascii_lowercase());
        if CLIENT_HEADERS.contains(&key.as_str()) {
            source.advise(&format!("has `{}`, which is left out: the HTTP client sets it", shown(name)));
        } else {
            headers.insert(key, (name.to_owned(), value.trim().to_owned()));
        }
    }
    headers
}

/// Dkron sends the body as it is.
fn body(source: Entry<'_>, headers: &mut Headers) -> Option<Value> {
    let text = source.text()?;
    let declared = headers.get("content-type").map(|(_, value)| value.to_ascii_lowercase());
    let media_type = declared.as_deref().map(|value| value.split(';').next().unwrap_or(value).trim());
    let is_json =
        media_type.map(|name| matches!(name, "application/json" | "text/json") || name.ends_with("+json"));
    match (is_json, serde_json::from_str::<Value>(text).ok()) {
        (Some(false), _) => {}
        (_, Some(value)) if (value.is_object() || value.is_array()) && !has_inexact_number(text) => {
            return Some(value);
        }
        (_, Some(_)) => {}
        (Some(true), None) => {
            headers.insert("content-type".into(), ("Content-Type".into(), "text/plain".into()));
            source.differs("is not the JSON that its content type declares, and is sent as `text/plain`");
        }
        (None, _) => {
            headers.insert("content-type".into(), ("Content-Type".into(), "text/plain".into()));
            source.advise("is sent with `Content-Type: text/plain`; Dkron sends no content type");
        }
    }
    Some(json!(text))
}

/// Whether parsing this valid JSON would change one of its numbers.
fn has_inexact_number(json: &str) -> bool {
    let unescaped = json.replace(r"\\", "").replace("\\\"", "");
    let outside_strings = unescaped.split('"').step_by(2);
    let mut numbers = outside_strings
        .flat_map(|text| text.split(|char: char| !char.is_ascii_digit() && !"+-.eE".contains(char)));
    numbers.any(|number| {
        number.bytes().filter(u8::is_ascii_digit).count() > EXACT_DIGITS_MAX
            && number.parse::<Value>().map(|value| value.to_string()).ok().as_deref() != Some(number)
    })
}

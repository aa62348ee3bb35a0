//! Task definitions and calendars as audit JSON.

use escapement_base::timestamp::Timestamp;
use escapement_domain::tasks::parameter_kinds::concealed;
use escapement_domain::tasks::sealed::Sealed;
use escapement_schedule::calendar::{Calendar, CalendarMode};
use serde_json::{Value, json};

pub use escapement_task_files::tasks::definition_json;

/// Renders the definition in an envelope, or its size if it cannot be decoded.
pub(crate) fn sealed_definition(sealed: &Sealed) -> Value {
    match sealed.open_definition() {
        Ok(definition) => definition_json(&definition),
        Err(_) => undecodable(sealed),
    }
}

/// Renders the JSON text in an envelope.
pub(crate) fn sealed_text(sealed: &Sealed) -> Value {
    match sealed.open().map(std::str::from_utf8) {
        Ok(Ok(text)) => parsed(&concealed(text)),
        Ok(Err(_)) | Err(_) => undecodable(sealed),
    }
}

fn undecodable(sealed: &Sealed) -> Value {
    json!({ "sealed": sealed.open().map(<[u8]>::len).ok() })
}

/// Parses JSON text; invalid JSON is kept as a string.
fn parsed(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|_| Value::from(text))
}

/// Renders an optional timestamp.
pub(crate) fn instant(instant: Option<Timestamp>) -> Option<String> {
    instant.map(|instant| instant.to_string())
}

/// Renders a calendar in the API's format.
pub(crate) fn calendar_json(calendar: &Calendar) -> Value {
    let mode = match calendar.mode {
        CalendarMode::Exclude => "exclude",
        CalendarMode::Only => "only",
    };
    let mut json = json!({
        "description": calendar.description,
        "mode": mode,
        "timezone": calendar.timezone,
        "days": calendar.named_days().iter().map(ToString::to_string).collect::<Vec<String>>(),
        "windows": Vec::from_iter(calendar.window_texts()),
    });
    // Exports of earlier events stay as they were.
    if calendar.is_enforced() {
        json["enforce"] = true.into();
    }
    json
}

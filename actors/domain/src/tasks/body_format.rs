//! The format of the body of an HTTP call, as its `Content-Type` declares it.

use super::action::HttpAction;

/// The format in which the target reads the body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyFormat {
    /// The stored body is sent as it is.
    Json,
    /// JSON under another name, such as `application/x-ndjson`. A string body is sent as the text that it
    /// holds.
    JsonText,
    /// `application/x-www-form-urlencoded`.
    Form,
    /// XML.
    Xml,
    /// Any other type.
    Other,
}

impl BodyFormat {
    /// The format that the task's `Content-Type` declares. The default is JSON.
    #[must_use]
    pub fn of(action: &HttpAction) -> Self {
        let is_declared = |name: &str| name.eq_ignore_ascii_case("content-type");
        let Some((_, declared)) = action.headers.iter().find(|(name, _)| is_declared(name)) else {
            return Self::Json;
        };
        match &*declared.split(';').next().unwrap_or_default().trim().to_ascii_lowercase() {
            "application/json" | "text/json" => Self::Json,
            "application/x-www-form-urlencoded" => Self::Form,
            "application/xml" | "text/xml" => Self::Xml,
            kind if kind.ends_with("+json") => Self::Json,
            kind if kind.ends_with("+xml") => Self::Xml,
            kind if kind.contains("json") => Self::JsonText,
            _ => Self::Other,
        }
    }
}

//! The syntaxes that can surround a reference, and how each encodes a replacement.

use std::borrow::Cow;
use std::fmt::Write as _;

use escapement_base::json::{Json, quoted};
use escapement_base::template::as_text;
use escapement_domain::tasks::action::HttpAction;
use escapement_domain::tasks::body_format::BodyFormat;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::json_cursor::JsonCursor;

/// Why [`Place::encode`] returned `None`.
pub(super) const NOT_IN_XML: &str = "a control character, which an XML body cannot hold";
/// Characters to encode in a query, a form, a user name or a password: all but the unreserved characters (RFC
/// 3986, 2.3).
pub(super) const IN_QUERY: AsciiSet = NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// Characters to encode in a path. A secret may consist of several segments.
const IN_PATH: AsciiSet =
    IN_QUERY.remove(b'/').remove(b':').remove(b'@').remove(b'+').remove(b',').remove(b'=');
const CDATA_START: &str = "<![CDATA[";
const CDATA_END: &str = "]]>";

/// The syntax that surrounds a reference. The body variants are inside the JSON string that
/// stores the body.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    Verbatim,
    Header,
    /// A program's argument or variable.
    Argument,
    /// A program's standard input that is JSON. Secrets are inserted verbatim, as in any other input.
    JsonInput,
    UrlScheme,
    UrlAuthority,
    UrlPath,
    UrlQuery,
    JsonString,
    JsonTextBody,
    FormBody,
    XmlBody,
    XmlBodyCdata,
}

impl Place {
    pub(super) fn of_body(action: &HttpAction, body: &str, is_one_reference: impl Fn(&str) -> bool) -> Self {
        // Only a string is sent in the declared format; any other body is sent as JSON.
        let Some(text) = body.trim().strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) else {
            return Self::JsonString;
        };
        // A reference that is the entire body is a document, not a field of one.
        let is_document = || is_one_reference(text.trim());
        match BodyFormat::of(action) {
            BodyFormat::JsonText if !is_document() => Self::JsonTextBody,
            BodyFormat::Form if !is_document() => Self::FormBody,
            BodyFormat::Xml if !is_document() => Self::XmlBody,
            _ => Self::JsonString,
        }
    }

    /// The place that follows the literal text between two references.
    pub(super) fn after(self, literal: &str) -> Self {
        match self {
            Self::UrlScheme => {
                literal.split_once("://").map_or(self, |(_, rest)| Self::UrlAuthority.after(rest))
            }
            Self::UrlAuthority | Self::UrlPath if literal.contains('?') => Self::UrlQuery,
            Self::UrlAuthority if literal.contains('/') => Self::UrlPath,
            Self::XmlBody | Self::XmlBodyCdata => {
                // Some clients write `<` as `\u003c`. The first literal includes the string's opening quote.
                let inner = literal.trim_start().strip_prefix('"').unwrap_or(literal);
                let decoded: String = serde_json::from_str(&format!("\"{inner}\"")).unwrap_or_default();
                match (decoded.rfind(CDATA_START), decoded.rfind(CDATA_END)) {
                    (None, None) => self,
                    (start, end) if start > end => Self::XmlBodyCdata,
                    _ => Self::XmlBody,
                }
            }
            _ => self,
        }
    }

    /// A cursor at the start of the text, if that is JSON.
    pub(super) fn json_cursor(self) -> Option<JsonCursor> {
        matches!(self, Self::JsonString | Self::JsonInput | Self::JsonTextBody)
            .then(|| JsonCursor::new(self == Self::JsonTextBody))
    }

    /// Encodes a parameter, a matrix value or a result: as a JSON value if `is_typed`, and otherwise as text.
    /// These come from less trusted sources than secrets, so the rules are stricter.
    ///
    /// The error names the character that cannot be represented.
    pub(super) fn encode_value(self, value: &Json, is_typed: bool) -> Result<String, &'static str> {
        let text = if is_typed { value.to_string().into() } else { as_text(value) };
        let place = match self {
            Self::JsonTextBody if is_typed => Self::JsonString,
            _ if is_typed => Self::Verbatim,
            Self::JsonInput => Self::JsonString,
            // A value is one segment.
            Self::UrlPath => Self::UrlQuery,
            Self::Header
                if text.contains(|character: char| character.is_ascii_control() && character != '\t') =>
            {
                return Err("a control character, which a header cannot hold");
            }
            Self::Argument if text.contains('\0') => {
                return Err("NUL, which an argument or variable cannot hold");
            }
            other => other,
        };
        place.encode(&text).map(Cow::into_owned).ok_or(NOT_IN_XML)
    }

    /// Returns `None` if the value cannot be represented here.
    pub(super) fn encode(self, value: &str) -> Option<Cow<'_, str>> {
        Some(match self {
            Self::Verbatim | Self::Header | Self::Argument | Self::JsonInput => value.into(),
            Self::UrlPath => utf8_percent_encode(value, &IN_PATH).into(),
            Self::UrlScheme | Self::UrlAuthority | Self::UrlQuery | Self::FormBody => {
                utf8_percent_encode(value, &IN_QUERY).into()
            }
            Self::JsonString => {
                let quoted = quoted(value);
                quoted[1..quoted.len() - 1].to_owned().into()
            }
            Self::JsonTextBody => {
                Self::JsonString.encode(&Self::JsonString.encode(value)?)?.into_owned().into()
            }
            Self::XmlBody => xml_escaped(value)?.into(),
            Self::XmlBodyCdata => match xml_escaped(value)? {
                // A CDATA section has no escapes, so it is interrupted where they are needed.
                escaped if escaped != value || value.contains(']') => {
                    format!("{CDATA_END}{escaped}{CDATA_START}").into()
                }
                _ => value.into(),
            },
        })
    }
}

/// Escapes a value for XML text and attributes. The result needs no further escaping in a JSON string.
fn xml_escaped(value: &str) -> Option<String> {
    let mut escaped = String::with_capacity(value.len());
    for character in value.chars() {
        match character {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            '\'' => escaped.push_str("&apos;"),
            // Parsers normalize literal white space, and the document may declare a charset other than UTF-8.
            '\t' | '\n' | '\r' | '\\' | '\u{7f}'..='\u{fffd}' | '\u{10000}'.. => {
                write!(escaped, "&#{};", u32::from(character)).ok()?;
            }
            ' '..='~' => escaped.push(character),
            _ => return None,
        }
    }
    Some(escaped)
}

//! Strict JSON parsing for the API.
//!
//! [`parse`] walks the whole text once and rejects invalid JSON, duplicate keys, nesting beyond
//! [`DEPTH_MAX`], and numbers that are out of range. It returns a view of the text, so each value keeps its
//! original spelling. Does not contain: the meaning of values, which the readers of their fields define.

mod body;
mod fields;
mod members;
mod nearest;
pub mod read;
mod synonyms;
mod writing;

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt;

use serde::Deserialize;
use serde::de::{DeserializeSeed, Error as _, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

pub use self::body::Encode;
pub use self::body::PerMille;
pub use self::fields::Field;
pub use self::fields::Fields;
pub use self::fields::TIMESTAMP_FORMAT;
pub use self::fields::read_object;
pub use self::fields::{ValidationError, ValidationErrors};
pub use self::nearest::nearest;
pub use self::nearest::shown;
pub use self::nearest::suggestion;
pub use self::nearest::unknown_name_error;
pub use crate::request_body;
pub use crate::string_enum;
use crate::text::strip_bom;

/// Maximum nesting depth of lists and objects.
pub const DEPTH_MAX: usize = 64;
/// Maximum characters of a key shown in an error.
const KEY_CHARS_SHOWN: usize = 64;

/// Why a text was rejected as JSON.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}, column {column}: {detail}")]
pub struct JsonError {
    /// The line of the error, counted from 1.
    pub line: usize,
    /// The column of the error in bytes, counted from 1.
    pub column: usize,
    /// What is wrong.
    pub detail: String,
    /// A JSON Pointer to the error, unless it is a syntax error.
    pub pointer: Option<String>,
}

/// The type of a JSON value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool,
    /// A number.
    Number,
    /// A string.
    Text,
    /// A list.
    List,
    /// An object.
    Object,
}

impl Shape {
    /// The type's name with its article, for error messages.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool => "a boolean",
            Self::Number => "a number",
            Self::Text => "a string",
            Self::List => "a list",
            Self::Object => "an object",
        }
    }
}

/// One value of a text that [`parse`] accepted.
#[derive(Clone, Copy, Debug)]
pub struct Node<'a>(&'a str);

/// Parses a text that must hold one JSON value. A leading byte-order mark is skipped.
///
/// # Errors
/// [`JsonError`], with the error's position.
pub fn parse(text: &[u8]) -> Result<Node<'_>, JsonError> {
    let text = strip_bom(text);
    let text = std::str::from_utf8(text).map_err(|error| {
        let before = &text[..error.valid_up_to()];
        let line_start = before.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        JsonError {
            line: before.iter().filter(|byte| **byte == b'\n').count() + 1,
            column: before.len() - line_start + 1,
            detail: "invalid UTF-8".into(),
            pointer: None,
        }
    })?;
    let error_path = RefCell::new(None);
    let mut reader = serde_json::Deserializer::from_str(text);
    let walked = StrictVisitor { depth: 0, error_path: &error_path }
        .deserialize(&mut reader)
        .and_then(|()| reader.end());
    walked.map_err(|error| located(&error, error_path.into_inner()))?;
    Ok(Node(text.trim_ascii()))
}

fn located(error: &serde_json::Error, path: Option<Vec<String>>) -> JsonError {
    let text = error.to_string();
    let detail = text.rfind(" at line ").map_or(text.as_str(), |end| &text[..end]).to_owned();
    let pointer = path.map(|steps| steps.iter().rev().map(|step| format!("/{}", escaped(step))).collect());
    JsonError { line: error.line(), column: error.column(), detail, pointer }
}

/// Wraps JSON text unchanged. Invalid JSON becomes a JSON string.
pub fn raw(text: &str) -> Option<Box<RawValue>> {
    let text = text.to_owned();
    RawValue::from_string(text.clone()).or_else(|_| serde_json::value::to_raw_value(&text)).ok()
}

/// Escapes one segment of a JSON Pointer (RFC 6901).
#[must_use]
pub fn escaped(step: &str) -> String {
    step.replace('~', "~0").replace('/', "~1")
}

impl<'a> Node<'a> {
    /// The value's text, as it was written.
    #[must_use]
    pub fn text(self) -> &'a str {
        self.0
    }

    /// The value's type.
    #[must_use]
    pub fn shape(self) -> Shape {
        match self.text().as_bytes().first() {
            Some(b'{') => Shape::Object,
            Some(b'[') => Shape::List,
            Some(b'"') => Shape::Text,
            Some(b't' | b'f') => Shape::Bool,
            Some(b'n') | None => Shape::Null,
            Some(_) => Shape::Number,
        }
    }

    /// The string, if it is one.
    #[must_use]
    pub fn string(self) -> Option<String> {
        // The shape is checked first: an error costs more than most values do.
        (self.shape() == Shape::Text).then(|| serde_json::from_str(self.text()).ok())?
    }

    /// The elements, if it is a list.
    #[must_use]
    pub fn elements(self) -> Option<Vec<Node<'a>>> {
        Some(self.first_elements(usize::MAX)?.items)
    }

    /// The fields in the order of the text, if it is an object.
    #[must_use]
    pub fn entries(self) -> Option<Vec<(String, Node<'a>)>> {
        let entries = self.first_entries(usize::MAX)?.items;
        Some(entries.into_iter().map(|(key, node)| (key.into_owned(), node)).collect())
    }

    /// The text without insignificant white space.
    #[must_use]
    pub fn compact(self) -> String {
        writing::compact(self.text())
    }

    /// The canonical text, equal for equivalent documents: sorted keys and no white space.
    #[must_use]
    pub fn canonical(self) -> String {
        writing::canonical(self.text())
    }

    /// Whether a key with one of these texts may occur at any depth, perhaps written with escapes. That is cheaper than parsing.
    #[must_use]
    pub fn may_have_key(self, keys: &[&str]) -> bool {
        let text = self.text();
        let occurs = |word: &str| {
            word.chars()
                .next()
                .is_some_and(|first| text.match_indices(first).any(|(at, _)| text[at..].starts_with(word)))
        };
        keys.iter().any(|key| occurs(key)) || occurs("\\u")
    }
}

/// A field name, borrowed from the text unless it has escapes.
#[derive(Deserialize)]
struct Key<'a>(#[serde(borrow)] Cow<'a, str>);

/// Walks a value and rejects duplicate keys and excessive nesting. On an error, the path to it is collected
/// from the inside out.
#[derive(Clone, Copy)]
struct StrictVisitor<'f> {
    depth: usize,
    error_path: &'f RefCell<Option<Vec<String>>>,
}

impl StrictVisitor<'_> {
    fn deeper<E: serde::de::Error>(self) -> Result<Self, E> {
        if self.depth < DEPTH_MAX {
            return Ok(Self { depth: self.depth + 1, ..self });
        }
        self.error_path.replace(Some(Vec::new()));
        Err(E::custom(format!("nested deeper than {DEPTH_MAX} lists and objects")))
    }

    fn step(self, step: impl FnOnce() -> String) {
        if let Some(steps) = self.error_path.borrow_mut().as_mut() {
            steps.push(step());
        }
    }
}

impl<'de> DeserializeSeed<'de> for StrictVisitor<'_> {
    type Value = ();

    fn deserialize<D: serde::Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for StrictVisitor<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E>(self, _: &str) -> Result<(), E> {
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        let inner = self.deeper()?;
        let mut index = 0;
        loop {
            match list.next_element_seed(inner) {
                Ok(Some(())) => index += 1,
                Ok(None) => return Ok(()),
                Err(error) => {
                    self.step(|| index.to_string());
                    return Err(error);
                }
            }
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let inner = self.deeper()?;
        let mut keys = BTreeSet::new();
        while let Some(Key(key)) = map.next_key()? {
            if keys.contains(&key) {
                let shown: String = key.chars().take(KEY_CHARS_SHOWN).collect();
                self.error_path.replace(Some(vec![key.into_owned()]));
                return Err(A::Error::custom(format!("the key `{shown}` appears twice in one object")));
            }
            map.next_value_seed(inner).inspect_err(|_| self.step(|| key.to_string()))?;
            keys.insert(key);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, line: usize, detail: &str, pointer: Option<&str>) {
        let error = parse(text.as_bytes()).expect_err("refused");
        assert!(error.detail.contains(detail), "{error:?}");
        assert_eq!((error.line, error.pointer.as_deref()), (line, pointer), "{error:?}");
    }

    #[test]
    fn invalid_json_is_rejected_with_its_position() {
        check("", 1, "EOF", None);
        check("{\"a\": 1,\n  b}", 2, "key must be a string", None);
        check("{\"a\": 1} x", 1, "trailing", None);
        check("[1, 2,]", 1, "trailing comma", None);
        check("NaN", 1, "expected value", None);
        check("\"\\ud800\"", 1, "hex escape", None);
        let error = parse(b"{\n\"a\": \xff}").expect_err("refused");
        assert_eq!((error.line, error.column), (2, 6));
    }

    #[test]
    fn a_key_that_appears_twice_is_named() {
        check(r#"{"a":[{"b":1,"b/~":2,"b/~":3}]}"#, 1, "`b/~` appears twice", Some("/a/0/b~1~0"));
        check(r#"{"a":1,"\u0061":2}"#, 1, "`a` appears twice", Some("/a"));
    }

    #[test]
    fn nesting_is_bounded() {
        let nested = |depth: usize| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
        assert!(parse(nested(DEPTH_MAX).as_bytes()).is_ok());
        let error = parse(nested(DEPTH_MAX + 1).as_bytes()).expect_err("refused");
        assert!(error.detail.contains("nested deeper than 64"), "{error:?}");
        assert!(parse("[".repeat(1_000_000).as_bytes()).is_err(), "and costs no stack");
    }

    #[test]
    fn a_number_out_of_range_is_rejected() {
        check(r#"{"a": 1e999}"#, 1, "number out of range", None);
    }

    #[test]
    fn equivalent_texts_have_the_same_canonical_text() {
        let canonical = |text: &str| parse(text.as_bytes()).expect("JSON").canonical();
        assert_eq!(
            canonical(r#"{"b": [1, {"y":"\u0041","x":null}], "a": 1.50}"#),
            canonical("{\"a\":1.50,\n\"b\":[1,{\"x\":null,\"y\":\"A\"}]}")
        );
        assert_ne!(canonical("[1,2]"), canonical("[2,1]"));
    }

    #[test]
    fn a_compact_text_keeps_order_and_numbers() {
        let node = parse(b" { \"z\" : 1.0e2 , \"a\" : [ ] } ").expect("JSON");
        assert_eq!(node.compact(), r#"{"z":1.0e2,"a":[]}"#);
    }

    /// Digests of canonical texts are stored with idempotency keys.
    #[test]
    fn a_canonical_text_is_sorted_by_unescaped_keys_at_every_depth() {
        let text = r#"{"b":[{"y":{},"x":[{"2":"\/","1":"}\\"}]},[]], "a!":0, "\u0061":{"\n":1,"\"":2}}"#;
        let expected = r#"{"a":{"\n":1,"\"":2},"a!":0,"b":[{"x":[{"1":"}\\","2":"/"}],"y":{}},[]]}"#;
        assert_eq!(parse(text.as_bytes()).expect("JSON").canonical(), expected);
    }
}

//! A JSON value for rules: lookup by JSON Pointer (RFC 6901), comparison and serialization.
//!
//! Numbers keep their source text, so nothing here uses floats or rounds. Invariant: [`Json`] displays as
//! text equivalent to its source, without white space.

mod alteration;
mod number;
mod tokens;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde_json::value::RawValue;

pub use self::alteration::Alteration;
pub use self::number::Number;
pub use self::tokens::Tokens;

/// How deep lists and objects may be nested.
const DEPTH_MAX: usize = 128;

/// One value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Json {
    /// Fields by their names.
    Object(BTreeMap<String, Json>),
    /// Elements.
    List(Vec<Json>),
    /// A string.
    Text(String),
    /// A number, `true`, `false` or `null`, as it was written.
    Plain(String),
}

/// A value cannot be inserted at a pointer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InsertError {
    /// The pointer is invalid.
    #[error("it is not a JSON Pointer")]
    NoPointer,
    /// It leads through a string, a number, a boolean or `null`.
    #[error("it passes through a value that is neither an object nor a list")]
    Scalar,
    /// It leads to an element of a list that is not there.
    #[error("it leads to an element that the list does not have")]
    NoElement,
}

impl Json {
    /// Reads a text; `None` if it is not one JSON value, or is nested too deep.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let mut tokens = Tokens::new(serde_json::from_str::<&RawValue>(text).ok()?.get());
        Self::read(tokens.next()?, &mut tokens, DEPTH_MAX)
    }

    /// JSON `null`.
    #[must_use]
    pub fn null() -> Self {
        Self::Plain("null".into())
    }

    /// Reads the value that begins with the token `first`. It consumes the whole value even if that is
    /// unreadable: a later field of the same name replaces it, and replicas of all releases must agree on
    /// which payloads are accepted.
    fn read(first: &str, tokens: &mut Tokens<'_>, depth: usize) -> Option<Self> {
        match first.as_bytes().first()? {
            b'{' | b'[' if depth == 0 => {
                tokens.skip_container();
                None
            }
            b'{' => {
                let mut fields = BTreeMap::new();
                let mut unreadable = BTreeSet::new();
                let mut has_valid_names = true;
                while let Some(name) = next_item(tokens) {
                    let value = Self::read(tokens.nth(1)?, tokens, depth - 1);
                    match (serde_json::from_str::<String>(name), value) {
                        (Ok(name), Some(value)) => {
                            unreadable.remove(&name);
                            fields.insert(name, value);
                        }
                        (Ok(name), None) => drop(unreadable.insert(name)),
                        (Err(_), _) => has_valid_names = false,
                    }
                }
                (has_valid_names && unreadable.is_empty()).then_some(Self::Object(fields))
            }
            b'[' => {
                let mut elements = Vec::new();
                while let Some(first) = next_item(tokens) {
                    let Some(element) = Self::read(first, tokens, depth - 1) else {
                        tokens.skip_container();
                        return None;
                    };
                    elements.push(element);
                }
                Some(Self::List(elements))
            }
            b'"' => serde_json::from_str(first).ok().map(Self::Text),
            _ => Some(Self::Plain(first.to_owned())),
        }
    }

    /// A field of an object.
    #[must_use]
    pub fn field(&self, name: &str) -> Option<&Self> {
        match self {
            Self::Object(fields) => fields.get(name),
            _ => None,
        }
    }

    /// The value to which a pointer leads.
    #[must_use]
    pub fn at(&self, pointer: &str) -> Option<&Self> {
        steps(pointer)?.iter().try_fold(self, |value, step| match value {
            Self::Object(fields) => fields.get(step),
            Self::List(elements) => elements.get(index(step)?),
            Self::Text(_) | Self::Plain(_) => None,
        })
    }

    /// Inserts a value at a pointer. Missing intermediate objects are created; missing list elements are not.
    ///
    /// # Errors
    /// [`InsertError`].
    pub fn put(&mut self, pointer: &str, value: Self) -> Result<(), InsertError> {
        let mut place = self;
        for step in steps(pointer).ok_or(InsertError::NoPointer)? {
            place = match place {
                Self::Object(fields) => fields.entry(step).or_insert_with(|| Self::Object(BTreeMap::new())),
                Self::List(elements) => {
                    index(&step).and_then(|index| elements.get_mut(index)).ok_or(InsertError::NoElement)?
                }
                Self::Text(_) | Self::Plain(_) => return Err(InsertError::Scalar),
            };
        }
        *place = value;
        Ok(())
    }

    /// Whether two values are equal as JSON. Numbers are compared by value, regardless of notation.
    #[must_use]
    pub fn equals(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Object(one), Self::Object(another)) => {
                one.len() == another.len()
                    && one
                        .iter()
                        .zip(another)
                        .all(|((name, value), (other_name, other))| name == other_name && value.equals(other))
            }
            (Self::List(one), Self::List(another)) => {
                one.len() == another.len()
                    && one.iter().zip(another).all(|(value, other)| value.equals(other))
            }
            (Self::Text(one), Self::Text(another)) => one == another,
            (Self::Plain(one), Self::Plain(another)) => {
                one == another
                    || matches!((Number::parse(one), Number::parse(another)), (Some(one), Some(another)) if one.equals(&another))
            }
            _ => false,
        }
    }

    /// A text that two values share exactly if they are [equal](Self::equals).
    pub fn into_key(mut self) -> String {
        self.normalize_numbers();
        self.to_string()
    }

    fn normalize_numbers(&mut self) {
        match self {
            Self::Object(fields) => fields.values_mut().for_each(Self::normalize_numbers),
            Self::List(elements) => elements.iter_mut().for_each(Self::normalize_numbers),
            Self::Plain(text) if let Some(number) = Number::parse(text) => *text = number.to_string(),
            Self::Text(_) | Self::Plain(_) => {}
        }
    }

    /// About its bytes as text.
    pub fn size(&self) -> usize {
        match self {
            Self::Object(fields) => fields.iter().fold(2, |sum, (name, it)| sum + name.len() + 4 + it.size()),
            Self::List(elements) => elements.iter().fold(2, |sum, it| sum + 1 + it.size()),
            Self::Text(text) | Self::Plain(text) => text.len(),
        }
    }
}

/// The first token of the next element or field; `None` at the closing bracket.
fn next_item<'a>(tokens: &mut Tokens<'a>) -> Option<&'a str> {
    match tokens.next()? {
        "]" | "}" => None,
        "," => tokens.next(),
        first => Some(first),
    }
}

impl fmt::Display for Json {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Object(fields) => {
                formatter.write_str("{")?;
                for (at, (name, value)) in fields.iter().enumerate() {
                    formatter.write_str(if at > 0 { "," } else { "" })?;
                    write_quoted(name, formatter)?;
                    formatter.write_str(":")?;
                    value.fmt(formatter)?;
                }
                formatter.write_str("}")
            }
            Self::List(elements) => {
                formatter.write_str("[")?;
                for (at, value) in elements.iter().enumerate() {
                    let comma = if at > 0 { "," } else { "" };
                    write!(formatter, "{comma}{value}")?;
                }
                formatter.write_str("]")
            }
            Self::Text(text) => write_quoted(text, formatter),
            Self::Plain(text) => formatter.write_str(text),
        }
    }
}

/// Writes [`quoted`], without allocating for a string that needs no escapes.
fn write_quoted(text: &str, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
    if text.as_bytes().iter().any(|&byte| byte < b' ' || byte == b'"' || byte == b'\\') {
        return formatter.write_str(&quoted(text));
    }
    ["\"", text, "\""].into_iter().try_for_each(|part| formatter.write_str(part))
}

/// A string as JSON.
#[must_use]
pub fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// The segments of a JSON Pointer; `None` if it is invalid.
#[must_use]
pub fn steps(pointer: &str) -> Option<Vec<String>> {
    if pointer.is_empty() {
        return Some(Vec::new());
    }
    pointer.strip_prefix('/')?.split('/').map(unescaped).collect()
}

fn unescaped(step: &str) -> Option<String> {
    let mut parts = step.split('~');
    let mut text = parts.next()?.to_owned();
    for part in parts {
        match part.as_bytes().first()? {
            b'0' => text.push('~'),
            b'1' => text.push('/'),
            _ => return None,
        }
        text.push_str(&part[1..]);
    }
    Some(text)
}

/// Parses a pointer segment as a list index.
fn index(step: &str) -> Option<usize> {
    let plain = step == "0" || !step.starts_with(['0', '+']);
    step.parse().ok().filter(|_| plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn json(text: &str) -> Json {
        Json::parse(text).expect("JSON")
    }

    #[test]
    fn pointers_resolve_as_in_rfc_6901() {
        let document = json(r#"{"foo":["bar","baz"],"":0,"a/b":1,"m~n":8," ":7,"~1":9}"#);
        let at = |pointer| document.at(pointer).map(ToString::to_string);
        assert_eq!(at("").as_deref(), Some(&*document.to_string()));
        for (pointer, value) in
            [("/foo/0", "\"bar\""), ("/", "0"), ("/a~1b", "1"), ("/m~0n", "8"), ("/ ", "7"), ("/~01", "9")]
        {
            assert_eq!(at(pointer).as_deref(), Some(value), "{pointer}");
        }
        for nowhere in ["/foo/2", "/foo/-", "/foo/00", "/foo/+1", "/foo/0/x", "/bar", "foo", "/~2", "/~"] {
            assert_eq!(at(nowhere), None, "{nowhere}");
        }
    }

    #[test]
    fn numbers_are_compared_by_value() {
        for (one, other) in
            [("1", "1.0"), ("100", "1e2"), ("-0.50", "-5E-1"), ("0", "-0.0e9"), ("1e+2", "100")]
        {
            assert!(json(one).equals(&json(other)), "{one} {other}");
        }
        for (one, other) in [
            ("1", "-1"),
            ("1", "\"1\""),
            ("1", "10"),
            ("0", "false"),
            ("9007199254740993", "9007199254740992"),
        ] {
            assert!(!json(one).equals(&json(other)), "{one} {other}");
        }
    }

    #[test]
    fn lists_and_objects_are_compared_by_content() {
        assert!(
            json(r#"{"a":[1,{"b":null}],"c":"\u0041"}"#).equals(&json(r#"{"c":"A","a":[1.0,{"b":null}]}"#))
        );
        assert!(!json("[1,2]").equals(&json("[2,1]")));
        assert!(!json(r#"{"a":1}"#).equals(&json(r#"{"a":1,"b":1}"#)));
    }

    #[test]
    fn put_creates_missing_objects_but_not_list_elements() {
        let mut body = json(r#"{"list":[1,2],"text":"x"}"#);
        assert_eq!(body.put("/new/deep", json("3.50")), Ok(()));
        assert_eq!(body.put("/list/1", json("[]")), Ok(()));
        assert_eq!(body.to_string(), r#"{"list":[1,[]],"new":{"deep":3.50},"text":"x"}"#);
        assert_eq!(body.put("/list/2", Json::null()), Err(InsertError::NoElement));
        assert_eq!(body.put("/list/-", Json::null()), Err(InsertError::NoElement));
        assert_eq!(body.put("/text/x", Json::null()), Err(InsertError::Scalar));
        assert_eq!(body.put("text", Json::null()), Err(InsertError::NoPointer));
        assert_eq!(body.put("", json("true")), Ok(()));
        assert_eq!(body.to_string(), "true");
    }

    #[test]
    fn a_text_that_is_nested_too_deep_is_not_read() {
        let nested = |depth: usize| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
        assert!(Json::parse(&nested(DEPTH_MAX)).is_some());
        assert!(Json::parse(&nested(DEPTH_MAX + 1)).is_none());
    }

    #[test]
    fn an_unreadable_value_is_tolerated_only_where_a_later_field_replaces_it() {
        let too_deep = format!("{}{}", "[".repeat(DEPTH_MAX + 1), "]".repeat(DEPTH_MAX + 1));
        for unreadable in [r#""\ud800""#, r#"[1,"\ud800",["]"]]"#, r#"{"\ud800":{},"b":2}"#, &too_deep] {
            assert_eq!(Json::parse(&format!(r#"{{"a":{unreadable},"a":1}}"#)), Some(json(r#"{"a":1}"#)));
            assert_eq!(Json::parse(&format!(r#"{{"a":1,"a":{unreadable}}}"#)), None);
        }
    }
}

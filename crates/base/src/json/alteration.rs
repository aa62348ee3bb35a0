//! Values of a result that are not what their attempt returned.
//!
//! The host that masks or cuts a value stores it as `{"$masked": …}` or `{"$truncated": …}`. The mark is part of the value,
//! so it follows the value through steps, calls, chains and watermarks. In a workflow's result, a step that an operator has
//! skipped is `{"$skipped": null}`.
//!
//! Invariant: a marked value is read only by a path that names its mark.

use super::{Json, steps};
use crate::template::child;

/// How a value differs from the one that its attempt returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alteration {
    /// A secret in it was replaced.
    Masked,
    /// Only its beginning was kept.
    Truncated,
    /// An operator has skipped the step that would have returned it.
    Skipped,
}

impl Alteration {
    /// The name of the field that holds what is left of the value.
    #[must_use]
    pub const fn mark(self) -> &'static str {
        match self {
            Self::Masked => "$masked",
            Self::Truncated => "$truncated",
            Self::Skipped => "$skipped",
        }
    }

    /// What is left of a value, with this mark.
    #[must_use]
    pub fn of(self, rest: Json) -> Json {
        Json::Object([(self.mark().to_owned(), rest)].into())
    }

    /// The error for a reader of the value with this name. It is stored in events.
    #[must_use]
    pub fn error(self, name: &str) -> String {
        match self {
            Self::Masked => format!(
                "cannot read {name}: a secret in it was masked; return the value without the secret, and refer to the \
                 secret where it is needed"
            ),
            Self::Truncated => format!(
                "cannot read {name}: it was cut, because it was too long for a result; fetch the data in a script, and \
                 keep it as an artifact"
            ),
            Self::Skipped => format!(
                "cannot read {name}: it comes from a step that was skipped and has no result; retry that step's run with \
                 `--from`, or give the value manually"
            ),
        }
    }

    fn marking(value: &Json) -> Option<Self> {
        let Json::Object(fields) = value else { return None };
        [Self::Masked, Self::Truncated, Self::Skipped]
            .into_iter()
            .find(|it| fields.len() == 1 && fields.contains_key(it.mark()))
    }

    /// The alteration of a value, or of any part of it.
    #[must_use]
    pub fn within(value: &Json) -> Option<Self> {
        match value {
            Json::Object(fields) => Self::marking(value).or_else(|| fields.values().find_map(Self::within)),
            Json::List(elements) => elements.iter().find_map(Self::within),
            Json::Text(_) | Json::Plain(_) => None,
        }
    }

    /// The alteration of a value that a path leads into.
    pub fn before(document: &Json, path: &[impl AsRef<str>]) -> Option<Self> {
        follow(document, path).err()
    }

    /// The alteration that a reader of the value at a path meets, on the way or in the value.
    #[must_use]
    pub fn at(document: &Json, path: &[impl AsRef<str>]) -> Option<Self> {
        follow(document, path).map_or_else(Some, |value| Self::within(value?))
    }

    /// Checks that the value at a JSON Pointer is unaltered.
    pub fn check(document: &Json, pointer: &str) -> Result<(), String> {
        let found = steps(pointer).and_then(|path| Self::at(document, &path));
        found.map_or(Ok(()), |alteration| Err(alteration.error(&format!("`{pointer}`"))))
    }

    /// The stand-in for the value at a pointer that leads into an altered one. Without it, the value would look absent.
    pub fn stand_in(document: &Json, pointer: &str) -> Option<Json> {
        Some(Self::before(document, &steps(pointer)?)?.of(Json::null()))
    }
}

fn follow<'a>(mut value: &'a Json, path: &[impl AsRef<str>]) -> Result<Option<&'a Json>, Alteration> {
    for name in path {
        value = match child(value, name.as_ref()) {
            Some(next) => next,
            None => return Alteration::marking(value).map_or(Ok(None), Err),
        };
    }
    Ok(Some(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marked_value_is_read_only_by_a_path_that_names_its_mark() {
        let text =
            r#"{"a":[{"$masked":"u:***@db"},"***"],"body":{"$truncated":"[1,"},"c":{"$masked":1,"d":2}}"#;
        let document = Json::parse(text).unwrap();
        for (path, expected) in [
            ("a", Some(Alteration::Masked)),
            ("a.0", Some(Alteration::Masked)),
            ("a.1", None),
            ("body.rows.0", Some(Alteration::Truncated)),
            ("body.$truncated", None),
            ("c", None),
            ("absent", None),
        ] {
            assert_eq!(Alteration::at(&document, &Vec::from_iter(path.split('.'))), expected, "{path}");
        }
    }
}

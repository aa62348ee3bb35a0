//! References to an execution's values: `{{parameters.…}}`, `{{matrix.…}}` and `{{steps.…}}`.
//!
//! The state substitutes them into titles and into the parameters of calls. Does not contain: their encoding in actions, or
//! the references to secrets.

use std::borrow::Cow;
use std::ops::Range;

use crate::braces::{self, Braces};
use crate::json::{Alteration, Json};
use crate::limits::TITLE_BYTES_MAX;

const ROOTS: [&str; 3] = ["parameters", "matrix", "steps"];

/// The text between the braces of a reference to a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValueReference<'a>(&'a str);

impl<'a> ValueReference<'a> {
    /// The reference as it was written.
    #[must_use]
    pub fn text(self) -> &'a str {
        self.0
    }

    /// The field names and list indexes that lead to the value; `None` if the reference is malformed.
    #[must_use]
    pub fn path(self) -> Option<Vec<&'a str>> {
        let is_syntax = |character: char| character.is_whitespace() || "{}[]()|\"'\\".contains(character);
        self.0
            .split('.')
            .map(|name| (!name.is_empty() && !name.contains(is_syntax)).then_some(name))
            .collect()
    }

    /// Checks that it reads no value that was masked or cut.
    ///
    /// # Errors
    /// A message that names the reference.
    pub fn check_unaltered(self, document: &Json) -> Result<(), String> {
        let found = self.path().and_then(|path| Alteration::at(document, &path));
        found.map_or(Ok(()), |alteration| Err(alteration.error(&format!("`{}`", self.0))))
    }

    fn value_in(self, document: &Json) -> Option<&Json> {
        self.path()?.into_iter().try_fold(document, child)
    }
}

/// The field or element that one name of a reference leads to.
#[must_use]
pub fn child<'a>(value: &'a Json, name: &str) -> Option<&'a Json> {
    match value {
        Json::Object(fields) => fields.get(name),
        Json::List(elements) => elements.get(name.parse::<usize>().ok()?),
        Json::Text(_) | Json::Plain(_) => None,
    }
}

/// The references to values in a text, in order, each with its range. Takes linear time.
///
/// Malformed ones are included, so that they are reported and not sent as text.
#[must_use]
pub fn value_references(text: &str) -> Vec<(Range<usize>, ValueReference<'_>)> {
    references_below(&ROOTS, text)
}

/// As [`value_references`], for the values of the run.
#[must_use]
pub fn run_references(text: &str) -> Vec<(Range<usize>, ValueReference<'_>)> {
    references_below(&["run"], text)
}

fn references_below<'a>(roots: &[&str], text: &'a str) -> Vec<(Range<usize>, ValueReference<'a>)> {
    let has_root = |found: &Braces<'_>| {
        let mut rests = roots.iter().filter_map(|root| found.inside.strip_prefix(root));
        rests.any(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
    };
    braces::find(text).filter(has_root).map(|found| (found.range, ValueReference(found.inside))).collect()
}

/// The references in a text that the state substitutes. Those to the run are text unless the document has its values.
fn references_into<'a>(document: &Json, text: &'a str) -> Vec<(Range<usize>, ValueReference<'a>)> {
    match document.field("run") {
        Some(_) => references_below(&["parameters", "matrix", "steps", "run"], text),
        None => value_references(text),
    }
}

/// A value as text: a string without its quotes, and anything else as JSON.
#[must_use]
pub fn as_text(value: &Json) -> Cow<'_, str> {
    match value {
        Json::Text(text) | Json::Plain(text) => text.into(),
        Json::Object(_) | Json::List(_) => value.to_string().into(),
    }
}

/// The first line of a text, shortened to about `bytes_max`.
#[must_use]
pub fn first_line(text: &str, bytes_max: usize) -> String {
    let line = text.trim_start().lines().next().unwrap_or_default();
    let kept = &line[..line.floor_char_boundary(bytes_max)];
    kept.replace(char::is_control, " ") + if kept.len() < line.len() { "…" } else { "" }
}

/// A title with the first line of each value. A missing value is empty, because a title must not fail a run.
pub fn title(template: &str, document: &Json) -> String {
    let (mut title, mut from) = (String::new(), 0);
    for (range, reference) in references_into(document, template) {
        title.push_str(&template[from..range.start]);
        if let Some(value) = reference.value_in(document).filter(|_| title.len() <= TITLE_BYTES_MAX) {
            title.push_str(&first_line(&as_text(value), TITLE_BYTES_MAX));
        }
        from = range.end;
    }
    first_line(&(title + &template[from..]), TITLE_BYTES_MAX)
}

/// Why references cannot be substituted.
#[derive(Debug, PartialEq, Eq)]
pub enum SubstitutionError {
    /// This reference has no value.
    Missing(String),
    /// A value was masked or cut, as this error says.
    Altered(String),
    /// The rendered text exceeds its limit.
    TooLong,
}

/// Substitutes the references in the strings of a value. A string that is one reference takes the type of its value.
/// The values are deducted from `bytes_left`.
pub fn substitute(
    value: &mut Json,
    document: &Json,
    bytes_left: &mut usize,
    refuses_altered: bool,
) -> Result<(), SubstitutionError> {
    let template = match value {
        Json::Object(fields) => {
            return fields
                .values_mut()
                .try_for_each(|it| substitute(it, document, bytes_left, refuses_altered));
        }
        Json::List(elements) => {
            return elements
                .iter_mut()
                .try_for_each(|it| substitute(it, document, bytes_left, refuses_altered));
        }
        Json::Plain(_) => return Ok(()),
        Json::Text(text) => std::mem::take(text),
    };
    let (mut text, mut from) = (String::new(), 0);
    for (range, reference) in references_into(document, &template) {
        if refuses_altered {
            reference.check_unaltered(document).map_err(SubstitutionError::Altered)?;
        }
        let found =
            reference.value_in(document).ok_or_else(|| SubstitutionError::Missing(reference.0.into()))?;
        let written = as_text(found);
        *bytes_left = bytes_left.checked_sub(written.len()).ok_or(SubstitutionError::TooLong)?;
        if range.len() == template.len() {
            *value = found.clone();
            return Ok(());
        }
        text.extend([&template[from..range.start], &*written]);
        from = range.end;
    }
    *value = Json::Text(text + &template[from..]);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn document() -> Json {
        Json::parse(r#"{"parameters":{"n":7,"message":"Fix it\n\nBecause","again":"{{parameters.n}}"}}"#)
            .unwrap()
    }

    #[test]
    fn a_title_is_one_short_line() {
        assert_eq!(
            title("{{parameters.message}} ({{parameters.n}}){{parameters.none}}", &document()),
            "Fix it (7)"
        );
        assert_eq!(title(&"é".repeat(200), &document()), "é".repeat(TITLE_BYTES_MAX / 2) + "…");
    }

    #[test]
    fn a_whole_reference_keeps_its_type_and_values_are_not_substituted_again() {
        let substituted = |template: &str, mut bytes_left: usize| {
            let mut value = Json::parse(template).unwrap();
            substitute(&mut value, &document(), &mut bytes_left, true).map(|()| value.to_string())
        };
        let template = r#"["{{parameters.n}}",{"a":"v{{parameters.n}} {{parameters.again}}"}]"#;
        assert_eq!(substituted(template, 99).unwrap(), r#"[7,{"a":"v7 {{parameters.n}}"}]"#);
        assert_eq!(substituted(template, 9), Err(SubstitutionError::TooLong));
        assert_eq!(substituted(r#""{{steps.a}}""#, 9), Err(SubstitutionError::Missing("steps.a".into())));
    }
}

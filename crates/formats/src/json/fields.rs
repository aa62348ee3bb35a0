//! Reads an object field by field and collects validation errors, each with its JSON Pointer.
//!
//! Invariant: a field that is never read is an error, so the allowed fields are exactly those that are read.
//! `null` counts as omitted.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use escapement_base::enum_names::EnumNames;
use escapement_base::timestamp::{Span, Timestamp};

use super::members::Prefix;
use super::nearest::{shown, suggestion, unknown_name_error};
use super::{Node, Shape, escaped};
use crate::duration;

/// Maximum number of errors reported per document.
const ERRORS_MAX: usize = 200;
/// Elements of a list, or fields of an object, that are validated. More distinct ones would not fit into a
/// command.
const ITEMS_MAX: usize = 65_536;
/// Initial capacity for known field names, enough for most objects.
const KNOWN_FIELDS_CAPACITY: usize = 32;
/// Describes the timestamp format in error messages.
pub const TIMESTAMP_FORMAT: &str = "an RFC 3339 instant such as 2026-03-01T02:00:00Z";

/// A validation error in a client's input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidationError {
    /// A JSON Pointer to the field.
    pub pointer: String,
    /// What is wrong and what is allowed.
    pub detail: String,
}

/// All validation errors of a document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ValidationErrors {
    reported: Vec<ValidationError>,
    /// Errors beyond [`ERRORS_MAX`]. They are counted because readers compare counts to learn whether a field
    /// was valid.
    omitted: usize,
}

impl ValidationErrors {
    /// Adds an error.
    pub fn add(&mut self, pointer: impl Into<String>, detail: impl Into<String>) {
        self.add_with(|| ValidationError { pointer: pointer.into(), detail: detail.into() });
    }

    /// Adds an error whose text is expensive to build, and builds it only if it will be reported.
    pub(crate) fn add_with(&mut self, error: impl FnOnce() -> ValidationError) {
        if self.reported.len() < ERRORS_MAX {
            self.reported.push(error());
        } else {
            self.omitted += 1;
        }
    }

    /// How many were added.
    #[must_use]
    pub fn len(&self) -> usize {
        self.reported.len() + self.omitted
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.reported.is_empty()
    }

    /// Those that will be reported.
    #[must_use]
    pub fn reported(&self) -> &[ValidationError] {
        &self.reported
    }

    /// The first errors, at most 200.
    #[must_use]
    pub fn into_vec(self) -> Vec<ValidationError> {
        self.reported
    }
}

/// A value and its JSON Pointer.
#[derive(Clone, Debug)]
pub struct Field<'a> {
    /// The value.
    pub node: Node<'a>,
    /// The value's position in the document, for error messages.
    pub pointer: String,
    /// All fields of the object, if it is [indexed](Field::indexed).
    index: Option<Vec<(Cow<'a, str>, Node<'a>)>>,
}

/// The fields of an object that were not read yet.
pub struct Fields<'a> {
    pointer: String,
    entries: BTreeMap<Cow<'a, str>, Node<'a>>,
    known: Vec<&'static str>,
}

impl<'a> Field<'a> {
    /// Pairs a value with its JSON Pointer.
    pub fn new(node: Node<'a>, pointer: impl Into<String>) -> Self {
        Self { node, pointer: pointer.into(), index: None }
    }

    /// Like [`Field::new`], for an object that gets many lookups. Without an index, each one scans the whole text.
    pub fn indexed(node: Node<'a>, pointer: impl Into<String>) -> Self {
        let complete = node.first_entries(ITEMS_MAX).filter(|prefix| prefix.total <= ITEMS_MAX);
        Self { node, pointer: pointer.into(), index: complete.map(|prefix| prefix.items) }
    }

    /// The value of a field, if this is an object that has it.
    pub fn field(&self, name: &str) -> Option<Node<'a>> {
        match &self.index {
            Some(index) => index.iter().find(|(key, _)| *key == name).map(|(_, value)| *value),
            None => self.node.field(name),
        }
    }

    /// Whether this is an object with a field of this name, valid or not. `null` counts as missing.
    pub fn has(&self, name: &str) -> bool {
        self.field(name).is_some_and(|node| node.shape() != Shape::Null)
    }

    /// The JSON Pointer to a field of this object.
    pub fn pointer_to(&self, name: &str) -> String {
        format!("{}/{name}", self.pointer)
    }

    /// Adds the error for a field that the values of other fields make required.
    pub fn require(&self, name: &str, errors: &mut ValidationErrors) {
        if !self.has(name) {
            errors.add(self.pointer_to(name), format!("`{name}` is required"));
        }
    }

    /// Runs a rule across the fields of this object. The signature spares the closure its type annotations.
    pub fn check(&self, errors: &mut ValidationErrors, rule: impl FnOnce(&Self, &mut ValidationErrors)) {
        rule(self, errors);
    }

    fn report_expected(&self, what: &str, errors: &mut ValidationErrors) {
        errors.add(&self.pointer, format!("expected {what}, got {}", self.node.shape().name()));
    }

    /// The items, unless there are more than `max`; `what` names them.
    fn all<T>(
        &self,
        prefix: Prefix<T>,
        max: usize,
        what: &str,
        errors: &mut ValidationErrors,
    ) -> Option<Vec<T>> {
        let Prefix { items, total } = prefix;
        if total > max {
            errors.add(&self.pointer, format!("at most {max} {what} are allowed, got {total}"));
            return None;
        }
        Some(items)
    }

    fn members(
        &self,
        max: usize,
        what: &str,
        errors: &mut ValidationErrors,
    ) -> Option<Vec<(Cow<'a, str>, Node<'a>)>> {
        if let Some(index) = self.index.as_ref().filter(|index| index.len() <= max) {
            return Some(index.clone());
        }
        let Some(prefix) = self.node.first_entries(max) else {
            self.report_expected("an object", errors);
            return None;
        };
        self.all(prefix, max, what, errors)
    }

    /// Reads an object, whose fields can then be taken one by one.
    pub fn object(&self, errors: &mut ValidationErrors) -> Option<Fields<'a>> {
        Some(Fields {
            pointer: self.pointer.clone(),
            entries: self.members(ITEMS_MAX, "fields", errors)?.into_iter().collect(),
            known: Vec::with_capacity(KNOWN_FIELDS_CAPACITY),
        })
    }

    /// The entries of an object whose keys are chosen by the client.
    pub fn entries(&self, errors: &mut ValidationErrors) -> Option<Vec<(String, Field<'a>)>> {
        self.entries_up_to(ITEMS_MAX, "fields", errors)
    }

    /// Like [`Field::entries`], but more than `max` are an error; `what` names them.
    pub fn entries_up_to(
        &self,
        max: usize,
        what: &str,
        errors: &mut ValidationErrors,
    ) -> Option<Vec<(String, Field<'a>)>> {
        let entry = |(key, node): (Cow<'a, str>, Node<'a>)| {
            let field = Field::new(node, format!("{}/{}", self.pointer, escaped(&key)));
            (key.into_owned(), field)
        };
        Some(self.members(max, what, errors)?.into_iter().map(entry).collect())
    }

    /// Reads the elements of a list.
    pub fn elements(&self, errors: &mut ValidationErrors) -> Option<Vec<Field<'a>>> {
        self.elements_up_to(ITEMS_MAX, "elements", errors)
    }

    /// Like [`Field::elements`], but more than `max` are an error; `what` names them.
    pub fn elements_up_to(
        &self,
        max: usize,
        what: &str,
        errors: &mut ValidationErrors,
    ) -> Option<Vec<Field<'a>>> {
        let Some(prefix) = self.node.first_elements(max) else {
            self.report_expected("a list", errors);
            return None;
        };
        let place = |(index, node)| Field::new(node, format!("{}/{index}", self.pointer));
        Some(self.all(prefix, max, what, errors)?.into_iter().enumerate().map(place).collect())
    }

    /// How many elements it has; 0 unless it is a list.
    pub fn element_count(&self) -> usize {
        self.node.first_elements(0).map_or(0, |prefix| prefix.total)
    }

    /// Reads a string.
    pub fn string(&self, errors: &mut ValidationErrors) -> Option<String> {
        let string = self.node.string();
        if string.is_none() {
            self.report_expected("a string", errors);
        }
        string
    }

    /// Reports a value that is not among `known`; `what` describes the expected kind of value.
    pub fn unknown(&self, found: &str, what: &str, known: &[&str], errors: &mut ValidationErrors) {
        errors.add(&self.pointer, format!("`{}` is not {what}; {}", shown(found), suggestion(found, known)));
    }

    /// Reads a single line of text: not blank, and at most `max` bytes.
    pub fn line(&self, max: usize, errors: &mut ValidationErrors) -> Option<String> {
        let passes = |text: &str| !text.trim().is_empty() && !text.chars().any(char::is_control);
        self.text(1..=max, passes, " of non-blank text without control characters", errors)
    }

    /// Reads a string of bounded byte length that satisfies `passes`; `what` describes that condition.
    pub fn text(
        &self,
        bytes: RangeInclusive<usize>,
        passes: impl FnOnce(&str) -> bool,
        what: &str,
        errors: &mut ValidationErrors,
    ) -> Option<String> {
        let text = self.string(errors)?;
        if bytes.contains(&text.len()) && passes(&text) {
            return Some(text);
        }
        let min = bytes.start();
        let max = bytes.end();
        let length = text.len();
        let unit = if length == 1 { "byte" } else { "bytes" };
        let detail = if *min == 0 {
            format!("expected at most {max} bytes{what} (got {length} {unit})")
        } else {
            format!("expected {min} to {max} bytes{what} (got {length} {unit})")
        };
        errors.add(&self.pointer, detail);
        None
    }

    /// Reads `true` or `false`.
    pub fn boolean(&self, errors: &mut ValidationErrors) -> Option<bool> {
        match self.node.text() {
            "true" => Some(true),
            "false" => Some(false),
            _ => {
                self.report_expected("`true` or `false`", errors);
                None
            }
        }
    }

    /// Reads a whole number in the allowed range.
    pub fn integer(&self, allowed: RangeInclusive<u64>, errors: &mut ValidationErrors) -> Option<u64> {
        if self.node.shape() != Shape::Number {
            self.report_expected("a whole number", errors);
            return None;
        }
        // `5.0` is accepted as `5`. A value that a float cannot hold exactly must be written as an integer.
        let text = self.node.text();
        let whole = text.strip_suffix(".0").unwrap_or(text).parse::<u64>().ok();
        let found = whole.filter(|number| allowed.contains(number));
        if found.is_none() {
            let detail = format!("{} to {}, got {}", allowed.start(), allowed.end(), shown(text));
            errors.add(&self.pointer, format!("expected a whole number from {detail}"));
        }
        found
    }

    /// Reads a decimal number, in thousandths.
    pub fn per_mille(&self, allowed: RangeInclusive<u32>, errors: &mut ValidationErrors) -> Option<u32> {
        if self.node.shape() != Shape::Number {
            self.report_expected("a number", errors);
            return None;
        }
        let text = self.node.text();
        let number = text.parse::<f64>().ok().filter(|number| number.is_finite());
        #[allow(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "a cast from a float saturates"
        )]
        let found = number
            .map(|number| (number * 1_000.0).round())
            .filter(|mille| (f64::from(*allowed.start())..=f64::from(*allowed.end())).contains(mille))
            .map(|mille| mille as u32);
        if found.is_none() {
            let bound = |mille: &u32| f64::from(*mille) / 1_000.0;
            let min = bound(allowed.start());
            let max = bound(allowed.end());
            errors.add(&self.pointer, format!("expected a number from {min} to {max}, got {}", shown(text)));
        }
        found
    }

    /// Reads a duration such as `1h30m` in the allowed range.
    pub fn span(&self, allowed: RangeInclusive<Span>, errors: &mut ValidationErrors) -> Option<Span> {
        if self.node.shape() != Shape::Text {
            self.report_expected("a duration such as `90s` or `1h30m`", errors);
            return None;
        }
        let text = self.string(errors)?;
        match duration::parse(&text) {
            Ok(span) if allowed.contains(&span) => Some(span),
            Ok(span) => {
                let min = allowed.start();
                let max = allowed.end();
                errors.add(&self.pointer, format!("expected a duration from {min} to {max}, got {span}"));
                None
            }
            Err(detail) => {
                errors.add(&self.pointer, detail);
                None
            }
        }
    }

    /// Reads an RFC 3339 timestamp.
    pub fn instant(&self, errors: &mut ValidationErrors) -> Option<Timestamp> {
        if self.node.shape() != Shape::Text {
            self.report_expected(TIMESTAMP_FORMAT, errors);
            return None;
        }
        let text = self.string(errors)?;
        Timestamp::parse(&shown(&text)).map_err(|detail| errors.add(&self.pointer, detail)).ok()
    }

    /// Reads an enum by its wire name.
    pub fn word<T: EnumNames>(&self, errors: &mut ValidationErrors) -> Option<T> {
        self.choice(T::NAMES, errors)
    }

    /// Reads one of the given names and returns its value.
    pub fn choice<T: Copy>(&self, choices: &[(&'static str, T)], errors: &mut ValidationErrors) -> Option<T> {
        let text = self.string(errors)?;
        let found = choices.iter().find(|(name, _)| *name == text).map(|(_, value)| *value);
        if found.is_none() {
            errors.add_with(|| {
                let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
                ValidationError { pointer: self.pointer.clone(), detail: unknown_name_error(&text, &names) }
            });
        }
        found
    }
}

impl<'a> Fields<'a> {
    /// Takes an optional field.
    pub fn take(&mut self, name: &'static str) -> Option<Field<'a>> {
        self.known.push(name);
        let node = self.entries.remove(name)?;
        (node.shape() != Shape::Null).then(|| Field::new(node, [&self.pointer, "/", name].concat()))
    }

    /// Whether a field that is not null remains to be taken.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.entries.get(name).is_some_and(|node| node.shape() != Shape::Null)
    }

    /// The JSON Pointer to a field.
    #[must_use]
    pub fn pointer_to(&self, name: &str) -> String {
        format!("{}/{name}", self.pointer)
    }

    /// Takes a required field.
    pub fn required(&mut self, name: &'static str, errors: &mut ValidationErrors) -> Option<Field<'a>> {
        let field = self.take(name);
        if field.is_none() {
            errors.add(format!("{}/{name}", self.pointer), format!("`{name}` is required"));
        }
        field
    }

    /// Takes a required field and reads it. `hint` is appended to the error for a missing field.
    pub fn read_required<T>(
        &mut self,
        name: &'static str,
        hint: Option<&str>,
        errors: &mut ValidationErrors,
        read: impl FnOnce(&Field<'a>, &mut ValidationErrors) -> Option<T>,
    ) -> Option<T> {
        let Some(hint) = hint else { return read(&self.required(name, errors)?, errors) };
        let field = self.take(name);
        if field.is_none() {
            errors.add(format!("{}/{name}", self.pointer), format!("`{name}` is required: {hint}"));
        }
        read(&field?, errors)
    }

    /// Takes a field and reads it. Returns `None` if it is omitted or invalid.
    pub fn read<T>(
        &mut self,
        name: &'static str,
        errors: &mut ValidationErrors,
        read: impl FnOnce(&Field<'a>, &mut ValidationErrors) -> Option<T>,
    ) -> Option<T> {
        let field = self.take(name)?;
        read(&field, errors)
    }

    /// Runs a reader that takes its fields itself. The signature spares the closure its type annotations.
    pub fn read_with<T>(
        &mut self,
        errors: &mut ValidationErrors,
        read: impl FnOnce(&mut Self, &mut ValidationErrors) -> Option<T>,
    ) -> Option<T> {
        read(self, errors)
    }

    /// Reports a field that belongs elsewhere. Unlike one that is taken, it is never suggested.
    pub fn refuse(&mut self, name: &str, detail: &str, errors: &mut ValidationErrors) {
        if self.entries.remove(name).is_some() {
            errors.add(self.pointer_to(name), detail);
        }
    }

    /// Ignores read-only fields that clients may send back.
    pub fn ignore(&mut self, names: &[&str]) {
        for name in names {
            self.entries.remove(*name);
        }
    }

    /// Reports every field that was not taken as an error.
    pub fn finish(mut self, of: &str, errors: &mut ValidationErrors) {
        if !self.entries.is_empty() {
            // Two readers may ask for the same field.
            let mut seen = BTreeSet::new();
            self.known.retain(|name| seen.insert(*name));
        }
        for name in self.entries.keys() {
            errors.add_with(|| ValidationError {
                pointer: format!("{}/{}", self.pointer, escaped(name)),
                detail: format!(
                    "`{}` is not a field of {of}; {}",
                    shown(name),
                    super::synonyms::parent(name, &self.known).map_or_else(
                        || suggestion(name, &self.known),
                        |parent| format!("it belongs under `{parent}`")
                    )
                ),
            });
        }
    }
}
/// Reads a document that must be an object without unknown fields; `of` names it in errors.
///
/// # Errors
/// All validation errors, at least one.
pub fn read_object<T>(
    node: Node<'_>,
    of: &str,
    read: impl FnOnce(&mut Fields<'_>, &mut ValidationErrors) -> Option<T>,
) -> Result<T, Vec<ValidationError>> {
    super::read::document(node, |field, errors| {
        let mut fields = field.object(errors)?;
        let found = read(&mut fields, errors);
        fields.finish(of, errors);
        found
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::parse;

    #[test]
    fn errors_that_are_not_reported_are_still_counted() {
        let mut errors = ValidationErrors::default();
        (0..=ERRORS_MAX).for_each(|_| errors.add("", "wrong"));
        assert_eq!((errors.len(), errors.into_vec().len()), (ERRORS_MAX + 1, ERRORS_MAX));
    }

    #[test]
    fn an_indexed_field_reads_like_one_without_an_index() {
        for text in [" {\"a\": [1], \"\\u0062\": 2, \"c\": null}\n", "{}", "[1]", "\t1 "] {
            let node = parse(text.as_bytes()).expect("JSON");
            assert_eq!(node.text(), text.trim());
            let [plain, indexed] = [Field::new(node, ""), Field::indexed(node, "")].map(|field| {
                let mut errors = ValidationErrors::default();
                let found =
                    ["a", "b", "c", "d"].map(|name| (field.has(name), field.field(name).map(Node::text)));
                let counts =
                    [2, 3].map(|max| field.entries_up_to(max, "fields", &mut errors).map(|all| all.len()));
                (found, counts, errors)
            });
            assert_eq!(indexed, plain, "{text}");
        }
    }

    #[test]
    fn a_list_without_a_limit_of_its_own_has_the_general_one() {
        let mut errors = ValidationErrors::default();
        let list = |length| format!("{:?}", vec![0; length]);
        for (text, expected) in [(list(ITEMS_MAX), Some(ITEMS_MAX)), (list(ITEMS_MAX + 1), None)] {
            let field = Field::new(parse(text.as_bytes()).expect("JSON"), "/list");
            assert_eq!(field.elements(&mut errors).map(|elements| elements.len()), expected);
        }
        let detail = "at most 65536 elements are allowed, got 65537".into();
        assert_eq!(errors.into_vec(), [ValidationError { pointer: "/list".into(), detail }]);
    }
}

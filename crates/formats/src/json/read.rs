//! Readers for the common field types of a request body.

use std::ops::RangeInclusive;

use escapement_base::timestamp::Span;

use super::{Field, Node, PerMille, ValidationError, ValidationErrors};

/// Reads a value, or adds an error and returns `None`.
pub trait Reader<T>: FnOnce(&Field<'_>, &mut ValidationErrors) -> Option<T> {}

impl<T, F: FnOnce(&Field<'_>, &mut ValidationErrors) -> Option<T>> Reader<T> for F {}

/// Reads a whole document.
///
/// # Errors
/// Every validation error, at least one.
pub fn document<T>(
    node: Node<'_>,
    reader: impl FnOnce(&Field<'_>, &mut ValidationErrors) -> Option<T>,
) -> Result<T, Vec<ValidationError>> {
    let mut errors = ValidationErrors::default();
    let value = reader(&Field::new(node, ""), &mut errors);
    value.filter(|_| errors.is_empty()).ok_or_else(|| errors.into_vec())
}

/// A whole number in a range.
pub fn integer<T: Copy + Into<u64> + TryFrom<u64>>(allowed: RangeInclusive<T>) -> impl Reader<T> {
    let allowed = (*allowed.start()).into()..=(*allowed.end()).into();
    move |field: &Field<'_>, errors: &mut ValidationErrors| T::try_from(field.integer(allowed, errors)?).ok()
}

/// A number with a fraction; the range is in thousandths.
pub fn per_mille(allowed: RangeInclusive<u32>) -> impl Reader<PerMille> {
    move |field: &Field<'_>, errors: &mut ValidationErrors| field.per_mille(allowed, errors).map(PerMille)
}

/// A duration in a range.
pub fn span(allowed: RangeInclusive<Span>) -> impl Reader<Span> {
    move |field: &Field<'_>, errors: &mut ValidationErrors| field.span(allowed, errors)
}

/// One line of text that is not blank.
pub fn line(bytes_max: usize) -> impl Reader<String> {
    move |field: &Field<'_>, errors: &mut ValidationErrors| field.line(bytes_max, errors)
}

/// Any text whose length in bytes is in a range.
pub fn text(bytes: RangeInclusive<usize>) -> impl Reader<String> {
    move |field: &Field<'_>, errors: &mut ValidationErrors| field.text(bytes, |_| true, "", errors)
}

/// Converts the result of another reader.
pub fn into<T: Into<U>, U>(
    reader: impl FnOnce(&Field<'_>, &mut ValidationErrors) -> Option<T>,
) -> impl Reader<U> {
    move |field: &Field<'_>, errors: &mut ValidationErrors| reader(field, errors).map(Into::into)
}

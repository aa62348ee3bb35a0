//! A configuration value and its origin.

use toml::Spanned;
use toml::de::{DeString, DeValue};

use super::error::Place;

/// A value as the file or a variable gives it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Value {
    Text(String),
    Integer(i64),
    Boolean(bool),
    List(Vec<Value>),
    Table(Vec<(String, Value)>),
    /// A type that no key accepts.
    Other,
}

/// A value with its location and its source text.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) value: Value,
    pub(super) shown: String,
    pub(super) place: Place,
}

impl Value {
    fn of(value: &DeValue<'_>) -> Self {
        match value {
            DeValue::String(text) => Self::Text(text.to_string()),
            DeValue::Integer(number) => {
                i64::from_str_radix(number.as_str(), number.radix()).map_or(Self::Other, Self::Integer)
            }
            DeValue::Boolean(flag) => Self::Boolean(*flag),
            DeValue::Array(items) => Self::List(items.iter().map(|item| Self::of(item.get_ref())).collect()),
            DeValue::Table(entries) => {
                let entry = |(name, value): (&Spanned<DeString<'_>>, &Spanned<DeValue<'_>>)| {
                    (name.get_ref().to_string(), Self::of(value.get_ref()))
                };
                Self::Table(entries.iter().map(entry).collect())
            }
            _ => Self::Other,
        }
    }

    pub(super) fn texts(&self) -> Option<Vec<&str>> {
        let Self::List(items) = self else { return None };
        items
            .iter()
            .map(|item| if let Self::Text(text) = item { Some(text.as_str()) } else { None })
            .collect()
    }
}

impl Entry {
    pub(super) fn in_file(value: &Spanned<DeValue<'_>>, source: &str, line: usize) -> Self {
        let shown =
            source.get(value.span()).unwrap_or_default().split_whitespace().collect::<Vec<_>>().join(" ");
        Self { value: Value::of(value.get_ref()), shown, place: Place::Line(line) }
    }

    /// Parses a variable as TOML, falling back to a plain string.
    pub(super) fn in_variable(name: &str, text: &str) -> Self {
        let value = DeValue::parse(text)
            .map_or_else(|_| Value::Text(text.to_owned()), |value| Value::of(value.get_ref()));
        Self { value, shown: text.to_owned(), place: Place::Variable(name.to_owned()) }
    }

    /// Returns the string. A variable that parses as another type still counts as a string here.
    pub(super) fn text(&self) -> Option<&str> {
        match (&self.value, &self.place) {
            (Value::Text(text), _) => Some(text),
            (_, Place::Variable(_)) => Some(&self.shown),
            _ => None,
        }
    }

    pub(super) fn number<T: TryFrom<i64>>(&self) -> Option<T> {
        match self.value {
            Value::Integer(number) => T::try_from(number).ok(),
            _ => None,
        }
    }

    pub(super) fn flag(&self) -> Option<bool> {
        if let Value::Boolean(flag) = self.value { Some(flag) } else { None }
    }

    /// Returns a table's entries by name, each a list of strings or a single string.
    pub(super) fn named_texts(&self) -> Option<Vec<(&str, Vec<&str>)>> {
        let Value::Table(entries) = &self.value else { return None };
        let mut named = Vec::new();
        for (name, value) in entries {
            let texts = if let Value::Text(text) = value { vec![text.as_str()] } else { value.texts()? };
            named.push((name.as_str(), texts));
        }
        Some(named)
    }

    /// Returns a list of strings.
    pub(super) fn texts(&self) -> Option<Vec<&str>> {
        self.value.texts()
    }
}

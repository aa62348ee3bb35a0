//! The types of values, and short forms of values for messages.

use escapement_base::json::{Json, quoted};

/// Bytes of a string, a number or a path that a message shows.
const SHOWN_BYTES_MAX: usize = 80;

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ValueType {
    Null,
    Boolean,
    Number,
    Text,
    List,
    Object,
}

impl ValueType {
    pub(super) const ALL: [Self; 6] =
        [Self::Null, Self::Boolean, Self::Number, Self::Text, Self::List, Self::Object];

    pub(super) fn of(value: &Json) -> Self {
        match value {
            Json::Object(_) => Self::Object,
            Json::List(_) => Self::List,
            Json::Text(_) => Self::Text,
            Json::Plain(text) => match text.as_str() {
                "null" => Self::Null,
                "true" | "false" => Self::Boolean,
                _ => Self::Number,
            },
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "a boolean",
            Self::Number => "a number",
            Self::Text => "a string",
            Self::List => "a list",
            Self::Object => "an object",
        }
    }
}

/// The beginning of a text, with an ellipsis if there is more.
pub(super) fn shortened(text: &str) -> String {
    match (0..=SHOWN_BYTES_MAX).rev().find_map(|end| text.split_at_checked(end)) {
        Some((beginning, rest)) if !rest.is_empty() => format!("{beginning}…"),
        _ => text.to_owned(),
    }
}

/// The beginning of a value as JSON. It reads a bounded part of the value.
pub(super) fn preview(value: &Json) -> String {
    match value {
        Json::List(elements) => format!("[{}]", first_items(&mut elements.iter().map(outline))),
        Json::Object(fields) => {
            let field =
                |(name, value): (&String, &Json)| format!("{}: {}", quoted(&shortened(name)), outline(value));
            format!("{{{}}}", first_items(&mut fields.iter().map(field)))
        }
        Json::Text(_) | Json::Plain(_) => outline(value),
    }
}

fn outline(value: &Json) -> String {
    match value {
        Json::Object(_) => "{…}".into(),
        Json::List(_) => "[…]".into(),
        Json::Text(text) => quoted(&shortened(text)),
        Json::Plain(text) => shortened(text),
    }
}

fn first_items(items: &mut dyn Iterator<Item = String>) -> String {
    let mut text = String::new();
    for item in items {
        if !text.is_empty() {
            text += ", ";
        }
        if text.len() + item.len() > SHOWN_BYTES_MAX {
            return text + "…";
        }
        text += &item;
    }
    text
}

//! Tracks whether a reference in a JSON document is inside a string, and whether it is the entire string.

use std::borrow::Cow;

/// A position in a JSON document that is read in pieces: the literal texts between references.
#[derive(Clone, Copy, Default)]
pub(super) struct JsonCursor {
    /// Whether the document is itself stored in a JSON string.
    is_nested: bool,
    is_in_string: bool,
    /// Whether the last character opened a string.
    is_at_string_start: bool,
    has_begun: bool,
}

impl JsonCursor {
    pub(super) fn new(is_nested: bool) -> Self {
        Self { is_nested, ..Self::default() }
    }

    /// Moves past a literal text.
    pub(super) fn advance(&mut self, literal: &str) {
        let text: Cow<'_, str> = if self.is_nested {
            let inner = if self.has_begun { None } else { literal.trim_start().strip_prefix('"') };
            serde_json::from_str::<String>(&format!("\"{}\"", inner.unwrap_or(literal)))
                .unwrap_or_default()
                .into()
        } else {
            literal.into()
        };
        self.has_begun = true;
        self.is_at_string_start = false;
        let mut is_escaped = false;
        for byte in text.bytes() {
            let is_quote = byte == b'"' && !is_escaped;
            self.is_in_string ^= is_quote;
            self.is_at_string_start = is_quote && self.is_in_string;
            is_escaped = byte == b'\\' && !is_escaped;
        }
    }

    pub(super) fn is_in_string(self) -> bool {
        self.is_in_string
    }

    /// If the reference between two texts is an entire string and not a key, moves past that string and returns
    /// the length of each of its quotes.
    pub(super) fn skip_entire_string(&mut self, before: &str, after: &str) -> Option<usize> {
        let quote = if self.is_nested { "\\\"" } else { "\"" };
        let is_key = after.strip_prefix(quote)?.trim_start().starts_with(':');
        if !self.is_at_string_start || !before.ends_with(quote) || is_key {
            return None;
        }
        self.is_in_string = false;
        Some(quote.len())
    }
}

//! The one scanner of `{{…}}`. It finds the text between braces, and gives it no meaning.
//!
//! `tests/tidy` keeps all other code from looking for braces. Every function takes linear time.

use std::ops::Range;

const OPEN: &str = "{{";
const CLOSE: &str = "}}";

/// A `}}` with the last `{{` before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Braces<'a> {
    /// Its bytes, with the braces.
    pub range: Range<usize>,
    /// The text between the braces, without surrounding spaces.
    pub inside: &'a str,
    /// The text from the previous `}}` to this one.
    segment: &'a str,
}

impl<'a> Braces<'a> {
    /// The same for each `{{` that shares this `}}`, from the outermost.
    pub fn nested(&self) -> impl Iterator<Item = (Range<usize>, &'a str)> + use<'a> {
        let end = self.range.end;
        let start = end - CLOSE.len() - self.segment.len();
        let segment = self.segment.trim_end_matches(' ');

        let pairs = segment.as_bytes().windows(OPEN.len()).enumerate();
        let openings = pairs.filter(|(_, pair)| *pair == OPEN.as_bytes());
        openings.map(move |(at, _)| (start + at..end, segment[at + OPEN.len()..].trim_start_matches(' ')))
    }
}

/// The braces of a text, in order.
pub fn find(text: &str) -> impl Iterator<Item = Braces<'_>> {
    let mut from = 0;
    std::iter::from_fn(move || {
        loop {
            let start = from;
            let close = start + text[start..].find(CLOSE)?;
            from = close + CLOSE.len();

            let segment = &text[start..close];
            if let Some(open) = segment.rfind(OPEN) {
                let inside = segment[open + OPEN.len()..].trim_matches(' ');
                return Some(Braces { range: start + open..from, inside, segment });
            }
        }
    })
}

/// Replaces the braces for which `value` has a result.
pub fn replace(text: &str, value: &mut dyn FnMut(&str) -> Option<String>) -> String {
    let mut replaced = String::new();
    let mut from = 0;
    for braces in find(text) {
        if let Some(value) = value(braces.inside) {
            replaced.extend([&text[from..braces.range.start], &value]);
            from = braces.range.end;
        }
    }
    replaced + &text[from..]
}

/// Whether a text has a `{{`, closed or not.
#[must_use]
pub fn occur_in(text: &str) -> bool {
    text.contains(OPEN)
}

/// The text after each `{{`, up to the next.
pub fn after_openings(text: &str) -> impl Iterator<Item = &str> {
    text.split(OPEN).skip(1)
}

/// The text after the last `}}`, or all of it.
#[must_use]
pub fn after_last(text: &str) -> &str {
    text.rsplit_once(CLOSE).map_or(text, |(_, rest)| rest)
}

/// The rest of a text that begins with `{{`.
#[must_use]
pub fn opened(text: &str) -> Option<&str> {
    text.strip_prefix(OPEN)
}

/// Whether a text ends with `}}`.
#[must_use]
pub fn end(text: &str) -> bool {
    text.ends_with(CLOSE)
}

/// The rest of a text that begins with `{{` and ends with `}}`.
#[must_use]
pub fn enclosed(text: &str) -> Option<&str> {
    opened(text)?.strip_suffix(CLOSE)
}

/// Escapes the braces in JSON text, so that its strings cannot be read as references.
pub fn escape_in_json(json: &str) -> String {
    json.replace(OPEN, r"\u007b\u007b")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_innermost_braces_are_found_and_the_outer_ones_on_request() {
        let text = "a}} {{ b }} {{c:{{d }} {{e";
        let found = Vec::from_iter(find(text));
        assert_eq!(Vec::from_iter(found.iter().map(|it| &text[it.range.clone()])), ["{{ b }}", "{{d }}"]);
        assert_eq!(Vec::from_iter(found[1].nested()), [(12..22, "c:{{d"), (16..22, "d")]);
        assert_eq!(replace(text, &mut |inside| (inside == "b").then(|| "B".into())), "a}} B {{c:{{d }} {{e");
    }
}

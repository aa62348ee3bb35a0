//! Decodes text files: UTF-8 with or without a byte-order mark, or UTF-16 with one, as Windows programs write
//! it.

use std::borrow::Cow;
use std::io::{Error, ErrorKind, Read, Result};

use encoding_rs::UTF_8;

const BYTE_ORDER_MARK: &str = "\u{feff}";

/// Strips a leading byte-order mark from a format that must be UTF-8, such as JSON.
#[must_use]
pub fn strip_bom(text: &[u8]) -> &[u8] {
    text.strip_prefix(BYTE_ORDER_MARK.as_bytes()).unwrap_or(text)
}

/// Strips leading byte-order marks from text that another program has decoded, such as a string in a request.
#[must_use]
pub fn trim_bom(text: &str) -> &str {
    text.trim_start_matches(BYTE_ORDER_MARK)
}

/// Decodes text.
///
/// # Errors
/// [`ErrorKind::InvalidData`] if the bytes are not valid text.
pub fn decode(bytes: &[u8]) -> Result<String> {
    // A byte-order mark overrides the encoding, and is removed.
    let (text, _, has_errors) = UTF_8.decode(bytes);
    if has_errors {
        return Err(Error::new(ErrorKind::InvalidData, "not valid UTF-8 text"));
    }
    Ok(text.into_owned())
}

/// Decodes text, with U+FFFD in place of invalid bytes.
#[must_use]
pub fn decode_lossy(bytes: &[u8]) -> Cow<'_, str> {
    UTF_8.decode(bytes).0
}

/// Converts valid text to UTF-8, and leaves other bytes to a caller that can repair them.
#[must_use]
pub fn utf8_or_raw(bytes: &[u8]) -> Vec<u8> {
    decode(bytes).map_or_else(|_| strip_bom(bytes).to_vec(), String::into_bytes)
}

/// Reads to the end and decodes the text.
///
/// # Errors
/// Those of the reader and of [`decode`].
pub fn read(mut from: impl Read) -> Result<String> {
    let mut bytes = Vec::new();
    from.read_to_end(&mut bytes)?;
    decode(&bytes)
}

/// Escapes every control character.
#[must_use]
pub fn visible(text: &str) -> String {
    if text.chars().any(char::is_control) {
        text.chars()
            .map(|char| if char.is_control() { char.escape_default().to_string() } else { char.into() })
            .collect()
    } else {
        text.to_owned()
    }
}

fn odd_name(character: char) -> Option<&'static str> {
    Some(match character {
        '\u{a0}' | '\u{2007}' | '\u{202f}' => "a no-break space",
        '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' | '\u{ad}' => "an invisible character",
        '\u{2018}' | '\u{2019}' | '\u{201c}' | '\u{201d}' => "a typographic quote",
        '\u{2013}' | '\u{2014}' | '\u{2212}' => "a typographic dash",
        _ if character.is_whitespace() && !character.is_ascii() => "an unusual space",
        _ if character.is_control() && !character.is_whitespace() => "a control character",
        _ => return None,
    })
}

/// Names the first character that looks like syntax but is not, with its position. Within a word or a sentence, such a
/// character is text. `line` restricts the search, and counts from 1.
#[must_use]
pub fn odd_character(text: &str, line: Option<usize>) -> Option<String> {
    let lines = (1..).zip(text.lines()).filter(|(number, _)| line.is_none_or(|line| line == *number));
    lines.into_iter().find_map(|(number, content)| {
        let mut characters =
            (1..).zip(content.char_indices()).take_while(|(_, (_, character))| *character != '#');
        characters.find_map(|(column, (at, character))| {
            let (name, before) = (odd_name(character)?, content[..at].trim_end_matches(' '));
            let is_quoted = before.matches('"').count() % 2 == 1 || before.matches('\'').count() % 2 == 1;
            let is_at_syntax = before.is_empty()
                || before.ends_with([':', ',', '=', '{', '['])
                || before.trim_start() == "-";
            let after = &content[at + character.len_utf8()..];
            let is_before_syntax =
                after.starts_with([':', '=']) || character.is_whitespace() && after.trim().is_empty();
            (!is_quoted && (is_at_syntax || is_before_syntax || line.is_some())).then(|| {
                format!("line {number}, column {column} has {name} (U+{:04X})", u32::from(character))
            })
        })
    })
}

/// [`odd_character`] as the end of a message; empty if there is none.
#[must_use]
pub fn odd_character_note(text: &str, line: Option<usize>) -> String {
    odd_character(text, line).map(|found| format!("; {found}")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf8_and_utf16_with_a_byte_order_mark_are_decoded() {
        let wide = |of: fn(u16) -> [u8; 2]| "\u{feff}grüße".encode_utf16().flat_map(of).collect::<Vec<u8>>();
        for saved in ["grüße".into(), "\u{feff}grüße".into(), wide(u16::to_le_bytes), wide(u16::to_be_bytes)]
        {
            assert_eq!(decode(&saved).expect("text"), "grüße");
        }
        assert_eq!(decode(b"").expect("text"), "");
    }

    #[test]
    fn a_character_that_looks_like_syntax_is_named_with_its_position() {
        assert_eq!(
            odd_character("a: 1\nb:\u{a0}2", None).unwrap(),
            "line 2, column 3 has a no-break space (U+00A0)"
        );
        assert!(odd_character("a: 5m\u{a0}", None).unwrap().starts_with("line 1, column 6"));
        assert!(odd_character("a = \u{201c}b\u{201d}", None).unwrap().contains("quote"));
        assert_eq!(odd_character("a: 10\u{a0}km\nb: ':\u{a0}'\n# c:\u{a0}", None), None);
    }

    #[test]
    fn invalid_text_is_rejected() {
        for bytes in [&b"\xfc"[..], b"\xff\xfea", b"\xff\xfe\x00\xd8"] {
            assert_eq!(decode(bytes).expect_err("none").kind(), ErrorKind::InvalidData);
        }
    }

    #[test]
    fn invalid_bytes_can_be_replaced_or_kept() {
        assert_eq!(decode_lossy(b"\xef\xbb\xbfa\xfc"), "a\u{fffd}");
        assert_eq!(utf8_or_raw(b"\xef\xbb\xbfa\xfc"), b"a\xfc");
        assert_eq!(utf8_or_raw(b"\xff\xfea\0"), b"a");
    }
}

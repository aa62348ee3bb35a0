//! Parses the literals of an expression: strings, numbers, `true`, `false`, `null`, and lists of those.

use escapement_base::json::{Json, Number};

use super::is_word_character;
use super::parser::{Parsed, Parser};

/// What follows `{{` in a reference, which only templates replace.
const REFERENCE_ROOTS: [&str; 7] =
    ["parameters.", "steps.", "event.", "matrix.", "run.", "secrets.", "vars."];

impl Parser<'_> {
    /// Parses a literal if one comes next.
    pub(super) fn literal(&mut self) -> Parsed<Option<Json>> {
        if !self.accept("[") {
            return self.scalar();
        }

        let mut elements = Vec::new();
        while !self.accept("]") {
            let Some(element) = self.scalar()? else {
                return Err(self.unexpected("a string in quotes, a number, `true`, `false` or `null`"));
            };
            elements.push(element);
            if !self.accept(",") && !self.rest().starts_with(']') {
                return Err(self.unexpected("`,` or `]`"));
            }
        }
        Ok(Some(Json::List(elements)))
    }

    fn scalar(&mut self) -> Parsed<Option<Json>> {
        match self.rest().as_bytes() {
            [quote @ (b'"' | b'\''), ..] => self.string(char::from(*quote)).map(Some),
            [b'0'..=b'9', ..] | [b'-' | b'.', b'0'..=b'9', ..] => self.number().map(Some),
            _ => {
                let word = ["true", "false", "null"].into_iter().find(|word| self.accept(word));
                Ok(word.map(|word| Json::Plain(word.into())))
            }
        }
    }

    fn number(&mut self) -> Parsed<Json> {
        let rest = self.rest();
        let is_end = |(at, character): &(usize, char)| match character {
            '+' | '-' => *at > 0 && !rest[..*at].ends_with(['e', 'E']),
            other => *other != '.' && !is_word_character(*other),
        };
        let text = &rest[..rest.char_indices().find(is_end).map_or(rest.len(), |(at, _)| at)];

        let Some(number) = Json::parse(text).filter(|_| Number::parse(text).is_some()) else {
            let detail = "expected a number such as `3`, `-0.5` or `1e6`; a string needs quotes";
            return Err(self.error(self.at, detail));
        };
        self.advance(text.len());
        Ok(number)
    }

    fn string(&mut self, quote: char) -> Parsed<Json> {
        let start = self.at;
        let mut text = String::new();
        self.at += 1;
        while !self.rest().starts_with(quote) {
            let (character, bytes) = match self.rest().chars().next() {
                None | Some('\n' | '\r') => {
                    return Err(self.error(start, &format!("this string lacks its closing `{quote}`")));
                }
                Some('\\') => escape(self.rest()).ok_or_else(|| {
                    self.error(self.at, r#"the escapes are `\\`, `\'`, `\"`, `\n`, `\r`, `\t` and `\uXXXX`"#)
                })?,
                Some(character) if character.is_control() => {
                    return Err(self.error(self.at, r"write a control character as `\t` or `\uXXXX`"));
                }
                Some(character) => (character, character.len_utf8()),
            };
            text.push(character);
            self.at += bytes;
        }

        // `'{{parameters.target}}' == 'production'` would always be false, without any error.
        let is_reference =
            |rest: &str| REFERENCE_ROOTS.iter().any(|root| rest.trim_start().starts_with(root));
        if escapement_base::braces::after_openings(self.text_since(start)).any(is_reference) {
            let detail = "a reference in a string is not replaced; write the path without braces and quotes";
            return Err(self.error(start, detail));
        }
        self.advance(1);
        Ok(Json::Text(text))
    }
}

/// The character for the escape sequence at the beginning of a text, and the length of the sequence.
fn escape(text: &str) -> Option<(char, usize)> {
    let character = match *text.as_bytes().get(1)? {
        byte @ (b'\\' | b'\'' | b'"') => char::from(byte),
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        b'u' => {
            let digits =
                text.get(2..6).filter(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()))?;
            return Some((char::from_u32(u32::from_str_radix(digits, 16).ok()?)?, 6));
        }
        _ => return None,
    };
    Some((character, 2))
}

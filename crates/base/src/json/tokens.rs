//! Splits valid JSON into tokens, so that a reader visits each byte once however deep the nesting is.

/// The tokens of a text that is known to be valid JSON: brackets, `,`, `:`, strings with their quotes, and
/// other scalars.
#[derive(Clone, Debug)]
pub struct Tokens<'a>(&'a str);

impl<'a> Tokens<'a> {
    /// Starts at the beginning of a text. An invalid text yields meaningless tokens, never a panic.
    #[must_use]
    pub fn new(text: &'a str) -> Self {
        Self(text)
    }

    /// The text that follows the last token.
    #[must_use]
    pub fn rest(&self) -> &'a str {
        self.0
    }

    /// Skips to the end of the list or object whose opening bracket was the last token.
    pub fn skip_container(&mut self) {
        let mut depth = 1_usize;
        while depth > 0 {
            match self.next() {
                Some("[" | "{") => depth += 1,
                Some("]" | "}") => depth -= 1,
                Some(_) => {}
                None => return,
            }
        }
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        let text = self.0.trim_ascii_start();
        let bytes = text.as_bytes();
        let mut length = 1;
        match bytes.first()? {
            b'[' | b']' | b'{' | b'}' | b',' | b':' => {}
            b'"' => {
                while *bytes.get(length)? != b'"' {
                    length += if bytes[length] == b'\\' { 2 } else { 1 };
                }
                length += 1;
            }
            _ => {
                let ends = |byte: &u8| matches!(byte, b']' | b'}' | b',') || byte.is_ascii_whitespace();
                length = bytes.iter().position(ends).unwrap_or(bytes.len());
            }
        }
        let (token, rest) = text.split_at_checked(length)?;
        self.0 = rest;
        Some(token)
    }
}

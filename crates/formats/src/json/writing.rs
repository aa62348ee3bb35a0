//! Rewrites valid JSON in compact or canonical form. The time does not grow with the depth of nesting.

use std::borrow::Cow;
use std::cmp::Reverse;

use escapement_base::json::Tokens;

pub(super) fn compact(text: &str) -> String {
    let mut written = String::with_capacity(text.len());
    Tokens::new(text).for_each(|token| push_token(token, &mut written));
    written
}

pub(super) fn canonical(text: &str) -> String {
    let mut writer = CanonicalWriter { ends: field_ends(text), written: String::with_capacity(text.len()) };
    writer.value(&mut Tokens::new(text));
    writer.written
}

/// Writes a token. Strings get minimal escaping.
fn push_token(token: &str, written: &mut String) {
    match unescaped(token) {
        Cow::Borrowed(_) => written.push_str(token),
        Cow::Owned(string) => written.push_str(&serde_json::Value::from(string).to_string()),
    }
}

/// The contents of a string token, owned if it has escapes. Other tokens are returned as they are.
fn unescaped(token: &str) -> Cow<'_, str> {
    match token.as_bytes() {
        [b'"', contents @ .., b'"'] if contents.contains(&b'\\') => {
            Cow::Owned(serde_json::from_str(token).unwrap_or_default())
        }
        [b'"', .., b'"'] => Cow::Borrowed(&token[1..token.len() - 1]),
        _ => Cow::Borrowed(token),
    }
}

/// Where a list or an object opens and closes, each as the number of bytes that follow the bracket.
struct Extent {
    open: usize,
    close: usize,
}

/// The extent of every list and object that is the value of a field, in the order of the text.
fn field_ends(text: &str) -> Vec<Extent> {
    let mut extents = Vec::new();
    let mut unclosed = Vec::new();
    let mut tokens = Tokens::new(text);
    let mut follows_key = false;
    while let Some(token) = tokens.next() {
        let position = tokens.rest().len();
        match token.as_bytes() {
            [b'[' | b'{'] if follows_key => {
                unclosed.push(Some(extents.len()));
                extents.push(Extent { open: position, close: 0 });
            }
            [b'[' | b'{'] => unclosed.push(None),
            [b']' | b'}'] => unclosed.pop().flatten().into_iter().for_each(|at| extents[at].close = position),
            _ => {}
        }
        follows_key = matches!(token.as_bytes(), [b':']);
    }
    extents
}

struct CanonicalWriter {
    /// Lets an object's keys be collected without reading its values.
    ends: Vec<Extent>,
    written: String,
}

impl CanonicalWriter {
    /// Writes the next value. The recursion is as deep as the objects are nested, which parsing has bounded.
    fn value(&mut self, tokens: &mut Tokens<'_>) {
        let mut open_lists = 0_usize;
        while let Some(token) = tokens.next() {
            match token.as_bytes() {
                [b'{'] => self.object(tokens),
                [b'['] => {
                    open_lists += 1;
                    self.written.push('[');
                }
                [b']'] => {
                    open_lists -= 1;
                    self.written.push(']');
                }
                _ => push_token(token, &mut self.written),
            }
            if open_lists == 0 {
                return;
            }
        }
    }

    /// Writes the object whose opening brace was the last token.
    fn object(&mut self, tokens: &mut Tokens<'_>) {
        let mut fields = Vec::new();
        while let Some(key) = tokens.find(|token| *token != ",").filter(|token| *token != "}") {
            tokens.next();
            fields.push((key, tokens.clone()));
            tokens.next();
            let rest = tokens.rest();
            if let Ok(at) =
                self.ends.binary_search_by_key(&Reverse(rest.len()), |extent| Reverse(extent.open))
            {
                *tokens = Tokens::new(&rest[rest.len() - self.ends[at].close..]);
            }
        }
        fields.sort_by_cached_key(|(key, _)| unescaped(key));
        self.written.push('{');
        for (index, (key, mut value)) in fields.into_iter().enumerate() {
            if index > 0 {
                self.written.push(',');
            }
            push_token(key, &mut self.written);
            self.written.push(':');
            self.value(&mut value);
        }
        self.written.push('}');
    }
}

//! One word of a shell script, parts of which are known only when the task runs.

pub(super) use escapement_formats::shell::quote;

#[derive(Clone, Debug)]
pub(super) enum Piece {
    Literal(String),
    /// An expansion that is safe inside double quotes, such as `${HOME}` or `$(uname -n)`.
    Expansion(String),
}

/// The expansion for the home directory.
pub(super) const HOME: &str = "${HOME}";

/// A word. Adjacent literal pieces are always merged.
#[derive(Clone, Debug, Default)]
pub(super) struct ShellWord(Vec<Piece>);

impl ShellWord {
    pub(super) fn pieces(&self) -> &[Piece] {
        &self.0
    }

    pub(super) fn push_literal(&mut self, text: &str) {
        match self.0.last_mut() {
            _ if text.is_empty() => {}
            Some(Piece::Literal(last)) => last.push_str(text),
            _ => self.0.push(Piece::Literal(text.into())),
        }
    }

    pub(super) fn push_expansion(&mut self, expansion: &str) {
        self.0.push(Piece::Expansion(expansion.into()));
    }

    /// The word's text, if all of it is known.
    pub(super) fn literal(&self) -> Option<&str> {
        match self.pieces() {
            [] => Some(""),
            [Piece::Literal(text)] => Some(text),
            _ => None,
        }
    }

    pub(super) fn is_absolute_path(&self) -> bool {
        match self.0.first() {
            Some(Piece::Literal(text)) => text.starts_with('/'),
            Some(Piece::Expansion(expansion)) => expansion == HOME,
            None => false,
        }
    }

    /// The word as the shell must read it to produce exactly one argument.
    pub(super) fn quoted(&self) -> String {
        self.written(quote)
    }

    /// Like [`Self::quoted`], but wildcards stay active.
    pub(super) fn pattern(&self) -> String {
        self.written(|text| {
            let escaped = |next: char| match next {
                '*' | '?' | '[' | ']' | '!' => next.to_string(),
                _ => quote(next.encode_utf8(&mut [0; 4])),
            };
            text.chars().map(escaped).collect()
        })
    }

    fn written(&self, literal: impl Fn(&str) -> String) -> String {
        if self.0.is_empty() {
            return quote("");
        }
        let pieces = self.0.iter().map(|piece| match piece {
            Piece::Literal(text) => literal(text),
            Piece::Expansion(expansion) => format!("\"{expansion}\""),
        });
        pieces.collect()
    }
}

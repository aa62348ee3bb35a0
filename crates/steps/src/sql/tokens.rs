//! The tokens of MySQL and SQLite, as far as they are needed to find the ends of statements, and placeholders.

use super::session::StatementError;
use crate::attempt::Failure;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    Sqlite,
    Mysql,
    /// MySQL in the mode `NO_BACKSLASH_ESCAPES`.
    MysqlWithoutEscapes,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TokenKind {
    /// A keyword, a name or digits.
    Word,
    /// A string or a name, with its quotes.
    Quoted,
    /// `@name`, and in SQLite also `:name`, `$name` and `?`.
    Variable,
    Symbol,
    Delimiter,
    /// `/*!50003` or its `*/`. MySQL runs the code between them.
    VersionMark,
}

#[derive(Clone, Copy)]
pub(super) struct Token<'a> {
    pub(super) kind: TokenKind,
    pub(super) text: &'a str,
    pub(super) start: usize,
    pub(super) line: usize,
    /// Whether the token is between version marks.
    pub(super) is_versioned: bool,
}

impl Token<'_> {
    pub(super) fn end(&self) -> usize {
        self.start + self.text.len()
    }
}

/// Whether there is a token at `index`, and it is one of these keywords or symbols.
pub(super) fn is_at(tokens: &[Token<'_>], index: usize, texts: &[&str]) -> bool {
    let Some(token) = tokens.get(index) else { return false };
    for text in texts {
        if token.text.eq_ignore_ascii_case(text) {
            return true;
        }
    }
    false
}

/// Whether the token before `index` is one of these keywords or symbols.
pub(super) fn is_before(tokens: &[Token<'_>], index: usize, texts: &[&str]) -> bool {
    index > 0 && is_at(tokens, index - 1, texts)
}

/// The index of the first of these keywords or symbols.
pub(super) fn position(tokens: &[Token<'_>], texts: &[&str]) -> Option<usize> {
    (0..tokens.len()).find(|&index| is_at(tokens, index, texts))
}

pub(super) fn refusal(line: usize, message: String) -> StatementError {
    StatementError { line: Some(line), message }
}

fn is_in_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..)
}

pub(super) struct Lexer<'a> {
    pub(super) dialect: Dialect,
    pub(super) delimiter: &'a str,
    text: &'a str,
    at: usize,
    line: usize,
    is_versioned: bool,
}

impl<'a> Lexer<'a> {
    pub(super) fn new(text: &'a str, dialect: Dialect) -> Self {
        Self { dialect, delimiter: ";", text, at: 0, line: 1, is_versioned: false }
    }

    /// The tokens of one statement, without version marks.
    pub(super) fn tokens(text: &'a str, dialect: Dialect) -> Result<Vec<Token<'a>>, StatementError> {
        let mut lexer = Self::new(text, dialect);
        let mut tokens = Vec::new();
        while let Some(token) = lexer.next_token()? {
            if token.kind != TokenKind::VersionMark {
                tokens.push(token);
            }
        }
        Ok(tokens)
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn take(&mut self, length: usize) -> &'a str {
        let taken = &self.rest()[..length];
        for byte in taken.as_bytes() {
            self.line += usize::from(*byte == b'\n');
        }
        self.at += length;
        taken
    }

    pub(super) fn rest_of_line(&mut self) -> &'a str {
        self.take(self.rest().find('\n').unwrap_or(self.rest().len()))
    }

    fn unclosed(&self, what: &str) -> StatementError {
        refusal(self.line, format!("{what} is not closed"))
    }

    /// The length of the version mark that comes next, if there is one.
    fn version_mark(&self) -> Option<usize> {
        let rest = self.rest();
        if self.is_versioned {
            return rest.starts_with("*/").then_some(2);
        }
        let code = rest.strip_prefix("/*!").or_else(|| rest.strip_prefix("/*M!"))?;
        // MariaDB's dumps begin with a command for its client, under a version that no server has.
        if self.dialect == Dialect::Sqlite || code.starts_with("999999") {
            return None;
        }
        Some(rest.len() - code.trim_start_matches(|letter: char| letter.is_ascii_digit()).len())
    }

    fn skip_blanks_and_comments(&mut self) -> Result<(), StatementError> {
        let is_mysql = self.dialect != Dialect::Sqlite;
        loop {
            match self.rest().as_bytes() {
                [b' ' | b'\t'..=b'\r', ..] => self.take(1),
                // In MySQL, `1--1` is a subtraction.
                [b'-', b'-', b'!'..=u8::MAX, ..] if is_mysql => return Ok(()),
                [b'-', b'-', ..] => self.rest_of_line(),
                [b'#', ..] if is_mysql && !self.rest().starts_with(self.delimiter) => self.rest_of_line(),
                [b'/', b'*', ..] if self.version_mark().is_none() => {
                    self.take(4 + self.rest()[2..].find("*/").ok_or_else(|| self.unclosed("a comment"))?)
                }
                _ => return Ok(()),
            };
        }
    }

    /// Where the quotes end that begin at `start` of the remaining text.
    fn end_of_quotes(&self, start: usize) -> Result<usize, StatementError> {
        let bytes = self.rest().as_bytes();
        let quote = if bytes[start] == b'[' { b']' } else { bytes[start] };
        let has_escapes = self.dialect == Dialect::Mysql && quote != b'`';
        let mut at = start + 1;
        while at < bytes.len() {
            if bytes[at] == quote && (quote == b']' || bytes.get(at + 1) != Some(&quote)) {
                return Ok(at + 1);
            }
            at += if bytes[at] == quote || (has_escapes && bytes[at] == b'\\') { 2 } else { 1 };
        }
        Err(self.unclosed("a quote"))
    }

    /// Where the word ends that begins at `at` of the remaining text. `END$$` is a word and a delimiter.
    fn end_of_word(&self, mut at: usize, may_have_dots: bool) -> usize {
        let bytes = self.rest().as_bytes();
        while at < bytes.len()
            && (is_in_word(bytes[at]) || (may_have_dots && bytes[at] == b'.'))
            && !bytes[at..].starts_with(self.delimiter.as_bytes())
        {
            at += 1;
        }
        at
    }

    pub(super) fn next_token(&mut self) -> Result<Option<Token<'a>>, StatementError> {
        self.skip_blanks_and_comments()?;
        let is_mysql = self.dialect != Dialect::Sqlite;
        let mut token = Token {
            kind: TokenKind::VersionMark,
            text: "",
            start: self.at,
            line: self.line,
            is_versioned: self.is_versioned,
        };
        if let Some(length) = self.version_mark() {
            self.is_versioned = !self.is_versioned;
            token.text = self.take(length);
            return Ok(Some(token));
        }

        let follows_name = matches!(self.text.as_bytes()[..self.at].last(), Some(&last) if is_in_word(last) || b"'\"`".contains(&last));
        let (kind, length) = match self.rest().as_bytes() {
            [] if self.is_versioned => return Err(self.unclosed("a comment")),
            [] => return Ok(None),
            _ if self.rest().starts_with(self.delimiter) => (TokenKind::Delimiter, self.delimiter.len()),
            [b'\\', b'g' | b'G', ..] if is_mysql => (TokenKind::Delimiter, 2),
            [b'\\', b'N', ..] if is_mysql => (TokenKind::Word, 2),
            [b'\'' | b'"' | b'`', ..] => (TokenKind::Quoted, self.end_of_quotes(0)?),
            [b'[', ..] if !is_mysql => (TokenKind::Quoted, self.end_of_quotes(0)?),
            [b':' | b'@' | b'$' | b'?', ..] if !is_mysql => (TokenKind::Variable, self.end_of_word(1, false)),
            // `@@sql_mode` is a setting, and `root@localhost` an account.
            [b'@', b'@', ..] => (TokenKind::Word, self.end_of_word(2, true)),
            [b'@', ..] if follows_name => (TokenKind::Symbol, 1),
            [b'@', b'\'' | b'"' | b'`', ..] => (TokenKind::Variable, self.end_of_quotes(1)?),
            [b'@', next, ..] if is_in_word(*next) => (TokenKind::Variable, self.end_of_word(1, true)),
            [first, ..] if is_in_word(*first) => (TokenKind::Word, self.end_of_word(0, false)),
            _ => (TokenKind::Symbol, 1),
        };
        token.kind = kind;
        token.text = self.take(length);
        Ok(Some(token))
    }
}

/// A name without its quotes, if it has any.
pub(super) fn unquoted(name: &str) -> String {
    match name.get(..1) {
        Some("[") => name[1..name.len() - 1].to_owned(),
        Some(quote @ ("'" | "\"" | "`")) => name[1..name.len() - 1].replace(&quote.repeat(2), quote),
        _ => name.to_owned(),
    }
}

/// A name in the quotes that both databases accept in every mode.
pub(super) fn quoted(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// Splits `TABLE` or `SCHEMA.TABLE`, and quotes the names. The schema is empty, or ends with its dot.
pub(super) fn schema_and_table(table: &str, dialect: Dialect) -> Result<(String, String), Failure> {
    let is_name = |token: &Token<'_>| matches!(token.kind, TokenKind::Word | TokenKind::Quoted);
    let name_of = |token: &Token<'_>| quoted(&unquoted(token.text));
    match &Lexer::tokens(table, dialect).unwrap_or_default()[..] {
        [name] if is_name(name) => Ok((String::new(), name_of(name))),
        [schema, dot, name] if is_name(schema) && dot.text == "." && is_name(name) => {
            Ok((name_of(schema) + ".", name_of(name)))
        }
        _ => Err(Failure(format!("table: expected a name, such as orders or sales.orders, got {table}"))),
    }
}

//! Splits a PostgreSQL script into statements where psql would, and finds psql's placeholders.

use crate::sql::session::{Parameters, Placeholder, Statement, StatementError, StatementKind};

pub(super) fn split(script: &str, parameters: &Parameters) -> Result<Vec<Statement>, StatementError> {
    let mut scanner = Scanner { script, parameters, at: 0, counted: 0, line: 1 };
    let mut statements = Vec::new();
    while scanner.at < script.len() {
        statements.extend(scanner.statement()?);
    }
    Ok(statements)
}

/// Whether the server binds values in this statement. It does not in utility statements, such as SET or COPY.
pub(super) fn takes_bound_values(text: &str) -> bool {
    let first = text.split(|letter: char| !letter.is_ascii_alphabetic()).next().unwrap_or_default();
    // A query can begin with a parenthesis.
    let queries = ["", "select", "insert", "update", "delete", "merge", "with", "values", "table", "call"];
    queries.iter().any(|it| it.eq_ignore_ascii_case(first))
}

struct Scanner<'a> {
    script: &'a str,
    parameters: &'a Parameters,
    at: usize,
    /// The offset up to which `line` has counted the line breaks.
    counted: usize,
    line: usize,
}

fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

/// The start of `text`, up to the first character that a name cannot have.
pub(super) fn leading_name(text: &str) -> &str {
    &text[..text.bytes().position(|byte| !is_name_byte(byte)).unwrap_or(text.len())]
}

/// The keywords that decide where a statement ends, and what it is.
#[derive(Default)]
struct Keywords {
    /// The first words, in lower case.
    first: Vec<String>,
    previous: String,
    /// The open `BEGIN ATOMIC` and `CASE` of a function's body, in which a semicolon ends no statement.
    blocks: usize,
    reads_stdin: bool,
}

impl Keywords {
    fn add(&mut self, word: &str) {
        let word = word.to_ascii_lowercase();
        match (self.first.first().map(String::as_str), self.previous.as_str(), word.as_str()) {
            (Some("create"), "begin", "atomic") => self.blocks += 1,
            (_, _, "case") if self.blocks > 0 => self.blocks += 1,
            (_, _, "end") if self.blocks > 0 => self.blocks -= 1,
            (Some("copy"), "from", "stdin") => self.reads_stdin = true,
            _ => {}
        }
        if self.first.len() < 4 {
            self.first.push(word.clone());
        }
        self.previous = word;
    }

    fn kind(&self) -> StatementKind {
        let words = Vec::from_iter(self.first.iter().map(String::as_str));
        let continues = words.contains(&"to") || words.ends_with(&["and", "chain"]);
        match words[..] {
            ["begin", ..] | ["start", "transaction", ..] => StatementKind::Begin,
            // These end an earlier transaction, and only outside of another.
            ["commit" | "rollback", "prepared"] => StatementKind::Setting,
            ["commit" | "end", ..] | ["prepare", "transaction"] if !continues => StatementKind::Commit,
            ["rollback" | "abort", ..] if !continues => StatementKind::Rollback,
            _ => StatementKind::Ordinary,
        }
    }
}

impl Scanner<'_> {
    /// The offsets must not decrease from call to call.
    fn line_at(&mut self, offset: usize) -> usize {
        self.line += self.script[self.counted..offset].matches('\n').count();
        self.counted = offset;
        self.line
    }

    fn error(&mut self, message: String) -> StatementError {
        StatementError { line: Some(self.line_at(self.at)), message }
    }

    /// Reads up to the next delimiter. Returns `None` if only comments precede it.
    fn statement(&mut self) -> Result<Option<Statement>, StatementError> {
        let script = self.script;
        let mut statement = Statement::default();
        let mut keywords = Keywords::default();
        let mut parentheses = 0_usize;
        let mut span = None;

        while self.at < script.len() {
            let rest = &script[self.at..];
            let start = span.map_or(self.at, |(start, _)| start);
            let length = match rest.as_bytes() {
                [b';', ..] if parentheses == 0 && keywords.blocks == 0 => {
                    self.at += 1;
                    break;
                }
                [b' ' | b'\t' | b'\r' | b'\n' | b'\x0b' | b'\x0c', ..]
                | [b'-', b'-', ..]
                | [b'/', b'*', ..] => {
                    self.at +=
                        blank_length(rest).ok_or_else(|| self.error("a comment is not closed".to_owned()))?;
                    continue;
                }
                [b'\\', ..] => {
                    self.client_command(span.is_none())?;
                    continue;
                }
                [b'\0', ..] => return Err(self.error("a zero byte; save the file as UTF-8".to_owned())),
                [b':', b':', ..] => Some(2),
                [b':', ..] => Some(self.placeholder(start, &mut statement.placeholders)),
                [b'\'' | b'"', ..] => quoted_length(rest, false),
                [b'e' | b'E', b'\'', ..] => quoted_length(&rest[1..], true).map(|length| length + 1),
                [b'$', ..] => dollar_length(rest),
                [byte, ..] if is_name_byte(*byte) => {
                    let length =
                        rest.bytes().position(|it| !is_name_byte(it) && it != b'$').unwrap_or(rest.len());
                    // After a dot, even a reserved word is a name.
                    if parentheses == 0 && !script[..self.at].ends_with('.') {
                        keywords.add(&rest[..length]);
                    }
                    Some(length)
                }
                [b'(', ..] => {
                    parentheses += 1;
                    Some(1)
                }
                [b')', ..] => {
                    parentheses = parentheses.saturating_sub(1);
                    Some(1)
                }
                _ => Some(1),
            };
            if span.is_none() {
                statement.line = self.line_at(start);
            }
            self.at += length.ok_or_else(|| self.error("a quote is not closed".to_owned()))?;
            span = Some((start, self.at));
        }

        let Some((start, end)) = span else { return Ok(None) };
        statement.text = script[start..end].to_owned();
        statement.kind = keywords.kind();
        if keywords.reads_stdin {
            statement.copy_data = Some(self.copy_data()?);
        }
        Ok(Some(statement))
    }

    /// Reads what begins with a colon, in a statement that begins at `start`, and returns its length.
    fn placeholder(&self, start: usize, placeholders: &mut Vec<Placeholder>) -> usize {
        let rest = &self.script[self.at + 1..];
        let quote = if rest.starts_with(['\'', '"']) { &rest[..1] } else { "" };
        let name = leading_name(&rest[quote.len()..]);
        if name.is_empty() || !rest[quote.len() + name.len()..].starts_with(quote) {
            return 1;
        }

        // `items[1:last]` is a slice and `'key':'value'` a pair, unless a parameter has that name.
        let is_known = self.parameters.iter().any(|(it, _)| it == name);
        let follows_value = self.script[..self.at].trim_end().ends_with(['\'', '"']);
        if !is_known && (quote != "'" || follows_value) {
            return 1;
        }
        let length = 1 + name.len() + 2 * quote.len();
        placeholders
            .push(Placeholder { name: name.to_owned(), range: self.at - start..self.at - start + length });
        length
    }

    fn client_command(&mut self, is_between_statements: bool) -> Result<(), StatementError> {
        let rest = &self.script[self.at..];
        let name = leading_name(&rest[1..]);
        let remedy = match name {
            // With these, pg_dump forbids all other commands, as the step does anyway.
            "restrict" | "unrestrict" if is_between_statements => {
                self.at += rest.find('\n').unwrap_or(rest.len());
                return Ok(());
            }
            "c" | "connect" => "use one step for each database, with the input `database`",
            "copy" => "read a file with the inputs `load` and `table`, or write one with `csv`",
            "i" | "ir" | "include" | "include_relative" => {
                "use one step for each file, with the input `file`"
            }
            "set" => "remove it: the step stops at the first error, and takes values from `parameters`",
            _ => "remove it, or run psql in a script",
        };
        Err(self.error(format!("\\{name} is a command of psql, and not SQL; {remedy}")))
    }

    /// Reads the lines after `COPY … FROM stdin;`, up to the line `\.`.
    fn copy_data(&mut self) -> Result<(usize, String), StatementError> {
        let mut lines = self.script[self.at..].split_inclusive('\n');
        let remainder = lines.next().unwrap_or_default();
        if !remainder.trim().is_empty() && !remainder.trim().starts_with("--") {
            return Err(self.error("COPY … FROM stdin must end its line, because its rows follow".to_owned()));
        }

        let start = self.at + remainder.len();
        let mut end = start;
        for line in lines {
            if line.trim_end_matches(['\r', '\n']) == "\\." {
                self.at = end + line.len();
                return Ok((self.line_at(start), self.script[start..end].to_owned()));
            }
            end += line.len();
        }
        let remedy = "to read a file, use the inputs `load` and `table`";
        Err(self.error(format!(
            "the rows of COPY … FROM stdin must follow it, and end with the line \\.; {remedy}"
        )))
    }
}

/// The length of the comment or the space at the start of `text`. Comments nest.
fn blank_length(text: &str) -> Option<usize> {
    if text.starts_with("--") {
        return Some(text.find(['\r', '\n']).unwrap_or(text.len()));
    }
    let mut depth = 0;
    let mut at = 0;
    loop {
        match text.as_bytes()[at..] {
            [] => return None,
            [b'/', b'*', ..] => (depth, at) = (depth + 1, at + 2),
            [b'*', b'/', ..] => (depth, at) = (depth - 1, at + 2),
            _ => at += 1,
        }
        if depth == 0 {
            return Some(at);
        }
    }
}

/// The length of the string or quoted name at the start of `text`.
fn quoted_length(text: &str, has_escapes: bool) -> Option<usize> {
    let bytes = text.as_bytes();
    let quote = bytes[0];
    let mut at = 1;
    loop {
        match *bytes.get(at..)? {
            [b'\\', ..] if has_escapes => at += 2,
            [first, second, ..] if first == quote && second == quote => at += 2,
            [first, ..] if first == quote => return Some(at + 1),
            _ => at += 1,
        }
    }
}

/// The length of `$tag$…$tag$` at the start of `text`, or 1 if the dollar sign begins no quote.
fn dollar_length(text: &str) -> Option<usize> {
    let tag = leading_name(&text[1..]);
    if tag.starts_with(|letter: char| letter.is_ascii_digit()) || !text[1 + tag.len()..].starts_with('$') {
        return Some(1);
    }
    let (delimiter, rest) = text.split_at(tag.len() + 2);
    Some(rest.find(delimiter)? + 2 * delimiter.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inputs::Scalar;

    fn statements(script: &str) -> Vec<Statement> {
        split(script, &[("a".to_owned(), Scalar::Null)]).unwrap()
    }

    #[test]
    fn a_semicolon_ends_a_statement_only_outside_of_quotes_comments_and_blocks() {
        for text in [
            r#"select ';''', E'\';', '\', ";""", a$b$, $1, 'é' /* /* ; */ ; */ -- ;
               , date'\'"#,
            "do $é$ $$ ; $é$",
            "create rule r as on insert to t do (select 1; select 2)",
            "create function f() returns int begin atomic select case when t.end then 1 end from t; select 2; end",
            "create table begin (atomic int)",
        ] {
            let found = statements(&format!("-- first\r\n;{text} ;\r\nselect 2 -- last"));
            assert_eq!(Vec::from_iter(found.iter().map(|it| it.text.as_str())), [text, "select 2"]);
            assert_eq!([found[0].line, found[1].line], [2, 2 + text.lines().count()]);
        }
    }

    #[test]
    fn casts_slices_and_quotes_have_no_placeholders() {
        let found = statements(r#"; select :a, :'a', :"a", :'typo', 1::a, x[1:b], ':a', $$:a$$, f('k':'v')"#);
        let texts = found[0].placeholders.iter().map(|it| &found[0].text[it.range.clone()]);
        assert_eq!(Vec::from_iter(texts), [":a", ":'a'", ":\"a\"", ":'typo'"]);
    }

    #[test]
    fn only_statements_that_begin_or_end_a_transaction_count_as_such() {
        use StatementKind::{Begin, Commit, Ordinary, Rollback};
        let found =
            statements("BEGIN; end work; commit and chain; commit and no chain; rollback work to s; abort");
        let kinds = Vec::from_iter(found.iter().map(|it| it.kind));
        assert_eq!(kinds, [Begin, Commit, Ordinary, Commit, Ordinary, Rollback]);
    }

    #[test]
    fn the_rows_of_a_dump_belong_to_their_copy() {
        let found = statements("\\restrict k\nCOPY t (a) FROM stdin;\n';\\N\n\\.\nselect 1;\n\\unrestrict k");
        assert_eq!(found[0].copy_data, Some((3, "';\\N\n".to_owned())));
        assert_eq!(found[1].line, 5);
    }

    #[test]
    fn an_unfinished_script_or_a_command_is_refused_at_its_line() {
        for rest in ["'a", "E'\\", "$$a", "/* /* */", "\\gset", "; copy t from stdin;\n1\n"] {
            assert_eq!(
                split(&format!("select 1;\nselect\n{rest}"), &[]).unwrap_err().line,
                Some(3),
                "{rest}"
            );
        }
    }
}

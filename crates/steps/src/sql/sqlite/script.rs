//! Splits a script for SQLite into statements, and finds their placeholders.

use super::numeric_text;
use crate::sql::session::{Parameters, Placeholder, Statement, StatementError, StatementKind};
use crate::sql::tokens::{Dialect, Lexer, Token, TokenKind, is_at, is_before, position, refusal, unquoted};

/// These pragmas write to the database or last for one transaction, so they belong into it.
const TRANSACTIONAL_PRAGMAS: &[&str] = &[
    "application_id",
    "defer_foreign_keys",
    "incremental_vacuum",
    "optimize",
    "schema_version",
    "user_version",
];

/// The name of a pragma in lower case, and its value if it has one.
pub(super) fn pragma_of(tokens: &[Token<'_>]) -> Option<(String, Option<String>)> {
    if !is_at(tokens, 0, &["pragma"]) {
        return None;
    }
    let name = if is_at(tokens, 2, &["."]) { 3 } else { 1 };
    let word = |index: usize| tokens.get(index).map(|token| unquoted(token.text).to_ascii_lowercase());
    Some((word(name)?, word(name + 2)))
}

fn kind_of(tokens: &[Token<'_>]) -> StatementKind {
    let is_setting =
        pragma_of(tokens).is_some_and(|(name, _)| !TRANSACTIONAL_PRAGMAS.contains(&name.as_str()));
    if is_at(tokens, 0, &["begin"]) {
        StatementKind::Begin
    } else if is_at(tokens, 0, &["commit", "end"]) {
        StatementKind::Commit
    } else if is_at(tokens, 0, &["rollback"]) && position(tokens, &["to"]).is_none() {
        StatementKind::Rollback
    } else if is_setting || is_at(tokens, 0, &["attach"]) {
        StatementKind::Setting
    } else {
        StatementKind::Ordinary
    }
}

/// Whether a semicolon after these tokens is within a trigger, whose body ends with `; END`.
fn is_in_trigger(tokens: &[Token<'_>]) -> bool {
    let object = if is_at(tokens, 1, &["temp", "temporary"]) { 2 } else { 1 };
    let last = tokens.len().saturating_sub(1);
    is_at(tokens, 0, &["create"])
        && is_at(tokens, object, &["trigger"])
        && !(is_at(tokens, last, &["end"]) && is_before(tokens, last, &[";"]))
}

fn statement_of(
    script: &str,
    tokens: &[Token<'_>],
    parameters: &Parameters,
) -> Result<Statement, StatementError> {
    let start = tokens[0].start;
    let text = script[start..tokens[tokens.len() - 1].end()].to_owned();
    let mut statement =
        Statement { line: tokens[0].line, text, kind: kind_of(tokens), ..Statement::default() };
    for token in tokens {
        if token.kind != TokenKind::Variable {
            continue;
        }
        let Some(name) = token.text.strip_prefix(':') else {
            return Err(refusal(
                token.line,
                format!("{} would be NULL; write a placeholder as :name", token.text),
            ));
        };
        let range = token.start - start..token.end() - start;
        statement.placeholders.push(Placeholder { name: name.to_owned(), range });
    }

    // The columns are checked when the statement runs, because an earlier one may create their table.
    numeric_text::comparisons(tokens, parameters)?;
    Ok(statement)
}

pub(super) fn split(script: &str, parameters: &Parameters) -> Result<Vec<Statement>, StatementError> {
    let mut lexer = Lexer::new(script, Dialect::Sqlite);
    let mut statements = Vec::new();
    let mut tokens = Vec::new();
    loop {
        let next = lexer.next_token()?;
        match next {
            Some(token) if tokens.is_empty() && token.text == "." => {
                let name = lexer.rest_of_line().split_whitespace().next().unwrap_or("");
                let message =
                    format!("`.{name}` is a command of the sqlite3 client, and this step runs only SQL");
                return Err(refusal(token.line, message));
            }
            // The client skips such a line between statements.
            Some(token) if tokens.is_empty() && token.text == "#" => _ = lexer.rest_of_line(),
            Some(token) if token.kind != TokenKind::Delimiter || is_in_trigger(&tokens) => tokens.push(token),
            _ if tokens.is_empty() => {}
            _ => {
                statements.push(statement_of(script, &tokens, parameters)?);
                tokens.clear();
            }
        }
        if next.is_none() {
            return Ok(statements);
        }
    }
}

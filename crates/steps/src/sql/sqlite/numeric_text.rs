//! Refuses a text parameter that may be meant as a number, wherever SQLite would not convert it.
//!
//! SQLite takes any text for greater than any number, so `price * amount < '10'` is true for every row. Only the type of
//! a column converts the text. This module lists the places that are certainly right, and refuses all others.

use std::ops::Range;
use std::sync::mpsc;

use rusqlite::Connection;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};

use super::{failure_of, kind_of};
use crate::attempt::Failure;
use crate::inputs::Scalar;
use crate::sql::session::{ColumnKind, Parameters, Statement, StatementError};
use crate::sql::tokens::{Token, TokenKind, is_at, is_before, refusal};

const COMPARISONS: &[&str] = &["<", ">", "=", "!"];
/// The result of these operators does not depend on whether an operand is a number or its text.
const CONVERTING_OPERATORS: &[&str] = &["|", "+", "-", "*", "/", "%"];
/// What follows one of these is the start of an operand.
const OPERAND_STARTS: &[&str] =
    &["(", ",", "and", "else", "having", "not", "on", "or", "select", "then", "when", "where"];
const CLAUSES: &[&str] = &["from", "on", "returning", "select", "set", "values", "where"];

/// A placeholder that is compared with a name, which must be that of a column with a type.
pub(super) struct Comparison<'a> {
    placeholder: Token<'a>,
    /// The bytes of the name, with its table.
    name: Range<usize>,
}

fn text_of<'a>(token: &Token<'_>, parameters: &'a Parameters) -> Option<&'a str> {
    let value = parameters.iter().find(|parameter| token.text.strip_prefix(':') == Some(&parameter.0));
    if let Some((_, Scalar::Text(text))) = value { Some(text) } else { None }
}

fn is_number(text: &str) -> bool {
    text.trim_ascii().parse().is_ok_and(f64::is_finite)
}

fn may_be_number(text: &str) -> bool {
    // An empty text is what remains of a number that nobody has entered.
    text.trim().is_empty() || is_number(&text.replace(',', ""))
}

fn ambiguous(placeholder: &Token<'_>) -> StatementError {
    let name = placeholder.text;
    let message = format!(
        "{name} is a text that is empty or looks like a number, and here SQLite would take it for greater than any number; \
         give a number, for example from a task parameter of the type number or integer, or write CAST({name} AS TEXT)"
    );
    refusal(placeholder.line, message)
}

/// Whether the placeholder at `index` is a whole value of `VALUES` or `SET`. `clause` is the index of its clause's keyword.
fn is_stored(tokens: &[Token<'_>], index: usize, clause: usize, depth: i32) -> bool {
    if is_at(tokens, clause, &["values"]) {
        return depth == 1 && is_before(tokens, index, &["(", ","]) && is_at(tokens, index + 1, &[",", ")"]);
    }
    is_at(tokens, clause, &["set"])
        && depth == 0
        && is_before(tokens, index, &["="])
        && is_before(tokens, index.saturating_sub(2), &["set", ","])
        && (index + 1 == tokens.len()
            || is_at(tokens, index + 1, &[","])
            || is_at(tokens, index + 1, CLAUSES))
}

/// Whether the placeholder at `index` is an operand whose type does not matter.
fn is_converted(tokens: &[Token<'_>], index: usize) -> bool {
    let before = index.saturating_sub(1);
    let is_cast = is_before(tokens, before, &["cast"]) && is_at(tokens, index + 1, &["as"]);
    let is_null_test = is_at(tokens, index + 1, &["is"])
        && is_at(tokens, index + 2 + usize::from(is_at(tokens, index + 2, &["not"])), &["null"]);
    // A unary plus converts nothing.
    let has_sign = is_at(tokens, before, &["+"])
        && [COMPARISONS, OPERAND_STARTS, &["between"]].iter().any(|texts| is_before(tokens, before, texts));

    is_cast
        || is_null_test
        || is_before(tokens, index, &["like", "glob", "match", "limit", "offset"])
        || is_at(tokens, index + 1, CONVERTING_OPERATORS)
        || (is_before(tokens, index, CONVERTING_OPERATORS) && !has_sign)
}

fn is_name(tokens: &[Token<'_>], index: usize) -> bool {
    tokens.get(index).is_some_and(|token| matches!(token.kind, TokenKind::Word | TokenKind::Quoted))
}

/// The name in `NAME < :a`, `NAME IS :a`, `NAME BETWEEN :a AND :b` or `NAME IN (:a, :b)`.
fn name_before(tokens: &[Token<'_>], index: usize) -> Option<Range<usize>> {
    let mut operator = index.checked_sub(1)?;
    if is_at(tokens, operator, &["(", ","]) && is_at(tokens, index + 1, &[",", ")"]) {
        while is_at(tokens, operator, &[","]) && !is_before(tokens, operator, &[")"]) {
            operator = operator.checked_sub(2)?;
        }
        if !is_at(tokens, operator, &["("]) || !is_before(tokens, operator, &["in"]) {
            return None;
        }
        operator -= 1;
    } else if is_at(tokens, operator, &["and"]) && is_before(tokens, operator.checked_sub(1)?, &["between"]) {
        operator -= 2;
    } else if !is_at(tokens, operator, COMPARISONS) && !is_at(tokens, operator, &["between", "is"]) {
        return None;
    }
    operator -=
        usize::from(is_before(tokens, operator, COMPARISONS) || is_before(tokens, operator, &["not"]));

    let last = operator.checked_sub(1)?;
    let mut first = last;
    while is_before(tokens, first, &["."]) {
        first = first.checked_sub(2)?;
    }
    let is_whole = is_name(tokens, last) && is_before(tokens, first, OPERAND_STARTS);
    is_whole.then(|| tokens[first].start..tokens[last].end())
}

/// The name in `:a < NAME`.
fn name_after(tokens: &[Token<'_>], index: usize) -> Option<Range<usize>> {
    if !is_before(tokens, index, OPERAND_STARTS) || !is_at(tokens, index + 1, COMPARISONS) {
        return None;
    }
    let first = index + 2 + usize::from(is_at(tokens, index + 2, COMPARISONS));
    let mut last = first;
    while is_at(tokens, last + 1, &["."]) {
        last += 2;
    }
    let continues = tokens.get(last + 1).is_some_and(|next| next.kind == TokenKind::Symbol)
        && !is_at(tokens, last + 1, &[",", ")"]);
    (is_name(tokens, last) && !continues).then(|| tokens[first].start..tokens[last].end())
}

/// Checks the places of a statement's placeholders, and returns those that depend on the type of a column.
pub(super) fn comparisons<'a>(
    tokens: &[Token<'a>],
    parameters: &Parameters,
) -> Result<Vec<Comparison<'a>>, StatementError> {
    let mut found = Vec::new();
    let mut depth = 0;
    let mut clause = 0;
    for (index, token) in tokens.iter().enumerate() {
        depth += i32::from(token.text == "(") - i32::from(token.text == ")");
        if depth == 0 && is_at(tokens, index, CLAUSES) {
            clause = index;
        }
        if token.kind == TokenKind::Variable
            && text_of(token, parameters).is_some_and(may_be_number)
            && !is_stored(tokens, index, clause, depth)
            && !is_converted(tokens, index)
        {
            let name = name_before(tokens, index).or_else(|| name_after(tokens, index));
            found.push(Comparison { placeholder: *token, name: name.ok_or_else(|| ambiguous(token))? });
        }
    }
    Ok(found)
}

/// The schema, the table or view, and the column, for each name that SQLite resolves to one. It runs nothing.
fn columns_read(connection: &mut Connection, statement: &str) -> Result<Vec<[String; 3]>, Failure> {
    let (sender, receiver) = mpsc::channel();
    let record = move |context: AuthContext<'_>| {
        if let AuthAction::Read { table_name, column_name } = context.action {
            let _ = sender
                .send([context.database_name.unwrap_or(""), table_name, column_name].map(str::to_owned));
        }
        Authorization::Allow
    };
    connection.authorizer(Some(record)).map_err(failure_of)?;
    let prepared = connection.prepare(statement).map(drop);
    connection.authorizer(None::<fn(AuthContext<'_>) -> Authorization>).map_err(failure_of)?;
    prepared.map_err(failure_of)?;
    Ok(receiver.try_iter().collect())
}

/// Whether this column of a table compares the text as a value of its own type. For a view, SQLite has no answer.
fn converts(connection: &Connection, [schema, table, column]: &[String; 3], text: &str) -> bool {
    let metadata = connection.column_metadata(Some(schema.as_str()), table.as_str(), column.as_str());
    let Ok((Some(declared_type), ..)) = metadata else { return false };
    let declared_type = declared_type.to_string_lossy();
    match kind_of(&declared_type) {
        ColumnKind::Text => true,
        ColumnKind::Untyped | ColumnKind::Bytes => false,
        _ => is_number(text) && !declared_type.eq_ignore_ascii_case("any"),
    }
}

/// Refuses a comparison with an alias, with a column of a view or a subquery, or with a column that has no type.
pub(super) fn check_columns(
    connection: &mut Connection,
    statement: &Statement,
    tokens: &[Token<'_>],
    parameters: &Parameters,
) -> Result<(), StatementError> {
    for Comparison { placeholder, name } in comparisons(tokens, parameters)? {
        // A string literal shows that a text is meant.
        if statement.text[name.clone()].starts_with('\'') {
            continue;
        }

        // The name stands for the column that the statement no longer reads without it.
        let mut columns = columns_read(connection, &statement.text)?;
        let mut without_name = statement.text.clone();
        without_name.replace_range(name, " NULL ");
        let refused = || ambiguous(&Token { line: statement.line + placeholder.line - 1, ..placeholder });
        for other in columns_read(connection, &without_name).map_err(|_| refused())? {
            if let Some(index) = columns.iter().position(|column| *column == other) {
                columns.swap_remove(index);
            }
        }

        let text = text_of(&placeholder, parameters).unwrap_or_default();
        if columns.is_empty() || !columns.iter().all(|column| converts(connection, column, text)) {
            return Err(refused());
        }
    }
    Ok(())
}

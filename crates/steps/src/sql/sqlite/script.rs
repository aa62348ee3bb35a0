//! Splits a script for SQLite into statements, and finds their placeholders.

use crate::inputs::Scalar;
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
const COMPARISONS: &[&str] = &["<", ">", "=", "!"];
#[rustfmt::skip]
const NUMERIC_FUNCTIONS: &[&str] = &[
    "abs", "avg", "ceil", "count", "floor", "instr", "julianday", "length", "round", "sum", "total", "unixepoch",
];
/// The keywords and symbols that end an operand of a comparison.
#[rustfmt::skip]
const OPERAND_BOUNDS: &[&str] = &[
    ",", "<", ">", "=", "!", "and", "as", "between", "by", "case", "distinct", "else", "end", "except", "from", "group",
    "having", "in", "intersect", "is", "join", "like", "limit", "not", "on", "or", "order", "returning", "select", "then",
    "union", "when", "where",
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

/// The operand that begins at `from`, or with a `step` of -1 ends there.
fn operand<'a>(tokens: &'a [Token<'a>], from: usize, step: isize) -> &'a [Token<'a>] {
    let mut depth = 0;
    let mut length = 0;
    let mut index = from;
    while let Some(token) = tokens.get(index) {
        depth += step * (isize::from(token.text == "(") - isize::from(token.text == ")"));
        if depth < 0 || (depth == 0 && is_at(tokens, index, OPERAND_BOUNDS)) {
            break;
        }
        length += 1;
        index = index.wrapping_add_signed(step);
    }
    match length {
        0 => &[],
        _ if step > 0 => &tokens[from..from + length],
        _ => &tokens[from + 1 - length..=from],
    }
}

/// Whether an expression is a number whatever the tables contain.
fn is_numeric(expression: &[Token<'_>]) -> bool {
    let last = expression.len().saturating_sub(1);
    if is_at(expression, 0, &["("]) && is_at(expression, last, &[")"]) && !is_at(expression, 1, &["*"]) {
        let first = if is_at(expression, 1, &["select"]) { 2 } else { 1 };
        if is_numeric(operand(expression, first, 1)) {
            return true;
        }
    }
    let mut depth = 0;
    for (index, token) in expression.iter().enumerate() {
        depth += i32::from(token.text == "(") - i32::from(token.text == ")");
        if depth == 0 && is_at(expression, index, &["+", "-", "*", "/", "%"]) {
            return true;
        }
    }
    let is_number =
        expression.first().is_some_and(|first| first.text.starts_with(|it: char| it.is_ascii_digit()));
    let is_call = is_at(expression, 0, NUMERIC_FUNCTIONS) && is_at(expression, 1, &["("]);
    (is_number || is_call) && position(expression, &["|"]).is_none()
}

/// The operand with which the placeholder at `index` is compared, if the placeholder is the whole other operand.
fn compared_with<'a>(tokens: &'a [Token<'a>], index: usize) -> &'a [Token<'a>] {
    if operand(tokens, index, 1).len() != 1 || operand(tokens, index, -1).len() != 1 {
        return &[];
    }
    if is_at(tokens, index + 1, COMPARISONS) {
        return operand(tokens, index + 2 + usize::from(is_at(tokens, index + 2, COMPARISONS)), 1);
    }

    // The upper bound of BETWEEN follows the lower one.
    let mut operator = index.wrapping_sub(1);
    if is_at(tokens, operator, &["and"]) {
        operator = operator.wrapping_sub(operand(tokens, operator.wrapping_sub(1), -1).len() + 1);
        if !is_at(tokens, operator, &["between"]) {
            return &[];
        }
    } else if !is_at(tokens, operator, COMPARISONS) && !is_at(tokens, operator, &["between"]) {
        return &[];
    }
    operator -= usize::from(is_before(tokens, operator, &["<", ">", "=", "!", "not"]));
    operand(tokens, operator.wrapping_sub(1), -1)
}

/// Whether the placeholder at `index` is compared with a computed number, directly or through its alias.
fn is_compared_with_number(tokens: &[Token<'_>], index: usize) -> bool {
    let other = compared_with(tokens, index);
    if let [name] = other {
        for alias in 2..tokens.len() {
            if is_at(tokens, alias, &[name.text])
                && is_before(tokens, alias, &["as"])
                && is_numeric(operand(tokens, alias - 2, -1))
            {
                return true;
            }
        }
    }
    is_numeric(other)
}

fn statement_of(
    script: &str,
    tokens: &[Token<'_>],
    parameters: &Parameters,
) -> Result<Statement, StatementError> {
    let mut statement = Statement { line: tokens[0].line, kind: kind_of(tokens), ..Statement::default() };
    let mut copied = tokens[0].start;
    for (index, token) in tokens.iter().enumerate() {
        if token.kind != TokenKind::Variable {
            continue;
        }
        let Some(name) = token.text.strip_prefix(':') else {
            return Err(refusal(
                token.line,
                format!("{} would be NULL; write a placeholder as :name", token.text),
            ));
        };

        // SQLite converts text only for a comparison with a column. Otherwise, every number is less than any text.
        let value = parameters.iter().find(|parameter| parameter.0 == name);
        let needs_cast = match value {
            Some((_, Scalar::Text(text))) if is_compared_with_number(tokens, index) => {
                if !text.parse::<f64>().is_ok_and(f64::is_finite) {
                    return Err(refusal(
                        token.line,
                        format!(":{name} is compared with a number, but is not one"),
                    ));
                }
                true
            }
            _ => false,
        };

        statement.text.push_str(&script[copied..token.start]);
        statement.text.push_str(if needs_cast { " CAST(" } else { "" });
        let range = statement.text.len()..statement.text.len() + token.text.len();
        statement.text.push_str(token.text);
        statement.text.push_str(if needs_cast { " AS NUMERIC)" } else { "" });
        statement.placeholders.push(Placeholder { name: name.to_owned(), range });
        copied = token.end();
    }
    statement.text.push_str(&script[copied..tokens[tokens.len() - 1].end()]);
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

//! What a statement does to rows and to the open transaction in MySQL.

use crate::sql::session::{Statement, StatementError};
use crate::sql::tokens::{Dialect, Lexer, Token, is_at, is_before, position, refusal};

pub(super) const CHANGING_VERBS: &[&str] = &["insert", "replace", "update", "delete", "with", "load"];

/// The rows that a statement has changed, counted as PostgreSQL and SQLite do. `summary` is the server's text about them.
pub(super) fn changed_rows(tokens: &[Token<'_>], affected: u64, returned: u64, summary: &str) -> u64 {
    // The summary may be in any language.
    let number = |index| summary.split_whitespace().filter_map(|word| word.parse::<u64>().ok()).nth(index);
    let replaces = is_at(tokens, 0, &["replace"])
        || position(tokens, &["duplicate"]).is_some_and(|index| is_before(tokens, index, &["on"]));

    if is_at(tokens, 0, &["update", "with"]) {
        // `affected` leaves out a row that already had the new values.
        number(0).unwrap_or(affected)
    } else if !is_at(tokens, 0, &["insert", "replace", "delete", "load"]) {
        0
    } else if replaces && returned == 0 {
        // `affected` counts a replaced row twice. A statement with a single row has no summary.
        number(1).map_or(affected.min(1), |duplicates| affected.saturating_sub(duplicates))
    } else {
        affected.max(returned)
    }
}

/// Whether the server commits the open transaction before it runs this statement.
pub(super) fn commits_implicitly(tokens: &[Token<'_>]) -> bool {
    #[rustfmt::skip]
    const VERBS: &[&str] = &[
        "create", "alter", "drop", "rename", "truncate", "grant", "revoke", "lock", "analyze", "check", "optimize",
        "repair", "flush",
    ];
    if is_at(tokens, 0, &["set"]) {
        let setting = position(tokens, &["autocommit", "@@autocommit", "@@session.autocommit"]);
        return setting.is_some_and(|index| is_at(tokens, index + 2, &["1", "on", "true"]));
    }
    is_at(tokens, 0, VERBS)
        && !is_at(tokens, 1, &["temporary", "prepare"])
        && !is_at(tokens, 3, &["temporary"])
}

/// Allows an implicit commit only for a `CREATE` that precedes all changes, because that loses no rows.
pub(super) fn check_before_load(statements: &[Statement]) -> Result<(), StatementError> {
    let mut has_changes = false;
    for statement in statements {
        let tokens = Lexer::tokens(&statement.text, Dialect::Mysql).unwrap_or_default();
        let only_creates = is_at(&tokens, 0, &["create"]) && !is_at(&tokens, 1, &["or"]);
        if commits_implicitly(&tokens) && (has_changes || !only_creates) {
            let message = "MySQL commits at this statement, so a failed load could not restore the rows; empty a table with \
                           DELETE, put CREATE first, use a temporary table, or set `transaction: false`";
            return Err(refusal(statement.line, message.to_owned()));
        }
        has_changes |= is_at(&tokens, 0, CHANGING_VERBS) || is_at(&tokens, 0, &["call", "execute"]);
    }
    Ok(())
}

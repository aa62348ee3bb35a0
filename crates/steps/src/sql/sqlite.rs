//! The engine for SQLite, which is built into the program.
//!
//! SQLite keeps a type with each value, and not with its column, so that type decides. It ignores some pragmas in a
//! transaction, and unknown ones always. The engine refuses those.

mod numeric_text;
mod script;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::time::Duration;

use rusqlite::types::ValueRef;
use rusqlite::{Connection, Error, OpenFlags};
use tokio_util::sync::CancellationToken;

use super::session::{
    Canceller, Cell, ColumnKind, Engine, Parameters, RowSink, RowSource, Session, Statement, StatementError,
    TableColumn, Url,
};
use super::tokens::{Dialect, Lexer, Token, is_at, quoted, refusal, schema_and_table};
use crate::attempt::Failure;
use crate::inputs::Scalar;

pub(super) const ENGINE: Engine = Engine { split: script::split, check_before_load: |_| Ok(()), open };

/// How long a statement waits for the lock of another connection.
const BUSY_TIMEOUT: Duration = Duration::from_secs(10);
/// SQLite may ignore a change of these within a transaction.
const PRAGMAS_OUTSIDE_TRANSACTIONS: [&str; 4] = ["auto_vacuum", "encoding", "journal_mode", "page_size"];
const CHANGING_VERBS: &[&str] = &["insert", "replace", "update", "delete", "with"];

struct Sqlite {
    connection: Connection,
    /// The line of a `PRAGMA foreign_keys` that the open transaction has ignored. Migrations often end with one, so it is
    /// refused only when a statement depends on it.
    ignored_foreign_keys: Option<usize>,
}

fn failure_of(error: Error) -> Failure {
    match error {
        // Its text would repeat the whole statement.
        Error::SqlInputError { msg, .. } => Failure(msg),
        other => Failure(other.to_string()),
    }
}

fn open(url: &Url, _: &CancellationToken) -> Result<Box<dyn Session>, Failure> {
    let mut flags = OpenFlags::SQLITE_OPEN_READ_WRITE;
    for (name, value) in &url.options {
        flags = match (name.as_str(), value.as_str()) {
            ("mode", "ro") => OpenFlags::SQLITE_OPEN_READ_ONLY,
            ("mode", "rw") => OpenFlags::SQLITE_OPEN_READ_WRITE,
            ("mode", "rwc") => OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_CREATE,
            _ => {
                return Err(Failure(format!(
                    "url: the option {name} is not supported; SQLite has mode=rwc, rw or ro"
                )));
            }
        };
    }

    // With `./`, the path is never one of SQLite's special names, such as `:memory:` or `file:…`.
    let name = &url.database;
    let path = Path::new(".").join(name);
    // A backup or a check of a database that was created by mistake would succeed.
    if !flags.contains(OpenFlags::SQLITE_OPEN_CREATE) && matches!(path.try_exists(), Ok(false)) {
        return Err(Failure(format!(
            "there is no database '{name}'; to create it, end the URL with ?mode=rwc"
        )));
    }
    let connection =
        Connection::open_with_flags(path, flags | OpenFlags::SQLITE_OPEN_NO_MUTEX).map_err(failure_of)?;

    connection.busy_timeout(BUSY_TIMEOUT).map_err(failure_of)?;
    // The driver changes SQLite's default. A migration that rebuilds a table would then delete the rows that refer to it.
    connection.execute_batch("PRAGMA foreign_keys = OFF").map_err(failure_of)?;
    rusqlite::vtab::series::load_module(&connection).map_err(failure_of)?;
    Ok(Box::new(Sqlite { connection, ignored_foreign_keys: None }))
}

fn bind(statement: &mut rusqlite::Statement<'_>, index: usize, value: ValueRef<'_>) -> Result<(), Failure> {
    statement.raw_bind_parameter(index, value).map_err(failure_of)
}

/// An integer or a floating-point number, or `None` if SQLite would lose digits of it.
fn exact_number(digits: &str) -> Option<ValueRef<'static>> {
    if let Ok(integer) = digits.parse() {
        return Some(ValueRef::Integer(integer));
    }
    let float: f64 = digits.parse().ok()?;
    let significant = |number: &str| {
        let mantissa = number.split(['e', 'E']).next().unwrap_or("");
        mantissa.replace(['+', '-', '.'], "").trim_matches('0').to_owned()
    };
    (significant(digits) == significant(&float.to_string())).then_some(ValueRef::Real(float))
}

fn parameter_value<'a>(name: &str, parameters: &'a Parameters) -> Result<ValueRef<'a>, Failure> {
    match parameters.iter().find(|parameter| name.strip_prefix(':') == Some(&parameter.0)) {
        None => Err(Failure(format!("{name} is not among the parameters"))),
        Some((_, Scalar::Null)) => Ok(ValueRef::Null),
        Some((_, Scalar::Bool(flag))) => Ok(ValueRef::Integer(i64::from(*flag))),
        Some((_, Scalar::Text(text))) => Ok(ValueRef::Text(text.as_bytes())),
        Some((_, Scalar::Number(digits))) => exact_number(digits).ok_or_else(|| {
            Failure(format!("{name} has more digits than a number of SQLite; give it as text"))
        }),
    }
}

fn loaded_value(cell: Cell<'_>) -> Option<ValueRef<'_>> {
    match cell {
        Cell::Null => Some(ValueRef::Null),
        Cell::Bool(flag) => Some(ValueRef::Integer(i64::from(flag))),
        Cell::Integer(digits) => digits.parse().ok().map(ValueRef::Integer),
        Cell::Decimal(digits) => exact_number(digits),
        // SQLite would store NaN as NULL.
        Cell::Float(digits) => digits.parse().ok().filter(|float: &f64| !float.is_nan()).map(ValueRef::Real),
        Cell::Text(text) => Some(ValueRef::Text(text.as_bytes())),
        Cell::Bytes(bytes) => Some(ValueRef::Blob(bytes)),
    }
}

/// Follows SQLite's rules for a column's affinity, in their order.
fn kind_of(declared_type: &str) -> ColumnKind {
    const KINDS: [(&str, ColumnKind); 14] = [
        ("INT", ColumnKind::Integer),
        ("CHAR", ColumnKind::Text),
        ("CLOB", ColumnKind::Text),
        ("TEXT", ColumnKind::Text),
        ("BLOB", ColumnKind::Bytes),
        ("REAL", ColumnKind::Float),
        ("FLOA", ColumnKind::Float),
        ("DOUB", ColumnKind::Float),
        ("DEC", ColumnKind::Decimal(None)),
        ("NUM", ColumnKind::Decimal(None)),
        ("BOOL", ColumnKind::Bool),
        ("DATE", ColumnKind::Date),
        ("TIMESTAMP", ColumnKind::Date),
        ("TIME", ColumnKind::Time),
    ];
    if declared_type.is_empty() {
        return ColumnKind::Untyped;
    }
    let declared_type = declared_type.to_ascii_uppercase();
    KINDS.iter().find(|(part, _)| declared_type.contains(part)).map_or(ColumnKind::Other, |found| found.1)
}

fn stream(statement: &mut rusqlite::Statement<'_>, sink: &mut dyn RowSink) -> Result<(), Failure> {
    let names = Vec::from_iter(statement.column_names().map(str::to_owned));
    if !names.is_empty() {
        sink.begin_rows(&names)?;
    }
    let mut rows = statement.raw_query();
    while let Some(row) = rows.next().map_err(failure_of)? {
        for (index, name) in names.iter().enumerate() {
            let not_text =
                |_| Failure(format!("the column {name} is not in UTF-8; select it with CAST(… AS BLOB)"));
            match row.get_ref(index).map_err(failure_of)? {
                ValueRef::Null => sink.cell(Cell::Null),
                ValueRef::Integer(integer) => sink.cell(Cell::Integer(&integer.to_string())),
                ValueRef::Real(f64::INFINITY) => sink.cell(Cell::Float("Infinity")),
                ValueRef::Real(f64::NEG_INFINITY) => sink.cell(Cell::Float("-Infinity")),
                ValueRef::Real(float) => sink.cell(Cell::Float(&format!("{float:?}"))),
                ValueRef::Text(text) => sink.cell(Cell::Text(str::from_utf8(text).map_err(not_text)?)),
                ValueRef::Blob(bytes) => sink.cell(Cell::Bytes(bytes)),
            }?;
        }
    }
    Ok(())
}

impl Sqlite {
    /// Runs a statement of our own, and returns its rows. NULL is empty.
    fn texts(&self, statement: &str) -> Result<Vec<Vec<String>>, Failure> {
        let mut statement = self.connection.prepare(statement).map_err(failure_of)?;
        let columns = statement.column_count();
        let mut rows = statement.raw_query();
        let mut texts = Vec::new();
        while let Some(row) = rows.next().map_err(failure_of)? {
            texts.push(Vec::from_iter((0..columns).map(|index| match row.get_ref(index) {
                Ok(ValueRef::Integer(integer)) => integer.to_string(),
                Ok(ValueRef::Text(text)) => String::from_utf8_lossy(text).into_owned(),
                _ => String::new(),
            })));
        }
        Ok(texts)
    }

    fn end_transaction(&mut self, statement: &str) -> Result<(), Failure> {
        if !self.connection.is_autocommit() {
            self.texts(statement)?;
        }
        Ok(())
    }

    fn check_foreign_keys(&self) -> Result<(), StatementError> {
        self.ignored_foreign_keys.map_or(Ok(()), |line| Err(ignored_pragma(line, "foreign_keys")))
    }

    /// Refuses a pragma that would have no effect, and a statement that depends on such a pragma.
    fn check_pragmas(&mut self, tokens: &[Token<'_>], line: usize) -> Result<(), StatementError> {
        let Some((name, value)) = script::pragma_of(tokens) else {
            let depends_on_keys = is_at(tokens, 0, CHANGING_VERBS) || is_at(tokens, 0, &["drop", "alter"]);
            return if depends_on_keys { self.check_foreign_keys() } else { Ok(()) };
        };
        if !self.texts("PRAGMA pragma_list")?.concat().contains(&name) {
            return Err(refusal(line, format!("SQLite has no pragma {name}, and would ignore it")));
        }
        let Some(value) = value else { return Ok(()) };

        let is_in_transaction = !self.connection.is_autocommit();
        if name == "foreign_keys" {
            let wanted = match value.as_str() {
                "on" | "yes" | "true" | "1" => "1",
                "off" | "no" | "false" | "0" => "0",
                _ => return Err(refusal(line, "pragma foreign_keys: expected ON or OFF".to_owned())),
            };
            let is_ignored = is_in_transaction && self.texts("PRAGMA foreign_keys")?.concat() != [wanted];
            self.ignored_foreign_keys = is_ignored.then_some(line);
        } else if is_in_transaction && PRAGMAS_OUTSIDE_TRANSACTIONS.contains(&name.as_str()) {
            return Err(ignored_pragma(line, &name));
        }
        Ok(())
    }

    fn insert_rows(
        &self,
        insert: &str,
        columns: &[&TableColumn],
        source: &mut dyn RowSource,
    ) -> Result<u64, Failure> {
        let mut insert = self.connection.prepare(insert).map_err(failure_of)?;
        let mut row = 0;
        let mut inserted = 0;
        loop {
            let mut index = 0;
            let mut outcome = Ok(());
            let has_row = source.next_row(&mut |cell| {
                let inexact =
                    || Failure(format!("SQLite cannot store the number in {} exactly", columns[index].name));
                if outcome.is_ok() {
                    outcome = loaded_value(cell)
                        .ok_or_else(inexact)
                        .and_then(|it| bind(&mut insert, index + 1, it));
                }
                index += 1;
            })?;
            if !has_row {
                return Ok(inserted);
            }
            row += 1;
            match outcome.and_then(|()| insert.raw_execute().map_err(failure_of)) {
                Ok(changes) => inserted += changes as u64,
                Err(failure) => return Err(Failure(format!("{}: {failure}", source.place_of(row)))),
            }
        }
    }
}

fn ignored_pragma(line: usize, name: &str) -> StatementError {
    let remedy = "put it before all other statements, or set `transaction: false`";
    refusal(line, format!("SQLite ignores pragma {name} within a transaction; {remedy}"))
}

impl Session for Sqlite {
    fn canceller(&self) -> Canceller {
        let handle = self.connection.get_interrupt_handle();
        Box::new(move || handle.interrupt())
    }

    fn begin(&mut self) -> Result<(), Failure> {
        self.texts("BEGIN").map(drop)
    }

    fn commit(&mut self) -> Result<(), Failure> {
        self.end_transaction("COMMIT")
    }

    fn rollback(&mut self) -> Result<(), Failure> {
        self.end_transaction("ROLLBACK")
    }

    fn run(
        &mut self,
        statement: &Statement,
        parameters: &Parameters,
        rows: &mut dyn RowSink,
    ) -> Result<u64, StatementError> {
        let tokens = Lexer::tokens(&statement.text, Dialect::Sqlite)?;
        self.check_pragmas(&tokens, statement.line)?;
        numeric_text::check_columns(&mut self.connection, statement, &tokens, parameters)?;

        let mut prepared = self.connection.prepare(&statement.text).map_err(failure_of)?;
        for index in 1..=prepared.parameter_count() {
            let value = parameter_value(prepared.parameter_name(index).unwrap_or("?"), parameters)?;
            bind(&mut prepared, index, value)?;
        }
        stream(&mut prepared, rows)?;

        // After any other statement, SQLite repeats the previous count.
        let has_changes = is_at(&tokens, 0, CHANGING_VERBS) && !prepared.readonly();
        Ok(if has_changes { self.connection.changes() } else { 0 })
    }

    fn table_columns(&mut self, table: &str) -> Result<Vec<TableColumn>, Failure> {
        let (schema, name) = schema_and_table(table, Dialect::Sqlite)?;
        let mut columns = Vec::new();
        // This pragma leaves out generated columns.
        for row in self.texts(&format!("PRAGMA {schema}table_info({name})"))? {
            if let [_, name, declared_type, ..] = &row[..] {
                columns.push(TableColumn { name: name.clone(), kind: kind_of(declared_type) });
            }
        }
        if columns.is_empty() {
            return Err(Failure(format!("no such table: {table}")));
        }
        Ok(columns)
    }

    fn load(
        &mut self,
        table: &str,
        columns: &[&TableColumn],
        source: &mut dyn RowSource,
    ) -> Result<u64, Failure> {
        self.check_foreign_keys().map_err(|error| Failure(error.message))?;
        let (schema, name) = schema_and_table(table, Dialect::Sqlite)?;
        let names = Vec::from_iter(columns.iter().map(|column| quoted(&column.name))).join(", ");
        let values = vec!["?"; columns.len()].join(", ");

        // Without a transaction, SQLite would sync the file for each row.
        let has_own_transaction = self.connection.is_autocommit();
        if has_own_transaction {
            self.begin()?;
        }
        let inserted = self.insert_rows(
            &format!("INSERT INTO {schema}{name} ({names}) VALUES ({values})"),
            columns,
            source,
        )?;
        if has_own_transaction {
            self.commit()?;
        }
        Ok(inserted)
    }
}

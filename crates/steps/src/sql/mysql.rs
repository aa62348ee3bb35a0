//! The engine for MySQL and MariaDB.
//!
//! Statements are sent as text, because many of a migration's cannot be prepared. A parameter takes its placeholder's
//! place as a constant. Only a constant is converted to the type and the collation of the column that it is compared with:
//! as a variable, a long id would be compared as a floating-point number, and match its neighbours.
//!
//! Each parameter is also a variable of the session, for the places where a constant cannot stand.

mod connect;
mod effects;
mod load;
mod script;

use std::error::Error as _;
use std::fmt::Write as _;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use ::mysql::consts::ColumnType;
use ::mysql::prelude::Queryable;
use ::mysql::{Column, Conn, Error, QueryResult, Text, Value};
use tokio_util::sync::CancellationToken;

use self::connect::Server;
use self::effects::{CHANGING_VERBS, changed_rows, check_before_load, commits_implicitly};
use self::script::Usage;
use super::session::{
    Canceller, Cell, Engine, Parameters, RowSink, RowSource, Session, Statement, StatementError,
    StatementKind, TableColumn, Url,
};
use super::tokens::{Dialect, Lexer, Token, is_at, position};
use crate::attempt::Failure;
use crate::inputs::Scalar;

pub(super) const ENGINE: Engine = Engine { split: script::split, check_before_load, open };

const LOCAL_INFILE: &str =
    "LOAD DATA LOCAL would let the server read this host's files; use the inputs load and table";
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
const BINARY_CHARACTER_SET: u16 = 63;
const SYNTAX_ERROR: u16 = 1064;
const CHARACTER_SET_SETTINGS: &[&str] = &[
    "names",
    "charset",
    "character",
    "character_set_client",
    "@@character_set_client",
    "@@session.character_set_client",
];
/// With these, a statement asks about the previous one, so no statement of ours may come between them.
const DIAGNOSTICS: &[&str] = &["row_count", "found_rows", "@@warning_count"];
/// Differs between the servers behind one address.
const SERVER_IDENTITY: &str = "SELECT @@hostname, @@port";

/// Who has turned `autocommit` off. Unlike `BEGIN`, that also covers the statements that follow an implicit commit.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Transaction {
    None,
    Step,
    /// The script's `BEGIN`. The setting is restored when that transaction ends.
    Script,
    /// The step, for one statement outside of a transaction. A killed statement can end without an error, as `SLEEP` does
    /// on Oracle's server, and would then commit. A killed session cannot restore the setting, which is what commits.
    Statement,
    /// Nobody, and the step must not: the script has an XA transaction, which forbids that commit.
    Xa,
}

struct Mysql {
    connection: Conn,
    server: Server,
    identity: Vec<Vec<String>>,
    /// A commit is not cancelled, because its outcome would be unknown.
    is_committing: Arc<AtomicBool>,
    has_set_variables: bool,
    /// The indexes of the parameters that a statement has assigned to. From then on they are ordinary variables.
    assigned: Vec<usize>,
    /// `SET NAMES` can make the server read the statements in another character set.
    reads_utf8: bool,
    transaction: Transaction,
    /// The line of the last statement for which the server has committed the open transaction.
    committed_at: Option<usize>,
}

fn message_of(error: &Error) -> String {
    match error {
        Error::MySqlError(error) => error.message.clone(),
        Error::IoError(error) => error.to_string(),
        Error::CodecError(error) => {
            match error.source().and_then(|source| source.downcast_ref::<io::Error>()) {
                Some(cause) if cause.kind() == io::ErrorKind::UnexpectedEof => {
                    "server disconnected".to_owned()
                }
                Some(cause) => cause.to_string(),
                None => error.to_string(),
            }
        }
        Error::DriverError(error) => error.to_string(),
        other => other.to_string(),
    }
}

fn failure_of(error: Error) -> Failure {
    Failure(message_of(&error))
}

/// Runs a statement of our own, and returns its rows. NULL is empty.
fn texts(connection: &mut Conn, statement: &str) -> Result<Vec<Vec<String>>, Failure> {
    let mut rows = Vec::new();
    for row in connection.query_iter(statement).map_err(failure_of)? {
        let row = row.map_err(failure_of)?;
        let mut texts = Vec::new();
        for index in 0..row.len() {
            let bytes = if let Value::Bytes(bytes) = &row[index] { &bytes[..] } else { &[] };
            texts.push(String::from_utf8_lossy(bytes).into_owned());
        }
        rows.push(texts);
    }
    Ok(rows)
}

fn open(url: &Url, stop: &CancellationToken) -> Result<Box<dyn Session>, Failure> {
    // The driver cannot be interrupted while it connects.
    let server = Server::of(url)?;
    let (sender, receiver) = mpsc::channel();
    let connect = move || drop(sender.send(Mysql::connect(server)));
    std::thread::Builder::new()
        .spawn(connect)
        .map_err(|error| Failure(format!("cannot connect: {error}")))?;
    loop {
        match receiver.recv_timeout(CHECK_INTERVAL) {
            Ok(session) => return Ok(Box::new(session?)),
            Err(RecvTimeoutError::Timeout) if !stop.is_cancelled() => {}
            Err(_) => return Err(Failure("stopped while connecting".to_owned())),
        }
    }
}

/// Ends another session, and waits until the server has rolled it back.
///
/// `KILL QUERY` is not enough: it can end a `SLEEP` without an error, and the statement or procedure then commits.
fn end_session(connection: &mut Conn, id: u32) -> Result<(), Failure> {
    texts(connection, &format!("KILL CONNECTION {id}"))?;
    while !texts(connection, &format!("SELECT 1 FROM information_schema.PROCESSLIST WHERE ID = {id}"))?
        .is_empty()
    {
        std::thread::sleep(CHECK_INTERVAL);
    }
    Ok(())
}

fn push_bytes(sql: &mut String, bytes: &[u8]) {
    sql.push_str("X'");
    for byte in bytes {
        let _ = write!(sql, "{byte:02x}");
    }
    sql.push('\'');
}

/// Removes the padding of `ZEROFILL`.
fn without_padding(number: &str) -> &str {
    let mut start = 0;
    while matches!(number.as_bytes()[start..], [b'0', b'0'..=b'9', ..]) {
        start += 1;
    }
    &number[start..]
}

fn cell_of<'a>(column: &Column, value: &'a Value) -> Result<Cell<'a>, Failure> {
    use ColumnType as Type;

    let Value::Bytes(bytes) = value else { return Ok(Cell::Null) };
    let text = || {
        str::from_utf8(bytes).map_err(|_| {
            Failure(format!(
                "the column {} is not in UTF-8; run SET NAMES utf8mb4 before it",
                column.name_str()
            ))
        })
    };
    Ok(match column.column_type() {
        Type::MYSQL_TYPE_TINY
        | Type::MYSQL_TYPE_SHORT
        | Type::MYSQL_TYPE_INT24
        | Type::MYSQL_TYPE_LONG
        | Type::MYSQL_TYPE_LONGLONG
        | Type::MYSQL_TYPE_YEAR => Cell::Integer(without_padding(text()?)),
        Type::MYSQL_TYPE_FLOAT | Type::MYSQL_TYPE_DOUBLE => Cell::Float(without_padding(text()?)),
        // The sum of integers has this type.
        Type::MYSQL_TYPE_NEWDECIMAL if column.decimals() == 0 && !bytes.contains(&b'.') => {
            Cell::Integer(without_padding(text()?))
        }
        Type::MYSQL_TYPE_NEWDECIMAL => Cell::Decimal(without_padding(text()?)),
        // These are text, although their character set is binary.
        Type::MYSQL_TYPE_DATE
        | Type::MYSQL_TYPE_TIME
        | Type::MYSQL_TYPE_DATETIME
        | Type::MYSQL_TYPE_TIMESTAMP
        | Type::MYSQL_TYPE_JSON => Cell::Text(text()?),
        _ if column.character_set() == BINARY_CHARACTER_SET => Cell::Bytes(bytes),
        _ => Cell::Text(text()?),
    })
}

/// Passes every set of rows to the sink, and returns the number of rows.
fn stream(mut result: QueryResult<'_, '_, '_, Text>, sink: &mut dyn RowSink) -> Result<u64, Failure> {
    let mut count = 0;
    while let Some(set) = result.iter() {
        let names =
            Vec::from_iter(set.columns().as_ref().iter().map(|column| column.name_str().into_owned()));
        if !names.is_empty() {
            sink.begin_rows(&names)?;
        }
        for row in set {
            let row = row.map_err(failure_of)?;
            for (index, column) in row.columns_ref().iter().enumerate() {
                sink.cell(cell_of(column, &row[index])?)?;
            }
            count += 1;
        }
    }
    Ok(count)
}

impl Mysql {
    fn connect(server: Server) -> Result<Self, Failure> {
        let mut connection = server.connect()?;
        // A script's own variables keep the connection's collation, which must therefore be that of the columns.
        let collation =
            "IF(@@character_set_database = 'utf8mb4', @@collation_database, @@collation_connection)";
        texts(&mut connection, "SET NAMES utf8mb4")?;
        texts(&mut connection, &format!("SET collation_connection = {collation}"))?;
        Ok(Self {
            identity: texts(&mut connection, SERVER_IDENTITY)?,
            connection,
            server,
            is_committing: Arc::default(),
            has_set_variables: false,
            assigned: Vec::new(),
            reads_utf8: true,
            transaction: Transaction::None,
            committed_at: None,
        })
    }

    fn query(&mut self, statement: &str) -> Result<QueryResult<'_, '_, '_, Text>, Error> {
        self.connection.query_iter(statement)
    }

    fn texts(&mut self, statement: &str) -> Result<Vec<Vec<String>>, Failure> {
        texts(&mut self.connection, statement)
    }

    /// The code and the message of each warning about the last statement.
    fn warnings(&mut self) -> Result<Vec<(String, String)>, Failure> {
        let mut warnings = Vec::new();
        if self.connection.warnings() > 0 {
            for row in self.texts("SHOW WARNINGS")? {
                if let [_, code, message] = &row[..] {
                    warnings.push((code.clone(), message.clone()));
                }
            }
        }
        Ok(warnings)
    }

    fn print_warnings(&mut self) -> Result<(), Failure> {
        for (_, message) in self.warnings()? {
            eprintln!("warning: {message}");
        }
        Ok(())
    }

    fn report_implicit_commit(&self) {
        if let Some(line) = self.committed_at {
            eprintln!(
                "warning: MySQL committed at line {line}, so the changes up to there were not rolled back"
            );
        }
    }

    /// Follows a `COMMIT` or a `ROLLBACK` of the script.
    fn after_transaction(&mut self, kind: StatementKind) -> Result<(), Failure> {
        if kind == StatementKind::Rollback {
            self.report_implicit_commit();
        }
        self.committed_at = None;
        self.restore_autocommit(Transaction::Script)
    }

    fn suspend_autocommit(&mut self, owner: Transaction) -> Result<(), Failure> {
        if self.transaction == Transaction::None {
            self.texts("SET @escapement_autocommit = @@autocommit + 0, autocommit = 0")?;
            self.transaction = owner;
        }
        Ok(())
    }

    /// Commits, unless the script has turned `autocommit` off itself.
    fn restore_autocommit(&mut self, owner: Transaction) -> Result<(), Failure> {
        if self.transaction == owner {
            self.print_warnings()?;
            self.texts("SET autocommit = @escapement_autocommit")?;
            self.transaction = Transaction::None;
        }
        Ok(())
    }

    fn push_text(&self, sql: &mut String, text: &str) {
        if !self.reads_utf8 && !text.is_ascii() {
            sql.push_str("_utf8mb4 ");
            return push_bytes(sql, text.as_bytes());
        }
        let has_escapes = !self.connection.no_backslash_escape();
        sql.push('\'');
        for letter in text.chars() {
            if letter == '\'' || (letter == '\\' && has_escapes) {
                sql.push(letter);
            }
            sql.push(letter);
        }
        sql.push('\'');
    }

    fn push_constant(&self, sql: &mut String, value: &Scalar) {
        match value {
            Scalar::Null => sql.push_str("NULL"),
            Scalar::Bool(flag) => sql.push_str(if *flag { "TRUE" } else { "FALSE" }),
            Scalar::Number(digits) => sql.push_str(digits),
            Scalar::Text(text) => self.push_text(sql, text),
        }
    }

    fn set_variables(&mut self, parameters: &Parameters) -> Result<(), Failure> {
        for (name, value) in parameters {
            let mut statement = format!("SET @`{name}` = ");
            match value {
                // MySQL takes a variable that is plain NULL for binary, and so also the text that is combined with it.
                Scalar::Null => statement.push_str("CAST(NULL AS CHAR)"),
                _ => self.push_constant(&mut statement, value),
            }
            self.texts(&statement)?;
        }
        self.has_set_variables = true;
        Ok(())
    }

    /// The statement with constants in place of its placeholders.
    fn with_constants(&mut self, text: &str, tokens: &[Token<'_>], parameters: &Parameters) -> String {
        let variables = script::variables(tokens);
        for (index, usage) in &variables {
            if *usage == Usage::Assigned {
                self.assigned.extend(script::parameter_of(&tokens[*index], parameters));
            }
        }

        let mut sql = String::new();
        let mut copied = 0;
        for (index, usage) in variables {
            let token = &tokens[index];
            if let Some(parameter) = script::parameter_of(token, parameters)
                && matches!(usage, Usage::Value | Usage::Argument)
                && !self.assigned.contains(&parameter)
            {
                sql.push_str(&text[copied..token.start]);
                copied = token.end();
                self.push_constant(&mut sql, &parameters[parameter].1);
                // MySQL would join the text and an alias in quotes.
                if tokens.get(index + 1).is_some_and(|next| next.text.starts_with(['\'', '"'])) {
                    sql.push_str(" AS ");
                }
            }
        }
        sql + &text[copied..]
    }
}

impl Session for Mysql {
    fn canceller(&self) -> Canceller {
        let server = self.server.clone();
        let identity = self.identity.clone();
        let id = self.connection.connection_id();
        let is_committing = Arc::clone(&self.is_committing);
        Box::new(move || {
            // Behind a load balancer, the id may be that of somebody else's connection to another server.
            if let Ok(mut connection) = server.connect()
                && texts(&mut connection, SERVER_IDENTITY).is_ok_and(|other| other == identity)
                && !is_committing.load(Ordering::SeqCst)
            {
                let _ = end_session(&mut connection, id);
            }
        })
    }

    fn begin(&mut self) -> Result<(), Failure> {
        self.texts("SET autocommit = 0")?;
        self.transaction = Transaction::Step;
        Ok(())
    }

    fn commit(&mut self) -> Result<(), Failure> {
        self.is_committing.store(true, Ordering::SeqCst);
        self.print_warnings()?;
        self.texts("COMMIT")?;
        self.committed_at = None;
        Ok(())
    }

    fn rollback(&mut self) -> Result<(), Failure> {
        self.report_implicit_commit();
        self.restore_autocommit(Transaction::Statement)?;
        self.texts("ROLLBACK")?;
        // The server warns if it has changed a table without transactions, such as one of MyISAM.
        self.print_warnings()
    }

    fn run(
        &mut self,
        statement: &Statement,
        parameters: &Parameters,
        rows: &mut dyn RowSink,
    ) -> Result<u64, StatementError> {
        // The server's mode decides where strings end, so that a value is never put into one.
        let dialect =
            if self.connection.no_backslash_escape() { Dialect::MysqlWithoutEscapes } else { Dialect::Mysql };
        let tokens = Lexer::tokens(&statement.text, dialect).map_err(|error| Failure(error.message))?;

        // The warnings and the commit of the previous statement were left until now.
        let asks_about_previous =
            position(&tokens, DIAGNOSTICS).is_some() || is_at(&tokens, 0, &["get", "show"]);
        if !asks_about_previous {
            self.print_warnings()?;
            self.restore_autocommit(Transaction::Statement)?;
        }
        if !self.has_set_variables {
            self.set_variables(parameters)?;
        }

        self.is_committing.store(statement.kind == StatementKind::Commit, Ordering::SeqCst);
        let sql = self.with_constants(&statement.text, &tokens, parameters);
        if statement.kind == StatementKind::Begin {
            self.suspend_autocommit(Transaction::Script)?;
        } else if is_at(&tokens, 0, CHANGING_VERBS) && !asks_about_previous {
            self.suspend_autocommit(Transaction::Statement)?;
        } else if is_at(&tokens, 0, &["xa"]) && self.transaction == Transaction::None {
            self.transaction = Transaction::Xa;
        }
        let result = self.connection.query_iter(sql.as_str());
        let is_malformed = matches!(&result, Err(Error::MySqlError(error)) if error.code == SYNTAX_ERROR);
        if self.transaction != Transaction::None && !is_malformed && commits_implicitly(&tokens) {
            self.committed_at = Some(statement.line);
        }
        let result = result.map_err(|error| match message_of(&error).split_once(" near '") {
            // The server quotes a part of the statement. That could end within a secret, which would not be masked.
            Some((cause, _)) if is_malformed && sql != statement.text => {
                Failure(cause.replace(" to use", ""))
            }
            _ => failure_of(error),
        })?;

        let affected = result.affected_rows();
        let summary = result.info_str().into_owned();
        let returned = stream(result, rows)?;
        if is_at(&tokens, 0, &["set"]) && position(&tokens, CHARACTER_SET_SETTINGS).is_some() {
            self.reads_utf8 = self.texts("SELECT @@character_set_client")?.concat().concat() == "utf8mb4";
        }
        if matches!(statement.kind, StatementKind::Commit | StatementKind::Rollback) {
            self.after_transaction(statement.kind)?;
        }
        Ok(changed_rows(&tokens, affected, returned, &summary))
    }

    fn table_columns(&mut self, table: &str) -> Result<Vec<TableColumn>, Failure> {
        self.restore_autocommit(Transaction::Statement)?;
        self.insertable_columns(table)
    }

    fn load(
        &mut self,
        table: &str,
        columns: &[&TableColumn],
        source: &mut dyn RowSource,
    ) -> Result<u64, Failure> {
        self.is_committing.store(false, Ordering::SeqCst);
        self.insert_rows(table, columns, source)
    }
}

//! The interface between the step and a kind of database.
//!
//! An [`Engine`] knows its dialect: it splits the script into statements, finds their placeholders, and refuses the
//! commands of its command-line client. That happens before it connects, so a refused script has changed nothing.
//!
//! The step does the rest for every engine. It reads the script and drops its byte-order mark, parses the URL, checks
//! that each placeholder has a value, controls the transaction, adds the line to an error, and writes the rows.

use std::ops::Range;

use tokio_util::sync::CancellationToken;

use crate::attempt::Failure;
use crate::inputs::Scalar;

/// A kind of database. Each engine's module has one, as `ENGINE`.
pub(super) struct Engine {
    /// Also gets the parameters, for a dialect in which `@name` is a placeholder only if there is such a parameter.
    pub(super) split: fn(script: &str, parameters: &Parameters) -> Result<Vec<Statement>, StatementError>,
    /// Refuses statements of `before_load` whose effect on rows would outlast the rollback of a failed load.
    pub(super) check_before_load: fn(statements: &[Statement]) -> Result<(), StatementError>,
    /// Refuses by name any option of the URL that it would ignore. Gives up when `stop` is cancelled.
    pub(super) open: Open,
}

type Open = fn(url: &Url, stop: &CancellationToken) -> Result<Box<dyn Session>, Failure>;

pub(super) type Parameters = [(String, Scalar)];

/// The parts of `url`, without percent-encoding, after the inputs `password` and `database` have replaced theirs.
///
/// A missing part is empty. An SQLite URL has only `database`, which is the path, and `options`.
#[derive(Clone, Default)]
#[cfg_attr(test, derive(Debug, PartialEq))]
pub(super) struct Url {
    pub(super) user: String,
    pub(super) password: String,
    /// Each host, without the brackets of an IPv6 address, and its port. Only PostgreSQL accepts more than one.
    pub(super) hosts: Vec<(String, Option<u16>)>,
    pub(super) database: String,
    /// The query, without `password`. An option without `=` has an empty value.
    pub(super) options: Vec<(String, String)>,
}

#[derive(Default)]
#[cfg_attr(test, derive(Debug, PartialEq))]
pub(super) struct Statement {
    /// The line of the script on which `text` begins, from 1.
    pub(super) line: usize,
    /// Without its delimiter. It has more than comments.
    pub(super) text: String,
    pub(super) kind: StatementKind,
    /// In the order of the text.
    pub(super) placeholders: Vec<Placeholder>,
    /// The lines that follow PostgreSQL's `COPY … FROM stdin`, and the line on which they begin.
    pub(super) copy_data: Option<(usize, String)>,
}

/// What a statement means for the step's transaction.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
#[cfg_attr(test, derive(Debug))]
pub(super) enum StatementKind {
    #[default]
    Ordinary,
    /// `BEGIN` or `START TRANSACTION`, but not the beginning of a block.
    Begin,
    /// `COMMIT` or `END`, without `AND CHAIN`.
    Commit,
    /// `ROLLBACK`, without `AND CHAIN` and not to a savepoint.
    Rollback,
    /// A setting that a transaction would ignore or refuse, such as `PRAGMA foreign_keys = ON`. The step runs those at
    /// the start of the script before it begins its transaction. [`Session::run`] refuses one that would be ignored.
    Setting,
}

#[cfg_attr(test, derive(Debug, PartialEq))]
pub(super) struct Placeholder {
    /// The name of the parameter, without punctuation.
    pub(super) name: String,
    /// The bytes of the whole placeholder in the statement's text.
    pub(super) range: Range<usize>,
}

/// The step prints it as `line LINE: MESSAGE`.
#[derive(Debug)]
pub(super) struct StatementError {
    /// The line of the script, from 1. Without one, the step names the statement's first line.
    pub(super) line: Option<usize>,
    pub(super) message: String,
}

impl From<Failure> for StatementError {
    fn from(failure: Failure) -> Self {
        Self { line: None, message: failure.0 }
    }
}

/// A value of a row. The type of its column chooses the variant, and its digits never do.
#[derive(Clone, Copy)]
#[cfg_attr(test, derive(Debug, PartialEq))]
pub(super) enum Cell<'a> {
    Null,
    Bool(bool),
    /// Decimal digits with an optional minus, and no leading zeros. It is a number in JSON.
    Integer(&'a str),
    /// The shortest digits that identify the value, or `NaN`, `Infinity` or `-Infinity`. A finite one is a number in JSON.
    Float(&'a str),
    /// Exact, with a decimal point. It is a number in JSON with the same digits, which nodes and conditions keep.
    Decimal(&'a str),
    /// Also dates, JSON and every other type, as the database writes them.
    Text(&'a str),
    /// It is written as `\x` and hexadecimal digits.
    Bytes(&'a [u8]),
}

/// Receives the rows that statements return. The last set of rows is the step's result.
pub(super) trait RowSink {
    /// Begins a set of rows, also an empty one, and discards the previous set. Names may repeat.
    fn begin_rows(&mut self, columns: &[String]) -> Result<(), Failure>;
    /// Adds the next value. A row ends with the value of its last column.
    fn cell(&mut self, cell: Cell<'_>) -> Result<(), Failure>;
    /// Begins a set of rows that the server has formatted itself, for `COPY … TO STDOUT`. Fails without `csv`.
    fn begin_formatted(&mut self) -> Result<(), Failure>;
    /// Adds bytes that the server has formatted, which complete this many rows.
    fn formatted(&mut self, bytes: &[u8], rows: u64) -> Result<(), Failure>;
}

/// A column of the table that `load` fills.
pub(super) struct TableColumn {
    pub(super) name: String,
    pub(super) kind: ColumnKind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
#[cfg_attr(test, derive(Debug))]
pub(super) enum ColumnKind {
    Bool,
    /// MySQL's boolean, which also holds small integers.
    BoolOrInteger,
    Integer,
    Float,
    /// With its number of decimal places, if the column rounds to them.
    Decimal(Option<u32>),
    /// A date, with or without a time.
    Date,
    /// A time without a date.
    Time,
    Text,
    Bytes,
    /// A column of SQLite that has no type, and so stores the text as it is.
    Untyped,
    /// The database parses the text.
    Other,
}

/// Supplies the rows that `load` inserts.
pub(super) trait RowSource {
    /// Passes the values of the next row to `cell`, one for each column. Returns `false` after the last row.
    fn next_row(&mut self, cell: &mut dyn FnMut(Cell<'_>)) -> Result<bool, Failure>;
    /// The place of a row that was already supplied, counted from 1, for an error: `line 7 of prices.csv`.
    fn place_of(&self, row: u64) -> String;
}

/// Asks the server to cancel the running statement, if there is one. Another thread calls it repeatedly from the
/// attempt's stop until the session's method returns, because a request that arrives between statements has no effect.
/// The step waits for a call that has begun, so an engine may close its session here and wait for the server.
pub(super) type Canceller = Box<dyn FnMut() + Send>;

/// One connection. Each method returns only after the server has ended the statement, also a cancelled one.
///
/// The server's notices and warnings go to standard error.
pub(super) trait Session {
    fn canceller(&self) -> Canceller;

    fn begin(&mut self) -> Result<(), Failure>;
    /// Commits the open transaction, also one that the script began. Does nothing without one.
    fn commit(&mut self) -> Result<(), Failure>;
    /// Rolls back the open transaction, also one that the script began. Does nothing without one.
    fn rollback(&mut self) -> Result<(), Failure>;

    /// Runs a statement, and returns the number of rows that it inserted, updated or deleted.
    ///
    /// `parameters` has all of the step's parameters, and among them one for each placeholder.
    fn run(
        &mut self,
        statement: &Statement,
        parameters: &Parameters,
        rows: &mut dyn RowSink,
    ) -> Result<u64, StatementError>;

    /// The columns that can be inserted, in the table's order. `table` is written as in SQL: `sales.orders`, `"Orders"`.
    fn table_columns(&mut self, table: &str) -> Result<Vec<TableColumn>, Failure>;
    /// Inserts all rows of `source` into these columns, and returns their number. An error names the row's place.
    fn load(
        &mut self,
        table: &str,
        columns: &[&TableColumn],
        source: &mut dyn RowSource,
    ) -> Result<u64, Failure>;
}

//! PostgreSQL, on the messages and logins of rust-postgres.
//!
//! That project's client returns either typed columns in the binary format, which differs for each type and extension,
//! or text without types. This module requests text with types, so every value arrives as the server writes it.

mod connection;
mod login;
mod settings;
mod statements;
mod tls;
mod values;

use std::io::{self, Write as _};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use fallible_iterator::FallibleIterator as _;
use postgres_protocol::IsNull;
use postgres_protocol::escape::{escape_identifier, escape_literal};
use postgres_protocol::message::backend::{ErrorFields, Message};
use postgres_protocol::message::frontend;
use tokio_util::sync::CancellationToken;

use self::connection::{Address, Connection};
use self::settings::Settings;
use self::values::{Request, Values, is_untyped, kind_of, text_of, type_of, write_copy_field, write_row};
use super::session::{
    Canceller, Engine, Parameters, RowSink, RowSource, Session, Statement, StatementError, TableColumn, Url,
};
use crate::attempt::Failure;
use crate::inputs::Scalar;

pub(super) const ENGINE: Engine = Engine { split: statements::split, check_before_load: |_| Ok(()), open };

const COPY_CHUNK_BYTES: usize = 64 * 1024;
const CANCEL_TIMEOUT: Duration = Duration::from_secs(2);
const SYNTAX_ERROR: &str = "42601";
/// The server has found no type for a parameter, or more than one.
const UNKNOWN_TYPE_ERRORS: [&str; 2] = ["42P18", "42P08"];

fn open(url: &Url, stop: &CancellationToken) -> Result<Box<dyn Session>, Failure> {
    let settings = Settings::of(url)?;

    // Resolving a name and connecting cannot be interrupted, so a stop abandons the thread.
    let (sender, receiver) = mpsc::channel();
    let started = std::thread::Builder::new().spawn(move || drop(sender.send(login::connect(&settings))));
    started.map_err(|error| Failure(format!("cannot start a thread: {error}")))?;
    let mut session = loop {
        match receiver.recv_timeout(super::STOP_INTERVAL) {
            Ok(session) => break session?,
            Err(RecvTimeoutError::Timeout) if !stop.is_cancelled() => {}
            Err(_) => return Err(Failure("stopped while connecting".to_owned())),
        }
    };

    // With this, the server also ends the statement of a step that was killed. Not every server has the setting.
    if session.major_version >= 14 {
        let _ = session.query("SET client_connection_check_interval = 1000");
    }
    Ok(Box::new(session))
}

/// An error or a notice.
#[derive(Default)]
struct Report {
    text: String,
    /// The SQLSTATE.
    code: String,
    /// The character of the statement at which the error is, from 1.
    position: Option<usize>,
    /// The row of a COPY in which the error is, from 1.
    copy_row: Option<u64>,
}

impl Report {
    fn of(mut fields: ErrorFields<'_>) -> Self {
        let mut report = Self::default();
        while let Ok(Some(field)) = fields.next() {
            let value = String::from_utf8_lossy(field.value_bytes());
            let label = match field.type_() {
                b'S' => "",
                b'M' => ": ",
                b'D' => "\nDETAIL: ",
                b'H' => "\nHINT: ",
                b'W' if !report.code.starts_with("00") => {
                    // `COPY stock, line 7, column price: …`, in the server's language.
                    let place = value.lines().find_map(|it| it.strip_prefix("COPY ")?.split_once(", "));
                    let mut words = place.unwrap_or_default().1.split([' ', ',', ':']);
                    report.copy_row = words.find_map(|it| it.parse().ok());
                    "\nCONTEXT: "
                }
                other => {
                    match other {
                        b'C' => report.code = value.into_owned(),
                        b'P' => report.position = value.parse().ok(),
                        _ => {}
                    }
                    continue;
                }
            };
            report.text.extend([label, &value]);
        }

        // The statement cannot run in a transaction, or has tried to end it from within a procedure.
        if matches!(report.code.as_str(), "25001" | "2D000") && !report.text.starts_with("WARNING") {
            report.text.push_str(
                "\nTo run the statements without the step's transaction, set `transaction: false`.",
            );
        }
        report
    }

    fn located(mut self, statement: &Statement, request: &Request<'_>) -> StatementError {
        if self.code == SYNTAX_ERROR
            && let Some(name) = self.position.and_then(|position| request.placeholder_at(position))
        {
            self.text = format!("`parameters` has no `{name}`: {}", self.text);
        }
        let line = match (self.position, self.copy_row, &statement.copy_data) {
            (Some(position), ..) => Some(statement.line + request.line_breaks_before(position)),
            (_, Some(row), Some((data_line, _))) => Some(data_line + row as usize - 1),
            _ => None,
        };
        StatementError { line, message: self.text }
    }

    fn print(&self) {
        let _ = writeln!(io::stderr(), "{}", self.text);
    }
}

impl From<Failure> for Report {
    fn from(failure: Failure) -> Self {
        Self { text: failure.0, ..Self::default() }
    }
}

impl From<io::Error> for Report {
    fn from(error: io::Error) -> Self {
        Self { text: error.to_string(), ..Self::default() }
    }
}

/// Appends the next part of a COPY's input, and returns whether more follows.
type CopyInput<'a> = &'a mut dyn FnMut(&mut Vec<u8>) -> Result<bool, Failure>;

struct Postgresql {
    connection: Connection,
    address: Address,
    /// The server's process and its secret, with which another connection can cancel the statement.
    key: (i32, i32),
    major_version: u32,
    is_in_transaction: bool,
    is_utf8: bool,
    has_standard_strings: bool,
}

impl Postgresql {
    fn new(connection: Connection, address: Address) -> Self {
        Self {
            connection,
            address,
            key: (0, 0),
            major_version: 0,
            is_in_transaction: false,
            is_utf8: true,
            has_standard_strings: true,
        }
    }

    fn note_setting(&mut self, name: &str, value: &str) {
        match name {
            "server_version" => {
                self.major_version = value.split('.').next().unwrap_or(value).parse().unwrap_or(0)
            }
            // With SQL_ASCII, the server converts nothing.
            "client_encoding" => self.is_utf8 = matches!(value, "UTF8" | "UNICODE" | "SQL_ASCII"),
            "standard_conforming_strings" => self.has_standard_strings = value == "on",
            _ => {}
        }
    }

    /// Runs one of the step's own statements, and returns its values, row after row.
    fn query(&mut self, text: &str) -> Result<Vec<String>, Failure> {
        let mut values = Values(Vec::new());
        self.execute(text, &[], &mut values, None).map_err(|report| Failure(report.text))?;
        Ok(values.0)
    }

    /// Returns the number of changed rows. `values` are those of `$1` and so on.
    fn execute(
        &mut self,
        text: &str,
        values: &[&Scalar],
        rows: &mut dyn RowSink,
        copy_input: Option<CopyInput<'_>>,
    ) -> Result<u64, Report> {
        self.send(text, values)?;
        self.receive(rows, copy_input)
    }

    /// Whether the server finds a type for each bound value. It finds none in `concat(:a)` or `:a IS NULL`, where it
    /// accepts a literal.
    fn infers_types(&mut self, request: &Request<'_>) -> Result<bool, Report> {
        if !request.values.iter().any(|value| is_untyped(value)) {
            return Ok(true);
        }
        // An error would abort the transaction.
        let has_savepoint = self.is_in_transaction;
        if has_savepoint {
            self.query("SAVEPOINT escapement_types")?;
        }

        let output = &mut self.connection.output;
        frontend::parse("", &request.text, request.values.iter().map(|it| type_of(it)), output)?;
        frontend::sync(output);
        self.connection.flush()?;
        let infers = match self.receive(&mut Values(Vec::new()), None) {
            Ok(_) => true,
            Err(report) if UNKNOWN_TYPE_ERRORS.contains(&report.code.as_str()) => false,
            Err(report) => return Err(report),
        };

        if has_savepoint {
            self.query("ROLLBACK TO escapement_types; RELEASE escapement_types")?;
        }
        Ok(infers)
    }

    /// Reads the response to a request, and returns the number of changed rows.
    fn receive(
        &mut self,
        rows: &mut dyn RowSink,
        mut copy_input: Option<CopyInput<'_>>,
    ) -> Result<u64, Report> {
        let mut types = Vec::new();
        let mut is_copy_in = false;
        let mut is_copy_out = false;
        let mut changed = 0;
        let mut first_error: Option<Report> = None;
        loop {
            let message = match self.connection.receive() {
                Ok(message) => message,
                // A server that shuts down gives its reason before it closes the connection.
                Err(error) => return Err(first_error.unwrap_or_else(|| error.into())),
            };
            let handled = match message {
                Message::ReadyForQuery(body) => {
                    self.is_in_transaction = body.status() != b'I';
                    return first_error.map_or(Ok(changed), Err);
                }
                Message::ErrorResponse(body) => {
                    first_error.get_or_insert_with(|| Report::of(body.fields()));
                    continue;
                }
                Message::NoticeResponse(body) => {
                    Report::of(body.fields()).print();
                    continue;
                }
                Message::ParameterStatus(body) => {
                    self.note_setting(body.name()?, body.value()?);
                    continue;
                }
                _ if first_error.is_some() => continue,
                Message::CopyInResponse(_) => {
                    is_copy_in = true;
                    first_error = self.copy_in(copy_input.take()).err();
                    continue;
                }
                Message::RowDescription(body) => {
                    types = body.fields().map(|it| Ok(it.type_oid())).collect()?;
                    let names: Vec<String> = body.fields().map(|it| Ok(it.name().to_owned())).collect()?;
                    rows.begin_rows(&names)
                }
                Message::DataRow(body) => write_row(&body, &types, rows),
                Message::CopyOutResponse(_) => {
                    is_copy_out = true;
                    rows.begin_formatted()
                }
                Message::CopyData(body) => rows.formatted(body.data(), 0),
                Message::CommandComplete(body) => {
                    let tag = body.tag()?;
                    let count = tag.rsplit(' ').next().and_then(|it| it.parse().ok()).unwrap_or(0);
                    if is_copy_in
                        || ["INSERT", "UPDATE", "DELETE", "MERGE"].iter().any(|it| tag.starts_with(it))
                    {
                        changed += count;
                    }
                    rows.formatted(b"", if is_copy_out { count } else { 0 })
                }
                _ => Ok(()),
            };
            if let Err(failure) = handled {
                first_error = Some(failure.into());
                self.canceller()();
            }
        }
    }

    fn send(&mut self, text: &str, values: &[&Scalar]) -> io::Result<()> {
        let output = &mut self.connection.output;
        // A message that could not be encoded has left a part behind.
        output.clear();
        if values.is_empty() {
            frontend::query(text, output)?;
            return self.connection.flush();
        }

        frontend::parse("", text, values.iter().map(|it| type_of(it)), output)?;
        let write = |value: &&Scalar, output: &mut bytes::BytesMut| {
            output.extend_from_slice(text_of(value).unwrap_or_default().as_bytes());
            Ok(if **value == Scalar::Null { IsNull::Yes } else { IsNull::No })
        };
        // Without formats, values travel as text in both directions.
        let bound = frontend::bind("", "", None, values, write, None, output);
        bound.map_err(|_| io::Error::other("the parameters are too large"))?;
        frontend::describe(b'P', "", output)?;
        frontend::execute("", 0, output)?;
        frontend::sync(output);
        self.connection.flush()
    }

    fn copy_in(&mut self, mut input: Option<CopyInput<'_>>) -> Result<(), Report> {
        let mut chunk = Vec::new();
        loop {
            chunk.clear();
            let has_more = match input.as_mut().map(|next| next(&mut chunk)) {
                Some(Ok(has_more)) => has_more,
                other => {
                    frontend::copy_fail("the client cannot supply the rows", &mut self.connection.output)?;
                    self.connection.flush()?;
                    let missing = Failure("COPY has no rows; use the inputs `load` and `table`".to_owned());
                    return Err(other.and_then(Result::err).unwrap_or(missing).into());
                }
            };
            frontend::CopyData::new(&chunk[..])?.write(&mut self.connection.output);
            if !has_more {
                frontend::copy_done(&mut self.connection.output);
                return Ok(self.connection.flush()?);
            }
            self.connection.flush()?;

            // After an error or a cancellation, the server would drop the rest of the input.
            while let Some(message) = self.connection.try_receive()? {
                match message {
                    Message::ErrorResponse(body) => return Err(Report::of(body.fields())),
                    Message::NoticeResponse(body) => Report::of(body.fields()).print(),
                    _ => {}
                }
            }
        }
    }

    fn end_transaction(&mut self, statement: &str) -> Result<(), Failure> {
        if self.is_in_transaction {
            self.query(statement).map_err(|failure| Failure(format!("{statement}: {failure}")))?;
        }
        Ok(())
    }

    /// The server resolves the name, and quotes it.
    fn quoted_table(&mut self, table: &str) -> Result<String, Failure> {
        Ok(self.query(&format!("SELECT {}::pg_catalog.regclass", escape_literal(table)))?.concat())
    }
}

impl Session for Postgresql {
    fn canceller(&self) -> Canceller {
        let address = self.address.clone();
        let (process, secret) = self.key;
        Box::new(move || {
            if let Ok(mut connection) = Connection::open(&address, Some(CANCEL_TIMEOUT)) {
                frontend::cancel_request(process, secret, &mut connection.output);
                // The server closes the connection when it has signalled the process.
                let _ = connection.flush().and_then(|()| connection.receive());
            }
        })
    }

    fn begin(&mut self) -> Result<(), Failure> {
        self.query("BEGIN").map(drop)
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
        // The server would read such a statement differently from the step, and could take a value for code.
        if !self.is_utf8 {
            return Err(
                Failure("the step needs the client_encoding UTF8, which was changed".to_owned()).into()
            );
        }
        if !self.has_standard_strings && !statement.placeholders.is_empty() && statement.text.contains('\\') {
            return Err(Failure("parameters need standard_conforming_strings = on".to_owned()).into());
        }

        let mut request = Request::of(statement, parameters, true);
        if !self.infers_types(&request).map_err(|report| report.located(statement, &request))? {
            request = Request::of(statement, parameters, false);
        }

        let data = statement.copy_data.as_ref().map_or("", |(_, data)| data);
        let mut chunks = data.as_bytes().chunks(COPY_CHUNK_BYTES);
        let mut next = |chunk: &mut Vec<u8>| {
            chunk.extend_from_slice(chunks.next().unwrap_or_default());
            Ok(chunks.len() > 0)
        };
        let copy_input: Option<CopyInput<'_>> =
            if statement.copy_data.is_some() { Some(&mut next) } else { None };

        self.execute(&request.text, &request.values, rows, copy_input)
            .map_err(|report| report.located(statement, &request))
    }

    fn table_columns(&mut self, table: &str) -> Result<Vec<TableColumn>, Failure> {
        // The recursion replaces each domain by its base type.
        let values = self.query(&format!(
            "WITH RECURSIVE found (number, name, type, modifier) AS (
               SELECT attnum, attname, atttypid, atttypmod FROM pg_catalog.pg_attribute
               WHERE attrelid = {}::pg_catalog.regclass AND attnum > 0 AND NOT attisdropped AND attgenerated = ''
               UNION ALL
               SELECT number, name, typbasetype, typtypmod FROM found JOIN pg_catalog.pg_type ON oid = type
               WHERE typtype = 'd')
             SELECT name, type, modifier FROM found JOIN pg_catalog.pg_type ON oid = type
             WHERE typtype <> 'd' ORDER BY number",
            escape_literal(table)
        ))?;
        let columns = values.as_chunks::<3>().0.iter().map(|column| TableColumn {
            name: column[0].clone(),
            kind: kind_of(column[1].parse().unwrap_or(0), column[2].parse().unwrap_or(-1)),
        });
        Ok(columns.collect())
    }

    fn load(
        &mut self,
        table: &str,
        columns: &[&TableColumn],
        source: &mut dyn RowSource,
    ) -> Result<u64, Failure> {
        let names = Vec::from_iter(columns.iter().map(|it| escape_identifier(&it.name))).join(", ");
        let text = format!("COPY {} ({names}) FROM STDIN", self.quoted_table(table)?);

        let mut next = |chunk: &mut Vec<u8>| {
            while chunk.len() < COPY_CHUNK_BYTES {
                if !source.next_row(&mut |cell| write_copy_field(chunk, cell))? {
                    return Ok(false);
                }
                // The row's last tab becomes its end.
                chunk.pop();
                chunk.push(b'\n');
            }
            Ok(true)
        };
        let loaded = self.execute(&text, &[], &mut Values(Vec::new()), Some(&mut next));
        loaded.map_err(|report| match report.copy_row {
            Some(row) => Failure(format!("{}: {}", source.place_of(row), report.text)),
            None => Failure(report.text),
        })
    }
}

impl Drop for Postgresql {
    fn drop(&mut self) {
        // Without this, the server logs a lost connection.
        frontend::terminate(&mut self.connection.output);
        let _ = self.connection.flush();
    }
}

//! Inserts the rows of `load` into MySQL, in batches.
//!
//! MySQL shortens or rounds a value that does not fit, and at most warns. So a load runs in strict mode, and every warning
//! is an error.

use super::{Mysql, message_of, push_bytes};
use crate::attempt::Failure;
use crate::sql::session::{Cell, ColumnKind, RowSource, TableColumn};
use crate::sql::tokens::{Dialect, quoted, schema_and_table};

/// A batch is sent when it has this size. Servers accept at least 1 MiB.
const BATCH_BYTES: usize = 256 * 1024;
/// For a duplicate or a missing key, the server does not say which row of the batch has it.
const BATCH_ROWS_MAX: u64 = 1_000;
/// This warning is about replication, and not about a value.
const UNSAFE_FOR_BINLOG: &str = "1592";

/// Takes a type such as `decimal(10,2) unsigned` apart, into its name and the last number in its parentheses.
fn name_and_places(column_type: &str) -> (&str, Option<u32>) {
    let name = column_type.split(['(', ' ']).next().unwrap_or("");
    let arguments = column_type.split(['(', ')']).nth(1).unwrap_or("");
    (name, arguments.rsplit(',').next().and_then(|last| last.parse().ok()))
}

fn kind_of(column_type: &str) -> ColumnKind {
    match name_and_places(column_type) {
        ("tinyint", Some(1)) => ColumnKind::BoolOrInteger,
        ("tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "year", _) => ColumnKind::Integer,
        ("float" | "double", None) => ColumnKind::Float,
        ("float" | "double" | "decimal", places) => ColumnKind::Decimal(places),
        ("date" | "datetime" | "timestamp", _) => ColumnKind::Date,
        ("time", _) => ColumnKind::Time,
        ("char" | "varchar" | "tinytext" | "text" | "mediumtext" | "longtext" | "set", _) => ColumnKind::Text,
        ("bit" | "binary" | "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob", _) => {
            ColumnKind::Bytes
        }
        _ => ColumnKind::Other,
    }
}

/// The number of digits that a time has after its seconds, without trailing zeros.
fn fraction_digits(time: &str) -> usize {
    let fraction = time.rsplit_once('.').map_or("", |parts| parts.1);
    fraction.split(|letter: char| !letter.is_ascii_digit()).next().unwrap_or("").trim_end_matches('0').len()
}

/// Adds the place in the file to the server's message about the batch that has the rows `first..=last`.
fn with_place(message: &str, first: u64, last: u64, source: &dyn RowSource) -> Failure {
    if let Some((cause, row)) = message.rsplit_once(" at row ")
        && let Ok(row @ 1..) = row.parse::<u64>()
        && first + row - 1 <= last
    {
        return Failure(format!("{}: {cause}", source.place_of(first + row - 1)));
    }
    if first == last {
        return Failure(format!("{}: {message}", source.place_of(first)));
    }
    Failure(format!("between {} and {}: {message}", source.place_of(first), source.place_of(last)))
}

impl Mysql {
    /// The name and the type of each column that is not generated.
    fn column_types(&mut self, table: &str) -> Result<Vec<(String, String)>, Failure> {
        let (schema, name) = schema_and_table(table, Dialect::Mysql)?;
        let mut columns = Vec::new();
        for row in self.texts(&format!("SHOW COLUMNS FROM {schema}{name}"))? {
            if let [name, column_type, _, _, _, extra] = &row[..]
                && !extra.contains(" GENERATED")
            {
                columns.push((name.clone(), column_type.clone()));
            }
        }
        Ok(columns)
    }

    pub(super) fn insertable_columns(&mut self, table: &str) -> Result<Vec<TableColumn>, Failure> {
        let mut columns = Vec::new();
        for (name, column_type) in self.column_types(table)? {
            columns.push(TableColumn { name, kind: kind_of(&column_type) });
        }
        Ok(columns)
    }

    pub(super) fn insert_rows(
        &mut self,
        table: &str,
        columns: &[&TableColumn],
        source: &mut dyn RowSource,
    ) -> Result<u64, Failure> {
        // For each column with a time, the digits that it keeps after the seconds. It drops others without a warning.
        let mut precisions = vec![None; columns.len()];
        for (name, column_type) in self.column_types(table)? {
            if let ("time" | "datetime" | "timestamp", places) = name_and_places(&column_type)
                && let Some(index) = columns.iter().position(|column| column.name == name)
            {
                precisions[index] = Some(places.unwrap_or(0) as usize);
            }
        }
        let (schema, name) = schema_and_table(table, Dialect::Mysql)?;
        let names = Vec::from_iter(columns.iter().map(|column| quoted(&column.name))).join(", ");
        let insert = format!("INSERT INTO {schema}{name} ({names}) VALUES ");

        // Without the second mode, an id of 0 would be replaced by the next free one.
        self.texts(
            "SET @escapement_mode = @@sql_mode, @escapement_notes = @@sql_notes + 0, sql_notes = 1, sql_mode = \
             CONCAT_WS(',', NULLIF(@@sql_mode, ''), 'STRICT_ALL_TABLES', 'NO_AUTO_VALUE_ON_ZERO')",
        )?;
        let mut rows = 0;
        let mut sent = 0;
        let mut batch = insert.clone();
        loop {
            let has_row = self.push_row(&mut batch, source, columns, &precisions, rows + 1)?;
            rows += u64::from(has_row);
            if rows > sent && (!has_row || batch.len() >= BATCH_BYTES || rows - sent >= BATCH_ROWS_MAX) {
                self.send_batch(batch.trim_end_matches(','))
                    .map_err(|cause| with_place(&cause, sent + 1, rows, source))?;
                batch.truncate(insert.len());
                sent = rows;
            }
            if !has_row {
                break;
            }
        }
        self.texts("SET sql_mode = @escapement_mode, sql_notes = @escapement_notes")?;
        Ok(rows)
    }

    /// Appends `(VALUE,…),` for the next row, and returns whether there was one.
    fn push_row(
        &self,
        batch: &mut String,
        source: &mut dyn RowSource,
        columns: &[&TableColumn],
        precisions: &[Option<usize>],
        row: u64,
    ) -> Result<bool, Failure> {
        let mut index = 0;
        let mut too_precise = None;
        let has_row = source.next_row(&mut |cell| {
            batch.push(if index == 0 { '(' } else { ',' });
            match cell {
                Cell::Null => batch.push_str("NULL"),
                Cell::Bool(flag) => batch.push(if flag { '1' } else { '0' }),
                Cell::Bytes(bytes) => push_bytes(batch, bytes),
                // As text, `NaN` is an invalid value and not the name of a column.
                Cell::Integer(text) | Cell::Float(text) | Cell::Decimal(text) | Cell::Text(text) => {
                    if precisions[index].is_some_and(|digits| fraction_digits(text) > digits) {
                        too_precise = Some(index);
                    }
                    self.push_text(batch, text);
                }
            }
            index += 1;
        })?;
        if let Some(index) = too_precise {
            let (place, name) = (source.place_of(row), &columns[index].name);
            return Err(Failure(format!("{place}: the column {name} would lose a fraction of a second")));
        }
        if has_row {
            batch.push_str("),");
        }
        Ok(has_row)
    }

    fn send_batch(&mut self, batch: &str) -> Result<(), String> {
        drop(self.query(batch).map_err(|error| message_of(&error))?);
        match self.warnings().map_err(|failure| failure.0)?.into_iter().find(|it| it.0 != UNSAFE_FOR_BINLOG) {
            Some((_, message)) => Err(message),
            None => Ok(()),
        }
    }
}

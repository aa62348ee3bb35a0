//! The input `load`: inserts the rows of a CSV file into `table`.
//!
//! The order within the transaction is: the statements of `before_load`, the file, the statements of `query` or `file`.
//! So one step can create or empty a staging table, fill it, and merge it.

mod records;
#[cfg(test)]
mod tests;
mod values;

use std::io::Write as _;

use encoding_rs::Encoding;
use tokio_util::sync::CancellationToken;

use self::records::Records;
use self::values::{Notation, Scratch};
use super::session::{Cell, RowSource, Session, TableColumn};
use crate::attempt::{Attempt, Failure};
use crate::inputs::Inputs;

/// The inputs that have no effect without `load`.
const OPTIONS: [&str; 6] = ["table", "separator", "encoding", "decimal", "date_format", "empty_rows"];
/// The most characters of a value that an error shows.
const SHOWN_CHARACTERS_MAX: usize = 60;

/// What a row without values means. Spreadsheets leave such rows behind, and a row of NULLs looks the same.
#[derive(Clone, Copy)]
enum EmptyRows {
    Refuse,
    Skip,
    Load,
}

/// A file whose header has been read.
pub(super) struct Load {
    table: String,
    encoding: &'static Encoding,
    empty_rows: EmptyRows,
    notation: Notation,
    header: Vec<String>,
    records: Records,
}

fn read_date_format(inputs: &Inputs) -> Result<String, Failure> {
    let format = inputs.text("date_format")?;
    // The parser of dates would accept the fields of a time, and drop them.
    if !format.split('%').skip(1).all(|field| field.starts_with(['d', 'm', 'Y', 'y', 'b', 'B']))
        || !format.is_empty() && !format.contains('%')
    {
        return Err(Failure(
            "date_format: expected a format such as \"%d.%m.%Y\", with only %d, %m, %b, %B, %Y and %y; a time after the date needs no format".to_owned(),
        ));
    }
    Ok(format)
}

impl Load {
    /// Opens the file, so that a missing one fails before any statement runs. `None` without the input `load`.
    pub(super) fn of(inputs: &Inputs) -> Result<Option<Self>, Failure> {
        let path = inputs.text("load")?;
        if path.is_empty() {
            for name in OPTIONS {
                if !inputs.text(name)?.is_empty() {
                    return Err(Failure(format!("`{name}` needs `load`, the path of a CSV file")));
                }
            }
            return Ok(None);
        }
        let table = inputs.text("table")?;
        if table.is_empty() {
            return Err(Failure("`load` needs `table`".to_owned()));
        }

        let separator = match inputs.text("separator")?.as_bytes() {
            [] => None,
            [separator] if !b"\"\r\n".contains(separator) => Some(*separator),
            _ => {
                return Err(Failure(
                    "separator: expected one ASCII character, such as \";\" or \"\\t\"".to_owned(),
                ));
            }
        };
        let encoding = match inputs.text("encoding")?.as_str() {
            "" => encoding_rs::UTF_8,
            label => Encoding::for_label_no_replacement(label.as_bytes()).ok_or_else(|| {
                Failure(format!("encoding: `{label}` is unknown; expected a name such as `windows-1252`"))
            })?,
        };
        let decimal_mark = match inputs.text("decimal")?.as_bytes() {
            [] => None,
            [mark @ (b'.' | b',')] => Some(*mark),
            _ => return Err(Failure("decimal: expected \".\" or \",\"".to_owned())),
        };
        let empty_rows = match inputs.text("empty_rows")?.as_str() {
            "" => EmptyRows::Refuse,
            "skip" => EmptyRows::Skip,
            "load" => EmptyRows::Load,
            _ => return Err(Failure("empty_rows: expected `skip` or `load`".to_owned())),
        };
        let date_format = read_date_format(inputs)?;

        let mut records = Records::open(&path, encoding, separator)?;
        let header = read_header(&mut records)?;
        let notation = Notation { decimal_mark, date_format, is_comma_separated: records.separator == b',' };
        Ok(Some(Self { table, encoding, empty_rows, notation, header, records }))
    }

    /// Inserts the rows, and returns their number.
    pub(super) fn run(mut self, session: &mut dyn Session, attempt: &Attempt) -> Result<u64, Failure> {
        let table = self.table.clone();
        let table_columns = session.table_columns(&table)?;
        let columns = self.match_columns(&table_columns)?;
        let named: Vec<&TableColumn> = columns.iter().flatten().copied().collect();

        let mut rows = Rows { load: &mut self, columns, scratch: Scratch::default(), stop: &attempt.stop };
        let count = session.load(&table, &named, &mut rows)?;
        let _ = writeln!(std::io::stdout(), "rows read from {}: {count}", self.records.path);
        Ok(count)
    }

    /// The table's column for each name of the header. A spreadsheet also saves unused columns, which have no name.
    fn match_columns<'a>(
        &self,
        table_columns: &'a [TableColumn],
    ) -> Result<Vec<Option<&'a TableColumn>>, Failure> {
        let mut columns: Vec<Option<&TableColumn>> = Vec::new();
        for (index, name) in self.header.iter().enumerate() {
            if name.is_empty() {
                columns.push(None);
                continue;
            }

            let lowercase = name.to_lowercase();
            let mut similar =
                Vec::from_iter(table_columns.iter().filter(|it| it.name.to_lowercase() == lowercase));
            if similar.len() > 1 {
                similar.retain(|it| it.name == *name);
            }
            let [column] = similar[..] else {
                let names = Vec::from_iter(table_columns.iter().map(|it| it.name.as_str())).join("`, `");
                let message = format!(
                    "the header names `{}`, but the columns of {} are `{names}`",
                    shorten(name),
                    self.table
                );
                return Err(self.records.failure(index, &message));
            };
            if columns.iter().flatten().any(|other| other.name == column.name) {
                return Err(self.records.failure(index, &format!("the header names `{name}` twice")));
            }
            columns.push(Some(column));
        }
        Ok(columns)
    }

    /// Moves to the next record that is a row, and returns `false` at the end.
    fn advance(records: &mut Records, width: usize, empty_rows: EmptyRows) -> Result<bool, Failure> {
        while records.advance()? {
            let found = records.width();
            let message = match empty_rows {
                // A blank line is a row only in a file with one column.
                _ if records.is_empty() && found == 1 && width > 1 => continue,
                EmptyRows::Skip if records.is_empty() => continue,
                EmptyRows::Refuse if records.is_empty() => {
                    "the row has no values; set `empty_rows` to `skip`, or to `load` for a row of NULLs"
                        .to_owned()
                }
                _ if found == width => return Ok(true),
                _ => format!(
                    "the row has {found} values, and the header has {width}; if {:?} is not the file's separator, set `separator`",
                    char::from(records.separator)
                ),
            };
            return Err(Failure(format!("line {} of {}: {message}", records.line, records.path)));
        }
        Ok(false)
    }
}

fn read_header(records: &mut Records) -> Result<Vec<String>, Failure> {
    records.advance()?;
    let mut header = Vec::new();
    for column in 0..records.width() {
        header.push(records.field(column)?.unwrap_or_default().trim().to_owned());
    }
    if header.iter().all(String::is_empty) {
        return Err(Failure(format!("{} does not begin with a header that names its columns", records.path)));
    }
    Ok(header)
}

fn shorten(text: &str) -> String {
    match text.char_indices().nth(SHOWN_CHARACTERS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

struct Rows<'a> {
    load: &'a mut Load,
    /// One for each name of the header.
    columns: Vec<Option<&'a TableColumn>>,
    scratch: Scratch,
    stop: &'a CancellationToken,
}

impl Rows<'_> {
    /// Reads the file again, because the lines of all rows would take memory without a bound.
    fn line_of(&self, row: u64) -> Option<u64> {
        let load = &*self.load;
        let mut records =
            Records::open(&load.records.path, load.encoding, Some(load.records.separator)).ok()?;
        records.advance().ok()?;
        for _ in 0..row {
            if self.stop.is_cancelled()
                || !Load::advance(&mut records, load.header.len(), load.empty_rows).ok()?
            {
                return None;
            }
        }
        Some(records.line)
    }
}

impl RowSource for Rows<'_> {
    fn next_row(&mut self, cell: &mut dyn FnMut(Cell<'_>)) -> Result<bool, Failure> {
        let Load { records, notation, empty_rows, .. } = self.load;
        if self.stop.is_cancelled() {
            return Err(Failure(format!("stopped at line {} of {}", records.line, records.path)));
        }
        if !Load::advance(records, self.columns.len(), *empty_rows)? {
            return Ok(false);
        }

        for (index, column) in self.columns.iter().enumerate() {
            match (column, records.field(index)?) {
                (None, None | Some("")) => {}
                (None, Some(_)) => {
                    return Err(records.failure(index, "there is a value, but the header has no name for it"));
                }
                (Some(_), None) => cell(Cell::Null),
                (Some(column), Some(text)) => match notation.read(text, column.kind, &mut self.scratch) {
                    Ok(value) => cell(value),
                    Err(reason) => {
                        return Err(
                            records.failure(index, &format!("{} `{}` {reason}", column.name, shorten(text)))
                        );
                    }
                },
            }
        }
        Ok(true)
    }

    fn place_of(&self, row: u64) -> String {
        let path = &self.load.records.path;
        self.line_of(row)
            .map_or_else(|| format!("row {row} of {path}"), |line| format!("line {line} of {path}"))
    }
}

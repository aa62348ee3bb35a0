//! Writes the last set of rows to the step's result, or to a CSV or JSON file, in bounded memory.

use std::io::Write as _;

use super::output_file::OutputFile;
use super::session::{Cell, RowSink};
use crate::attempt::{Attempt, Failure};
use crate::inputs::Inputs;

const WRITE_BYTES: usize = 256 * 1024;
const JSON_START: &[u8] = b"{\"rows\":[";

pub(super) struct Rows {
    is_csv: bool,
    /// `None` if the rows go into the result.
    file: Option<OutputFile>,
    result_bytes_max: usize,
    /// The text that is not in the file yet.
    buffer: Vec<u8>,
    /// Whether text has left the buffer: to the file, or because the result cannot hold it.
    has_overflowed: bool,
    /// What precedes the value of each column.
    prefixes: Vec<Vec<u8>>,
    column: usize,
    count: u64,
}

impl Rows {
    pub(super) fn of(inputs: &Inputs, attempt: &Attempt) -> Result<Self, Failure> {
        let csv = inputs.text("csv")?;
        let json = inputs.text("json")?;
        let is_csv = !csv.is_empty();
        if is_csv && !json.is_empty() {
            return Err(Failure("expected only one of `csv` and `json`".to_owned()));
        }

        let path = if is_csv { csv } else { json };
        let file =
            if path.is_empty() { None } else { Some(OutputFile::create(path, &attempt.execution_id)?) };
        Ok(Self {
            is_csv,
            file,
            result_bytes_max: attempt.result_bytes_max,
            buffer: if is_csv { Vec::new() } else { JSON_START.to_vec() },
            has_overflowed: false,
            prefixes: Vec::new(),
            column: 0,
            count: 0,
        })
    }

    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// Stores the result, and puts the file in place until `keep` or the drop.
    pub(super) fn store(
        &mut self,
        changed: u64,
        loaded: Option<u64>,
        attempt: &Attempt,
    ) -> Result<(), Failure> {
        let count = self.count;
        let loaded = loaded.map(|rows| format!(",\"loaded\":{rows}")).unwrap_or_default();
        let counts = format!("\"count\":{count},\"changed\":{changed}{loaded}");
        let Some(file) = &mut self.file else {
            self.buffer.extend_from_slice(format!("],{counts}}}").as_bytes());
            let limit = self.result_bytes_max;
            if self.has_overflowed || self.buffer.len() > limit {
                let remedy = "set csv or json to write them to a file";
                return Err(Failure(format!("the rows exceed the {limit} bytes of a result; {remedy}")));
            }
            return attempt.store_result(&self.buffer);
        };

        if !self.is_csv {
            self.buffer.extend_from_slice(format!("],\"count\":{count}}}\n").as_bytes());
        }
        file.write(&self.buffer)?;
        file.put_in_place()?;
        attempt.store_result(format!("{{{counts}}}").as_bytes())
    }

    pub(super) fn keep(self) {
        if let Some(file) = self.file {
            file.keep();
        }
    }

    fn discard(&mut self) -> Result<(), Failure> {
        if let (Some(file), true) = (&mut self.file, self.has_overflowed) {
            file.clear()?;
        }
        self.has_overflowed = false;
        self.buffer.clear();
        self.prefixes.clear();
        self.column = 0;
        self.count = 0;
        Ok(())
    }

    fn limit_buffer(&mut self) -> Result<(), Failure> {
        match &mut self.file {
            Some(file) if self.buffer.len() >= WRITE_BYTES => file.write(&self.buffer)?,
            // That is no error yet, because a later statement may return the last set.
            None if self.buffer.len() > self.result_bytes_max => {}
            _ => return Ok(()),
        }
        self.has_overflowed = true;
        self.buffer.clear();
        Ok(())
    }
}

impl RowSink for Rows {
    fn begin_rows(&mut self, columns: &[String]) -> Result<(), Failure> {
        self.discard()?;

        if self.is_csv {
            for (index, name) in columns.iter().enumerate() {
                self.prefixes.push(if index == 0 { Vec::new() } else { vec![b','] });
                self.buffer.extend_from_slice(&self.prefixes[index]);
                write_csv(&mut self.buffer, Cell::Text(name));
            }
            self.buffer.push(b'\n');
            return Ok(());
        }

        self.buffer.extend_from_slice(JSON_START);
        for name in distinct_names(columns) {
            let mut prefix = vec![if self.prefixes.is_empty() { b'{' } else { b',' }];
            write_json(&mut prefix, Cell::Text(&name));
            prefix.push(b':');
            self.prefixes.push(prefix);
        }
        Ok(())
    }

    fn cell(&mut self, cell: Cell<'_>) -> Result<(), Failure> {
        if !self.is_csv && self.column == 0 && self.count > 0 {
            self.buffer.push(b',');
        }
        self.buffer.extend_from_slice(&self.prefixes[self.column]);
        if self.is_csv {
            write_csv(&mut self.buffer, cell);
        } else {
            write_json(&mut self.buffer, cell);
        }

        self.column += 1;
        if self.column < self.prefixes.len() {
            return Ok(());
        }
        self.buffer.push(if self.is_csv { b'\n' } else { b'}' });
        self.column = 0;
        self.count += 1;
        self.limit_buffer()
    }

    fn begin_formatted(&mut self) -> Result<(), Failure> {
        if !self.is_csv {
            return Err(Failure("COPY … TO STDOUT needs the input `csv`, which names its file".to_owned()));
        }
        self.discard()
    }

    fn formatted(&mut self, bytes: &[u8], rows: u64) -> Result<(), Failure> {
        self.buffer.extend_from_slice(bytes);
        self.count += rows;
        self.limit_buffer()
    }
}

/// An object cannot repeat a key, so the second `count` becomes `count_2`. A column that has its own name keeps it.
fn distinct_names(columns: &[String]) -> Vec<String> {
    let mut names: Vec<String> = Vec::new();
    for column in columns {
        let mut name = column.clone();
        let mut number = 1;
        while names.contains(&name) || (number > 1 && columns.contains(&name)) {
            number += 1;
            name = format!("{column}_{number}");
        }
        names.push(name);
    }
    names
}

/// Follows PostgreSQL's CSV: null is an empty field, and an empty text is quoted.
fn write_csv(out: &mut Vec<u8>, cell: Cell<'_>) {
    match cell {
        Cell::Null => {}
        Cell::Bool(flag) => out.push(if flag { b't' } else { b'f' }),
        Cell::Text(text) if needs_quotes(text) => {
            out.push(b'"');
            for part in text.as_bytes().split_inclusive(|byte| *byte == b'"') {
                out.extend_from_slice(part);
                if part.last() == Some(&b'"') {
                    out.push(b'"');
                }
            }
            out.push(b'"');
        }
        Cell::Integer(text) | Cell::Float(text) | Cell::Decimal(text) | Cell::Text(text) => {
            out.extend_from_slice(text.as_bytes());
        }
        Cell::Bytes(bytes) => write_hexadecimal(out, bytes),
    }
}

fn needs_quotes(text: &str) -> bool {
    // psql would read a line with only `\.` as the end of the file.
    matches!(text, "" | "\\.") || text.bytes().any(|byte| matches!(byte, b'"' | b',' | b'\r' | b'\n'))
}

fn write_json(out: &mut Vec<u8>, cell: Cell<'_>) {
    match cell {
        Cell::Null => out.extend_from_slice(b"null"),
        Cell::Bool(flag) => out.extend_from_slice(if flag { b"true" } else { b"false" }),
        // JSON has no number for NaN and the infinities.
        Cell::Integer(text) | Cell::Float(text) | Cell::Decimal(text)
            if text.as_bytes().last().is_some_and(u8::is_ascii_digit) =>
        {
            out.extend_from_slice(text.as_bytes());
        }
        Cell::Integer(text) | Cell::Float(text) | Cell::Decimal(text) | Cell::Text(text) => {
            // Writing to a vector cannot fail.
            let _ = serde_json::to_writer(out.by_ref(), text);
        }
        Cell::Bytes(bytes) => {
            out.extend_from_slice(b"\"\\");
            write_hexadecimal(out, bytes);
            out.push(b'"');
        }
    }
}

/// Writes `\x` and two digits for each byte, as PostgreSQL does.
pub(super) fn write_hexadecimal(out: &mut Vec<u8>, bytes: &[u8]) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    out.extend_from_slice(b"\\x");
    for byte in bytes {
        out.extend_from_slice(&[DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_name_gets_a_number_that_no_other_column_has() {
        let columns = ["a", "a", "a_2", "a"].map(String::from);
        assert_eq!(distinct_names(&columns), ["a", "a_3", "a_2", "a_4"]);
    }
}

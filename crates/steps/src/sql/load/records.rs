//! Reads a CSV file as records of text, with the line of each.
//!
//! `csv_core` splits the fields. The `csv` crate around it would hide whether a field was quoted, which distinguishes
//! empty text from NULL. Neither rejects any input, so this module checks the quotes.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Cursor, Read};

use csv_core::ReadFieldResult;
use encoding_rs::{Encoding, UTF_8};
use encoding_rs_io::DecodeReaderBytesBuilder;

use crate::attempt::Failure;

/// Bounds the memory that a quote without an end can take.
const RECORD_BYTES_MAX: usize = 16 << 20;
/// As many as a spreadsheet has columns.
const FIELDS_MAX: usize = 16_384;
const BUFFER_BYTES: usize = 64 << 10;
const SEPARATORS: &[u8] = b",;\t|";

#[derive(Clone, Copy)]
struct Field {
    start: usize,
    end: usize,
    is_quoted: bool,
}

pub(super) struct Records {
    pub(super) path: String,
    pub(super) separator: u8,
    /// The line on which the current record begins.
    pub(super) line: u64,
    next_line: u64,
    encoding: &'static Encoding,
    input: BufReader<Box<dyn Read>>,
    parser: csv_core::Reader,
    /// The current record's fields, without their quotes, and then unused space.
    text: Vec<u8>,
    fields: Vec<Field>,
}

/// Reads enough of a file to recognize its encoding or its separator.
fn read_start(input: &mut dyn Read) -> std::io::Result<Vec<u8>> {
    let mut start = Vec::new();
    input.take(BUFFER_BYTES as u64).read_to_end(&mut start)?;
    Ok(start)
}

/// The separator that the header has outside of quotes, or `None` if it has several kinds.
fn header_separator(start: &[u8]) -> Option<u8> {
    let mut found = None;
    let mut is_quoted = false;
    for &byte in start {
        match byte {
            b'"' => is_quoted = !is_quoted,
            _ if is_quoted => {}
            b'\r' | b'\n' => break,
            _ if !SEPARATORS.contains(&byte) => {}
            _ if found.is_some_and(|other| other != byte) => return None,
            _ => found = Some(byte),
        }
    }
    Some(found.unwrap_or(b','))
}

impl Records {
    /// The file's own statements, a byte-order mark and a `sep=` line, override `encoding` and `separator`.
    pub(super) fn open(
        path: &str,
        encoding: &'static Encoding,
        separator: Option<u8>,
    ) -> Result<Self, Failure> {
        let unreadable = |error| Failure(format!("cannot read {path}: {error}"));
        // Opening a pipe could block beyond the attempt's timeout.
        if !std::fs::metadata(path).map_err(unreadable)?.is_file() {
            return Err(Failure(format!("{path} is not a regular file")));
        }
        let mut file = File::open(path).map_err(unreadable)?;

        let mut start = read_start(&mut file).map_err(unreadable)?;
        if start.starts_with(b"PK\x03\x04")
            || start.starts_with(b"\xd0\xcf\x11\xe0")
            || start.starts_with(b"\x1f\x8b")
        {
            return Err(Failure(format!("{path} is a workbook or an archive; `load` reads only CSV")));
        }
        let (encoding, mark_bytes) = Encoding::for_bom(&start).unwrap_or((encoding, 0));
        start.drain(..mark_bytes);
        let mut input: Box<dyn Read> = Box::new(Cursor::new(start).chain(Box::new(file) as Box<dyn Read>));
        if encoding != UTF_8 {
            input = Box::new(DecodeReaderBytesBuilder::new().encoding(Some(encoding)).build(input));
        }

        let start = read_start(&mut input).map_err(unreadable)?;
        if start.iter().take(4).any(|&byte| byte == 0) {
            return Err(Failure(format!(
                "line 1 of {path}: the text is not {}; if it is UTF-16, set `encoding: utf-16le`",
                encoding.name()
            )));
        }
        let declared = match start[..] {
            [b's', b'e', b'p', b'=', separator, b'\r' | b'\n', ..] => Some(separator),
            _ => None,
        };
        let Some(separator) = declared.or(separator).or(header_separator(&start)) else {
            return Err(Failure(format!(
                "line 1 of {path}: the header has several kinds of separators; set `separator`"
            )));
        };

        let mut records = Self {
            path: path.to_owned(),
            separator,
            line: 1,
            next_line: 1,
            encoding,
            input: BufReader::with_capacity(BUFFER_BYTES, Box::new(Cursor::new(start).chain(input))),
            parser: csv_core::ReaderBuilder::new().delimiter(separator).build(),
            text: vec![0; BUFFER_BYTES],
            fields: Vec::new(),
        };
        if declared.is_some() {
            records.advance()?;
        }
        Ok(records)
    }

    /// An error in the current record. `column` counts from 0.
    pub(super) fn failure(&self, column: usize, message: &str) -> Failure {
        Failure(format!("line {} of {}, column {}: {message}", self.line, self.path, column + 1))
    }

    fn peek(&mut self) -> Result<Option<u8>, Failure> {
        match self.input.fill_buf() {
            Ok(bytes) => Ok(bytes.first().copied()),
            Err(error) => Err(Failure(format!("cannot read {}: {error}", self.path))),
        }
    }

    /// Moves to the next record, and returns `false` at the end. A blank line is a record of one empty field.
    pub(super) fn advance(&mut self) -> Result<bool, Failure> {
        self.fields.clear();
        self.line = self.next_line;
        self.next_line += 1;

        let line_end = match self.peek()? {
            None => return Ok(false),
            // The parser would skip this line.
            Some(line_end @ (b'\r' | b'\n')) => {
                self.input.consume(1);
                self.fields.push(Field { start: 0, end: 0, is_quoted: false });
                Some(line_end)
            }
            Some(_) => loop {
                let terminator = self.read_field()?;
                if terminator != Some(self.separator) {
                    break terminator;
                }
            },
        };
        if line_end == Some(b'\r') && self.peek()? == Some(b'\n') {
            self.input.consume(1);
        }
        Ok(true)
    }

    /// Adds a field to the record, and returns the byte that ended it.
    fn read_field(&mut self) -> Result<Option<u8>, Failure> {
        let column = self.fields.len();
        let start = self.fields.last().map_or(0, |field| field.end);
        let mut field = Field { start, end: start, is_quoted: self.peek()? == Some(b'"') };
        // The field as the file has it, without its terminator.
        let mut raw_bytes = 0;
        let mut last_raw_byte = 0;

        let terminator = loop {
            let input = self.input.buffer();
            let (state, read, written) = self.parser.read_field(input, &mut self.text[field.end..]);
            let is_complete = matches!(state, ReadFieldResult::Field { .. } | ReadFieldResult::End);
            let (raw, terminator) = match &input[..read] {
                [raw @ .., terminator] if is_complete => (raw, Some(*terminator)),
                raw => (raw, None),
            };
            raw_bytes += raw.len();
            last_raw_byte = raw.last().copied().unwrap_or(last_raw_byte);
            field.end += written;
            self.input.consume(read);
            if is_complete {
                break terminator;
            }

            if field.end == RECORD_BYTES_MAX {
                let limit = RECORD_BYTES_MAX >> 20;
                return Err(self
                    .failure(column, &format!("the row has more than {limit} MiB; is a quote not closed?")));
            }
            if field.end == self.text.len() {
                self.text.resize(2 * field.end, 0);
            }
            // This fills the buffer, because the parser takes an empty one for the end of the file.
            self.peek()?;
        };

        if field.is_quoted {
            let mut expected_bytes = field.end - field.start + 2;
            for &byte in &self.text[field.start..field.end] {
                expected_bytes += usize::from(byte == b'"');
                self.next_line += u64::from(byte == b'\n');
            }
            if raw_bytes != expected_bytes || last_raw_byte != b'"' {
                return Err(self.failure(
                    column,
                    "a quoted value must end with a quote, and each quote within it must be doubled",
                ));
            }
        }
        if column == FIELDS_MAX {
            return Err(self.failure(column, "the row has too many values"));
        }
        self.fields.push(field);
        Ok(terminator)
    }

    /// The number of fields in the current record.
    pub(super) fn width(&self) -> usize {
        self.fields.len()
    }

    /// Whether no field of the current record has text or quotes.
    pub(super) fn is_empty(&self) -> bool {
        self.fields.iter().all(|field| field.end == 0 && !field.is_quoted)
    }

    /// A field of the current record, or `None` if it is empty and has no quotes.
    pub(super) fn field(&self, column: usize) -> Result<Option<&str>, Failure> {
        let field = self.fields[column];
        match std::str::from_utf8(&self.text[field.start..field.end]) {
            Ok("") if !field.is_quoted => Ok(None),
            // The decoder has put this character in place of invalid bytes.
            Ok(text) if self.encoding == UTF_8 || !text.contains(char::REPLACEMENT_CHARACTER) => {
                Ok(Some(text))
            }
            _ => {
                let encoding = self.encoding.name();
                Err(self.failure(column, &format!("the text is not {encoding}; set `encoding` to that of the file, such as `windows-1252`")))
            }
        }
    }
}

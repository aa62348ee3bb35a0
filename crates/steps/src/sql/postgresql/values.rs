//! Converts parameters and cells to and from PostgreSQL's text format.

use std::ops::Range;

use fallible_iterator::FallibleIterator as _;
use postgres_protocol::Oid;
use postgres_protocol::escape::{escape_identifier, escape_literal};
use postgres_protocol::message::backend::DataRowBody;

use super::statements::{leading_name, takes_bound_values};
use crate::attempt::Failure;
use crate::inputs::Scalar;
use crate::sql::rows::write_hexadecimal;
use crate::sql::session::{Cell, ColumnKind, Parameters, RowSink, Statement};

/// The identifiers of built-in types, which are the same on every server.
mod oid {
    /// Lets the server infer the type.
    pub(super) const UNSPECIFIED: u32 = 0;
    pub(super) const BOOL: u32 = 16;
    pub(super) const BYTEA: u32 = 17;
    pub(super) const INT8: u32 = 20;
    pub(super) const INT2: u32 = 21;
    pub(super) const INT4: u32 = 23;
    pub(super) const TEXT: u32 = 25;
    pub(super) const OID: u32 = 26;
    pub(super) const FLOAT4: u32 = 700;
    pub(super) const FLOAT8: u32 = 701;
    pub(super) const MONEY: u32 = 790;
    pub(super) const BPCHAR: u32 = 1042;
    pub(super) const VARCHAR: u32 = 1043;
    pub(super) const DATE: u32 = 1082;
    pub(super) const TIME: u32 = 1083;
    pub(super) const TIMESTAMP: u32 = 1114;
    pub(super) const TIMESTAMPTZ: u32 = 1184;
    pub(super) const NUMERIC: u32 = 1700;
}

/// A statement as the server gets it.
///
/// `:name` is bound with its type. As in psql, `:'name'` becomes a string literal and `:"name"` a quoted name, which
/// are also valid where the grammar has no parameters: `interval :'age'`.
pub(super) struct Request<'a> {
    pub(super) text: String,
    pub(super) values: Vec<&'a Scalar>,
    /// The bytes of `text` that have replaced placeholders.
    replacements: Vec<Range<usize>>,
}

impl<'a> Request<'a> {
    /// Without `binds_untyped`, a text or a null becomes a literal.
    pub(super) fn of(statement: &Statement, parameters: &'a Parameters, binds_untyped: bool) -> Self {
        let mut request = Self { text: String::new(), values: Vec::new(), replacements: Vec::new() };
        let binds = takes_bound_values(&statement.text);
        let mut copied = 0;
        for placeholder in &statement.placeholders {
            let found = parameters.iter().find(|(name, _)| *name == placeholder.name);
            let (_, value) = found.expect("the step has checked the names");
            let replacement = match (statement.text.as_bytes()[placeholder.range.start + 1], text_of(value)) {
                (b'"', text) => escape_identifier(text.unwrap_or_default()),
                (quote, _) if quote != b'\'' && binds && (binds_untyped || !is_untyped(value)) => {
                    request.bind(value)
                }
                (_, None) => "NULL".to_owned(),
                (quote, Some(text)) if quote == b'\'' || matches!(value, Scalar::Text(_)) => {
                    escape_literal(text)
                }
                (_, Some(text)) => text.to_owned(),
            };

            request.text.push_str(&statement.text[copied..placeholder.range.start]);
            let start = request.text.len();
            // The space keeps a value from joining what precedes it: `1-` and `-1` would begin a comment.
            request.text.extend([" ", &replacement]);
            request.replacements.push(start..request.text.len());
            copied = placeholder.range.end;
        }
        request.text.push_str(&statement.text[copied..]);
        request
    }

    /// A name keeps its number, so that GROUP BY recognises an expression that has it.
    fn bind(&mut self, value: &'a Scalar) -> String {
        let index = self.values.iter().position(|it| std::ptr::eq(*it, value)).unwrap_or(self.values.len());
        if index == self.values.len() {
            self.values.push(value);
        }
        format!("${}", index + 1)
    }

    /// The name after the colon, if there is one at this character of the text.
    pub(super) fn placeholder_at(&self, position: usize) -> Option<&str> {
        let (at, _) = self.text.char_indices().nth(position.checked_sub(1)?)?;
        Some(leading_name(self.text[at..].strip_prefix(':')?)).filter(|name| !name.is_empty())
    }

    /// Counts the script's line breaks before a character of the text, without those of values.
    pub(super) fn line_breaks_before(&self, position: usize) -> usize {
        let before = self.text.char_indices().take(position.saturating_sub(1));
        before
            .filter(|(at, letter)| *letter == '\n' && !self.replacements.iter().any(|it| it.contains(at)))
            .count()
    }
}

pub(super) fn text_of(value: &Scalar) -> Option<&str> {
    match value {
        Scalar::Null => None,
        Scalar::Bool(flag) => Some(if *flag { "true" } else { "false" }),
        Scalar::Number(text) | Scalar::Text(text) => Some(text),
    }
}

pub(super) fn is_untyped(value: &Scalar) -> bool {
    type_of(value) == oid::UNSPECIFIED
}

/// The type that the value would have as a literal. A text gets that of its place, such as a date.
pub(super) fn type_of(value: &Scalar) -> Oid {
    match value {
        Scalar::Null | Scalar::Text(_) => oid::UNSPECIFIED,
        Scalar::Bool(_) => oid::BOOL,
        Scalar::Number(digits) if digits.parse::<i32>().is_ok() => oid::INT4,
        Scalar::Number(digits) if digits.parse::<i64>().is_ok() => oid::INT8,
        Scalar::Number(_) => oid::NUMERIC,
    }
}

/// The server reports a domain as its base type.
pub(super) fn write_row(row: &DataRowBody, types: &[Oid], rows: &mut dyn RowSink) -> Result<(), Failure> {
    if types.is_empty() {
        return rows.formatted(b"", 1);
    }
    let mut ranges = row.ranges();
    for column_type in types {
        let Ok(Some(range)) = ranges.next() else {
            return Err(Failure("the server has sent a malformed row".to_owned()));
        };
        let Some(range) = range else {
            rows.cell(Cell::Null)?;
            continue;
        };
        let text = std::str::from_utf8(&row.buffer()[range]);
        let text = text.map_err(|_| Failure("the server has sent a value that is not UTF-8".to_owned()))?;
        rows.cell(match *column_type {
            oid::BOOL => Cell::Bool(text == "t"),
            oid::INT2 | oid::INT4 | oid::INT8 | oid::OID => Cell::Integer(text),
            oid::FLOAT4 | oid::FLOAT8 => Cell::Float(text),
            oid::NUMERIC => Cell::Decimal(text),
            _ => Cell::Text(text),
        })?;
    }
    Ok(())
}

pub(super) fn kind_of(column_type: Oid, modifier: i32) -> ColumnKind {
    match column_type {
        oid::BOOL => ColumnKind::Bool,
        oid::INT2 | oid::INT4 | oid::INT8 | oid::OID => ColumnKind::Integer,
        oid::FLOAT4 | oid::FLOAT8 => ColumnKind::Float,
        // After an offset of 4, the low 11 bits are the scale, which can be negative.
        oid::NUMERIC if modifier >= 4 => {
            ColumnKind::Decimal(Some(((modifier - 4) << 21 >> 21).max(0).unsigned_abs()))
        }
        oid::NUMERIC | oid::MONEY => ColumnKind::Decimal(None),
        oid::DATE | oid::TIMESTAMP | oid::TIMESTAMPTZ => ColumnKind::Date,
        oid::TIME => ColumnKind::Time,
        oid::TEXT | oid::BPCHAR | oid::VARCHAR => ColumnKind::Text,
        oid::BYTEA => ColumnKind::Bytes,
        _ => ColumnKind::Other,
    }
}

/// Appends a value in the text format of COPY, and a tab.
pub(super) fn write_copy_field(out: &mut Vec<u8>, cell: Cell<'_>) {
    match cell {
        Cell::Null => out.extend_from_slice(b"\\N"),
        Cell::Bool(flag) => out.push(if flag { b't' } else { b'f' }),
        Cell::Integer(text) | Cell::Float(text) | Cell::Decimal(text) | Cell::Text(text) => {
            let mut rest = text.as_bytes();
            while let Some(at) = rest.iter().position(|byte| matches!(byte, b'\\' | b'\t' | b'\n' | b'\r')) {
                out.extend_from_slice(&rest[..at]);
                out.extend_from_slice(match rest[at] {
                    b'\t' => b"\\t",
                    b'\n' => b"\\n",
                    b'\r' => b"\\r",
                    _ => b"\\\\",
                });
                rest = &rest[at + 1..];
            }
            out.extend_from_slice(rest);
        }
        Cell::Bytes(bytes) => {
            out.push(b'\\');
            write_hexadecimal(out, bytes);
        }
    }
    out.push(b'\t');
}

/// Collects the values that one of the step's own statements returns. It selects no nulls, booleans or bytes.
pub(super) struct Values(pub(super) Vec<String>);

impl RowSink for Values {
    fn begin_rows(&mut self, _columns: &[String]) -> Result<(), Failure> {
        Ok(())
    }

    fn cell(&mut self, cell: Cell<'_>) -> Result<(), Failure> {
        if let Cell::Integer(text) | Cell::Text(text) = cell {
            self.0.push(text.to_owned());
        }
        Ok(())
    }

    fn begin_formatted(&mut self) -> Result<(), Failure> {
        Ok(())
    }

    fn formatted(&mut self, _bytes: &[u8], _rows: u64) -> Result<(), Failure> {
        Ok(())
    }
}

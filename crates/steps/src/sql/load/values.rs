//! Converts the text of a field to a value of its column's type.
//!
//! Invariant: text with two readings, such as `1,234` or `03/04/2027`, is refused until an input chooses one. No value
//! depends on another row.

use std::fmt::Write as _;

use chrono::{Datelike as _, NaiveDate, NaiveTime};

use crate::sql::session::{Cell, ColumnKind};

/// What locales put between groups of three digits.
const GROUP_MARKS: [char; 7] = ['.', ',', ' ', '\u{a0}', '\u{202f}', '\'', '’'];
const TIME_FORMATS: [&str; 4] = ["%H:%M:%S%.f", "%H:%M", "%I:%M:%S%.f %p", "%I:%M %p"];

/// How a file writes its values.
#[derive(Default)]
pub(super) struct Notation {
    pub(super) decimal_mark: Option<u8>,
    pub(super) date_format: String,
    /// Such a file has decimal points unless `decimal_mark` is set, because that is how programs write CSV.
    pub(super) is_comma_separated: bool,
}

/// Holds a converted value, so that a row allocates nothing.
#[derive(Default)]
pub(super) struct Scratch {
    text: String,
    bytes: Vec<u8>,
}

struct Number<'a> {
    is_negative: bool,
    /// With its group marks.
    whole: &'a str,
    fraction: &'a str,
    exponent: Option<i16>,
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether this is a whole number with marks between its thousands, such as `12'345'678`.
fn is_grouped(whole: &str) -> bool {
    let Some(mark) = whole.chars().find(|it| GROUP_MARKS.contains(it)) else { return false };
    let mut groups = whole.split(mark);
    groups.next().is_some_and(|first| is_digits(first) && first.len() <= 3 && !first.starts_with('0'))
        && groups.all(|group| is_digits(group) && group.len() == 3)
}

impl<'a> Number<'a> {
    fn parse(text: &'a str, decimal_mark: u8) -> Option<Self> {
        let is_negative = text.starts_with('-');
        let mut whole = &text[usize::from(is_negative || text.starts_with('+'))..];

        let mut exponent = None;
        if let Some(at) = whole.bytes().position(|byte| matches!(byte, b'e' | b'E')) {
            exponent = Some(whole[at + 1..].parse().ok()?);
            whole = &whole[..at];
        }
        let mut fraction = "";
        if let Some(at) = whole.bytes().position(|byte| byte == decimal_mark) {
            fraction = &whole[at + 1..];
            whole = if at == 0 { "0" } else { &whole[..at] };
            if !is_digits(fraction) {
                return None;
            }
        }

        let is_valid = is_digits(whole) || exponent.is_none() && is_grouped(whole);
        is_valid.then_some(Self { is_negative, whole, fraction, exponent })
    }

    /// Appends the sign and the whole part, without group marks and leading zeros.
    fn write_whole(&self, out: &mut String) {
        if self.is_negative {
            out.push('-');
        }
        let start = out.len();
        for byte in self.whole.bytes() {
            if byte.is_ascii_digit() && (byte != b'0' || out.len() > start) {
                out.push(char::from(byte));
            }
        }
        if out.len() == start {
            out.push('0');
        }
    }
}

/// The decimal places to which a column rounds.
fn places_of(kind: ColumnKind) -> usize {
    match kind {
        ColumnKind::Integer => 0,
        ColumnKind::Decimal(Some(places)) => places as usize,
        _ => usize::MAX,
    }
}

/// Whether the text begins with `HH:MM` of the 24-hour clock. The database reads the seconds and the offset after it.
fn is_iso_time(text: &[u8]) -> bool {
    let is_half_of_day = |word: &[u8]| word.eq_ignore_ascii_case(b"am") || word.eq_ignore_ascii_case(b"pm");
    matches!(text, [b'0'..=b'9', b'0'..=b'9', b':', b'0'..=b'9', b'0'..=b'9', ..])
        && !text.split(|byte| !byte.is_ascii_alphabetic()).any(is_half_of_day)
}

fn read_time(text: &str) -> Option<NaiveTime> {
    TIME_FORMATS.iter().find_map(|format| NaiveTime::parse_from_str(text, format).ok())
}

/// Whether the text is a valid `YYYY-MM-DD`, with at most a time that every database reads.
fn is_iso_date(text: &str) -> bool {
    let [_, _, _, _, b'-', _, _, b'-', _, _, rest @ ..] = text.as_bytes() else { return false };
    let part = |start, end| text.get(start..end).filter(|it| is_digits(it))?.parse::<u32>().ok();
    let date = || NaiveDate::from_ymd_opt(part(0, 4)?.cast_signed(), part(5, 7)?, part(8, 10)?);
    let has_iso_time = matches!(rest, [b' ' | b'T', time @ ..] if is_iso_time(time));
    (matches!(rest, b"" | b" BC") || has_iso_time) && date().is_some()
}

fn read_bool(text: &str) -> Result<bool, String> {
    for (value, words) in [(true, ["true", "t", "yes", "y", "1"]), (false, ["false", "f", "no", "n", "0"])] {
        if words.iter().any(|word| word.eq_ignore_ascii_case(text)) {
            return Ok(value);
        }
    }
    Err("is not true, false, yes, no, 1 or 0".to_owned())
}

fn read_bytes(text: &str, out: &mut Vec<u8>) -> Option<()> {
    out.clear();
    for pair in text.strip_prefix("\\x")?.as_bytes().chunks(2) {
        let digit = |index: usize| char::from(*pair.get(index)?).to_digit(16);
        out.push(u8::try_from(digit(0)? * 16 + digit(1)?).ok()?);
    }
    Some(())
}

impl Notation {
    /// An error continues a sentence that begins with the text.
    pub(super) fn read<'a>(
        &self,
        text: &'a str,
        kind: ColumnKind,
        scratch: &'a mut Scratch,
    ) -> Result<Cell<'a>, String> {
        if kind == ColumnKind::Untyped
            && self.decimal_mark.is_some_and(|mark| Number::parse(text.trim_ascii(), mark).is_some())
        {
            return Err("would stay text in spite of `decimal`, because the column has no type; give it one"
                .to_owned());
        }
        if matches!(kind, ColumnKind::Text | ColumnKind::Untyped | ColumnKind::Other) {
            return Ok(Cell::Text(text));
        }
        let text = text.trim_ascii();
        scratch.text.clear();

        match kind {
            // Some programs quote every field, and these types have no empty value.
            _ if text.is_empty() => Ok(Cell::Null),
            ColumnKind::Bool => read_bool(text).map(Cell::Bool),
            ColumnKind::BoolOrInteger => match read_bool(text) {
                Ok(value) => Ok(Cell::Bool(value)),
                Err(_) => self.read(text, ColumnKind::Integer, scratch),
            },
            ColumnKind::Date => self.read_date(text, &mut scratch.text).map(Cell::Text),
            ColumnKind::Time
                if !is_iso_time(text.as_bytes())
                    && let Some(time) = read_time(text) =>
            {
                let _ = write!(scratch.text, "{time}");
                Ok(Cell::Text(&scratch.text))
            }
            // MySQL also has times such as `-120:30:00`.
            ColumnKind::Time if is_iso_time(text.as_bytes()) || !text.contains(char::is_alphabetic) => {
                Ok(Cell::Text(text))
            }
            ColumnKind::Time => Err("is not a time such as 21:05 or 9:05 PM".to_owned()),
            ColumnKind::Bytes => match read_bytes(text, &mut scratch.bytes) {
                Some(()) => Ok(Cell::Bytes(&scratch.bytes)),
                None => Err("is not `\\x` and pairs of hexadecimal digits".to_owned()),
            },
            ColumnKind::Float | ColumnKind::Decimal(_)
                if matches!(text, "NaN" | "Infinity" | "-Infinity") =>
            {
                Ok(Cell::Float(text))
            }
            ColumnKind::Float => {
                write_float(&self.read_number(text, kind)?, &mut scratch.text).map(Cell::Float)
            }
            ColumnKind::Integer => {
                write_exact(&self.read_number(text, kind)?, kind, &mut scratch.text).map(Cell::Integer)
            }
            _ => write_exact(&self.read_number(text, kind)?, kind, &mut scratch.text).map(Cell::Decimal),
        }
    }

    fn read_number<'a>(&self, text: &'a str, kind: ColumnKind) -> Result<Number<'a>, String> {
        if let Some(mark) = self.decimal_mark {
            return Number::parse(text, mark)
                .ok_or_else(|| format!("is not a number with `decimal: \"{}\"`", char::from(mark)));
        }
        if is_digits(text) {
            return Ok(Number { is_negative: false, whole: text, fraction: "", exponent: None });
        }

        match (Number::parse(text, b'.'), Number::parse(text, b',')) {
            (None, None) => Err("is not a number".to_owned()),
            (None, Some(_)) if self.is_comma_separated => Err("is not a number with a decimal point; set `decimal: \",\"`".to_owned()),
            (Some(number), None) | (None, Some(number)) => Ok(number),
            // It has neither mark.
            (Some(point), Some(comma)) if point.fraction == comma.fraction => Ok(point),
            (Some(point), Some(_)) if self.is_comma_separated && !point.fraction.is_empty() && places_of(kind) >= 3 => Ok(point),
            (Some(_), Some(_)) => Err("can have thousands or decimal places; set `decimal` to the file's decimal mark, \".\" or \",\"".to_owned()),
        }
    }

    fn read_date<'a>(&self, text: &'a str, out: &'a mut String) -> Result<&'a str, String> {
        let format = &self.date_format;
        if !format.is_empty() && write_local_date(text, format, out).is_some() {
            Ok(out)
        } else if is_iso_date(text) || matches!(text, "infinity" | "-infinity") {
            Ok(text)
        } else if text.get(..10).is_some_and(is_iso_date) && write_local_date(text, "%Y-%m-%d", out).is_some()
        {
            Ok(out)
        } else if format.is_empty() {
            Err("is not a date such as 2027-01-31 or 2027-01-31 9:05 PM; set `date_format`, for example to \"%d.%m.%Y\" or \"%m/%d/%Y\"".to_owned())
        } else {
            Err(format!("is not a date with `date_format: \"{format}\"`"))
        }
    }
}

fn write_float<'a>(number: &Number<'_>, out: &'a mut String) -> Result<&'a str, String> {
    number.write_whole(out);
    if !number.fraction.is_empty() {
        out.push('.');
        out.push_str(number.fraction);
    }
    if let Some(exponent) = number.exponent {
        let _ = write!(out, "e{exponent}");
        if !out.parse().is_ok_and(f64::is_finite) {
            return Err("is too large".to_owned());
        }
    }
    Ok(out)
}

/// Writes an integer or a decimal, unless the column would round it.
fn write_exact<'a>(number: &Number<'_>, kind: ColumnKind, out: &'a mut String) -> Result<&'a str, String> {
    match number.exponent {
        None => {}
        // A spreadsheet saves the id 123456789012 as `1.23457E+11`.
        Some(0..) => {
            return Err(
                "has an exponent, so digits may have been lost; save the file with all digits".to_owned()
            );
        }
        Some(exponent) => {
            let shift = usize::from(exponent.unsigned_abs());
            let digits = format!("{}{}{}", "0".repeat(shift), number.whole, number.fraction);
            let (whole, fraction) = digits.split_at(number.whole.len());
            return write_exact(&Number { whole, fraction, exponent: None, ..*number }, kind, out);
        }
    }

    let places = places_of(kind);
    let (fraction, excess) = number.fraction.split_at(places.min(number.fraction.len()));
    if excess.bytes().any(|digit| digit != b'0') {
        return Err(format!("would be rounded, because the column has {places} decimal places"));
    }
    number.write_whole(out);
    if !fraction.is_empty() {
        out.push('.');
        out.push_str(fraction);
    }
    Ok(out)
}

/// Writes a date in this format, and the time that may follow it, as every database reads them.
fn write_local_date(text: &str, format: &str, out: &mut String) -> Option<()> {
    let (date, rest) = NaiveDate::parse_and_remainder(text, format).ok()?;
    // `%Y` also accepts `27`, as a year of the first century.
    if date.year() < 1000 {
        return None;
    }
    out.clear();
    write!(out, "{date}").ok()?;
    if rest.is_empty() {
        return Some(());
    }

    let time = rest.strip_prefix([' ', ','])?.trim_start();
    write!(out, " {}", read_time(time)?).ok()
}

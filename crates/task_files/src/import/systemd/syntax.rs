//! The syntax of unit files: lines, quoted words, booleans and time spans (systemd.syntax(7), systemd.time(7)).

use escapement_base::timestamp::Span;

/// The characters that separate words.
const WHITESPACE: [char; 4] = [' ', '\t', '\n', '\r'];
/// The time span `infinity`.
pub(super) const INFINITY: Span = Span(u64::MAX);

/// Returns the lines that are neither empty nor comments, with continuations joined, and where each starts.
pub(super) fn logical_lines(text: &str) -> Vec<(usize, String)> {
    let mut lines = Vec::new();
    let mut continued: Option<(usize, String)> = None;
    for (number, line) in (1..).zip(text.lines().flat_map(|line| line.split('\r'))) {
        // A comment is skipped even inside a continued line, and is never continued itself.
        if line.trim_start_matches(WHITESPACE).starts_with(['#', ';']) {
            continue;
        }
        let (start, mut joined) = continued.take().unwrap_or((number, String::new()));
        joined.push_str(line);
        if line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1 {
            joined.pop();
            joined.push(' ');
            continued = Some((start, joined));
        } else {
            lines.push((start, joined));
        }
    }
    lines.extend(continued);
    let trimmed = lines.into_iter().map(|(start, line)| (start, line.trim_matches(WHITESPACE).to_owned()));
    trimmed.filter(|(_, line)| !line.is_empty()).collect()
}

/// A word of a value.
pub(super) struct Word<'a> {
    /// As it was written.
    pub(super) raw: &'a str,
    /// Without quotes and escapes.
    pub(super) text: String,
}

/// What a backslash means.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Escapes {
    /// It starts a C escape sequence, also inside single quotes. An unknown sequence is kept as written.
    C,
    /// The same, but an unknown sequence is an error.
    StrictC,
    /// It protects the next character, and a quote may stay open. Values of variables are split this way.
    Relaxed,
}

/// Splits a value into words. An invalid word is the last item.
pub(super) fn words(value: &str, escapes: Escapes) -> impl Iterator<Item = Result<Word<'_>, &'static str>> {
    let mut rest = value;
    std::iter::from_fn(move || {
        let start = rest.trim_start_matches(WHITESPACE);
        let word = (!start.is_empty()).then(|| first_word(start, escapes))?;
        rest = word.as_ref().map_or("", |word| &start[word.raw.len()..]);
        Some(word)
    })
}

fn first_word(start: &str, escapes: Escapes) -> Result<Word<'_>, &'static str> {
    let mut rest = start;
    let mut bytes = Vec::new();
    let mut quote = None;
    while let Some(next) = rest.chars().next().filter(|next| quote.is_some() || !WHITESPACE.contains(next)) {
        rest = &rest[next.len_utf8()..];
        match next {
            '\\' => {
                rest = &rest[unescape(rest, escapes, &mut bytes).ok_or("an escape sequence is unknown")?..];
            }
            '"' | '\'' if quote.is_none() => quote = Some(next),
            _ if quote == Some(next) => quote = None,
            _ => push_char(&mut bytes, next),
        }
    }
    if quote.is_some() && escapes != Escapes::Relaxed {
        return Err("a quote is not closed");
    }
    let text = String::from_utf8(bytes).map_err(|_| "its escape sequences are not valid UTF-8")?;
    Ok(Word { raw: &start[..start.len() - rest.len()], text })
}

fn push_char(bytes: &mut Vec<u8>, character: char) {
    bytes.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
}

/// Decodes the sequence that follows a backslash, and returns its length.
fn unescape(rest: &str, escapes: Escapes, bytes: &mut Vec<u8>) -> Option<usize> {
    if escapes != Escapes::Relaxed {
        if let Some((decoded, length)) = c_escape(rest) {
            bytes.extend(decoded);
            return Some(length);
        }
        if escapes == Escapes::StrictC {
            return None;
        }
        bytes.push(b'\\');
    }
    let Some(next) = rest.chars().next() else { return Some(0) };
    push_char(bytes, next);
    Some(next.len_utf8())
}

fn c_escape(rest: &str) -> Option<(Vec<u8>, usize)> {
    let code = |from: usize, to: usize, radix: u32| {
        let digits = rest.get(from..to).filter(|digits| !digits.starts_with('+'))?;
        u32::from_str_radix(digits, radix).ok().filter(|code| *code != 0)
    };
    let byte = |from, to, radix| Some((vec![u8::try_from(code(from, to, radix)?).ok()?], to));
    let character = |to| Some((char::from_u32(code(1, to, 16)?)?.to_string().into_bytes(), to));
    let simple = match *rest.as_bytes().first()? {
        b'x' => return byte(1, 3, 16),
        b'0'..=b'7' => return byte(0, 3, 8),
        b'u' => return character(5),
        b'U' => return character(9),
        b'a' => 0x07,
        b'b' => 0x08,
        b'f' => 0x0c,
        b'n' => b'\n',
        b'r' => b'\r',
        b's' => b' ',
        b't' => b'\t',
        b'v' => 0x0b,
        same @ (b'\\' | b'"' | b'\'') => same,
        _ => return None,
    };
    Some((vec![simple], 1))
}

/// Whether this is a valid name for an environment variable.
pub(super) fn is_variable_name(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

pub(super) fn boolean(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "1" | "yes" | "y" | "true" | "t" | "on" => Some(true),
        "0" | "no" | "n" | "false" | "f" | "off" => Some(false),
        _ => None,
    }
}

/// Parses a time span such as `90`, `1.5h` or `2 min 30s`, rounded up to milliseconds.
pub(super) fn time_span(value: &str) -> Option<Span> {
    if value == "infinity" {
        return Some(INFINITY);
    }
    let mut micros = 0_u64;
    let mut rest = value;
    loop {
        rest = rest.strip_prefix('+').unwrap_or(rest);
        let (number, after) = split_while(rest, |next| next.is_ascii_digit() || next == '.');
        let (unit, after) = split_while(after.trim_start(), char::is_alphabetic);
        let mut scale = unit_micros(unit)?;
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        if !whole.is_empty() || fraction.is_empty() {
            micros = micros.checked_add(whole.parse::<u64>().ok()?.checked_mul(scale)?)?;
        }
        for digit in fraction.chars() {
            scale /= 10;
            micros = micros.checked_add(u64::from(digit.to_digit(10)?) * scale)?;
        }
        rest = after.trim_start();
        if rest.is_empty() {
            return Some(Span(micros.div_ceil(1_000)));
        }
    }
}

/// Splits off the longest prefix of characters that are kept.
pub(super) fn split_while(text: &str, is_kept: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|next| !is_kept(next)).unwrap_or(text.len()))
}

fn unit_micros(unit: &str) -> Option<u64> {
    let seconds = match unit {
        "us" | "usec" | "\u{b5}s" | "\u{3bc}s" => return Some(1),
        "ms" | "msec" => return Some(1_000),
        "" | "s" | "sec" | "second" | "seconds" => 1,
        "m" | "min" | "minute" | "minutes" => 60,
        "h" | "hr" | "hour" | "hours" => 3_600,
        "d" | "day" | "days" => 86_400,
        "w" | "week" | "weeks" => 604_800,
        "M" | "month" | "months" => 2_629_800,
        "y" | "year" | "years" => 31_557_600,
        _ => return None,
    };
    Some(seconds * 1_000_000)
}

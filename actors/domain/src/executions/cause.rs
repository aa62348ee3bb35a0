//! The cause of an error: its main line without the numbers and ids that differ from one failure to the next.
//!
//! Incidents and the index of failures store causes, so a change of these rules needs a new format version.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::error_line::LineDigest;

/// Stands for a number or an id in a pattern.
const PLACEHOLDER: &str = "<*>";
/// The connection errors of Python's `requests` name their reason after about 270 bytes.
const PATTERN_BYTES_MAX: usize = 400;
const PYTHON_TRACEBACK: &str = "Traceback (most recent call last):";
/// A number of up to three digits after one of these words tells causes apart.
const CODE_WORDS: [&str; 5] = ["code", "status", "http", "errno", "signal"];
/// So does one after these texts, as Python's `urllib`, `requests` and `httpx` print an HTTP status.
const CODE_PREFIXES: [&str; 4] = ["HTTP Error ", "HTTPError: ", "Client error '", "Server error '"];
const CODE_DIGITS_MAX: usize = 3;
/// Values with one of these between them are one value, such as a time, an address or a list.
const SEPARATORS: [&str; 9] = ["", ".", ":", "-", "/", "+", ",", ", ", " "];
const UUID_SHAPE: &[u8] = b"xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx";

/// Identifies the errors that have the same [pattern](pattern_of).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Cause(u64);

impl Cause {
    /// The cause of an error: the FNV-1a hash of its pattern.
    #[must_use]
    pub fn of(error: &str) -> Self {
        Self(pattern_of(error).bytes().fold(0xcbf2_9ce4_8422_2325, mix))
    }

    /// The cause of the same error after a program's last line on standard error.
    #[must_use]
    pub fn with_line(self, line: LineDigest) -> Self {
        Self(line.0.get().to_be_bytes().into_iter().fold(self.0, mix))
    }
}

fn mix(hash: u64, byte: u8) -> u64 {
    (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
}

impl From<u64> for Cause {
    fn from(hash: u64) -> Self {
        Self(hash)
    }
}

impl From<Cause> for u64 {
    fn from(cause: Cause) -> Self {
        cause.0
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:016x}", self.0)
    }
}

impl FromStr for Cause {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match u64::from_str_radix(text, 16) {
            Ok(hash) if text.len() == 16 => Ok(Self(hash)),
            _ => {
                Err("expected the 16 hexadecimal digits of a cause, as `execution errors` lists them".into())
            }
        }
    }
}

/// The line that names an error: the exception of a Python traceback, and otherwise the first that is not indented. A line
/// that ends in a colon includes the next.
#[must_use]
pub fn headline(error: &str) -> &str {
    if !error.contains('\n') {
        return error.trim();
    }
    let mut text = error.rsplit_once(PYTHON_TRACEBACK).map_or(error, |(_, last)| last);
    while text.starts_with([' ', '\t', '\r', '\n']) {
        text = text.split_once('\n').map_or("", |(_, rest)| rest);
    }
    if text.is_empty() {
        text = error.trim_start();
    }

    let (mut line, mut rest) = text.split_once('\n').unwrap_or((text, ""));
    while line.trim_end().ends_with(':') {
        rest = rest.trim_start();
        (line, rest) = rest.split_once('\n').unwrap_or((rest, ""));
    }
    text[..text.len() - rest.len()].trim_end()
}

/// The [headline] of an error with `<*>` in place of numbers, times, ids and mail addresses. The name of an exception, exit
/// codes and HTTP statuses stay: `HTTP 503 for order 4711` becomes `HTTP 503 for order <*>`.
#[must_use]
pub fn pattern_of(error: &str) -> String {
    let line = headline(error);
    let mut pattern = String::with_capacity(PATTERN_BYTES_MAX);
    pattern.push_str(exception_name(line));

    let mut at = pattern.len();
    let mut previous_word = "";
    while let Some(next) = line[at..].chars().next().filter(|_| pattern.len() <= PATTERN_BYTES_MAX) {
        let word = prefix(&line[at..], u8::is_ascii_alphanumeric);
        if word.is_empty() {
            pattern.push(if next.is_control() { ' ' } else { next });
            at += next.len_utf8();
        } else if let Some(length) = compound_id(&line[at..], word) {
            push_placeholder(&mut pattern);
            at += length;
        } else {
            push_word(&mut pattern, word, previous_word);
            previous_word = word;
            at += word.len();
        }
    }

    pattern.truncate(pattern.floor_char_boundary(PATTERN_BYTES_MAX));
    pattern
}

/// The longest start of a text whose bytes pass a test for ASCII characters.
fn prefix(text: &str, is_part: impl Fn(&u8) -> bool) -> &str {
    &text[..text.bytes().take_while(is_part).count()]
}

/// The name with which a line starts, such as `S3Error` or `django.http.Http404`; empty if it has none.
fn exception_name(line: &str) -> &str {
    let name = prefix(line, |byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_'));
    let class = name.rsplit_once('.').map_or("", |(_, class)| class);
    let is_class = matches!(class.as_bytes(), [b'A'..=b'Z', b'a'..=b'z', ..]);
    if is_class || name.ends_with("Error") || name.ends_with("Exception") { name } else { "" }
}

/// The length of the UUID or mail address with which a text starts. `word` is its first word.
fn compound_id(text: &str, word: &str) -> Option<usize> {
    const ADDRESS_BYTES_MAX: usize = 254;
    if !text[word.len()..].starts_with(['-', '.', '_', '+', '@']) {
        return None;
    }
    let fits =
        |(byte, shape): (u8, &u8)| if *shape == b'-' { byte == b'-' } else { byte.is_ascii_hexdigit() };
    if text.len() >= UUID_SHAPE.len() && text.bytes().zip(UUID_SHAPE).all(fits) {
        return Some(UUID_SHAPE.len());
    }

    let is_part = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'+' | b'-');
    let user = prefix(&text[..text.floor_char_boundary(ADDRESS_BYTES_MAX)], is_part);
    let domain = prefix(text[user.len()..].strip_prefix('@')?, is_part);
    domain.contains('.').then_some(user.len() + 1 + domain.len())
}

fn push_word(pattern: &mut String, word: &str, previous_word: &str) {
    let is_code = word.len() <= CODE_DIGITS_MAX
        && word.bytes().all(|byte| byte.is_ascii_digit())
        && !pattern.ends_with('/')
        && (CODE_WORDS.iter().any(|known| known.eq_ignore_ascii_case(previous_word))
            || CODE_PREFIXES.iter().any(|known| pattern.ends_with(*known)));
    if is_code {
        return pattern.push_str(word);
    }
    if is_id(word, pattern.ends_with('_')) {
        return push_placeholder(pattern);
    }

    let name = prefix(word, u8::is_ascii_alphabetic);
    pattern.push_str(name);
    if name.len() < word.len() {
        pattern.push_str(PLACEHOLDER);
    }
}

/// Whether a word is a value as a whole, unlike `web3`. An id with a prefix, as in `cus_NffrFeUfNV`, may have no digit.
fn is_id(word: &str, has_prefix: bool) -> bool {
    const ID_BYTES_MIN: usize = 7;
    const RANDOM_BYTES_MIN: usize = 10;
    let has = |text: &str, class: fn(&u8) -> bool| text.as_bytes().iter().any(class);
    let name = prefix(word, u8::is_ascii_alphabetic);
    let has_digit = name.len() < word.len();
    let is_hexadecimal = word.bytes().all(|byte| byte.is_ascii_hexdigit());
    if name.is_empty() || is_hexadecimal && (has_digit || word.len() >= ID_BYTES_MIN) {
        return true;
    }

    let is_long = word.len() >= RANDOM_BYTES_MIN;
    let has_mixed_case =
        is_long && has(&word[1..], u8::is_ascii_uppercase) && has(word, u8::is_ascii_lowercase);
    has(&word[name.len()..], u8::is_ascii_alphabetic) || has_mixed_case && (has_digit || has_prefix)
}

fn push_placeholder(pattern: &mut String) {
    // The sign belongs to the number.
    if pattern.ends_with(" -") || pattern.ends_with("=-") {
        pattern.pop();
    }
    for separator in SEPARATORS {
        if pattern.strip_suffix(separator).is_some_and(|before| before.ends_with(PLACEHOLDER)) {
            return pattern.truncate(pattern.len() - separator.len());
        }
    }
    pattern.push_str(PLACEHOLDER);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_replaced() {
        for (error, pattern) in [
            ("order 7 lacks -12.50 € after 30s", "order <*> lacks <*> € after <*>"),
            ("no job dd66081c-aecc-4294-beef-d74f4ea77bfd.", "no job <*>."),
            ("commit a3f9c2d or 1234567 or deadbeef", "commit <*> or <*> or <*>"),
            ("cus_NffrFeUfNVxHib has no ch_3MmlLrLk", "cus_<*> has no ch_<*>"),
            ("web12: http://10.0.0.7:80 at 2026-03-01T02:00:00.5Z", "web<*>: http://<*> at <*>"),
            ("<Order at 0x7f3a> of ann.lee+x@example.com: [1, 2, 3]", "<Order at <*>> of <*>: [<*>]"),
            ("HTTP 503 for code 123456", "HTTP 503 for code <*>"),
        ] {
            assert_eq!(pattern_of(error), pattern);
        }
    }

    #[test]
    fn names_and_codes_stay() {
        for error in ["", "exit code 3", "KeyError: 'cents'", "S3Error: [Errno 111]", "django.http.Http404"] {
            assert_eq!(pattern_of(error), error);
        }
    }

    #[test]
    fn the_errors_of_common_libraries_differ_by_their_reason() {
        let connection = "requests.exceptions.ConnectionError: HTTPSConnectionPool(host='api.example.com', port=443): \
            Max retries exceeded with url: /v1/refunds (Caused by NewConnectionError('<urllib3.connection.\
            HTTPSConnection object at 0x7f3a2c1d9e50>: Failed to establish a new connection: ";
        for (start, one, other) in [
            (connection, "[Errno 111] Connection refused", "[Errno -2] Name or service not known"),
            ("requests.exceptions.HTTPError: ", "404 Client Error", "429 Client Error"),
            ("urllib.error.HTTPError: HTTP Error ", "404", "503"),
            ("httpx.HTTPStatusError: Server error '", "500", "503"),
            ("Error: \nInvalid `prisma.user.create()` invocation:\n\n", "Unique constraint", "Timed out"),
        ] {
            assert_ne!(pattern_of(&format!("{start}{one}")), pattern_of(&format!("{start}{other}")));
        }
    }

    #[test]
    fn stacks_are_left_out() {
        let python = |name| format!("{PYTHON_TRACEBACK}\n  File \"a.py\", line 3\n    f()\n{name}: x\n");
        assert_eq!(headline(&(python("KeyError") + &python("ValueError"))), "ValueError: x");
        assert_eq!(headline("TypeError: x\r\n    at f (a.js:1:2)"), "TypeError: x");
        assert_eq!(headline("\n  indented\n  only"), "indented");
        assert_eq!(pattern_of("invalid:\nname\nmore"), "invalid: name");
    }

    #[test]
    fn a_stored_cause_keeps_its_meaning() {
        assert_eq!("af63dc4c8601ec8c".parse(), Ok(Cause::of("a")));
        assert!("af63".parse::<Cause>().is_err());
    }

    proptest::proptest! {
        #[test]
        fn no_number_changes_a_cause(text in "[a-fXé€ :@._\n-]{0,300}", one: i64, other: u8) {
            let pattern = pattern_of(&format!("{text} of {one} {text}"));
            assert!(pattern.len() <= PATTERN_BYTES_MAX);
            let unsigned = |number: u64| Cause::of(&format!("{text} of {number} {text}"));
            assert_eq!(unsigned(one.unsigned_abs()), unsigned(other.into()));
        }
    }
}

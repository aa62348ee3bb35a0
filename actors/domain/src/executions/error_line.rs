//! The last line that a program wrote to standard error. It tells apart the causes of failures with the same exit code.
//!
//! Invariant: commands, events and rows hold only the digest of the line. Its text stays in the output, where permissions,
//! retention and the record of reads apply to it.

use std::num::NonZeroU32;

use serde::{Deserialize, Serialize};

use super::cause::{Cause, pattern_of};
use super::progress;

/// A longer line is cut.
const LINE_BYTES_MAX: usize = 500;

/// Identifies the lines that have the same [pattern](pattern_of).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineDigest(pub(super) NonZeroU32);

/// Follows a program's standard error, whose secrets are already masked.
#[derive(Clone, Debug, Default)]
pub struct ErrorLine(String);

impl ErrorLine {
    /// Takes the next chunk. Blank lines and reports of progress change nothing.
    pub fn push(&mut self, chunk: &str) {
        // A progress bar redraws its line after a carriage return.
        let Some(line) = chunk.rsplit(['\n', '\r']).map(str::trim).find(|line| !line.is_empty()) else {
            return;
        };
        if progress::parse(line).is_none() {
            line[..line.floor_char_boundary(LINE_BYTES_MAX)].clone_into(&mut self.0);
        }
    }

    /// The line with `<*>` in place of numbers and ids.
    #[must_use]
    pub fn pattern(&self) -> String {
        pattern_of(&self.0)
    }

    /// `None` if the program has written no such line.
    #[must_use]
    pub fn digest(&self) -> Option<LineDigest> {
        if self.0.is_empty() {
            return None;
        }
        let high_bits = u32::try_from(u64::from(Cause::of(&self.0)) >> 32).ok();
        Some(LineDigest(high_bits.and_then(NonZeroU32::new).unwrap_or(NonZeroU32::MIN)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(chunks: &[&str]) -> ErrorLine {
        let mut line = ErrorLine::default();
        for chunk in chunks {
            line.push(chunk);
        }
        line
    }

    #[test]
    fn the_last_line_with_a_message_counts() {
        let line = after(&["connecting", "10 %\r99 %\rsmtp timeout after 30 s ", "", "::progress 100"]);
        assert_eq!(line.pattern(), "smtp timeout after <*> s");
        assert_eq!(after(&[" ", "\r"]).digest(), None);
    }

    #[test]
    fn lines_that_differ_only_in_values_have_one_digest() {
        let digest = |line| after(&[line]).digest().expect("a line");
        assert_eq!(digest("bad address ann@example.com"), digest("bad address bob@example.org"));
        assert_ne!(digest("bad address"), digest("smtp timeout"));
        assert_ne!(digest("HTTP 503"), digest("HTTP 504"));
    }
}

//! Finds values in a sequence of decoded bytes, both as plain text and as base64.
//!
//! Where a base64 text begins is unknown, so it is decoded at all four offsets. That finds a value at any
//! position inside the encoded data, such as after `user:`, and covers every character that holds a bit of
//! it.

use std::collections::VecDeque;
use std::ops::Range;

use super::automaton::{Automaton, START, StateId};
use super::escape::Symbol;

/// The narrowest wrapping of base64 that is recognized: Ruby wraps at 60, OpenSSL at 64 and coreutils at 76.
/// Shorter lines end the base64 text, so that ordinary lines are never held back as its possible beginning.
const WRAP_COLUMNS_MIN: usize = 60;
/// The most white space between two lines of wrapped base64, indentation included.
const GAP_BYTES_MAX: usize = 64;
const PADDING_MAX: usize = 2;

/// One run of the automaton.
#[derive(Clone, Default)]
struct Search {
    state: StateId,
    /// The position in the stream of each byte of the partial match.
    starts: VecDeque<usize>,
}

impl Search {
    /// Returns the start of the longest value that ends with this byte.
    fn push(&mut self, automaton: &Automaton, byte: u8, start: usize) -> Option<usize> {
        let state = automaton.next(self.state, byte);
        if state == START {
            self.reset();
            return None;
        }
        self.state = state;
        self.starts.push_back(start);
        let length = automaton.prefix_length(state);
        while self.starts.len() > length {
            self.starts.pop_front();
        }
        self.starts.get(length - automaton.match_length(state)).copied()
    }

    fn reset(&mut self) {
        if self.state != START {
            self.state = START;
            self.starts.clear();
        }
    }
}

/// The base64 text that is being read.
#[derive(Clone, Copy)]
struct Base64 {
    /// The latest digit, which holds the first bits of the next byte.
    digit: u8,
    /// Its position, or `None` after a line break: the line is not held back for these few bits.
    digit_start: Option<usize>,
    /// The number of digits so far, modulo 4.
    offset: usize,
    /// The digits of the current line.
    columns: usize,
    /// The white space since the latest digit.
    gap_bytes: usize,
    has_line_break: bool,
}

#[derive(Clone, Default)]
pub(super) struct Matcher {
    plain: Search,
    by_offset: [Search; 4],
    base64: Option<Base64>,
    /// How many `=` may still follow a base64 match. They are masked with it, since they reveal its length.
    padding: usize,
}

impl Matcher {
    /// Reports the ranges of the stream that hold a value ending with this symbol, each with its label. Padding has none.
    pub(super) fn push(
        &mut self,
        automaton: &Automaton,
        symbol: Symbol,
        found: &mut impl FnMut(Range<usize>, Option<u32>),
    ) {
        if let Some(start) = self.plain.push(automaton, symbol.byte, symbol.start) {
            found(start..symbol.end, Some(automaton.match_label(self.plain.state)));
        }
        let padding = std::mem::take(&mut self.padding);
        if symbol.byte == b'=' && padding > 0 {
            self.padding = padding - 1;
            found(symbol.start..symbol.end, None);
        }
        match base64_digit(symbol.byte) {
            Some(digit) => self.push_digit(automaton, digit, symbol, found),
            None => self.push_other(symbol.byte),
        }
    }

    fn push_digit(
        &mut self,
        automaton: &Automaton,
        digit: u8,
        symbol: Symbol,
        found: &mut impl FnMut(Range<usize>, Option<u32>),
    ) {
        let mut offset = 0;
        let mut columns = 1;
        if let Some(before) = self.base64 {
            offset = (before.offset + 1) % 4;
            columns += if before.gap_bytes == 0 { before.columns } else { 0 };
            let start = before.digit_start.unwrap_or(symbol.start);
            // The second, third and fourth digit of a group each complete a byte.
            for place in 1..4 {
                let byte = before.digit << (2 * place) | digit >> (6 - 2 * place);
                let search = &mut self.by_offset[(offset + 4 - place) % 4];
                if let Some(start) = search.push(automaton, byte, start) {
                    self.padding = PADDING_MAX;
                    found(start..symbol.end, Some(automaton.match_label(search.state)));
                }
            }
        }
        let digit_start = Some(symbol.start);
        self.base64 =
            Some(Base64 { digit, digit_start, offset, columns, gap_bytes: 0, has_line_break: false });
    }

    fn push_other(&mut self, byte: u8) {
        let Some(text) = &mut self.base64 else { return };
        // An unquoted `$(base64)` turns line breaks into spaces.
        let is_gap = matches!(byte, b' ' | b'\t' | b'\r') || (byte == b'\n' && !text.has_line_break);
        if is_gap && text.columns >= WRAP_COLUMNS_MIN && text.gap_bytes < GAP_BYTES_MAX {
            text.gap_bytes += 1;
            text.has_line_break |= byte == b'\n';
            text.digit_start = None;
        } else {
            self.base64 = None;
            self.by_offset.iter_mut().for_each(Search::reset);
        }
    }

    /// Where the earliest partial match starts.
    pub(super) fn prefix_start(&self) -> Option<usize> {
        self.by_offset.iter().chain([&self.plain]).filter_map(|search| search.starts.front().copied()).min()
    }

    /// The earliest position at which a later match can start.
    pub(super) fn pending_start(&self) -> Option<usize> {
        self.prefix_start().into_iter().chain(self.base64.and_then(|text| text.digit_start)).min()
    }

    /// Whether it is in its initial state.
    pub(super) fn is_idle(&self) -> bool {
        self.base64.is_none() && self.plain.state == START && self.padding == 0
    }
}

/// The value of a digit in the standard or the URL-safe alphabet.
fn base64_digit(byte: u8) -> Option<u8> {
    match byte {
        b'A'..=b'Z' => Some(byte - b'A'),
        b'a'..=b'z' => Some(byte - b'a' + 26),
        b'0'..=b'9' => Some(byte - b'0' + 52),
        b'+' | b'-' => Some(62),
        b'/' | b'_' => Some(63),
        _ => None,
    }
}

//! Masks a byte stream that arrives in pieces.
//!
//! Invariants: the output does not depend on how the input is split. A byte is held back only while it may be
//! part of a value. Overlapping and adjacent matches become one replacement. Line feeds are kept, so masking
//! never joins lines.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use super::REPLACEMENT;
use super::automaton::Automaton;
use super::escape::{Decoder, Escape, Symbol};
use super::matcher::Matcher;

/// The encodings that are searched besides the raw bytes, each as the outer and the optional inner escaping.
const ENCODINGS: [(Escape, Option<Escape>); 10] = [
    (Escape::Backslash, None),
    (Escape::Percent, None),
    (Escape::Form, None),
    (Escape::Entity, None),
    (Escape::ShellQuote, None),
    (Escape::ShellJoint, Some(Escape::Backslash)),
    // JSON inside a JSON string, a shell word or a form field, and a URL inside a query.
    (Escape::Backslash, Some(Escape::Backslash)),
    (Escape::ShellQuote, Some(Escape::Backslash)),
    (Escape::Form, Some(Escape::Backslash)),
    (Escape::Percent, Some(Escape::Percent)),
];

/// Whether a byte begins a sequence in any of the [`ENCODINGS`].
fn begins_escape(byte: u8) -> bool {
    matches!(byte, b'\\' | b'%' | b'+' | b'&' | b'\'')
}

/// How a stream ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    Complete,
    /// It was cut off, so the beginning of a value at its end is masked too.
    Truncated,
}

/// The search in one of the [`ENCODINGS`].
///
/// Until its first escape sequence it would only repeat the search in the raw bytes. It therefore starts
/// there, as a copy of that search, and is dropped when both are idle.
struct Decoding {
    encoding: usize,
    outer: Decoder,
    inner: Option<Decoder>,
    matcher: Matcher,
}

impl Decoding {
    /// Takes a symbol, or `None` at the end of the stream.
    fn push(&mut self, automaton: &Automaton, symbol: Option<Symbol>, held: &mut Held) {
        let Self { outer, inner, matcher, .. } = self;
        let mut search =
            |symbol| matcher.push(automaton, symbol, &mut |range, label| held.mask(range, label));
        let mut decode = |symbol| match inner {
            Some(inner) => inner.push(symbol, &mut search),
            None => search(symbol),
        };
        if let Some(symbol) = symbol {
            return outer.push(symbol, &mut decode);
        }
        outer.finish(&mut decode);
        if let Some(inner) = inner {
            inner.finish(&mut search);
        }
    }

    fn escape_start(&self) -> Option<usize> {
        self.inner.as_ref().and_then(Decoder::pending_start).or(self.outer.pending_start())
    }
}

/// The bytes that are not released yet.
#[derive(Default)]
struct Held {
    /// Each byte, with the length of the longest match that starts at it.
    bytes: VecDeque<(u8, u32)>,
    /// The position of the first of them in the stream.
    start: usize,
    /// The end of the matches that start in released bytes.
    masked_until: usize,
    ends_with_replacement: bool,
    /// The label of the first match in the stream.
    first_label: Option<u32>,
}

impl Held {
    fn end(&self) -> usize {
        self.start + self.bytes.len()
    }

    fn mask(&mut self, range: Range<usize>, label: Option<u32>) {
        self.first_label = self.first_label.or(label);
        let (_, length) = &mut self.bytes[range.start - self.start];
        *length = u32::try_from(range.len()).unwrap_or(u32::MAX).max(*length);
    }

    fn release(&mut self, until: usize, output: &mut Vec<u8>) {
        for (byte, length) in self.bytes.drain(..until - self.start) {
            self.masked_until = self.masked_until.max(self.start + length as usize);
            let is_masked = self.start < self.masked_until && byte != b'\n';
            if !is_masked {
                output.push(byte);
            } else if !self.ends_with_replacement {
                output.extend_from_slice(REPLACEMENT.as_bytes());
            }
            self.ends_with_replacement = is_masked;
            self.start += 1;
        }
    }
}

/// See the [module](self).
pub(crate) struct MaskedStream {
    /// `None` if there is nothing to mask.
    automaton: Option<Arc<Automaton>>,
    raw: Matcher,
    decodings: Vec<Decoding>,
    held: Held,
}

impl MaskedStream {
    pub(super) fn new(automaton: Option<Arc<Automaton>>) -> Self {
        Self { automaton, raw: Matcher::default(), decodings: Vec::new(), held: Held::default() }
    }

    /// Takes the next bytes, and appends to `output` what can be released.
    pub(crate) fn push(&mut self, bytes: &[u8], output: &mut Vec<u8>) {
        let Some(automaton) = &self.automaton.clone() else { return output.extend_from_slice(bytes) };
        for &byte in bytes {
            let start = self.held.end();
            let symbol = Symbol { byte, start, end: start + 1 };
            self.held.bytes.push_back((byte, 0));
            if begins_escape(byte) {
                self.start_decodings(byte);
            }
            self.raw.push(automaton, symbol, &mut |range, label| self.held.mask(range, label));
            for decoding in &mut self.decodings {
                decoding.push(automaton, Some(symbol), &mut self.held);
            }
            if !self.decodings.is_empty() && self.raw.is_idle() {
                self.decodings.retain(|it| !it.matcher.is_idle() || it.escape_start().is_some());
            }
        }
        let escapes = self.decodings.iter().filter_map(Decoding::escape_start);
        let pending = self.matchers().filter_map(Matcher::pending_start).chain(escapes).min();
        self.held.release(pending.unwrap_or(self.held.end()), output);
    }

    /// Appends the rest to `output`.
    pub(crate) fn finish(mut self, ending: Ending, output: &mut Vec<u8>) {
        let end = self.held.end();
        if ending == Ending::Truncated
            && let Some(start) = self.matchers().filter_map(Matcher::prefix_start).min()
        {
            self.held.mask(start..end, None);
        }
        self.end_escapes();
        self.held.release(end, output);
    }

    /// Decodes the sequences that the end of the stream completes.
    pub(super) fn end_escapes(&mut self) {
        let Some(automaton) = &self.automaton else { return };
        for decoding in &mut self.decodings {
            decoding.push(automaton, None, &mut self.held);
        }
    }

    /// The label of the first value that was found.
    pub(super) fn first_label(&self) -> Option<u32> {
        self.held.first_label
    }

    #[cfg(test)]
    pub(super) fn held_bytes(&self) -> usize {
        self.held.bytes.len()
    }

    fn start_decodings(&mut self, byte: u8) {
        for (encoding, (outer, inner)) in ENCODINGS.into_iter().enumerate() {
            let applies = outer.begins_with(byte) || inner.is_some_and(|inner| inner.begins_with(byte));
            if applies && !self.decodings.iter().any(|decoding| decoding.encoding == encoding) {
                let outer = Decoder::new(outer);
                let inner = inner.map(Decoder::new);
                self.decodings.push(Decoding { encoding, outer, inner, matcher: self.raw.clone() });
            }
        }
    }

    fn matchers(&self) -> impl Iterator<Item = &Matcher> {
        self.decodings.iter().map(|decoding| &decoding.matcher).chain([&self.raw])
    }
}

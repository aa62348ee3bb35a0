//! Renders a program's output for a terminal: each line in its final state, with its colours.
//!
//! Invariant: the result contains no control characters except tabs, line feeds and SGR sequences that this
//! module generates, and every line ends in the default style. No sequence of the input is copied to the
//! output.

use std::collections::BTreeMap;

use anstyle_parse::{Params, Parser, Perform};

use super::text_style::TextStyle;

/// A node splits lines at 16 KiB without marking it, so a piece of about this size may be continued by the
/// next one.
const SPLIT_PIECE_BYTES_MIN: usize = 15 * 1024;
const RESET: &str = "\u{1b}[0m";
const BACKSPACE: u8 = 0x08;
const ESCAPE: u8 = 0x1b;

/// The attempt and the name of the stream. Colours and unfinished sequences carry over only within one
/// source.
pub(crate) type Source = (u64, String);

/// Renders the lines of one execution, in order.
pub(crate) struct LogRenderer {
    has_colours: bool,
    streams: BTreeMap<Source, Stream>,
    /// The source and prefix of a split line that is being redrawn, such as a progress bar, and is held back
    /// until it ends.
    held: Option<(Source, String)>,
}

impl LogRenderer {
    pub(crate) fn new(has_colours: bool) -> Self {
        Self { has_colours, streams: BTreeMap::new(), held: None }
    }

    /// Takes a line without its line feed, and returns the lines that are complete, each after its `prefix`.
    pub(crate) fn push(&mut self, source: &Source, prefix: &str, text: &str) -> String {
        let is_redrawn = text.contains('\r');
        let continues = is_redrawn && self.held.as_ref().is_some_and(|(held, _)| held == source);
        let mut lines = if continues { String::new() } else { self.finish() };
        let stream = self.streams.entry(source.clone()).or_default();
        stream.feed(text);
        self.held = Some((source.clone(), prefix.to_owned()));
        if !(is_redrawn && stream.may_be_split) {
            lines += &self.finish();
        }
        lines
    }

    /// Returns the line that is held back, if there is one.
    pub(crate) fn finish(&mut self) -> String {
        let Some((source, prefix)) = self.held.take() else { return String::new() };
        let line = self.streams.entry(source).or_default().line.take(self.has_colours);
        format!("{prefix}{line}\n")
    }
}

#[derive(Default)]
struct Stream {
    parser: Parser,
    line: Line,
    /// Whether the last piece was long enough to be part of a longer line.
    may_be_split: bool,
    /// Whether the last piece ended within a control string (OSC, DCS, APC, PM or SOS).
    is_in_string: bool,
}

impl Stream {
    fn feed(&mut self, text: &str) {
        // A control string that is never terminated must not hide the rest of the log.
        if self.is_in_string && !self.may_be_split && !terminates_string(text) {
            self.parser = Parser::default();
        }
        for character in text.chars() {
            match u8::try_from(character) {
                // The parser treats C1 controls in UTF-8 as text, so it gets their 7-bit form.
                Ok(control @ 0x80..=0x9f) => self.advance(&[ESCAPE, control - 0x40]),
                _ => self.advance(character.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
        // The parser's state is private, but only a control string swallows a line feed.
        self.advance(b"\n");
        self.is_in_string = !std::mem::take(&mut self.line.saw_line_feed);
        self.may_be_split = text.len() >= SPLIT_PIECE_BYTES_MIN;
    }

    fn advance(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.parser.advance(&mut self.line, *byte));
    }
}

/// Whether a string terminator comes before any other escape sequence.
fn terminates_string(text: &str) -> bool {
    let first = text.find(['\u{7}', '\u{9c}', '\u{1b}']).map(|at| &text[at..]);
    first.is_some_and(|rest| !rest.starts_with('\u{1b}') || rest.starts_with("\u{1b}\\"))
}

/// One line of a terminal without a right margin, in which each character takes one cell.
#[derive(Default)]
struct Line {
    cells: Vec<(char, TextStyle)>,
    /// At most the number of cells.
    cursor: usize,
    /// The number of leading cells that are known to be erased, which keeps repeated erasing linear.
    erased: usize,
    style: TextStyle,
    saw_line_feed: bool,
}

impl Line {
    fn put(&mut self, character: char) {
        match self.cells.get_mut(self.cursor) {
            Some(cell) => *cell = (character, self.style),
            None => self.cells.push((character, self.style)),
        }
        self.erased = self.erased.min(self.cursor);
        self.cursor += 1;
    }

    fn erase_to_cursor(&mut self) {
        let end = self.cells.len().min(self.cursor + 1);
        self.cells[self.erased.min(end)..end].fill((' ', TextStyle::default()));
        self.erased = self.erased.max(end);
    }

    fn clear(&mut self) {
        self.cells.clear();
        (self.cursor, self.erased) = (0, 0);
    }

    /// Returns the line as text and starts the next one, in the same style.
    fn take(&mut self, has_colours: bool) -> String {
        let mut text = String::with_capacity(self.cells.len());
        for run in self.cells.chunk_by(|one, other| one.1 == other.1) {
            let characters = run.iter().map(|(character, _)| *character);
            let style = run[0].1;
            if has_colours && style != TextStyle::default() {
                text += &format!("{style}{}{RESET}", characters.collect::<String>());
            } else {
                text.extend(characters);
            }
        }
        self.clear();
        text
    }
}

impl Perform for Line {
    fn print(&mut self, character: char) {
        if !character.is_control() {
            self.put(character);
        }
    }

    fn execute(&mut self, byte: u8) {
        match byte {
            b'\t' => self.put('\t'),
            b'\r' => self.cursor = 0,
            b'\n' => self.saw_line_feed = true,
            BACKSPACE => self.cursor = self.cursor.saturating_sub(1),
            _ => {}
        }
    }

    fn csi_dispatch(&mut self, parameters: &Params, intermediates: &[u8], is_truncated: bool, action: u8) {
        if is_truncated || !intermediates.is_empty() {
            return;
        }
        let first = parameters.iter().flatten().next().copied().unwrap_or(0);
        match (action, first) {
            (b'm', _) => self.style.apply(parameters),
            (b'K', 0) => self.cells.truncate(self.cursor),
            (b'K', 1) => self.erase_to_cursor(),
            (b'K', 2) => self.clear(),
            // Node.js programs move to the first column instead of writing a carriage return.
            (b'G', 0 | 1) => self.cursor = 0,
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn render(pieces: &[&str], has_colours: bool) -> String {
        let mut renderer = LogRenderer::new(has_colours);
        let source = (1, "stdout".to_owned());
        let lines: String = pieces.iter().map(|piece| renderer.push(&source, "", piece)).collect();
        lines + &renderer.finish()
    }

    #[test]
    fn a_line_is_shown_in_its_final_state() {
        for (written, shown) in [
            ("10 %\r50 %\r100 %", "100 %"),
            ("größer\rab", "abößer"),
            ("downloading\r\x1b[Kdone", "done"),
            ("downloading\x1b[2K\x1b[1Gdone", "done"),
            ("abcd\x08\x08\x1b[1K", "   d"),
            ("\x08|\x08/\x08ok\tthen\r", "ok\tthen"),
        ] {
            assert_eq!(render(&[written], true), format!("{shown}\n"), "{written:?}");
        }
    }

    #[test]
    fn other_control_sequences_are_dropped() {
        let strings = ["\x1b]0;title\x07", "\x1b]52;c;eA==\x1b\\", "\x1bP$qm\x1b\\", "\x1b_G\x1b\\"];
        let others = ["\x1b[2J", "\x1b[?1049h", "\x1b[>4;2m", "\x1b[8m", "\x1bc", "\x1b(0", "\x07\x0e\x7f\0"];
        for sequence in strings.iter().chain(&others).chain(&["\u{9b}2J", "\u{9d}0;title\u{9c}", "\u{85}"]) {
            assert_eq!(render(&[&format!("a{sequence}b")], true), "ab\n", "{sequence:?}");
            for (at, _) in sequence.char_indices() {
                let (start, end) = sequence.split_at(at);
                assert_eq!(render(&[&format!("a{start}"), &format!("{end}b")], true), "a\nb\n", "{start:?}");
            }
        }
    }

    #[test]
    fn an_unterminated_string_hides_only_the_rest_of_its_line() {
        assert_eq!(render(&["a\x1b]0;title", "error: \x1b[0mdisk full"], true), "a\nerror: disk full\n");
        let long = "x".repeat(16 * 1024);
        assert_eq!(render(&[&format!("a\x1b]52;c;{long}"), &long, "x\x07b"], true), "a\n\nb\n");
    }

    #[test]
    fn colours_carry_over_within_a_stream_and_end_with_each_line() {
        let pieces = ["\x1b[1;31mone", "two\x1b[22;39m \x1b[38;5;208;48:2::1:2:3mthree"];
        let shown = "\x1b[1;31mone\x1b[0m\n\x1b[1;31mtwo\x1b[0m \x1b[38;5;208;48;2;1;2;3mthree\x1b[0m\n";
        assert_eq!(render(&pieces, true), shown);
        assert_eq!(render(&pieces, false), "one\ntwo three\n");
        let mut renderer = LogRenderer::new(true);
        renderer.push(&(1, "stdout".into()), "", "\x1b[31m");
        assert_eq!(renderer.push(&(1, "stderr".into()), "> ", "plain"), "> plain\n");
        assert_eq!(renderer.push(&(2, "stdout".into()), "> ", "plain"), "> plain\n");
    }

    #[test]
    fn a_progress_bar_that_the_node_split_is_one_line() {
        let bar: String = (0..=4_000).map(|done| format!("\r{done:>4} of 4000")).collect();
        let pieces = [&bar[..17_000], &bar[17_000..34_000], &bar[34_000..]];
        assert_eq!(render(&pieces, true), "4000 of 4000\n");
        assert_eq!(render(&[&bar, "done"], true), "4000 of 4000\ndone\n");
    }

    proptest! {
        #[test]
        fn no_control_character_survives_without_colours(
            pieces in prop::collection::vec("[\\x00-\\x09\\x0b-\\x1f\\x7f-\\x9f\\x1b\\[\\]0-9;:mKGPÜ\\\\]{0,60}", 1..6)
        ) {
            let shown = render(&pieces.iter().map(String::as_str).collect::<Vec<_>>(), false);
            prop_assert!(shown.chars().all(|found| !found.is_control() || matches!(found, '\n' | '\t')));
            prop_assert_eq!(shown.matches('\n').count(), pieces.len());
        }
    }
}

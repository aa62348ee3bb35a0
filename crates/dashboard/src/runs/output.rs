//! Renders program output as a terminal would: colours and overwritten lines.

use anstyle_parse::{Params, Parser, Perform};
use escapement_service::context::read_models::OutputLine;

use crate::context::formatting::DisplayTime;
use crate::context::paging::{cut_text, html_bytes};
use crate::context::zone::Zone;

/// The HTML of a line in an excerpt.
const LINE_BYTES_MAX: usize = 1_000;
const SPAN_MARKUP_BYTES: usize = 24;

/// The beginning of a line of output.
pub(crate) struct Line {
    pub(crate) at: DisplayTime,
    pub(crate) pieces: Vec<StyledSpan>,
}

/// A span of text in one colour.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StyledSpan {
    /// A CSS class, or empty.
    pub(crate) tone: &'static str,
    pub(crate) is_bold: bool,
    pub(crate) text: String,
}

impl Line {
    pub(crate) fn of(line: &OutputLine, zone: Zone) -> Self {
        let mut pieces = pieces(&line.text);
        let mut remaining = LINE_BYTES_MAX;
        let last = pieces.iter_mut().position(|piece| {
            let is_cut = cut_text(&mut piece.text, remaining);
            remaining = remaining.saturating_sub(html_bytes(&piece.text) + SPAN_MARKUP_BYTES);
            is_cut
        });
        pieces.truncate(last.map_or(usize::MAX, |last| last + 1));
        if line.stream == escapement_service::context::read_models::LineStream::System {
            pieces.iter_mut().for_each(|piece| piece.tone = "a8");
        }
        Self { at: zone.clock(line.at), pieces }
    }
}

/// Splits text at its colour codes (ECMA-48, 8.3.117) and drops other control sequences.
pub(crate) fn pieces(text: &str) -> Vec<StyledSpan> {
    // A carriage return restarts the line.
    let text = text.trim_end_matches(['\r', '\n']);
    let text = text.rsplit('\r').next().unwrap_or_default();
    let mut parser: Parser = Parser::default();
    let mut splitter = Splitter::default();
    for byte in text.bytes() {
        parser.advance(&mut splitter, byte);
    }
    splitter.start_piece("", false);
    splitter.finished
}

/// Collects the text between SGR sequences.
#[derive(Default)]
struct Splitter {
    finished: Vec<StyledSpan>,
    current: StyledSpan,
}

impl Splitter {
    fn start_piece(&mut self, tone: &'static str, is_bold: bool) {
        let previous =
            std::mem::replace(&mut self.current, StyledSpan { tone, is_bold, text: String::new() });
        if !previous.text.is_empty() {
            self.finished.push(previous);
        }
    }
}

impl Perform for Splitter {
    fn print(&mut self, character: char) {
        if !character.is_control() {
            self.current.text.push(character);
        }
    }

    fn execute(&mut self, byte: u8) {
        if byte == b'\t' {
            self.current.text.push('\t');
        }
    }

    fn csi_dispatch(&mut self, parameters: &Params, intermediates: &[u8], is_truncated: bool, action: u8) {
        if action != b'm' || is_truncated || !intermediates.is_empty() {
            return;
        }
        let StyledSpan { mut tone, mut is_bold, .. } = self.current;
        for parameter in parameters {
            match parameter.first().copied().unwrap_or(0) {
                0 => (tone, is_bold) = ("", false),
                1 => is_bold = true,
                2 | 90 | 37 => tone = "a8",
                22 => is_bold = false,
                31 | 91 => tone = "a1",
                32 | 92 => tone = "a2",
                33 | 93 => tone = "a3",
                34 | 94 => tone = "a4",
                35 | 95 => tone = "a5",
                36 | 96 => tone = "a6",
                39 => tone = "",
                _ => {}
            }
        }
        self.start_piece(tone, is_bold);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn piece(tone: &'static str, is_bold: bool, text: &str) -> StyledSpan {
        StyledSpan { tone, is_bold, text: text.into() }
    }

    #[test]
    fn colours_are_kept_and_other_sequences_dropped() {
        let text = "\u{1b}[2J\u{1b}[1;31mFAILED\u{1b}[0m in 3 s\u{1b}]";
        assert_eq!(pieces(text), [piece("a1", true, "FAILED"), piece("", false, " in 3 s")]);
        assert_eq!(pieces("10 %\r50 %\r100 %\r\n"), [piece("", false, "100 %")]);
        assert_eq!(pieces("ä\u{1b}ü\u{1b}"), [piece("", false, "ä")], "a letter of two bytes");
        assert!(pieces("").is_empty());
    }

    #[test]
    fn a_hyperlink_shows_only_its_text() {
        let text = "see\t\u{1b}]8;;https://example.com\u{7}the report\u{1b}]8;;\u{1b}\\\u{1b}(B.";
        assert_eq!(pieces(text), [piece("", false, "see\tthe report.")]);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn the_cost_of_a_mebibyte_of_control_sequences_is_bounded() {
        use escapement_cost::{Budget, Generator, check};
        let input = |generator: &mut Generator| {
            let parts =
                ["\u{1b}[1;31m", "\u{1b}[", "\u{1b}", ";;;;;;;;;;;;;;;;", "\u{1b}[mtext of one colour"];
            generator.items(1 << 20, |generator| parts[generator.below(parts.len())].into())
        };
        check(Budget::new(2_400, 24), input, |text| assert!(pieces(text).len() > 10_000));
    }
}

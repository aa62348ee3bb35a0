//! Searches a line of output and renders it as HTML, with colours, links and marked matches.

use std::ops::Range;

use askama::filters::{Escaper as _, Html};
use escapement_service::context::read_models::{LineStream, OutputLine};

use crate::runs::output::{StyledSpan, pieces};

/// Escaping and colours multiply the size of a line, and one line must not fill a page.
const LINE_HTML_BYTES_MAX: usize = 20 * 1024;
/// Longer words are rendered in parts, so that the limit is checked within them.
const WORD_BYTES_MAX: usize = 1024;
const CUT_NOTICE: &str = "<span class=\"a8\"> … (the download has the rest of this line)</span>";

/// Converts to lower case where that keeps byte offsets valid for the original.
pub(super) fn fold_case(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    let lower = |letter: char| letter.to_lowercase().next().filter(|it| it.len_utf8() == letter.len_utf8());
    text.chars().map(|letter| lower(letter).unwrap_or(letter)).collect()
}

fn folded_text(spans: &[StyledSpan]) -> String {
    fold_case(&spans.iter().map(|span| span.text.as_str()).collect::<String>())
}

/// Whether the visible text of a line contains a case-folded needle.
pub(super) fn contains(text: &str, needle: &str) -> bool {
    let has_controls = text.contains('\u{1b}') || text.contains('\r');
    let visible = if has_controls { folded_text(&pieces(text)) } else { fold_case(text) };
    visible.contains(needle)
}

/// Renders a line, escaped. `needle` is case-folded, or empty.
pub(super) fn html(line: &OutputLine, needle: &str) -> String {
    let spans = pieces(&line.text);
    let mut matches: Vec<Range<usize>> = Vec::new();
    if !needle.is_empty() {
        matches.extend(folded_text(&spans).match_indices(needle).map(|(at, _)| at..at + needle.len()));
    }
    let mut html = String::new();
    let mut offset = 0;
    for span in &spans {
        let tone = if line.stream == LineStream::System { "a8" } else { span.tone };
        let tag = if span.is_bold { Some("b") } else { (!tone.is_empty()).then_some("span") };
        if let Some(tag) = tag {
            html.extend(["<", tag, " class=\"", tone, "\">"]);
        }
        let mut rest = span.text.as_str();
        while !rest.is_empty() && html.len() < LINE_HTML_BYTES_MAX {
            let next_match = matches.get(matches.partition_point(|found| found.end <= offset));
            let is_marked = next_match.is_some_and(|found| found.start <= offset);
            let length = match next_match {
                Some(found) if is_marked => found.end - offset,
                Some(found) => found.start - offset,
                None => rest.find([' ', '\t', '"', '\'', '<', '>', '(']).unwrap_or(rest.len()).max(1),
            };
            let (word, after) = rest.split_at(boundary_before(rest, length.min(WORD_BYTES_MAX)));
            if is_marked {
                html.extend(["<mark>", &escaped(word), "</mark>"]);
            } else if needle.is_empty() && length <= WORD_BYTES_MAX && is_url(word) {
                let (url, punctuation) =
                    word.split_at(word.trim_end_matches(['.', ',', ';', ':', ')']).len());
                let url = escaped(url);
                html.extend(["<a rel=\"noreferrer\" href=\"", &url, "\">", &url, "</a>", punctuation]);
            } else {
                html.push_str(&escaped(word));
            }
            offset += word.len();
            rest = after;
        }
        if let Some(tag) = tag {
            html.extend(["</", tag, ">"]);
        }
        if !rest.is_empty() {
            return html + CUT_NOTICE;
        }
    }
    html
}

/// The last character boundary at or before an offset.
pub(super) fn boundary_before(text: &str, offset: usize) -> usize {
    (0..=offset.min(text.len())).rfind(|at| text.is_char_boundary(*at)).unwrap_or(0)
}

fn is_url(word: &str) -> bool {
    word.starts_with("https://") || word.starts_with("http://")
}

fn escaped(text: &str) -> String {
    let mut html = String::new();
    Html.write_escaped_str(&mut html, text).map(|()| html).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use escapement_base::timestamp::Timestamp;

    use super::*;

    fn rendered(text: &str, needle: &str) -> String {
        html(
            &OutputLine { attempt: 1, at: Timestamp(0), stream: LineStream::Stdout, text: text.into() },
            needle,
        )
    }

    #[test]
    fn a_match_ignores_case_and_spans_colours() {
        let text = "İ \u{1b}[31mÄR\u{1b}[0mger <";
        assert!(contains(text, "ärger") && !contains(text, "31m"));
        assert_eq!(
            rendered(text, "ärger"),
            "İ <span class=\"a1\"><mark>ÄR</mark></span><mark>ger</mark> &#60;"
        );
    }

    #[test]
    fn only_web_addresses_become_links() {
        assert_eq!(
            rendered("(http://a.example/). file:///b", ""),
            "(<a rel=\"noreferrer\" href=\"http://a.example/\">http://a.example/</a>). file:///b"
        );
    }

    #[test]
    fn a_huge_line_is_cut_with_a_notice() {
        for needle in ["", "€"] {
            let html = rendered(&"&&€".repeat(50_000), needle);
            assert!(html.len() < 30_000 && html.ends_with(CUT_NOTICE), "{}", html.len());
        }
    }
}

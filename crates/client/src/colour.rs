//! Colours status words on a terminal, so that failures stand out.
//!
//! `NO_COLOR` disables colours (no-color.org). Only whole words are coloured, so columns stay aligned.

use std::io::IsTerminal as _;

const RED: &str = "\u{1b}[31m";
const GREEN: &str = "\u{1b}[32m";
const YELLOW: &str = "\u{1b}[33m";
const PLAIN: &str = "\u{1b}[0m";

/// Whether standard output is a terminal with colours enabled.
pub fn is_enabled() -> bool {
    let is_set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    std::io::stdout().is_terminal() && !is_set("NO_COLOR") && std::env::var("TERM").as_deref() != Ok("dumb")
}

fn colour_of(word: &str) -> Option<&'static str> {
    Some(match word {
        "failed" | "timed_out" | "lost" | "missed" | "open" | "down" => RED,
        "succeeded" | "active" | "ready" | "leader" | "closed" => GREEN,
        "running" | "retrying" | "queued" | "paused" | "cancelled" | "skipped" | "half_open" => YELLOW,
        _ => return None,
    })
}

/// Returns a text with the states in it coloured.
pub fn coloured(text: &str) -> String {
    let words = text.split_inclusive(char::is_whitespace).map(|piece| {
        let word = piece.trim_end();
        let colour = colour_of(word);
        colour.map_or_else(
            || piece.to_owned(),
            |colour| format!("{colour}{word}{PLAIN}{}", &piece[word.len()..]),
        )
    });
    words.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_words_are_coloured() {
        assert_eq!(coloured("a  failed  failed-over\n"), "a  \u{1b}[31mfailed\u{1b}[0m  failed-over\n");
        assert_eq!(coloured("STATUS\n"), "STATUS\n");
    }
}

//! Standard output and standard error, guarded against control characters in text that other users wrote.
//!
//! Invariant: a terminal receives no control character through this module except tabs and line ends; the
//! others are shown as escapes. Pipes and files receive every byte unchanged.

use std::io::{self, IsTerminal, Write};

/// Returns the stream, with control characters escaped if it is a terminal.
pub fn guarded(stream: impl Write + IsTerminal + 'static) -> Box<dyn Write> {
    if stream.is_terminal() {
        Box::new(Escaping { terminal: stream, line: Vec::new() })
    } else {
        Box::new(stream)
    }
}

/// Escapes all control characters except tabs and line ends.
pub fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for (at, character) in text.char_indices() {
        match character {
            '\n' | '\t' => escaped.push(character),
            '\r' if text[at..].starts_with("\r\n") => escaped.push(character),
            '\0'..='\u{1f}' => escaped.extend(character.escape_default()),
            // JSON leaves DEL and the C1 controls unescaped. In this form it stays valid.
            _ if character.is_control() => escaped.push_str(&format!("\\u{:04x}", u32::from(character))),
            _ => escaped.push(character),
        }
    }
    escaped
}

/// Escapes whole lines, so that a character or a CRLF may be split over two writes.
struct Escaping<W: Write> {
    terminal: W,
    line: Vec<u8>,
}

impl<W: Write> Write for Escaping<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let complete = bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        if complete > 0 {
            self.line.extend_from_slice(&bytes[..complete]);
            self.flush()?;
        }
        self.line.extend_from_slice(&bytes[complete..]);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        let line = std::mem::take(&mut self.line);
        self.terminal.write_all(escaped(&String::from_utf8_lossy(&line)).as_bytes())?;
        self.terminal.flush()
    }
}

impl<W: Write> Drop for Escaping<W> {
    fn drop(&mut self) {
        // There is nowhere to report that the terminal is gone.
        let _ = self.flush();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped_however_the_text_is_split() {
        let text = "ä\tb\r\n\u{1b}[2J\u{9b}2J\rend\r";
        for size in 1..=text.len() {
            let mut shown = Vec::new();
            let mut writer = Escaping { terminal: &mut shown, line: Vec::new() };
            text.as_bytes().chunks(size).for_each(|chunk| writer.write_all(chunk).expect("memory"));
            drop(writer);
            assert_eq!(String::from_utf8_lossy(&shown), "ä\tb\r\n\\u{1b}[2J\\u009b2J\\rend\\r");
        }
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let value = serde_json::json!({ "error": "\u{1b}\u{7f}\u{9b}\r" });
        let shown = escaped(&value.to_string());
        assert!(!shown.contains(char::is_control), "{shown:?}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&shown).expect("JSON"), value);
    }
}

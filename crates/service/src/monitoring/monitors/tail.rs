//! The end of a job's output, where its error usually is.

use super::pings::PING_BODY_BYTES_MAX;

/// The most continuation bytes of a UTF-8 character.
const CONTINUATION_BYTES_MAX: usize = 3;

/// The last [`PING_BODY_BYTES_MAX`] bytes of a stream.
#[derive(Debug, Default)]
pub struct OutputTail(Vec<u8>);

impl OutputTail {
    /// Appends bytes, and drops the oldest ones.
    pub fn push(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(&bytes[bytes.len().saturating_sub(PING_BODY_BYTES_MAX)..]);
        if self.0.len() > 2 * PING_BODY_BYTES_MAX {
            self.0.drain(..self.0.len() - PING_BODY_BYTES_MAX);
        }
    }

    /// The bytes as text, without a character that was cut. Invalid UTF-8 becomes U+FFFD.
    #[must_use]
    pub fn text(&self) -> String {
        let bytes = &self.0[self.0.len().saturating_sub(PING_BODY_BYTES_MAX)..];
        let cut = bytes.iter().take(CONTINUATION_BYTES_MAX).take_while(|byte| **byte & 0xc0 == 0x80).count();
        String::from_utf8_lossy(&bytes[cut..]).into_owned()
    }

    /// This text, and then the text of `last` from a new line on. If they exceed [`PING_BODY_BYTES_MAX`],
    /// neither is cut to less than about half of it.
    #[must_use]
    pub fn followed_by(&self, last: &Self) -> String {
        let (mut first, last) = (self.text(), last.text());
        if !first.is_empty() && !last.is_empty() && !first.ends_with('\n') {
            first.push('\n');
        }
        let last = end_of(&last, PING_BODY_BYTES_MAX - first.len().min(PING_BODY_BYTES_MAX / 2));
        [end_of(&first, PING_BODY_BYTES_MAX - last.len()), last].concat()
    }
}

/// The longest end of a text that has at most `bytes_max` bytes.
fn end_of(text: &str, bytes_max: usize) -> &str {
    (text.len().saturating_sub(bytes_max)..).find_map(|start| text.get(start..)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_streams_share_the_limit_and_keep_their_order() {
        let joined = |first: &str, last: &str| {
            OutputTail(first.as_bytes().to_vec()).followed_by(&OutputTail(last.as_bytes().to_vec()))
        };
        assert_eq!([joined("a", "b"), joined("a", ""), joined("", "b")], ["a\nb", "a", "b"]);
        let long = joined(&"€".repeat(9_000), &"e".repeat(20_000));
        assert_eq!(long, format!("{}\n{}", "€".repeat(1_706), "e".repeat(PING_BODY_BYTES_MAX / 2)));
    }

    #[test]
    fn the_end_of_a_long_output_is_kept_from_a_whole_character_on() {
        let mut tail = OutputTail::default();
        (0..20_000).for_each(|_| tail.push("€".as_bytes()));
        tail.push(b"\xff!");
        assert_eq!(tail.text(), "€".repeat((PING_BODY_BYTES_MAX - 2) / 3) + "\u{fffd}!");
    }
}

//! Headers whose lines stay within SMTP's limit, and in which no text can begin another header.
//!
//! lettre writes a list of addresses on one line, and leaves a long word or `=?` in a subject as it is.

use std::fmt::{self, Write as _};

use email_encoding::headers::writer::EmailWriter;
use email_encoding::headers::{quoted_string, rfc2047};
use lettre::message::Mailbox;
use lettre::message::header::{HeaderName, HeaderValue};

/// The longest text that is written without encoding. A line can have 998 bytes (RFC 5322, 2.1.1).
const PLAIN_BYTES_MAX: usize = 900;
/// Encoded words must end before this column (RFC 2047, 2).
const LINE_BYTES_MAX: usize = 76;

/// A header such as `To`, for at least one mailbox.
#[must_use]
pub fn mailboxes(name: &'static str, mailboxes: &[Mailbox]) -> HeaderValue {
    // lettre reads this value to find the envelope.
    let addresses: Vec<&str> = mailboxes.iter().map(|mailbox| mailbox.email.as_ref()).collect();
    header(name, addresses.join(", "), &|writer| {
        for (index, (mailbox, address)) in mailboxes.iter().zip(&addresses).enumerate() {
            if index > 0 {
                writer.write_char(',')?;
                if mailbox.name.is_some() || writer.line_len() + address.len() >= LINE_BYTES_MAX {
                    writer.new_line()?;
                }
                writer.space();
            }
            match &mailbox.name {
                Some(name) => {
                    let name = on_one_line(name);
                    if name.len() <= PLAIN_BYTES_MAX / 2 {
                        // Quoting can double the length.
                        quoted_string::encode(&name, writer)?;
                    } else {
                        rfc2047::encode(&name, writer)?;
                    }
                    writer.folding().write_str(&format!(" <{address}>"))?;
                }
                None => writer.write_str(address)?,
            }
        }
        Ok(())
    })
}

/// The subject, with a space for each line break.
#[must_use]
pub fn subject(text: &str) -> HeaderValue {
    let text = on_one_line(text);
    let is_printable = text.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    let is_plain = is_printable && !text.contains("=?") && text.len() <= PLAIN_BYTES_MAX;
    header("Subject", text.clone(), &|writer| {
        if is_plain { writer.write_str(&text) } else { rfc2047::encode(&text, writer) }
    })
}

/// Suppresses out-of-office replies (RFC 3834).
#[must_use]
pub fn auto_submitted() -> HeaderValue {
    HeaderValue::new(HeaderName::new_from_ascii_str("Auto-Submitted"), "auto-generated".into())
}

fn on_one_line(text: &str) -> String {
    text.replace(['\r', '\n'], " ")
}

fn header(
    name: &'static str,
    raw: String,
    encode: &dyn Fn(&mut EmailWriter<'_>) -> fmt::Result,
) -> HeaderValue {
    let mut encoded = String::new();
    // Writing to a string cannot fail.
    let _ = encode(&mut EmailWriter::new(&mut encoded, name.len() + ": ".len(), 0, false));
    HeaderValue::dangerous_new_pre_encoded(HeaderName::new_from_ascii_str(name), raw, encoded)
}

#[cfg(test)]
mod tests {
    use lettre::message::header::Headers;

    use super::*;

    #[test]
    fn any_text_stays_one_header_of_short_ascii_lines() {
        for text in
            ["a\r\nBcc: eve@example.com", "\n\nbody", "\0\u{85}", &"x".repeat(2_000), &"語 ".repeat(500)]
        {
            let plain = Mailbox::new(None, "ann@example.com".parse().expect("valid"));
            let named = Mailbox { name: Some(text.into()), ..plain.clone() };
            for value in [subject(text), mailboxes("To", &vec![plain; 100]), mailboxes("To", &vec![named; 3])]
            {
                let mut headers = Headers::new();
                headers.insert_raw(value);
                let written = headers.to_string();
                for (index, line) in written.trim_end().split("\r\n").enumerate() {
                    let is_printable = line.bytes().all(|byte| matches!(byte, b' '..=b'~'));
                    assert!(
                        is_printable && line.len() <= 998 && line.starts_with(' ') == (index > 0),
                        "{written}"
                    );
                }
            }
        }
    }
}

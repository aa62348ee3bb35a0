//! Turns the inputs of `mail` into an envelope and an encoded message, before any server is contacted.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;

use escapement_smtp::headers;
use lettre::Address;
use lettre::message::header::{self, ContentTransferEncoding, ContentType, Headers};
use lettre::message::{Mailbox, MultiPart, SinglePart, SinglePartBuilder};

use crate::attempt::Failure;
use crate::inputs::Inputs;

/// The size of all attachments together. The mail is built in memory, and few servers accept even half of this.
const ATTACHMENTS_BYTES_MAX: u64 = 128 * 1024 * 1024;

pub(super) struct Message {
    pub(super) sender: Address,
    /// The addresses of `to`, `cc` and `bcc`, each once.
    pub(super) recipients: Vec<Mailbox>,
    pub(super) content: Vec<u8>,
}

impl Message {
    pub(super) fn compose(inputs: &Inputs, execution_id: &str) -> Result<Self, Failure> {
        let from = read_mailbox("from", &inputs.text("from")?)?;
        let mut head = Headers::new();
        head.insert_raw(headers::mailboxes("From", std::slice::from_ref(&from)));

        let mut recipients: Vec<Mailbox> = Vec::new();
        for (input, header) in [("to", Some("To")), ("cc", Some("Cc")), ("bcc", None)] {
            let mut listed = Vec::new();
            for text in inputs.list(input)? {
                // An optional parameter has no address.
                if text.trim().is_empty() {
                    continue;
                }
                let mailbox = read_mailbox(input, &text)?;
                if !recipients.iter().any(|earlier| earlier.email == mailbox.email) {
                    recipients.push(mailbox.clone());
                }
                listed.push(mailbox);
            }
            if let Some(name) = header
                && !listed.is_empty()
            {
                head.insert_raw(headers::mailboxes(name, &listed));
            }
        }
        if recipients.is_empty() {
            return Err(Failure("there is no recipient: `to`, `cc` and `bcc` are empty".into()));
        }

        head.insert_raw(headers::subject(&inputs.text("subject")?));
        head.set(header::Date::now());
        // Every attempt has the same id, by which mail programs can recognise a repeated message.
        head.set(header::MessageId::from(format!("<{execution_id}@{}>", from.email.domain())));
        head.insert_raw(headers::auto_submitted());
        head.set(header::MIME_VERSION_1_0);

        // The parts begin with their `Content-Type`, which is the last header.
        let mut content = parts(inputs)?.formatted();
        content.splice(..0, head.to_string().into_bytes());
        Ok(Self { sender: from.email, recipients, content })
    }
}

fn read_mailbox(input: &str, text: &str) -> Result<Mailbox, Failure> {
    parse_mailbox(text).ok_or_else(|| {
        let text = text.escape_debug();
        Failure(format!("{input}: expected one address, such as `ann@example.com` or `Ann <ann@example.com>`, got `{text}`"))
    })
}

/// Reads `ADDRESS` or `NAME <ADDRESS>`. Unlike in a header, a name such as `Doe, Jo` needs no quotes.
fn parse_mailbox(text: &str) -> Option<Mailbox> {
    let text = text.trim();
    let (name, address) = text.strip_suffix('>').and_then(|rest| rest.split_once('<')).unwrap_or(("", text));
    let name = name.trim_end();
    // In `ann@example.com, Bob <bob@example.com>`, Ann would become a part of Bob's name, and get nothing.
    if !name.starts_with('"') && name.contains('@') && name.contains([',', ';', '\n']) {
        return None;
    }
    let name = name.trim_matches('"').trim();
    let is_special = |it: char| it.is_whitespace() || it.is_control() || "<>,;\"\\".contains(it);
    if name.contains(['"', '>']) || address.contains(is_special) {
        return None;
    }

    let (user, domain) = address.split_once('@')?;
    // In its ASCII form, a domain needs no server that offers SMTPUTF8.
    let domain =
        if domain.is_ascii() { domain.to_owned() } else { url::Host::parse(domain).ok()?.to_string() };
    let name = if name.is_empty() { None } else { Some(name.to_owned()) };
    Some(Mailbox::new(name, Address::new(user, domain).ok()?))
}

/// The text and the attachments.
fn parts(inputs: &Inputs) -> Result<MultiPart, Failure> {
    let mut text = inputs.text("body")?;
    if !text.ends_with('\n') {
        text.push('\n');
    }
    let text_type = if inputs.flag("html")? { ContentType::TEXT_HTML } else { ContentType::TEXT_PLAIN };
    let mut parts = MultiPart::mixed().singlepart(part_of(text_type).body(text.into_bytes()));

    let mut bytes_left = ATTACHMENTS_BYTES_MAX;
    for path in inputs.list("attachments")? {
        let content = read_attachment(&path, bytes_left)
            .map_err(|error| Failure(format!("cannot read the attachment `{path}`: {error}")))?;
        bytes_left -= content.len() as u64;

        let name = Path::new(&path).file_name().unwrap_or_default().to_string_lossy();
        let part =
            part_of(content_type(&name, &content)).header(header::ContentDisposition::attachment(&name));
        parts = parts.singlepart(part.body(content));
    }
    Ok(parts)
}

/// In any encoding but Base64, servers may change the ends of lines.
fn part_of(content_type: ContentType) -> SinglePartBuilder {
    SinglePart::builder().content_type(content_type).header(ContentTransferEncoding::Base64)
}

fn read_attachment(path: &str, bytes_max: u64) -> io::Result<Vec<u8>> {
    // This comes first, because opening a named pipe would block.
    match fs::metadata(path) {
        Ok(metadata) if metadata.is_file() => {}
        Ok(_) => return Err(io::Error::other("it is not a file")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let cause = if path.contains(['*', '?']) {
                "`attachments` has no wildcards, so name each file, or refer to a list of paths"
            } else {
                "steps share files only in a workspace"
            };
            return Err(io::Error::other(format!("there is no such file; {cause}")));
        }
        Err(error) => return Err(error),
    }

    let mut content = Vec::new();
    File::open(path)?.take(bytes_max + 1).read_to_end(&mut content)?;
    if content.len() as u64 > bytes_max {
        let limit = ATTACHMENTS_BYTES_MAX >> 20;
        return Err(io::Error::other(format!("the attachments can have up to {limit} MiB together")));
    }
    Ok(content)
}

/// The type that the name's extension stands for, if it is safe to declare.
fn content_type(name: &str, content: &[u8]) -> ContentType {
    const UNKNOWN: &str = "application/octet-stream";
    let guessed = mime_guess::from_path(name).first_raw().unwrap_or(UNKNOWN);
    let declared = match guessed.split('/').next() {
        Some("text") if str::from_utf8(content).is_ok() => &format!("{guessed}; charset=utf-8"),
        // Text without a charset counts as ASCII, and the other two must not be in Base64 (RFC 2045, 6.4).
        Some("text" | "message" | "multipart") => UNKNOWN,
        _ => guessed,
    };
    ContentType::parse(declared).or_else(|_| ContentType::parse(UNKNOWN)).expect("a valid content type")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mailbox_is_one_address_with_an_optional_name() {
        for (text, name, address) in [
            ("root@localhost", None, "root@localhost"),
            (" <a+b@[127.0.0.1]> ", None, "a+b@[127.0.0.1]"),
            ("Doe, Jo (Sales) <jo@example.com>", Some("Doe, Jo (Sales)"), "jo@example.com"),
            ("\"Doe, Jo @ home\"<jo@example.com>", Some("Doe, Jo @ home"), "jo@example.com"),
            ("jo@example.com <jo@example.com>", Some("jo@example.com"), "jo@example.com"),
            ("Jörg <j@müller.example>", Some("Jörg"), "j@xn--mller-kva.example"),
        ] {
            let mailbox = parse_mailbox(text).expect(text);
            assert_eq!((mailbox.name.as_deref(), mailbox.email.to_string().as_str()), (name, address));
        }
        for text in [
            "",
            "ann",
            "a@example.com, b@example.com",
            "a@example.com, B <b@example.com>",
            "A <a@example.com>, B <b@example.com>",
            "a@example.com\r\nRCPT TO:<b@example.com>",
            "<a@example.com> NOTIFY=NEVER",
        ] {
            assert_eq!(parse_mailbox(text), None, "{text}");
        }
    }

    #[test]
    fn an_empty_element_is_no_recipient() {
        let compose = |to: &str| {
            let with = serde_json::json!({ "from": "a@example.com", "to": [to], "cc": [""], "bcc": [" "] });
            Message::compose(&Inputs::of(&with), "e1")
        };
        assert_eq!(compose("b@example.com").expect("one recipient").recipients.len(), 1);
        assert!(compose("").is_err_and(|failure| failure.0.contains("no recipient")));
    }

    #[test]
    fn an_attachment_has_the_type_of_its_extension_if_that_is_safe() {
        for (name, content, expected) in [
            ("a.PDF", &b"\xff"[..], "application/pdf"),
            ("a.csv", "März".as_bytes(), "text/csv; charset=utf-8"),
            ("a.csv", b"M\xe4rz", "application/octet-stream"),
            ("a.eml", b"", "application/octet-stream"),
            ("a", b"", "application/octet-stream"),
        ] {
            assert_eq!(content_type(name, content), ContentType::parse(expected).expect(expected), "{name}");
        }
    }

    #[test]
    fn an_attachment_is_a_file_within_the_limit() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = |name: &str| format!("{}/{name}", directory.path().display());
        fs::write(path("a"), "1234").expect("written");

        assert_eq!(read_attachment(&path("a"), 4).expect("it fits"), b"1234");
        for (name, expected) in [("a", "128 MiB"), ("", "not a file"), ("b", "workspace"), ("*", "wildcards")]
        {
            let error = read_attachment(&path(name), 3).expect_err(name);
            assert!(error.to_string().contains(expected), "{error}");
        }
    }
}

//! Reads a response body of any length and keeps a prefix of it.
//!
//! A compressed body is stored decompressed. Invariant: the body is read to its end, because a target may
//! abort its work if the connection closes. Memory use is still bounded.

use std::error::Error as _;
use std::io;

use escapement_base::json::{Alteration, Json};
use escapement_base::template::first_line;
use escapement_formats::json;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::http::response::Parts;
use hyper::{Response, StatusCode, Version, header};

use super::super::items;
use super::super::mask::{Ending, Mask};
use super::super::output::Transcript;
use super::encoding::{BodyPrefix, decoded};

/// Bytes of a result that are not the body.
const RESULT_ENVELOPE_BYTES: usize = 64;

/// Bytes of a failed call's response that its error shows.
const START_BYTES: usize = 200;

/// Allowance for incompressible data, which grows when it is compressed.
const CODING_BYTES: usize = 1_024;

/// The prefix of a response body.
pub(super) struct Body {
    text: BodyPrefix,
    length: u64,
    result_bytes_max: usize,
}

impl Body {
    /// Reads a body to its end and keeps as much as fits in a result.
    pub(super) async fn read(
        response: Response<Incoming>,
        result_bytes_max: usize,
        transcript: &Transcript,
    ) -> Result<Self, hyper::Error> {
        let (head, mut body) = response.into_parts();
        let codings = head.headers.get_all(header::CONTENT_ENCODING).into_iter();
        let codings = codings.filter_map(|value| value.to_str().ok()).collect::<Vec<_>>().join(",");
        let mut bytes = Vec::new();
        let mut length = 0;
        while let Some(frame) = body.frame().await {
            let frame = match frame {
                // Many servers omit TLS's close_notify, and other clients accept that.
                Err(error) if ends_at_close(&head) && is_unexpected_eof(&error) => break,
                frame => frame?,
            };
            let Ok(chunk) = frame.into_data() else { continue };
            let capacity = result_bytes_max + CODING_BYTES - bytes.len();
            bytes.extend_from_slice(&chunk[..chunk.len().min(capacity)]);
            length += chunk.len() as u64;
        }
        let is_whole = bytes.len() as u64 == length;
        // An empty body, as for HEAD, has nothing to decode.
        let codings = if bytes.is_empty() { "" } else { &codings };
        let text = decoded(codings, BodyPrefix { bytes, is_whole }, result_bytes_max);
        let text = text.unwrap_or_else(|(raw, why)| {
            transcript.system(format!("response body stored without decoding: {why}"));
            raw
        });
        Ok(Self { text, length, result_bytes_max })
    }

    /// Stands for a body of this length that is stored elsewhere.
    pub(super) fn omitted(length: u64, result_bytes_max: usize) -> Self {
        Self { text: BodyPrefix { bytes: Vec::new(), is_whole: true }, length, result_bytes_max }
    }

    /// The body's length on the wire.
    pub(super) fn length(&self) -> u64 {
        self.length
    }

    /// The start of the body in one line, which often says why a call has failed. It is masked before it is cut.
    pub(super) fn start(&self, mask: &Mask) -> String {
        let ending = if self.text.is_whole { Ending::Complete } else { Ending::Truncated };
        let bytes = mask.bytes(self.text.bytes.clone(), ending);
        let text = String::from_utf8_lossy(&bytes);
        first_line(&Vec::from_iter(text.split_whitespace().take(START_BYTES)).join(" "), START_BYTES)
    }

    /// The body's `failed_items`, as JSON text.
    pub(super) fn failed_items(&self, transcript: &Transcript) -> Option<String> {
        if self.text.is_whole {
            return items::of_response(&self.text.bytes);
        }
        transcript.system("the response body is too large to read failed_items from");
        None
    }

    /// Returns the status and body as JSON text within the attempt's result limit. A JSON body is
    /// embedded unchanged, anything else as a string. JSON is parsed as strictly as client input, so every
    /// reader of the result can parse it.
    ///
    /// A string is masked here, before it is truncated. JSON is complete, and is masked with the result.
    pub(super) fn into_result(self, status: StatusCode, mask: &Mask) -> String {
        let status = status.as_u16();
        let capacity = self.result_bytes_max - RESULT_ENVELOPE_BYTES;
        let BodyPrefix { bytes, is_whole } = self.text;
        if bytes.is_empty() {
            return format!(r#"{{"status":{status},"body":null}}"#);
        }
        let fits = is_whole && bytes.len() <= capacity;
        if fits && let Ok(json) = json::parse(&bytes) {
            return format!(r#"{{"status":{status},"body":{}}}"#, json.text());
        }
        let masked = mask.bytes(bytes.clone(), if is_whole { Ending::Complete } else { Ending::Truncated });
        let (string, cut) = json_string(&String::from_utf8_lossy(&masked), capacity);
        let string = Json::Plain(string);
        if cut || !is_whole {
            return format!(
                r#"{{"status":{status},"body":{},"truncated":true}}"#,
                Alteration::Truncated.of(string)
            );
        }
        let body = if masked == bytes { string } else { Alteration::Masked.of(string) };
        format!(r#"{{"status":{status},"body":{body}}}"#)
    }
}

/// Whether only the closing of the connection marks the end of the body (RFC 9112, 6.3).
pub(super) fn ends_at_close(head: &Parts) -> bool {
    if head.version >= Version::HTTP_2 {
        return false;
    }
    match head.headers.get_all(header::TRANSFER_ENCODING).into_iter().next_back() {
        Some(codings) => !codings.as_bytes().to_ascii_lowercase().trim_ascii_end().ends_with(b"chunked"),
        None => !head.headers.contains_key(header::CONTENT_LENGTH),
    }
}

pub(super) fn is_unexpected_eof(error: &hyper::Error) -> bool {
    let cause = error.source().and_then(|cause| cause.downcast_ref::<io::Error>());
    cause.is_some_and(|cause| cause.kind() == io::ErrorKind::UnexpectedEof)
}

/// Returns `text` as a JSON string of at most `capacity` bytes, and whether it was truncated.
fn json_string(text: &str, capacity: usize) -> (String, bool) {
    let mut string = String::from("\"");
    for character in text.chars() {
        let encoded = serde_json::Value::from(character.to_string()).to_string();
        let inner = &encoded[1..encoded.len() - 1];
        if string.len() + inner.len() + 1 > capacity {
            string.push('"');
            return (string, true);
        }
        string.push_str(inner);
    }
    string.push('"');
    (string, false)
}

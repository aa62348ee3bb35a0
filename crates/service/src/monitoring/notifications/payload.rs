//! Builds the payload for each channel: an HTTP request or a program's input.
//!
//! Pure, except for the timestamp of a signature. If a channel supports markup, user text goes into
//! plain-text fields or is escaped. Size limits are checked on the encoded payload, because escaping can
//! multiply the size of a text.

mod pagerduty;

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use escapement_base::collecting::CollectTree as _;
use escapement_base::timestamp::Timestamp;
use escapement_domain::tasks::action::{Action, Completion, HttpAction, ProcessAction};
use hmac::{Hmac, KeyInit as _, Mac as _};
pub(super) use pagerduty::pagerduty;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::{Value, json};
use sha2::Sha256;

use super::message::{Detail, Message};

/// The largest request body of a webhook.
const WEBHOOK_BYTES_MAX: usize = 256 * 1024;
/// The largest input of a program.
const PROGRAM_INPUT_BYTES_MAX: usize = 1024 * 1024;
/// Slack's length limits for a header block and for a section block.
const SLACK_HEADER_CHARS_MAX: usize = 150;
const SLACK_SECTION_CHARS_MAX: usize = 3_000;
/// Teams accepts about 28 KB, including the envelope that it adds.
const TEAMS_BYTES_MAX: usize = 27_000;

/// The ASCII characters that the path of a URI cannot contain (RFC 3986, 3.3).
const NOT_IN_PATH: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'#')
    .add(b'%')
    .add(b'<')
    .add(b'>')
    .add(b'?')
    .add(b'[')
    .add(b'\\')
    .add(b']')
    .add(b'^')
    .add(b'`')
    .add(b'{')
    .add(b'|')
    .add(b'}');

/// Builds a CloudEvent (structured mode), signed per Standard Webhooks if there is a secret.
pub(super) fn webhook(url: String, secret: Option<&str>, message: &Message, now: Timestamp) -> Action {
    let id = message.webhook_id();
    let source = format!("/tenants/{}/notifications/{}", message.tenant, message.notification);
    let source = utf8_percent_encode(&source, NOT_IN_PATH).to_string();
    let render = |detail: &Detail| {
        let mut event = json!({
            "specversion": "1.0",
            "id": id,
            "source": source,
            "type": message.event,
            "time": message.at.to_string(),
            "datacontenttype": "application/json",
            "data": message.document(detail),
        });
        if let Some(first) = message.subjects.first().filter(|first| !first.name.is_empty()) {
            event["subject"] = first.name.as_str().into();
        }
        event.to_string()
    };
    let body = message.render_to_fit(render, |body| body.len() <= WEBHOOK_BYTES_MAX);
    let seconds = now.0.div_euclid(1_000).to_string();
    let mut headers = BTreeMap::from([
        ("Content-Type".to_owned(), "application/cloudevents+json".to_owned()),
        ("webhook-id".to_owned(), id.clone()),
        ("webhook-timestamp".to_owned(), seconds.clone()),
    ]);
    if let Some(secret) = secret {
        headers.insert("webhook-signature".into(), signature(secret, &format!("{id}.{seconds}.{body}")));
    }
    call(url, headers, body)
}

/// Decodes as the Standard Webhooks libraries do.
const LENIENT_BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// The secret is Base64 after `whsec_`, as in the Standard Webhooks libraries. Any other secret is used as
/// raw bytes. Base64 without padding is both to different verifiers, so it gets both signatures.
fn signature(secret: &str, text: &str) -> String {
    let coded = secret.strip_prefix("whsec_").unwrap_or(secret);
    let keys = match BASE64.decode(coded) {
        Ok(key) => vec![key],
        Err(_) => [secret.as_bytes().to_vec()].into_iter().chain(LENIENT_BASE64.decode(coded)).collect(),
    };
    let sign = |key: &Vec<u8>| {
        let mac = Hmac::<Sha256>::new_from_slice(key).ok()?.chain_update(text.as_bytes());
        Some(format!("v1,{}", BASE64.encode(mac.finalize().into_bytes())))
    };
    Vec::from_iter(keys.iter().filter_map(sign)).join(" ")
}

pub(super) fn slack(url: String, message: &Message) -> Action {
    let title = message.title();
    let header = message.title_within(SLACK_HEADER_CHARS_MAX);
    // Slack stores these three characters as entities, so count them as such.
    let fits = |text: &str| escape_slack(text).encode_utf16().count() <= SLACK_SECTION_CHARS_MAX;
    let text = message.render_to_fit(|detail| message.text_with(detail), fits);
    let mut blocks = vec![json!({ "type": "header", "text": plain(&header) })];
    // Slack refuses an empty text.
    if !text.is_empty() {
        blocks.push(json!({ "type": "section", "text": plain(&text) }));
    }
    if let Some(page) = message.subjects.first().map(|first| &first.url).filter(|url| !url.is_empty()) {
        let link = format!("<{}|Open in Escapement>", escape_slack(page));
        blocks.push(json!({ "type": "context", "elements": [{ "type": "mrkdwn", "text": link }] }));
    }
    // `text` is the fallback for clients without blocks and for message previews.
    json_call(url, json!({ "text": escape_slack(&title), "blocks": blocks }).to_string())
}

fn plain(text: &str) -> Value {
    json!({ "type": "plain_text", "emoji": false, "text": text })
}

/// Escapes Slack's control characters.
fn escape_slack(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

pub(super) fn teams(url: String, message: &Message) -> Action {
    // Use plain text runs, because a `TextBlock` would interpret Markdown.
    let run = |text: String, weight: &str| {
        let run = json!({ "type": "TextRun", "text": text, "weight": weight });
        json!({ "type": "RichTextBlock", "inlines": [run] })
    };
    let page = message.subjects.first().map(|first| &first.url).filter(|url| !url.is_empty());
    let open = |url: &String| json!({ "type": "Action.OpenUrl", "title": "Open in Escapement", "url": url });
    let render = |detail: &Detail| {
        let card = json!({
            "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
            "type": "AdaptiveCard",
            "version": "1.4",
            "body": [run(message.title(), "bolder"), run(message.text_with(detail), "default")],
            "actions": page.map(open).into_iter().collect::<Vec<_>>(),
        });
        let attachment = json!({ "contentType": "application/vnd.microsoft.card.adaptive", "content": card });
        json!({ "type": "message", "attachments": [attachment] }).to_string()
    };
    // Teams may measure a message after converting it to UTF-16.
    let fits = |body: &str| body.len().max(2 * body.encode_utf16().count()) <= TEAMS_BYTES_MAX;
    json_call(url, message.render_to_fit(render, fits))
}

pub(super) fn program(program: String, args: Vec<String>, message: &Message) -> Action {
    let env = [
        ("NOTIFICATION_NAME", message.notification.clone()),
        ("NOTIFICATION_EVENT", message.event.clone()),
        ("NOTIFICATION_ID", message.id.clone()),
        ("NOTIFICATION_TITLE", message.title()),
    ];
    let mut action = ProcessAction::new(program);
    action.args = args;
    action.env = env.into_iter().map(|(name, value)| (name.to_owned(), value)).collect_tree();
    action.stdin = Some(message.document_within(PROGRAM_INPUT_BYTES_MAX));
    Action::Process(action)
}

fn json_call(url: String, body: String) -> Action {
    let headers = BTreeMap::from([("Content-Type".to_owned(), "application/json".to_owned())]);
    call(url, headers, body)
}

fn call(url: String, headers: BTreeMap<String, String>, body: String) -> Action {
    let completion = Completion::Response;
    Action::Http(HttpAction {
        junit: false,
        secrets_in_artifacts: Vec::new(),
        method: "POST".into(),
        url,
        headers,
        body: Some(body),
        completion,
    })
}

#[cfg(test)]
mod tests;

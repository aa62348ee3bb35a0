//! Reads the JSON, the delivery id and the event type of a webhook, which each sender has in its own place.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::json::Json;
use escapement_domain::messages::record::Hash;
use escapement_domain::starts::hook::{Hook, Verification};
use escapement_formats::json;
use escapement_formats::text::trim_bom;
use escapement_security::webhook::WebhookRequest;

use super::delivery::DeliveryError;
use super::input::{SENDER_BYTES_MAX, TYPE_BYTES_MAX};
use crate::tasks::redaction::is_credential_name;

const DELIVERY_ID_BYTES_MAX: usize = 256;
const FORM: &str = "application/x-www-form-urlencoded";

/// The content of a delivery.
pub(super) struct Message {
    pub(super) body: Json,
    pub(super) body_digest: Hash,
    pub(super) delivery_id: Option<String>,
    pub(super) sender_type: Option<String>,
}

impl Message {
    pub(super) fn read(verify: Verification, request: WebhookRequest<'_>) -> Result<Self, DeliveryError> {
        let mut body = body_of(request)?;
        if matches!(verify, Verification::Slack(_)) {
            drop_slack_credentials(&mut body);
        }
        let body_digest = Hash::of(request.body);
        let header = |name: &str| request.header(name).map(str::to_owned);
        let field = |pointer: &str| match body.at(pointer) {
            Some(Json::Text(text)) if !text.is_empty() => Some(text.clone()),
            _ => None,
        };
        let usual_id = || request.standard_id().map(str::to_owned).or_else(|| header("Idempotency-Key"));
        let (delivery_id, sender_type) = match verify {
            Verification::Github => (header("X-GitHub-Delivery"), header("X-GitHub-Event")),
            Verification::Gitlab => {
                // Events that one webhook causes in turn share this UUID, so it does not identify a delivery.
                let older_id = || Some(format!("{}/{body_digest}", header("X-Gitlab-Event-UUID")?));
                (usual_id().or_else(older_id), field("/object_kind").or_else(|| field("/event_name")))
            }
            Verification::Bitbucket(_) => {
                (header("X-Request-UUID").or_else(|| header("X-Request-Id")), header("X-Event-Key"))
            }
            Verification::Slack(_) => {
                let command = || field("/command").map(|command| command.trim_start_matches('/').to_owned());
                (
                    field("/event_id").or_else(|| field("/trigger_id")),
                    field("/event/type").or_else(command).or_else(|| field("/type")),
                )
            }
            Verification::Stripe => (field("/id"), field("/type")),
            Verification::Standard => (usual_id(), field("/type")),
            // The body can be anything, so its `type` may be no event type at all.
            Verification::None => (usual_id(), field("/type").filter(|text| is_line(text, TYPE_BYTES_MAX))),
        };
        check_line("delivery id", delivery_id.as_deref(), DELIVERY_ID_BYTES_MAX)?;
        check_line("event type", sender_type.as_deref(), TYPE_BYTES_MAX)?;
        Ok(Self { body, body_digest, delivery_id, sender_type })
    }
}

/// Everyone who reads events would see them. A `response_url` lets its holder post in the channel.
fn drop_slack_credentials(value: &mut Json) {
    match value {
        Json::Object(fields) => {
            let is_credential = |name: &str| name == "response_url" || is_credential_name(name);
            fields.retain(|name, value| !(matches!(value, Json::Text(_)) && is_credential(name)));
            fields.values_mut().for_each(drop_slack_credentials);
        }
        Json::List(elements) => elements.iter_mut().for_each(drop_slack_credentials),
        Json::Text(_) | Json::Plain(_) => {}
    }
}

/// The subject of the person who caused a delivery, if the hook names the field.
pub(super) fn subject_of(hook: &Hook, body: &Json) -> Result<Option<Arc<str>>, DeliveryError> {
    let Some(pointer) = &hook.sender else { return Ok(None) };
    // Without a name, its author could approve the run.
    let name = match body.at(pointer) {
        Some(Json::Text(name) | Json::Plain(name))
            if !name.is_empty() && body.at(pointer) != Some(&Json::null()) =>
        {
            name
        }
        _ => {
            return Err(DeliveryError::invalid(format!(
                "the body has no name at `{pointer}`, the hook's `sender`"
            )));
        }
    };
    check_line("sender's name", Some(name), SENDER_BYTES_MAX)?;
    Ok(Some(hook.subjects.get(name).unwrap_or(name).as_str().into()))
}

/// The fields of a form as strings. A field that is repeated becomes a list.
fn form(body: &[u8]) -> Json {
    let mut fields = BTreeMap::new();
    for (name, value) in url::form_urlencoded::parse(body) {
        let value = Json::Text(value.into_owned());
        let value = match fields.remove(&*name) {
            Some(Json::List(mut values)) => {
                values.push(value);
                Json::List(values)
            }
            Some(first) => Json::List(vec![first, value]),
            None => value,
        };
        fields.insert(name.into_owned(), value);
    }
    Json::Object(fields)
}

fn is_line(text: &str, bytes_max: usize) -> bool {
    text.len() <= bytes_max && !text.contains(char::is_control)
}

fn check_line(what: &str, text: Option<&str>, bytes_max: usize) -> Result<(), DeliveryError> {
    if text.is_none_or(|text| is_line(text, bytes_max)) {
        return Ok(());
    }
    Err(DeliveryError::invalid(format!(
        "the {what} must have at most {bytes_max} bytes and no control characters"
    )))
}

fn body_of(request: WebhookRequest<'_>) -> Result<Json, DeliveryError> {
    if request.body.is_empty() {
        return Ok(Json::null());
    }
    // GitHub's form encoding. No JSON text begins like this, so the content type is not needed.
    let text = match request.body.strip_prefix(b"payload=") {
        Some(_) => url::form_urlencoded::parse(request.body).next().map(|(_, value)| value),
        None => std::str::from_utf8(request.body).ok().map(Cow::Borrowed),
    };
    if let Some(body) = text.as_deref().and_then(|text| Json::parse(trim_bom(text))) {
        return Ok(body);
    }
    // curl labels everything as a form, also JSON with a mistake.
    let is_form = request.header("Content-Type").is_some_and(|it| it.to_ascii_lowercase().starts_with(FORM));
    let is_json = text.as_deref().is_some_and(|text| text.trim_start().starts_with(['{', '[', '"']));
    if is_form && !is_json && request.body.contains(&b'=') {
        return Ok(form(request.body));
    }
    // The strict parser also refuses JSON that senders may produce, but it can locate an error.
    Err(match json::parse(text.as_deref().map_or(request.body, str::as_bytes)) {
        Err(error) => DeliveryError::Malformed(error),
        Ok(_) => DeliveryError::invalid("the body is not JSON".into()),
    })
}

#[cfg(test)]
mod tests {
    use escapement_base::codec::Since;

    use super::*;

    #[test]
    fn the_id_of_svix_identifies_a_delivery() {
        let request = WebhookRequest { headers: &[("Idempotency-Key", "b"), ("svix-id", "a")], body: b"{}" };
        for verify in [Verification::Standard, Verification::None] {
            let message = Message::read(verify, request).expect("valid");
            assert_eq!(message.delivery_id.as_deref(), Some("a"));
        }
    }

    #[test]
    fn slacks_credentials_are_dropped_at_any_depth() {
        for (sent, kept) in [
            ("token=x&response_url=x&text=hi", r#"{"text":"hi"}"#),
            (
                r#"{"event":{"bot_access_token":"x","interactor":{"secret":"x"}}}"#,
                r#"{"event":{"interactor":{}}}"#,
            ),
            (r#"payload={"response_urls":[{"response_url":"x","id":1}]}"#, r#"{"response_urls":[{"id":1}]}"#),
        ] {
            let request = WebhookRequest { headers: &[("Content-Type", FORM)], body: sent.as_bytes() };
            let message = Message::read(Verification::Slack(Since), request).expect("valid");
            assert_eq!(message.body.to_string(), kept);
        }
    }
}

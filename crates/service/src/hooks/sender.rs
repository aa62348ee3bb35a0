//! Reads the JSON, the delivery id and the event type of a webhook, which each sender has in its own place.

use std::borrow::Cow;

use escapement_domain::hook::Verification;
use escapement_domain::json::Json;
use escapement_domain::record::Hash;
use escapement_formats::json;
use escapement_security::webhook::WebhookRequest;

use super::delivery::DeliveryError;
use super::input::TYPE_BYTES_MAX;

const DELIVERY_ID_BYTES_MAX: usize = 256;

/// The content of a delivery.
pub(super) struct Message {
    pub(super) body: Json,
    pub(super) body_digest: Hash,
    pub(super) delivery_id: Option<String>,
    pub(super) sender_type: Option<String>,
}

impl Message {
    pub(super) fn read(verify: Verification, request: WebhookRequest<'_>) -> Result<Self, DeliveryError> {
        let body = body_of(request)?;
        let body_digest = Hash::of(request.body);
        let header = |name: &str| request.header(name).map(str::to_owned);
        let field = |pointer: &str| match body.at(pointer) {
            Some(Json::Text(text)) if !text.is_empty() => Some(text.clone()),
            _ => None,
        };
        let usual_id = || header("webhook-id").or_else(|| header("Idempotency-Key"));
        let (delivery_id, sender_type) = match verify {
            Verification::Github => (header("X-GitHub-Delivery"), header("X-GitHub-Event")),
            Verification::Gitlab => {
                // Events that one webhook causes in turn share this UUID, so it does not identify a delivery.
                let older_id = || Some(format!("{}/{body_digest}", header("X-Gitlab-Event-UUID")?));
                (usual_id().or_else(older_id), field("/object_kind").or_else(|| field("/event_name")))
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
    if let Some(body) = text.as_deref().and_then(|text| Json::parse(text.trim_start_matches('\u{feff}'))) {
        return Ok(body);
    }
    // The strict parser also refuses JSON that senders may produce, but it can locate an error.
    Err(match json::parse(text.as_deref().map_or(request.body, str::as_bytes)) {
        Err(error) => DeliveryError::Malformed(error),
        Ok(_) => DeliveryError::invalid("the body is not JSON".into()),
    })
}

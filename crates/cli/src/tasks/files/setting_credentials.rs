//! Credentials in the channels of a notification that is exported or applied.
//!
//! The node returns `***` for a credential, and keeps the stored one when it receives `***`. This module
//! predicts what the node will keep, without knowing the values.

use escapement_base::timestamp::Span;
use escapement_security::secrets_named;
use escapement_service::monitoring::notifications::{Channel, Escalation, Routing};
use serde_json::{Value, json};

const MASK: &str = "***";
/// Stands for a credential that the node has. No file can contain it, because of the control character.
const STORED: &str = "\u{1}stored";

/// The channels of a notification, with their JSON Pointers.
fn channels(notification: &mut Value) -> Vec<(String, &mut Value)> {
    let mut found = Vec::new();
    for (name, value) in notification.as_object_mut().into_iter().flatten() {
        match (name.as_str(), value) {
            ("channel", channel) => found.push(("/channel".to_owned(), channel)),
            ("escalate", Value::Array(steps)) => {
                let steps = steps.iter_mut().enumerate();
                found.extend(steps.filter_map(|(step, fields)| {
                    Some((format!("/escalate/{step}/channel"), fields.get_mut("channel")?))
                }));
            }
            _ => {}
        }
    }
    found
}

/// Whether a notification has an email channel.
pub(crate) fn sends_mail(notification: &Value) -> bool {
    channels(&mut notification.clone()).iter().any(|(_, channel)| channel["type"] == "email")
}

/// The strings in the channels that contain a mask, with their JSON Pointers.
fn masks(notification: &mut Value) -> Vec<(String, &mut String)> {
    let mut found = Vec::new();
    for (pointer, channel) in channels(notification) {
        for (name, value) in channel.as_object_mut().into_iter().flatten() {
            let values = match value {
                Value::Array(items) => items.iter_mut().collect(),
                single => vec![single],
            };
            for value in values {
                if let Value::String(text) = value
                    && (text == MASK || name == "url" && text.contains(MASK))
                {
                    found.push((format!("{pointer}/{name}"), text));
                }
            }
        }
    }
    found
}

/// The JSON Pointers of a notification's masked credentials.
pub(crate) fn masked_fields(notification: &Value) -> Vec<String> {
    masks(&mut notification.clone()).into_iter().map(|(pointer, _)| pointer).collect()
}

/// Masks each URL with a literal value in its query, which is often a token. The node returns such a URL to
/// callers who may change it, but an exported file has more readers.
pub(crate) fn hide_queries(notification: &mut Value) {
    for (_, channel) in channels(notification) {
        let Some(Value::String(url)) = channel.get_mut("url") else { continue };
        let Some((_, query)) = url.split_once('?') else { continue };
        if query.split('&').all(|parameter| !secrets_named(parameter).is_empty()) {
            continue;
        }
        // These are the two forms for which the node keeps the whole stored URL.
        *url = match url.split_once("://") {
            Some((scheme @ ("http" | "https"), rest)) if !rest.contains('@') => {
                format!("{scheme}://{}/{MASK}", rest.split(['/', '\\', '?', '#']).next().unwrap_or_default())
            }
            _ => MASK.to_owned(),
        };
    }
}

/// A notification's fields with every credential masked, for display.
pub(crate) fn hidden(mut notification: Value) -> Value {
    for (_, channel) in channels(&mut notification) {
        if let Ok(typed) = serde_json::from_value::<Channel>(channel.clone()) {
            *channel = json!(typed.hidden());
        }
    }

    hide_queries(&mut notification);
    notification
}

/// Replaces the masks in `stored` with a placeholder, and those in `wanted` with what the node would keep.
/// Afterwards equal channels are unchanged, and a mask in `wanted` has no stored value.
pub(crate) fn keep_stored(wanted: &mut Value, stored: &mut Value) {
    for (_, text) in masks(stored) {
        *text = text.replace(MASK, STORED);
    }
    let Some((mut restored, before)) = routing(wanted).zip(routing(stored)) else { return };
    restored.restore(before);
    let steps = restored.escalate.into_iter().map(|step| step.channel);
    for ((_, channel), kept) in channels(wanted).into_iter().zip([restored.channel].into_iter().chain(steps))
    {
        *channel = json!(kept);
    }
}

fn routing(notification: &Value) -> Option<Routing> {
    let read = |holder: &Value| serde_json::from_value::<Channel>(holder["channel"].clone()).ok();
    let steps = notification["escalate"].as_array().into_iter().flatten();
    // The delay has no part in matching channels.
    let steps = steps.map(|step| Some(Escalation { after: Span::ZERO, channel: read(step)? }));
    Some(Routing { channel: read(notification)?, escalate: steps.collect::<Option<_>>()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn webhook(url: &str) -> Value {
        json!({ "channel": { "type": "webhook", "url": url } })
    }

    #[test]
    fn an_exported_url_has_no_query_and_still_matches_the_stored_one() {
        for (stored, exported) in [
            ("https://h/in?token=1", "https://h/***"),
            ("https://ann:***@h/in?token=1", "***"),
            ("https://h/in?token={{secrets.a}}", "https://h/in?token={{secrets.a}}"),
            ("https://ann:***@h/in", "https://ann:***@h/in"),
        ] {
            let mut stored = webhook(stored);
            let mut wanted = stored.clone();
            hide_queries(&mut wanted);
            assert_eq!(wanted, webhook(exported));
            keep_stored(&mut wanted, &mut stored);
            assert_eq!((masked_fields(&wanted).len(), &wanted), (0, &stored));
        }
    }

    #[test]
    fn a_mask_without_a_stored_value_remains() {
        let mut wanted = webhook("https://ann:***@other/in");
        wanted["escalate"] = json!([{ "after": "5m", "channel": { "type": "slack", "url": "***" } }]);
        keep_stored(&mut wanted, &mut webhook("https://ann:***@h/in"));
        assert_eq!(masked_fields(&wanted), ["/channel/url", "/escalate/0/channel/url"]);
    }
}

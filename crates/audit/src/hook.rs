//! The JSON of the events of hooks. It never contains their credentials.

use escapement_base::enum_names::EnumNames as _;
use escapement_domain::starts::hook::HookEvent;
use serde_json::{Value, json};

pub(crate) fn hook_data(event: &HookEvent) -> Value {
    match event {
        HookEvent::Put { name, hook, has_new_url, .. } => json!({
            "hook": name, "verify": hook.verify.word(), "event": hook.event, "types": hook.types,
            "new_url": has_new_url, "sender": hook.sender, "subjects": hook.subjects,
        }),
        HookEvent::Deleted { name } => json!({ "hook": name }),
        HookEvent::Delivered { name, event, receipt } => json!({
            "hook": name,
            "event_id": event.to_string(),
            "delivery_id": receipt.delivery_id,
            "type": receipt.sender_type,
            "body_bytes": receipt.body_bytes,
            "body_sha256": receipt.body_digest.to_string(),
            "reduced": receipt.is_reduced,
            "sender": receipt.sender,
        }),
    }
}

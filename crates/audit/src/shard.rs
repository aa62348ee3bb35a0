//! The JSON of the events of moves and imports.
//!
//! Does not contain: a tenant's state or an attempt's result, which may hold secrets.

use escapement_domain::tenants::shard::{ShardEvent, ShardFact};
use serde_json::{Value, json};

pub(crate) fn shard_data(event: &ShardEvent) -> Value {
    let mut data = match &event.fact {
        ShardFact::Assigned(to) | ShardFact::Relocated(to) | ShardFact::Started(to) => json!({ "to": to }),
        ShardFact::Renamed { number, name } => json!({ "number": number.0, "name": name }),
        ShardFact::Aborted(reason) | ShardFact::TakenBack(reason) => json!({ "reason": reason }),
        ShardFact::Frozen { number, copied } => json!({ "number": number.0, "copied_seq": copied }),
        ShardFact::Prepared { from, number, begin } => json!({
            "from": from, "number": number.0, "pruned_seq": begin.sequence, "pruned_hash": begin.hash.to_string(),
        }),
        ShardFact::Announced(manifest) => json!({
            "last_seq": manifest.head.sequence,
            "last_hash": manifest.head.hash.to_string(),
            "state_digest": manifest.digest.to_string(),
            "parts": manifest.parts,
        }),
        ShardFact::Refused { from, reason } => json!({ "from": from, "reason": reason }),
        ShardFact::Installed { number, .. } => json!({ "number": number.0 }),
        ShardFact::HandedOver { to, digest } => json!({ "to": to, "state_digest": digest.to_string() }),
        ShardFact::AttemptEnded(end) => json!({
            "execution_id": end.execution.to_string(), "fencing_token": end.token, "worker_lost": end.result.is_none(),
        }),
        ShardFact::AttemptStopped(execution) => json!({ "execution_id": execution.to_string() }),
        ShardFact::StateReceived(part) => json!({ "bytes": part.open().ok().map(<[u8]>::len) }),
        ShardFact::TakenOver { from, digest } => json!({ "from": from, "state_digest": digest.to_string() }),
        ShardFact::Stalled(reason, _) => json!({ "reason": reason }),
        ShardFact::Forced(_)
        | ShardFact::Confirmed
        | ShardFact::Completed
        | ShardFact::Finished
        | ShardFact::Resumed => json!({}),
    };
    data["tenant"] = json!(event.tenant);
    data["epoch"] = json!(event.epoch);
    data
}

//! The events about starts, leases, holds and enforced calendars as JSON.

use escapement_domain::placement::lease::LeaseEvent;
use escapement_domain::starts::{StartEvent, StartedJob};
use serde_json::{Value, json};

use crate::definition::sealed_text;

/// The fields of an event, other than the IDs of its task and its execution.
pub(crate) fn start_data(event: &StartEvent) -> Value {
    match event {
        StartEvent::Calendar { name, state } => json!({ "calendar": name, "until": state.until.to_string() }),
        StartEvent::Overridden { reason, .. } => json!({ "reason": reason }),
        StartEvent::CatchUp { backfill, .. } => json!({ "backfill_id": backfill.to_string() }),
        StartEvent::BackfillValues { backfill, values, .. } => {
            json!({ "backfill_id": backfill.to_string(), "parameters": values.given.as_ref().map(sealed_text) })
        }
        StartEvent::PreviousRead { inputs: binding, .. } => {
            json!({ "parameters": binding.parameters.as_ref().map(sealed_text) })
        }
        StartEvent::HoldsApplied(Some(execution)) => json!({ "held_execution_id": execution.to_string() }),
        _ => Value::Null,
    }
}

/// As [`start_data`], for an event about a leased job.
pub(crate) fn lease_data(event: &LeaseEvent) -> Value {
    match event {
        LeaseEvent::HandedBack { worker, error } => json!({ "worker": worker, "error": error }),
        LeaseEvent::Declined(reason) => json!({ "reason": reason }),
        LeaseEvent::Offered(worker) => json!({ "worker": worker }),
        LeaseEvent::Overran(token) => json!({ "token": token }),
    }
}

/// The response to a start with options.
pub(crate) fn started_jobs(jobs: &[StartedJob]) -> Value {
    let jobs =
        jobs.iter().map(|job| json!({ "execution_id": job.execution.to_string(), "joined": job.is_joined }));
    json!({ "started": jobs.collect::<Vec<Value>>() })
}

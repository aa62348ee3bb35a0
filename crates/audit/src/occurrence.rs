//! The JSON of the origin of an execution.

use escapement_domain::executions::state::Occurrence;
use serde_json::{Value, json};

pub(crate) fn trigger(occurrence: Occurrence) -> &'static str {
    match occurrence {
        Occurrence::Scheduled(_) | Occurrence::Moved(_) => "schedule",
        Occurrence::Manual(_) => "manual",
        Occurrence::Monitor { .. } => "monitor",
        Occurrence::Timer { .. } => "timer",
        Occurrence::Called { .. } => "call",
        Occurrence::Step { .. } => "step",
        Occurrence::Backfill { .. } => "backfill",
        Occurrence::Event(_) => "event",
        Occurrence::After { .. } | Occurrence::Joined { .. } => "after",
    }
}

/// The exact origin of an occurrence.
pub(crate) fn made_by(occurrence: Occurrence) -> Value {
    match occurrence {
        Occurrence::Scheduled(at) => json!({ "instant": at.to_string() }),
        Occurrence::Moved(from) => json!({ "moved_instant": from.to_string() }),
        Occurrence::Manual(command) => json!({ "command_id": command.to_string() }),
        Occurrence::Backfill { backfill, instant } => {
            json!({ "backfill_id": backfill.to_string(), "instant": instant.to_string() })
        }
        Occurrence::Event(event) => json!({ "event_id": event.to_string() }),
        Occurrence::After { run, round } => json!({ "run_id": run.to_string(), "round": round }),
        Occurrence::Step { run, round, step, item, .. } => {
            json!({ "run_id": run.to_string(), "round": round, "position": step, "item": item })
        }
        Occurrence::Called { step, .. } => json!({ "step_execution_id": step.to_string() }),
        Occurrence::Joined { .. } if let Some(date) = occurrence.date() => {
            json!({ "business_date": date.to_string() })
        }
        Occurrence::Joined { end } => json!({ "last_end_seq": end }),
        Occurrence::Monitor { sequence, .. } | Occurrence::Timer { sequence, .. } => {
            json!({ "seq": sequence })
        }
    }
}

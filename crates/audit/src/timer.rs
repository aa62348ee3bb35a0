//! The JSON of the events of timers.

use escapement_domain::timers::TimerEvent;
use serde_json::{Value, json};

use super::definition::sealed_text;

pub(crate) fn timer_data(event: &TimerEvent) -> Value {
    match event {
        TimerEvent::Set { task, key, at, parameters, replaces } => json!({
            "task_id": task.to_string(),
            "timer_key": key,
            "scheduled_at": at.to_string(),
            "parameters": parameters.as_ref().map(sealed_text),
            "replaces_seq": replaces.map(|timer| timer.sequence),
        }),
        TimerEvent::Cancelled { task, key, timer } => json!({
            "task_id": task.to_string(),
            "timer_key": key,
            "scheduled_at": timer.at.to_string(),
            "set_seq": timer.sequence,
        }),
    }
}

//! The JSON of events about dates.

use escapement_base::collecting::CollectTree as _;
use escapement_domain::dependencies::by_date::{Answer, DateEvent};
use serde_json::{Value, json};

pub(crate) fn date_data(event: &DateEvent) -> Value {
    let mut data = match event {
        DateEvent::Planned { sequence, answer, .. } => {
            let (date, deadline) = match answer {
                Answer::Nothing => (None, None),
                Answer::Success(date) | Answer::Run { date, .. } => (Some(date), None),
                Answer::Due { date, deadline, .. } => (Some(date), *deadline),
            };
            json!({
                "seq": sequence,
                "business_date": date.map(ToString::to_string),
                "deadline": deadline.map(|at| at.to_string()),
            })
        }
        // It has the fields of every `TaskOverdue`.
        DateEvent::AtRisk(risk) => json!({
            "execution_id": risk.execution.map(|id| id.to_string()),
            "scheduled_at": risk.scheduled_at.to_string(),
            "deadline": risk.due.to_string(),
            "status": if risk.execution.is_some() { "running" } else { "queued" },
            "predicted": true,
            "usual_duration": null,
            "expected_end": risk.ends_at.to_string(),
            "explanation": risk.explanation,
        }),
        DateEvent::Recalled { successes, .. } => {
            let entries =
                successes.iter().map(|(date, it)| (date.to_string(), it.execution.to_string().into()));
            json!({ "successes": Value::Object(entries.collect_tree()) })
        }
        DateEvent::Continued { date, at, .. } | DateEvent::GivenUp { date, at, .. } => {
            json!({ "business_date": date.to_string(), "scheduled_at": at.to_string() })
        }
        DateEvent::RerunStarted { rerun, entries, .. } => json!({
            "business_date": rerun.date.to_string(),
            "downstream": rerun.is_downstream,
            "tasks": Vec::from_iter(entries.iter().map(|entry| entry.task.to_string())),
        }),
        DateEvent::Received { sequence, wait: (run, step), .. } => {
            json!({ "seq": sequence, "run_id": run.to_string(), "position": step })
        }
        DateEvent::Offered { sequence, after } => json!({ "seq": sequence, "is_complete": after.is_none() }),
    };
    event.task().into_iter().for_each(|task| data["task_id"] = task.to_string().into());
    data
}

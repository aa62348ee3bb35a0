//! Manual changes to chain runs, as readable JSON.

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_domain::messages::event::{EndedStep, RunEvent};
use serde_json::{Value, json};

use super::definition::sealed_text;

pub(crate) fn run_data(event: &RunEvent) -> Value {
    match event {
        RunEvent::RunCancelled { task, run } => {
            json!({ "task_id": task.to_string(), "run_id": run.to_string() })
        }
        RunEvent::RunTakenUp { task, run, round, recalled, dropped, reopened, forced, .. } => json!({
            "task_id": task.to_string(),
            "run_id": run.to_string(),
            "round": round,
            "recalled": recalled.iter().map(ended).collect::<Vec<Value>>(),
            "decided_anew": dropped.iter().map(ToString::to_string).collect::<Vec<String>>(),
            "reopened": reopened.iter().map(step).collect::<Vec<Value>>(),
            "forced": forced.as_ref().map(|forced| {
                json!({ "execution_id": forced.execution.to_string(), "by": &*forced.by })
            }),
        }),
    }
}

fn step((task, execution): &(TaskId, ExecutionId)) -> Value {
    json!({ "task_id": task.to_string(), "execution_id": execution.to_string() })
}

fn ended(ended: &EndedStep) -> Value {
    json!({
        "task_id": ended.task.to_string(),
        "execution_id": ended.execution.to_string(),
        "status": ended.status.name(),
        "result": ended.result.as_ref().map(sealed_text),
    })
}

//! Examples for a rejected field that is written as another scheduler expects it.
//!
//! Does not contain: other names for our fields, which the node suggests itself.

use serde_json::Value;

use super::expansion::within_program;

/// How to write the field at a pointer into a task, if it has a typical mistake.
pub fn hint(task: &Value, pointer: &str) -> Option<String> {
    let value = task.pointer(pointer)?;
    let hint = match (&within_program(pointer)[..], value) {
        (["trigger" | "schedule" | "schedule_interval" | "cron"], Value::String(text)) => {
            let expression = if text.contains([' ', '@']) { text } else { "0 2 * * *" };
            return Some(format!("write `trigger: {{type: cron, expression: {}}}`", Value::from(expression)));
        }
        (["on" | "triggers" | "schedule" | "cron"], _) => {
            "write `trigger: {type: cron, expression: \"0 2 * * *\"}`, or leave it out to start the task manually"
        }
        (["action"] | [], Value::String(_)) => "a command line goes into `script`",
        (["env"], Value::Array(_)) => "`env` is a mapping: `env: {NAME: value}`",
        (["script"], Value::Array(_)) => "write `script: |`, and the commands on the lines below it",
        (["args" | "command" | "labels" | "headers", _], Value::Number(_) | Value::Bool(_)) => {
            "put it into quotes"
        }
        (["inputs"], Value::Array(_)) | (["inputs", _], Value::Object(_)) | (["params"], _) => {
            "declare the values of a run as `parameters: {NAME: {type: string, default: VALUE}}`"
        }
        (["vars" | "variables"], _) => "`vars` belongs at the top level of the file",
        (["hosts"], Value::String(_) | Value::Array(_)) => {
            "write `hosts: {names: [web-1]}` or `hosts: {match: {role: web}}`"
        }
        (["serial" | "max_fail_percentage"], _) => "write `hosts: {run: each, batch: 1}`",
        (["retries"], _) => "`retry` counts the first attempt too, so two retries are `retry: 3`",
        (["timeout"], Value::Number(_)) => "add a unit, such as `90s` or `10m`",
        _ => return None,
    };
    Some(hint.to_owned())
}

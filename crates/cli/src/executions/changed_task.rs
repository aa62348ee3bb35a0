//! Says before a retry that its task has changed since, and which version the retry runs.
//!
//! A workflow is retried with the definition that it started with, and any other execution with the current one.
//! The notes are advice: if something cannot be read, the retry proceeds without them.

use std::collections::BTreeMap;

use escapement_client::client::{Client, Request};
use escapement_client::screen::note;
use escapement_client::table::visible;
use escapement_documents::tasks::typed_value;
use escapement_responses::execution_extension::ExecutionExtension;
use escapement_responses::executions::{Execution, Status, TriggeredBy};
use escapement_responses::received::Task;
use escapement_responses::workflows::run::Run;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::tasks::editing::unique_name;

/// Reports the changed tasks of a run: its own, or those of its chain that did not succeed.
pub(crate) async fn note_changes_of_run(id: &str, client: &Client) {
    let run = client.fetch::<Run>(&Request::get(["api", "runs", id])).await;
    let mut chain = run.map(|run| run.steps).unwrap_or_default();
    chain.retain(|step| step.name.is_none());
    chain.retain(|step| {
        step.status.as_ref().is_some_and(|it| *it != Status::Succeeded && *it != Status::Skipped)
    });

    if chain.is_empty() {
        note_change(id, client).await;
    }
    for execution in chain.iter().filter_map(|step| step.execution_id.as_deref()) {
        note_change(execution, client).await;
    }
}

/// Reports a change of an execution's task.
pub(crate) async fn note_change(execution: &str, client: &Client) {
    if let Some(text) = notice(execution, client).await {
        note(&text);
    }
}

async fn notice(id: &str, client: &Client) -> Option<String> {
    let mut execution: Execution = client.fetch(&Request::get(["api", "executions", id])).await.ok()?;
    if execution.step.is_some() {
        execution = client.fetch(&Request::get(["api", "executions", &execution.run_id])).await.ok()?;
    }
    let task: Task =
        client.fetch(&Request::get(["api", "scheduled-tasks", &execution.task_id])).await.ok()?;
    if task.version == execution.task_version {
        return None;
    }

    let changed = format!("note: task `{}` has changed since this run", visible(&task.definition.name));
    if !execution.is_workflow {
        return Some(format!("{changed}: a retry runs version {}, with the same values", task.version));
    }
    // A name that begins with a dash would be taken for an option.
    let name = unique_name(client, &task.id).await.filter(|name| !name.starts_with('-'));
    let values = execution.parameters.as_deref().map_or("{}", RawValue::get);
    let name = name.as_ref().unwrap_or(&task.id);
    // Only a backfill keeps the scheduled time, which decides the dates of the run.
    let (same, command) =
        if execution.trigger == TriggeredBy::Schedule || execution.trigger == TriggeredBy::Backfill {
            let at = &execution.scheduled_at;
            (
                "for the same scheduled time",
                format!("escapement task backfill {} --from {at} --to {at}", shell_word(name)),
            )
        } else {
            // Without its `--on`, the command would reach hosts that this run left out.
            let options: ExecutionExtension =
                client.fetch(&Request::get(["api", "executions", &execution.id])).await.ok()?;
            let command = start_command(name, &options.narrowed_to, &task.definition.parameters, values);
            ("with the same values, and today's date", command)
        };
    Some(format!(
        "{changed}: a retry still runs version {}. To start version {} {same}:\n  {command}",
        execution.task_version, task.version,
    ))
}

/// The shell command that starts a task with those of the values that it still declares.
fn start_command(task: &str, hosts: &[String], declared: &BTreeMap<String, Value>, values: &str) -> String {
    let mut command = format!("escapement task run {}", shell_word(task));
    if !hosts.is_empty() {
        command.extend([" --on=", &shell_word(&hosts.join(","))]);
    }
    let mut removed = Vec::new();
    for (name, value) in serde_json::from_str::<BTreeMap<String, Box<RawValue>>>(values).unwrap_or_default() {
        match declared.get(&name) {
            Some(schema) => {
                let assignment = format!("{name}={}", parameter_text(schema, value.get()));
                command.extend([" --param ", &shell_word(&assignment)]);
            }
            None => removed.push(name),
        }
    }
    if !removed.is_empty() {
        command.extend(["  # no longer declared: ", &visible(&removed.join(", "))]);
    }
    command
}

/// The text that `--param` reads as this JSON. A string keeps its quotes if it would otherwise get another type.
fn parameter_text(schema: &Value, json: &str) -> String {
    let string = |json: &str| serde_json::from_str::<String>(json).ok();
    let plain = string(json).filter(|text| string(&typed_value(schema, text)).as_ref() == Some(text));
    plain.unwrap_or_else(|| json.to_owned())
}

fn shell_word(text: &str) -> String {
    if text.chars().all(|it| it.is_ascii_alphanumeric() || "_-./:=,+@".contains(it)) {
        return text.to_owned();
    }
    let mut word = String::from("'");
    for character in text.chars() {
        match character {
            '\'' => word.push_str(r"'\''"),
            // A terminal does not show these, so they could not be copied from it.
            _ if character.is_control() && character != '\n' => {
                let bytes =
                    character.to_string().into_bytes().into_iter().map(|byte| format!("\\{byte:03o}"));
                word.push_str(&format!("'\"$(printf '{}')\"'", bytes.collect::<String>()));
            }
            _ => word.push(character),
        }
    }
    word + "'"
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_command_has_the_hosts_and_the_values_that_are_still_declared() {
        let declared = BTreeMap::from(["a", "b", "c"].map(|name| (name.to_owned(), json!({}))));
        let command = start_command(
            "load",
            &["a".into(), "b".into()],
            &declared,
            r#"{"a":1.10,"b":"x\ty","c":"true","old":1}"#,
        );
        let expected = r#"escapement task run load --on=a,b --param a=1.10 --param 'b=x'"$(printf '\011')"'y' --param 'c="true"'  # no longer declared: old"#;
        assert_eq!(command, expected);
    }
}

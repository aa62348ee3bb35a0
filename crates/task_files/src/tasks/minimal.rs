//! The minimal form of a task's document, without read-only fields and defaults.

use escapement_domain::tasks::action::{Action, Operation};
use escapement_domain::tasks::definition::{Definition, Retry};
use escapement_domain::tasks::state::Phase;
use escapement_domain::workflows::{Approval, Step, StepWork};
use escapement_schedule::trigger::Trigger;
use serde_json::{Map, Value, json};

use super::{READ_ONLY, TaskDefinition, attempt_defaults, hosts, monitors, reusable, step_order};

/// A task document with all default values.
pub fn defaults() -> Value {
    let action = Action::Builtin { operation: Operation::Noop, parameters: None };
    let mut definition = Definition::new("?", Trigger::Manual, action);
    definition.overlap = super::overlap::default(Some(&definition.trigger), None);
    serde_json::to_value(TaskDefinition::of(definition, Phase::Active)).unwrap_or_default()
}

/// Returns only the fields needed to recreate a task; `defaults` holds the default values.
pub fn minimal_fields(task: &Value, defaults: &Value) -> Map<String, Value> {
    let mut fields = task.as_object().cloned().unwrap_or_default();
    if defaults.get("timeout").is_some() {
        attempt_defaults::omit(&mut fields);
        // The default of a monitor is its grace period.
        if monitors::grace_in(task).is_some() {
            fields.extend(task.get("timeout").map(|timeout| ("timeout".to_owned(), timeout.clone())));
        }
    }
    fields.retain(|name, value| {
        let default = match monitors::grace_in(task) {
            Some(grace) if name == "timeout" => Some(grace),
            _ if name == "timeout" || name == "delivery" => None,
            _ => defaults.get(name),
        };
        let is_default = !["trigger", "action"].contains(&name.as_str()) && default == Some(value);
        // The state `finished` cannot be requested.
        let is_finished = name == "state" && value == "finished";
        !READ_ONLY.contains(&name.as_str()) && !is_default && !is_finished
    });
    // `defaults` are those of a manual task.
    if defaults.get("overlap").is_some() && super::overlap::skips_by_default(task) {
        fields.remove("overlap");
        fields
            .extend(task.get("overlap").filter(|it| *it != "skip").map(|it| ("overlap".into(), it.clone())));
    }
    // Without it, an export can still be applied to a release that does not know the field.
    if let Some(retry) = fields.get_mut("retry").and_then(Value::as_object_mut) {
        retry.retain(|name, value| name != "max_losses" || *value != Definition::MAX_LOSSES);
    }
    fields.get_mut("hosts").into_iter().for_each(hosts::shorten);
    if let Some(workspace) = fields.get_mut("workspace") {
        shorten(workspace);
        if *workspace == json!({}) {
            *workspace = true.into();
        }
    }
    fields.get_mut("per_key").into_iter().for_each(shorten);
    fields.get_mut("trigger").into_iter().for_each(shorten_trigger);
    shorten_action(&mut fields);
    if let Some(mut steps) =
        fields.get_mut("action").and_then(|action| action.get_mut("steps")).map(Value::take)
    {
        steps.as_object_mut().into_iter().flat_map(Map::values_mut).for_each(shorten_step);
        fields.remove("action");
        fields.insert("steps".into(), steps);
    }
    fields
}

fn shorten_trigger(trigger: &mut Value) {
    trigger
        .get_mut("schedules")
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten()
        .for_each(shorten_trigger);
    shorten(trigger);
    if let Some(rule) = trigger.get_mut("business_days").and_then(Value::as_object_mut) {
        // `roll: skip` stays, because a rare schedule must state it.
        rule.retain(|name, value| !(name == "offset" && *value == 0));
    }
    if trigger["type"] == "event"
        && trigger["filter"].is_null()
        && let Some(expression) = trigger.as_object_mut().and_then(|fields| fields.remove("expression"))
    {
        trigger["filter"] = expression;
    }
}

/// Moves the `finally` steps of a [minimal](minimal_fields) document to the task's `finally`, as people write them.
pub fn lift_finally(task: &mut Map<String, Value>) {
    let mut last = Map::new();
    if let Some(steps) = task
        .get_mut("steps")
        .and_then(Value::as_object_mut)
        .filter(|it| it.values().any(|it| it["finally"] != true))
    {
        steps.retain(|name, step| {
            let is_last = step.as_object_mut().and_then(|fields| fields.remove("finally")).is_some();
            last.extend(is_last.then(|| (name.clone(), step.take())));
            !is_last
        });
    }
    task.extend((!last.is_empty()).then(|| ("finally".to_owned(), last.into())));
}

/// The steps of an action's document without default values, by name and in dependency order; none unless it is
/// a workflow.
#[must_use]
pub fn minimal_steps(action: &Value) -> Vec<(String, Value)> {
    let Some(steps) = action["steps"].as_object() else { return Vec::new() };
    let graph = steps.iter().map(|(name, step)| {
        let needs = step["needs"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let needs = needs.filter(|need| steps.contains_key(*need)).map(str::to_owned).collect();
        Step {
            needs,
            is_finally: step["finally"] == true,
            ..Step::new(name, StepWork::Approval(Approval::default()))
        }
    });
    let names = step_order::sorted(graph.collect(), &mut |_| {}).into_iter().map(|step| step.name);
    let minimal = |name: String| {
        let mut step = steps[&name].clone();
        shorten_step(&mut step);
        (name, step)
    };
    names.map(minimal).collect()
}

fn shorten_step(step: &mut Value) {
    let Some(fields) = step.as_object_mut() else { return };
    let when = if fields.contains_key("finally") { "always" } else { "succeeded" };
    let default_values = json!({ "needs": [], "when": when, "if": {}, "matrix": {}, "resources": {} });
    fields.retain(|name, value| !value.is_null() && default_values.get(name) != Some(value));
    if let Some(expression) = fields.remove("expression") {
        fields.insert("if".into(), expression);
    }
    shorten_action(fields);
    fields.get_mut("hosts").into_iter().for_each(hosts::shorten);
    if let Some(call) = fields.get_mut("call").and_then(Value::as_object_mut) {
        call.retain(|_, value| *value != json!({}));
    }
    if let Some(wait) =
        fields.get_mut("wait").and_then(Value::as_object_mut).filter(|it| !it.contains_key("filter"))
        && let Some(expression) = wait.remove("expression")
    {
        wait.insert("filter".into(), expression);
    }
    if let Some(approval) = fields.get_mut("approval").and_then(Value::as_object_mut) {
        approval.retain(|_, value| !value.is_null() && *value != false);
    }
    if let Some(retry) = fields.get_mut("retry").and_then(Value::as_object_mut) {
        shorten_retry(retry);
    }
}

pub(super) fn shorten_retry(retry: &mut Map<String, Value>) {
    let default_values = serde_json::to_value(super::policies::Retry::of(Retry::DEFAULT, None, None));
    let default_values = default_values.unwrap_or_default();
    retry.retain(|name, value| name == "max_attempts" || default_values.get(name) != Some(value));
}

/// Shortens the action of a task or a step. The fields of a script take its place.
fn shorten_action(owner: &mut Map<String, Value>) {
    let Some(action) = owner.get_mut("action") else { return };
    shorten(action);
    if (action["script"].is_string() || action["uses"].is_string())
        && let Some(Value::Object(mut fields)) = owner.remove("action")
    {
        fields.retain(|name, _| name != "type" && name != "program");
        reusable::shorten(&mut fields);
        owner.append(&mut fields);
    }
}

/// Removes default values from a trigger, an action or `per_key`.
fn shorten(part: &mut Value) {
    let Some(fields) = part.as_object_mut() else { return };
    if let Some(limits) = fields.get_mut("limits").and_then(Value::as_object_mut) {
        limits.retain(|_, limit| !limit.is_null());
    }
    let line = match (fields.get("program"), fields.get("args").and_then(Value::as_array).map(Vec::as_slice))
    {
        (Some(shell), Some([option, line])) if shell == "/bin/sh" && option == "-c" => Some(line.clone()),
        _ => None,
    };
    if let Some(line) = line {
        fields.retain(|name, _| name != "program" && name != "args");
        fields.insert("shell".into(), line);
    }
    let default_values = json!({ "completion": "response", "condition": "all_succeeded", "dst": { "gap": "cron", "fold": "cron" },
                        "env": {}, "limits": {}, "headers": {}, "filter": {}, "args": [],
                        "command": [], "mounts": [], "pull": "missing" });
    fields.retain(|name, value| !value.is_null() && default_values.get(name) != Some(value));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_omitted_and_user_values_are_kept() {
        let mut task = defaults();
        task["id"] = "7".into();
        task["name"] = "nightly".into();
        task["timeout"] = "6h".into();
        task["delivery"] = "at_most_once".into();
        task["action"] = json!({ "type": "process", "program": "/bin/sh", "args": ["-c", "ls"], "env": { "EMPTY": "" },
                                 "stdin": null, "limits": { "memory": null } });
        let expected = json!({ "name": "nightly", "trigger": { "type": "manual" },
                               "action": { "type": "process", "shell": "ls", "env": { "EMPTY": "" } } });
        assert_eq!(Value::from(minimal_fields(&task, &defaults())), expected);
        task["action"] = json!({ "type": "queue", "queue": "q", "payload": { "a": null, "b": "", "c": [] } });
        assert_eq!(minimal_fields(&task, &defaults())["action"], task["action"]);
    }
}

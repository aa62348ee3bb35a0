//! Translates the parts of a task that depend on its cluster: the ids of its predecessors, its creation time,
//! and whether it has finished. `export` makes them explicit, and `apply` reverses that.

use escapement_formats::json::escaped;
pub(crate) use escapement_task_files::tasks::written::{STEP_LISTS, change_steps, steps_of};
use escapement_task_files::tasks::written::{
    after_pointer, awaited_tasks, rename_task_of_step, task_of_step,
};
use serde_json::{Value, json};

/// Fields that only apply to a task that fires by itself.
const SCHEDULE_FIELDS: [&str; 7] =
    ["start_at", "end_at", "max_runs", "calendars", "jitter", "deadline", "inputs"];

/// A task's predecessors and the tasks that it calls or waits for, as they are written.
pub(crate) fn predecessors(task: &Value) -> impl Iterator<Item = &str> {
    let of_steps = steps_of(task).filter_map(|(_, step)| task_of_step(step));
    awaited_tasks(task).chain(of_steps)
}

/// Replaces each predecessor for which `rename` has a result, in the trigger, in `inputs`, in `parameters` and in
/// the conditions and calls of steps.
pub(crate) fn rename_predecessors(task: &mut Value, rename: impl Fn(&str) -> Option<String>) {
    let mut prefixes = Vec::new();
    let awaited = after_pointer(task).and_then(|after| task.pointer_mut(&format!("{after}/tasks")));
    for entry in awaited.and_then(Value::as_array_mut).into_iter().flatten() {
        if let Value::String(old) = entry
            && let Some(new) = rename(old)
        {
            prefixes.push((format!("/tasks/{}", escaped(old)), format!("/tasks/{}", escaped(&new))));
            *old = new;
        }
    }
    let renamed = |pointer: &str| {
        prefixes.iter().find_map(|(old, new)| {
            let rest = pointer.strip_prefix(old.as_str())?;
            (rest.is_empty() || rest.starts_with('/')).then(|| format!("{new}{rest}"))
        })
    };
    for (_, source) in task.get_mut("inputs").and_then(Value::as_object_mut).into_iter().flatten() {
        if let Some(renamed) = source.as_str().and_then(renamed) {
            *source = renamed.into();
        }
    }
    let parameters = task.get_mut("parameters").and_then(Value::as_object_mut).into_iter().flatten();
    for from in parameters.filter_map(|(_, parameter)| parameter.get_mut("from")) {
        if let Some(renamed) = from.as_str().and_then(renamed) {
            *from = renamed.into();
        }
    }
    change_steps(task, &|step| {
        rename_task_of_step(step, &rename);
        if let Some(Value::Object(condition)) = step.get_mut("if") {
            let entries = std::mem::take(condition).into_iter();
            condition.extend(entries.map(|(pointer, value)| (renamed(&pointer).unwrap_or(pointer), value)));
        }
    });
}

fn is_from_predecessor(parameter: &Value) -> bool {
    parameter["from"].as_str().is_some_and(|pointer| pointer.starts_with("/tasks/"))
}

fn depends_on_predecessor(step: &Value) -> bool {
    step["if"]
        .as_object()
        .is_some_and(|condition| condition.keys().any(|pointer| pointer.starts_with("/tasks/")))
}

/// A substitute for a task that refers to tasks that do not exist yet, so that the rest of it can be validated.
pub(crate) fn without_other_tasks(task: &Value) -> Value {
    let mut task = task.clone();
    if let Some(after) = after_pointer(&task) {
        let list = after.rsplit_once('/').and_then(|(list, _)| task.pointer_mut(list)?.as_array_mut());
        match list {
            Some(parts) => parts.retain(|part| part["type"] != "after"),
            None => task["trigger"] = json!({ "type": "manual" }),
        }
        task.as_object_mut().map(|fields| fields.remove("inputs"));
        let parameters = task.get_mut("parameters").and_then(Value::as_object_mut).into_iter().flatten();
        for (_, parameter) in parameters.filter(|(_, parameter)| is_from_predecessor(parameter)) {
            parameter.as_object_mut().map(|fields| fields.remove("from"));
        }
        change_steps(&mut task, &|step| {
            if depends_on_predecessor(step) {
                step.as_object_mut().map(|fields| fields.remove("if"));
            }
        });
    }
    change_steps(&mut task, &|step| {
        let kind = if step["wait"]["task"].is_string() { "wait" } else { "call" };
        if let Some(fields) = step.as_object_mut()
            && fields.remove(kind).is_some()
        {
            fields.entry("action").or_insert(json!({ "type": "builtin", "operation": "noop" }));
        }
    });
    task
}

/// Reverses [`without_other_tasks`] in the document that the node has planned.
pub(crate) fn with_other_tasks(mut planned: Value, written: &Value) -> Value {
    if after_pointer(written).is_some() {
        planned["trigger"] = written["trigger"].clone();
        planned["inputs"] = written.get("inputs").cloned().unwrap_or_else(|| json!({}));
        let parameters = written["parameters"].as_object().into_iter().flatten();
        for (name, parameter) in parameters.filter(|(_, parameter)| is_from_predecessor(parameter)) {
            planned["parameters"][name]["from"] = parameter["from"].clone();
        }
        for (name, step) in steps_of(written).filter(|(_, step)| depends_on_predecessor(step)) {
            planned["action"]["steps"][name]["if"] = step["if"].clone();
        }
    }
    for (name, step) in steps_of(written).filter(|(_, step)| task_of_step(step).is_some()) {
        let kind = if step["call"].is_object() { "call" } else { "wait" };
        planned["action"]["steps"][name][kind] = step[kind].clone();
        planned["action"]["steps"][name]["action"] = Value::Null;
    }
    planned
}

/// The pointers to a task's intervals, whose `anchor` defaults to the task's creation time.
fn intervals(task: &Value) -> Vec<String> {
    let listed = (0..task["trigger"]["schedules"].as_array().map_or(0, Vec::len))
        .map(|it| format!("/trigger/schedules/{it}"));
    let is_interval =
        |pointer: &String| task.pointer(pointer).is_some_and(|trigger| trigger["type"] == "interval");
    listed.chain(["/trigger".into()]).filter(is_interval).collect()
}

fn anchor<'a>(task: &'a Value, interval: &str) -> Option<&'a Value> {
    task.pointer(interval)?.get("anchor").filter(|anchor| !anchor.is_null())
}

/// Adds to an exported definition what another cluster could not know about the stored task.
pub(crate) fn make_explicit(definition: &mut Value, stored: &Value) {
    for interval in intervals(stored).iter().filter(|interval| anchor(stored, interval).is_none()) {
        definition
            .pointer_mut(interval)
            .into_iter()
            .for_each(|it| it["anchor"] = stored["created_at"].clone());
    }
    if stored["state"] == "finished" {
        definition["state"] = json!("finished");
    }
}

/// Whether [`fit_to_cluster`] could change a definition.
pub(crate) fn depends_on_cluster(definition: &Value) -> bool {
    definition["state"] == "finished"
        || intervals(definition).iter().any(|interval| anchor(definition, interval).is_some())
}

/// Reverses [`make_explicit`], given the task of this name in the cluster. Returns whether the trigger was
/// removed: a task that finished elsewhere must not fire again, but other tasks may still refer to it.
pub(crate) fn fit_to_cluster(definition: &mut Value, stored: Option<&Value>) -> bool {
    for interval in stored.map(intervals).unwrap_or_default() {
        let implied =
            stored.filter(|stored| anchor(stored, &interval).is_none()).map(|stored| &stored["created_at"]);
        if anchor(definition, &interval) == implied {
            definition
                .pointer_mut(&interval)
                .and_then(Value::as_object_mut)
                .map(|fields| fields.remove("anchor"));
        }
    }
    let is_manual = |task: &Value| task["trigger"].is_null() || task["trigger"]["type"] == "manual";
    let loses_trigger = !is_manual(definition) && stored.is_none_or(is_manual);
    let is_finished = definition["state"] == "finished";
    let Some(fields) = definition.as_object_mut().filter(|_| is_finished) else { return false };
    fields.remove("state");
    if loses_trigger {
        fields.retain(|name, _| !SCHEDULE_FIELDS.contains(&name.as_str()));
        fields.insert("trigger".into(), json!({ "type": "manual" }));
    }
    loses_trigger
}

/// How a stored task would behave differently in another cluster.
pub(crate) fn caveats(stored: &Value) -> impl Iterator<Item = &'static str> {
    let fields = stored["trigger"]["expression"].as_str().unwrap_or_default().split([' ', ',']);
    let is_spread =
        stored["trigger"]["type"] != "event" && fields.into_iter().any(|field| field.starts_with('H'));
    let is_counting = !stored["max_runs"].is_null() && stored["state"] != "finished";
    [
        (is_spread, "`H` depends on the task's id, so it selects other times in another cluster"),
        (stored["hold"]["reason"] == "held", "a hold is exported as a plain pause"),
        (is_counting, "`max_runs` counts from zero in another cluster"),
        (
            !stored["paused_until"].is_null(),
            "the end of a pause is not exported, so another cluster does not resume",
        ),
    ]
    .into_iter()
    .filter_map(|(applies, caveat)| applies.then_some(caveat))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_substitute_refers_to_no_predecessor_and_can_be_reversed() {
        let task = json!({
            "trigger": { "type": "after", "tasks": ["build"] }, "inputs": {},
            "parameters": { "n": { "type": "integer", "from": "/tasks/build/result/n" } },
            "action": { "steps": { "a": { "if": { "/tasks/build/status": "failed" } } } },
        });
        let substitute = without_other_tasks(&task);
        assert!(!substitute.to_string().contains("build"), "{substitute}");
        assert_eq!(with_other_tasks(substitute, &task), task);
    }

    #[test]
    fn only_whole_steps_of_a_pointer_are_renamed() {
        let task = |name: &str, step: &str| {
            json!({ "trigger": { "type": "after", "tasks": [name, "77"] },
                    "parameters": { "p": { "from": format!("/tasks/{step}/status") } },
                    "inputs": { "/a": format!("/tasks/{step}/result/7"), "/b": format!("/tasks/{step}"), "/c": "/tasks/77" } })
        };
        let mut renamed = task("7", "7");
        rename_predecessors(&mut renamed, |id| (id == "7").then(|| "ci/build".to_owned()));
        assert_eq!(renamed, task("ci/build", "ci~1build"));
    }
}

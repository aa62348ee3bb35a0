//! A task's document before it is compiled, which may be invalid: its steps, and its short and long forms.
//!
//! Invariant: both directions keep the meaning of a document, and leave anything invalid for validation to report.

use escapement_base::braces;
use escapement_base::limits::WORKFLOW_STEPS_MAX;
use escapement_domain::starts::run_values::MEMBER;
use serde_json::{Map, Value, json};

use super::SCRIPT_FIELDS;
use super::step_lists::Listed;

/// Where a document can have steps, as a map by name or as a list.
pub const STEP_LISTS: [&str; 3] = ["/steps", "/finally", "/action/steps"];

type Object = Map<String, Value>;

/// The steps of a document, by name.
pub fn steps_of(task: &Value) -> impl Iterator<Item = (&String, &Value)> {
    let mut named = Vec::new();
    for steps in STEP_LISTS.into_iter().filter_map(|place| task.pointer(place)) {
        named.extend(steps.as_object().into_iter().flatten());
        for step in steps.as_array().into_iter().flatten() {
            if let Value::String(name) = &step["name"] {
                named.push((name, step));
            }
        }
    }
    named.into_iter()
}

/// Changes each step of a document.
pub fn change_steps(task: &mut Value, change: &dyn Fn(&mut Value)) {
    for place in STEP_LISTS {
        match task.pointer_mut(place) {
            Some(Value::Object(steps)) => steps.values_mut().for_each(change),
            Some(Value::Array(steps)) => steps.iter_mut().for_each(change),
            _ => {}
        }
    }
}

/// Takes some pools out of a task and its steps. A reference to a member of one becomes the pool's name.
pub fn remove_pools(task: &mut Value, is_removed: &dyn Fn(&str) -> bool) {
    let mut removed = Vec::new();
    for owner in steps_of(task).map(|(_, step)| step).chain([&*task]) {
        removed.extend(owner["resources"].as_object().into_iter().flat_map(Object::keys).cloned());
    }
    removed.retain(|name| is_removed(name));

    let remove_shares = |owner: &mut Value| {
        if let Some(Value::Object(shares)) = owner.get_mut("resources") {
            shares.retain(|name, _| !removed.contains(name));
        }
    };
    remove_shares(task);
    change_steps(task, &remove_shares);
    replace_members(task, &removed);
}

fn replace_members(value: &mut Value, pools: &[String]) {
    match value {
        Value::String(text) => {
            let is_member_of = |inside: &str, pool| inside.trim() == format!("run.{MEMBER}.{pool}");
            *text = braces::replace(text, &mut |inside| {
                pools.iter().find(|it| is_member_of(inside, *it)).cloned()
            });
        }
        Value::Array(items) => items.iter_mut().for_each(|item| replace_members(item, pools)),
        Value::Object(fields) => fields.values_mut().for_each(|field| replace_members(field, pools)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// The JSON Pointers, within a step, of the tasks that it calls or waits for.
pub const TASK_POINTERS: [&str; 2] = ["/call/task", "/wait/task"];

/// The task that a step calls or waits for.
#[must_use]
pub fn task_of_step(step: &Value) -> Option<&str> {
    TASK_POINTERS.into_iter().find_map(|pointer| step.pointer(pointer)?.as_str())
}

/// Replaces that task, if `rename` has a result for it.
pub fn rename_task_of_step(step: &mut Value, rename: &dyn Fn(&str) -> Option<String>) {
    for pointer in TASK_POINTERS {
        if let Some(task) = step.pointer_mut(pointer)
            && let Some(renamed) = task.as_str().and_then(rename)
        {
            *task = renamed.into();
        }
    }
}

/// Writes out each `call: NAME`, and leaves the task's own name out of a wait for its previous date, as the cluster does.
pub(crate) fn expand_calls(task: &mut Value) {
    let own_name = task["name"].clone();
    change_steps(task, &|step| {
        if step["wait"]["date"] == "previous"
            && step["wait"]["task"] == own_name
            && let Some(wait) = step["wait"].as_object_mut()
        {
            wait.remove("task");
        }
        if let Some(call) = step.get_mut("call").filter(|call| call.is_string()) {
            *call = json!({ "task": call.take() });
        }
    });
}

/// Writes out a list of steps or triggers, `script`, `retry: 3`, `misfire: skip`, `needs: one`, `call: NAME`, an expression in `if` and an `interpreter` of one line.
pub fn expand(document: &mut Value) {
    let list = document["steps"].as_array().filter(|list| list.len() <= WORKFLOW_STEPS_MAX);
    if let Some(steps) = list.and_then(|list| steps_by_name(list)) {
        document["steps"] = steps.into();
    }

    if document["misfire"].is_string() {
        document["misfire"] = json!({ "policy": document["misfire"].take() });
    }
    if document["trigger"].is_array() {
        document["trigger"] = json!({ "type": "schedules", "schedules": document["trigger"].take() });
    }
    if let Some(trigger) = document.get_mut("trigger").and_then(Value::as_object_mut) {
        move_text(trigger, "filter", "expression");
    }

    expand_calls(document);
    pass_image_to_steps(document);
    pass_interpreter_to_steps(document);
    for_task_and_steps(document, |fields| {
        move_text(fields, "if", "expression");
        match fields.get_mut("wait") {
            Some(Value::Object(wait)) => move_text(wait, "filter", "expression"),
            Some(wait) if wait.is_string() => {
                let kind =
                    if wait.as_str().is_some_and(|text| text.contains(':')) { "until" } else { "duration" };
                *wait = json!({ kind: wait.take() });
            }
            _ => {}
        }
        if let Some(attempts) =
            fields.get("retry").and_then(|it| it.as_u64().or_else(|| it.as_str()?.parse().ok()))
        {
            fields.insert("retry".into(), json!({ "max_attempts": attempts.max(1) }));
        }
        if let Some(needs) = fields.get_mut("needs").filter(|needs| needs.is_string()) {
            *needs = vec![needs.take()].into();
        }

        if has_script(fields) && !fields.contains_key("action") {
            let mut action = json!({ "type": action_type(fields) });
            for (name, value) in SCRIPT_FIELDS.iter().filter_map(|name| fields.remove_entry(*name)) {
                action[name] = value;
            }
            fields.insert("action".into(), action);
        }
        // Quotes are an error in a line, but would be accepted in a list.
        if let Some(interpreter) = fields.get_mut("action").and_then(|action| action.get_mut("interpreter"))
            && let Some(line) = interpreter.as_str().filter(|line| !line.contains(['"', '\'', '\\']))
        {
            *interpreter = line.split_whitespace().collect();
        }
    });
}

/// The inverse of [`expand`] for a [minimal](super::minimal_fields) document: uses each short form that has the same meaning.
pub fn shorten(document: &mut Value) {
    for (place, is_finally) in [("steps", false), ("finally", true)] {
        if let Some(list) = document[place].as_object().and_then(|steps| steps_as_list(steps, is_finally)) {
            document[place] = list.into();
        }
    }
    unwrap_only(document, "misfire", "policy");
    if let Some(fields) = document.as_object_mut() {
        fields.retain(|name, value| name != "trigger" || *value != json!({ "type": "manual" }));
    }
    if document["trigger"]["type"] == "schedules"
        && document["trigger"].as_object().is_some_and(|it| it.len() == 2)
    {
        document["trigger"] = document["trigger"]["schedules"].take();
    }

    let shorten_fields = |owner: &mut Value| {
        if let Some(Value::Object(retry)) = owner.get_mut("retry") {
            super::minimal::shorten_retry(retry);
        }
        unwrap_only(owner, "retry", "max_attempts");
        unwrap_only(owner, "call", "task");
        unwrap_only(owner, "wait", "duration");
        for pointer in ["/needs", "/hosts/batch"] {
            if let Some(list) = owner.pointer_mut(pointer)
                && let Some([only]) = list.as_array().map(Vec::as_slice)
            {
                *list = only.clone();
            }
        }
    };
    shorten_fields(document);
    change_steps(document, &shorten_fields);
}

/// Replaces an object that has only the field `inner` with that field.
fn unwrap_only(owner: &mut Value, name: &str, inner: &str) {
    if owner[name].as_object().is_some_and(|fields| fields.len() == 1 && fields.contains_key(inner)) {
        owner[name] = owner[name][inner].take();
    }
}

/// The list whose order implies exactly these steps, if there is one.
fn steps_as_list(steps: &Object, is_finally: bool) -> Option<Vec<Value>> {
    let mut steps = steps.clone();
    for fields in steps.values_mut().filter_map(Value::as_object_mut).filter(|_| is_finally) {
        fields.insert("finally".into(), true.into());
    }

    let mut list = Vec::new();
    for (name, mut step) in super::minimal_steps(&json!({ "steps": steps })) {
        let fields = step.as_object_mut()?;
        fields.retain(|field, value| field != "needs" && (field != "when" || value != "none_failed"));
        fields.insert("name".into(), name.into());
        list.push(step);
    }
    if steps_by_name(&list)? != steps {
        return None;
    }

    for fields in list.iter_mut().filter_map(Value::as_object_mut).filter(|_| is_finally) {
        fields.remove("finally");
    }
    Some(list)
}

/// The steps of a list, with the `needs` and `when` that their order implies. `None` if the list is invalid.
fn steps_by_name(list: &[Value]) -> Option<Object> {
    let mut steps = Object::new();
    let mut earlier = Vec::new();
    for written in list {
        let name = written["name"].as_str().filter(|_| written["needs"].is_null())?;
        let listed = Listed {
            name,
            is_finally: written["finally"] == true,
            is_optional: !written["approval"].is_null() || written["allow_failure"] == true,
            has_when: !written["when"].is_null(),
            runs_on_failure: written["when"] == "failed",
        };
        let (needs, is_join) = listed.implied(&earlier);
        earlier.push(listed);

        let mut step = written.clone();
        let fields = step.as_object_mut()?;
        fields.remove("name");
        fields.extend((!needs.is_empty()).then(|| ("needs".to_owned(), needs.into())));
        fields.extend(is_join.then(|| ("when".to_owned(), "none_failed".into())));
        if steps.insert(name.to_owned(), step).is_some() {
            return None;
        }
    }
    Some(steps)
}

/// Renames a field that has text, unless the new name is taken.
fn move_text(fields: &mut Object, old: &str, new: &str) {
    if fields.get(old).is_some_and(Value::is_string)
        && fields.get(new).is_none_or(|other| other.is_null() || *other == json!({}))
        && let Some(text) = fields.remove(old)
    {
        fields.insert(new.into(), text);
    }
}

/// The document with each script in place of its `action`, and each expression in `if`.
#[must_use]
pub fn with_short_scripts(mut document: Value) -> Value {
    for_task_and_steps(&mut document, |fields| {
        move_text(fields, "expression", "if");
        let Some(mut action) = fields.get("action").and_then(Value::as_object).cloned() else { return };
        let fits = action.remove("type").is_some_and(|kind| kind == action_type(&action))
            && has_script(&action)
            && action.keys().all(|name| SCRIPT_FIELDS.contains(&name.as_str()) && !fields.contains_key(name));
        if fits {
            fields.remove("action");
            fields.append(&mut action);
        }
    });
    document
}

fn has_script(fields: &Object) -> bool {
    fields.contains_key("script") || fields.contains_key("uses")
}

/// A step inherits its task's `image` only in its short form.
fn pass_image_to_steps(task: &mut Value) {
    let takes_it = |step: &Value| step.as_object().is_some_and(has_script) && step["image"].is_null();
    if steps_of(task).any(|(_, step)| takes_it(step))
        && let Some(image) = task.as_object_mut().and_then(|fields| fields.remove("image"))
    {
        change_steps(task, &|step| {
            if takes_it(step) {
                step["image"] = image.clone();
            }
        });
    }
}

/// Gives a task's `interpreter` to each script of a step that does not choose its own.
fn pass_interpreter_to_steps(task: &mut Value) {
    let takes_it = |owner: &Value| {
        owner["script"].as_str().is_some_and(|text| !text.starts_with("#!"))
            && owner["uses"].is_null()
            && owner["interpreter"].is_null()
    };
    if steps_of(task).any(|(_, step)| takes_it(step) || takes_it(&step["action"]))
        && let Some(interpreter) = task.as_object_mut().and_then(|fields| fields.remove("interpreter"))
    {
        change_steps(task, &|step| {
            if takes_it(step) {
                step["interpreter"] = interpreter.clone();
            } else if takes_it(&step["action"]) {
                step["action"]["interpreter"] = interpreter.clone();
            }
        });
    }
}

fn action_type(script: &Object) -> &'static str {
    if script.contains_key("image") { "container" } else { "process" }
}

fn for_task_and_steps(document: &mut Value, change: fn(&mut Object)) {
    document.as_object_mut().into_iter().for_each(change);
    let steps =
        document.get_mut("steps").and_then(Value::as_object_mut).into_iter().flat_map(Map::values_mut);
    steps.filter_map(Value::as_object_mut).for_each(change);
}

/// The pointers of the parts of a task's trigger.
fn trigger_parts(task: &Value) -> Vec<String> {
    let list = ["/trigger", "/trigger/schedules"]
        .into_iter()
        .find_map(|at| Some((at, task.pointer(at)?.as_array()?)));
    list.map_or_else(
        || vec!["/trigger".into()],
        |(at, parts)| (0..parts.len()).map(|it| format!("{at}/{it}")).collect(),
    )
}

/// The pointer of a task's `after` trigger, which may be in a list.
#[must_use]
pub fn after_pointer(task: &Value) -> Option<String> {
    trigger_parts(task).into_iter().find(|part| task.pointer(part).is_some_and(|it| it["type"] == "after"))
}

/// The `tasks` of that trigger, as they are written.
pub fn awaited_tasks(task: &Value) -> impl Iterator<Item = &str> {
    let tasks = after_pointer(task).and_then(|after| task.pointer(&after)?["tasks"].as_array());
    tasks.into_iter().flatten().filter_map(Value::as_str)
}

/// The calendars from which a task's schedules take their business days.
pub fn business_calendars(task: &Value) -> impl Iterator<Item = &str> {
    trigger_parts(task)
        .into_iter()
        .filter_map(|part| task.pointer(&part)?["business_days"]["calendar"].as_str())
}

/// Removes the `business_days` whose calendars pass a test.
pub fn remove_business_days(task: &mut Value, test: &dyn Fn(&str) -> bool) {
    for part in trigger_parts(task) {
        if let Some(Value::Object(fields)) = task.pointer_mut(&part) {
            fields
                .retain(|name, rule| name != "business_days" || !rule["calendar"].as_str().is_some_and(test));
        }
    }
}

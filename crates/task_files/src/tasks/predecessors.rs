//! Resolves a task's predecessors, which a client may give by id or by name.
//!
//! A definition stores only ids, so the caller resolves the [names](predecessor_names) before parsing a document.
//! Anything that parses as an id is an id.

use std::collections::BTreeMap;

use escapement_base::identifier::TaskId;
use escapement_base::json::steps;
use escapement_base::limits::{
    AWAITED_PER_TASK_MAX, DEFINITION_BYTES_MAX, INPUTS_MAX, SCHEDULES_MAX, WORKFLOW_STEPS_MAX,
};
use escapement_domain::tasks::definition::Definition;
use escapement_formats::json::{Field, Node, ValidationErrors, escaped, shown};
use escapement_schedule::trigger::Trigger;

/// The length of a UUID without hyphens. Failing to parse a shorter text is expensive.
const ID_BYTES_MIN: usize = 32;

/// Maps each name to the tasks that have it.
pub type TaskNames = BTreeMap<String, Vec<TaskId>>;

/// The name in a document that has not been validated yet.
pub fn written_name(task: Node<'_>) -> Option<String> {
    task.field("name")?.string()
}

/// The `tasks` of a trigger that has not been validated yet, or of the first one in a list that has some.
pub(super) fn awaited_in(trigger: Node<'_>) -> Vec<String> {
    let [own, schedules] = trigger.fields_named(["tasks", "schedules"]);
    let tasks = own.and_then(|own| own.first_elements(AWAITED_PER_TASK_MAX)).or_else(|| {
        let parts = schedules.unwrap_or(trigger).first_elements(SCHEDULES_MAX)?.items;
        parts.into_iter().find_map(|part| part.field("tasks")?.first_elements(AWAITED_PER_TASK_MAX))
    });
    tasks.map_or_else(Vec::new, |tasks| tasks.items.into_iter().filter_map(Node::string).collect())
}

/// The names of tasks in the trigger, the inputs, the calls and the waits of a document that has not been validated yet.
pub fn predecessor_names(task: Node<'_>) -> Vec<String> {
    // Few tasks have predecessors, so skip parsing the others.
    if !task.may_have_key(&["tasks", "call", "wait"]) {
        return Vec::new();
    }
    let [trigger, inputs, steps, finally, action] =
        task.fields_named(["trigger", "inputs", "steps", "finally", "action"]);
    let mut texts = trigger.map(awaited_in).unwrap_or_default();
    let inputs: BTreeMap<String, String> = inputs
        .filter(|inputs| inputs.text().len() <= DEFINITION_BYTES_MAX)
        .and_then(|inputs| serde_json::from_str(inputs.text()).ok())
        .unwrap_or_default();
    let sources = inputs.values().take(INPUTS_MAX).filter_map(|source| Some(source_task(source)?.0));
    let steps = [steps, finally, action.and_then(|it| it.field("steps"))];
    let steps = steps.into_iter().flatten().filter(|steps| steps.text().len() <= 2 * DEFINITION_BYTES_MAX);
    let steps = steps.flat_map(|steps| {
        let mapped = steps.entries().into_iter().flatten().map(|(_, step)| step);
        mapped.chain(steps.elements().into_iter().flatten())
    });
    let calls = steps
        .take(WORKFLOW_STEPS_MAX)
        .filter_map(|step| step.field("call").or_else(|| step.field("wait")?.field("task")));
    let called = calls.filter_map(|call| call.field("task").unwrap_or(call).string());
    texts.extend(sources.chain(called));
    texts.retain(|text| text.len() < ID_BYTES_MIN || text.parse::<TaskId>().is_err());
    texts
}

/// Splits an input's source such as `/tasks/build/result` into the task's id or name, and the rest.
fn source_task(source: &str) -> Option<(String, &str)> {
    let path = source.strip_prefix("/tasks/")?;
    let (task, rest) = path.split_at(path.find('/').unwrap_or(path.len()));
    Some((steps(&format!("/{task}"))?.pop()?, rest))
}

/// Replaces the names of tasks in a definition's inputs with ids. Any other task than a predecessor is an error,
/// because its value would always be `null`.
pub(super) fn resolve_inputs(
    definition: &mut Definition,
    field: &Field<'_>,
    names: &TaskNames,
    errors: &mut ValidationErrors,
) {
    let predecessors = match definition.trigger.event().unwrap_or(&definition.trigger) {
        Trigger::After { tasks, .. } => tasks.as_slice(),
        Trigger::Event { .. } if definition.trigger.awaited().is_empty() => &[],
        _ => return,
    };
    for (target, source) in &mut definition.inputs {
        match resolve_source(source, predecessors, names) {
            Some(Ok(resolved)) => *source = resolved,
            Some(Err(detail)) => errors.add(format!("{}/inputs/{}", field.pointer, escaped(target)), detail),
            None => {}
        }
    }
}

/// Replaces the task's name in a pointer such as `/tasks/build/result` with its id. Returns `None` for other
/// pointers.
pub(super) fn resolve_source(
    source: &str,
    predecessors: &[TaskId],
    names: &TaskNames,
) -> Option<Result<String, String>> {
    let (task, rest) = source_task(source)?;
    // A name that several tasks have is clear if only one of them is a predecessor.
    let named = names.get(&task).into_iter().flatten().filter(|id| predecessors.contains(id));
    let found = match named.collect::<Vec<_>>().as_slice() {
        [only] => Ok(**only),
        _ => resolve(&task, names),
    };
    Some(match found {
        Ok(id) if predecessors.contains(&id) => Ok(format!("/tasks/{id}{rest}")),
        Ok(_) => {
            Err(format!("`{}` is not a predecessor of this task; list it in `trigger.tasks`", shown(&task)))
        }
        Err(detail) => Err(detail),
    })
}

/// Resolves an id or name to a task, or says why it cannot.
pub(super) fn resolve(text: &str, names: &TaskNames) -> Result<TaskId, String> {
    if let Ok(task) = text.parse() {
        return Ok(task);
    }
    let name = shown(text);
    match names.get(text).map(Vec::as_slice) {
        None => Err(format!("expected a task id (a UUID), got `{name}`")),
        Some([]) => Err(format!("there is no task named `{name}`; expected a task's name or UUID")),
        Some([only]) => Ok(*only),
        Some(several) => {
            let ids = several.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
            Err(format!("several tasks are named `{name}`: {ids}; refer to one by its id"))
        }
    }
}

//! The references of a whole definition: their short forms, and the scope in which each text is checked.

use escapement_base::braces;
use escapement_domain::starts::run_values::{self, TASK_NAME};
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::texts::{References, WORKSPACE};
use escapement_formats::json::{Field, ValidationErrors};
use escapement_schedule::ZoneOffsets;
use serde_json::Value;

use super::compiler::Unread;
use super::hosts::HOST_AXIS;
use super::parameter_references::{ReferenceScope, check_action};
use super::steps::placed_steps;
use super::{literal_braces, step_order};

/// As a user writes the reference to the task's name.
const WRITTEN_NAME: &str = "task.name";
/// The fields of a step that give it axes.
const AXIS_FIELDS: [&str; 2] = ["matrix", "split"];

fn reference(inside: &str) -> String {
    format!("{{{{{inside}}}}}")
}

/// Writes `items[0]` as `items.0`. `None` if a path has no such index.
pub(super) fn with_dotted_indexes(path: &str) -> Option<String> {
    let mut parts = path.split('[');
    let mut dotted = parts.next().filter(|start| start.len() < path.len())?.to_owned();
    for part in parts {
        let (index, rest) = part.split_once(']')?;
        let is_index = !index.is_empty() && index.bytes().all(|byte| byte.is_ascii_digit());
        (is_index && (rest.is_empty() || rest.starts_with('.'))).then_some(())?;
        dotted.extend([".", index, rest]);
    }
    Some(dotted)
}

/// The name in a reference to a value of the run that a default, a title or a call can have.
pub(super) fn recorded_name(inside: &str) -> Option<&str> {
    let name = if inside == WRITTEN_NAME { TASK_NAME } else { inside.strip_prefix("run.")? };
    run_values::is_recorded(name).then_some(name)
}

/// Whether a reference is to the member of a pool.
pub(super) fn is_member(inside: &str) -> bool {
    inside
        .strip_prefix("run.")
        .and_then(|it| it.strip_prefix(run_values::MEMBER))
        .is_some_and(|it| it.starts_with('.'))
}

/// Replaces the references of all texts that can have any. `replacement` also learns whether the state substitutes the text.
fn rewrite(definition: &mut Definition, replacement: &mut dyn FnMut(&str, bool) -> Option<String>) {
    definition.visit_texts(&mut |text| {
        let is_recorded = text.references == References::Recorded;
        let is_text = matches!(text.references, References::Literal | References::Refused);
        if !is_text && text.owner != WORKSPACE && braces::occur_in(text.value) {
            *text.value = braces::replace(text.value, &mut |inside| replacement(inside, is_recorded));
        }
    });
    for default in definition.parameters.values_mut().filter_map(|parameter| parameter.default.as_mut()) {
        *default = braces::replace(default, &mut |inside| {
            replacement(recorded_name(inside).and(Some(inside))?, true)
        });
    }
}

/// Whether a definition has a reference that is substituted only if it stores its zone.
fn needs_offsets(definition: &mut Definition) -> bool {
    let has_run = definition.has_run_references();
    let mut is_needed = false;
    rewrite(definition, &mut |inside, is_recorded| {
        let is_of_run = inside.split(['.', '[']).next() == Some("run");
        is_needed |= recorded_name(inside) == Some(TASK_NAME) || is_of_run && (is_recorded || !has_run);
        None
    });
    is_needed
}

/// The first reference in a default, a title or a call to a value of the run whose name passes a test.
pub(super) fn first_recorded(definition: &mut Definition, test: fn(&str) -> bool) -> Option<String> {
    let mut first = None;
    rewrite(definition, &mut |inside, is_recorded| {
        if is_recorded && recorded_name(inside).is_some_and(test) {
            first.get_or_insert_with(|| reference(inside));
        }
        None
    });
    first
}

/// Expands indexes and the task's name, and marks a definition that refers to its run.
pub(super) fn expand(definition: &mut Definition) {
    if needs_offsets(definition) {
        let offsets = ZoneOffsets::of(definition.clock());
        definition.offsets = Some(offsets);
    }
    rewrite(definition, &mut |inside, _| {
        if inside == WRITTEN_NAME {
            return Some(reference(&format!("run.{TASK_NAME}")));
        }
        let is_value = ["parameters.", "matrix.", "steps."].iter().any(|root| inside.starts_with(root));
        with_dotted_indexes(inside).filter(|_| is_value).map(|it| reference(&it))
    });
}

/// Writes the references and the other braces of a definition as its document has them.
pub(super) fn shorten(definition: &mut Definition) {
    literal_braces::print(definition);
    if definition.offsets.is_some() {
        rewrite(definition, &mut |inside, _| {
            (recorded_name(inside) == Some(TASK_NAME)).then(|| reference(WRITTEN_NAME))
        });
    }
}

/// Checks the references of the title, and of every action and call.
pub(super) fn check(
    definition: &mut Definition,
    task: &Field<'_>,
    unread: &Unread,
    errors: &mut ValidationErrors,
) {
    let mut templates = Vec::new();
    definition.visit_texts(&mut |text| {
        if text.owner.is_empty() && text.references == References::Recorded {
            templates.push((text.pointer(), Value::from(text.value.as_str())));
        }
    });

    let has_commit = definition.workspace().is_some_and(|it| it.git.is_some()) || unread.has(&["workspace"]);
    let mut run = if definition.has_run_references() { run_values::NAMES.to_vec() } else { Vec::new() };
    run.retain(|name| {
        let needs_cluster = ["number", run_values::PREVIOUS_SCHEDULED_AT].contains(name);
        (!needs_cluster || definition.offline.is_none()) && (*name != "commit" || has_commit)
    });
    let of_task = ReferenceScope {
        parameters: &definition.parameters,
        axes: Vec::new(),
        has_unread_axes: unread.has(&["hosts"]) || unread.has_at(&task.pointer, &AXIS_FIELDS),
        ancestors: Vec::new(),
        run: &run,
        pools: definition.resources.keys().map(String::as_str).collect(),
        unread,
    };
    for (place, template) in templates {
        of_task.check_template(&template, &format!("{}{place}", task.pointer), errors);
    }

    let steps = definition.action.steps();
    let on_each_host = definition.runs_on_each_host();
    if steps.is_empty() && (!definition.parameters.is_empty() || on_each_host || !run.is_empty()) {
        let scope = ReferenceScope {
            axes: Vec::from_iter(on_each_host.then_some(HOST_AXIS)),
            ancestors: Vec::new(),
            pools: of_task.pools.clone(),
            ..of_task
        };
        let place = task.pointer_to("action");
        definition.action.clone().visit_texts(&place, &mut |text| scope.check_text(&text, errors));
        check_action(&definition.action, &scope, &place, errors);
    }

    let ancestors = step_order::ancestors(steps);
    for (place, step) in placed_steps(task, steps) {
        let host = definition.has_host_axis(step).then_some(HOST_AXIS);
        let ancestors = ancestors[step.name.as_str()].iter().copied().collect();
        let pools = of_task.pools.iter().copied().chain(step.resources.keys().map(String::as_str)).collect();
        let axes = step.axes().chain(host).collect();
        let has_unread_axes = of_task.has_unread_axes || unread.has_at(&place, &AXIS_FIELDS);
        let scope = ReferenceScope { axes, has_unread_axes, ancestors, pools, ..of_task };
        step.clone().visit_texts(&place, &mut |text| scope.check_text(&text, errors));
        if let Some(action) = step.action() {
            check_action(action, &scope, &format!("{place}/action"), errors);
        }
    }
}

//! A task's `env`, which applies to all of its programs and containers, and its `directory`, `path`, `image` and `interpreter`.
//!
//! Each action stores the variables that it inherits among its own, so checks, masks and hosts need not know the difference.

use std::collections::BTreeMap;

use escapement_base::collecting::CollectTree as _;
use escapement_base::limits::DEFINITION_BYTES_MAX;
use escapement_domain::starts::run_values::member_variable;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::workflows::StepWork;
use escapement_executor::EnvDeny;
use escapement_formats::container::check_container_variable;
use escapement_formats::json::{Field, ValidationErrors, escaped};

use super::action::is_placeholder;
use super::reusable::input_pointer;
use super::steps::placed_steps;
use super::{ProgramsOffered, ValidationContext, placed_actions};
use crate::import::is_imported;

/// Variables by name.
pub(super) type Variables = BTreeMap<String, String>;

/// The fields of a task that the scripts of its steps have unless they set their own.
#[derive(Clone, Copy, Default)]
pub(super) struct Inherited<'a> {
    pub(super) image: Option<&'a Field<'a>>,
    pub(super) interpreter: Option<&'a Field<'a>>,
}

/// The `env` that a definition was written with, without the variables that every action replaces.
pub(super) fn of(definition: &Definition) -> Option<Variables> {
    let inherited = definition.action.leaves().flat_map(|action| {
        let names = action.setup().inherited.iter();
        names.filter_map(|name| Some((name.clone(), action.env()?.get(name)?.clone())))
    });
    definition.has_env.then(|| inherited.collect_tree())
}

/// Gives the variables to each action that does not set them itself.
pub(super) fn inherit(
    definition: &mut Definition,
    shared: &Variables,
    denied: &EnvDeny,
    task: &Field<'_>,
    errors: &mut ValidationErrors,
) {
    // Beside a task's only script, `env` is that of the script.
    let is_shared = definition.action.script().is_none();
    definition.has_env = is_shared;

    let place = task.pointer_to("env");
    let heirs = definition.action.leaves().filter(|action| action.env().is_some()).count();
    let bytes: usize = shared.iter().map(|(name, value)| 2 * name.len() + value.len()).sum();
    if heirs == 0 && !shared.is_empty() && !definition.action.leaves().any(is_placeholder) {
        return errors
            .add(place, "`env` applies only to scripts, programs and containers, and this task has none");
    }
    if heirs * bytes > DEFINITION_BYTES_MAX {
        let detail = format!(
            "{bytes} bytes in each of {heirs} steps exceed the {DEFINITION_BYTES_MAX} bytes of a definition"
        );
        return errors.add(place, detail);
    }

    let mut inherit_one = |action: &mut Action| {
        let is_container = matches!(action, Action::Container(..));
        for (name, value) in shared {
            let Some(env) = action.env_mut().filter(|env| !env.contains_key(name)) else { continue };
            env.insert(name.clone(), value.clone());
            if is_shared {
                action.change_setup(|setup| _ = setup.inherited.insert(name.clone()));
            }
            let checked =
                if is_container { check_container_variable(name, value) } else { denied.check(name) };
            if let Err(detail) = checked {
                errors.add(format!("{place}/{}", escaped(name)), detail);
            }
        }
    };
    match &mut definition.action {
        Action::Workflow { steps, .. } => {
            for step in steps {
                if let StepWork::Action(action) = &mut step.work {
                    inherit_one(action);
                }
            }
        }
        action => inherit_one(action),
    }
}

/// Refuses the values in `env` that were written for a shell. An imported job keeps the texts that it had under its scheduler.
pub(super) fn check_dollars(definition: &Definition, task: &Field<'_>, errors: &mut ValidationErrors) {
    if is_imported(&definition.labels) {
        return;
    }

    for (place, action) in placed_actions(&definition.action) {
        for (name, _) in action.env().into_iter().flatten().filter(|(_, value)| is_for_shell(value)) {
            let remedy = match name.as_str() {
                // A step may run its input in a shell.
                _ if action.setup().uses.is_some() && input_pointer(name).is_some() => continue,
                "PATH" => "list the directories that come first in `path`",
                _ => {
                    "use a reference such as `{{run.date}}`, or set the variable in a script. If you mean the text, take it \
                     from a secret or from the `default` of a parameter"
                }
            };
            errors.add(
                format!("{}{place}/env/{}", task.pointer, escaped(name)),
                format!("no shell reads `env`, so `$` would stay text; {remedy}"),
            );
        }
    }
}

/// Whether a value has `$(`, `$NAME` or `${NAME}`.
fn is_for_shell(value: &str) -> bool {
    value.split('$').skip(1).any(|rest| {
        let name = rest.strip_prefix('{').map_or(rest, |rest| rest.split('}').next().unwrap_or_default());
        let end = name.find(|it: char| !it.is_ascii_alphanumeric() && it != '_').unwrap_or(name.len());
        let is_name =
            name.starts_with(|it: char| it.is_ascii_uppercase()) && !name[..end].contains(char::is_lowercase);
        rest.starts_with('(') || is_name && (!rest.starts_with('{') || rest[1 + end..].starts_with('}'))
    })
}

/// Refuses two pools whose members would arrive in one variable.
pub(super) fn check_pools(definition: &Definition, task: &Field<'_>, errors: &mut ValidationErrors) {
    let of_task = definition.resources.keys().map(|pool| (task.pointer.clone(), pool));
    let of_steps = placed_steps(task, definition.action.steps())
        .into_iter()
        .flat_map(|(place, step)| step.resources.keys().map(move |pool| (place.clone(), pool)));

    let mut pools = BTreeMap::new();
    for (place, pool) in of_task.chain(of_steps) {
        let variable = member_variable(pool);
        let first = *pools.entry(variable.clone()).or_insert(pool);
        if first != pool {
            errors.add(
                format!("{place}/resources/{}", escaped(pool)),
                format!("the pools `{first}` and `{pool}` would share the variable `{variable}`; rename one of them"),
            );
        }
    }
}

/// Gives a workflow's `directory` to each script and program that has none.
pub(super) fn inherit_directory(workflow: &mut Action, field: &Field<'_>, errors: &mut ValidationErrors) {
    let mut has_program = workflow.leaves().any(is_placeholder);
    let Action::Workflow { steps, .. } = workflow else { return };
    let Some(directory) = super::program::directory(field, errors) else { return };

    for step in steps {
        if let StepWork::Action(Action::Process(process)) = &mut step.work {
            process.directory.get_or_insert_with(|| directory.clone());
            has_program = true;
        }
    }
    if !has_program {
        errors.add(
            &field.pointer,
            "`directory` applies only to scripts and programs outside containers, and this task has none",
        );
    }
}

fn lists_programs(context: &ValidationContext<'_>) -> bool {
    matches!(context.programs, ProgramsOffered::Listed(listed) if !listed.is_empty())
}

/// The context in which steps are read. The task's `path` changes which program they start, so [`inherit_path`] checks that.
pub(super) fn context_of_steps<'a>(
    path: Option<&Field<'_>>,
    context: &ValidationContext<'a>,
) -> ValidationContext<'a> {
    let programs =
        if path.is_some() && lists_programs(context) { &ProgramsOffered::ByHosts } else { context.programs };
    ValidationContext { programs, ..context.clone() }
}

/// Adds a workflow's `path` to that of each script and program.
pub(super) fn inherit_path(
    workflow: &mut Action,
    field: &Field<'_>,
    context: &ValidationContext<'_>,
    errors: &mut ValidationErrors,
) {
    let mut has_program = workflow.leaves().any(is_placeholder);
    let Action::Workflow { steps, .. } = workflow else { return };
    let Some(shared) = super::program::search_path(field, &context.rules.env_deny, errors) else { return };

    for step in steps {
        if let StepWork::Action(action) = &mut step.work
            && (matches!(action, Action::Process(_)) || action.script().is_some())
        {
            action.change_setup(|setup| setup.path.extend_from_slice(&shared));
            has_program = true;
        }

        let Some(Action::Process(process)) =
            step.action().filter(|_| step.hosts.is_none() && lists_programs(context))
        else {
            continue;
        };
        let task = field.pointer.strip_suffix("/path").unwrap_or_default();
        let place =
            |name: &str| Field::new(field.node, format!("{task}/action/steps/{}/action/{name}", step.name));
        let written = if process.setup.script.is_some() { "script" } else { "program" };
        super::program::offered(process.started_program(), &place(written), context, errors);
        if let Some(user) = &process.user {
            super::program::check_user(user, &place("user"), context, errors);
        }
    }
    if !has_program {
        errors.add(&field.pointer, "`path` applies only to scripts and programs, and this task has none");
    }
}

/// Refuses a workflow's `image` that no step has got.
pub(super) fn check_image(workflow: &Action, field: &Field<'_>, errors: &mut ValidationErrors) {
    let image = field.node.string();
    let has_it =
        |action: &Action| matches!(action, Action::Container(it, _) if Some(&it.image) == image.as_ref());
    if !workflow.leaves().any(|action| has_it(action) || is_placeholder(action)) {
        errors.add(
            &field.pointer,
            "`image` applies to the steps with `script` or `uses`, and none of them would use it",
        );
    }
}

/// Refuses a workflow's `interpreter` if no step has a script of its own.
pub(super) fn check_interpreter(workflow: &Action, field: &Field<'_>, errors: &mut ValidationErrors) {
    let has_script = |action: &Action| action.script().is_some() && action.setup().uses.is_none();
    if !workflow.leaves().any(|action| has_script(action) || is_placeholder(action)) {
        errors
            .add(&field.pointer, "`interpreter` applies to the steps with `script`, and this task has none");
    }
}

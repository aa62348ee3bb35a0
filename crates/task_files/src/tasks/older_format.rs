//! Tasks for a cluster that still writes the format of the last release, during an upgrade or under a pin.
//!
//! A default or a standard step that this format cannot store is that of the last release. A field that it cannot store
//! is refused here, so that a dry run refuses it too.

use escapement_base::codec;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::script::{InterpreterSource, Script};
use escapement_domain::workflows::Wait;
use escapement_formats::json::{Field, ValidationErrors};
use escapement_schedule::trigger::Trigger;

use super::built_in_step::is_built_in;
use super::placed_actions;
use super::standard_steps::step_of_format_25;
use super::steps::placed_steps;

/// Whether the script of an action is the last release's version of a built-in step.
pub(super) fn is_script_of_format_25(action: &Action, script: &str) -> bool {
    action
        .setup()
        .uses
        .as_deref()
        .and_then(step_of_format_25)
        .is_some_and(|step| step.script() == Some(script))
}

/// Gives an action the default Bash of the last release, for which the steps of that release were written.
pub(super) fn use_earlier_bash(action: &mut Action) {
    if action.script().is_none_or(|script| script.interpreter != InterpreterSource::Default) {
        return;
    }

    let [_, option] = Script::DEFAULT_INTERPRETER;
    match action {
        Action::Process(process) => process.args.retain(|word| word != option),
        Action::Container(container, _) => container.entrypoint.retain(|word| word != option),
        _ => {}
    }
}

/// Refuses each field that the cluster's `format` cannot store.
pub(super) fn check(definition: &Definition, task: &Field<'_>, format: u8, errors: &mut ValidationErrors) {
    if Capability::BuiltInSteps.is_in(format) {
        return;
    }

    let has_listed_after = matches!(definition.trigger, Trigger::Schedules { .. })
        && definition.trigger.parts().iter().any(|part| matches!(part, Trigger::After { .. }));
    let mut refused = Vec::new();
    let mut refuse_if = |is_used: bool, owner: &str, field: &str, what: &'static str| {
        if is_used {
            refused.push((format!("{owner}/{field}"), what));
        }
    };
    refuse_if(has_listed_after, &task.pointer, "trigger", "`after` in a list of triggers");
    refuse_if(definition.keep_artifacts.is_some(), &task.pointer, "keep_artifacts", "`keep_artifacts`");

    for (place, action) in placed_actions(&definition.action) {
        let place = format!("{}{place}", task.pointer);
        let allows_secrets = !action.secrets_in_artifacts().is_empty();
        refuse_if(allows_secrets, &place, "secrets_in_artifacts", "`secrets_in_artifacts`");
        refuse_if(is_built_in(action), &place, "uses", "this step, or one of its inputs,");
        refuse_if(!action.setup().credentials.is_empty(), &place, "uses", "an input with `credential`");
        refuse_if(action.setup().has_stdout_result, &place, "result", "`result: stdout`");
    }
    for (place, step) in placed_steps(task, definition.action.steps()) {
        let asks_for_values = step.approval().is_some_and(|approval| !approval.parameters.is_empty());
        refuse_if(asks_for_values, &place, "approval/parameters", "an approval with `parameters`");
        refuse_if(step.options.delivery.is_some(), &place, "delivery", "the `delivery` of a step");
        refuse_if(
            matches!(step.wait(), Some(Wait::Previous { .. })),
            &place,
            "wait/date",
            "`date: previous`",
        );
    }

    // The encoding also knows the fields that are not listed above.
    if refused.is_empty() && codec::encode(definition).first().is_some_and(|needed| *needed > format) {
        refused.push((task.pointer.clone(), "this task"));
    }
    for (pointer, what) in refused {
        let detail = format!(
            "{what} needs format {}, but the cluster writes format {format}; upgrade all nodes, and remove `storage.format`",
            Capability::BuiltInSteps.since()
        );
        errors.add(pointer, detail);
    }
}

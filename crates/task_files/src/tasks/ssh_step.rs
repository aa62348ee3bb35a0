//! The fields beside `uses: ssh` that apply to the other host, and what a `command` cannot get there.
//!
//! A task that keeps an earlier copy of the step is left as it is.

use escapement_base::timestamp::Span;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::{Definition, Delivery};
use escapement_domain::tasks::script::Script;
use escapement_domain::workflows::{Step, StepWork};
use escapement_formats::json::{Field, ValidationErrors, escaped, shown};
use escapement_security::references;

use super::placed_actions;
use super::reusable::is_current;

const KILL_GRACE_DEFAULT: Span = Span::seconds(40);
/// If the connection is silent, the other host kills the script after 30 seconds, and the attempt must not end earlier.
const KILL_GRACE_MIN: Span = Span::seconds(35);
/// The exit code of `ssh` after it has lost the connection.
const CONNECTION_EXIT_CODE: u16 = 255;
const COMMAND: &str = "INPUT_COMMAND";
const DIRECTORY: &str = "INPUT_DIRECTORY";

/// Whether an action has this release's version of the step.
pub(super) fn is_ssh(action: &Action) -> bool {
    action.setup().uses.as_deref() == Some("ssh") && is_current(action) == Some(true)
}

/// Gives each such step its `kill_grace`, and moves its `directory`, which need not exist on its own host, into its input.
pub(super) fn fill(definition: &mut Definition) {
    match &mut definition.action {
        Action::Workflow { steps, .. } => {
            for step in steps {
                if let StepWork::Action(action) = &mut step.work {
                    fill_action(action);
                }
            }
        }
        action => fill_action(action),
    }
}

fn fill_action(action: &mut Action) {
    if !is_ssh(action) {
        return;
    }
    match action {
        Action::Process(process) => {
            process.kill_grace.get_or_insert(KILL_GRACE_DEFAULT);
            let is_absolute = process.subdirectory().is_none()
                || process.has_chosen_root() && process.setup.workspace.is_none();
            let Some(input) = process.env.get_mut(DIRECTORY) else { return };
            if is_absolute && input.is_empty() {
                *input = process.directory.take().unwrap_or_default();
            }
        }
        Action::Container(container, _) => _ = container.kill_grace.get_or_insert(KILL_GRACE_DEFAULT),
        _ => {}
    }

    // The step takes a final `/` for the sign of an empty value.
    let Some(input) = action.env_mut().and_then(|env| env.get_mut(DIRECTORY)) else { return };
    while input.len() > 1 && input.ends_with('/') {
        input.pop();
    }
}

/// Whether an attempt is repeated after it was stopped, was lost or has lost its connection.
fn repeats_interrupted_attempts(definition: &Definition, step: Option<&Step>) -> bool {
    let (retry, retry_on) = match step.and_then(|step| step.retry.map(|retry| (retry, &step.retry_on))) {
        Some(own) => own,
        None => (definition.retry, &definition.retry_on),
    };
    let covers_interruptions = retry_on.as_ref().is_none_or(|on| {
        let mut codes = on.exit_codes.iter();
        on.signal
            || on.timeout
            || on.other
            || codes.any(|it| (it.first..=it.last).contains(&CONNECTION_EXIT_CODE))
    });
    let delivery = step.and_then(|step| step.options.delivery).unwrap_or(definition.delivery);
    retry.max_attempts > 1 && covers_interruptions || delivery != Delivery::AtMostOnce
}

/// Refuses what would not reach the other host.
pub(super) fn check(definition: &Definition, task: &Field<'_>, errors: &mut ValidationErrors) {
    for (place, action) in placed_actions(&definition.action).filter(|(_, action)| is_ssh(action)) {
        let Some(env) = action.env() else { continue };
        let place = format!("{}{place}", task.pointer);
        let mut refuse = |variable: &str, detail: &str| {
            errors.add(format!("{place}/env/{}", escaped(variable)), detail);
        };
        let input = |variable: &str| env.get(variable).map_or("", String::as_str);

        let command = input(COMMAND);
        if command.is_empty() {
            for name in env.keys().filter(|name| !is_shell_name(name)) {
                refuse(name, "the other host's shell takes only names with ASCII letters, digits and `_`");
            }
        } else {
            for variable in ["INPUT_ENV", "INPUT_FILES"].into_iter().filter(|it| !input(it).is_empty()) {
                refuse(variable, "a `command` gets no variables or files; use `script`");
            }
            if !["", ".", "~"].contains(&input(DIRECTORY)) {
                refuse(
                    COMMAND,
                    "it starts in the home directory; use `script`, or give the step `directory: \"~\"`",
                );
            }
            let mut steps = definition.action.steps().iter();
            let step = steps.find(|step| step.action().is_some_and(|own| std::ptr::eq(own, action)));
            // A polled command is a check, which is written to be repeated.
            if step.and_then(Step::poll).is_none() && repeats_interrupted_attempts(definition, step) {
                refuse(
                    COMMAND,
                    "a `command` cannot be stopped, so a retry could run beside it; use `script`, or set \
                     `delivery: at_most_once` and a `retry_on` with only exit codes below 255",
                );
            }
            if !references(command).is_empty() {
                refuse(COMMAND, "this secret would be on a command line; use `script`, and pass it in `env`");
            }

            let is_ours = |name: &&str| {
                let prefixes = [Script::PARAMETER_PREFIX, Script::AXIS_PREFIX, "ESCAPEMENT_"];
                env.contains_key(*name) || prefixes.iter().any(|prefix| name.starts_with(prefix))
            };
            let expansions = command.split('$').skip(1).map(|rest| rest.trim_start_matches('{'));
            let mut names = expansions.filter_map(|rest| rest.split(|it| !is_name_character(it)).next());
            if let Some(name) = names.find(is_ours) {
                refuse(COMMAND, &format!("a `command` does not get `${}`; use `script`", shown(name)));
            }
        }

        if command.is_empty() && action.kill_grace().is_some_and(|grace| grace < KILL_GRACE_MIN) {
            let detail = format!(
                "the step `ssh` needs at least {KILL_GRACE_MIN} to end the remote processes if the connection is lost"
            );
            errors.add(format!("{place}/kill_grace"), detail);
        }
    }
}

fn is_name_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

fn is_shell_name(name: &str) -> bool {
    name.chars().all(is_name_character) && !name.starts_with(|first: char| first.is_ascii_digit())
}

//! Checks the text of scripts and command lines.
//!
//! The default Bash stops at a failed command, also in a pipe or in `name=$(…)`, and at a variable that nothing sets. Under
//! another shell, a text that has one of these must say whether it stops there. A failure that every shell ignores gets a warning.
//!
//! A text that the parser does not understand, or that exceeds its budget, gets only the checks that need no parser.

mod clean;
mod failures;
mod variables;

use escapement_base::braces;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::script::{InterpreterSource, Script};
use escapement_domain::tasks::texts::INPUT_PREFIX;
use escapement_formats::json::{Field, ValidationErrors, shown};
use escapement_formats::shell::{PARSED_BYTES_MAX, ParseBudget, Shell};
use escapement_security::references;

use self::clean::Fingerprint;
use super::compiler::Unread;
use super::hosts::HOST_AXIS;
use super::lints::{Lint, Warning, silenced_in};
use super::older_format::is_script_of_format_25;
use super::placed_actions;
use super::program::shell_line;
use super::reusable::is_current;
use super::script::shebang;
use super::ssh_step::is_ssh;
use crate::import::is_imported;

const SHELLS: [&str; 6] = ["sh", "bash", "dash", "ash", "ksh", "zsh"];
/// The findings of one rule for one script.
const FINDINGS_MAX: usize = 5;
/// The fields that decide which variables a script has.
const VARIABLE_FIELDS: [&str; 7] = ["parameters", "env", "with", "uses", "matrix", "split", "hosts"];
/// The inputs of the standard step `ssh` with the remote script, and with the names of its variables.
const REMOTE_SCRIPT: &str = "INPUT_SCRIPT";
const REMOTE_VARIABLES: &str = "INPUT_ENV";

/// Where a text is written.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Script,
    /// In `shell`.
    Line,
    /// In the element of `args` at this position, after a shell's `-c`.
    Argument(usize),
    /// In the input `script` of the step `ssh`.
    Remote,
}

impl Form {
    fn is_command_line(self) -> bool {
        matches!(self, Self::Line | Self::Argument(_))
    }
}

/// Whether a program is a shell whose arguments are options, with `-c` among them, and then a command line.
#[must_use]
pub fn is_shell_command(program: &str, args: &[String]) -> bool {
    let Some((_, options)) = args.split_last() else { return false };
    let is_option = |position: usize| {
        // As in `-o pipefail`.
        options[position].starts_with(['-', '+'])
            || position > 0 && options[position - 1].ends_with(['o', 'O'])
    };
    program.rsplit('/').next().is_some_and(|name| SHELLS.contains(&name))
        && (0..options.len()).all(is_option)
        && options.iter().any(|option| has_letter(option, '-', 'c'))
}

/// Whether a word such as `-eu` has this sign and this option.
fn has_letter(word: &str, sign: char, letter: char) -> bool {
    word.starts_with(sign) && !word.starts_with("--") && word.contains(letter)
}

/// Whether the arguments of a shell or of `set` name an option with this sign.
fn says(words: &[&str], sign: char, letter: Option<char>, name: &str) -> bool {
    letter.is_some_and(|letter| words.iter().any(|word| has_letter(word, sign, letter)))
        || words.windows(2).any(|pair| has_letter(pair[0], sign, 'o') && pair[1] == name)
}

/// Whether the arguments of a shell or of `set` turn `-e` on or off.
fn decides_errexit(arguments: &[String]) -> bool {
    let words = Vec::from_iter(arguments.iter().flat_map(|it| it.split(' ')).take_while(|it| *it != "--"));
    ['-', '+'].into_iter().any(|sign| says(&words, sign, Some('e'), "errexit"))
}

/// A text that an interpreter runs.
struct Source<'a> {
    action: &'a Action,
    form: Form,
    /// The JSON Pointer of its action.
    place: String,
    text: &'a str,
    /// Whether the default Bash runs it.
    is_default: bool,
    /// The name of the program that runs it, and that program's arguments.
    program: String,
    arguments: Vec<String>,
}

impl<'a> Source<'a> {
    fn of(action: &'a Action, place: String) -> Option<Self> {
        let words: Vec<String> = match action {
            Action::Process(process) => {
                [&process.program].into_iter().chain(&process.args).cloned().collect()
            }
            Action::Container(container, _) => container.entrypoint.clone(),
            _ => return None,
        };
        let (form, text, is_default, words) = match (action.script(), action) {
            // ShellCheck has read the standard steps themselves.
            (Some(script), _) if is_script_of_format_25(action, &script.text) => return None,
            _ if is_current(action) == Some(true) => {
                let text = if is_ssh(action) { action.env()?.get(REMOTE_SCRIPT)? } else { return None };
                let chosen = shebang(text).transpose().ok()?;
                let is_default = chosen.is_none();
                let default = || Script::DEFAULT_INTERPRETER.map(String::from).into();
                (Form::Remote, text.as_str(), is_default, chosen.unwrap_or_else(default))
            }
            (Some(script), _) => {
                (Form::Script, script.text.as_str(), script.interpreter == InterpreterSource::Default, words)
            }
            (None, Action::Process(process)) if is_shell_command(&process.program, &process.args) => {
                let (text, options) = process.args.split_last()?;
                let form = shell_line(process).map_or(Form::Argument(options.len()), |_| Form::Line);
                (form, text.as_str(), false, words[..=options.len()].to_vec())
            }
            (None, _) => return None,
        };

        let (program, arguments) = words.split_first()?;
        let program = program.rsplit('/').next().unwrap_or_default().to_owned();
        Some(Self { action, form, place, text, is_default, program, arguments: arguments.to_vec() })
    }

    fn pointer(&self) -> String {
        match self.form {
            Form::Script => format!("{}/script", self.place),
            Form::Line => format!("{}/shell", self.place),
            Form::Argument(position) => format!("{}/args/{position}", self.place),
            Form::Remote => format!("{}/env/{REMOTE_SCRIPT}", self.place),
        }
    }

    /// The text as its shell gets it, unless it is for another interpreter or exceeds what is left to parse.
    fn shell_text(&self, bytes_left: &mut usize) -> Option<String> {
        if !SHELLS.contains(&self.program.as_str()) {
            return None;
        }
        *bytes_left = bytes_left.checked_sub(self.text.len())?;
        let is_template = self.form != Form::Script;
        Some(braces::replace(self.text, &mut |_| is_template.then(|| "value".into())))
    }

    /// The variables that its `env` sets.
    fn own_variables(&self) -> Vec<&'a str> {
        let Some(env) = self.action.env() else { return Vec::new() };
        match self.form {
            Form::Remote => {
                let given = env.get(REMOTE_VARIABLES).into_iter().flat_map(|names| names.split(' '));
                given
                    .chain(env.keys().map(String::as_str).filter(|name| !name.starts_with(INPUT_PREFIX)))
                    .collect()
            }
            Form::Script | Form::Line | Form::Argument(_) => env.keys().map(String::as_str).collect(),
        }
    }

    /// The mistakes in choosing an interpreter or in passing a value, which need no parser.
    fn misuses(&self) -> Vec<String> {
        let mut found = Vec::new();
        let has_shebang = self.text.trim_start().starts_with("#!");
        if has_shebang && self.form == Form::Line {
            found.push("`shell` runs under /bin/sh, and ignores the line with `#!`; use `script`".to_owned());
        }
        if has_shebang && self.is_default && !self.text.starts_with("#!") {
            found.push(
                "`#!` chooses the interpreter only at the very start; remove the space before it".into(),
            );
        }
        if self.program == "psql" && self.arguments.last().is_none_or(|it| it != "-f" && it != "--file") {
            let detail = "psql would take the script's path for a database; write \
                          `interpreter: [psql, --set, ON_ERROR_STOP=1, --file]`";
            found.push(detail.into());
        }

        if self.form.is_command_line() && !references(self.text).is_empty() {
            let detail = "the shell would read this secret as code, so `$` or `;` in it would change the command; add \
                          `env: {NAME: \"{{secrets.…}}\"}`, and read the variable, as in \"$NAME\"";
            found.push(detail.into());
        }
        if let Some((name, _)) = self.text.split_once("@option.").and_then(|(_, rest)| rest.split_once('@'))
            && self.form == Form::Script
            && !name.contains(char::is_whitespace)
        {
            let variable = shown(&Script::variable(Script::PARAMETER_PREFIX, name));
            found.push(format!(
                "`@option.{}@` would stay text; a parameter arrives in `${variable}`. If you mean the text, pass it in `env`",
                shown(name)
            ));
        }
        found
    }
}

/// The shell options that a text or its interpreter's arguments turn on or off. `None` if they say nothing.
#[derive(Clone, Copy)]
struct Options {
    errexit: Option<bool>,
    pipefail: Option<bool>,
    nounset: Option<bool>,
}

impl Options {
    fn of(source: &Source<'_>, shell: Option<&Shell<'_>>) -> Self {
        let words_of = |line: &str| {
            line.split([' ', '\t', ';']).filter(|it| !it.is_empty()).map(str::to_owned).collect()
        };
        let commands: Vec<Vec<String>> =
            shell.map_or_else(|| source.text.lines().map(words_of).collect(), |shell| shell.calls_of("set"));
        let calls = commands.iter().filter(|words| words.first().is_some_and(|first| first == "set"));
        let of_calls = calls.flat_map(|words| words.iter().take_while(|word| *word != "--"));
        let words = Vec::from_iter(source.arguments.iter().chain(of_calls).flat_map(|it| it.split(' ')));

        // An option that is turned off anywhere does not protect the whole text.
        let state = |letter, name, default| match (
            says(&words, '+', letter, name),
            says(&words, '-', letter, name),
        ) {
            (false, false) => source.is_default.then_some(default),
            (is_off, _) => Some(!is_off),
        };
        Self {
            errexit: state(Some('e'), "errexit", true),
            pipefail: state(None, "pipefail", true),
            // The default Bash has `-u` among its arguments, unless an earlier release has saved it.
            nounset: state(Some('u'), "nounset", false),
        }
    }
}

/// The texts of a task. The commands of an imported job keep the meaning that they had under its scheduler.
fn sources(definition: &Definition) -> impl Iterator<Item = Source<'_>> {
    let all = placed_actions(&definition.action).filter_map(|(place, action)| Source::of(action, place));
    all.filter(|source| !source.form.is_command_line() || !is_imported(&definition.labels))
}

/// The fingerprint of a definition, unless it has no texts or they are known to have no findings.
fn unchecked(definition: &Definition) -> Option<Fingerprint> {
    sources(definition).next()?;
    let fingerprint = Fingerprint::of(definition);
    if fingerprint.is_clean() { None } else { Some(fingerprint) }
}

/// Refuses the texts that could succeed without doing their work.
pub(super) fn check(
    definition: &Definition,
    task: &Field<'_>,
    unread: &Unread,
    errors: &mut ValidationErrors,
) {
    let Some(fingerprint) = unchecked(definition) else { return };
    let knows_variables = !unread.has(&VARIABLE_FIELDS);
    let mut is_clean = knows_variables;

    let mut bytes_left = PARSED_BYTES_MAX;
    let budget = ParseBudget::default();
    for source in sources(definition) {
        let mut found = source.misuses();
        let text = source.shell_text(&mut bytes_left);
        let shell =
            text.as_deref().and_then(|text| Shell::parse_within(text, &budget)).filter(Shell::is_understood);
        let options = Options::of(&source, shell.as_ref());

        if let Some(shell) = &shell {
            let ignored = failures::search(&source, shell, options);
            is_clean &= ignored.warnings.is_empty();
            found.extend(ignored.refusals);
            if knows_variables {
                found.extend(variables::unset(
                    &source,
                    shell,
                    options,
                    &Values::of(definition, &source.place),
                ));
            }
        } else if SHELLS.contains(&source.program.as_str()) {
            is_clean = false;
            found.extend(failures::of_unparsed(&source, options));
        }
        is_clean &= found.is_empty();
        for detail in found {
            errors.add(format!("{}{}", task.pointer, source.pointer()), detail);
        }
    }

    if is_clean {
        fingerprint.mark_clean();
    }
}

pub(super) fn warnings(definition: &Definition) -> Vec<Warning> {
    if unchecked(definition).is_none() {
        return Vec::new();
    }

    let mut found = Vec::new();
    let mut bytes_left = PARSED_BYTES_MAX;
    let budget = ParseBudget::default();
    for source in sources(definition) {
        let Some(text) = source.shell_text(&mut bytes_left) else { continue };
        let (lint, details) = match Shell::parse_within(&text, &budget).filter(Shell::is_understood) {
            Some(shell) => {
                let options = Options::of(&source, Some(&shell));
                (Lint::IgnoredFailure, failures::search(&source, &shell, options).warnings)
            }
            None if budget.is_spent() => {
                let detail = "the task's scripts are too complex to parse, so this one was not searched for unset variables and \
                              ignored failures";
                (Lint::Syntax, vec![detail.to_owned()])
            }
            None => {
                let detail = "it has a syntax error, or syntax that the parser does not know, so it was not searched for unset \
                              variables and ignored failures; `bash -n` tells which";
                (Lint::Syntax, vec![detail.to_owned()])
            }
        };

        if !source.text.lines().flat_map(silenced_in).any(|name| name == lint.name()) {
            let placed = details.iter().take(FINDINGS_MAX).map(|it| format!("{}: {it}", source.pointer()));
            found.extend(lint.each(placed));
        }
    }
    found
}

/// The variables in which a script gets the parameters of its task, and the axes of its step.
struct Values {
    parameters: Vec<String>,
    axes: Vec<String>,
}

impl Values {
    /// `place` is the JSON Pointer of an action.
    fn of(definition: &Definition, place: &str) -> Self {
        let step = definition.action.steps().iter().find(|step| place.split('/').nth(3) == Some(&step.name));
        let has_host = step.map_or(definition.runs_on_each_host(), |step| definition.has_host_axis(step));
        let axes = step.into_iter().flat_map(|step| step.axes()).chain(has_host.then_some(HOST_AXIS));
        let parameters = definition.parameters.keys();
        Self {
            parameters: parameters.map(|name| Script::variable(Script::PARAMETER_PREFIX, name)).collect(),
            axes: axes.map(|name| Script::variable(Script::AXIS_PREFIX, name)).collect(),
        }
    }
}

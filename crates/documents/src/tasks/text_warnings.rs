//! Warnings about text that would run or be sent other than its author expects: command lines, and near misses of references.

use std::collections::BTreeSet;

use escapement_domain::run_values;
use escapement_domain::task::action::Action;
use escapement_domain::task::definition::Definition;
use escapement_domain::task::script::{InterpreterSource, Script};
use escapement_formats::json::{escaped, nearest, shown};
use escapement_security::{is_secret_name, references};

use super::action::document_with_inherited;
use super::hosts::HOST_AXIS;
use super::parameter_references::visit_texts;
use super::program::shell_line;
use super::{placed_actions, script};
use crate::import::is_imported;

/// The warnings of one definition.
const WARNINGS_MAX: usize = 20;
/// The roots of our references, each with the words that other tools use for it.
const ROOTS: [(&str, &[&str]); 4] = [
    ("secrets", &["secret", "Secrets", "SECRETS"]),
    ("parameters", &["parameter", "params", "param", "inputs", "input", "option"]),
    ("steps", &["step", "needs", "outputs"]),
    ("vars", &["var", "variables"]),
];

/// Names and functions in the templates of Airflow, Kestra and Ansible, each with our reference.
const FOREIGN: [(&str, &str); 10] = [
    ("ds", "run.date"),
    ("prev_ds", "run.previous_date"),
    ("logical_date", "run.scheduled_at"),
    ("execution_date", "run.scheduled_at"),
    ("secret", "secrets.NAME"),
    ("run_id", "run.id"),
    ("execution.id", "run.id"),
    ("trigger.date", "run.scheduled_at"),
    ("inventory_hostname", "matrix.host"),
    ("ansible_hostname", "matrix.host"),
];

/// The first words of lines that only group commands or set the shell up.
const SET_UP_WORDS: [&str; 8] = ["{", "}", "(", ")", "exec", "export", "trap", "umask"];

pub(super) fn warnings(definition: &Definition) -> Vec<String> {
    let has_run = definition.has_run_references();
    let has_values = has_run || definition.has_steps() || !definition.parameters.is_empty();
    // The commands of an imported job keep the meaning that they had under cron.
    let is_imported = is_imported(&definition.labels);

    let mut found = Vec::new();
    for (place, action) in placed_actions(&definition.action) {
        let line = match action {
            Action::Process(process) => shell_line(process),
            _ => None,
        };
        let of_line = line.filter(|_| !is_imported).map(of_shell).unwrap_or_default();
        found.extend(of_line.into_iter().map(|detail| format!("{place}/shell: {detail}")));
        if script::value_chooses_directory(action) {
            found.push(format!("{place}/env/HOME: {}", script::VALUE_IN_HOME));
        }

        let of_script = of_script(action, &script_variables(definition, &place));
        found.extend(of_script.into_iter().map(|(field, detail)| format!("{place}/{field}: {detail}")));
        // Older tasks and imported jobs may mean such text as it is.
        for (name, value) in action.env().into_iter().flatten().filter(|_| has_run && !is_imported) {
            if value.contains("$(") || shell_variables(value).next().is_some() {
                let detail = "no shell reads `env`, so `$` stays text; use a reference such as `{{parameters.NAME}}` or \
                              `{{run.date}}`, or set the variable in the script";
                found.push(format!("{place}/env/{}: {detail}", escaped(name)));
            }
        }

        visit_texts(&document_with_inherited(action), &place, &mut |text, pointer, _| {
            let is_script = pointer.strip_prefix(&place) == Some("/script");
            let detail = near_miss(text, has_values, has_run, is_script).or_else(|| invalid_secret(text));
            let Some(detail) = detail.filter(|_| !is_imported) else {
                return;
            };
            let pointer = if line == Some(text) { &format!("{place}/shell") } else { pointer };
            found.push(format!("{pointer}: {detail}"));
        });
    }
    found.extend(
        definition
            .title
            .as_ref()
            .and_then(|title| near_miss(title, true, true, false).map(|detail| format!("/title: {detail}"))),
    );
    for (name, parameter) in &definition.parameters {
        if parameter.default.as_deref().is_some_and(has_reference) {
            let detail = "a reference in a default stays text; use it in `env`, or choose the value in the script, as in \
                          `${PARAM_MONTH:-$ESCAPEMENT_RUN_MONTH}`";
            found.push(format!("/parameters/{}/default: {detail}", escaped(name)));
        }
    }
    found.truncate(WARNINGS_MAX);
    found
}

fn has_reference(text: &str) -> bool {
    let mut roots = text.split("{{").skip(1).filter_map(|rest| Some(rest.split_once('.')?.0.trim_start()));
    roots.any(|root| ["run", "parameters", "secrets"].contains(&root))
}

/// The variables with the parameters and axes of the action at a JSON Pointer.
fn script_variables(definition: &Definition, place: &str) -> Vec<String> {
    let step = definition.action.steps().iter().find(|step| place.split('/').nth(3) == Some(&step.name));
    let host = step
        .map_or(definition.runs_on_each_host(), |step| definition.has_host_axis(step))
        .then_some(HOST_AXIS);

    let axes = step.into_iter().flat_map(|step| step.axes()).chain(host);
    let parameters =
        definition.parameters.keys().map(|name| Script::variable(Script::PARAMETER_PREFIX, name));
    parameters.chain(axes.map(|name| Script::variable(Script::AXIS_PREFIX, name))).collect()
}

fn of_shell(line: &str) -> Vec<&'static str> {
    let mut found = Vec::new();
    if line.trim_start().starts_with("#!") {
        found.push(
            "the line that begins with `#!` has no effect, because `shell` runs under /bin/sh; use `script`",
        );
    }
    if !references(line).is_empty() {
        found.push(
            "the shell reads this secret as code, so `$` or `;` in it changes the command, and the changed value is \
             not masked; pass it in `env`, and use `script`",
        );
    }

    let shape = ShellShape::of(line);
    if shape.has_pipe && !line.contains("pipefail") {
        found.push("a failure before the last command of a pipe is ignored; use `script`, which stops at any failure");
    }
    if shape.ignores_failure && !stops_at_failures(line) {
        found.push("a failure before the last line is ignored; use `script`, which stops at any failure");
    }
    found
}

fn stops_at_failures(text: &str) -> bool {
    let words: Vec<&str> = text.split([' ', '\t', '\n', ';']).filter(|word| !word.is_empty()).collect();
    let sets = |word: &str| word == "set" || word.starts_with("#!") || word.ends_with("sh");
    text.contains("errexit")
        || words.windows(2).any(|pair| {
            sets(pair[0]) && pair[1].starts_with('-') && !pair[1].starts_with("--") && pair[1].contains('e')
        })
}

/// The warnings about an action's script, each with the field that it concerns. `known` has the variables of its values.
fn of_script(action: &Action, known: &[String]) -> Vec<(&'static str, String)> {
    let mut found = Vec::new();
    let Some(script) = action.script() else { return found };
    let text = &script.text;
    let (program, args) = match action {
        Action::Process(process) => (Some(&process.program), &process.args[..]),
        Action::Container(container, _) => {
            container.entrypoint.split_first().map_or((None, &[][..]), |(first, rest)| (Some(first), rest))
        }
        _ => return found,
    };
    let name = program.and_then(|program| program.rsplit('/').next()).unwrap_or_default();

    match script.interpreter {
        InterpreterSource::Default if text.trim_start().starts_with("#!") => {
            found.push((
                "script",
                "`#!` chooses the interpreter only at the very start of a script, so bash runs this one"
                    .into(),
            ));
        }
        InterpreterSource::Shebang if matches!(name, "sh" | "bash" | "dash" | "ksh" | "zsh") => {
            let shape = ShellShape::of(text);
            // A script that sets `+e` handles its failures itself.
            let goes_on = shape.ignores_failure && !stops_at_failures(text)
                || shape.has_pipe && !text.contains("pipefail");
            if goes_on && !text.contains("set +e") {
                let detail = "after `#!`, the shell ignores failures in pipes and before the last line; remove that line, or add \
                              `set -eo pipefail`, or `set +e` if that is intended";
                found.push(("script", detail.into()));
            }
        }
        InterpreterSource::Field
            if name == "psql" && args.last().is_none_or(|last| last != "-f" && last != "--file") =>
        {
            let detail =
                "psql takes the script's path for a database; write `[psql, --set, ON_ERROR_STOP=1, --file]`";
            found.push(("interpreter", detail.into()));
        }
        _ => {}
    }

    if let Some((name, _)) = text.split_once("@option.").and_then(|(_, rest)| rest.split_once('@'))
        && !name.contains(char::is_whitespace)
    {
        let variable = shown(&Script::variable(Script::PARAMETER_PREFIX, name));
        found.push((
            "script",
            format!("`@option.{}@` stays text; a parameter arrives in `${variable}`", shown(name)),
        ));
    }

    let is_set = |name: &str| {
        known.iter().any(|it| it == name) || action.env().is_some_and(|env| env.contains_key(name))
    };
    let words = text.split(|it: char| !it.is_ascii_alphanumeric() && !"_=".contains(it));
    let assigned: BTreeSet<&str> = words.filter_map(|word| Some(word.split_once('=')?.0)).collect();
    let is_ours =
        |name: &&str| name.starts_with(Script::PARAMETER_PREFIX) || name.starts_with(Script::AXIS_PREFIX);
    if let Some(name) =
        shell_variables(text).filter(is_ours).find(|name| !is_set(name) && !assigned.contains(name))
    {
        let known: Vec<&str> = known.iter().map(String::as_str).collect();
        let advice =
            nearest(name, &known).map(|near| format!("; did you mean `${near}`?")).unwrap_or_default();
        found.push((
            "script",
            format!("`${}` is empty, because there is no such parameter or axis{advice}", shown(name)),
        ));
    }
    found
}

/// The names in capitals that follow `$` or `${`, unless they have a default as in `${NAME:-x}`.
fn shell_variables(text: &str) -> impl Iterator<Item = &str> {
    text.split('$').skip(1).filter_map(|rest| {
        let is_braced = rest.starts_with('{');
        let rest = &rest[usize::from(is_braced)..];
        let end = rest.find(|it: char| !it.is_ascii_alphanumeric() && it != '_').unwrap_or(rest.len());
        let (name, after) = rest.split_at(end);
        let is_name =
            name.starts_with(|it: char| it.is_ascii_uppercase()) && !name.contains(char::is_lowercase);
        (is_name && (!is_braced || after.starts_with('}'))).then_some(name)
    })
}

/// What a command line has outside quotes and comments.
#[derive(Default)]
struct ShellShape {
    has_pipe: bool,
    /// Whether a line follows one whose failure nothing handles.
    ignores_failure: bool,
}

impl ShellShape {
    fn of(text: &str) -> Self {
        let mut shape = Self::default();
        let mut characters = text.chars().peekable();
        // The last character of the current command that is not white space.
        let mut last = None;
        let mut is_after_space = true;
        let mut has_here_document = false;
        let mut is_handled = true;
        while let Some(character) = characters.next() {
            match character {
                '#' if is_after_space => while characters.next_if(|next| *next != '\n').is_some() {},
                // The lines of a here-document are no commands, and its end is not worth finding.
                '\n' if has_here_document => break,
                '\n' if !matches!(last, Some('|' | '&')) => last = None,
                _ if character.is_whitespace() => {}
                '\\' if characters.next_if_eq(&'\n').is_some() => {}
                _ => {
                    if last.is_none() {
                        // The last command of a group gives it its status.
                        shape.ignores_failure |= !is_handled && !matches!(character, '}' | ')');
                        let mut word = String::from(character);
                        word.extend(characters.clone().take_while(|next| !next.is_whitespace()));
                        is_handled = SET_UP_WORDS.contains(&word.as_str())
                            || word.ends_with("()")
                            || word.ends_with("=$?");
                    }
                    last = Some(character);
                    match character {
                        '\\' => _ = characters.next(),
                        '\'' | '"' => {
                            while let Some(inner) = characters.next().filter(|inner| *inner != character) {
                                characters.next_if(|_| inner == '\\' && character == '"');
                            }
                        }
                        '|' if characters.next_if_eq(&'|').is_some() => is_handled = true,
                        '|' => shape.has_pipe = true,
                        '<' => has_here_document |= characters.next_if_eq(&'<').is_some(),
                        _ => {}
                    }
                }
            }
            is_after_space = character.is_whitespace();
        }
        shape
    }
}

/// Describes the first reference to a name that no secret can have.
pub(super) fn invalid_secret(text: &str) -> Option<String> {
    text.split_inclusive("}}").find_map(|piece| {
        let (_, inside) = piece.strip_suffix("}}")?.rsplit_once("{{")?;
        let name = inside.trim_matches(' ').strip_prefix("secrets.").filter(|name| !is_secret_name(name))?;
        Some(format!("`{{{{secrets.{}}}}}` is not a reference: the name of a secret has only letters, digits, `-`, `_` and `.`", shown(name)))
    })
}

/// Describes the first text in braces that looks like one of our references, but stays text or keeps a `$`.
fn near_miss(text: &str, has_values: bool, has_run: bool, is_script: bool) -> Option<String> {
    text.split("}}").take(text.matches("}}").count()).find_map(|piece| {
        let (before, inside) = piece.rsplit_once("{{")?;
        let inside = inside.trim_matches(' ');
        let is_plain = !before.ends_with('$') && !is_script;
        if let Some((_, ours)) = FOREIGN.iter().find(|(theirs, _)| inside.split('(').next() == Some(theirs)) {
            let place = if is_script { ", in `env`" } else { "" };
            let is_of_interval = inside.ends_with("ds") || inside.ends_with("_date");
            let caveat = if is_of_interval { ". Airflow 2's value is one interval earlier" } else { "" };
            return Some(format!("`{{{{{}}}}}` is not a reference, and stays text; ours is `{{{{{ours}}}}}`{place}{caveat}", shown(inside)));
        }
        let (root, rest) = inside.split_once('.').filter(|(root, _)| *root != "secrets" || !is_plain)?;
        let written = shown(inside);
        let alias = ROOTS.iter().find(|(_, aliases)| aliases.contains(&root)).map(|(ours, _)| *ours);
        let ours = alias.or_else(|| nearest(root, &["secrets", "parameters"]).filter(|ours| *ours != root && root.len() > 4));

        Some(match root {
            _ if is_script => {
                let is_foreign = ours.is_some() || root == "vars" || before.ends_with('$');
                is_foreign.then(|| format!("`{{{{{written}}}}}` stays text, because a script is not a template; pass the value in `env`"))?
            }
            _ if let Some(ours) = ours => {
                format!("`{{{{{written}}}}}` is not a reference, and stays text; did you mean `{{{{{ours}.{}}}}}`?", shown(rest))
            }
            "vars" => format!("`{{{{{written}}}}}` stays text; the command line fills it in only if the file declares `vars`"),
            "prev" | "previous" => format!(
                "`{{{{{written}}}}}` is not a reference, and stays text; give a parameter `from: /previous/result/NAME`"
            ),
            "env" => format!("`{{{{{written}}}}}` is not a reference, and stays text; a program reads the variable itself"),
            "parameters" | "matrix" | "steps" if !has_values => {
                format!("`{{{{{written}}}}}` stays text, because the task has neither `parameters` nor `steps`")
            }
            "run" if !has_run && run_values::NAMES.contains(&rest) => format!(
                "`{{{{{written}}}}}` stays text, because the task has no `script` and no `env` of its own; add `env: {{}}` \
                 to the task to make it a reference"
            ),
            "secrets" | "parameters" | "matrix" | "steps" | "run" if before.ends_with('$') => {
                format!("the `$` of `${{{{ {written} }}}}` stays in front of the value; write `{{{{{written}}}}}`")
            }
            "github" | "runner" if before.ends_with('$') => format!("`${{{{ {written} }}}}` is not a reference, and stays text"),
            _ => return None,
        })
    })
}

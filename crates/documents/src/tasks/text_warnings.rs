//! Warnings about text that would run or be sent other than its author expects: command lines, and near misses of references.

use escapement_domain::run_values;
use escapement_domain::task::action::Action;
use escapement_domain::task::definition::Definition;
use escapement_formats::json::{nearest, shown};
use escapement_security::references;

use super::action::document_with_inherited;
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

        visit_texts(&document_with_inherited(action), &place, &mut |text, pointer, _| {
            let is_script = pointer.strip_prefix(&place) == Some("/script");
            let Some(detail) = near_miss(text, has_values, has_run, is_script).filter(|_| !is_imported)
            else {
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
    found.truncate(WARNINGS_MAX);
    found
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
    let mut words = line.split([' ', '\t', '\n', ';']).filter(|word| !word.is_empty()).peekable();
    let mut stops = line.contains("errexit");
    while let Some(word) = words.next() {
        stops |= word == "set"
            && words.peek().is_some_and(|options| options.starts_with('-') && options.contains('e'));
    }
    if shape.commands > 1 && !stops {
        found.push("a failure before the last line is ignored; use `script`, which stops at any failure");
    }
    found
}

/// What a command line has outside quotes and comments.
#[derive(Default)]
struct ShellShape {
    has_pipe: bool,
    /// The lines that do not continue an earlier one.
    commands: usize,
}

impl ShellShape {
    fn of(text: &str) -> Self {
        let mut shape = Self::default();
        let mut characters = text.chars().peekable();
        // The last character of the current command that is not white space.
        let mut last = None;
        let mut is_after_space = true;
        let mut has_here_document = false;
        while let Some(character) = characters.next() {
            match character {
                '#' if is_after_space => while characters.next_if(|next| *next != '\n').is_some() {},
                // The lines of a here-document are no commands, and its end is not worth finding.
                '\n' if has_here_document => break,
                '\n' if !matches!(last, Some('|' | '&')) => last = None,
                _ if character.is_whitespace() => {}
                '\\' if characters.next_if_eq(&'\n').is_some() => {}
                _ => {
                    shape.commands += usize::from(last.is_none());
                    last = Some(character);
                    match character {
                        '\\' => _ = characters.next(),
                        '\'' | '"' => {
                            while let Some(inner) = characters.next().filter(|inner| *inner != character) {
                                characters.next_if(|_| inner == '\\' && character == '"');
                            }
                        }
                        '|' => shape.has_pipe |= characters.next_if_eq(&'|').is_none(),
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

/// Describes the first text in braces that looks like one of our references, but stays text or keeps a `$`.
fn near_miss(text: &str, has_values: bool, has_run: bool, is_script: bool) -> Option<String> {
    text.split("}}").take(text.matches("}}").count()).find_map(|piece| {
        let (before, inside) = piece.rsplit_once("{{")?;
        let inside = inside.trim_matches(' ');
        let (root, rest) = inside.split_once('.')?;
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

//! Refuses references to values where a program would run them as a command.
//!
//! Any program can execute its input, so this recognises only the common shells, interpreters and wrappers.

use std::collections::BTreeMap;

use escapement_domain::task::action::{ContainerAction, ProcessAction};
use escapement_executor::value_references;
use escapement_formats::json::ValidationErrors;

const SHELLS: [&str; 10] = ["sh", "bash", "dash", "ash", "ksh", "mksh", "zsh", "fish", "csh", "tcsh"];
/// Their first operand is code or the name of a script. Version suffixes are ignored.
const INTERPRETERS: [&str; 9] = ["python", "perl", "ruby", "node", "php", "lua", "pwsh", "awk", "gawk"];
/// Their first operand is a program.
const WRAPPERS: [&str; 14] = [
    "env", "sudo", "doas", "nohup", "nice", "ionice", "timeout", "xargs", "setsid", "stdbuf", "time",
    "busybox", "flock", "chroot",
];
/// Wrappers that take a path before the program.
const WRAPPERS_WITH_PATH: [&str; 2] = ["flock", "chroot"];
/// They join their operands into a command line for a shell.
const COMMAND_LINE_RUNNERS: [&str; 5] = ["ssh", "su", "watch", "runuser", "script"];
/// Variables that decide which code a program loads.
const CODE_VARIABLES: [&str; 4] = ["PATH", "BASH_ENV", "LD_PRELOAD", "LD_LIBRARY_PATH"];

const ADVICE: &str = "a value must not become a command or choose a program: pass it in `env`, such as \
    `env: {NAME: \"{{parameters.name}}\"}`, and write \"$NAME\" in the command";

/// Checks a process action; `pointer` leads to it.
pub(super) fn check(action: &ProcessAction, pointer: &str, errors: &mut ValidationErrors) {
    let words: Vec<&str> = [&action.program].into_iter().chain(&action.args).map(String::as_str).collect();
    let (code_words, reads_code) = code_words(&words);
    if let Some(index) =
        words[1..code_words].iter().position(|word| has_value(word) && !is_assignment(&words, word))
    {
        // `shell` is stored as these three words, so there may be no `args` to point to.
        let is_line = matches!(words[..], ["/bin/sh", "-c", _]);
        errors.add(if is_line { pointer.to_owned() } else { format!("{pointer}/args/{index}") }, ADVICE);
    }
    if reads_code && action.stdin.as_deref().is_some_and(has_value) {
        errors.add(format!("{pointer}/stdin"), ADVICE);
    }
    check_variables(&action.env, pointer, errors);
}

/// Checks a container action. The image's own entry point is unknown, so the first word counts as a program.
pub(super) fn check_container(action: &ContainerAction, pointer: &str, errors: &mut ValidationErrors) {
    let words: Vec<&str> = action.entrypoint.iter().chain(&action.command).map(String::as_str).collect();
    let (code, _) = code_words(&words);
    if let Some(index) =
        words.iter().take(code).position(|word| has_value(word) && !is_assignment(&words, word))
    {
        let place = match index.checked_sub(action.entrypoint.len()) {
            Some(index) => format!("{pointer}/command/{index}"),
            None => format!("{pointer}/entrypoint/{index}"),
        };
        errors.add(place, ADVICE);
    }
    check_variables(&action.env, pointer, errors);
}

fn check_variables(env: &BTreeMap<String, String>, pointer: &str, errors: &mut ValidationErrors) {
    for name in CODE_VARIABLES {
        if env.get(name).is_some_and(|text| has_value(text)) {
            errors.add(
                format!("{pointer}/env/{name}"),
                format!("a value cannot choose programs through `{name}`"),
            );
        }
    }
}

fn has_value(text: &str) -> bool {
    !value_references(text).is_empty()
}

/// Whether a word is one of the variables at the start of `env NAME=VALUE … PROGRAM`.
fn is_assignment(words: &[&str], word: &str) -> bool {
    let assigns = |word: &&&str| {
        word.split_once('=').is_some_and(|(name, _)| {
            name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
                && !CODE_VARIABLES.contains(&name)
        })
    };
    name_of(words[0]) == "env" && words[1..].iter().take_while(assigns).any(|own| std::ptr::eq(*own, word))
}

/// A program's name without its directory and version.
fn name_of(path: &str) -> &str {
    let name = path.rsplit('/').next().unwrap_or(path);
    name.trim_end_matches(|character: char| character.is_ascii_digit() || character == '.')
}

/// Returns how many words at the start of a command decide which code runs, and whether code is read from
/// standard input.
fn code_words(words: &[&str]) -> (usize, bool) {
    let mut program = 0;
    while program < words.len() && WRAPPERS.contains(&name_of(words[program])) {
        let takes_path = WRAPPERS_WITH_PATH.contains(&name_of(words[program]));
        program = first_operand(words, program, |word| {
            word.contains('=') || word.starts_with(|character: char| character.is_ascii_digit())
        });
        if takes_path && program < words.len() {
            program = first_operand(words, program, |_| false);
        }
    }
    let name = words.get(program).map_or("", |word| name_of(word));
    let (last, reads_code) = if COMMAND_LINE_RUNNERS.contains(&name) {
        (words.len(), false)
    } else if SHELLS.contains(&name) || INTERPRETERS.contains(&name) {
        let operand = first_operand(words, program, |_| false);
        let reads_input = |word: &&str| *word == "-" || (SHELLS.contains(&name) && has_flag(word, 's'));
        let is_input = |word: &&str| *word == "/dev/stdin";
        (operand, words.get(operand).is_none_or(is_input) || words[program..operand].iter().any(reads_input))
    } else {
        (program, false)
    };
    // Programs such as `docker run` and `kubectl exec` have a shell among their arguments.
    let inner_shells =
        (0..words.len()).filter(|at| SHELLS.contains(&name_of(words[*at]))).filter_map(|shell| {
            let operand = first_operand(words, shell, |_| false);
            words[shell..operand].iter().any(|word| has_flag(word, 'c')).then_some(operand)
        });
    ((inner_shells.fold(last, usize::max) + 1).min(words.len()), reads_code)
}

/// The position of the first word after `program` that is not an option, an option's argument or `skipped`.
fn first_operand(words: &[&str], program: usize, skipped: impl Fn(&str) -> bool) -> usize {
    let name = name_of(words[program]);
    let takes_argument = |option: &str| match name {
        "sudo" | "doas" | "env" => matches!(option, "-u" | "-g" | "-C" | "-D" | "--user"),
        "timeout" => matches!(option, "-s" | "--signal"),
        "xargs" => option == "-I",
        "python" => matches!(option, "-W" | "-X"),
        "awk" | "gawk" => matches!(option, "-F" | "-v"),
        _ => SHELLS.contains(&name) && option.ends_with(['o', 'O']),
    };
    let mut at = program + 1;
    while let Some(word) = words.get(at) {
        if word.starts_with(['-', '+']) {
            at += usize::from(takes_argument(word));
        } else if !skipped(word) {
            return at;
        }
        at += 1;
    }
    words.len()
}

fn has_flag(word: &str, flag: char) -> bool {
    word.strip_prefix('-').is_some_and(|flags| !flags.starts_with('-') && flags.contains(flag))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In `command`, words are separated by spaces and `V` is a reference.
    fn is_refused(command: &str, stdin: Option<&str>) -> bool {
        let expand = |text: &str| text.replace('V', "{{parameters.a}}");
        let mut words = command.split(' ').map(expand);
        let program = ProcessAction::new(words.next().expect("a program"));
        let mut errors = ValidationErrors::default();
        check(&ProcessAction { args: words.collect(), stdin: stdin.map(expand), ..program }, "", &mut errors);
        !errors.is_empty()
    }

    #[test]
    fn a_value_cannot_be_code_or_a_program() {
        for command in [
            "/bin/sh -c V",
            "/bin/bash -euo pipefail -c x=V",
            "/bin/sh V",
            "/usr/bin/env V",
            "/usr/bin/env A=1 sh -c x=V",
            "/usr/bin/env PATH=V ls",
            "/usr/bin/sudo -u bob timeout 5s V",
            "/usr/bin/python3.12 -c print(V)",
            "/usr/bin/docker run image sh -ec V",
            "/usr/bin/ssh host ls V",
            "/usr/bin/flock -w 5 /run/lock -c x=V",
        ] {
            assert!(is_refused(command, None), "{command}");
        }
        assert!(is_refused("/bin/bash", Some("echo V")) && is_refused("/bin/sh -s one", Some("echo V")));
    }

    #[test]
    fn a_value_can_be_an_argument_or_input() {
        for command in [
            "/srv/dump --shell sh V",
            "/bin/sh -c script sh V",
            "/usr/bin/env A=V ls V",
            "/usr/bin/flock /run/lock /srv/dump V",
            "/bin/python3 -m pytest V",
        ] {
            assert!(!is_refused(command, Some("V")), "{command}");
        }
    }
}

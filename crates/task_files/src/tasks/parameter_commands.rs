//! Refuses references to values where a program would run them as a command.
//!
//! Any program can execute its input, so this recognises only the common shells, interpreters and wrappers.

mod programs;
mod reading;

use std::collections::BTreeMap;

use escapement_base::template::value_references;
use escapement_domain::tasks::action::{ContainerAction, ProcessAction};
use escapement_formats::json::ValidationErrors;

use self::reading::Reading;

/// Variables that decide which code a program loads, or give it options. A final `*` stands for any text.
const CODE_VARIABLES: &str = "PATH LD_* DYLD_* GCONV_PATH BASH_ENV BASH_FUNC_* BASHOPTS SHELLOPTS PS4 ZDOTDIR SHELL \
    PYTHONPATH PYTHONHOME PYTHONSTARTUP PYTHONINSPECT PYTHONWARNINGS PYTHONUSERBASE PERL5* PERLLIB RUBYOPT RUBYLIB \
    NODE_OPTIONS NODE_PATH PHPRC PHP_INI_SCAN_DIR LUA_* AWKPATH AWKLIBPATH CLASSPATH JAVA_TOOL_OPTIONS JDK_JAVA_OPTIONS \
    _JAVA_OPTIONS MAKEFLAGS GIT_SSH GIT_SSH_COMMAND";

const ADVICE: &str = "a value must not become a command or an option, or choose a program: pass it in `env`, such as \
    `env: {NAME: \"{{parameters.name}}\"}`, and write \"$NAME\" in the command. As an argument it may follow \
    a script's name or `--`, but no option that Escapement does not know";

/// Checks a process action; `pointer` leads to it.
pub(super) fn check(action: &ProcessAction, pointer: &str, errors: &mut ValidationErrors) {
    let words: Vec<&str> = [&action.program].into_iter().chain(&action.args).map(String::as_str).collect();
    let reading = Reading::of(&words);
    if let Some(index) = (1..words.len()).find(|at| !reading.is_data(*at) && has_value(words[*at])) {
        // `shell` is stored as these three words, so there may be no `args` to point to.
        let is_line = matches!(words[..], ["/bin/sh", "-c", _]);
        errors
            .add(if is_line { pointer.to_owned() } else { format!("{pointer}/args/{}", index - 1) }, ADVICE);
    }
    if reading.runs_input && action.stdin.as_deref().is_some_and(has_value) {
        errors.add(format!("{pointer}/stdin"), ADVICE);
    }
    check_variables(&action.env, pointer, errors);
}

/// Checks a container action. The image's own entry point is unknown, so the first word counts as a program.
pub(super) fn check_container(action: &ContainerAction, pointer: &str, errors: &mut ValidationErrors) {
    let words: Vec<&str> = action.entrypoint.iter().chain(&action.command).map(String::as_str).collect();
    let reading = Reading::of(&words);
    if let Some(index) = (0..words.len()).find(|at| !reading.is_data(*at) && has_value(words[*at])) {
        let place = match index.checked_sub(action.entrypoint.len()) {
            Some(index) => format!("{pointer}/command/{index}"),
            None => format!("{pointer}/entrypoint/{index}"),
        };
        errors.add(place, ADVICE);
    }
    check_variables(&action.env, pointer, errors);
}

fn check_variables(env: &BTreeMap<String, String>, pointer: &str, errors: &mut ValidationErrors) {
    for (name, _) in env.iter().filter(|(name, text)| is_code_variable(name) && has_value(text)) {
        errors
            .add(format!("{pointer}/env/{name}"), format!("a value cannot choose programs through `{name}`"));
    }
}

fn is_code_variable(name: &str) -> bool {
    CODE_VARIABLES
        .split(' ')
        .any(|known| known.strip_suffix('*').map_or(known == name, |prefix| name.starts_with(prefix)))
}

fn has_value(text: &str) -> bool {
    !value_references(text).is_empty()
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
            "/usr/bin/perl -I lib -e V",
            "/usr/bin/perl -e code V",
            "/usr/bin/perl -ne print -- V",
            "/bin/bash --rcfile file -c V",
            "/bin/bash -oc pipefail V",
            "/bin/bash +x -c -- V",
            "/bin/bash --an-option-of-next-year word word V",
            "/usr/bin/env --chdir /srv V",
            "/usr/bin/env --chdir /srv sh -c V",
            "/usr/bin/env --split=sh -- V",
            "/usr/bin/env -S sh V",
            "/usr/bin/env NODE_OPTIONS=V node main.js",
            "/usr/bin/sudo -s ls V",
            "/usr/bin/timeout -k 5s 1m V",
            "/usr/bin/nice -n 5 taskset -c 0 ruby -r json -e V",
            "/usr/bin/node -e code V",
            "/usr/bin/node --test a.js V",
            "/usr/bin/python3 -m timeit V",
            "/usr/bin/python3 -m V",
            "/usr/bin/awk -f script V",
            "/usr/bin/pwsh -Command echo V",
            "/usr/bin/sed s/a/b/ V",
            "/usr/bin/make deploy TARGET=V",
            "/usr/bin/docker run --rm image V",
            "/usr/bin/docker run --entrypoint sh image -x script V",
            "/usr/bin/kubectl exec pod -- V",
            "/usr/bin/find /srv -exec ls {} ; -exec V ;",
            "/usr/bin/find /srv V",
            "/usr/bin/find V -name a",
            "/usr/bin/git -c V status",
            "/srv/wrapper --quiet python3 -c V",
            "/usr/bin/uv run python V",
        ] {
            assert!(is_refused(command, None), "{command}");
        }
        for command in [
            "/bin/bash",
            "/bin/sh -s one",
            "/bin/bash --rcfile file",
            "/usr/bin/perl -I lib",
            "/usr/bin/python3 -i script.py",
            "/usr/bin/awk -f /dev/stdin",
            "/usr/bin/xargs sh -c",
            "/usr/bin/ssh -p 22 host",
            "/usr/bin/ssh host sudo bash",
        ] {
            assert!(is_refused(command, Some("echo V")), "{command}");
        }
    }

    #[test]
    fn a_value_can_be_an_argument_or_input() {
        for command in [
            "/srv/dump --shell sh V",
            "/bin/sh -c script sh V",
            "/usr/bin/env A=V ls V",
            "/usr/bin/flock /run/lock /srv/dump V",
            "/bin/python3 -m pytest V",
            "/bin/python3 -uc code V",
            "/bin/bash -euo pipefail script.sh V",
            "/usr/bin/env --chdir /srv ./dump V",
            "/usr/bin/sudo -u bob timeout -k 5s 1m /srv/dump --to V",
            "/usr/bin/perl -Ilib -e code -- V",
            "/usr/bin/perl -lne print",
            "/usr/bin/node --max-old-space-size=512 main.js V",
            "/usr/bin/java -Xmx1g -jar app.jar V",
            "/usr/bin/docker run --rm -e A=V image",
            "/usr/bin/docker exec db pg_dump V",
            "/usr/bin/docker restart V",
            "/usr/bin/find /srv -name V -exec ls {} ;",
            "/usr/bin/find /srv/V -exec cp {} /backup/V ;",
            "/usr/bin/git -C /srv checkout V",
            "/usr/bin/xargs -0 rm --",
            "/usr/bin/ssh host tee file",
            "/usr/bin/sed s/a/b/",
            "/srv/build --language python --version V",
        ] {
            assert!(!is_refused(command, Some("V")), "{command}");
        }
    }
}

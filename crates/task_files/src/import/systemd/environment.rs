//! A service's variables, and their substitution in command lines (systemd.service(5), "Command lines").

use std::collections::BTreeMap;

use super::settings::{Setting, Settings};
use super::shell_word::{Piece, ShellWord, quote};
use super::specifiers::Specifiers;
use super::syntax::{Escapes, is_variable_name, words};
use crate::import::Conversion;

/// systemd's `PATH`, which has the `sbin` directories that a task's default lacks.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Sourcing a file would expand `$` and run the second word of an unquoted value.
const LOADER: &str = include_str!("load_environment.sh");
/// Variables that systemd sets and a node does not.
const SET_BY_SYSTEMD: [&str; 13] = [
    "CACHE_DIRECTORY",
    "CONFIGURATION_DIRECTORY",
    "CREDENTIALS_DIRECTORY",
    "EXIT_CODE",
    "EXIT_STATUS",
    "INVOCATION_ID",
    "LOGS_DIRECTORY",
    "MAINPID",
    "RUNTIME_DIRECTORY",
    "SERVICE_RESULT",
    "STATE_DIRECTORY",
    "TRIGGER_UNIT",
    "XDG_RUNTIME_DIR",
];

/// The environment of a service.
pub(super) struct Environment {
    /// The variables whose values are known.
    pub(super) variables: BTreeMap<String, String>,
    /// The lines of the script that set the others.
    pub(super) setup: Vec<String>,
    /// Whether a command has an unquoted variable, whose value the shell must not treat as a pattern.
    pub(super) splits_at_run_time: bool,
    has_files: bool,
}

impl Environment {
    pub(super) fn take(
        service: &mut Settings,
        specifiers: Specifiers<'_>,
        conversion: &mut Conversion,
    ) -> Self {
        let mut assigned = BTreeMap::new();
        for setting in service.take_list("Service", "Environment") {
            for (position, word) in (1..).zip(words(&setting.value, Escapes::StrictC)) {
                let word =
                    word.map_err(|reason| format!("{reason}; systemd ignores the rest of the line too"));
                match word.and_then(|word| assignment(&word.text, specifiers)) {
                    Ok((name, value)) => _ = assigned.insert(name, value),
                    Err(reason) => {
                        conversion.not_converted(
                            &setting.at,
                            format!("word {position} of {setting} is left out: {reason}"),
                        );
                    }
                }
            }
        }
        let mut variables = BTreeMap::from([("PATH".to_owned(), PATH.to_owned())]);
        let mut setup = Vec::new();
        for (name, value) in assigned {
            if let Some(text) = value.literal() {
                variables.insert(name, text.to_owned());
            } else {
                setup.push(format!("export {name}={}", value.quoted()));
                variables.remove(&name);
            }
        }
        let mut has_files = false;
        for setting in service.take_list("Service", "EnvironmentFile") {
            match file_line(&setting.value, specifiers) {
                Ok(line) => {
                    setup.extend((!has_files).then(|| LOADER.trim_end().to_owned()));
                    setup.push(line);
                    has_files = true;
                    let text =
                        format!("{setting} is read at each run, so the task's user must be able to read it");
                    conversion.advise(&setting.at, text);
                }
                Err(reason) => setting.not_converted(reason, conversion),
            }
        }
        Self { variables, setup, splits_at_run_time: false, has_files }
    }

    /// Substitutes the variables in one word of a command, which gives any number of quoted arguments.
    pub(super) fn substitute(
        &mut self,
        word: &ShellWord,
        setting: &Setting,
        conversion: &mut Conversion,
    ) -> Vec<String> {
        let whole = word.literal().and_then(|text| text.strip_prefix('$'));
        if let Some(name) = whole.filter(|name| !name.starts_with(['{', '$'])) {
            return self.split(name, setting, conversion);
        }
        let mut result = ShellWord::default();
        for piece in word.pieces() {
            let mut rest = match piece {
                Piece::Literal(text) => text.as_str(),
                Piece::Expansion(expansion) => {
                    result.push_expansion(expansion);
                    continue;
                }
            };
            while let Some((before, after)) = rest.split_once('$') {
                result.push_literal(before);
                // `$NAME` inside a word and `${NAME:-default}` are passed on unchanged.
                let braced = after.strip_prefix('{').and_then(|inner| inner.split_once('}'));
                let Some((name, after)) = braced.filter(|(name, _)| !name.contains(':')) else {
                    result.push_literal("$");
                    rest = after.strip_prefix('$').unwrap_or(after);
                    continue;
                };
                match self.value(name, setting, conversion) {
                    Some(value) => result.push_literal(value),
                    None => result.push_expansion(&format!("${{{name}}}")),
                }
                rest = after;
            }
            result.push_literal(rest);
        }
        vec![result.quoted()]
    }

    fn split(&mut self, name: &str, setting: &Setting, conversion: &mut Conversion) -> Vec<String> {
        if let Some(value) = self.value(name, setting, conversion) {
            return words(value, Escapes::Relaxed).flatten().map(|word| quote(&word.text)).collect();
        }
        self.splits_at_run_time = true;
        if self.has_files {
            let text = format!(
                "`${name}` is split at whitespace; unlike systemd, the task keeps quotes inside its value"
            );
            conversion.advise(&setting.at, text);
        }
        vec![format!("${name}")]
    }

    /// Returns the value of a variable, unless it is known only when the task runs.
    fn value(&self, name: &str, setting: &Setting, conversion: &mut Conversion) -> Option<&str> {
        if !is_variable_name(name) {
            return Some("");
        }
        if SET_BY_SYSTEMD.contains(&name) && !self.variables.contains_key(name) {
            conversion
                .not_converted(&setting.at, format!("{setting} uses `${name}`, which only systemd sets"));
        }
        self.variables.get(name).map(String::as_str).filter(|_| !self.has_files)
    }
}

fn assignment(word: &str, specifiers: Specifiers<'_>) -> Result<(String, ShellWord), String> {
    let invalid = "it is not `NAME=VALUE`, so systemd ignores it too";
    let (name, value) = word.split_once('=').ok_or(invalid)?;
    let name = specifiers.literal(name)?;
    if !is_variable_name(&name) {
        return Err(invalid.into());
    }
    if name.starts_with("ESCAPEMENT_") {
        return Err("names that start with `ESCAPEMENT_` are reserved".into());
    }
    Ok((name, specifiers.expand(value)?))
}

fn file_line(value: &str, specifiers: Specifiers<'_>) -> Result<String, String> {
    let optional = value.strip_prefix('-');
    let path = specifiers.expand(optional.unwrap_or(value))?;
    if !path.is_absolute_path() {
        return Err("the path is not absolute, so systemd ignores it too".into());
    }
    // systemd reads the file as root. A file that exists but is unreadable must not be skipped.
    let load = |file: &str| match optional {
        Some(_) => format!("[ ! -e {file} ] || load_environment {file} || exit"),
        None => format!("load_environment {file} || exit"),
    };
    Ok(if value.contains(['*', '?', '[']) {
        format!("for file in {}; do {}; done", path.pattern(), load("\"$file\""))
    } else {
        load(&path.quoted())
    })
}

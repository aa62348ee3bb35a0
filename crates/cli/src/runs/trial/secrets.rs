//! The secrets of a try, from the environment or the terminal. They never come from a cluster, and reach no disk.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal as _, Read as _};

use escapement_base::limits::SECRET_BYTES_MAX;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::note;
use escapement_security::{Reference, is_secret_name, references};
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr};
use serde_json::{Value, json};

use super::adaptation::TrialTask;
use super::following::INTERRUPTED;

/// Returns the values of the secrets that the tasks use, all of which must be named in `given`.
pub(super) fn collect(given: &[String], tasks: &[TrialTask]) -> Result<BTreeMap<String, String>, Failure> {
    // The text is not repeated, because it may be the value.
    if !given.iter().all(|name| is_secret_name(name)) {
        let message = "--secret takes only a name; the value comes from the environment or a prompt";
        return Err(Failure::Usage(message.into()));
    }

    let mut found = Vec::new();
    for task in tasks {
        find_references(&task.document["env"], &mut found);
        find_references(&task.document["workspace"], &mut found);
        for (_, step) in task.steps() {
            let fields = step["action"].as_object().into_iter().flatten();
            // A script is never a template, and a secret cannot be substituted into what a builtin gets.
            let templates = fields.filter(|(name, _)| !matches!(name.as_str(), "script" | "parameters"));
            templates.for_each(|(_, value)| find_references(value, &mut found));
        }
    }
    if found.iter().any(|reference| matches!(reference, Reference::IdToken(_))) {
        note("note: ID tokens are signed by the temporary node, so their receivers will not accept them");
    }
    let mut used = BTreeSet::new();
    for reference in found {
        if let Reference::Secret(name) = reference {
            used.insert(name);
        }
    }

    let missing: Vec<&str> = used.iter().copied().filter(|name| !given.iter().any(|it| it == name)).collect();
    if let [first, ..] = missing[..] {
        let noun = if missing.len() == 1 { "secret" } else { "secrets" };
        let message = format!("nothing was run: the task needs the {noun} `{}`", missing.join("`, `"));
        return Err(Failure::stopped(message).advise(format!(
            "add --secret {}; the value comes from a variable such as ${}, or else from a prompt",
            missing.join(" --secret "),
            variable_of(first)
        )));
    }
    for name in given.iter().filter(|name| !used.contains(name.as_str())) {
        note(&format!("note: --secret {name}: nothing that runs uses this secret"));
    }

    let mut values = BTreeMap::new();
    for name in used {
        values.insert(name.to_owned(), value_of(name)?);
    }
    Ok(values)
}

fn find_references<'a>(value: &'a Value, found: &mut Vec<Reference<'a>>) {
    match value {
        Value::String(text) => found.extend(references(text).into_iter().map(|(_, reference)| reference)),
        Value::Array(items) => items.iter().for_each(|item| find_references(item, found)),
        Value::Object(fields) => fields.values().for_each(|field| find_references(field, found)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// A name that a shell can set: `github-token` becomes `GITHUB_TOKEN`.
fn variable_of(secret: &str) -> String {
    secret.to_ascii_uppercase().replace(['-', '.'], "_")
}

fn value_of(name: &str) -> Result<String, Failure> {
    let variable = variable_of(name);
    let refused = |reason: &str| Failure::stopped(format!("--secret {name}: {reason}"));
    let bytes = match std::env::var_os(name).or_else(|| std::env::var_os(&variable)) {
        Some(value) => value.into_encoded_bytes(),
        None if io::stdin().is_terminal() => {
            let typed =
                prompt(name).map_err(|error| refused(&format!("cannot read the terminal: {error}")))?;
            typed.ok_or(Failure::Exited(INTERRUPTED))?
        }
        None => {
            return Err(refused(&format!("${variable} is not set, and there is no terminal to ask on"))
                .advise(format!("set {variable} in the environment")));
        }
    };

    if bytes.is_empty() {
        return Err(refused("its value is empty"));
    }
    String::from_utf8(bytes).map_err(|_| refused("its value is not UTF-8 text"))
}

/// Reads a line without showing it. Returns `None` after Ctrl-C.
fn prompt(name: &str) -> io::Result<Option<Vec<u8>>> {
    let mut terminal = io::stdin();
    let original = tcgetattr(&terminal)?;
    let interrupt = original.special_codes[SpecialCodeIndex::VINTR];
    // As a signal, Ctrl-C would leave the terminal without its echo. It ends the line instead.
    let mut hidden = original.clone();
    hidden.local_modes.remove(LocalModes::ECHO | LocalModes::ISIG);
    hidden.special_codes[SpecialCodeIndex::VEOL] = interrupt;

    tcsetattr(&terminal, OptionalActions::Now, &hidden)?;
    note(&format!("type the secret `{name}`, which is not shown"));
    let mut line = vec![0; SECRET_BYTES_MAX];
    let length = terminal.read(&mut line);
    tcsetattr(&terminal, OptionalActions::Now, &original)?;

    line.truncate(length?);
    line.pop_if(|last| *last == b'\n');
    Ok((line.last() != Some(&interrupt)).then_some(line))
}

pub(super) async fn store(secrets: &BTreeMap<String, String>, client: &Client) -> Result<(), Failure> {
    for (name, value) in secrets {
        let request = Request::put(["api", "secrets", name]).body(json!({ "value": value }).to_string());
        let stored = client.execute(&request).await;
        stored.map_err(|failure| Failure::stopped(format!("--secret {name}: {failure}")))?;
    }
    Ok(())
}

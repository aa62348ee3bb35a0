//! Converts the settings of Dkron's `shell` executor to a process action.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};

use crate::import::job_fields::{scaled, split_number};
use crate::import::put;
use crate::import::source_tree::{Entry, Refusal};
use crate::tasks::is_program;

pub(super) fn action(settings: Entry<'_>, job: &str) -> Result<Value, Refusal> {
    let mut action = command(settings)?;
    action["env"] = environment(settings.get("env"), job);
    let directory =
        settings.get("cwd").parsed("an absolute path", |path| path.starts_with('/').then_some(path));
    put(&mut action, "directory", json!(directory));
    if let Some(account) = settings.get("su").text() {
        let user = account.split(':').next().unwrap_or(account);
        if user != account {
            settings.get("su").differs("names a group, which is not imported: the user's own group applies");
        }
        action["user"] = json!(user);
    }
    let stdin = settings.get("payload").parsed("UTF-8 text in base64", |payload| {
        String::from_utf8(STANDARD.decode(payload.replace(['\r', '\n'], "")).ok()?).ok()
    });
    put(&mut action, "stdin", json!(stdin));
    if let Some(bytes) = settings.get("mem_limit").parsed("a size from 1MB to 1TB", memory_bytes) {
        action["limits"] = json!({ "memory": bytes });
    }
    Ok(action)
}

fn command(settings: Entry<'_>) -> Result<Value, Refusal> {
    let source = settings.get("command");
    let line = source.text().ok_or_else(|| source.refusal("it has no `command`"))?;
    if matches!(settings.get("shell").text(), Some("1" | "t" | "T" | "true" | "True" | "TRUE")) {
        return Ok(json!({ "type": "process", "shell": line }));
    }
    let (words, is_cut) = split_words(line)
        .filter(|(words, _)| !words.is_empty())
        .ok_or_else(|| source.refusal("`command` is not valid without `\"shell\": \"true\"`"))?;
    if is_cut {
        source.differs("is cut at the first of `;&|<>`, as Dkron does without `\"shell\": \"true\"`");
    }
    if is_program(&words[0]) {
        let mut action = json!({ "type": "process", "program": words[0] });
        put(&mut action, "args", json!(words[1..]));
        return Ok(action);
    }
    // A task's program needs an absolute path. The shell only searches the PATH.
    let words: Vec<String> = words.iter().map(|word| escapement_formats::shell::quote(word)).collect();
    Ok(json!({ "type": "process", "shell": format!("exec {}", words.join(" ")) }))
}

/// Splits a command as Dkron does without a shell: quotes and backslashes apply, nothing is expanded, and an
/// operator ends the command. Also returns whether there was an operator.
fn split_words(line: &str) -> Option<(Vec<String>, bool)> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    // The character that ends the current quotation or substitution.
    let mut closing = None;
    let mut characters = line.chars();
    while let Some(character) = characters.next() {
        match (closing, character) {
            (_, '\\') if closing != Some('\'') => word.get_or_insert_default().push(characters.next()?),
            (Some('\''), '\'') | (Some('"'), '"') => closing = None,
            (None, '\'' | '"') => {
                closing = Some(character);
                word.get_or_insert_default();
            }
            (None, ' ' | '\t' | '\r' | '\n') => words.extend(word.take()),
            (None, ';' | '&' | '|' | '<' | '>') => {
                let is_descriptor =
                    |word: &String| character == '>' && word.starts_with(|c: char| c.is_ascii_digit());
                words.extend(word.filter(|word| !is_descriptor(word)));
                return Some((words, true));
            }
            _ => {
                let word = word.get_or_insert_default();
                closing = match (closing, character) {
                    (None, '`') => Some('`'),
                    (None, '(') if word.ends_with('$') => Some(')'),
                    (None, '(' | ')') => return None,
                    _ => closing.filter(|closing| *closing != character),
                };
                word.push(character);
            }
        }
    }
    words.extend(word);
    closing.is_none().then_some((words, false))
}

fn environment(source: Entry<'_>, job: &str) -> Value {
    let mut variables = Map::new();
    for setting in source.text().unwrap_or_default().split(',').filter(|setting| !setting.is_empty()) {
        match setting.split_once('=').filter(|(name, _)| !name.is_empty()) {
            Some((name, value)) => {
                variables.insert(name.to_owned(), json!(value));
            }
            None => source.differs("has a part between commas that is not NAME=VALUE, which is not imported"),
        }
    }
    // Dkron sets this for every job.
    variables.insert("ENV_JOB_NAME".into(), json!(job));
    variables.into()
}

/// Dkron's units are powers of 1,024.
fn memory_bytes(text: &str) -> Option<u64> {
    let text = text.trim().to_ascii_uppercase();
    let (number, unit) = split_number(&text);
    let shift = match unit {
        "" | "B" | "BYTES" => 0,
        "K" | "KB" => 10,
        "M" | "MB" => 20,
        "G" | "GB" => 30,
        "T" | "TB" => 40,
        _ => return None,
    };
    u64::try_from(scaled(number, 1 << shift)?).ok().filter(|bytes| (1 << 20..=1 << 40).contains(bytes))
}

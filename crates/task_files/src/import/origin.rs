//! Records in labels where a task was imported from, and compares jobs with tasks that have no such record.
//!
//! Neither a name nor a command identifies a job: other files and hosts may use the same one.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use escapement_base::limits::{LABEL_BYTES_MAX, LABELS_MAX};
use escapement_base::timestamp::Timestamp;
use serde_json::{Value, json};

use super::recognition::name;
use super::{Conversion, UNLIMITED, validate_task};

/// The format and the job's name. A cron job has no name of its own, so only its prefix is recorded.
const JOB: &str = "import-job";
/// Absent for standard input.
const FILE: &str = "import-file";
/// The names of the labels that the user added to the import.
const LABELS: &str = "import-labels";
/// Variables that release 0.1.0 read differently in a crontab.
const CRON_SETTINGS: [&str; 6] = ["CRON_TZ", "LOGNAME", "MAILFROM", "MAILTO", "RANDOM_DELAY", "SHELL"];

/// Whether a task with these labels was imported.
pub(crate) fn is_imported(labels: &BTreeMap<String, String>) -> bool {
    labels.contains_key(JOB)
}

/// The options of an import that distinguish its jobs from equal jobs of other imports.
#[derive(Clone, Copy, Debug, Default)]
pub struct ImportScope<'a> {
    /// The format, such as `systemd`.
    pub format: &'a str,
    /// The text before each task's name.
    pub prefix: &'a str,
    /// The labels that are added to each task.
    pub labels: &'a [(String, String)],
}

impl ImportScope<'_> {
    /// The value of [`JOB`] for the job with this name.
    pub(super) fn job_label(&self, name: &str) -> String {
        label_value(&format!("{}:{}", self.format, if self.is_cron() { self.prefix } else { name }))
    }

    pub(super) fn is_cron(&self) -> bool {
        self.format == "crontab"
    }

    /// Whether an import with this format and prefix can have written this value of [`JOB`].
    pub(super) fn may_have_recorded(&self, job: &str) -> bool {
        let start = self.job_label(self.prefix);
        if self.is_cron() { job == start } else { job.starts_with(&start) }
    }

    fn label_names(&self) -> String {
        let names: BTreeSet<&str> = self.labels.iter().map(|(name, _)| name.as_str()).collect();
        label_value(&Vec::from_iter(names).join(","))
    }

    /// Whether `task` has no label that assigns it to another import. Labels may be added, but not changed or
    /// dropped.
    pub(super) fn includes(&self, task: &Value) -> bool {
        let is_given = |wanted: &str| self.labels.iter().any(|(name, _)| name == wanted);
        let is_repeated = |names: &str| names == self.label_names() || names.split(',').all(is_given);
        self.labels.iter().all(|(name, value)| label(task, name).is_none_or(|own| own == value))
            && label(task, LABELS).is_none_or(is_repeated)
    }
}

impl Conversion {
    /// Labels the tasks that are valid only as imports, such as a cron job with a pipe, so that they are also valid when printed.
    pub fn mark_as_imported(&mut self, scope: &ImportScope<'_>, now: Timestamp) {
        for task in self.tasks.iter_mut().filter(|task| validate_task(&task.definition, now).is_err()) {
            task.definition["labels"][JOB] = json!(scope.job_label(name(&task.definition)));
        }
    }

    /// Labels each task with its origin, so that a later import recognises it. `piped` is the name that
    /// standard input has in locations, which a file in the working directory may have too.
    pub fn record_origin(&mut self, scope: &ImportScope<'_>, piped: Option<&str>) {
        for task in &mut self.tasks {
            let file = file_label(&task.at.file).filter(|_| piped != Some(task.at.file.as_str()));
            let names = Some(scope.label_names()).filter(|names| !names.is_empty());
            let labels =
                [(JOB, Some(scope.job_label(name(&task.definition)))), (FILE, file), (LABELS, names)];
            let used = task.definition["labels"].as_object().map_or(0, serde_json::Map::len);
            // Without room for the record, the task is recognised by its command alone.
            for (name, value) in labels.iter().filter(|_| used + labels.len() <= LABELS_MAX) {
                if let Some(value) = value {
                    task.definition["labels"][*name] = json!(value);
                }
            }
        }
    }
}

/// A pipe, such as `/dev/stdin`, says nothing about where its content comes from.
fn file_label(file: &str) -> Option<String> {
    let path = fs::canonicalize(file).ok().filter(|path| path.is_file())?;
    Some(label_value(&path.to_string_lossy()))
}

/// Replaces text that cannot be a label with its FNV-1a hash.
fn label_value(text: &str) -> String {
    if text.len() <= LABEL_BYTES_MAX && !text.contains(char::is_control) {
        return text.to_owned();
    }
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    format!("{:016x}", text.bytes().fold(0xcbf2_9ce4_8422_2325, step))
}

fn label<'a>(task: &'a Value, name: &str) -> Option<&'a str> {
    task["labels"][name].as_str()
}

pub(super) fn is_active(task: &Value) -> bool {
    task["state"] != "paused" && task["state"] != "finished"
}

pub(super) fn recorded_job(task: &Value) -> Option<&str> {
    label(task, JOB)
}

pub(super) fn recorded_file(task: &Value) -> Option<&str> {
    label(task, FILE)
}

pub(super) fn is_same_file(task: &Value, job: &Value) -> bool {
    recorded_file(job).is_some() && recorded_file(task) == recorded_file(job)
}

pub(super) fn variables(task: &Value) -> Vec<(&str, &str)> {
    let all = task["action"]["env"].as_object().into_iter().flatten();
    all.map(|(name, value)| (name.as_str(), value.as_str().unwrap_or_default())).collect()
}

/// The variables of a cron job, without the differences between release 0.1.0 and later ones.
pub(super) fn loose_variables(task: &Value) -> Vec<(&str, &str)> {
    let own = variables(task).into_iter().filter(|(name, _)| !CRON_SETTINGS.contains(name));
    own.map(|(name, value)| (name, value.trim_matches(['"', '\'', ' ', '\t']))).collect()
}

/// Whether both make the same call, or run the same command with the same variables.
pub(super) fn is_same_work(task: &Value, job: &Value) -> bool {
    let is_equal = |field: &&str| task["action"][field] == job["action"][field];
    command(task) == command(job)
        && variables(task) == variables(job)
        && ["url", "method", "body", "user", "stdin"].iter().all(is_equal)
}

/// Whether release 0.1.0 could have made `task` from the job. It quoted and expanded commands differently, so
/// only their words are compared, and only if the task has settings that an import chooses.
pub(super) fn is_former_import(task: &Value, job: &Value) -> bool {
    let has_import_settings = task["timeout"] == UNLIMITED
        || task["timeout"] == job["timeout"]
        || task["misfire"]["policy"] == "skip";
    let (old, new) = (&task["action"], &job["action"]);
    if !has_import_settings || old["url"] != new["url"] {
        return false;
    }
    if !new["url"].is_null() {
        return true;
    }
    let values = |task: &Value| {
        Vec::from_iter(variables(task).iter().map(|(name, value)| format!("{name} {value}"))).join(" ")
    };
    let (old_command, new_command) = (command(task), command(job));
    let directory = new["directory"].as_str().unwrap_or_default();
    let (old_values, new_text) = (values(task), format!("{new_command} {directory} {}", values(job)));
    let (old_words, new_words, known) = (words(&old_command), words(&new_command), words(&new_text));
    // Dkron ends a command at a redirection, which release 0.1.0 kept.
    let is_cut = old_command.contains(['>', '<', '|', '&', ';']) && new_words.is_subset(&old_words);
    !old_words.is_empty()
        && !new_words.is_empty()
        && words(&old_values).is_subset(&known)
        && (old_words.is_subset(&known) || is_cut)
}

/// The program and its arguments. The API returns `shell` as the second argument of `/bin/sh`.
fn command(task: &Value) -> String {
    let action = &task["action"];
    let arguments = action["args"].as_array().into_iter().flatten();
    let parts = [&action["shell"], &action["program"]].into_iter().chain(arguments);
    let text = parts.filter_map(Value::as_str).collect::<Vec<_>>().join(" ");
    text.strip_prefix("/bin/sh -c ").unwrap_or(&text).to_owned()
}

/// The literal words of a command, without variables and systemd's specifiers.
fn words(text: &str) -> BTreeSet<&str> {
    let is_separator = |char: char| !char.is_alphanumeric() && !"_$%{".contains(char);
    let is_literal = |word: &&str| !word.contains(['$', '%', '{']) && !matches!(*word, "" | "cd" | "exec");
    text.split(is_separator).filter(is_literal).collect()
}

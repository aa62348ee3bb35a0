//! The settings of a crontab or anacrontab, and the tasks that are built from them.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::crontab_checks::with_checks;
use super::crontab_shell::{Background, WAIT, background, is_posix_shell};
use super::crontab_syntax::is_boilerplate;
use super::naming::{JobName, UniqueNames};
use super::{Conversion, ConvertedTask, Location, UNLIMITED, put};

const DEFAULT_SHELL: &str = "/bin/sh";
/// Longer comments describe the file and not the job below them.
const COMMENT_BYTES_MAX: usize = escapement_base::limits::DESCRIPTION_BYTES_MAX;
/// Leaves room for a number within the limit on the name of a notification.
const NOTIFICATION_NAME_CHARS_MAX: usize = 100;
/// Debian's jobs test for this directory to leave their work to a timer.
pub(super) const SYSTEMD_MARKER: &str = "/run/systemd/system";
pub(super) const SYSTEMD_ADVICE: &str =
    "the job tests for systemd and may do nothing where it runs: import its timer with `import systemd`";

/// The settings in force at a line.
#[derive(Clone, Debug, Default)]
pub(super) struct Environment {
    shell: Option<String>,
    pub(super) zone: Option<String>,
    jitter: Option<String>,
    recipients: Vec<String>,
    variables: Map<String, Value>,
}

/// A job whose task has no final name yet.
#[derive(Clone, Debug)]
pub(super) struct Job {
    pub(super) at: Location,
    pub(super) name: JobName,
    /// The command line that the shell receives, without the checks that the import adds.
    pub(super) command: String,
    pub(super) task: Value,
    /// The index in `Conversion::cron_lines` of the line that starts the job under cron.
    pub(super) cron_line: Option<usize>,
    recipients: Vec<String>,
}

impl Environment {
    pub(super) fn set(&mut self, name: &str, value: &str, at: &Location, conversion: &mut Conversion) {
        match name {
            "CRON_TZ" => self.zone = Some(value.to_owned()).filter(|zone| !zone.is_empty()),
            "RANDOM_DELAY" => match value.parse::<u16>() {
                Ok(minutes) => self.jitter = (minutes > 0).then(|| format!("{minutes}m")),
                Err(_) => {
                    conversion.not_converted(at, "RANDOM_DELAY is ignored: expected a number of minutes")
                }
            },
            "MAILFROM" if !value.is_empty() => {
                conversion.not_converted(at, "MAILFROM is ignored: the node's configuration sets the sender");
            }
            "MAILTO" => {
                self.set_recipients(value, at, conversion);
                self.set_variable(name, Some(value).filter(|value| !value.is_empty()));
            }
            "SHELL" => {
                self.shell = Some(value.to_owned()).filter(|shell| shell != DEFAULT_SHELL);
                self.set_variable(name, Some(value).filter(|shell| *shell != DEFAULT_SHELL));
            }
            _ => {
                if value.contains('$') || value.starts_with('~') || value.contains(" #") {
                    let advice = "is taken literally, as by cron: `$`, `~` and `#` have no special meaning";
                    conversion.advise(at, format!("the value of {name} {advice}"));
                }
                self.set_variable(name, Some(value));
            }
        }
    }

    pub(super) fn set_variable(&mut self, name: &str, value: Option<&str>) {
        match value {
            Some(value) => self.variables.insert(name.to_owned(), json!(value)),
            None => self.variables.remove(name),
        };
    }

    fn set_recipients(&mut self, list: &str, at: &Location, conversion: &mut Conversion) {
        let listed = list.split([',', ' ', '\t']).filter(|recipient| !recipient.is_empty());
        let (addresses, others): (Vec<&str>, Vec<&str>) = listed.partition(|recipient| is_address(recipient));
        self.recipients = addresses.into_iter().map(str::to_owned).collect();
        self.recipients.sort();
        self.recipients.dedup();
        if !others.is_empty() {
            let text = format!(
                "nothing is mailed to `{}`, which is not an email address: set MAILTO to one, or run \
                 `escapement notification put NAME --email ADDRESS`",
                others.join(",")
            );
            conversion.not_converted(at, text);
        }
        if !self.recipients.is_empty() {
            let text = "MAILTO becomes a notification, which mails failures and recoveries, not all output: \
                        `escapement logs TASK` shows that";
            conversion.advise(at, text);
        }
    }

    /// Builds a job that behaves as under cron.
    pub(super) fn job(
        &self,
        command: &str,
        trigger: Value,
        at: &Location,
        conversion: &mut Conversion,
    ) -> Job {
        let shell = self.shell.as_deref().unwrap_or(DEFAULT_SHELL);
        let line = foreground(command, shell, at, conversion);
        let text = checked(&line, shell, at, conversion);
        if command.contains(SYSTEMD_MARKER) {
            conversion.advise(at, SYSTEMD_ADVICE);
        }
        let mut action = match &self.shell {
            Some(shell) => json!({ "type": "process", "program": shell, "args": ["-c", text] }),
            None => json!({ "type": "process", "shell": text }),
        };
        action["directory"] = json!("~");
        put(&mut action, "env", self.variables.clone().into());
        let mut task = json!({
            "action": action,
            "timeout": UNLIMITED,
            "overlap": "allow",
            "misfire": { "policy": "skip" },
        });
        task["trigger"] = trigger;
        put(&mut task, "jitter", json!(self.jitter));
        let recipients = self.recipients.clone();
        Job {
            at: at.clone(),
            name: JobName::of_command(command),
            command: line,
            task,
            cron_line: None,
            recipients,
        }
    }
}

/// cron lets background processes run to their end, but an attempt kills them soon after its shell exits.
fn foreground(command: &str, shell: &str, at: &Location, conversion: &mut Conversion) -> String {
    match background(command, shell) {
        Background::None => command.to_owned(),
        Background::Trailing => {
            conversion.advise(at, "the final `&` is removed, so that the execution lasts as long as the job");
            command.strip_suffix('&').unwrap_or(command).trim_end().to_owned()
        }
        Background::Children => {
            conversion
                .advise(at, "`&` starts a background process: `wait` is added, so that it runs to its end");
            format!("{command}{WAIT}")
        }
        Background::Detached => {
            let text = "the command may leave a process behind, which is killed 5 s after the shell exits: \
                        run it in the foreground, or start it with systemd-run";
            conversion.not_converted(at, text);
            command.to_owned()
        }
    }
}

/// Adds the checks that a line needs, if its shell understands them.
fn checked(line: &str, shell: &str, at: &Location, conversion: &mut Conversion) -> String {
    let text = with_checks(line);
    if text == line || is_posix_shell(shell) {
        return text;
    }
    let warning = format!(
        "a failure in a pipeline goes unnoticed, and `date` gives a backfill the wrong day, because the checks for them need a \
         POSIX shell, and SHELL is {shell}"
    );
    conversion.not_converted(at, warning);
    line.to_owned()
}

fn is_address(text: &str) -> bool {
    let is_dotted = |text: &str, symbols: &str| {
        let is_allowed = |char: char| char.is_ascii_alphanumeric() || symbols.contains(char);
        text.split('.').all(|part| !part.is_empty() && part.chars().all(is_allowed))
    };
    text.split_once('@').is_some_and(|(local, domain)| is_dotted(local, "_-+='%") && is_dotted(domain, "-"))
}

/// The comment lines directly above a job.
#[derive(Default)]
pub(super) struct Comment(Vec<String>);

impl Comment {
    pub(super) fn push(&mut self, line: &str) {
        if is_boilerplate(line) {
            self.0.clear();
        } else {
            let line = line.trim_start_matches('#').trim();
            self.0.push(line.replace(|char: char| char.is_control() && char != '\t', ""));
        }
    }

    /// Makes the comment the description of a job.
    pub(super) fn describe(self, job: &mut Job) {
        let text = self.0.join("\n");
        let text = Some(text.trim()).filter(|text| (1..=COMMENT_BYTES_MAX).contains(&text.len()));
        put(&mut job.task, "description", json!(text));
    }
}

/// Adds the jobs as tasks with unique names, and one notification for each set of recipients.
pub(super) fn add_jobs(jobs: Vec<Job>, conversion: &mut Conversion) {
    let names = JobName::distinguish(&jobs.iter().map(|job| &job.name).collect::<Vec<_>>());
    let mut notification_names = UniqueNames::default();
    let mut notifications = BTreeMap::new();
    for (Job { at, mut task, cron_line, recipients, .. }, name) in jobs.into_iter().zip(names) {
        task["name"] = json!(name);
        if let Some(index) = cron_line {
            conversion.cron_lines[index].tasks.push(name);
        }
        let written = task["action"].to_string();
        if crate::import::has_secret_reference(&written) {
            conversion.not_converted(&at, "the task reads `{{…}}` in this job as a reference to a secret");
        }
        if !recipients.is_empty() {
            let name = notifications.entry(recipients).or_insert_with_key(|recipients| {
                let name = notification_names.take(&notification_name(recipients));
                let channel = json!({ "type": "email", "to": recipients });
                conversion
                    .notifications
                    .push(json!({ "name": name, "channel": channel, "tasks": { "opt_in": true } }));
                name
            });
            task["notify"] = json!([name]);
        }
        // Cron jobs are recognised by their commands, because their generated names depend on the order of
        // imports.
        crate::tasks::escape_imported(&mut task);
        conversion.tasks.push(ConvertedTask { at, definition: task, former_name: None });
    }
}

fn notification_name(recipients: &[String]) -> String {
    let name = format!("mailto-{}", recipients.join("-"));
    let allowed = |char: char| if char.is_ascii_alphanumeric() || "._".contains(char) { char } else { '-' };
    name.chars().map(allowed).take(NOTIFICATION_NAME_CHARS_MAX).collect()
}

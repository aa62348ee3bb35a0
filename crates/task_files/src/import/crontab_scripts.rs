//! Imports the scripts of `cron.daily` and its siblings as one task each.
//!
//! Invariant: the scripts and a run-parts line that starts them are never both imported without a note.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use serde_json::json;

use super::crontab_environment::{Environment, Job, SYSTEMD_ADVICE, SYSTEMD_MARKER};
use super::crontab_shell::{base_name, simple_commands};
use super::naming::JobName;
use super::{Conversion, Location};

/// The search path in Debian's `/etc/crontab`.
const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/sbin:/bin:/usr/sbin:/usr/bin";

/// A directory of scripts, with its schedule in Debian's `/etc/crontab`.
#[derive(Debug)]
pub(super) struct Period {
    pub(super) directory: &'static str,
    expression: &'static str,
}

pub(super) static PERIODS: [Period; 5] = [
    Period { directory: "cron.hourly", expression: "17 * * * *" },
    Period { directory: "cron.daily", expression: "25 6 * * *" },
    Period { directory: "cron.weekly", expression: "47 6 * * 7" },
    Period { directory: "cron.monthly", expression: "52 6 1 * *" },
    // Debian has no line for this one.
    Period { directory: "cron.yearly", expression: "57 6 1 1 *" },
];

impl Period {
    pub(super) fn of_directory(directory: &Path) -> Option<&'static Self> {
        PERIODS.iter().find(|period| directory.ends_with(period.directory))
    }
}

#[derive(Debug)]
struct ScriptDirectory {
    period: &'static Period,
    scripts: Vec<(String, Location)>,
}

/// The scripts of an import, by absolute directory.
#[derive(Debug, Default)]
pub(super) struct Scripts(BTreeMap<PathBuf, ScriptDirectory>);

impl Scripts {
    pub(super) fn add(
        &mut self,
        path: &Path,
        period: &'static Period,
        content: &[u8],
        at: Location,
        conversion: &mut Conversion,
    ) {
        let (Some(directory), Some(name)) = (path.parent(), path.file_name()) else { return };
        let directory = self.0.entry(directory.to_owned());
        let directory = directory.or_insert(ScriptDirectory { period, scripts: Vec::new() });
        if !fs::metadata(path).is_ok_and(|metadata| metadata.permissions().mode() & 0o111 != 0) {
            return conversion.advise(&at, "skipped: run-parts ignores a file that is not executable");
        }
        if name == "0anacron" {
            return conversion.advise(&at, "skipped: the script only serves anacron itself");
        }
        if String::from_utf8_lossy(content).contains(SYSTEMD_MARKER) {
            conversion.advise(&at, SYSTEMD_ADVICE);
        }
        directory.scripts.push((name.to_string_lossy().into_owned(), at));
    }

    /// Adds a job for each script, in place of the run-parts line that starts it.
    pub(super) fn merge(self, mut jobs: Vec<Job>, zone: &str, conversion: &mut Conversion) -> Vec<Job> {
        let mut script_jobs = Vec::new();
        for (path, directory) in self.0 {
            // The input may be a copy of /etc, so the line's path only has to be a suffix.
            let starts_scripts = |job: &mut Job| {
                run_parts_directory(&job.command)
                    .is_some_and(|named| path.ends_with(named.trim_start_matches('/')))
            };
            let (mut lines, others): (Vec<Job>, Vec<Job>) =
                jobs.extract_if(.., starts_scripts).partition(|job| only_runs_parts(&job.command));
            // Debian's lines in /etc/crontab yield to those in the anacrontab.
            if lines.iter().any(|line| !line.command.contains("anacron")) {
                for line in lines.extract_if(.., |line| line.command.contains("anacron")) {
                    conversion.advise(&line.at, "skipped: the line leaves these scripts to anacron");
                }
            }
            for line in &others {
                let text = "the line does more than call run-parts, so it is imported beside the tasks for the \
                            scripts, which then run twice: remove one or the other";
                conversion.not_converted(&line.at, text);
            }
            jobs.extend(others);
            for line in &lines {
                let text =
                    "replaced by one task for each script; these start together, not one after another";
                conversion.advise(&line.at, text);
            }
            if lines.is_empty() && !directory.scripts.is_empty() {
                lines.push(directory.default_line(&path, zone, conversion));
            }
            for line in &lines {
                let named = run_parts_directory(&line.command).map_or_else(|| path.clone(), PathBuf::from);
                script_jobs.extend(directory.jobs(&named, line));
            }
        }
        for job in &jobs {
            let named = run_parts_directory(&job.command);
            if let Some(named) = named.filter(|named| Period::of_directory(Path::new(named)).is_some())
                && only_runs_parts(&job.command)
            {
                let text = format!("one task runs all scripts; add {named} to this import for one task each");
                conversion.advise(&job.at, text);
            }
        }
        jobs.extend(script_jobs);
        jobs
    }
}

impl ScriptDirectory {
    /// The settings of Debian's line for this directory.
    fn default_line(&self, path: &Path, zone: &str, conversion: &mut Conversion) -> Job {
        let at = Location::of_path(path);
        let expression = self.period.expression;
        let text = format!(
            "the scripts start together at `{expression}`; to use the schedule of their run-parts line, add \
             its crontab to this import, and do not import it separately"
        );
        conversion.advise(&at, text);
        let mut environment = Environment::default();
        environment.set_variable("PATH", Some(SYSTEM_PATH));
        let trigger = json!({ "type": "cron", "expression": expression, "timezone": zone });
        let mut line = environment.job("", trigger, &at, conversion);
        line.task["action"]["user"] = json!("root");
        line.task["action"]["directory"] = json!("/");
        line
    }

    /// One job for each script, with the schedule, user and settings of `line`.
    fn jobs(&self, directory: &Path, line: &Job) -> Vec<Job> {
        let changes_directory =
            simple_commands(&line.command).iter().any(|command| command.iter().any(|word| word == "cd"));
        let job = |(name, at): &(String, Location)| {
            let mut job = line.clone();
            job.at = at.clone();
            job.name =
                JobName::exact(&format!("{name}-{}", self.period.directory.trim_start_matches("cron.")));
            job.command = quoted(&directory.join(name).to_string_lossy());
            job.task.as_object_mut().map(|fields| fields.remove("description"));
            let action = &mut job.task["action"];
            if action["shell"].is_null() {
                action["args"] = json!(["-c", job.command]);
            } else {
                action["shell"] = json!(job.command);
            }
            if changes_directory {
                action["directory"] = json!("/");
            }
            job
        };
        self.scripts.iter().map(job).collect()
    }
}

fn quoted(path: &str) -> String {
    if path.chars().all(|char| char.is_alphanumeric() || "/._-".contains(char)) {
        return path.to_owned();
    }
    format!("'{}'", path.replace('\'', r"'\''"))
}

/// The absolute directory that a command line passes to run-parts.
pub(super) fn run_parts_directory(line: &str) -> Option<String> {
    if !line.contains("run-parts") {
        return None;
    }
    simple_commands(line).into_iter().find_map(|command| {
        let arguments = command.iter().skip_while(|word| base_name(word) != "run-parts").skip(1);
        let directory = arguments.last()?.trim_end_matches('/');
        directory.starts_with('/').then(|| directory.to_owned())
    })
}

/// Whether a line has no effect but to run every script of a directory, unless anacron is installed.
fn only_runs_parts(line: &str) -> bool {
    let mut calls = 0;
    let is_plain = simple_commands(line).iter().all(|command| {
        let words = command.iter().map(String::as_str);
        let ignored = ["]", "nice", "--report", "--verbose", "-v"];
        match words.filter(|word| !ignored.contains(word)).collect::<Vec<_>>()[..] {
            [] | ["cd", "/"] | ["test" | "[", "-x" | "-e" | "-f", "/usr/sbin/anacron"] => true,
            [program, _] if base_name(program) == "run-parts" => {
                calls += 1;
                true
            }
            _ => false,
        }
    });
    is_plain && calls == 1
}

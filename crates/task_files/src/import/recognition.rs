//! Matches imported jobs to the tasks of a cluster, so that another import updates them.
//!
//! Invariant: a job replaces a task only if their recorded origin or their work shows that they are the same
//! job. In doubt, the job gets an unused name, and the import is [refused](super::replacements) while the other task is active.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use escapement_base::collecting::CollectTree as _;
use serde_json::{Value, json};

use super::Conversion;
use super::crontab_checks::without_checks;
use super::crontab_scripts::run_parts_directory;
use super::crontab_shell::WAIT;
use super::naming::{UniqueNames, stem};
use super::origin::{
    ImportScope, is_active, is_former_import, is_same_file, is_same_work, loose_variables, recorded_file,
    recorded_job, variables,
};

/// Release 0.1.0 put this before the command of each cron job.
const FORMER_LINE_START: &str = "cd; ";

impl Conversion {
    /// Puts `prefix` before the name of each task and of each predecessor.
    pub fn add_prefix(&mut self, prefix: &str) {
        for task in &mut self.tasks {
            task.definition["name"] = json!(format!("{prefix}{}", name(&task.definition)));
            let predecessors = task.definition.pointer_mut("/trigger/tasks").and_then(Value::as_array_mut);
            for predecessor in predecessors.into_iter().flatten() {
                *predecessor = json!(format!("{prefix}{}", predecessor.as_str().unwrap_or_default()));
            }
        }
    }

    /// Runs a cron job's program directly, if the shell would only split its line at single spaces. A host then need not allow a
    /// shell.
    pub fn avoid_shells(&mut self) {
        let is_plain = |word: &&str| {
            !word.is_empty() && word.chars().all(|it| it.is_ascii_alphanumeric() || "_-./:=,+@%".contains(it))
        };
        for action in self.tasks.iter_mut().filter_map(|task| task.definition["action"].as_object_mut()) {
            let line = action.get("shell").and_then(Value::as_str).unwrap_or_default().to_owned();
            let words: Vec<&str> = line.split(' ').collect();
            // A later import would take what follows `-c` for the line.
            if line.starts_with('/') && words.iter().all(is_plain) && words.get(1) != Some(&"-c") {
                action.remove("shell");
                action.insert("program".into(), words[0].into());
                action.extend((words.len() > 1).then(|| ("args".into(), words[1..].into())));
            }
        }
    }

    /// The programs that the tasks start.
    pub(super) fn programs(&self) -> BTreeSet<&str> {
        let actions = self.tasks.iter().map(|task| &task.definition["action"]);
        actions
            .filter_map(|it| it["program"].as_str().or(it["shell"].is_string().then_some("/bin/sh")))
            .collect()
    }

    /// Adds the result of another input. Names that are taken get a number.
    pub fn append(&mut self, mut other: Self) {
        let mut unique = UniqueNames::besides(self.tasks.iter().map(|task| name(&task.definition)));
        let mut names = Vec::new();
        self.notes.append(&mut other.notes);
        for task in &mut other.tasks {
            let wanted = name(&task.definition);
            let free = unique.take(wanted);
            if free != wanted {
                self.advise(
                    &task.at,
                    format!("another input also has `{wanted}`, so this job is named `{free}`"),
                );
                task.former_name = None;
            }
            names.push(free);
        }
        other.rename(names);
        self.tasks.append(&mut other.tasks);
        self.notifications.append(&mut other.notifications);
    }

    /// Gives each cron job the name of its task in `present`, or else an unused name.
    pub fn match_by_command(&mut self, present: &[Value], scope: &ImportScope<'_>) {
        let wanted = self.names();
        self.match_commands(present, &|task, job| is_same_cron_job(task, job, scope));
        self.refuse_replacements(&wanted, present, scope);
    }

    /// `is_same` decides whether a task that runs a job's command is that job.
    fn match_commands(&mut self, present: &[Value], is_same: &dyn Fn(&Value, &Value) -> bool) {
        let mut unclaimed: Vec<&Value> = present.iter().collect();
        let mut matches: Vec<Option<&Value>> = vec![None; self.tasks.len()];
        // Among jobs with the same command, those with an unchanged file, variables, name or schedule are matched first.
        let passes: [fn(&Value) -> Option<Value>; 7] = [
            |task| Some(json!([command(task)?, schedule(task), variables(task), recorded_file(task)])),
            |task| Some(json!([command(task)?, variables(task), recorded_file(task)?])),
            |task| Some(json!([command(task)?, schedule(task), name(task)])),
            |task| Some(json!([command(task)?, schedule(task)])),
            |task| Some(json!([loose_command(task)?, schedule(task)])),
            command,
            |task| loose_command(task).map(Value::from),
        ];
        for (key, is_loose) in passes.into_iter().zip([false, false, false, false, true, false, true]) {
            let mut candidates: BTreeMap<String, Vec<&Value>> = BTreeMap::new();
            for task in unclaimed.iter().rev().filter(|task| !is_loose || has_former_line(task)) {
                if let Some(key) = key(task) {
                    candidates.entry(key.to_string()).or_default().push(task);
                }
            }
            for (task, found) in self.tasks.iter().zip(&mut matches).filter(|(_, found)| found.is_none()) {
                *found = key(&task.definition).and_then(|key| {
                    let tasks = candidates.get_mut(&key.to_string())?;
                    let index = tasks.iter().rposition(|other| is_same(other, &task.definition))?;
                    Some(tasks.remove(index))
                });
            }
            let claimed: BTreeSet<&str> = matches.iter().flatten().map(|task| name(task)).collect();
            unclaimed.retain(|task| !claimed.contains(name(task)));
        }
        let kept: BTreeSet<&str> = unclaimed.iter().map(|task| name(task)).collect();
        let twins: BTreeMap<String, &str> =
            unclaimed.iter().filter_map(|task| Some((loose_command(task)?, name(task)))).collect_tree();
        let mut unique = UniqueNames::besides(present.iter().map(name));
        let mut names = Vec::new();
        let mut notes = Vec::new();
        for (task, found) in self.tasks.iter().zip(matches) {
            let wanted = name(&task.definition);
            let given = found.map_or_else(|| unique.take(wanted), |same| name(same).to_owned());
            let mut note = |text: String| notes.push((task.at.clone(), text));
            if let Some(same) = found {
                let (old, new) = (schedule(same), schedule(&task.definition));
                if old != new {
                    note(format!(
                        "`{given}` runs the same command: its schedule `{old}` is replaced by `{new}`"
                    ));
                }
            } else if let Some(twin) = loose_command(&task.definition).and_then(|key| twins.get(&key)) {
                note(format!(
                    "`{twin}` runs the same command, but its file, prefix, labels, variables or schedule differ: \
                     it is kept, and this job is a separate task named `{given}`"
                ));
            } else if kept.contains(wanted) {
                note(name_taken(wanted, &given));
            }
            names.push(given);
        }
        for (at, text) in notes {
            self.advise(&at, text);
        }
        self.rename(names);
        unclaimed.retain(|task| is_active(task));
        self.report_double_runs(&unclaimed);
    }

    /// Reports scripts that both a run-parts task and a task of their own would run.
    fn report_double_runs(&mut self, others: &[&Value]) {
        let whole = |task: &Value| run_parts_directory(&line(task)?);
        let single = |task: &Value| {
            let script = line(task).filter(|line| line.starts_with('/') && !line.contains(' '))?;
            Some(Path::new(&script).parent()?.to_str()?.to_owned())
        };
        let index = |directory: &dyn Fn(&Value) -> Option<String>| -> BTreeMap<String, String> {
            others.iter().filter_map(|task| Some((directory(task)?, name(task).to_owned()))).collect_tree()
        };
        let (mut wholes, mut singles) = (index(&whole), index(&single));
        let mut notes = Vec::new();
        for task in &self.tasks {
            let by_run_parts = single(&task.definition).and_then(|directory| wholes.remove_entry(&directory));
            let by_script = || singles.remove_entry(&whole(&task.definition)?);
            notes.extend(by_run_parts.or_else(by_script).map(|found| (task.at.clone(), found)));
        }
        for (at, (directory, other)) in notes {
            self.refuse(
                &at,
                format!("scripts in {directory} would run twice, because the task `{other}` also runs them"),
            );
        }
    }

    /// Gives each job the name of its task in `present`, or else an unused name.
    pub fn match_by_name(&mut self, present: &[Value], scope: &ImportScope<'_>) {
        let by_name: BTreeMap<&str, &Value> = present.iter().map(|task| (name(task), task)).collect_tree();
        let mut by_job: BTreeMap<&str, Vec<&Value>> = BTreeMap::new();
        for task in present.iter().filter(|task| scope.includes(task)) {
            if let Some(job) = recorded_job(task) {
                by_job.entry(job).or_default().push(task);
            }
        }
        let mut claimed = BTreeSet::new();
        let mut claims = Vec::new();
        for task in &self.tasks {
            let job = &task.definition;
            let recorded = recorded_job(job).and_then(|job| by_job.get(job)).into_iter().flatten().copied();
            let from_file = recorded.clone().filter(|other| is_same_file(other, job));
            let from_elsewhere = recorded.filter(|other| {
                let are_piped = recorded_file(other).is_none() && recorded_file(job).is_none();
                is_same_work(other, job)
                    || are_piped
                        && other["trigger"]["expression"].is_string()
                        && schedule(other) == schedule(job)
            });
            let former = task.former_name.as_deref().filter(|_| scope.prefix.is_empty());
            let unrecorded =
                [Some(name(job)), former].into_iter().filter_map(|name| by_name.get(name?).copied());
            let unrecorded = unrecorded.filter(|other| {
                recorded_job(other).is_none()
                    && scope.includes(other)
                    && (name(other) == name(job) || is_same_namespace(other, job))
                    && (is_same_work(other, job) || is_former_import(other, job))
            });
            let mut candidates = from_file.chain(from_elsewhere).chain(unrecorded);
            claims.push(candidates.find(|other| claimed.insert(name(other))));
        }
        let wanted = self.tasks.iter().map(|task| name(&task.definition));
        let mut unique = UniqueNames::besides(by_name.keys().copied().chain(wanted));
        let mut names = Vec::new();
        let mut notes = Vec::new();
        for (task, claim) in self.tasks.iter().zip(&claims) {
            let own = name(&task.definition);
            let mut note = |text: String| notes.push((task.at.clone(), text));
            let Some(same) = claim else {
                let given = if by_name.contains_key(own) { unique.take(own) } else { own.to_owned() };
                let former = task.former_name.as_deref().and_then(|former| by_name.get(former));
                if given != own {
                    note(name_taken(own, &given));
                } else if let Some(twin) = former.filter(|other| is_former_import(other, &task.definition)) {
                    note(format!(
                        "`{}` may be the same job: it is kept, and `{own}` is a separate task",
                        name(twin)
                    ));
                }
                names.push(given);
                continue;
            };
            let given = name(same);
            if given != own {
                note(format!("`{own}` was imported as `{given}` before and keeps that name"));
            }
            if same["state"] == "paused" && task.definition["state"] != "paused" {
                note(format!(
                    "the job is enabled, but its task stays paused: escapement task resume {given}"
                ));
            }
            names.push(given.to_owned());
        }
        for (at, text) in notes {
            self.advise(&at, text);
        }
        let is_left =
            |task: &&Value| !claimed.contains(name(task)) && is_active(task) && scope.includes(task);
        self.report_lost_triggers(&claims, &present.iter().filter(is_left).collect::<Vec<_>>());
        let wanted = self.names();
        self.rename(names);
        self.refuse_replacements(&wanted, present, scope);
    }

    /// Reports the numbered tasks that an earlier import made for triggers that a timer no longer has.
    fn report_lost_triggers(&mut self, claims: &[Option<&Value>], others: &[&Value]) {
        let mut notes = Vec::new();
        for (task, same) in self.tasks.iter().zip(claims).filter_map(|(task, same)| Some((task, (*same)?))) {
            let is_copy = |other: &Value| match (recorded_job(other), recorded_job(same)) {
                (Some(copy), Some(job)) => copy != job && stem(copy) == job && is_same_file(other, same),
                (None, _) => stem(name(other)) == name(same) && other["action"] == same["action"],
                (Some(_), None) => false,
            };
            for copy in others.iter().filter(|other| is_copy(other)).map(|other| name(other)) {
                let text = format!(
                    "the task `{copy}` is no longer in the input, and would run beside `{}`",
                    name(same)
                );
                notes.push((task.at.clone(), text));
            }
        }
        for (at, text) in notes {
            self.refuse(&at, text);
        }
    }

    /// Gives the tasks these names, in order, and updates the triggers that refer to them.
    fn rename(&mut self, names: Vec<String>) {
        let old = self.tasks.iter().map(|task| name(&task.definition).to_owned());
        let renamed: BTreeMap<String, String> = old.zip(names.iter().cloned()).collect_tree();
        for (task, name) in self.tasks.iter_mut().zip(names) {
            task.definition["name"] = json!(name);
            let predecessors = task.definition.pointer_mut("/trigger/tasks").and_then(Value::as_array_mut);
            for predecessor in predecessors.into_iter().flatten() {
                if let Some(new) = predecessor.as_str().and_then(|old| renamed.get(old)) {
                    *predecessor = json!(new);
                }
            }
        }
    }
}

fn name_taken(wanted: &str, given: &str) -> String {
    format!("another task is named `{wanted}` and is kept, so this job is named `{given}`")
}

/// Whether a task that runs the command of a cron job is that job.
fn is_same_cron_job(task: &Value, job: &Value, scope: &ImportScope<'_>) -> bool {
    if !scope.includes(task) {
        return false;
    }
    let has_schedule = schedule(task) == schedule(job);
    let is_equal = has_schedule
        && variables(task) == variables(job)
        && task["trigger"]["timezone"] == job["trigger"]["timezone"];
    match recorded_job(task) {
        Some(recorded) => recorded == scope.job_label(name(job)) && (is_equal || is_same_file(task, job)),
        None if has_former_line(task) => {
            scope.prefix.is_empty() && has_schedule && loose_variables(task) == loose_variables(job)
        }
        // The task was applied from a printed import, so only its name shows its prefix.
        None => is_equal && stem(name(task)) == stem(name(job)),
    }
}

/// Equal names in different Kubernetes namespaces are different jobs.
fn is_same_namespace(present: &Value, job: &Value) -> bool {
    let (own, other) = (&job["labels"]["namespace"], &present["labels"]["namespace"]);
    if own.is_null() || !other.is_null() {
        return own.is_null() || own == other;
    }
    // Release 0.1.0 recorded no namespace. Unlike later releases, it also left `dst` at its default.
    let is_container = job["action"]["program"] == "/usr/bin/docker";
    !is_container
        || present["action"]["program"] == job["action"]["program"]
            && present["trigger"]["dst"]["gap"] != "skip"
}

pub(super) fn name(task: &Value) -> &str {
    task["name"].as_str().unwrap_or_default()
}

/// The line of a cron job without the import's checks, also if it runs without a shell. The API returns `shell` as the shell's
/// second argument.
fn line(task: &Value) -> Option<String> {
    let action = &task["action"];
    let of_shell =
        action["shell"].as_str().or_else(|| action["args"][1].as_str().filter(|_| action["args"][0] == "-c"));
    let arguments = action["args"].as_array().into_iter().flatten();
    let words =
        [&action["program"]].into_iter().chain(arguments).map(Value::as_str).collect::<Option<Vec<_>>>();
    of_shell.map(without_checks).or_else(|| Some(words.filter(|_| action["directory"] == "~")?.join(" ")))
}

fn has_former_line(task: &Value) -> bool {
    line(task).is_some_and(|line| line.starts_with(FORMER_LINE_START))
}

/// The command line, its input and its user.
fn command(task: &Value) -> Option<Value> {
    Some(json!([line(task)?, task["action"]["stdin"], task["action"]["user"]]))
}

/// The text of a crontab line after its schedule, without the characters that release 0.1.0 read differently.
/// That release may also have taken the user for a part of the command.
pub(super) fn loose_command(task: &Value) -> Option<String> {
    let line = line(task)?;
    let line = line.strip_prefix(FORMER_LINE_START).unwrap_or(&line);
    let line = line.strip_suffix(WAIT).unwrap_or(line).trim_end_matches('&');
    let field = |name: &str| task["action"][name].as_str().unwrap_or_default();
    let text = [field("user"), line, field("stdin")].concat();
    Some(text.replace(|char: char| char.is_whitespace() || matches!(char, '\\' | '%'), ""))
}

fn schedule(task: &Value) -> &str {
    let trigger = &task["trigger"];
    trigger["expression"].as_str().or_else(|| trigger["type"].as_str()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::import::{ConvertedTask, Location};

    type Job<'a> = (&'a str, &'a str, &'a str);

    fn stored(job: &Job<'_>) -> Value {
        json!({ "name": job.0, "trigger": { "expression": job.1 }, "action": { "args": ["-c", job.2], "user": null } })
    }

    /// Gives each cron job the name of its existing task, or else an unused name. Returns the notes.
    fn assign_names(tasks: &mut [Value], present: &[Value]) -> Vec<String> {
        let converted = |task: &Value| ConvertedTask {
            at: Location::file(""),
            definition: task.clone(),
            former_name: None,
        };
        let mut conversion =
            Conversion { tasks: tasks.iter().map(converted).collect(), ..Conversion::default() };
        // These jobs have no recorded origin, so the command has to suffice.
        conversion.match_commands(present, &|task, job| loose_variables(task) == loose_variables(job));
        for (task, converted) in tasks.iter_mut().zip(conversion.tasks) {
            *task = converted.definition;
        }
        conversion.notes.into_iter().map(|note| note.text).collect()
    }

    /// Returns the names that jobs get given the existing tasks, and the number of notes.
    fn named(jobs: &[Job<'_>], present: &[Job<'_>]) -> (String, usize) {
        let mut jobs: Vec<Value> = jobs.iter().map(stored).collect();
        let notes = assign_names(&mut jobs, &present.iter().map(stored).collect::<Vec<_>>());
        (jobs.iter().map(name).collect::<Vec<_>>().join(" "), notes.len())
    }

    fn conversion(tasks: &[(Value, Option<&str>)]) -> Conversion {
        let task = |(definition, former): &(Value, Option<&str>)| ConvertedTask {
            at: Location::file("f"),
            definition: definition.clone(),
            former_name: former.map(str::to_owned),
        };
        Conversion { tasks: tasks.iter().map(task).collect(), ..Conversion::default() }
    }

    fn names(conversion: &Conversion) -> Vec<&str> {
        conversion.tasks.iter().map(|task| name(&task.definition)).collect()
    }

    #[test]
    fn a_job_replaces_only_the_task_with_its_command() {
        let present = [("echo", "1", "echo one"), ("echo-3", "5", "echo two")];
        assert_eq!(named(&[("echo", "7", "echo three")], &present), ("echo-2".into(), 1));
        assert_eq!(named(&[("echo", "5", "echo two")], &present), ("echo-3".into(), 0));
        assert_eq!(named(&[("echo", "6", "echo two")], &present), ("echo-3".into(), 1));
        let grown = [("echo", "0", "echo one"), ("echo-2", "1", "echo one")];
        assert_eq!(named(&grown, &present), ("echo-2 echo".into(), 0));
    }

    #[test]
    fn cron_jobs_of_the_first_release_are_recognised() {
        let present =
            [("test", "1", r"cd; test -x a && a '\\'"), ("b", "2", "cd; b &"), ("app", "3", "cd; app c")];
        let jobs = [("a", "1", r"test -x a && a '\'"), ("b", "2", "b"), ("c", "3", "c")];
        let mut jobs = jobs.map(|job| stored(&job));
        jobs[2]["action"]["user"] = json!("app");
        assert_eq!(assign_names(&mut jobs, &present.map(|job| stored(&job))), Vec::<String>::new());
        assert_eq!(jobs.each_ref().map(name), ["test", "b", "app"]);
    }

    #[test]
    fn a_prefix_keeps_equal_jobs_of_two_hosts_apart() {
        let mut found = conversion(&[(stored(&("backup", "1", "backup")), None)]);
        found.add_prefix("b-");
        let scope = ImportScope { prefix: "b-", ..ImportScope::default() };
        found.match_by_command(&[stored(&("a-backup", "1", "backup"))], &scope);
        assert_eq!((names(&found), found.notes.len()), (vec!["b-backup"], 1));
    }

    #[test]
    fn a_script_that_an_existing_run_parts_task_runs_is_reported() {
        let script = ("a-daily", "1", "/etc/cron.daily/a");
        let line = ("test", "1", "cd; test -x b || { cd / && run-parts --report /etc/cron.daily; }");
        assert_eq!((named(&[script], &[line]).1, named(&[line], &[script]).1), (1, 1));
    }

    #[test]
    fn a_cronjob_does_not_replace_its_namesake_without_a_namespace() {
        let action = json!({ "program": "/usr/bin/docker" });
        let job = json!({ "name": "qa.a", "labels": { "namespace": "qa" }, "action": action });
        for (present, expected) in [
            (json!({ "name": "a", "action": action }), "a"),
            (json!({ "name": "a", "action": action, "trigger": { "dst": { "gap": "skip" } } }), "qa.a"),
            (json!({ "name": "a", "action": { "type": "http" } }), "qa.a"),
        ] {
            let mut found = conversion(&[(job.clone(), Some("a"))]);
            found.match_by_name(&[present], &ImportScope::default());
            assert_eq!(names(&found), [expected]);
        }
    }

    #[test]
    fn a_named_job_replaces_its_task_of_the_first_release_and_no_namesake() {
        let action =
            json!({ "shell": "exec /bin/report --for eu 'x'", "directory": "/srv", "env": { "A": "x" } });
        let job = json!({ "name": "report", "timeout": "7d", "action": action });
        for (line, timeout, expected) in [
            ("cd '/srv' && /bin/report --for %i ${A}", "7d", "report"),
            ("/bin/report --for us", "7d", "report-2"),
            ("/bin/report", "1m", "report-2"),
        ] {
            let action = json!({ "program": "/bin/sh", "args": ["-c", line] });
            let present = json!({ "name": "report", "timeout": timeout, "action": action });
            let mut found = conversion(&[(job.clone(), Some("report"))]);
            found.match_by_name(&[present], &ImportScope::default());
            assert_eq!(names(&found), [expected], "{line}");
        }
    }

    #[test]
    fn an_unrelated_task_is_not_suggested_for_deletion() {
        let notes =
            assign_names(&mut [stored(&("echo", "1", "echo a"))], &[stored(&("echo", "1", "echo b"))]);
        assert_eq!(notes, ["another task is named `echo` and is kept, so this job is named `echo-2`"]);
    }

    #[test]
    fn a_named_job_keeps_its_former_name_also_as_a_predecessor() {
        let follower = json!({ "name": "b", "trigger": { "tasks": ["qa-a"] } });
        let jobs =
            [(json!({ "name": "qa-a", "labels": { "namespace": "qa" } }), Some("a")), (follower, Some("b"))];
        let matched = |present: &[Value]| {
            let mut found = conversion(&jobs);
            found.match_by_name(present, &ImportScope::default());
            assert_eq!(found.tasks[1].definition["trigger"]["tasks"][0], names(&found)[0]);
            names(&found).join(" ")
        };
        assert_eq!(matched(&[json!({ "name": "a" })]), "a b");
        assert_eq!(matched(&[]), "qa-a b");
        assert_eq!(matched(&[json!({ "name": "a" }), json!({ "name": "qa-a" })]), "qa-a b");
        assert_eq!(matched(&[json!({ "name": "a", "labels": { "namespace": "shop" } })]), "qa-a b");
    }
}

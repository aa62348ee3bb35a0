//! Matches imported jobs to the tasks of a cluster, so that another import updates them.
//!
//! Invariants: a cron job replaces a task only if that task runs the same command as the same user. With a
//! prefix, no task whose name lacks the prefix is replaced.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde_json::{Value, json};

use super::crontab_scripts::run_parts_directory;
use super::crontab_shell::{WAIT, base_name};
use super::naming::{UniqueNames, stem};
use super::{Conversion, ConvertedTask, Location};

/// Release 0.1.0 put this before the command of each cron job.
const FORMER_LINE_START: &str = "cd; ";

/// Returns search terms for existing tasks that may be these jobs or may conflict with their names.
#[must_use]
pub fn search_terms(tasks: &[Value]) -> BTreeSet<String> {
    let mut terms: BTreeSet<String> = tasks.iter().map(|task| stem(name(task)).to_owned()).collect();
    // Release 0.1.0 named a job after the first word of one of its commands, or else `job`.
    for command in tasks.iter().filter_map(line).flat_map(|line| line.split(['&', ';', '|', '('])) {
        let program = command.split_whitespace().find(|word| !word.contains('=')).map(base_name);
        let term = program
            .map(|word| word.replace(|char: char| !char.is_alphanumeric() && !"-_.".contains(char), ""));
        terms.extend(term.map(|term| if term.is_empty() { "job".to_owned() } else { term }));
    }
    terms
}

/// Gives each cron job the name of its existing task, or else an unused name. Returns notes for the user.
pub fn assign_names(tasks: &mut [Value], present: &[Value]) -> Vec<String> {
    let converted =
        |task: &Value| ConvertedTask { at: Location::file(""), definition: task.clone(), former_name: None };
    let mut conversion = Conversion { tasks: tasks.iter().map(converted).collect(), ..Conversion::default() };
    conversion.match_by_command(present, "");
    for (task, converted) in tasks.iter_mut().zip(conversion.tasks) {
        *task = converted.definition;
    }
    conversion.notes.into_iter().map(|note| note.text).collect()
}

impl Conversion {
    /// Puts `prefix` before the name of each task.
    pub fn add_prefix(&mut self, prefix: &str) {
        let names = self.tasks.iter().map(|task| format!("{prefix}{}", name(&task.definition))).collect();
        self.rename(names);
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

    /// Gives each cron job the name of the task in `present` that runs its command, or else an unused name.
    pub fn match_by_command(&mut self, present: &[Value], prefix: &str) {
        let (mut unclaimed, outside): (Vec<&Value>, Vec<&Value>) =
            present.iter().partition(|task| name(task).starts_with(prefix));
        let mut matches: Vec<Option<&Value>> = vec![None; self.tasks.len()];
        // Among jobs with the same command, those with an unchanged name or schedule are matched first.
        let passes: [fn(&Value) -> Option<Value>; 5] = [
            |task| Some(json!([command(task)?, schedule(task), name(task)])),
            |task| Some(json!([command(task)?, schedule(task)])),
            |task| Some(json!([loose_command(task)?, schedule(task)])),
            command,
            |task| loose_command(task).map(Value::from),
        ];
        for (key, is_loose) in passes.into_iter().zip([false, false, true, false, true]) {
            let mut candidates: BTreeMap<String, Vec<&Value>> = BTreeMap::new();
            for task in unclaimed.iter().rev().filter(|task| !is_loose || has_former_line(task)) {
                if let Some(key) = key(task) {
                    candidates.entry(key.to_string()).or_default().push(task);
                }
            }
            for (task, found) in self.tasks.iter().zip(&mut matches).filter(|(_, found)| found.is_none()) {
                *found = key(&task.definition).and_then(|key| candidates.get_mut(&key.to_string())?.pop());
            }
            let claimed: BTreeSet<&str> = matches.iter().flatten().map(|task| name(task)).collect();
            unclaimed.retain(|task| !claimed.contains(name(task)));
        }
        let kept: BTreeSet<&str> = unclaimed.iter().map(|task| name(task)).collect();
        let twins: BTreeMap<String, &str> =
            outside.iter().filter_map(|task| Some((loose_command(task)?, name(task)))).collect();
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
            } else if kept.contains(wanted) {
                note(format!(
                    "a task `{wanted}` with another command exists and is kept, so this job is named `{given}`; \
                     if it replaces that task: escapement task delete {wanted}"
                ));
            } else if let Some(twin) = loose_command(&task.definition).and_then(|key| twins.get(&key)) {
                note(outside_prefix(twin));
            }
            names.push(given);
        }
        for (at, text) in notes {
            self.advise(&at, text);
        }
        self.rename(names);
        self.report_double_runs(&unclaimed);
    }

    /// Reports scripts that both a run-parts task and a task of their own would run.
    fn report_double_runs(&mut self, others: &[&Value]) {
        let whole = |task: &Value| run_parts_directory(line(task)?);
        let single = |task: &Value| {
            let script = line(task).filter(|line| line.starts_with('/') && !line.contains(' '))?;
            Some(Path::new(script).parent()?.to_str()?.to_owned())
        };
        let index = |directory: &dyn Fn(&Value) -> Option<String>| -> BTreeMap<String, String> {
            others.iter().filter_map(|task| Some((directory(task)?, name(task).to_owned()))).collect()
        };
        let (mut wholes, mut singles) = (index(&whole), index(&single));
        let mut notes = Vec::new();
        for task in &self.tasks {
            let by_run_parts = single(&task.definition).and_then(|directory| wholes.remove_entry(&directory));
            let by_script = || singles.remove_entry(&whole(&task.definition)?);
            notes.extend(by_run_parts.or_else(by_script).map(|found| (task.at.clone(), found)));
        }
        for (at, (directory, other)) in notes {
            let text = format!(
                "scripts in {directory} run twice, because the task `{other}` also runs them: delete one or the other"
            );
            self.not_converted(&at, text);
        }
    }

    /// Gives each job the name under which release 0.1.0 imported it, if `present` has that task.
    pub fn match_by_name(&mut self, present: &[Value], prefix: &str) {
        let by_name: BTreeMap<&str, &Value> = present.iter().map(|task| (name(task), task)).collect();
        let wanted: BTreeSet<&str> = self.tasks.iter().map(|task| name(&task.definition)).collect();
        let former: BTreeSet<&str> =
            self.tasks.iter().filter_map(|task| task.former_name.as_deref()).collect();
        let mut claimed = BTreeSet::new();
        let mut claims = Vec::new();
        let mut notes = Vec::new();
        for task in &self.tasks {
            let own = name(&task.definition);
            let is_imported = by_name.contains_key(own) && !former.contains(own);
            let earlier = task.former_name.as_deref().and_then(|former| by_name.get(former));
            let earlier = earlier.filter(|other| !is_imported && is_same_namespace(other, &task.definition));
            let mut claim = earlier.map(|other| name(other));
            if let Some(twin) = claim.take_if(|_| !prefix.is_empty()) {
                notes.push((task.at.clone(), outside_prefix(twin)));
            }
            claims.push(claim.filter(|name| claimed.insert(*name)));
        }
        let mut unique = UniqueNames::besides(wanted.iter().chain(&claimed).copied());
        let mut names = Vec::new();
        for (task, claim) in self.tasks.iter().zip(&claims) {
            let own = name(&task.definition);
            names.push(match claim {
                Some(former) => (*former).to_owned(),
                None if claimed.contains(own) => unique.take(own),
                None => own.to_owned(),
            });
            let Some(former) = claim else { continue };
            if *former != own {
                notes.push((
                    task.at.clone(),
                    format!("`{own}` was imported as `{former}` before and keeps that name"),
                ));
            }
            // Release 0.1.0 made a numbered task for each further schedule of a timer.
            let numbered = (2..).map_while(|number| by_name.get(format!("{former}-{number}").as_str()));
            for copy in
                numbered.filter(|copy| copy["action"] == by_name[former]["action"]).map(|copy| name(copy))
            {
                if !wanted.contains(copy) && !claimed.contains(copy) {
                    let text = format!(
                        "`{copy}` has the same action as `{former}` and is kept; if it is a second \
                                        copy of this job: escapement task delete {copy}"
                    );
                    notes.push((task.at.clone(), text));
                }
            }
        }
        for (at, text) in notes {
            self.advise(&at, text);
        }
        self.rename(names);
    }

    /// Gives the tasks these names, in order, and updates the triggers that refer to them.
    fn rename(&mut self, names: Vec<String>) {
        let old = self.tasks.iter().map(|task| name(&task.definition).to_owned());
        let renamed: BTreeMap<String, String> = old.zip(names.iter().cloned()).collect();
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

fn outside_prefix(twin: &str) -> String {
    format!(
        "the task `{twin}` may be the same job, but lacks the prefix and is kept; to update it, omit --prefix"
    )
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

/// The command line. The API returns `shell` as the shell's second argument.
fn line(task: &Value) -> Option<&str> {
    let action = &task["action"];
    action["shell"].as_str().or_else(|| action["args"][1].as_str().filter(|_| action["args"][0] == "-c"))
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
fn loose_command(task: &Value) -> Option<String> {
    let line = line(task)?;
    let line = line.strip_prefix(FORMER_LINE_START).unwrap_or(line);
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

    type Job<'a> = (&'a str, &'a str, &'a str);

    fn stored(job: &Job<'_>) -> Value {
        json!({ "name": job.0, "trigger": { "expression": job.1 }, "action": { "args": ["-c", job.2], "user": null } })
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
        assert!(search_terms(&jobs).contains("test"));
        assert_eq!(assign_names(&mut jobs, &present.map(|job| stored(&job))), Vec::<String>::new());
        assert_eq!(jobs.each_ref().map(name), ["test", "b", "app"]);
    }

    #[test]
    fn a_prefix_keeps_equal_jobs_of_two_hosts_apart() {
        let mut found = conversion(&[(stored(&("backup", "1", "backup")), None)]);
        found.add_prefix("b-");
        found.match_by_command(&[stored(&("a-backup", "1", "backup"))], "b-");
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
            found.match_by_name(&[present], "");
            assert_eq!(names(&found), [expected]);
        }
    }

    #[test]
    fn a_named_job_keeps_its_former_name_also_as_a_predecessor() {
        let follower = json!({ "name": "b", "trigger": { "tasks": ["qa-a"] } });
        let jobs =
            [(json!({ "name": "qa-a", "labels": { "namespace": "qa" } }), Some("a")), (follower, Some("b"))];
        let matched = |present: &[Value]| {
            let mut found = conversion(&jobs);
            found.match_by_name(present, "");
            assert_eq!(found.tasks[1].definition["trigger"]["tasks"][0], names(&found)[0]);
            names(&found).join(" ")
        };
        assert_eq!(matched(&[json!({ "name": "a" })]), "a b");
        assert_eq!(matched(&[]), "qa-a b");
        assert_eq!(matched(&[json!({ "name": "a" }), json!({ "name": "qa-a" })]), "qa-a b");
        assert_eq!(matched(&[json!({ "name": "a", "labels": { "namespace": "shop" } })]), "qa-a b");
    }
}

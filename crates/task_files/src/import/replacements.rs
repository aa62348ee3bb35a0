//! Finds the tasks that an import would leave active beside their replacements.
//!
//! An edited job cannot be told from a new one, so the import neither updates nor deletes such a task. The user decides.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::Conversion;
use super::origin::{ImportScope, is_active, recorded_file, recorded_job};
use super::recognition::{loose_command, name};

/// What a task can have in common with the job that replaces it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Similarity<'a> {
    Name(&'a str),
    /// The command of a cron job.
    Command(String),
    /// The file, which is `None` for a crontab on standard input.
    Source(Option<&'a str>),
}

impl Similarity<'_> {
    fn describe(&self) -> &'static str {
        match self {
            Self::Name(_) => "has its name",
            Self::Command(_) => "runs its command",
            Self::Source(Some(_)) => "is no longer in this file",
            Self::Source(None) => "was imported from standard input, and is no longer in it",
        }
    }
}

/// The similarities of a task or a job, the strongest first. Only a recorded origin shows that a task has this import's prefix.
fn similarities<'a>(task: &'a Value, name: &'a str, scope: &ImportScope<'_>) -> Vec<Similarity<'a>> {
    let mut found = vec![Similarity::Name(name)];
    if recorded_job(task).is_some_and(|job| scope.may_have_recorded(job)) {
        let file = recorded_file(task);
        if scope.is_cron() {
            found.extend(loose_command(task).map(Similarity::Command));
        }
        // Other formats have names, and are often piped in parts, such as one namespace at a time.
        if scope.is_cron() || file.is_some() {
            found.push(Similarity::Source(file));
        }
    }
    found
}

impl Conversion {
    /// Refuses each new job that may replace an active task for which the input has no job. The jobs have been matched
    /// to `present`, and `wanted` has the names that they had before.
    pub(super) fn refuse_replacements(
        &mut self,
        wanted: &[String],
        present: &[Value],
        scope: &ImportScope<'_>,
    ) {
        let given: BTreeSet<&str> = self.tasks.iter().map(|task| name(&task.definition)).collect();
        let existing: BTreeSet<&str> = present.iter().map(name).collect();
        let mut left: BTreeMap<Similarity<'_>, Vec<&str>> = BTreeMap::new();
        for task in present
            .iter()
            .filter(|task| is_active(task) && scope.includes(task) && !given.contains(name(task)))
        {
            for similarity in similarities(task, name(task), scope) {
                left.entry(similarity).or_default().push(name(task));
            }
        }

        let mut refusals = Vec::new();
        let mut reported = BTreeSet::new();
        let new = self.tasks.iter().zip(wanted).filter(|(job, _)| !existing.contains(name(&job.definition)));
        for (job, wanted) in new {
            for similarity in similarities(&job.definition, wanted, scope) {
                for old in left.remove(&similarity).into_iter().flatten().filter(|old| reported.insert(*old))
                {
                    let text = format!(
                        "this new job would run beside the task `{old}`, which {}",
                        similarity.describe()
                    );
                    refusals.push((job.at.clone(), text));
                }
            }
        }
        for (at, text) in refusals {
            self.refuse(&at, text);
        }
    }

    /// The present names of the jobs.
    pub(super) fn names(&self) -> Vec<String> {
        self.tasks.iter().map(|task| name(&task.definition).to_owned()).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::{ConvertedTask, Location, NoteKind};
    use super::*;

    /// A task with a recorded job and file.
    fn task(name: &str, line: &str, job: &str, file: Option<&str>) -> Value {
        let labels = json!({ "import-job": job, "import-file": file });
        json!({ "name": name, "state": "active", "labels": labels, "action": { "shell": line } })
    }

    fn is_refused(format: &str, jobs: &[&Value], present: &Value) -> bool {
        let converted = |job: &&Value| ConvertedTask {
            at: Location::file("f"),
            definition: (*job).clone(),
            former_name: None,
        };
        let mut conversion =
            Conversion { tasks: jobs.iter().map(converted).collect(), ..Conversion::default() };
        let scope = ImportScope { format, ..ImportScope::default() };
        let present = std::slice::from_ref(present);
        if scope.is_cron() {
            conversion.match_by_command(present, &scope);
        } else {
            conversion.match_by_name(present, &scope);
        }
        conversion.notes.iter().any(|note| note.kind == NoteKind::Refused)
    }

    #[test]
    fn an_edited_cron_job_is_refused_while_its_old_task_is_active() {
        for file in [Some("/etc/crontab"), None] {
            let mut old = task("backup", "backup -a", "crontab:", file);
            let edited =
                [task("backup", "backup -b", "crontab:", file), task("dump", "dump", "crontab:", file)];
            assert!(edited.iter().all(|job| is_refused("crontab", &[job], &old)));
            assert!(!is_refused("crontab", &[&old, &edited[1]], &old), "a job is added");
            assert!(!is_refused("crontab", &[], &old), "a job is removed");

            old["state"] = json!("paused");
            assert!(!edited.iter().any(|job| is_refused("crontab", &[job], &old)));
        }
    }

    #[test]
    fn a_job_of_another_file_is_refused_only_for_its_name_or_its_command() {
        let old = task("backup", "backup -a", "crontab:", Some("/a"));
        assert!(is_refused("crontab", &[&task("backup", "backup -b", "crontab:", Some("/b"))], &old));
        assert!(!is_refused("crontab", &[&task("dump", "dump", "crontab:", Some("/b"))], &old));

        let mut rescheduled = task("other", "backup -a", "crontab:", Some("/b"));
        rescheduled["trigger"] = json!({ "expression": "@daily" });
        assert!(is_refused("crontab", &[&rescheduled], &old));
        assert!(!is_refused(
            "crontab",
            &[&rescheduled],
            &task("a-backup", "backup -a", "crontab:a-", Some("/b"))
        ));
    }

    #[test]
    fn a_named_job_is_refused_if_it_was_renamed_in_its_file() {
        let job = |name: &str, file| task(name, name, &format!("dkron:{name}"), file);
        assert!(is_refused("dkron", &[&job("new", Some("/jobs"))], &job("old", Some("/jobs"))));
        assert!(!is_refused("dkron", &[&job("new", Some("/jobs"))], &job("old", Some("/others"))));
        assert!(!is_refused("dkron", &[&job("new", None)], &job("old", None)));
    }
}

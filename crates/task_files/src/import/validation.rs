//! Validates converted tasks as a node would, so that `apply` accepts whatever an import writes.
//!
//! Does not contain: checks that depend on a cluster, such as its allowed programs and users.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_executor::{ProcessRules, ProcessUsers, ProgramUser};
use escapement_formats::json::{self, ValidationError};
use serde_json::Value;

use super::Conversion;
use super::recognition::name;
use crate::tasks::written::steps_of;
use crate::tasks::{
    ProgramsOffered, Purpose, TaskNames, ValidatedTask, ValidationContext, check, no_occurrence_error,
};

const TENANT: &str = "import";

impl Conversion {
    /// Replaces each task that a node would reject with a note, and likewise the tasks that run after it.
    pub fn remove_invalid(&mut self, now: Timestamp) {
        let mut removed = BTreeSet::new();
        for task in mem::take(&mut self.tasks) {
            match validate_task(&task.definition, now) {
                Ok(()) => self.tasks.push(task),
                Err(reason) => {
                    let name = name(&task.definition);
                    let end = task.definition["end_at"].as_str();
                    let expiry = end.filter(|end| Timestamp::parse(end).is_ok_and(|end| end <= now));
                    let reason = expiry.map_or(reason, |end| format!("the job has expired, at {end}"));
                    self.not_converted(&task.at, format!("`{name}` is not imported: {reason}"));
                    removed.insert(name.to_owned());
                }
            }
        }
        self.remove_successors(removed);
    }

    /// Gives each valid task the field `offline`. A task that cannot have it is reported, and stays as it is.
    pub fn add_offline(&mut self, span: &str, now: Timestamp) {
        for mut task in mem::take(&mut self.tasks) {
            let mut changed = task.definition.clone();
            changed["offline"] = span.into();
            match validate_task(&changed, now) {
                Ok(()) => task.definition = changed,
                Err(reason) => {
                    let text = format!("`{}` is imported without `offline`: {reason}", name(&changed));
                    self.not_converted(&task.at, text);
                }
            }
            self.tasks.push(task);
        }
    }

    /// Reports each task whose predecessor is neither imported nor in the cluster, and leaves it out. Without
    /// the cluster's tasks, it is kept, because the predecessor may exist.
    pub fn check_predecessors(&mut self, present: Option<&[Value]>) {
        let imported = self.tasks.iter().map(|task| &task.definition);
        let known: BTreeSet<String> =
            imported.chain(present.unwrap_or_default()).map(|task| name(task).to_owned()).collect();
        let mut removed = BTreeSet::new();
        for task in mem::take(&mut self.tasks) {
            let own = name(&task.definition);
            if let Some(missing) = predecessors(&task.definition).find(|name| !known.contains(*name)) {
                if present.is_some() {
                    self.not_converted(
                        &task.at,
                        format!("`{own}` is not imported: there is no task `{missing}`"),
                    );
                    removed.insert(own.to_owned());
                    continue;
                }
                let text = format!(
                    "`apply` refuses this output unless the task `{missing}` exists; --apply checks that"
                );
                self.not_converted(&task.at, text);
            }
            self.tasks.push(task);
        }
        self.remove_successors(removed);
    }

    fn remove_successors(&mut self, mut removed: BTreeSet<String>) {
        while let Some(index) = self
            .tasks
            .iter()
            .position(|task| predecessors(&task.definition).any(|name| removed.contains(name)))
        {
            let task = self.tasks.remove(index);
            let name = name(&task.definition);
            self.not_converted(&task.at, format!("`{name}` is not imported, because its predecessor is not"));
            removed.insert(name.to_owned());
        }
        let notified = self.tasks.iter().filter_map(|task| task.definition["notify"].as_array()).flatten();
        let notified: BTreeSet<&str> = notified.filter_map(Value::as_str).collect();
        self.notifications.retain(|one| one["tasks"]["opt_in"] != true || notified.contains(name(one)));
    }

    /// The users that the tasks' programs run as.
    #[must_use]
    pub fn users(&self) -> BTreeSet<&str> {
        self.tasks.iter().flat_map(|task| users(&task.definition)).collect()
    }
}

/// Validates one task, assuming that its programs and users are allowed and that its predecessors exist.
///
/// # Errors
/// The validation errors, each with its field.
pub fn validate_task(task: &Value, now: Timestamp) -> Result<(), String> {
    if matches!(name(task), "." | "..") {
        return Err("/name: a name that is only dots cannot be part of a URL".to_owned());
    }
    let names: TaskNames =
        predecessors(task).zip(1..).map(|(name, id)| (name.to_owned(), vec![TaskId(id)])).collect_tree();
    let checked = check_offline(task, &names, now, Purpose::Create)?;
    no_occurrence_error(&checked.definition, "", now).map_or(Ok(()), |error| Err(describe(&error)))
}

/// Reads one task without a node, assuming that everything in it is allowed. Its times may be in the past.
///
/// # Errors
/// The validation errors, each with its field.
pub fn read_task(task: &Value, names: &TaskNames, now: Timestamp) -> Result<ValidatedTask, String> {
    check_offline(task, names, now, Purpose::CreateUnderKey)
}

fn describe(error: &ValidationError) -> String {
    match error.pointer.as_str() {
        "" => error.detail.clone(),
        pointer => format!("{pointer}: {}", error.detail),
    }
}

fn check_offline(
    task: &Value,
    names: &TaskNames,
    now: Timestamp,
    purpose: Purpose,
) -> Result<ValidatedTask, String> {
    let allowed = users(task).filter_map(ProgramUser::any).collect();
    let users = ProcessUsers { by_tenant: BTreeMap::from([(TENANT.to_owned(), allowed)]), others: None };
    let is_trusted = purpose != Purpose::Create;
    let context = ValidationContext {
        own_name: None,
        format: escapement_base::codec::VERSION,
        now,
        purpose,
        programs: &ProgramsOffered::Unknown,
        tenant: TENANT,
        rules: &ProcessRules { users, ..ProcessRules::default() },
        manages_cluster: is_trusted,
        audits: is_trusted,
    };
    let text = task.to_string();
    let node = json::parse(text.as_bytes()).map_err(|_| "the definition is nested too deeply")?;
    check(node, "", &context, names)
        .map_err(|errors| errors.iter().map(describe).collect::<Vec<_>>().join("; "))
}

fn predecessors(task: &Value) -> impl Iterator<Item = &str> {
    task["trigger"]["tasks"].as_array().into_iter().flatten().filter_map(Value::as_str)
}

fn users(task: &Value) -> impl Iterator<Item = &str> {
    let steps = steps_of(task).map(|(_, step)| step);
    steps.chain([task]).filter_map(|step| step["action"]["user"].as_str())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::{ConvertedTask, Location};
    use super::*;

    #[test]
    fn an_expired_job_is_reported_as_such() {
        let definition = json!({
            "name": "a", "trigger": { "type": "interval", "every": "1h" }, "end_at": "2021-01-01T00:00:00Z",
            "action": { "type": "process", "shell": "true" },
        });
        let mut conversion = Conversion::default();
        conversion.add(ConvertedTask { at: Location::file("f"), definition, former_name: None });
        conversion.remove_invalid(Timestamp::parse("2026-01-01T00:00:00Z").expect("a timestamp"));
        assert_eq!(
            conversion.notes[0].text,
            "`a` is not imported: the job has expired, at 2021-01-01T00:00:00Z"
        );
    }

    #[test]
    fn a_task_that_a_node_would_reject_is_removed_with_its_successors() {
        let action = json!({ "type": "process", "shell": "true", "user": "ledger" });
        let task = |name: &str, trigger: Value| ConvertedTask {
            at: Location::line("f", 3),
            definition: json!({ "name": name, "trigger": trigger, "action": action }),
            former_name: None,
        };
        let after = |name: &str| json!({ "type": "after", "tasks": [name] });
        let tasks = vec![
            task("second", after("bad")),
            task("bad", json!({ "type": "interval", "every": "30mutes" })),
            task("past", json!({ "type": "once", "at": "2001-01-01T00:00:00Z" })),
            task("good", json!({ "type": "manual" })),
            task("next", after("good")),
        ];
        let mut conversion = Conversion { tasks, ..Conversion::default() };
        conversion.remove_invalid(Timestamp::parse("2026-01-01T00:00:00Z").expect("a timestamp"));
        let kept: Vec<&str> = conversion.tasks.iter().map(|task| name(&task.definition)).collect();
        assert_eq!((kept, conversion.notes.len()), (vec!["good", "next"], 3), "{:?}", conversion.notes);
        let note = conversion.notes[0].to_string();
        assert!(note.starts_with("f:3: `bad` is not imported: /trigger/every: "), "{note}");
    }
}

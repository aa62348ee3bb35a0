//! Adapts the tasks of a file to a temporary node, and creates them there.
//!
//! A task is validated as it is written, and then changed in its long form, in which each thing has one place. It keeps its
//! trigger, which has its time zone, and is paused: a paused task can be started and called, but never starts by itself.

use std::collections::BTreeMap;

use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::TaskId;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::note;
use escapement_client::system;
use escapement_client::table::visible;
use escapement_domain::tasks::definition::Definition;
use escapement_expression::Expression;
use escapement_formats::json;
use escapement_service::tasks::definition_warnings;
use escapement_task_files::tasks::{
    TaskNames, definition_json, predecessor_names, validate_without_cluster, written, written_pointer,
};
use serde_json::{Value, json};

use crate::tasks::files::apply_order::sort_by_dependency;
use crate::tasks::files::export_portability::{predecessors, rename_predecessors, steps_of};
use crate::tasks::files::refusals::located_failure;
use crate::tasks::files::setting::{Setting, SettingKind};
use crate::tasks::files::successors::Successors;
use crate::tasks::files::{Definitions, Manifest};

/// Fields that decide when a task starts, who is notified, and what outlives a node.
const DROPPED_FIELDS: [&str; 14] = [
    "calendars",
    "deadline",
    "delete_after",
    "end_at",
    "jitter",
    "keep_executions",
    "keep_artifacts",
    "lost_after",
    "max_runs",
    "misfire",
    "notify",
    "offline",
    "pause_after_failures",
    "start_at",
];

/// The `PATH` of a node's programs, unless its configuration adds directories.
const STANDARD_PATH: &str = "/usr/local/bin:/usr/bin:/bin";
const PASSED_VARIABLES: [&str; 2] = ["PATH", "SSH_AUTH_SOCK"];

/// A valid task of the file.
pub(super) struct TrialTask {
    pub(super) manifest: Manifest,
    /// The task as it is written.
    pub(super) definition: Definition,
    /// The long form that the node gets. It refers to other tasks by name.
    pub(super) document: Value,
}

impl TrialTask {
    /// Validates a task, and prints its warnings.
    pub(super) fn read(manifest: &Manifest, file: &Definitions) -> Result<Self, Failure> {
        let successors = Successors::of(&file.tasks, system::now());
        if let errors @ [_, ..] = successors.errors(&manifest.name) {
            return Err(invalid(errors.to_vec()));
        }
        // The node gets placeholders for the predecessors, so the task can inherit nothing there.
        let mut task = manifest.task.clone();
        if let Some(zone) = successors.zone(&manifest.name) {
            task["trigger"]["timezone"] = zone.into();
        }

        let text = task.to_string();
        let written = json::parse(text.as_bytes()).map_err(Failure::stopped)?;
        let mut names = TaskNames::new();
        for (name, id) in predecessor_names(written).into_iter().zip(1..) {
            names.insert(name, vec![TaskId(id)]);
        }

        // The node checks the programs, and only those that run.
        let checked = validate_without_cluster(written, &names, system::now()).map_err(|errors| {
            invalid(errors.iter().map(|error| manifest.error(&error.pointer, &error.detail)).collect())
        })?;
        let definition = checked.definition;
        let warnings = definition_warnings(&definition, None);
        for warning in manifest.shown_warnings(warnings) {
            note(&format!("warning: {}", warning.text));
        }

        let mut document = definition_json(&definition);
        rename_predecessors(&mut document, |id| {
            names.iter().find(|(_, ids)| ids[0].to_string() == id).map(|(name, _)| name.clone())
        });
        Ok(Self { manifest: manifest.clone(), definition, document })
    }

    /// The steps of the document. A task without steps counts as one that has no name.
    pub(super) fn steps(&self) -> Vec<(Option<&String>, &Value)> {
        let steps: Vec<_> = steps_of(&self.document).map(|(name, step)| (Some(name), step)).collect();
        if steps.is_empty() { vec![(None, &self.document)] } else { steps }
    }

    fn has_expression_on_event(&self, step: &str) -> bool {
        let step = self.definition.action.steps().iter().find(|other| other.name == step);
        let paths = step.and_then(|step| step.options.expression.as_ref()).map(Expression::paths);
        paths.unwrap_or_default().iter().any(|path| path.first().is_some_and(|root| root == "event"))
    }

    /// An error with its place in the file. `pointer` leads into the long form.
    fn error(&self, pointer: &str, detail: &str) -> String {
        let text = self.manifest.task.to_string();
        let written = json::parse(text.as_bytes()).map(|task| written_pointer(task, pointer));
        self.manifest.error(written.as_deref().unwrap_or(pointer), detail)
    }
}

fn invalid(errors: Vec<String>) -> Failure {
    Failure::stopped(format!("nothing was run:\n{}", errors.join("\n")))
}

/// Removes a field of an object, and returns it unless it is null.
pub(super) fn remove(object: &mut Value, field: &str) -> Option<Value> {
    object.as_object_mut()?.remove(field).filter(|value| !value.is_null())
}

fn waits_for_others(step: &Value) -> bool {
    step["wait"]["within"].is_string()
}

fn has_setting(file: &Definitions, kind: SettingKind, name: &str) -> bool {
    file.settings.iter().any(|setting| setting.id.kind == kind && setting.id.name == name)
}

/// What tasks are adapted to.
pub(super) struct Adaptation<'a> {
    file: &'a Definitions,
    /// The name of this machine, if it stands in for hosts.
    host: Option<String>,
    /// The variables that programs get.
    variables: Vec<(&'static str, String)>,
    /// The user's directory, unless each program gets an empty one.
    directory: Option<String>,
}

impl<'a> Adaptation<'a> {
    pub(super) fn new(file: &'a Definitions, is_host: bool, is_isolated: bool) -> Result<Self, Failure> {
        let unusable = |reason: &str| Failure::stopped(format!("cannot use the current directory: {reason}"));
        let directory = std::env::current_dir().map_err(|error| unusable(&error.to_string()))?;
        let directory = directory.to_str().ok_or_else(|| unusable("its path is not UTF-8"))?.to_owned();
        let host = is_host.then(|| {
            let name = std::fs::read_to_string("/proc/sys/kernel/hostname");
            name.map_or_else(|_| "localhost".into(), |name| name.trim().to_owned())
        });
        let variable = |name| {
            // A profile may have left `$HOME/bin` unexpanded. That names no directory, and `env` would refuse it.
            let value = std::env::var_os(name)?.to_string_lossy().into_owned();
            Some((name, Vec::from_iter(value.split(':').filter(|part| !part.contains('$'))).join(":")))
        };
        let variables = match is_isolated {
            // The temporary node would pass its own on, as a development node does.
            true => vec![("PATH", STANDARD_PATH.to_owned())],
            false => PASSED_VARIABLES.into_iter().filter_map(variable).collect(),
        };
        Ok(Self { file, host, variables, directory: (!is_isolated).then_some(directory) })
    }

    /// Adapts a task and all that it calls. Each comes after those that it calls, so the given task is the last.
    pub(super) fn with_called_tasks(&self, task: TrialTask) -> Result<Vec<TrialTask>, Failure> {
        let mut tasks = vec![task];
        let mut next = 0;
        while let Some(task) = tasks.get(next) {
            let mut called: Vec<&Manifest> = Vec::new();
            for (step, fields) in steps_of(&task.document) {
                let Some(name) = fields["call"]["task"].as_str() else { continue };
                let Some(found) = self.file.tasks.iter().find(|other| other.name == name) else {
                    let detail = format!("the called task `{name}` is not in this file");
                    return Err(invalid(vec![
                        task.error(&format!("/action/steps/{step}/call/task"), &detail),
                    ])
                    .advise("try a directory that has both tasks, or another step with --step"));
                };
                called.push(found);
            }
            for manifest in called {
                if tasks.iter().all(|known| known.manifest.name != manifest.name) {
                    tasks.push(TrialTask::read(manifest, self.file)?);
                }
            }
            next += 1;
        }

        let mut calls = Vec::new();
        for task in &mut tasks {
            self.check(task)?;
            self.adapt(task);
            let mut manifest = task.manifest.clone();
            manifest.task = json!({ "action": task.document["action"] });
            calls.push(manifest);
        }
        let order = sort_by_dependency(calls)?;
        tasks.shared_sort_by_key(|task| order.iter().position(|other| other.name == task.manifest.name));
        Ok(tasks)
    }

    /// Refuses what cannot run in a temporary node, and names what differs there.
    fn check(&self, task: &TrialTask) -> Result<(), Failure> {
        for (name, step) in task.steps() {
            let place = name.map(|name| format!("/action/steps/{name}")).unwrap_or_default();
            let action = &step["action"];
            let refuse = |pointer: &str, detail: &str| invalid(vec![task.error(pointer, detail)]);
            let other_steps = if name.is_some() { ", or try another step with --step" } else { "" };

            if action["type"] == "queue" {
                let detail = "a queue action needs an external worker, and none can reach the temporary node";
                return Err(refuse(&format!("{place}/action"), detail)
                    .advise(format!("run it with a worker on `escapement dev`{other_steps}")));
            }
            if action["type"] == "builtin" && action["operation"] != "noop" {
                let detail = "this operation works on a cluster's data, and the temporary node has none";
                return Err(refuse(&format!("{place}/action"), detail)
                    .advise(format!("run it on the cluster{other_steps}")));
            }
            if step["reboots"] == true {
                return Err(refuse(&format!("{place}/reboots"), "it would reboot this machine")
                    .advise(format!("run it on the cluster{other_steps}")));
            }
            if self.host.is_none() && hosts_of(step, &task.document).is_some() {
                let place = if step["hosts"].is_object() { &place } else { "" };
                return Err(refuse(&format!("{place}/hosts"), "it is meant to run on other hosts")
                    .advise("add --here to run it on this machine instead"));
            }

            let mut conditions = step["if"].as_object().into_iter().flat_map(|condition| condition.keys());
            let reads_cause = conditions.any(|it| it.starts_with("/event") || it.starts_with("/tasks"))
                || name.is_some_and(|name| task.has_expression_on_event(name))
                || !task.definition.inputs.is_empty();
            let differences = [
                (action["user"].is_string(), "runs as you, not as its `user`"),
                (action["kubernetes"].is_object(), "runs in a local container, not as a Kubernetes Job"),
                (action["completion"] == "callback", "can receive its callback only from this machine"),
                (
                    waits_for_others(step),
                    "waits for a task or an event, and a try has neither, so it passes at once without a result",
                ),
                (reads_cause, "reads an event or a predecessor with `if` or `inputs`, and a try has neither"),
            ];
            let subject =
                format!("{}{}", task.manifest.name, name.map(|it| format!("/{it}")).unwrap_or_default());
            for (_, difference) in differences.iter().filter(|(applies, _)| *applies) {
                note(&format!("note: `{}` {difference}", visible(&subject)));
            }
        }

        let runs_here = |step: &Value| {
            let has_workspace = task.document["workspace"].is_object() && step["workspace"] != "none";
            step["action"]["type"] == "process" && step["action"]["directory"].is_null() && !has_workspace
        };
        let difference = match task
            .steps()
            .iter()
            .filter(|(_, step)| self.directory.is_some() && runs_here(step))
            .count()
        {
            0 => return Ok(()),
            1 => "once applied, it gets an empty one unless you set `directory`",
            _ => "on a node its steps share no files unless you set `workspace: true`; --isolated shows that",
        };
        note(&format!("note: `{}` runs in this directory; {difference}", visible(&task.manifest.name)));
        Ok(())
    }

    fn adapt(&self, task: &mut TrialTask) {
        let document = &mut task.document;
        for field in DROPPED_FIELDS {
            remove(document, field);
        }
        document["state"] = "paused".into();
        let is_missing = |name: &str| !has_setting(self.file, SettingKind::Calendar, name);
        for name in task.definition.business_calendars().filter(|name| is_missing(name)) {
            note(&format!(
                "note: the calendar `{name}` is not in this file, so every day counts as a business day"
            ));
        }
        written::remove_business_days(document, &is_missing);
        // The node would refuse a time that has passed.
        if document["trigger"]["type"] == "once" {
            document["trigger"] = json!({ "type": "manual" });
        }
        // There is no previous run, and `--step` may have removed the step that is named.
        for (name, parameter) in &task.definition.parameters {
            if parameter.previous_pointer().is_some() {
                remove(&mut document["parameters"][name], "from");
            }
        }
        written::remove_pools(document, &|name| !has_setting(self.file, SettingKind::Pool, name));

        // Only a step can have the matrix that stands in for the hosts.
        if task.definition.runs_on_each_host() && document["action"]["type"] != "workflow" {
            let steps = json!({ Definition::HOSTS_STEP: { "action": document["action"] } });
            document["action"] = json!({ "type": "workflow", "steps": steps });
            remove(document, "inputs");
        }
        let inherited = json!({ "hosts": remove(document, "hosts"), "env": document["env"] });
        let has_workspace = document["workspace"].is_object();
        self.adapt_action(&mut document["action"], &inherited, has_workspace);

        let steps = document.pointer_mut("/action/steps").and_then(Value::as_object_mut);
        for step in steps.into_iter().flat_map(|steps| steps.values_mut()) {
            let is_by_host = task.definition.is_rollout() && step["approval"].is_null();
            if is_by_host || hosts_of(step, &inherited).is_some_and(|hosts| hosts["run"] == "each") {
                step["matrix"] = json!({ "host": [self.host] });
            }
            remove(step, "hosts");
            if waits_for_others(step) {
                step["wait"] = json!({ "duration": "1ms" });
            }
            let has_workspace = has_workspace && step["workspace"] != "none";
            // In one directory, shards and items would overwrite each other's files.
            let shares_directory =
                step["action"]["type"] == "process" && step["action"]["directory"].is_null();
            let has_items = step["matrix"].as_object().is_some_and(|axes| !axes.is_empty());
            if (step["split"].is_number() || has_items && shares_directory)
                && !has_workspace
                && self.directory.is_some()
            {
                step["max_parallel"] = 1.into();
            }
            self.adapt_action(&mut step["action"], &inherited, has_workspace);
            // The only user decides.
            remove(&mut step["approval"], "role");
            remove(&mut step["approval"], "not_requester");
        }
    }

    fn adapt_action(&self, action: &mut Value, task: &Value, has_workspace: bool) {
        remove(action, "user");
        remove(action, "kubernetes");
        if action["type"] != "process" {
            return;
        }

        if action["directory"].is_null() && !has_workspace {
            action["directory"] = self.directory.as_deref().into();
            // The step would take the user's directory for one on the other host.
            if action["uses"] == "ssh" && action["env"]["INPUT_DIRECTORY"] == "" {
                action["env"]["INPUT_DIRECTORY"] = ".".into();
            }
        }
        for (name, value) in &self.variables {
            if action["env"][name].is_null() && task["env"][name].is_null() {
                action["env"][name] = value.as_str().into();
            }
        }
    }
}

/// The hosts on which a step's action would run.
fn hosts_of<'a>(step: &'a Value, task: &'a Value) -> Option<&'a Value> {
    let runs_on_hosts = matches!(step["action"]["type"].as_str(), Some("http" | "process" | "container"));
    [&step["hosts"], &task["hosts"]].into_iter().find(|hosts| runs_on_hosts && hosts.is_object())
}

/// Creates the file's pools, the calendars with business days and the tasks, and returns the id of the last task.
pub(super) async fn create_all(
    file: &Definitions,
    tasks: &[TrialTask],
    client: &Client,
) -> Result<String, Failure> {
    let is_needed = |setting: &&Setting| match setting.id.kind {
        SettingKind::Calendar => tasks
            .iter()
            .flat_map(|task| task.definition.business_calendars())
            .any(|name| name == setting.id.name),
        kind => kind == SettingKind::Pool,
    };
    for setting in file.settings.iter().filter(is_needed) {
        let created = client.execute(&Request::put(setting.id.path()).body(setting.body.to_string())).await;
        created.map_err(|failure| located_failure(failure, &|pointer, text| setting.error(pointer, text)))?;
    }

    let mut ids = BTreeMap::new();
    let mut last = String::new();
    for task in tasks {
        // Called tasks exist by now. The others are named by the trigger, and only need to exist.
        for name in predecessors(&task.document) {
            if !ids.contains_key(name) {
                let placeholder = json!({
                    "name": format!("predecessor {} of a try", ids.len() + 1),
                    "trigger": { "type": "manual" },
                    "action": { "type": "builtin", "operation": "noop" },
                });
                ids.insert(name, create(&placeholder, client).await?);
            }
        }

        let mut document = task.document.clone();
        rename_predecessors(&mut document, |name| ids.get(name).cloned());
        last = create(&document, client).await.map_err(|failure| match failure {
            Failure::Refused(problem) if !problem.errors.is_empty() => invalid(
                problem.errors.iter().map(|error| task.error(&error.pointer, &error.detail)).collect(),
            ),
            other => other,
        })?;
        ids.insert(&task.manifest.name, last.clone());
    }
    Ok(last)
}

async fn create(task: &Value, client: &Client) -> Result<String, Failure> {
    let request = Request::post(["api", "scheduled-tasks", ""]).body(task.to_string());
    Ok(client.fetch::<Value>(&request).await?["id"].as_str().unwrap_or_default().to_owned())
}

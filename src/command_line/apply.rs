//! `apply`: makes tasks be as files say, by their names.
//!
//! The node checks each task and says what would become of it; then it makes all changes in one step, or none. Where it cannot, each
//! task is created or replaced for itself, those first that others run after: what a failure leaves undone, the same command does.
//! What is already so is left alone.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use escapement_domain::identifier::TaskId;
use serde_json::{Value, json};

use super::client::{Client, Request};
use super::connection::Output;
use super::failure::Failure;
use super::manifest::{Manifest, read_all};
use super::problem::Problem;
use super::screen::{Screen, field, items, note};
use super::table::visible;

/// Bytes of the largest request that a node reads.
const BODY_BYTES_MAX: usize = 32 * 1024 * 1024;
/// How long all changes together may take.
const PATIENCE: Duration = Duration::from_secs(60);
/// Why there is no one step for so much.
const TOO_MUCH: &str = "the changes are too many or too large for one";

const EXAMPLES: &str = "\
Examples:
  escapement apply -f tasks.yaml --dry-run     say what would be done
  escapement apply -f tasks/                   every .yaml, .toml and .json file below
  escapement export --label team=qa > tasks.yaml
  escapement apply -f tasks.yaml --prune team=qa

A file holds tasks as the API has them, several in YAML documents, in a list, or under `tasks`:
  name: nightly
  trigger: {type: cron, expression: \"0 2 * * *\", timezone: Europe/Berlin}
  action: {type: http, method: POST, url: https://runner.example/suites/7}
A task that runs after others names them: trigger: {type: after, tasks: [nightly]}.

With --prune, tasks that have the label and are in none of the files are deleted. Input without any task is refused, \
unless --allow-empty is given.
All changes are made in one step, or none is; where that cannot be, as with more than 512, it is said.";

/// Create, change and delete tasks until they are as files say
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub(super) struct ApplyCommand {
    /// A file or directory with tasks; - for standard input
    #[arg(short, long, value_name = "FILE|DIR", required = true)]
    file: Vec<PathBuf>,
    #[command(flatten)]
    options: ApplyOptions,
    /// Let --prune delete every task with the label if the input contains no task
    #[arg(long)]
    allow_empty: bool,
}

/// How tasks are applied.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct ApplyOptions {
    /// Only say what would be done
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Delete tasks with this label that are not among them
    #[arg(long, value_name = "NAME=VALUE")]
    pub(super) prune: Option<String>,
}

/// What is to become of a task.
struct Step {
    manifest: Manifest,
    change: Change,
}

enum Change {
    Create,
    /// These fields differ.
    Replace(Vec<String>),
    None,
}

impl ApplyCommand {
    pub(super) async fn run(&self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let manifests = read_all(&self.file)?;
        // Empty input usually means a failed generator or a wrong directory.
        if let Some(label) = &self.options.prune
            && manifests.is_empty()
            && !self.allow_empty
        {
            let message = format!(
                "nothing was changed: the input contains no task, so --prune would delete every task with the label {label}"
            );
            return Err(
                Failure::stopped(message).advise("check the input, or add --allow-empty to delete them all")
            );
        }
        apply(manifests, &self.options, client, screen).await
    }
}

/// Makes tasks be as they are written.
pub(super) async fn apply(
    manifests: Vec<Manifest>,
    options: &ApplyOptions,
    client: &Client,
    screen: &mut Screen<'_>,
) -> Result<(), Failure> {
    let mut known = Known { client, ids: BTreeMap::new() };
    let steps = plan(in_order(manifests)?, &mut known).await?;
    let names: BTreeSet<&str> = steps.iter().map(|step| &*step.manifest.name).collect();
    let superfluous = match &options.prune {
        Some(label) => superfluous(label, &names, client).await?,
        None => Vec::new(),
    };
    let changes = steps.iter().filter(|step| !matches!(step.change, Change::None));
    let changes: Vec<&Manifest> = changes.map(|step| &step.manifest).collect();
    let obstacle = at_once(&changes, &superfluous, options.dry_run, client).await?;
    tell(&steps, &superfluous, options.dry_run, screen)?;
    let Some(obstacle) = obstacle else { return Ok(()) };
    let verb = if options.dry_run { "would be" } else { "are" };
    note(&format!("the changes {verb} made in several steps: {obstacle}"));
    if options.dry_run {
        return Ok(());
    }
    for (done, manifest) in changes.into_iter().enumerate() {
        let task = known
            .with_ids(&manifest.task)
            .await?
            .ok_or_else(|| Failure::stopped("a task it runs after is gone"))?;
        let request =
            Request::put(["api", "scheduled-tasks", "by-name", &manifest.name]).body(task.to_string());
        client.ask(&request).await.inspect_err(|_| {
            note(&format!(
                "{done} tasks were changed before `{}`; the same command does the rest",
                visible(&manifest.name)
            ));
        })?;
        known.ids.remove(&manifest.name);
    }
    delete(superfluous, client).await
}

/// Has the node make all changes in one step, or try them. Says why, if it has no such step for them.
async fn at_once(
    changes: &[&Manifest],
    superfluous: &[(String, String)],
    is_dry: bool,
    client: &Client,
) -> Result<Option<&'static str>, Failure> {
    if changes.is_empty() && superfluous.is_empty() {
        return Ok(None);
    }
    let tasks: Vec<&Value> = changes.iter().map(|manifest| &manifest.task).collect();
    let ids: Vec<&String> = superfluous.iter().map(|(id, _)| id).collect();
    let body = json!({ "tasks": tasks, "delete": ids }).to_string();
    if body.len() > BODY_BYTES_MAX {
        return Ok(Some(TOO_MUCH));
    }
    let request = Request::post(["api", "scheduled-tasks", "apply"]).query("dry_run", is_dry.then_some(true));
    let problem = match client.ask(&request.keyed()?.timeout(PATIENCE).body(body)).await {
        Ok(_) => return Ok(None),
        Err(Failure::Refused(problem)) if problem.answered < 500 => problem,
        Err(failure) => return Err(failure),
    };
    if let Some(obstacle) = obstacle(&problem) {
        return Ok(Some(obstacle));
    }
    let faults = problem.errors.iter().map(|fault| {
        let place = place(&fault.pointer, changes, superfluous).unwrap_or_default();
        visible(&format!("{place}{}", fault.detail))
    });
    let told =
        if problem.errors.is_empty() { problem.reason() } else { faults.collect::<Vec<_>>().join("\n") };
    let advice =
        problem.advice().filter(|_| problem.answered != 422).unwrap_or("correct what is named above");
    Err(Failure::stopped(format!("nothing was changed:\n{told}")).advise(advice))
}

/// Why the changes cannot be made in one step, if a refusal is of that step and not of the changes.
fn obstacle(problem: &Problem) -> Option<&'static str> {
    match (problem.answered, problem.code.as_str()) {
        _ if !problem.errors.is_empty() => None,
        (404 | 405, _) => Some("the node is of an older release"),
        (409, "unprepared") => Some("the cluster still writes an older format"),
        (413, _) | (422, "limit_reached") => Some(TOO_MUCH),
        // What is forbidden of one task names that task.
        (403, _) => Some("this token may not call apply_tasks"),
        _ => None,
    }
}

/// The file, the task and the field that a pointer into the request means.
fn place(pointer: &str, changes: &[&Manifest], superfluous: &[(String, String)]) -> Option<String> {
    let mut steps = pointer.splitn(4, '/').skip(1);
    let (list, number) = (steps.next()?, steps.next()?.parse::<usize>().ok()?);
    if list == "delete" {
        return Some(format!("`{}` cannot be deleted: ", superfluous.get(number)?.1));
    }
    let Manifest { source, name, .. } = changes.get(number)?;
    let field = steps.next().map_or_else(String::new, |field| format!("/{field}: "));
    Some(format!("{source}: `{name}`: {field}"))
}

/// Puts those first that others run after.
fn in_order(mut left: Vec<Manifest>) -> Result<Vec<Manifest>, Failure> {
    let mut ordered: Vec<Manifest> = Vec::with_capacity(left.len());
    while !left.is_empty() {
        let waiting: BTreeSet<String> = left.iter().map(|manifest| manifest.name.clone()).collect();
        let (later, next): (Vec<_>, Vec<_>) = left
            .into_iter()
            .partition(|manifest| predecessors(&manifest.task).any(|name| waiting.contains(name)));
        if next.is_empty() {
            let names: Vec<String> = later.iter().map(|manifest| format!("`{}`", manifest.name)).collect();
            return Err(Failure::stopped(format!(
                "these tasks run after each other in a ring: {}",
                names.join(", ")
            )));
        }
        ordered.extend(next);
        left = later;
    }
    Ok(ordered)
}

/// The tasks that a task runs after, as they are written.
fn predecessors(task: &Value) -> impl Iterator<Item = &str> {
    let tasks = &task["trigger"]["tasks"];
    tasks.as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// What is known of names.
struct Known<'a> {
    client: &'a Client,
    ids: BTreeMap<String, Option<String>>,
}

impl Known<'_> {
    /// The id of the task of a name, if there is one.
    async fn id(&mut self, name: &str) -> Result<Option<String>, Failure> {
        if name.parse::<TaskId>().is_ok() {
            return Ok(Some(name.to_owned()));
        }
        if let Some(known) = self.ids.get(name) {
            return Ok(known.clone());
        }
        let found = present(self.client, name).await?.map(|task| field(&task, "/id"));
        self.ids.insert(name.to_owned(), found.clone());
        Ok(found)
    }

    /// A task that names the tasks it runs after by their ids; none if one of them is not there.
    async fn with_ids(&mut self, task: &Value) -> Result<Option<Value>, Failure> {
        let mut ids = Vec::new();
        for name in predecessors(task).map(str::to_owned).collect::<Vec<_>>() {
            let Some(id) = self.id(&name).await? else { return Ok(None) };
            ids.push(id);
        }
        let mut task = task.clone();
        if !ids.is_empty() {
            task["trigger"]["tasks"] = json!(ids);
        }
        Ok(Some(task))
    }
}

async fn present(client: &Client, name: &str) -> Result<Option<Value>, Failure> {
    match client.ask(&Request::get(["api", "scheduled-tasks", "by-name", name])).await {
        Ok(answer) => answer.json().map(Some),
        Err(Failure::Refused(problem)) if problem.answered == 404 => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// Has the node check every task.
async fn plan(manifests: Vec<Manifest>, known: &mut Known<'_>) -> Result<Vec<Step>, Failure> {
    let names: BTreeSet<String> = manifests.iter().map(|manifest| manifest.name.clone()).collect();
    let (mut steps, mut faults) = (Vec::with_capacity(manifests.len()), Vec::new());
    for manifest in manifests {
        let Manifest { source, name, task } = &manifest;
        let with_ids = known.with_ids(task).await?;
        let follows_new = with_ids.is_none();
        let checked = match with_ids {
            Some(task) => task,
            None => {
                for other in predecessors(task).map(str::to_owned).collect::<Vec<_>>() {
                    if !names.contains(&other) && known.id(&other).await?.is_none() {
                        faults.push(format!(
                            "{source}: `{name}` runs after `{other}`, which is in no file and on no node"
                        ));
                    }
                }
                // The tasks that it runs after are yet to be created: the rest of it can be checked.
                let mut task = task.clone();
                task["trigger"] = json!({ "type": "manual" });
                task.as_object_mut().map(|fields| fields.remove("inputs"));
                task
            }
        };
        let path = ["api", "scheduled-tasks", "by-name", name, "plan"];
        match known.client.ask(&Request::post(path).idempotent().body(checked.to_string())).await {
            Ok(answer) => {
                let planned = answer.json()?;
                let warnings = planned["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str);
                warnings.for_each(|warning| note(&format!("warning: {source}: {}", visible(warning))));
                let change = match planned["change"].as_str() {
                    Some("create") => Change::Create,
                    Some("none") if !follows_new => Change::None,
                    _ if follows_new => {
                        // What was checked in its place may be just what there is.
                        let mut planned = planned["task"].clone();
                        planned["trigger"] = task["trigger"].clone();
                        planned["inputs"] = task.get("inputs").cloned().unwrap_or_else(|| json!({}));
                        Change::Replace(differences(known.client, name, &planned).await?)
                    }
                    _ => Change::Replace(differences(known.client, name, &planned["task"]).await?),
                };
                steps.push(Step { manifest, change });
            }
            Err(Failure::Refused(problem)) if problem.answered < 500 => {
                faults.push(format!("{source}: `{name}`: {}", problem.reason()));
            }
            Err(failure) => return Err(failure),
        }
    }
    if faults.is_empty() {
        return Ok(steps);
    }
    let told = faults.join("\n");
    Err(Failure::stopped(format!("nothing was changed:\n{told}")).advise("correct what is named above"))
}

/// The fields in which a task is otherwise than it will be.
async fn differences(client: &Client, name: &str, planned: &Value) -> Result<Vec<String>, Failure> {
    let present = present(client, name).await?.unwrap_or_default();
    let fields = planned.as_object().into_iter().flatten();
    Ok(fields.filter(|(field, value)| present[*field] != **value).map(|(field, _)| field.clone()).collect())
}

/// The tasks with a label that are in none of the files.
async fn superfluous(
    label: &str,
    names: &BTreeSet<&str>,
    client: &Client,
) -> Result<Vec<(String, String)>, Failure> {
    let (mut found, mut cursor) = (Vec::new(), None::<String>);
    loop {
        let request = Request::get(["api", "scheduled-tasks", ""])
            .query("label", Some(label))
            .query("limit", Some(1_000))
            .query("cursor", cursor.as_ref());
        let page = client.ask(&request).await?.json()?;
        let others =
            items(&page).iter().filter(|task| !names.contains(task["name"].as_str().unwrap_or_default()));
        found.extend(others.map(|task| (field(task, "/id"), field(task, "/name"))));
        match page["next_cursor"].as_str() {
            Some(next) => cursor = Some(next.to_owned()),
            None => return Ok(found),
        }
    }
}

/// Deletes tasks, those last that others run after.
async fn delete(mut tasks: Vec<(String, String)>, client: &Client) -> Result<(), Failure> {
    while !tasks.is_empty() {
        let (mut awaited, before) = (Vec::new(), tasks.len());
        let mut refusal = None;
        for (id, name) in tasks {
            match client.ask(&Request::delete(["api", "scheduled-tasks", &id]).keyed()?).await {
                Ok(_) => {}
                Err(Failure::Refused(problem)) if problem.code == "task_awaited" => {
                    awaited.push((id, name));
                    refusal = Some(Failure::Refused(problem));
                }
                Err(failure) => return Err(failure),
            }
        }
        if awaited.len() == before {
            return refusal.map_or(Ok(()), Err);
        }
        tasks = awaited;
    }
    Ok(())
}

fn tell(
    steps: &[Step],
    superfluous: &[(String, String)],
    is_dry: bool,
    screen: &mut Screen<'_>,
) -> Result<(), Failure> {
    let named = |is_meant: fn(&Change) -> bool| -> Vec<&str> {
        steps.iter().filter(|step| is_meant(&step.change)).map(|step| &*step.manifest.name).collect()
    };
    let unchanged = named(|change| matches!(change, Change::None));
    if screen.output == Output::Json {
        let told = json!({
            "dry_run": is_dry,
            "created": named(|change| matches!(change, Change::Create)),
            "changed": named(|change| matches!(change, Change::Replace(_))),
            "deleted": superfluous.iter().map(|(_, name)| name).collect::<Vec<_>>(),
            "unchanged": unchanged,
        });
        return screen.line(&told.to_string());
    }
    let mut text = String::new();
    for Step { manifest, change } in steps {
        let name = visible(&manifest.name);
        match change {
            Change::Create => text += &format!("create  {name}\n"),
            Change::Replace(fields) => text += &format!("change  {name}: {}\n", fields.join(", ")),
            Change::None => {}
        }
    }
    superfluous.iter().for_each(|(_, name)| text += &format!("delete  {}\n", visible(name)));
    match unchanged.len() {
        0 => {}
        1 => text += "1 task is as it should be\n",
        count => text += &format!("{count} tasks are as they should be\n"),
    }
    if is_dry {
        text += "nothing was changed (--dry-run)\n";
    }
    screen.text(&text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest(name: &str, after: &[&str]) -> Manifest {
        let task = json!({ "name": name, "trigger": { "type": "after", "tasks": after } });
        Manifest { source: "f".into(), name: name.into(), task }
    }

    #[test]
    fn only_a_refusal_of_the_one_step_itself_leads_to_several() {
        let goes_on = |status, body: &str| obstacle(&Problem::read(status, body)).is_some();
        assert!(goes_on(405, r#"{"code": "method_not_allowed"}"#), "an older node takes the word for an id");
        assert!(goes_on(422, r#"{"code": "limit_reached"}"#));
        assert!(!goes_on(422, r#"{"code": "limit_reached", "errors": [{"pointer": "/tasks/0"}]}"#));
        assert!(!goes_on(403, r#"{"code": "forbidden", "errors": [{"pointer": "/delete/0"}]}"#));
        assert!(!goes_on(429, r#"{"code": "too_often"}"#));
    }

    #[test]
    fn tasks_come_after_those_that_they_run_after() {
        let ordered = in_order(vec![manifest("c", &["b", "x"]), manifest("b", &["a"]), manifest("a", &[])]);
        let names: Vec<String> = ordered.expect("no ring").into_iter().map(|found| found.name).collect();
        assert_eq!(names, ["a", "b", "c"]);
        let ring =
            in_order(vec![manifest("a", &["b"]), manifest("b", &["a"])]).expect_err("a ring").to_string();
        assert!(ring.ends_with("in a ring: `a`, `b`"), "{ring}");
    }
}

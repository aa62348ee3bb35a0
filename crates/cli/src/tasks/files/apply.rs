//! `apply`: makes tasks and settings match their definitions in files, by name.
//!
//! The node validates each task and plans its change, then applies all changes atomically. If it cannot,
//! tasks are created or replaced one by one, predecessors first, and repeating the command after a failure
//! completes the rest. Unchanged tasks are not written. Settings are written before the tasks and deleted after
//! them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use escapement_base::limits::BULK_TASKS_MAX;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::problem::Problem;
use escapement_client::screen::{Screen, note};
use escapement_client::system;
use escapement_client::table::visible;
use escapement_domain::tasks::change::GROUP_PREFIX;
use escapement_responses::OpenEnum;
use escapement_responses::tasks::task::{self, TaskPlan};
use escapement_task_files::files::Origin;
use escapement_task_files::tasks::{BREAKING_CHANGE, Lint, Warning};
use serde_json::{Value, json};

use super::apply_lookup::{TaskIdCache, present};
use super::apply_order::{missing_task, sort_by_dependency};
use super::apply_prune::{delete, to_prune};
use super::apply_report::{locate, note_kept_pauses, note_past_starts, note_unchecked, print_changes};
use super::apply_settings::{FieldChange, SettingsPlan};
use super::backtest::BacktestOptions;
use super::check::findings;
use super::export_portability::{
    depends_on_cluster, fit_to_cluster, predecessors, with_other_tasks, without_other_tasks,
};
use super::manifest::{Definitions, Manifest};
use super::refusals::located_failure;
use super::setting::{Setting, SettingKind};
use super::successors::{Successors, is_successor};
use super::{VariableOptions, load_files};

/// The largest request body that a node accepts.
const BODY_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Timeout for the atomic request.
const APPLY_TIMEOUT: Duration = Duration::from_secs(60);
/// The reason given when the changes exceed the limits of one atomic request.
const TOO_LARGE: &str = "they are too many or too large for one request";

const EXAMPLES: &str = "Examples:
  escapement apply -f tasks.yaml --dry-run     show what would change
  escapement apply -f tasks/                   every .yaml, .toml and .json file, recursively
  escapement apply -f tasks.yaml --var-file production.yaml --var database=crm
  escapement export --label team=qa > tasks.yaml
  escapement apply -f tasks.yaml --prune team=qa
  escapement apply -f cluster.yaml --dry-run --check     exit with 1 if the cluster differs
  escapement apply -f tasks.yaml --backtest 30d          what the change would have done to the last 30 days

A file holds tasks in the API's format. Several tasks can be YAML documents, a list, or a list under `tasks`:
  name: nightly
  trigger: {type: cron, expression: \"0 2 * * *\", timezone: Europe/Berlin}
  action: {type: http, method: POST, url: https://runner.example/suites/7}
A task that runs after others names them: trigger: {type: after, tasks: [nightly]}.
Beside `tasks`, a file can have the lists `calendars`, `pools`, `limits`, `notifications`, `alerts` and `hooks`, as `export --all` writes them.

With --prune, tasks that have the label and are in none of the files are deleted. Input without any task is rejected unless --allow-empty is given.
Changes to tasks are applied atomically. If that is not possible, for example with more than 512 changes, the command says so.";

/// Create, update and delete tasks and settings to match their definitions in files
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub(crate) struct ApplyCommand {
    /// A file or directory with definitions; - for standard input
    #[arg(short, long, value_name = "FILE|DIR", required = true)]
    file: Vec<PathBuf>,
    #[command(flatten)]
    variables: VariableOptions,
    #[command(flatten)]
    options: ApplyOptions,
    #[command(flatten)]
    pruning: PruneOptions,
    /// With --dry-run, exit with 1 if anything would change
    #[arg(long, requires = "dry_run")]
    check: bool,
    #[command(flatten)]
    backtest: BacktestOptions,
}

#[derive(Debug, Args)]
struct PruneOptions {
    /// Delete the calendars, pools, limits, notifications, alert rules and hooks that are not in the input, and such grants if it has a list of them
    #[arg(long)]
    prune_settings: bool,
    /// Let --prune or --prune-settings delete everything that it covers if the input has none of it
    #[arg(long)]
    allow_empty: bool,
}

/// How tasks are applied.
#[derive(Debug, Args)]
struct ApplyOptions {
    /// Show what would change without changing it
    #[arg(long)]
    dry_run: bool,
    /// Delete tasks that have this label and are not in the input
    #[arg(long, value_name = "NAME=VALUE")]
    prune: Option<String>,
    /// Prune a task even if it has timers or unfinished jobs, and remove a parameter even if they have a value for it
    #[arg(long)]
    force: bool,
}

/// Everything that one `apply` changes.
pub(crate) struct Plan {
    /// The tasks in the input, predecessors first.
    pub(crate) tasks: Vec<PlannedChange>,
    /// The ids and names of the tasks to delete.
    pub(crate) deleted_tasks: Vec<(String, String)>,
    pub(crate) settings: SettingsPlan,
}

/// The planned change for one task.
pub(crate) struct PlannedChange {
    pub(crate) manifest: Manifest,
    pub(crate) change: AppliedChange,
    /// Whether the task is paused in the cluster and stays so, because it is held or its definition has no `state`.
    pub(crate) keeps_pause: bool,
    /// Warnings about what it would break if it were applied alone.
    breaks: Vec<String>,
}

pub(crate) enum AppliedChange {
    Create,
    /// These fields differ.
    Replace(Vec<FieldChange>),
    None,
}

impl AppliedChange {
    fn replaces_trigger(&self) -> bool {
        matches!(self, Self::Replace(fields) if fields.iter().any(|it| it.field == "trigger"))
    }
}

impl ApplyCommand {
    pub(crate) async fn run(&self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let input = load_files(&self.file, &self.variables)?;
        let PruneOptions { prune_settings, allow_empty } = self.pruning;
        // Empty input usually means a failed generator or a wrong directory.
        if let Some(label) = &self.options.prune
            && input.tasks.is_empty()
            && !allow_empty
        {
            let message = format!(
                "nothing was changed: the input contains no task, so --prune would delete every task with the label {label}"
            );
            return Err(
                Failure::stopped(message).advise("check the input, or add --allow-empty to delete them all")
            );
        }
        if prune_settings && !input.lists_settings && !allow_empty {
            let message = "nothing was changed: the input contains no list of settings, so --prune-settings would \
                           delete every calendar, pool, limit, notification, alert rule and hook";
            return Err(
                Failure::stopped(message).advise("check the input, or add --allow-empty to delete them all")
            );
        }
        if input.tasks.is_empty() && input.settings.is_empty() {
            note("note: the input contains no tasks and no settings");
        }
        if self.backtest.backtest.is_some() {
            return self
                .backtest
                .run(&input, self.options.prune.as_deref(), prune_settings, client, screen)
                .await;
        }
        let outcome = apply_all(input, &self.options, prune_settings, client, screen).await;
        if self.check && outcome.is_err() {
            note("the check did not finish: it is unknown whether the cluster matches the files");
        }
        match outcome? {
            1 if self.check => Err(drift("1 difference")),
            count @ 2.. if self.check => Err(drift(&format!("{count} differences"))),
            _ => Ok(()),
        }
    }
}

fn drift(differences: &str) -> Failure {
    Failure::stopped(format!("the cluster does not match the files: {differences}"))
        .advise("apply the files, or update them with `escapement export`")
}

/// Applies the tasks and notifications that an importer made of `source`.
pub(crate) async fn apply_imported(
    source: &str,
    tasks: Vec<Value>,
    notifications: Vec<Value>,
    dry_run: bool,
    client: &Client,
    screen: &mut Screen<'_>,
) -> Result<(), Failure> {
    let origin = Origin::named(source);
    let manifest = |task| Manifest::new(task, origin.clone());
    let setting = |item| Setting::new(SettingKind::Notification, origin.clone(), item);
    let input = Definitions {
        tasks: tasks.into_iter().map(manifest).collect(),
        lists_settings: !notifications.is_empty(),
        lists_grants: false,
        settings: notifications.into_iter().map(setting).collect::<Result<_, _>>()?,
    };
    apply_all(input, &ApplyOptions { dry_run, prune: None, force: false }, false, client, screen)
        .await
        .map(drop)
}

/// Makes the cluster match the input, and returns the number of differences.
async fn apply_all(
    input: Definitions,
    options: &ApplyOptions,
    prunes_settings: bool,
    client: &Client,
    screen: &mut Screen<'_>,
) -> Result<usize, Failure> {
    let client = &client.correlated(format!("{GROUP_PREFIX}{}", system::fresh_id()));
    let mut known = TaskIdCache { client, ids: BTreeMap::new() };
    let plan = plan_all(input, options, prunes_settings, &mut known).await?;
    let Plan { tasks, deleted_tasks, settings } = &plan;
    let changes = tasks.iter().filter(|step| !matches!(step.change, AppliedChange::None));
    let changes: Vec<&Manifest> = changes.map(|step| &step.manifest).collect();
    let writes = settings.writes().count();
    let differences = changes.len() + deleted_tasks.len() + writes + settings.deletions.len();
    // The node must see which successors follow a new zone, and which keep their own. It skips those that match.
    let mut sent = changes.clone();
    if tasks.iter().any(|step| step.change.replaces_trigger()) {
        let unchanged = tasks.iter().filter(|step| matches!(step.change, AppliedChange::None));
        sent.extend(unchanged.map(|step| &step.manifest).filter(|manifest| is_successor(manifest)));
    }
    let mut obstacle = None;
    let mut breaks: Vec<String> = tasks.iter().flat_map(|step| &step.breaks).cloned().collect();
    // Settings cannot be rolled back, so the node checks the tasks before the first one is written.
    if options.dry_run || writes > 0 {
        let tasks = sent.iter().map(|manifest| settings.without_pending(&manifest.task)).collect();
        obstacle = apply_atomically(
            tasks,
            &sent,
            deleted_tasks,
            ApplyStage::DryRun,
            options.force,
            &mut breaks,
            client,
        )
        .await?;
    }
    if !options.dry_run {
        settings.write(client).await?;
        let tasks = sent.iter().map(|manifest| manifest.task.clone()).collect();
        let stage = if writes > 0 { ApplyStage::AfterSettings } else { ApplyStage::First };
        obstacle =
            apply_atomically(tasks, &sent, deleted_tasks, stage, options.force, &mut breaks, client).await?;
    }
    print_changes(&plan, options.dry_run, screen)?;
    for warning in &breaks {
        // The node starts each with the name of its task.
        let task = changes.iter().find(|it| warning.starts_with(&format!("`{}`: ", it.name)));
        note(&format!(
            "warning: {}",
            task.map_or_else(|| visible(warning), |it| it.origin.message("", warning))
        ));
    }
    note_kept_pauses(tasks);
    note_past_starts(tasks);
    if options.dry_run {
        note_unchecked(settings);
    }
    if let Some(obstacle) = obstacle {
        let verb = if options.dry_run { "would be" } else { "are" };
        note(&format!("the changes {verb} made in several steps: {obstacle}"));
    }
    if !options.dry_run {
        if obstacle.is_some() {
            apply_singly(changes, &mut known).await?;
            delete(deleted_tasks.clone(), client).await?;
        }
        settings.delete(client).await?;
    }
    Ok(differences)
}

/// Validates the input and compares it with the cluster.
async fn plan_all(
    input: Definitions,
    options: &ApplyOptions,
    prunes_settings: bool,
    known: &mut TaskIdCache<'_>,
) -> Result<Plan, Failure> {
    let client = known.client;
    let (errors_of_files, warnings) = findings(&input);
    warnings.iter().for_each(|warning| note(&format!("warning: {}", warning.text)));
    let shown = warnings.into_iter().map(|warning| warning.text).collect();

    let mut settings = SettingsPlan::new(&input, prunes_settings, client).await?;
    let mut manifests = input.tasks;
    for Manifest { origin, name, task } in
        manifests.iter_mut().filter(|found| depends_on_cluster(&found.task))
    {
        // Planning reports a task that cannot be looked up.
        let stored = match present(client, name).await {
            Err(Failure::Refused(problem)) if problem.status < 500 => continue,
            stored => stored?.map(|task| task.json),
        };
        if fit_to_cluster(task, stored.as_ref()) && stored.is_none() {
            note(&visible(&format!(
                "note: {}: `{name}` has finished, so it gets a manual trigger; remove `state: finished` to schedule it",
                origin.place()
            )));
        }
    }
    let (tasks, errors) = plan(sort_by_dependency(manifests)?, &shown, known).await?;
    settings.errors.extend(errors);
    reject(&settings.errors)?;
    // The node has seen one task at a time, without the other tasks and the settings of the files.
    reject(&errors_of_files)?;
    let deleted_tasks = match &options.prune {
        Some(label) => {
            to_prune(label, &tasks.iter().map(|step| &*step.manifest.name).collect(), client).await?
        }
        None => Vec::new(),
    };
    settings.check_tasks(&tasks, &deleted_tasks, client).await?;
    reject(&settings.errors)?;
    Ok(Plan { tasks, deleted_tasks, settings })
}

fn reject(errors: &[String]) -> Result<(), Failure> {
    if errors.is_empty() {
        return Ok(());
    }
    Err(Failure::stopped(format!("nothing was changed:\n{}", errors.join("\n")))
        .advise("fix the errors above"))
}

/// Writes tasks one by one.
async fn apply_singly(changes: Vec<&Manifest>, known: &mut TaskIdCache<'_>) -> Result<(), Failure> {
    let client = known.client;
    for (done, manifest) in changes.into_iter().enumerate() {
        let task = known
            .with_ids(&manifest.task)
            .await?
            .ok_or_else(|| Failure::stopped("a predecessor task no longer exists"))?;
        let request =
            Request::put(["api", "scheduled-tasks", "by-name", &manifest.name]).body(task.to_string());
        client.execute(&request).await.map_err(|failure| {
            note(&format!(
                "{done} tasks were changed before `{}`; run the same command again to apply the rest",
                visible(&manifest.name)
            ));
            located_failure(failure, &|pointer, text| manifest.error(pointer, text))
        })?;
        known.ids.remove(&manifest.name);
    }
    Ok(())
}

/// When the atomic request is sent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ApplyStage {
    DryRun,
    /// Before any other change.
    First,
    AfterSettings,
}

/// Applies all changes atomically, or validates them in a dry run. Returns the reason if the node cannot
/// apply them atomically. `tasks` has the definition to send for each change. `breaks` is replaced by the
/// warnings about what the changes break together.
async fn apply_atomically(
    tasks: Vec<Value>,
    changes: &[&Manifest],
    to_prune: &[(String, String)],
    stage: ApplyStage,
    force: bool,
    breaks: &mut Vec<String>,
    client: &Client,
) -> Result<Option<&'static str>, Failure> {
    if changes.is_empty() && to_prune.is_empty() {
        return Ok(None);
    }
    let is_dry = stage == ApplyStage::DryRun;
    let ids: Vec<&String> = to_prune.iter().map(|(id, _)| id).collect();
    let mut body = json!({ "tasks": tasks, "delete": ids });
    // A node of 0.5.0 refuses the field.
    if force {
        body["force"] = true.into();
    }
    let body = body.to_string();
    // Single changes are never refused for what they drop, so they need a node that has checked the whole request.
    let needs_check = !force && (!to_prune.is_empty() || !breaks.is_empty());
    if body.len() > BODY_BYTES_MAX || changes.len() + to_prune.len() > BULK_TASKS_MAX {
        return if needs_check { Err(unchecked(TOO_LARGE)) } else { Ok(Some(TOO_LARGE)) };
    }
    let request = Request::post(["api", "scheduled-tasks", "apply"]).query("dry_run", is_dry.then_some(true));
    let problem = match client.execute(&request.with_fresh_key()?.timeout(APPLY_TIMEOUT).body(body)).await {
        Ok(response) => {
            *breaks =
                serde_json::from_value(response.parse::<Value>()?["warnings"].take()).unwrap_or_default();
            breaks.retain(|warning| warning.contains(BREAKING_CHANGE));
            return Ok(None);
        }
        Err(Failure::Refused(problem)) if problem.status < 500 => problem,
        Err(failure) => return Err(failure),
    };
    if let Some(obstacle) = obstacle(&problem) {
        let is_checked = problem.code == "limit_reached";
        return if needs_check && !is_checked { Err(unchecked(obstacle)) } else { Ok(Some(obstacle)) };
    }
    let errors = problem.errors.iter().map(|error| {
        locate(&error.pointer, &error.detail, changes, to_prune).unwrap_or_else(|| visible(&error.detail))
    });
    let output =
        if problem.errors.is_empty() { problem.reason() } else { errors.collect::<Vec<_>>().join("\n") };
    let is_about_files = problem.status == 422 && problem.code != "quota_reached";
    let advice = problem.advice().filter(|_| !is_about_files).unwrap_or("fix the errors above");
    let outcome = if stage == ApplyStage::AfterSettings {
        "the settings were written, but no task was changed"
    } else {
        "nothing was changed"
    };
    Err(Failure::stopped(format!("{outcome}:\n{output}")).advise(advice))
}

fn unchecked(obstacle: &str) -> Failure {
    Failure::stopped(format!(
        "nothing was changed: the node cannot check whether the changes drop timers or jobs: {obstacle}"
    ))
    .advise("make sure that the tasks have none that you need, and add --force")
}

/// Returns why the changes cannot be applied atomically, if the error concerns the atomic request and not the
/// changes themselves.
fn obstacle(problem: &Problem) -> Option<&'static str> {
    match (problem.status, problem.code.as_str()) {
        _ if !problem.errors.is_empty() => None,
        (413, _) | (422, "limit_reached") => Some(TOO_LARGE),
        // A 403 for a single task names that task in `errors`.
        (403, _) => Some("this token may not call apply_tasks"),
        _ => None,
    }
}

/// Has the node validate each task and plan its change. Also returns the validation errors. Prints the node's
/// warnings, except those that are `shown` already.
async fn plan(
    manifests: Vec<Manifest>,
    shown: &BTreeSet<String>,
    known: &mut TaskIdCache<'_>,
) -> Result<(Vec<PlannedChange>, Vec<String>), Failure> {
    let names: BTreeSet<String> = manifests.iter().map(|manifest| manifest.name.clone()).collect();
    let mut steps = Vec::with_capacity(manifests.len());
    let mut errors = Vec::new();
    let mut is_forbidden = false;
    let successors = Successors::of(&manifests, system::now());
    let mut has_new_trigger = false;
    for manifest in manifests {
        // The node plans one task at a time, and would let it inherit from predecessors as they are before this apply.
        let task = &if has_new_trigger { successors.completed(&manifest) } else { manifest.task.clone() };
        let name = &manifest.name;
        let with_ids = known.with_ids(task).await?;
        let follows_new = with_ids.is_none();
        let checked = match with_ids {
            Some(task) => task,
            None => {
                for other in predecessors(task).map(str::to_owned).collect::<Vec<_>>() {
                    if !names.contains(&other) && known.id(&other).await?.is_none() {
                        errors.push(missing_task(&manifest, &other, &names));
                    }
                }
                without_other_tasks(task)
            }
        };
        let path = ["api", "scheduled-tasks", "by-name", name, "plan"];
        match known.client.execute(&Request::post(path).without_effect().body(checked.to_string())).await {
            Ok(response) => {
                let mut planned: TaskPlan<Value> = response.parse()?;
                if follows_new {
                    // The node has seen a substitute, whose trigger and calls differ.
                    let needs_node =
                        |it: Warning| [Lint::Hosts, Lint::MissingSecret, Lint::Program].contains(&it.lint);
                    planned.warnings.retain(|it| Warning::parse(it).is_none_or(needs_node));
                }
                let breaks = planned.warnings.extract_if(.., |it| it.starts_with(BREAKING_CHANGE));
                let breaks = breaks.map(|warning| format!("`{name}`: {warning}")).collect();
                for warning in manifest.located_warnings(&planned.warnings) {
                    if !shown.contains(&warning) {
                        note(&format!("warning: {warning}"));
                    }
                }
                let keeps_pause = task["state"] != "paused" && planned.task["state"] == "paused";
                let change = match planned.change {
                    OpenEnum::Known(task::ChangeKind::Create) => AppliedChange::Create,
                    OpenEnum::Known(task::ChangeKind::None) if !follows_new => AppliedChange::None,
                    _ if follows_new => {
                        // The substitute that was validated may equal the existing task.
                        let planned = with_other_tasks(planned.task, task);
                        AppliedChange::Replace(differences(known.client, name, &planned).await?)
                    }
                    _ => AppliedChange::Replace(differences(known.client, name, &planned.task).await?),
                };
                has_new_trigger |= matches!(change, AppliedChange::Create) || change.replaces_trigger();
                steps.push(PlannedChange { manifest, change, keeps_pause, breaks });
            }
            Err(Failure::Refused(problem)) if problem.status < 500 => {
                is_forbidden |= problem.status == 403;
                errors.push(manifest.refusal(&problem));
            }
            Err(failure) => return Err(failure),
        }
    }
    if is_forbidden {
        let advice = "use a token that may write these tasks; --dry-run and --check need the same rights as a real run";
        reject(&errors).map_err(|failure| failure.advise(advice))?;
    }
    Ok((steps, errors))
}

/// The fields in which the existing task differs from the planned one.
async fn differences(client: &Client, name: &str, planned: &Value) -> Result<Vec<FieldChange>, Failure> {
    let present = present(client, name).await?.map(|task| task.json).unwrap_or_default();
    let fields = planned.as_object().into_iter().flatten();
    let change = |(field, after): (&String, &Value)| FieldChange {
        field: field.clone(),
        before: present[field].clone(),
        after: after.clone(),
    };
    Ok(fields.filter(|(field, value)| present[*field] != **value).map(change).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_rejection_of_the_atomic_request_falls_back_to_single_changes() {
        let falls_back = |status, body: &str| obstacle(&Problem::read(status, body)).is_some();
        assert!(falls_back(422, r#"{"code": "limit_reached"}"#));
        assert!(!falls_back(422, r#"{"code": "limit_reached", "errors": [{"pointer": "/tasks/0"}]}"#));
        assert!(!falls_back(403, r#"{"code": "forbidden", "errors": [{"pointer": "/delete/0"}]}"#));
        assert!(!falls_back(429, r#"{"code": "too_often"}"#));
    }
}

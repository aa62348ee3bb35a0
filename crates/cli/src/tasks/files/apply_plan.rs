//! Has the node validate the tasks of `apply` and plan their changes, many in one request.
//!
//! Each task is planned by itself, against the stored tasks. A node or a token without `plan_tasks` gets one request
//! for each.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::problem::Problem;
use escapement_client::progress::Progress;
use escapement_client::system;
use escapement_responses::OpenEnum;
use escapement_responses::tasks::apply::{ChangedTaskField, TaskPlanSummary, TaskPlans};
use escapement_responses::tasks::task::{ChangeKind, TaskPlan};
use escapement_task_files::tasks::{BREAKING_CHANGE, Lint, Warning};
use serde_json::Value;

use super::apply::{AppliedChange, PlannedChange, reject};
use super::apply_lookup::{TaskIdCache, present};
use super::apply_order::missing_task;
use super::apply_settings::FieldChange;
use super::export_portability::{predecessors, with_other_tasks, without_other_tasks};
use super::manifest::Manifest;
use super::successors::{Successors, is_successor};

/// The tasks of one request.
const BATCH_TASKS_MAX: usize = 250;
/// A request takes no further task once it has this many bytes.
const BATCH_BYTES: usize = 1024 * 1024;
/// Up to this many tasks need neither a progress bar nor `plan_tasks`, which a key may not be allowed to call.
const FEW_TASKS_MAX: usize = 16;

/// A task as it is sent to the node.
struct SentTask<'a> {
    manifest: &'a Manifest,
    body: String,
    /// Whether it names a task that does not exist yet, so that `body` is a substitute.
    follows_new: bool,
}

/// The node's plan for a task, or its refusal.
type PlanResult = Result<TaskPlanSummary, Box<Problem>>;

struct Planner<'a, 'c> {
    manifests: &'a [Manifest],
    known: &'a mut TaskIdCache<'c>,
    /// Both are slow to compute, and most inputs need neither.
    names: OnceCell<BTreeSet<String>>,
    successors: OnceCell<Successors>,
    uses_batches: bool,
    has_new_trigger: bool,
    errors: Vec<String>,
}

/// Plans tasks that are sorted by dependency. Also returns the validation errors, and adds the node's warnings to
/// `warnings`.
pub(super) async fn plan(
    manifests: Vec<Manifest>,
    known: &mut TaskIdCache<'_>,
    warnings: &mut Vec<String>,
) -> Result<(Vec<PlannedChange>, Vec<String>), Failure> {
    let is_large = manifests.len() > FEW_TASKS_MAX;
    let mut planner = Planner {
        manifests: &manifests,
        known,
        names: OnceCell::new(),
        successors: OnceCell::new(),
        uses_batches: is_large,
        has_new_trigger: false,
        errors: Vec::new(),
    };
    let mut progress = Progress::new("planning tasks");
    let mut plans = Vec::with_capacity(manifests.len());
    let mut is_forbidden = false;
    while plans.len() < manifests.len() {
        let batch = planner.batch(&manifests[plans.len()..]).await?;
        let results = planner.plan_batch(&batch).await?;
        for (SentTask { manifest, follows_new, .. }, result) in batch.into_iter().zip(results) {
            match result {
                Ok(summary) => {
                    let plan = TaskOutcome::of(manifest, summary, follows_new, warnings);
                    planner.has_new_trigger |=
                        matches!(plan.change, AppliedChange::Create) || plan.change.replaces_trigger();
                    plans.push(Some(plan));
                }
                Err(problem) => {
                    is_forbidden |= problem.status == 403;
                    planner.errors.push(manifest.refusal(&problem));
                    plans.push(None);
                }
            }
        }
        if is_large {
            progress.show(plans.len() as u64, manifests.len() as u64);
        }
    }

    let errors = planner.errors;
    if is_forbidden {
        let advice = "use a token that may write these tasks; --dry-run and --check need the same rights as a real run";
        reject(&errors).map_err(|failure| failure.advise(advice))?;
    }
    let steps = manifests.into_iter().zip(plans).filter_map(|(manifest, plan)| {
        let TaskOutcome { change, keeps_pause, breaks } = plan?;
        Some(PlannedChange { manifest, change, keeps_pause, breaks })
    });
    Ok((steps.collect(), errors))
}

/// A [`PlannedChange`] without its task.
struct TaskOutcome {
    change: AppliedChange,
    keeps_pause: bool,
    breaks: Vec<String>,
}

impl TaskOutcome {
    fn of(
        manifest: &Manifest,
        mut plan: TaskPlanSummary,
        follows_new: bool,
        warnings: &mut Vec<String>,
    ) -> Self {
        if follows_new {
            // The node has seen a substitute, whose trigger and calls differ.
            let needs_node =
                |it: Warning| [Lint::Hosts, Lint::MissingSecret, Lint::Program].contains(&it.lint);
            plan.warnings.retain(|it| Warning::parse(it).is_none_or(needs_node));
        }
        let breaks = plan.warnings.extract_if(.., |it| it.starts_with(BREAKING_CHANGE));
        let breaks = breaks.map(|warning| format!("`{}`: {warning}", manifest.name)).collect();
        warnings.extend(manifest.located_warnings(&plan.warnings));

        let field = |ChangedTaskField { field, before, after }| FieldChange { field, before, after };
        let change = match plan.change {
            Some(OpenEnum::Known(ChangeKind::Create)) => AppliedChange::Create,
            // A substitute may equal the existing task.
            Some(OpenEnum::Known(ChangeKind::None)) if !follows_new => AppliedChange::None,
            _ => AppliedChange::Replace(plan.fields.into_iter().map(field).collect()),
        };
        Self { change, keeps_pause: plan.paused && manifest.task["state"] != "paused", breaks }
    }
}

impl<'a> Planner<'a, '_> {
    /// The first tasks of `left`, at least one. It ends before a successor of any of them, which needs their plans.
    async fn batch(&mut self, left: &'a [Manifest]) -> Result<Vec<SentTask<'a>>, Failure> {
        let mut batch: Vec<SentTask<'a>> = Vec::new();
        let mut bytes = 0;
        for manifest in left.iter().take(if self.uses_batches { BATCH_TASKS_MAX } else { 1 }) {
            let is_pending = |name: &str| batch.iter().any(|earlier| earlier.manifest.name == name);
            if bytes >= BATCH_BYTES || predecessors(&manifest.task).any(is_pending) {
                break;
            }
            let sent_task = self.sent_task(manifest).await?;
            bytes += sent_task.body.len();
            batch.push(sent_task);
        }
        Ok(batch)
    }

    async fn sent_task(&mut self, manifest: &'a Manifest) -> Result<SentTask<'a>, Failure> {
        let others: Vec<&str> = predecessors(&manifest.task).collect();
        if others.is_empty() {
            return Ok(SentTask { manifest, body: manifest.task.to_string(), follows_new: false });
        }

        let mut follows_new = false;
        for other in others {
            if self.known.id(other).await?.is_some() {
                continue;
            }
            follows_new = true;
            let names = self.names.get_or_init(|| self.manifests.iter().map(|it| it.name.clone()).collect());
            if !names.contains(other) {
                self.errors.push(missing_task(manifest, other, names));
            }
        }

        let with_ids =
            if follows_new { None } else { self.known.with_ids(&self.completed(manifest)).await? };
        let task = with_ids.unwrap_or_else(|| without_other_tasks(&manifest.task));
        Ok(SentTask { manifest, body: task.to_string(), follows_new })
    }

    /// The node would let a task inherit from its predecessors as they are before this apply.
    fn completed(&self, manifest: &Manifest) -> Value {
        if !self.has_new_trigger || !is_successor(manifest) {
            return manifest.task.clone();
        }
        self.successors.get_or_init(|| Successors::of(self.manifests, system::now())).completed(manifest)
    }

    /// Returns a result for each task.
    async fn plan_batch(&mut self, batch: &[SentTask<'_>]) -> Result<Vec<PlanResult>, Failure> {
        let summaries = if self.uses_batches { self.plan_together(batch).await? } else { Vec::new() };
        let mut summaries = summaries.into_iter();
        let mut results = Vec::with_capacity(batch.len());
        for sent_task in batch {
            results.push(match summaries.next() {
                Some(TaskPlanSummary { problem: Some(problem), .. }) => {
                    let status = problem["status"].as_u64().and_then(|it| u16::try_from(it).ok());
                    Err(Box::new(Problem::read(status.unwrap_or_default(), &problem.to_string())))
                }
                // The fields of a substitute are not those that change.
                Some(summary) if summary.id.is_none() || !sent_task.follows_new => {
                    self.known.ids.insert(sent_task.manifest.name.clone(), summary.id.clone());
                    Ok(summary)
                }
                _ => self.plan_singly(sent_task).await?,
            });
        }
        Ok(results)
    }

    /// Returns no plans if the node refuses the request as a whole.
    async fn plan_together(&mut self, batch: &[SentTask<'_>]) -> Result<Vec<TaskPlanSummary>, Failure> {
        let bodies = Vec::from_iter(batch.iter().map(|sent_task| sent_task.body.as_str()));
        let request = Request::post(["api", "scheduled-tasks", "plan"]).without_effect().slow();
        match self.known.client.execute(&request.body(format!("{{\"tasks\":[{}]}}", bodies.join(",")))).await
        {
            Ok(response) => {
                Ok(TaskPlans::parse(&response.body).or_else(|_| response.parse::<TaskPlans>())?.plans)
            }
            Err(Failure::Refused(problem)) if problem.status < 500 => {
                // Any other refusal may be about one task, such as one that is too large.
                self.uses_batches = !matches!(problem.status, 403..=405);
                Ok(Vec::new())
            }
            Err(failure) => Err(failure),
        }
    }

    async fn plan_singly(&self, sent_task: &SentTask<'_>) -> Result<PlanResult, Failure> {
        let SentTask { manifest, body, follows_new } = sent_task;
        let client = self.known.client;
        let path = ["api", "scheduled-tasks", "by-name", &manifest.name, "plan"];
        let request = Request::post(path).without_effect().body(body.as_str());
        let TaskPlan { change, task, warnings } = match client.fetch::<TaskPlan<Value>>(&request).await {
            Err(Failure::Refused(problem)) if problem.status < 500 => return Ok(Err(problem)),
            plan => plan?,
        };

        let paused = task["state"] == "paused";
        let fields = match change {
            OpenEnum::Known(ChangeKind::Create) => Vec::new(),
            _ if *follows_new => {
                let planned = with_other_tasks(task, &self.completed(manifest));
                differences(client, &manifest.name, &planned).await?
            }
            OpenEnum::Known(ChangeKind::None) => Vec::new(),
            _ => differences(client, &manifest.name, &task).await?,
        };
        Ok(Ok(TaskPlanSummary {
            change: Some(change),
            paused,
            fields,
            warnings,
            ..TaskPlanSummary::default()
        }))
    }
}

/// The fields in which the existing task differs from the planned one.
async fn differences(client: &Client, name: &str, planned: &Value) -> Result<Vec<ChangedTaskField>, Failure> {
    let present = present(client, name).await?.map(|task| task.json).unwrap_or_default();
    Ok(ChangedTaskField::between(&present, planned))
}

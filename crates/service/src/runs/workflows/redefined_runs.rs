//! Decides whether a run can continue with other values or another definition.
//!
//! The history identifies a step by its position, and an item by its position in the matrix. A retry that would keep
//! work under another name is therefore refused.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::template::value_references;
use escapement_domain::executions::state::Status;
use escapement_domain::messages::event::SkipReason;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::workflows::{Axis, Plan, PlannedStep, RetryFrom};
use escapement_expression::Expression;

use super::WorkflowService;
use super::steps::WorkflowStep;
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionRow;

fn refusal(cause: &str) -> ServiceError {
    ServiceError::Unprepared { reason: format!("cannot retry the run with this correction: {cause}") }
}

/// Whether a step has done work that a retry must not repeat unless it is asked to.
fn has_worked(earlier: &WorkflowStep, planned: &PlannedStep) -> bool {
    earlier.rows().any(|row| row.status == Status::Succeeded)
        && planned.step.approval().is_none()
        && !planned.step.is_finally
}

/// A run before and after a correction.
pub(super) struct Redefinition<'p> {
    pub(super) before: &'p Plan,
    pub(super) after: &'p Plan,
    /// The parameters that have other values.
    pub(super) changed: &'p BTreeSet<String>,
    pub(super) from: Option<RetryFrom>,
}

impl Redefinition<'_> {
    /// The steps of the run as those of its new plan.
    pub(super) fn align(&self, steps: &[WorkflowStep]) -> Result<Vec<WorkflowStep>, ServiceError> {
        let set_up = |plan: &Plan| {
            let workspace = plan.steps.first().filter(|it| it.is_set_up())?.step.workspace()?;
            Some((workspace.git.clone(), workspace.reference.clone()))
        };
        if set_up(self.before) != set_up(self.after) {
            return Err(refusal("the task's `workspace` has changed. Start a new run"));
        }
        let outline =
            |plan: &Plan| Vec::from_iter(plan.steps.iter().map(|it| (it.name.clone(), it.is_by_host())));
        if self.before.rollout().or(self.after.rollout()).is_some()
            && outline(self.before) != outline(self.after)
        {
            return Err(refusal("steps of the rollout were added, removed or moved. Start a new run"));
        }

        let mut aligned = Vec::new();
        for (position, planned) in (0..).zip(&self.after.steps) {
            let mut earlier = steps.iter().find(|step| step.name == planned.name);
            if let Some(kept) = earlier.filter(|_| !self.starts_over(position, planned)) {
                self.check_kept(kept, position, planned)?;
                if self.is_skip_outdated(kept, planned, steps, &aligned) {
                    self.check_followers(position, steps)?;
                    earlier = None;
                }
            }
            let is_unmoved = |step: &&WorkflowStep| step.position == position;
            aligned.push(earlier.filter(is_unmoved).cloned().unwrap_or_else(|| WorkflowStep {
                position,
                name: planned.name.clone(),
                needs: Vec::new(),
                status: None,
                row: None,
                total: None,
                items: BTreeMap::new(),
            }));
        }
        Ok(aligned)
    }

    fn starts_over(&self, position: u16, planned: &PlannedStep) -> bool {
        self.from.is_some_and(|from| {
            from.step == position
                || planned.ancestors.contains(&from.step.into())
                || from.step == 0 && self.after.has_workspace()
        })
    }

    /// Whether a path into the run's values leads to one that has changed.
    fn reads_change<'n>(&self, path: impl IntoIterator<Item = &'n str>) -> bool {
        let mut path = path.into_iter();
        path.next() == Some("parameters")
            && path.next().map_or(!self.changed.is_empty(), |name| self.changed.contains(name))
    }

    /// Whether a condition has skipped a step, and may now be met. `aligned` has the steps before it.
    fn is_skip_outdated(
        &self,
        earlier: &WorkflowStep,
        planned: &PlannedStep,
        steps: &[WorkflowStep],
        aligned: &[WorkflowStep],
    ) -> bool {
        let Some(former) = self.before.steps.get(usize::from(earlier.position)) else { return false };
        let (old, new) = (&former.step, &planned.step);
        let paths = new.options.expression.as_ref().map(Expression::paths).unwrap_or_default();
        let has_other_condition = (&old.condition, &old.options.expression)
            != (&new.condition, &new.options.expression)
            || new.condition.keys().any(|pointer| self.reads_change(pointer.split('/').skip(1)))
            || paths.iter().any(|path| self.reads_change(path.iter().map(String::as_str)));

        // Otherwise it is decided again anyway.
        let follows_kept_steps = planned.ancestors.iter().all(|ancestor| {
            let status = aligned[*ancestor].status;
            status.is_some_and(|status| self.after.steps[*ancestor].step.is_settled_by(status))
        });
        // An approval that is merely asked for again would leave the steps skipped that it has held back.
        let has_held_back = steps
            .iter()
            .filter_map(|step| step.row.as_ref()?.skip_reason())
            .any(|reason| matches!(reason, SkipReason::NotApproved { step, .. } if *step == planned.name));
        has_other_condition
            && follows_kept_steps
            && (new.approval().is_none() || has_held_back)
            && !planned.is_by_host()
            && earlier.rows().any(|row| row.skip_reason().is_some_and(SkipReason::is_condition))
    }

    /// Refuses to decide a step again if that would repeat work after it.
    fn check_followers(&self, skipped: u16, steps: &[WorkflowStep]) -> Result<(), ServiceError> {
        for (position, planned) in (0..).zip(&self.after.steps) {
            let follows = planned.ancestors.contains(&skipped.into()) && !self.starts_over(position, planned);
            if follows && steps.iter().any(|step| step.name == planned.name && has_worked(step, planned)) {
                let name = &self.after.steps[usize::from(skipped)].name;
                return Err(refusal(&format!(
                    "the condition that skipped step `{name}` may now be met, but step `{}` has succeeded after it. Repeat both with `--from {name}`",
                    planned.name
                )));
            }
        }
        Ok(())
    }

    /// Refuses to repeat work that has succeeded, or to credit it to other items.
    fn check_kept(
        &self,
        earlier: &WorkflowStep,
        position: u16,
        planned: &PlannedStep,
    ) -> Result<(), ServiceError> {
        if !has_worked(earlier, planned) {
            return Ok(());
        }
        let name = &planned.name;
        if earlier.position != position {
            let first_change =
                self.before.steps.iter().zip(&self.after.steps).find(|(old, new)| old.name != new.name);
            let from = first_change.map_or(name, |(_, new)| &new.name);
            return Err(refusal(&format!(
                "step `{name}` has succeeded, but steps before it were added or removed. Repeat it with `--from {from}`, or start a new run"
            )));
        }

        let former = &self.before.steps[usize::from(position)];
        let reads_change =
            planned.step.matrix.values().any(
                |axis| matches!(axis, Axis::From(pointer) if self.reads_change(pointer.split('/').skip(1))),
            );
        let has_other_items = former.step.matrix != planned.step.matrix
            || former.step.options.split != planned.step.options.split
            || former.each_host != planned.each_host && !planned.is_by_host()
            || reads_change;
        if has_other_items && earlier.status != Some(Status::Succeeded) {
            return Err(refusal(&format!(
                "some items of step `{name}` have succeeded, but its items would now be others. Repeat all of them with `--from {name}`"
            )));
        }
        Ok(())
    }

    /// Whether a step that ran on each host would select the same hosts, so that a retry can keep them.
    pub(super) fn keeps_hosts(&self, position: usize) -> bool {
        let steps = self.before.steps.get(position).zip(self.after.steps.get(position));
        steps.is_some_and(|(old, new)| old.name == new.name && old.each_host == new.each_host)
    }

    /// Whether a step would make the same call as before, so that a retry can continue that.
    pub(super) fn keeps_call(&self, position: usize) -> bool {
        let call =
            |plan: &'_ Plan| plan.steps.get(position)?.step.call().map(|it| (it.task, it.parameters.clone()));
        call(self.after).is_none_or(|now| {
            let references = now.1.values().flat_map(|value| value_references(value));
            let reads_change = references.filter_map(|(_, it)| it.path()).any(|path| self.reads_change(path));
            !reads_change && call(self.before) == Some(now)
        })
    }
}

impl WorkflowService<'_> {
    /// The version and the definition that a retry of an execution runs; `None` if its task was deleted, or its own was pruned.
    pub(crate) async fn definition_of_retry(
        self,
        run: &ExecutionRow,
    ) -> Result<Option<(u32, Sealed)>, ServiceError> {
        if run.workflow.is_some() && !self.wants_latest() {
            return Ok(self.definition_of_run(run).await?.map(|definition| (run.task_version, definition)));
        }
        let task = self.deps.replica.read(|state| state.task(run.tenant, run.task).cloned());
        match task {
            Some(task) if run.workflow.is_some() && !task.rules.is_workflow() => {
                Err(refusal("the task no longer has steps. Start a new run"))
            }
            task => Ok(task.map(|task| (task.version, task.definition))),
        }
    }
}

//! Decides what a retried run keeps, and what it repeats.

use std::collections::BTreeSet;

use escapement_base::codec::Since;
use escapement_base::identifier::ExecutionId;
use escapement_base::planted::Bug;

use super::moves::planning_cost;
use super::run::StepState;
use super::skips::refused;
use crate::dependencies::rules::chains::ended_without_worker;
use crate::executions::failure::FailureClass;
use crate::executions::state::Status;
use crate::messages::command::Reopening;
use crate::messages::event::{Event, GiveUpCause};
use crate::messages::response::Rejection;
use crate::state::apply::ApplyContext;
use crate::state::assertions::Asserted as _;
use crate::tasks::sealed::Sealed;
use crate::workflows::{
    KeptStep, Plan, RecalledWorkflow, SkipCause, SkipRefusal, WorkflowEvent, WorkflowRejection,
};

impl ApplyContext<'_> {
    /// The definition with which an execution's workflow resumes, if it ran as one.
    ///
    /// # Errors
    /// [`Rejection::Outdated`] if the task has changed since the proposer omitted its definition.
    fn resumed_definition<'a>(&'a self, reopening: &'a Reopening) -> Result<Option<&'a Sealed>, Rejection> {
        if reopening.execution.is_step() {
            return Err(Rejection::Workflow(WorkflowRejection::StepRetry, Since));
        }
        let Some(recalled) = &reopening.workflow else { return Ok(None) };
        let task = self.own_task(reopening.task)?;
        let current = (task.version == recalled.version).then_some(&task.definition);
        current.or(recalled.definition.as_ref()).ok_or(Rejection::Outdated).map(Some)
    }

    /// Rejects the retry of a workflow that cannot resume, and any other retry that would lose a value.
    pub(crate) fn check_resumable(&self, reopening: &Reopening) -> Result<(), Rejection> {
        let Some((definition, recalled)) =
            self.resumed_definition(reopening)?.zip(reopening.workflow.as_ref())
        else {
            return self.check_values_kept(self.own_task(reopening.task)?, reopening.binding.as_deref());
        };
        let opened = definition.open_definition();
        // Adding the implicit steps copies the written ones, which are usually enough to tell.
        check_first_step(recalled, opened.as_ref().map_or(0, |it| it.action.steps().len()))
            .or_else(|_| check_first_step(recalled, opened.as_ref().map_or(0, |it| it.steps().len())))?;

        let Some(skip) = &recalled.skip else { return Ok(()) };
        let plan = Plan::of_sealed(definition);
        self.charge(definition.size() + planning_cost(&plan));
        let planned = self.skippable_step(&plan, skip)?;
        let has_failed = |before: &KeptStep| {
            before.step == skip.step
                && before.status.is_some_and(|status| !planned.step.is_settled_by(status))
        };
        let is_skipped =
            |kept: &KeptStep| kept.step == skip.step && kept.skip_cause == Some(SkipCause::Operator);
        if recalled.steps.iter().any(has_failed) && kept_steps(&plan, recalled).iter().any(is_skipped) {
            Ok(())
        } else {
            Err(refused(skip, SkipRefusal::NotFailed))
        }
    }

    /// Records that an execution's workflow resumes, if it ran as one.
    pub(crate) fn resume_workflow(&mut self, reopening: &Reopening) {
        let Some(recalled) = &reopening.workflow else { return };
        let Ok(Some(definition)) = self.resumed_definition(reopening).map(|it| it.cloned()) else { return };
        // While it is held here, the record finds it and does not plan again.
        let plan = self.replica.workflows.plan_of(&definition);
        if check_first_step(recalled, plan.steps.len()).is_err() {
            return;
        }

        self.charge_if_bounded(definition.size() + planning_cost(&plan));
        let first = reopening.binding.iter().flat_map(|binding| &binding.requesters);
        let own = self.client.map(|client| &client.subject);
        let requesters: BTreeSet<_> = recalled.requesters.iter().chain(first).chain(own).cloned().collect();
        let resumed = WorkflowEvent::WorkflowResumed {
            task: reopening.task,
            run: reopening.execution,
            version: recalled.version,
            definition,
            kept: kept_steps(&plan, recalled),
            from: recalled.from,
            requesters: requesters.into_iter().collect(),
        };
        self.record(self.tenant, Event::Workflow(resumed, Since));
    }

    /// Ends a retry that has waited for its pools, if it would continue on another member than the one that its kept steps
    /// have prepared. Returns whether it did.
    pub(super) fn fail_without_own_member(&mut self, id: ExecutionId) -> bool {
        let Some(open) = self.replica.executions.get(&id).cloned().asserted("a queued execution is open")
        else {
            return false;
        };
        let Some((pool, member)) = self.unavailable_member(&open) else { return false };
        let Some(run) = self.replica.workflow_run(id) else { return false };
        let has_worked =
            |step: &StepState| step.status == Some(Status::Succeeded) || !step.kept_items.is_empty();
        if run.hosts.is_none() && !run.steps.iter().skip(run.plan.has_workspace().into()).any(has_worked) {
            return false;
        }

        let error = format!(
            "the steps that this retry keeps have worked on `{member}` of the pool `{pool}`, which is no longer free; \
             retry when it is, or repeat all steps with `--from`"
        );
        let ended = ended_without_worker(self.at, self.at, Some((FailureClass::Inputs, error)));
        let cause = GiveUpCause::NotRetried;
        self.record(
            open.tenant,
            Event::TaskFailed { task: open.task, execution: id, ended, result: None, cause },
        );
        self.continue_after(&open);
        true
    }
}

fn check_first_step(recalled: &RecalledWorkflow, steps: usize) -> Result<(), Rejection> {
    let first = recalled.from.map_or(0, |from| usize::from(from.step));
    if first < steps { Ok(()) } else { Err(Rejection::Workflow(WorkflowRejection::NoSuchStep, Since)) }
}

fn skipped_by_operator(failed: &KeptStep) -> KeptStep {
    KeptStep {
        step: failed.step,
        status: Some(Status::Skipped),
        items: failed.items,
        succeeded: Vec::new(),
        results: Vec::new(),
        hosts: Vec::new(),
        calls: Vec::new(),
        retry_items: Vec::new(),
        matrix: None,
        skip_cause: Some(SkipCause::Operator),
    }
}

/// Everything that follows a repeated step is decided again, including approvals and clean-ups. A matrix that is
/// repeated because of its own failure keeps the items that succeeded.
fn kept_steps(plan: &Plan, recalled: &RecalledWorkflow) -> Vec<KeptStep> {
    let mut repeated = BTreeSet::new();
    let mut kept = Vec::new();
    let repeats_all = plan.has_workspace() && recalled.from.is_some_and(|from| from.step == 0);
    for (position, planned) in plan.steps.iter().enumerate().skip(plan.has_workspace().into()) {
        // The proposer has decided each host's steps with `KeptRollout`.
        if planned.is_by_host() {
            kept.extend(recalled.steps.iter().filter(|step| usize::from(step.step) == position).cloned());
            continue;
        }
        let before = recalled.steps.iter().find(|step| usize::from(step.step) == position);
        let is_chosen = recalled.from.is_some_and(|from| usize::from(from.step) == position);
        let starts_over =
            is_chosen || repeats_all || planned.needs.iter().any(|need| repeated.contains(need));
        if !starts_over && before.is_some_and(KeptStep::is_asked_again) {
            continue;
        }
        // A step that repeats only its failed test cases continues even then.
        let is_narrowed = before.is_some_and(|before| !before.retry_items.is_empty());
        let Some(before) = before
            .filter(|before| (!starts_over || is_narrowed) && before.status.is_some_and(Status::is_final))
        else {
            repeated.insert(position);
            continue;
        };
        if !starts_over && recalled.skip.as_ref().is_some_and(|skip| usize::from(skip.step) == position) {
            // Its outcome changes, so the steps after it are decided again.
            repeated.insert(position);
            kept.push(skipped_by_operator(before));
            continue;
        }
        let has_ended =
            recalled.from.is_some() || before.status.is_some_and(|status| planned.step.is_settled_by(status));
        if has_ended && !starts_over {
            kept.push(KeptStep {
                succeeded: Vec::new(),
                hosts: Vec::new(),
                calls: Vec::new(),
                retry_items: Vec::new(),
                matrix: None,
                ..before.clone()
            });
            continue;
        }
        repeated.insert(position);
        let succeeded: BTreeSet<u32> = before.succeeded.iter().copied().collect();
        let continues = !before.calls.is_empty() || !before.retry_items.is_empty();
        if !succeeded.is_empty() || !before.hosts.is_empty() || continues {
            let mut continued = KeptStep { status: None, ..before.clone() };
            continued.retain_results(&succeeded);
            kept.push(continued);
        }
    }

    if let Some(before) = recalled.steps.iter().find(|step| step.step == 0 && plan.has_workspace()) {
        let mut set_up = before.clone();
        // Its result stays, so that the new workspace has the same commit.
        if repeats_all || before.status != Some(Status::Succeeded) || !plan.keeps_workspace(&kept) {
            set_up.status = None;
            set_up.hosts.clear();
            set_up.results.retain(|_| !Bug::ForgottenCommit.is_planted());
        }
        kept.insert(0, set_up);
    }
    kept
}

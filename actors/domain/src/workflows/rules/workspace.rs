//! The [workspace](crate::workflows::Workspace) of a run: where it is, and what its steps learn about it.
//!
//! Invariants: no step that may depend on it is decided before the set-up has ended. A step that shares the directory runs only on the host on which
//! the set-up succeeded, unless it is a `finally` step and that host is lost. A run has one commit in all of its rounds.

use std::sync::Arc;

use escapement_base::json::Json;
use escapement_base::planted::Bug;

use super::run::WorkflowRun;
use crate::executions::state::{Execution, Status};
use crate::state::ClusterState;
use crate::tasks::scheduling_rules::SchedulingRules;
use crate::tasks::sealed::Sealed;
use crate::workflows::{PlannedStep, SkipCause, When, Workspace, WorkspaceRun};

impl WorkflowRun {
    /// Whether it needs a set-up that has not succeeded.
    pub(super) fn lacks_workspace(&self) -> bool {
        self.plan.has_workspace()
            && self.steps[0].status != Some(Status::Succeeded)
            && !self.is_workspace_unused
    }

    /// False if the parameters and the event already skip every step with a workspace.
    pub(super) fn may_use_workspace(&self, values: &Json) -> bool {
        let mut is_skipped = vec![false];
        for (planned, state) in self.plan.steps.iter().zip(&self.steps).skip(1) {
            let step = &planned.step;
            let needs_successes = step.when == When::Succeeded && !step.options.is_join && !step.is_finally;
            let expression = step.options.expression.as_ref().filter(|_| planned.decision_reads.is_empty());
            let skips = match state.status {
                Some(status) => status == Status::Skipped && state.skip_cause != Some(SkipCause::Operator),
                None => {
                    needs_successes && planned.needs.iter().any(|need| is_skipped[*need])
                        || expression.is_some_and(|expression| expression.evaluate(values) == Ok(false))
                }
            };
            if !skips && (step.workspace().is_some() || step.options.reads_commit) {
                return true;
            }
            is_skipped.push(skips);
        }
        self.forced.is_some()
    }

    /// The rules of a step's executions.
    pub(crate) fn rules_of(&self, whole: &Execution, planned: &PlannedStep) -> Arc<SchedulingRules> {
        let rules = match &whole.options().hosts {
            Some(names) if self.plan.has_task_hosts(planned) => Arc::new(planned.rules.narrowed_to(names)),
            _ => planned.rules.clone(),
        };
        match &self.workspace_host {
            Some(host) if planned.step.shares_workspace() && !Bug::ScatteredWorkspace.is_planted() => {
                Arc::new(rules.in_workspace_on(host, planned.step.is_finally))
            }
            _ => rules,
        }
    }
}

impl ClusterState {
    /// What an open step must know about its run's workspace, if there is one.
    pub(crate) fn workspace_of(&self, open: &Execution) -> Option<WorkspaceRun> {
        let (whole, run, planned) = self.step_of(open).filter(|(_, run, _)| run.plan.has_workspace())?;
        // A `finally` step may have run elsewhere.
        let has_succeeded = |position: &usize| {
            let step = &run.plan.steps[*position].step;
            let state = &run.steps[*position];
            step.shares_workspace()
                && !step.is_finally
                && state.status == Some(Status::Succeeded)
                && state.items != Some(0)
        };
        Some(WorkspaceRun {
            id: (whole.tenant, whole.id),
            prepared: run.steps[0].results.get(&0).and_then(Sealed::text).map(str::to_owned),
            is_finally: planned.step.is_finally,
            is_successful: run.first_failure.is_none() && run.stopped.is_none() && !run.lacks_workspace(),
            step: run.plan.position(&planned.name)?,
            succeeded: (0..run.steps.len()).filter(has_succeeded).collect(),
            remedy: self.workspace_remedy(open),
        })
    }

    /// How to start again if a step's workspace is lost.
    pub(crate) fn workspace_remedy(&self, open: &Execution) -> String {
        format!("{} repeats the steps in a new one", self.retry_command(open, Workspace::SET_UP_STEP))
    }

    /// The command that repeats an execution's run from a step. A call is retried through the run at the top.
    pub(super) fn retry_command<'a>(&'a self, open: &Execution, mut step: &'a str) -> String {
        let mut run = open.run();
        while let Some(caller) = self.executions.get(&run).and_then(|whole| whole.caller())
            && let Some((.., planned)) = self.executions.get(&caller.step).and_then(|it| self.step_of(it))
        {
            run = caller.run;
            step = &planned.name;
        }
        format!("`escapement run retry {run} --from {step}`")
    }
}

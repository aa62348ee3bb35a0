//! Lets a run go on without a step, at an operator's request.
//!
//! Invariants: a skip passes no approval. A skipped step has no result, and a step that reads its result fails.

use std::collections::BTreeSet;

use escapement_base::codec::{self, Since};
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_expression::Expression;

use super::Workflows;
use super::run::WorkflowRun;
use crate::executions::decide as execution_rules;
use crate::executions::state::{CancelCause, Occurrence, Status};
use crate::messages::event::Event;
use crate::messages::response::{Accepted, Rejection};
use crate::starts::REASON_BYTES_MAX;
use crate::state::apply::{ApplyContext, check_limit};
use crate::state::assertions::Asserted as _;
use crate::workflows::{
    Axis, Plan, PlannedStep, SkipCause, SkipRefusal, StepEnd, StepSkip, WorkflowRejection,
};

/// The called tasks that are searched for an approval. If there are more, one of the others may have one.
const CALLED_TASKS_MAX: usize = 16;

pub(super) fn refused(skip: &StepSkip, refusal: SkipRefusal) -> Rejection {
    Rejection::Unskippable { step: skip.name.clone(), refusal, since: Since }
}

impl WorkflowRun {
    pub(super) fn is_skipped_by_operator(&self, step: usize) -> bool {
        self.steps.get(step).is_some_and(|state| state.skip_cause == Some(SkipCause::Operator))
    }

    /// A step that has not run, although nothing excuses that.
    pub(super) fn unfinished_step(&self) -> Option<usize> {
        let end_of = |step: usize| {
            let state = &self.steps[step];
            Some(StepEnd { status: state.status?, skip_cause: state.skip_cause })
        };
        (0..self.steps.len()).find(|step| self.plan.is_skip_outdated(*step, &end_of))
    }

    /// Checks that a step's `if` reads no result of a step that an operator has skipped.
    pub(super) fn check_skips_in_condition(&self, planned: &PlannedStep) -> Result<(), String> {
        self.check_unskipped(&planned.decision_reads, &|| {
            let paths = planned.step.options.expression.as_ref().map(Expression::paths).unwrap_or_default();
            let pointers = planned.step.condition.keys().map(|pointer| pointer.replace('/', "."));
            Vec::from_iter(pointers.chain(paths.iter().map(|path| path.join(".")))).join(" ")
        })
    }

    /// Checks the same for its matrix and its action.
    pub(super) fn check_skips_in_work(&self, planned: &PlannedStep) -> Result<(), String> {
        self.check_unskipped(&planned.decision_reads, &|| {
            let sources = planned.step.matrix.values().filter_map(|axis| match axis {
                Axis::From(pointer) => Some(pointer.replace('/', ".")),
                Axis::Values(_) => None,
            });
            Vec::from_iter(sources).join(" ")
        })?;
        self.check_unskipped(&planned.action_reads, &|| {
            String::from_utf8_lossy(&codec::encode(&planned.step.work)).into_owned()
        })
    }

    /// Most runs have no skip, so the text with the references is built only if it is needed. The error is stored in events.
    fn check_unskipped(
        &self,
        reads: &BTreeSet<usize>,
        references: &dyn Fn() -> String,
    ) -> Result<(), String> {
        let skipped =
            BTreeSet::from_iter(reads.iter().copied().filter(|it| self.is_skipped_by_operator(*it)));
        if skipped.is_empty() {
            return Ok(());
        }
        let Some(step) = self.plan.read_results(&skipped, &references()).pop_first() else { return Ok(()) };
        let name = &self.plan.steps[step].name;
        Err(format!(
            "it reads the result of step `{name}`, which was skipped and has none; skip this step too, or retry the \
             run with `--from {name}`"
        ))
    }
}

impl Workflows {
    pub(crate) fn skip_step(&mut self, run: ExecutionId, step: u16) {
        self.change(run, |run| {
            if let Some(state) = run.steps.get_mut(usize::from(step)).asserted("the step is in the plan") {
                state.skip_cause = Some(SkipCause::Operator);
            }
        });
    }
}

impl ApplyContext<'_> {
    /// Skips a step of an open run. The run goes on when the step's execution has stopped.
    pub(crate) fn skip_waiting_step(
        &mut self,
        id: ExecutionId,
        skip: &StepSkip,
    ) -> Result<Accepted, Rejection> {
        let run = self.replica.workflow_run(id).filter(|run| run.tenant == self.tenant);
        let run = run.ok_or(Rejection::NoSuchRun)?;
        let planned = self.skippable_step(&run.plan, skip)?;

        let open = run.open_step(skip.step.into()).and_then(|step| self.replica.executions.get(&step));
        let open = open.filter(|open| {
            let is_waiting =
                planned.step.wait().is_some() || planned.step.poll().is_some() || open.failures > 0;
            is_waiting
                && matches!(open.occurrence, Occurrence::Step { item: None, .. })
                && open.cancelling.is_none()
                && !run.stops(planned)
        });
        let open = open.ok_or_else(|| refused(skip, SkipRefusal::NotWaiting))?.clone();

        self.record_skip_of_step(open.task, id, skip);
        if let Some(event) = execution_rules::stop(&open, CancelCause::Requested) {
            self.record(self.tenant, event);
        }
        self.continue_after(&open);
        Ok(Accepted::Execution { execution: id, status: Status::Running })
    }

    pub(crate) fn record_skip_of_step(&mut self, task: TaskId, run: ExecutionId, skip: &StepSkip) {
        let skipped = Event::StepSkipped { task, run, skip: Box::new(skip.clone()), since: Since };
        self.record(self.tenant, skipped);
    }

    /// The step that a skip names, unless a step of its kind can never be skipped.
    pub(super) fn skippable_step<'p>(
        &self,
        plan: &'p Plan,
        skip: &StepSkip,
    ) -> Result<&'p PlannedStep, Rejection> {
        check_limit("bytes of a reason", skip.reason.len(), REASON_BYTES_MAX)?;
        let planned = plan.steps.get(usize::from(skip.step)).filter(|planned| planned.name == skip.name);
        let planned = planned.ok_or(Rejection::Workflow(WorkflowRejection::NoSuchStep, Since))?;

        if let Some(refusal) = planned.skip_refusal() {
            return Err(refused(skip, refusal));
        }
        if planned.step.call().is_some_and(|call| self.may_have_approval(call.task)) {
            return Err(refused(skip, SkipRefusal::CalledApproval));
        }
        Ok(planned)
    }

    /// Whether a task, or one that it calls, has an approval. A call that failed before its approval has not passed it either.
    fn may_have_approval(&self, task: TaskId) -> bool {
        let mut seen = BTreeSet::from([task]);
        let mut pending = vec![task];
        while let Some(id) = pending.pop() {
            let Some(task) = self.replica.task(self.tenant, id) else { return true };
            self.charge(task.definition.size());
            let Ok(definition) = task.definition.open_definition() else { return true };

            for step in definition.action.steps() {
                if step.approval().is_some() || seen.len() > CALLED_TASKS_MAX {
                    return true;
                }
                if let Some(call) = step.call()
                    && seen.insert(call.task)
                {
                    pending.push(call.task);
                }
            }
        }
        false
    }
}

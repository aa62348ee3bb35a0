//! Checks holds and enforced calendars again after a run has waited.
//!
//! An approval or a `wait` may end long after its run began. The work after it then begins only if a new run could.
//!
//! Invariant: `finally` steps, failure handlers and the steps of a stopped run never wait for a hold.

use escapement_base::codec::Since;
use escapement_base::identifier::ExecutionId;
use escapement_base::planted::Bug;

use super::Workflows;
use super::run::{Move, WorkflowRun};
use crate::executions::state::Execution;
use crate::messages::event::Event;
use crate::starts::Hold;
use crate::state::ClusterState;
use crate::workflows::{PlannedStep, When};

fn is_waiting_step(planned: &PlannedStep) -> bool {
    planned.step.approval().is_some() || planned.step.wait().is_some()
}

fn is_regular_work(planned: &PlannedStep) -> bool {
    !is_waiting_step(planned) && !planned.step.is_finally && planned.step.when != When::Failed
}

impl WorkflowRun {
    /// Notes that a step has succeeded.
    pub(super) fn note_wait(&mut self, step: usize) {
        if self.plan.steps.get(step).is_some_and(is_waiting_step) && !Bug::UncheckedApproval.is_planted() {
            self.steps[step].is_unchecked = true;
        }
    }

    /// Notes that a step has begun.
    pub(super) fn note_work(&mut self, step: usize) {
        while let Some(wait) = self.unchecked_wait_before(step) {
            self.steps[wait].is_unchecked = false;
        }
    }

    /// An approval or a wait after which this step would be the first work. A rollout comes after all of them.
    fn unchecked_wait_before(&self, step: usize) -> Option<usize> {
        let planned = self.plan.steps.get(step).filter(|it| is_regular_work(it))?;
        let mut unchecked = (0..self.steps.len()).filter(|it| self.steps[*it].is_unchecked);
        unchecked.find(|wait| planned.is_by_host() || planned.ancestors.contains(wait))
    }

    fn obeys_holds(&self, step: usize) -> bool {
        self.stopped.is_none() && self.unchecked_wait_before(step).is_some()
    }

    pub(super) fn is_withheld(&self, step: usize) -> bool {
        self.is_held && self.obeys_holds(step)
    }
}

impl Workflows {
    pub(crate) fn set_held(&mut self, run: ExecutionId, is_held: bool) {
        self.change(run, |run| run.is_held = is_held);
    }
}

impl ClusterState {
    /// What the work of a run would wait for, if an approval or a wait ended now.
    #[must_use]
    pub fn hold_after_wait(&self, whole: &Execution) -> Option<Hold> {
        self.hold_on_task(self.task(whole.tenant, whole.task)?, whole.options().override_reason.is_some())
    }

    /// What a run waits for after an approval or a wait.
    #[must_use]
    pub fn hold_on_run(&self, whole: &Execution) -> Option<Hold> {
        self.workflow_run(whole.id).filter(|run| run.is_held && run.stopped.is_none())?;
        self.hold_after_wait(whole)
    }

    /// The event that takes the place of a move, if the move's events would begin work that must wait.
    pub(super) fn hold_instead(&self, whole: &Execution, next: Move, events: &[Event]) -> Option<Event> {
        let run = self.workflow_run(whole.id)?;
        let is_skip = events.iter().all(|event| matches!(event, Event::TaskSkipped { .. }));
        (!is_skip && run.obeys_holds(next.step()?) && self.hold_after_wait(whole).is_some())
            .then_some(Event::RunHeld { task: whole.task, run: whole.id, since: Since })
    }

    /// Lets a held run go on, if nothing holds it any more.
    pub(crate) fn review_held_run(&mut self, id: ExecutionId) {
        let whole = self.workflow_run(id).filter(|run| run.is_held).and_then(|_| self.executions.get(&id));
        if whole.is_some_and(|whole| self.hold_after_wait(whole).is_none()) {
            self.workflows.set_held(id, false);
        }
    }

    /// The steps that stand for the action of a task without steps, and wait for another attempt.
    pub(crate) fn retrying_actions(&self, run: ExecutionId) -> impl Iterator<Item = ExecutionId> {
        let steps = self.workflow_run(run).filter(|it| it.has_implicit_steps()).into_iter();
        steps
            .flat_map(WorkflowRun::open_steps)
            .filter(|id| self.executions.get(id).is_some_and(|it| it.awaits_retry()))
    }
}

impl WorkflowRun {
    /// Whether its task is written without steps, and runs as a workflow only for its workspace or its hosts.
    pub(crate) fn has_implicit_steps(&self) -> bool {
        self.plan.steps.len() <= 2
            && self.definition.open_definition().is_ok_and(|it| it.action.steps().is_empty())
    }
}

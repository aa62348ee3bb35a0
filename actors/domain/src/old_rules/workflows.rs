//! Workflows under old formats: the limits for each command below format 23, calls below 24, and the values of decisions below 25.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::ExecutionId;
use escapement_base::json::Json;
use escapement_base::limits::{GRANTS_PER_COMMAND_MAX, OPEN_EXECUTIONS_PER_TASK_MAX, STEPS_PER_COMMAND_MAX};

use crate::executions::inputs::ExecutionInputs;
use crate::executions::state::{Execution, Occurrence};
use crate::messages::event::Event;
use crate::placement::ConcurrencyLimit;
use crate::starts::StartSource;
use crate::starts::rules::decision::Start;
use crate::state::apply::ApplyContext;
use crate::state::budget::JSON_BYTE_COST;
use crate::tasks::definition::Overlap;
use crate::tasks::state::Task;
use crate::workflows::PlannedStep;
use crate::workflows::rules::WorkflowRun;

impl ApplyContext<'_> {
    /// Starts a fixed number of workflows, whichever tenants they belong to.
    pub(crate) fn old_start_workflows(&mut self) {
        for _ in 0..GRANTS_PER_COMMAND_MAX {
            if !self.replica.queue.next_workflow().is_some_and(|run| self.start_workflow(run)) {
                return;
            }
        }
    }

    /// Makes a fixed number of moves, the oldest run first.
    pub(crate) fn old_follow_workflows(&mut self) {
        for _ in 0..STEPS_PER_COMMAND_MAX {
            let due = self.replica.workflows.due.values();
            let first = due.flat_map(|due| [due.unconditional.first(), due.growing.first()]).flatten().min();
            if !first.copied().is_some_and(|run| self.make_move(run)) {
                return;
            }
        }
    }

    pub(crate) fn old_check_call(&self, task: &Task) -> Result<(), String> {
        if task.activity.open.len() >= OPEN_EXECUTIONS_PER_TASK_MAX {
            return Err(format!("the called task has {OPEN_EXECUTIONS_PER_TASK_MAX} open executions"));
        }
        if self.replica.holds_too_many_values(task.tenant) {
            return Err("the tenant's open executions have too many bytes of parameter values".into());
        }
        Ok(())
    }

    pub(crate) fn old_decide_call(
        &self,
        whole: &Execution,
        step: ExecutionId,
        task: &Task,
        binding: ExecutionInputs,
    ) -> Event {
        let may_wait = !task.activity.open.is_empty() && !self.may_wait_for(task, whole);
        let is_held = may_wait && task.rules.overlap != Overlap::Allow && self.rivals(task).next().is_some();
        let mut start =
            Start::new(StartSource::Call, task, Occurrence::Called { step, since: Since }, self.at);
        *start.binding_mut() = binding;
        start.scheduled(task, is_held)
    }

    /// Whether another execution of a task may be waiting for something that a run or its callers hold. A call from that run
    /// must not wait for it in turn.
    fn may_wait_for(&self, task: &Task, run: &Execution) -> bool {
        let holders = self.replica.callers_from(run.caller()).chain([run]);
        let held: Vec<_> = holders.filter_map(|run| run.rules.claims.as_ref()).collect();
        let is_limited = |label: &Arc<str>| {
            self.replica.queue.limit(task.tenant, &ConcurrencyLimit::Label(label.clone())).is_some()
        };
        let needs_held = |task: &Task| {
            let mut labels = task.rules.claims.iter().flat_map(|claims| &claims.labels);
            task.rules.pools().any(|pool| held.iter().any(|it| it.resources.contains_key(pool)))
                || labels.any(|label| held.iter().any(|it| it.labels.contains(label)) && is_limited(label))
        };
        let called = || self.called_levels(task.tenant, [task.id].into()).into_iter().flatten();
        !held.is_empty() && called().filter_map(|id| self.replica.task(task.tenant, id)).any(needs_held)
    }

    /// Reads the results of all steps that are referred to, and charges an estimate.
    pub(crate) fn old_values_for_decision(
        &self,
        whole: &Execution,
        run: &WorkflowRun,
        planned: &PlannedStep,
    ) -> Json {
        let steps = &run.plan().steps;
        let approvals =
            planned.ancestors.iter().map(|it| &steps[*it]).filter(|it| it.is_conditional_approval());
        let expressions: Vec<_> = approvals
            .chain([planned])
            .chain(steps.iter().filter(|_| planned.is_set_up()))
            .filter_map(|it| it.step.options.expression.as_ref())
            .collect();
        if planned.step.condition.is_empty() && planned.step.matrix.is_empty() && expressions.is_empty() {
            return Json::null();
        }

        let (values, bytes) = self.replica.decision_values(whole, run, planned, &planned.decision_reads);
        let expected: usize =
            planned.step.condition.iter().map(|(pointer, value)| pointer.len() + value.len()).sum();
        self.charge(JSON_BYTE_COST * (bytes + expected));
        if !expressions.is_empty() {
            let edges: usize = steps.iter().map(|step| step.needs.len()).sum();
            self.charge(expressions.iter().map(|expression| expression.cost(bytes) + edges).sum());
        }
        values
    }
}

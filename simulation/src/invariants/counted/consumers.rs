//! *only-regular*: joins, waits, watermarks and the ledger use only regular runs.

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_domain::executions::inputs::ExecutionInputs;
use escapement_domain::monitoring::ledger::{Day, Entry, Ledger, NoRows, Verdict};
use escapement_domain::workflows::Wait;

use super::{Case, Inputs, Run, Witness};
use crate::evidence::Evidence;
use crate::world::repeated_work::WATERMARK;

fn is_success_for(run: &Run, task: TaskId, date: Day) -> bool {
    run.task == task && run.role.dates.business == date && run.counts_for_date() && run.has_succeeded()
}

impl Witness<'_> {
    /// The parameters of a join are the executions that it has consumed.
    pub(super) fn check_join(&mut self, join: &Run) {
        let date = join.role.dates.business;
        self.pending.remove(&(join.task, date));

        for task in Vec::from_iter(self.definitions[&join.task].tasks_by_date()) {
            let consumed = join.inputs.execution(&format!("of{}", task.0));
            let run = consumed.and_then(|id| self.runs.get(&id)).cloned();
            self.require(
                "only-regular",
                run.as_ref().is_some_and(|it| is_success_for(it, task, date)),
                || format!("the join {} for {date} has consumed {consumed:?}: {run:?}", join.task),
            );
        }
    }

    /// Checks an execution that has succeeded, if it is a wait.
    pub(super) fn check_wait(&mut self, step: ExecutionId) {
        let Some(run) = self.first_steps.get(&step).and_then(|run| self.runs.get(run)) else { return };
        let Some(&Wait::Task { task, .. }) = self.definitions[&run.task].action.steps()[0].wait() else {
            return;
        };
        let date = run.role.dates.business;

        self.coverage.add(Case::Wait);
        let is_released = self.runs.values().any(|it| is_success_for(it, task, date));
        self.require("only-regular", is_released, || {
            format!("the wait {step} has passed without a regular success of {task} for {date}")
        });
    }

    /// A watermark is the ID of the execution that has moved it.
    pub(super) fn check_watermark(&mut self, id: ExecutionId, binding: &ExecutionInputs) {
        let Some(mut run) = self.runs.get(&id).cloned() else { return };
        run.inputs = Inputs::of(Some(binding));
        self.check_role(id, &run, Some(binding));

        if let Some(source) = run.inputs.execution(WATERMARK) {
            self.coverage.add(Case::Watermark);
            let is_regular = self.runs.get(&source).is_some_and(|it| !it.role.is_extra && it.has_succeeded());
            self.require("only-regular", is_regular, || {
                format!("{id} has its watermark from {source}, which is no regular success")
            });
        }
        self.runs.insert(id, run);
    }

    pub(super) fn check_verdicts(&mut self, evidence: &Evidence) {
        // The workload has one tenant.
        let tenant = evidence.last.tasks().iter().next().map(|task| task.tenant);
        let mut ledger = Ledger::default();
        for record in evidence.records.iter().filter(|record| Some(record.header.tenant) == tenant) {
            ledger.fold(record, &NoRows);
        }

        let now = evidence.last.logged();
        let days = Day(self.workload.closed.0 - 7)..=Day(Day::in_utc(now).0 + 1);
        for task in Vec::from_iter(self.definitions.keys().copied()) {
            let recorded = ledger.reader(&NoRows, now).recorded(task, days.clone());
            for entry in recorded.iter().flat_map(|it| &it.entries) {
                self.check_verdict(task, entry);
            }
        }
    }

    fn check_verdict(&mut self, task: TaskId, entry: &Entry) {
        let verdict = entry.verdict();
        let run = entry.execution(task).and_then(|id| self.runs.get(&id));
        let is_regular = match verdict {
            Verdict::Done | Verdict::Late => run.is_some_and(|run| !run.role.is_extra && run.has_succeeded()),
            _ => run.is_none_or(|run| !run.role.is_extra),
        };
        self.coverage.add(Case::Verdict);
        self.require("only-regular", is_regular, || format!("no regular run of {task} explains {entry:?}"));

        let is_right = match self.resolved.get(&(task, entry.at)) {
            None => verdict != Verdict::Resolved,
            // A late ping needs no `again`: its work has happened.
            Some(has_started) => *has_started || verdict == Verdict::Resolved || self.is_monitor(task),
        };
        self.require("not-repeated", is_right, || format!("the resolutions of {task} contradict {entry:?}"));
    }
}

//! The test cases of called tasks, as part of the calling run's results.
//!
//! Invariant: they are added for each reader and never recorded in the caller's history, which has other readers.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_base::identifier::TaskId;
use escapement_domain::workflows::approval::StepPath;

use super::TestResultService;
use super::loading::{Budget, bounded};
use super::merging::{CaseSource, ExecutionTests, MergedCase};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::runs::executions::call_tree::{CallTree, Member};

/// Definitions that are read to tell whether a run may have results.
const TASKS_MAX: usize = 32;

impl TestResultService<'_> {
    /// The task whose history has a case, unless its execution was pruned.
    #[must_use]
    pub fn task_of(self, caller: &Caller, case: &MergedCase) -> Option<TaskId> {
        Some(self.execution_service().find_readable_execution(caller, case.source.execution).ok()?.task)
    }

    /// Whether a task, or one that it calls, has results. May return a false positive.
    pub(super) fn leads_to_results(self, caller: &Caller, id: TaskId, seen: &mut BTreeSet<TaskId>) -> bool {
        if !self.reaches_task(caller, id) || !seen.insert(id) {
            return false;
        }
        if seen.len() > TASKS_MAX || self.has_results(caller, id) {
            return true;
        }

        let Some(task) = self.find_task(caller.tenant(), id) else { return false };
        let Ok(definition) = task.definition.open_definition() else { return false };
        let mut steps = definition.action.steps().iter();
        steps.any(|step| step.call().is_some_and(|call| self.leads_to_results(caller, call.task, seen)))
    }

    pub(super) async fn add_calls(
        self,
        caller: &Caller,
        tree: &CallTree,
        tests: &mut ExecutionTests,
        budget: &mut Budget,
    ) -> Result<(), ServiceError> {
        let mut added = ExecutionTests::default();
        let mut noted = BTreeSet::new();
        for member in &tree.members {
            // The steps of a called workflow are loaded with their run.
            if member.is_called
                && !member.row.id.is_step()
                && budget.spend(0, self.clock().monotonic())
                && let Some(called) = self.load(caller.tenant(), &member.row, budget).await?
            {
                add_call(&mut added, member, called);
                // Once for each task, so that a matrix of calls does not flood the log.
                if noted.insert(member.row.task) {
                    self.note_execution_read(caller, &member.row, true);
                }
            }
        }
        budget.is_exhausted |= tree.is_cut;

        tests.cases.append(&mut added.cases);
        tests.problems.append(&mut bounded(added.problems));
        tests.gaps.append(&mut bounded(added.gaps));
        tests.sort();
        Ok(())
    }
}

fn add_call(tests: &mut ExecutionTests, call: &Member, mut called: ExecutionTests) {
    for case in &mut called.cases {
        let inner = &*case.source;
        let step = call.path.join(&StepPath::new(inner.step.clone(), None)).step;
        let matrix = if inner.step.is_some() { &inner.matrix } else { &call.matrix };
        case.source = Arc::new(CaseSource { step, matrix: matrix.clone(), ..*inner });
    }
    tests.cases.append(&mut called.cases);

    let prefix = call.path.directory().map(|directory| directory + ": ").unwrap_or_default();
    for problem in &called.problems {
        tests.problems.push(format!("{prefix}{problem}"));
    }
    for gap in &called.gaps {
        tests.gaps.push(format!("{prefix}{gap}"));
    }
}

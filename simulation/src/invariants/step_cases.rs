//! The test cases of a workflow's steps. A case that has failed in a failed run keeps its task listed after a success that lacks it.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::identifier::ExecutionId;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::event::Event;

use crate::world::test_results::has_failed_case;

/// The position of a step, and that of its item. Each has one case.
type Place = (u16, Option<u32>);

/// What the records say about the cases of one task.
#[derive(Default)]
pub(super) struct StepCases {
    /// The run and the place of each step's execution.
    steps: BTreeMap<ExecutionId, (ExecutionId, Place)>,
    /// For each place and run, whether its case has failed.
    reported: BTreeMap<Place, BTreeMap<ExecutionId, bool>>,
    failed_runs: BTreeSet<ExecutionId>,
}

impl StepCases {
    pub(super) fn take(&mut self, event: &Event) {
        match *event {
            Event::TaskScheduled {
                execution, occurrence: Occurrence::Step { run, step, item, .. }, ..
            } => {
                self.steps.insert(execution, (run, (step, item)));
            }
            Event::TaskCompleted { execution, .. } => {
                self.failed_runs.remove(&execution);
            }
            Event::TaskFailed { execution, .. }
            | Event::TaskTimedOut { execution, .. }
            | Event::TaskLost { execution, .. } => {
                self.failed_runs.insert(execution);
            }
            _ => {}
        }

        if let Event::TaskRetry { execution, ended, .. }
        | Event::TaskCompleted { execution, ended, .. }
        | Event::TaskFailed { execution, ended, .. }
        | Event::TaskTimedOut { execution, ended: Some(ended), .. }
        | Event::TaskCancelled { execution, ended: Some(ended), .. } = event
            && let Some((run, place)) = self.steps.get(execution)
            && let Some(results) = ended.artifacts.iter().find(|it| it.junit)
        {
            self.reported.entry(*place).or_default().insert(*run, has_failed_case(results));
        }
    }

    /// Whether a case has failed in a failed run, and has not run since.
    pub(super) fn has_unrepeated_failure(&self) -> bool {
        let mut latest = self.reported.values().filter_map(BTreeMap::last_key_value);
        latest.any(|(run, has_failed)| *has_failed && self.failed_runs.contains(run))
    }
}

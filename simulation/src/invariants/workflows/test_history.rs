//! *tests-recorded*: a run that has kept test results is recorded after the last of them, and not again without new
//! ones. Each part names the one before.

use std::collections::BTreeMap;

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;

use super::{Checked, ensure};

/// A simulation may end before it has recorded the runs of this last period.
const LAST_PERIOD: Span = Span::seconds(20);

#[derive(Default)]
pub(super) struct HistoryChecker {
    runs_of_steps: BTreeMap<ExecutionId, ExecutionId>,
    /// The runs that are not recorded, each with its task, the record of its last results, and its last change.
    waiting: BTreeMap<ExecutionId, (TaskId, u64, Timestamp)>,
    last_parts: BTreeMap<TaskId, u64>,
    now: Timestamp,
}

impl HistoryChecker {
    pub(super) fn read(&mut self, record: &Record) -> Checked {
        let (event, sequence) = (&record.event, record.header.sequence);
        self.now = record.header.at;
        match event {
            Event::TaskScheduled { execution, occurrence: Occurrence::Step { run, .. }, .. } => {
                self.runs_of_steps.insert(*execution, *run);
            }
            Event::TaskDeleted { task, .. } => drop(self.last_parts.insert(*task, u64::MAX)),
            Event::TestResultsRecorded { part, previous, .. } => {
                let is_linked = self.last_parts.insert(part.task, sequence).unwrap_or(0) == *previous;
                let results = self.waiting.get(&part.run).map(|(_, results, _)| *results);
                if part.is_last && results == Some(part.covers) {
                    self.waiting.remove(&part.run);
                }
                return ensure(is_linked && results.is_some(), "tests-recorded", || {
                    format!("run {} has no new results, or the part does not name the one before", part.run)
                });
            }
            _ => {}
        }
        let Some((task, execution)) = event.task().zip(event.execution()) else { return Ok(()) };
        let run = self.runs_of_steps.get(&execution).copied().unwrap_or(execution);
        if event.has_test_results() {
            self.waiting.insert(run, (task, sequence, self.now));
        }
        self.waiting.entry(run).and_modify(|(.., at)| *at = self.now);
        Ok(())
    }

    /// The runs whose results were never recorded, although their tasks exist.
    pub(super) fn unrecorded(&self) -> impl Iterator<Item = ExecutionId> {
        let is_due = |(task, _, at): &(TaskId, u64, Timestamp)| {
            self.now.since(*at) > LAST_PERIOD && self.last_parts.get(task) != Some(&u64::MAX)
        };
        self.waiting.iter().filter(move |(_, run)| is_due(run)).map(|(id, _)| *id)
    }
}

//! Tracks which runs have test results, and appends their records to the history.

use escapement_base::codec::Since;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::planted::Bug;

use crate::encoding::capability::Capability;
use crate::executions::state::Occurrence;
use crate::executions::test_history::{PART_BYTES_MAX, TestHistoryHead, TestRecordPart, UNRECORDED_RUNS_MAX};
use crate::messages::event::Event;
use crate::messages::record::Record;
use crate::messages::response::{Accepted, Rejection};
use crate::state::ClusterState;
use crate::state::apply::{ApplyContext, check_limit};
use crate::tasks::sealed::Sealed;

impl ApplyContext<'_> {
    pub(crate) fn record_tests(&mut self, part: &TestRecordPart) -> Result<Accepted, Rejection> {
        check_limit("bytes of test results", part.content.as_ref().map_or(0, Sealed::size), PART_BYTES_MAX)?;
        // A record has the changes since the one before, so its proposer must have seen that.
        let is_next = |head: &&TestHistoryHead| {
            head.parts == part.position && head.unrecorded.get(&part.run).is_some_and(|at| *at >= part.covers)
        };
        let head = self.own_task(part.task)?.activity.tests.as_deref().filter(is_next);
        let previous = head.ok_or(Rejection::Outdated)?.last;
        self.record(
            self.tenant,
            Event::TestResultsRecorded { part: Box::new(part.clone()), previous, since: Since },
        );
        Ok(Accepted::Done)
    }
}

impl ClusterState {
    /// Must see a record before it ends its execution.
    pub(crate) fn evolve_test_history(&mut self, record: &Record) {
        let (tenant, sequence) = (record.header.tenant, record.header.sequence);
        if let Event::TestResultsRecorded { part, .. } = &record.event {
            self.change_test_history(tenant, part.task, |head| {
                (head.last, head.parts) = (sequence, head.parts + 1);
                if part.is_last && head.unrecorded.get(&part.run) == Some(&part.covers) {
                    head.unrecorded.remove(&part.run);
                }
            });
        } else if record.event.has_test_results()
            && self.supports(Capability::TestHistory)
            && (matches!(record.event, Event::TaskRetry { .. }) || !Bug::UnrecordedTestResults.is_planted())
            && let Some(open) = record.event.execution().and_then(|id| self.executions.get(&id))
        {
            let run = if let Occurrence::Step { run, .. } = open.occurrence { run } else { open.id };
            self.change_test_history(tenant, open.task, |head| {
                head.unrecorded.insert(run, sequence);
                if head.unrecorded.len() > UNRECORDED_RUNS_MAX {
                    head.unrecorded.pop_first();
                }
            });
        }
    }

    fn change_test_history(
        &mut self,
        tenant: TenantId,
        task: TaskId,
        change: impl FnOnce(&mut TestHistoryHead),
    ) {
        if let Some(task) = self.index.get(tenant, task).and_then(|slot| self.tasks.get_mut(slot)) {
            task.activity.change(|activity| change(activity.tests.get_or_insert_default()));
        }
    }
}

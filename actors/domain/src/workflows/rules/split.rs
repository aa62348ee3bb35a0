//! Makes the [shards](crate::workflows::split) of a step agree.
//!
//! Invariant: the shards of a combination that count as succeeded have the same receipt, in all their attempts and in all
//! rounds of their run.

use escapement_base::planted::Bug;

use super::run::{StepState, WorkflowRun};
use crate::executions::failure::FailureClass;
use crate::executions::state::{Execution, Occurrence};
use crate::messages::event::{AttemptEnded, Event, GiveUpCause};
use crate::state::ClusterState;
use crate::workflows::KeptStep;
use crate::workflows::split::{RECEIPT_PATH, SplitState, TestShard, receipt};

impl WorkflowRun {
    /// Fixes the durations that a step's shards use, unless an earlier round has.
    pub(super) fn pin_history(&mut self, step: usize, history: u64) {
        if self.plan.steps.get(step).is_some_and(|planned| planned.step.options.split.is_some()) {
            self.steps[step]
                .split
                .get_or_insert_with(|| Box::new(SplitState { history, ..SplitState::default() }));
        }
    }

    pub(super) fn shard(&self, step: usize, item: u32) -> Option<Box<TestShard>> {
        let count = self.plan.steps[step].step.options.split?;
        let split = self.steps[step].split.as_ref()?;
        let receipt = split.receipts.get(&item.checked_div(count)?).copied();
        Some(Box::new(TestShard { index: item % count + 1, count, history: split.history, receipt }))
    }
}

impl StepState {
    /// A combination that runs again as a whole may read another list.
    pub(super) fn keep_split(&mut self, step: &KeptStep, count: u32) {
        let Some(earlier) = step.split().filter(|_| !Bug::ForgottenSplit.is_planted()) else {
            return;
        };

        let mut split = SplitState { history: earlier.history, ..SplitState::default() };
        for item in step.succeeded.iter().chain(self.retry_items.keys()) {
            let combination = item / count.max(1);
            if let Some(receipt) = earlier.receipts.get(&combination) {
                split.receipts.insert(combination, *receipt);
            }
        }
        self.split = Some(Box::new(split));
    }
}

/// The attempt that an event ends, with its receipt. A failed one counts, because its retry may repeat only some cases.
fn attempt_in(event: &Event) -> Option<(&AttemptEnded, u64)> {
    match event {
        Event::TaskCompleted { ended, .. }
        | Event::TaskRetry { ended, .. }
        | Event::TaskFailed { ended, .. } => Some((ended, receipt(&ended.artifacts)?)),
        _ => None,
    }
}

/// The positions of a shard's step and combination.
fn place_of(open: &Execution) -> Option<(usize, u32)> {
    let Occurrence::Step { step, item, .. } = open.occurrence else { return None };
    Some((step.into(), item? / open.options().shard.as_ref()?.count))
}

impl ClusterState {
    /// Keeps the first receipt of each combination.
    pub(super) fn note_receipt(&mut self, event: &Event) {
        if let Some((_, receipt)) = attempt_in(event)
            && let Some(open) = event.execution().and_then(|id| self.executions.get(&id))
            && let Some((step, combination)) = place_of(open)
        {
            self.workflows.change(open.run(), |run| {
                if let Some(split) = &mut run.steps[step].split {
                    split.receipts.entry(combination).or_insert(receipt);
                }
            });
        }
    }

    /// The failure that replaces the end of an attempt, if its receipt differs from that of its combination.
    pub(crate) fn shard_mismatch(&self, open: &Execution, event: &Event) -> Option<Event> {
        let (step, combination) = place_of(open)?;
        let (ended, receipt) = attempt_in(event)?;
        let run = self.workflow_run(open.run())?;
        let agreed = run.steps[step].split.as_ref()?.receipts.get(&combination)?;
        if receipt == *agreed || Bug::UncomparedShards.is_planted() {
            return None;
        }

        let error = format!(
            "the shards read different lists of tests, so some tests may not have run; compare their artifacts `{RECEIPT_PATH}`. \
             {} repeats all shards",
            self.retry_command(open, &run.plan.steps[step].name)
        );
        let ended = AttemptEnded {
            failure: Some(FailureClass::Inputs),
            error: Some(error.into()),
            failed_items: None,
            ..ended.clone()
        };
        Some(Event::TaskFailed {
            task: open.task,
            execution: open.id,
            ended,
            result: None,
            cause: GiveUpCause::NotRetried,
        })
    }
}

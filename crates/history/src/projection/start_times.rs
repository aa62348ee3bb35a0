//! When an execution really started. A grant is only an offer: a host accepts it later or never, and a worker may return it. A
//! workflow does nothing until one of its steps starts.

use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::state::{Holder, Status};
use escapement_domain::hosts::AgentEvent;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::workflows::WorkflowEvent;

use super::execution::{ATTEMPTS_KEPT, AttemptEnding, AttemptRow, ExecutionRow};

/// What a record of a step or of a called task says about the start of its workflow.
#[derive(Clone, Copy, Debug)]
pub(super) enum StepStart {
    At(Timestamp),
    /// The attempt that was granted at this time was returned.
    Withdrawn(Timestamp),
}

impl StepStart {
    /// `before` is the row's start before the record was applied.
    pub(super) fn of(row: &ExecutionRow, before: Option<Timestamp>, record: &Record) -> Option<Self> {
        match &record.event {
            // The called task reports the start.
            _ if row.callee().is_some() => None,
            Event::Workflow(WorkflowEvent::ApprovalRequested { .. }, _) => Some(Self::At(record.header.at)),
            // An offer to a host never counts, so that withdrawing it cannot undo the simultaneous start on another.
            Event::TaskStarted { holder: Holder::Agent { .. }, .. } => None,
            Event::TaskRequeued { .. } if row.started_at.is_none() => {
                before.filter(|_| row.host().is_none()).map(Self::Withdrawn)
            }
            // An agent of an older release accepts nothing, so its output or result is the first sign.
            Event::TaskStarted { .. }
            | Event::Agent(AgentEvent::Acceptance { .. } | AgentEvent::OutputStored { .. }, _)
            | Event::TaskRetry { .. }
            | Event::TaskCompleted { .. }
            | Event::TaskFailed { .. }
            | Event::TaskLost { .. }
            | Event::TaskTimedOut { ended: Some(_), .. }
            | Event::TaskCancelled { ended: Some(_), .. } => row.started_at.map(Self::At),
            _ => None,
        }
    }

    /// The start of a workflow that had the start `known`.
    pub(super) fn applied_to(self, known: Option<Timestamp>) -> Option<Timestamp> {
        match self {
            Self::At(at) => Some(known.map_or(at, |known| known.min(at))),
            Self::Withdrawn(at) => known.filter(|known| *known != at),
        }
    }
}

impl ExecutionRow {
    /// Its start. While a workflow waits for its first step, it is the time at which the workflow left the queue.
    #[must_use]
    pub(crate) fn running_since(&self) -> Option<Timestamp> {
        let running = self.attempts.last().filter(|_| self.status == Status::Running);
        self.started_at.or(running.map(|attempt| attempt.started_at))
    }

    /// Whether one of its attempts was withdrawn or returned without having started. For a worker other than a host, that is
    /// known only until the execution has started, because it also hands back interrupted attempts.
    #[must_use]
    pub fn was_returned(&self, attempt: &AttemptRow) -> bool {
        attempt.outcome == Some(AttemptEnding::HandedBack)
            && (attempt.worker.host().is_some() || self.precedes_start(attempt))
    }

    fn precedes_start(&self, attempt: &AttemptRow) -> bool {
        self.started_at.is_none_or(|at| attempt.started_at < at)
    }

    /// The attempts after the first one, without those that [were returned](Self::was_returned) and the tries of a `poll`.
    #[must_use]
    pub fn retries(&self) -> u32 {
        let mut counted = self.attempt;
        // Below the limit, a step lacks no attempts but its earlier tries.
        if self.id.is_step() && self.attempts.len() < ATTEMPTS_KEPT {
            let kept = self.attempts.iter().filter(|attempt| !attempt.is_try()).count();
            counted = counted.min(u32::try_from(kept).unwrap_or(u32::MAX));
        }
        for (position, attempt) in self.attempts.iter().enumerate().filter(|(_, it)| self.was_returned(it)) {
            // The attempts that the row no longer keeps were before the start as well.
            let includes_earlier = position == 0 && self.precedes_start(attempt);
            counted = counted.saturating_sub(if includes_earlier { attempt.number } else { 1 });
        }
        counted.saturating_sub(1)
    }

    /// The workflow whose step it is, or whose step has called it.
    pub(super) fn parent_run(&self) -> Option<ExecutionId> {
        if self.id.is_step() { Some(self.run()) } else { self.calling_run() }
    }

    /// Notes that the running attempt started at another time than its grant, or never.
    pub(super) fn correct_start(&mut self, at: Option<Timestamp>) {
        let Some(attempt) = self.running() else { return };
        let granted_at = attempt.started_at;
        attempt.started_at = at.unwrap_or(granted_at);
        if self.started_at == Some(granted_at) {
            self.started_at = at;
        }
    }
}

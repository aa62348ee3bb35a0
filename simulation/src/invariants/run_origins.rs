//! How each run of a chain began, derived from the records. From format 19, its steps depend on that.

use std::collections::BTreeMap;

use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::event::{Event, RunEvent};

/// The first execution of a run.
struct FirstExecution {
    scheduled_at: Timestamp,
    is_backfill: bool,
    is_reopened: bool,
    /// Whether the steps that are decided now know it.
    is_known: bool,
}

/// The first executions of all runs.
#[derive(Default)]
pub(super) struct RunOrigins {
    format: u8,
    runs: BTreeMap<ExecutionId, FirstExecution>,
    /// The run that was retried last, until its first execution is reopened.
    resumed: Option<ExecutionId>,
}

impl RunOrigins {
    /// Reads the next event.
    pub(super) fn follow(&mut self, event: &Event) {
        match event {
            Event::FormatAdopted(version, _) => self.format = *version,
            Event::TaskScheduled { execution, occurrence, scheduled_at, .. }
            | Event::TaskSkipped { execution, occurrence, scheduled_at, .. }
                if occurrence.run_of(*execution) == *execution =>
            {
                let is_backfill = matches!(occurrence, Occurrence::Backfill { .. });
                let first = FirstExecution {
                    scheduled_at: *scheduled_at,
                    is_backfill,
                    is_reopened: false,
                    is_known: false,
                };
                self.runs.insert(*execution, first);
            }
            Event::Chain(RunEvent::RunTakenUp { run, origin, .. }) => {
                self.resumed = Some(*run);
                self.runs.entry(*run).and_modify(|first| first.is_known = origin.is_some());
            }
            Event::TaskReopened { execution, .. } => {
                let Some(first) = self.runs.get_mut(execution) else { return };
                first.is_reopened = true;
                first.is_known &= self.resumed.take() == Some(*execution);
            }
            Event::TaskCompleted { execution, .. }
            | Event::TaskFailed { execution, .. }
            | Event::TaskTimedOut { execution, .. }
            | Event::TaskCancelled { execution, .. }
            | Event::TaskLost { execution, .. } => {
                let is_supported = self.is_supported();
                self.runs
                    .entry(*execution)
                    .and_modify(|first| first.is_known |= is_supported && !first.is_reopened);
            }
            _ => {}
        }
    }

    /// Whether the cluster has adopted the rules that depend on how a run began.
    pub(super) fn is_supported(&self) -> bool {
        Capability::RunOrigins.is_in(self.format)
    }

    /// The scheduled time that a step must have, if it is that of its run.
    pub(super) fn scheduled_at(&self, occurrence: Occurrence) -> Option<Timestamp> {
        self.first(occurrence).map(|first| first.scheduled_at)
    }

    /// Whether an occurrence is a step of a run of a backfill.
    pub(super) fn is_backfill_step(&self, occurrence: Occurrence) -> bool {
        self.first(occurrence).is_some_and(|first| first.is_backfill)
    }

    fn first(&self, occurrence: Occurrence) -> Option<&FirstExecution> {
        let Occurrence::After { run, .. } = occurrence else { return None };
        self.runs.get(&run).filter(|first| first.is_known)
    }
}

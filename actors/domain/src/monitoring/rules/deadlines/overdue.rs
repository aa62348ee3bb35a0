//! Whether an open run has missed its deadline, or is expected to. Only for readers, because it reads time zone data.

use escapement_base::timestamp::Timestamp;

use crate::executions::state::{Execution, Occurrence};
use crate::monitoring::deadline::{Deadline, Progress};
use crate::state::ClusterState;

impl ClusterState {
    /// The deadline that an open run has missed, or will miss at its usual duration.
    ///
    /// A watch ends at its deadline. After that, only the ledger knows the deadline of an occurrence.
    #[must_use]
    pub fn endangered_deadline(&self, open: &Execution, now: Timestamp) -> Option<Timestamp> {
        let rule = open.rules.deadline.as_deref().filter(|_| !open.id.is_step())?;
        let watched = self.deadlines.tasks.get(&(open.tenant, open.task))?;

        if let Some(watch) = watched.watches.get(&open.id) {
            let start = match watch.progress {
                Progress::Running { since: start } | Progress::Retrying { until: start } => start,
                _ => now,
            };
            // The warning takes the usual duration from the watch.
            let usual = watched.usual.filter(|_| watch.usual.is_none());
            let end = usual.map_or(now, |usual| start.plus(usual).max(now));
            return watch.due.filter(|due| *due < end);
        }

        let is_caused = match open.occurrence {
            Occurrence::Manual(_) | Occurrence::Event(_) | Occurrence::Timer { .. } => false,
            Occurrence::After { .. } | Occurrence::Called { .. } if open.occurrence.date().is_none() => true,
            _ => return None,
        };
        if open.is_delayed()
            || open.rules.ignores(open.role())
            || self.is_unwatched_step(open.tenant, open.occurrence)
            || open.binding.as_deref().is_some_and(|binding| self.is_called_by_backfill(binding))
        {
            return None;
        }
        // A job's delay has moved `fired_at`. A time of day belongs to the run that has caused an execution.
        let is_time_of_day = matches!(rule.deadline, Deadline::TimeOfDay(_));
        let start = if is_caused && is_time_of_day { open.scheduled_at } else { open.fired_at };
        Some(rule.plan(start)).filter(|due| *due < now)
    }
}

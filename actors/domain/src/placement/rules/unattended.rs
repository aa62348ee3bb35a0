//! Reports queues whose work waits with no external worker, and the end of that.
//!
//! Polls that find no work are not in the log, but a worker that polls takes runnable work at once, and is
//! recorded if limits block it. Work that stays untouched therefore has no worker. The leader measures for how
//! long, and the state checks the condition again.
//!
//! Invariant: from format 17 on, every `QueueUnattended` is followed by a `QueueAttended` before the next one.

use std::sync::Arc;

use escapement_base::identifier::TenantId;
use escapement_base::limits::ATTENDANCES_PER_COMMAND_MAX;

use crate::messages::event::{Event, PlacementEvent};
use crate::messages::response::{Accepted, Rejection};
use crate::state::apply::{ApplyContext, check_limit};

impl ApplyContext<'_> {
    /// Records the queues that became unattended, and those that no longer are.
    pub(crate) fn report_queues(
        &mut self,
        unattended: &[(TenantId, Arc<str>)],
        attended: &[(TenantId, Arc<str>)],
    ) -> Result<Accepted, Rejection> {
        check_limit(
            "queues in one command",
            unattended.len().max(attended.len()),
            ATTENDANCES_PER_COMMAND_MAX,
        )?;
        for (tenant, queue) in unattended {
            let queues = &self.replica.queue;
            if queues.lacks_worker(*tenant, queue) && !queues.is_reported(*tenant, queue) {
                self.record(
                    *tenant,
                    Event::Placement(PlacementEvent::QueueUnattended { queue: queue.clone() }),
                );
            }
        }
        for (tenant, queue) in attended {
            if self.replica.queue.needs_no_worker(*tenant, queue) {
                self.end_report(*tenant, queue);
            }
        }
        Ok(Accepted::Done)
    }

    /// Records that a queue is attended again, if it was reported. This gives it no place in the wait lists
    /// of limits.
    pub(crate) fn end_report(&mut self, tenant: TenantId, queue: &Arc<str>) {
        if self.replica.queue.is_reported(tenant, queue) {
            let event = PlacementEvent::QueueAttended { queue: queue.clone(), until: self.at };
            self.record(tenant, Event::Placement(event));
        }
    }
}

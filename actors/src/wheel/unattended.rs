//! Measures how long the work in each external queue has waited with no worker.
//!
//! The time is kept only here, so a new leader gives workers the full grace period to reconnect. The report
//! itself is in the state, so a proposal without a response is repeated.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use escapement_base::codec::Since;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TenantId;
use escapement_base::limits::{ATTENDANCE_GRACE, ATTENDANCES_PER_COMMAND_MAX};
use escapement_domain::executions::state::Holder;
use escapement_domain::messages::command::Request;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::scheduling_rules::Requirement;

/// The shortest time between two scans of the queues. The wheel turns at least once a second.
const SCAN_INTERVAL: Duration = Duration::from_millis(500);

/// The queues that lack a worker and are not reported yet. Times are on the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct UnattendedQueues {
    since: BTreeMap<(TenantId, Arc<str>), Duration>,
    next_scan: Duration,
}

impl UnattendedQueues {
    /// Restarts a queue's grace period when a worker leases from it. A scan can miss a short lease.
    pub(super) fn on_record(&mut self, record: &Record, state: &ClusterState) {
        let Event::TaskStarted { task, execution, holder: Holder::Outside { .. }, .. } = &record.event else {
            return;
        };
        let tenant = record.header.tenant;
        let of_execution = state.execution(*execution).map(|open| &open.rules);
        let rules = of_execution.or_else(|| state.task(tenant, *task).map(|task| &task.rules));
        if let Some(Requirement::Queue(queue)) = rules.map(|rules| &rules.requirement) {
            self.since.remove(&(tenant, queue.clone()));
        }
    }

    /// Returns the request that reports the queues whose condition has changed, if there are any.
    pub(super) fn due(&mut self, state: &ClusterState, now: Duration) -> Option<Request> {
        if now < self.next_scan {
            return None;
        }
        let queues = state.queue();
        let lacking = queues
            .runnable_queues()
            .chain(queues.blocked_queues())
            .filter(|(tenant, queue)| {
                !queues.is_reported(*tenant, queue) && queues.lacks_worker(*tenant, queue)
            })
            .map(|(tenant, queue)| {
                let key = (tenant, queue.clone());
                let since = self.since.get(&key).copied().unwrap_or(now);
                (key, since)
            });
        self.since = lacking.collect_tree();
        let expired = self.since.iter().filter(|(_, since)| **since + ATTENDANCE_GRACE.into() <= now);
        let unattended: Vec<_> =
            expired.map(|(key, _)| key.clone()).take(ATTENDANCES_PER_COMMAND_MAX).collect();
        let ended = queues.reported().filter(|(tenant, queue)| queues.needs_no_worker(*tenant, queue));
        let attended: Vec<_> = ended.take(ATTENDANCES_PER_COMMAND_MAX).cloned().collect();
        // After a full command, more queues may be due.
        if unattended.len().max(attended.len()) < ATTENDANCES_PER_COMMAND_MAX {
            self.next_scan = now + SCAN_INTERVAL;
        }
        let is_wanted = !unattended.is_empty() || !attended.is_empty();
        is_wanted.then_some(Request::ReportQueues { unattended, attended, since: Since })
    }
}

//! Adds the outcome on each host to the fires of tasks that run on each host.
//!
//! A run can be retried at any later time, so a task's events are read from its first such fire to the present.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use escapement_audit::fires::{Fire, HostLedger};
use escapement_base::identifier::{TaskId, TenantId};
use escapement_domain::messages::record::Record;
use escapement_domain::tasks::state::Stream;

use super::Source;
use crate::context::error::ServiceError;
use crate::tasks::schedules::ScheduleService;

impl ScheduleService<'_> {
    pub(super) async fn reconcile_hosts(
        self,
        tenant: TenantId,
        fires: &mut [Fire],
    ) -> Result<(), ServiceError> {
        let Some(mut ledger) = HostLedger::of(fires) else { return Ok(()) };
        // Prevents pruning while the records are read.
        let _hold = self.deps.read_models.hold();
        let mut first_sequences = BTreeMap::<TaskId, u64>::new();
        for fire in fires.iter().filter(|fire| fire.hosts.is_some()) {
            let Some(settled) = fire.settled else { continue };
            let first = first_sequences.entry(fire.task).or_insert(settled.sequence);
            *first = settled.sequence.min(*first);
        }
        let exists = |task: &TaskId| self.deps.replica.read(|state| state.task(tenant, *task).is_some());
        let mut take = |record: &Record| -> Result<ControlFlow<()>, ServiceError> {
            ledger.take(record);
            Ok(ControlFlow::Continue(()))
        };
        if first_sequences.keys().all(exists) {
            for (task, sequence) in first_sequences {
                let head = self.stream_head(tenant, task).await?;
                let after = self.position_before(tenant, task, head, sequence)?;
                self.read(tenant, Source::Task(task, head), after, &mut take).await?;
            }
        } else {
            // The runs of a deleted task end after its stream does.
            let first = first_sequences.into_values().min().unwrap_or(0);
            self.read(tenant, Source::Tenant, first, &mut take).await?;
        }
        ledger.close(fires);
        Ok(())
    }

    /// The position in a task's stream after which its events have this sequence number or a later one.
    fn position_before(
        self,
        tenant: TenantId,
        task: TaskId,
        head: Option<Stream>,
        sequence: u64,
    ) -> Result<u64, ServiceError> {
        let (mut low, mut high) = (0, head.map_or(0, |head| head.length));
        while low < high {
            let middle = low.midpoint(high);
            let page = self.deps.read_models.stream(tenant, task, head, middle, 1)?;
            if page.records.first().is_some_and(|record| record.header.sequence < sequence) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low)
    }
}

//! *quota*: while a tenant is at its quota of open executions, a run opens a step only if it has no other, and only then
//! is an occurrence skipped for the quota. That every run still ends is part of *run-status*.

use std::collections::BTreeMap;

use escapement_domain::event::{Event, PlacementEvent, SkipReason};
use escapement_domain::execution::state::Occurrence;
use escapement_domain::identifier::{ExecutionId, TenantId};
use escapement_domain::record::Record;

use super::{Checked, ensure};

#[derive(Default)]
struct Tenant {
    quota: Option<u32>,
    /// The open executions, and for a step, its run.
    open: BTreeMap<ExecutionId, Option<ExecutionId>>,
}

#[derive(Default)]
pub(super) struct QuotaChecker(BTreeMap<TenantId, Tenant>);

impl QuotaChecker {
    pub(super) fn read(&mut self, record: &Record) -> Checked {
        let tenant = self.0.entry(record.header.tenant).or_default();
        let open = tenant.open.len();
        let is_full = tenant.quota.is_some_and(|quota| open >= quota as usize);
        match &record.event {
            Event::Placement(PlacementEvent::QuotaPut { quota, .. }) => tenant.quota = quota.open_executions,
            Event::TaskScheduled { execution, occurrence: Occurrence::Step { run, .. }, .. } => {
                let is_beyond = is_full && tenant.open.values().any(|other| *other == Some(*run));
                tenant.open.insert(*execution, Some(*run));
                return ensure(!is_beyond, "quota", || {
                    format!("run {run} opens a further step beside {open} open executions")
                });
            }
            Event::TaskScheduled { execution, .. } | Event::TaskReopened { execution, .. } => {
                tenant.open.insert(*execution, None);
            }
            Event::TaskSkipped { execution, reason: SkipReason::QuotaReached { .. }, .. } => {
                return ensure(is_full, "quota", || {
                    format!("{execution} is skipped beside only {open} open executions")
                });
            }
            Event::TaskCompleted { execution, .. }
            | Event::TaskFailed { execution, .. }
            | Event::TaskTimedOut { execution, .. }
            | Event::TaskLost { execution, .. }
            | Event::TaskCancelled { execution, .. }
            | Event::TaskSkipped { execution, .. } => drop(tenant.open.remove(execution)),
            _ => {}
        }
        Ok(())
    }
}

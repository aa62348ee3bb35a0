//! *quota*: while a tenant is at its quota of open executions, a run opens a step only if it has no other, and only then
//! is an occurrence skipped for the quota. That every run still ends is part of *run-status*.
//!
//! From format 24, backfills wait too, and of the called runs that block nothing, only one for each caller opens steps.

use std::collections::BTreeMap;

use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_domain::encoding::capability::Capability;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::event::{Event, PlacementEvent, SkipReason};
use escapement_domain::messages::record::Record;
use escapement_domain::tasks::definition::Overlap;

use super::{Checked, ensure};
use crate::invariants::opened_rules::OpenedRules;

#[derive(Default)]
struct Tenant {
    quota: Option<u32>,
    /// The open executions, and for a step, its run.
    open: BTreeMap<ExecutionId, Option<ExecutionId>>,
    /// The caller of each called run that allows overlap and claims nothing.
    callers: BTreeMap<ExecutionId, ExecutionId>,
    /// The one of them that has gone on at the quota, by its caller.
    leaders: BTreeMap<ExecutionId, ExecutionId>,
}

impl Tenant {
    /// Notes that a run goes on at the quota. Returns whether no other open run has done so in its place, or in that of a caller.
    fn lead(&mut self, run: ExecutionId) -> bool {
        let Some(&caller) = self.callers.get(&run) else { return true };
        self.leaders.insert(caller, run).is_none_or(|other| other == run) && self.lead(caller)
    }
}

#[derive(Default)]
pub(super) struct QuotaChecker {
    tenants: BTreeMap<TenantId, Tenant>,
    rules: OpenedRules,
    has_start_rules: bool,
}

impl QuotaChecker {
    pub(super) fn read(&mut self, record: &Record) -> Checked {
        let rules = self.rules.follow(&record.event);
        let tenant = self.tenants.entry(record.header.tenant).or_default();
        let open = tenant.open.len();
        let is_full = tenant.quota.is_some_and(|quota| open >= quota as usize);
        match &record.event {
            Event::FormatAdopted(format, _) => self.has_start_rules = Capability::StartRules.is_in(*format),
            Event::Placement(PlacementEvent::QuotaPut { quota, .. }) => tenant.quota = quota.open_executions,
            Event::TaskScheduled { execution, occurrence: Occurrence::Step { run, .. }, .. } => {
                let is_beyond =
                    is_full && (tenant.open.values().any(|other| *other == Some(*run)) || !tenant.lead(*run));
                tenant.open.insert(*execution, Some(*run));
                return ensure(!is_beyond, "quota", || {
                    format!("run {run} opens a further step beside {open} open executions")
                });
            }
            Event::TaskScheduled { execution, occurrence, binding, .. }
            | Event::TaskReopened { execution, occurrence, binding, .. } => {
                tenant.open.insert(*execution, None);
                if !self.has_start_rules {
                    return Ok(());
                }
                if let Some(caller) = binding.as_ref().and_then(|binding| binding.caller.as_ref())
                    && rules.is_some_and(|rules| rules.overlap == Overlap::Allow && rules.claims.is_none())
                {
                    tenant.callers.insert(*execution, caller.run);
                }
                return ensure(
                    !is_full || !matches!(occurrence, Occurrence::Backfill { .. }),
                    "quota",
                    || format!("a backfill opens {execution} beside {open} open executions"),
                );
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
            | Event::TaskSkipped { execution, .. } => {
                tenant.open.remove(execution);
                tenant.leaders.retain(|_, leader| leader != execution);
            }
            _ => {}
        }
        Ok(())
    }
}

//! Tenant quotas and usage: tasks, open executions, and executions started per minute.
//!
//! A request beyond a quota is rejected, and an occurrence beyond the quota of open executions is skipped
//! with that reason. Steps of workflows wait instead. Executions beyond the per-minute quota are delayed by [placement](crate::placement).
//!
//! Does not contain: disk usage.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_base::limits::{OPEN_STEPS_BYTES_MAX, OPEN_VALUES_BYTES_MAX, SMALL_VALUE_BYTES_MAX};
use escapement_base::planted::Bug;

use crate::executions::state::Execution;
use crate::messages::event::{Event, PlacementEvent};
use crate::messages::response::{Accepted, Rejection};
use crate::state::ClusterState;
use crate::state::apply::ApplyContext;
use crate::state::assertions::Asserted as _;
use crate::state::footprint::{Tally, account};
use crate::state::slots::Slots;
use crate::tenants::quota::{Quota, QuotaRequest};

/// The quotas, and the usage derived from tasks and executions.
#[derive(Clone, Debug, Default)]
pub(crate) struct Quotas {
    /// Only tenants that have a quota.
    pub(crate) set: BTreeMap<TenantId, Quota>,
    used: BTreeMap<TenantId, QuotaUsage>,
    /// Bytes of the open steps of workflows.
    step_bytes: BTreeMap<TenantId, usize>,
    /// Bytes of large parameter values in other open executions.
    value_bytes: BTreeMap<TenantId, usize>,
    /// Bytes of the called executions.
    call_bytes: Tally,
}

account! {
    Quotas {
        free:
            set = "one entry for each tenant",
            used = "one entry for each tenant",
            step_bytes = "one entry for each tenant",
            value_bytes = "one entry for each tenant",
            call_bytes = "one entry for each tenant";
    }
}

/// A tenant's usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QuotaUsage {
    /// Tasks.
    pub tasks: u64,
    /// Executions that have not ended.
    pub open_executions: u64,
}

fn bytes_of_call(open: &Execution) -> usize {
    SMALL_VALUE_BYTES_MAX + open.parameters().map_or(0, str::len)
}

impl Quotas {
    /// Computes the usage for these quotas.
    pub(crate) fn of(
        set: BTreeMap<TenantId, Quota>,
        tasks: &Slots,
        open: &BTreeMap<ExecutionId, Arc<Execution>>,
    ) -> Self {
        let mut quotas = Self { set, ..Self::default() };
        tasks.iter().for_each(|task| quotas.change(task.tenant, |used| used.tasks += 1));
        open.values().for_each(|open| quotas.opened(open));
        quotas
    }

    pub(crate) fn opened(&mut self, open: &Execution) {
        if open.caller().is_some() {
            self.call_bytes.add(open.tenant, bytes_of_call(open));
        }
        self.change(open.tenant, |used| used.open_executions += 1);
        if let Some((held, bytes)) = self.held_by(open) {
            *held.entry(open.tenant).or_default() += bytes;
        }
    }

    pub(crate) fn closed(&mut self, open: &Execution) {
        if open.caller().is_some() {
            self.call_bytes.remove(open.tenant, bytes_of_call(open));
        }
        self.change(open.tenant, |used| {
            used.open_executions =
                used.open_executions.checked_sub(1).asserted("an open execution is counted").unwrap_or(0)
        });
        if let Some((held, bytes)) = self.held_by(open) {
            let left = held.remove(&open.tenant).unwrap_or(0).saturating_sub(bytes);
            held.extend((left > 0).then_some((open.tenant, left)));
        }
    }

    /// The count to which an execution adds, and its bytes. Shared bytes count too, because a snapshot repeats them.
    fn held_by(&mut self, open: &Execution) -> Option<(&mut BTreeMap<TenantId, usize>, usize)> {
        if open.id.is_step() {
            return Some((&mut self.step_bytes, SMALL_VALUE_BYTES_MAX + open.definition.size()));
        }
        let bytes = open.binding.as_ref()?.parameters.as_ref()?.size();
        (bytes > SMALL_VALUE_BYTES_MAX).then_some((&mut self.value_bytes, bytes))
    }

    /// Adjusts a tenant's usage.
    pub(crate) fn change(&mut self, tenant: TenantId, change: impl FnOnce(&mut QuotaUsage)) {
        let used = self.used.entry(tenant).or_default();
        change(used);
        if *used == QuotaUsage::default() {
            self.used.remove(&tenant);
        }
    }
}

impl ClusterState {
    /// A tenant's quota; unlimited by default.
    #[must_use]
    pub fn quota(&self, tenant: TenantId) -> Quota {
        self.quotas.set.get(&tenant).copied().unwrap_or_default()
    }

    /// A tenant's usage.
    #[must_use]
    pub fn used(&self, tenant: TenantId) -> QuotaUsage {
        self.quotas.used.get(&tenant).copied().unwrap_or_default()
    }

    /// Whether a tenant has reached its quota of open executions.
    pub(crate) fn is_at_quota(&self, tenant: TenantId) -> bool {
        let most = self.quota(tenant).open_executions;
        most.is_some_and(|most| self.used(tenant).open_executions >= u64::from(most))
    }

    /// Rejects executions beyond a tenant's quota of open ones.
    pub(crate) fn check_open_quota(&self, tenant: TenantId, added: usize) -> Result<(), Rejection> {
        if self.holds_too_many_values(tenant) {
            let what = "bytes of parameter values in open executions".into();
            return Err(Rejection::TooMany { what, limit: OPEN_VALUES_BYTES_MAX as u64 });
        }
        let most = self.quota(tenant).open_executions;
        let used = self.used(tenant);
        within_quota("open executions", most, used.open_executions, added as u64)
    }

    /// The fixed limit of a cluster that does not enforce its memory limits.
    pub(crate) fn holds_too_many_values(&self, tenant: TenantId) -> bool {
        self.is_metered()
            && !self.enforces_memory_limits()
            && self.quotas.value_bytes.get(&tenant) >= Some(&OPEN_VALUES_BYTES_MAX)
    }

    /// Whether a tenant's runs may open further steps. Otherwise each top-level run may have one, with its calls.
    #[must_use]
    pub(crate) fn has_capacity_for_steps(&self, tenant: TenantId) -> bool {
        let mut bytes = self.quotas.step_bytes.get(&tenant).map_or(0, |bytes| *bytes as u64);
        if self.has_start_rules() {
            bytes += self.quotas.call_bytes.of(Some(tenant)) + self.workflows.held.of(Some(tenant));
        }
        let is_full =
            self.is_at_quota(tenant) || self.is_overdrawn(tenant) || bytes >= OPEN_STEPS_BYTES_MAX as u64;
        !is_full || !self.is_metered() || Bug::StepsBeyondQuota.is_planted()
    }

    pub(crate) fn evolve_quota(&mut self, tenant: TenantId, quota: Quota) {
        if quota == Quota::default() {
            self.quotas.set.remove(&tenant);
        } else {
            self.quotas.set.insert(tenant, quota);
        }
        self.queue.set_rate_limit(tenant, quota.fires_per_minute);
    }
}

impl ApplyContext<'_> {
    pub(crate) fn put_quota(&mut self, request: &QuotaRequest) -> Result<Accepted, Rejection> {
        self.replica.check_resident(&request.tenant)?;
        let known = self.replica.tenant_number(&request.tenant);
        let tenant = self.number_of(&request.tenant, known)?;
        if self.replica.quota(tenant) != request.quota {
            let event = PlacementEvent::QuotaPut { quota: request.quota, since: Since };
            self.record(tenant, Event::Placement(event));
        }
        Ok(Accepted::Done)
    }

    /// Rejects tasks beyond the tenant's quota.
    pub(crate) fn check_tasks_quota(&self, tenant: TenantId, more: usize) -> Result<(), Rejection> {
        let most = self.replica.quota(tenant).tasks;
        let used = self.replica.used(tenant).tasks;
        within_quota("tasks", most, used, more as u64)
    }

    /// Starts a new minute for throttled tenants that have waiting executions, and renews the rates that are due.
    pub(crate) fn renew_rate_limits(&mut self) {
        let over: Vec<TenantId> = self.replica.queue.expired_rate_limits(self.at).collect();
        for tenant in over {
            self.record(tenant, Event::Placement(PlacementEvent::QuotaRenewed { since: Since }));
        }
        for tenant in self.replica.queue.due_renewals(self.at) {
            self.record(tenant, Event::Placement(PlacementEvent::RatesRenewed { since: Since }));
        }
    }
}

fn within_quota(quota: &str, most: Option<u32>, used: u64, more: u64) -> Result<(), Rejection> {
    match most.map(u64::from) {
        Some(most) if used + more > most => {
            Err(Rejection::QuotaReached { quota: Arc::from(quota), most, used, since: Since })
        }
        _ => Ok(()),
    }
}

//! Everything of limited capacity that an execution waits for and then holds, in one form.

use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId, TenantId};

use super::keys::Key;
use super::limits::ConcurrencyLimit;
use super::queue::Queue;
use crate::executions::state::{Execution, Stage};

/// Something that only so many executions can hold at once.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Resource {
    Limit(ConcurrencyLimit),
    /// A place under a task's `max_concurrent`.
    Task(TaskId),
    /// A place under a limit per key.
    Key(Key),
    /// The turn of a task whose executions do not overlap, or its turn on one host.
    Turn {
        /// The task.
        task: TaskId,
        /// The host, if the turn is on one host.
        host: Option<Arc<str>>,
    },
}

/// An amount of a resource.
#[derive(Clone, Debug)]
pub(crate) struct Demand {
    pub(crate) resource: Resource,
    pub(crate) amount: u32,
    pub(crate) capacity: u32,
}

impl Queue {
    fn demand(&self, tenant: TenantId, limit: ConcurrencyLimit, amount: u32) -> Option<Demand> {
        let capacity = self.limit(tenant, &limit)?.capacity;
        Some(Demand { resource: Resource::Limit(limit), amount, capacity })
    }

    /// What an execution holds while it runs. Demands beyond a capacity wait for an administrator, and are left out.
    pub(crate) fn demands_of(&self, open: &Execution) -> Vec<Demand> {
        let limits = self.tenants.get(&open.tenant).map(|it| it.demands(open)).unwrap_or_default();
        let limits = limits.into_iter().filter_map(|(limit, amount)| self.demand(open.tenant, limit, amount));
        let limits = limits.filter(|it| it.amount <= it.capacity || open.stage != Stage::Queued);
        let place = |resource, capacity| Demand { resource, amount: 1, capacity };
        let of_task = open.rules.claims.as_ref().and_then(|claims| claims.max_concurrent);
        let of_key = Key::of(open).and_then(|(key, it)| Some(place(Resource::Key(key), it.max_concurrent?)));
        limits.chain(of_task.map(|most| place(Resource::Task(open.task), most))).chain(of_key).collect()
    }

    /// The shares that are kept free for the first execution in each line.
    pub(crate) fn reserved_shares(&self, tenant: TenantId) -> Vec<(ExecutionId, Demand)> {
        let reservations = self.tenants.get(&tenant).map(|it| it.reservations(self.spares_runs));
        let reservations = reservations.into_iter().flatten();
        reservations
            .filter_map(|(limit, it)| Some((it.first?, self.demand(tenant, limit.clone(), it.amount)?)))
            .collect()
    }
}

//! The shares of pools and limits that are kept free for the first execution in line.

use std::collections::BTreeMap;

use escapement_base::identifier::ExecutionId;

use super::limits::{ConcurrencyLimit, LimitState};
use super::queue::Queue;
use super::tenant_queue::TenantQueue;
use crate::encoding::capability::Capability;

/// The claim of the first execution in a line. Lower ones go first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Reservation {
    level: u8,
    pub(super) turn: u64,
    pub(super) amount: u32,
    pub(super) first: Option<ExecutionId>,
}

impl TenantQueue {
    /// With `spares_runs`, an execution that has to wait for the end of a workflow reserves only what that holds. The
    /// workflow's steps may need the rest.
    pub(super) fn reservations(&self, spares_runs: bool) -> BTreeMap<&ConcurrencyLimit, Reservation> {
        let mut firsts: BTreeMap<&ConcurrencyLimit, Reservation> = BTreeMap::new();
        let awaits_run = |(limit, amount): &&(ConcurrencyLimit, u32)| {
            spares_runs && self.limits.get(limit).is_some_and(|state| state.is_kept_by_runs(*amount))
        };
        for (key, class) in self.classes.iter().filter(|(_, class)| class.in_wait_lists) {
            let Some(turn) = class.head() else { continue };
            // Use one rank for all of a class's limits: being first at one and behind at another would leave
            // both idle.
            let by_age = |(limit, _): &(ConcurrencyLimit, u32)| {
                self.limits.get(limit).is_some_and(LimitState::oldest_first)
            };
            let level = if key.demands.iter().any(by_age) { 0 } else { key.level };
            let reserves_all = !key.demands.iter().any(|demand| awaits_run(&demand));
            for (limit, amount) in key.demands.iter().filter(|demand| reserves_all || awaits_run(demand)) {
                let own = Reservation { level, turn, amount: *amount, first: class.first() };
                firsts.entry(limit).and_modify(|first| *first = own.min(*first)).or_insert(own);
            }
        }
        firsts
    }
}

impl Queue {
    /// Applies the rules of a format version.
    pub(crate) fn adopt_format(&mut self, format: u8) {
        self.spares_runs = Capability::RunNumbers.is_in(format);
        for tenant in Vec::from_iter(self.tenants.keys().copied()) {
            self.change(tenant, TenantQueue::unsettle);
        }
    }
}

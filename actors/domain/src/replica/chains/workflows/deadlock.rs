//! Finds a call that could never start, because runs that wait for calls hold the pools that those calls need.
//!
//! Invariant: a call is reported only if no order of ends frees its pools. Whatever does not wait for a call is assumed to end.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::execution::binding::Caller;
use crate::execution::state::{Execution, Stage};
use crate::identifier::TenantId;
use crate::replica::apply::ApplyContext;
use crate::replica::budget::VISIT_COST;
use crate::replica::placement::ConcurrencyLimit;
use crate::task::rules::Rules;

/// A call that has not started, and the runs that end only after it.
struct WaitingCall<'a> {
    rules: &'a Rules,
    callers: Vec<&'a Execution>,
}

fn shares(rules: &Rules) -> impl Iterator<Item = (&Arc<str>, u32)> {
    rules.claims.iter().flat_map(|claims| &claims.resources).map(|(pool, share)| (pool, *share))
}

impl ApplyContext<'_> {
    /// A pool for which a new call of a task with these rules would wait for ever.
    pub(super) fn deadlocked_pool(
        &self,
        tenant: TenantId,
        rules: &Arc<Rules>,
        caller: &Caller,
    ) -> Option<Arc<str>> {
        let rules = self.replica.without_shared_claims(rules.clone(), caller, None);
        let new = WaitingCall { rules: &rules, callers: self.replica.callers_from(Some(caller)).collect() };
        // Only a call that holds something while it waits can close a cycle.
        shares(&rules).next().and(new.callers.iter().find(|run| shares(&run.rules).next().is_some()))?;
        let mut others = self.waiting_calls(tenant);
        loop {
            let mut holders = BTreeMap::new();
            holders
                .extend(others.iter().chain([&new]).flat_map(|call| &call.callers).map(|run| (run.id, *run)));
            self.charge(VISIT_COST * (holders.len() + others.len()));
            let mut held: BTreeMap<&Arc<str>, u32> = BTreeMap::new();
            for (pool, share) in holders.values().flat_map(|run| shares(&run.rules)) {
                *held.entry(pool).or_default() += share;
            }
            let is_exhausted = |(pool, share): &(&Arc<str>, u32)| {
                let limit = self.replica.queue.limit(tenant, &ConcurrencyLimit::Pool((*pool).clone()));
                limit.zip(held.get(pool)).is_some_and(|(limit, held)| held + share > limit.capacity)
            };
            let (pool, _) = shares(&rules).find(is_exhausted)?;
            let count = others.len();
            others.retain(|call| shares(call.rules).any(|share| is_exhausted(&share)));
            if others.len() == count {
                return Some(pool.clone());
            }
        }
    }

    fn waiting_calls(&self, tenant: TenantId) -> Vec<WaitingCall<'_>> {
        let executions = &self.replica.executions;
        let runs = self.replica.workflows.runs.values().inspect(|_| self.charge(VISIT_COST));
        let steps =
            runs.filter(|run| run.tenant == tenant).flat_map(|run| run.steps.iter().zip(&run.plan.steps));
        let open =
            steps.filter(|(_, planned)| planned.step.call().is_some()).flat_map(|(state, _)| &state.open);
        let callees = open
            .inspect(|_| self.charge(VISIT_COST))
            .filter_map(|step| executions.get(&executions.get(step)?.callee()?));
        let waiting = callees.filter(|callee| matches!(callee.stage, Stage::Queued | Stage::Held));
        waiting
            .map(|it| WaitingCall {
                rules: &it.rules,
                callers: self.replica.callers_from(it.caller()).collect(),
            })
            .collect()
    }
}

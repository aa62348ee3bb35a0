//! Per-tenant rate limit on executions started per minute. Excess executions wait for the next minute.
//!
//! A minute begins with the first execution after the previous minute ended. Retries do not count.

use std::collections::BTreeMap;

use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TenantId;
use escapement_base::timestamp::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use super::queue::Queue;
use super::tenant_queue::TenantQueue;
use crate::executions::state::Execution;

const MINUTE: Span = Span::minutes(1);

/// A tenant's per-minute limit and its count for the current minute.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StartRateLimit {
    most: u32,
    since: Timestamp,
    begun: u32,
}

impl StartRateLimit {
    fn is_over(&self, at: Timestamp) -> bool {
        at >= self.since.plus(MINUTE) || at < self.since
    }

    pub(super) fn is_below_rate_limit(&self) -> bool {
        self.begun < self.most
    }

    /// How many more executions may start at `at`.
    pub(super) fn left(&self, at: Timestamp) -> u32 {
        if self.is_over(at) { self.most } else { self.most.saturating_sub(self.begun) }
    }

    fn renewed(self, at: Timestamp) -> Self {
        Self { since: at, begun: 0, ..self }
    }
}

impl TenantQueue {
    /// Counts the first attempt of an execution.
    pub(super) fn begin(&mut self, execution: &Execution) {
        let (Some(rate_limit), Some(grant), 1) = (self.rate_limit, execution.grant(), execution.attempts)
        else {
            return;
        };
        let mut rate_limit =
            if rate_limit.is_over(grant.since) { rate_limit.renewed(grant.since) } else { rate_limit };
        rate_limit.begun = rate_limit.begun.saturating_add(1);
        self.change_rate_limit(Some(rate_limit));
    }

    fn change_rate_limit(&mut self, rate_limit: Option<StartRateLimit>) {
        let was_below_limit = self.is_below_rate_limit();
        self.rate_limit = rate_limit;
        if self.is_below_rate_limit() != was_below_limit {
            self.touch_all();
        }
    }

    /// Whether the tenant may start another execution in this minute.
    pub(super) fn is_below_rate_limit(&self) -> bool {
        self.rate_limit.is_none_or(|rate_limit| rate_limit.is_below_rate_limit())
    }

    /// When the rate limit resets, if it is exhausted.
    pub(super) fn held_until(&self) -> Option<Timestamp> {
        self.rate_limit
            .filter(|rate_limit| !rate_limit.is_below_rate_limit())
            .map(|rate_limit| rate_limit.since.plus(MINUTE))
    }
}

impl Queue {
    /// How many executions a tenant started in the minute that contains `at`; `None` if it has no rate limit.
    #[must_use]
    pub fn begun_in_minute(&self, tenant: TenantId, at: Timestamp) -> Option<u32> {
        let rate_limit = self.tenants.get(&tenant)?.rate_limit?;
        Some(if rate_limit.is_over(at) { 0 } else { rate_limit.begun })
    }

    /// The throttled tenants with waiting executions whose minute has ended.
    pub(crate) fn expired_rate_limits(&self, at: Timestamp) -> impl Iterator<Item = TenantId> {
        let is_over = move |tenant_queue: &TenantQueue| {
            tenant_queue.rate_limit.is_some_and(|rate_limit| rate_limit.is_over(at))
        };
        self.waiting_for_minute()
            .filter(move |(_, tenant_queue)| is_over(tenant_queue))
            .map(|(tenant, _)| tenant)
    }

    /// The earliest time at which a throttled tenant with waiting executions may continue.
    #[must_use]
    pub fn next_minute(&self) -> Option<Timestamp> {
        self.waiting_for_minute().filter_map(|(_, tenant_queue)| tenant_queue.held_until()).min()
    }

    fn waiting_for_minute(&self) -> impl Iterator<Item = (TenantId, &TenantQueue)> {
        let held_back = self.throttled.iter().filter_map(|tenant| Some((*tenant, self.tenants.get(tenant)?)));
        held_back.filter(|(_, tenant_queue)| tenant_queue.waiting.iter().any(|waiting| *waiting > 0))
    }

    /// Sets or removes a tenant's per-minute limit.
    pub(crate) fn set_rate_limit(&mut self, tenant: TenantId, most: Option<u32>) {
        self.change(tenant, |tenant_queue| {
            let before = tenant_queue.rate_limit.unwrap_or(StartRateLimit {
                most: 0,
                since: Timestamp::MIN,
                begun: 0,
            });
            tenant_queue.change_rate_limit(most.map(|most| StartRateLimit { most, ..before }));
        });
        self.update_throttling(tenant);
    }

    /// Begins another minute for a tenant.
    pub(crate) fn renew_rate_limit(&mut self, tenant: TenantId, at: Timestamp) {
        self.change(tenant, |tenant_queue| {
            tenant_queue.change_rate_limit(tenant_queue.rate_limit.map(|rate_limit| rate_limit.renewed(at)))
        });
        self.update_throttling(tenant);
    }

    /// Updates whether a tenant is throttled.
    pub(super) fn update_throttling(&mut self, tenant: TenantId) {
        if self.tenants.get(&tenant).is_some_and(|tenant_queue| !tenant_queue.is_below_rate_limit()) {
            self.throttled.insert(tenant);
        } else {
            self.throttled.remove(&tenant);
        }
    }

    /// The rate limits, for a snapshot.
    pub(super) fn rate_limits(&self) -> BTreeMap<TenantId, StartRateLimit> {
        self.tenants
            .iter()
            .filter_map(|(tenant, tenant_queue)| Some((*tenant, tenant_queue.rate_limit?)))
            .collect_tree()
    }

    pub(super) fn restore_rate_limits(&mut self, rate_limits: BTreeMap<TenantId, StartRateLimit>) {
        for (tenant, rate_limit) in rate_limits {
            self.tenants.entry(tenant).or_default().rate_limit = Some(rate_limit);
            self.update_throttling(tenant);
        }
    }

    /// Clamps the start of every minute to `to`.
    pub(super) fn rewind_rate_limits(&mut self, to: Timestamp) {
        self.tenants.change_all(|tenant_queue| {
            if let Some(rate_limit) = &mut tenant_queue.rate_limit {
                rate_limit.since = rate_limit.since.min(to);
            }
        });
    }
}

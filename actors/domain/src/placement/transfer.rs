//! Copies one tenant's part of the queue to another cluster's, and suspends an imported tenant.

use std::sync::Arc;

use escapement_base::identifier::TenantId;

use super::limits::LimitState;
use super::queue::Queue;
use crate::executions::state::{Execution, Stage};
use crate::tenants::rules::shards::Transfer;

impl Queue {
    /// Copies limits, rates, breakers and queues, and adds the tenant's executions. Its fair share starts afresh.
    pub(crate) fn transfer(&mut self, source: &Self, transfer: Transfer, executions: &[Arc<Execution>]) {
        for ((tenant, queue), until) in transfer.entries(&source.attended) {
            self.attend(tenant, &queue, until);
        }
        self.parked.extend(transfer.members(&source.parked));
        self.reported.extend(transfer.members(&source.reported));
        let Some(original) = source.tenants.get(&transfer.from) else { return };
        let copy = self.tenants.entry(transfer.to).or_default();
        for (limit, state) in &original.limits {
            copy.limits.insert(limit.clone(), LimitState::restore(&state.to_snapshot()));
        }
        copy.breakers.clone_from(&original.breakers);
        copy.paused.clone_from(&original.paused);
        copy.is_suspended = original.is_suspended;
        for execution in executions {
            match execution.stage {
                Stage::Queued => self.push(execution),
                Stage::Running(_) | Stage::RunningSteps { .. } => self.hold(execution),
                Stage::Held | Stage::Retrying { .. } => {}
            }
        }
        self.change(transfer.to, |copy| {
            copy.passed.clone_from(&original.passed);
            copy.rate_limit = original.rate_limit;
            copy.rates.of_keys.clone_from(&original.rates.of_keys);
            copy.change_windows(|window| window.renewal = None);
            copy.touch_all();
        });
        self.update_throttling(transfer.to);
    }

    /// Whether a tenant was imported and not resumed. It starts no attempts and sends no notifications.
    #[must_use]
    pub fn is_suspended(&self, tenant: TenantId) -> bool {
        self.tenants.get(&tenant).is_some_and(|queue| queue.is_suspended)
    }

    pub(crate) fn set_suspended(&mut self, tenant: TenantId, is_suspended: bool) {
        self.change(tenant, |queue| {
            queue.is_suspended = is_suspended;
            queue.touch_all();
        });
    }
}

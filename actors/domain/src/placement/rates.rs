//! The rates of limits and keys: counting starts, and renewing their windows.
//!
//! The state is a fold over records, so time passes in a window only at a start or at a `RatesRenewed` record. A window
//! is listed for renewal when that can unblock an execution, or drop an idle key.
//!
//! Does not contain: the tenant's quota per minute, which is in `rate_limit`.

use std::collections::BTreeSet;

use escapement_base::footprint;
use escapement_base::identifier::TenantId;
use escapement_base::limits::{RENEWALS_PER_ROUND_MAX, WINDOWS_PER_RENEWAL_MAX};
use escapement_base::rate::Rate;
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use super::keys::Key;
use super::limits::ConcurrencyLimit;
use super::queue::Queue;
use super::rate_window::RateWindow;
use super::tenant_queue::TenantQueue;
use crate::executions::state::Execution;
use crate::state::footprint::Counted;

/// Idle keys are dropped at multiples of this, so that one record drops many.
const SWEEP_INTERVAL_MS: i64 = 1_000;

/// What the renewal of a window counts for in its index.
const RENEWAL_BYTES: usize = 112;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum WindowId {
    Limit(ConcurrencyLimit),
    Key {
        /// The key whose starts are counted.
        key: Key,
        /// The rate that limits them.
        rate: Rate,
    },
}

/// One tenant's windows of keys, and the renewals of all its windows.
#[derive(Clone, Debug, Default)]
pub(super) struct Rates {
    /// An execution keeps the rate of its definition, so a key can have several after an update. None is empty.
    pub(super) of_keys: Counted<(Key, Rate), RateWindow, RENEWAL_BYTES>,
    renewals: BTreeSet<(Timestamp, WindowId)>,
    /// The time under which the tenant is listed among the queue's renewals.
    listed: Option<Timestamp>,
}

footprint! {
    Rates, 208 {
        heap: of_keys;
        flat: listed;
        free: renewals = "counted with `of_keys`";
    }
}

/// The window of a key, in a snapshot.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct KeyWindow {
    tenant: TenantId,
    key: Key,
    window: RateWindow,
}

/// Moves an item in an index from the time `listed` to the time `due`.
fn relist<T: Clone + Ord>(
    index: &mut BTreeSet<(Timestamp, T)>,
    item: T,
    listed: &mut Option<Timestamp>,
    due: Option<Timestamp>,
) {
    if *listed == due {
        return;
    }
    if let Some(before) = std::mem::replace(listed, due) {
        index.remove(&(before, item.clone()));
    }
    index.extend(due.map(|due| (due, item)));
}

impl Rates {
    /// Lists the tenant under the time of its first renewal.
    pub(super) fn list_in(&mut self, index: &mut BTreeSet<(Timestamp, TenantId)>, tenant: TenantId) {
        relist(index, tenant, &mut self.listed, self.renewals.first().map(|(due, _)| *due));
    }
}

impl TenantQueue {
    /// Counts the start of an attempt towards every rate that applies to it.
    pub(super) fn count_start(&mut self, execution: &Execution, at: Timestamp) {
        for (gate, _) in self.held_by(execution) {
            self.change_window(WindowId::Limit(gate), |window| window.count_start(at));
        }
        if let Some((key, limits)) = Key::of(execution)
            && let Some(rate) = limits.rate
        {
            self.rates.of_keys.entry((key, rate)).or_insert_with(|| RateWindow::new(rate));
            self.change_window(WindowId::Key { key, rate }, |window| window.count_start(at));
        }
    }

    /// Sets or removes the rate of a limit. Recent starts count towards a changed rate.
    pub(super) fn set_rate(&mut self, gate: &ConcurrencyLimit, rate: Option<Rate>) {
        let Some(limit) = self.limits.get_mut(gate) else { return };
        let id = WindowId::Limit(gate.clone());
        if let Some(rate) = rate {
            limit.window.get_or_insert_with(|| RateWindow::new(rate));
            self.change_window(id, |window| window.rate = rate);
        } else if let Some(mut window) = limit.window.take() {
            relist(&mut self.rates.renewals, id, &mut window.renewal, None);
            self.unsettle();
        }
    }

    /// Changes a window if it exists, and updates its renewal and the executions that it blocks.
    fn change_window(&mut self, id: WindowId, change: impl FnOnce(&mut RateWindow)) {
        match &id {
            WindowId::Limit(gate) => {
                let Some(window) = self.limits.get_mut(gate).and_then(|limit| limit.window.as_mut()) else {
                    return;
                };
                change(window);
                // The last start is reserved for the first in line, so others are blocked one start earlier.
                let due = window.expiries().next().filter(|_| !window.has(2));
                relist(&mut self.rates.renewals, id, &mut window.renewal, due);
                self.unsettle();
            }
            WindowId::Key { key, rate } => {
                let Some(window) = self.rates.of_keys.get_mut(&(*key, *rate)) else { return };
                change(window);
                self.recheck_key(*key, Some(*rate));
            }
        }
    }

    /// Updates the renewal of a key's window, and drops the window if it is empty.
    pub(super) fn schedule_renewal(&mut self, key: Key, rate: Rate) {
        let Some(window) = self.rates.of_keys.get_mut(&(key, rate)) else { return };
        let due = if !window.has(1) && self.keys.is_awaited(key, rate) {
            window.expiries().next()
        } else {
            let next_sweep = |at: Timestamp| (at.0 / SWEEP_INTERVAL_MS + 1).saturating_mul(SWEEP_INTERVAL_MS);
            window.expiries().next_back().map(next_sweep).map(Timestamp)
        };
        relist(&mut self.rates.renewals, WindowId::Key { key, rate }, &mut window.renewal, due);
        if due.is_none() {
            self.rates.of_keys.remove(&(key, rate));
        }
    }

    pub(super) fn change_windows(&mut self, change: impl Fn(&mut RateWindow)) {
        let limits = self.limits.keys().cloned().map(WindowId::Limit);
        let keys = self.rates.of_keys.keys().map(|(key, rate)| WindowId::Key { key: *key, rate: *rate });
        for id in Vec::from_iter(limits.chain(keys)) {
            self.change_window(id, &change);
        }
    }
}

impl Queue {
    /// When the next rate must be renewed. Any command from that time on does it.
    #[must_use]
    pub fn next_renewal(&self) -> Option<Timestamp> {
        self.renewals.first().map(|(due, _)| *due)
    }

    /// A bounded number of tenants whose rates must be renewed.
    pub(crate) fn due_renewals(&self, at: Timestamp) -> Vec<TenantId> {
        let due = self.renewals.iter().take_while(|(due, _)| *due <= at);
        due.take(RENEWALS_PER_ROUND_MAX).map(|(_, tenant)| *tenant).collect()
    }

    pub(crate) fn renew_rates(&mut self, tenant: TenantId, at: Timestamp) {
        self.change(tenant, |tenant_queue| {
            for _ in 0..WINDOWS_PER_RENEWAL_MAX {
                let first = tenant_queue.rates.renewals.first().filter(|(due, _)| *due <= at);
                let Some((_, id)) = first.cloned() else { break };
                tenant_queue.change_window(id, |window| window.expire(at));
            }
        });
    }

    pub(crate) fn set_rate(&mut self, tenant: TenantId, gate: &ConcurrencyLimit, rate: Option<Rate>) {
        self.change(tenant, |tenant_queue| tenant_queue.set_rate(gate, rate));
    }

    pub(super) fn change_all_windows(&mut self, change: impl Fn(&mut RateWindow)) {
        for tenant in Vec::from_iter(self.tenants.keys().copied()) {
            self.change(tenant, |tenant_queue| tenant_queue.change_windows(&change));
        }
    }

    pub(super) fn key_windows(&self) -> Vec<KeyWindow> {
        let all = self.tenants.iter().flat_map(|(tenant, tenant_queue)| {
            let windows = tenant_queue.rates.of_keys.iter();
            windows.map(|((key, _), window)| KeyWindow { tenant: *tenant, key: *key, window: window.clone() })
        });
        all.collect()
    }

    /// Adds the windows of keys, and lists the renewals of all windows.
    pub(super) fn restore_windows(&mut self, windows: Vec<KeyWindow>) {
        for KeyWindow { tenant, key, window } in windows {
            self.tenants.entry(tenant).or_default().rates.of_keys.insert((key, window.rate), window);
        }
        self.change_all_windows(|window| window.renewal = None);
    }
}

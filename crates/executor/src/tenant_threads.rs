//! Lets tenants take turns at work with several stages, and passes the long computations of attempts to the pool.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use escapement_actors::pool::{self, Lane, Pool};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

static TURNS: TenantShares = TenantShares::new();

/// A semaphore for each tenant that has work.
pub(crate) struct TenantShares(Mutex<BTreeMap<String, Weak<Semaphore>>>);

impl TenantShares {
    pub(crate) const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    pub(crate) fn of(&self, tenant: &str, permits: usize) -> Arc<Semaphore> {
        let mut shares = self.0.lock();
        shares.get(tenant).and_then(Weak::upgrade).unwrap_or_else(|| {
            shares.retain(|_, share| share.strong_count() > 0);
            let share = Arc::new(Semaphore::new(permits));
            shares.insert(tenant.to_owned(), Arc::downgrade(&share));
            share
        })
    }
}

/// Waits for a tenant's turn at one kind of work that has several stages. A tenant has as many turns as threads.
#[escapement_boxed::boxed]
pub async fn turn_for_tenant(tenant: &str, kind: u8) -> Option<OwnedSemaphorePermit> {
    let turns = TURNS.of(&format!("{kind}/{tenant}"), pool::threads_per_tenant());
    // Each holder of a turn, and each caller that waits for one, has a reference.
    if Arc::strong_count(&turns) > pool::threads_per_tenant() + pool::WAITING_MAX {
        pool::refuse().await;
    }
    turns.acquire_owned().await.ok()
}

/// Runs `work` in the pool, after the tenant's earlier reads. Dropping the future does not stop work that has begun.
pub(crate) async fn run_for_tenant<T: Send + 'static>(
    tenant: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    Pool::Threads.run(Lane::Reading, tenant, work).await
}

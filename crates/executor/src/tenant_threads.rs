//! Runs long computations on user input off the threads that tenants share.
//!
//! Invariant: a tenant occupies at most a quarter of the processors, or one, however much work it submits.

use std::collections::BTreeMap;
use std::num::NonZero;
use std::sync::{Arc, LazyLock, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

static THREADS_PER_TENANT: LazyLock<usize> =
    LazyLock::new(|| (std::thread::available_parallelism().map_or(1, NonZero::get) / 4).max(1));
static THREADS: TenantShares = TenantShares::new();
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
    TURNS.of(&format!("{kind}/{tenant}"), *THREADS_PER_TENANT).acquire_owned().await.ok()
}

/// Runs `work` on another thread, after the tenant's earlier work. Dropping the future does not stop work that has begun.
pub async fn run_for_tenant<T: Send + 'static>(tenant: &str, work: impl FnOnce() -> T + Send + 'static) -> T {
    let (sender, outcome) = tokio::sync::oneshot::channel();
    // Boxed, so that the runtime's task is compiled once.
    submit(tenant, Box::new(move || drop(sender.send(work())))).await;
    match outcome.await {
        Ok(outcome) => outcome,
        // The runtime is shutting down, and is about to drop this future.
        Err(_) => std::future::pending().await,
    }
}

#[escapement_boxed::boxed]
#[expect(clippy::disallowed_methods, reason = "this is the adapter for blocking work")]
async fn submit(tenant: &str, work: Box<dyn FnOnce() + Send>) {
    let permit = THREADS.of(tenant, *THREADS_PER_TENANT).acquire_owned().await;
    let done = tokio::task::spawn_blocking(move || {
        work();
        drop(permit);
    });
    if let Err(error) = done.await
        && error.is_panic()
    {
        std::panic::resume_unwind(error.into_panic());
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_tenant_that_fills_its_share_delays_only_itself() {
        let barrier = Arc::new(std::sync::Barrier::new(*THREADS_PER_TENANT + 1));
        let mut blocked = Vec::new();
        for _ in 0..*THREADS_PER_TENANT {
            let barrier = barrier.clone();
            let mut work = Box::pin(run_for_tenant("busy", move || barrier.wait()));
            assert!((&mut work).now_or_never().is_none());
            blocked.push(work);
        }
        let (sender, started) = std::sync::mpsc::channel();
        let mut queued = Box::pin(run_for_tenant("busy", move || sender.send(())));
        assert!((&mut queued).now_or_never().is_none());
        assert_eq!(run_for_tenant("other", || 7).await, 7);
        assert!(started.try_recv().is_err(), "it waits for the tenant's earlier work");
        barrier.wait();
        futures::future::join_all(blocked).await;
        assert_eq!(queued.await, Ok(()));
    }
}

//! Wakes workers that are waiting for work in a queue.
//!
//! Ten thousand may wait, each costing one wait list entry under the worker's name. An applied entry wakes at
//! most as many as there are available executions, plus one if concurrency limits block work and no worker is
//! known to wait for it. Other wait lists are not visited. A wake-up is a hint, not a grant: the log decides
//! which worker gets an execution. Does not contain: the log, clocks, or timeouts.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Weak};

use escapement_domain::state::ClusterState;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::local_replica::LocalReplica;

/// A queue, by tenant name and queue name.
pub(crate) type QueueKey = (Arc<str>, Arc<str>);

/// The waiters of one queue, by arrival number.
type WaitList = BTreeMap<u64, Waiter>;

struct Waiter {
    worker: Arc<str>,
    waker: oneshot::Sender<()>,
}

#[derive(Default)]
struct WaitLists(Mutex<Waiting>);

/// Invariant: a waiter that has left is in no list, and no list is empty.
#[derive(Default)]
struct Waiting {
    rows: BTreeMap<QueueKey, WaitList>,
    arrivals: u64,
}

/// The workers waiting on this node for work in queues. Cheap to clone.
#[derive(Clone)]
pub struct QueueWatch(Arc<WaitLists>);

impl fmt::Debug for QueueWatch {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("QueueWatch").field("queues", &self.0.0.lock().rows.len()).finish()
    }
}

impl QueueWatch {
    /// Starts watching the state on the current `LocalSet`.
    #[must_use]
    pub fn start(replica: &Arc<LocalReplica>) -> Self {
        let watch = Self(Arc::default());
        let rows = Arc::downgrade(&watch.0);
        let machine_of_task = Arc::downgrade(replica);
        let mut applied = replica.subscribe_to(|_| true);
        crate::concurrency::spawn_local(async move {
            while applied.recv().await.is_some() {
                let Some(()) = wake_waiters(&rows, &machine_of_task) else { return };
            }
        });
        watch
    }

    /// Joins a queue's wait list. Check the queue only after joining, or a wake-up may be missed.
    #[must_use]
    pub fn join(&self, tenant: &str, queue: &Arc<str>, worker: &Arc<str>) -> Ticket {
        let key: QueueKey = (tenant.into(), queue.clone());
        let (waker, woken) = oneshot::channel();
        let waiter = Waiter { worker: worker.clone(), waker };
        let mut waiting = self.0.0.lock();
        waiting.arrivals += 1;
        let number = waiting.arrivals;
        waiting.rows.entry(key.clone()).or_default().insert(number, waiter);
        Ticket { key, number, woken, has_unused_wakeup: false, rows: self.0.clone() }
    }

    /// Wakes the first waiter of a queue, for work that is about to arrive. Returns whether there was one.
    pub(crate) fn wake_one(&self, key: &QueueKey) -> bool {
        let has_waiter = self.0.0.lock().rows.contains_key(key);
        self.0.change(key, |row| wake_first(row, 1));
        has_waiter
    }

    /// Returns the workers that are waiting on this node for one queue, once for each request.
    #[must_use]
    pub fn waiting_for(&self, tenant: &str, queue: &str) -> Vec<Arc<str>> {
        let waiting = self.0.0.lock();
        let Some(row) = waiting.rows.get(&(tenant.into(), queue.into())) else { return Vec::new() };
        row.values().map(|waiter| waiter.worker.clone()).collect()
    }

    /// Returns a tenant's workers that are waiting on this node, for any queue.
    #[must_use]
    pub fn waiting(&self, tenant: &str) -> BTreeSet<Arc<str>> {
        let waiting = self.0.0.lock();
        let rows = waiting.rows.iter().filter(|((of, _), _)| **of == *tenant);
        rows.flat_map(|(_, row)| row.values().map(|waiter| waiter.worker.clone())).collect()
    }
}

/// Wakes as many waiters as there are available executions. Returns `None` if the watch was dropped.
fn wake_waiters(rows: &Weak<WaitLists>, replica: &Weak<LocalReplica>) -> Option<()> {
    let rows = rows.upgrade()?;
    let replica = replica.upgrade()?;
    if !rows.0.lock().rows.is_empty() {
        replica.read(|state| rows.wake(state));
    }
    Some(())
}

impl WaitLists {
    fn wake(&self, state: &ClusterState) {
        let rows = &mut self.0.lock().rows;
        let queues = state.queue();
        // Iterate the smaller side: there may be thousands of queues with workers and no work, or the
        // reverse.
        let mut candidates: Vec<QueueKey> = if queues.runnable_queues().len() + queues.blocked_queues().len()
            < rows.len()
        {
            let key =
                |(tenant, queue): (_, &Arc<str>)| Some((state.tenant_name(tenant)?.clone(), queue.clone()));
            queues.runnable_queues().chain(queues.blocked_queues()).filter_map(key).collect()
        } else {
            rows.keys().cloned().collect()
        };
        candidates.sort_unstable();
        candidates.dedup();
        for key in candidates {
            let Some(row) = rows.get_mut(&key) else { continue };
            let (tenant, queue) = &key;
            let Some(number) = state.tenant_number(tenant) else { continue };
            // If limits block all work, wake one worker so that it registers its demand.
            let count =
                queues.waiting_in(number, queue).max(usize::from(queues.is_unattended(number, queue)));
            let unavailable = if count > 0 { state.unavailable_workers(number, queue) } else { 0 };
            wake_first(row, count + unavailable);
            if row.is_empty() {
                rows.remove(&key);
            }
        }
    }

    /// Modifies a wait list if it exists, and removes it if it becomes empty.
    fn change(&self, key: &QueueKey, change: impl FnOnce(&mut WaitList)) {
        let mut waiting = self.0.lock();
        let Some(row) = waiting.rows.get_mut(key) else { return };
        change(row);
        if row.is_empty() {
            waiting.rows.remove(key);
        }
    }
}

fn wake_first(row: &mut WaitList, mut count: usize) {
    while count > 0
        && let Some((_, waiter)) = row.pop_first()
    {
        count -= usize::from(waiter.waker.send(()).is_ok());
    }
}

/// An entry in a queue's wait list. If it is dropped after a wake-up but before being served, the next waiter
/// is woken.
pub struct Ticket {
    key: QueueKey,
    number: u64,
    woken: oneshot::Receiver<()>,
    /// Woken, but not yet served.
    has_unused_wakeup: bool,
    rows: Arc<WaitLists>,
}

impl fmt::Debug for Ticket {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Ticket").field("key", &self.key).finish_non_exhaustive()
    }
}

impl Ticket {
    /// Resolves when work is available.
    pub async fn woken(&mut self) {
        // An error means the watch was dropped at shutdown, which the next request will report.
        let _ = (&mut self.woken).await;
        self.has_unused_wakeup = true;
    }

    /// Marks the wake-up as consumed: the worker's request got a response.
    pub fn served(&mut self) {
        self.has_unused_wakeup = false;
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let Self { key, number, woken, has_unused_wakeup, rows } = self;
        rows.change(key, |row| {
            row.remove(number);
            if *has_unused_wakeup || woken.try_recv().is_ok() {
                wake_first(row, 1);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    fn watch() -> (QueueWatch, QueueKey) {
        (QueueWatch(Arc::default()), ("acme".into(), "suites".into()))
    }

    fn join(watch: &QueueWatch, queue: &Arc<str>) -> Ticket {
        watch.join("acme", queue, &"w".into())
    }

    #[test]
    fn no_more_waiters_are_woken_than_there_is_work() {
        let (watch, key) = watch();
        let mut tickets: Vec<Ticket> = (0..3).map(|_| join(&watch, &key.1)).collect();
        watch.0.change(&key, |row| wake_first(row, 1));
        let woken = tickets.iter_mut().map(|ticket| ticket.woken().now_or_never().is_some());
        assert_eq!(woken.collect::<Vec<_>>(), [true, false, false], "in arrival order");
    }

    #[test]
    fn a_woken_waiter_that_leaves_wakes_the_next() {
        let (watch, key) = watch();
        let first = join(&watch, &key.1);
        let mut second = join(&watch, &key.1);
        watch.0.change(&key, |row| wake_first(row, 1));
        assert!(second.woken().now_or_never().is_none());
        drop(first);
        assert!(second.woken().now_or_never().is_some());
    }

    #[test]
    fn waiters_that_leave_are_removed_from_every_queue() {
        let (watch, key) = watch();
        for number in 0..1_000 {
            drop(join(&watch, &format!("queue-{number}").into()));
            drop(join(&watch, &key.1));
        }
        let first = join(&watch, &key.1);
        let _second = join(&watch, &key.1);
        drop(first);
        let rows: Vec<(QueueKey, usize)> =
            watch.0.0.lock().rows.iter().map(|(key, row)| (key.clone(), row.len())).collect();
        assert_eq!(rows, [(key, 1)]);
    }

    #[test]
    fn waiting_workers_are_listed_per_tenant() {
        let (watch, key) = watch();
        let first = watch.join("acme", &key.1, &"w1".into());
        let _same = watch.join("acme", &"other".into(), &"w1".into());
        let _second = watch.join("acme", &key.1, &"w2".into());
        let _other_tenant = watch.join("globex", &key.1, &"w3".into());
        drop(first);
        let waiting: Vec<Arc<str>> = watch.waiting("acme").into_iter().collect();
        assert_eq!(waiting, ["w1".into(), "w2".into()]);
    }
}

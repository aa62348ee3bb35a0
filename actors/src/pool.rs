//! The threads for work that grows with a user's input: planning, compiling, parsing and large reads.
//!
//! The threads that serve all tenants pass such work here, one piece at a time. See `docs/decisions/0043-one-pool-for-user-input.md`.
//!
//! Invariants: a tenant occupies at most a quarter of a lane's threads; tenants take turns at the free ones; a request is refused
//! only before it has submitted a command.

use std::any::Any;
use std::cell::Cell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::num::NonZero;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::task::Poll;

use escapement_boxed::boxed;
use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;

/// The pieces of one tenant that may wait in a lane before its requests are refused.
pub const WAITING_MAX: usize = 256;
/// A lane has at least this many threads, so that one tenant cannot fill it.
const TENANTS_PER_LANE: usize = 4;

static LANE_THREADS: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, NonZero::get).max(TENANTS_PER_LANE));
static LANES: [Mutex<LaneQueue>; 3] = [const { Mutex::new(LaneQueue::new()) }; 3];
/// It only starts the threads, and ends the idle ones. The runtime of an HTTP worker has one such thread for all tenants.
static THREADS: LazyLock<Runtime> = LazyLock::new(|| {
    Builder::new_current_thread()
        .thread_name("pool")
        .build()
        .expect("a runtime without drivers needs no resources")
});

tokio::task_local! {
    /// Any code below a handler may use the pool, so this cannot be an argument.
    static REQUEST: Cell<RequestState>;
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RequestState {
    Refusable,
    Refused,
    /// It may have changed something, so it must get its real response.
    Submitted,
}

/// A kind of work. Each has its own threads, so that a tenant's fires never wait for its reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// The leader's planning of occurrences.
    Planning,
    /// Work on one definition, schedule or set of values, for which a client waits.
    Checking,
    /// Reading history or files.
    Reading,
}

/// Where a node runs work that grows with a user's input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pool {
    /// On the caller's thread, at once. The simulator has no other thread.
    Inline,
    /// On the threads of this process's pool.
    Threads,
}

impl Pool {
    /// Runs `work` in its tenant's turn. Dropping the future cancels it, unless it has begun.
    pub async fn run<T: Send + 'static>(
        self,
        lane: Lane,
        tenant: &str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        if self == Self::Inline {
            return work();
        }

        let outcome = run_erased(lane, tenant, Box::new(move || -> Erased { Box::new(work()) })).await;
        let Ok(outcome) = outcome.downcast::<T>() else { unreachable!("the work returns a `T`") };
        *outcome
    }
}

/// The result of some work, without its type, so that the channel for it is compiled once.
type Erased = Box<dyn Any + Send>;

async fn run_erased(lane: Lane, tenant: &str, work: Box<dyn FnOnce() -> Erased + Send>) -> Erased {
    let (sender, outcome) = oneshot::channel();
    let piece = move || {
        if !sender.is_closed() {
            drop(sender.send(catch_unwind(AssertUnwindSafe(work))));
        }
    };
    submit(lane, tenant, Box::new(piece)).await;
    match outcome.await {
        Ok(Ok(outcome)) => outcome,
        Ok(Err(panic)) => resume_unwind(panic),
        Err(_) => unreachable!("the pool runs every piece for which somebody waits"),
    }
}

/// The threads that one tenant may occupy in a lane.
#[must_use]
pub fn threads_per_tenant() -> usize {
    *LANE_THREADS / TENANTS_PER_LANE
}

/// Serves a request, or drops it and returns `None` as soon as it is [refused](refuse).
pub fn unless_refused<F: Future + Unpin>(mut request: F) -> impl Future<Output = Option<F::Output>> {
    let serving = poll_fn(move |context| match Pin::new(&mut request).poll(context) {
        Poll::Pending if REQUEST.with(Cell::get) == RequestState::Refused => Poll::Ready(None),
        polled => polled.map(Some),
    });
    REQUEST.scope(Cell::new(RequestState::Refusable), serving)
}

/// Ends the current request, because its tenant has too much work waiting. It returns if there is no request, or one that has
/// submitted a command; such work must wait.
pub async fn refuse() {
    poll_fn(|context| {
        if !REQUEST.try_with(Cell::get).is_ok_and(|state| state != RequestState::Submitted) {
            return Poll::Ready(());
        }
        REQUEST.with(|state| state.set(RequestState::Refused));
        // Another branch of the request may still submit a command in this poll.
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Notes that the current request, if there is one, submits a command.
pub fn forbid_refusal() {
    let _ = REQUEST.try_with(|state| state.set(RequestState::Submitted));
}

type Piece = Box<dyn FnOnce() + Send>;

#[boxed]
async fn submit(lane: Lane, tenant: &str, piece: Piece) {
    let queue = &LANES[lane as usize];
    if queue.lock().waiting(tenant) >= WAITING_MAX {
        refuse().await;
    }
    enqueue(queue, tenant, piece);
}

fn enqueue(queue: &'static Mutex<LaneQueue>, tenant: &str, piece: Piece) {
    let mut next = queue.lock().add(tenant, piece, *LANE_THREADS);
    if next.is_some() {
        THREADS.spawn_blocking(move || {
            while let Some((tenant, piece)) = next {
                piece();
                next = queue.lock().finish(&tenant, *LANE_THREADS);
            }
        });
    }
}

/// The work of a lane. Each change lets at most one piece begin, and returns that with its tenant.
struct LaneQueue {
    /// The tenants that have work, in the order of their next turns.
    tenants: VecDeque<TenantQueue>,
    running: usize,
}

struct TenantQueue {
    name: Arc<str>,
    waiting: VecDeque<Piece>,
    running: usize,
}

impl LaneQueue {
    const fn new() -> Self {
        Self { tenants: VecDeque::new(), running: 0 }
    }

    fn position(&self, tenant: &str) -> Option<usize> {
        self.tenants.iter().position(|queue| *queue.name == *tenant)
    }

    fn waiting(&self, tenant: &str) -> usize {
        self.position(tenant).map_or(0, |position| self.tenants[position].waiting.len())
    }

    fn add(&mut self, tenant: &str, piece: Piece, threads: usize) -> Option<(Arc<str>, Piece)> {
        match self.position(tenant) {
            Some(position) => self.tenants[position].waiting.push_back(piece),
            None => self.tenants.push_back(TenantQueue {
                name: tenant.into(),
                waiting: VecDeque::from([piece]),
                running: 0,
            }),
        }
        self.begin(threads)
    }

    fn finish(&mut self, tenant: &str, threads: usize) -> Option<(Arc<str>, Piece)> {
        self.running -= 1;
        let mut queue = self.position(tenant).and_then(|position| self.tenants.remove(position))?;
        queue.running -= 1;
        // It goes behind the tenants that have arrived meanwhile.
        if queue.running > 0 || !queue.waiting.is_empty() {
            self.tenants.push_back(queue);
        }
        self.begin(threads)
    }

    fn begin(&mut self, threads: usize) -> Option<(Arc<str>, Piece)> {
        if self.running >= threads {
            return None;
        }
        let may_begin =
            |queue: &TenantQueue| !queue.waiting.is_empty() && queue.running < threads / TENANTS_PER_LANE;
        let position = self.tenants.iter().position(may_begin)?;

        let mut queue = self.tenants.remove(position)?;
        let begun = queue.waiting.pop_front().map(|piece| (queue.name.clone(), piece));
        queue.running += 1;
        self.running += 1;
        self.tenants.push_back(queue);
        begun
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use futures::FutureExt as _;
    use futures::future::{BoxFuture, join_all};

    use super::*;

    /// Submits pieces until the tenant may have no more. The first ones block its threads until the barrier opens.
    fn fill(tenant: &'static str) -> (Arc<Barrier>, Vec<BoxFuture<'static, ()>>) {
        let barrier = Arc::new(Barrier::new(threads_per_tenant() + 1));
        let submitted = (0..threads_per_tenant() + WAITING_MAX).map(|number| {
            let blocking = (number < threads_per_tenant()).then(|| barrier.clone());
            let work = move || blocking.iter().for_each(|barrier| _ = barrier.wait());
            let mut piece = Pool::Threads.run(Lane::Reading, tenant, work).boxed();
            assert!((&mut piece).now_or_never().is_none());
            piece
        });
        let submitted = submitted.collect();
        (barrier, submitted)
    }

    #[test]
    fn a_lane_is_bounded_and_its_tenants_take_turns() {
        let mut lane = LaneQueue::new();
        let mut add = |tenant: &str| lane.add(tenant, Box::new(|| ()), 4).is_some();
        assert_eq!(
            ["a", "a", "a", "b", "c", "d", "e"].map(&mut add),
            [true, false, false, true, true, true, false]
        );

        let mut finish =
            |tenant: &str| lane.finish(tenant, 4).map(|(next, _)| next.to_string()).unwrap_or_default();
        assert_eq!(["a", "b", "c", "a", "a", "d", "e"].map(&mut finish), ["e", "a", "", "a", "", "", ""]);
        assert!(lane.tenants.is_empty() && lane.running == 0);
    }

    #[tokio::test]
    async fn a_tenant_that_fills_its_share_delays_only_its_own_work_in_that_lane() {
        let (barrier, submitted) = fill("busy");
        assert_eq!(Pool::Threads.run(Lane::Reading, "other", || 7).await, 7);
        assert_eq!(Pool::Threads.run(Lane::Planning, "busy", || 8).await, 8);
        barrier.wait();
        join_all(submitted).await;
    }

    #[tokio::test]
    async fn a_request_behind_too_much_work_is_refused_unless_it_has_submitted_a_command() {
        let (barrier, submitted) = fill("refused");
        let read = || Pool::Threads.run(Lane::Reading, "refused", || 7);
        assert_eq!(unless_refused(read().boxed()).now_or_never(), Some(None));

        let write = async {
            forbid_refusal();
            read().await
        };
        let mut write = Box::pin(unless_refused(Box::pin(write)));
        assert_eq!((&mut write).now_or_never(), None);
        barrier.wait();
        assert_eq!(write.await, Some(7));
        join_all(submitted).await;
    }

    #[tokio::test]
    async fn a_panic_reaches_the_caller_and_frees_the_thread() {
        for _ in 0..=threads_per_tenant() {
            let panicking = Pool::Threads.run(Lane::Checking, "broken", || -> u8 { panic!("a bug") });
            assert!(AssertUnwindSafe(panicking).catch_unwind().await.is_err());
        }
    }
}

//! One running attempt: a task that lives as long as the work does.
//!
//! It runs the executor, is the backstop for an executor that ends neither at its time-out nor when it is told to, and
//! tells its dispatcher how it ended. It hangs on a [`Leash`]: when that is dropped, the attempt is killed and says nothing.
//! Invariant: whoever holds the leash hears exactly one end, even if the executor panics. Absent on purpose: starting
//! the work again, leases, and the log.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::ports::{AttemptEnd, AttemptOrder, Executor, Finished, OutputSink};

/// How long after its time-out an executor may still take to end by itself.
pub const TIMEOUT_GRACE: Duration = Duration::from_secs(15);
/// How long after it was told to stop an executor may still take to end by itself.
pub const CANCEL_GRACE: Duration = Duration::from_secs(30);

/// What an attempt needs.
pub struct AttemptParts {
    /// What to do.
    pub order: Box<AttemptOrder>,
    /// Who does it.
    pub executor: Arc<dyn Executor>,
    /// Takes what it writes.
    pub output: Arc<dyn OutputSink>,
    /// Called once with the end; `None` when the attempt died without one.
    pub ended: Box<dyn FnOnce(Option<Finished>)>,
}

impl fmt::Debug for AttemptParts {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("AttemptParts").field("order", &self.order).finish_non_exhaustive()
    }
}

/// Holds a running attempt: dropping it kills the attempt at once.
pub struct Leash {
    cancel: CancellationToken,
    _hold: oneshot::Sender<()>,
}

impl fmt::Debug for Leash {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Leash")
    }
}

impl Leash {
    /// Tells the attempt to stop: first politely, and after [`CANCEL_GRACE`] not.
    pub fn cancel(&self) {
        self.cancel.cancel();
    }
}

/// Starts an attempt in the `LocalSet` around the caller.
#[must_use]
pub fn start(parts: AttemptParts) -> Leash {
    let (hold, held) = oneshot::channel();
    let AttemptParts { order, executor, output, ended } = parts;
    let (cancel, mut end) = (CancellationToken::new(), EndGuard(Some(ended)));
    let leash = Leash { cancel: cancel.clone(), _hold: hold };
    let (timeout, limit) = (order.timeout, Duration::from(order.timeout) + TIMEOUT_GRACE);
    tokio::task::spawn_local(async move {
        // Whatever still runs is killed when this is dropped, after the end was said.
        let mut run = executor.run(*order, output, cancel.clone());
        let ignored = async {
            cancel.cancelled().await;
            sleep(CANCEL_GRACE).await;
        };
        tokio::select! {
            biased;
            _ = held => {
                end.keep_silent();
                cancel.cancel();
            }
            finished = &mut run => end.say(finished),
            () = sleep(limit) => end.say(AttemptEnd::overran(timeout).into()),
            () = ignored => end.say(AttemptEnd::Cancelled.into()),
        }
    });
    leash
}

/// Says how it ended, or that it died.
struct EndGuard(Option<Box<dyn FnOnce(Option<Finished>)>>);

impl EndGuard {
    fn say(&mut self, finished: Finished) {
        if let Some(ended) = self.0.take() {
            ended(Some(finished));
        }
    }

    fn keep_silent(&mut self) {
        self.0 = None;
    }
}

impl Drop for EndGuard {
    fn drop(&mut self) {
        if let Some(ended) = self.0.take() {
            ended(None);
        }
    }
}

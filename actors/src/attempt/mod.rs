//! One running attempt, as a Tokio task.
//!
//! It runs the executor, stops an executor that ignores its timeout or a cancellation, and reports the
//! outcome to the dispatcher. Dropping the [`AttemptHandle`] kills the attempt without a report. Invariant: the
//! holder of the handle receives exactly one outcome, even if the executor panics. Does not contain: retries,
//! leases, or the log.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use escapement_domain::tasks::action::Action;
use tokio::sync::oneshot;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::ports::{AttemptEnd, AttemptOrder, Executor, Finished, OutputSink};

/// Time an executor has to exit after its timeout.
pub(crate) const TIMEOUT_GRACE: Duration = Duration::from_secs(15);
/// Time an executor has to exit after cancellation.
pub(crate) const CANCEL_GRACE: Duration = Duration::from_secs(30);
/// Longer than any process runs, and short enough to add to.
const NEVER: Duration = Duration::from_secs(100 * 365 * 86_400);

/// Dependencies of an attempt.
pub struct AttemptDependencies {
    /// The work to do.
    pub order: Box<AttemptOrder>,
    /// The executor that runs it.
    pub executor: Arc<dyn Executor>,
    /// Receives the attempt's output.
    pub output: Arc<dyn OutputSink>,
    /// Called once with the outcome, or with `None` if the attempt died without one.
    pub ended: Box<dyn FnOnce(Option<Finished>)>,
}

impl fmt::Debug for AttemptDependencies {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("AttemptParts").field("order", &self.order).finish_non_exhaustive()
    }
}

/// Handle of a running attempt. Dropping it kills the attempt immediately.
pub struct AttemptHandle {
    cancel: CancellationToken,
    _hold: oneshot::Sender<()>,
}

impl fmt::Debug for AttemptHandle {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("AttemptHandle")
    }
}

impl AttemptHandle {
    /// Cancels the attempt: gracefully first, forcibly after [`CANCEL_GRACE`].
    pub fn cancel(&self) {
        self.cancel.cancel();
    }
}

/// Starts an attempt on the current `LocalSet`.
#[must_use]
pub fn start(dependencies: AttemptDependencies) -> AttemptHandle {
    let (hold, held) = oneshot::channel();
    let AttemptDependencies { order, executor, output, ended } = dependencies;
    let cancel = CancellationToken::new();
    let mut end = EndGuard(Some(ended));
    let handle = AttemptHandle { cancel: cancel.clone(), _hold: hold };
    let timeout = order.timeout;
    // Abandoning a container would not stop it, so its executor alone decides when it has ended.
    let own_grace = match &order.action {
        Action::Container(..) => NEVER,
        action => action.kill_grace().map_or(Duration::ZERO, Duration::from),
    };
    let limit = Duration::from(order.timeout) + own_grace + TIMEOUT_GRACE;
    tokio::task::spawn_local(async move {
        // Dropping this, after the outcome is reported, kills anything still running.
        let mut run = executor.run(*order, output, cancel.clone());
        let ignored = async {
            cancel.cancelled().await;
            sleep(own_grace + CANCEL_GRACE).await;
        };
        tokio::select! {
            biased;
            _ = held => {
                end.disarm();
                cancel.cancel();
            }
            finished = &mut run => end.report(finished),
            () = sleep(limit) => end.report(AttemptEnd::overran(timeout).into()),
            () = ignored => end.report(AttemptEnd::Cancelled.into()),
        }
    });
    handle
}

/// Reports the outcome, or on drop that the attempt died.
struct EndGuard(Option<Box<dyn FnOnce(Option<Finished>)>>);

impl EndGuard {
    fn report(&mut self, finished: Finished) {
        if let Some(ended) = self.0.take() {
            ended(Some(finished));
        }
    }

    fn disarm(&mut self) {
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

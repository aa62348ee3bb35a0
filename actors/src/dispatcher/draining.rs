//! Draining a worker: running attempts may finish until a deadline, and the rest are handed back.
//!
//! Invariant: the caller of a drain is always notified of its end, even if the reports cannot be delivered.
//! Does not contain: rejecting grants. Attempts granted before the drain reaches the log start normally.

use std::time::Duration;

use actix::{Context, Handler, Message};
use escapement_base::timestamp::Span;
use escapement_domain::placement::Condition;
use tokio::sync::oneshot;

use super::actor::DispatcherActor;
use crate::ports::AttemptEnd;

/// Time an attempt has to stop after the drain deadline.
const HAND_BACK_GRACE: Duration = Duration::from_secs(5);

/// Stops accepting new work.
pub(super) struct Drain {
    pub(super) deadline: Duration,
    pub(super) done: oneshot::Sender<()>,
}

impl Message for Drain {
    type Result = ();
}

/// A drain in progress.
pub(super) struct Draining {
    /// On the monotonic clock.
    until: Duration,
    /// How long attempts were given.
    timeout: Duration,
    /// The deadline has passed: running attempts are cancelled and no new ones start.
    pub(super) stopped: bool,
    done: Vec<oneshot::Sender<()>>,
}

impl DispatcherActor {
    /// Advances the drain.
    pub(super) fn advance_drain(&mut self, ctx: &mut Context<Self>) {
        let now = self.now();
        let Some(draining) = &mut self.draining else { return };
        if self.retiring {
            // Every attempt is killed already, so only the reports are worth waiting for.
            draining.until = draining.until.min(now);
        }
        if now >= draining.until && !draining.stopped {
            draining.stopped = true;
            let node = self.dependencies.node;
            let at = self.dependencies.clock.now();
            let waited = Span(u64::try_from(draining.timeout.as_millis()).unwrap_or(u64::MAX));
            for running in self.attempts.running.values_mut() {
                running.log(
                    at,
                    format!("node {node} is stopping: the attempt did not finish within {waited} (execution.stop_timeout) and is interrupted"),
                );
                running.handing_back = true;
                running.handle.cancel();
            }
            self.start_pending(ctx);
        }
        let Some(draining) = &self.draining else { return };
        let grace_deadline = draining.until + HAND_BACK_GRACE;
        let until = draining.until;
        if now >= grace_deadline && !self.attempts.running.is_empty() {
            let wall = self.dependencies.clock.now();
            for (execution, running) in std::mem::take(&mut self.attempts.running) {
                self.attempts.record_end(execution, running.token);
                self.outbox.push(running.result(execution, Some(AttemptEnd::Cancelled.into()), wall));
            }
            self.report(ctx);
        }
        let timed_out = now >= until + HAND_BACK_GRACE + 3 * self.dependencies.renew_every;
        if timed_out || self.is_drained() {
            let done =
                self.draining.as_mut().map(|draining| std::mem::take(&mut draining.done)).unwrap_or_default();
            for done in done {
                // The caller may have stopped waiting.
                let _ = done.send(());
            }
        }
    }

    /// Whether nothing runs, everything is reported, and nothing more will be granted.
    fn is_drained(&self) -> bool {
        if !self.attempts.running.is_empty() || self.outbox.len() > 0 {
            return false;
        }
        let key = (self.dependencies.node, self.incarnation);
        self.retiring
            || self.dependencies.replica.read(|state| {
                state.workers().get(&key).map_or(self.lease.safe_until().is_none(), |worker| {
                    worker.condition != Condition::Ready && worker.held.is_empty()
                })
            })
    }
}

impl Handler<Drain> for DispatcherActor {
    type Result = ();

    fn handle(&mut self, Drain { deadline, done }: Drain, ctx: &mut Self::Context) {
        let until = self.now() + deadline;
        match &mut self.draining {
            Some(draining) => {
                draining.until = draining.until.min(until);
                draining.timeout = draining.timeout.min(deadline);
                draining.done.push(done);
            }
            None => {
                self.draining = Some(Draining { until, timeout: deadline, stopped: false, done: vec![done] })
            }
        }
        self.renew_after(Duration::ZERO, ctx);
        self.advance_drain(ctx);
    }
}

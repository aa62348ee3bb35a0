//! The wall clock of an agent's host, by which lent occurrences are due and output is dated.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use escapement_actors::ports::Clock;
use escapement_base::timestamp::Timestamp;

use crate::world::context::SimContext;

/// A clock with a fixed offset from the true time, which may jump. Clones share the jump.
#[derive(Clone)]
pub(super) struct HostClock {
    context: SimContext,
    ahead_ms: i64,
    jump_ms: Arc<AtomicI64>,
}

impl HostClock {
    pub(super) fn new(context: &SimContext, ahead_ms: i64) -> Self {
        Self { context: context.clone(), ahead_ms, jump_ms: Arc::default() }
    }

    pub(super) fn jump(&self, ms: i64) {
        self.jump_ms.store(ms, Ordering::Relaxed);
    }
}

impl Clock for HostClock {
    fn now(&self) -> Timestamp {
        Timestamp(self.context.wall().0 + self.ahead_ms + self.jump_ms.load(Ordering::Relaxed))
    }

    fn monotonic(&self) -> Duration {
        self.context.elapsed()
    }
}

//! The wall clock of an agent's host, by which lent occurrences are due.

use std::time::Duration;

use escapement_actors::ports::Clock;
use escapement_domain::timestamp::Timestamp;

use crate::world::context::SimContext;

/// A clock with a fixed offset from the true time.
pub(super) struct HostClock {
    context: SimContext,
    ahead_ms: i64,
}

impl HostClock {
    pub(super) fn new(context: &SimContext, ahead_ms: i64) -> Self {
        Self { context: context.clone(), ahead_ms }
    }
}

impl Clock for HostClock {
    fn now(&self) -> Timestamp {
        Timestamp(self.context.wall().0 + self.ahead_ms)
    }

    fn monotonic(&self) -> Duration {
        self.context.elapsed()
    }
}

//! Circuit breakers: a target is not called for a while after too many consecutive failures.

use escapement_base::footprint;
use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

/// The circuit breaker of one target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Breaker {
    /// The breaker's state.
    pub state: BreakerState,
    /// Attempts that failed since the last one that succeeded.
    pub failures: u32,
    /// When the state last changed.
    pub changed_at: Timestamp,
    /// The last failure while it was closed, or else its creation time.
    pub failed_at: Timestamp,
}

footprint! {
    Breaker, 64 {
        flat: state, failures, changed_at, failed_at;
    }
}

/// The state of a circuit breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BreakerState {
    /// Calls are allowed.
    Closed,
    /// Calls are blocked.
    Open {
        /// When a probe attempt is allowed; `None` if the breaker was opened manually.
        until: Option<Timestamp>,
    },
    /// One probe attempt at a time is allowed.
    HalfOpen {
        /// The execution of the probe attempt.
        probe: Option<ExecutionId>,
    },
}

impl BreakerState {
    /// The name that the API uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Closed => "closed",
            Self::Open { .. } => "open",
            Self::HalfOpen { .. } => "half_open",
        }
    }
}

impl Breaker {
    pub(super) fn new(at: Timestamp) -> Self {
        Self { state: BreakerState::Closed, failures: 0, changed_at: at, failed_at: at }
    }

    /// Whether an attempt may be granted.
    pub(super) fn admits(&self) -> bool {
        match self.state {
            BreakerState::Closed | BreakerState::HalfOpen { probe: None } => true,
            BreakerState::Open { .. } | BreakerState::HalfOpen { probe: Some(_) } => false,
        }
    }

    /// The eviction key: the lowest is evicted first. Only closed breakers can be evicted.
    pub(super) fn eviction_key(&self) -> Option<(bool, Timestamp)> {
        (self.state == BreakerState::Closed).then_some((self.failures > 0, self.failed_at))
    }
}

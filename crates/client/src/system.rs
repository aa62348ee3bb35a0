//! Clocks and randomness for the CLI, which runs outside any node.
//!
//! Invariant: this is the only file of the CLI and the load generator that gets them from the operating
//! system.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use escapement_actors::ports::Entropy;
use escapement_base::identifier::CommandId;
use escapement_base::timestamp::Timestamp;

/// Returns the wall-clock time.
#[expect(
    clippy::disallowed_methods,
    reason = "a person at a terminal has no Clock port; nothing replicated is made here"
)]
pub fn now() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}

/// A monotonic timer.
#[derive(Clone, Copy, Debug)]
pub struct Stopwatch(Instant);

impl Stopwatch {
    /// Starts measuring.
    #[expect(clippy::disallowed_methods, reason = "a measurement from outside of every node")]
    pub fn start() -> Self {
        Self(Instant::now())
    }

    /// Returns the time since the start.
    pub fn elapsed(self) -> Duration {
        self.0.elapsed()
    }

    /// Returns the time since the start in milliseconds, with their fraction.
    pub fn elapsed_ms(self) -> f64 {
        self.elapsed().as_secs_f64() * 1_000.0
    }
}

/// The operating system's random bits.
#[derive(Clone, Copy, Debug)]
pub struct RandomBits;

impl Entropy for RandomBits {
    fn bits(&self) -> u128 {
        rand::random()
    }
}

/// Returns a new unique id from the current time and random bits.
pub fn fresh_id() -> CommandId {
    CommandId::from_parts(u64::try_from(now().0).unwrap_or(0), RandomBits.bits())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_identifiers_differ() {
        assert_ne!(fresh_id(), fresh_id());
    }
}

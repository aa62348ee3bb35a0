//! Trace and span ids that agree across nodes.
//!
//! They are not random. Each is derived from data in the log, so a node can refer to a span that another node
//! exports.

use escapement_base::identifier::{CommandId, ExecutionId};
use sha2::{Digest as _, Sha256};
use uuid::Uuid;

/// Identifies a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceId(pub u128);

impl TraceId {
    /// The trace id for a correlation id: the same digits if it is a trace id or a UUID, otherwise its hash.
    #[must_use]
    pub fn of(correlation: &str) -> Self {
        let given = Uuid::try_parse(correlation).ok().filter(|id| !id.is_nil());
        Self(given.map_or_else(|| hash_of(&[b"trace", correlation.as_bytes()]).max(1), |id| id.as_u128()))
    }

    /// Returns the W3C `traceparent` for children of a span.
    #[must_use]
    pub fn traceparent(self, span: SpanId) -> String {
        format!("00-{:032x}-{:016x}-01", self.0, span.0)
    }
}

/// Identifies a span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpanId(pub u64);

impl SpanId {
    /// The span of a command's commit.
    #[must_use]
    pub fn of_command(command: CommandId) -> Self {
        Self::hashed(&[b"command", &command.0.to_be_bytes()])
    }

    /// The span of an execution. `attempts` is its attempt count when it was queued: zero, unless it was
    /// reopened.
    #[must_use]
    pub fn of_execution(execution: ExecutionId, attempts: u32) -> Self {
        Self::hashed(&[b"execution", &execution.0.to_be_bytes(), &attempts.to_be_bytes()])
    }

    /// An attempt, from its grant to its end in the log.
    #[must_use]
    pub fn of_attempt(execution: ExecutionId, attempt: u32) -> Self {
        Self::hashed(&[b"attempt", &execution.0.to_be_bytes(), &attempt.to_be_bytes()])
    }

    /// The span of a worker's call or program, which is propagated to the target.
    #[must_use]
    pub fn of_call(execution: ExecutionId, attempt: u32) -> Self {
        Self::hashed(&[b"span", &execution.0.to_be_bytes(), &attempt.to_be_bytes()])
    }

    fn hashed(parts: &[&[u8]]) -> Self {
        // Use the upper half. Zero is an invalid span id.
        Self(((hash_of(parts) >> 64) as u64).max(1))
    }
}

fn hash_of(parts: &[&[u8]]) -> u128 {
    let mut hash = Sha256::new();
    parts.iter().for_each(|part| hash.update(part));
    let mut first = [0; 16];
    first.copy_from_slice(&hash.finalize()[..16]);
    u128::from_be_bytes(first)
}

/// Returns the W3C `traceparent` that an attempt sends to its target. It is deterministic.
#[must_use]
pub fn traceparent(correlation: &str, execution: ExecutionId, attempt: u32) -> String {
    TraceId::of(correlation).traceparent(SpanId::of_call(execution, attempt))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CorrelationId;

    const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

    #[test]
    fn the_traceparent_of_an_attempt_is_deterministic_and_unique() {
        let first = traceparent(TRACE, ExecutionId(7), 1);
        assert_eq!(first, traceparent(TRACE, ExecutionId(7), 1));
        assert!(first.starts_with(&format!("00-{TRACE}-")), "{first}");
        assert_ne!(first, traceparent(TRACE, ExecutionId(7), 2));
        assert_ne!(first, traceparent(TRACE, ExecutionId(8), 1));
        let of_text = traceparent("mine", ExecutionId(7), 1);
        assert!(CorrelationId::from_traceparent(&of_text).is_some(), "{of_text}");
        assert_ne!(of_text, traceparent("yours", ExecutionId(7), 1));
    }

    #[test]
    fn an_execution_of_a_schedule_is_found_by_its_own_id() {
        let execution = ExecutionId(0x0192_a5c3_0000_7000_8000_0000_0000_0001);
        assert_eq!(TraceId::of(&execution.to_string()), TraceId(execution.0));
        assert_ne!(TraceId::of("00000000000000000000000000000000"), TraceId(0));
    }
}

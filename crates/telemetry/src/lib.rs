//! A node's telemetry: logs, metrics, traces and correlation ids.
//!
//! Invariant: telemetry never changes the node's behaviour, and a telemetry failure never fails an operation.

mod agents;
mod correlation;
mod damage;
pub mod keepalive;
mod logging;
mod memory;
mod metrics;
mod monitors;
mod notifications;
mod orderly_stop;
mod problems;
mod queues;
mod trace;

pub use correlation::CorrelationId;
pub use logging::{LogFormat, LoggingError, change_level, check_filter, is_level_overridden, start_logging};
pub use metrics::{ExecutionEnding, HttpLabels, Metrics, SpanOutcome, StatusClass};
pub use orderly_stop::begin_orderly_stop;
pub use trace::{
    AttributeValue, RequestSpan, Span, SpanId, Spans, TraceId, TraceOptions, TraceSpanKind, TracedExecutor,
    TracedLeader, Tracing, trace_executions, traceparent,
};

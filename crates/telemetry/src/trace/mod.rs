//! Distributed tracing, from a request through the log to a target.
//!
//! Emitting a span never blocks: the export queue is bounded, and spans that do not fit are counted and
//! dropped. Without an exporter, no spans are built.

mod calls;
mod commands;
mod executions;
mod ids;
#[cfg(feature = "otlp")]
mod otlp;
mod requests;

use std::borrow::Cow;
use std::time::Duration;

pub use calls::TracedExecutor;
pub use commands::TracedLeader;
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
pub use executions::trace_executions;
pub use ids::{SpanId, TraceId, traceparent};
pub use requests::RequestSpan;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;

use super::metrics::{Metrics, SpanOutcome};

/// Capacity of the export queue.
const QUEUE_CAPACITY: usize = 16_384;

/// A timed operation in a trace.
#[derive(Clone, Debug, PartialEq)]
pub struct Span {
    /// The trace that it belongs to.
    pub trace: TraceId,
    /// Its id within the trace.
    pub id: SpanId,
    /// The span that contains or caused it.
    pub parent: Option<SpanId>,
    /// The operation name, of low cardinality.
    pub name: Cow<'static, str>,
    /// The span kind.
    pub side: TraceSpanKind,
    /// When it began.
    pub began: Timestamp,
    /// Its duration.
    pub took: Duration,
    /// Why it failed, if it did.
    pub error: Option<String>,
    /// Its attributes.
    pub facts: Vec<(&'static str, AttributeValue)>,
}

/// The kind of a span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TraceSpanKind {
    /// Server: handles an incoming request.
    Asked,
    /// Client: makes an outgoing request.
    Asking,
    /// Internal.
    Within,
}

/// The value of an attribute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AttributeValue {
    /// A string.
    Text(String),
    /// An integer.
    Number(i64),
}

impl From<String> for AttributeValue {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl From<&str> for AttributeValue {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<u32> for AttributeValue {
    fn from(number: u32) -> Self {
        Self::Number(number.into())
    }
}

/// Sends spans to the exporter, if there is one. Cloning is cheap.
#[derive(Clone, Default)]
pub struct Spans(Option<(mpsc::Sender<Span>, Metrics)>);

impl std::fmt::Debug for Spans {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("Spans").field(&self.is_enabled()).finish()
    }
}

impl Spans {
    /// Creates a span queue and its receiver.
    #[must_use]
    pub fn queue(metrics: Metrics) -> (Self, mpsc::Receiver<Span>) {
        let (sender, receiver) = mpsc::channel(QUEUE_CAPACITY);
        (Self(Some((sender, metrics))), receiver)
    }

    /// Whether tracing is enabled.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.0.is_some()
    }

    /// Emits a span. `make` is called only if the span can be queued.
    pub fn emit(&self, make: impl FnOnce() -> Span) {
        let Some((sender, metrics)) = &self.0 else { return };
        match sender.try_reserve() {
            Ok(permit) => permit.send(make()),
            Err(TrySendError::Full(())) => metrics.spans(SpanOutcome::Dropped, 1),
            // The node is shutting down.
            Err(TrySendError::Closed(())) => {}
        }
    }
}

/// The trace destination and this node's identity.
#[derive(Clone, Debug)]
pub struct TraceOptions {
    /// The OTLP endpoint. Tracing is disabled without one.
    pub endpoint: Option<String>,
    /// The name of the cluster.
    pub cluster: String,
    /// The node id.
    pub node: u64,
}

/// A running trace export.
#[derive(Debug, Default)]
pub struct Tracing {
    /// Receives the spans.
    pub spans: Spans,
    #[cfg(feature = "otlp")]
    exporter: Option<otlp::Exporter>,
}

impl Tracing {
    /// Starts the exporter, if an endpoint is configured.
    ///
    /// # Errors
    /// A message that says why the exporter cannot start.
    #[cfg(feature = "otlp")]
    pub fn start(options: &TraceOptions, metrics: &Metrics) -> Result<Self, String> {
        let Some(endpoint) = &options.endpoint else { return Ok(Self::default()) };
        let (spans, queue) = Spans::queue(metrics.clone());
        let exporter = otlp::Exporter::start(endpoint, options, queue, metrics.clone())?;
        Ok(Self { spans, exporter: Some(exporter) })
    }

    /// The stub for builds without the exporter.
    ///
    /// # Errors
    /// A message that says so, if an endpoint is configured.
    #[cfg(not(feature = "otlp"))]
    pub fn start(options: &TraceOptions, _: &Metrics) -> Result<Self, String> {
        match options.endpoint {
            Some(_) => Err("this program was built without OpenTelemetry (`--features otlp`)".into()),
            None => Ok(Self::default()),
        }
    }

    /// Flushes the queued spans, with a short timeout.
    #[boxed]
    pub async fn finish(self) {
        #[cfg(feature = "otlp")]
        if let Some(exporter) = self.exporter {
            exporter.finish().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span() -> Span {
        Span {
            trace: TraceId(1),
            id: SpanId(1),
            parent: None,
            name: "test".into(),
            side: TraceSpanKind::Within,
            began: Timestamp(0),
            took: Duration::ZERO,
            error: None,
            facts: Vec::new(),
        }
    }

    #[test]
    fn a_full_queue_drops_and_counts() {
        let metrics = Metrics::new(1);
        let (spans, mut queue) = Spans::queue(metrics.clone());
        (0..QUEUE_CAPACITY + 3).for_each(|_| spans.emit(span));
        assert_eq!(queue.len(), QUEUE_CAPACITY);
        assert!(metrics.encode().contains("escapement_spans_total{fate=\"dropped\"} 3\n"));
        assert_eq!(queue.try_recv(), Ok(span()));
    }

    #[test]
    fn without_an_exporter_no_span_is_made() {
        Spans::default().emit(|| unreachable!("tracing is disabled"));
    }
}

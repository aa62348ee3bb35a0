//! Spans for HTTP requests that write, or that the client traces.

use std::time::Duration;

use escapement_actors::ports::Entropy;
use escapement_base::timestamp::Timestamp;

use super::{AttributeValue, Span, SpanId, Spans, TraceId, TraceSpanKind};
use crate::correlation::{CorrelationId, parent_in};

tokio::task_local! {
    /// The span of the current request.
    static CURRENT_SPAN: SpanId;
}

/// The span of the current request, if it is traced.
pub(super) fn current_span() -> Option<SpanId> {
    CURRENT_SPAN.try_with(|request| *request).ok()
}

/// The span of a request in progress.
#[derive(Debug)]
pub struct RequestSpan {
    span: SpanId,
    parent: Option<SpanId>,
    began: Timestamp,
}

impl RequestSpan {
    /// Starts a request's span, or returns `None` if it is not traced. `changes` says whether the request may
    /// write. A read is traced only if it has a `traceparent`.
    #[must_use]
    pub fn begin(
        spans: &Spans,
        traceparent: Option<&str>,
        changes: bool,
        (entropy, now): (&dyn Entropy, Timestamp),
    ) -> Option<Self> {
        let parent = traceparent.and_then(parent_in).map(SpanId);
        let is_traced = spans.is_enabled() && (changes || parent.is_some());
        is_traced.then(|| Self { span: SpanId((entropy.bits() as u64).max(1)), parent, began: now })
    }

    /// Runs the request's handler, so that its commands become child spans.
    pub async fn during<F: Future>(request: Option<&Self>, work: F) -> F::Output {
        match request {
            Some(request) => CURRENT_SPAN.scope(request.span, work).await,
            None => work.await,
        }
    }

    /// Ends the span with the response status and the duration.
    pub fn end(
        self,
        spans: &Spans,
        correlation: &CorrelationId,
        (method, route): (&'static str, &'static str),
        status: u16,
        duration: Duration,
    ) {
        spans.emit(|| Span {
            trace: TraceId::of(correlation.as_str()),
            id: self.span,
            parent: self.parent,
            name: format!("{method} {route}").into(),
            side: TraceSpanKind::Asked,
            began: self.began,
            took: duration,
            // A client error is not a failure of the server.
            error: (status >= 500).then(|| format!("HTTP {status}")),
            facts: vec![
                ("http.request.method", method.into()),
                ("http.route", route.into()),
                ("http.response.status_code", AttributeValue::Number(status.into())),
                ("escapement.correlation_id", correlation.as_str().into()),
            ],
        });
    }
}

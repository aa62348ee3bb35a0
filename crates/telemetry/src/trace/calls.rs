//! Spans for the work of attempts, and log lines that carry their correlation id.

use std::sync::Arc;
use std::time::Duration;

use escapement_actors::ports::{AttemptEnd, AttemptOrder, Clock, Executor, Finished, OutputSink};
use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::failure::FailureClass;
use escapement_domain::tasks::action::Action;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

use super::{AttributeValue, Span, SpanId, Spans, TraceId, TraceSpanKind};

/// An executor whose attempts are traced.
pub struct TracedExecutor {
    /// The wrapped executor.
    pub executor: Arc<dyn Executor>,
    /// Receives the spans.
    pub spans: Spans,
    /// The clock of this node.
    pub clock: Arc<dyn Clock>,
}

impl std::fmt::Debug for TracedExecutor {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("TracedExecutor")
    }
}

impl Executor for TracedExecutor {
    fn run(
        &self,
        order: AttemptOrder,
        output: Arc<dyn OutputSink>,
        cancel: CancellationToken,
    ) -> BoxFuture<'static, Finished> {
        // HTTP calls log nothing above debug level, and a span adds about 5 % to the cost of a call.
        let is_quiet = matches!(order.action, Action::Http(_)) && !tracing::enabled!(tracing::Level::DEBUG);
        if is_quiet && !self.spans.is_enabled() {
            return self.executor.run(order, output, cancel);
        }
        let lines = tracing::info_span!(
            "attempt",
            correlation_id = order.correlation_id,
            task = %order.task,
            execution = %order.execution,
            attempt = order.attempt
        );
        let call = self.spans.is_enabled().then(|| CallSpan::of(&order, self.clock.now()));
        let spans = self.spans.clone();
        let clock = self.clock.clone();
        let since = self.clock.monotonic();
        let run = self.executor.run(order, output, cancel);
        async move {
            tracing::debug!("attempt started");
            let finished = run.await;
            let error = error_of(&finished.end);
            tracing::debug!(error, "attempt finished");
            if let Some(call) = call {
                spans.emit(|| call.ended(&finished, clock.monotonic().saturating_sub(since)));
            }
            finished
        }
        .instrument(lines)
        .boxed()
    }
}

/// The span data of a running attempt.
struct CallSpan {
    trace: TraceId,
    execution: ExecutionId,
    attempt: u32,
    began: Timestamp,
    name: String,
    side: TraceSpanKind,
    attributes: Vec<(&'static str, AttributeValue)>,
}

impl CallSpan {
    fn of(order: &AttemptOrder, began: Timestamp) -> Self {
        let (name, side, attributes) = match &order.action {
            Action::Http(call) => {
                let host = reqwest::Url::parse(&call.url).ok();
                let host = host.as_ref().and_then(reqwest::Url::host_str).unwrap_or_default();
                let attributes =
                    vec![("http.request.method", (&*call.method).into()), ("server.address", host.into())];
                (call.method.clone(), TraceSpanKind::Asking, attributes)
            }
            Action::Process(program) => (
                "program".into(),
                TraceSpanKind::Within,
                vec![("process.executable.path", (&*program.program).into())],
            ),
            Action::Container(container, _) => (
                "container".into(),
                TraceSpanKind::Within,
                vec![("container.image.name", (&*container.image).into())],
            ),
            Action::Builtin { .. } | Action::Queue { .. } | Action::Workflow { .. } => {
                ("builtin".into(), TraceSpanKind::Within, Vec::new())
            }
        };
        let execution = order.execution;
        let attempt = order.attempt;
        Self { trace: TraceId::of(&order.correlation_id), execution, attempt, began, name, side, attributes }
    }

    fn ended(self, finished: &Finished, duration: Duration) -> Span {
        let Self { trace, execution, attempt, began, name, side, mut attributes } = self;
        if let AttemptEnd::Failed(failure) = &finished.end {
            let code = failure.class.code().map(|code| AttributeValue::Number(code.into()));
            let code_name = match failure.class {
                FailureClass::HttpStatus(_) => "http.response.status_code",
                FailureClass::ExitCode(_) => "process.exit.code",
                _ => "escapement.signal",
            };
            attributes.push(("error.type", failure.class.name().into()));
            attributes.extend(code.map(|code| (code_name, code)));
        }
        if let Some(usage) = finished.usage {
            let number = |value: u64| AttributeValue::Number(i64::try_from(value).unwrap_or(i64::MAX));
            attributes.push(("escapement.cpu_ms", number(usage.cpu_ms)));
            attributes.push(("escapement.peak_memory_bytes", number(usage.peak_memory_bytes)));
        }
        Span {
            trace,
            id: SpanId::of_call(execution, attempt),
            parent: Some(SpanId::of_attempt(execution, attempt)),
            name: name.into(),
            side,
            began,
            took: duration,
            error: error_of(&finished.end).map(str::to_owned),
            facts: attributes,
        }
    }
}

/// The error of an attempt that did not succeed.
fn error_of(end: &AttemptEnd) -> Option<&str> {
    match end {
        AttemptEnd::Succeeded { .. } => None,
        AttemptEnd::Failed(failure) => Some(&failure.error),
        AttemptEnd::TimedOut => Some("timed out"),
        AttemptEnd::Cancelled | AttemptEnd::NotStarted => Some("cancelled"),
    }
}

//! Exports spans to a collector by OTLP over HTTP, on its own thread.
//!
//! A batch that still fails after the exporter's own retries is counted and dropped, because newer spans are
//! worth more.

use std::time::{Duration, SystemTime};

use opentelemetry::trace::{
    SpanContext, SpanId as OtelSpanId, SpanKind, Status, TraceFlags, TraceId as OtelTraceId, TraceState,
};
use opentelemetry::{InstrumentationScope, Key, KeyValue};
use opentelemetry_otlp::{SpanExporter, WithExportConfig as _, WithHttpConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{SpanData, SpanEvents, SpanExporter as _, SpanLinks};
use reqwest::{Client, redirect};
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use super::{AttributeValue, Span, TraceOptions, TraceSpanKind};
use crate::keepalive::with_keepalive;
use crate::metrics::{Metrics, SpanOutcome};

/// Maximum spans per request.
const BATCH_SIZE: usize = 512;
/// How long to wait for a batch to fill.
const BATCH_DELAY: Duration = Duration::from_secs(1);
/// How long one request may take.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the final flush at shutdown.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// A running exporter.
#[derive(Debug)]
pub(super) struct Exporter {
    runtime: Option<Runtime>,
    finish: Option<oneshot::Sender<()>>,
    sending: Option<JoinHandle<()>>,
}

impl Exporter {
    /// Starts exporting the queue's spans to an endpoint.
    pub(super) fn start(
        endpoint: &str,
        options: &TraceOptions,
        queue: mpsc::Receiver<Span>,
        metrics: Metrics,
    ) -> Result<Self, String> {
        // A crypto provider that is already installed works just as well.
        #[expect(deprecated, reason = "`ring` is the program's only cryptography")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let client = with_keepalive(Client::builder()).redirect(redirect::Policy::none()).timeout(TIMEOUT);
        let client = client.build().map_err(|error| error.to_string())?;
        let exporter = SpanExporter::builder().with_http().with_http_client(client).with_endpoint(endpoint);
        let mut exporter = exporter.build().map_err(|error| error.to_string())?;
        exporter.set_resource(&resource(options));
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("traces")
            .enable_all()
            .build()
            .map_err(|error| format!("cannot start the exporter thread: {error}"))?;
        let (finish, finished) = oneshot::channel();
        let sending =
            runtime.spawn(ExportLoop { exporter, queue, metrics, last_export_succeeded: true }.run(finished));
        Ok(Self { runtime: Some(runtime), finish: Some(finish), sending: Some(sending) })
    }

    /// Flushes the remaining spans, with a short timeout.
    pub(super) async fn finish(mut self) {
        drop(self.finish.take());
        if let Some(sending) = self.sending.take()
            && tokio::time::timeout(FLUSH_TIMEOUT, sending).await.is_err()
        {
            tracing::debug!("timed out flushing trace spans at shutdown");
        }
    }
}

impl Drop for Exporter {
    fn drop(&mut self) {
        // Dropping a runtime blocks, which is not allowed in an async context.
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

/// The node's resource attributes. `OTEL_SERVICE_NAME` and `OTEL_RESOURCE_ATTRIBUTES` override them.
fn resource(options: &TraceOptions) -> Resource {
    let own = [
        KeyValue::new("service.name", "escapement"),
        KeyValue::new("service.namespace", options.cluster.clone()),
        KeyValue::new("service.instance.id", format!("node-{}", options.node)),
        KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
    ];
    let given = Resource::builder().build();
    let is_given = |key: &Key| {
        let value = given.get_ref(key).map(|value| value.as_str().into_owned());
        value.is_some_and(|value| !value.starts_with("unknown_service"))
    };
    let own: Vec<KeyValue> = own.into_iter().filter(|attribute| !is_given(&attribute.key)).collect();
    Resource::builder().with_attributes(own).build()
}

/// The export loop.
struct ExportLoop {
    exporter: SpanExporter,
    queue: mpsc::Receiver<Span>,
    metrics: Metrics,
    /// Whether the last export succeeded.
    last_export_succeeded: bool,
}

impl ExportLoop {
    async fn run(mut self, mut finished: oneshot::Receiver<()>) {
        let mut batch = Vec::with_capacity(BATCH_SIZE);
        loop {
            tokio::select! {
                received = self.queue.recv_many(&mut batch, BATCH_SIZE) => if received == 0 { return },
                _ = &mut finished => break,
            }
            if batch.len() < BATCH_SIZE {
                tokio::select! {
                    () = tokio::time::sleep(BATCH_DELAY) => {}
                    _ = &mut finished => break,
                }
            }
            self.fill(&mut batch);
            self.send(&mut batch).await;
        }
        while !batch.is_empty() || !self.queue.is_empty() {
            self.fill(&mut batch);
            self.send(&mut batch).await;
        }
    }

    fn fill(&mut self, batch: &mut Vec<Span>) {
        while batch.len() < BATCH_SIZE
            && let Ok(span) = self.queue.try_recv()
        {
            batch.push(span);
        }
    }

    async fn send(&mut self, batch: &mut Vec<Span>) {
        let count = batch.len() as u64;
        let sent = self.exporter.export(batch.drain(..).map(data_of).collect()).await;
        self.metrics.spans(if sent.is_ok() { SpanOutcome::Exported } else { SpanOutcome::Dropped }, count);
        match &sent {
            Err(error) if self.last_export_succeeded => {
                tracing::warn!(%error, "OTLP trace export failed; dropping spans until the collector recovers");
            }
            Ok(()) if !self.last_export_succeeded => tracing::info!("OTLP trace export recovered"),
            _ => {}
        }
        self.last_export_succeeded = sent.is_ok();
    }
}

fn data_of(span: Span) -> SpanData {
    let began = SystemTime::UNIX_EPOCH + Duration::from_millis(u64::try_from(span.began.0).unwrap_or(0));
    let id = |id: super::SpanId| OtelSpanId::from(id.0);
    let value = |(name, attribute)| match attribute {
        AttributeValue::Text(text) => KeyValue::new(name, text),
        AttributeValue::Number(number) => KeyValue::new(name, number),
    };
    let trace = OtelTraceId::from(span.trace.0);
    SpanData {
        span_context: SpanContext::new(trace, id(span.id), TraceFlags::SAMPLED, false, TraceState::default()),
        parent_span_id: span.parent.map_or(OtelSpanId::INVALID, id),
        parent_span_is_remote: span.side == TraceSpanKind::Asked,
        span_kind: match span.side {
            TraceSpanKind::Asked => SpanKind::Server,
            TraceSpanKind::Asking => SpanKind::Client,
            TraceSpanKind::Within => SpanKind::Internal,
        },
        name: span.name,
        start_time: began,
        end_time: began + span.took,
        attributes: span.facts.into_iter().map(value).collect(),
        dropped_attributes_count: 0,
        events: SpanEvents::default(),
        links: SpanLinks::default(),
        status: span.error.map_or(Status::Unset, Status::error),
        instrumentation_scope: InstrumentationScope::builder("escapement").build(),
    }
}

//! A node's Prometheus metrics.
//!
//! Names include their unit (`_seconds`), and the encoder adds `_total` to counters. Labels have a small,
//! fixed set of values: never an id, a name or a client-chosen path. Cloning a [`Metrics`] is cheap, and
//! clones share their values. The metrics by queue, which have names as labels, are in `queues`.

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use escapement_actors::ports::{DiskUse, OtherDiskUse};
use escapement_domain::executions::usage::Usage;
use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue, LabelValueEncoder};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;

use super::agents::AgentMetrics;
use super::damage::DamageMetrics;
use super::memory::MemoryMetrics;
use super::monitors::MonitorMetrics;
use super::notifications::NotificationMetrics;
use super::problems::ProblemMetrics;

/// The content type of [`Metrics::encode`].
const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// How an execution ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ExecutionEnding {
    /// It succeeded.
    Succeeded,
    /// It failed, with no retry left.
    Failed,
    /// It was cancelled.
    Cancelled,
    /// It timed out, with no retry left.
    TimedOut,
    /// Its worker was lost, and it may not be retried.
    Lost,
    /// It was skipped, with a recorded reason.
    Skipped,
}

impl ExecutionEnding {
    const ALL: [Self; 6] =
        [Self::Succeeded, Self::Failed, Self::Cancelled, Self::TimedOut, Self::Lost, Self::Skipped];
}

impl EncodeLabelValue for ExecutionEnding {
    fn encode(&self, encoder: &mut LabelValueEncoder<'_>) -> Result<(), fmt::Error> {
        let name = match self {
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
            Self::TimedOut => "timed_out",
            Self::Lost => "lost",
            Self::Skipped => "skipped",
        };
        EncodeLabelValue::encode(&name, encoder)
    }
}

/// The first digit of an HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct StatusClass(u8);

impl StatusClass {
    /// Returns the class of a status such as 404.
    #[must_use]
    pub fn of(status: u16) -> Self {
        Self(u8::try_from(status / 100).unwrap_or(0).min(5))
    }
}

impl EncodeLabelValue for StatusClass {
    fn encode(&self, encoder: &mut LabelValueEncoder<'_>) -> Result<(), fmt::Error> {
        let name = ["0xx", "1xx", "2xx", "3xx", "4xx", "5xx"][usize::from(self.0)];
        EncodeLabelValue::encode(&name, encoder)
    }
}

/// The labels of the executions' counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct OutcomeLabels {
    /// How it ended.
    pub outcome: ExecutionEnding,
}

/// The labels of the breakers' gauge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct BreakerLabels {
    /// The circuit breaker state.
    state: &'static str,
}

/// The labels of the gauges of disk usage, memory usage and problems.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct KindLabels {
    pub(crate) kind: &'static str,
}

/// The labels of the HTTP requests' counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct HttpLabels {
    /// The method, as the router knows it.
    pub method: &'static str,
    /// The route's pattern, such as `/api/scheduled-tasks/{id}`; never the path itself.
    pub route: &'static str,
    /// The class of the response status.
    pub status: StatusClass,
}

/// The labels of the HTTP latency histogram.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RouteLabels {
    route: &'static str,
}

/// Whether a span was exported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SpanOutcome {
    /// The collector accepted it.
    Exported,
    /// It was dropped, because the queue was full or the export failed.
    Dropped,
}

/// The labels of the spans' counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct SpanLabels {
    fate: &'static str,
}

/// Updates gauges before they are encoded.
type Sampler = Box<dyn Fn(&Metrics) + Send + Sync>;

/// A node's metrics.
#[derive(Clone)]
pub struct Metrics {
    registry: Arc<Registry>,
    sampler: Arc<OnceLock<Sampler>>,
    has_leader_role: Arc<AtomicBool>,
    /// Occurrences that became executions, counted by the leader.
    pub fires: Counter,
    /// Delay from an occurrence's scheduled time to its committed fire, in seconds.
    pub lateness: Histogram,
    /// Executions that wait for a slot.
    pub queue_depth: Gauge,
    breakers: Family<BreakerLabels, Gauge>,
    /// Attempts that run on this node.
    pub attempts_running: Gauge,
    /// Timers in this node's timer wheel; zero unless it is the leader.
    pub wheel_timers: Gauge,
    /// Time from proposing a command to applying it, in seconds.
    pub commit_latency: Histogram,
    /// How often this node saw the leader change.
    pub leader_changes: Counter,
    /// The current term.
    pub term: Gauge<u64, AtomicU64>,
    /// 1 if this node is the leader and has a quorum, else 0.
    pub is_leader: Gauge,
    /// The last index that is in this node's log.
    pub log_last_index: Gauge<u64, AtomicU64>,
    /// The last index that this node applied.
    pub applied_index: Gauge<u64, AtomicU64>,
    /// The age in seconds of the oldest unfinished sync of the Raft log.
    pub sync_pending: Gauge<f64, AtomicU64>,
    /// Applied entries that the read models have not processed yet.
    pub read_model_lag: Gauge<u64, AtomicU64>,
    /// Events that the other read models have, and the ledger has not processed yet.
    pub ledger_lag: Gauge<u64, AtomicU64>,
    /// Free disk space available for data, in bytes.
    pub disk_free: Gauge<u64, AtomicU64>,
    /// Metrics of damaged data and its repair.
    pub damage: DamageMetrics,
    /// Metrics of incidents and outboxes.
    pub notifications: NotificationMetrics,
    /// Metrics of agents.
    pub agents: AgentMetrics,
    /// Metrics of monitors.
    pub monitors: MonitorMetrics,
    /// Metrics of the memory accounts.
    pub memory: MemoryMetrics,
    /// Metrics of the list of problems.
    pub problems: ProblemMetrics,
    disk_used: Family<KindLabels, Gauge<u64, AtomicU64>>,
    executions: Family<OutcomeLabels, Counter>,
    spans: Family<SpanLabels, Counter>,
    /// Failed attempts that are retried.
    pub retries: Counter,
    attempts: Histogram,
    program_cpu: Counter<f64, AtomicU64>,
    program_memory: Histogram,
    http_requests: Family<HttpLabels, Counter>,
    http_latency: Family<RouteLabels, Histogram, fn() -> Histogram>,
}

impl fmt::Debug for Metrics {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Metrics")
    }
}

/// From 0.1 ms to 26 s.
fn latency_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.000_1, 2.0, 19))
}

/// From 1 ms to 35 minutes.
fn lateness_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.001, 2.0, 22))
}

/// From 10 ms to 23 hours.
fn attempt_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.01, 4.0, 12))
}

/// From 1 MiB to 32 GiB.
fn memory_histogram() -> Histogram {
    Histogram::new(exponential_buckets(1_048_576.0, 2.0, 16))
}

impl Metrics {
    /// Creates the metrics of the node `node`.
    #[must_use]
    pub fn new(node: u64) -> Self {
        let mut registry = Registry::with_prefix("escapement");
        let build = vec![("version", env!("CARGO_PKG_VERSION").to_owned()), ("node", node.to_string())];
        registry.register("build", "Version and node id", Info::new(build));
        let mut metrics = Self {
            registry: Arc::default(),
            sampler: Arc::default(),
            has_leader_role: Arc::default(),
            fires: Counter::default(),
            lateness: lateness_histogram(),
            queue_depth: Gauge::default(),
            breakers: Family::default(),
            attempts_running: Gauge::default(),
            wheel_timers: Gauge::default(),
            commit_latency: latency_histogram(),
            leader_changes: Counter::default(),
            term: Gauge::default(),
            is_leader: Gauge::default(),
            log_last_index: Gauge::default(),
            applied_index: Gauge::default(),
            sync_pending: Gauge::default(),
            read_model_lag: Gauge::default(),
            ledger_lag: Gauge::default(),
            disk_free: Gauge::default(),
            damage: DamageMetrics::default(),
            notifications: NotificationMetrics::default(),
            agents: AgentMetrics::default(),
            monitors: MonitorMetrics::default(),
            memory: MemoryMetrics::default(),
            problems: ProblemMetrics::default(),
            disk_used: Family::default(),
            executions: Family::default(),
            spans: Family::default(),
            retries: Counter::default(),
            attempts: attempt_histogram(),
            program_cpu: Counter::default(),
            program_memory: memory_histogram(),
            http_requests: Family::default(),
            http_latency: Family::new_with_constructor(latency_histogram),
        };
        // `rate()` misses the increase with which a series first appears.
        for outcome in ExecutionEnding::ALL {
            metrics.executions.get_or_create(&OutcomeLabels { outcome }).inc_by(0);
        }
        metrics.register(&mut registry);
        metrics.registry = Arc::new(registry);
        metrics
    }

    fn register(&self, registry: &mut Registry) {
        registry.register("fires", "Occurrences fired", self.fires.clone());
        let lateness = self.lateness.clone();
        registry.register(
            "lateness_seconds",
            "Delay from an occurrence's scheduled time to its committed fire",
            lateness,
        );
        registry.register("queue_depth", "Executions waiting for a slot", self.queue_depth.clone());
        registry.register("breakers", "Circuit breakers by state", self.breakers.clone());
        registry.register("executions", "Finished executions, by outcome", self.executions.clone());
        registry.register("attempts_running", "Attempts running on this node", self.attempts_running.clone());
        registry.register("wheel_timers", "Timers in the leader's timer wheel", self.wheel_timers.clone());
        let latency = self.commit_latency.clone();
        registry.register("commit_latency_seconds", "Time from proposing a command to applying it", latency);
        registry.register("leader_changes", "Leader changes seen by this node", self.leader_changes.clone());
        registry.register("raft_term", "Current Raft term", self.term.clone());
        registry.register(
            "raft_is_leader",
            "1 if this node is the leader and has a quorum, otherwise 0",
            self.is_leader.clone(),
        );
        registry.register("raft_log_last_index", "Last index in the Raft log", self.log_last_index.clone());
        registry.register("raft_applied_index", "Last applied Raft log index", self.applied_index.clone());
        let pending = self.sync_pending.clone();
        registry.register("raft_sync_pending_seconds", "Age of the oldest unfinished Raft log sync", pending);
        let lag = self.read_model_lag.clone();
        registry.register(
            "read_model_lag_entries",
            "Applied entries not yet processed by the read models",
            lag,
        );
        let lag = self.ledger_lag.clone();
        registry.register(
            "ledger_lag_events",
            "Events by which the ledger is behind the other read models",
            lag,
        );
        registry.register("disk_free_bytes", "Free disk space available for data", self.disk_free.clone());
        registry.register(
            "disk_used_bytes",
            "Disk space used by this node's data, by kind",
            self.disk_used.clone(),
        );
        self.damage.register(registry);
        self.notifications.register(registry);
        self.monitors.register(registry);
        self.problems.register(registry);
        self.memory.register(registry);
        self.agents.register(registry);
        registry.register("spans", "Trace spans, exported or dropped", self.spans.clone());
        registry.register("retries", "Failed attempts that are retried", self.retries.clone());
        registry.register("attempt_seconds", "Duration of attempts", self.attempts.clone());
        let cpu = self.program_cpu.clone();
        registry.register("program_cpu_seconds", "CPU time of finished programs", cpu);
        let memory = self.program_memory.clone();
        registry.register("program_peak_memory_bytes", "Peak memory of finished programs", memory);
        registry.register("http_requests", "HTTP requests by route and status", self.http_requests.clone());
        registry.register("http_request_seconds", "Duration of HTTP requests", self.http_latency.clone());
    }

    /// Runs `sampler` before each scrape. Only the first call has an effect.
    pub fn sample_on_scrape(&self, sampler: impl Fn(&Self) + Send + Sync + 'static) {
        self.sampler.get_or_init(|| Box::new(sampler));
    }

    /// Whether this node has the Raft role of leader, with or without a quorum. That node counts, logs and
    /// traces executions, so that the cluster reports each once.
    pub fn has_leader_role(&self) -> bool {
        self.has_leader_role.load(Ordering::Relaxed)
    }

    /// Records whether this node has the role of leader, with or without a quorum.
    pub fn set_leader_role(&self, leading: bool) {
        self.has_leader_role.store(leading, Ordering::Relaxed);
    }

    /// Sets the number of breakers in each state, across all tenants.
    pub fn breakers_are(&self, states: impl Iterator<Item = &'static str>) {
        let mut counts = [("closed", 0), ("open", 0), ("half_open", 0)];
        for state in states {
            counts.iter_mut().filter(|(name, _)| *name == state).for_each(|(_, count)| *count += 1);
        }
        for (state, count) in counts {
            self.breakers.get_or_create(&BreakerLabels { state }).set(count);
        }
    }

    /// Sets the node's disk usage by kind.
    pub fn disk_used_is(&self, used: DiskUse) {
        let DiskUse { raft_log, snapshots, event_log, read_models, output } = used;
        for (kind, bytes) in [
            ("raft_log", raft_log),
            ("snapshots", snapshots),
            ("event_log", event_log),
            ("read_models", read_models),
            ("output", output),
        ] {
            self.disk_used.get_or_create(&KindLabels { kind }).set(bytes);
        }
    }

    /// Sets the usage of the remaining kinds.
    pub fn disk_used_besides_is(&self, OtherDiskUse { workspaces, other }: OtherDiskUse) {
        for (kind, bytes) in [("workspaces", workspaces), ("other", other)] {
            self.disk_used.get_or_create(&KindLabels { kind }).set(bytes);
        }
    }

    /// Counts an execution that ended.
    pub fn execution_ended(&self, outcome: ExecutionEnding) {
        self.executions.get_or_create(&OutcomeLabels { outcome }).inc();
    }

    /// Records a finished attempt's duration and, for a program, its resource usage.
    pub fn attempt_ended(&self, duration: Duration, usage: Option<Usage>) {
        self.attempts.observe(duration.as_secs_f64());
        if let Some(used) = usage {
            self.program_cpu.inc_by(Duration::from_millis(used.cpu_ms).as_secs_f64());
            self.program_memory.observe(used.peak_memory_bytes as f64);
        }
    }

    /// Counts spans of traces.
    pub fn spans(&self, outcome: SpanOutcome, count: u64) {
        let outcome = match outcome {
            SpanOutcome::Exported => "exported",
            SpanOutcome::Dropped => "dropped",
        };
        self.spans.get_or_create(&SpanLabels { fate: outcome }).inc_by(count);
    }

    /// Records the lateness of a committed fire.
    pub fn late(&self, lateness: Duration) {
        self.lateness.observe(lateness.as_secs_f64());
    }

    /// Records the commit latency of a command.
    pub fn committed(&self, latency: Duration) {
        self.commit_latency.observe(latency.as_secs_f64());
    }

    /// Records an HTTP request and its latency.
    pub fn http_answered(&self, labels: HttpLabels, latency: Duration) {
        self.http_requests.get_or_create(&labels).inc();
        self.http_latency.get_or_create(&RouteLabels { route: labels.route }).observe(latency.as_secs_f64());
    }

    /// Returns the content type of [`Metrics::encode`].
    #[must_use]
    pub fn content_type() -> &'static str {
        CONTENT_TYPE
    }

    /// Encodes all metrics as text, for `GET /metrics`.
    #[must_use]
    pub fn encode(&self) -> String {
        if let Some(sampler) = self.sampler.get() {
            sampler(self);
        }
        let mut text = String::new();
        if encode(&mut text, &self.registry).is_err() {
            // Writing into a `String` does not fail, and every label of ours encodes.
            tracing::error!("cannot encode the metrics");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(metrics: &Metrics, line: &str) {
        let text = metrics.encode();
        assert!(text.lines().any(|found| found == line), "no line `{line}` in\n{text}");
    }

    #[test]
    fn clones_share_their_values() {
        let metrics = Metrics::new(2);
        let clone = metrics.clone();
        clone.fires.inc();
        clone.late(Duration::from_millis(3));
        clone.execution_ended(ExecutionEnding::TimedOut);
        clone.is_leader.set(1);
        clone.applied_index.set(42);
        check(&metrics, "escapement_fires_total 1");
        check(&metrics, "escapement_lateness_seconds_bucket{le=\"0.002\"} 0");
        check(&metrics, "escapement_lateness_seconds_bucket{le=\"0.004\"} 1");
        check(&metrics, "escapement_executions_total{outcome=\"timed_out\"} 1");
        check(&metrics, "escapement_executions_total{outcome=\"failed\"} 0");
        check(&metrics, "escapement_raft_is_leader 1");
        check(&metrics, "escapement_raft_applied_index 42");
        let build =
            format!("escapement_build_info{{version=\"{}\",node=\"2\"}} 1", env!("CARGO_PKG_VERSION"));
        check(&metrics, &build);
        check(&metrics, "# EOF");
    }

    #[test]
    fn unhealthy_tasks_are_absent_while_they_are_unknown() {
        let metrics = Metrics::new(1);
        metrics.problems.set_unhealthy_tasks("missing", 0);
        metrics.problems.set_problems("waiting", 2);
        check(&metrics, "escapement_problems{kind=\"waiting\"} 2");
        check(&metrics, "escapement_unhealthy_tasks{verdict=\"missing\"} 0");
        metrics.problems.clear();
        assert!(!metrics.encode().contains("escapement_problems{"));
        assert!(!metrics.encode().contains("escapement_unhealthy_tasks{"));
    }

    #[test]
    fn requests_are_counted_by_route_and_class() {
        let metrics = Metrics::new(1);
        let labels =
            HttpLabels { method: "GET", route: "/api/scheduled-tasks/{id}", status: StatusClass::of(404) };
        metrics.http_answered(labels, Duration::from_millis(1));
        check(
            &metrics,
            "escapement_http_requests_total{method=\"GET\",route=\"/api/scheduled-tasks/{id}\",status=\"4xx\"} 1",
        );
        check(&metrics, "escapement_http_request_seconds_count{route=\"/api/scheduled-tasks/{id}\"} 1");
    }
}

//! Response types for external workers.

use escapement_base::identifier::ExecutionId;
use escapement_service::context::read_models::ExecutionRow;
use escapement_service::workers::exchange::ReportOutcome;
use escapement_service::workers::leasing::{Job, LeaseRenewal};
use escapement_telemetry::{SpanId, TraceId};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::executions::Execution;

/// An execution leased to a worker.
#[derive(Debug, Serialize, ToSchema)]
#[allow(missing_docs, reason = "field comments become part of the OpenAPI document")]
pub struct Leased {
    #[serde(flatten)]
    pub execution: Execution,
    /// Moved out of the execution, which omits a null and declares the field's schema.
    #[schema(ignore)]
    pub timer_key: Option<String>,
    /// The task's payload for the worker.
    #[schema(required = true, value_type = Option<serde_json::Value>)]
    pub payload: Option<Box<RawValue>>,
    /// Proves that the worker holds the attempt. Send it with every request about the attempt.
    pub lease_token: String,
    /// When the lease expires without a heartbeat, by the cluster's clock.
    pub lease_until: String,
    /// The lease duration in milliseconds from the time of this response, for workers that do not trust their
    /// clock.
    pub lease_ms: u64,
    /// The attempt's W3C trace context, to use as the parent of the worker's spans.
    pub traceparent: String,
    /// The headers of its start, or of its run. Absent if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<std::collections::BTreeMap<String, String>>, nullable = false)]
    pub headers: Option<Box<RawValue>>,
    /// The parameters that are not merely defaults, and that its task still declares. A worker that does not know one of them
    /// hands the job back. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub explicit_parameters: Vec<String>,
}

/// The response to a heartbeat.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = LeaseExtension)]
pub struct RenewedLease {
    /// When the lease now expires, by the cluster's clock.
    pub lease_until: String,
    /// The lease duration in milliseconds from when the heartbeat was sent.
    pub lease_ms: u64,
    /// Whether the attempt was cancelled and should stop.
    pub cancel: bool,
}

/// The response to a worker's output.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct StoredOutput {
    /// The number of the attempt's lines that the responding node has. Send it as the next `from`.
    pub stored: u64,
}

/// The executions of a bulk start.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct StartedExecutions {
    /// Their ids, in the order of the request.
    pub ids: Vec<String>,
    /// For a request with options: whether each was already waiting with its key, so that no job was added.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub joined: Vec<bool>,
}

impl StartedExecutions {
    /// Converts the ids.
    #[must_use]
    pub fn of(ids: &[ExecutionId]) -> Self {
        Self { ids: ids.iter().map(ToString::to_string).collect(), joined: Vec::new() }
    }
}

/// The result of a search for a start.
#[derive(Debug, Default, Serialize, ToSchema)]
pub struct FoundStart {
    /// The execution that it became or joined, which may have been pruned since. For a bulk start, the first.
    #[schema(required = true)]
    pub execution_id: Option<String>,
    /// Whether the result is final. False without a `next_cursor` means that events of the range may have been pruned.
    pub certain: bool,
    /// Continues an unfinished search.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}

/// The response to a worker's reports and its request for executions.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ExchangeResponse {
    /// The result of each report, in the order of the request.
    pub reports: Vec<ReportResult>,
    /// The leased jobs.
    pub items: Vec<LeasedJob>,
}

impl ExchangeResponse {
    /// A response with these fields.
    #[must_use]
    pub fn new(reports: Vec<ReportResult>, items: Vec<LeasedJob>) -> Self {
        Self { reports, items }
    }
}

/// A lease with only the fields that a worker needs. They mean the same as those of `Leased`.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[allow(missing_docs, reason = "field comments become part of the OpenAPI document")]
pub struct LeasedJob {
    pub id: String,
    pub task_id: String,
    #[schema(required = true)]
    pub task_name: Option<String>,
    pub attempt: u32,
    pub scheduled_at: String,
    #[schema(required = true)]
    pub timer_key: Option<String>,
    #[schema(required = true, value_type = Option<Object>)]
    pub parameters: Option<Box<RawValue>>,
    #[schema(required = true, value_type = Option<serde_json::Value>)]
    pub payload: Option<Box<RawValue>>,
    #[schema(required = true, value_type = Option<Vec<serde_json::Value>>)]
    pub retry_items: Option<Box<RawValue>>,
    pub lease_token: String,
    pub lease_until: String,
    pub lease_ms: u64,
    pub traceparent: String,
    /// The headers of its start, or of its run. Absent if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<std::collections::BTreeMap<String, String>>, nullable = false)]
    pub headers: Option<Box<RawValue>>,
    /// The parameters that are not merely defaults, and that its task still declares. A worker that does not know one of them
    /// hands the job back. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub explicit_parameters: Vec<String>,
    /// Present if the request had `with_execution`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub execution: Option<Box<Execution>>,
}

impl LeasedJob {
    /// Converts a job, whose execution is converted already.
    #[must_use]
    pub fn of(job: Job, execution: Option<Execution>) -> Self {
        let (open, raw) = (&job.execution, escapement_formats::json::raw);
        let timer = open.binding.as_ref().and_then(|binding| binding.timer.as_ref());
        Self {
            id: open.id.to_string(),
            task_id: open.task.to_string(),
            task_name: job.task_name,
            attempt: open.attempts,
            scheduled_at: open.scheduled_at.to_string(),
            timer_key: timer.map(|timer| timer.key.to_string()),
            parameters: job.parameters.as_deref().and_then(raw),
            payload: job.payload.as_deref().and_then(raw),
            retry_items: open
                .retry_items
                .as_ref()
                .and_then(|items| raw(items.text().filter(|list| list.trim_end() != "[]")?)),
            lease_token: job.token.to_string(),
            lease_until: job.until.to_string(),
            lease_ms: job.holds.0,
            traceparent: TraceId::of(&open.correlation())
                .traceparent(SpanId::of_attempt(open.id, open.attempts)),
            headers: job.headers.as_deref().and_then(raw),
            explicit_parameters: job.explicit_parameters,
            execution: execution.map(Box::new),
        }
    }
}

/// The result of the report on one attempt.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ReportResult {
    /// The execution.
    pub id: String,
    /// The response to its output.
    #[schema(required = true)]
    pub output: Option<StoredOutput>,
    /// The response to its heartbeat.
    #[schema(required = true)]
    pub heartbeat: Option<RenewedLease>,
    /// Whether its completion was recorded. If not, and there is no error, send the output again from `stored`.
    pub completed: bool,
    /// Why a part failed. The later parts had no effect.
    #[schema(required = true)]
    pub error: Option<ReportError>,
}

impl ReportResult {
    /// Converts an outcome, whose error is converted already.
    #[must_use]
    pub fn of(outcome: &ReportOutcome, error: Option<ReportError>) -> Self {
        Self {
            id: outcome.id.to_string(),
            output: outcome.stored.map(|stored| StoredOutput { stored }),
            heartbeat: outcome.renewal.map(RenewedLease::from),
            completed: outcome.is_completed,
            error,
        }
    }
}

/// The error that a separate request would have had.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ReportError {
    /// The HTTP status.
    pub status: u16,
    /// The machine-readable error code.
    pub code: String,
    /// What is wrong, and what to do.
    pub detail: String,
}

impl ReportError {
    /// An error with these fields.
    #[must_use]
    pub fn new(status: u16, code: &str, detail: &str) -> Self {
        Self { status, code: code.into(), detail: detail.into() }
    }
}

impl Leased {
    /// Converts a job, whose `row` is converted already to `execution`.
    #[must_use]
    pub fn of(job: Job, row: &ExecutionRow, mut execution: Execution) -> Self {
        let raw = escapement_formats::json::raw;
        execution.parameters = job.parameters.as_deref().and_then(raw);
        Self {
            timer_key: execution.timer_key.take(),
            execution,
            payload: job.payload.as_deref().and_then(raw),
            lease_token: job.token.to_string(),
            lease_until: job.until.to_string(),
            lease_ms: job.holds.0,
            traceparent: TraceId::of(&row.correlation()).traceparent(SpanId::of_attempt(row.id, row.attempt)),
            headers: job.headers.as_deref().and_then(raw),
            explicit_parameters: job.explicit_parameters,
        }
    }
}

/// Serde cannot read the execution's raw JSON through `flatten`, so the object is read once for each part.
impl<'de> Deserialize<'de> for Leased {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct Lease {
            payload: Option<Box<RawValue>>,
            lease_token: String,
            lease_until: String,
            lease_ms: u64,
            traceparent: String,
            headers: Option<Box<RawValue>>,
            #[serde(default)]
            explicit_parameters: Vec<String>,
        }

        let object = Box::<RawValue>::deserialize(deserializer)?;
        let mut execution: Execution = serde_json::from_str(object.get()).map_err(D::Error::custom)?;
        let Lease { payload, lease_token, lease_until, lease_ms, traceparent, headers, explicit_parameters } =
            serde_json::from_str(object.get()).map_err(D::Error::custom)?;
        let timer_key = execution.timer_key.take();
        Ok(Self {
            execution,
            timer_key,
            payload,
            lease_token,
            lease_until,
            lease_ms,
            traceparent,
            headers,
            explicit_parameters,
        })
    }
}

impl From<LeaseRenewal> for RenewedLease {
    fn from(LeaseRenewal { holds, until, cancel }: LeaseRenewal) -> Self {
        Self { lease_until: until.to_string(), lease_ms: holds.0, cancel }
    }
}

//! One request in which a worker reports on many attempts and leases the next ones.
//!
//! Each report is a command of its own, so one that fails affects no other. They share log entries.

use escapement_actors::intent::Intent;
use escapement_documents::tasks::worker_name;
use escapement_domain::command::Request;
use escapement_domain::identifier::ExecutionId;
use escapement_domain::limits::{LEASE_MAX, LEASE_MIN, LEASES_PER_COMMAND_MAX};
use escapement_domain::timestamp::Span;
use escapement_formats::json::{Field, Node, ValidationError, ValidationErrors, read};
use escapement_security::Permission;
use futures::future::{join, join_all};
use utoipa::ToSchema;

use super::WorkerService;
use super::input::{self, CompletionReport, Heartbeat, LEASE_DEFAULT, WAIT_MAX};
use super::leasing::{LeaseExtension, LeaseRequest, LeasedExecution};
use super::output::OutputReport;
use crate::caller::Caller;
use crate::error::ServiceError;
use crate::limits::gate_input;

/// Reports in one request.
const REPORTS_MAX: usize = 1_000;

/// Reports on attempts, and a request for the next ones.
#[derive(ToSchema)]
#[non_exhaustive]
pub struct ExchangeRequest {
    /// The worker's name, shown in attempts.
    #[schema(example = "runner-7")]
    pub worker: String,
    /// Maximum number of executions to lease, 0 to 100. Default: 0.
    pub max: Option<u32>,
    /// How long the lease lasts after each heartbeat, 1s to 1h. Default: `1m`.
    pub lease: Option<String>,
    /// How long to wait if the queue is empty, up to `1m`; only without `reports`. Default: no waiting.
    pub wait: Option<String>,
    /// Up to 1,000 reports.
    pub reports: Option<Vec<AttemptReport>>,
}

/// The requests about one attempt, in the order in which they take effect. At least one is required.
#[derive(ToSchema)]
#[non_exhaustive]
pub struct AttemptReport {
    /// The execution.
    pub id: String,
    /// Its next lines of output.
    pub output: Option<OutputReport>,
    /// Extends its lease.
    pub heartbeat: Option<Heartbeat>,
    /// Ends it, unless the node lacks lines of `output`.
    pub completion: Option<CompletionReport>,
}

/// A parsed [`ExchangeRequest`].
#[non_exhaustive]
pub struct Exchange<'n> {
    /// The request for executions, which may be for none.
    pub lease: LeaseRequest,
    reports: Vec<Report<'n>>,
}

/// Its parts are validated later, so that an invalid one fails only this report.
struct Report<'n> {
    id: ExecutionId,
    output: Option<Node<'n>>,
    heartbeat: Option<Node<'n>>,
    completion: Option<Node<'n>>,
}

/// What became of one report.
#[derive(Debug)]
#[non_exhaustive]
pub struct ReportOutcome {
    /// The execution.
    pub id: ExecutionId,
    /// The number of lines that this node has, if output was sent.
    pub stored: Option<u64>,
    /// The lease, if a heartbeat was sent.
    pub extension: Option<LeaseExtension>,
    /// Whether the completion is committed.
    pub is_completed: bool,
    /// Why a part failed. The later parts had no effect.
    pub error: Option<ServiceError>,
}

fn read_report<'n>(field: &Field<'n>, errors: &mut ValidationErrors) -> Option<Report<'n>> {
    let mut fields = field.object(errors)?;
    let id = fields.required("id", errors).and_then(|field| {
        let id = field.string(errors)?.parse().ok();
        if id.is_none() {
            errors.add(&field.pointer, "expected the id of an execution");
        }
        id
    });
    let [output, heartbeat, completion] =
        ["output", "heartbeat", "completion"].map(|name| fields.take(name).map(|field| field.node));
    fields.finish("a report", errors);
    if output.or(heartbeat).or(completion).is_none() {
        errors.add(&field.pointer, "`output`, `heartbeat` or `completion` is required");
    }
    Some(Report { id: id?, output, heartbeat, completion })
}

impl<'n> Exchange<'n> {
    /// Parses a request.
    ///
    /// # Errors
    /// All validation errors, at least one.
    pub fn parse(queue: &str, node: Node<'n>) -> Result<Self, Vec<ValidationError>> {
        let mut errors = ValidationErrors::default();
        let parsed = Self::read(queue, &Field::new(node, ""), &mut errors);
        parsed.filter(|_| errors.is_empty()).ok_or_else(|| errors.into_vec())
    }

    fn read(queue: &str, field: &Field<'n>, errors: &mut ValidationErrors) -> Option<Self> {
        let queue = gate_input::queue(queue).map_err(|error| errors.add(&error.pointer, error.detail));
        let mut fields = field.object(errors)?;
        let worker = fields.read_required("worker", None, errors, worker_name);
        let most = fields.read("max", errors, read::integer(0..=LEASES_PER_COMMAND_MAX as u32)).unwrap_or(0);
        let lease = fields.read("lease", errors, read::span(LEASE_MIN..=LEASE_MAX)).unwrap_or(LEASE_DEFAULT);
        let wait = fields.read("wait", errors, read::span(Span::ZERO..=WAIT_MAX)).unwrap_or(Span::ZERO);
        let listed =
            fields.take("reports").and_then(|list| list.elements_up_to(REPORTS_MAX, "reports", errors));
        let reports: Vec<_> = listed.iter().flatten().filter_map(|it| read_report(it, errors)).collect();
        fields.finish("an exchange", errors);
        if wait > Span::ZERO && (most == 0 || !reports.is_empty()) {
            errors.add(
                "/wait",
                "`wait` needs a `max` above 0, and no `reports`, whose responses it would delay",
            );
        }
        let lease = LeaseRequest { queue: queue.ok()?, worker: worker?.into(), most, lease, wait };
        Some(Self { lease, reports })
    }
}

/// Places the errors of a part under its name.
fn invalid(part: &'static str) -> impl Fn(Vec<ValidationError>) -> ServiceError {
    move |mut faults| {
        faults.iter_mut().for_each(|fault| fault.pointer = format!("/{part}{}", fault.pointer));
        ServiceError::Invalid { faults }
    }
}

impl WorkerService<'_> {
    /// Executes the reports of a request, and leases as [`WorkerService::lease_while`] does. The caller's idempotency key
    /// applies to the lease.
    ///
    /// # Errors
    /// [`ServiceError`], if the lease fails. The reports may have taken effect.
    pub async fn exchange(
        self,
        caller: &Caller,
        Exchange { lease, reports }: &Exchange<'_>,
        is_authorized: impl Fn() -> bool,
    ) -> Result<(Vec<ReportOutcome>, Vec<LeasedExecution>), ServiceError> {
        caller.may(Permission::Work)?;
        let outcomes = join_all(reports.iter().map(async |report| {
            let mut outcome = ReportOutcome {
                id: report.id,
                stored: None,
                extension: None,
                is_completed: false,
                error: None,
            };
            outcome.error = self.execute_report(caller, report, &mut outcome).await.err();
            outcome
        }));
        let leased = async {
            if lease.most == 0 {
                Ok(Vec::new())
            } else {
                self.lease_while(caller, lease, is_authorized).await
            }
        };
        // The reports are polled first, so that the capacity which they free is usually there for the lease.
        let (outcomes, leased) = join(outcomes, leased).await;
        Ok((outcomes, leased?))
    }

    async fn execute_report(
        self,
        caller: &Caller,
        report: &Report<'_>,
        outcome: &mut ReportOutcome,
    ) -> Result<(), ServiceError> {
        let execution = report.id;
        if caller.principal.limits.as_ref().is_some_and(|limits| limits.restricts_resources()) {
            self.access_service().reach_work(caller, execution).await?;
        }
        let mut lacks_output = false;
        if let Some(node) = report.output {
            let output = OutputReport::parse(node).map_err(invalid("output"))?;
            let end = u64::from(output.from) + output.lines.len() as u64;
            let stored = self.append_output(caller, execution, output).await?;
            (outcome.stored, lacks_output) = (Some(stored), stored < end);
        }
        if let Some(node) = report.heartbeat {
            let token = input::heartbeat(node).map_err(invalid("heartbeat"))?;
            outcome.extension = Some(self.heartbeat(caller, execution, token).await?);
        }
        if let Some(node) = report.completion.filter(|_| !lacks_output) {
            let bytes_max = self.result_bytes_max(execution).await?;
            let completion = input::completion_within(node, bytes_max).map_err(invalid("completion"))?;
            let request =
                Request::CompleteAttempt { execution, token: completion.token, outcome: completion.outcome };
            self.execute_with_key(caller, None, Intent::Shared(request)).await?;
            outcome.is_completed = true;
        }
        Ok(())
    }
}

//! One request in which a worker reports on many attempts and leases the next ones.
//!
//! Small completions share a command. One that fails affects no other.

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::ExecutionId;
use escapement_base::limits::{COMMAND_BYTES_MAX, LEASE_MAX, LEASE_MIN, LEASES_PER_COMMAND_MAX};
use escapement_base::timestamp::Span;
use escapement_domain::messages::command::Request;
use escapement_domain::messages::response::Accepted;
use escapement_formats::json::{Field, Node, ValidationError, ValidationErrors, read};
use escapement_security::Permission;
use escapement_task_files::tasks::worker_name;
use futures::future::{join, join_all, try_join_all};
use utoipa::ToSchema;

use super::WorkerService;
use super::input::{self, Completion, CompletionReport, Heartbeat, LEASE_DEFAULT};
use super::leasing::{Job, LeaseRenewal, LeaseRequest};
use super::output::OutputReport;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::runs::executions::ending::WAIT_MAX;
use crate::workers::limits::gate_input;

/// Reports in one request.
const REPORTS_MAX: usize = 1_000;
/// How many share one, and the bytes of JSON of each. Together they fill half of a command.
const SHARED_COMPLETIONS_MAX: usize = 128;
const SHARED_COMPLETION_BYTES_MAX: usize = COMMAND_BYTES_MAX / 2 / SHARED_COMPLETIONS_MAX;

/// A report's outcome, and the completion that it still lacks.
type Ending<'o> = (&'o mut ReportOutcome, Completion);

/// Reports on attempts, and a request for the next ones.
#[derive(ToSchema)]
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
    /// Whether each leased job includes its whole `execution`, which is slower. Default: false.
    pub with_execution: Option<bool>,
    /// Up to 1,000 reports.
    pub reports: Option<Vec<AttemptReport>>,
}

/// The requests about one attempt, in the order in which they take effect. At least one is required.
#[derive(ToSchema)]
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
pub struct Exchange<'n> {
    /// The request for executions, which may be for none.
    pub lease: LeaseRequest,
    with_execution: bool,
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
pub struct ReportOutcome {
    /// The execution.
    pub id: ExecutionId,
    /// The number of lines that this node has, if output was sent.
    pub stored: Option<u64>,
    /// The lease, if a heartbeat was sent.
    pub renewal: Option<LeaseRenewal>,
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
        let with_execution = fields.read("with_execution", errors, Field::boolean).unwrap_or(false);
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
        Some(Self { lease, with_execution, reports })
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
    /// Executes the reports of a request, and leases as [`WorkerService::lease_jobs`] does. The caller's idempotency key
    /// applies to the lease.
    ///
    /// # Errors
    /// [`ServiceError`], if the lease or a shared command fails. The reports and the lease may have taken effect.
    pub async fn exchange(
        self,
        caller: &Caller,
        Exchange { lease, with_execution, reports }: &Exchange<'_>,
        is_authorized: impl Fn() -> bool,
    ) -> Result<(Vec<ReportOutcome>, Vec<Job>), ServiceError> {
        caller.may(Permission::Work)?;
        let outcomes = self.execute_reports(caller, reports);
        let leased = async {
            if lease.most == 0 {
                Ok(Vec::new())
            } else {
                self.lease_jobs(caller, lease, *with_execution, &is_authorized).await
            }
        };
        // The reports are polled first, so that the capacity which they free is usually there for the lease.
        let (outcomes, leased) = join(outcomes, leased).await;
        Ok((outcomes?, leased?))
    }

    async fn execute_reports(
        self,
        caller: &Caller,
        reports: &[Report<'_>],
    ) -> Result<Vec<ReportOutcome>, ServiceError> {
        let prepared = join_all(reports.iter().map(async |report| {
            let mut outcome = ReportOutcome {
                id: report.id,
                stored: None,
                renewal: None,
                is_completed: false,
                error: None,
            };
            let completion = self.prepare(caller, report, &mut outcome).await;
            let completion = completion.map_err(|error| outcome.error = Some(error)).ok().flatten();
            (outcome, completion)
        }));
        let (mut outcomes, completions): (Vec<_>, Vec<_>) = prepared.await.into_iter().unzip();
        let (mut shared, mut single) = (Vec::new(), Vec::new());
        for ((report, outcome), completion) in reports.iter().zip(&mut outcomes).zip(completions) {
            let is_small = report.completion.is_some_and(|it| it.text().len() <= SHARED_COMPLETION_BYTES_MAX);
            if is_small { &mut shared } else { &mut single }.extend(completion.map(|it| (outcome, it)));
        }
        let shared =
            shared.chunks_mut(SHARED_COMPLETIONS_MAX).map(|chunk| self.complete_together(caller, chunk));
        join(try_join_all(shared), join_all(single.iter_mut().map(|it| self.complete_alone(caller, it))))
            .await
            .0?;
        Ok(outcomes)
    }

    async fn complete_together(self, caller: &Caller, ending: &mut [Ending<'_>]) -> Result<(), ServiceError> {
        let completions =
            ending.iter().map(|(it, completion)| (it.id, completion.token, completion.outcome.clone()));
        let request = Request::CompleteAttempts(completions.collect(), Since);
        let committed = self.execute_with_key(caller, None, Intent::Shared(request)).await?;
        let Accepted::Leased(completed) = committed.accepted else {
            return Err(ServiceError::internal("unexpected response to completions"));
        };
        let mut completed = completed.into_iter().peekable();
        for (outcome, completion) in ending.iter_mut() {
            outcome.is_completed = completed.next_if_eq(&(outcome.id, completion.token)).is_some();
        }
        let refused = ending.iter_mut().filter(|(outcome, _)| !outcome.is_completed);
        join_all(refused.map(|it| self.complete_alone(caller, it))).await;
        Ok(())
    }

    async fn complete_alone(self, caller: &Caller, (outcome, completion): &mut Ending<'_>) {
        let Completion { token, outcome: reported } = completion.clone();
        let request = Request::CompleteAttempt { execution: outcome.id, token, outcome: reported };
        outcome.error = self.execute_with_key(caller, None, Intent::Shared(request)).await.err();
        outcome.is_completed = outcome.error.is_none();
    }

    /// Executes the parts of a report before its completion, and returns that, unless it is a hand-back with a reason.
    async fn prepare(
        self,
        caller: &Caller,
        report: &Report<'_>,
        outcome: &mut ReportOutcome,
    ) -> Result<Option<Completion>, ServiceError> {
        let execution = report.id;
        if caller.principal.limits.as_ref().is_some_and(|limits| limits.restricts_resources()) {
            self.reach_work(caller, execution).await?;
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
            outcome.renewal = Some(self.heartbeat(caller, execution, token).await?);
        }
        let Some(node) = report.completion.filter(|_| !lacks_output) else { return Ok(None) };
        let bytes_max = self.result_bytes_max(execution).await?;
        let completion = input::completion(node, bytes_max).map_err(invalid("completion"))?;
        let Some(error) = input::hand_back_error(node, &completion.outcome) else {
            return Ok(Some(completion));
        };

        let request = Request::HandBack { execution, token: completion.token, reason: error, since: Since };
        Box::pin(self.execute_with_key(caller, None, Intent::Shared(request))).await?;
        outcome.is_completed = true;
        Ok(None)
    }
}

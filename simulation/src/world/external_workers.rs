//! Simulated external workers. They lease from a queue through a random node, work, send heartbeats and
//! report the outcome.
//!
//! They count a lease from the time of the request, on a clock at least as fast as any node's, and stop
//! before it expires. Some die in mid-work, and their requests and responses get lost as for clients. Some
//! send false reports, under a token that was never issued or for another tenant. Those must all be rejected.
//!
//! Every other worker uses `exchange`, and sometimes returns an attempt without starting it.

use std::rc::Rc;

use escapement_base::identifier::{ExecutionId, NodeId};
use escapement_base::timestamp::Span;
use escapement_domain::executions::failure::Failure;
use escapement_domain::messages::command::{AttemptOutcome, Idempotency};
use escapement_domain::messages::response::Rejection;
use escapement_formats::json;
use escapement_service::workers::exchange::{Exchange, ReportOutcome};
use escapement_service::workers::leasing::{Job, LeaseRequest};
use escapement_service::{Caller, Service, ServiceError};
use futures::FutureExt;

use super::World;
use super::clients::{TENANTS, caller};
use super::job_client::{CRASHING_JOB, NEW_JOB, SLOW_JOB};
use super::target::AttemptStart;
use super::task_names::kind_of;
use crate::definitions::{Behaviour, QUEUE};
use crate::evidence::Ended;

/// The node id recorded for attempts of external workers. No node has it.
pub(crate) const EXTERNAL_NODE: NodeId = NodeId(0);
/// The lease duration, in ms.
const LEASE_MS: u64 = 3_000;
/// How long before its lease expires a worker stops, in ms.
const MARGIN_MS: u64 = 200;
/// The heartbeat interval, in ms.
const HEARTBEAT_MS: u64 = 700;
/// A worker's request timeout, in ms.
const REQUEST_TIMEOUT_MS: u64 = 900;
/// The long-poll time on an empty queue, in ms.
const WAIT_MS: u64 = 1_500;
/// Attempts per thousand in which the worker dies.
const DIES_PER_MILLE: u64 = 40;
/// Attempts per thousand that start with a false report.
const FALSE_REPORTS_PER_MILLE: u64 = 60;
/// Attempts per thousand that a worker with `exchange` returns.
const RETURNS_PER_MILLE: u64 = 50;
/// Maximum tries to report an attempt's outcome.
const REPORT_TRIES_MAX: u32 = 4;

/// Runs a worker until the end of the run.
pub(super) async fn work(world: Rc<World>, number: u64) {
    loop {
        let tenant = world.context.draw(|rng| rng.pick(&TENANTS));
        let caller = caller_of(tenant);
        let request = LeaseRequest {
            queue: QUEUE.into(),
            worker: format!("worker-{number}").into(),
            most: 2,
            lease: Span(LEASE_MS),
            wait: Span(WAIT_MS),
        };
        let requested_at = world.context.now();
        let requester = caller.clone();
        let response = world
            .call_home(tenant, WAIT_MS + REQUEST_TIMEOUT_MS, move |service| {
                async move {
                    if number.is_multiple_of(2) {
                        let leased =
                            service.worker_service().lease_jobs(&requester, &request, true, &|| true).await?;
                        return Ok(leased.into_iter().map(Lease::of).collect::<Vec<_>>());
                    }
                    let fields =
                        format!(r#""max":{},"lease":"{LEASE_MS}ms","wait":"{WAIT_MS}ms""#, request.most);
                    let (_, jobs) = exchange(&service, &requester, &request.worker, &fields).await?;
                    Ok::<_, ServiceError>(jobs.into_iter().map(Lease::of).collect())
                }
                .boxed_local()
            })
            .await;
        match response {
            Some(Ok(leased)) => {
                for leased in leased {
                    tokio::task::spawn_local(attempt(world.clone(), caller.clone(), leased, requested_at));
                }
                world.pause(20).await;
            }
            Some(Err(_)) | None => world.pause(300).await,
        }
    }
}

async fn exchange(
    service: &Service,
    caller: &Caller,
    worker: &str,
    fields: &str,
) -> Result<(Vec<ReportOutcome>, Vec<Job>), ServiceError> {
    let body = format!(r#"{{"worker":"{worker}",{fields}}}"#);
    let body = json::parse(body.as_bytes()).map_err(|_| ServiceError::Invalid { faults: Vec::new() })?;
    let request = Exchange::parse(QUEUE, body).map_err(|faults| ServiceError::Invalid { faults })?;
    service.worker_service().exchange(caller, &request, || true).await
}

/// Sends one part of a report through `exchange`. `fields` follow the lease token.
async fn report(
    service: &Service,
    caller: &Caller,
    (execution, token): (ExecutionId, u64),
    part: &str,
    fields: &str,
) -> Result<ReportOutcome, ServiceError> {
    let reports =
        format!(r#""reports":[{{"id":"{execution}","{part}":{{"lease_token":"{token}"{fields}}}}}]"#);
    let mut outcome = exchange(service, caller, "reporter", &reports).await?.0.remove(0);
    outcome.error.take().map_or(Ok(outcome), Err)
}

/// A lease from either call.
struct Lease {
    start: AttemptStart,
    payload: Option<String>,
    holds: Span,
    uses_exchange: bool,
    trouble: Option<Trouble>,
}

impl Lease {
    fn of(Job { execution: open, task_name, payload, token, holds, row, .. }: Job) -> Self {
        let (task, execution, scheduled_at, attempt) = (open.task, open.id, open.scheduled_at, open.attempts);
        let trouble = match task_name.as_deref().map(kind_of) {
            Some(SLOW_JOB) if open.failures == 0 => Some(Trouble::IgnoresTimeout),
            Some(CRASHING_JOB) if open.losses < 2 => Some(Trouble::Crashes),
            Some(NEW_JOB) if attempt < 3 => Some(Trouble::IsUnknown),
            _ => None,
        };
        Self {
            start: AttemptStart { task, execution, scheduled_at, attempt, token },
            payload,
            holds: if trouble == Some(Trouble::IgnoresTimeout) { Span(LEASE_MS) } else { holds },
            uses_exchange: row.is_none(),
            trouble,
        }
    }
}

/// What the first attempts of the job client's tasks do to their worker.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trouble {
    IgnoresTimeout,
    Crashes,
    IsUnknown,
}

fn caller_of(tenant: &'static str) -> Caller {
    let mut caller = caller(None);
    tenant.clone_into(&mut caller.principal.tenant);
    caller
}

/// How an attempt ended, as its worker sees it.
enum WorkOutcome {
    /// The work finished, successfully or not.
    Completed(bool),
    /// It was cancelled.
    Stopped,
    /// The lease expired or was about to, or the worker died.
    Aborted(Ended),
}

async fn attempt(world: Rc<World>, caller: Caller, leased: Lease, requested_at: u64) {
    let lease_expires_at = requested_at + leased.holds.0;
    if world.context.now() + MARGIN_MS >= lease_expires_at || leased.trouble == Some(Trouble::Crashes) {
        return;
    }
    let is_returned = leased.trouble == Some(Trouble::IsUnknown)
        || leased.uses_exchange && world.context.draw(|rng| rng.per_mille(RETURNS_PER_MILLE));
    let mut leased_attempt = LeasedAttempt { world, caller, leased, lease_expires_at };
    if is_returned {
        return leased_attempt.report_outcome(AttemptOutcome::NotStarted).await;
    }
    let visit = leased_attempt.world.target.begin(EXTERNAL_NODE, leased_attempt.leased.start);
    if leased_attempt.world.context.draw(|rng| rng.per_mille(FALSE_REPORTS_PER_MILLE)) {
        leased_attempt.send_false_reports().await;
    }
    let (reported, outcome) = match leased_attempt.do_work().await {
        WorkOutcome::Completed(true) => (Ended::Succeeded, AttemptOutcome::Succeeded(None)),
        WorkOutcome::Completed(false) => (Ended::Failed, failed("the worker says no")),
        WorkOutcome::Stopped => (Ended::Stopped, failed("it was told to stop")),
        WorkOutcome::Aborted(how) => {
            visit.end(how);
            return;
        }
    };
    visit.end(reported);
    leased_attempt.report_outcome(outcome).await;
}

fn failed(error: &str) -> AttemptOutcome {
    AttemptOutcome::Failed(Failure::new(error))
}

/// An attempt that a worker is running.
struct LeasedAttempt {
    world: Rc<World>,
    caller: Caller,
    leased: Lease,
    /// When the lease expires, in simulated ms.
    lease_expires_at: u64,
}

impl LeasedAttempt {
    async fn do_work(&mut self) -> WorkOutcome {
        let Behaviour { takes_ms, fails_per_mille } =
            Behaviour::of_text(self.leased.payload.as_deref().unwrap_or_default());
        let (fails, dies) = self.world.context.draw(|rng| {
            let dies = rng.per_mille(DIES_PER_MILLE).then(|| rng.below(takes_ms + 1));
            (rng.per_mille(fails_per_mille), dies)
        });
        let began = self.world.context.now();
        let done = began + takes_ms;
        let dead = dies.map_or(u64::MAX, |after| began + after);
        loop {
            let now = self.world.context.now();
            let over = self.lease_expires_at.saturating_sub(MARGIN_MS);
            if now >= dead {
                return WorkOutcome::Aborted(Ended::Died);
            }
            if now >= over {
                return WorkOutcome::Aborted(Ended::Killed);
            }
            if now >= done {
                return WorkOutcome::Completed(!fails);
            }
            let until = (now + HEARTBEAT_MS).min(done).min(dead).min(over);
            self.world.pause(until - now).await;
            if until < done && until < dead && until < over && self.heartbeat().await {
                return WorkOutcome::Stopped;
            }
        }
    }

    /// Whether the job is open after a failure. A cancelled one may be retried manually at any time.
    fn is_retried(&self) -> bool {
        let ledger = self.world.home(&self.caller.principal.tenant).ledger.borrow();
        ledger.state().execution(self.leased.start.execution).is_some_and(|open| open.failures > 0)
    }

    /// Sends a heartbeat, and returns whether the attempt is cancelled. A stale lease expires at once.
    async fn heartbeat(&mut self) -> bool {
        let sent = self.world.context.now();
        let caller = self.caller.clone();
        let execution = self.leased.start.execution;
        let token = self.leased.start.token;
        let uses_exchange = self.leased.uses_exchange;
        let timeout = REQUEST_TIMEOUT_MS.min(self.lease_expires_at.saturating_sub(MARGIN_MS + sent));
        let heartbeat_response = self
            .world
            .call_home(&self.caller.principal.tenant, timeout, move |service| {
                async move {
                    if !uses_exchange {
                        return service.worker_service().heartbeat(&caller, execution, token).await;
                    }
                    let outcome = report(&service, &caller, (execution, token), "heartbeat", "").await?;
                    outcome.renewal.ok_or(ServiceError::Unknown)
                }
                .boxed_local()
            })
            .await;
        match heartbeat_response {
            Some(Ok(_)) if self.leased.trouble == Some(Trouble::IgnoresTimeout) => {
                self.lease_expires_at = sent + LEASE_MS;
                false
            }
            // Like a thread that cannot be killed, it works on for as long as its last heartbeat allows.
            Some(Err(_)) if self.leased.trouble == Some(Trouble::IgnoresTimeout) && self.is_retried() => {
                false
            }
            Some(Ok(extension)) => {
                self.lease_expires_at = sent + extension.holds.0;
                extension.cancel
            }
            Some(Err(ServiceError::Rejected(Rejection::StaleLease) | ServiceError::NoSuchExecution)) => {
                self.lease_expires_at = sent;
                false
            }
            Some(Err(_)) | None => false,
        }
    }

    /// Sends false reports: under a token that was never issued, and for another tenant under the right
    /// token.
    async fn send_false_reports(&self) {
        let execution = self.leased.start.execution;
        let token = self.leased.start.token;
        let stranger = TENANTS.into_iter().find(|tenant| *tenant != self.caller.principal.tenant);
        let stranger = stranger.map_or_else(|| self.caller.clone(), caller_of);
        for (caller, token) in [(self.caller.clone(), token - 1), (stranger, token)] {
            let tenant = caller.principal.tenant.clone();
            let of_another = caller.principal.tenant != self.caller.principal.tenant;
            let send_false_reports = move |service: Service| {
                async move {
                    let heartbeat =
                        service.worker_service().heartbeat(&caller, execution, token).await.map(drop);
                    let outcome = AttemptOutcome::Succeeded(None);
                    [
                        heartbeat,
                        service
                            .worker_service()
                            .complete_attempt(&caller, execution, token, outcome, None)
                            .await
                            .map(drop),
                    ]
                }
                .boxed_local()
            };
            // The lease still applies during false reports.
            let left = self.lease_expires_at.saturating_sub(MARGIN_MS + self.world.context.now());
            if left == 0 {
                return;
            }
            let responses =
                self.world.call_home(&tenant, REQUEST_TIMEOUT_MS.min(left), send_false_reports).await;
            for response in responses.into_iter().flatten() {
                self.world.counts.borrow_mut().lies += 1;
                // Another tenant must not even learn that the execution exists.
                let reported =
                    of_another && matches!(response, Err(ServiceError::Rejected(Rejection::StaleLease)));
                if response.is_ok() || reported {
                    let what = format!(
                        "a false report on {execution} under token {token} got the response {response:?}"
                    );
                    self.world.violate("fencing", what);
                }
            }
        }
    }

    /// Reports the outcome, retrying until a node responds.
    async fn report_outcome(&self, outcome: AttemptOutcome) {
        let mut digest = [0; 32];
        digest[..16].copy_from_slice(&self.leased.start.execution.0.to_be_bytes());
        digest[16..24].copy_from_slice(&self.leased.start.token.to_be_bytes());
        let key = format!("{}-{}", self.leased.start.execution, self.leased.start.token);
        let caller =
            Caller { idempotency: Some(Idempotency { key: key.into(), digest }), ..self.caller.clone() };
        let fields = self.leased.uses_exchange.then_some(match outcome {
            AttemptOutcome::Succeeded(_) => r#","outcome":"succeeded""#,
            AttemptOutcome::NotStarted => r#","outcome":"not_started","error":"the worker is too old""#,
            _ => r#","outcome":"failed","error":"the worker says no""#,
        });
        for _ in 0..REPORT_TRIES_MAX {
            let caller = caller.clone();
            let outcome = outcome.clone();
            let execution = self.leased.start.execution;
            let token = self.leased.start.token;
            let reported = self
                .world
                .call_home(&self.caller.principal.tenant, REQUEST_TIMEOUT_MS, move |service| {
                    async move {
                        if let Some(fields) = fields {
                            return report(&service, &caller, (execution, token), "completion", fields)
                                .await
                                .err();
                        }
                        service
                            .worker_service()
                            .complete_attempt(&caller, execution, token, outcome, None)
                            .await
                            .err()
                    }
                    .boxed_local()
                })
                .await;
            match reported {
                Some(
                    None
                    | Some(ServiceError::Rejected(Rejection::StaleLease) | ServiceError::NoSuchExecution),
                ) => return,
                Some(Some(_)) | None => self.world.pause(200).await,
            }
        }
    }
}

//! Serves an agent's request: stores its uploads, passes its heartbeat on, waits for news, and responds.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::ports::ArtifactKey;
use escapement_base::codec;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::NodeId;
use escapement_base::limits::RESULTS_PER_COMMAND_MAX;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_boxed::boxed;
use escapement_domain::executions::failure::Failure;
use escapement_domain::executions::progress;
use escapement_domain::hosts::protocol::{
    Admission, Assignment, AttemptId, AttemptReport, LoanAssignment, MESSAGE_BYTES_MAX, Position,
    SyncRequest, SyncResponse, WAIT_MAX,
};
use escapement_domain::hosts::{AgentEnd, AgentId, AgentRequest, AttemptUpdate, KUBERNETES_FACT};
use escapement_domain::messages::command::{AttemptOutcome, AttemptResult};
use escapement_domain::state::ClusterState;
use escapement_history::output::UploadedOutput;

use super::batches::{BatchPart, UPDATES_BYTES_MAX, encoded_bytes};
use super::checks::{ResultBounds, check_instance, check_report, check_uploads, checked_end};
use super::identity::AuthenticatedAgent;
use super::instances::InstanceExchange;
use super::loans::LoanExchange;
use super::unknown_agent;
use super::uploads::ArtifactTarget;
use crate::ServiceError;
use crate::workers::agents::AgentService;

/// More than the bytes of an encoded assignment without its order.
const ASSIGNMENT_BYTES: usize = 100;
/// How long a request is delayed if the node cannot accept its output yet, so that the agent does not spin.
const BACKLOG_DELAY: Duration = Duration::from_millis(200);
/// How long the end of an attempt waits for its output to reach the disk.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// How far in the future the lines of a Kubernetes Job keep their times, by which repeats are recognized.
const JOB_CLOCK_LEAD_MAX: Span = Span::minutes(1);

/// The attempts that a request lists, and whether the agent knows that each must stop.
pub(super) type Listed = BTreeMap<AttemptId, bool>;

/// What the state says about an attempt that an agent reports on.
struct ReportedAttempt {
    key: ArtifactKey,
    number: u32,
    stored_on: Option<NodeId>,
    bounds: ResultBounds,
    /// The earliest and the latest time at which it can have written output.
    earliest: Timestamp,
    latest: Timestamp,
}

/// What one state says to an agent.
#[derive(Default)]
struct News {
    attempts: Vec<Assignment>,
    without_order: BTreeSet<AttemptId>,
    loans: Vec<LoanAssignment>,
    admission: Option<Admission>,
}

/// What one request says.
struct Exchange<'a> {
    listed: Listed,
    loans: LoanExchange<'a>,
    instance: InstanceExchange<'a>,
}

impl<'a> AgentService<'a> {
    /// Serves one request of an agent that the caller has authenticated.
    ///
    /// # Errors
    /// An error for which [`is_unknown_agent`](super::is_unknown_agent) holds is final. After any other, the agent
    /// should try again, on another node if it can.
    #[boxed('a)]
    pub async fn sync(self, agent: AgentId, request: SyncRequest) -> Result<SyncResponse, ServiceError> {
        let find = |state: &ClusterState| {
            let known = state.agents().get(&agent).filter(|known| !known.is_revoked)?;
            Some(AuthenticatedAgent { id: agent.clone(), key: known.key })
        };
        let agent = self.find_agent(find).await?;
        self.sync_as(&agent, request).await
    }

    /// As [`AgentService::sync`], for the holder of a key.
    ///
    /// # Errors
    /// As [`AgentService::sync`].
    #[boxed('a)]
    pub async fn sync_as(
        self,
        agent: &AuthenticatedAgent,
        request: SyncRequest,
    ) -> Result<SyncResponse, ServiceError> {
        let (node, received) = (self.stores()?.node, self.clock().monotonic());
        let SyncRequest {
            report,
            attempts,
            wait,
            loans,
            sent_at,
            instance,
            accepts,
            running,
            waits,
            workspaces,
        } = request;
        check_uploads(&attempts)?;
        instance.as_ref().map(check_instance).transpose()?;
        let loans = LoanExchange::new(&agent.id, loans, sent_at, self.now(), instance.is_some());
        let instance = InstanceExchange { agent: &agent.id, report: instance, accepts, running };
        let listed: Listed = attempts.iter().map(|attempt| (attempt.id, attempt.is_stopping)).collect_tree();
        let mut exchange = Exchange { listed, loans, instance };
        let is_changed = self.deps.replica.read(|state| {
            let known = state.agents().get(&agent.id).filter(|_| agent.is_current(state));
            known.map(|known| known.report != report).ok_or_else(unknown_agent)
        })?;
        if is_changed {
            check_report(&report)?;
        }
        if let Some(admission) = self.register_instance(&exchange.instance).await? {
            return Ok(response(node, News { admission: Some(admission), ..News::default() }));
        }
        if report.facts.contains_key(KUBERNETES_FACT) {
            self.set_log_reader(&agent.id, &exchange).await;
        }
        let (mut requests, wait_max) = self.deps.replica.read(|state| {
            let mut requests = exchange.loans.requests(state, self.now());
            requests.extend(exchange.instance.requests(state, self.now()));
            (requests, exchange.instance.wait_max(state, self.now()).unwrap_or(WAIT_MAX))
        });
        requests.extend(is_changed.then(|| AgentRequest::Report { agent: agent.id.clone(), report }));
        requests.extend(self.progress_of(&agent.id, &waits));
        let updates = self.store_all(&agent.id, attempts).await?;
        let part = BatchPart { heartbeat: Some(agent.id.clone()), requests, updates, is_idle: wait.0 > 0 };
        let reply = self.gateway.batcher.submit(part).await?;
        self.await_applied(reply.index).await?;
        let deadline = received + Duration::from(wait.min(wait_max).min(WAIT_MAX));
        let mut news = self.await_news(agent, &exchange, &reply.given_up, deadline).await?;
        let failures = self.complete_assignments(&agent.id, &exchange.listed, &mut news).await;
        if !failures.is_empty() {
            let reply =
                self.gateway.batcher.submit(BatchPart { updates: failures, ..BatchPart::default() }).await?;
            self.await_applied(reply.index).await?;
        }
        let mut response = response(node, news);
        response.ended_runs = self.ended_runs(agent, workspaces).await;
        Ok(response)
    }

    fn progress_of(self, agent: &AgentId, waits: &[(AttemptId, Arc<str>)]) -> Option<AgentRequest> {
        let reports = waits.iter().take(RESULTS_PER_COMMAND_MAX).filter_map(|(id, wait)| {
            Some((
                id.0,
                self.reported_attempt(agent, *id)?.number,
                progress::parse(&format!("::progress {wait}"))?,
            ))
        });
        let reports: Vec<_> = reports.collect();
        (!reports.is_empty()).then_some(AgentRequest::Progress(reports, codec::Since))
    }

    /// Covers the attempts without an upload too, because the response has their positions.
    async fn set_log_reader(self, agent: &AgentId, exchange: &Exchange<'_>) {
        let Some(report) = &exchange.instance.report else { return };
        for id in exchange.listed.keys() {
            if self.reported_attempt(agent, *id).is_some()
                && let Some(upload) = self.gateway.uploads.open(&self.deps.replica, *id)
            {
                upload.lock().await.set_log_reader(report.instance.id);
            }
        }
    }

    /// Stores a request's uploads, and returns the updates for the log.
    async fn store_all(
        self,
        agent: &AgentId,
        attempts: Vec<AttemptReport>,
    ) -> Result<Vec<AttemptUpdate>, ServiceError> {
        let (mut updates, mut bytes) = (Vec::new(), 0);
        let mut is_backlogged = false;
        for report in attempts {
            if report.output.is_empty() && report.artifacts.is_empty() && report.end.is_none() {
                continue;
            }
            let Some(attempt) = self.reported_attempt(agent, report.id) else { continue };
            // The agent repeats the ends that do not fit.
            if let Some(update) = self.store(agent, &attempt, report, &mut is_backlogged).await?
                && bytes < UPDATES_BYTES_MAX
            {
                bytes += encoded_bytes(&update);
                updates.push(update);
            }
        }
        if is_backlogged {
            tokio::time::sleep(BACKLOG_DELAY).await;
        }
        Ok(updates)
    }

    /// Returns `None` unless the agent holds the attempt.
    fn reported_attempt(self, agent: &AgentId, (execution, token): AttemptId) -> Option<ReportedAttempt> {
        self.deps.replica.read(|state| {
            let held = state.agents().get(agent)?.held.get(&execution)?;
            let open = state.execution(execution)?;
            let grant = open.grant().filter(|grant| grant.token == token)?;
            let granted_at = grant.since;
            Some(ReportedAttempt {
                key: ArtifactKey { tenant: open.tenant, task: open.task, execution, token },
                number: open.attempts,
                stored_on: held.stored_on,
                // A lent attempt is granted only when it is reported.
                earliest: if grant.holder.lent().is_some() { open.scheduled_at } else { granted_at },
                latest: self.now().plus(if state.runs_as_job(open) {
                    JOB_CLOCK_LEAD_MAX
                } else {
                    Span::ZERO
                }),
                bounds: ResultBounds {
                    granted_at,
                    now: self.now(),
                    result_bytes_max: state.result_bytes_max(open),
                },
            })
        })
    }

    /// Stores one attempt's upload. Its end is returned only once everything before it is stored.
    async fn store(
        self,
        agent: &AgentId,
        attempt: &ReportedAttempt,
        mut report: AttemptReport,
        is_backlogged: &mut bool,
    ) -> Result<Option<AttemptUpdate>, ServiceError> {
        let dependencies = self.stores()?;
        let (key, node) = (attempt.key, dependencies.node);
        let Some(upload) = self.gateway.uploads.open(&self.deps.replica, report.id) else { return Ok(None) };
        let mut upload = upload.lock().await;
        if !report.output.is_empty() {
            let stored_id = self.attempt_file_service().upload_id(key.tenant, key.execution, key.token);
            upload.open_output(&dependencies.output, key.tenant, stored_id, attempt.number)?;
        }
        *is_backlogged |= upload.output.as_ref().is_some_and(|output| !output.has_room());
        let bytes_max = self.process_rules.get().artifact_bytes;
        let target = ArtifactTarget { store: dependencies.artifacts.as_deref(), key, bytes_max };
        // Output expires by these times, and the host's clock may be wrong.
        report
            .output
            .iter_mut()
            .for_each(|chunk| chunk.at = chunk.at.max(attempt.earliest).min(attempt.latest));
        upload.append_output(report.from.chunks, report.output);
        upload.artifacts.append(target, report.from.artifact_bytes, report.artifacts).await;
        let stored = upload.position();
        let mut end = report
            .end
            .filter(|(_, last)| stored.chunks >= last.chunks && stored.artifact_bytes >= last.artifact_bytes)
            .map(|(end, last)| checked_end(end, last, attempt.bounds));
        if let Some(output) = upload.output.as_ref().filter(|_| end.is_some()) {
            tokio::time::timeout(WRITE_TIMEOUT, output.written()).await.map_err(|_| ServiceError::Busy)?;
        }
        if let Some(AgentEnd::Finished(result)) = &mut end {
            let format = self.deps.replica.read(ClusterState::format);
            result.set_error_line(upload.output.as_ref().and_then(UploadedOutput::error_line), format);
        }
        let mut has_content = stored != Position::default();
        if let Some(AgentEnd::Finished(result)) = &mut end
            && !result.artifacts.is_empty()
        {
            has_content = true;
            if let Err(error) = upload.artifacts.finish(target).await {
                tracing::warn!(execution = %key.execution, error, "cannot store the artifacts of an agent");
                result.artifacts.clear();
                if matches!(result.outcome, AttemptOutcome::Succeeded(_)) {
                    let error = format!("cannot store the artifacts on node {node}: {error}");
                    result.outcome = AttemptOutcome::Failed(Failure::new(error));
                }
            }
        }
        let is_news = end.is_some() || (has_content && attempt.stored_on != Some(node));
        let (execution, token, stored_on) = (key.execution, key.token, has_content.then_some(node));
        Ok(is_news.then(|| AttemptUpdate { agent: agent.clone(), execution, token, stored_on, end }))
    }

    /// Returns the agent's attempts and loans once they differ from what it knows, at the deadline, or when the node
    /// stops. Both come from one state, so an acknowledged start is among the attempts unless it has ended.
    async fn await_news(
        self,
        agent: &AuthenticatedAgent,
        Exchange { listed, loans, instance }: &Exchange<'_>,
        given_up: &[AttemptId],
        deadline: Duration,
    ) -> Result<News, ServiceError> {
        let mut leadership = self.deps.log.leadership();
        let mut log_ended = pin!(async move { while leadership.changed().await.is_ok() {} });
        let mut is_due = false;
        loop {
            let left = deadline.saturating_sub(self.clock().monotonic());
            let news = self.deps.replica.read(|replica| {
                if !agent.is_current(replica) {
                    return Err(unknown_agent());
                }
                if let Some(admission) = instance.refusal(replica) {
                    return Ok(ControlFlow::Break(News { admission: Some(admission), ..News::default() }));
                }
                let mut attempts = assignments(replica, &agent.id, given_up);
                if is_due
                    || left.is_zero()
                    || has_news(&attempts, listed)
                    || loans.has_news(replica, self.now())
                    || instance.has_news(replica, self.now())
                {
                    let (admission, without_order) = instance.admit(
                        replica,
                        &mut attempts,
                        listed,
                        self.gateway.time.now(&*self.deps.clock),
                    );
                    let loans = loans.assignments(replica, self.start_service().site());
                    return Ok(ControlFlow::Break(News { attempts, without_order, loans, admission }));
                }
                let held = attempts.iter().map(|attempt| attempt.id.0);
                Ok(ControlFlow::Continue(self.gateway.waiters.register(
                    &agent.id,
                    held,
                    loans.tasks(replica),
                )))
            })?;
            let waiter = match news {
                ControlFlow::Break(news) => return Ok(news),
                ControlFlow::Continue(waiter) => waiter,
            };
            is_due = tokio::select! {
                biased;
                () = waiter.woken() => false,
                () = tokio::time::sleep(left) => true,
                () = &mut log_ended => true,
            };
        }
    }

    /// Adds the stored positions and as many orders as fit. Attempts whose order cannot be built are removed, and
    /// their ends are returned.
    async fn complete_assignments(
        self,
        agent: &AgentId,
        listed: &Listed,
        News { attempts, without_order, loans, admission }: &mut News,
    ) -> Vec<AttemptUpdate> {
        let room = MESSAGE_BYTES_MAX.saturating_sub(codec::encode(&(loans, admission)).len());
        let mut room = Some(room.saturating_sub((attempts.len() + 1) * ASSIGNMENT_BYTES));
        let (mut failures, mut failure_bytes) = (Vec::new(), 0);
        for attempt in attempts.iter_mut() {
            if listed.contains_key(&attempt.id) || attempt.is_lent || without_order.contains(&attempt.id) {
                if let Some(upload) = self.gateway.uploads.get(attempt.id) {
                    attempt.stored = upload.lock().await.position();
                }
                continue;
            }
            let Some(left) = room.filter(|_| failure_bytes < UPDATES_BYTES_MAX) else { continue };
            match self.order(attempt.id).await {
                Some(Ok(order)) => {
                    room = left.checked_sub(order.0.len());
                    attempt.order = room.and(Some(order));
                }
                Some(Err(failure)) => {
                    let update = self.unstarted(agent, attempt, failure);
                    failure_bytes += encoded_bytes(&update);
                    failures.push(update);
                }
                None => {}
            }
        }
        attempts.retain(|attempt| !failures.iter().any(|update| update.execution == attempt.id.0));
        failures
    }

    /// The end of an attempt that never reaches its agent.
    fn unstarted(self, agent: &AgentId, attempt: &Assignment, failure: Failure) -> AttemptUpdate {
        let ((execution, token), now) = (attempt.id, self.now());
        let result = AttemptResult {
            execution,
            tenant: agent.0,
            token,
            started_at: now,
            finished_at: now,
            outcome: AttemptOutcome::Failed(failure),
            usage: None,
            artifacts: Vec::new(),
        };
        let end = Some(AgentEnd::Finished(Box::new(result)));
        AttemptUpdate { agent: agent.clone(), execution, token, stored_on: None, end }
    }
}

fn response(node: NodeId, News { attempts, loans, admission, .. }: News) -> SyncResponse {
    SyncResponse { node, attempts, loans, admission, ended_runs: Vec::new() }
}

/// The attempts that an agent holds, without positions and orders.
fn assignments(state: &ClusterState, agent: &AgentId, given_up: &[AttemptId]) -> Vec<Assignment> {
    let all = state.attempts_of(agent).filter_map(|open| {
        Some(Assignment {
            id: (open.id, open.grant()?.token),
            lost_after: open.rules.contact_timeout(),
            is_bound: state.is_bound(open),
            is_cancelled: open.cancelling.is_some(),
            is_lent: open.grant()?.holder.lent().is_some(),
            exclusive_task: open.excludes_lent_starts().then_some(open.task),
            stored: Position::default(),
            order: None,
        })
    });
    all.filter(|attempt| !given_up.contains(&attempt.id)).collect()
}

/// Whether there is an order, a cancellation or a revocation that the agent does not know yet. The attempts are
/// sorted.
fn has_news(attempts: &[Assignment], listed: &Listed) -> bool {
    let is_held = |id: &AttemptId| attempts.binary_search_by_key(id, |attempt| attempt.id).is_ok();
    attempts.iter().any(|it| listed.get(&it.id).is_none_or(|is_stopping| it.is_cancelled && !is_stopping))
        || listed.iter().any(|(id, is_stopping)| !is_stopping && !is_held(id))
}

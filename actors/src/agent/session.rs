//! Builds an agent's requests from its journal, and applies the responses to its supervisors.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use escapement_base::codec::Since;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::limits::LENT_OUTCOMES_PER_REQUEST_MAX;
use escapement_base::planted::Bug;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::failure::{Failure, FailureClass};
use escapement_domain::hosts::instance::{KILL_TIMEOUT, Standing};
use escapement_domain::hosts::protocol::{
    Admission, Assignment, AttemptId, AttemptReport, EncodedOrder, LoanReport, Position, SyncRequest,
    SyncResponse, UPLOAD_BYTES_MAX, WAIT_MAX,
};
use escapement_domain::hosts::{AgentEnd, AgentReport};
use escapement_domain::messages::command::{AttemptOutcome, AttemptResult};

use super::instance::{CHECK_INTERVAL, OwnInstance};
use super::loans::Loans;
use super::ports::{LocalAttempt, Supervisors};

/// How much longer than its `wait` a response may take.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The same for a request that uploads nothing, however short `lost_after` is.
const RESPONSE_TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// Ends in one request. Each may have a long result.
const ENDS_PER_REQUEST_MAX: usize = 8;
const WAITS_PER_REQUEST_MAX: usize = 128;

/// What the last response said about an attempt.
#[derive(Clone, Copy, Debug)]
struct Known {
    stored: Position,
    lost_after: Span,
    exclusive_task: Option<TaskId>,
    is_lent: bool,
}

/// The order of an attempt that has not started.
struct Offer {
    order: EncodedOrder,
    /// Whether requests accept it. The start must directly follow one that did, because the timeout counts from there.
    is_accepting: bool,
}

/// An agent's memory between requests. Losing it costs one request, and the attempts that were about to start.
pub(super) struct Session {
    supervisors: Arc<dyn Supervisors>,
    loans: Arc<Loans>,
    known: BTreeMap<AttemptId, Known>,
    instance: OwnInstance,
    offers: BTreeMap<AttemptId, Offer>,
    stopping: BTreeSet<AttemptId>,
    /// The attempts that were killed for their timeout, and when.
    overdue: BTreeMap<AttemptId, Duration>,
    /// The ends of attempts that are not in the journal and never will be.
    declined: BTreeMap<AttemptId, AgentEnd>,
    /// Attempts whose spool cannot be read, with the position up to which it was uploaded.
    unreadable: BTreeMap<AttemptId, Position>,
    /// The waits that the cluster has, and those in the last request.
    reported_waits: BTreeMap<AttemptId, Arc<str>>,
    sent_waits: Vec<(AttemptId, Arc<str>)>,
    /// Whether the next request must be answered at once.
    is_urgent: bool,
}

impl Session {
    pub(super) fn new(supervisors: Arc<dyn Supervisors>, loans: Arc<Loans>, id: u64) -> Self {
        let (known, offers, stopping, overdue, declined, unreadable) = Default::default();
        let instance = OwnInstance::new(supervisors.clone(), id);
        Self {
            supervisors,
            loans,
            known,
            instance,
            offers,
            stopping,
            overdue,
            declined,
            unreadable,
            reported_waits: BTreeMap::new(),
            sent_waits: Vec::new(),
            is_urgent: true,
        }
    }

    pub(super) fn lost_contact(&mut self) {
        self.is_urgent = true;
    }

    /// The longest time between heartbeats. A heartbeat is acknowledged only when its request returns, so a deadline
    /// must last for two intervals and leave time for retries.
    pub(super) fn heartbeat_interval(&self) -> Duration {
        let intervals = self.known.values().map(|known| Span(known.lost_after.0 / 8));
        intervals.fold(WAIT_MAX, Span::min).into()
    }

    pub(super) fn timeout_of(&self, request: &SyncRequest) -> Duration {
        let uploads = request.attempts.iter().any(|it| !it.output.is_empty() || !it.artifacts.is_empty());
        let timeout = if uploads { RESPONSE_TIMEOUT } else { self.heartbeat_interval() };
        Duration::from(request.wait) + timeout.clamp(RESPONSE_TIMEOUT_MIN, RESPONSE_TIMEOUT)
    }

    pub(super) fn has_ended_attempt(&self) -> bool {
        self.supervisors.attempts().iter().any(|local| local.end.is_some())
    }

    pub(super) fn has_news(&self) -> bool {
        self.loans.has_news()
            || !self.new_waits().is_empty()
            || self.supervisors.attempts().iter().any(|local| local.end.is_some() || self.has_upload(local))
    }

    fn new_waits(&self) -> Vec<(AttemptId, Arc<str>)> {
        let waits = self.supervisors.waits().into_iter();
        waits
            .filter(|(id, wait)| self.reported_waits.get(id) != Some(wait))
            .take(WAITS_PER_REQUEST_MAX)
            .collect()
    }

    fn has_upload(&self, local: &LocalAttempt) -> bool {
        !self.unreadable.contains_key(&local.id)
            && self.known.get(&local.id).is_some_and(|Known { stored, .. }| {
                stored.chunks < local.spooled.chunks || stored.artifact_bytes < local.spooled.artifact_bytes
            })
    }

    pub(super) fn request(&mut self, report: AgentReport) -> SyncRequest {
        let mut instance = self.instance.report();
        self.loans.add_starts(&mut instance);
        self.sent_waits = self.new_waits();
        let mut request = self.report_journal(report);
        request.waits.clone_from(&self.sent_waits);
        request.instance = Some(instance);
        request.accepts = self.offers.iter().filter(|(_, it)| it.is_accepting).map(|(id, _)| *id).collect();
        let running = self.supervisors.attempts().into_iter().filter(|local| local.end.is_none());
        // The order to kill an attempt may have arrived late, and the cluster gives up on one that still runs.
        let now = self.supervisors.now();
        let is_exiting =
            |id| self.overdue.get(&id).is_some_and(|at| now < *at + Duration::from(KILL_TIMEOUT));
        let running = running.filter(|local| !is_exiting(local.id));
        request.running = running.map(|local| (local.id, self.overdue.contains_key(&local.id))).collect();
        request
    }

    /// The last request, which hands back the attempts that have not started.
    pub(super) fn farewell(&mut self, report: AgentReport) -> SyncRequest {
        self.declined.extend(std::mem::take(&mut self.offers).into_keys().map(|id| (id, not_started(id))));
        let mut request = self.request(report);
        request.wait = Span::ZERO;
        request.instance.iter_mut().for_each(|instance| instance.is_stopping = true);
        request
    }

    /// A request with the attempts and the loans, and nothing about the instance.
    fn report_journal(&mut self, report: AgentReport) -> SyncRequest {
        let (mut room, mut ends) = (UPLOAD_BYTES_MAX, 0);
        let mut is_urgent = self.is_urgent || !self.declined.is_empty() || self.loans.has_news();
        is_urgent |= !self.sent_waits.is_empty();
        let mut attempts: Vec<AttemptReport> = self.declined.iter().map(declined).collect();
        // Each reported start opens an execution, so a long backlog is reported no faster than it ends.
        let mut outcomes_max = LENT_OUTCOMES_PER_REQUEST_MAX;
        let unreported = self.loans.unreported_starts();
        for mut local in self.supervisors.attempts() {
            let id = local.id;
            local.end.take_if(|_| unreported.contains(&id));
            let is_lent =
                self.known.get(&id).is_none_or(|known| known.is_lent) || Bug::StarvedLoanReport.is_planted();
            outcomes_max = outcomes_max.saturating_sub(usize::from(local.end.is_some() && is_lent));
            let from = self.known.get(&id).map(|known| known.stored).unwrap_or_default();
            is_urgent |= local.end.is_some() || self.has_upload(&local);
            let (mut output, mut artifacts) = (Vec::new(), Vec::new());
            // After a failure the next node may have nothing, and a short request restores contact sooner.
            if room > 0 && !self.is_urgent && self.has_upload(&local) {
                match self.supervisors.read(id, from, room) {
                    Ok(read) => (output, artifacts) = read,
                    Err(error) => {
                        tracing::error!(execution = %id.0, %error, "cannot read the output of an attempt");
                        self.unreadable.insert(id, from);
                    }
                }
                if Bug::SkippedChunk.is_planted() && from.chunks > 0 && output.len() > 1 {
                    output[0] = output[1].clone();
                }
                let text: usize = output.iter().map(|chunk| chunk.text.len() + size_of::<u128>()).sum();
                room = room.saturating_sub(text + artifacts.len());
            }
            let end = local.end.filter(|_| ends < ENDS_PER_REQUEST_MAX).map(|end| match end {
                AgentEnd::Finished(mut result) if self.unreadable.contains_key(&id) => {
                    result.artifacts.clear();
                    (AgentEnd::Finished(result), Position { artifact_bytes: 0, ..from })
                }
                end => (end, if self.unreadable.contains_key(&id) { from } else { local.spooled }),
            });
            ends += usize::from(end.is_some());
            let is_stopping = self.stopping.contains(&id);
            attempts.push(AttemptReport { id, is_stopping, from, output, artifacts, end });
        }
        let interval = if self.instance.is_blocked() { CHECK_INTERVAL } else { Duration::MAX };
        let interval = u64::try_from(self.heartbeat_interval().min(interval).as_millis()).unwrap_or(u64::MAX);
        let wait = if is_urgent { Span::ZERO } else { Span(interval) };
        SyncRequest::new(report, attempts, wait, self.loan_reports(outcomes_max), self.loans.wall_time())
    }

    /// A loan is returned only after its results, or the cluster would skip the next occurrence as an overlap.
    fn loan_reports(&self, outcomes_max: usize) -> Vec<LoanReport> {
        let ended = self.supervisors.attempts().into_iter().filter(|local| local.end.is_some());
        let unsettled: BTreeSet<TaskId> =
            ended.filter_map(|local| self.known.get(&local.id)?.exclusive_task).collect();
        let mut reports = self.loans.reports(outcomes_max);
        for report in reports.iter_mut().filter(|report| unsettled.contains(&report.task)) {
            report.returned = None;
        }
        reports
    }

    /// Applies what the response to a request that was sent at `sent` says about this instance.
    pub(super) fn admit(&mut self, admission: Option<&Admission>, sent: Duration) -> Standing {
        let Some(admission) = admission else { return Standing::Untracked };
        if let Some(now) = admission.now {
            self.loans.compare_time(now, self.supervisors.now().saturating_sub(sent));
        }
        self.instance.probe = admission.probe;
        if admission.standing == Standing::Waiting {
            self.is_urgent = true;
            self.loans.pause();
        }
        admission.standing.clone()
    }

    /// Applies the response to a request that was sent at `sent`. Returns `false` if an attempt could not be started
    /// yet, so that the node would respond again at once.
    pub(super) fn apply(&mut self, response: SyncResponse, sent: Duration) -> bool {
        let admission = response.admission;
        self.is_urgent = false;
        let has_cluster_time = admission.as_ref().is_some_and(|admission| admission.now.is_some());
        let stored = self.loans.apply(response.loans, &response.attempts, has_cluster_time);
        let mut is_complete =
            stored.inspect_err(|error| tracing::error!(%error, "cannot write to the ledger")).is_ok();
        let unreported = self.loans.unreported_starts();
        let known = |it: &Assignment| {
            (
                it.id,
                Known {
                    stored: it.stored,
                    lost_after: it.lost_after,
                    exclusive_task: it.exclusive_task,
                    is_lent: it.is_lent,
                },
            )
        };
        self.known = response.attempts.iter().map(known).collect_tree();
        self.declined.clear();
        let mut journal = BTreeSet::new();
        for local in self.supervisors.attempts() {
            let is_held = self.known.contains_key(&local.id) || unreported.contains(&local.id);
            if !is_held && local.end.is_some() {
                self.supervisors.forget(local.id);
                continue;
            }
            if !is_held {
                self.supervisors.kill(local.id);
                self.stopping.insert(local.id);
            }
            journal.insert(local.id);
        }
        self.stopping.retain(|id| journal.contains(id));
        self.unreadable.retain(|id, _| journal.contains(id));
        self.reported_waits.extend(self.sent_waits.drain(..));
        self.reported_waits.retain(|id, _| journal.contains(id));
        self.overdue.retain(|id, _| journal.contains(id));
        self.offers.retain(|id, _| self.known.contains_key(id));
        let admission = admission.filter(|admission| admission.standing == Standing::Current);
        for id in admission.iter().flat_map(|admission| &admission.overdue) {
            if journal.contains(id) && !self.overdue.contains_key(id) {
                self.overdue.insert(*id, self.supervisors.now());
                tracing::warn!(execution = %id.0, "killing an attempt that its supervisor has not ended at its timeout");
                self.supervisors.kill(*id);
            }
        }
        let accepted = admission.map(|admission| BTreeSet::from_iter(admission.accepted));
        for assignment in response.attempts {
            let is_accepted = accepted.as_ref().map(|accepted| accepted.contains(&assignment.id));
            is_complete &= self.follow(assignment, is_accepted, sent, &journal);
        }
        is_complete
    }

    /// Whether an attempt of a task runs on this host.
    fn runs_task(&self, task: TaskId) -> bool {
        let is_of_task = |id: AttemptId| {
            self.loans.is_of_task(task, id)
                || self.known.get(&id).is_some_and(|it| it.exclusive_task == Some(task))
        };
        self.supervisors.attempts().iter().any(|local| local.end.is_none() && is_of_task(local.id))
    }

    /// Whether an attempt that the cluster has given up still runs. It may be an earlier occurrence of any task.
    fn is_killing(&self) -> bool {
        let is_running = |id| self.supervisors.attempts().iter().any(|it| it.id == id && it.end.is_none());
        !self.supervisors.waits_for_kills()
            && self.stopping.iter().any(|id| !self.known.contains_key(id) && is_running(*id))
    }

    /// `is_accepted` is `None` if the cluster knows no acceptances.
    fn follow(
        &mut self,
        assignment: Assignment,
        is_accepted: Option<bool>,
        sent: Duration,
        journal: &BTreeSet<AttemptId>,
    ) -> bool {
        let Assignment { id, is_bound, is_cancelled, is_lent, exclusive_task, order, .. } = assignment;
        let lost_after = Duration::from(assignment.lost_after);
        let deadline = sent + lost_after * if Bug::LateKill.is_planted() { 10 } else { 1 };
        if journal.contains(&id) {
            if !is_bound {
                self.supervisors.extend(id, deadline);
            }
            if is_cancelled && self.stopping.insert(id) {
                self.supervisors.cancel(id);
            }
            return true;
        }
        let offer = self.offers.remove(&id).or(order.map(|order| Offer { order, is_accepting: false }));
        if is_lent || (offer.is_none() && is_accepted == Some(true)) {
            self.declined.insert(id, is_accepted.map_or(AgentEnd::Lost, |_| AgentEnd::Unknown(Since)));
            return true;
        }
        if is_cancelled || (is_accepted.is_some() && self.instance.is_blocked()) {
            self.declined.insert(id, not_started(id));
            return true;
        }
        if self.loans.started_early(id.0) {
            self.declined.insert(id, started_early(id, self.loans.wall_time()));
            return true;
        }
        let Some(Offer { order, is_accepting }) = offer else { return true };
        // The cluster granted it without knowing of a lent attempt, or an earlier attempt is still being killed.
        if exclusive_task.is_some_and(|task| self.runs_task(task))
            || self.is_killing()
            || journal.range((id.0, 0)..=(id.0, u64::MAX)).next().is_some()
        {
            // It is accepted once, so that it is not withdrawn meanwhile.
            self.offers
                .extend(is_accepted.map(|is_accepted| (id, Offer { order, is_accepting: !is_accepted })));
            return false;
        }
        // If the request was held for long, the attempt would start with little time left.
        let is_late = !is_bound && self.supervisors.now() + lost_after / 2 > deadline;
        if is_late || is_accepted.is_some_and(|is_accepted| !is_accepted || !is_accepting) {
            self.offers.extend(is_accepted.map(|_| (id, Offer { order, is_accepting: true })));
            self.is_urgent = true;
            return true;
        }
        let Err(error) = self.supervisors.start(id, order, (!is_bound).then_some(deadline)) else {
            return true;
        };
        tracing::error!(execution = %id.0, %error, "cannot write an attempt to the journal");
        self.instance.note_failed_start(&error);
        // An older cluster would grant it to this host again at once.
        self.declined.extend(is_accepted.map(|_| (id, not_started(id))));
        is_accepted.is_some()
    }
}

/// The cluster records no times for this outcome.
fn not_started(id: AttemptId) -> AgentEnd {
    ended_at(id, Timestamp(0), AttemptOutcome::NotStarted)
}

fn started_early(id: AttemptId, now: Timestamp) -> AgentEnd {
    let error = "not started again: the host has already run this occurrence, while its clock was ahead";
    let failure = Failure { class: FailureClass::Permanent(Since), ..Failure::new(error) };
    ended_at(id, now, AttemptOutcome::Failed(failure))
}

fn ended_at(id: AttemptId, at: Timestamp, outcome: AttemptOutcome) -> AgentEnd {
    // The cluster supplies the tenant.
    let result = AttemptResult {
        execution: id.0,
        tenant: TenantId::CLUSTER,
        token: id.1,
        started_at: at,
        finished_at: at,
        outcome,
        usage: None,
        artifacts: Vec::new(),
    };
    AgentEnd::Finished(Box::new(result))
}

fn declined((id, end): (&AttemptId, &AgentEnd)) -> AttemptReport {
    let from = Position::default();
    AttemptReport {
        id: *id,
        is_stopping: true,
        from,
        output: Vec::new(),
        artifacts: Vec::new(),
        end: Some((end.clone(), from)),
    }
}

#[cfg(test)]
mod tests;

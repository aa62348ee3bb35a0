//! Builds an agent's requests from its journal, and applies the responses to its supervisors.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use escapement_domain::agent::protocol::{
    Assignment, AttemptId, AttemptReport, LoanReport, Position, SyncRequest, SyncResponse, UPLOAD_BYTES_MAX,
    WAIT_MAX,
};
use escapement_domain::agent::{AgentEnd, AgentReport};
use escapement_domain::command::{AttemptOutcome, AttemptResult};
use escapement_domain::identifier::{TaskId, TenantId};
use escapement_domain::limits::LENT_OUTCOMES_PER_REQUEST_MAX;
use escapement_domain::planted::{self, Bug};
use escapement_domain::timestamp::{Span, Timestamp};

use super::loans::Loans;
use super::ports::{LocalAttempt, Supervisors};

/// How much longer than its `wait` a response may take.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The same for a request that uploads nothing, however short `lost_after` is.
const RESPONSE_TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// Ends in one request. Each may have a long result.
const ENDS_PER_REQUEST_MAX: usize = 8;

/// What the last response said about an attempt.
#[derive(Clone, Copy, Debug)]
struct Known {
    stored: Position,
    lost_after: Span,
    exclusive_task: Option<TaskId>,
    is_lent: bool,
}

/// An agent's memory between requests. Losing it costs one request.
pub(super) struct Session {
    supervisors: Arc<dyn Supervisors>,
    loans: Arc<Loans>,
    known: BTreeMap<AttemptId, Known>,
    stopping: BTreeSet<AttemptId>,
    /// The ends of attempts that are not in the journal and never will be.
    declined: BTreeMap<AttemptId, AgentEnd>,
    /// Attempts whose spool cannot be read, with the position up to which it was uploaded.
    unreadable: BTreeMap<AttemptId, Position>,
    /// Whether the next request must be answered at once.
    is_urgent: bool,
}

impl Session {
    pub(super) fn new(supervisors: Arc<dyn Supervisors>, loans: Arc<Loans>) -> Self {
        let (known, stopping, declined, unreadable) = Default::default();
        Self { supervisors, loans, known, stopping, declined, unreadable, is_urgent: true }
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
            || self.supervisors.attempts().iter().any(|local| local.end.is_some() || self.has_upload(local))
    }

    fn has_upload(&self, local: &LocalAttempt) -> bool {
        !self.unreadable.contains_key(&local.id)
            && self.known.get(&local.id).is_some_and(|Known { stored, .. }| {
                stored.chunks < local.spooled.chunks || stored.artifact_bytes < local.spooled.artifact_bytes
            })
    }

    pub(super) fn request(&mut self, report: AgentReport) -> SyncRequest {
        let (mut room, mut ends) = (UPLOAD_BYTES_MAX, 0);
        let mut is_urgent = self.is_urgent || !self.declined.is_empty() || self.loans.has_news();
        let mut attempts: Vec<AttemptReport> = self.declined.iter().map(declined).collect();
        // Each reported start opens an execution, so a long backlog is reported no faster than it ends.
        let mut outcomes_max = LENT_OUTCOMES_PER_REQUEST_MAX;
        let unreported = self.loans.unreported_starts();
        for mut local in self.supervisors.attempts() {
            let id = local.id;
            local.end.take_if(|_| unreported.contains(&id));
            let is_lent = self.known.get(&id).is_none_or(|known| known.is_lent);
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
                if planted::has(Bug::SkippedChunk) && from.chunks > 0 && output.len() > 1 {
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
        let interval = u64::try_from(self.heartbeat_interval().as_millis()).unwrap_or(u64::MAX);
        let wait = if is_urgent { Span::ZERO } else { Span(interval) };
        SyncRequest {
            report,
            attempts,
            wait,
            loans: self.loan_reports(outcomes_max),
            sent_at: self.loans.now(),
        }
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

    /// Applies the response to a request that was sent at `sent`. Returns `false` if an attempt could not be started
    /// yet, so that the node would respond again at once.
    pub(super) fn apply(&mut self, response: SyncResponse, sent: Duration) -> bool {
        self.is_urgent = false;
        let stored = self.loans.apply(response.loans, &response.attempts);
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
        self.known = response.attempts.iter().map(known).collect();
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
        for assignment in response.attempts {
            is_complete &= self.follow(assignment, sent, &journal);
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

    fn follow(&mut self, assignment: Assignment, sent: Duration, journal: &BTreeSet<AttemptId>) -> bool {
        let Assignment { id, is_bound, is_cancelled, is_lent, exclusive_task, order, .. } = assignment;
        let lost_after = Duration::from(assignment.lost_after);
        let deadline = sent + lost_after * if planted::has(Bug::LateKill) { 10 } else { 1 };
        if journal.contains(&id) {
            if !is_bound {
                self.supervisors.extend(id, deadline);
            }
        } else if is_lent || is_cancelled {
            self.declined.insert(id, if is_lent { AgentEnd::Lost } else { not_started(id) });
            return true;
        } else {
            // The cluster granted it without knowing of a lent attempt.
            if exclusive_task.is_some_and(|task| self.runs_task(task)) {
                return false;
            }
            // An earlier attempt of the execution is still being killed.
            if journal.range((id.0, 0)..=(id.0, u64::MAX)).next().is_some() {
                return false;
            }
            let Some(order) = order else { return true };
            // The request was held for long, so the attempt would start with little time left.
            if !is_bound && self.supervisors.now() + lost_after / 2 > deadline {
                self.is_urgent = true;
                return true;
            }
            if let Err(error) = self.supervisors.start(id, order, (!is_bound).then_some(deadline)) {
                tracing::error!(execution = %id.0, %error, "cannot write an attempt to the journal");
                return false;
            }
        }
        if is_cancelled && self.stopping.insert(id) {
            self.supervisors.cancel(id);
        }
        true
    }
}

fn not_started(id: AttemptId) -> AgentEnd {
    // The cluster supplies the tenant, and records no times for this outcome.
    let result = AttemptResult {
        execution: id.0,
        tenant: TenantId::CLUSTER,
        token: id.1,
        started_at: Timestamp(0),
        finished_at: Timestamp(0),
        outcome: AttemptOutcome::NotStarted,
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
mod tests {
    use std::io;

    use escapement_domain::agent::borrowed::Borrowed;
    use escapement_domain::agent::loan::{LentDecision, LentOccurrence};
    use escapement_domain::agent::protocol::{Chunk, EncodedOrder, LoanAssignment, LoanTerms};
    use escapement_domain::codec;
    use escapement_domain::command::{Programs, WorkerCapabilities};
    use escapement_domain::identifier::ExecutionId;
    use futures::future::{BoxFuture, pending};

    use super::*;
    use crate::agent::{AgentDependencies, Cluster, Ledger, SyncError};
    use crate::ports::{Clock, Entropy};

    /// A host with many ended attempts, and the outcome of one lent occurrence.
    struct BusyHost;

    impl Supervisors for BusyHost {
        fn now(&self) -> Duration {
            Duration::ZERO
        }
        fn attempts(&self) -> Vec<LocalAttempt> {
            let ended = |number| LocalAttempt {
                id: (ExecutionId(number), 1),
                spooled: Position::default(),
                end: Some(AgentEnd::Lost),
            };
            (0..100).map(ended).collect()
        }
        fn start(&self, _: AttemptId, _: EncodedOrder, _: Option<Duration>) -> io::Result<()> {
            Ok(())
        }
        fn extend(&self, _: AttemptId, _: Duration) {}
        fn cancel(&self, _: AttemptId) {}
        fn kill(&self, _: AttemptId) {}
        fn forget(&self, _: AttemptId) {}
        fn read(&self, _: AttemptId, _: Position, _: usize) -> io::Result<(Vec<Chunk>, Vec<u8>)> {
            Ok(Default::default())
        }
        fn changed(&self) -> BoxFuture<'static, ()> {
            Box::pin(pending())
        }
    }

    impl Ledger for BusyHost {
        fn load(&self) -> Vec<(TaskId, io::Result<Vec<u8>>)> {
            let (task, at) = (TaskId(1), Timestamp(1));
            let occurrences = vec![LentOccurrence { at, token: 1 }];
            let terms = LoanTerms {
                occurrences,
                following: None,
                misfire: Default::default(),
                jitter: Span::ZERO,
                is_exclusive: false,
                order: None,
            };
            let mut entry = Borrowed::empty(task, Timestamp(0));
            entry.follow(LoanAssignment {
                task,
                loan: 1,
                until: at,
                first_pending: Some(at),
                recalled_at: None,
                terms: Some(terms),
            });
            entry.record(LentDecision::Missed, at);
            vec![(task, Ok(codec::encode(&entry)))]
        }
        fn store(&self, _: TaskId, _: &[u8]) -> io::Result<()> {
            Ok(())
        }
        fn remove(&self, _: TaskId) -> io::Result<()> {
            Ok(())
        }
    }

    impl Cluster for BusyHost {
        fn sync(&self, _: SyncRequest) -> BoxFuture<'static, Result<SyncResponse, SyncError>> {
            Box::pin(pending())
        }
    }

    impl Clock for BusyHost {
        fn now(&self) -> Timestamp {
            Timestamp(1)
        }
        fn monotonic(&self) -> Duration {
            Duration::ZERO
        }
    }

    impl Entropy for BusyHost {
        fn bits(&self) -> u128 {
            0
        }
    }

    #[test]
    fn only_the_results_of_lent_attempts_hold_back_the_outcomes_of_a_loan() {
        let offers =
            WorkerCapabilities { http: true, builtin: false, programs: Programs::Any, images: Vec::new() };
        let (host, report) = (Arc::new(BusyHost), AgentReport { slots: 100, offers, facts: BTreeMap::new() });
        let loans = Loans::load(&AgentDependencies {
            cluster: host.clone(),
            supervisors: host.clone(),
            ledger: host.clone(),
            clock: host.clone(),
            entropy: host.clone(),
            report: tokio::sync::watch::channel(report.clone()).1,
        });
        let mut session = Session::new(host.clone(), Arc::new(loans));
        for (is_lent, outcomes) in [(false, 1), (true, 0)] {
            let known =
                Known { stored: Position::default(), lost_after: WAIT_MAX, exclusive_task: None, is_lent };
            session.known = host.attempts().iter().map(|local| (local.id, known)).collect();
            assert_eq!(session.request(report.clone()).loans[0].outcomes.len(), outcomes);
        }
    }
}

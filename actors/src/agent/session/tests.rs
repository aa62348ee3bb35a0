//! Tests of a session against a host and responses that the test controls.

use std::io;

use escapement_base::codec;
use escapement_base::identifier::ExecutionId;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::hosts::borrowed::Borrowed;
use escapement_domain::hosts::loan::{LentDecision, LentOccurrence};
use escapement_domain::hosts::protocol::{Chunk, LoanAssignment, LoanTerms};
use escapement_domain::messages::command::{Programs, WorkerCapabilities};
use futures::future::{BoxFuture, pending};

use super::*;
use crate::agent::{AgentDependencies, Cluster, LoanStore, SyncError};
use crate::ports::{Clock, Entropy};

/// A host with many ended attempts, the outcome of one lent occurrence, and the early start of another.
struct BusyHost;

/// The entry of a loan whose only occurrence has this decision.
fn decided(task: TaskId, at: Timestamp, decision: LentDecision) -> Borrowed {
    let terms = LoanTerms {
        occurrences: vec![LentOccurrence { at, token: 1 }],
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
    entry.record(decision, at);
    entry
}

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

impl LoanStore for BusyHost {
    fn load(&self) -> Vec<(TaskId, io::Result<Vec<u8>>)> {
        let missed = decided(TaskId(1), Timestamp(1), LentDecision::Missed);
        let mut early = decided(TaskId(2), Timestamp(3_600_000), LentDecision::Started);
        early.rewind(Timestamp(1));
        vec![(TaskId(1), Ok(codec::encode(&missed))), (TaskId(2), Ok(codec::encode(&early)))]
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

fn session() -> (Session, AgentReport) {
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
    (Session::new(host, Arc::new(loans), 1), report)
}

#[test]
fn the_host_declines_an_occurrence_that_it_started_early_under_an_ended_loan() {
    let ((mut session, report), task, at) = (session(), TaskId(2), Timestamp(3_600_000));
    session.loans.apply(Vec::new(), &[], false).unwrap();
    let id = (Occurrence::Scheduled(at).execution_id(task, at), 9);
    let assignment = Assignment {
        id,
        lost_after: WAIT_MAX,
        is_bound: true,
        is_cancelled: false,
        is_lent: false,
        exclusive_task: None,
        stored: Position::default(),
        order: Some(EncodedOrder(Vec::new())),
    };
    session.follow(assignment, None, Duration::ZERO, &BTreeSet::new());
    let request = session.request(report);
    assert_eq!((request.attempts[0].id, request.loans), (id, Vec::new()));
    assert_eq!(request.attempts[0].end.as_ref().unwrap().0, started_early(id, Timestamp(1)));
}

#[test]
fn only_the_results_of_lent_attempts_hold_back_the_outcomes_of_a_loan() {
    let (mut session, report) = session();
    for (is_lent, outcomes) in [(false, 1), (true, 0)] {
        let known =
            Known { stored: Position::default(), lost_after: WAIT_MAX, exclusive_task: None, is_lent };
        session.known = BusyHost.attempts().iter().map(|local| (local.id, known)).collect();
        assert_eq!(session.request(report.clone()).loans[0].outcomes.len(), outcomes);
    }
}

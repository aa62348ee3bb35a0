//! Worker leases, and the attempts of a worker that lost its lease.

use std::time::Duration;

use escapement_actors::intent::{Renewal, Renewed};
use escapement_base::identifier::{Incarnation, NodeId};
use escapement_domain::executions::state::Status;
use escapement_domain::messages::command::{Programs, Request, WorkerCapabilities};
use escapement_domain::messages::response::Rejection;
use escapement_domain::placement::Condition;
use escapement_domain::tasks::definition::{Definition, Delivery};

use crate::cluster::{AttemptEvent, EndKind, TestCluster, once, scripted};
use crate::stage::{BEGIN, play, until};

fn renewal(node: u64, incarnation: u128, draining: bool) -> Renewal {
    Renewal {
        node: NodeId(node),
        incarnation: Incarnation(incarnation),
        slots: 4,
        offers: WorkerCapabilities { images: Vec::new(), http: true, builtin: true, programs: Programs::Any },
        draining,
        wall_clock: BEGIN,
    }
}

fn condition(cluster: &TestCluster, node: u64, incarnation: u128) -> Option<Condition> {
    let key = (NodeId(node), Incarnation(incarnation));
    cluster.shared.replica.read(|state| state.workers().get(&key).map(|worker| worker.condition))
}

/// The renewal response when the state is fully applied.
fn three_seconds(cluster: &TestCluster) -> Renewed {
    Renewed::Until { lease_millis: 3_000, applied: cluster.shared.replica.applied() }
}

/// Retries a renewal until the node's lease table responds.
async fn renewed(cluster: &TestCluster, node: u64, renewal: Renewal) -> Renewed {
    loop {
        if let Ok(renewed) = cluster.nodes[&node].leases.renew(renewal.clone()).await {
            return renewed;
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[test]
fn a_new_worker_joins_a_known_one_is_extended_and_a_silent_one_is_lost() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        assert_eq!(renewed(&cluster, 1, renewal(5, 1, false)).await, three_seconds(&cluster));
        for _ in 0..5 {
            tokio::time::sleep(Duration::from_secs(2)).await;
            assert_eq!(renewed(&cluster, 1, renewal(5, 1, false)).await, three_seconds(&cluster));
        }
        assert_eq!(
            cluster.shared.proposals(NodeId(1), |request| matches!(request, Request::JoinWorker { .. })),
            1
        );
        tokio::time::sleep(Duration::from_millis(3_200)).await;
        assert_eq!(condition(&cluster, 5, 1), None, "it held nothing and is gone");
        assert_eq!(renewed(&cluster, 1, renewal(5, 1, false)).await, Renewed::Lost);
        assert_eq!(renewed(&cluster, 1, renewal(5, 2, false)).await, three_seconds(&cluster));
    });
}

/// After a burst, applying the log takes seconds. That must not cost a worker its lease.
#[test]
fn a_lease_is_renewed_while_the_state_lags_behind_the_log() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        renewed(&cluster, 1, renewal(5, 1, false)).await;
        cluster.nodes[&1].log.set_faults(|faults| faults.applying = Duration::from_secs(10));
        let again = cluster.nodes[&1].leases.renew(renewal(5, 1, false));
        let again = tokio::time::timeout(Duration::from_secs(1), again).await.expect("soon");
        assert_eq!(again, Ok(three_seconds(&cluster)));
    });
}

#[test]
fn a_draining_worker_is_drained_in_the_log() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        renewed(&cluster, 1, renewal(5, 1, false)).await;
        renewed(&cluster, 1, renewal(5, 1, true)).await;
        assert_eq!(condition(&cluster, 5, 1), Some(Condition::Draining));
        renewed(&cluster, 1, renewal(5, 1, true)).await;
        assert_eq!(
            cluster.shared.proposals(NodeId(1), |request| matches!(request, Request::DrainWorker { .. })),
            1
        );
    });
}

#[test]
fn a_delayed_renewal_of_an_earlier_start_does_not_bring_it_back() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        renewed(&cluster, 1, renewal(5, 1, false)).await;
        renewed(&cluster, 1, renewal(5, 2, false)).await;
        assert_eq!(renewed(&cluster, 1, renewal(5, 1, false)).await, Renewed::Lost);
        assert_eq!(condition(&cluster, 5, 2), Some(Condition::Ready));
    });
}

#[test]
fn a_new_leader_grants_every_worker_a_full_lease() {
    play(async {
        let cluster = TestCluster::new(2, &[]);
        renewed(&cluster, 1, renewal(5, 1, false)).await;
        tokio::time::sleep(Duration::from_millis(2_900)).await;
        cluster.lead(2, 2);
        tokio::time::sleep(Duration::from_millis(2_900)).await;
        assert_eq!(condition(&cluster, 5, 1), Some(Condition::Ready));
        assert_eq!(cluster.nodes[&2].leases.remaining().await.len(), 1);
        assert!(cluster.nodes[&1].leases.remaining().await.is_empty());
        tokio::time::sleep(Duration::from_millis(300)).await;
        assert_eq!(condition(&cluster, 5, 1), None);
    });
}

/// Node 1 is configured for leases of 10 s, node 2 for 3 s.
fn unequal_nodes() -> TestCluster {
    TestCluster::with_leases(2, &[], |node| Duration::from_secs(if node == 1 { 10 } else { 3 }))
}

async fn lease_millis(cluster: &TestCluster, leader: u64, worker: u64) -> u64 {
    match renewed(cluster, leader, renewal(worker, 1, false)).await {
        Renewed::Until { lease_millis, .. } => lease_millis,
        Renewed::Lost => panic!("worker {worker} is lost"),
    }
}

#[test]
fn a_leader_with_shorter_leases_waits_out_those_of_its_predecessor() {
    play(async {
        let cluster = unequal_nodes();
        let recorded = || cluster.shared.replica.read(|state| state.node_lease().0);
        renewed(&cluster, 1, renewal(5, 1, false)).await;
        until(|| recorded() == 10_000).await;
        assert_eq!(lease_millis(&cluster, 1, 5).await, 10_000);
        cluster.lead(2, 2);
        assert_eq!(lease_millis(&cluster, 2, 6).await, 3_000);
        tokio::time::sleep(Duration::from_millis(9_700)).await;
        assert_eq!((condition(&cluster, 5, 1), recorded()), (Some(Condition::Ready), 10_000));
        tokio::time::sleep(Duration::from_millis(700)).await;
        assert_eq!((condition(&cluster, 5, 1), recorded()), (None, 3_000));
    });
}

/// Two workers, of which the second is cut off while it runs the one attempt.
async fn cut_off(cluster: &TestCluster, definition: Definition) {
    *cluster.script.takes.lock() = Duration::from_secs(3_600);
    until(|| cluster.workers() == 1).await;
    let task = cluster.create(7, definition).await;
    until(|| cluster.script.starts().len() == 1).await;
    assert_eq!(cluster.task(task).map(|task| task.activity.open.len()), Some(1));
    cluster.directory.cut_off.lock().insert(NodeId(2));
}

#[test]
fn when_a_lease_expires_an_at_least_once_attempt_is_retried_under_a_higher_token() {
    play(async {
        let cluster = TestCluster::new(3, &[2]);
        cut_off(&cluster, scripted(once(10))).await;
        tokio::time::sleep(Duration::from_secs(10)).await;
        cluster.directory.cut_off.lock().clear();
        until(|| cluster.script.starts().len() == 2).await;
        let starts = cluster.script.starts();
        assert_eq!(starts.iter().map(|(_, attempt, _)| *attempt).collect::<Vec<_>>(), [1, 2]);
        assert!(starts[1].2 > starts[0].2, "{starts:?}");
    });
}

#[test]
fn when_a_lease_runs_out_an_at_most_once_execution_is_lost() {
    play(async {
        let cluster = TestCluster::new(3, &[2]);
        cut_off(&cluster, Definition { delivery: Delivery::AtMostOnce, ..scripted(once(10)) }).await;
        let task = escapement_base::identifier::TaskId(7);
        until(|| cluster.task(task).is_some_and(|task| task.activity.last_execution.is_some())).await;
        let status = cluster.task(task).and_then(|task| task.activity.last_execution).map(|last| last.status);
        assert_eq!(status, Some(Status::Lost));
        cluster.directory.cut_off.lock().clear();
        tokio::time::sleep(Duration::from_secs(30)).await;
        assert_eq!(cluster.script.starts().len(), 1);
    });
}

#[test]
fn a_worker_whose_lease_lapsed_kills_its_attempts_before_the_leader_gives_them_away() {
    play(async {
        let cluster = TestCluster::new(3, &[2]);
        cut_off(&cluster, scripted(once(10))).await;
        until(|| !cluster.script.ends().is_empty()).await;
        assert_eq!(cluster.script.ends(), [(NodeId(2), EndKind::Killed)]);
        let revoked =
            cluster.shared.proposals(NodeId(1), |request| matches!(request, Request::LoseWorker { .. }));
        assert_eq!(revoked, 0, "the leader still waits");
        assert_eq!(cluster.open()[0].status(), Status::Running);
        until(|| cluster.open()[0].status() == Status::Queued).await;
        let reports = cluster.shared.proposals(NodeId(1), |request| matches!(request, Request::Report(_)));
        assert_eq!(reports, 0, "killed attempts are not reported");
    });
}

#[test]
fn a_lost_attempt_restarts_elsewhere_within_five_seconds_and_never_concurrently() {
    play(async {
        let cluster = TestCluster::new(3, &[2, 3]);
        *cluster.script.takes.lock() = Duration::from_secs(3_600);
        until(|| cluster.workers() == 2).await;
        cluster.create(7, scripted(once(10))).await;
        until(|| cluster.script.starts().len() == 1).await;
        let first = cluster.script.starts()[0].0;
        cluster.directory.cut_off.lock().insert(first);
        let before = cluster.shared.replica.read(|state| state.logged());
        until(|| cluster.script.starts().len() == 2).await;
        let took = cluster.shared.replica.read(|state| state.logged()).since(before);
        assert!(took.0 < 5_000, "{took}");
        assert_ne!(cluster.script.starts()[1].0, first);
        let seen = cluster.script.seen.lock().clone();
        assert!(
            matches!(seen[1], AttemptEvent::Ended { node, how: EndKind::Killed, .. } if node == first),
            "{seen:?}"
        );
    });
}

#[test]
fn a_result_of_a_worker_that_was_lost_is_refused() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let report = escapement_domain::messages::command::Report {
            node: NodeId(9),
            incarnation: Incarnation(9),
            sequence: 1,
            results: Vec::new(),
        };
        until(|| cluster.nodes[&1].wheel.counts().turning).await;
        let response = cluster.nodes[&1].router.report(report).await.map(|response| response.outcome);
        assert_eq!(response, Ok(Err(Rejection::UnknownWorker)));
    });
}

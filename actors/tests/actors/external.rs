//! External workers: lease durations, and attempts whose worker stops sending heartbeats.

use std::time::Duration;

use escapement_actors::intent::{Heartbeat, HeartbeatResponse, Intent};
use escapement_actors::queue_watch::QueueWatch;
use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::Span;
use escapement_domain::executions::state::Status;
use escapement_domain::messages::command::{AttemptOutcome, Request};
use escapement_domain::messages::response::Accepted;
use escapement_domain::placement::ConcurrencyLimit;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::{Definition, Overlap, Retry};
use escapement_schedule::trigger::Trigger;
use futures::FutureExt as _;

use crate::cluster::{TENANT, TestCluster, noop};
use crate::stage::{play, until};

const LEASE: Span = Span::seconds(30);

/// A cluster with one execution waiting in the queue `suites`.
async fn waiting(nodes: u64, timeout: Span) -> TestCluster {
    let cluster = TestCluster::new(nodes, &[]);
    until(|| cluster.nodes[&1].wheel.counts().turning).await;
    let action = Action::Queue { queue: "suites".into(), payload: None };
    let task = cluster.create(7, Definition { action, timeout, ..noop(Trigger::Manual) }).await;
    cluster
        .submit(1, Intent::OfTask { task, request: Request::RunTask { task } })
        .await
        .expect("node 1 leads");
    cluster
}

async fn lease(cluster: &TestCluster, node: u64) -> Vec<(ExecutionId, u64)> {
    let queue = "suites".into();
    let worker = "w".into();
    let most = 10;
    let intent =
        Intent::Shared(Request::Lease { queue, worker, most, lease: LEASE, wait: Span::seconds(20) });
    match cluster.submit(node, intent).await.expect("it leads").outcome {
        Ok(Accepted::Leased(leased)) => leased,
        other => panic!("{other:?}"),
    }
}

async fn heartbeat(
    cluster: &TestCluster,
    node: u64,
    (execution, token): (ExecutionId, u64),
) -> HeartbeatResponse {
    let heartbeat = Heartbeat { tenant: TENANT.into(), execution, token };
    loop {
        if let Ok(response) = cluster.nodes[&node].leases.heartbeat(heartbeat.clone()).await {
            return response;
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

fn status(cluster: &TestCluster) -> Option<Status> {
    cluster.open().first().map(|open| open.status())
}

#[test]
fn heartbeats_extend_a_lease_and_it_is_revoked_within_a_second_of_expiry() {
    play(async {
        let cluster = waiting(1, Span::hours(1)).await;
        let held = lease(&cluster, 1).await[0];
        for _ in 0..4 {
            tokio::time::sleep(Duration::from_secs(25)).await;
            let response = heartbeat(&cluster, 1, held).await;
            assert_eq!(response, HeartbeatResponse::Until { lease_millis: LEASE.0, cancel: false });
        }
        tokio::time::sleep(Duration::from_millis(29_900)).await;
        assert_eq!(status(&cluster), Some(Status::Running));
        tokio::time::sleep(Duration::from_millis(1_100)).await;
        assert_eq!(status(&cluster), Some(Status::Queued));
        assert_eq!(heartbeat(&cluster, 1, held).await, HeartbeatResponse::Stale);
        let next = lease(&cluster, 1).await[0];
        assert!(next.1 > held.1, "under a higher token");
    });
}

#[test]
fn a_queue_leaves_the_wait_list_of_a_pool_when_no_worker_polls_it() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        until(|| cluster.nodes[&1].wheel.counts().turning).await;
        let pool = ConcurrencyLimit::Pool("staging".into());
        cluster
            .submit(1, Intent::Shared(Request::PutGate { gate: pool, capacity: 1 }))
            .await
            .expect("node 1 leads");
        let action = Action::Queue { queue: "suites".into(), payload: None };
        let resources = [("staging".to_owned(), 1)].into();
        let task = Definition { action, resources, overlap: Overlap::Allow, ..noop(Trigger::Manual) };
        let task = cluster.create(7, task).await;
        for _ in 0..2 {
            cluster
                .submit(1, Intent::OfTask { task, request: Request::RunTask { task } })
                .await
                .expect("node 1 leads");
        }
        assert_eq!(lease(&cluster, 1).await.len(), 1, "the other one waits for the pool");
        assert_eq!(cluster.attended(), 1);
        tokio::time::sleep(Duration::from_millis(29_500)).await;
        assert_eq!(cluster.attended(), 1, "20 s of waiting, and 10 s to poll again");
        tokio::time::sleep(Duration::from_millis(1_500)).await;
        assert_eq!(cluster.attended(), 0);
    });
}

#[test]
fn a_queue_is_reported_ten_seconds_after_its_last_lease_and_until_it_is_paused() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        until(|| cluster.nodes[&1].wheel.counts().turning).await;
        let action = Action::Queue { queue: "suites".into(), payload: None };
        let task =
            cluster.create(7, Definition { action, overlap: Overlap::Allow, ..noop(Trigger::Manual) }).await;
        for _ in 0..40 {
            cluster
                .submit(1, Intent::OfTask { task, request: Request::RunTask { task } })
                .await
                .expect("node 1 leads");
        }
        for _ in 0..3 {
            tokio::time::sleep(Duration::from_secs(8)).await;
            assert_eq!(cluster.reported(), 0, "short leases between two scans count");
            for (execution, token) in lease(&cluster, 1).await {
                let done =
                    Request::CompleteAttempt { execution, token, outcome: AttemptOutcome::Succeeded(None) };
                cluster.submit(1, Intent::Shared(done)).await.expect("node 1 leads");
            }
        }
        tokio::time::sleep(Duration::from_secs(12)).await;
        assert_eq!(cluster.reported(), 1);
        let pause = Request::PauseQueue { queue: "suites".into(), paused: true };
        cluster.submit(1, Intent::Shared(pause)).await.expect("node 1 leads");
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(cluster.reported(), 0);
    });
}

#[test]
fn an_attempt_times_out_despite_heartbeats() {
    play(async {
        let cluster = waiting(1, Span::seconds(40)).await;
        let held = lease(&cluster, 1).await[0];
        tokio::time::sleep(Duration::from_secs(20)).await;
        let response = heartbeat(&cluster, 1, held).await;
        assert!(
            matches!(response, HeartbeatResponse::Until { lease_millis, .. } if lease_millis <= 20_000),
            "{response:?}"
        );
        tokio::time::sleep(Duration::from_secs(21)).await;
        assert!(cluster.open().is_empty());
        let task = cluster.task(escapement_base::identifier::TaskId(7));
        assert_eq!(
            task.and_then(|task| task.activity.last_execution).map(|last| last.status),
            Some(Status::TimedOut)
        );
        assert_eq!(heartbeat(&cluster, 1, held).await, HeartbeatResponse::NoSuchExecution);
    });
}

#[test]
fn heartbeats_hold_back_a_retry_for_five_minutes_after_the_timeout() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        until(|| cluster.nodes[&1].wheel.counts().turning).await;
        let action = Action::Queue { queue: "suites".into(), payload: None };
        let slow =
            Definition { action, timeout: Span::seconds(2), retry: Retry::DEFAULT, ..noop(Trigger::Manual) };
        let task = cluster.create(7, slow).await;
        cluster
            .submit(1, Intent::OfTask { task, request: Request::RunTask { task } })
            .await
            .expect("node 1 leads");

        let held = lease(&cluster, 1).await[0];
        for _ in 0..15 {
            tokio::time::sleep(Duration::from_secs(20)).await;
            assert!(matches!(
                heartbeat(&cluster, 1, held).await,
                HeartbeatResponse::Until { cancel: true, .. }
            ));
        }
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(heartbeat(&cluster, 1, held).await, HeartbeatResponse::Stale);
        assert_eq!(lease(&cluster, 1).await.len(), 1);
    });
}

#[test]
fn a_new_leader_grants_every_lease_in_full() {
    play(async {
        let cluster = waiting(2, Span::hours(1)).await;
        let held = lease(&cluster, 1).await[0];
        tokio::time::sleep(Duration::from_secs(29)).await;
        cluster.lead(2, 2);
        tokio::time::sleep(Duration::from_secs(29)).await;
        assert_eq!(status(&cluster), Some(Status::Running));
        assert!(matches!(heartbeat(&cluster, 2, held).await, HeartbeatResponse::Until { .. }));
    });
}

#[test]
fn a_heartbeat_response_reports_cancellation() {
    play(async {
        let cluster = waiting(1, Span::hours(1)).await;
        let held = lease(&cluster, 1).await[0];
        let task = escapement_base::identifier::TaskId(7);
        cluster
            .submit(1, Intent::OfTask { task, request: Request::CancelExecution { execution: held.0 } })
            .await
            .expect("it leads");
        assert_eq!(
            heartbeat(&cluster, 1, held).await,
            HeartbeatResponse::Until { lease_millis: LEASE.0, cancel: true }
        );
    });
}

#[test]
fn polling_an_empty_queue_writes_no_log_entry() {
    play(async {
        let cluster = waiting(1, Span::hours(1)).await;
        lease(&cluster, 1).await;
        let before = cluster.shared.replica.applied();
        assert_eq!(lease(&cluster, 1).await, []);
        assert_eq!(cluster.shared.replica.applied(), before);
    });
}

#[test]
fn a_waiter_is_woken_only_by_work_in_its_queue() {
    play(async {
        let cluster = waiting(1, Span::hours(1)).await;
        lease(&cluster, 1).await;
        let watch = QueueWatch::start(&cluster.shared.replica);
        let mut ticket = watch.join(TENANT, &"suites".into(), &"w1".into());
        let mut other = watch.join(TENANT, &"other".into(), &"w2".into());
        tokio::time::sleep(Duration::from_secs(20)).await;
        assert!(ticket.woken().now_or_never().is_none());
        // The lease runs out.
        tokio::time::timeout(Duration::from_secs(15), ticket.woken()).await.expect("woken");
        assert!(other.woken().now_or_never().is_none());
    });
}

//! A node as a worker: it starts each granted attempt once, and reports outcomes until they are acknowledged.

use std::time::Duration;

use escapement_actors::intent::Intent;
use escapement_actors::ports::{AttemptEnd, AttemptFailure};
use escapement_base::identifier::{NodeId, TaskId};
use escapement_base::timestamp::Span;
use escapement_domain::executions::state::Status;
use escapement_domain::messages::command::{AttemptOutcome, Request};
use escapement_domain::tasks::definition::{Definition, Delivery, Overlap};

use crate::cluster::{EndKind, TestCluster, every, noop, once, scripted};
use crate::stage::{play, until};

fn last_status(cluster: &TestCluster, task: TaskId) -> Option<Status> {
    cluster.task(task)?.activity.last_execution.map(|last| last.status)
}

fn is_report(request: &Request) -> bool {
    matches!(request, Request::Report(_))
}

#[test]
fn a_granted_attempt_runs_and_its_end_is_in_the_log() {
    play(async {
        let cluster = TestCluster::new(1, &[1]);
        *cluster.script.takes.lock() = Duration::from_millis(250);
        let task = cluster.create(7, scripted(once(10))).await;
        until(|| last_status(&cluster, task) == Some(Status::Succeeded)).await;
        assert_eq!(cluster.script.ends(), [(NodeId(1), EndKind::Completed)]);
        assert_eq!(
            cluster.outputs.0.lock().iter().map(|(_, attempt, text)| (*attempt, &**text)).collect::<Vec<_>>(),
            [(1, "done")]
        );
        assert!(cluster.open().is_empty());
    });
}

#[test]
fn a_noop_needs_no_executor() {
    play(async {
        let cluster = TestCluster::new(1, &[1]);
        let tasks: Vec<TaskId> = (1..=200).map(TaskId).collect();
        for task in &tasks {
            cluster.create(task.0, noop(once(10))).await;
        }
        until(|| tasks.iter().all(|task| last_status(&cluster, *task) == Some(Status::Succeeded))).await;
        assert!(cluster.script.starts().is_empty());
        assert!(cluster.shared.proposals(NodeId(1), is_report) < 30, "outcomes are batched");
    });
}

#[test]
fn reports_repeated_change_nothing() {
    play(async {
        let cluster = TestCluster::new(1, &[1]);
        until(|| cluster.workers() == 1).await;
        let task = cluster.create(7, scripted(every(10))).await;
        cluster.nodes[&1].log.set_faults(|faults| faults.lost_responses = 6);
        until(|| cluster.task(task).is_some_and(|task| task.runs == 5 && task.activity.open.is_empty()))
            .await;
        let reports: Vec<_> = cluster
            .shared
            .requests()
            .into_iter()
            .filter_map(|request| if let Request::Report(report) = request { Some(report) } else { None })
            .collect();
        let mut first_of = std::collections::BTreeMap::new();
        for report in &reports {
            let first = first_of.entry(report.sequence).or_insert_with(|| report.clone());
            assert_eq!(first, report, "a report keeps its number and its content");
        }
        assert!(reports.len() > first_of.len(), "some were repeated");
        assert_eq!(first_of.keys().copied().collect::<Vec<_>>(), [1, 2, 3, 4, 5]);
        assert_eq!(cluster.script.starts().len(), 5);
    });
}

#[test]
fn a_cancel_reaches_the_executor() {
    play(async {
        let cluster = TestCluster::new(1, &[1]);
        *cluster.script.takes.lock() = Duration::from_secs(3_600);
        let task = cluster.create(7, scripted(once(10))).await;
        until(|| cluster.script.starts().len() == 1).await;
        let execution = cluster.open()[0].id;
        let cancelled =
            cluster.submit(1, Intent::OfTask { task, request: Request::CancelExecution { execution } }).await;
        assert!(cancelled.is_ok_and(|response| response.outcome.is_ok()));
        until(|| last_status(&cluster, task) == Some(Status::Cancelled)).await;
        assert_eq!(cluster.script.ends(), [(NodeId(1), EndKind::Cancelled)]);
    });
}

#[test]
fn a_deleted_task_takes_its_running_attempt_with_it() {
    play(async {
        let cluster = TestCluster::new(1, &[1]);
        *cluster.script.takes.lock() = Duration::from_secs(3_600);
        let task = cluster.create(7, scripted(once(10))).await;
        until(|| cluster.script.starts().len() == 1).await;
        let deleted = cluster
            .submit(1, Intent::OfTask { task, request: Request::DeleteTask { task, expected_version: None } })
            .await;
        assert!(deleted.is_ok_and(|response| response.outcome.is_ok()));
        until(|| cluster.open().is_empty()).await;
        assert_eq!(cluster.script.ends(), [(NodeId(1), EndKind::Cancelled)]);
    });
}

#[test]
fn an_attempt_that_panicked_is_reported_as_failed_and_not_started_again() {
    play(async {
        let cluster = TestCluster::new(1, &[1]);
        *cluster.script.panics.lock() = true;
        let task = cluster.create(7, scripted(once(10))).await;
        until(|| last_status(&cluster, task) == Some(Status::Failed)).await;
        tokio::time::sleep(Duration::from_secs(30)).await;
        assert_eq!(cluster.script.starts().len(), 1);
    });
}

#[test]
fn an_executor_that_ignores_its_time_out_is_stopped() {
    play(async {
        let cluster = TestCluster::new(1, &[1]);
        *cluster.script.takes.lock() = Duration::from_secs(3_600);
        let task = cluster.create(7, Definition { timeout: Span::seconds(2), ..scripted(once(10)) }).await;
        until(|| last_status(&cluster, task) == Some(Status::TimedOut)).await;
        assert_eq!(cluster.script.ends(), [(NodeId(1), EndKind::Killed)]);
    });
}

#[test]
fn a_drained_worker_lets_work_end_until_the_deadline_and_hands_the_rest_back() {
    play(async {
        let cluster = TestCluster::new(1, &[1]);
        let definition = || Definition { overlap: Overlap::Allow, ..scripted(once(10)) };
        *cluster.script.takes.lock() = Duration::from_secs(2);
        let short = cluster.create(7, definition()).await;
        until(|| cluster.script.starts().len() == 1).await;
        *cluster.script.takes.lock() = Duration::from_secs(3_600);
        let long = cluster.create(8, Definition { trigger: once(11), ..definition() }).await;
        until(|| cluster.script.starts().len() == 2).await;
        let dispatcher = cluster.nodes[&1].dispatcher.clone().expect("node 1 works");
        dispatcher.drain(Duration::from_secs(5)).await;
        assert_eq!(last_status(&cluster, short), Some(Status::Succeeded));
        assert_eq!(cluster.open().len(), 1);
        assert_eq!((cluster.open()[0].task, cluster.open()[0].status()), (long, Status::Queued));
        let handed_back = cluster.shared.requests().into_iter().any(|request| match request {
            Request::Report(report) => {
                report.results.iter().any(|end| end.outcome == AttemptOutcome::HandedBack)
            }
            _ => false,
        });
        assert!(handed_back);
        tokio::time::sleep(Duration::from_secs(20)).await;
        assert_eq!(cluster.script.starts().len(), 2, "a draining worker gets nothing new");
        assert!(dispatcher.status().await.is_some_and(|status| status.draining && status.running == 0));
    });
}

#[test]
fn an_unstarted_attempt_of_a_stopping_worker_is_not_lost_even_at_most_once() {
    play(async {
        let cluster = TestCluster::new(1, &[1]);
        until(|| cluster.workers() == 1).await;
        cluster.create(7, Definition { delivery: Delivery::AtMostOnce, ..scripted(once(10)) }).await;
        cluster.nodes[&1].log.set_faults(|faults| faults.delay = Duration::from_millis(1_200));
        until(|| cluster.shared.proposals(NodeId(1), |request| matches!(request, Request::Fire(_))) > 0)
            .await;
        let dispatcher = cluster.nodes[&1].dispatcher.clone().expect("node 1 works");
        dispatcher.drain(Duration::ZERO).await;
        assert_eq!(cluster.open().len(), 1, "it waits for another worker");
        assert_eq!((cluster.open()[0].status(), cluster.open()[0].attempts), (Status::Queued, 1));
        assert!(cluster.script.starts().is_empty());
    });
}

#[test]
fn an_idle_worker_drains_at_once() {
    play(async {
        let cluster = TestCluster::new(1, &[1]);
        until(|| cluster.workers() == 1).await;
        let dispatcher = cluster.nodes[&1].dispatcher.clone().expect("node 1 works");
        let before = cluster.shared.replica.applied();
        dispatcher.drain(Duration::from_secs(60)).await;
        assert_eq!(cluster.shared.replica.applied(), before + 1, "the drain itself");
    });
}

#[test]
fn a_worker_rides_out_a_change_of_leader() {
    play(async {
        let cluster = TestCluster::new(3, &[3]);
        *cluster.script.takes.lock() = Duration::from_secs(8);
        let task = cluster.create(7, scripted(once(10))).await;
        until(|| cluster.script.starts().len() == 1).await;
        for term in 2..6 {
            cluster.lead(term % 2 + 1, term);
            tokio::time::sleep(Duration::from_millis(700)).await;
        }
        until(|| last_status(&cluster, task) == Some(Status::Succeeded)).await;
        assert_eq!(cluster.script.starts().len(), 1);
        assert_eq!(cluster.workers(), 1);
    });
}

/// Responses take longer than the renewal interval, but less than a lease.
#[test]
fn a_worker_keeps_its_lease_over_a_slow_link() {
    play(async {
        let cluster = TestCluster::new(1, &[1]);
        *cluster.script.takes.lock() = Duration::from_secs(10);
        let task = cluster.create(7, scripted(once(10))).await;
        until(|| cluster.script.starts().len() == 1).await;
        cluster.nodes[&1].log.set_faults(|faults| faults.delay = Duration::from_millis(1_200));
        until(|| last_status(&cluster, task) == Some(Status::Succeeded)).await;
        assert_eq!(cluster.script.starts().len(), 1);
    });
}

#[test]
fn ends_survive_a_lapsed_lease_and_are_reported_under_the_old_incarnation() {
    play(async {
        let cluster = TestCluster::new(3, &[2]);
        until(|| cluster.workers() == 1).await;
        let task = cluster.create(7, scripted(once(10))).await;
        *cluster.script.takes.lock() = Duration::from_millis(500);
        until(|| cluster.script.starts().len() == 1).await;
        cluster.directory.cut_off.lock().insert(NodeId(2));
        let dispatcher = cluster.nodes[&2].dispatcher.clone().expect("node 2 works");
        while dispatcher.status().await.is_some_and(|status| status.fresh) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        // Its lease lapsed here and has not run out at the leader.
        cluster.directory.cut_off.lock().clear();
        until(|| last_status(&cluster, task) == Some(Status::Succeeded)).await;
        assert_eq!(cluster.script.starts().len(), 1, "it is not made again");
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(cluster.workers(), 1);
    });
}

#[test]
fn a_snapshot_restore_affects_neither_running_attempts_nor_the_wheel() {
    play(async {
        let cluster = TestCluster::new(1, &[1]);
        *cluster.script.takes.lock() = Duration::from_secs(5);
        let first = cluster.create(7, scripted(once(10))).await;
        let second = cluster.create(8, scripted(once(12))).await;
        until(|| cluster.script.starts().len() == 1).await;
        let (index, snapshot) = cluster.shared.replica.freeze();
        let mut bytes = Vec::new();
        snapshot.write_to(&mut bytes).expect("writing to memory succeeds");
        cluster.shared.replica.restore(index, &mut bytes.as_slice()).expect("it was just written");
        until(|| last_status(&cluster, second) == Some(Status::Succeeded)).await;
        assert_eq!(last_status(&cluster, first), Some(Status::Succeeded));
        assert_eq!(cluster.script.starts().len(), 2);
    });
}

#[test]
fn an_attempt_unknown_to_the_state_is_killed_and_not_counted_as_running() {
    play(async {
        let cluster = TestCluster::new(1, &[1]);
        *cluster.script.takes.lock() = Duration::from_secs(3_600);
        cluster.create(7, scripted(once(10))).await;
        let (index, before) = cluster.shared.replica.freeze();
        let mut bytes = Vec::new();
        before.write_to(&mut bytes).expect("writing to memory succeeds");
        until(|| cluster.script.running() == 1).await;
        cluster.shared.replica.restore(index, &mut bytes.as_slice()).expect("it was just written");
        until(|| !cluster.script.ends().is_empty()).await;
        assert_eq!(cluster.script.ends(), [(NodeId(1), EndKind::Killed)]);
        assert_eq!(cluster.script.running(), cluster.script.starts().len() - 1);
    });
}

#[test]
fn an_oversized_error_is_truncated_and_reported() {
    play(async {
        let cluster = TestCluster::new(1, &[1]);
        cluster.script.ends.lock().push(AttemptEnd::Failed(AttemptFailure::new("é".repeat(10_000))));
        let task = cluster.create(7, scripted(once(10))).await;
        until(|| last_status(&cluster, task) == Some(Status::Failed)).await;
        let lengths: Vec<usize> =
            cluster.shared.requests().iter().flat_map(errors_of).map(|error| error.len()).collect();
        assert_eq!(lengths, [escapement_base::limits::ERROR_BYTES_MAX]);
    });
}

fn errors_of(request: &Request) -> Vec<std::sync::Arc<str>> {
    let Request::Report(report) = request else { return Vec::new() };
    let errors = report.results.iter().filter_map(|end| match &end.outcome {
        AttemptOutcome::Failed(failure) => Some(failure.error.clone()),
        _ => None,
    });
    errors.collect()
}

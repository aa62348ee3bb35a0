//! The task router and its actors: client commands run one at a time per task, each with exactly one
//! response.

use std::time::Duration;

use escapement_actors::intent::{Draft, Intent, Submission, SubmitError};
use escapement_actors::ports::Clock as _;
use escapement_actors::worker::clocks::ClockWatch;
use escapement_base::identifier::{CommandId, NodeId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::messages::command::{Client, Idempotency, OccurrenceOverride, Request};
use escapement_domain::messages::response::{Accepted, CommandResponse, Rejection};
use escapement_domain::starts::{FireKind, StartRequest};
use escapement_domain::tasks::definition::{Definition, Overlap};
use escapement_schedule::trigger::{Dst, IfPast, Syntax, Trigger};

use crate::cluster::{TestCluster, at, every, noop, once};
use crate::stage::{play, until};

fn cron(expression: &str) -> Trigger {
    Trigger::Cron {
        expression: expression.into(),
        timezone: "UTC".into(),
        dst: Dst::default(),
        syntax: Syntax::Crontab,
    }
}

fn drafts(ids: std::ops::RangeInclusive<u128>) -> Vec<Draft> {
    ids.map(|id| crate::cluster::draft(id, noop(every(86_400)))).collect()
}

#[test]
fn a_repeated_command_gets_its_first_response_even_if_now_invalid() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let router = &cluster.nodes[&1].router;
        let draft = Draft { task: TaskId(7), definition: noop(once(2)), paused: false };
        let submission = Submission { client: cluster.client(), intent: Intent::CreateTask(Box::new(draft)) };
        let first = router.submit(submission.clone()).await;
        assert!(first.as_ref().is_ok_and(|response| response.outcome.is_ok()));
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(router.submit(submission).await, first, "its instant has passed by now");
    });
}

#[test]
fn a_command_whose_response_was_lost_is_applied_once() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let task = cluster.create(7, noop(every(3_600))).await;
        let run = Submission {
            client: cluster.client(),
            intent: Intent::OfTask { task, request: Request::RunTask { task } },
        };
        cluster.nodes[&1].log.set_faults(|faults| faults.lost_responses = 1);
        assert_eq!(cluster.nodes[&1].router.submit(run.clone()).await, Err(SubmitError::Unknown));
        let again = cluster.nodes[&1].router.submit(run).await.expect("node 1 leads");
        assert!(matches!(again.outcome, Ok(Accepted::Execution { .. })), "{again:?}");
        assert_eq!(cluster.open().len(), 1);
    });
}

#[test]
fn an_update_while_overdue_first_fires() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let task = cluster.create(7, noop(once(10))).await;
        until(|| cluster.has_started()).await;
        // The wheel's own proposals are lost for a while, the client's are not.
        cluster.nodes[&1].log.set_faults(|faults| faults.lost_proposals = 1);
        tokio::time::sleep(Duration::from_millis(10_005)).await;
        assert_eq!(cluster.open().len(), 0);
        let definition = Box::new(noop(once(100)));
        let response = cluster
            .submit(1, Intent::UpdateTask { task, expected_version: Some(1), definition, covers: Vec::new() })
            .await;
        assert_eq!(response.expect("node 1 leads").outcome, Ok(Accepted::Task { task, version: 2 }));
        let kinds: Vec<bool> =
            cluster.shared.requests().iter().map(|request| matches!(request, Request::Fire(_))).collect();
        assert_eq!(kinds.iter().filter(|fire| **fire).count(), 1);
        assert!(matches!(cluster.shared.requests().last(), Some(Request::UpdateTask { .. })));
        assert_eq!(cluster.open().len(), 1);
        assert_eq!(cluster.open()[0].task_version, 1);
        assert_eq!(cluster.task(task).and_then(|task| task.next), Some(at(100)));
    });
}

/// This holds even if the wheel's own proposals are lost, as right after a leader change.
#[test]
fn a_due_moved_occurrence_is_settled_before_its_task_is_changed_or_deleted() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let task = cluster.create(7, noop(every(3_600))).await;
        let move_to = async |instant, to| {
            let change = OccurrenceOverride::Move { to: at(to) };
            let moved = cluster
                .submit(
                    1,
                    Intent::OfTask {
                        task,
                        request: Request::ChangeOccurrence { task, at: at(instant), change },
                    },
                )
                .await;
            assert!(moved.is_ok_and(|response| response.outcome.is_ok()));
        };
        let lose_one = || cluster.nodes[&1].log.set_faults(|faults| faults.lost_proposals = 1);
        let done = |response: Result<CommandResponse, SubmitError>| {
            response.expect("node 1 leads").outcome.expect("allowed")
        };
        move_to(3_600, 10).await;
        lose_one();
        tokio::time::sleep(Duration::from_millis(10_005)).await;
        assert_eq!(cluster.open().len(), 0);
        done(
            cluster
                .submit(
                    1,
                    Intent::OfTask {
                        task,
                        request: Request::PauseTask {
                            task,
                            terms: escapement_domain::tasks::state::PauseTerms::NONE,
                        },
                    },
                )
                .await,
        );
        assert_eq!(cluster.open().len(), 1, "it fired before the pause");
        move_to(7_200, 20).await;
        tokio::time::sleep(Duration::from_secs(15)).await;
        done(
            cluster
                .submit(
                    1,
                    Intent::OfTask { task, request: Request::DeleteTask { task, expected_version: None } },
                )
                .await,
        );
        let missed = |request: &Request| matches!(request.start_request(), Some(StartRequest::Fire { items, kind: FireKind::Missed, .. }) if items.len() == 1);
        assert_eq!(cluster.shared.proposals(NodeId(1), missed), 1, "it was missed before the deletion");
    });
}

#[test]
fn an_occurrence_due_in_flight_is_settled_and_the_command_retried_under_its_id() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let anchored = Trigger::Interval { every: Span::seconds(10), anchor: Some(at(0)) };
        let task = cluster.create(7, noop(anchored)).await;
        tokio::time::sleep(Duration::from_millis(9_990)).await;
        // By the time the log sees the pause, a command stamped later has moved logged time past the instant.
        let late = noop(once(500));
        cluster.nodes[&1].log.set_faults(|faults| faults.delay = Duration::from_millis(30));
        let pause = cluster.submit(
            1,
            Intent::OfTask {
                task,
                request: Request::PauseTask {
                    task,
                    terms: escapement_domain::tasks::state::PauseTerms::NONE,
                },
            },
        );
        let other = async {
            tokio::time::sleep(Duration::from_millis(15)).await;
            cluster.nodes[&1].log.set_faults(|faults| faults.delay = Duration::ZERO);
            cluster.create(8, late).await;
        };
        let (paused, ()) = tokio::join!(pause, other);
        assert_eq!(paused.expect("node 1 leads").outcome, Ok(Accepted::Task { task, version: 1 }));
        assert_eq!(cluster.open().len(), 1, "it fired before it was paused");
        assert_eq!(cluster.task(task).map(|task| task.settled), Some(at(10)));
    });
}

#[test]
fn a_series_is_anchored_where_its_proposer_began_it_though_the_log_is_ahead() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        until(|| cluster.nodes[&1].wheel.counts().turning).await;
        cluster.nodes[&1].log.set_faults(|faults| faults.delay = Duration::from_millis(30));
        let moved = cluster.create(7, Definition { overlap: Overlap::Allow, ..noop(every(10)) });
        let other = async {
            tokio::time::sleep(Duration::from_millis(15)).await;
            cluster.nodes[&1].log.set_faults(|faults| faults.delay = Duration::ZERO);
            cluster.create(8, noop(once(3_600))).await;
        };
        let (task, _) = tokio::join!(moved, other);
        until(|| cluster.open().len() == 4).await;
        let mut instants: Vec<_> = cluster.open().iter().map(|open| open.scheduled_at.0).collect();
        instants.sort_unstable();
        assert!(instants.windows(2).all(|pair| pair[1] - pair[0] == 10_000), "{instants:?}");
        let created_at = cluster.task(task).map(|task| task.created_at.0);
        assert_eq!(created_at, Some(instants[0] - 10_000), "its creation is what its proposer stamped");
    });
}

#[test]
fn starts_of_jobs_do_not_wait_for_each_other_and_keep_their_order_to_a_change() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let task = cluster.create(7, Definition { overlap: Overlap::Allow, ..noop(every(3_600)) }).await;
        cluster.nodes[&1].log.set_faults(|faults| faults.delay = Duration::from_millis(100));
        let request = |position| match position {
            200 => Request::DeleteTask { task, expected_version: None },
            _ => Request::RunTask { task },
        };
        let responses =
            (0..250).map(|position| cluster.submit(1, Intent::OfTask { task, request: request(position) }));
        let responses = futures::future::join_all(responses).await;
        let accepted: Vec<_> =
            responses.iter().map(|it| it.as_ref().expect("proposed").outcome.is_ok()).collect();
        assert_eq!(accepted, [[true; 201].as_slice(), &[false; 49]].concat());
    });
}

#[test]
fn commands_of_one_task_go_one_at_a_time_and_too_many_are_refused() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let task = cluster.create(7, Definition { overlap: Overlap::QueueAll, ..noop(every(3_600)) }).await;
        cluster.nodes[&1].log.set_faults(|faults| faults.delay = Duration::from_millis(100));
        let responses: Vec<_> = (0..100)
            .map(|_| cluster.submit(1, Intent::OfTask { task, request: Request::RunTask { task } }))
            .collect();
        let responses = futures::future::join_all(responses).await;
        let busy = responses.iter().filter(|response| **response == Err(SubmitError::Busy)).count();
        assert!((30..=36).contains(&busy), "{busy} of 100 do not fit into the mailbox");
        assert_eq!(cluster.open().len(), 100 - busy);
        let fired: std::collections::BTreeSet<_> = cluster.open().iter().map(|open| open.fired_at).collect();
        assert_eq!(fired.len(), 100 - busy, "each waited for the one before it");
    });
}

#[test]
fn an_idle_actor_is_passivated() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        cluster.create(7, noop(every(3_600))).await;
        let router = &cluster.nodes[&1].router;
        assert_eq!(router.active_tasks(), 0, "a create needs no actor");
        let resumed = cluster
            .submit(1, Intent::OfTask { task: TaskId(7), request: Request::ResumeTask { task: TaskId(7) } })
            .await;
        assert!(resumed.is_ok());
        assert_eq!(router.active_tasks(), 1);
        tokio::time::sleep(Duration::from_secs(20)).await;
        assert_eq!(router.active_tasks(), 1);
        until(|| router.active_tasks() == 0).await;
        let again = cluster
            .submit(1, Intent::OfTask { task: TaskId(7), request: Request::RunTask { task: TaskId(7) } })
            .await;
        assert!(again.is_ok_and(|response| response.outcome.is_ok()));
        assert_eq!(router.active_tasks(), 1);
    });
}

#[test]
fn an_invalid_schedule_is_rejected_with_a_pointer_before_the_log() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let check = async |definition: Definition, expected: &str| {
            let draft = Draft { task: TaskId(7), definition, paused: false };
            let response = cluster.submit(1, Intent::CreateTask(Box::new(draft))).await;
            match response {
                Err(SubmitError::Unschedulable { pointer, .. }) => assert_eq!(&*pointer, expected),
                other => panic!("{other:?}"),
            }
        };
        check(noop(cron("61 * * * *")), "/trigger/expression").await;
        check(
            noop(Trigger::Once { at: at(0).minus(Span::hours(1)), if_past: IfPast::Refuse }),
            "/trigger/at",
        )
        .await;
        check(Definition { end_at: Some(at(60)), ..noop(every(3_600)) }, "/end_at").await;
        assert_eq!(cluster.shared.client_proposals(NodeId(1)), 0);
    });
}

#[test]
fn an_error_in_a_list_rejects_all_of_it_and_names_its_index() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let mut list = drafts(1..=500);
        list[217].definition.trigger = cron("* * * *");
        match cluster.submit(1, Intent::CreateTasks(list)).await {
            Err(SubmitError::Unschedulable { pointer, .. }) => {
                assert_eq!(&*pointer, "/217/trigger/expression")
            }
            other => panic!("{other:?}"),
        }
        assert_eq!(cluster.shared.client_proposals(NodeId(1)), 0);
    });
}

#[test]
fn a_list_that_is_repeated_creates_nothing_twice() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let mut client = cluster.client();
        client.idempotency = Some(Idempotency { key: "k".into(), digest: [1; 32] });
        let submission = Submission { client: client.clone(), intent: Intent::CreateTasks(drafts(1..=500)) };
        let first = cluster.nodes[&1].router.submit(submission.clone()).await.expect("node 1 leads");
        let Ok(Accepted::Tasks(created)) = &first.outcome else { panic!("{first:?}") };
        assert!((1..=500).map(|id| Ok(TaskId(id))).eq(created.iter().cloned()));
        assert_eq!(
            cluster.nodes[&1].router.submit(submission).await.map(|again| again.outcome),
            Ok(first.outcome.clone())
        );
        // Another command id with the same key and new task ids, as sent by a restarted client.
        client.command = CommandId(999);
        let renamed =
            Submission { client: client.clone(), intent: Intent::CreateTasks(drafts(5_001..=5_500)) };
        assert_eq!(
            cluster.nodes[&1].router.submit(renamed).await.map(|again| again.outcome),
            Ok(first.outcome)
        );
        client.command = CommandId(1_000);
        client.idempotency = Some(Idempotency { key: "k".into(), digest: [2; 32] });
        let other = Submission { client, intent: Intent::CreateTasks(drafts(7_001..=7_500)) };
        let refused = cluster.nodes[&1].router.submit(other).await.map(|response| response.outcome);
        assert_eq!(refused, Ok(Err(Rejection::KeyReused)));
        assert_eq!(cluster.shared.replica.read(|state| state.tasks().len()), 500);
    });
}

#[test]
fn a_list_too_long_for_one_command_is_rejected() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let refused = cluster.submit(1, Intent::CreateTasks(drafts(1..=513))).await;
        assert!(matches!(refused, Err(SubmitError::Unschedulable { .. })), "{refused:?}");
    });
}

/// Only the task that is never due is rejected, in the response stored under the client's key.
#[test]
fn a_task_of_a_list_whose_time_has_passed_is_refused_in_the_log() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let mut list = drafts(1..=3);
        list[1].definition = Definition {
            trigger: Trigger::Once { at: Timestamp(0), if_past: IfPast::Refuse },
            ..noop(once(2))
        };
        let response = cluster.submit(1, Intent::CreateTasks(list)).await.expect("node 1 leads");
        let Ok(Accepted::Tasks(tasks)) = response.outcome else { panic!("{response:?}") };
        let unschedulable = |task: &Result<_, _>| matches!(task, Err(Rejection::Unschedulable { .. }));
        assert_eq!(tasks.iter().map(unschedulable).collect::<Vec<_>>(), [false, true, false]);
    });
}

#[test]
fn a_late_repeated_create_gets_the_response_of_the_try_in_flight() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let under = |key: &str, id: u128, issued_at: Timestamp| {
            let key = Some(Idempotency { key: key.into(), digest: [1; 32] });
            let client = Client { idempotency: key, issued_at, ..cluster.client() };
            let draft = crate::cluster::draft(id, noop(once(2)));
            cluster.nodes[&1]
                .router
                .submit(Submission { client, intent: Intent::CreateTask(Box::new(draft)) })
        };
        cluster.nodes[&1].log.set_faults(|faults| faults.delay = Duration::from_secs(3));
        let passed = at(2).plus(Span(500));
        let again = async {
            tokio::time::sleep(Duration::from_millis(2_500)).await;
            tokio::join!(under("k", 9, passed), under("unused", 11, passed))
        };
        let (first, (again, other)) = tokio::join!(under("k", 7, at(0)), again);
        assert_eq!(first.expect("node 1 leads").outcome, Ok(Accepted::Tasks(vec![Ok(TaskId(7))])));
        assert_eq!(again.expect("it is the same").outcome, Ok(Accepted::Tasks(vec![Ok(TaskId(7))])));
        assert!(matches!(other, Err(SubmitError::Unschedulable { .. })), "{other:?}");
    });
}

#[test]
fn a_committed_bulk_responds_once_all_its_tasks_exist() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let bulk = CommandId(77);
        for (part, list) in [(0, drafts(1..=500)), (1, drafts(501..=1_000)), (2, drafts(1_001..=1_400))] {
            let staged = cluster.submit(1, Intent::StageTasks { bulk, part, tasks: list }).await;
            assert!(staged.is_ok_and(|response| response.outcome.is_ok()));
        }
        assert_eq!(cluster.shared.replica.read(|state| state.tasks().len()), 0);
        let committed = cluster.submit(1, Intent::Shared(Request::CommitStaged { bulk, parts: 3 })).await;
        assert_eq!(committed.map(|response| response.outcome), Ok(Ok(Accepted::Done)));
        assert_eq!(cluster.shared.replica.read(|state| state.tasks().len()), 1_400);
    });
}

#[test]
fn an_old_version_is_refused_at_once_and_a_follower_names_the_leader() {
    play(async {
        let cluster = TestCluster::new(2, &[]);
        let task = cluster.create(7, noop(every(3_600))).await;
        let update = |version| Intent::UpdateTask {
            task,
            expected_version: Some(version),
            definition: Box::new(noop(every(7_200))),
            covers: Vec::new(),
        };
        assert!(cluster.submit(1, update(1)).await.is_ok_and(|response| response.outcome.is_ok()));
        let before = cluster.shared.client_proposals(NodeId(1));
        let refused = cluster.submit(1, update(1)).await.map(|response| response.outcome);
        assert_eq!(refused, Ok(Err(Rejection::VersionMismatch { current: 2 })));
        assert_eq!(cluster.shared.client_proposals(NodeId(1)), before);
        let elsewhere = cluster.submit(2, update(2)).await;
        assert_eq!(elsewhere, Err(SubmitError::NotLeader { leader: Some(NodeId(1)) }));
    });
}

#[test]
fn a_leader_whose_clock_jumped_stamps_nothing() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let clock = cluster.nodes[&1].clock.clone();
        let clocks = cluster.nodes[&1].clocks.clone();
        clocks.count([NodeId(1), NodeId(2)].into());
        let right = clock.clone();
        let agree = move |clocks: &ClockWatch| clocks.record_reading(NodeId(2), right.now(), Duration::ZERO);
        agree(&clocks);
        cluster.create(7, noop(once(10))).await;
        clock.set_wrong_by(3_600_000);
        tokio::time::sleep(Duration::from_secs(30)).await;
        assert_eq!(cluster.open().len(), 0);
        assert!(!clocks.is_agreed());
        let refused = cluster
            .submit(1, Intent::OfTask { task: TaskId(7), request: Request::RunTask { task: TaskId(7) } })
            .await;
        assert_eq!(refused, Err(SubmitError::NotLeader { leader: None }));
        clock.set_wrong_by(0);
        assert!(!clocks.is_agreed(), "it jumped once more");
        agree(&clocks);
        until(|| cluster.open().len() == 1).await;
    });
}

//! The wheel fires each due occurrence once, despite failed proposals and leader changes.

use std::time::Duration;

use escapement_actors::intent::{Draft, Intent};
use escapement_actors::ports::{AttemptEnd, AttemptFailure};
use escapement_actors::task::parts;
use escapement_base::identifier::{NodeId, TaskId};
use escapement_base::timestamp::Span;
use escapement_domain::executions::state::Status;
use escapement_domain::messages::command::{Command, NewTask, Origin, Request};
use escapement_domain::tasks::definition::{Definition, Misfire, MisfirePolicy, Overlap, Retry};
use escapement_domain::tasks::scheduling_rules::SchedulingRules;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::tasks::state::Phase;
use escapement_schedule::trigger::{IfPast, Trigger};

use crate::cluster::{EndKind, TestCluster, at, every, noop, once, scripted};
use crate::stage::{BEGIN, play, until};

fn is_fire(request: &Request) -> bool {
    matches!(request, Request::Fire(_))
}

/// Without workers, each open execution is one fire.
fn fires(cluster: &TestCluster) -> usize {
    cluster.open().len()
}

#[test]
fn a_task_fires_on_time_exactly_once_despite_lost_responses() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let task = cluster.create(7, noop(once(10))).await;
        until(|| cluster.has_started()).await;
        cluster.nodes[&1].log.set_faults(|faults| {
            faults.lost_proposals = 2;
            faults.lost_responses = 1;
            faults.busy = 1;
        });
        until(|| fires(&cluster) == 1).await;
        let fired_at = cluster.open()[0].fired_at;
        assert!(fired_at >= at(10) && fired_at <= at(11), "{fired_at}");
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(fires(&cluster), 1);
        assert_eq!(cluster.task(task).map(|task| (task.phase(), task.runs)), Some((Phase::Finished, 1)));
        assert_eq!(cluster.nodes[&1].wheel.counts().failed, 4);
    });
}

#[test]
fn an_occurrence_that_becomes_due_during_a_check_is_not_delayed() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        cluster.nodes[&1].clock.set_unsteady();
        for millis in 0..200_u32 {
            let instant = at(10).plus(Span(u64::from(millis)));
            let trigger = Trigger::Once { at: instant, if_past: IfPast::Refuse };
            cluster.create(u128::from(millis) + 1, noop(trigger)).await;
        }
        until(|| fires(&cluster) == 200).await;
        for open in cluster.open() {
            let late = open.fired_at.0 - open.scheduled_at.0;
            assert!((0..=10).contains(&late), "{late} ms");
        }
    });
}

#[test]
fn the_wheel_keeps_one_alarm_when_responses_arrive_as_it_expires() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        // One occurrence per millisecond, which is also how long a proposal takes.
        for millis in 0..200_u32 {
            let instant = at(10).plus(Span(u64::from(millis)));
            let trigger = Trigger::Once { at: instant, if_past: IfPast::Refuse };
            cluster.create(u128::from(millis) + 1, noop(trigger)).await;
        }
        until(|| fires(&cluster) == 200).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(cluster.nodes[&1].clock.pending_sleeps(), 1);
    });
}

#[test]
fn nothing_fires_early_and_everything_within_a_few_milliseconds() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let definition = Definition { overlap: Overlap::Allow, ..noop(every(1)) };
        cluster.create(7, definition).await;
        until(|| fires(&cluster) == 20).await;
        for open in cluster.open() {
            let late = open.fired_at.0 - open.scheduled_at.0;
            assert!((0..=5).contains(&late), "{late} ms");
        }
    });
}

#[test]
fn a_new_leader_fires_overdue_occurrences_immediately() {
    play(async {
        let cluster = TestCluster::new(2, &[]);
        let task = cluster.create(7, noop(once(10))).await;
        cluster.nodes[&1].log.set_faults(|faults| faults.lost_proposals = usize::MAX);
        tokio::time::sleep(Duration::from_secs(20)).await;
        assert_eq!(fires(&cluster), 0);
        cluster.lead(2, 2);
        tokio::time::sleep(Duration::from_millis(20)).await;
        assert_eq!(fires(&cluster), 1);
        assert_eq!(cluster.task(task).map(|task| task.settled), Some(at(10)));
    });
}

#[test]
fn a_new_leader_settles_the_gap_by_the_misfire_policy() {
    play(async {
        let cluster = TestCluster::new(2, &[]);
        let misfire = |policy| Misfire { policy, grace: Span::seconds(5), window: Span::hours(1) };
        for (id, policy) in
            [(1, MisfirePolicy::Skip), (2, MisfirePolicy::RunLatest), (3, MisfirePolicy::RunAll)]
        {
            let definition =
                Definition { misfire: misfire(policy), overlap: Overlap::Allow, ..noop(every(60)) };
            cluster.create(id, definition).await;
        }
        cluster.nodes[&1].log.set_faults(|faults| faults.lost_proposals = usize::MAX);
        tokio::time::sleep(Duration::from_secs(630)).await;
        cluster.lead(2, 2);
        tokio::time::sleep(Duration::from_secs(1)).await;
        let of = |id| cluster.open().iter().filter(|open| open.task == TaskId(id)).count();
        assert_eq!((of(1), of(2), of(3)), (0, 1, 10));
    });
}

#[test]
fn a_deposed_wheel_proposes_nothing() {
    play(async {
        let cluster = TestCluster::new(2, &[]);
        cluster.create(7, noop(once(10))).await;
        cluster.lead(2, 2);
        until(|| fires(&cluster) == 1).await;
        assert_eq!(cluster.shared.proposals(NodeId(1), is_fire), 0);
        assert_eq!(cluster.shared.proposals(NodeId(2), is_fire), 1);
        assert!(!cluster.nodes[&1].wheel.counts().turning);
    });
}

#[test]
fn ten_thousand_due_tasks_all_fire_once_in_batches() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let draft = |id| crate::cluster::draft(id, noop(once(10)));
        for part in parts::split((1..=10_000).map(draft).collect()) {
            let response = cluster.submit(1, Intent::CreateTasks(part)).await;
            assert!(response.expect("node 1 leads").outcome.is_ok());
        }
        until(|| fires(&cluster) == 10_000).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(fires(&cluster), 10_000);
        assert_eq!(cluster.shared.proposals(NodeId(1), is_fire), 5, "full batches");
        let late = cluster.open().iter().map(|open| open.fired_at.0 - at(10).0).max();
        assert!(late.is_some_and(|late| late < 20), "{late:?}: one batch does not wait for another");
    });
}

#[test]
fn an_in_flight_fire_is_not_proposed_again() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let task = cluster.create(7, noop(once(10))).await;
        cluster.create(8, noop(once(11))).await;
        cluster.nodes[&1].log.set_faults(|faults| faults.delay = Duration::from_secs(3));
        until(|| fires(&cluster) == 2).await;
        assert_eq!(cluster.shared.proposals(NodeId(1), is_fire), 2);
        assert_eq!(cluster.task(task).map(|task| task.runs), Some(1));
    });
}

#[test]
fn a_paused_task_does_not_fire_and_a_resumed_one_does() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let task = cluster.create(7, noop(once(10))).await;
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
            .await
            .expect("node 1 leads")
            .outcome
            .expect("it is active");
        tokio::time::sleep(Duration::from_secs(20)).await;
        assert_eq!(fires(&cluster), 0);
        cluster
            .submit(1, Intent::OfTask { task, request: Request::ResumeTask { task } })
            .await
            .expect("node 1 leads")
            .outcome
            .expect("it is paused");
        until(|| fires(&cluster) == 1).await;
    });
}

#[test]
fn a_task_that_cannot_be_planned_does_not_block_others() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        cluster.create(7, noop(once(10))).await;
        let definition = noop(every(10));
        let broken = NewTask {
            task: TaskId(6),
            rules: Box::new(SchedulingRules::of(&definition)),
            definition: Sealed::in_clear(vec![0, 1, 2]),
            created_at: BEGIN,
            next: Some(at(9)),
            paused: false,
        };
        let request = Request::CreateTasks(vec![broken]);
        let command = Command { stamp: BEGIN.into(), origin: Origin::Client(cluster.client()), request };
        assert!(cluster.shared.apply(&command.encode()).outcome.is_ok());
        until(|| fires(&cluster) == 1).await;
        assert_eq!(cluster.task(TaskId(6)).map(|task| task.settled < at(9)), Some(true));
        tokio::time::sleep(Duration::from_secs(300)).await;
        assert_eq!(cluster.shared.proposals(NodeId(1), is_fire), 1);
    });
}

#[test]
fn jitter_delays_a_fire_and_never_its_instant() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let task = cluster.create(7, noop(once(10))).await;
        let definition = Definition { jitter: Span::seconds(5), ..noop(once(10)) };
        let update = Intent::UpdateTask {
            task,
            expected_version: None,
            definition: Box::new(definition),
            covers: Vec::new(),
        };
        cluster.submit(1, update).await.expect("node 1 leads").outcome.expect("nothing is due");
        cluster.create(8, noop(once(10))).await;
        until(|| fires(&cluster) == 2).await;
        let jittered = cluster.open().into_iter().find(|open| open.task == task).expect("it fired");
        assert_eq!(jittered.scheduled_at, at(10));
        assert!(jittered.fired_at < at(16));
    });
}

#[test]
fn retries_happen_when_their_time_has_come() {
    play(async {
        let cluster = TestCluster::new(1, &[1]);
        let retry = Retry { max_attempts: 3, jitter_per_mille: 0, ..Retry::DEFAULT };
        let failed = || AttemptEnd::Failed(AttemptFailure::new("no"));
        cluster.script.ends.lock().extend([failed(), failed()]);
        let task = cluster.create(7, Definition { retry, ..scripted(once(10)) }).await;
        until(|| cluster.task(task).is_some_and(|task| task.activity.last_execution.is_some())).await;
        let starts = cluster.script.starts();
        assert_eq!(starts.iter().map(|(_, attempt, _)| *attempt).collect::<Vec<_>>(), [1, 2, 3]);
        let elapsed = cluster.shared.replica.read(|state| state.logged().since(at(10)));
        assert!((3_000..3_200).contains(&elapsed.0), "one second, then two: {elapsed}");
    });
}

/// There are no workers, and the leader changes halfway.
#[test]
fn a_new_leader_knows_how_long_executions_may_wait() {
    play(async {
        let cluster = TestCluster::new(2, &[]);
        let definition = Definition { queue_timeout: Some(Span::seconds(5)), ..noop(once(10)) };
        let task = cluster.create(7, definition).await;
        until(|| !cluster.open().is_empty()).await;
        cluster.lead(2, 2);
        until(|| cluster.open().is_empty()).await;
        let elapsed = cluster.shared.replica.read(|state| state.logged().since(at(10)));
        assert!((5_000..5_200).contains(&elapsed.0), "{elapsed}");
        let last = cluster.task(task).and_then(|task| task.activity.last_execution).expect("it ended");
        assert_eq!(last.status, Status::TimedOut);
    });
}

#[test]
fn an_attempt_is_cancelled_when_the_time_of_its_execution_is_over() {
    play(async {
        let cluster = TestCluster::new(1, &[1]);
        *cluster.script.takes.lock() = Duration::from_secs(60);
        let definition = Definition { execution_timeout: Some(Span::seconds(5)), ..scripted(once(10)) };
        let task = cluster.create(7, definition).await;
        until(|| cluster.task(task).is_some_and(|task| task.activity.last_execution.is_some())).await;
        let elapsed = cluster.shared.replica.read(|state| state.logged().since(at(10)));
        assert!((5_000..5_500).contains(&elapsed.0), "{elapsed}");
        assert_eq!(cluster.script.ends(), [(NodeId(1), EndKind::Cancelled)]);
        let last = cluster.task(task).and_then(|task| task.activity.last_execution).expect("it ended");
        assert_eq!(last.status, Status::TimedOut);
    });
}

#[test]
fn stored_responses_and_uncommitted_bulks_expire() {
    play(async {
        let cluster = TestCluster::new(1, &[]);
        let client = cluster.client();
        let draft = Draft { task: TaskId(9), definition: noop(once(86_400)), paused: false };
        let stage = Intent::StageTasks { bulk: client.command, part: 0, tasks: vec![draft] };
        cluster.submit(1, stage).await.expect("node 1 leads").outcome.expect("it fits");
        let staged = || cluster.shared.replica.read(|state| state.staged().count());
        let oldest = || cluster.shared.replica.read(|state| state.window().oldest());
        assert_eq!(staged(), 1);
        tokio::time::sleep(Duration::from_secs(121)).await;
        assert_eq!(staged(), 0);
        assert!(oldest().is_some_and(|oldest| oldest < BEGIN.plus(Span::seconds(1))));
        tokio::time::sleep(Duration::from_secs(600)).await;
        assert_eq!(oldest(), None);
    });
}

//! Shards, and their agreement.

use super::*;
use crate::executions::artifact::Artifact;
use crate::executions::failure::Failure;
use crate::workflows::split::{RECEIPT_PATH, SplitState, receipt, without_shard};

const PASSED: AttemptOutcome = AttemptOutcome::Succeeded(None);

fn suite() -> Definition {
    let mut test = over(Axis::Values("[0,1,2]".into()), step("test", &[]));
    test.options.change(|options| {
        options.split = Some(2);
        options.allows_failure = true;
        options.exclude = vec![[("n".into(), "1".into())].into()];
    });
    workflow(vec![test])
}

fn shard(n: u32, index: u32) -> String {
    format!(r#"test{{"n":{n},"shard":"{index}/2"}}"#)
}

fn artifacts(list: &str) -> Vec<Artifact> {
    vec![Artifact::new(RECEIPT_PATH, 1, Hash::of(list.as_bytes()))]
}

/// Returns the name of the event that ends the attempt.
fn end(world: &mut World, name: &str, list: &str, outcome: AttemptOutcome) -> &'static str {
    world.replica = restored(&world.replica);
    let open = world.open_step(name);
    let grant = open.grant().expect("running");
    let (node, incarnation) = grant.of_node().expect("a node's");
    let result = AttemptResult {
        execution: open.id,
        tenant: open.tenant,
        token: grant.token,
        started_at: Timestamp(world.now),
        finished_at: Timestamp(world.now),
        outcome,
        usage: None,
        artifacts: artifacts(list),
    };

    world.reports += 1;
    let report = Report { node, incarnation, sequence: world.reports, results: vec![result] };
    world.scheduler(Request::Report(report)).expect("accepted");
    world.names()[0]
}

#[test]
fn a_shard_with_another_list_fails_the_run_despite_allow_failure_and_a_retry() {
    let (mut world, run) = World::started(&suite());
    let before = world.replica.execution(run).expect("open").clone();
    assert_eq!(world.open_steps(), [shard(0, 1), shard(0, 2), shard(2, 1), shard(2, 2)].join(" "));
    assert_eq!(end(&mut world, &shard(0, 1), "a", PASSED), "TaskCompleted");
    assert_eq!(end(&mut world, &shard(0, 2), "b", PASSED), "TaskFailed");
    for index in [1, 2] {
        assert_eq!(end(&mut world, &shard(2, index), "b", PASSED), "TaskCompleted");
    }
    assert_eq!(status_of_last(&world, TASK), Some(Status::Failed));

    let agreed = receipt(&artifacts("a")).expect("a receipt");
    let split = SplitState { history: 7, receipts: [(0, agreed), (1, agreed)].into() };
    world.retry_workflow(
        &before,
        vec![KeptStep { succeeded: vec![0], ..kept(0, Status::Cancelled) }.with_split(Some(split))],
        None,
    );
    assert_eq!(world.open_step(&shard(0, 2)).options().shard.as_ref().map(|it| it.history), Some(7));
    assert_eq!(end(&mut world, &shard(0, 2), "b", PASSED), "TaskFailed");
    assert_eq!(end(&mut world, &shard(2, 1), "c", PASSED), "TaskCompleted", "none of its shards was kept");
    assert_eq!(world.open_steps(), shard(2, 2));
}

#[test]
fn the_list_of_a_failed_attempt_counts() {
    let retry = crate::tasks::definition::Retry::DEFAULT;
    let (mut world, _) = World::started(&Definition { retry, ..suite() });
    let failed = || AttemptOutcome::Failed(Failure::new("a case failed"));
    assert_eq!(end(&mut world, &shard(0, 1), "a", failed()), "TaskRetry");
    assert_eq!(end(&mut world, &shard(0, 2), "b", failed()), "TaskFailed");
}

#[test]
fn only_the_axis_of_shards_is_removed_from_an_item() {
    assert_eq!(without_shard(r#"{"shard":"1/2"}"#), None);
    assert_eq!(without_shard(r#"{"a":1,"z":"x","shard":"10/12"}"#).as_deref(), Some(r#"{"a":1,"z":"x"}"#));
    for item in [r#"{"shard":1}"#, r#"{"shard":"eu/west"}"#, r#"{"a":{"b":1,"shard":"1/2"}}"#] {
        assert_eq!(without_shard(item).as_deref(), Some(item));
    }
}

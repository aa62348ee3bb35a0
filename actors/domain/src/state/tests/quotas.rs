//! Tenant quotas: rejected requests, skipped occurrences and delayed executions.

use escapement_base::codec::Since;

use super::*;
use crate::messages::event::SkipReason;
use crate::placement::WaitsFor;
use crate::tenants::quota::{Quota, QuotaRequest};

fn world(quota: Quota) -> World {
    let mut world = World::with_worker(8);
    put(&mut world, quota);
    world
}

fn put(world: &mut World, quota: Quota) {
    let request = QuotaRequest { tenant: "acme".into(), quota, since: Since };
    let command = world.client_command("operations", Request::Quota(request));
    assert_eq!(world.apply(&command).outcome, Ok(Accepted::Done));
}

fn reached(quota: &str, most: u64, used: u64) -> Rejection {
    Rejection::QuotaReached { quota: quota.into(), most, used, since: Since }
}

fn running(world: &World) -> usize {
    world.open().iter().filter(|open| open.grant().is_some()).count()
}

/// The state is a fold over its records, and survives a snapshot round trip.
#[track_caller]
fn assert_consistent(world: &World) {
    let mut folded = ClusterState::default();
    world.records.iter().for_each(|record| folded.evolve(record));
    let hash = world.replica.state_hash();
    let restored = restored(&world.replica);
    assert_eq!((folded.state_hash(), restored.state_hash()), (hash, hash));
    assert_eq!(restored.used(world.tenant()), world.replica.used(world.tenant()));
    assert_eq!(restored.queue().next_minute(), world.replica.queue().next_minute());
}

#[test]
fn executions_beyond_the_rate_limit_start_in_the_next_minute() {
    let mut world = world(Quota { fires_per_minute: Some(2), ..Quota::default() });
    let task = world.create(1, &definition(), None);
    for _ in 0..5 {
        world.client(Request::RunTask { task }).expect("it waits");
    }
    let begun = world.now;
    assert_eq!(running(&world), 2);
    let waiting = world.open().into_iter().find(|open| open.grant().is_none()).expect("three wait");
    let next = Timestamp(begun + 60_000);
    assert_eq!(world.replica.queue().waits_for(&waiting), Some(WaitsFor::Minute(next)));
    assert_eq!(world.replica.queue().next_minute(), Some(next));
    assert_consistent(&world);

    // A completion does not free up the per-minute quota.
    let first = world.open().into_iter().find(|open| open.grant().is_some()).expect("two run").id;
    world.report(first, AttemptOutcome::Succeeded(None)).expect("accepted");
    world.now = begun + 59_999;
    world.scheduler(Request::Continue).expect("done");
    assert_eq!(running(&world), 1);
    world.now = begun + 60_000;
    world.scheduler(Request::Continue).expect("done");
    assert_eq!(world.names(), ["QuotaRenewed", "TaskStarted", "TaskStarted"]);
    assert_eq!(world.replica.queue().begun_in_minute(world.tenant(), Timestamp(world.now)), Some(2));
    assert_consistent(&world);

    put(&mut world, Quota::default());
    assert_eq!((running(&world), world.replica.queue().next_minute()), (4, None), "it has no quota");
    assert_consistent(&world);
}

#[test]
fn the_rate_limit_applies_to_external_workers_and_ignores_retries() {
    let mut world = world(Quota { fires_per_minute: Some(1), ..Quota::default() });
    let action = Action::Queue { queue: "ios".into(), payload: None };
    let task = world.create(1, &Definition { action, ..definition() }, None);
    for _ in 0..2 {
        world.client(Request::RunTask { task }).expect("it waits");
    }
    let lease = |world: &mut World| {
        let queue = "ios".into();
        let worker = "w".into();
        let request = Request::Lease { queue, worker, most: 5, lease: Span::minutes(5), wait: Span::ZERO };
        match world.client(request) {
            Ok(Accepted::Leased(leased)) => leased.len(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!((lease(&mut world), lease(&mut world)), (1, 0));
    world.now += 60_000;
    assert_eq!((lease(&mut world), lease(&mut world)), (1, 0));
    assert_consistent(&world);
}

#[test]
fn the_open_executions_quota_skips_occurrences_and_rejects_manual_starts() {
    let mut world = world(Quota { open_executions: Some(1), ..Quota::default() });
    let task = world.create(1, &definition(), Some(1_000_000));
    assert_eq!(world.fire(task, 1_000_000, Some(1_001_000)), (1, 0, 0));
    world.now += 1_000;
    assert_eq!(world.fire(task, 1_001_000, Some(1_002_000)), (0, 1, 0));
    let skipped = |event: &Event| {
        let next = Some(Timestamp(1_002_000));
        matches!(event, Event::TaskSkipped { reason: SkipReason::QuotaReached { .. }, next: found, .. } if *found == next)
    };
    assert_eq!(world.count(skipped), 1);
    assert_eq!(world.client(Request::RunTask { task }), Err(reached("open executions", 1, 1)));
    let only = world.only_open().id;
    world.report(only, AttemptOutcome::Succeeded(None)).expect("accepted");
    assert!(world.client(Request::RunTask { task }).is_ok());
    assert_consistent(&world);
}

#[test]
fn the_task_quota_limits_only_its_own_tenant() {
    let mut world = world(Quota { tasks: Some(2), ..Quota::default() });
    let task = world.create(1, &definition(), None);
    let stage = |bulk: u128, ids: [u128; 2]| Request::StageTasks {
        bulk: CommandId(bulk),
        part: 0,
        tasks: ids.map(|id| new_task(id, &definition(), None)).to_vec(),
    };
    world.client(stage(7, [2, 3])).expect("staged");
    let commit = Request::CommitStaged { bulk: CommandId(7), parts: 1 };
    assert_eq!(world.client(commit), Err(reached("tasks", 2, 1)), "all of a bulk or nothing");
    world.create(2, &definition(), None);
    let more = Request::CreateTasks(vec![new_task(3, &definition(), None)]);
    assert_eq!(world.client(more.clone()), Ok(Accepted::Tasks(vec![Err(reached("tasks", 2, 2))])));
    let theirs = world.client_command("beta", more.clone());
    assert_eq!(world.apply(&theirs).outcome, Ok(Accepted::Tasks(vec![Ok(TaskId(3))])));
    world.client(Request::DeleteTask { task, expected_version: None }).expect("deleted");
    assert_eq!(world.client(more), Ok(Accepted::Tasks(vec![Ok(TaskId(3))])));
    assert_consistent(&world);
}

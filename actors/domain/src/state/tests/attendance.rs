//! Queues at which external workers wait, and their places in the wait lists of pools.

use escapement_base::limits::ATTENDANCE_GRACE;

use super::leases::{WAIT, complete, lease, queued, world_with};
use super::*;
use crate::placement::ConcurrencyLimit;

/// A pool of capacity one, needed by a queue task and by a node task that holds it and has two more
/// executions waiting.
fn contended() -> (World, TaskId) {
    let mut world = World::with_worker(8);
    let pool = ConcurrencyLimit::Pool("staging".into());
    world.client(Request::PutGate { gate: pool, capacity: 1 }).expect("may");
    let resources: std::collections::BTreeMap<String, u32> = [("staging".to_owned(), 1)].into();
    let outside =
        world.create(1, &Definition { priority: 9, resources: resources.clone(), ..queued() }, None);
    let inside = world.create(2, &Definition { resources, ..definition() }, None);
    for _ in 0..3 {
        world.client(Request::RunTask { task: inside }).expect("run");
    }
    (world, outside)
}

/// Ends the execution that runs on a node. Returns whether a node then runs another.
fn free(world: &mut World) -> bool {
    let on_a_node = |world: &World| {
        let open = world.open();
        let grant = |open: &Arc<Execution>| open.grant().is_some_and(|grant| grant.of_node().is_some());
        open.iter().find(|open| grant(open)).map(|open| open.id)
    };
    let running = on_a_node(world).expect("it has the pool");
    world.report(running, AttemptOutcome::Succeeded(None)).expect("accepted");
    on_a_node(world).is_some()
}

#[test]
fn a_polled_queue_joins_the_wait_list_of_a_pool() {
    let (mut world, outside) = contended();
    world.client(Request::RunTask { task: outside }).expect("run");
    assert!(free(&mut world), "the queue has no known worker");
    assert!(
        world.replica.queue().is_unattended(world.tenant(), &"suites".into()),
        "a waiting worker is woken"
    );
    assert_eq!(lease(&mut world, "suites", "w", 1), []);
    assert_eq!(world.names(), ["QueueAttended"]);
    assert_eq!(world.replica.queue().blocked_queues().len(), 0, "and not woken again");
    assert_eq!(lease(&mut world, "suites", "another", 1), []);
    assert_eq!(world.names(), [""; 0], "that is known");
    // Like all placement, attendance survives a snapshot.
    world.replica = restored(&world.replica);
    assert!(!free(&mut world), "the share is kept");
    assert_eq!(world.replica.queue().runnable_queues().len(), 1, "and a waiting worker is woken");
    let leased = lease(&mut world, "suites", "w", 1);
    assert_eq!(leased.len(), 1);
    complete(&mut world, leased[0], AttemptOutcome::Succeeded(None)).expect("accepted");
    assert!(!free(&mut world), "the last node execution held the pool");
    let folded = world.records.iter().fold(ClusterState::default(), |mut replica, record| {
        replica.evolve(record);
        replica
    });
    assert_eq!(folded.state_hash(), world.replica.state_hash());
}

#[test]
fn an_unattended_queue_loses_its_place() {
    let (mut world, outside) = contended();
    world.client(Request::RunTask { task: outside }).expect("run");
    assert_eq!(lease(&mut world, "suites", "w", 1), []);
    let queue: Arc<str> = "suites".into();
    let until = world.replica.queue().attendance(world.tenant(), &queue).expect("attended");
    assert_eq!(until, Timestamp(world.now).plus(WAIT).plus(ATTENDANCE_GRACE));
    assert!(!free(&mut world), "the share is kept");
    let over = |world: &mut World, until| {
        let over = vec![(world.tenant(), queue.clone(), until)];
        world.scheduler(Request::AttendanceOver(over)).expect("accepted");
        world.names()
    };
    assert_eq!(over(&mut world, until), [""; 0], "not yet");
    world.now = until.0;
    assert_eq!(over(&mut world, until.minus(WAIT)), [""; 0], "the expiry time does not match");
    assert_eq!(over(&mut world, until), ["QueueAttendanceExpired", "TaskStarted"]);
    assert_eq!(world.replica.queue().attended().count(), 0);
}

#[test]
fn a_poll_that_unblocks_a_queue_leases_immediately() {
    let mut world = World::with_worker(1);
    let pool = ConcurrencyLimit::Pool("staging".into());
    world.client(Request::PutGate { gate: pool, capacity: 1 }).expect("may");
    let resources: std::collections::BTreeMap<String, u32> = [("staging".to_owned(), 1)].into();
    let busy = world.create(1, &definition(), None);
    let inside = world.create(2, &Definition { resources: resources.clone(), ..definition() }, None);
    let outside = world.create(3, &Definition { priority: 9, resources, ..queued() }, None);
    for task in [busy, inside, outside] {
        world.client(Request::RunTask { task }).expect("run");
    }
    let leased = lease(&mut world, "suites", "w", 1);
    assert_eq!(leased.len(), 1, "the share was reserved for a lower-priority execution without a slot");
}

#[test]
fn a_poll_records_no_attendance_unless_a_limit_blocks() {
    let (mut world, task) = world_with(&Definition { max_concurrent: Some(1), ..queued() }, 2);
    assert_eq!(lease(&mut world, "suites", "w", 5).len(), 1);
    assert_eq!(world.names(), ["TaskStarted"], "the other one waits for its own task");
    assert_eq!(lease(&mut world, "elsewhere", "w", 5), []);
    let impossible = Definition { resources: [("staging".to_owned(), 1)].into(), ..queued() };
    let pool = |capacity| Request::PutGate { gate: ConcurrencyLimit::Pool("staging".into()), capacity };
    world.client(pool(1)).expect("may");
    let large = world.create(2, &impossible, None);
    world.client(Request::RunTask { task: large }).expect("run");
    world.client(pool(0)).expect("may");
    assert_eq!(lease(&mut world, "suites", "w", 5), []);
    world.client(Request::PauseTask { task, terms: crate::tasks::state::PauseTerms::NONE }).expect("may");
    assert_eq!(world.replica.queue().attended().count(), 0);
}

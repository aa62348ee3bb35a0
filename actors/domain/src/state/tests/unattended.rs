//! Reports of queues whose work waits with no worker.

use escapement_base::codec::Since;

use super::leases::{complete, lease, queued, world_with};
use super::*;
use crate::monitoring::monitor::QUEUE as PING_QUEUE;
use crate::placement::ConcurrencyLimit;

const NOTHING: [&str; 0] = [];

fn waiting(definition: &Definition, runs: usize) -> World {
    world_with(definition, runs).0
}

/// Proposes both changes for a queue, and returns the events of the one that holds, if any.
fn review(world: &mut World, queue: &str) -> Vec<&'static str> {
    world.replica = restored(&world.replica);
    let queues = vec![(world.tenant(), queue.into())];
    let request = Request::ReportQueues { unattended: queues.clone(), attended: queues, since: Since };
    world.scheduler(request).expect("accepted");
    world.names()
}

fn pause(world: &mut World, paused: bool) {
    world.client(Request::PauseQueue { queue: "suites".into(), paused }).expect("accepted");
}

#[test]
fn a_queue_without_a_pool_is_reported_once_until_a_worker_leases() {
    let mut world = waiting(&queued(), 2);
    assert_eq!(review(&mut world, "suites"), ["QueueUnattended"]);
    assert_eq!(review(&mut world, "suites"), NOTHING);
    let leased = lease(&mut world, "suites", "w", 1);
    assert_eq!(world.names(), ["TaskStarted", "QueueAttended"]);
    assert_eq!(world.replica.queue().attended().count(), 0, "it has no turn at a limit to keep");
    assert_eq!(review(&mut world, "suites"), NOTHING, "its worker is busy");
    complete(&mut world, leased[0], AttemptOutcome::Succeeded(None)).expect("accepted");
    assert_eq!(review(&mut world, "suites"), ["QueueUnattended"]);
}

#[test]
fn a_report_ends_when_the_queue_is_paused_or_empty() {
    let mut world = waiting(&queued(), 1);
    review(&mut world, "suites");
    pause(&mut world, true);
    assert_eq!(review(&mut world, "suites"), ["QueueAttended"]);
    assert_eq!(review(&mut world, "suites"), NOTHING);
    pause(&mut world, false);
    assert_eq!(review(&mut world, "suites"), ["QueueUnattended"]);
    world.client(Request::CancelExecution { execution: world.only_open().id }).expect("cancelled");
    assert_eq!(review(&mut world, "suites"), ["QueueAttended"]);
}

#[test]
fn the_queue_of_monitors_is_never_reported() {
    let action = Action::Queue { queue: PING_QUEUE.into(), payload: None };
    assert_eq!(review(&mut waiting(&Definition { action, ..queued() }, 1), PING_QUEUE), NOTHING);
}

#[test]
fn a_deleted_tenant_leaves_no_report() {
    let mut world = waiting(&queued(), 1);
    assert_eq!(review(&mut world, "suites"), ["QueueUnattended"]);
    world.replica.forget_tenant(world.tenant());
    assert_eq!(world.replica.queue().reported().count(), 0);
}

#[test]
fn work_that_waits_for_a_pool_is_reported_only_while_no_worker_polls() {
    let mut world = waiting(&queued(), 0);
    let pool = ConcurrencyLimit::Pool("staging".into());
    world.client(Request::PutGate { gate: pool, capacity: 1 }).expect("may");
    for (id, definition) in [(2, definition()), (3, queued())] {
        let definition = Definition { resources: [("staging".to_owned(), 1)].into(), ..definition };
        let task = world.create(id, &definition, None);
        world.client(Request::RunTask { task }).expect("run");
    }
    assert_eq!(review(&mut world, "suites"), ["QueueUnattended"]);
    assert_eq!(lease(&mut world, "suites", "w", 1), []);
    assert_eq!(world.names(), ["QueueAttended"]);
    assert_eq!(review(&mut world, "suites"), NOTHING);
    let until = world.replica.queue().attendance(world.tenant(), &"suites".into()).expect("attended");
    world.now = until.0;
    world
        .scheduler(Request::AttendanceOver(vec![(world.tenant(), "suites".into(), until)]))
        .expect("accepted");
    assert_eq!(world.names(), ["QueueAttendanceExpired"]);
    assert_eq!(review(&mut world, "suites"), ["QueueUnattended"]);
}

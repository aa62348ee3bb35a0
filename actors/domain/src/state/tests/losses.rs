//! `retry.max_losses`, and the recorded length of node leases.

use escapement_base::codec::Since;

use super::leases::{end, lease, queued};
use super::*;
use crate::messages::event::RequeueCause;

fn running(format: u8, definition: &Definition) -> (World, TaskId) {
    let mut world = in_format(format, || World::with_worker(8));
    let task = world.create(1, definition, Some(2_000_000));
    world.client(Request::RunTask { task }).expect("run");
    (world, task)
}

fn expire_leases(world: &mut World, count: u32) {
    for _ in 0..count {
        let leased = lease(world, "suites", "w", 1)[0];
        end(world, leased, false);
    }
}

#[test]
fn the_tenth_lost_attempt_ends_an_execution_and_a_snapshot_keeps_the_count() {
    let (mut world, task) = running(16, &queued());
    expire_leases(&mut world, 9);
    world.replica = restored(&world.replica);
    assert_eq!((world.only_open().losses, world.only_open().failures), (9, 0));
    expire_leases(&mut world, 1);
    assert_eq!(status_of_last(&world, task), Some(Status::Lost));
    let is_tenth = |event: &Event| {
        matches!(event, Event::TaskLost { cause: RequeueCause::TooManyLosses { losses: 10, .. }, .. })
    };
    assert_eq!(world.count(is_tenth), 1);
}

#[test]
fn losses_are_not_counted_below_format_16() {
    let (mut world, _) = running(15, &queued());
    expire_leases(&mut world, 12);
    assert_eq!((world.only_open().status(), world.only_open().losses), (Status::Queued, 0));
}

#[test]
fn a_lost_node_counts_and_a_hand_back_does_not() {
    let (mut world, task) = running(16, &Definition { max_losses: Some(1), ..definition() });
    for outcome in [AttemptOutcome::HandedBack, AttemptOutcome::NotStarted] {
        let id = world.only_open().id;
        world.report(id, outcome).expect("accepted");
        assert_eq!(world.only_open().losses, 0);
    }
    let (node, incarnation) = world.only_open().grant().and_then(|grant| grant.of_node()).expect("granted");
    world.scheduler(Request::LoseWorker { node, incarnation }).expect("accepted");
    assert_eq!(status_of_last(&world, task), Some(Status::Lost));
}

#[test]
fn a_snapshot_keeps_the_length_of_node_leases() {
    let mut world = World::new();
    assert_eq!(world.replica.node_lease(), Span::seconds(3));
    for _ in 0..2 {
        world.scheduler(Request::SetNodeLease { lease: Span::seconds(7), since: Since }).expect("accepted");
    }
    assert_eq!(world.count(|event| event.name() == "NodeLeaseChanged"), 1);
    assert_eq!(restored(&world.replica).node_lease(), Span::seconds(7));
}

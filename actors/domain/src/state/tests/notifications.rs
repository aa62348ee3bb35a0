//! Notifications: that events are settled in order and once, and that all of it is part of the state.

use escapement_base::codec::Since;

use super::*;
use crate::monitoring::notification::{Delivery, FailureStreak, NotificationRequest, Settlement};

const SENT: Delivery = Delivery::Sent { messages: 1 };

/// A world with a notification, and the last event before it.
fn world() -> (World, u64) {
    let mut world = World::new();
    let text = || Sealed::in_clear(b"{}".to_vec());
    let put = NotificationRequest::Put { name: "n".into(), rule: text(), channel: text(), since: Since };
    assert_eq!(send(&mut world, put), Ok(Accepted::Notification { version: 1, since: Since }));
    let settled = settled(&world);
    (world, settled)
}

fn send(world: &mut World, request: NotificationRequest) -> Result<Accepted, Rejection> {
    let command = world.client_command("acme", Request::Notification(request));
    world.apply(&command).outcome
}

fn settled(world: &World) -> u64 {
    world.replica.notifications().get(world.tenant(), "n").expect("it exists").settled
}

fn begin(world: &mut World, version: u32, up_to: u64) {
    let begin = NotificationRequest::Begin { name: "n".into(), version, up_to, since: Since };
    assert_eq!(send(world, begin), Ok(Accepted::Done));
}

fn settle(world: &mut World, up_to: u64, delivery: Delivery) -> u64 {
    let problem = FailureStreak { failures: 1, since: Timestamp(0), told_at: None, escalated: 0 };
    let settlement = Settlement { up_to, problems: vec![(TaskId(7), Some(problem))], delivery };
    let settle = NotificationRequest::Settle { name: "n".into(), version: 1, settlement, since: Since };
    assert_eq!(send(world, settle), Ok(Accepted::Done));
    settled(world)
}

#[test]
fn a_batch_is_fixed_until_it_is_settled() {
    let (mut world, before) = world();
    assert_eq!(settle(&mut world, before + 5, SENT), before, "only a batch that was begun is settled");
    begin(&mut world, 1, before + 5);
    begin(&mut world, 1, before + 9);
    assert_eq!(settle(&mut world, before + 9, SENT), before, "another leader began a different batch");
    assert_eq!(settle(&mut world, before + 5, SENT), before + 5);
    assert_eq!(settle(&mut world, before + 5, Delivery::Nothing), before + 5);
    assert_eq!(settle(&mut world, before + 7, Delivery::Nothing), before + 7);
    begin(&mut world, 2, before + 9);
    assert_eq!(settle(&mut world, before + 9, SENT), before + 7, "the version is outdated");
}

#[test]
fn an_incident_stays_acknowledged_until_it_is_resolved() {
    let (mut world, before) = world();
    let acknowledge =
        |task| NotificationRequest::Acknowledge { name: "n".into(), task, until: None, since: Since };
    let none = Err(Rejection::NoSuchProblem { since: Since });
    assert_eq!(send(&mut world, acknowledge(TaskId(7))), none);
    settle(&mut world, before + 1, Delivery::Nothing);
    assert_eq!(send(&mut world, acknowledge(TaskId(7))), Ok(Accepted::Done));
    let acknowledged = |world: &World| {
        world.replica.notifications().get(world.tenant(), "n").expect("there").acknowledged.len()
    };
    assert_eq!(acknowledged(&world), 1);
    let settlement =
        Settlement { up_to: before + 2, problems: vec![(TaskId(7), None)], delivery: Delivery::Nothing };
    let over = NotificationRequest::Settle { name: "n".into(), version: 1, settlement, since: Since };
    assert_eq!(send(&mut world, over), Ok(Accepted::Done));
    assert_eq!(acknowledged(&world), 0);
}

#[test]
fn notifications_are_part_of_the_state() {
    let (mut world, before) = world();
    settle(&mut world, before + 1, Delivery::Nothing);
    let mut folded = ClusterState::default();
    world.records.iter().for_each(|record| folded.evolve(record));
    assert_eq!(folded.state_hash(), world.replica.state_hash());
    let mut bytes = Vec::new();
    world.replica.freeze().write_to(&mut bytes).expect("memory");
    let restored = ClusterState::restore(&mut bytes.as_slice()).expect("readable");
    assert_eq!(restored.state_hash(), world.replica.state_hash());
    assert_eq!(restored.notifications(), world.replica.notifications());
}

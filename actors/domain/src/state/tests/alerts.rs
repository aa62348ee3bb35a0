//! Alert rules: an alert is raised once, until it is resolved or the rule changes.

use escapement_base::codec::Since;

use super::*;
use crate::monitoring::alert::{AlertFinding, AlertRequest};

const SLOW: (TaskId, ExecutionId) = (TaskId(7), ExecutionId(70));

fn send(world: &mut World, request: AlertRequest) -> Result<Accepted, Rejection> {
    let command = world.client_command("acme", Request::Alert(request));
    world.apply(&command).outcome
}

fn put(world: &mut World) {
    let put = AlertRequest::Put { name: "slow".into(), rule: "{}".into(), since: Since };
    assert_eq!(send(world, put), Ok(Accepted::Done));
}

fn raise(world: &mut World, version: u32, about: Option<(TaskId, ExecutionId)>) {
    let finding = AlertFinding { about, reason: "it ran for 2h".into() };
    let raise = AlertRequest::Raise { name: "slow".into(), version, finding, since: Since };
    assert_eq!(send(world, raise), Ok(Accepted::Done));
}

fn settle(world: &mut World, version: u32, execution: Option<ExecutionId>) {
    let settle = AlertRequest::Settle { name: "slow".into(), version, execution, since: Since, reason: None };
    assert_eq!(send(world, settle), Ok(Accepted::Done));
}

#[test]
fn an_alert_is_raised_once_until_it_is_resolved() {
    let mut world = World::new();
    put(&mut world);
    let recorded = |world: &World, name: &str| world.count(|event| event.name() == name);
    for _ in 0..2 {
        raise(&mut world, 1, Some(SLOW));
        raise(&mut world, 1, None);
    }
    assert_eq!(recorded(&world, "AlertRaised"), 2, "a duplicate proposal changes nothing");
    assert_eq!(restored(&world.replica).alerts(), world.replica.alerts());
    for _ in 0..2 {
        settle(&mut world, 1, Some(SLOW.1));
    }
    assert_eq!(recorded(&world, "AlertSettled"), 1);

    put(&mut world);
    let stored = world.replica.alerts().get(world.tenant(), "slow").expect("it exists");
    assert_eq!((stored.version, stored.raised.len()), (2, 0), "a replaced rule starts without alerts");
    raise(&mut world, 1, None);
    assert_eq!(recorded(&world, "AlertRaised"), 2, "the previous rule version raises nothing");
    let delete = AlertRequest::Delete { name: "slow".into(), since: Since };
    assert_eq!(send(&mut world, delete.clone()), Ok(Accepted::Done));
    assert_eq!(send(&mut world, delete), Err(Rejection::NoSuchAlert { name: "slow".into(), since: Since }));
}

#[test]
fn replacing_or_deleting_a_rule_resolves_its_alerts_since_format_17() {
    for (version, expected) in [(16, 0), (17, 3)] {
        let mut world = World::at(version);
        put(&mut world);
        raise(&mut world, 1, Some(SLOW));
        raise(&mut world, 1, None);
        put(&mut world);
        raise(&mut world, 2, Some(SLOW));
        send(&mut world, AlertRequest::Delete { name: "slow".into(), since: Since }).expect("deleted");
        assert_eq!(world.count(|event| event.name() == "AlertSettled"), expected, "format {version}");
    }
}

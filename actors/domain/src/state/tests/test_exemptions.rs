//! Quarantines and exclusions: their lifetime and their limits.

use super::*;
use crate::executions::test_exemption::{
    EXCLUSIONS_MAX, Exemption, ExemptionChange, Exemptions, QUARANTINES_MAX, Target,
};

const TASK: TaskId = TaskId(1);

fn world() -> World {
    let mut world = World::new();
    world.create(TASK.0, &definition(), None);
    world
}

fn quarantine(case: &str, until: i64) -> Request {
    ExemptionChange::Set(Exemption::new(Target::Case(case.into()), Some(Timestamp(until)), "flaky"))
        .request(TASK)
}

fn exemptions(world: &World) -> &Exemptions {
    &world.task(TASK).activity.carryover.exemptions
}

#[test]
fn a_quarantine_lasts_until_its_end_and_keeps_its_start_when_extended() {
    let mut world = world();
    let start = world.now;
    for until in [100, 200, 200] {
        world.client(quarantine("a", start + until)).expect("set");
        world.now += 1;
    }
    assert_eq!(world.count(|event| event.name() == "TestQuarantined"), 2);
    let since = |case, at| exemptions(&world).quarantine(case, Timestamp(start + at)).map(|it| it.since.0);
    assert_eq!([since("a", 199), since("a", 200), since("", 0)], [Some(start), None, None]);

    let copy = restored(&world.replica);
    assert_eq!(copy.task(world.tenant(), TASK), Some(world.task(TASK)));
    assert_eq!(copy.memory_usage(None), world.replica.memory_usage(None));

    let end = ExemptionChange::End(Target::Case("a".into())).request(TASK);
    let foreign = world.client_command("other", end.clone());
    assert_eq!(foreign.encode()[0], 24);
    world.apply(&foreign).outcome.expect_err("the task of another tenant");
    world.client(end).expect("ended");
    assert_eq!(*exemptions(&world), Exemptions::default());
}

#[test]
fn only_an_expired_quarantine_gives_way_to_a_new_one() {
    let mut world = world();
    for case in 0..QUARANTINES_MAX {
        let until = if case == 7 { world.now + 10 } else { i64::MAX };
        world.client(quarantine(&case.to_string(), until)).expect("set");
    }
    assert!(matches!(world.client(quarantine("new", i64::MAX)), Err(Rejection::TooMany { .. })));

    world.now += 10;
    assert!(matches!(
        world.client(quarantine(&"x".repeat(40_000), i64::MAX)),
        Err(Rejection::TooMany { .. })
    ));
    world.client(quarantine("new", i64::MAX)).expect("set");
    assert_eq!(exemptions(&world).quarantined(Timestamp(world.now)).count(), QUARANTINES_MAX);
}

#[test]
fn a_further_exclusion_replaces_that_of_the_oldest_run() {
    let mut world = world();
    world.client(quarantine("a", i64::MAX)).expect("set");
    for run in (0..=EXCLUSIONS_MAX as u128).map(ExecutionId) {
        world
            .client(ExemptionChange::Set(Exemption::new(Target::Run(run), None, "outage")).request(TASK))
            .expect("set");
    }
    assert_eq!([0, 1].map(|run| exemptions(&world).exclusion(ExecutionId(run)).is_some()), [false, true]);
    assert!(exemptions(&world).quarantine("a", Timestamp(world.now)).is_some());
}

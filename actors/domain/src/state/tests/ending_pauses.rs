//! Pauses with an end time.

use escapement_base::codec::Since;

use super::*;
use crate::tasks::state::{PauseTerms, Phase};

const UNTIL: i64 = 5_000_000;

fn terms(until: i64) -> PauseTerms {
    PauseTerms { until: Some(Timestamp(until)), reason: Some("the environment moves".into()) }
}

/// A task that is paused until [`UNTIL`], and its slot.
fn paused() -> (World, TaskId, u32) {
    let mut world = World::new();
    let task = world.create(1, &definition(), None);
    let slot = world.task(task).slot;
    world.client(Request::PauseTask { task, terms: terms(UNTIL) }).expect("paused");
    (world, task, slot)
}

fn end(world: &mut World, slot: u32, until: i64) -> Option<Phase> {
    let ended = Request::EndPauses { items: vec![(slot, Timestamp(until))], since: Since };
    assert_eq!(world.scheduler(ended), Ok(Accepted::Done));
    world.replica.tasks().get(slot).map(Task::phase)
}

#[test]
fn a_pause_ends_at_its_instant_and_not_before() {
    let (mut world, task, slot) = paused();
    assert_eq!(world.task(task).activity.pause, terms(UNTIL));
    world.now = UNTIL - 10;
    assert_eq!(end(&mut world, slot, UNTIL), Some(Phase::Paused));
    world.now = UNTIL;
    assert_eq!(end(&mut world, slot, UNTIL), Some(Phase::Active));
    assert_eq!(world.task(task).activity.pause, PauseTerms::NONE);
    assert_eq!(world.task(task).activity.resumed_at, Timestamp(UNTIL));
}

#[test]
fn a_renewed_pause_ignores_its_old_end_time() {
    let (mut world, task, slot) = paused();
    world.client(Request::PauseTask { task, terms: terms(2 * UNTIL) }).expect("paused for longer");
    world.now = UNTIL;
    assert_eq!(end(&mut world, slot, UNTIL), Some(Phase::Paused));
    world.client(Request::ResumeTask { task }).expect("resumed");
    world.client(Request::PauseTask { task, terms: PauseTerms::NONE }).expect("paused indefinitely");
    world.now = 2 * UNTIL;
    assert_eq!(end(&mut world, slot, 2 * UNTIL), Some(Phase::Paused));
}

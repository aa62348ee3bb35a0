//! Timers, and the deletion of finished tasks.

use escapement_base::codec::Since;
use escapement_schedule::trigger::IfPast;

use super::*;
use crate::encoding::capability::Capability;
use crate::tasks::state::PauseTerms;
use crate::timers::{DueTime, NewTimer, OPEN_PER_TASK_MAX, TimerRejection, TimerRequest};

const TASK: TaskId = TaskId(1);

fn timer(key: &str, delay: u64) -> NewTimer {
    NewTimer { key: key.into(), due: DueTime::In(Span(delay)), max_delay: None, parameters: None }
}

fn world() -> World {
    let mut world = World::new();
    world.create(1, &Definition::new("remind", Trigger::Timer { since: Since }, definition().action), None);
    world
}

fn set(world: &mut World, timers: impl IntoIterator<Item = NewTimer>) {
    let timers = timers.into_iter().collect();
    world.client(Request::Timer(TimerRequest::Set { task: TASK, timers }, Since)).expect("set");
}

fn cancel(world: &mut World, key: &str) -> bool {
    world.client(Request::Timer(TimerRequest::Cancel { task: TASK, key: key.into() }, Since)).is_ok()
}

/// Lets time pass, and returns the keys that fire.
fn fire_after(world: &mut World, millis: i64) -> Vec<String> {
    world.now += millis;
    let (until, before) = (Timestamp(world.now), world.records.len());
    while world.replica.next_timer().is_some_and(|at| at <= until) {
        world.scheduler(Request::Timer(TimerRequest::Fire { until }, Since)).expect("fired");
    }
    world.records[before..].iter().filter_map(|record| Some(record.event.timer()?.key.to_string())).collect()
}

#[test]
fn timers_fire_once_in_order_and_do_not_skip_each_other() {
    let mut world = world();
    set(&mut world, [timer("late", 20), timer("b", 10), timer("a", 10), timer("paid", 10)]);
    assert!(cancel(&mut world, "paid"));
    assert!(fire_after(&mut world, 9).is_empty());
    assert_eq!(fire_after(&mut world, 1), ["b", "a"]);
    assert!(!cancel(&mut world, "a"));
    set(&mut world, [timer("a", 0)]);
    assert_eq!(fire_after(&mut world, 100), ["a", "late"]);
    assert_eq!(world.open().len(), 4);
    assert!(world.open().iter().all(|open| open.requested_by.as_deref() == Some("ann")));
    assert!(world.replica.pending_timers(world.tenant(), TASK).is_none());
}

#[test]
fn replacing_a_timer_postpones_it_only_up_to_max_delay() {
    let mut world = world();
    let debounce = |_| {
        set(&mut world, [NewTimer { max_delay: Some(Span(24)), ..timer("a", 10) }]);
        fire_after(&mut world, 8).len()
    };
    assert_eq!([(); 6].map(debounce), [0, 0, 1, 0, 0, 1]);
}

#[test]
fn a_change_applies_only_to_the_timer_that_it_names() {
    let mut world = world();
    let pending = |world: &World| {
        let timers = world.replica.pending_timers(world.tenant(), TASK).expect("timers");
        timers.get("a").expect("pending").id().sequence
    };
    let change = |world: &mut World, key: &str, replaces: u64| {
        let request = TimerRequest::Change { task: TASK, replaces, timer: timer(key, 20), since: Since };
        world.client(Request::Timer(request, Since)).is_ok()
    };
    set(&mut world, [timer("a", 10)]);
    let first = pending(&world);

    assert!(!change(&mut world, "b", first), "another key");
    assert!(change(&mut world, "a", first));
    assert!(!change(&mut world, "a", first), "it was replaced");

    let second = pending(&world);
    assert!(fire_after(&mut world, 19).is_empty());
    assert_eq!(fire_after(&mut world, 1), ["a"]);
    assert!(!change(&mut world, "a", second), "it has fired");
    assert!(fire_after(&mut world, 100).is_empty());
}

#[test]
fn timers_wait_during_a_pause() {
    let mut world = world();
    world.client(Request::PauseTask { task: TASK, terms: PauseTerms::NONE }).expect("paused");
    set(&mut world, [timer("a", 0)]);
    assert!(fire_after(&mut world, 100_000_000).is_empty());
    world.client(Request::ResumeTask { task: TASK }).expect("resumed");
    assert_eq!(fire_after(&mut world, 0), ["a"]);
}

#[test]
fn a_backlog_stays_pending_in_a_snapshot_and_in_a_fold() {
    let mut world = in_format(Capability::Backlogs.since() - 1, world);
    for part in 0..12 {
        set(&mut world, (0..1_000).map(|number| timer(&format!("{part}-{number}"), 0)));
    }
    assert_eq!(fire_after(&mut world, 0).len(), OPEN_PER_TASK_MAX);
    let mut folded = ClusterState::default();
    world.records.iter().for_each(|record| folded.evolve(record));
    world.replica = restored(&world.replica);
    assert_eq!(world.replica.state_hash(), folded.state_hash());
    for open in &world.open()[..3] {
        world.client(Request::CancelExecution { execution: open.id }).expect("cancelled");
    }
    assert_eq!(fire_after(&mut world, 0), ["10-0", "10-1", "10-2"]);

    world.adopt(Capability::Backlogs.since());
    assert_eq!(fire_after(&mut world, 0).len(), 1_997, "from this format on, the rest fires");
    world.client(Request::DeleteTask { task: TASK, expected_version: None }).expect("deleted");
    assert_eq!(world.open().len(), 1_997);
    while world.replica.left_over() {
        world.scheduler(Request::Continue).expect("accepted");
    }
    assert!(world.open().is_empty());
}

#[test]
fn pending_timers_keep_their_trigger_and_end_with_their_task() {
    let mut world = world();
    set(&mut world, [timer("open", 0), timer("pending", 10)]);
    fire_after(&mut world, 0);
    let NewTask { rules, definition, next, .. } = new_task(1, &definition(), None);
    let update = task_update(TASK, rules, definition, next);
    assert_eq!(world.client(update), Err(Rejection::Timer(TimerRejection::Pending { count: 1 }, Since)));
    world.client(Request::DeleteTask { task: TASK, expected_version: None }).expect("deleted");
    assert_eq!(world.names(), ["TaskCancelled", "PreviousValueKept", "TaskDeleted"]);
    assert_eq!(world.replica.timers_of(world.tenant()).count(), 0);
}

#[test]
fn a_restore_skips_only_the_timers_that_were_due() {
    let mut world = world();
    set(&mut world, [timer("due", 1), timer("later", 10)]);
    let records = world.replica.skip_overdue_timers(99, Timestamp(world.now + 5).into());
    assert_eq!(Vec::from_iter(records.iter().map(|record| record.event.name())), ["TaskSkipped"]);
    assert_eq!(fire_after(&mut world, 10), ["later"]);
}

#[test]
fn delete_after_counts_from_the_end_of_the_last_execution() {
    let mut world = world();
    let at = world.now + 1;
    let trigger = Trigger::Once { at: Timestamp(at), if_past: IfPast::Refuse };
    let once =
        world.create(2, &Definition { trigger, delete_after: Some(Span(10)), ..definition() }, Some(at));
    let slot = world.task(once).slot;
    let is_deleted_after = |world: &mut World, millis: i64| {
        world.now += millis;
        world.scheduler(Request::ExpireTasks(vec![slot], Since)).expect("checked");
        world.names() == ["TaskDeleted"]
    };
    assert!(!is_deleted_after(&mut world, 20));
    world.fire(once, at, None);
    assert!(!is_deleted_after(&mut world, 20));
    world.client(Request::CancelExecution { execution: world.only_open().id }).expect("cancelled");
    assert!(!is_deleted_after(&mut world, 9));
    assert!(is_deleted_after(&mut world, 1));
}

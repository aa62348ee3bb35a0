//! The overlap and misfire policies.

use super::*;
use crate::messages::command::{SkippedRange, SkippedRangeCause};
use crate::messages::event::ReleaseCause;
use crate::tasks::definition::MisfirePolicy;

/// Fires three instants of a task without any worker, and checks the outcome of each.
#[track_caller]
fn check_overlap(overlap: Overlap, expected: [(u32, u32, u32); 3], stages: &[&str]) -> World {
    let mut world = World::new();
    let task = world.create(1, &Definition { overlap, ..definition() }, Some(1_000_100));
    for (instant, expected) in [1_000_100, 1_000_200, 1_000_300].into_iter().zip(expected) {
        world.now = instant;
        assert_eq!(world.fire(task, instant, Some(instant + 100)), expected, "at {instant}");
    }
    let mut found: Vec<String> = world.open().iter().map(|open| format!("{:?}", open.stage)).collect();
    found.sort();
    assert_eq!(found, stages);
    world
}

#[test]
fn overlap_skip_skips_with_its_reason() {
    let world = check_overlap(Overlap::Skip, [(1, 0, 0), (0, 1, 0), (0, 1, 0)], &["Queued"]);
    assert_eq!(status_of_last(&world, TaskId(1)), Some(Status::Skipped));
}

#[test]
fn overlap_queue_one_lets_one_wait() {
    check_overlap(Overlap::QueueOne, [(1, 0, 0), (1, 0, 0), (0, 1, 0)], &["Held", "Queued"]);
}

#[test]
fn overlap_queue_all_lets_all_wait() {
    check_overlap(Overlap::QueueAll, [(1, 0, 0); 3], &["Held", "Held", "Queued"]);
}

#[test]
fn overlap_cancel_running_keeps_the_newest() {
    check_overlap(Overlap::CancelRunning, [(1, 0, 0); 3], &["Queued"]);
}

#[test]
fn overlap_allow_runs_side_by_side() {
    check_overlap(Overlap::Allow, [(1, 0, 0); 3], &["Queued", "Queued", "Queued"]);
}

#[test]
fn a_catch_up_waits_for_its_turn_from_format_26_and_a_late_occurrence_does_not() {
    const HOUR: i64 = 3_600_000;
    for (format, grace, late, waits) in [
        (26, 60_000, 60_001, true),
        (26, 60_000, 60_000, false),
        (26, 0, 5, false),
        (25, 60_000, 60_001, false),
    ] {
        for (overlap, ahead) in [(Overlap::Skip, 1), (Overlap::QueueOne, 2)] {
            let mut world = in_format(format, || World::with_worker(8));
            let misfire = Misfire { grace: Span(grace), ..Misfire::default() };
            let task = world.create(1, &Definition { overlap, misfire, ..definition() }, Some(HOUR));
            for hour in 1..=ahead {
                world.now = hour * HOUR;
                assert_eq!(world.fire(task, hour * HOUR, Some((hour + 1) * HOUR)), (1, 0, 0));
            }

            let due = (ahead + 1) * HOUR;
            world.now = due + late;
            let settled = world.fire(task, due, Some(due + HOUR));
            assert_eq!(settled, if waits { (1, 0, 0) } else { (0, 1, 0) }, "{format} {overlap:?} {late}");
            world.now = due + HOUR;
            assert_eq!(world.fire(task, due + HOUR, Some(due + 2 * HOUR)), (0, 1, 0), "the next is on time");

            for hour in 1..=ahead + i64::from(waits) {
                let running = Vec::from_iter(world.open().into_iter().filter(|open| open.grant().is_some()));
                assert_eq!(Vec::from_iter(running.iter().map(|open| open.scheduled_at.0)), [hour * HOUR]);
                world.report(running[0].id, AttemptOutcome::Succeeded(None)).expect("accepted");
            }
            assert!(world.open().is_empty());
        }
    }
}

#[test]
fn a_held_execution_is_released_when_the_earlier_one_ends() {
    let mut world = World::with_worker(8);
    let task = world.create(1, &Definition { overlap: Overlap::QueueAll, ..definition() }, Some(1_000_100));
    world.now = 1_000_200;
    world.fire(task, 1_000_100, Some(1_000_200));
    world.fire(task, 1_000_200, Some(1_000_300));
    let first = world.open().into_iter().find(|open| open.grant().is_some()).expect("one runs");
    world.report(first.id, AttemptOutcome::Succeeded(None)).expect("accepted");
    assert_eq!(world.names(), ["TaskCompleted", "TaskReleased", "TaskStarted"]);
    assert_eq!(released_by(&world), [ReleaseCause::Ended { earlier: first.id }]);
    assert!(world.only_open().grant().is_some());
}

#[test]
fn held_executions_are_released_when_overlap_becomes_allowed() {
    let mut world = World::with_worker(8);
    let queueing = Definition { overlap: Overlap::QueueAll, ..definition() };
    let task = world.create(1, &queueing, Some(1_000_100));
    world.now = 1_000_300;
    for instant in [1_000_100, 1_000_200, 1_000_300] {
        world.fire(task, instant, Some(instant + 100));
    }
    let update = |definition: &Definition| Request::UpdateTask {
        task,
        expected_version: None,
        rules: Box::new(SchedulingRules::of(definition)),
        definition: Sealed::definition(definition),
        next: Some(Timestamp(1_000_400)),
        covers: Vec::new(),
    };
    world.client(update(&queueing)).expect("updated");
    assert_eq!(world.names(), ["PreviousValueKept", "TaskUpdated"], "they wait in turn as before");
    world.client(update(&definition())).expect("updated");
    // Those that follow would keep the task busy for ever.
    assert_eq!(
        world.names(),
        ["PreviousValueKept", "TaskUpdated", "TaskReleased", "TaskReleased", "TaskStarted", "TaskStarted"]
    );
    assert_eq!(released_by(&world), [ReleaseCause::OverlapAllowed; 2]);
    assert!(world.open().iter().all(|open| open.grant().is_some()));
}

#[test]
fn cancel_running_waits_for_the_attempt_to_stop() {
    let mut world = World::with_worker(8);
    let task =
        world.create(1, &Definition { overlap: Overlap::CancelRunning, ..definition() }, Some(1_000_100));
    world.now = 1_000_200;
    world.fire(task, 1_000_100, Some(1_000_200));
    let first = world.only_open().id;
    world.fire(task, 1_000_200, Some(1_000_300));
    assert_eq!(world.names(), ["TaskCancelRequested", "TaskScheduled"]);
    world.report(first, AttemptOutcome::Cancelled).expect("accepted");
    assert_eq!(world.names(), ["TaskCancelled", "TaskReleased", "TaskStarted"]);
    assert_eq!(released_by(&world), [ReleaseCause::Ended { earlier: first }]);
}

/// Why held executions were released by the last command.
fn released_by(world: &World) -> Vec<ReleaseCause> {
    let last = world.records.iter().filter(|record| record.header.log_index == world.index);
    let cause = |record: &Record| match record.event {
        Event::TaskReleased { cause, .. } => Some(cause),
        _ => None,
    };
    last.filter_map(cause).collect()
}

#[test]
fn a_manual_start_follows_the_overlap_policy() {
    let mut world = World::new();
    let task = world.create(1, &Definition { overlap: Overlap::Skip, ..definition() }, None);
    let first = world.client(Request::RunTask { task });
    assert!(matches!(first, Ok(Accepted::Execution { status: Status::Queued, .. })));
    world.now += 1;
    let second = world.client(Request::RunTask { task });
    assert!(matches!(second, Ok(Accepted::Execution { status: Status::Skipped, .. })));
}

/// Leaves a task that is due every minute unfired for ten and a half minutes, and returns how many instants
/// ran and how many were skipped.
#[track_caller]
fn check_misfire(misfire: Misfire, ran: usize, passed_over: u32) {
    let mut world = World::new();
    let every_minute = Definition {
        trigger: Trigger::Interval { every: Span::minutes(1), anchor: Some(Timestamp(0)) },
        misfire,
        ..definition()
    };
    let first = 1_020_000;
    let task = world.create(1, &every_minute, Some(first));
    world.now = first + 630_000;
    let (all_that_ran, total_passed) = world.fire_due(task, &every_minute);
    assert_eq!((all_that_ran.len(), total_passed), (ran, passed_over));
    assert!(world.task(task).next.is_some_and(|next| next.0 > world.now));
}

fn misfire(policy: MisfirePolicy) -> Misfire {
    Misfire { policy, grace: Span::seconds(10), window: Span::minutes(5) }
}

#[test]
fn misfire_skip_skips_every_missed_instant() {
    check_misfire(misfire(MisfirePolicy::Skip), 0, 11);
}

#[test]
fn misfire_run_latest_catches_up_one() {
    check_misfire(misfire(MisfirePolicy::RunLatest), 1, 10);
}

#[test]
fn misfire_run_all_catches_up_the_window() {
    check_misfire(misfire(MisfirePolicy::RunAll), 5, 6);
}

#[test]
fn within_the_grace_a_fire_is_late_and_not_missed() {
    let late = Misfire { policy: MisfirePolicy::Skip, grace: Span::minutes(2), window: Span::minutes(5) };
    check_misfire(late, 2, 9);
}

/// A task that stayed unfired beyond its end misses the instants up to its end, and none after it.
#[track_caller]
fn check_end(policy: MisfirePolicy, ran: &[i64], passed_over: u32) {
    let mut world = World::new();
    let ends = Definition {
        trigger: Trigger::Interval { every: Span::seconds(1), anchor: Some(Timestamp(0)) },
        misfire: misfire(policy),
        end_at: Some(Timestamp(1_005_000)),
        ..definition()
    };
    let task = world.create(1, &ends, Some(1_001_000));
    world.now = 1_060_500;
    let (instants, total) = world.fire_due(task, &ends);
    assert_eq!((instants.as_slice(), total), (ran, passed_over));
    assert_eq!(world.task(task).phase(), crate::tasks::state::Phase::Finished);
}

#[test]
fn nothing_after_the_end_of_a_task_was_missed() {
    check_end(MisfirePolicy::Skip, &[], 5);
}

#[test]
fn nothing_after_the_end_of_a_task_is_caught_up() {
    check_end(MisfirePolicy::RunLatest, &[1_005_000], 4);
}

#[test]
fn thousands_of_missed_instants_are_one_event() {
    let mut world = World::new();
    let every_second = Definition {
        trigger: Trigger::Interval { every: Span::seconds(1), anchor: Some(Timestamp(0)) },
        misfire: misfire(MisfirePolicy::Skip),
        ..definition()
    };
    let task = world.create(1, &every_second, Some(1_001_000));
    world.now = 1_001_000 + 5_000_000;
    let timetable = world.timetable(task, &every_second);
    let now = Timestamp(world.now);
    let revision = world.task(task).revision;
    let items = plan::due(world.task(task), revision, &timetable, now, Delay::Jittered, 1);
    assert_eq!(world.fire_item(items[0]), (0, 4_990, 0));
    assert_eq!(world.names(), ["TaskMissed"]);
}

#[test]
fn a_run_of_missed_instants_that_hides_one_to_run_is_refused() {
    let mut world = World::new();
    let task = world.create(
        1,
        &Definition { misfire: misfire(MisfirePolicy::RunAll), ..definition() },
        Some(1_000_100),
    );
    world.now = 1_000_100 + 60_000;
    let mut item = world.due(task, 1_000_100, Some(world.now + 1_000));
    item.passed =
        Some(SkippedRange { last: Timestamp(1_030_100), count: 31, cause: SkippedRangeCause::Missed });
    assert_eq!(world.fire_item(item), (0, 0, 1));
}

#[test]
fn jitter_delays_within_its_bound_and_never_fires_early() {
    let mut world = World::new();
    let jittered = Definition { jitter: Span::seconds(10), ..definition() };
    let task = world.create(1, &jittered, Some(1_000_100));
    let delay =
        i64::try_from(escapement_schedule::jitter_of(task, Timestamp(1_000_100), Span::seconds(10)).0);
    let delay = delay.ok().filter(|delay| (0..=10_000).contains(delay)).expect("within its bound");
    world.now = 1_000_100 + delay - 1;
    assert_eq!(world.fire_due(task, &jittered), (Vec::new(), 0));
    world.now = 1_000_100 + delay;
    assert_eq!(world.fire_due(task, &jittered).0.first(), Some(&1_000_100));
}

fn jittered(every: Span, policy: MisfirePolicy, jitter: Span) -> Definition {
    let trigger = Trigger::Interval { every, anchor: Some(Timestamp(0)) };
    Definition { trigger, misfire: misfire(policy), jitter, ..definition() }
}

/// Fires successive instants of a task whose jitter is ten times its grace, each as soon as its own jitter is
/// over, and checks that none is skipped.
#[track_caller]
fn check_jitter(every: Span, policy: MisfirePolicy) {
    let mut world = World::new();
    let jittered = jittered(every, policy, Span::seconds(100));
    let first = 1_200_000;
    let task = world.create(1, &jittered, Some(first));
    let mut ran = 0;
    for _ in 0..20 {
        let next = world.task(task).next.expect("it recurs");
        let delay = escapement_schedule::jitter_of(task, next, jittered.jitter);
        world.now = world.now.max(next.plus(delay).0);
        let (instants, passed_over) = world.fire_due(task, &jittered);
        assert_eq!(passed_over, 0, "under {policy:?} at {next}");
        ran += instants.len();
    }
    assert!(ran >= 20, "{ran} ran under {policy:?}");
}

#[test]
fn jitter_does_not_count_as_lateness() {
    for policy in [MisfirePolicy::Skip, MisfirePolicy::RunLatest, MisfirePolicy::RunAll] {
        check_jitter(Span::minutes(10), policy);
        // Some of these wait for the jitter of the one before.
        check_jitter(Span::seconds(20), policy);
    }
}

#[test]
fn an_instant_past_its_jitter_and_grace_is_missed() {
    let mut world = World::new();
    let jittered = jittered(Span::minutes(1), MisfirePolicy::Skip, Span::seconds(100));
    let first = 1_020_000;
    let task = world.create(1, &jittered, Some(first));
    // Eleven have come. Those before 490 s are later than 110 s.
    world.now = first + 600_000;
    let timetable = world.timetable(task, &jittered);
    let now = Timestamp(world.now);
    let revision = world.task(task).revision;
    let items = plan::due(world.task(task), revision, &timetable, now, Delay::Jittered, 1);
    assert_eq!(world.fire_item(items[0]), (0, 9, 0));
    assert_eq!(world.task(task).next, Some(Timestamp(first + 9 * 60_000)));
}

/// A daily task is past its own jitter but not the maximum: it runs as a catch-up.
#[test]
fn an_instant_late_within_the_maximum_jitter_runs_as_a_catch_up() {
    for policy in [MisfirePolicy::Skip, MisfirePolicy::RunLatest] {
        let mut world = World::new();
        let jittered = jittered(Span::hours(24), policy, Span::hours(1));
        let day = Timestamp(86_400_000);
        let task = world.create(1, &jittered, Some(day.0));
        let due = day.plus(escapement_schedule::jitter_of(task, day, jittered.jitter));
        let in_the_row = |world: &World, late: Span| plan::is_catch_up(world.task(task), day, due.plus(late));
        assert!(!in_the_row(&world, Span::seconds(10)) && in_the_row(&world, Span(10_001)), "{policy:?}");
        let over = day.plus(jittered.jitter).plus(Span::seconds(10));
        assert!(over > due.plus(Span::seconds(10)), "its own is shorter");
        let missed = Timestamp(over.0 + 1);
        assert_eq!(plan::is_catch_up(world.task(task), day, missed), policy != MisfirePolicy::Skip);
        world.now = over.0;
        assert_eq!(world.fire_due(task, &jittered), (vec![day.0], 0), "{policy:?}");
    }
}

/// Before a task changes, due instants are settled without jitter and run under any policy.
#[test]
fn due_instants_are_settled_as_on_time_before_a_change() {
    let mut world = World::new();
    let jittered = jittered(Span::seconds(20), MisfirePolicy::Skip, Span::minutes(10));
    let first = 1_200_000;
    let task = world.create(1, &jittered, Some(first));
    world.now = first + 60_000;
    let timetable = world.timetable(task, &jittered);
    let now = Timestamp(world.now);
    let revision = world.task(task).revision;
    let items = plan::due(world.task(task), revision, &timetable, now, Delay::Waived, 9);
    assert_eq!(items.len(), 4);
    for item in items {
        assert_eq!(world.fire_item(item), (1, 0, 0), "{item:?}");
    }
}

//! A task that joins scheduled tasks stays aligned with their schedules after a failure.

use escapement_schedule::trigger::AfterCondition::AllSucceeded;

use super::chains::after;
use super::*;

const HOUR: i64 = 3_600_000;
const DAY: i64 = 24 * HOUR;
const ORDERS: TaskId = TaskId(1);
const PRICES: TaskId = TaskId(2);

/// `orders` is first due at 01:00 and `prices` at 02:00; a report runs after both.
fn joined(format: u8) -> World {
    let mut world = in_format(format, || World::with_worker(8));
    world.create(1, &definition(), Some(HOUR));
    world.create(2, &definition(), Some(2 * HOUR));
    world.create(3, &after(&[1, 2], AllSucceeded), None);
    world
}

fn fire(world: &mut World, task: TaskId, every: i64) -> ExecutionId {
    world.now = world.task(task).next.expect("scheduled").0;
    world.fire(task, world.now, Some(world.now + every));
    world.open().iter().find(|open| open.task == task).expect("it fired").id
}

/// Ends an execution, and returns whether the report ran.
fn end(world: &mut World, execution: ExecutionId, succeeds: bool) -> bool {
    let outcome = if succeeds { AttemptOutcome::Succeeded(None) } else { failed() };
    world.report(execution, outcome).expect("accepted");
    let report = world.open().into_iter().find(|open| open.task == TaskId(3));
    report.is_some_and(|report| world.report(report.id, AttemptOutcome::Succeeded(None)).is_ok())
}

/// Runs both tasks, and returns whether the report ran after each.
fn day(world: &mut World, succeed: [bool; 2]) -> [bool; 2] {
    [(ORDERS, succeed[0]), (PRICES, succeed[1])].map(|(task, succeeds)| {
        let execution = fire(world, task, DAY);
        end(world, execution, succeeds)
    })
}

#[test]
fn after_a_failure_the_report_runs_after_both_again() {
    for bad_day in [[false, true], [true, false], [false, false]] {
        for days in [1, 2] {
            let mut world = joined(19);
            for _ in 0..days {
                assert_eq!(day(&mut world, bad_day), [false, false]);
            }
            for _ in 0..2 {
                assert_eq!(day(&mut world, [true, true]), [false, true], "{days} of {bad_day:?}");
            }
            world.is_over();
        }
    }
}

#[test]
fn before_format_19_the_report_stays_behind() {
    let mut world = joined(18);
    day(&mut world, [false, true]);
    assert_eq!(day(&mut world, [true, true]), [true, false]);
}

#[test]
fn a_retry_or_a_manual_start_completes_the_failed_day() {
    for is_retry in [true, false] {
        let mut world = joined(19);
        let mut orders = fire(&mut world, ORDERS, DAY);
        end(&mut world, orders, false);
        let prices = fire(&mut world, PRICES, DAY);
        end(&mut world, prices, true);
        if is_retry {
            world.retry_run(orders).expect("it goes on");
        } else {
            orders = world.run(1);
        }
        assert!(end(&mut world, orders, true));
        assert_eq!(day(&mut world, [true, true]), [false, true]);
    }
}

#[test]
fn the_report_waits_for_a_task_that_is_still_running() {
    let mut world = joined(19);
    day(&mut world, [false, true]);
    let (orders, prices) = (fire(&mut world, ORDERS, DAY), fire(&mut world, PRICES, DAY));
    assert!(!end(&mut world, orders, true));
    assert!(end(&mut world, prices, true));
}

#[test]
fn a_failure_of_an_hourly_task_does_not_discard_the_daily_outcome() {
    let mut world = joined(19);
    let hourly = fire(&mut world, ORDERS, HOUR);
    end(&mut world, hourly, false);
    let daily = fire(&mut world, PRICES, DAY);
    assert!(!end(&mut world, daily, true));
    let hourly = fire(&mut world, ORDERS, HOUR);
    assert!(end(&mut world, hourly, true));
}

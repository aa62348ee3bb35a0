//! Which occurrences still need a person.

use super::*;

impl World {
    fn open_days(&self, task: TaskId) -> Vec<i64> {
        self.ledger_of(task).1.open.iter().map(|entry| entry.at.0 / DAY).collect()
    }

    fn resolve_day(&mut self, task: TaskId, day: i64) {
        let request =
            Request::Resolve { task, at: Timestamp(day * DAY), reason: "known".into(), since: Since };
        self.client(request).expect("resolved");
    }
}

#[test]
fn the_failures_of_a_nightly_task_stay_open_until_each_is_resolved_or_made_up_for() {
    let mut world = World::with_worker(8);
    let task = world.create(1, &daily(), Some(DAY));
    for day in 1..=3 {
        world.reach_day(day, &[task]);
        world.end_open(task, failure());
    }
    assert_eq!(world.open_days(task), [1, 2, 3]);

    world.resolve_day(task, 3);
    assert_eq!(world.open_days(task), [1, 2]);
    assert!(!world.ledger_of(task).1.is_recovered, "a resolution is no success");

    world.backfill_day(task, 1);
    world.complete_open(task);
    assert_eq!(world.open_days(task), [2]);
    assert!(!world.ledger_of(task).1.is_recovered, "nor is the success of an earlier date");
}

#[test]
fn a_later_success_leaves_a_nightly_failure_open_for_a_week() {
    let mut world = World::with_worker(8);
    let task = world.create(1, &daily(), Some(DAY));
    world.reach_day(1, &[task]);
    world.end_open(task, failure());
    for day in 2..=8 {
        world.reach_day(day, &[task]);
        world.complete_open(task);
        assert_eq!(world.open_days(task), [1]);
        assert!(world.ledger_of(task).1.is_recovered);
    }

    world.now += HOUR;
    assert!(world.is_healthy(task));
}

#[test]
fn the_nights_of_a_long_outage_stay_open_for_a_week_after_it() {
    let mut world = World::with_worker(8);
    let task = world.create(1, &daily(), Some(DAY));
    for day in 40..=47 {
        world.reach_day(day, &[task]);
        world.complete_open(task);
        assert_eq!(world.open_days(task), Vec::from_iter(1..40), "day {day}");
    }

    world.now += HOUR;
    assert!(world.is_healthy(task));
}

#[test]
fn a_task_is_found_for_a_week_after_an_old_night_has_failed() {
    let mut world = World::with_worker(8);
    let task = world.create(1, &daily(), Some(DAY));
    world.reach_day(1, &[task]);
    world.now = 20 * DAY;
    world.end_open(task, failure());

    let (ledger, _) = world.folded();
    let is_found = |day: i64| ledger.reader(&NoRows, Timestamp(day * DAY)).cached_troubles().contains(&task);
    assert_eq!([27, 28].map(is_found), [true, false]);
}

#[test]
fn the_next_success_covers_the_failure_of_a_frequent_task_even_on_its_first_day() {
    let mut world = World::with_worker(8);
    let definition = every(Span::hours(1));
    let task = world.create(1, &definition, Some(HOUR));
    for (hour, outcome) in [(1, failure()), (2, AttemptOutcome::Succeeded(None))] {
        world.now = hour * HOUR;
        world.fire_due(task, &definition);
        world.end_open(task, outcome);
    }

    let standing = world.ledger_of(task).1;
    assert_eq!(standing.open, []);
    assert_eq!(standing.recent_failure.map(|entry| entry.at), Some(Timestamp(HOUR)));
}

#[test]
fn a_skip_is_a_problem_behind_a_run_that_has_not_started_but_not_behind_one_that_works() {
    for (mut world, is_healthy) in [(World::new(), false), (World::with_worker(8), true)] {
        let task = world.create(1, &daily(), Some(DAY));
        world.reach_day(1, &[task]);
        world.reach_day(2, &[task]);
        assert_eq!(world.verdicts(task), "pending missing");
        assert_eq!(world.is_healthy(task), is_healthy);
    }
}

#[test]
fn resolving_the_newest_night_of_an_automatic_pause_leaves_the_earlier_ones_open() {
    let mut world = World::with_worker(8);
    let task = world.create(1, &Definition { pause_after_failures: Some(1), ..daily() }, Some(DAY));
    world.reach_day(1, &[task]);
    world.end_open(task, failure());
    world.now = 3 * DAY + HOUR;
    world.resolve_day(task, 3);
    assert_eq!(world.open_days(task), [1, 2]);
}

fn daily_at(hour: i64) -> Definition {
    let trigger = Trigger::Interval { every: Span::hours(24), anchor: Some(Timestamp(hour * HOUR)) };
    Definition { trigger, ..daily() }
}

#[test]
fn a_date_that_a_new_schedule_moves_into_the_past_is_missing_until_it_is_backfilled() {
    let mut world = World::with_worker(8);
    let task = world.create(1, &daily_at(23), Some(DAY + 23 * HOUR));
    world.now = DAY + 15 * HOUR;
    world.redefine(task, &daily(), 2 * DAY);
    assert!(world.open().is_empty(), "it does not start by itself");
    assert_eq!((world.verdicts(task), world.open_days(task)), ("missing".into(), vec![1]));

    world.backfill_day(task, 1);
    world.complete_open(task);
    assert_eq!((world.verdicts(task), world.open_days(task)), ("done".into(), vec![]));
}

#[test]
fn a_new_schedule_misses_no_date_that_has_run_or_can_still_run_or_is_paused() {
    let mut world = World::with_worker(8);
    let [ran, coming, paused] = [(1, 0), (2, 23), (3, 23)]
        .map(|(id, hour)| world.create(id, &daily_at(hour), Some(DAY + hour * HOUR)));
    world.reach_day(1, &[ran]);
    world.complete_open(ran);
    world.pause_for(paused, "repairs");

    world.now = DAY + 15 * HOUR;
    world.redefine(ran, &daily_at(23), DAY + 23 * HOUR);
    world.redefine(ran, &daily_at(1), 2 * DAY + HOUR);
    world.redefine(coming, &daily_at(16), DAY + 16 * HOUR);
    world.redefine(paused, &daily_at(1), 2 * DAY + HOUR);
    assert_eq!([ran, coming, paused].map(|task| world.verdicts(task)), ["done", "pending", "excused"]);
}

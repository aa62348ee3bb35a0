//! The dates of a task that has `after` in a list of triggers.

use super::*;

/// Adds a task that runs on a schedule and after another one.
fn add_listed(world: &mut World, task: TaskId, awaited: TaskId) {
    let yearly = Trigger::Interval { every: Span::hours(8_760), anchor: None };
    let schedules = vec![yearly, after(&[awaited.0], AfterCondition::AllSucceeded).trigger];
    let listed = Definition { trigger: Trigger::Schedules { schedules, since: Since }, ..definition() };
    world.create(task.0, &listed, None);
}

#[test]
fn an_after_in_a_list_passes_on_the_times_and_dates_of_its_predecessor() {
    let mut world = night();
    let [listed, chained, second] = [11, 12, 13].map(TaskId);
    add_listed(&mut world, listed, PRICES);
    world.create(chained.0, &after(&[listed.0], AfterCondition::AllSucceeded), None);
    add_listed(&mut world, second, chained);
    for day in [0, 1] {
        world.load(PRICES, day, "1");
        for task in [listed, chained, second] {
            world.succeed_with(task, "null");
        }
    }

    world.now += 3 * DAY;
    world.rerun(PRICES, 1).expect("started");
    let values = |world: &World, task| {
        let open = world.running(task).expect("it runs");
        let dates =
            world.replica.business_dates(&open, &open.definition.open_definition().expect("readable"));
        let at = open.role().time_of_values(open.scheduled_at);
        (at, world.replica.previous_scheduled_at(&open), dates.map(|it| it.date))
    };
    let expected = values(&world, PRICES);
    assert_eq!(expected.0, time_of(PRICES, 1));

    world.succeed_with(PRICES, "1");
    for task in [listed, chained] {
        assert_eq!(values(&world, task), expected);
        world.succeed_with(task, "null");
    }
    assert_eq!(values(&world, second).0, expected.0);
}

#[test]
fn a_rerun_names_the_tasks_that_follow_it_through_a_list_of_triggers() {
    let mut world = night();
    add_listed(&mut world, TaskId(11), PRICES);
    world.create(12, &after(&[11], AfterCondition::AllSucceeded), None);
    world.create(13, &after(&[11], AfterCondition::AnyFailed), None);
    add_listed(&mut world, TaskId(14), ORDERS);

    let entries = world.replica.rerun_list(world.tenant(), PRICES, Day(0), false);
    let followers = world.replica.rerun_followers(world.tenant(), &entries);
    assert_eq!(Vec::from_iter(followers.iter().map(|it| it.task.0)), [11, 12]);
}

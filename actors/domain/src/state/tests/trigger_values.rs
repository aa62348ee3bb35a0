//! A run gets the values of the schedule or the event that starts it.

use escapement_base::codec::Since;

use super::events::event;
use super::*;
use crate::messages::command::OccurrenceOverride;
use crate::starts::{BackfillValues, StartRequest};
use crate::tasks::parameters::Parameter;
use crate::tasks::state::Phase;
use crate::tasks::trigger_options::TriggerOptions;
use crate::tasks::trigger_values::with_schedules;

const TASK: TaskId = TaskId(1);

/// Even seconds, odd seconds and three events. Each gives its position as `n`.
fn listed(max_runs: Option<u32>) -> World {
    let every = |anchor| Trigger::Interval { every: Span(2_000), anchor: Some(Timestamp(anchor)) };
    let on = |name: &str| Trigger::Event { name: name.into(), filter: [].into() };
    let trigger = Trigger::Schedules {
        schedules: vec![every(0), every(1_000), on("a"), on("b"), on("b")],
        since: Since,
    };
    let mut definition = Definition { trigger, max_runs, ..definition() };
    definition.parameters.insert("n".into(), Parameter { schema: "{}".into(), default: None, from: None });
    for position in 0..5 {
        let parameters = Some(Sealed::in_clear(format!(r#"{{"n":{position}}}"#).into_bytes()));
        definition.trigger_options.push(TriggerOptions { parameters, ..TriggerOptions::default() });
    }

    let mut world = World::with_worker(9);
    world.create(TASK.0, &definition, Some(1_001_000));
    world
}

/// Proposes as the leader does, ends all runs, and returns their values in order.
fn values_after(world: &mut World, request: Request) -> String {
    let mut command = world.client_command("acme", request);
    command.request = with_schedules(&world.replica, &command.origin, command.request);
    world.apply(&command).outcome.expect("accepted");

    let mut values = String::new();
    while let Some(open) = world.open().into_iter().min_by_key(|open| open.turn) {
        values.extend(open.parameters().expect("values").matches(char::is_numeric));
        world.replica = restored(&world.replica);
        world.report(open.id, AttemptOutcome::Succeeded(None)).expect("accepted");
    }
    values
}

#[test]
fn an_occurrence_has_the_values_of_its_schedule_also_when_it_is_moved() {
    let mut world = listed(None);
    world.now = 1_002_000;
    let items =
        vec![world.due(TASK, 1_001_000, Some(1_002_000)), world.due(TASK, 1_002_000, Some(1_003_000))];
    assert_eq!(values_after(&mut world, Request::Fire(items)), "10");

    let at = Timestamp(1_005_000);
    let change = OccurrenceOverride::Move { to: Timestamp(1_002_500) };
    world.client(Request::ChangeOccurrence { task: TASK, at, change }).expect("moved");
    world.now = 1_002_500;
    let moved = Request::FireMoved(vec![(world.task(TASK).slot, at)]);
    world.scheduler(moved.clone()).expect("ignored without its schedule");
    assert_eq!(values_after(&mut world, moved), "1");
}

#[test]
fn a_backfill_has_the_values_of_each_schedule_unless_it_gives_its_own() {
    let mut world = listed(None);
    let instants = || vec![Timestamp(1_000), Timestamp(2_000), Timestamp(4_000)];
    let plain = Request::Backfill { task: TASK, instants: instants(), concurrency: 1 };
    assert_eq!(values_after(&mut world, plain), "100");

    let mut values = BackfillValues::default();
    let catch_up = StartRequest::CatchUp {
        task: TASK,
        instants: instants(),
        concurrency: 1,
        as_of: u64::MAX,
        values: values.clone(),
    };
    assert_eq!(values_after(&mut world, catch_up.into()), "100");

    values.given = Some(Sealed::in_clear(r#"{"n":7}"#.into()));
    let given = StartRequest::Backfill { task: TASK, instants: instants(), concurrency: 2, values };
    assert_eq!(values_after(&mut world, given.into()), "777");
}

#[test]
fn events_start_one_run_each_and_outlast_the_schedules() {
    let mut world = listed(None);
    world.now = 1_001_000;
    let last = world.due(TASK, 1_001_000, None);
    values_after(&mut world, Request::Fire(vec![last]));

    for (name, expected) in [("a", "2"), ("b", "3"), ("c", "")] {
        assert_eq!(values_after(&mut world, event(name, "{}")), expected);
    }
}

#[test]
fn an_event_that_reaches_max_runs_ends_the_schedules() {
    let mut world = listed(Some(1));
    values_after(&mut world, event("b", "{}"));
    assert_eq!((world.task(TASK).phase(), world.task(TASK).next), (Phase::Finished, None));
}

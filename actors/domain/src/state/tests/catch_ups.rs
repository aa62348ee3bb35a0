//! A catch-up runs an occurrence at most once, in turn with its task, and a restored task keeps what was decided about it.

use escapement_base::codec::Since;

use super::*;
use crate::messages::command::{OccurrenceOverride, TaskChange, TaskChanges};
use crate::starts::rules::backfills::CatchUps;
use crate::starts::{BackfillValues, NewJob, StartRequest};
use crate::tasks::change::{ChangeEvent, SavedTask};
use crate::tasks::state::PauseTerms;

const OVERTAKEN: Result<Accepted, Rejection> = Err(Rejection::Overtaken { since: Since });

fn head(world: &World) -> u64 {
    world.replica.head(world.tenant()).sequence
}

fn catch_up(world: &mut World, task: TaskId, as_of: u64) -> Result<Accepted, Rejection> {
    let instants = vec![Timestamp(1_000), Timestamp(2_000)];
    world.client(
        StartRequest::CatchUp { task, instants, concurrency: 1, as_of, values: BackfillValues::default() }
            .into(),
    )
}

fn delete(world: &mut World, task: TaskId) -> SavedTask {
    world.client(Request::DeleteTask { task, expected_version: None }).expect("nothing is due");
    let saved = world.records.iter().rev().find_map(|record| match &record.event {
        Event::Change(event, _) if let ChangeEvent::Replaced { before: saved, .. } = &**event => saved.task(),
        _ => None,
    });
    saved.expect("its value was recorded").clone()
}

fn restore(world: &mut World, task: TaskId, saved: SavedTask) {
    let new = NewTask { paused: saved.is_paused, ..new_task(task.0, &definition(), Some(1_005_000)) };
    let items =
        vec![("/0".into(), TaskChange::Restore { new, lineage: Box::new(saved.lineage), since: Since })];
    let changes = TaskChanges { items, seen: u64::MAX, since: Since };
    world.client(Request::ChangeTasks(changes)).expect("restored");
}

#[test]
fn of_two_simultaneous_catch_ups_one_runs_even_if_it_has_ended() {
    let mut world = World::with_worker(8);
    let [task, other] = [1, 2].map(|id| world.create(id, &definition(), None));
    let as_of = head(&world);
    catch_up(&mut world, task, as_of).expect("the first");

    for _ in 0..2 {
        world.report(world.only_open().id, AttemptOutcome::Succeeded(None)).expect("accepted");
        world.replica = restored(&world.replica);
        assert_eq!(catch_up(&mut world, task, as_of), OVERTAKEN);
    }
    assert!(world.open().is_empty());
    catch_up(&mut world, other, as_of).expect("each task has its own fence");
}

#[test]
fn a_backfill_or_a_restoration_overtakes_a_catch_up() {
    let mut world = World::new();
    let task = world.create(1, &definition(), None);
    let as_of = head(&world);
    world
        .client(Request::Backfill { task, instants: vec![Timestamp(1_000)], concurrency: 1 })
        .expect("begins");
    assert_eq!(catch_up(&mut world, task, as_of), OVERTAKEN);

    let as_of = head(&world);
    catch_up(&mut world, task, as_of).expect("it has read the backfill");
    let saved = delete(&mut world, task);
    assert_eq!(world.replica.catch_ups, CatchUps::default());
    restore(&mut world, task, saved);
    assert_eq!(catch_up(&mut world, task, as_of), OVERTAKEN);
}

#[test]
fn a_catch_up_takes_turns_with_the_schedule_and_displaces_nothing() {
    for overlap in [Overlap::Skip, Overlap::QueueOne, Overlap::QueueAll, Overlap::CancelRunning] {
        let mut world = World::with_worker(8);
        let task = world.create(1, &Definition { overlap, ..definition() }, Some(1_000_100));
        catch_up(&mut world, task, u64::MAX).expect("begins");
        world.now = 1_000_100;
        world.fire(task, 1_000_100, Some(1_000_200));

        for expected in [1_000, 1_000_100, 2_000] {
            world.replica = restored(&world.replica);
            let running =
                Vec::from_iter(world.open().into_iter().filter(|it| it.status() == Status::Running));
            assert_eq!(Vec::from_iter(running.iter().map(|it| it.scheduled_at.0)), [expected], "{overlap:?}");
            world.report(running[0].id, AttemptOutcome::Succeeded(None)).expect("accepted");
        }
    }
}

#[test]
fn a_restored_task_keeps_its_hold() {
    let mut world = World::new();
    let task = world.create(1, &definition(), None);
    let terms = PauseTerms { until: None, reason: Some("incident".into()) };
    world.client(StartRequest::Hold { task, terms: terms.clone() }.into()).expect("held");

    let saved = delete(&mut world, task);
    restore(&mut world, task, saved);

    assert!(world.replica.is_held(world.task(task)));
    assert_eq!(world.task(task).activity.pause, terms);
}

#[test]
fn a_restored_task_does_not_repeat_an_occurrence_that_ran_early() {
    let mut world = World::new();
    let task = world.create(1, &definition(), Some(1_005_000));
    let at = Timestamp(1_005_000);
    let change = OccurrenceOverride::Move { to: Timestamp(1_001_000) };
    world.client(Request::ChangeOccurrence { task, at, change }).expect("moved");
    world.now = 1_001_000;
    world.scheduler(Request::FireMoved(vec![(world.task(task).slot, at)])).expect("fired");

    let saved = delete(&mut world, task);
    restore(&mut world, task, saved);

    world.now = at.0;
    assert_eq!(world.fire(task, at.0, Some(1_006_000)), (0, 1, 0));
}

#[test]
fn a_deletion_counts_running_queued_and_backlog_jobs() {
    let mut world = World::with_worker(2);
    let task = world.create(1, &definition(), None);
    let jobs = vec![NewJob::default(); 600];
    world.client(StartRequest::Run { task, jobs, override_reason: None }.into()).expect("started");
    assert_eq!(delete(&mut world, task).cancelled, Some(600));
}

#[test]
fn of_two_requests_that_found_an_occurrence_open_only_the_first_is_accepted() {
    let task = TaskId(1);
    let at = Timestamp(1_000);
    let requests = |as_of| -> [Request; 3] {
        let jobs = vec![NewJob { scheduled_at: Some(at), as_of: Some(as_of), ..NewJob::default() }];
        let values = BackfillValues::default();
        let date = escapement_base::day::Day(0);
        [
            StartRequest::Run { task, jobs, override_reason: None }.into(),
            StartRequest::MakeUp { task, instants: vec![at], concurrency: 1, as_of, values, since: Since }
                .into(),
            crate::dependencies::by_date::DateRequest::Resolve {
                task,
                at,
                date,
                reason: "r".into(),
                as_of,
                since: Since,
            }
            .into(),
        ]
    };

    for first in 0..3 {
        let mut world = World::with_worker(9);
        world.create(task.0, &definition(), Some(1_001_000));
        let as_of = world.records.last().expect("its creation").header.log_index;
        world.client(requests(as_of)[first].clone()).expect("the first");
        for second in requests(as_of) {
            assert_eq!(world.client(second), OVERTAKEN, "after {first}");
        }
    }
}

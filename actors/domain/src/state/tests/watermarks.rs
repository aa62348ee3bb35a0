//! Parameters from the previous result.

use super::*;
use crate::messages::command::Reopening;
use crate::tasks::parameters::Parameter;

const TASK: TaskId = TaskId(1);

/// A task whose first run has returned 5.
pub(super) fn loaded() -> World {
    loaded_with("{}")
}

fn loaded_with(schema: &str) -> World {
    let mut definition = Definition { overlap: Overlap::QueueAll, ..definition() };
    let since = Parameter {
        schema: schema.into(),
        default: Some("0".into()),
        from: Some("/previous/result/last".into()),
    };
    definition.parameters.insert("since".into(), since);
    definition.reads_previous = true;

    let mut world = World::with_worker(4);
    world.create(TASK.0, &definition, None);
    start(&mut world);
    finish(&mut world, 0, r#"{"last":5}"#);
    world
}

pub(super) fn start(world: &mut World) {
    world.client(Request::RunTask { task: TASK }).expect("started");
}

/// Checks what the running execution has read, and lets it succeed on a restored state.
#[track_caller]
pub(super) fn finish(world: &mut World, since: u8, result: &str) {
    world.replica = restored(&world.replica);
    let open = world.open().into_iter().find(|open| open.grant().is_some()).expect("one runs");
    assert_eq!(open.parameters(), Some(&*format!(r#"{{"since":{since}}}"#)));
    world
        .report(open.id, AttemptOutcome::Succeeded(Some(Sealed::in_clear(result.into()))))
        .expect("accepted");
}

/// Lets a run fail, and returns the request to retry it.
fn fail(world: &mut World) -> Request {
    start(world);
    let open = world.only_open();
    world.report(open.id, failed()).expect("accepted");
    Request::RetryExecution(Box::new(Reopening {
        status: Status::Failed,
        attempts: 1,
        ..*super::starts::reopening(&open)
    }))
}

#[test]
fn a_queued_run_reads_the_watermark_when_it_starts() {
    let mut world = loaded();
    start(&mut world);
    start(&mut world);
    finish(&mut world, 5, r#"{"last":6}"#);
    finish(&mut world, 6, "{}");
}

#[test]
fn queued_runs_take_turns_although_their_task_now_allows_overlap() {
    let mut world = loaded();
    (0..3).for_each(|_| start(&mut world));
    super::starts::replace(&mut world, &Definition { overlap: Overlap::Allow, ..definition() });

    for since in 5..8 {
        assert_eq!(world.open().iter().filter(|open| open.grant().is_some()).count(), 1);
        finish(&mut world, since, &format!(r#"{{"last":{}}}"#, since + 1));
    }
}

#[test]
fn a_string_parameter_gets_a_numeric_watermark_as_text() {
    let mut world = loaded_with(r#"{"type":"string"}"#);
    start(&mut world);
    assert_eq!(world.only_open().parameters(), Some(r#"{"since":"5"}"#));
}

#[test]
fn backfills_and_missing_results_do_not_move_a_watermark() {
    let mut world = loaded();
    world
        .client(Request::Backfill { task: TASK, instants: vec![Timestamp(1)], concurrency: 1 })
        .expect("started");
    finish(&mut world, 5, r#"{"last":1}"#);
    for result in ["{}", r#"{"last":null}"#, r#"{"last":""}"#, "7", "{}"] {
        start(&mut world);
        finish(&mut world, 5, result);
    }
}

#[test]
fn a_retry_keeps_its_value_and_moves_the_watermark_only_if_it_is_the_latest_run() {
    let mut world = loaded();
    let older = fail(&mut world);
    let latest = fail(&mut world);
    world.client(latest).expect("retried");
    finish(&mut world, 5, r#"{"last":9}"#);
    world.client(older).expect("retried");
    finish(&mut world, 5, r#"{"last":6}"#);

    start(&mut world);
    finish(&mut world, 9, "{}");
}

#[test]
fn retries_and_backfills_wait_for_a_running_load() {
    let mut world = loaded();
    let retry = fail(&mut world);
    start(&mut world);
    world.client(retry).expect("retried");
    let instants = vec![Timestamp(1), Timestamp(2)];
    world.client(Request::Backfill { task: TASK, instants, concurrency: 2 }).expect("started");

    for since in [5, 5, 9, 9] {
        assert_eq!(world.open().iter().filter(|open| open.grant().is_some()).count(), 1);
        finish(&mut world, since, r#"{"last":9}"#);
    }
}

#[test]
fn a_result_that_was_cut_does_not_leave_the_watermark_where_it_was() {
    let mut world = loaded();
    start(&mut world);
    finish(&mut world, 5, r#"{"$truncated":"{\"last\":6"}"#);
    start(&mut world);
    assert_eq!(world.only_open().parameters(), Some(r#"{"since":{"$truncated":null}}"#));
}

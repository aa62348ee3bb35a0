//! An event matches each listening task exactly once, across duplicates and continuations.

use std::collections::BTreeSet;

use escapement_base::limits::LISTENERS_PER_COMMAND_MAX;

use super::*;
use crate::encoding::capability::Capability;
use crate::executions::state::Occurrence;
use crate::messages::command::Reopening;
use crate::messages::event::SkipReason;
use crate::starts::UnstartedCause;
use crate::tasks::trigger_options::TriggerOptions;

/// A trigger on `build.finished` with this filter.
pub(super) fn on_finished(filter: &[(&str, &str)]) -> Trigger {
    let filter = filter.iter().map(|(pointer, value)| ((*pointer).into(), (*value).into())).collect();
    Trigger::Event { name: "build.finished".into(), filter }
}

fn listener(filter: &[(&str, &str)]) -> Definition {
    Definition { trigger: on_finished(filter), ..definition() }
}

pub(super) fn event(name: &str, payload: &str) -> Request {
    Request::PublishEvent { name: name.into(), payload: Sealed::in_clear(payload.as_bytes().to_vec()) }
}

fn publish(world: &mut World, payload: &str) -> (CommandId, u32, bool) {
    match world.client(event("build.finished", payload)) {
        Ok(Accepted::Event { event, met, complete, .. }) => (event, met, complete),
        other => panic!("it is published: {other:?}"),
    }
}

/// The tasks that became executions of an event, in order.
fn fired(world: &World, event: CommandId) -> Vec<u128> {
    let of_event = |record: &Record| match &record.event {
        Event::TaskScheduled { task, occurrence: Occurrence::Event(of), .. } if *of == event => Some(task.0),
        _ => None,
    };
    world.records.iter().filter_map(of_event).collect()
}

fn crowd(world: &mut World, many: u128) {
    for first in (1..=many).step_by(500) {
        let tasks = (first..=many.min(first + 499)).map(|id| new_task(id, &listener(&[]), None)).collect();
        world.client(Request::CreateTasks(tasks)).expect("created");
    }
}

fn continue_all(world: &mut World) {
    while world.replica.left_over() {
        world.scheduler(Request::Continue).expect("never refused");
    }
}

fn through_a_snapshot(world: &mut World) {
    let mut bytes = Vec::new();
    world.replica.freeze().write_to(&mut bytes).expect("memory");
    let restored = ClusterState::restore(&mut bytes.as_slice()).expect("readable");
    assert_eq!(restored.state_hash(), world.replica.state_hash());
    world.replica = restored;
}

fn listener_if(text: &str) -> Definition {
    let expression = escapement_expression::Expression::parse(text, &["event"]).expect("valid");
    let mut definition = listener(&[]);
    let trigger = TriggerOptions { filter: Some(expression), ..TriggerOptions::default() };
    definition.trigger_options = vec![trigger];
    definition
}

#[test]
fn an_event_starts_a_task_only_if_its_expression_is_true() {
    let mut world = World::new();
    let definitions = [
        "event.payload.ref.startsWith('v') && event.name == 'build.finished' && event.at > '1970'",
        "event.payload.ref.startsWith('w')",
        "event.payload.missing != 'v1'",
        "event.payload.ref != 1",
        "has(event.payload) && !has(event.payload.missing)",
    ]
    .map(listener_if);
    let tasks = definitions.iter().zip(1..).map(|(definition, id)| new_task(id, definition, None)).collect();
    world.client(Request::CreateTasks(tasks)).expect("created");
    through_a_snapshot(&mut world);

    let (event, ..) = publish(&mut world, r#"{"ref":"v1"}"#);
    assert_eq!(fired(&world, event), [1, 3, 4, 5]);
    assert_eq!(Vec::from_iter(world.open().iter().map(|open| open.task.0).collect::<BTreeSet<_>>()), [1, 5]);
    assert_eq!(
        escapement_base::codec::encode(&crate::tasks::scheduling_rules::SchedulingRules::of(&definitions[0]))
            [0],
        24
    );
}

/// Publishes an event, and returns why it did not start the tasks that it reached.
fn unstarted(world: &mut World, payload: &str) -> Vec<UnstartedCause> {
    match world.client(event("build.finished", payload)) {
        Ok(Accepted::Event { unstarted, .. }) => unstarted.into_iter().map(|it| it.cause).collect(),
        other => panic!("it is published: {other:?}"),
    }
}

#[test]
fn a_filter_without_a_value_fails_an_execution_and_leaves_the_others_alone() {
    for overlap in [Overlap::Skip, Overlap::QueueAll, Overlap::CancelRunning] {
        let mut world = World::new();
        let task = world.create(1, &Definition { overlap, ..listener_if("event.payload.size > 1") }, None);
        assert_eq!(unstarted(&mut world, r#"{"size":2}"#), []);
        let first = world.only_open().id;

        for payload in [r#"{"size":"2"}"#, "{}"] {
            let causes = unstarted(&mut world, payload);
            let names_value = |error: &str| error.contains("event.payload.size");
            assert!(
                matches!(&causes[..], [UnstartedCause::Failed(error)] if names_value(error)),
                "{causes:?}"
            );
            assert_eq!(world.names(), ["EventPublished", "TaskScheduled", "TaskFailed", "EventHandedOut"]);
        }
        through_a_snapshot(&mut world);
        assert_eq!((world.only_open().id, world.task(task).failures), (first, 2));
    }
}

#[test]
fn failed_filters_count_towards_an_automatic_pause_which_skips_the_next_event() {
    let mut world = World::new();
    world.create(1, &Definition { pause_after_failures: Some(1), ..listener_if("event.payload > 1") }, None);
    assert!(matches!(unstarted(&mut world, "true")[..], [UnstartedCause::Failed(_)]));
    assert_eq!(unstarted(&mut world, "true"), [UnstartedCause::Skipped(SkipReason::Paused)]);
    assert_eq!(unstarted(&mut world, "0"), [], "it does not match");
}

#[test]
fn older_formats_record_neither_a_failed_filter_nor_an_event_of_a_pause() {
    let mut world = World::at(Capability::RecordedEvents.since() - 1);
    world.create(1, &listener_if("event.payload > 1"), None);
    let task = world.create(2, &listener(&[]), None);
    world.client(Request::PauseTask { task, terms: crate::tasks::state::PauseTerms::NONE }).expect("paused");
    assert_eq!(unstarted(&mut world, "true"), []);
    assert_eq!(world.names(), ["EventPublished", "EventHandedOut"]);
}

#[test]
fn expressions_are_metered_by_the_values_that_they_read() {
    let payload = format!(r#"{{"short":"a","long":"{}"}}"#, "a".repeat(16_000));
    for (field, fits_into_one_entry) in [("short", true), ("long", false)] {
        let mut world = World::new();
        let definition = listener_if(&format!("event.payload.{field}.contains('a')"));
        let tasks = (1..=40).map(|id| new_task(id, &definition, None)).collect();
        world.client(Request::CreateTasks(tasks)).expect("created");

        let (event, _, complete) = publish(&mut world, &payload);
        assert_eq!(complete, fits_into_one_entry, "{field}");
        continue_all(&mut world);
        assert_eq!(fired(&world, event), Vec::from_iter(1..=40));
    }
}

#[test]
fn an_event_fires_the_tasks_whose_filter_matches() {
    let mut world = World::new();
    world.create(1, &listener(&[("/branch", "\"main\"")]), None);
    world.create(2, &listener(&[("/branch", "\"main\""), ("/failed", "0")]), None);
    world.create(3, &listener(&[]), None);
    world.create(4, &definition(), Some(2_000_000));
    let (id, met, complete) = publish(&mut world, r#"{"branch":"main","failed":0.0}"#);
    assert_eq!((fired(&world, id), met, complete), (vec![1, 2, 3], 3, true));
    let (other, ..) = publish(&mut world, r#"{"branch":"next","failed":0}"#);
    assert_eq!(fired(&world, other), [3]);
    let unmatched = world.client(event("build.started", "null"));
    assert!(matches!(unmatched, Ok(Accepted::Event { met: 0, complete: true, .. })), "{unmatched:?}");
}

#[test]
fn a_repeated_event_gets_its_first_response() {
    let mut world = World::new();
    world.create(1, &listener(&[]), None);
    let command = world.client_command("acme", event("build.finished", "null"));
    let first = world.apply(&command);
    let again = world.apply(&command);
    assert_eq!(first, again);
    assert_eq!(world.count(|event| matches!(event, Event::TaskScheduled { .. })), 1);
    assert_eq!(world.count(|event| matches!(event, Event::EventPublished { .. })), 1);
}

#[test]
fn an_event_is_for_its_own_tenant() {
    let mut world = World::new();
    world.create(1, &listener(&[]), None);
    let command = world.client_command("zenith", event("build.finished", "null"));
    assert!(matches!(world.apply(&command).outcome, Ok(Accepted::Event { met: 0, .. })));
    assert!(world.open().is_empty());
}

#[test]
fn dispatch_beyond_one_command_continues_from_a_cursor() {
    let mut world = World::new();
    let many = 2 * LISTENERS_PER_COMMAND_MAX as u128 + 1;
    crowd(&mut world, many);
    let (id, met, complete) = publish(&mut world, r#"{"n":1}"#);
    assert_eq!((met as usize, complete), (LISTENERS_PER_COMMAND_MAX, false));
    through_a_snapshot(&mut world);
    // A task deleted before the cursor reaches it is not matched; a newly created one is.
    world.client(Request::DeleteTask { task: TaskId(many), expected_version: None }).expect("deleted");
    world
        .client(Request::PauseTask { task: TaskId(many - 1), terms: crate::tasks::state::PauseTerms::NONE })
        .expect("paused");
    world.create(many + 7, &listener(&[("/n", "1.0")]), None);
    continue_all(&mut world);
    let expected: Vec<u128> = (1..=many - 2).chain([many + 7]).collect();
    assert_eq!(fired(&world, id), expected);
    let author = |record: &&Record| matches!(record.event, Event::TaskScheduled { .. });
    assert!(
        world
            .records
            .iter()
            .filter(author)
            .all(|record| { record.header.actor.is_empty() && &*record.header.correlation_id == "request" })
    );
}

#[test]
fn events_reach_a_task_in_the_order_in_which_they_were_published() {
    let mut world = World::new();
    let many = LISTENERS_PER_COMMAND_MAX as u128 + 1;
    crowd(&mut world, many);
    let (first, _, complete) = publish(&mut world, "1");
    assert!(!complete);
    let (second, met, complete) = publish(&mut world, "2");
    assert_eq!((met, complete), (0, false), "it waits for the one before it");
    continue_all(&mut world);
    let last = TaskId(many);
    let of_last = |record: &Record| match &record.event {
        Event::TaskScheduled { task, occurrence: Occurrence::Event(of), .. } if *task == last => Some(*of),
        _ => None,
    };
    let order: Vec<CommandId> = world.records.iter().filter_map(of_last).collect();
    assert_eq!(order, [first, second]);
}

#[test]
fn the_overlap_policy_applies_to_event_triggers() {
    let mut world = World::new();
    for (id, overlap) in [(1, Overlap::Skip), (2, Overlap::QueueAll), (3, Overlap::CancelRunning)] {
        world.create(id, &Definition { overlap, ..listener(&[]) }, None);
    }
    publish(&mut world, "1");
    let (_, met, _) = publish(&mut world, "2");
    assert_eq!(met, 3, "a skip is recorded, and counts as met");
    assert_eq!(
        world.names(),
        [
            "EventPublished",
            "TaskSkipped",
            "TaskScheduled",
            "TaskCancelled",
            "TaskScheduled",
            "EventHandedOut"
        ]
    );
}

#[test]
fn a_paused_task_skips_an_event_and_a_finished_one_is_not_matched() {
    let mut world = World::new();
    let paused = world.create(1, &listener(&[]), None);
    let twice = Definition { max_runs: Some(2), ..listener(&[]) };
    let finite = world.create(2, &twice, None);
    world
        .client(Request::PauseTask { task: paused, terms: crate::tasks::state::PauseTerms::NONE })
        .expect("paused");
    for expected in [2, 2, 1] {
        assert_eq!(publish(&mut world, "null").1, expected);
    }
    assert_eq!(
        world.count(|event| matches!(event, Event::TaskSkipped { reason: SkipReason::Paused, .. })),
        3
    );
    assert_eq!(world.task(finite).phase(), crate::tasks::state::Phase::Finished);
    let more = Definition { max_runs: Some(3), ..listener(&[]) };
    world.client(update(finite, &more)).expect("updated");
    world.client(Request::ResumeTask { task: paused }).expect("resumed");
    assert_eq!(publish(&mut world, "null").1, 2);
}

fn update(task: TaskId, definition: &Definition) -> Request {
    let NewTask { rules, definition, .. } = new_task(task.0, definition, None);
    task_update(task, rules, definition, None)
}

#[test]
fn a_task_listens_to_the_event_of_its_current_definition() {
    let mut world = World::new();
    let task = world.create(1, &listener(&[]), None);
    let trigger = Trigger::Event { name: "deploy".into(), filter: std::collections::BTreeMap::new() };
    world.client(update(task, &Definition { trigger, ..definition() })).expect("updated");
    through_a_snapshot(&mut world);
    assert_eq!(publish(&mut world, "null").1, 0);
    assert!(matches!(world.client(event("deploy", "null")), Ok(Accepted::Event { met: 1, .. })));
    world.client(Request::DeleteTask { task, expected_version: None }).expect("deleted");
    assert!(matches!(world.client(event("deploy", "null")), Ok(Accepted::Event { met: 0, .. })));
}

#[test]
fn the_payload_is_kept_only_while_an_execution_is_open() {
    let mut world = World::with_worker(8);
    let task = world.create(1, &listener(&[]), None);
    publish(&mut world, r#"{"n":1}"#);
    through_a_snapshot(&mut world);
    let open = world.only_open();
    let cause = r#"{"event":{"name":"build.finished","payload":{"n":1},"at":"1970-01-01T00:16:40.000Z"}}"#;
    assert_eq!(world.replica.cause_of(&open).as_deref(), Some(cause));
    world.report(open.id, failed()).expect("accepted");
    assert_eq!(world.replica.cause_of(&open), None, "it ended");
    let reopening = Reopening {
        execution: open.id,
        task,
        occurrence: open.occurrence,
        scheduled_at: open.scheduled_at,
        status: Status::Failed,
        attempts: 1,
        retry_items: None,
        cause: Some(Sealed::in_clear(cause.into())),
        as_of: u64::MAX,
        run: None,
        binding: None,
        workflow: None,
        skip: None,
    };
    world.client(Request::RetryExecution(Box::new(reopening))).expect("reopened");
    through_a_snapshot(&mut world);
    assert_eq!(world.replica.cause_of(&world.only_open()).as_deref(), Some(cause));
}

#[test]
fn an_invalid_event_is_rejected() {
    let mut world = World::new();
    let refused = |request, world: &mut World| world.client(request).expect_err("refused").to_string();
    let name = refused(event(&"x".repeat(257), "null"), &mut world);
    assert!(name.contains("at most 256 bytes of an event's name"), "{name}");
    let payload = refused(event("e", &format!("\"{}\"", "x".repeat(16 * 1024))), &mut world);
    assert!(payload.contains("at most 16384 bytes of an event's payload"), "{payload}");
    assert!(refused(event("e", "{"), &mut world).contains("JSON"));
    assert_eq!(world.count(|event| matches!(event, Event::EventPublished { .. })), 0);
}

//! Steps that wait or poll.

use escapement_base::json::Json;
use escapement_base::limits::LISTENERS_PER_COMMAND_MAX;
use escapement_expression::Expression;

use super::*;
use crate::executions::failure::FailureClass;
use crate::hosts::AgentRequest;
use crate::hosts::instance::InstanceRequest;
use crate::placement::ConcurrencyLimit;
use crate::state::tests::events;
use crate::state::tests::starts::{hold, replace};
use crate::workflows::{AwaitedEvent, Poll};

fn expression(text: &str) -> Option<Expression> {
    Some(Expression::parse(text, &["event", "run", "result", "failure"]).expect("valid"))
}

/// `prices` with these steps, started for day 0 at 22:00.
fn started(steps: Vec<Step>) -> World {
    let mut world = World::with_worker(8);
    world.create(1, &with_steps(daily("prices", "0 22 * * *", 7 * 3_600), steps), None);
    world.start_for(PRICES, 0);
    world
}

fn polling() -> World {
    let until = expression("result.state == 'done'");
    let fail_if = expression("failure.exit_code == 2 || result.state == 'broken'");
    let poll = Poll { every: Span::minutes(1), within: Span::hours(1), until, fail_if };
    let mut step = work("poll");
    step.options.change(|options| options.poll = Some(Box::new(poll)));
    started(vec![step])
}

fn exit(code: i32) -> AttemptOutcome {
    AttemptOutcome::Failed(Failure { class: FailureClass::ExitCode(code), ..Failure::new("failed") })
}

impl World {
    /// Lets the first timer of any execution expire, and returns its time.
    fn expire_timer(&mut self) -> i64 {
        let open = self.open();
        let timers = open.iter().flat_map(|open| open.waits().map(|(at, wait)| (at, open.id, wait)));
        let (at, execution, wait) = timers.min().expect("a timer");
        self.now = at.0;
        self.scheduler(Request::WaitsOver(vec![(execution, wait)])).expect("expired");
        self.plan_dates();
        at.0
    }

    fn publish_date(&mut self, payload: &str) {
        self.client(Request::PublishEvent { name: "paid".into(), payload: Sealed::in_clear(payload.into()) })
            .expect("published");
        self.plan_dates();
    }

    fn first_error(&self) -> String {
        let error = self.records.iter().find_map(|record| match &record.event {
            Event::TaskFailed { ended, .. } => ended.error.clone(),
            _ => None,
        });
        error.expect("a failure").to_string()
    }
}

#[test]
fn a_wait_for_a_time_holds_no_worker_and_a_past_time_passes_at_once() {
    for (awaited, end) in [
        (Awaited::Duration(Span::hours(1)), 23 * HOUR),
        (Awaited::TimeOfDay(23 * 3_600), 23 * HOUR),
        (Awaited::TimeOfDay(2 * 3_600), 26 * HOUR),
        (Awaited::TimeOfDay(8 * 3_600), 32 * HOUR),
    ] {
        let mut world = started(vec![wait(awaited), work("load")]);
        assert!(world.running(PRICES).is_none());
        assert_eq!(world.expire_timer(), end);
        assert!(world.running(PRICES).is_some());
    }
    assert!(started(vec![wait(Awaited::TimeOfDay(22 * 3_600)), work("load")]).running(PRICES).is_some());

    let mut late = World::with_worker(8);
    let steps = vec![wait(Awaited::TimeOfDay(2 * 3_600)), work("load")];
    late.create(1, &with_steps(daily("prices", "0 22 * * *", 0), steps), None);
    late.now = 27 * HOUR;
    late.start_for(PRICES, 0);
    assert!(late.running(PRICES).is_some());
}

#[test]
fn a_wait_for_a_task_passes_only_for_its_own_date_and_fails_after_its_time() {
    let mut world = night();
    world.start_for(STATEMENTS, 0);
    world.load(PRICES, 1, "1");
    world.load(ORDERS, 1, "1");
    world.succeed_with(SETTLE, "null");
    assert!(world.running(STATEMENTS).is_none());

    world.expire_timer();
    assert_eq!(world.first_error(), "gave up after 4h of waiting for `settle` to succeed for 1970-01-01");
    assert_eq!(status_of_last(&world, STATEMENTS), Some(Status::Failed));

    world.start_for(STATEMENTS, 2);
    world.load(PRICES, 2, "1");
    world.load(ORDERS, 2, "1");
    world.succeed_with(SETTLE, "null");
    assert!(world.running(STATEMENTS).is_some());
    assert!(matches!(
        world.client(Request::DeleteTask { task: SETTLE, expected_version: None }),
        Err(Rejection::TaskAwaited { .. })
    ));
}

#[test]
fn a_wait_takes_the_first_matching_event_since_its_run_was_created() {
    let event = AwaitedEvent {
        name: "paid".into(),
        filter: [].into(),
        expression: expression("event.payload.date == run.business_date"),
    };
    let mut world = started(vec![work("first"), wait(Awaited::Event { event, within: Span::hours(1) })]);
    for payload in
        ["{}", r#"{"date":"1970-01-02"}"#, r#"{"date":"1970-01-01","n":1}"#, r#"{"date":"1970-01-01","n":2}"#]
    {
        world.publish_date(payload);
    }
    world.succeed_with(PRICES, "null");

    let received = |event: &Event| matches!(event, Event::TaskCompleted { result: Some(it), .. } if it.text().is_some_and(|it| it.contains(r#""n":1"#)));
    assert_eq!((world.count(received), world.open().len()), (1, 0));

    world.start_for(PRICES, 1);
    world.succeed_with(PRICES, "null");
    assert_eq!(world.open().len(), 2, "an earlier event does not count");
    world.publish_date(r#"{"date":"1970-01-02"}"#);
    assert!(world.open().is_empty());
}

/// A workflow that runs alone, and ends with a wait for `paid`.
fn shipping(filter: &str, mut steps: Vec<Step>) -> Definition {
    let event = AwaitedEvent { name: "paid".into(), filter: [].into(), expression: expression(filter) };
    steps.push(wait(Awaited::Event { event, within: Span::hours(1) }));
    with_steps(Definition { trigger: Trigger::Manual, overlap: Overlap::QueueAll, ..definition() }, steps)
}

fn order(world: &mut World) {
    let jobs = vec![NewJob::default()];
    world.client(StartRequest::Run { task: PRICES, jobs, override_reason: None }.into()).expect("started");
}

fn pay(world: &mut World) {
    let payload = Sealed::in_clear(r#"{"date":"1970-01-01"}"#.into());
    world.client(Request::PublishEvent { name: "paid".into(), payload }).expect("published");
}

#[test]
fn a_queued_run_receives_its_event_from_format_26() {
    for filter in ["has(event.payload.date)", "event.payload.date == run.business_date"] {
        for (format, left_open) in [(25, 2), (26, 0)] {
            let mut world = World::at(format);
            world.create(1, &shipping(filter, Vec::new()), None);
            order(&mut world);
            order(&mut world);
            world.plan_dates();

            pay(&mut world);
            // The second run starts in the next command.
            world.scheduler(Request::Continue).expect("continued");
            world.plan_dates();
            assert_eq!(world.open().len(), left_open, "{filter} in format {format}");
        }
    }
}

#[test]
fn a_held_run_keeps_its_event_through_a_redefinition_unless_its_wait_changes() {
    for (filter, left_open) in [("event.payload.n == 1", 0), ("event.payload.n == 2", 2)] {
        let mut world = World::with_worker(8);
        world.create(1, &shipping("event.payload.n == 1", Vec::new()), None);
        hold(&mut world, PRICES);
        order(&mut world);
        world.publish_date(r#"{"n":1}"#);

        let job = world.only_open();
        assert!(world.replica.is_waiting_job(&job));
        assert_eq!(world.replica.definitions_awaiting(job.tenant, "other").len(), 0);

        replace(&mut world, &shipping(filter, vec![work("first")]));
        let redefine = Request::Redefine { task: PRICES, version: 2, jobs: vec![job.id], since: Since };
        world.client(redefine).expect("redefined");
        world.client(Request::ResumeTask { task: PRICES }).expect("resumed");
        world.scheduler(Request::Continue).expect("continued");
        world.succeed_with(PRICES, "null");

        assert_eq!(world.open().len(), left_open, "{filter}");
        assert_eq!(world.replica.definitions_awaiting(job.tenant, "paid").is_empty(), left_open == 0);
    }
}

#[test]
fn a_wait_does_not_time_out_before_the_events_that_came_in_time_were_matched() {
    let mut world = World::with_worker(8);
    let serial = shipping("event.payload.date == run.business_date", Vec::new());
    world.create(1, &Definition { overlap: Overlap::Allow, ..serial }, None);
    order(&mut world);
    world.plan_dates();

    // No event is matched while the second run lacks its date.
    order(&mut world);
    pay(&mut world);
    world.expire_timer();

    assert_eq!((world.count(|it| it.name() == "TaskFailed"), world.open().len()), (0, 0));
}

/// A workflow that `build.finished` starts, behind more listeners than one command checks.
fn crowded(format: u8, filter: &str) -> (World, TaskId) {
    let mut world = World::at(format);
    let other = Definition { trigger: events::on_finished(&[("/never", "1")]), ..definition() };
    let many = LISTENERS_PER_COMMAND_MAX as u128;
    for first in (1..=many).step_by(500) {
        let tasks = (first..=many.min(first + 499)).map(|id| new_task(id, &other, None)).collect();
        world.client(Request::CreateTasks(tasks)).expect("created");
    }

    let trigger = events::on_finished(&[]);
    let workflow = Definition { trigger, overlap: Overlap::Allow, ..shipping(filter, Vec::new()) };
    let task = world.create(many + 1, &workflow, None);
    (world, task)
}

#[test]
fn a_run_receives_exactly_the_events_after_the_one_that_started_it_from_format_26() {
    for filter in ["has(event.payload.date)", "event.payload.date == run.business_date"] {
        for (format, expected, left_open) in [(25, "", 6), (26, "1,2", 2)] {
            let (mut world, task) = crowded(format, filter);
            for number in 1..=2 {
                let payload = format!(r#"{{"date":"1970-01-01","n":{number}}}"#);
                world.client(events::event("build.finished", "{}")).expect("published");
                world.client(events::event("paid", &payload)).expect("published");
            }
            assert!(world.open().is_empty(), "the first event is still being dispatched");
            assert_eq!(world.replica.definitions_awaiting(world.tenant(), "paid").len(), 1);

            // This run is created after all events, though before their dispatch.
            world.start_at(task, Timestamp(world.now));
            world.replica = restored(&world.replica);
            while world.replica.left_over() {
                world.scheduler(Request::Continue).expect("continued");
            }
            world.plan_dates();

            let number = |record: &Record| match &record.event {
                Event::TaskCompleted { execution, result: Some(result), .. } if execution.is_step() => {
                    Json::parse(result.text()?)?.at("/payload/n").map(Json::to_string)
                }
                _ => None,
            };
            let mut received = Vec::from_iter(world.records.iter().filter_map(number));
            received.sort();
            assert_eq!(received.join(","), expected, "{filter} in format {format}");
            assert_eq!(world.open().len(), left_open, "{filter} in format {format}");
        }
    }
}

#[test]
fn a_wait_does_not_time_out_while_an_event_that_came_in_time_is_undispatched() {
    let (mut world, task) = crowded(26, "has(event.payload.date)");
    world.start_at(task, Timestamp(world.now));
    let step = world.open().into_iter().find(|open| open.id.is_step()).expect("it waits");
    let (until, timer) = step.waits().next().expect("a timer");
    world.client(events::event("build.finished", "{}")).expect("published");
    pay(&mut world);

    world.now = until.0;
    world.scheduler(Request::WaitsOver(vec![(step.id, timer)])).expect("accepted");
    while world.replica.left_over() {
        world.scheduler(Request::Continue).expect("continued");
    }

    assert_eq!((world.count(|it| it.name() == "TaskFailed"), world.open().len()), (0, 0));
}

#[test]
fn a_poll_repeats_until_its_condition_holds_and_its_tries_are_no_failures() {
    let mut world = polling();
    world.end_after(PRICES, 0, exit(1));
    assert_eq!(world.expire_timer(), 22 * HOUR + 60_000);
    for result in ["{}", r#"{"state":"running"}"#] {
        world.succeed_with(PRICES, result);
        world.expire_timer();
    }
    world.succeed_with(PRICES, r#"{"state":"done"}"#);

    assert_eq!(status_of_last(&world, PRICES), Some(Status::Succeeded));
    assert_eq!(
        (world.count(|it| it.name() == "StepPolled"), world.count(|it| it.name() == "TaskRetry")),
        (3, 0)
    );
}

#[test]
fn a_poll_fails_at_once_by_its_expression_and_otherwise_after_its_time() {
    for outcome in
        [exit(2), AttemptOutcome::Succeeded(Some(Sealed::in_clear(br#"{"state":"broken"}"#.into())))]
    {
        let mut world = polling();
        world.end_after(PRICES, 0, outcome);
        assert!(world.first_error().starts_with("`fail_if` holds"), "{}", world.first_error());
    }

    let mut world = polling();
    world.end_after(PRICES, HOUR - 1, exit(1));
    world.expire_timer();
    assert_eq!(world.first_error(), "gave up after 1h of polling (tries: 1)");
}

#[test]
fn a_wait_for_a_task_that_needs_the_runs_pool_is_a_deadlock() {
    let pooled = |base| Definition { resources: [("db".into(), 1)].into(), ..base };
    let mut world = World::with_worker(8);
    world
        .client(Request::PutGate { gate: ConcurrencyLimit::Pool("db".into()), capacity: 1 })
        .expect("a pool");
    world.create(1, &pooled(daily("prices", "0 22 * * *", 0)), None);
    let steps = vec![wait(Awaited::Task { task: PRICES, within: Span::hours(4) })];
    world.create(4, &pooled(with_steps(daily("statements", "0 6 * * *", 7 * 3_600), steps)), None);

    world.start_for(STATEMENTS, 0);
    assert_eq!(world.replica.stalled_runs(Timestamp(world.now)).count(), 0);
    world.start_for(PRICES, 0);
    let runs = Vec::from_iter(world.replica.stalled_runs(Timestamp(world.now)));
    let end = AgentRequest::Instance(InstanceRequest::EndStalls(runs), Since);
    world.scheduler(Request::Agent(end, Since)).expect("ended");

    assert!(world.first_error().starts_with("deadlock: it waited for `prices`"), "{}", world.first_error());
    assert!(world.running(PRICES).is_some());
}

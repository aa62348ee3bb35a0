//! Backlogs of events and calls, turns, keys, delays, holds and enforced calendars.

use escapement_base::codec::Since;
use escapement_schedule::CalendarState;
use escapement_schedule::calendar::{Calendar, CalendarMode};

use super::leases::{complete, lease, queued};
use super::*;
use crate::executions::state::{Occurrence, Stage};
use crate::messages::command::Reopening;
use crate::placement::ConcurrencyLimit;
use crate::starts::{NewJob, StartRejection, StartRequest, StartedJob};
use crate::tasks::parameters::Parameter;
use crate::tasks::state::PauseTerms;
use crate::tenants::quota::{Quota, QuotaRequest};
use crate::workflows::{Axis, Call, Step, StepWork};

const TASK: TaskId = TaskId(1);
const SUCCEEDED: AttemptOutcome = AttemptOutcome::Succeeded(None);

/// A workflow that runs one step, and then calls a task for each item of a matrix.
pub(super) fn calling(task: TaskId, items: usize) -> Definition {
    let matrix = [("n".into(), Axis::Values(format!("{:?}", Vec::from_iter(0..items))))].into();
    let call = Step::new("call", StepWork::Call(Call::new(task, [].into()), Since));
    let steps = vec![
        Step::new("first", StepWork::Action(definition().action)),
        Step { needs: vec!["first".into()], matrix, ..call },
    ];
    Definition { action: Action::Workflow { steps, since: Since }, ..definition() }
}

/// Gives a definition an enforced calendar that forbids its schedule, and whose state is open.
pub(super) fn enforce(world: &mut World, definition: &mut Definition) {
    let mut calendar = Calendar {
        mode: CalendarMode::Exclude,
        days: vec!["01-01".parse().expect("a day")],
        ..Calendar::default()
    };
    calendar.is_enforced = true;
    world.client(Request::PutCalendar { name: "freeze".into(), calendar }).expect("put");
    plan_freeze(world, true, i64::MAX);
    definition.calendars.push("freeze".into());
}

pub(super) fn plan_freeze(world: &mut World, is_open: bool, until: i64) {
    let state = CalendarState::new(is_open, Timestamp(until));
    let request =
        StartRequest::PlanCalendar { tenant: world.tenant(), name: "freeze".into(), version: 1, state };
    world.scheduler(request.into()).expect("planned");
}

pub(super) fn hold(world: &mut World, task: TaskId) {
    world.client(StartRequest::Hold { task, terms: PauseTerms::NONE }.into()).expect("held");
}

pub(super) fn set_quota(world: &mut World, open_executions: Option<u32>) {
    let quota = Quota { open_executions, ..Quota::default() };
    world.client(Request::Quota(QuotaRequest { tenant: "acme".into(), quota, since: Since })).expect("put");
}

pub(super) fn cancelled(task: TaskId, occurrence: Occurrence, scheduled_at: Timestamp) -> Reopening {
    Reopening {
        execution: occurrence.execution_id(task, scheduled_at),
        task,
        occurrence,
        scheduled_at,
        status: Status::Cancelled,
        attempts: 0,
        retry_items: None,
        cause: None,
        as_of: u64::MAX,
        run: None,
        binding: None,
        workflow: None,
        skip: None,
    }
}

pub(super) fn reopening(ended: &Execution) -> Box<Reopening> {
    let binding = ended.binding.clone();
    Box::new(Reopening { binding, ..cancelled(ended.task, ended.occurrence, ended.scheduled_at) })
}

fn world_of(tasks: &[Definition]) -> World {
    let mut world = World::with_worker(100);
    tasks.iter().zip(1..).for_each(|(task, id)| _ = world.create(id, task, None));
    world
}

fn serial(definition: Definition) -> Definition {
    Definition { overlap: Overlap::QueueAll, ..definition }
}

fn start(
    world: &mut World,
    task: u128,
    jobs: &[NewJob],
    reason: Option<&str>,
) -> Result<Vec<StartedJob>, Rejection> {
    let request = StartRequest::Run {
        task: TaskId(task),
        jobs: jobs.to_vec(),
        override_reason: reason.map(Into::into),
    };
    match world.client(request.into())? {
        Accepted::Started(started, _) => Ok(started),
        other => panic!("{other:?}"),
    }
}

fn run(world: &mut World, task: u128, job: NewJob) -> ExecutionId {
    start(world, task, &[job], None).expect("started")[0].execution
}

fn keyed(key: &str, values: &str) -> NewJob {
    NewJob { key: Some(key.into()), ..NewJob::new(Some(Sealed::in_clear(values.into()))) }
}

fn running(world: &World) -> Vec<Arc<Execution>> {
    let held = world.replica.workers().values().flat_map(|worker| &worker.held);
    held.filter_map(|id| world.replica.execution(*id).cloned()).collect()
}

/// Leases what it can, on a state that was restored from a snapshot and equals the fold of its records.
fn leased(world: &mut World) -> Vec<(ExecutionId, u64)> {
    let mut folded = ClusterState::default();
    world.records.iter().for_each(|record| folded.evolve(record));
    world.replica = restored(&world.replica);
    assert_eq!(folded.state_hash(), world.replica.state_hash());
    lease(world, "suites", "w", 100)
}

fn only_lease(world: &mut World, expected: ExecutionId) -> (ExecutionId, u64) {
    let all = leased(world);
    assert_eq!(Vec::from_iter(all.iter().map(|(id, _)| *id)), [expected]);
    all[0]
}

fn pass(world: &mut World, millis: i64) {
    world.now += millis;
    let open = world.open();
    let waits = open.iter().flat_map(|open| open.waits().map(|(_, wait)| (open.id, wait)));
    world.scheduler(Request::WaitsOver(waits.collect())).expect("accepted");
}

/// Lets all attempts succeed. Returns those of [`TASK`] in order, the most of them at once, and the most open executions.
fn drain(world: &mut World) -> (Vec<Arc<Execution>>, usize, usize) {
    let mut ran = Vec::new();
    let mut parallel_max = 0;
    let mut open_max = 0;
    world.replica = restored(&world.replica);
    while !world.replica.executions().is_empty() {
        while world.replica.left_over() {
            world.scheduler(Request::Continue).expect("accepted");
        }
        let attempts = running(world);
        assert!(!attempts.is_empty(), "the open executions are stuck");
        parallel_max = parallel_max.max(attempts.iter().filter(|open| open.task == TASK).count());
        for open in attempts {
            open_max = open_max.max(world.replica.executions().len());
            world.report(open.id, SUCCEEDED).expect("accepted");
            ran.extend((open.task == TASK).then_some(open));
        }
    }
    assert_eq!(world.count(|event| matches!(event, Event::TaskFailed { .. } | Event::TaskSkipped { .. })), 0);
    (ran, parallel_max, open_max)
}

#[test]
fn events_beyond_the_listed_executions_all_run_and_keep_their_order() {
    let listener = Definition { trigger: events::on_finished(&[]), ..definition() };
    for (task, parallel) in [(listener.clone(), 100), (serial(listener), 1)] {
        let mut world = world_of(&[task]);
        (0..1_010).for_each(|_| _ = world.client(events::event("build.finished", "{}")).expect("published"));
        let (ran, parallel_max, _) = drain(&mut world);
        assert_eq!((ran.len(), parallel_max), (1_010, parallel));
        assert!(parallel > 1 || ran.is_sorted_by_key(|open| open.turn));
    }
}

#[test]
fn calls_beyond_the_listed_executions_wait() {
    let mut world = world_of(&[serial(definition()), calling(TASK, 32), calling(TaskId(2), 32)]);
    run(&mut world, 3, NewJob::default());
    let (ran, parallel_max, _) = drain(&mut world);
    assert_eq!((ran.len(), parallel_max), (1_024, 1));
}

#[test]
fn a_call_has_the_scheduled_time_of_its_run_from_format_24() {
    for (format, expected) in [(23, [1_000_000; 2]), (24, [10, 20])] {
        let mut world = in_format(format, || world_of(&[definition(), calling(TASK, 1)]));
        let instants = vec![Timestamp(10), Timestamp(20)];
        world.client(Request::Backfill { task: TaskId(2), instants, concurrency: 1 }).expect("started");
        assert_eq!(Vec::from_iter(drain(&mut world).0.iter().map(|open| open.scheduled_at.0)), expected);
    }
}

#[test]
fn a_call_overtakes_only_what_its_caller_blocks_and_never_runs_beside_its_task() {
    for (capacity, expected) in [(1, [true, true, false, false]), (10, [false, false, true, true])] {
        let mut world = world_of(&[]);
        world.client(Request::PutGate { gate: ConcurrencyLimit::Pool("a".into()), capacity }).expect("put");
        let sharing = |task| Definition { resources: [("a".into(), 1)].into(), ..task };
        world.create(1, &sharing(serial(definition())), None);
        world.create(2, &sharing(calling(TASK, 2)), None);
        for task in [2, 1, 1] {
            run(&mut world, task, NewJob::default());
        }

        let (ran, parallel_max, _) = drain(&mut world);
        assert_eq!(Vec::from_iter(ran.iter().map(|open| open.caller().is_some())), expected);
        assert_eq!(parallel_max, 1);
    }
}

#[test]
fn nested_matrices_of_calls_exceed_the_quota_by_one_step_with_its_calls() {
    for quota in [1, 20] {
        let mut world = world_of(&[
            definition(),
            calling(TASK, 2),
            calling(TaskId(2), 2),
            calling(TaskId(3), 2),
            calling(TaskId(4), 12),
        ]);
        set_quota(&mut world, Some(quota));
        run(&mut world, 5, NewJob::default());
        let (ran, _, open_max) = drain(&mut world);
        assert_eq!(ran.len(), 96);
        assert!(open_max <= quota as usize + 9, "{open_max} were open");
    }
}

#[test]
fn the_author_of_a_scheduled_call_is_a_requester_of_the_called_run() {
    let mut world = world_of(&[definition(), calling(TASK, 1), calling(TaskId(2), 1)]);
    let edited = calling(TaskId(2), 2);
    for (subject, saved) in [("bob", edited.clone()), ("eve", Definition { timeout: Span(9_000), ..edited })]
    {
        let NewTask { task, rules, definition, next, .. } = new_task(3, &saved, Some(1_001_000));
        let mut command = world.client_command("acme", task_update(task, rules, definition, next));
        if let Origin::Client(client) = &mut command.origin {
            client.subject = subject.into();
        }
        world.apply(&command).outcome.expect("updated");
    }

    world.now = 1_001_000;
    world.replica = restored(&world.replica);
    world.fire(TaskId(3), 1_001_000, None);
    world.report(running(&world)[0].id, SUCCEEDED).expect("accepted");
    let called = world.replica.workflow_run(world.task(TaskId(2)).activity.open[0]).expect("runs");
    assert_eq!(called.requesters(), ["bob".into()]);
}

fn with_number(overlap: Overlap) -> Definition {
    let number = Parameter { schema: "{}".into(), default: Some("1".into()), from: None };
    Definition { parameters: [("n".into(), number)].into(), overlap, ..queued() }
}

#[test]
fn of_the_jobs_with_one_key_one_runs_and_one_waits() {
    for overlap in [Overlap::Allow, Overlap::Skip, Overlap::CancelRunning] {
        let mut world = world_of(&[with_number(overlap)]);
        let first = run(&mut world, 1, keyed("k", "{}"));
        let again = start(&mut world, 1, &[keyed("k", r#"{"n":1}"#)], None);
        assert_eq!(again, Ok(vec![StartedJob { execution: first, is_joined: true }]));
        let other = keyed("k", r#"{"n":2}"#);
        let conflict = start(&mut world, 1, std::slice::from_ref(&other), None);
        assert_eq!(conflict, Err(StartRejection::KeyConflict { key: "k".into(), execution: first }.into()));

        let attempt = only_lease(&mut world, first);
        let second = run(&mut world, 1, other.clone());
        assert_eq!((run(&mut world, 1, other), leased(&mut world)), (second, vec![]));
        complete(&mut world, attempt, SUCCEEDED).expect("accepted");
        only_lease(&mut world, second);
    }
}

#[test]
fn jobs_with_different_keys_take_turns_instead_of_being_skipped() {
    for overlap in [Overlap::Skip, Overlap::QueueOne] {
        let mut world = world_of(&[with_number(overlap)]);
        for job in ["a", "b", "c"].map(|key| run(&mut world, 1, keyed(key, "{}"))) {
            let attempt = only_lease(&mut world, job);
            complete(&mut world, attempt, SUCCEEDED).expect("accepted");
        }
    }
}

#[test]
fn a_bulk_start_joins_its_own_keys_and_starts_nothing_if_they_conflict() {
    let mut world = world_of(&[with_number(Overlap::Allow)]);
    let conflict = start(&mut world, 1, &[keyed("a", "{}"), keyed("a", r#"{"n":2}"#)], None);
    assert_eq!((conflict, world.open()), (Err(StartRejection::RepeatedKey("a".into()).into()), vec![]));

    let started = start(&mut world, 1, &["a", "b", "a"].map(|key| keyed(key, "{}")), None).expect("started");
    assert_eq!((started[2], world.open().len()), (StartedJob { is_joined: true, ..started[0] }, 2));
}

#[test]
fn a_retried_job_has_no_delay_and_waits_for_its_key() {
    let mut world = world_of(&[queued()]);
    let execution = run(&mut world, 1, NewJob { delay: Some(Span(5_000)), ..keyed("k", "{}") });
    let retry = Request::RetryExecution(reopening(&world.only_open()));
    world.client(Request::CancelExecution { execution }).expect("cancelled");
    let second = run(&mut world, 1, keyed("k", "{}"));
    world.client(retry).expect("retried");

    let attempt = only_lease(&mut world, second);
    complete(&mut world, attempt, SUCCEEDED).expect("accepted");
    only_lease(&mut world, execution);
}

#[test]
fn a_delayed_job_blocks_nothing_and_does_not_time_out_and_then_waits_for_its_turn() {
    let mut world =
        world_of(&[Definition { overlap: Overlap::Skip, queue_timeout: Some(Span(100)), ..queued() }]);
    let delayed = run(&mut world, 1, NewJob { delay: Some(Span(5_000)), ..NewJob::default() });
    pass(&mut world, 4_999);
    let prompt = run(&mut world, 1, NewJob::default());
    let attempt = only_lease(&mut world, prompt);

    pass(&mut world, 1);
    pass(&mut world, 99);
    assert_eq!(leased(&mut world), []);
    complete(&mut world, attempt, SUCCEEDED).expect("accepted");
    only_lease(&mut world, delayed);
}

#[test]
fn a_priority_also_orders_the_executions_that_take_turns() {
    let mut world = world_of(&[serial(definition())]);
    let ids = [None, Some(0), None, Some(9)]
        .map(|priority| run(&mut world, 1, NewJob { priority, ..NewJob::default() }));
    assert_eq!(
        Vec::from_iter(drain(&mut world).0.iter().map(|open| open.id)),
        [ids[0], ids[3], ids[2], ids[1]]
    );
}

#[test]
fn a_hold_stops_the_timeouts_of_waiting_jobs_and_keeps_retries_from_format_25() {
    for (format, retries_under_hold) in [(24, 1), (25, 0)] {
        let retry = Retry { max_attempts: 2, ..Retry::DEFAULT };
        let task = Definition { retry, queue_timeout: Some(Span(100)), ..queued() };
        let mut world = in_format(format, || world_of(&[task]));
        let begun = run(&mut world, 1, NewJob::default());
        let attempt = only_lease(&mut world, begun);
        run(&mut world, 1, NewJob::default());
        hold(&mut world, TASK);

        complete(&mut world, attempt, failed()).expect("accepted");
        pass(&mut world, 3_600_000);
        assert_eq!(leased(&mut world).len(), retries_under_hold);
        world.client(Request::ResumeTask { task: TASK }).expect("resumed");
        pass(&mut world, 99);
        assert_eq!(leased(&mut world).len(), 2 - retries_under_hold);
    }
}

#[test]
fn a_manual_retry_waits_for_the_running_execution_from_format_25() {
    for (format, beside) in [(24, 1), (25, 0)] {
        let mut world = in_format(format, || world_of(&[serial(queued())]));
        run(&mut world, 1, NewJob::default());
        let first = world.only_open();
        world.client(Request::CancelExecution { execution: first.id }).expect("cancelled");
        let second = run(&mut world, 1, NewJob::default());
        let attempt = only_lease(&mut world, second);

        world.client(Request::RetryExecution(reopening(&first))).expect("retried");
        assert_eq!(leased(&mut world).len(), beside);
        complete(&mut world, attempt, AttemptOutcome::Succeeded(None)).expect("accepted");
        assert_eq!(leased(&mut world).len(), 1 - beside);
    }
}

fn declaring(names: &[&str], base: Definition) -> Definition {
    let parameter =
        crate::tasks::parameters::Parameter { schema: "{}".into(), default: Some("0".into()), from: None };
    Definition { parameters: names.iter().map(|name| ((*name).into(), parameter.clone())).collect(), ..base }
}

pub(super) fn replace(world: &mut World, definition: &Definition) {
    let NewTask { rules, definition, .. } = new_task(1, definition, None);
    let update = task_update(TASK, rules, definition, None);
    world.client(update).expect("updated");
}

fn lost_value(name: &str) -> Result<Accepted, Rejection> {
    Err(Rejection::LostValue(name.into(), Since))
}

#[test]
fn a_retry_that_would_lose_a_value_is_refused_until_the_task_declares_it_again() {
    let mut world = world_of(&[declaring(&["dry_run"], queued())]);
    run(&mut world, 1, NewJob::new(Some(Sealed::in_clear(r#"{"dry_run":true}"#.into()))));
    let job = world.only_open();
    world.client(Request::CancelExecution { execution: job.id }).expect("cancelled");

    for names in [&["simulate"][..], &[]] {
        replace(&mut world, &declaring(names, queued()));
        assert_eq!(world.client(Request::RetryExecution(reopening(&job))), lost_value("dry_run"));
    }
    replace(&mut world, &declaring(&["dry_run"], queued()));
    world.client(Request::RetryExecution(reopening(&job))).expect("retried");
    assert_eq!(world.only_open().parameters(), Some(r#"{"dry_run":true}"#));
}

#[test]
fn held_jobs_get_the_current_definition_with_their_values_or_none_does() {
    let old = Definition { action: Action::Queue { queue: "old".into(), payload: None }, ..queued() };
    let mut world = world_of(&[declaring(&["a"], old)]);
    hold(&mut world, TASK);
    let job = run(&mut world, 1, NewJob::new(Some(Sealed::in_clear(r#"{"a":1}"#.into()))));
    let redefine = |version| Request::Redefine { task: TASK, version, jobs: vec![job], since: Since };

    replace(&mut world, &declaring(&["b"], queued()));
    assert_eq!(world.client(redefine(2)), lost_value("a"));
    replace(&mut world, &declaring(&["a", "b"], queued()));
    assert_eq!(world.client(redefine(2)), Err(Rejection::VersionMismatch { current: 3 }));

    world.client(redefine(3)).expect("redefined");
    assert_eq!(leased(&mut world), []);
    world.client(Request::ResumeTask { task: TASK }).expect("resumed");
    only_lease(&mut world, job);
    assert_eq!(
        (world.only_open().task_version, world.only_open().parameters()),
        (3, Some(r#"{"a":1,"b":0}"#))
    );
    assert_eq!(world.replica.memory_usage(None), restored(&world.replica).memory_usage(None));
}

#[test]
fn a_calendar_closes_on_time_without_the_leader_and_an_override_overtakes_with_its_calls() {
    let mut world = world_of(&[]);
    let mut called = Definition { overlap: Overlap::Skip, ..queued() };
    enforce(&mut world, &mut called);
    world.create(1, &called, None);
    world.create(2, &Definition { calendars: called.calendars, ..calling(TASK, 1) }, None);
    plan_freeze(&mut world, true, 1_001_000);
    let frozen = run(&mut world, 1, NewJob::default());
    world.now = 1_001_000;
    assert_eq!(leased(&mut world), []);
    assert!(matches!(world.client(Request::RunTask { task: TASK }), Err(Rejection::Overdue { .. })));

    start(&mut world, 2, &[NewJob::default()], Some("hotfix")).expect("started");
    world.report(running(&world)[0].id, SUCCEEDED).expect("accepted");
    let call = world.task(TASK).activity.open[1];
    let attempt = only_lease(&mut world, call);
    plan_freeze(&mut world, true, i64::MAX);
    assert_eq!(world.replica.execution(frozen).expect("open").stage, Stage::Held);
    complete(&mut world, attempt, SUCCEEDED).expect("accepted");
    only_lease(&mut world, frozen);
}

#[test]
fn the_queue_timeout_of_a_job_keeps_running_while_workers_hand_it_back() {
    let mut world = world_of(&[Definition { queue_timeout: Some(Span(2_000)), ..queued() }]);
    let job = run(&mut world, 1, NewJob::default());
    for _ in 0..2 {
        let attempt = only_lease(&mut world, job);
        complete(&mut world, attempt, AttemptOutcome::NotStarted).expect("accepted");
        pass(&mut world, 1_000);
    }
    assert_eq!(status_of_last(&world, TASK), Some(Status::TimedOut));
}

#[test]
fn a_deadline_counts_from_the_call_or_the_end_of_the_delay_and_not_in_a_backfill() {
    let watched = Definition {
        deadline: Some(crate::monitoring::deadline::Deadline::After(Span(100))),
        ..definition()
    };
    let backfill = Request::Backfill { task: TaskId(2), instants: vec![Timestamp(10)], concurrency: 1 };
    let jobs = vec![NewJob { delay: Some(Span(500)), ..NewJob::default() }];
    let delayed = StartRequest::Run { task: TASK, jobs, override_reason: None }.into();
    for (request, is_watched) in
        [(Request::RunTask { task: TaskId(2) }, true), (delayed, true), (backfill, false)]
    {
        let mut world = world_of(&[watched.clone(), calling(TASK, 1)]);
        world.client(request).expect("started");
        world.now += 500;
        for step in running(&world) {
            world.report(step.id, SUCCEEDED).expect("accepted");
        }
        assert_eq!(world.replica.deadlines().next(), is_watched.then_some(Timestamp(world.now + 100)));
    }
}

#[test]
fn an_override_overtakes_an_execution_that_is_parked_later() {
    for is_handed_back in [false, true] {
        let mut world = world_of(&[]);
        let mut task = serial(queued());
        enforce(&mut world, &mut task);
        world.create(1, &task, None);
        let first = run(&mut world, 1, NewJob::default());
        let attempt = is_handed_back.then(|| only_lease(&mut world, first));
        let urgent =
            start(&mut world, 1, &[NewJob::default()], Some("outage")).expect("started")[0].execution;

        plan_freeze(&mut world, false, i64::MAX);
        if let Some(attempt) = attempt {
            complete(&mut world, attempt, AttemptOutcome::NotStarted).expect("accepted");
        }
        only_lease(&mut world, urgent);
    }
}

#[test]
fn the_last_execution_of_a_finished_task_can_be_held() {
    let mut world = World::new();
    world.create(1, &queued(), Some(world.now));
    world.fire(TASK, world.now, None);
    hold(&mut world, TASK);
    assert_eq!(leased(&mut world), []);
    world.client(Request::ResumeTask { task: TASK }).expect("resumed");
    assert_eq!(leased(&mut world).len(), 1);
}

#[test]
fn a_large_backlog_is_held_and_resumed_in_parts_and_none_of_it_slips_through() {
    let mut world = world_of(&[queued()]);
    for _ in 0..3 {
        start(&mut world, 1, &vec![NewJob::default(); 1_000], None).expect("started");
    }
    hold(&mut world, TASK);
    assert!(!world.replica.queue().is_empty());
    assert_eq!(leased(&mut world), []);

    world.client(Request::ResumeTask { task: TASK }).expect("resumed");
    assert!(world.replica.queue().len() < 3_000);
    world.replica = restored(&world.replica);
    while world.replica.left_over() {
        world.scheduler(Request::Continue).expect("accepted");
    }
    assert_eq!(world.replica.queue().len(), 3_000);
}

#[test]
fn a_start_does_not_join_a_retry_of_only_the_failed_items() {
    let mut world = world_of(&[queued()]);
    let execution = run(&mut world, 1, keyed("k", "{}"));
    let mut retry = reopening(&world.only_open());
    retry.retry_items = Some(Sealed::in_clear("[1]".into()));
    world.client(Request::CancelExecution { execution }).expect("cancelled");
    world.client(Request::RetryExecution(retry)).expect("retried");
    assert_ne!(run(&mut world, 1, keyed("k", "{}")), execution);
}

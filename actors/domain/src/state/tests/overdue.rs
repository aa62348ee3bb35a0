//! The task field `deadline`: when `TaskOverdue` is recorded, and when it is not.

use escapement_base::codec::Since;
use escapement_base::limits::WATCHES_PER_TASK_MAX;
use escapement_base::timestamp::Stamp;

use super::*;
use crate::executions::state::Occurrence;
use crate::messages::command::{OccurrenceOverride, Reopening, SkippedRange, SkippedRangeCause};
use crate::monitoring::deadline::Deadline;
use crate::tasks::definition::MisfirePolicy;
use crate::tasks::state::PauseTerms;

const TASK: TaskId = TaskId(1);
/// The first occurrence, at 00:16:41 UTC.
const FIRST: i64 = 1_001_000;
const MINUTE: i64 = 60_000;
const DUE: i64 = FIRST + 10 * MINUTE;

fn bounded() -> Definition {
    Definition { deadline: Some(Deadline::After(Span::minutes(10))), ..definition() }
}

fn world_with(slots: u32, definition: &Definition) -> World {
    let mut world = World::with_worker(slots);
    world.create(1, definition, Some(FIRST));
    world
}

fn fire_at(world: &mut World, at: i64, next: i64) -> ExecutionId {
    world.now = at;
    world.fire(TASK, at, Some(next));
    Occurrence::Scheduled(Timestamp(at)).execution_id(TASK, Timestamp(at))
}

fn fired(slots: u32, definition: &Definition) -> (World, ExecutionId) {
    let mut world = world_with(slots, definition);
    let execution = fire_at(&mut world, FIRST, FIRST + 60 * MINUTE);
    (world, execution)
}

fn run(world: &mut World) -> ExecutionId {
    match world.client(Request::RunTask { task: TASK }) {
        Ok(Accepted::Execution { execution, .. }) => execution,
        other => panic!("{other:?}"),
    }
}

/// Reports a success whose attempt began when it was granted.
fn succeed(world: &mut World, execution: ExecutionId) {
    let grant = world.replica.execution(execution).and_then(|open| open.grant()).expect("running");
    let result = AttemptResult {
        execution,
        tenant: world.tenant(),
        token: grant.token,
        started_at: grant.since,
        finished_at: Timestamp(world.now),
        outcome: AttemptOutcome::Succeeded(None),
        usage: None,
        artifacts: Vec::new(),
    };
    world.reports += 1;
    let report =
        Report { node: WORKER.0, incarnation: WORKER.1, sequence: world.reports, results: vec![result] };
    world.scheduler(Request::Report(report)).expect("accepted");
}

/// Acts as the leader at `now`, proposing twice as after a failover. Returns the new `TaskOverdue` events.
fn check_at(world: &mut World, now: i64) -> Vec<(String, bool)> {
    world.now = now;
    world.replica = restored(&world.replica);
    let recorded = world.records.len();
    let checks = world.replica.deadlines().due(Timestamp(now));
    for _ in 0..2 {
        world.scheduler(Request::CheckDeadlines { checks: checks.clone(), since: Since }).expect("accepted");
    }
    let mut folded = ClusterState::default();
    world.records.iter().for_each(|record| folded.evolve(record));
    assert_eq!(folded.state_hash(), world.replica.state_hash());
    assert_eq!(folded.deadlines().next(), world.replica.deadlines().next());
    world.records[recorded..].iter().filter_map(|record| record.event.overdue()).collect()
}

#[track_caller]
fn check_overdue_once(world: &mut World, due: i64, state: &str) {
    assert_eq!(check_at(world, due - 1), []);
    let expected = format!("no success by the deadline {}: {state}", Timestamp(due));
    assert_eq!(check_at(world, due), [(expected, false)]);
    assert_eq!(world.replica.deadlines().next(), None);
}

#[test]
fn an_execution_without_success_is_overdue_once_in_any_state() {
    check_overdue_once(&mut fired(0, &bounded()).0, DUE, "the execution is still queued");
    let (mut world, execution) = fired(1, &bounded());
    check_overdue_once(&mut world, DUE, "the execution is still running");
    let event = &world.records.last().expect("recorded").event;
    assert_eq!((event.name(), event.task(), event.execution()), ("TaskOverdue", Some(TASK), Some(execution)));
    for (retry, state) in [
        (Retry::DEFAULT, "the execution is waiting for its next attempt"),
        (Retry::NONE, "the execution failed"),
    ] {
        let (mut world, execution) = fired(1, &Definition { retry, ..bounded() });
        world.report(execution, failed()).expect("accepted");
        check_overdue_once(&mut world, DUE, state);
    }
}

#[test]
fn a_success_counts_only_before_the_deadline() {
    for (at, expected) in [(DUE - 1, &["TaskCompleted"][..]), (DUE, &["TaskOverdue", "TaskCompleted"])] {
        let (mut world, execution) = fired(1, &bounded());
        world.now = at;
        succeed(&mut world, execution);
        assert_eq!(world.names(), expected);
        assert_eq!(world.replica.deadlines().next(), None);
    }
}

#[test]
fn a_manual_retry_or_a_later_run_satisfies_a_failure() {
    for is_retry in [true, false] {
        let (mut world, mut execution) = fired(1, &bounded());
        world.report(execution, failed()).expect("accepted");
        world.now += MINUTE;
        if is_retry {
            let reopening = Reopening {
                execution,
                task: TASK,
                occurrence: Occurrence::Scheduled(Timestamp(FIRST)),
                scheduled_at: Timestamp(FIRST),
                status: Status::Failed,
                attempts: 1,
                retry_items: None,
                cause: None,
                as_of: u64::MAX,
                run: None,
                binding: None,
                workflow: None,
                skip: None,
            };
            world.client(Request::RetryExecution(Box::new(reopening))).expect("reopened");
        } else {
            execution = run(&mut world);
        }
        succeed(&mut world, execution);
        assert_eq!(world.replica.deadlines().next(), None);
    }
}

#[test]
fn a_success_satisfies_neither_an_open_execution_nor_a_later_failure() {
    let (mut world, _) = fired(2, &bounded());
    world.now += MINUTE;
    let later = run(&mut world);
    succeed(&mut world, later);
    check_overdue_once(&mut world, DUE, "the execution is still running");

    let (mut world, first) = fired(2, &bounded());
    world.now += MINUTE;
    let later = run(&mut world);
    world.report(later, failed()).expect("accepted");
    succeed(&mut world, first);
    check_overdue_once(&mut world, DUE + MINUTE, "the execution failed");
}

#[test]
fn a_missed_occurrence_is_overdue_unless_its_task_was_paused() {
    for is_paused in [false, true] {
        let mut world = world_with(1, &Definition { misfire: Misfire::of(MisfirePolicy::Skip), ..bounded() });
        if is_paused {
            world.client(Request::PauseTask { task: TASK, terms: PauseTerms::NONE }).expect("paused");
        }
        world.now = FIRST + 5 * MINUTE;
        world.client(Request::ResumeTask { task: TASK }).expect("active");
        let passed = SkippedRange { last: Timestamp(FIRST), count: 1, cause: SkippedRangeCause::Missed };
        world.fire_item(Due { passed: Some(passed), ..world.due(TASK, FIRST, Some(FIRST + 60 * MINUTE)) });
        assert_eq!(world.names(), ["TaskMissed"]);
        if is_paused {
            assert_eq!(world.replica.deadlines().next(), None);
        } else {
            check_overdue_once(&mut world, DUE, "the occurrence was missed");
            assert_eq!(world.records.last().expect("recorded").event.execution(), None);
        }
    }
}

#[test]
fn a_skip_is_overdue_unless_it_was_requested() {
    let mut world = world_with(1, &Definition { overlap: Overlap::Skip, ..bounded() });
    let skip =
        Request::ChangeOccurrence { task: TASK, at: Timestamp(FIRST), change: OccurrenceOverride::Skip };
    world.client(skip).expect("accepted");
    fire_at(&mut world, FIRST, FIRST + 1);
    assert_eq!((world.names(), world.replica.deadlines().next()), (vec!["TaskSkipped"], None));
    let running = fire_at(&mut world, FIRST + 1, FIRST + 2);
    fire_at(&mut world, FIRST + 2, FIRST + 60 * MINUTE);
    succeed(&mut world, running);
    check_overdue_once(&mut world, DUE + 2, "the occurrence was skipped");
}

#[test]
fn deleting_the_task_or_its_deadline_ends_its_watches() {
    let rules = Box::new(SchedulingRules::of(&definition()));
    let definition = Sealed::definition(&definition());
    for request in [
        Request::DeleteTask { task: TASK, expected_version: None },
        task_update(TASK, rules, definition, None),
    ] {
        let (mut world, _) = fired(1, &bounded());
        world.client(request).expect("accepted");
        assert_eq!(world.replica.deadlines().next(), None);
        assert!(world.replica.deadlines().to_snapshot().is_empty());
    }
    let (mut world, _) = fired(1, &bounded());
    world.replica.forget_tenant(world.tenant());
    assert!(world.replica.deadlines().to_snapshot().is_empty());
}

#[test]
fn a_time_of_day_is_planned_by_the_leader_in_the_zone_of_the_trigger() {
    let trigger = Trigger::Cron {
        expression: "* * * * * *".into(),
        timezone: "Asia/Tokyo".into(),
        dst: escapement_schedule::trigger::Dst::default(),
        syntax: escapement_schedule::trigger::Syntax::Crontab,
    };
    let deadline = Deadline::parse_time_of_day("10:00");
    let (mut world, _) = fired(1, &Definition { trigger, deadline, ..definition() });
    assert_eq!(check_at(&mut world, FIRST), []);
    assert_eq!(world.count(|event| event.name() == "DeadlinePlanned"), 1);
    check_overdue_once(&mut world, 60 * MINUTE, "the execution is still running");
}

/// A task that usually takes four minutes, and whose only slot is taken when it fires again.
fn slow_and_queued() -> (World, ExecutionId, i64) {
    let (mut world, first) = fired(1, &bounded());
    world.now += 4 * MINUTE;
    succeed(&mut world, first);
    let other = world.create(2, &definition(), None);
    world.client(Request::RunTask { task: other }).expect("run");
    let blocking = world.only_open().id;
    fire_at(&mut world, FIRST + 60 * MINUTE, FIRST + 120 * MINUTE);
    (world, blocking, DUE + 60 * MINUTE)
}

#[test]
fn a_warning_comes_once_when_the_usual_duration_no_longer_fits() {
    let (mut world, _, due) = slow_and_queued();
    assert_eq!(check_at(&mut world, due - 4 * MINUTE), []);
    let warned = check_at(&mut world, due - 4 * MINUTE + 1);
    assert!(matches!(&warned[..], [(reason, true)] if reason.ends_with("usually takes 4m")), "{warned:?}");
    check_overdue_once(&mut world, due, "the execution is still queued");
}

#[test]
fn an_attempt_that_starts_in_time_gets_no_warning() {
    let (mut world, blocking, due) = slow_and_queued();
    world.now = due - 4 * MINUTE;
    succeed(&mut world, blocking);
    check_overdue_once(&mut world, due, "the execution is still running");
}

#[test]
fn a_retry_that_comes_too_late_is_warned_of_at_once() {
    let retry = Retry {
        initial_delay: Span::minutes(7),
        max_delay: Span::hours(1),
        jitter_per_mille: 0,
        ..Retry::DEFAULT
    };
    let (mut world, first) = fired(1, &Definition { retry, ..bounded() });
    world.now += 4 * MINUTE;
    succeed(&mut world, first);
    let second = fire_at(&mut world, FIRST + 60 * MINUTE, FIRST + 120 * MINUTE);
    world.report(second, failed()).expect("accepted");
    assert!(matches!(check_at(&mut world, FIRST + 60 * MINUTE)[..], [(_, true)]));
}

#[test]
fn a_clock_correction_rewinds_the_deadline_of_a_manual_start() {
    let mut world = world_with(1, &Definition { trigger: Trigger::Manual, ..bounded() });
    world.now = FIRST + 600 * MINUTE;
    run(&mut world);
    let to = Timestamp(FIRST);
    world.now = FIRST;
    world.scheduler(Request::CorrectClock { to, since: Since }).expect("corrected");
    let request = Request::CheckDeadlines { checks: world.replica.deadlines().due(to), since: Since };
    world.apply(&Command {
        stamp: Stamp { corrections: 1, ..to.into() },
        origin: Origin::Scheduler,
        request,
    });
    assert_eq!(world.replica.deadlines().next(), Some(Timestamp(DUE)));
}

#[test]
fn the_watches_of_a_task_that_keeps_failing_are_bounded() {
    let mut world = world_with(1, &bounded());
    for at in (FIRST..).take(WATCHES_PER_TASK_MAX + 3) {
        let execution = fire_at(&mut world, at, at + 1);
        world.report(execution, failed()).expect("accepted");
    }
    assert_eq!(world.replica.deadlines().next(), Some(Timestamp(DUE)), "the oldest failure is kept");
    world.now = DUE + MINUTE;
    while world.replica.deadlines().next().is_some() {
        let checks = world.replica.deadlines().due(Timestamp(world.now));
        world.scheduler(Request::CheckDeadlines { checks, since: Since }).expect("accepted");
    }
    assert_eq!(world.count(|event| event.overdue().is_some()), WATCHES_PER_TASK_MAX);
}

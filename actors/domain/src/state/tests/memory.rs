//! Memory accounts and their limits, and the compact deduplication window.

use escapement_base::codec::Since;
use escapement_base::limits::{COMMAND_WINDOW, IDEMPOTENCY_WINDOW};

use super::agents::{on, one};
use super::window::keyed;
use super::*;
use crate::encoding::capability::Capability;
use crate::messages::event::SkipReason;
use crate::starts::{NewJob, StartRequest};
use crate::tasks::parameters::Parameter;
use crate::tenants::memory::{MemoryRequest, MemorySettings};
use crate::tenants::rules::memory_limits::OVERDRAWN_OPEN_MAX;
use crate::timers::{DueTime, NewTimer, TimerRequest};

const JOB: TaskId = TaskId(1);
const RUN: Request = Request::RunTask { task: JOB };
const DEFAULT_BYTES: usize = 3_700;

fn job() -> Definition {
    let default = Some(format!("{:?}", "x".repeat(DEFAULT_BYTES)));
    let parameters = [("text".into(), Parameter { schema: "{}".into(), default, from: None })].into();
    Definition { action: Action::Queue { queue: "jobs".into(), payload: None }, parameters, ..definition() }
}

fn submit(world: &mut World, request: MemoryRequest) -> Vec<&'static str> {
    world.scheduler(Request::Memory(request, Since)).expect("accepted");
    world.names()
}

/// A cluster that may hold 120,000 bytes, and each tenant 90,000.
fn world_from(format: u8) -> World {
    let mut world = World::at(format);
    world.adopt(Capability::MemoryLimits.since());
    submit(&mut world, MemoryRequest::Report { node: NodeId(1), bytes: Some(400_000) });
    world.create(JOB.0, &job(), Some(1_000_000));
    world
}

/// Starts jobs until one is refused, and returns their number and whether the sum was full.
fn fill(world: &mut World, tenant: &str) -> (usize, bool) {
    for started in 0..100 {
        let command = world.client_command(tenant, RUN);
        if let Err(Rejection::MemoryFull(pressure, _)) = world.apply(&command).outcome {
            return (started, pressure.is_cluster);
        }
    }
    panic!("nothing was refused");
}

fn lease(most: u32) -> Request {
    Request::Lease { queue: "jobs".into(), worker: "w".into(), most, lease: Span::hours(1), wait: Span::ZERO }
}

fn complete(world: &mut World, leased: Result<Accepted, Rejection>) {
    let Ok(Accepted::Leased(leased)) = leased else { panic!("{leased:?}") };
    for (execution, token) in leased {
        let outcome = AttemptOutcome::Succeeded(None);
        world.client(Request::CompleteAttempt { execution, token, outcome }).expect("completed");
    }
}

fn drain(world: &mut World) {
    let leased = world.client(lease(100));
    complete(world, leased);
}

fn with_key(world: &mut World, request: Request, key: &str, digest: u8) -> CommandResponse {
    let command = world.client_command("acme", request);
    world.apply(&keyed(command, world.commands, key, digest))
}

fn pass_minutes(world: &mut World, minutes: u32) {
    for _ in 0..minutes {
        world.now += 60_000;
        let [commands, keys] = [COMMAND_WINDOW, IDEMPOTENCY_WINDOW].map(|it| Timestamp(world.now).minus(it));
        world.scheduler(Request::AdvanceWindow { commands, keys }).expect("advanced");
    }
    world.replica = restored(&world.replica);
}

#[test]
fn a_full_account_refuses_new_work_until_its_work_has_drained() {
    let mut world = world_from(Capability::MemoryLimits.since());
    let first = with_key(&mut world, RUN, "first", 1);
    let (started, is_cluster) = fill(&mut world, "acme");
    assert!(started * DEFAULT_BYTES < 90_000 && !is_cluster, "defaults count: {started} started");
    assert_eq!(submit(&mut world, MemoryRequest::Review), ["MemoryHigh"]);
    world.replica = restored(&world.replica);
    assert!(!world.replica.needs_memory_review());

    assert_eq!(with_key(&mut world, RUN, "first", 1), first);
    assert!(matches!(with_key(&mut world, RUN, "later", 1).outcome, Err(Rejection::MemoryFull(..))));
    let usage = world.replica.memory_usage(None);
    world.client(Request::DeleteCalendar { name: "x".repeat(1_000).into() }).expect_err("unknown");
    assert_eq!(world.replica.memory_usage(None), usage);
    world.fire(JOB, 1_000_000, Some(1_001_000));
    assert_eq!(
        world.count(|it| matches!(it, Event::TaskSkipped { reason: SkipReason::MemoryFull(_), .. })),
        1
    );

    drain(&mut world);
    assert_eq!(world.replica.memory_usage(None).executions, 0);
    assert_eq!(submit(&mut world, MemoryRequest::Review), ["MemoryRecovered"]);
    assert!(with_key(&mut world, RUN, "later", 1).outcome.is_ok(), "a refusal does not bind its key");
}

#[test]
fn a_full_tenant_leaves_the_rest_of_the_cluster_limit_to_others() {
    let mut world = world_from(Capability::MemoryLimits.since());
    fill(&mut world, "acme");
    tenants::send(&mut world, "beta", Request::CreateTasks(vec![new_task(JOB.0, &job(), None)]));
    assert!(matches!(fill(&mut world, "beta"), (1..7, true)));
}

#[test]
fn an_upgraded_cluster_only_warns_until_the_limit_is_enforced() {
    let mut world = world_from(Capability::MemoryLimits.since() - 1);
    (0..20).for_each(|_| drop(world.client(RUN).expect("accepted")));
    assert!(submit(&mut world, MemoryRequest::Review).contains(&"MemoryHigh"));

    submit(&mut world, MemoryRequest::Configure(MemorySettings::new(true, None, None)));
    assert_eq!(fill(&mut world, "acme"), (0, false));
}

#[test]
fn the_limits_follow_the_smallest_member() {
    let mut world = world_from(Capability::MemoryLimits.since());
    for (bytes, expected) in [(Some(900_000), 120_000), (Some(200_000), 60_000), (None, 120_000)] {
        submit(&mut world, MemoryRequest::Report { node: NodeId(2), bytes });
        assert_eq!(world.replica.memory_limits().cluster_bytes, Some(expected));
    }
}

#[test]
fn due_timers_of_a_full_account_fire_as_fast_as_their_executions_end() {
    let mut world = world_from(Capability::MemoryLimits.since());
    let task = world.create(2, &Definition { trigger: Trigger::Timer { since: Since }, ..job() }, None);
    let set = |keys: std::ops::Range<u32>| {
        let due = DueTime::In(Span::ZERO);
        let timer =
            |key: u32| NewTimer { key: key.to_string().into(), due, max_delay: None, parameters: None };
        Request::Timer(TimerRequest::Set { task, timers: keys.map(timer).collect() }, Since)
    };
    world.client(set(0..250)).expect("set");
    fill(&mut world, "acme");
    assert!(matches!(world.client(set(250..251)), Err(Rejection::MemoryFull(..))));
    world.client(set(0..1)).expect("a pending timer can be postponed");

    for _ in 0..4 {
        world
            .scheduler(Request::Timer(TimerRequest::Fire { until: Timestamp(world.now) }, Since))
            .expect("fired");
        assert!(world.replica.open_count(world.task(task)) <= OVERDRAWN_OPEN_MAX);
        drain(&mut world);
    }
    assert_eq!(world.count(|event| event.timer().is_some()), 250);
    assert_eq!(world.replica.memory_usage(None).timers, 0);
}

#[test]
fn a_key_is_remembered_for_an_hour_across_the_upgrade_whatever_its_length() {
    let mut world = World::at(Capability::MemoryLimits.since() - 1);
    world.create(JOB.0, &job(), None);
    let long = "k".repeat(255);
    let earlier = with_key(&mut world, RUN, "earlier", 1);
    world.adopt(Capability::MemoryLimits.since());
    let later = with_key(&mut world, RUN, &long, 1);

    pass_minutes(&mut world, 60);
    assert!(world.replica.memory_usage(None).requests < 100);
    for (key, first) in [("earlier", earlier), (&long, later)] {
        assert_eq!(with_key(&mut world, RUN, key, 1), first);
        assert_eq!(with_key(&mut world, RUN, key, 2).outcome, Err(Rejection::KeyReused));
    }

    pass_minutes(&mut world, 1);
    assert!(world.replica.window().is_empty());
}

#[test]
fn the_key_of_a_lease_outlives_its_command_only_while_an_attempt_is_held() {
    let mut world = world_from(Capability::MemoryLimits.since());
    world.client(RUN).expect("accepted");
    let leased = with_key(&mut world, lease(1), "lease", 1);
    pass_minutes(&mut world, 20);
    assert_eq!(with_key(&mut world, lease(1), "lease", 1), leased);

    complete(&mut world, leased.outcome);
    pass_minutes(&mut world, 11);
    assert!(world.replica.window().is_empty());
}

#[test]
fn a_one_off_task_runs_although_the_account_is_full() {
    let mut world = world_from(Capability::MemoryLimits.since());
    let trigger =
        Trigger::Once { at: Timestamp(1_000_500), if_past: escapement_schedule::trigger::IfPast::Run };
    let task = world.create(2, &Definition { trigger, ..job() }, Some(1_000_500));
    fill(&mut world, "acme");
    world.now = 1_000_500;
    assert_eq!(world.fire(task, 1_000_500, None), (1, 0, 0));
}

#[test]
fn the_names_of_a_narrowed_start_count_from_the_adoption_of_their_format() {
    let mut world = world_from(Capability::CompleteAccounts.since() - 1);
    let task = world.create(2, &on(one()), None);
    let start = |world: &mut World, number: usize| {
        let names = (0..1_000).map(|name| format!("host-{number}-{name}").into());
        let jobs = vec![NewJob { hosts: Some(Arc::new(names.collect())), ..NewJob::default() }];
        world.client(StartRequest::Run { task, jobs, override_reason: None }.into())
    };
    (0..10).for_each(|number| drop(start(&mut world, number).expect("accepted")));
    assert_eq!(restored(&world.replica).memory_usage(None).executions, 10 * 1_000);

    world.adopt(Capability::CompleteAccounts.since());
    assert!(restored(&world.replica).memory_usage(None).executions > 10 * 100_000);
    assert!(matches!(start(&mut world, 10), Err(Rejection::MemoryFull(..))));

    for open in world.open() {
        world.client(Request::CancelExecution { execution: open.id }).expect("cancelled");
    }
    assert_eq!(world.replica.memory_usage(None).executions, 0);
    start(&mut world, 10).expect("the account has drained");
}

#[test]
fn a_definition_counts_once_for_its_task_and_its_executions() {
    let mut world = World::new();
    let usage = |world: &World| restored(&world.replica).memory_usage(None);
    world.create(JOB.0, &Definition { description: "x".repeat(100_000), ..queued_job() }, None);
    (0..3).for_each(|_| drop(world.client(RUN).expect("accepted")));
    let shared = usage(&world);
    assert!(shared.tasks > 100_000 && shared.executions < 100_000, "{shared:?}");

    let NewTask { rules, definition, .. } = new_task(JOB.0, &queued_job(), None);
    let update = task_update(JOB, rules, definition, None);
    world.client(update).expect("updated");
    let outlived = usage(&world);
    assert!(outlived.tasks < 100_000 && outlived.executions / 100_000 == 1, "{outlived:?}");

    drain(&mut world);
    assert_eq!(usage(&world).executions, 0);
}

fn queued_job() -> Definition {
    Definition { trigger: Trigger::Manual, parameters: [].into(), ..job() }
}

/// Replicas of different builds must count alike, so a change of these figures needs a new format.
#[test]
fn the_costs_of_a_task_and_a_job_are_fixed_in_each_format() {
    for (format, expected) in [(24, [400, 1_000]), (25, [416, 674])] {
        let mut world = World::at(format);
        world.create(JOB.0, &queued_job(), None);
        let task = world.replica.memory_usage(None).tasks - world.task(JOB).definition.size() as u64;

        let [first, second] = [(); 2].map(|()| {
            world.client(RUN).expect("accepted");
            world.replica.memory_usage(None).executions
        });
        assert_eq!([task, second - first], expected, "in format {format}");
    }
}

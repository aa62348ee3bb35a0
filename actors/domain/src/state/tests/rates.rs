//! Rates of limits, and limits per key.

use escapement_base::codec::Since;
use escapement_base::limits::{CAPACITY_MAX, WINDOWS_PER_RENEWAL_MAX};
use escapement_base::rate::Rate;
use proptest::prelude::*;

use super::agents::{named, on, succeeded};
use super::leases::{lease, queued};
use super::*;
use crate::placement::{ConcurrencyLimit, WaitsFor};
use crate::tasks::claims::PerKey;
use crate::tasks::parameters::Parameter;
use crate::timers::{DueTime, NewTimer, TimerRequest};
use crate::workflows::WorkflowRequest;

const TASK: TaskId = TaskId(1);

fn per_second(count: u32) -> Rate {
    Rate { count, period: Span::seconds(1) }
}

fn mail() -> ConcurrencyLimit {
    ConcurrencyLimit::Label("api=mail".into())
}

fn mailing(base: Definition) -> Definition {
    let customer = Parameter { schema: "{}".into(), default: None, from: None };
    Definition {
        labels: [("api".into(), "mail".into())].into(),
        parameters: [("customer".into(), customer)].into(),
        ..base
    }
}

fn keyed(max_concurrent: Option<u32>, rate: Option<Rate>) -> Definition {
    let per_key = Some(Arc::new(PerKey { parameter: "customer".into(), max_concurrent, rate }));
    Definition { per_key, ..mailing(definition()) }
}

fn world_with(definition: &Definition) -> World {
    let mut world = World::with_worker(64);
    world.create(1, definition, None);
    world
}

fn put(world: &mut World, gate: ConcurrencyLimit, rate: Rate) {
    world.client(Request::PutRateLimit { gate, capacity: CAPACITY_MAX, rate, since: Since }).expect("put");
}

fn values(customer: usize) -> Sealed {
    Sealed::in_clear(format!(r#"{{"customer":{customer}}}"#).into_bytes())
}

fn run(world: &mut World, customer: usize) -> ExecutionId {
    let request = WorkflowRequest::Run { task: TASK, parameters: values(customer) };
    match world.client(Request::Workflow(request, Since)) {
        Ok(Accepted::Execution { execution, .. }) => execution,
        other => panic!("{other:?}"),
    }
}

fn waits(world: &World, id: ExecutionId) -> Option<WaitsFor> {
    world.replica.queue().waits_for(world.replica.execution(id).expect("open"))
}

fn started(world: &World) -> usize {
    world.count(|event| matches!(event, Event::TaskStarted { .. }))
}

/// Lets time pass, and proposes a renewal only if the leader would. Returns the number of starts so far.
fn pass(world: &mut World, millis: i64) -> usize {
    world.now += millis;
    if world.replica.queue().next_renewal().is_some_and(|at| at.0 <= world.now) {
        world.scheduler(Request::Continue).expect("accepted");
    }
    started(world)
}

#[test]
fn a_rate_holds_in_every_period_and_not_only_in_fixed_ones() {
    for gate in [mail(), ConcurrencyLimit::Tenant] {
        let mut world = world_with(&mailing(definition()));
        put(&mut world, gate.clone(), per_second(3));
        run(&mut world, 0);
        pass(&mut world, 900);
        let [.., last] = [0; 6].map(|customer| run(&mut world, customer));
        assert_eq!(waits(&world, last), Some(WaitsFor::Rate { limit: gate, rate: per_second(3) }));
        assert_eq!([99, 1, 899, 1, 100].map(|millis| pass(&mut world, millis)), [3, 4, 4, 6, 7]);
    }
}

#[test]
fn a_changed_rate_counts_recent_starts_and_a_removed_one_blocks_nothing() {
    for removal in [Request::PutGate { gate: mail(), capacity: 9 }, Request::DeleteGate { gate: mail() }] {
        let mut world = world_with(&mailing(definition()));
        put(&mut world, mail(), per_second(2));
        for customer in 0..6 {
            run(&mut world, customer);
        }
        put(&mut world, mail(), per_second(2));
        assert_eq!(world.names(), [""; 0]);
        put(&mut world, mail(), per_second(3));
        assert_eq!(world.names(), ["PreviousValueKept", "LimitPut", "TaskStarted"]);
        world.client(removal).expect("removed");
        assert_eq!((started(&world), world.replica.queue().next_renewal()), (6, None));
    }
}

#[test]
fn an_external_worker_keeps_its_turn_at_a_rate_that_it_shares_with_nodes() {
    let mut world = world_with(&mailing(queued()));
    put(&mut world, mail(), per_second(1));
    run(&mut world, 0);
    run(&mut world, 0);
    assert_eq!(lease(&mut world, "suites", "w", 5).len(), 1);
    let task = world.create(2, &mailing(definition()), None);
    world.client(Request::RunTask { task }).expect("queued");
    assert_eq!(pass(&mut world, 1_000), 1);
    assert_eq!(world.replica.queue().runnable_queues().len(), 1, "long polls are woken");
    assert_eq!(lease(&mut world, "suites", "w", 5).len(), 1);
    assert_eq!(pass(&mut world, 1_000), 3);
}

#[test]
fn hosts_wait_for_a_rate() {
    let mut world = World::with_agents("a b", &mailing(on(named("a"))));
    put(&mut world, mail(), per_second(1));
    run(&mut world, 0);
    let task = world.create(2, &mailing(on(named("b"))), None);
    world.client(Request::RunTask { task }).expect("queued");
    assert_eq!(world.busy_hosts(), "a");
    pass(&mut world, 1_000);
    assert_eq!(world.busy_hosts(), "a b");
}

#[test]
fn a_busy_key_keeps_its_order_and_blocks_no_other_key() {
    let mut world = world_with(&keyed(Some(1), None));
    let [first, second, third, other] = [7, 7, 7, 8].map(|customer| run(&mut world, customer));
    assert_eq!([second, other].map(|id| waits(&world, id)), [Some(WaitsFor::KeySlot(1)), None]);
    world.report(first, succeeded()).expect("accepted");
    assert_eq!([second, third].map(|id| waits(&world, id)), [None, Some(WaitsFor::KeySlot(1))]);
}

#[test]
fn the_rate_of_a_key_outlasts_its_executions_and_a_snapshot() {
    let mut world = world_with(&keyed(None, Some(per_second(1))));
    let first = run(&mut world, 7);
    world.report(first, succeeded()).expect("accepted");
    world.replica = restored(&world.replica);
    let ids = [7, 8].map(|customer| run(&mut world, customer));
    assert_eq!(ids.map(|id| waits(&world, id)), [Some(WaitsFor::KeyRate(per_second(1))), None]);
    assert_eq!([999, 1].map(|millis| pass(&mut world, millis)), [2, 3]);
}

#[test]
fn after_a_clock_correction_a_rate_blocks_for_one_period() {
    let mut world = world_with(&keyed(None, Some(per_second(1))));
    put(&mut world, mail(), per_second(1));
    let to = Timestamp(world.now);
    world.now += 3_600_000;
    let [_, second] = [7, 7].map(|customer| run(&mut world, customer));
    world.scheduler(Request::CorrectClock { to, since: Since }).expect("corrected");
    let due = to.plus(Span::seconds(1));
    assert_eq!((started(&world), world.replica.queue().next_renewal()), (1, Some(due)));
    let stamp = escapement_base::timestamp::Stamp { corrections: 1, ..due.into() };
    world.apply(&Command { stamp, origin: Origin::Scheduler, request: Request::Continue });
    assert_eq!(waits(&world, second), None);
}

/// The task's own limit opens and closes at every grant, which would be quadratic if it visited the keys.
#[test]
fn thousands_of_keys_run_and_are_then_dropped_in_bounded_steps() {
    const KEYS: usize = 3_000;
    let base = keyed(Some(1), Some(per_second(1)));
    let mut world =
        world_with(&Definition { trigger: Trigger::Timer { since: Since }, max_concurrent: Some(1), ..base });
    for key in 0..KEYS {
        let timer = NewTimer {
            key: key.to_string().into(),
            due: DueTime::In(Span::ZERO),
            max_delay: None,
            parameters: Some(values(key)),
        };
        world
            .client(Request::Timer(TimerRequest::Set { task: TASK, timers: vec![timer] }, Since))
            .expect("set");
    }
    while let Some(until) = world.replica.next_timer() {
        world.scheduler(Request::Timer(TimerRequest::Fire { until }, Since)).expect("fired");
    }
    assert_eq!(world.replica.queue().len(), KEYS - 1);
    while let Some(id) = world.replica.workers()[&WORKER].held.first().copied() {
        world.report(id, succeeded()).expect("accepted");
    }
    assert_eq!(pass(&mut world, 2_000), KEYS);
    assert_eq!(world.replica.queue().keep().key_windows.len(), KEYS - WINDOWS_PER_RENEWAL_MAX);
    while world.replica.queue().next_renewal().is_some() {
        pass(&mut world, 1);
    }
    assert_eq!(world.replica.queue().keep().key_windows.len(), 0);
}

fn play(world: &mut World, action: u8, which: u8) {
    let open = world.open();
    let chosen = open.get(usize::from(which) % open.len().max(1));
    match (action, chosen) {
        (0, _) => put(world, mail(), per_second(1 + u32::from(which % 4))),
        (1, _) => drop(world.client(Request::DeleteGate { gate: mail() })),
        (2 | 3, _) => drop(pass(world, i64::from(which) * 4)),
        (4, Some(open)) => drop(world.client(Request::CancelExecution { execution: open.id })),
        (5, Some(open)) => {
            drop(world.client(Request::SetPriority { execution: open.id, priority: which % 10 }))
        }
        (6..=9, Some(open)) if open.grant().is_some() => drop(world.report(open.id, succeeded())),
        _ => drop(run(world, usize::from(which % 3))),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn snapshots_and_folds_decide_alike_and_nothing_stays_queued(
        format in current_formats(),
        steps in prop::collection::vec((0..12_u8, any::<u8>()), 1..60),
    ) {
        let definition = Definition { max_concurrent: Some(4), ..keyed(Some(2), Some(per_second(2))) };
        let [mut world, mut restarted] = [(); 2].map(|()| in_format(format, || world_with(&definition)));
        for (action, which) in steps {
            restarted.replica = restored(&restarted.replica);
            play(&mut world, action, which);
            play(&mut restarted, action, which);
        }
        let mut folded = ClusterState::default();
        world.records.iter().for_each(|record| folded.evolve(record));
        prop_assert_eq!(folded.state_hash(), world.replica.state_hash());
        prop_assert_eq!(restarted.replica.state_hash(), world.replica.state_hash());
        for _ in 0..=world.open().len() {
            pass(&mut world, 1_000);
            for open in world.open().iter().filter(|open| open.grant().is_some()) {
                world.report(open.id, succeeded()).expect("accepted");
            }
        }
        prop_assert!(world.open().is_empty());
    }
}

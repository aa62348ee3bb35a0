//! The depth, age, traffic and readiness of external queues.

use escapement_base::codec::Since;
use escapement_base::rate::Rate;
use proptest::prelude::*;

use super::leases::{complete, end, lease, queued, world_with};
use super::starts::hold;
use super::*;
use crate::placement::ConcurrencyLimit;
use crate::placement::rules::queue_counts::QueueMetrics;
use crate::starts::{NewJob, StartRequest};
use crate::tasks::claims::PerKey;
use crate::tasks::parameters::Parameter;

/// The queue's metrics, after checking that a restored replica counts the same.
fn metrics(world: &World) -> QueueMetrics {
    let [counted, recounted] = [&world.replica, &restored(&world.replica)].map(|replica| {
        replica.queue_metrics(world.tenant(), Some("suites"), Timestamp(world.now)).pop().unwrap_or_default()
    });
    assert_eq!((counted.depth, counted.ready), (recounted.depth, recounted.ready));
    counted
}

fn start(world: &mut World, task: TaskId, job: NewJob) {
    world.client(StartRequest::Run { task, jobs: vec![job], override_reason: None }.into()).expect("started");
}

#[test]
fn a_lost_job_at_the_head_does_not_hide_the_age_of_the_others() {
    let (mut world, _) = world_with(&queued(), 2);
    let oldest = world.open().iter().map(|open| open.queued_at).max();
    let leased = lease(&mut world, "suites", "w", 1);
    world.now += 90_000;
    end(&mut world, leased[0], false);
    assert_eq!(metrics(&world).depth.oldest, oldest);
}

#[test]
fn delayed_held_and_paused_jobs_demand_no_worker() {
    let (mut world, task) = world_with(&queued(), 3);
    start(&mut world, task, NewJob { delay: Some(Span::minutes(1)), ..NewJob::new(None) });
    lease(&mut world, "suites", "w", 1);
    assert_eq!((metrics(&world).demand(), metrics(&world).depth.delayed), (3, 1));

    world.client(Request::PauseQueue { queue: "suites".into(), paused: true }).expect("paused");
    assert_eq!((metrics(&world).demand(), metrics(&world).depth.waiting), (1, 2));

    world.client(Request::PauseQueue { queue: "suites".into(), paused: false }).expect("resumed");
    hold(&mut world, task);
    let held = metrics(&world);
    assert_eq!((held.demand(), held.depth.held, held.depth.oldest), (1, 2, None));
}

#[test]
fn traffic_is_a_rate_for_a_minute_and_history_for_an_hour() {
    let (mut world, _) = world_with(&queued(), 2);
    for leased in lease(&mut world, "suites", "w", 2) {
        complete(&mut world, leased, AttemptOutcome::Succeeded(None)).expect("accepted");
    }
    let traffic = metrics(&world).last_minute;
    assert_eq!((traffic.added, traffic.succeeded, traffic.failed), (2, 2, 0));

    world.now += 120_000;
    assert_eq!(metrics(&world).last_minute.added, 0);
    let history = world.replica.queue_history(world.tenant(), "suites", Timestamp(world.now));
    assert_eq!(history.iter().map(|(_, traffic)| traffic.succeeded).sum::<usize>(), 2);
    assert!(world.replica.queue_metrics(world.tenant(), None, Timestamp(world.now + 3_600_000)).is_empty());
}

proptest! {
    #[test]
    fn the_ready_jobs_are_those_that_a_large_worker_gets(
        limits in prop::array::uniform6(1..20_u32),
        jobs in prop::collection::vec((0..3_u8, 0..2_u8), 1..25),
        running in 1..4_u32,
    ) {
        let [of_task, of_key, key_rate, pool, capacity, rate] = limits;
        let per_minute = |count| Rate { count, period: Span::minutes(1) };
        let per_key = PerKey { parameter: "n".into(), max_concurrent: Some(of_key.div_ceil(4)), rate: Some(per_minute(key_rate)) };
        let definition = Definition {
            max_concurrent: Some(of_task),
            per_key: (of_key < 15).then(|| Arc::new(per_key)),
            resources: [("db".into(), 2)].into(),
            parameters: [("n".into(), Parameter { schema: "{}".into(), default: None, from: None })].into(),
            ..queued()
        };
        let mut world = World::with_worker(1);
        world.client(Request::PutGate { gate: ConcurrencyLimit::Pool("db".into()), capacity: 3 * pool }).expect("put");
        let gate = ConcurrencyLimit::Queue("suites".into());
        world.client(Request::PutRateLimit { gate, capacity, rate: per_minute(rate), since: Since }).expect("put");
        let task = world.create(1, &definition, None);
        for (key, priority) in jobs {
            let values = Sealed::in_clear(format!(r#"{{"n":{key}}}"#).into_bytes());
            start(&mut world, task, NewJob { priority: Some(priority), ..NewJob::new(Some(values)) });
        }
        lease(&mut world, "suites", "small", running);

        let ready = metrics(&world).ready;
        prop_assert_eq!(lease(&mut world, "suites", "large", 100).len(), ready);
        prop_assert_eq!(metrics(&world).ready, 0);
    }
}

//! A run with monitored jobs as its only workload, under the faults of a profile.
//!
//! A job pings on time, early, late, in bursts and not at all, and some of its runs never end. Once the world
//! has healed, every job falls silent.

use std::cell::RefCell;
use std::rc::Rc;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Span;
use escapement_domain::monitoring::monitor::QUEUE;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::Definition;
use escapement_schedule::trigger::{Dst, Syntax, Trigger};
use escapement_service::monitoring::monitors::PingReport;
use escapement_service::monitoring::monitors::pings::Signal;
use escapement_service::{Caller, ServiceError};
use escapement_task_files::tasks::ValidatedTask;
use futures::FutureExt;
use tokio::runtime::{Builder, RngSeed};
use tokio::task::{LocalSet, spawn_local};

use super::clients::caller;
use super::{World, faults, operator, quorum, watch};
use crate::evidence::Evidence;
use crate::plants::Planted;
use crate::profile::Profile;
use crate::rng::SimRng;

/// The period of every job, in ms.
pub(crate) const PERIOD_MS: u64 = 5_000;
/// The grace period of every monitor, which also limits its runs, in ms.
pub(crate) const GRACE_MS: u64 = 2_000;
/// The number of jobs. Every other one has a cron schedule.
const JOBS: u64 = 6;
/// A job's request timeout, in ms.
const REQUEST_TIMEOUT_MS: u64 = 2_000;
/// How long the jobs are silent at the end, in ms.
const SILENCE_MS: u64 = 25_000;

/// The pings that got a definite response, each by its correlation id.
#[derive(Debug, Default)]
pub struct PingResponses {
    /// The pings that were acknowledged.
    pub acknowledged: Vec<String>,
    /// The pings that were rejected, with the error.
    pub rejected: Vec<(String, String)>,
}

/// Runs a seed to its end.
///
/// # Errors
/// Tokio's error if the runtime cannot be created.
pub fn run(
    seed: u64,
    profile: Profile,
    active_ms: u64,
    planted: Planted,
) -> std::io::Result<(Evidence, PingResponses)> {
    let mut rng = SimRng::new(seed);
    escapement_raft::runtime::seed(seed);
    planted.plant();
    let order = RngSeed::from_bytes(&rng.bits().to_be_bytes());
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).rng_seed(order).build()?;
    let responses = Rc::new(RefCell::new(PingResponses::default()));
    let evidence = LocalSet::new().block_on(&runtime, async {
        let world = World::new(rng, profile.settings_for(Some(active_ms)), planted, false);
        spawn_local(operator::supervise(world.clone()));
        spawn_local(operator::operate(world.clone()));
        spawn_local(watch::compare(world.clone()));
        spawn_local(quorum::watch(world.clone()));
        if world.settings.fault_gap_ms > 0 {
            spawn_local(faults::inject_faults(world.clone()));
            spawn_local(faults::crash_leaders(world.clone()));
        }
        for number in 0..JOBS {
            spawn_local(work(world.clone(), number, responses.clone()));
        }
        world.pause(active_ms).await;
        world.heal();
        world.pause(SILENCE_MS).await;
        world.close()
    });
    Ok((evidence, responses.take()))
}

/// Creates a job's monitor, once the cluster supports monitors.
async fn create(world: &World, number: u64) -> TaskId {
    let trigger = match number % 2 {
        0 => Trigger::Interval { every: Span(PERIOD_MS), anchor: None },
        _ => Trigger::Cron {
            expression: format!("*/{} * * * * *", PERIOD_MS / 1_000),
            timezone: "UTC".into(),
            dst: Dst::default(),
            syntax: Syntax::Crontab,
        },
    };
    let action = Action::Queue { queue: QUEUE.into(), payload: None };
    let definition = Definition {
        queue_timeout: Some(Span(GRACE_MS)),
        ..Definition::new(format!("job-{number}"), trigger, action)
    };
    loop {
        // An earlier try whose response was lost may have taken its name.
        let name = format!("{}-{}", definition.name.unscoped(), world.context.now()).into();
        let task = ValidatedTask { definition: Definition { name, ..definition.clone() }, state: None };
        let created = world.call(REQUEST_TIMEOUT_MS, move |service| {
            async move {
                service.monitor_service().monitors(&caller(None), None, TaskId(0), 1).await?;
                service.task_service().create_task(&caller(None), task).await
            }
            .boxed_local()
        });
        match created.await {
            Some(Ok(task)) => return task.id,
            Some(Err(_)) | None => world.pause(300).await,
        }
    }
}

/// Runs a job until the world heals.
async fn work(world: Rc<World>, number: u64, responses: Rc<RefCell<PingResponses>>) {
    let task = create(&world, number).await;
    while world.healed().is_none() {
        let run_id = world.context.draw(SimRng::bits);
        let send = |signal| drop(spawn_local(ping(world.clone(), task, signal, run_id, responses.clone())));
        let draw = |low, high| world.context.draw(|rng| rng.between(low, high));
        let began = world.context.now();
        match draw(0, 9) {
            0 => world.pause(draw(1, 3) * PERIOD_MS).await,
            1 => (0..10).for_each(|_| send(Some(Signal::Succeeded))),
            2 => (0..2).for_each(|_| send(Some(Signal::Started))),
            3 => send(Some(Signal::Failed { code: Some(1) })),
            4 | 5 => {
                send(Some(Signal::Started));
                world.pause(draw(0, GRACE_MS + GRACE_MS / 4)).await;
                send(None);
                send(Some(Signal::Succeeded));
            }
            _ => send(Some(Signal::Succeeded)),
        }
        let since = if number.is_multiple_of(2) {
            world.context.now() - began
        } else {
            world.context.wall().0.cast_unsigned()
        };
        let until_due = PERIOD_MS - since % PERIOD_MS;
        let pause = match draw(0, 3) {
            0 => until_due,
            1 => until_due.saturating_sub(draw(0, 700)),
            2 => until_due + GRACE_MS - draw(0, 30),
            _ => until_due + draw(0, GRACE_MS),
        };
        world.pause(pause).await;
    }
}

async fn ping(
    world: Rc<World>,
    task: TaskId,
    signal: Option<Signal>,
    run_id: u128,
    responses: Rc<RefCell<PingResponses>>,
) {
    let name = format!("{:032x}", world.context.draw(SimRng::bits));
    let job = Caller { correlation_id: name.as_str().into(), ..caller(None) };
    let report = PingReport { signal, run_id: Some(run_id), output: "" };
    let response = world.call(REQUEST_TIMEOUT_MS, move |service| {
        async move { service.monitor_service().record_ping(&job, task, report).await }.boxed_local()
    });
    match response.await {
        Some(Ok(())) => responses.borrow_mut().acknowledged.push(name),
        Some(Err(error @ (ServiceError::Rejected(_) | ServiceError::NoSuchTask))) => {
            responses.borrow_mut().rejected.push((name, error.to_string()));
        }
        // The cluster is unavailable, or the outcome is unknown.
        Some(Err(_)) | None => {}
    }
}

//! The wheel's own throughput, on a log that accepts everything. Run with `--nocapture` to see the timings.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use escapement_actors::disk_space::DiskSpaceWatch;
use escapement_actors::intent::SubmitError;
use escapement_actors::local_replica::LocalReplica;
use escapement_actors::pool::Pool;
use escapement_actors::ports::{Clock, Leadership, Log, NoopObserver, UnlimitedDisk};
use escapement_actors::wheel::{WheelDependencies, WheelHandle};
use escapement_actors::worker::clocks::ClockWatch;
use escapement_base::identifier::{CommandId, NodeId, TaskId};
use escapement_base::limits::{CREATES_PER_COMMAND_MAX, FIRES_PER_COMMAND_MAX};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::messages::command::{Client, Command, NewTask, Origin, Request};
use escapement_domain::messages::response::{Accepted, CommandResponse};
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::scheduling_rules::SchedulingRules;
use escapement_domain::tasks::sealed::Sealed;
use escapement_schedule::trigger::{Dst, Syntax, Trigger};
use escapement_schedule::zone_data_version;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::cluster::{TENANT, at, noop, once};
use crate::stage::BEGIN;

const TASKS: usize = 3 * FIRES_PER_COMMAND_MAX;

struct RealClock(Instant);

impl Clock for RealClock {
    fn now(&self) -> Timestamp {
        at(10)
    }

    #[expect(clippy::disallowed_methods, reason = "this is the Clock of the measurement")]
    fn monotonic(&self) -> Duration {
        Instant::now().duration_since(self.0)
    }
}

/// Accepts every command and applies none.
struct NullLog {
    leadership: watch::Sender<Leadership>,
    bytes: Arc<AtomicU64>,
    commands: Arc<AtomicU64>,
}

impl Log for NullLog {
    fn propose(&self, command: Vec<u8>) -> BoxFuture<'static, Result<CommandResponse, SubmitError>> {
        self.bytes.fetch_add(command.len() as u64, Ordering::Relaxed);
        self.commands.fetch_add(1, Ordering::Relaxed);
        let settled = Accepted::Settled { fired: 1, passed_over: 0, ignored: 0 };
        std::future::ready(Ok(CommandResponse { index: 1, outcome: Ok(settled) })).boxed()
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    fn read_barrier(&self) -> BoxFuture<'static, Result<u64, SubmitError>> {
        std::future::ready(Ok(0)).boxed()
    }
}

fn filled(definition: &Definition, next: Timestamp) -> Arc<LocalReplica> {
    let replica = Arc::new(LocalReplica::default());
    let new = |id: usize| NewTask {
        task: TaskId(id as u128 + 1),
        rules: Box::new(SchedulingRules::of(definition)),
        definition: Sealed::definition(definition),
        created_at: BEGIN,
        next: Some(next),
        paused: false,
    };
    let ids: Vec<usize> = (0..TASKS).collect();
    for (index, ids) in ids.chunks(CREATES_PER_COMMAND_MAX).enumerate() {
        let client = Client {
            command: CommandId(index as u128),
            issued_at: BEGIN,
            idempotency: None,
            tenant: TENANT.into(),
            subject: "ann".into(),
            correlation_id: "c".into(),
        };
        let request = Request::CreateTasks(ids.iter().copied().map(new).collect());
        let command = Command { stamp: BEGIN.into(), origin: Origin::Client(client), request }.encode();
        replica.apply(index as u64 + 1, &[Bytes::from(command)]).expect("of this version");
    }
    replica
}

#[expect(clippy::disallowed_methods, reason = "this is the Clock of the measurement")]
async fn measure(what: &str, definition: Definition, next: Timestamp) {
    let replica = filled(&definition, next);
    let begin = Instant::now();
    let clock = Arc::new(RealClock(begin));
    let bytes = Arc::new(AtomicU64::new(0));
    let commands = Arc::new(AtomicU64::new(0));
    let leadership = watch::Sender::new(Leadership { term: 1, leader: Some(NodeId(1)), leading: true });
    let log = Arc::new(NullLog { leadership, bytes: bytes.clone(), commands: commands.clone() });
    let clocks = ClockWatch::new(NodeId(1), clock.clone());
    clocks.count([NodeId(1)].into());
    let disk_space = DiskSpaceWatch::new(Arc::new(UnlimitedDisk), clock.clone(), None);
    let observer = Arc::new(NoopObserver);
    let zone_data = Arc::new(|| zone_data_version().into());
    let _wheel = WheelHandle::start(WheelDependencies {
        log,
        replica,
        clock,
        clocks,
        disk_space,
        observer,
        pool: Pool::Inline,
        zone_data,
    });
    while commands.load(Ordering::Relaxed) < (TASKS / FIRES_PER_COMMAND_MAX) as u64 {
        tokio::task::yield_now().await;
    }
    let took = begin.elapsed();
    println!(
        "{what}: {TASKS} tasks filled, planned and proposed in {took:?}, {:.0}/s",
        TASKS as f64 / took.as_secs_f64()
    );
}

#[test]
fn due_tasks_are_proposed_in_full_batches() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    tokio::task::LocalSet::new().block_on(&runtime.expect("a runtime always starts"), async {
        measure("once", noop(once(10)), at(10)).await;
        let every = Trigger::Interval { every: Span::hours(1), anchor: Some(at(10)) };
        measure("interval", noop(every), at(10)).await;
        let cron = Trigger::Cron {
            expression: "0 2 * * 1-5".into(),
            timezone: "Europe/Berlin".into(),
            dst: Dst::default(),
            syntax: Syntax::Crontab,
        };
        measure("cron", noop(cron), at(10)).await;
    });
}

//! The workload of the profile `problems`: a week of rarely due work, and an operator who reads the list of problems.
//!
//! An idle cluster costs as much for each second as its heartbeats do, so a week is out of reach. Instead, the cluster runs in
//! shifts of seconds, and the power fails in between. The outages also make the tasks miss occurrences, and make each node read
//! its ledger from its disk again.

mod reading;
mod tasks;

use std::rc::Rc;

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::Execution;
use escapement_domain::messages::command::OccurrenceOverride;
use escapement_domain::tasks::state::{PauseTerms, Phase};
use escapement_service::tasks::schedules::occurrence_input::BackfillRange;
use escapement_service::{Service, ServiceError};
use futures::FutureExt;

use self::tasks::{LEAVER, PAUSED_QUEUE, Tasks};
use super::World;
use super::agents::{TENANT, administrator, start_steady_host};
use crate::hosts::host_name;

/// The time between two occurrences of a rare task. Four a day are the most that count as rare.
const PERIOD: Span = Span::hours(6);
const HOSTS: u64 = 2;
/// The time from the creation of the tasks to their first occurrence.
const LEAD: Span = Span::seconds(2);
const REQUEST_TIMEOUT_MS: u64 = 3_000;
const POLL_MS: u64 = 200;
/// How long the operator keeps trying one thing, in ms.
const GIVE_UP_AFTER_MS: u64 = 60_000;

/// A request of the operator. An occurrence is given by its number, from 0.
#[derive(Clone, Copy, Debug)]
enum Order {
    Resolve(TaskId, u64),
    Backfill(TaskId, u64),
    Skip(TaskId, u64),
    Pause(TaskId),
    Resume(TaskId),
    PauseQueue,
    SetOwnerDisabled(bool),
    SetHostDrained(bool),
    Cancel(ExecutionId),
}

/// The time of an occurrence, from the first one.
fn periods(count: u64) -> Span {
    Span(PERIOD.0 * count)
}

impl Order {
    async fn serve(self, service: Service, first: Timestamp) -> Result<(), ServiceError> {
        let caller = &administrator();
        let due = |number| first.plus(periods(number));
        match self {
            Self::Resolve(task, number) => {
                service.ledger_service().resolve(caller, task, due(number), "not needed").await.map(drop)
            }
            Self::Backfill(task, number) => {
                let range = BackfillRange::between(due(number).minus(Span::seconds(1)), due(number));
                service.schedule_service().backfill(caller, task, range, None).await.map(drop)
            }
            Self::Skip(task, number) => {
                service
                    .schedule_service()
                    .change_occurrence(caller, task, due(number), OccurrenceOverride::Skip)
                    .await
            }
            Self::Pause(task) => {
                service.task_service().pause_task(caller, task, PauseTerms::NONE).await.map(drop)
            }
            Self::Resume(task) => service.task_service().resume_task(caller, task).await.map(drop),
            Self::PauseQueue => {
                service.limit_service().pause_queue(caller, PAUSED_QUEUE, true).await.map(drop)
            }
            Self::SetOwnerDisabled(is_disabled) => match is_disabled {
                true => service.access_service().disable_user(caller, LEAVER, Vec::new()).await,
                false => service.access_service().enable_user(caller, LEAVER).await,
            },
            Self::SetHostDrained(is_drained) => {
                service.agent_service().drain_agent(caller, &host_name(HOSTS - 1), is_drained).await.map(drop)
            }
            Self::Cancel(execution) => {
                service.execution_service().cancel_execution(caller, execution).await.map(drop)
            }
        }
    }
}

/// Runs all shifts. Afterwards, the world has healed and no run waits.
pub(super) async fn run(world: &Rc<World>) {
    let healing = async {
        while world.context.uptime_ms() < world.settings.active_ms {
            world.pause(POLL_MS).await;
        }
        world.heal();
    };
    let (operator, ()) = futures::future::join(work_shifts(world), healing).await;

    let is_waiting_run = |open: &Execution| !open.id.is_step() && operator.tasks.waiting.contains(&open.task);
    for run in operator.open_executions(is_waiting_run) {
        operator.send(Order::Cancel(run)).await;
    }
}

async fn work_shifts(world: &Rc<World>) -> Operator {
    for number in 0..HOSTS {
        start_steady_host(world, number).await;
    }
    let first = world.context.wall().plus(LEAD);
    let tasks = Tasks::create(world, first).await;
    let Tasks { steady, broken, paused, orphaned, .. } = tasks;
    let operator = Operator { world: world.clone(), tasks, first };
    operator.send(Order::PauseQueue).await;

    let switch_off = [Order::Pause(paused), Order::SetOwnerDisabled(true), Order::SetHostDrained(true)];
    let switch_on = [Order::Resume(paused), Order::SetOwnerDisabled(false), Order::SetHostDrained(false)];
    let shifts: [(Span, &[Order]); 7] = [
        (Span::ZERO, &[Order::Resolve(broken, 0), Order::Skip(broken, 1)]),
        // Shortly before and after the bound for runs that have not started.
        (Span::minutes(14), &switch_off),
        (Span::seconds(15 * 60 + 30), &[]),
        (periods(1), &[]),
        // The outage has swallowed occurrence 2.
        (periods(3), &switch_on),
        (periods(4), &[Order::Resolve(steady, 2), Order::Backfill(orphaned, 1)]),
        // The verdicts of the first occurrences, and of the swallowed one, are now more than a week old.
        (periods(32), &[]),
    ];

    for (number, (offset, orders)) in (1..).zip(shifts) {
        operator.work_shift(offset, orders).await;

        // Each shift gets its share of the faults.
        let share_ms = world.settings.active_ms * number / shifts.len() as u64;
        world.pause(share_ms.saturating_sub(world.context.uptime_ms())).await;
    }
    operator
}

struct Operator {
    world: Rc<World>,
    tasks: Tasks,
    /// The time of the first occurrence.
    first: Timestamp,
}

impl Operator {
    async fn work_shift(&self, offset: Span, orders: &[Order]) {
        let start = self.first.plus(offset);
        if offset > Span::ZERO {
            self.world.cut_power_until(start).await;
        }
        self.read_when_idle(start).await;

        for order in orders.iter().copied().chain(self.draw_repairs(offset.0 / PERIOD.0)) {
            self.send(order).await;
        }
        self.read_when_idle(start).await;
    }

    /// Resolves or backfills some occurrences of the flaky tasks, whether or not they need it.
    fn draw_repairs(&self, latest: u64) -> Vec<Order> {
        let draw = |task| {
            self.world.context.draw(|rng| {
                let number = rng.below(latest + 1);
                rng.pick(&[None, Some(Order::Resolve(task, number)), Some(Order::Backfill(task, number))])
            })
        };
        self.tasks.flaky.into_iter().filter_map(draw).collect()
    }

    /// Repeats a request until it is applied or refused.
    async fn send(&self, order: Order) {
        let first = self.first;
        self.world.context.note(&[39], || format!("the operator sends {order:?}"));
        self.repeat(async || {
            let serve = move |service| order.serve(service, first).boxed_local();
            let response = self.world.call(REQUEST_TIMEOUT_MS, serve).await;
            matches!(response, Some(Ok(()) | Err(ServiceError::Invalid { .. } | ServiceError::Rejected(_))))
        })
        .await;
    }

    /// Reads the lists when the occurrences up to a time are settled, and all work that can end has ended.
    async fn read_when_idle(&self, due: Timestamp) {
        let is_settled = || {
            let ledger = self.world.ledger.borrow();
            let mut active = ledger.state().tasks().iter().filter(|task| task.phase() == Phase::Active);
            active.all(|task| task.next.is_none_or(|next| next > due))
        };
        let can_end = |open: &Execution| !self.tasks.waiting.contains(&open.task);
        self.repeat(async || is_settled() && self.open_executions(can_end).is_empty()).await;
        self.repeat(async || self.world.read_problems(TENANT).await).await;
    }

    fn open_executions(&self, is_wanted: impl Fn(&Execution) -> bool) -> Vec<ExecutionId> {
        let ledger = self.world.ledger.borrow();
        ledger.state().executions().values().filter(|open| is_wanted(open)).map(|open| open.id).collect()
    }

    /// Tries until it succeeds, or gives up. A case that is lost that way makes the simulation inconclusive.
    async fn repeat(&self, attempt: impl AsyncFn() -> bool) {
        let give_up_at = self.world.context.now() + GIVE_UP_AFTER_MS;
        while !attempt().await && self.world.context.now() < give_up_at {
            self.world.pause(POLL_MS).await;
        }
    }
}

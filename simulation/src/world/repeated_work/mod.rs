//! A run whose only workload is operators who start work and repeat it, under the faults of a profile.
//!
//! They use every way to start, and often send a request twice at once. Each request has its position in
//! [`Workload::orders`] as its correlation ID, so that the checker knows what was asked for.

mod orders;
mod tasks;

use std::cell::RefCell;
use std::rc::Rc;

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::monitoring::ledger::Day;
use escapement_service::ServiceError;
use futures::FutureExt;
use futures::future::join_all;
use tokio::task::spawn_local;

pub(crate) use self::orders::{Order, OrderKind};
use self::tasks::{LATE_DAY_START, MONITOR_PERIOD_MS, Tasks};
pub(crate) use self::tasks::{SHOP, WATERMARK, result_of};
use super::{World, in_runtime};
use crate::evidence::Evidence;
use crate::plants::Planted;
use crate::profile::Profile;
use crate::rng::SimRng;

const OPERATORS: usize = 3;
const REQUEST_TIMEOUT_MS: u64 = 3_000;
/// The time that the work gets to end, in ms.
const DRAIN_MS: u64 = 15_000;
/// How many days ago a requested date is. The calendar closes the date of three days ago.
const DAYS_AGO: [i32; 11] = [0, 0, 0, 1, 1, 2, 2, 3, 4, 5, 7];
/// How many of the latest failures an operator chooses from.
const RECENT_FAILURES: usize = 5;

/// What the operators have asked for.
#[derive(Debug)]
pub struct Workload {
    pub(crate) orders: Vec<Order>,
    /// The only recent date that the calendar closes.
    pub(crate) closed: Day,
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
) -> std::io::Result<(Evidence, Workload)> {
    in_runtime(seed, profile, planted, async |rng| {
        let world = World::new(rng, profile.settings_for(Some(active_ms)), planted, false);
        let began = world.context.wall();
        let closed = Day(Day::in_utc(began).0 - 3);
        let orders = Rc::new(RefCell::new(Vec::new()));

        world.start_environment();
        spawn_local(start_operators(world.clone(), began, closed, orders.clone()));
        world.pause(active_ms).await;
        world.heal();
        world.pause(DRAIN_MS).await;
        (world.close(), Workload { orders: orders.take(), closed })
    })
}

async fn start_operators(world: Rc<World>, began: Timestamp, closed: Day, orders: Rc<RefCell<Vec<Order>>>) {
    let tasks = Rc::new(Tasks::create(&world, closed).await);
    for _ in 0..OPERATORS {
        let operator = Operator { world: world.clone(), tasks: tasks.clone(), began, orders: orders.clone() };
        spawn_local(operator.operate());
    }
}

struct Operator {
    world: Rc<World>,
    tasks: Rc<Tasks>,
    /// The ledger lists no occurrence before this time.
    began: Timestamp,
    orders: Rc<RefCell<Vec<Order>>>,
}

impl Operator {
    /// Sends requests until the world heals.
    async fn operate(self) {
        while self.world.healed().is_none() {
            let now = self.world.context.wall();
            let (order, copies, pause_ms) =
                self.world.context.draw(|rng| (self.draw(rng, now), rng.between(1, 2), rng.between(20, 300)));
            if let Some(order) = order {
                join_all((0..copies).map(|_| self.send(order))).await;
            }
            self.world.pause(pause_ms).await;
        }
    }

    async fn send(&self, order: Order) {
        let number = self.orders.borrow().len();
        self.orders.borrow_mut().push(order);

        let tasks = self.tasks.clone();
        let serve = move |service| order.serve(service, number, tasks).boxed_local();
        let response = self.world.call(REQUEST_TIMEOUT_MS, serve).await;
        self.orders.borrow_mut()[number].is_refused =
            matches!(response, Some(Err(ServiceError::Invalid { .. } | ServiceError::Unprepared { .. })));
    }

    fn draw(&self, rng: &mut SimRng, now: Timestamp) -> Option<Order> {
        let tasks = &*self.tasks;
        let daily =
            rng.pick(&[tasks.sales, tasks.sales, tasks.stock, tasks.statements, tasks.close, tasks.returns]);
        let date = Day(Day::in_utc(self.began).0 - rng.pick(&DAYS_AGO));
        let replace = rng.pick(&[None, None, None, Some(true), Some(true), Some(false)]);

        let (task, kind) = match rng.below(32) {
            0..=7 => (daily, OrderKind::Start { date: Some(date), replace }),
            8..=10 => {
                let task = rng.pick(&[daily, tasks.load, tasks.load]);
                (task, OrderKind::Start { date: None, replace: None })
            }
            11 | 12 => (daily, OrderKind::BackfillDates(Day((date.0 - 1).max(self.oldest().0)), date)),
            13 | 14 => {
                let task = rng.pick(&[tasks.load, tasks.load, tasks.monitor]);
                (task, OrderKind::BackfillTimes(now.minus(Span::seconds(7)), now.minus(Span::seconds(1))))
            }
            15..=19 => {
                let (task, execution, _) = self.failure(rng, false)?;
                (task, OrderKind::Retry(execution))
            }
            20..=23 => (daily, OrderKind::Rerun { date, is_downstream: rng.per_mille(500) }),
            24..=26 => {
                let (task, _, at) = self.failure(rng, true)?;
                (task, OrderKind::Resolve(at))
            }
            27 => {
                let past = now.minus(Span::seconds(2)).0;
                let at = Timestamp(past - past % MONITOR_PERIOD_MS);
                if !is_created_before(self.world.ledger.borrow().records(), tasks.monitor, at) {
                    return None;
                }
                (tasks.monitor, OrderKind::Resolve(at))
            }
            28 => (tasks.monitor, OrderKind::Ping { has_failed: rng.per_mille(400) }),
            29 => (tasks.returns, OrderKind::ChangeDayStart(rng.pick(&[0, LATE_DAY_START]))),
            30 => (tasks.reminder, OrderKind::SetTimer),
            _ => (tasks.listener, OrderKind::Publish),
        };

        let has_shop = [tasks.sales, tasks.stock, tasks.close, tasks.load, tasks.reminder].contains(&task);
        let shop = (has_shop && rng.per_mille(450)).then(|| rng.pick(&["north", "south"]));
        Some(Order {
            task,
            kind,
            shop,
            is_regular: shop.is_some() && rng.per_mille(450),
            is_again: rng.per_mille(250),
            records_before: self.world.ledger.borrow().records().len(),
            is_refused: false,
        })
    }

    /// The calendar also closes the date of ten days ago, which the checker does not know.
    fn oldest(&self) -> Day {
        Day(Day::in_utc(self.began).0 - 7)
    }

    /// A recent failure, with its scheduled time. One that is to be resolved must be in the ledger, and may also be a skip.
    fn failure(&self, rng: &mut SimRng, is_to_resolve: bool) -> Option<(TaskId, ExecutionId, Timestamp)> {
        // Retries often choose among the same failures, so that they meet resolutions.
        let is_listed = is_to_resolve || rng.per_mille(500);
        let ledger = self.world.ledger.borrow();
        let failures = ledger.records().iter().rev().filter_map(|record| match &record.event {
            Event::TaskFailed { .. } | Event::TaskTimedOut { .. } => {
                record.event.task().zip(record.event.execution())
            }
            Event::TaskSkipped { task, execution, .. } if is_to_resolve => Some((*task, *execution)),
            _ => None,
        });

        // The invariant *timer-values* knows no corrections, and only its caller repeats a call.
        let excluded = [self.tasks.reminder, self.tasks.print];
        let wanted = failures.filter(|(task, id)| !id.is_step() && !excluded.contains(task));
        let timed = wanted.filter_map(|(task, id)| Some((task, id, scheduled_at(ledger.records(), id)?)));
        // A backfill can run an instant from before its task was created, which is no occurrence.
        let listed =
            timed.filter(|(task, _, at)| !is_listed || is_created_before(ledger.records(), *task, *at));
        let recent = Vec::from_iter(listed.take(RECENT_FAILURES));
        recent.get(rng.index(recent.len().max(1))).copied()
    }
}

fn is_created_before(records: &[Record], id: TaskId, at: Timestamp) -> bool {
    let mut earlier = records.iter().take_while(|record| record.header.at < at);
    earlier.any(|record| matches!(record.event, Event::TaskCreated { task, .. } if task == id))
}

fn scheduled_at(records: &[Record], id: ExecutionId) -> Option<Timestamp> {
    records.iter().rev().find_map(|record| match record.event {
        Event::TaskScheduled { execution, scheduled_at, .. }
        | Event::TaskSkipped { execution, scheduled_at, .. } => (execution == id).then_some(scheduled_at),
        _ => None,
    })
}

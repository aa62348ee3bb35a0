//! The tasks that the operators start. All of them are in UTC.

use std::collections::BTreeMap;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::monitoring::ledger::Day;
use escapement_domain::monitoring::monitor::QUEUE;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::{Definition, Overlap};
use escapement_domain::tasks::parameters::Parameter;
use escapement_domain::tasks::trigger_options::TriggerOptions;
use escapement_domain::workflows::{Call, Step, StepWork, Wait};
use escapement_schedule::calendar::{Calendar, CalendarMode, Days};
use escapement_schedule::trigger::{AfterCondition, Dst, Syntax, Trigger};
use escapement_schedule::{BusinessDays, Roll};
use escapement_service::Service;
use futures::FutureExt;

use super::REQUEST_TIMEOUT_MS;
use crate::definitions::{Behaviour, call};
use crate::world::World;
use crate::world::batches::{action, create, daily, join, steps, task, waiting, with_dates};
use crate::world::clients::caller;

/// The parameter that operators override.
pub(crate) const SHOP: &str = "shop";
/// The parameter of the load that names the execution which has last moved its watermark.
pub(crate) const WATERMARK: &str = "since";
pub(super) const EVENT: &str = "sold";
/// A second of the day that is later than every simulation, so that a task with it works for the day before.
pub(super) const LATE_DAY_START: u32 = 20 * 3_600;
pub(super) const MONITOR_PERIOD_MS: i64 = 3_000;
const CALENDAR: &str = "bank";
/// The target of the load, which returns the ID of its execution.
const LOAD_URL: &str = "https://target.example/load";

pub(super) struct Tasks {
    /// Daily. A chain, a join and a wait consume it.
    pub(super) sales: TaskId,
    /// Daily, for the day before. Two joins consume it.
    pub(super) stock: TaskId,
    /// Daily and slow, with a `day_starts_at` that changes. A join consumes it.
    pub(super) returns: TaskId,
    pub(super) returns_definition: Definition,
    /// Daily. It waits for `sales`.
    pub(super) statements: TaskId,
    /// Due later today, and on the closed date, from which it rolls to the next.
    pub(super) close: TaskId,
    /// Frequent, with a watermark and a successor.
    pub(super) load: TaskId,
    /// The successor of `sales` calls it.
    pub(super) print: TaskId,
    pub(super) monitor: TaskId,
    pub(super) reminder: TaskId,
    pub(super) listener: TaskId,
}

/// The result of a successful attempt of the load.
pub(crate) fn result_of(action: &Action, execution: ExecutionId) -> Option<String> {
    matches!(action, Action::Http(call) if call.url == LOAD_URL).then(|| format!(r#"{{"id":"{execution}"}}"#))
}

impl Tasks {
    pub(super) async fn create(world: &World, closed: Day) -> Self {
        put_calendar(world, closed).await;
        let due = |seconds| daily(world.context.wall().plus(Span::seconds(seconds)));
        let after = |task| Trigger::After { tasks: [task].into(), condition: AfterCondition::AllSucceeded };

        let sales = create(world, with_shop(task("sales", due(5), action(350)))).await;
        let stock = with_dates(task("stock", due(8), action(350)), LATE_DAY_START, false);
        let stock = create(world, with_shop(stock)).await;
        let slow = call(Behaviour { takes_ms: 1_500, fails_per_mille: 350 });
        let returns_definition = task("returns", due(6), slow);
        let returns = create(world, returns_definition.clone()).await;
        create(world, join("settle", [sales, stock])).await;
        create(world, join("totals", [stock, returns])).await;

        let print = create(world, task("print", Trigger::Manual, action(200))).await;
        let printing = Step::new("print", StepWork::Call(Call::new(print, BTreeMap::new()), Since));
        create(world, task("report", after(sales), steps(printing))).await;
        let statements =
            task("statements", due(7), waiting(Wait::Task { task: sales, within: Span::seconds(3) }));
        let statements = create(world, statements).await;
        let close = create(world, close(world.context.wall().plus(Span::minutes(30)), closed)).await;

        let load = create(world, load()).await;
        create(world, task("archive", after(load), action(200))).await;
        let monitor = create(world, monitor()).await;
        let reminder = with_shop(task("reminder", Trigger::Timer { since: Since }, action(0)));
        let reminder = create(world, reminder).await;
        let sold = Trigger::Event { name: EVENT.into(), filter: BTreeMap::new() };
        let listener = create(world, task("listener", sold, action(200))).await;

        Self {
            sales,
            stock,
            returns,
            returns_definition,
            statements,
            close,
            load,
            print,
            monitor,
            reminder,
            listener,
        }
    }
}

fn cron(expression: String) -> Trigger {
    Trigger::Cron { expression, timezone: "UTC".into(), dst: Dst::default(), syntax: Syntax::Crontab }
}

fn with_shop(mut definition: Definition) -> Definition {
    let shop = Parameter { schema: "{}".into(), default: Some(r#""all""#.into()), from: None };
    definition.parameters.insert(SHOP.into(), shop);
    definition
}

/// Closes the weekday of a date.
async fn put_calendar(world: &World, closed: Day) {
    // Day 0 was a Thursday, and a calendar counts from Monday.
    let weekday = (0, u8::try_from((closed.0 + 3) % 7).unwrap_or(0));
    let calendar = Calendar {
        mode: CalendarMode::Exclude,
        days: vec![Days::Yearly { from: weekday, to: weekday }],
        has_weekdays: true,
        ..Calendar::default()
    };

    loop {
        let calendar = calendar.clone();
        let put = move |service: Service| {
            async move { service.schedule_service().put_calendar(&caller(None), CALENDAR, calendar).await }
                .boxed_local()
        };
        if matches!(world.call(REQUEST_TIMEOUT_MS, put).await, Some(Ok(_))) {
            return;
        }
        world.pause(300).await;
    }
}

/// It fires at the time of `next`, on its weekday and on that of the closed date.
fn close(next: Timestamp, closed: Day) -> Definition {
    // Cron counts from Sunday.
    let [first, second] = [closed, Day::in_utc(next)].map(|date| (date.0 + 4) % 7);
    let minutes = next.0 / 60_000;
    let trigger = cron(format!("{} {} * * {first},{second}", minutes % 60, minutes / 60 % 24));

    let mut rules = TriggerOptions::default();
    rules.dates.business_days = Some(BusinessDays { calendar: CALENDAR.into(), roll: Roll::Next, offset: 0 });
    let mut definition = with_shop(task("close", trigger, action(350)));
    definition.trigger_options = vec![rules];
    definition
}

fn load() -> Definition {
    let mut work = action(350);
    if let Action::Http(call) = &mut work {
        call.url = LOAD_URL.into();
    }

    let mut definition = with_shop(task("load", cron("*/2 * * * * *".into()), work));
    let from = Some("/previous/result/id".into());
    let since = Parameter { schema: "{}".into(), default: Some(r#""none""#.into()), from };
    definition.parameters.insert(WATERMARK.into(), since);
    definition.overlap = Overlap::QueueOne;
    definition.reads_previous = true;
    definition
}

fn monitor() -> Definition {
    let trigger = cron(format!("*/{} * * * * *", MONITOR_PERIOD_MS / 1_000));
    let action = Action::Queue { queue: QUEUE.into(), payload: None };
    Definition { queue_timeout: Some(Span::seconds(1)), ..Definition::new("backup", trigger, action) }
}

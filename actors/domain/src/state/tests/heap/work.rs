//! The cases that fill the collections of tasks, executions, runs and requests.

use escapement_base::day::Day;
use escapement_base::rate::Rate;
use escapement_schedule::trigger::AfterCondition;

use super::*;
use crate::dependencies::by_date::DateRequest;
use crate::executions::bulk_operation::{BulkAction, BulkOperation, BulkRequest};
use crate::executions::filter::ExecutionFilter;
use crate::hosts::{HostSelector, Hosts};
use crate::messages::command::{Idempotency, OccurrenceOverride};
use crate::monitoring::deadline::Deadline;
use crate::starts::{NewJob, StartRequest};
use crate::state::slots::CHUNK;
use crate::state::tests::agents::{each, on, one};
use crate::state::tests::by_date::{by_date, wait};
use crate::state::tests::chains::{after, manual};
use crate::tasks::claims::PerKey;
use crate::tasks::parameters::Parameter;
use crate::timers::{DueTime, NewTimer, TimerRequest};
use crate::workflows::{AwaitedEvent, Axis, Call, Step, StepWork, Wait as Awaited};

pub(super) fn cases() -> Vec<Case> {
    [tasks(), executions(), runs(), dates(), requests()].concat()
}

fn described(item: Item) -> Definition {
    Definition { name: item.name().into(), description: item.text(), ..manual() }
}

fn job(queue: &str) -> Definition {
    let parameters = [("value".into(), Parameter { schema: "{}".into(), default: None, from: None })].into();
    Definition { action: Action::Queue { queue: queue.into(), payload: None }, parameters, ..manual() }
}

fn keyed(max_concurrent: Option<u32>, rate: Option<Rate>) -> Definition {
    let per_key = Some(Arc::new(PerKey { parameter: "value".into(), max_concurrent, rate }));
    Definition { per_key, ..job("jobs") }
}

fn workflow(steps: Vec<Step>) -> Definition {
    Definition { action: Action::Workflow { steps, since: Since }, ..manual() }
}

fn step(name: &str) -> Step {
    Step::new(name, StepWork::Action(Action::Queue { queue: "jobs".into(), payload: None }))
}

fn calling(item: Item) -> Definition {
    workflow(vec![Step::new(item.name(), StepWork::Call(Call::new(SHARED, [].into()), Since))])
}

fn selecting(item: Item) -> Definition {
    on(Hosts { selector: HostSelector { labels: [].into(), names: item.names(usize::MAX) }, ..one() })
}

fn update(task: TaskId, definition: &Definition) -> Request {
    let NewTask { rules, definition, .. } = new_task(task.0, definition, None);
    task_update(task, rules, definition, None)
}

fn with_value(item: Item) -> NewJob {
    NewJob::new(Some(item.json()))
}

impl World {
    #[track_caller]
    fn start_job(&mut self, task: TaskId, definition: &Definition, job: NewJob) {
        self.define(task, definition);
        self.submit(StartRequest::Run { task, jobs: vec![job], override_reason: None }.into());
    }

    /// Leases the first job, and returns the request that completes it.
    fn lease_job(&mut self, item: Item) -> Request {
        let (queue, worker) = ("jobs".into(), item.name().into());
        let lease = Request::Lease { queue, worker, most: 1, lease: Span::hours(1), wait: Span::ZERO };
        let Accepted::Leased(leased) = self.submit_as("ann", lease) else { panic!("a lease") };
        let (execution, token) = leased[0];
        Request::CompleteAttempt { execution, token, outcome: AttemptOutcome::Succeeded(Some(item.json())) }
    }

    fn finish_job(&mut self, item: Item) {
        let completion = self.lease_job(item);
        self.submit_as(&item.name(), completion);
    }
}

fn tasks() -> Vec<Case> {
    vec![
        Case::new("tasks", |world, item| world.define(item.task(), &described(item))).of(CHUNK),
        Case::new("tasks with labels", |world, item| {
            let labels =
                item.names::<String, Vec<_>>(16).into_iter().map(|name| (name, item.name())).collect();
            world.define(item.task(), &Definition { labels, ..manual() });
        }),
        Case::new("tasks that name hosts", |world, item| world.define(item.task(), &selecting(item))),
        Case::new("tasks that listen", |world, item| {
            let filter = item.names::<String, Vec<_>>(16).into_iter().map(|it| (it, "1".into())).collect();
            let trigger = Trigger::Event { name: item.name(), filter };
            world.define(item.task(), &Definition { trigger, ..manual() });
        }),
        Case::new("successors", |world, item| {
            let successor = after(&[item.task().0], AfterCondition::AllSucceeded);
            world.define(TaskId(item.task().0 + 1_000), &successor);
        })
        .after(|world, item| world.define(item.task(), &manual())),
        Case::new("callers", |world, item| {
            drop(world.submit_as(&item.name(), update(item.task(), &calling(item))))
        })
        .after(|world, item| [SHARED, item.task()].into_iter().for_each(|it| world.define(it, &manual()))),
        Case::new("staged tasks", |world, item| {
            let tasks = vec![new_task(item.task().0, &selecting(item), None)];
            world.submit(Request::StageTasks { bulk: CommandId(1), part: item.number as u32, tasks });
        }),
        Case::new("moved occurrences", |world, item| {
            for later in 1..=item.sizes.list.min(12) as i64 {
                let at = Timestamp(world.now + later * 60_000);
                let change = OccurrenceOverride::Move { to: at.plus(Span(1)) };
                world.submit_as(&item.name(), Request::ChangeOccurrence { task: item.task(), at, change });
            }
        })
        .after(|world, item| _ = world.create(item.task().0, &definition(), Some(world.now + 1_000))),
        Case::new("timers", |world, item| {
            let task = if item.sizes.list == 1 { item.task() } else { SHARED };
            let (due, parameters) = (DueTime::In(Span::hours(1)), Some(item.json()));
            let timer = |key| NewTimer { key, due, max_delay: None, parameters: parameters.clone() };
            let timers = item.names::<_, Vec<_>>(8).into_iter().map(timer).collect();
            world.submit(Request::Timer(TimerRequest::Set { task, timers }, Since));
        })
        .after(|world, item| {
            let timed = Definition { trigger: Trigger::Timer { since: Since }, ..job("jobs") };
            [SHARED, item.task()].into_iter().for_each(|task| world.define(task, &timed));
        }),
    ]
}

/// Runs a job to its end, which leaves a start in the window of its key.
fn start_at_a_rate(world: &mut World, item: Item) {
    let rate = Rate { count: 100, period: Span::hours(24) };
    world.start_job(SHARED, &keyed(None, Some(rate)), with_value(item));
    world.finish_job(item);
}

fn executions() -> Vec<Case> {
    vec![
        Case::new("executions", |world, _| world.start_job(SHARED, &manual(), NewJob::default())),
        Case::new("jobs", |world, _| world.start_job(SHARED, &job("jobs"), NewJob::default())),
        Case::new("jobs with a key and headers", |world, item| {
            let new =
                NewJob { key: Some(item.name().into()), headers: Some(item.json()), ..with_value(item) };
            world.start_job(SHARED, &job("jobs"), new);
        }),
        Case::new("starts that name hosts", |world, item| {
            let hosts = Some(Arc::new(item.names(usize::MAX)));
            world.start_job(SHARED, &on(one()), NewJob { hosts, ..NewJob::default() });
        }),
        Case::new("starts that name the same hosts", |world, item| {
            let hosts = Some(Arc::new(Item { number: item.number % 2, ..item }.names(usize::MAX)));
            world.start_job(SHARED, &on(one()), NewJob { hosts, ..NewJob::default() });
        }),
        Case::new("starts of a large task", |world, item| {
            world.start_job(
                SHARED,
                &Definition { description: item.text(), ..selecting(item) },
                NewJob::default(),
            );
        }),
        Case::new("starts of earlier versions", |world, item| {
            world.start_job(SHARED, &manual(), NewJob::default());
            world.submit(update(SHARED, &Definition { description: item.text(), ..selecting(item) }));
        }),
        Case::new("jobs in their own queues", |world, item| {
            world.submit(Request::RunTask { task: item.task() })
        })
        .after(|world, item| world.define(item.task(), &job(&item.name()))),
        Case::new("jobs behind their own limits", |world, item| {
            world.submit(Request::RunTask { task: item.task() })
        })
        .after(|world, item| {
            world.define(item.task(), &Definition { max_concurrent: Some(1), ..job("jobs") })
        }),
        Case::new("jobs with a limit by key", |world, item| {
            world.start_job(SHARED, &keyed(Some(1), None), with_value(item));
        }),
        Case::new("rate windows", start_at_a_rate),
        Case::new("slices of rate windows", |world, item| {
            world.now += Span::minutes(15).0.cast_signed();
            (0..4).for_each(|number| start_at_a_rate(world, Item { number, ..item }));
        }),
        Case::new("leased jobs", |world, item| {
            world.start_job(SHARED, &job("jobs"), with_value(item));
            world.lease_job(item);
        }),
        Case::new("deadlines of failed jobs", |world, item| {
            let deadline = Some(Deadline::After(Span::hours(1)));
            world.start_job(SHARED, &Definition { deadline, ..job("jobs") }, NewJob::default());
            let Request::CompleteAttempt { execution, token, .. } = world.lease_job(item) else { return };
            world.submit(Request::CompleteAttempt { execution, token, outcome: failed() });
        }),
    ]
}

fn runs() -> Vec<Case> {
    vec![
        Case::new("runs of one workflow", |world, item| {
            let steps = item.names::<String, Vec<_>>(4).iter().map(|name| step(name)).collect();
            world.start_job(SHARED, &workflow(steps), NewJob::default());
        }),
        Case::new("runs of different workflows", |world, item| {
            world.submit(Request::RunTask { task: item.task() })
        })
        .after(|world, item| {
            let action = StepWork::Action(on(one()).action);
            let names: Vec<String> = item.names(6);
            let chained =
                |at: usize| Step { needs: names[..at].into(), ..Step::new(&names[at], action.clone()) };
            let steps = (0..names.len()).map(chained).collect();
            world.define(item.task(), &Definition { hosts: selecting(item).hosts, ..workflow(steps) });
        })
        .of(8),
        Case::new("matrices", |world, item| {
            let values = Axis::Values(format!("{:?}", item.names::<String, Vec<_>>(usize::MAX)));
            let over = Step { matrix: [("n".into(), values)].into(), max_parallel: Some(1), ..step("a") };
            world.start_job(SHARED, &workflow(vec![over]), NewJob::default());
        }),
        Case::new("results of steps", World::finish_job)
            .after(|world, _| {
                let parameters = Some(r#""{{steps.a.result}}""#.into());
                let reading = StepWork::Action(Action::Queue { queue: "later".into(), payload: parameters });
                let values = Axis::Values(format!("{:?}", Vec::from_iter(0..=ITEMS)));
                let over = Step { matrix: [("n".into(), values)].into(), max_parallel: Some(1), ..step("a") };
                let steps = vec![over, Step { needs: vec!["a".into()], ..Step::new("b", reading) }];
                if world.open().is_empty() {
                    world.start_job(SHARED, &workflow(steps), NewJob::default());
                }
            })
            .of(ITEMS / 2),
        Case::new("runs on each host", |world, _| world.start_job(SHARED, &on(each()), NewJob::default()))
            .after(|world, item| world.add_agent(&item.name()))
            .of(4),
        Case::new("runs of a chain", |world, item| {
            world.start_job(SHARED, &job("jobs"), NewJob::default());
            world.define(TaskId(2), &after(&[SHARED.0], AfterCondition::AllSucceeded));
            world.finish_job(item);
        }),
        Case::new("outcomes that wait for a join", |world, item| {
            world.submit_as(&item.name(), Request::RunTask { task: item.task() });
            world.finish_job(item);
        })
        .after(|world, item| {
            let [first, other, join] = [0, 1_000, 2_000].map(|offset| item.task().0 + offset);
            [first, other].into_iter().for_each(|task| world.define(TaskId(task), &job("jobs")));
            world.define(TaskId(join), &after(&[first, other], AfterCondition::AllSucceeded));
        }),
        Case::new("due steps", |world, item| {
            // Only the first record is applied, as when the work of the entry has run out.
            let running = world.open().into_iter().find(|open| open.task == SHARED).expect("one is left");
            let mut ahead = World { replica: world.replica.fork(), records: Vec::new(), ..*world };
            ahead.report(running.id, AttemptOutcome::Succeeded(Some(item.json()))).expect("accepted");
            world.replica.evolve(&ahead.records[0]);
        })
        .after(|world, _| {
            world.join(WORKER, 64);
            world.start_job(SHARED, &manual(), NewJob::default());
            (2..8).for_each(|task| {
                world.define(TaskId(task), &after(&[SHARED.0], AfterCondition::AllSucceeded))
            });
        })
        .of(ITEMS / 2),
        Case::new("published events", |world, item| {
            let trigger = Trigger::Event { name: "paid".into(), filter: [].into() };
            world.define(SHARED, &Definition { trigger, ..manual() });
            world.submit(Request::PublishEvent { name: "paid".into(), payload: item.json() });
        }),
        Case::new("backfills", |world, item| {
            let instants = (1..=10 * item.sizes.list as i64).map(Timestamp).collect();
            world.submit(Request::Backfill { task: item.task(), instants, concurrency: 1 });
        })
        .after(|world, item| world.define(item.task(), &definition())),
        Case::new("bulk operations", |world, item| {
            let filter = ExecutionFilter { error: Some(item.text()), ..ExecutionFilter::default() };
            let id = CommandId(item.task().0);
            let operation = BulkOperation::new(id, BulkAction::Cancel, filter, Timestamp(0));
            world.submit(
                BulkRequest::Start(Box::new(BulkOperation { groups: item.names(20), ..operation })).into(),
            );
        })
        .of(8),
    ]
}

impl World {
    /// Applies only the first record of a request, as when the work of the entry has run out.
    fn begin(&mut self, request: Request) {
        self.apply_first(1, request);
    }

    fn apply_first(&mut self, records: usize, request: Request) {
        let mut ahead = World { replica: self.replica.fork(), records: Vec::new(), ..*self };
        ahead.submit(request);
        for record in &ahead.records[..records] {
            self.replica.evolve(record);
        }
    }

    fn answer_dates(&mut self) {
        self.scheduler(DateRequest::Plan(self.replica.date_plans()).into()).expect("planned");
    }

    /// A job that a join follows succeeds for a date of its own.
    fn succeed_for_date(&mut self, item: Item) {
        self.now += Span::hours(24).0.cast_signed();
        let scheduled_at = Some(Timestamp(self.now));
        self.start_job(SHARED, &job("jobs"), NewJob { scheduled_at, ..NewJob::default() });
        self.finish_job(item);
    }
}

fn define_join(world: &mut World, _: Item) {
    [SHARED, TaskId(2)].into_iter().for_each(|task| world.define(task, &job("jobs")));
    world.define(TaskId(3), &by_date(&[SHARED.0, 2]));
}

fn dates() -> Vec<Case> {
    vec![
        Case::new("joins by date", |world, item| {
            world.define(TaskId(item.task().0 + 1_000), &by_date(&[item.task().0]));
        })
        .after(|world, item| {
            world.start_job(item.task(), &job("jobs"), NewJob::default());
            world.finish_job(item);
        }),
        Case::new("successes without a date", World::succeed_for_date).after(define_join),
        Case::new("successes of dates", |world, item| {
            world.succeed_for_date(item);
            world.answer_dates();
        })
        .after(define_join),
        Case::new("dates with waits to end", |world, item| {
            world.begin(
                DateRequest::Continue {
                    task: item.task(),
                    date: Day::in_utc(Timestamp(world.now)),
                    at: Timestamp(0),
                }
                .into(),
            );
        })
        .after(|world, item| {
            world.define(item.task(), &manual());
            let waiting = workflow(vec![wait(Awaited::Task { task: item.task(), within: Span::hours(1) })]);
            world.start_job(TaskId(item.task().0 + 1_000), &waiting, NewJob::default());
            world.answer_dates();
        }),
        Case::new("runs that wait", |world, _| {
            world.start_job(SHARED, &awaiting_event(), NewJob::default());
        }),
        Case::new("events for waits", |world, item| {
            // The second record ends its dispatch, without which the next event would not be offered to waits.
            world.apply_first(2, Request::PublishEvent { name: "paid".into(), payload: item.json() });
        })
        .after(|world, _| world.start_job(SHARED, &awaiting_event(), NewJob::default())),
    ]
}

fn awaiting_event() -> Definition {
    let event = AwaitedEvent { name: "paid".into(), filter: [].into(), expression: None };
    workflow(vec![wait(Awaited::Event { event, within: Span::hours(1) })])
}

fn requests() -> Vec<Case> {
    let responses = Case::new("responses", |world, item| {
        let mut command = world.client_command("acme", Request::DeleteCalendar { name: item.text().into() });
        if let Origin::Client(client) = &mut command.origin {
            client.idempotency = Some(Idempotency { key: item.name().into(), digest: [0; 32] });
        }
        world.apply(&command);
    });
    let retries = Case::new("retries", |world, _| {
        world.start_job(SHARED, &job("jobs"), NewJob::default());
        let job = world.only_open();
        let cancel = || Request::CancelExecution { execution: job.id };
        for request in [cancel(), Request::RetryExecution(starts::reopening(&job)), cancel()] {
            world.submit(request);
        }
    });
    [responses.of(512), retries.of(128)].map(|case| Case { keeps_requests: true, ..case }).into()
}

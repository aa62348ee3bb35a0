//! Joins by date, waits, polls, reruns, and deadlines that reach back.

mod awaited_dates;
mod listed_after;
mod waits;

use escapement_base::codec::Since;
use escapement_base::day::Day;
use escapement_schedule::DateRules;
use escapement_schedule::trigger::{AfterCondition, Dst, Syntax};

use super::chains::after;
use super::*;
use crate::dependencies::by_date::{DateEvent, DateRequest, Rerun, RerunRejection, RerunStart};
use crate::monitoring::deadline::Deadline;
use crate::monitoring::ledger::{Ledger, NoRows};
use crate::starts::{NewJob, StartRequest};
use crate::tasks::parameters::Parameter;
use crate::tasks::trigger_options::TriggerOptions;
use crate::workflows::{Step, StepWork, Wait as Awaited};

const HOUR: i64 = 3_600_000;
const DAY: i64 = 24 * HOUR;
const PRICES: TaskId = TaskId(1);
const ORDERS: TaskId = TaskId(2);
const SETTLE: TaskId = TaskId(3);
const STATEMENTS: TaskId = TaskId(4);

fn with_dates(mut definition: Definition, dates: DateRules) -> Definition {
    definition.trigger_options = vec![TriggerOptions { dates, ..TriggerOptions::default() }];
    definition
}

fn daily(name: &str, expression: &str, day_starts_at: u32) -> Definition {
    let trigger = Trigger::Cron {
        expression: expression.into(),
        timezone: "UTC".into(),
        dst: Dst::default(),
        syntax: Syntax::Crontab,
    };
    let base = Definition { name: name.into(), trigger, retry: Retry::NONE, ..definition() };
    with_dates(base, DateRules { day_starts_at, ..DateRules::NONE })
}

pub(super) fn by_date(tasks: &[u128]) -> Definition {
    let base = Definition {
        overlap: Overlap::Skip,
        retry: Retry::NONE,
        ..after(tasks, AfterCondition::AllSucceeded)
    };
    with_dates(base, DateRules { is_by_date: true, ..DateRules::NONE })
}

fn settle() -> Definition {
    let from = |task: TaskId| Parameter {
        schema: "{}".into(),
        default: Some("null".into()),
        from: Some(format!("/tasks/{task}/result")),
    };
    Definition {
        name: "settle".into(),
        deadline: Deadline::parse_time_of_day("06:00"),
        parameters: [("orders".into(), from(ORDERS)), ("prices".into(), from(PRICES))].into(),
        ..by_date(&[1, 2])
    }
}

fn work(name: &str) -> Step {
    Step::new(name, StepWork::Action(definition().action))
}

pub(super) fn wait(awaited: Awaited) -> Step {
    let mut step = Step::new("wait", Awaited::WORK);
    step.options.change(|options| options.wait = Some(Box::new(awaited)));
    step
}

/// Each step needs the one before.
fn with_steps(base: Definition, mut steps: Vec<Step>) -> Definition {
    (1..steps.len()).for_each(|position| steps[position].needs = vec![steps[position - 1].name.clone()]);
    Definition { action: Action::Workflow { steps, since: Since }, ..base }
}

/// `prices` is due at 22:00, and `orders` at 01:30 for the day before.
fn loads() -> World {
    let mut world = World::with_worker(8);
    world.create(1, &daily("prices", "0 22 * * *", 0), Some(22 * HOUR));
    world.create(2, &daily("orders", "30 1 * * *", 7 * 3_600), Some(DAY + 3 * HOUR / 2));
    world
}

fn night() -> World {
    let mut world = loads();
    world.create(3, &settle(), None);
    let steps = vec![wait(Awaited::Task { task: SETTLE, within: Span::hours(4) }), work("send")];
    world.create(4, &with_steps(daily("statements", "0 6 * * *", 7 * 3_600), steps), Some(DAY + 6 * HOUR));
    world
}

fn time_of(task: TaskId, day: i64) -> Timestamp {
    Timestamp(
        day * DAY + [22 * HOUR, DAY + 3 * HOUR / 2, DAY + 3 * HOUR / 2, DAY + 6 * HOUR][task.0 as usize - 1],
    )
}

impl World {
    /// Does what the leader does, on a restored state. A fold must give the same.
    pub(super) fn plan_dates(&mut self) {
        self.replica = restored(&self.replica);
        while self.replica.has_date_questions() {
            self.scheduler(DateRequest::Plan(self.replica.date_plans()).into()).expect("planned");
        }
        assert!(!self.replica.left_over());

        let mut folded = ClusterState::default();
        self.records.iter().for_each(|record| folded.evolve(record));
        assert_eq!(folded.state_hash(), self.replica.state_hash());
    }

    pub(super) fn start_at(&mut self, task: TaskId, at: Timestamp) {
        self.now = self.now.max(at.0);
        let jobs = vec![NewJob { scheduled_at: Some(at), ..NewJob::default() }];
        self.client(StartRequest::Run { task, jobs, override_reason: None }.into()).expect("started");
    }

    fn start_for(&mut self, task: TaskId, day: i64) {
        self.start_at(task, time_of(task, day));
        self.plan_dates();
    }

    fn fire_next(&mut self, task: TaskId) {
        let due = self.task(task).next.expect("scheduled").0;
        self.now = self.now.max(due);
        self.fire(task, due, Some(due + DAY));
        self.plan_dates();
    }

    fn running(&self, task: TaskId) -> Option<Arc<Execution>> {
        self.open().into_iter().find(|open| open.task == task && open.grant().is_some())
    }

    /// Ends the running attempt of a task, which has taken this long.
    #[track_caller]
    fn end_after(&mut self, task: TaskId, took: i64, outcome: AttemptOutcome) {
        let open = self.running(task).expect("it runs");
        let (started_at, finished_at) = (Timestamp(self.now), Timestamp(self.now + took));
        let token = open.grant().expect("running").token;
        let (execution, tenant) = (open.id, open.tenant);
        let result = AttemptResult {
            execution,
            tenant,
            token,
            started_at,
            finished_at,
            outcome,
            usage: None,
            artifacts: Vec::new(),
        };

        self.now += took;
        self.reports += 1;
        let report =
            Report { node: WORKER.0, incarnation: WORKER.1, sequence: self.reports, results: vec![result] };
        self.scheduler(Request::Report(report)).expect("accepted");
        self.plan_dates();
    }

    #[track_caller]
    fn succeed_with(&mut self, task: TaskId, result: &str) {
        self.end_after(task, 0, AttemptOutcome::Succeeded(Some(Sealed::in_clear(result.into()))));
    }

    #[track_caller]
    fn load(&mut self, task: TaskId, day: i64, result: &str) {
        self.start_for(task, day);
        self.succeed_with(task, result);
    }

    /// The date and the values of each run of `settle`.
    fn settled(&self) -> Vec<String> {
        let runs = self.records.iter().filter_map(|record| match &record.event {
            Event::TaskScheduled { task: SETTLE, occurrence, binding: Some(binding), .. } => {
                Some(format!("{} {}", occurrence.date()?.0, binding.parameters.as_ref()?.text()?))
            }
            _ => None,
        });
        runs.collect()
    }

    fn verdicts_by_date(&self, task: TaskId) -> String {
        let mut ledger = Ledger::default();
        self.records
            .iter()
            .filter(|it| it.header.tenant == self.tenant())
            .for_each(|it| ledger.fold(it, &NoRows));
        let now = Timestamp(self.now);
        let days = ledger.reader(&NoRows, now).days(task, Day(0)..=Day(Day::in_utc(now).0 - 1), &|_, _| true);
        let entries = days.into_iter().flat_map(|days| days.entries);
        Vec::from_iter(entries.map(|it| format!("{} {}", it.day.0, it.verdict().name()))).join(", ")
    }

    fn rerun(&mut self, task: TaskId, day: i32) -> Result<Vec<u128>, Rejection> {
        let listed = self.replica.rerun_list(self.tenant(), task, Day(day), true);
        let start = |task| {
            let clock = self.replica.business_clock_of(self.task(task)).expect("readable");
            let day_range = (clock.first_instant(Day(day)), clock.before(Day(day + 1)));
            RerunStart {
                task,
                day: day_range,
                scheduled_at: time_of(task, day.into()),
                hosts: None,
                role: Default::default(),
                parameters: None,
            }
        };
        let starts = listed.iter().map(|entry| start(entry.task)).collect();
        self.client(DateRequest::Rerun(Rerun { date: Day(day), is_downstream: true, starts }).into())?;
        self.plan_dates();
        Ok(listed.iter().map(|entry| entry.task.0).collect())
    }

    /// Checks the deadlines at a time, and returns the new warnings and reports.
    fn overdue_at(&mut self, now: i64) -> Vec<String> {
        let before = self.records.len();
        self.now = now;
        let checks = self.replica.deadlines().due(Timestamp(now));
        self.scheduler(Request::CheckDeadlines { checks, since: Since }).expect("checked");
        let risks = self
            .replica
            .deadlines_at_risk(&mut self.replica.deadlines().tasks_after(None), Timestamp(now))
            .risks;
        self.scheduler(DateRequest::Warn(risks).into()).expect("warned");
        self.records[before..].iter().filter_map(|record| Some(record.event.overdue()?.0)).collect()
    }
}

#[test]
fn a_join_runs_once_for_each_date_with_the_results_of_that_date() {
    let mut world = night();
    world.load(PRICES, 2, "2");
    world.load(ORDERS, 1, "10");
    world.load(PRICES, 2, "22");
    world.run(1);
    world.succeed_with(PRICES, "0");
    assert_eq!(world.settled(), [""; 0]);

    world.load(PRICES, 1, "1");
    world.load(ORDERS, 2, "20");
    assert_eq!(world.settled(), [r#"1 {"orders":10,"prices":1}"#, r#"2 {"orders":20,"prices":22}"#]);
    assert_eq!(world.running(SETTLE).expect("the first runs").scheduled_at, time_of(ORDERS, 1));

    world.succeed_with(SETTLE, "null");
    world.succeed_with(SETTLE, "null");
    world.load(ORDERS, 2, "21");
    assert_eq!((world.settled().len(), world.open().len()), (2, 0));
}

#[test]
fn a_join_does_not_run_for_a_date_that_is_too_old_unless_it_is_rerun() {
    let mut world = night();
    world.now = 500 * DAY;
    world.load(PRICES, 1, "1");
    world.load(ORDERS, 1, "1");
    assert_eq!(world.settled(), [""; 0]);

    world.rerun(SETTLE, 1).expect("started");
    assert_eq!(world.settled().len(), 1);
}

#[test]
fn a_new_join_gets_earlier_successes_and_runs_for_none_of_their_dates() {
    let mut world = loads();
    world.load(PRICES, 0, "0");
    world.create(3, &settle(), None);
    world.load(ORDERS, 1, "10");
    assert_eq!(Vec::from_iter(world.replica.unrecalled_tasks()), [(world.tenant(), PRICES)]);

    let success = |day: i32| {
        let execution = crate::executions::state::Occurrence::Manual(CommandId(0))
            .execution_id(PRICES, time_of(PRICES, day.into()));
        (
            Day(day),
            crate::dependencies::rules::chains::StepOutcome {
                execution,
                status: Status::Succeeded,
                result: None,
            },
        )
    };
    world
        .client(DateRequest::Recall { task: PRICES, successes: vec![success(0), success(1)] }.into())
        .expect("recalled");
    assert_eq!(world.settled(), [r#"1 {"orders":10,"prices":null}"#]);
}

#[test]
fn a_new_join_does_not_get_a_success_that_a_rerun_has_withdrawn() {
    let mut world = loads();
    world.start_for(PRICES, 0);
    let execution = world.only_open().id;
    world.succeed_with(PRICES, "1");
    world.rerun(PRICES, 0).expect("started");
    world.end_after(PRICES, 0, failed());

    world.create(3, &settle(), None);
    let earlier = crate::dependencies::rules::chains::StepOutcome {
        execution,
        status: Status::Succeeded,
        result: None,
    };
    world
        .client(DateRequest::Recall { task: PRICES, successes: vec![(Day(0), earlier)] }.into())
        .expect("recalled");
    world.load(ORDERS, 0, "10");
    assert_eq!(world.settled(), [""; 0]);

    world.load(PRICES, 0, "2");
    assert_eq!(world.settled(), [r#"0 {"orders":10,"prices":2}"#]);
}

#[test]
fn the_ledger_lists_a_join_on_the_dates_on_which_all_of_its_tasks_are_due() {
    let mut world = World::with_worker(8);
    world.create(1, &daily("prices", "0 22 * * *", 0), Some(22 * HOUR));
    world.create(2, &daily("orders", "30 1 3,4 * *", 7 * 3_600), Some(time_of(ORDERS, 1).0));
    world.create(3, &settle(), None);

    world.fire_next(PRICES);
    world.end_after(PRICES, 0, failed());
    for succeeds in [true, false] {
        world.fire_next(PRICES);
        world.end_after(PRICES, 0, if succeeds { AttemptOutcome::Succeeded(None) } else { failed() });
        world.fire_next(ORDERS);
        world.succeed_with(ORDERS, "1");
        succeeds.then(|| world.succeed_with(SETTLE, "1"));
    }
    assert_eq!(world.verdicts_by_date(SETTLE), "1 done, 2 missing");

    world.now += 8 * HOUR;
    world.load(PRICES, 2, "2");
    world.succeed_with(SETTLE, "1");
    assert_eq!(world.verdicts_by_date(SETTLE), "1 done, 2 late");
}

#[test]
fn a_failed_rerun_takes_back_the_verdicts_of_its_date_until_it_is_continued() {
    let mut world = night();
    for task in [PRICES, ORDERS] {
        world.fire_next(task);
        world.succeed_with(task, "1");
    }
    world.succeed_with(SETTLE, "1");
    let verdicts = |world: &World| [PRICES, ORDERS, SETTLE].map(|task| world.verdicts_by_date(task));

    world.rerun(PRICES, 0).expect("started");
    assert_eq!(verdicts(&world), ["0 done"; 3]);
    world.end_after(PRICES, 0, failed());
    assert_eq!(verdicts(&world), ["0 failed", "0 done", "0 missing"]);

    world.load(PRICES, 0, "2");
    world.succeed_with(SETTLE, "2");
    assert_eq!(verdicts(&world), ["0 done"; 3]);
}

#[test]
fn a_join_that_has_not_started_is_late_once_its_deadline_has_passed() {
    let mut world = night();
    world.fire_next(PRICES);
    world.fire_next(ORDERS);
    world.succeed_with(ORDERS, "1");

    let mut ledger = Ledger::default();
    let records = world.records.iter().filter(|it| it.header.tenant == world.tenant());
    records.for_each(|it| ledger.fold(it, &NoRows));
    let late = |now| ledger.reader(&NoRows, Timestamp(now)).standing(SETTLE).late.map(|entry| entry.day);
    assert_eq!([late(DAY + 5 * HOUR), late(DAY + 7 * HOUR)], [None, Some(Day(0))]);
    assert!(ledger.reader(&NoRows, Timestamp(world.now)).cached_tasks(true).contains(&SETTLE));
}

#[test]
fn continuing_releases_the_join_and_later_waits_once() {
    let mut world = night();
    world.load(ORDERS, 0, "10");
    for _ in 0..2 {
        world
            .client(DateRequest::Continue { task: PRICES, date: Day(0), at: time_of(PRICES, 0) }.into())
            .expect("continued");
    }
    world.succeed_with(SETTLE, "null");
    world.load(PRICES, 0, "1");

    assert_eq!(world.settled(), [r#"0 {"orders":10,"prices":null}"#]);
    assert_eq!(world.count(|event| matches!(event.date_event(), Some(DateEvent::Continued { .. }))), 1);
}

#[test]
fn a_rerun_repeats_what_has_consumed_the_date_in_order_and_once_each() {
    let mut world = night();
    for day in [0, 1] {
        world.load(PRICES, day, "1");
        world.load(ORDERS, day, "10");
        world.succeed_with(SETTLE, "null");
    }
    world.start_for(STATEMENTS, 0);
    let open = world.running(STATEMENTS).expect("its wait has passed").run();
    assert_eq!(world.rerun(PRICES, 0), Err(RerunRejection::Open(open).into()));
    world.succeed_with(STATEMENTS, "null");

    assert_eq!(world.rerun(PRICES, 0), Ok(vec![1, 3, 4]));
    world.end_after(PRICES, 0, failed());
    assert!(world.open().is_empty());

    world.load(PRICES, 0, "2");
    assert_eq!(world.only_open().parameters(), Some(r#"{"orders":10,"prices":2}"#));
    world.succeed_with(SETTLE, "null");
    world.succeed_with(STATEMENTS, "null");
    assert_eq!((world.settled().len(), world.open().len()), (3, 0));
    assert_eq!(world.rerun(PRICES, 1), Ok(vec![1, 3]));
}

#[test]
fn a_rerun_lists_all_that_its_success_would_start_and_runs_a_paused_join() {
    let mut world = night();
    let listed = |world: &World| {
        let entries = world.replica.rerun_list(world.tenant(), PRICES, Day(0), false);
        Vec::from_iter(entries.iter().map(|entry| entry.task))
    };
    assert_eq!(listed(&world), [PRICES]);
    world.load(ORDERS, 0, "10");
    assert_eq!(listed(&world), [PRICES, SETTLE], "the join has not run, and lacks nothing else");

    world.load(PRICES, 0, "1");
    world.succeed_with(SETTLE, "null");
    assert_eq!(listed(&world), [PRICES]);

    world.rerun(PRICES, 0).expect("started");
    world.end_after(PRICES, 0, failed());
    assert_eq!(listed(&world), [PRICES, SETTLE], "the failed rerun still owes it");
    assert_eq!(world.replica.pending_rerun(world.tenant(), SETTLE), Some((Day(0), vec![PRICES])));

    let terms = crate::tasks::state::PauseTerms::NONE;
    world.client(Request::PauseTask { task: SETTLE, terms }).expect("paused");
    world.load(PRICES, 0, "2");
    assert!(world.running(SETTLE).is_some());
}

#[test]
fn a_join_that_loses_the_task_it_was_waiting_for_runs_for_that_date_only() {
    let mut world = night();
    world.load(PRICES, 0, "0");
    world.load(PRICES, 1, "1");

    let NewTask { rules, definition, .. } = new_task(3, &by_date(&[1]), None);
    let update = task_update(SETTLE, rules, definition, None);
    world.client(update).expect("updated");
    world.plan_dates();
    assert_eq!(world.only_open().occurrence.date(), Some(Day(1)));
}

#[test]
fn a_deadline_reaches_back_to_the_step_that_is_late_and_counts_before_the_join_starts() {
    let mut world = World::with_worker(8);
    let prices = with_steps(daily("prices", "0 22 * * *", 0), vec![work("delivered"), work("load")]);
    world.create(1, &prices, Some(22 * HOUR));
    world.create(2, &daily("orders", "30 1 * * *", 7 * 3_600), Some(time_of(ORDERS, 0).0));
    world.create(3, &settle(), None);
    let success = || AttemptOutcome::Succeeded(None);

    world.fire_next(PRICES);
    world.end_after(PRICES, 0, success());
    world.end_after(PRICES, HOUR, success());
    world.fire_next(ORDERS);
    world.end_after(ORDERS, 0, success());
    world.end_after(SETTLE, HOUR / 2, success());
    assert_eq!(world.overdue_at(DAY + 7 * HOUR), [""; 0]);

    world.fire_next(PRICES);
    let end =
        world.replica.expected_end(world.task(SETTLE), Day(1), time_of(SETTLE, 1), Timestamp(world.now));
    assert_eq!(end, Some(Timestamp(2 * DAY + 2 * HOUR)));
    world.fire_next(ORDERS);
    world.end_after(ORDERS, 0, success());

    let latest_start = 2 * DAY + 9 * HOUR / 2;
    assert_eq!(world.overdue_at(latest_start), [""; 0]);
    let search = world
        .replica
        .deadlines_at_risk(&mut world.replica.deadlines().tasks_after(None), Timestamp(world.now));
    assert_eq!(search.outlooks.iter().filter_map(|it| it.next).min(), Some(Timestamp(latest_start + 1)));
    let [warning] = &world.overdue_at(latest_start + 1)[..] else { panic!("one warning") };
    assert!(
        warning.starts_with(
            "`settle` will miss 06:00, because the step `delivered` of `prices` is still running"
        ),
        "{warning}"
    );
    assert_eq!(world.overdue_at(latest_start + HOUR), [""; 0]);

    let [overdue] = &world.overdue_at(2 * DAY + 6 * HOUR)[..] else { panic!("one report") };
    assert!(overdue.ends_with("its predecessors have not all succeeded for its date"), "{overdue}");
    world.end_after(PRICES, 0, success());
    world.end_after(PRICES, 0, success());
    assert_eq!(world.overdue_at(2 * DAY + 7 * HOUR), [""; 0]);
}

#[test]
fn the_deadline_of_a_step_of_a_chain_reaches_back_too() {
    let mut world = loads();
    let deadline = Deadline::parse_time_of_day("23:00");
    world.create(3, &Definition { deadline, ..after(&[1], AfterCondition::AllSucceeded) }, None);
    world.fire_next(PRICES);
    world.succeed_with(PRICES, "1");
    world.end_after(SETTLE, HOUR / 2, AttemptOutcome::Succeeded(None));

    world.fire_next(PRICES);
    assert_eq!(world.overdue_at(DAY + 22 * HOUR + HOUR / 2), [""; 0]);
    let [warning] = &world.overdue_at(DAY + 22 * HOUR + 2 * HOUR / 3)[..] else { panic!("one warning") };
    assert!(warning.contains("will miss 23:00, because `prices` is still running"), "{warning}");
    world.succeed_with(PRICES, "1");
    assert_eq!(world.overdue_at(world.now + 1), [""; 0]);
}

#[test]
fn a_task_after_a_join_that_cannot_start_is_reported_once_at_its_deadline() {
    let mut world = loads();
    world.create(3, &by_date(&[1, 2]), None);
    let deadline = Deadline::parse_time_of_day("06:00");
    world.create(4, &Definition { deadline, ..after(&[3], AfterCondition::AllSucceeded) }, None);
    world.fire_next(PRICES);
    world.fire_next(ORDERS);
    world.succeed_with(ORDERS, "1");

    assert_eq!(world.overdue_at(DAY + 6 * HOUR - 1), [""; 0]);
    let [report] = &world.overdue_at(DAY + 6 * HOUR + 1)[..] else { panic!("one report") };
    assert!(report.ends_with("has missed 06:00, because `prices` is still running"), "{report}");
    assert_eq!(world.overdue_at(DAY + 7 * HOUR), [""; 0]);
}

#[test]
fn a_late_date_stays_late_after_a_failed_rerun() {
    let mut world = night();
    world.fire_next(PRICES);
    world.fire_next(ORDERS);
    world.now += 8 * HOUR;
    for task in [PRICES, ORDERS, SETTLE] {
        world.succeed_with(task, "1");
    }

    world.rerun(PRICES, 0).expect("started");
    world.end_after(PRICES, 0, failed());
    world.load(PRICES, 0, "2");
    world.succeed_with(SETTLE, "2");
    assert_eq!(world.verdicts_by_date(SETTLE), "0 late");
}

#[test]
fn a_backfilled_date_has_no_deadline() {
    let mut world = night();
    world.now = 9 * DAY;
    world.load(PRICES, 1, "1");
    world.load(ORDERS, 1, "1");
    assert_eq!((world.settled().len(), world.overdue_at(10 * DAY)), (1, Vec::new()));
}

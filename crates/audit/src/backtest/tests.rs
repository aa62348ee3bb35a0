//! Seeded histories, made by a cluster whose workers are late and fail at random, and backtests of them.

use std::collections::BTreeMap;

use escapement_actors::agent::USERS_FACT;
use escapement_actors::wheel::VirtualLeader;
use escapement_base::codec::{self, Since};
use escapement_base::identifier::{CommandId, ExecutionId, Incarnation, NodeId, TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::failure::Failure;
use escapement_domain::executions::state::Holder;
use escapement_domain::hosts::{AgentEnd, AgentReport, AgentRequest, AttemptUpdate, JoinToken};
use escapement_domain::messages::command::*;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::{Hash, Record};
use escapement_domain::messages::response::Accepted;
use escapement_domain::placement::ConcurrencyLimit;
use escapement_domain::starts::{NewJob, StartRequest};
use escapement_domain::tasks::plan::Timetable;
use escapement_domain::tasks::scheduling_rules::SchedulingRules;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::workflows::{ApprovalDecision, WorkflowEvent, WorkflowRequest};
use escapement_task_files::import::read_task;
use escapement_task_files::tasks::TaskNames;
use serde_json::{Value, json};

use super::*;

const START: Timestamp = Timestamp(1_800_000_000_000);
const TENANT: TenantId = TenantId(1);
const NAMES: [&str; 9] =
    ["reindex", "payroll", "follower", "patch", "mail", "build", "release", "adhoc", "hooked"];

fn id_of(name: &str) -> TaskId {
    TaskId(NAMES.iter().position(|it| *it == name).map_or(99, |at| at as u128 + 1))
}

fn task(name: &str, fields: &Value) -> Definition {
    let mut task = json!({ "name": name, "trigger": { "type": "manual" }, "timeout": "1h" });
    fields.as_object().into_iter().flatten().for_each(|(field, value)| task[field] = value.clone());
    if task["steps"].is_null() && task["action"].is_null() {
        task["action"] = json!({ "type": "process", "program": "/bin/job" });
    }
    let names: TaskNames = NAMES.iter().map(|name| ((*name).to_owned(), vec![id_of(name)])).collect();
    read_task(&task, &names, START).expect("valid").definition
}

fn cron(expression: &str) -> Value {
    json!({ "type": "cron", "expression": expression })
}

fn reindex(expression: &str) -> Definition {
    task("reindex", &json!({ "trigger": cron(expression), "resources": { "db": 1 } }))
}

fn tasks() -> Vec<Definition> {
    let (retry, job) = (
        json!({ "max_attempts": 3, "initial_delay": "20s" }),
        json!({ "type": "process", "program": "/bin/job" }),
    );
    let steps = json!({
        "build": { "call": { "task": "build" } },
        "test": { "needs": ["build"], "matrix": { "n": [1, 2, 3] }, "max_parallel": 2, "action": job },
        "gate": { "needs": ["test"], "approval": {} },
    });
    vec![
        reindex("0 * * * *"),
        task(
            "payroll",
            &json!({ "trigger": cron("30 * * * *"), "resources": { "db": 1 }, "deadline": "10m" }),
        ),
        task("follower", &json!({ "trigger": { "type": "after", "tasks": ["payroll"] }, "retry": retry })),
        task(
            "patch",
            &json!({ "trigger": cron("7,8 * * * *"), "overlap": "allow", "hosts": { "names": ["web"] } }),
        ),
        task(
            "mail",
            &json!({ "trigger": { "type": "interval", "every": "17m" }, "jitter": "1m", "action": { "type": "queue", "queue": "mail" } }),
        ),
        task("build", &json!({ "retry": retry })),
        task("release", &json!({ "trigger": cron("45 */2 * * *"), "steps": steps })),
        task("adhoc", &json!({ "overlap": "skip" })),
        task("hooked", &json!({ "trigger": { "type": "event", "name": "push" }, "overlap": "allow" })),
    ]
}

fn db() -> ConcurrencyLimit {
    ConcurrencyLimit::Pool("db".into())
}

enum Due {
    End(ExecutionId, u64, AttemptOutcome),
    Request(Request),
}

struct World {
    leader: VirtualLeader,
    seed: u64,
    due: BTreeMap<(Timestamp, u64), Due>,
    count: u64,
    history: Vec<Record>,
}

impl World {
    /// The same for an execution in every world with this seed, so that a changed world can confirm a prediction.
    fn draw(&self, of: impl std::fmt::Debug, bound: u64) -> u64 {
        u64::from_be_bytes(
            *Hash::of(format!("{} {of:?}", self.seed).as_bytes()).0.first_chunk().expect("bytes"),
        ) % bound
    }

    fn request(&mut self, request: Request) {
        self.count += 1;
        let (now, subject) = (self.leader.now(), format!("user {}", self.count).into());
        let command = CommandId::from_parts(now.0 as u64, u128::from(self.count) << 48);
        let client = Client {
            command,
            issued_at: now,
            idempotency: None,
            tenant: "acme".into(),
            subject,
            correlation_id: "c".into(),
        };
        let outcome = self.leader.apply(Origin::Client(client), request.clone());
        let is_refused = matches!(&outcome, Ok(Accepted::Tasks(tasks)) if tasks.iter().any(Result::is_err));
        assert!(outcome.is_ok() && !is_refused, "{request:?}: {outcome:?}");
    }

    fn plan(&mut self, after: u64, due: Due) {
        self.count += 1;
        self.due.insert((self.leader.now().plus(Span(after)), self.count), due);
    }

    fn react(&mut self, record: &Record) {
        let Some(open) = record.event.execution().and_then(|id| self.leader.state().execution(id)).cloned()
        else {
            return;
        };
        let key = (
            open.task,
            open.scheduled_at.floor(Span::hours(1)),
            open.binding.as_ref().map(|it| (it.step.clone(), it.matrix.clone())),
            open.attempts,
        );
        match &record.event {
            Event::TaskScheduled { task, .. } if *task == id_of("mail") => {
                let lease = Request::Lease {
                    queue: "mail".into(),
                    worker: "w".into(),
                    most: 1,
                    lease: Span::minutes(1),
                    wait: Span::ZERO,
                };
                self.plan(self.draw(open.id, 300), Due::Request(lease));
            }
            Event::TaskStarted { holder, .. } if !matches!(holder, Holder::Cluster { .. }) => {
                let took =
                    10_000 + self.draw(&key, if open.task == id_of("reindex") { 1_500_000 } else { 200_000 });
                let outcome = if took > open.rules.timeout.0 {
                    AttemptOutcome::TimedOut
                } else if self.draw((&key, 1), 5) == 0 {
                    AttemptOutcome::Failed(Failure::new("no"))
                } else {
                    AttemptOutcome::Succeeded(None)
                };
                self.plan(took.min(open.rules.timeout.0), Due::End(open.id, record.header.sequence, outcome));
            }
            Event::Workflow(WorkflowEvent::ApprovalRequested { execution, .. }, _) => {
                let decision = ApprovalDecision {
                    execution: *execution,
                    is_granted: self.draw(&key, 4) > 0,
                    comment: None,
                    artifacts: Hash::default(),
                    parameters: None,
                };
                self.plan(
                    self.draw(&key, 9_000_000),
                    Due::Request(Request::Workflow(WorkflowRequest::Decide(decision), Since)),
                );
            }
            _ => {}
        }
    }

    fn end(&mut self, execution: ExecutionId, token: u64, outcome: AttemptOutcome) {
        let (open, now) =
            (self.leader.state().execution(execution).expect("open").clone(), self.leader.now());
        if open.grant().is_some_and(|grant| grant.is_leased()) {
            return self.request(Request::CompleteAttempt { execution, token, outcome });
        }
        self.count += 1;
        let result = AttemptResult {
            execution,
            tenant: TENANT,
            token,
            started_at: now,
            finished_at: now,
            outcome,
            usage: None,
            artifacts: Vec::new(),
        };
        let request = match open.agent() {
            Some(agent) => {
                let end = Some(AgentEnd::Finished(Box::new(result)));
                Request::Agent(
                    AgentRequest::UpdateAttempts(vec![AttemptUpdate {
                        agent,
                        execution,
                        token,
                        stored_on: None,
                        end,
                    }]),
                    Since,
                )
            }
            None => Request::Report(Report {
                node: NodeId(7),
                incarnation: Incarnation(7),
                sequence: self.count,
                results: vec![result],
            }),
        };
        self.leader.apply(Origin::Scheduler, request).expect("accepted");
    }

    fn set_up(&mut self, tasks: &[Definition]) {
        let offers =
            WorkerCapabilities { http: true, builtin: true, programs: Programs::Any, images: Vec::new() };
        let join = Request::JoinWorker {
            node: NodeId(7),
            incarnation: Incarnation(7),
            slots: 16,
            offers: offers.clone(),
        };
        for request in [Request::AdoptFormat { version: codec::VERSION, since: Since }, join] {
            self.leader.apply(Origin::Scheduler, request).expect("accepted");
        }
        let (key, report) = (Hash::default(), AgentReport { slots: 1, offers, facts: [].into() });
        let token = JoinToken {
            names: [].into(),
            digest: key,
            labels: Default::default(),
            expires_at: Timestamp::MAX,
            uses: 1,
        };
        self.request(Request::Agent(AgentRequest::CreateToken { id: "t".into(), token }, Since));
        self.request(Request::Agent(
            AgentRequest::Join { id: "t".into(), name: "web".into(), key, report },
            Since,
        ));
        self.request(Request::PutGate { gate: db(), capacity: 1 });
        for definition in tasks {
            let (task, rules) =
                (id_of(definition.name.unscoped()), Box::new(SchedulingRules::of(definition)));
            let next = Timetable::compile(definition, task, START, Vec::new())
                .expect("a schedule")
                .next_after(START);
            self.request(Request::CreateTasks(vec![NewTask {
                task,
                rules,
                definition: Sealed::definition(definition),
                created_at: START,
                next,
                paused: false,
            }]));
        }
        for number in 0..40 {
            let event =
                Request::PublishEvent { name: "push".into(), payload: Sealed::in_clear(b"{}".into()) };
            self.plan(self.draw(number / 2, 80_000_000) + number % 2 * 50, Due::Request(event));
            self.plan(self.draw(number, 86_400_000), Due::Request(Request::RunTask { task: id_of("adhoc") }));
        }
        // The second start joins the first.
        for after in [30_000_000, 30_001_000] {
            let mut job = NewJob::new(None);
            job.key = Some("a".into());
            job.delay = Some(Span::minutes(7));
            let start = StartRequest::Run { task: id_of("adhoc"), jobs: vec![job], override_reason: None };
            self.plan(after, Due::Request(start.into()));
        }
        self.plan(
            40_000_000,
            Due::Request(Request::PauseTask { task: id_of("patch"), terms: Default::default() }),
        );
        self.plan(50_000_000, Due::Request(Request::ResumeTask { task: id_of("patch") }));
    }
}

/// A day's history.
fn record(seed: u64, tasks: &[Definition]) -> Recording {
    let mut world = World {
        leader: VirtualLeader::new(START),
        seed,
        due: BTreeMap::new(),
        count: 0,
        history: Vec::new(),
    };
    world.set_up(tasks);
    let end = START.plus(Span::hours(24)).plus(Span::seconds(90));
    loop {
        for record in std::mem::take(&mut world.leader.records) {
            world.react(&record);
            world.history.extend(Some(record).filter(|it| it.header.tenant == TENANT));
        }
        // A real leader is a little late.
        let wheel = world.leader.next().map(|at| at.plus(Span(world.draw(at, 40))));
        let Some(next) =
            wheel.into_iter().chain(world.due.keys().next().map(|(at, _)| *at)).min().filter(|at| *at <= end)
        else {
            break;
        };
        world.leader.advance(next);
        match world.due.first_entry().filter(|it| it.key().0 <= next).map(|it| it.remove()) {
            Some(Due::End(execution, token, outcome)) => world.end(execution, token, outcome),
            Some(Due::Request(request)) => world.request(request),
            None => {}
        }
    }
    let state = SchedulingState::of(world.leader.state(), TENANT, end).expect("few tasks");
    let mut recording = Recording::new(SchedulingState::decode(&state.encode()).expect("decodes"), START);
    world.history.iter().for_each(|record| recording.take(record));
    recording
}

fn proposing(definition: Definition) -> Proposal {
    [(Subject::Task(id_of(definition.name.unscoped())), Proposed::Task(Box::new(definition), None))].into()
}

#[test]
fn without_a_change_the_recorded_outcomes_and_starts_are_reproduced() {
    for seed in 0..4 {
        let backtest = record(seed, &tasks()).backtest(&Proposal::new(), Span::minutes(1));
        let Fidelity { recorded, same_outcome, same_start, unrecorded, .. } = backtest.fidelity;
        assert!(recorded > 250, "{backtest:?}");
        assert_eq!(
            (same_outcome, same_start, unrecorded),
            (recorded, recorded, 0),
            "seed {seed}: {backtest:?}"
        );
        assert!(backtest.tasks.is_empty() && backtest.not_replayed.is_empty(), "{backtest:?}");
    }
}

#[test]
fn the_missed_deadlines_of_a_moved_schedule_are_predicted() {
    for seed in 0..3 {
        let backtest = record(seed, &tasks()).backtest(&proposing(reindex("20 * * * *")), Span::minutes(1));
        let mut changed = tasks();
        changed[0] = reindex("20 * * * *");
        let real = record(seed, &changed).outcomes.tasks[&id_of("payroll")].totals();
        let payroll = &backtest.tasks[0];
        assert!(
            payroll.task == "payroll"
                && payroll.is_worse()
                && payroll.before.missed_deadlines < real.missed_deadlines,
            "{backtest:?}"
        );
        // The recorded hours are 1 to 24, and the changed ones 0 to 23.
        assert!(payroll.after.missed_deadlines.abs_diff(real.missed_deadlines) <= 1, "{payroll:?} {real:?}");
        let moved = backtest.tasks.iter().find(|it| it.task == "reindex").expect("a difference");
        assert_eq!((moved.appeared, moved.disappeared), (24, 24));
    }
}

#[test]
fn a_new_task_takes_the_assumed_time_and_an_invalid_one_is_refused() {
    let hog = |pool: &str| task("hog", &json!({ "trigger": cron("29 * * * *"), "resources": { pool: 1 } }));
    let backtest = record(0, &tasks()).backtest(&proposing(hog("db")), Span::minutes(15));
    assert_eq!((&*backtest.tasks[0].task, backtest.tasks[0].after.missed_deadlines), ("payroll", 24));
    assert!(backtest.assumptions.iter().any(|it| it.ends_with("after 15m: hog")), "{backtest:?}");
    let pool = &backtest.pools[0];
    assert_eq!(
        pool.after_per_mille.zip(pool.before_per_mille).map(|(after, before)| (after - before + 5) / 10),
        Some(25)
    );
    let backtest = record(0, &tasks()).backtest(&proposing(hog("none")), Span::minutes(15));
    assert!(backtest.refused[0].starts_with("task `hog`"), "{backtest:?}");
}

#[test]
fn a_setting_that_has_changed_since_has_its_current_value_for_the_whole_time() {
    let mut recording = record(0, &tasks());
    for (_, input) in &mut recording.inputs {
        if let recording::Input::Set(Subject::Limit(_), value) = input {
            *value = Some(Saved::Limit { capacity: 2, rate: None });
        }
    }
    let backtest = recording.backtest(&proposing(reindex("20 * * * *")), Span::minutes(1));
    assert!(backtest.tasks[0].task == "payroll" && backtest.tasks[0].is_worse(), "{backtest:?}");
}

/// A task beside those that `World::set_up` needs.
fn record_with(definition: Definition) -> Recording {
    let patch = task("patch", &json!({ "hosts": { "names": ["web"] } }));
    record(0, &[definition, patch, task("adhoc", &json!({ "overlap": "skip" }))])
}

#[test]
fn a_longer_timeout_is_neither_better_nor_worse_but_unpredictable() {
    let job = |timeout: &str| task("build", &json!({ "trigger": cron("*/30 * * * *"), "timeout": timeout }));
    let recording = record_with(job("5s"));
    let backtest = recording.backtest(&proposing(job("2h")), Span::minutes(1));
    assert!(backtest.tasks.is_empty(), "{backtest:?}");
    assert!(backtest.unpredictable[0].contains("`build`. Attempts that timed out (48)"), "{backtest:?}");
}

#[test]
fn new_failures_and_the_loss_of_all_runs_are_worse_but_a_deletion_is_not() {
    let hooked = |filter: Value, timeout: &str| {
        let trigger = json!({ "type": "event", "name": "push", "filter": filter });
        task("hooked", &json!({ "trigger": trigger, "overlap": "allow", "timeout": timeout }))
    };
    for (proposal, regression) in [
        (proposing(hooked(json!({ "/branch": "mian" }), "1h")), Some("no longer runs")),
        (proposing(hooked(json!({}), "30s")), Some("fails more often")),
        ([(Subject::Task(id_of("hooked")), Proposed::Deleted)].into(), None),
    ] {
        let backtest = record_with(hooked(json!({}), "1h")).backtest(&proposal, Span::minutes(1));
        assert_eq!(backtest.tasks[0].regression(), regression, "{backtest:?}");
    }
}

#[test]
fn work_that_no_host_or_node_would_run_is_reported_even_without_a_history() {
    let mut recording = record_with(task("build", &json!({})));
    let allowed = Programs::Listed(vec!["/bin/job".into()]);
    let (_, labels, report) = recording.state.hosts[0].clone();
    recording.state.hosts.push(("lax".into(), labels, report));
    recording.state.hosts[0].2.offers.programs = allowed.clone();
    recording.state.node_programs = Some(allowed);

    let refusal = Some("the host `web` does not allow the program /bin/rm");
    for (hosts, program, expected) in [
        (json!({ "names": ["web"] }), "/bin/job", None),
        (json!({ "names": ["web"] }), "/bin/rm", refusal),
        (json!({ "names": ["web", "lax"] }), "/bin/rm", None),
        (json!({ "names": ["web", "lax"], "run": "each" }), "/bin/rm", refusal),
        (json!({ "names": ["wbe"] }), "/bin/job", Some("no host matches its `hosts`")),
        (Value::Null, "/bin/rm", Some("no node allows the program /bin/rm")),
    ] {
        let fields = json!({ "hosts": hosts, "action": { "type": "process", "program": program } });
        let review = Review::of(&recording, &proposing(task("patch", &fields)));
        assert_eq!(review.cannot_run.first().and_then(|it| it.split(": ").nth(1)), expected, "{fields}");
    }
}

#[test]
fn a_stopped_host_is_judged_by_the_programs_and_users_that_it_last_reported() {
    let mut recording = record_with(task("build", &json!({})));
    let (_, labels, report) = recording.state.hosts[0].clone();
    recording.state.hosts.push(("old".into(), labels, report));
    let stopped = &mut recording.state.hosts[0].2;
    stopped.slots = 0;
    stopped.offers.programs = Programs::Listed(vec!["/bin/job".into()]);
    stopped.facts.insert(USERS_FACT.into(), "jobs deploy".into());

    for (names, program, user, refused, unknown) in [
        (json!(["web"]), "/bin/job", "deploy", None, 0),
        (json!(["web"]), "/bin/rm", "deploy", Some("the program /bin/rm"), 0),
        (json!(["web"]), "/bin/job", "job", Some("the user job"), 0),
        (json!(["web", "old"]), "/bin/job", "root", Some("the user root"), 0),
        (json!(["old"]), "/bin/job", "root", None, 1),
    ] {
        for mode in ["one", "each"] {
            let action = json!({ "type": "process", "program": program, "user": user });
            let fields = json!({ "hosts": { "names": names, "run": mode }, "action": action });
            let review = Review::of(&recording, &proposing(task("patch", &fields)));
            let found = review.cannot_run.first().and_then(|it| it.rsplit("allow ").next());
            assert_eq!((found, review.unpredictable.len()), (refused, unknown), "{fields}");
        }
    }
}

//! Generated combinations of features, each at its limit: no request and no log entry may cost their product.

use std::ops::Range;

use bytes::Bytes;
use escapement_actors::local_replica::LocalReplica;
use escapement_base::codec::{Since, VERSION};
use escapement_base::identifier::{CommandId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_cost::{check_steps, step};
use escapement_domain::messages::command::{Client, Command, NewTask, Origin, Request};
use escapement_domain::messages::record::Hash;
use escapement_domain::messages::response::{Accepted, CommandResponse};
use escapement_domain::starts::hook::{Hook, HookCredentials, HookRequest, Receipt, Verification};
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::scheduling_rules::SchedulingRules;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::timers::{DueTime, NewTimer, TimerRequest};
use escapement_domain::workflows::WorkflowRequest;
use escapement_formats::json;
use escapement_task_files::tasks::ManualStart;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::documents::check_task;
use super::{Budget, Generator, check};

const NOW: Timestamp = Timestamp(1_772_366_400_000);
/// The entries that continue a combination's work. It would go on for thousands.
const ENTRIES: usize = 3;
const LARGE_VALUE_BYTES: usize = 60_000;

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Cause {
    Event,
    Hook,
    Timers,
    Manual,
}

/// What multiplies a step.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Items {
    One,
    Matrix,
    Hosts,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Combination {
    cause: Cause,
    tasks: usize,
    parameters: usize,
    steps: usize,
    items: Items,
}

impl Combination {
    /// In each twelve, every cause meets every kind of items. The sizes are random.
    fn generate(generator: &mut Generator, numbers: Range<usize>) -> String {
        let causes = [Cause::Event, Cause::Hook, Cause::Timers, Cause::Manual];
        let combination = |number: usize| {
            let items = [Items::One, Items::Matrix, Items::Hosts][number % 3];
            let steps = if items == Items::One { [0, 256] } else { [16, 64] };
            let mut pick = |choices: [usize; 2]| choices[generator.below(2)];
            Self {
                cause: causes[number % 4],
                tasks: pick([20, 200]),
                parameters: pick([2, 64]),
                steps: pick(steps),
                items,
            }
        };
        json!((0..numbers.end).map(combination).collect::<Vec<_>>()[numbers]).to_string()
    }

    fn document(self) -> String {
        let is_listener = matches!(self.cause, Cause::Event | Cause::Hook);
        let source = if is_listener { json!({ "from": "/event/payload" }) } else { json!({ "default": 0 }) };
        let mut parameters: Map<_, _> =
            (2..self.parameters).map(|number| (format!("p{number}"), source.clone())).collect();
        let large = json!({ "default": ["x".repeat(LARGE_VALUE_BYTES)] });
        parameters
            .insert("large".into(), if is_listener && self.items != Items::Matrix { source } else { large });
        parameters.insert("list".into(), json!({ "default": Vec::from_iter(0..1_000) }));
        let trigger = match self.cause {
            Cause::Event | Cause::Hook => json!({ "type": "event", "name": "push" }),
            Cause::Timers => json!({ "type": "timer" }),
            Cause::Manual => json!({ "type": "manual" }),
        };
        let action = json!({ "type": "http", "url": "https://example.com", "method": "POST", "body": "{{parameters.large}}" });
        let mut task =
            json!({ "name": "busy", "trigger": trigger, "overlap": "allow", "parameters": parameters });
        let mut step = json!({ "action": action });
        match self.items {
            Items::One => {}
            Items::Matrix => {
                step["matrix"] = json!({ "large": "{{parameters.large}}", "n": "{{parameters.list}}" })
            }
            Items::Hosts => {
                task["hosts"] = json!({ "run": "each", "names": Vec::from_iter((0..1_500).map(|number| format!("host-{number}"))) });
            }
        }
        match self.steps {
            0 => task["action"] = action,
            steps => {
                task["steps"] = (0..steps)
                    .map(|number| (format!("s{number}"), step.clone()))
                    .collect::<Map<_, _>>()
                    .into()
            }
        }
        task.to_string()
    }

    fn run(self) {
        let (mut log, document) = (Log::new(VERSION), self.document());
        let definition = step(|| check_task(&document)).expect("within the limits").definition;
        let tasks = if matches!(self.cause, Cause::Event | Cause::Hook) { self.tasks } else { 1 };
        (0..tasks).for_each(|number| log.create("busy", number, &definition));
        log.create("quiet", tasks, &quiet_workflow());
        self.start(&mut log, &definition);
        for _ in 0..ENTRIES {
            let timers = Request::Timer(TimerRequest::Fire { until: NOW }, Since);
            step(|| log.apply(None, if self.cause == Cause::Timers { timers } else { Request::Continue }));
        }
        // Its entry may be spent on the busy tenant's backlog, but the next one is not.
        step(|| log.apply(Some("quiet"), Request::RunTask { task: TaskId(tasks as u128) }));
        let mut entries = 0;
        while log.open_executions("quiet") < 2 {
            entries += 1;
            assert!(entries <= ENTRIES, "{self:?} holds up another tenant's workflow");
            step(|| log.apply(None, Request::Continue));
        }
        assert!(log.open_executions("busy") > 0, "{self:?} started nothing");
    }

    fn start(self, log: &mut Log, definition: &Definition) {
        let payload = Sealed::in_clear(json!(["y".repeat(16_000)]).to_string().into_bytes());
        let values = || {
            let body = json!({ "parameters": { "large": ["y".repeat(LARGE_VALUE_BYTES)] } }).to_string();
            let values =
                step(|| ManualStart::single(&definition.parameters, json::parse(body.as_bytes()).ok()));
            values.expect("valid").jobs.remove(0).parameters.expect("given")
        };
        let request = match self.cause {
            Cause::Event => Request::PublishEvent { name: "push".into(), payload },
            Cause::Hook => {
                let (hook, key_digest) = (
                    Hook {
                        verify: Verification::Github,
                        event: "push".into(),
                        types: Vec::new(),
                        sender: None,
                        subjects: Default::default(),
                    },
                    Hash::of(b""),
                );
                let credentials = HookCredentials { key_digest, encrypted: Sealed::encrypted(1, 1, vec![1]) };
                log.apply(
                    Some("busy"),
                    Request::Hook(
                        HookRequest::Put { name: "ci".into(), hook, credentials, replaces: None },
                        Since,
                    ),
                );
                let receipt = Receipt {
                    delivery_id: None,
                    sender_type: None,
                    body_bytes: 1,
                    body_digest: key_digest,
                    is_reduced: false,
                    sender: None,
                };
                Request::Hook(
                    HookRequest::Deliver { key_digest, receipt, event: "push".into(), payload },
                    Since,
                )
            }
            Cause::Timers => {
                let timer = |key: usize| NewTimer {
                    key: key.to_string().into(),
                    due: DueTime::In(Span(0)),
                    max_delay: None,
                    parameters: None,
                };
                Request::Timer(
                    TimerRequest::Set { task: TaskId(0), timers: (0..5 * self.tasks).map(timer).collect() },
                    Since,
                )
            }
            Cause::Manual => {
                Request::Workflow(WorkflowRequest::Run { task: TaskId(0), parameters: values() }, Since)
            }
        };
        step(|| log.apply(Some("busy"), request));
    }
}

fn quiet_workflow() -> Definition {
    let steps = json!({ "a": { "action": { "type": "queue", "queue": "a" } } });
    let task = json!({ "name": "quiet", "trigger": { "type": "manual" }, "steps": steps });
    check_task(&task.to_string()).expect("valid").definition
}

/// The state machine, with one command in each entry.
struct Log {
    replica: LocalReplica,
    index: u64,
}

impl Log {
    fn new(version: u8) -> Self {
        let mut log = Self { replica: LocalReplica::default(), index: 0 };
        log.apply(None, Request::AdoptFormat { version, since: Since });
        log
    }

    fn apply(&mut self, tenant: Option<&str>, request: Request) -> Accepted {
        self.index += 1;
        let origin = tenant.map_or(Origin::Scheduler, |tenant| {
            Origin::Client(Client {
                command: CommandId(self.index.into()),
                issued_at: NOW,
                idempotency: None,
                tenant: tenant.into(),
                subject: "ada".into(),
                correlation_id: "request".into(),
            })
        });
        let command = Bytes::from(Command { stamp: NOW.into(), origin, request }.encode());
        let responses = self.replica.apply(self.index, &[command]).expect("of this version");
        CommandResponse::decode(&responses[0]).expect("a response").outcome.expect("accepted")
    }

    fn create(&mut self, tenant: &str, id: usize, definition: &Definition) {
        let definition =
            &Definition { name: format!("{} {id}", definition.name.unscoped()).into(), ..definition.clone() };
        let (task, rules, definition) =
            (TaskId(id as u128), Box::new(SchedulingRules::of(definition)), Sealed::definition(definition));
        let new = NewTask { task, rules, definition, created_at: NOW, next: None, paused: false };
        assert_eq!(
            self.apply(Some(tenant), Request::CreateTasks(vec![new])),
            Accepted::Tasks(vec![Ok(task)])
        );
    }

    fn open_executions(&self, tenant: &str) -> u64 {
        self.replica.read(|state| state.used(state.tenant_number(tenant).expect("known")).open_executions)
    }
}

fn run_all(input: &str) {
    serde_json::from_str::<Vec<Combination>>(input)
        .expect("generated")
        .into_iter()
        .for_each(Combination::run);
}

/// A process runs six combinations: on a slow host, twelve reach the processor time at which a case is killed.
fn check_six(first: usize) {
    check(
        Budget { million_instructions: None, mebibytes: 128 },
        |generator| Combination::generate(generator, first..first + 6),
        run_all,
    );
}

#[test]
fn combined_features_take_bounded_memory_and_leave_other_tenants_their_turn() {
    check_six(0);
}

#[test]
fn the_other_combinations_of_features_do_so_too() {
    check_six(6);
}

#[test]
#[ignore = "long"]
fn combined_features_of_other_sizes_do_so_too() {
    check_six(12);
}

#[test]
#[ignore = "long"]
fn the_other_combinations_of_other_sizes_do_so_too() {
    check_six(18);
}

#[test]
#[ignore = "long"]
fn each_request_and_entry_of_combined_features_takes_bounded_instructions() {
    check_steps(Budget::new(700, 128), |generator| Combination::generate(generator, 0..12), run_all);
}

/// Each of these entries writes 30 MB of records, as it did in that release. The state must not keep them.
#[test]
fn a_huge_run_of_format_22_replays_in_bounded_memory_and_can_be_cancelled() {
    let combination =
        Combination { cause: Cause::Manual, tasks: 1, parameters: 2, steps: 64, items: Items::Matrix };
    check(
        Budget { million_instructions: None, mebibytes: 160 },
        |_| combination.document(),
        |document| {
            let mut log = Log::new(22);
            log.create("busy", 0, &check_task(document).expect("valid").definition);
            let Accepted::Execution { execution: run, .. } =
                log.apply(Some("busy"), Request::RunTask { task: TaskId(0) })
            else {
                panic!("it did not start");
            };
            (0..9).for_each(|_| drop(log.apply(None, Request::Continue)));
            assert!(log.open_executions("busy") > 5_000);
            log.apply(None, Request::AdoptFormat { version: VERSION, since: Since });
            log.apply(Some("busy"), Request::CancelRun { run });
            while log.replica.read(|state| state.left_over()) {
                log.apply(None, Request::Continue);
            }
            assert_eq!(log.open_executions("busy"), 0);
        },
    );
}

#[test]
fn costly_patterns_are_refused_before_they_check_their_default() {
    let input = |generator: &mut Generator| {
        let default: String = (0..LARGE_VALUE_BYTES).map(|_| ['a', 'b'][generator.below(2)]).collect();
        let patterns = vec![json!({ "not": { "pattern": "[ab]*a[ab]{5000}[^ab]" } }); 31];
        let mut task: Value = serde_json::from_str(
            &Combination { cause: Cause::Manual, tasks: 1, parameters: 2, steps: 0, items: Items::One }
                .document(),
        )
        .expect("JSON");
        task["parameters"]["large"] = json!({ "allOf": patterns, "default": default });
        task.to_string()
    };
    check(Budget::new(1_000, 64), input, |task| {
        assert!(check_task(task).expect_err("too costly")[0].detail.contains("too costly"));
    });
}

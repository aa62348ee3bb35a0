//! Benchmark fixture: a replica with a worker and many tasks, and the commands that drive it.

use std::collections::BTreeMap;

use escapement_base::codec::{Since, VERSION};
use escapement_base::identifier::{CommandId, Incarnation, NodeId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::messages::command::{
    AttemptOutcome, AttemptResult, Client, Command, Due, NewTask, Origin, Programs, Report, Request,
    WorkerCapabilities,
};
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::messages::response::Accepted;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::action::{Action, Operation};
use escapement_domain::tasks::definition::{Definition, Overlap};
use escapement_domain::tasks::scheduling_rules::SchedulingRules;
use escapement_domain::tasks::sealed::Sealed;
use escapement_schedule::trigger::Trigger;

/// Tasks per create command.
pub(crate) const TASKS_PER_CREATE: usize = 512;
/// The start time of the fixture.
const START_MS: i64 = 1_800_000_000_000;

const WORKER: (NodeId, Incarnation) = (NodeId(1), Incarnation(11));

/// A replica with its last log index and its clock.
#[derive(Clone, Debug)]
pub(crate) struct World {
    pub(crate) state: ClusterState,
    pub(crate) now: i64,
    index: u64,
    commands: u128,
    reports: u64,
}

impl World {
    /// An empty world.
    pub(crate) fn empty() -> Self {
        Self { state: ClusterState::default(), now: START_MS, index: 0, commands: 0, reports: 0 }
    }

    /// A world with one worker that has `slots` slots.
    pub(crate) fn new(slots: u32) -> Self {
        let mut world = Self::empty();
        world.apply(&world.adopt());
        let join = world.join(slots);
        world.apply(&join);
        world
    }

    /// The command that adopts the newest format.
    pub(crate) fn adopt(&self) -> Command {
        self.scheduler(Request::AdoptFormat { version: VERSION, since: Since })
    }

    /// The command that registers the worker.
    pub(crate) fn join(&self, slots: u32) -> Command {
        let offers =
            WorkerCapabilities { images: Vec::new(), http: true, builtin: true, programs: Programs::Any };
        self.scheduler(Request::JoinWorker { node: WORKER.0, incarnation: WORKER.1, slots, offers })
    }

    /// A world with `tasks` no-op tasks, all due in one second.
    pub(crate) fn with_tasks(slots: u32, tasks: usize) -> Self {
        let mut world = Self::new(slots);
        for first in (0..tasks).step_by(TASKS_PER_CREATE) {
            let create = world.create(first, TASKS_PER_CREATE.min(tasks - first));
            world.apply(&create);
        }
        world.now += 1_000;
        world
    }

    /// Applies a command and returns its records.
    pub(crate) fn apply(&mut self, command: &Command) -> Vec<Record> {
        self.index += 1;
        let mut records = Vec::new();
        let response = self.state.apply(self.index, command, &mut records);
        assert!(response.outcome.is_ok(), "{response:?}");
        records
    }

    /// Wraps a request in a command from the scheduler.
    pub(crate) fn scheduler(&self, request: Request) -> Command {
        Command { stamp: Timestamp(self.now).into(), origin: Origin::Scheduler, request }
    }

    /// A command that creates no-op tasks, numbered from `first`.
    pub(crate) fn create(&mut self, first: usize, count: usize) -> Command {
        self.commands += 1;
        let client = Client {
            command: CommandId(self.commands),
            issued_at: Timestamp(self.now),
            idempotency: None,
            tenant: "acme".into(),
            subject: "bench".into(),
            correlation_id: "00000000000000000000000000000001".into(),
        };
        let tasks = (first..first + count).map(|number| new_task(number, START_MS + 1_000)).collect();
        Command {
            stamp: Timestamp(self.now).into(),
            origin: Origin::Client(client),
            request: Request::CreateTasks(tasks),
        }
    }

    /// A command that fires the tasks in the slots from `first`, each with its next occurrence a second
    /// later.
    pub(crate) fn fire(&self, first: u32, count: u32) -> Command {
        let due = |slot| {
            let task = self.state.tasks().get(slot)?;
            let due = task.next?;
            let next = Some(Timestamp(due.0 + 1_000));
            Some(Due {
                slot,
                revision: task.revision,
                due,
                passed: None,
                next,
                next_allowed: next,
                dates: None,
            })
        };
        self.scheduler(Request::Fire((first..first + count).filter_map(due).collect()))
    }

    /// A command that reports success for up to `count` running executions.
    pub(crate) fn report(&mut self, count: usize) -> Command {
        self.reports += 1;
        let at = Timestamp(self.now);
        let results = self
            .state
            .executions()
            .values()
            .filter_map(|execution| {
                let token = execution.grant()?.token;
                let outcome = AttemptOutcome::Succeeded(None);
                Some(AttemptResult {
                    execution: execution.id,
                    tenant: execution.tenant,
                    token,
                    started_at: at,
                    finished_at: at,
                    outcome,
                    usage: None,
                    artifacts: Vec::new(),
                })
            })
            .take(count)
            .collect();
        let report = Report { node: WORKER.0, incarnation: WORKER.1, sequence: self.reports, results };
        self.scheduler(Request::Report(report))
    }

    /// Applies a fire command and returns how many occurrences fired, to check that a benchmark does real
    /// work.
    pub(crate) fn fired(&mut self, command: &Command) -> u32 {
        self.index += 1;
        match self.state.apply(self.index, command, &mut Vec::new()).outcome {
            Ok(Accepted::Settled { fired, .. }) => fired,
            other => panic!("a fire is always settled: {other:?}"),
        }
    }
}

/// A definition of typical size.
pub(crate) fn definition(number: usize) -> Definition {
    let trigger = Trigger::Interval { every: Span::seconds(1), anchor: None };
    let action = Action::Builtin { operation: Operation::Noop, parameters: None };
    Definition {
        overlap: Overlap::Allow,
        labels: BTreeMap::from([("team".into(), "qa".into())]),
        ..Definition::new(format!("nightly-{number}"), trigger, action)
    }
}

fn new_task(number: usize, next: i64) -> NewTask {
    let definition = definition(number);
    let task = TaskId::from_parts(START_MS.cast_unsigned(), (number as u128) << 64);
    let rules = Box::new(SchedulingRules::of(&definition));
    let sealed = Sealed::definition(&definition);
    NewTask {
        task,
        rules,
        definition: sealed,
        created_at: Timestamp(START_MS),
        next: Some(Timestamp(next)),
        paused: false,
    }
}

/// The records that a batch of fires produces.
pub(crate) fn records() -> Vec<Record> {
    let mut world = World::with_tasks(4_096, 1_024);
    let fire = world.fire(0, 1_024);
    let records = world.apply(&fire);
    assert!(records.iter().any(|record| matches!(record.event, Event::TaskStarted { .. })));
    records
}

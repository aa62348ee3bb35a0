//! The rules of the replicated state, one claim per test.

mod agents;
mod alerts;
mod api_keys;
mod attendance;
mod backfills;
mod backlog;
mod bounds;
mod breakers;
mod bulk_operations;
mod by_date;
mod calendars;
mod catch_ups;
mod chain_backfills;
mod chain_bounds;
mod chain_joins;
mod chain_properties;
mod chain_runs;
mod chain_skips;
mod chains;
mod clock_corrections;
#[cfg(target_os = "linux")]
mod cost;
mod deadlines;
mod deadlocks;
mod drains;
mod ending_pauses;
mod events;
mod exactly_once;
mod failures;
mod fairness;
mod faulty_hosts;
mod heap;
mod hooks;
mod incidents;
mod invitations;
mod lease_matching;
mod leases;
mod ledger;
mod legal_holds;
mod limits;
mod loans;
mod losses;
mod memory;
mod monitors;
mod moves;
mod names;
mod notifications;
mod overdue;
mod overlap_and_misfire;
mod overrides;
mod owners;
mod pauses;
mod placement;
mod properties;
mod queue_counts;
mod quotas;
mod rates;
mod reencryption;
mod replanning;
mod replay;
mod restoring;
mod run_references;
mod search;
mod security;
mod shards;
mod snapshots;
mod start_table;
mod starts;
mod task_batches;
mod tenants;
mod test_exemptions;
mod test_histories;
mod timers;
mod trigger_values;
mod unattended;
mod watermarks;
mod window;
mod workflows;

use std::cell::Cell;
use std::sync::Arc;

use escapement_base::codec::{LAST_RELEASED, VERSION};
use escapement_base::identifier::{CommandId, ExecutionId, Incarnation, NodeId, TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_schedule::trigger::Trigger;

use super::ClusterState;
use crate::executions::failure::Failure;
use crate::executions::state::{Execution, Status};
use crate::executions::waits::Wait;
use crate::messages::command::{
    AttemptOutcome, AttemptResult, Client, Command, Due, NewTask, Origin, Programs, Report, Request,
    WorkerCapabilities,
};
use crate::messages::event::Event;
use crate::messages::record::Record;
use crate::messages::response::{Accepted, CommandResponse, Rejection};
use crate::tasks::action::{Action, Operation};
use crate::tasks::definition::{Definition, Delivery, Misfire, Overlap, Retry};
use crate::tasks::plan::{self, Delay, Timetable};
use crate::tasks::scheduling_rules::{SchedulingRules, Timing};
use crate::tasks::sealed::Sealed;
use crate::tasks::state::Task;

/// A replica with its log so far: the only test code that touches the signature of `apply`.
pub(super) struct World {
    pub(super) replica: ClusterState,
    pub(super) records: Vec<Record>,
    pub(super) now: i64,
    index: u64,
    commands: u128,
    reports: u64,
}

pub(super) const WORKER: (NodeId, Incarnation) = (NodeId(1), Incarnation(11));

thread_local! {
    static STARTING_FORMAT: Cell<u8> = const { Cell::new(VERSION) };
}

/// Builds a fixture whose worlds start in this format instead of the newest.
pub(super) fn in_format<T>(format: u8, build: impl FnOnce() -> T) -> T {
    let before = STARTING_FORMAT.replace(format);
    let built = build();
    STARTING_FORMAT.set(before);
    built
}

/// The formats that clusters run: the newest, and the last release's until they have upgraded.
pub(super) fn current_formats() -> std::ops::RangeInclusive<u8> {
    LAST_RELEASED..=VERSION
}

impl World {
    pub(super) fn new() -> Self {
        Self::at(STARTING_FORMAT.get())
    }

    pub(super) fn at(format: u8) -> Self {
        let mut world = Self {
            replica: ClusterState::default(),
            records: Vec::new(),
            now: 1_000_000,
            index: 0,
            commands: 0,
            reports: 0,
        };
        world.adopt(format);
        world
    }

    #[track_caller]
    pub(super) fn adopt(&mut self, version: u8) {
        self.scheduler(Request::AdoptFormat { version, since: escapement_base::codec::Since })
            .expect("adopted");
        assert_eq!(self.replica.format(), version, "a format is never lowered: see `in_format`");
    }

    pub(super) fn with_worker(slots: u32) -> Self {
        let mut world = Self::new();
        world.join(WORKER, slots);
        world
    }

    pub(super) fn apply(&mut self, command: &Command) -> CommandResponse {
        self.index += 1;
        let mut records = Vec::new();
        let response = self.replica.apply(self.index, command, &mut records);
        self.records.extend(records);
        response
    }

    pub(super) fn scheduler(&mut self, request: Request) -> Result<Accepted, Rejection> {
        let command = Command { stamp: Timestamp(self.now).into(), origin: Origin::Scheduler, request };
        self.apply(&command).outcome
    }

    pub(super) fn client_command(&mut self, tenant: &str, request: Request) -> Command {
        self.commands += 1;
        let client = Client {
            command: CommandId(self.commands),
            issued_at: Timestamp(self.now),
            idempotency: None,
            tenant: tenant.into(),
            subject: "ann".into(),
            correlation_id: "request".into(),
        };
        Command { stamp: Timestamp(self.now).into(), origin: Origin::Client(client), request }
    }

    pub(super) fn client(&mut self, request: Request) -> Result<Accepted, Rejection> {
        let command = self.client_command("acme", request);
        self.apply(&command).outcome
    }

    pub(super) fn join(&mut self, worker: (NodeId, Incarnation), slots: u32) {
        let offers =
            WorkerCapabilities { images: Vec::new(), http: true, builtin: true, programs: Programs::Any };
        let request = Request::JoinWorker { node: worker.0, incarnation: worker.1, slots, offers };
        self.scheduler(request).expect("a worker may always join");
    }

    /// Creates a task. If its name is taken, its ID is appended.
    pub(super) fn create(&mut self, id: u128, definition: &Definition, next: Option<i64>) -> TaskId {
        let mut new = new_task(id, definition, next);
        let name = new.definition.header().expect("a definition").name;
        if self
            .replica
            .tenant_number("acme")
            .is_some_and(|it| self.replica.tasks_named(it, name).next().is_some())
        {
            new.definition =
                Sealed::definition(&Definition { name: format!("{name} {id}").into(), ..definition.clone() });
        }
        let outcome = self.client(Request::CreateTasks(vec![new]));
        assert_eq!(outcome, Ok(Accepted::Tasks(vec![Ok(TaskId(id))])));
        TaskId(id)
    }

    pub(super) fn tenant(&self) -> TenantId {
        self.replica.tenant_number("acme").expect("the tenant is registered")
    }

    pub(super) fn task(&self, id: TaskId) -> &Task {
        self.replica.task(self.tenant(), id).expect("the task exists")
    }

    pub(super) fn due(&self, id: TaskId, due: i64, next: Option<i64>) -> Due {
        let task = self.task(id);
        Due {
            slot: task.slot,
            revision: task.revision,
            due: Timestamp(due),
            passed: None,
            next: next.map(Timestamp),
            next_allowed: next.map(Timestamp),
            dates: None,
        }
    }

    pub(super) fn fire(&mut self, id: TaskId, due: i64, next: Option<i64>) -> (u32, u32, u32) {
        let item = self.due(id, due, next);
        self.fire_item(item)
    }

    pub(super) fn fire_item(&mut self, item: Due) -> (u32, u32, u32) {
        match self.scheduler(Request::Fire(vec![item])) {
            Ok(Accepted::Settled { fired, passed_over, ignored }) => (fired, passed_over, ignored),
            other => panic!("a fire is always settled: {other:?}"),
        }
    }

    /// Proposes everything that is due of a task by its definition, and returns the executions and the number
    /// of skipped instants.
    pub(super) fn fire_due(&mut self, id: TaskId, definition: &Definition) -> (Vec<i64>, u32) {
        let records = self.records.len();
        let mut passed_over = 0;
        loop {
            let task = self.task(id);
            let timetable = self.timetable(id, definition);
            let now = Timestamp(self.now);
            let revision = self.replica.revision(task);
            let items = plan::due(task, revision, &timetable, now, Delay::Jittered, 3);
            if items.is_empty() {
                break;
            }
            for item in items {
                let (_, passed, ignored) = self.fire_item(item);
                assert_eq!(ignored, 0, "the proposer's item is plausible: {item:?}");
                passed_over += passed;
            }
        }
        let ran = self.records[records..].iter().filter_map(|record| match record.event {
            Event::TaskScheduled { scheduled_at, .. } => Some(scheduled_at.0),
            _ => None,
        });
        (ran.collect(), passed_over)
    }

    pub(super) fn timetable(&self, id: TaskId, definition: &Definition) -> Timetable {
        let task = self.task(id);
        Timetable::compile(definition, id, task.created_at, self.replica.calendars().named_by(task))
            .expect("valid")
    }

    pub(super) fn open(&self) -> Vec<Arc<Execution>> {
        self.replica.executions().values().cloned().collect()
    }

    pub(super) fn only_open(&self) -> Arc<Execution> {
        let open = self.open();
        assert_eq!(open.len(), 1, "one open execution");
        open[0].clone()
    }

    pub(super) fn report(
        &mut self,
        execution: ExecutionId,
        outcome: AttemptOutcome,
    ) -> Result<Accepted, Rejection> {
        let grant = self.replica.execution(execution).expect("open").grant().expect("running");
        let token = grant.token;
        let worker = grant.of_node().expect("a node's");
        self.report_under(execution, token, worker, outcome)
    }

    pub(super) fn report_under(
        &mut self,
        execution: ExecutionId,
        token: u64,
        worker: (NodeId, Incarnation),
        outcome: AttemptOutcome,
    ) -> Result<Accepted, Rejection> {
        self.reports += 1;
        let at = Timestamp(self.now);
        let tenant = self.tenant();
        let result = AttemptResult {
            execution,
            tenant,
            token,
            started_at: at,
            finished_at: at,
            outcome,
            usage: None,
            artifacts: Vec::new(),
        };
        let (node, incarnation) = worker;
        let report = Report { node, incarnation, sequence: self.reports, results: vec![result] };
        self.scheduler(Request::Report(report))
    }

    /// The names of the last command's events, without `CommandAnswered` and `WorkerReported`.
    pub(super) fn names(&self) -> Vec<&'static str> {
        self.records
            .iter()
            .filter(|record| record.header.log_index == self.index)
            .map(|record| record.event.name())
            .filter(|name| *name != "CommandAnswered" && *name != "WorkerReported")
            .collect()
    }

    pub(super) fn count(&self, matches: impl Fn(&Event) -> bool) -> usize {
        self.records.iter().filter(|record| matches(&record.event)).count()
    }
}

pub(super) fn definition() -> Definition {
    let action = Action::Builtin { operation: Operation::Noop, parameters: None };
    let trigger = Trigger::Interval { every: Span::seconds(1), anchor: None };
    Definition { overlap: Overlap::Allow, ..Definition::new("nightly", trigger, action) }
}

/// A task to create. Without a next instant it is due long after the test. Only task 1 keeps the name of
/// a shared fixture, such as [`definition`]; the others get their ID after it.
pub(super) fn new_task(id: u128, definition: &Definition, next: Option<i64>) -> NewTask {
    let mut definition = definition.clone();
    if ["nightly", "patch"].contains(&definition.name.unscoped()) && id != 1 {
        definition.name = format!("{} {id}", definition.name.unscoped()).into();
    }
    let definition = &definition;
    let rules = Box::new(SchedulingRules::of(definition));
    let next = next.or(matches!(rules.timing, Timing::Recurring | Timing::Once { .. }).then_some(i64::MAX));
    NewTask {
        task: TaskId(id),
        rules,
        definition: Sealed::definition(definition),
        created_at: Timestamp(1_000_000),
        next: next.map(Timestamp),
        paused: false,
    }
}

fn task_update(
    task: TaskId,
    rules: Box<SchedulingRules>,
    definition: Sealed,
    next: Option<Timestamp>,
) -> Request {
    Request::UpdateTask { task, expected_version: None, rules, definition, next, covers: Vec::new() }
}

pub(super) fn failed() -> AttemptOutcome {
    AttemptOutcome::Failed(Failure::new("exit code 1"))
}

pub(super) fn status_of_last(world: &World, task: TaskId) -> Option<Status> {
    world.task(task).activity.last_execution.map(|last| last.status)
}

/// The state after a snapshot round trip.
pub(super) fn restored(replica: &ClusterState) -> ClusterState {
    let is_newest = replica.format() == escapement_base::codec::VERSION;
    let bytes = if is_newest { snapshots::in_parts(replica, 64) } else { tenants::snapshot(replica) };
    let restored = ClusterState::restore(&mut bytes.as_slice()).expect("sound");
    for tenant in (0..).map(TenantId).take(replica.tenants().len()).map(Some).chain([None]) {
        assert_eq!(restored.memory_usage(tenant), replica.memory_usage(tenant), "the account of {tenant:?}");
    }
    // They decide as soon as a cluster adopts their format.
    assert_eq!(restored.collections(), replica.collections());
    restored
}

//! The largest definitions with the largest values: every log entry stays within one budget of instructions.

mod cases;
mod counts;
mod fields;

use escapement_base::codec::Since;
use escapement_base::limits::*;
use escapement_cost::{Budget, Generator, check, check_steps, step};
use escapement_expression::EXPRESSION_PATHS_MAX;
use escapement_schedule::calendar::Calendar;

use self::cases::{
    Case, Condition, Graph, Items, OTHER, Source, Start, Work, host_labels, names, with_settings,
};
use super::*;
use crate::executions::state::Occurrence;
use crate::hosts::{AgentEnd, AgentReport, AgentRequest, AttemptUpdate, JoinToken, SCRIPTS_FACT};
use crate::messages::command::Reopening;
use crate::messages::record::Hash;
use crate::placement::ConcurrencyLimit;
use crate::starts::hook::PAYLOAD_BYTES_MAX;
use crate::starts::{NewJob, StartRequest};
use crate::timers::{DueTime, NewTimer, TimerRequest};
use crate::workflows::RecalledWorkflow;

/// For each entry of the unoptimized build.
const ENTRY_BUDGET: Budget = Budget::new(2_000, 128);
const CASES: usize = 20;
/// Tasks that start in one entry. Without metering, so many exceed the budget.
const BURST: u128 = 24;
/// The entries after which a run must have reached its large steps.
const ENTRIES_MAX: usize = 40;
/// A set-up that would evaluate the conditions of all steps on a list of 30,000 numbers.
const SET_UP_BEFORE_SEARCHES: Case = Case {
    start: Start::Manual,
    condition: Condition::Integers,
    source: Source::Start,
    graph: Graph::Flat,
    items: Items::One,
    work: Work::Workspace,
};

impl World {
    /// Applies commands as one entry, which is measured. A client's command may be left to a later entry.
    fn entry(&mut self, is_client: bool, requests: impl IntoIterator<Item = Request>) {
        let mut commands = Vec::from_iter(requests.into_iter().map(|it| self.client_command("acme", it)));
        commands.iter_mut().filter(|_| !is_client).for_each(|command| command.origin = Origin::Scheduler);
        self.index += 1;
        self.records.clear();
        step(|| {
            for command in &commands {
                let outcome = self.replica.apply(self.index, command, &mut self.records).outcome;
                assert!(matches!(outcome, Ok(_) | Err(Rejection::Overdue { .. })), "{outcome:?}");
            }
        });
    }

    /// Dropping a world moves its tenants to another shard, which would take longer than the case.
    fn discard(mut self) {
        self.replica = ClusterState::default();
    }

    /// A tenant with all that the cases refer to.
    fn for_cases() -> Self {
        let mut world = Self::with_worker(SLOTS_MAX);
        let pools = names("r", RESOURCES_PER_TASK_MAX).chain(names("s", RESOURCES_PER_TASK_MAX));
        let mut requests = Vec::from_iter(pools.map(|name| Request::PutGate {
            gate: ConcurrencyLimit::Pool(name.into()),
            capacity: CAPACITY_MAX,
        }));
        let calendar = Calendar { ..Calendar::default() };
        let put = |name: String| Request::PutCalendar { name: name.into(), calendar: calendar.clone() };
        requests.extend(names("c", CALENDARS_PER_TASK_MAX).map(put));

        let key = Hash::of(b"");
        let labels = Arc::new(host_labels());
        let token = JoinToken { names: [].into(), digest: key, labels, expires_at: Timestamp::MAX, uses: 1 };
        let facts = [SCRIPTS_FACT].map(|fact| (fact.into(), "yes".into())).into();
        let report = AgentReport { facts, ..agents::report(SLOTS_MAX) };
        let join = AgentRequest::Join { id: "t".into(), name: "h0".into(), key, report };
        let joining = [AgentRequest::CreateToken { id: "t".into(), token }, join];
        requests.extend(joining.map(|request| Request::Agent(request, Since)));
        requests.push(hooks::put("ci", "key", None));
        world.entry(true, requests);

        world.create(OTHER.0, &with_settings(definition().action), None);
        world
    }

    /// Ends as many running attempts as one command can. Only the steps that others read have results.
    fn finish_attempts(&mut self, case: Case) {
        let at = Timestamp(self.now);
        let mut results = Vec::new();
        let mut updates = Vec::new();
        for open in self.open() {
            let Some(grant) = open.grant() else { continue };
            let is_read =
                open.binding.as_ref().and_then(|it| it.step.as_ref()).is_some_and(|it| it.starts_with('p'));
            let value = is_read.then(|| Sealed::in_clear(case.value(STEP_RESULTS_BYTES_MAX).into_bytes()));
            let result = AttemptResult {
                execution: open.id,
                tenant: open.tenant,
                token: grant.token,
                started_at: at,
                finished_at: at,
                outcome: AttemptOutcome::Succeeded(value),
                usage: None,
                artifacts: Vec::new(),
            };
            if let Some(agent) = open.agent() {
                let end = Some(AgentEnd::Finished(Box::new(result)));
                updates.push(AttemptUpdate {
                    agent,
                    execution: open.id,
                    token: grant.token,
                    stored_on: None,
                    end,
                });
            } else if grant.of_node().is_some() {
                results.push(result);
            }
        }

        results.truncate(RESULTS_PER_COMMAND_MAX);
        updates.truncate(AGENT_CHANGES_PER_COMMAND_MAX);
        self.reports += 1;
        let request = match (results.is_empty(), updates.is_empty()) {
            (false, _) => Request::Report(Report {
                node: WORKER.0,
                incarnation: WORKER.1,
                sequence: self.reports,
                results,
            }),
            (true, false) => Request::Agent(AgentRequest::UpdateAttempts(updates), Since),
            (true, true) => Request::Continue,
        };
        self.entry(false, [request]);
    }
}

/// A copy of a task under another ID. Its name is unique and as long as before, so that the size stays the same.
fn copy_of(task: &NewTask, definition: &Definition, id: TaskId) -> NewTask {
    let name = format!("{:n>width$}", id.0, width = definition.name.unscoped().len()).into();
    NewTask {
        task: id,
        definition: Sealed::definition(&Definition { name, ..definition.clone() }),
        ..task.clone()
    }
}

impl Case {
    /// Creates copies of the task, and starts them in one entry.
    fn start(self, copies: u128) -> World {
        let mut world = World::for_cases();
        // One listener reads as much as it may. The others read all that their expressions can.
        let filter_paths = COMPARED_BYTES_MAX / PAYLOAD_BYTES_MAX / SCHEDULES_MAX;
        let definition = self.definition(if copies == 1 { filter_paths } else { EXPRESSION_PATHS_MAX });
        let task = new_task(0, &definition, (self.start == Start::Fire).then_some(world.now + 1));
        assert!(task.definition.size() <= DEFINITION_BYTES_MAX);
        let tasks = Vec::from_iter((0..copies).map(TaskId));
        for id in &tasks {
            let request = Request::CreateTasks(vec![copy_of(&task, &definition, *id)]);
            let created = if copies == 1 { step(|| world.client(request)) } else { world.client(request) };
            assert_eq!(created, Ok(Accepted::Tasks(vec![Ok(*id)])));
        }

        world.now += 1;
        let now = Timestamp(world.now);
        match self.start {
            Start::Manual => world.entry(true, tasks.into_iter().map(|task| Request::RunTask { task })),
            Start::Narrowed => {
                let hosts = Some(Arc::new(names("h", MATRIX_ITEMS_MAX).map(Into::into).collect()));
                let jobs = vec![NewJob { hosts, ..NewJob::default() }];
                let run = |task| StartRequest::Run { task, jobs: jobs.clone(), override_reason: None }.into();
                world
                    .entry(true, tasks.into_iter().take(COMMAND_BYTES_MAX / (6 * MATRIX_ITEMS_MAX)).map(run));
            }
            Start::Retry => {
                let ended =
                    |task| Box::new(cancelled(task, &definition, Occurrence::Manual(CommandId(0)), now));
                world.entry(true, tasks.into_iter().map(ended).map(Request::RetryExecution));
            }
            Start::Fire => {
                let items =
                    tasks.into_iter().map(|task| world.due(task, now.0, Some(now.0 + 1_000))).collect();
                world.entry(false, [Request::Fire(items)]);
            }
            Start::Timer => {
                let timer = NewTimer {
                    key: "a".into(),
                    due: DueTime::In(Span(0)),
                    max_delay: None,
                    parameters: None,
                };
                let set =
                    |task| Request::Timer(TimerRequest::Set { task, timers: vec![timer.clone()] }, Since);
                world.entry(true, tasks.into_iter().map(set));
                world.entry(false, [Request::Timer(TimerRequest::Fire { until: now }, Since)]);
            }
            Start::Event => {
                let payload = self.value(PAYLOAD_BYTES_MAX - 4 * 1024);
                world.entry(true, [hooks::deliver("key", "1", &payload)]);
            }
            Start::Chain => {
                world.entry(true, [Request::RunTask { task: OTHER }]);
                world.finish_attempts(self);
            }
        }
        world
    }

    fn run(self) {
        eprintln!("{self:?}");
        self.start(BURST).discard();

        let mut world = self.start(1);
        let is_large = |record: &Record| match &record.event {
            Event::TaskScheduled { task: TaskId(0), binding: Some(binding), .. }
            | Event::TaskSkipped { task: TaskId(0), binding: Some(binding), .. } => {
                binding.step.as_ref().map_or(self.graph == Graph::Single, |name| name.starts_with('s'))
            }
            _ => false,
        };
        let mut entries = 0;
        while !world.records.iter().any(is_large) {
            entries += 1;
            assert!(entries <= ENTRIES_MAX, "{self:?} does not reach its steps");
            world.finish_attempts(self);
        }
        // Items and further steps follow.
        (0..2).for_each(|_| world.finish_attempts(self));
        world.discard();
    }
}

fn cancelled(
    task: TaskId,
    definition: &Definition,
    occurrence: Occurrence,
    scheduled_at: Timestamp,
) -> Reopening {
    let recalled = RecalledWorkflow {
        version: 1,
        definition: None,
        steps: Vec::new(),
        from: None,
        requesters: Vec::new(),
        skip: None,
    };
    let workflow = definition.has_steps().then(|| Box::new(recalled));
    Reopening { workflow, ..starts::cancelled(task, occurrence, scheduled_at) }
}

fn generate(generator: &mut Generator) -> String {
    serde_json::to_string(&Case::generate(generator, CASES)).expect("JSON")
}

fn parse(cases: &str) -> Vec<Case> {
    serde_json::from_str(cases).expect("generated")
}

#[test]
fn the_cases_set_every_field_of_a_definition() {
    let budget = Budget { million_instructions: None, ..ENTRY_BUDGET };
    check(budget, generate, |cases| assert_eq!(fields::omitted(&parse(cases)), [""; 0]));
}

#[test]
fn a_set_up_before_many_searches_stays_within_the_budget() {
    check_steps(ENTRY_BUDGET, |_| String::new(), |_| SET_UP_BEFORE_SEARCHES.run());
}

/// Each part has its own process, because a few cases together reach the processor time at which one is killed.
fn check_part(part: usize) {
    let run = |cases: &str| parse(cases).into_iter().skip(part).step_by(PARTS).for_each(Case::run);
    check_steps(ENTRY_BUDGET, generate, run);
}

macro_rules! parts {
    ($($name:ident = $part:literal,)*) => {
        const PARTS: usize = [$($part),*].len();
        $(
            #[test]
            #[ignore = "long"]
            fn $name() {
                check_part($part);
            }
        )*
    };
}

parts! {
    every_entry_of_part_0_stays_within_the_budget = 0,
    every_entry_of_part_1_stays_within_the_budget = 1,
    every_entry_of_part_2_stays_within_the_budget = 2,
    every_entry_of_part_3_stays_within_the_budget = 3,
    every_entry_of_part_4_stays_within_the_budget = 4,
    every_entry_of_part_5_stays_within_the_budget = 5,
    every_entry_of_part_6_stays_within_the_budget = 6,
    every_entry_of_part_7_stays_within_the_budget = 7,
    every_entry_of_part_8_stays_within_the_budget = 8,
    every_entry_of_part_9_stays_within_the_budget = 9,
}

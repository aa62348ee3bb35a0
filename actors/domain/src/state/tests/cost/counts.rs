//! Entries with as many starts, grants and retries as their commands allow.

use escapement_base::json::Tokens;
use escapement_schedule::trigger::AfterCondition;

use super::*;
use crate::hosts::{HostSelector, Hosts};
use crate::messages::command::{RecalledRun, RecalledStep};
use crate::tasks::parameters::Parameter;

/// The full commands of fires that fit into an entry.
const COMMANDS: usize = 3;

/// What makes a small definition expensive.
#[derive(Clone, Copy, Debug)]
enum Shape {
    Plain,
    /// Limits, pools and calendars.
    Claims,
    Parameters,
    /// A list of numbers as a default, which the title reads.
    Value,
    Hosts,
}

impl Shape {
    const ALL: [Self; 5] = [Self::Plain, Self::Claims, Self::Parameters, Self::Value, Self::Hosts];

    fn with_count(self, count: usize) -> Definition {
        let full = with_settings(definition().action);
        match self {
            Self::Plain => definition(),
            Self::Claims => Definition {
                parameters: [].into(),
                per_key: None,
                title: None,
                description: String::new(),
                ..full
            },
            Self::Parameters => Definition { parameters: full.parameters, ..definition() },
            Self::Value => Definition {
                parameters: [("large".into(), numbers(count))].into(),
                title: full.title,
                ..definition()
            },
            Self::Hosts => on_hosts(definition(), count),
        }
    }

    /// The largest that is still small.
    fn definition(self) -> Definition {
        let is_small = |it: &Definition| Sealed::definition(it).size() <= UNMETERED_DEFINITION_BYTES_MAX;
        let counts = Vec::from_iter(1..UNMETERED_DEFINITION_BYTES_MAX);
        let count = counts.partition_point(|count| is_small(&self.with_count(*count)));
        assert!(count > 0, "{self:?} is not small");
        self.with_count(count)
    }
}

fn numbers(count: usize) -> Parameter {
    Parameter { schema: "{}".into(), default: Some(format!("[{}]", vec!["1"; count].join(","))), from: None }
}

/// The starts whose defaults one command may parse.
fn starts_with_defaults(definition: &Definition) -> usize {
    let defaults = definition.parameters.values().filter_map(|it| it.default.as_deref());
    DEFAULT_TOKENS_PER_COMMAND_MAX / defaults.map(|it| Tokens::new(it).count()).sum::<usize>().max(1)
}

fn on_hosts(definition: Definition, count: usize) -> Definition {
    let selector =
        HostSelector { names: names("h", count).map(Into::into).collect(), ..HostSelector::default() };
    let hosts = Some(Box::new(Hosts { selector, ..Hosts::default() }));
    let action = Action::Process(crate::tasks::action::ProcessAction::new("/bin/true"));
    Definition { hosts, action, ..definition }
}

impl World {
    fn create_copies(&mut self, definition: &Definition, count: usize) -> Vec<TaskId> {
        let task = new_task(0, definition, Some(self.now + 1));
        let ids = Vec::from_iter((1..=count as u128).map(|number| TaskId(OTHER.0 + number)));
        for ids in ids.chunks(CREATES_PER_COMMAND_MAX) {
            let tasks = ids.iter().map(|id| copy_of(&task, definition, *id)).collect();
            let created = self.client(Request::CreateTasks(tasks));
            assert_eq!(created, Ok(Accepted::Tasks(ids.iter().copied().map(Ok).collect())));
            self.records.clear();
        }
        ids
    }

    fn grants(&self) -> usize {
        self.count(|event| matches!(event, Event::TaskStarted { .. }))
    }
}

fn fire(shape: Shape) {
    eprintln!("fires: {shape:?}");
    let mut world = World::for_cases();
    let recurring = Definition { trigger: definition().trigger, jitter: Span(0), ..shape.definition() };
    let is_plain = matches!(shape, Shape::Plain);
    // Creating tasks takes most of the time, so there are only more than an entry can afford.
    let count = if is_plain { COMMANDS * FIRES_PER_COMMAND_MAX } else { FIRES_PER_COMMAND_MAX / 2 };
    let tasks = world.create_copies(&recurring, count);
    world.now += 1;
    let items = Vec::from_iter(tasks.iter().map(|task| world.due(*task, world.now, Some(world.now + 1_000))));

    world.entry(false, items.chunks(FIRES_PER_COMMAND_MAX).map(|items| Request::Fire(items.to_vec())));
    let fired = world.count(|event| matches!(event, Event::TaskScheduled { .. }));
    eprintln!("{fired} fired");
    assert!(if is_plain { fired == count } else { fired > 0 && fired < count });
    // The others are still due.
    assert_eq!(
        tasks.iter().filter(|task| world.task(**task).next > Some(Timestamp(world.now))).count(),
        fired
    );
    world.discard();
}

fn start_in_bulk(shape: Shape) {
    eprintln!("bulk starts: {shape:?}");
    let mut world = World::for_cases();
    let definition = shape.definition();
    let task = world.create_copies(&definition, 1)[0];
    let start = |count| {
        Request::from(StartRequest::Run { task, jobs: vec![NewJob::default(); count], override_reason: None })
    };
    let allowed = starts_with_defaults(&definition).min(STARTS_PER_COMMAND_MAX);
    assert!(matches!(world.client(start(allowed + 1)), Err(Rejection::TooMany { .. })));

    world.entry(true, vec![start(allowed); 10 * COMMANDS]);
    let started = world.count(|event| matches!(event, Event::TaskScheduled { .. }));
    eprintln!("{started} started");
    assert!(started > 0 && started.is_multiple_of(allowed));
    world.discard();
}

/// Each grant completes the largest values, because its task reads the previous result.
fn grant(mut definition: Definition, request: &Request) {
    eprintln!("grants");
    let previous =
        Parameter { from: Some("/previous/result".into()), ..numbers(PARAMETER_VALUES_BYTES_MAX / 2 - 8) };
    definition.parameters = [("large".into(), previous)].into();
    definition.title = Some("{{parameters.large}}".into());
    definition.overlap = Overlap::QueueAll;
    definition.resources = [("r0".into(), 1)].into();
    definition.reads_previous = true;

    let mut world = World::for_cases();
    let pool = |capacity| Request::PutGate { gate: ConcurrencyLimit::Pool("r0".into()), capacity };
    world.client(pool(1)).expect("put");
    let tasks = world.create_copies(&definition, 2 * BURST as usize);
    for task in &tasks {
        world.client(Request::RunTask { task: *task }).expect("started");
    }

    world.entry(true, [pool(CAPACITY_MAX), request.clone()]);
    assert!(world.grants() > 0);
    world.entry(true, [request.clone()]);
    assert!(world.grants() > 0, "a later entry continues");
    world.discard();
}

/// Retries a chain in which every follower of the first task was cancelled.
fn retry_chain(follower: Definition) {
    let trigger = Trigger::After { tasks: vec![OTHER], condition: AfterCondition::AllDone };
    let follower = Definition { trigger, ..follower };
    let allowed = RETRIED_DEFINITIONS_BYTES_MAX / Sealed::definition(&follower).size();
    let allowed = allowed.min(starts_with_defaults(&follower));
    eprintln!("chain: {allowed}");
    let mut world = World::for_cases();
    let tasks = world.create_copies(&follower, allowed + 1);

    let now = Timestamp(world.now);
    let first = starts::cancelled(OTHER, Occurrence::Manual(CommandId(0)), now);
    let run = first.execution;
    let retry = |tasks: &[TaskId]| {
        let ended =
            tasks.iter().map(|task| cancelled(*task, &follower, Occurrence::After { run, round: 0 }, now));
        let ended = ended.chain([Reopening { status: Status::Succeeded, ..first.clone() }]);
        Request::RetryRun(Box::new(RecalledRun {
            run,
            task: OTHER,
            round: 0,
            cancelled: false,
            correlation_id: "request".into(),
            steps: ended.map(|ended| RecalledStep { ended, result: None }).collect(),
            as_of: u64::MAX,
        }))
    };
    assert!(matches!(step(|| world.client(retry(&tasks))), Err(Rejection::TooMany { .. })));
    world.entry(true, [retry(&tasks[..allowed])]);
    assert_eq!(world.count(|event| matches!(event, Event::TaskReopened { .. })), allowed);
    world.discard();
}

#[test]
#[ignore = "long"]
fn fires_of_small_tasks_stay_within_the_budget() {
    check_steps(ENTRY_BUDGET, |_| String::new(), |_| Shape::ALL.into_iter().for_each(fire));
}

#[test]
fn bulk_starts_stay_within_the_budget() {
    check_steps(ENTRY_BUDGET, |_| String::new(), |_| Shape::ALL.into_iter().for_each(start_in_bulk));
}

#[test]
fn grants_stay_within_the_budget() {
    let lease = Request::Lease {
        queue: "suites".into(),
        worker: "w".into(),
        most: LEASES_PER_COMMAND_MAX as u32,
        lease: LEASE_MAX,
        wait: Span::ZERO,
    };
    let work = |_: &str| {
        grant(definition(), &Request::Continue);
        grant(on_hosts(definition(), 1), &Request::Continue);
        grant(leases::queued(), &lease);
    };
    check_steps(ENTRY_BUDGET, |_| String::new(), work);
}

#[test]
fn retries_of_chains_stay_within_the_budget() {
    let work = |_: &str| {
        let value = Shape::Value.with_count(PARAMETER_VALUES_BYTES_MAX / 2 - 8);
        retry_chain(value);
        retry_chain(on_hosts(definition(), MATRIX_ITEMS_MAX));
        for graph in [Graph::Flat, Graph::Dense] {
            retry_chain(Case { graph, ..SET_UP_BEFORE_SEARCHES }.definition(1));
        }
    };
    check_steps(ENTRY_BUDGET, |_| String::new(), work);
}

//! The memory cost of an idle task and of a queued execution.
//!
//! A million tasks is the normal case, and all of them may be due at once, so this test catches an added
//! field before users do. It runs alone in its process because it measures the process's memory.

use std::collections::BTreeMap;

use escapement_base::codec::{Since, VERSION};
use escapement_base::identifier::{CommandId, TaskId};
use escapement_base::limits::{CREATES_PER_COMMAND_MAX, FIRES_PER_COMMAND_MAX};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::messages::command::{Client, Command, Due, NewTask, Origin, Request};
use escapement_domain::messages::response::Accepted;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::action::{Action, Operation};
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::scheduling_rules::SchedulingRules;
use escapement_domain::tasks::sealed::Sealed;
use escapement_schedule::trigger::{Dst, Syntax, Trigger};

const TASKS: usize = 50_000;
/// Includes the response kept for an hour for deduplication, and allocator overhead.
const BYTES_PER_TASK_MAX: usize = 450;
/// With its places in the queue and in its task.
const BYTES_PER_EXECUTION_MAX: usize = 800;
const NOW: Timestamp = Timestamp(1_800_000_000_000);

/// A task as people write them, due once a year.
fn new_task(number: usize) -> NewTask {
    let trigger = Trigger::Cron {
        expression: format!("{} {} 1 1 *", number % 60, number / 60 % 24),
        timezone: "Europe/Berlin".into(),
        dst: Dst::default(),
        syntax: Syntax::default(),
    };
    let definition = Definition {
        labels: BTreeMap::from([("team".into(), format!("team-{}", number % 100))]),
        ..Definition::new(
            format!("a task {number}"),
            trigger,
            Action::Builtin { operation: Operation::Noop, parameters: None },
        )
    };
    NewTask {
        task: TaskId::from_parts(NOW.0.cast_unsigned(), (number as u128) << 64),
        rules: Box::new(SchedulingRules::of(&definition)),
        definition: Sealed::definition(&definition),
        created_at: NOW,
        next: Some(NOW.plus(Span::hours(24))),
        paused: false,
    }
}

fn create(replica: &mut ClusterState, first: usize) {
    let client = Client {
        command: CommandId(first as u128),
        issued_at: NOW,
        idempotency: None,
        tenant: "acme".into(),
        subject: "ann".into(),
        correlation_id: "request".into(),
    };
    let tasks = (first..TASKS.min(first + CREATES_PER_COMMAND_MAX)).map(new_task).collect();
    let command =
        Command { stamp: NOW.into(), origin: Origin::Client(client), request: Request::CreateTasks(tasks) };
    // Decode it as every replica does, so that nothing is shared with the original.
    let command = Command::decode(&command.encode()).expect("a command");
    let response = replica.apply(first as u64 + 1, &command, &mut Vec::new());
    assert!(matches!(response.outcome, Ok(Accepted::Tasks(_))), "{response:?}");
}

/// Fires every task, with no worker to run them.
fn fire(replica: &mut ClusterState) {
    let due = |slot| {
        let task = replica.tasks().get(slot)?;
        let revision = task.revision;
        let due = task.next?;
        let next = task.next.map(|next| next.plus(Span::hours(24)));
        Some(Due { slot, revision, due, passed: None, next, next_allowed: next, dates: None })
    };
    let due: Vec<Due> = (0..replica.tasks().slots()).filter_map(due).collect();
    for (index, batch) in (TASKS as u64..).zip(due.chunks(FIRES_PER_COMMAND_MAX)) {
        let stamp = NOW.plus(Span::hours(24)).into();
        let command = Command { stamp, origin: Origin::Scheduler, request: Request::Fire(batch.to_vec()) };
        replica.apply(index, &command, &mut Vec::new());
    }
    assert_eq!(replica.executions().len(), TASKS);
}

fn resident_bytes() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux reports it");
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("a line of its own");
    let kib = line.trim().trim_end_matches("kB").trim();
    kib.parse::<usize>().expect("a number") * 1_024
}

#[test]
#[ignore = "long"]
fn a_task_at_rest_and_an_execution_that_waits_take_little_memory() {
    let mut replica = ClusterState::default();
    let request = Request::AdoptFormat { version: VERSION, since: Since };
    replica.apply(0, &Command { stamp: NOW.into(), origin: Origin::Scheduler, request }, &mut Vec::new());
    create(&mut replica, 0);
    let before = resident_bytes();
    for first in (0..TASKS).step_by(CREATES_PER_COMMAND_MAX).skip(1) {
        create(&mut replica, first);
    }
    let each = (resident_bytes() - before) / TASKS;
    println!("{each} bytes a task");
    assert!(each <= BYTES_PER_TASK_MAX, "{each} bytes a task");

    let mut snapshot = Vec::new();
    replica.freeze().write_to(&mut snapshot).expect("writing to memory succeeds");
    let before = resident_bytes();
    let mut restored = ClusterState::restore(&mut &snapshot[..]).expect("the snapshot is valid");
    let each = (resident_bytes() - before) / TASKS;
    println!("{each} bytes a task after a restart");
    assert!(each <= BYTES_PER_TASK_MAX, "{each} bytes a task after a restart");
    assert_eq!(restored.tasks().len(), replica.tasks().len());

    let before = resident_bytes();
    fire(&mut restored);
    let each = (resident_bytes() - before) / TASKS;
    println!("{each} bytes an execution that waits");
    assert!(each <= BYTES_PER_EXECUTION_MAX, "{each} bytes an execution that waits");
}

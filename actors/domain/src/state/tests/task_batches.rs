//! Atomic changes to several tasks in one command.

use escapement_base::codec::Since;
use escapement_schedule::trigger::AfterCondition::AllDone;

use super::chains::{after, manual};
use super::*;
use crate::messages::command::{Idempotency, TaskChange, TaskChanges};
use crate::tasks::state::Phase;
use crate::tenants::quota::{Quota, QuotaRequest};

fn world(most: Option<u32>) -> World {
    let mut world = World::with_worker(8);
    let quota = Quota { tasks: most, ..Quota::default() };
    world.client(Request::Quota(QuotaRequest { tenant: "acme".into(), quota, since: Since })).expect("put");
    world
}

fn create(id: u128) -> TaskChange {
    TaskChange::Create(new_task(id, &Definition { name: format!("task {id}").into(), ..manual() }, None))
}

fn update(id: u128, definition: &Definition, paused: Option<bool>) -> TaskChange {
    let NewTask { task, rules, definition, next, .. } = new_task(id, definition, None);
    TaskChange::Update { task, version: 1, rules, definition, next, paused, covers: Vec::new() }
}

fn delete(id: u128) -> TaskChange {
    TaskChange::Delete { task: TaskId(id), version: 1 }
}

fn request(seen: u64, changes: Vec<TaskChange>) -> Request {
    let items = changes.into_iter().enumerate().map(|(place, change)| (format!("/{place}").into(), change));
    Request::ChangeTasks(TaskChanges { items: items.collect(), seen, since: Since })
}

/// Applies changes, and asserts that the state is still the fold of its records.
#[track_caller]
fn change(world: &mut World, changes: Vec<TaskChange>) -> Result<Accepted, Rejection> {
    let request = request(world.replica.revisions(), changes);
    let outcome = world.client(request);
    let mut folded = ClusterState::default();
    world.records.iter().for_each(|record| folded.evolve(record));
    assert_eq!(folded.state_hash(), world.replica.state_hash());
    outcome
}

#[track_caller]
fn refusal(outcome: Result<Accepted, Rejection>) -> (String, Rejection) {
    match outcome {
        Err(Rejection::ChangeRefused { pointer, cause, .. }) => (pointer.to_string(), *cause),
        other => panic!("a change is refused: {other:?}"),
    }
}

#[test]
fn all_changes_are_made_by_one_command() {
    let mut world = world(None);
    let kept = world.create(1, &manual(), None);
    world.create(2, &manual(), None);
    change(&mut world, vec![create(3), update(1, &after(&[3], AllDone), Some(true)), delete(2)])
        .expect("made");
    assert_eq!(
        world.names(),
        ["TaskCreated", "PreviousValueKept", "TaskUpdated", "TaskPaused", "PreviousValueKept", "TaskDeleted"]
    );
    assert_eq!(world.task(kept).phase(), Phase::Paused);
}

#[test]
fn a_rejection_rolls_back_earlier_changes() {
    let mut world = world(None);
    world.create(1, &manual(), None);
    world.create(2, &after(&[1], AllDone), None);
    let running = world.create(4, &manual(), None);
    world.client(Request::RunTask { task: running }).expect("it runs");
    let ring = vec![create(3), delete(4), update(1, &after(&[3, 2], AllDone), None)];
    let (pointer, cause) = refusal(change(&mut world, ring));
    assert!(pointer == "/2" && matches!(cause, Rejection::ChainCycle { .. }), "{pointer}: {cause}");
    assert_eq!((world.names(), world.replica.tasks().len()), (vec![], 3));
    assert_eq!(world.only_open().cancelling, None);
}

#[test]
fn the_quota_applies_to_the_final_task_count() {
    let mut world = world(Some(2));
    world.create(1, &manual(), None);
    let (pointer, cause) = refusal(change(&mut world, vec![create(2), create(3), create(4)]));
    assert!(pointer == "/1" && matches!(cause, Rejection::QuotaReached { .. }), "{pointer}: {cause}");
    assert_eq!(world.replica.tasks().len(), 1);
    change(&mut world, vec![create(2), create(3), delete(1)]).expect("the deleted task frees its quota");
}

#[test]
fn a_conflicting_batch_can_be_retried_with_the_same_key() {
    let mut world = world(None);
    let seen = world.replica.revisions();
    change(&mut world, vec![create(1)]).expect("made");
    let mut keyed = |changes| {
        let mut command = world.client_command("acme", request(seen, changes));
        if let Origin::Client(client) = &mut command.origin {
            client.idempotency = Some(Idempotency { key: "deploy".into(), digest: [1; 32] });
        }
        world.apply(&command).outcome
    };
    let namesake = new_task(2, &Definition { name: "task 1".into(), ..manual() }, None);
    let stale = TaskChange::Delete { task: TaskId(1), version: 7 };
    for overtaken in [TaskChange::Create(namesake), stale, delete(9)] {
        assert_eq!(keyed(vec![create(3), overtaken]), Err(Rejection::Overtaken { since: Since }));
    }
    assert!(keyed(vec![create(3), delete(1)]).is_ok());
}

#[test]
fn overdue_occurrences_are_settled_first() {
    let mut world = world(None);
    let task = world.create(1, &definition(), Some(1_000_000));
    let changes = || vec![create(2), delete(1)];
    assert_eq!(change(&mut world, changes()), Err(Rejection::Overdue { due: Timestamp(1_000_000) }));
    world.fire(task, 1_000_000, Some(1_001_000));
    change(&mut world, changes()).expect("made");
}

#[test]
fn no_older_format_holds_the_command() {
    let command = world(None).client_command("acme", request(0, vec![create(1), delete(2)]));
    let bytes = command.encode();
    assert_eq!((bytes[0], Command::decode(&bytes).map(|read| read.encode())), (14, Ok(bytes.clone())));
}

#[test]
fn a_restored_task_continues_its_versions_and_run_numbers() {
    let mut world = world(None);
    let task = world.create(1, &manual(), None);
    world.client(Request::RunTask { task }).expect("it runs");
    let saved = world.replica.saved(world.task(task).tenant, &crate::tasks::change::Subject::Task(task));
    let lineage = saved.as_ref().and_then(|saved| saved.task()).expect("a task").lineage.clone();
    let restore = || {
        vec![TaskChange::Restore {
            new: new_task(1, &manual(), None),
            lineage: Box::new(lineage.clone()),
            since: Since,
        }]
    };
    change(&mut world, restore()).expect_err("it still exists");
    change(&mut world, vec![delete(1)]).expect("deleted");
    assert!(matches!(change(&mut world, restore()), Err(Rejection::WrongStatus { .. })));
    world.report(world.only_open().id, AttemptOutcome::Cancelled).expect("stopped");
    change(&mut world, restore()).expect("restored");
    world.client(Request::RunTask { task }).expect("it runs");
    assert_eq!((world.task(task).version, world.task(task).activity.last_number), (2, 2));
}

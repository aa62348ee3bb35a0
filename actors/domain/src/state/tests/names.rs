//! A task cannot get a name that another task of its tenant has.

use escapement_base::codec::Since;
use escapement_base::limits::CREATES_PER_COMMAND_MAX;

use super::chains::manual;
use super::*;
use crate::encoding::capability::Capability;
use crate::messages::command::{TaskChange, TaskChanges};

fn named(id: u128, name: &str) -> NewTask {
    new_task(id, &Definition { name: name.into(), ..manual() }, None)
}

fn taken(name: &str, by: u128) -> Rejection {
    Rejection::NameTaken { name: name.into(), holder: TaskId(by), since: Since }
}

fn create(world: &mut World, tasks: Vec<NewTask>) -> Vec<Result<TaskId, Rejection>> {
    match world.client(Request::CreateTasks(tasks)) {
        Ok(Accepted::Tasks(results)) => results,
        other => panic!("{other:?}"),
    }
}

fn rename(world: &mut World, id: u128, name: &str) -> Result<(), Rejection> {
    let NewTask { task, rules, definition, next, .. } = named(id, name);
    world.client(task_update(task, rules, definition, next)).map(drop)
}

fn renaming(id: u128, name: &str) -> TaskChange {
    let NewTask { task, rules, definition, next, .. } = named(id, name);
    TaskChange::Update { task, version: 1, rules, definition, next, paused: None, covers: Vec::new() }
}

fn change(world: &mut World, changes: Vec<TaskChange>) -> Result<(), Rejection> {
    let items = changes.into_iter().map(|change| ("".into(), change)).collect();
    let seen = world.replica.revisions();
    match world.client(Request::ChangeTasks(TaskChanges { items, seen, since: Since })) {
        Err(Rejection::ChangeRefused { cause, .. }) => Err(*cause),
        outcome => outcome.map(drop),
    }
}

fn commit(world: &mut World, bulk: u128, tasks: Vec<NewTask>) -> Result<(), Rejection> {
    let bulk = CommandId(bulk);
    world.client(Request::StageTasks { bulk, part: 0, tasks }).expect("staged");
    world.client(Request::CommitStaged { bulk, parts: 1 }).map(drop)
}

#[test]
fn a_name_is_taken_in_its_tenant_until_its_task_is_renamed_or_deleted() {
    let mut world = World::new();
    let created = create(&mut world, vec![named(1, "a"), named(2, "a"), named(3, "b")]);
    assert_eq!(created, [Ok(TaskId(1)), Err(taken("a", 1)), Ok(TaskId(3))]);
    assert_eq!(rename(&mut world, 3, "a"), Err(taken("a", 1)));
    let other = world.client_command("beta", Request::CreateTasks(vec![named(4, "a")]));
    assert_eq!(world.apply(&other).outcome, Ok(Accepted::Tasks(vec![Ok(TaskId(4))])));

    assert_eq!(rename(&mut world, 1, "c"), Ok(()));
    world.client(Request::DeleteTask { task: TaskId(3), expected_version: None }).expect("deleted");
    let created = create(&mut world, vec![named(5, "a"), named(6, "b"), named(7, "c")]);
    assert_eq!(created, [Ok(TaskId(5)), Ok(TaskId(6)), Err(taken("c", 1))]);
}

#[test]
fn atomic_changes_are_judged_by_the_names_that_they_leave() {
    let mut world = World::new();
    create(&mut world, vec![named(1, "a"), named(2, "b"), named(3, "c")]);
    let new = |id, name| TaskChange::Create(named(id, name));
    assert_eq!(change(&mut world, vec![renaming(1, "a"), new(4, "a")]), Err(taken("a", 1)));
    assert_eq!(change(&mut world, vec![new(4, "d"), renaming(1, "d")]), Err(taken("d", 4)));

    assert_eq!(change(&mut world, vec![renaming(1, "b"), renaming(2, "a")]), Ok(()));
    assert_eq!(
        change(&mut world, vec![new(4, "c"), TaskChange::Delete { task: TaskId(3), version: 1 }]),
        Ok(())
    );
}

#[test]
fn a_bulk_takes_all_of_its_names_when_it_is_committed_or_none() {
    let mut world = World::new();
    create(&mut world, vec![named(1, "a")]);
    assert_eq!(commit(&mut world, 1, vec![named(2, "b"), named(3, "a")]), Err(taken("a", 1)));
    assert_eq!(commit(&mut world, 2, vec![named(2, "b"), named(3, "b")]), Err(taken("b", 2)));
    assert_eq!(world.replica.tasks().len(), 1);

    let last = 10 + 8 * CREATES_PER_COMMAND_MAX as u128;
    let name = last.to_string();
    assert_eq!(commit(&mut world, 3, (10..=last).map(|id| named(id, &id.to_string())).collect()), Ok(()));
    assert_eq!(create(&mut world, vec![named(2, &name)]), [Err(taken(&name, last))]);
    assert_eq!(rename(&mut world, 1, &name), Err(taken(&name, last)));
    assert_eq!(commit(&mut world, 4, vec![named(2, &name)]), Err(taken(&name, last)));
    assert!(world.replica.task(world.tenant(), TaskId(last)).is_none(), "the bulk is still being created");
}

#[test]
fn tasks_that_shared_a_name_before_the_rule_are_restored_and_edited() {
    let mut world = World::at(Capability::UniqueNames.since() - 1);
    assert_eq!(create(&mut world, vec![named(1, "a"), named(2, "a")]), [Ok(TaskId(1)), Ok(TaskId(2))]);
    world.adopt(VERSION);
    let mut snapshot = Vec::new();
    world.replica.freeze().write_to(&mut snapshot).expect("written");
    world.replica = ClusterState::restore(&mut &snapshot[..]).expect("restored");

    assert_eq!(change(&mut world, vec![renaming(1, "a"), renaming(2, "a")]), Ok(()));
    assert_eq!(rename(&mut world, 2, "a"), Ok(()));
    world.client(Request::DeleteTask { task: TaskId(1), expected_version: None }).expect("deleted");
    assert_eq!(create(&mut world, vec![named(3, "a")]), [Err(taken("a", 2))]);
}

//! Chain validation: no cycles, no unknown tasks, bounded size, and no deletion of a task that others depend
//! on.

use escapement_base::limits::{CHAIN_DEPTH_MAX, CHAIN_TASKS_MAX, SUCCESSORS_PER_TASK_MAX};
use escapement_schedule::trigger::AfterCondition::AllDone;

use super::chains::{after, chain, manual};
use super::*;

fn create(world: &mut World, task: u128, tasks: &[u128]) -> Result<TaskId, Rejection> {
    let new = new_task(task, &after(tasks, AllDone), None);
    match world.client(Request::CreateTasks(vec![new])) {
        Ok(Accepted::Tasks(mut results)) => results.remove(0),
        other => panic!("expected one result: {other:?}"),
    }
}

fn update(world: &mut World, task: u128, tasks: &[u128]) -> Result<Accepted, Rejection> {
    let NewTask { task, rules, definition, .. } = new_task(task, &after(tasks, AllDone), None);
    world.client(task_update(task, rules, definition, None))
}

fn ids(tasks: &[u128]) -> Vec<TaskId> {
    tasks.iter().copied().map(TaskId).collect()
}

#[test]
fn a_task_waits_only_for_tasks_of_its_tenant() {
    let mut world = chain(&[(1, &[], AllDone)]);
    assert_eq!(create(&mut world, 2, &[1, 7, 8]), Err(Rejection::MissingTasks { tasks: ids(&[7, 8]) }));
    let foreign =
        world.client_command("other", Request::CreateTasks(vec![new_task(9, &after(&[1], AllDone), None)]));
    let missing = Rejection::MissingTasks { tasks: ids(&[1]) };
    assert_eq!(world.apply(&foreign).outcome, Ok(Accepted::Tasks(vec![Err(missing)])));
}

#[test]
fn a_cycle_is_rejected_with_its_path() {
    let mut world = chain(&[(1, &[], AllDone), (2, &[1], AllDone), (3, &[2], AllDone), (4, &[1], AllDone)]);
    let cycle = |tasks| Err(Rejection::ChainCycle { tasks: ids(tasks) });
    assert_eq!(update(&mut world, 1, &[3]), cycle(&[1, 2, 3, 1]));
    assert_eq!(update(&mut world, 2, &[2]), cycle(&[2, 2]));
    assert_eq!(update(&mut world, 2, &[1, 3]), cycle(&[2, 3, 2]));
    assert!(update(&mut world, 2, &[4]).is_ok());
    assert!(update(&mut world, 2, &[1]).is_ok(), "a task can be updated to its current dependencies");
    let message = Rejection::ChainCycle { tasks: ids(&[1, 2, 1]) }.to_string();
    assert_eq!(message.matches(" → ").count(), 2);
}

#[test]
fn chains_are_bounded_in_width_size_and_depth() {
    let mut world = chain(&[(1, &[], AllDone)]);
    let many = |response, limit: usize| {
        let too_many = matches!(response, Err(Rejection::TooMany { limit: at, .. }) if at == limit as u64);
        assert!(too_many, "{response:?} names {limit}");
    };
    for wide in 0..SUCCESSORS_PER_TASK_MAX as u128 {
        create(&mut world, 100 + wide, &[1]).expect("within bounds");
    }
    many(create(&mut world, 99, &[1]), SUCCESSORS_PER_TASK_MAX);

    let mut world = chain(&[(1, &[], AllDone)]);
    for next in 2..=CHAIN_DEPTH_MAX as u128 {
        create(&mut world, next, &[next - 1]).expect("within bounds");
    }
    many(create(&mut world, 65, &[64]), CHAIN_DEPTH_MAX);
    world.create(500, &manual(), None);
    let deeper = update(&mut world, 1, &[500]);
    assert!(matches!(deeper, Err(Rejection::TooMany { .. })), "from the front, too: {deeper:?}");

    let mut world = chain(&[(1, &[], AllDone)]);
    for next in 0..CHAIN_TASKS_MAX as u128 - 1 {
        let before = if next < 4 { 1 } else { 100 + (next - 4) / 63 };
        create(&mut world, 100 + next, &[before]).expect("within bounds");
    }
    many(create(&mut world, 99, &[150]), CHAIN_TASKS_MAX);
}

#[test]
fn a_task_that_others_wait_for_is_not_deleted() {
    let mut world = chain(&[(1, &[], AllDone), (2, &[1], AllDone), (3, &[1], AllDone)]);
    let delete = |world: &mut World, task| {
        world.client(Request::DeleteTask { task: TaskId(task), expected_version: None })
    };
    assert_eq!(delete(&mut world, 1), Err(Rejection::TaskAwaited { tasks: ids(&[2, 3]) }));
    delete(&mut world, 2).expect("no task depends on it");
    delete(&mut world, 3).expect("no task depends on it");
    delete(&mut world, 1).expect("no task depends on it any more");
}

#[test]
fn the_dependencies_of_a_bulk_are_checked_together() {
    let mut world = chain(&[(1, &[], AllDone)]);
    let stage = |world: &mut World, bulk: u128, many: u128| {
        let tasks =
            (0..many).map(|task| new_task(bulk * 10_000 + task, &after(&[1], AllDone), None)).collect();
        let bulk = CommandId(bulk);
        world.client(Request::StageTasks { bulk, part: 0, tasks }).expect("staged");
        world.client(Request::CommitStaged { bulk, parts: 1 })
    };
    let refused = stage(&mut world, 500, 65);
    assert!(matches!(refused, Err(Rejection::TooMany { limit: 64, .. })), "{refused:?}");
    assert!(!world.replica.chains().graph().is_awaited(world.tenant(), TaskId(1)), "nothing is left of it");
    stage(&mut world, 501, 64).expect("within bounds");
    assert_eq!(world.replica.chains().graph().successors(world.tenant(), TaskId(1)).count(), 64);
}

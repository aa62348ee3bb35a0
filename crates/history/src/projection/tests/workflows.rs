//! A workflow has one history: its steps are found by id and by run, and stay as long as their run.

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::encoding::capability::Capability;
use escapement_domain::executions::state::Status;
use escapement_domain::messages::command::{AttemptOutcome, Reopening, Request};
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::workflows::{Axis, KeptStep, RecalledWorkflow, Step, StepWork};

use super::*;

/// Starts a run of `build`, then a matrix `test` of this many items.
fn start(world: &mut World, items: u32) -> (Projections, ExecutionId) {
    let storage = Arc::new(FakeStorage::default());
    let projections =
        Projections::start(world.replica.clone(), storage.clone(), storage.files()).expect("empty");
    world
        .scheduler(Request::AdoptFormat { version: Capability::Workflows.since(), since: Since })
        .expect("supported");
    world.join(1_000);
    let step = |name| Step::new(name, StepWork::Action(world::definition().action));
    let values = Axis::Values(format!("{:?}", (0..items).collect::<Vec<_>>()));
    let test = Step { needs: vec!["build".into()], matrix: [("n".into(), values)].into(), ..step("test") };
    let action = Action::Workflow { steps: vec![step("build"), test], since: Since };
    world.create("acme", 1, &Definition { action, ..world::definition() });
    world.client("acme", Request::RunTask { task: TaskId(1) }).expect("started");
    let run = world.open().iter().map(|open| open.id).find(|id| !id.is_step()).expect("the run");
    (projections, run)
}

fn listed(projections: &Projections, query: ExecutionQuery) -> Vec<Arc<ExecutionRow>> {
    let page = projections.executions(ACME, &query).expect("memory");
    assert_eq!(page.next, None);
    page.items
}

fn of_run(projections: &Projections, run: ExecutionId) -> Vec<Arc<ExecutionRow>> {
    listed(projections, ExecutionQuery { run: Some(run), ..ExecutionQuery::newest(1_000) })
}

#[test]
fn steps_are_listed_only_with_their_run() {
    local(async {
        let mut world = World::default();
        let (projections, run) = start(&mut world, 600);
        world.complete_all();
        for (status, is_stored) in [(Status::Running, false), (Status::Succeeded, true)] {
            projections.synced(world.replica.applied()).await.expect("written");
            let newest = ExecutionQuery::newest(10);
            let by_task = ExecutionQuery { task: Some(TaskId(1)), ..newest };
            for query in [newest, by_task, ExecutionQuery { status: Some(status), ..newest }] {
                let ids: Vec<_> = listed(&projections, query).iter().map(|row| row.id).collect();
                assert_eq!(ids, [run], "{query:?}, stored: {is_stored}");
            }
            assert_eq!(of_run(&projections, run).len(), 602);
            assert_eq!(projections.statistics(ACME).count(status), 1);
            while !world.open().is_empty() {
                world.complete_all();
            }
        }
        let quarter_hours =
            projections.quarter_hours(ACME, Timestamp(0), Timestamp(world.now + 1)).expect("memory");
        assert_eq!(
            quarter_hours.iter().map(|(_, counts)| counts.of_status(Status::Succeeded)).sum::<u64>(),
            1
        );
    });
}

#[test]
fn steps_are_pruned_with_their_run_and_never_while_it_is_open() {
    local(async {
        let mut world = World::default();
        let (projections, run) = start(&mut world, 2);
        let prune = |now: i64| {
            let keep = (Span::hours(1), Span::hours(1));
            projections.prune(Timestamp(now), keep, 1_000, |_, _| false).expect("memory").executions
        };
        world.complete_all();
        world.now += 2 * 3_600_000;
        projections.synced(world.replica.applied()).await.expect("written");
        assert_eq!(prune(world.now), 0, "the run is open");
        world.complete_all();
        projections.synced(world.replica.applied()).await.expect("written");
        assert_eq!(prune(world.now), 0, "`build` is old, but its run is not");
        assert_eq!(prune(world.now + 2 * 3_600_000), 4);
        assert_eq!(of_run(&projections, run), []);
    });
}

#[test]
fn a_retried_run_remembers_its_requesters_and_kept_steps_even_if_its_row_was_pruned() {
    local(async {
        let mut world = World::default();
        let (projections, run) = start(&mut world, 1);
        world.complete_all();
        world.client("acme", Request::CancelRun { run }).expect("open");
        for open in world.open() {
            world.report(&open, AttemptOutcome::Cancelled);
        }
        projections.synced(world.replica.applied()).await.expect("written");
        let row = projections.execution(ACME, run).expect("memory").expect("a row");
        let requesters = row.workflow.as_ref().expect("a workflow").requesters.clone();
        assert_eq!((row.status, &requesters), (Status::Cancelled, &vec![Arc::from("ann")]));
        let keep = (Span(1), Span(1));
        assert_eq!(
            projections.prune(Timestamp(world.now + 10), keep, 10, |_, _| false).expect("memory").executions,
            3
        );

        let status = Some(Status::Succeeded);
        let steps = vec![KeptStep {
            step: 0,
            status,
            items: None,
            succeeded: Vec::new(),
            results: Vec::new(),
            hosts: Vec::new(),
            calls: Vec::new(),
            retry_items: Vec::new(),
            matrix: None,
            skip_cause: None,
        }];
        let workflow =
            RecalledWorkflow { version: 1, definition: None, steps, from: None, requesters, skip: None };
        let reopening = Reopening {
            execution: run,
            task: row.task,
            occurrence: row.occurrence,
            scheduled_at: row.scheduled_at,
            status: row.status,
            attempts: row.attempt,
            retry_items: None,
            cause: None,
            as_of: world.replica.applied(),
            run: None,
            binding: row.binding.clone(),
            workflow: Some(Box::new(workflow)),
            skip: None,
        };
        world.client("acme", Request::RetryExecution(Box::new(reopening))).expect("it has ended");
        projections.synced(world.replica.applied()).await.expect("written");
        let row = projections.execution(ACME, run).expect("memory").expect("a row");
        let workflow = row.workflow.as_ref().expect("a workflow");
        assert_eq!((workflow.round, workflow.step(0).kept, workflow.step(1).items), (2, status, Some(1)));
    });
}

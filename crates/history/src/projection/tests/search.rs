//! Searches and groups agree with the rows, wherever those are and whichever release wrote them.

use escapement_base::codec::{Since, VERSION};
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::cause::Cause;
use escapement_domain::executions::failure;
use escapement_domain::executions::filter::ExecutionFilter;
use escapement_domain::executions::state::Status;
use escapement_domain::messages::command::{AttemptOutcome, Request};
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::parameters::Parameter;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::workflows::WorkflowRequest;

use super::*;
use crate::projection::execution_summary::TaskEntry;

/// Every third job succeeds, and every tenth of the others has a rare cause. Half have parameters that stay in their record.
fn run_jobs(world: &mut World) {
    world.scheduler(Request::AdoptFormat { version: VERSION, since: Since }).expect("supported");
    world.join(100);
    for task in [1, 2] {
        let any = |name: &str| (name.into(), Parameter { schema: "{}".into(), default: None, from: None });
        let parameters = [any("order"), any("text")].into();
        world.create(
            "acme",
            task,
            &Definition { name: format!("t{task}").into(), parameters, ..world::definition() },
        );
    }

    for (order, task) in (1..=180).flat_map(|order| [(order, TaskId(1)), (order, TaskId(2))]) {
        world.now += 10;
        let values = format!(r#"{{"order":{order},"text":"{}"}}"#, "x".repeat(order % 2 * 900));
        let request = WorkflowRequest::Run { task, parameters: Sealed::in_clear(values.into_bytes()) };
        world.client("acme", Request::Workflow(request, Since)).expect("started");
        let error = format!("{} {order}", if order % 10 == 0 { "Rare" } else { "frequent" });
        for open in world.open().iter().filter(|_| order % 3 > 0) {
            world.report(open, AttemptOutcome::Failed(failure::Failure::new(&*error)));
        }
        world.complete_all();
    }
}

fn numbers(projections: &Projections, narrow: &dyn Fn(&mut ExecutionFilter)) -> Vec<u64> {
    let mut filter = ExecutionFilter::default();
    narrow(&mut filter);
    let [of_task, of_tenant] = [Some(TaskId(1)), None].map(|task| {
        filter.task = task;
        let mut step = SearchStep { needs_numbers: true, ..SearchStep::new(None, 17) };
        let mut numbers = Vec::new();
        loop {
            let matches =
                projections.search(ACME, &filter, step, &|task| task == TaskId(1)).expect("readable");
            numbers.extend(matches.found.iter().map(|(_, number)| *number));
            step.before = matches.next;
            if step.before.is_none() {
                numbers.sort_unstable();
                return numbers;
            }
        }
    });
    assert_eq!(of_task, of_tenant);
    of_task
}

fn group_sizes(projections: &Projections) -> Vec<u64> {
    let counts = projections.count_causes(ACME, &ExecutionFilter::failures_of(TaskId(1))).expect("readable");
    for group in &counts.groups {
        assert_eq!(group.buckets.iter().sum::<u64>(), group.count);
        assert_eq!(numbers(projections, &|it| it.cause = Some(group.cause)).len() as u64, group.count);
    }
    counts.groups.iter().map(|group| group.count).collect()
}

fn oldest_failures(projections: &Projections) -> Vec<u64> {
    let filter = ExecutionFilter::failures_of(TaskId(1));
    let mut numbers = Vec::new();
    let mut after = None;
    loop {
        let page = projections.scan_oldest(ACME, &filter, after, 20, &|_| true).expect("readable");
        assert!(page.items.len() <= 40, "20 from memory and 20 from the index");
        numbers.extend(page.items.iter().map(|row| row.number.expect("numbered").get()));
        after = page.next;
        if after.is_none() {
            return numbers;
        }
    }
}

/// Counts the executions of both tasks, with and without decoding their rows.
fn count_with_status(projections: &Projections, statuses: &[Status]) -> usize {
    let filter = ExecutionFilter { statuses: statuses.to_vec(), ..ExecutionFilter::default() };
    let [from_rows, from_keys] = [false, true].map(|reaches_all| {
        let step = SearchStep { reaches_all, ..SearchStep::new(None, usize::MAX) };
        let matches = projections.search(ACME, &filter, step, &|_| true).expect("readable");
        let mut ids = Vec::from_iter(matches.found.iter().map(|(id, _)| *id));
        ids.sort_unstable();
        ids
    });
    assert_eq!(from_rows, from_keys);
    from_keys.len()
}

fn assert_found(projections: &Projections) {
    assert_eq!(count_with_status(projections, &[]), 360);
    assert_eq!(count_with_status(projections, &[Status::Succeeded]), 120);
    assert_eq!(count_with_status(projections, &Status::FAILURES), 240);
    assert_eq!(oldest_failures(projections), Vec::from_iter((1..=180_u64).filter(|order| order % 3 > 0)));
    assert_eq!(group_sizes(projections), [108, 12]);
    assert_eq!(numbers(projections, &|_| {}), Vec::from_iter(1..=180));
    assert_eq!(numbers(projections, &|it| it.error = Some("rARE 10".into())), [10, 100]);
    for order in [1, 12, 179] {
        assert_eq!(
            numbers(projections, &|it| it.parameters = vec![("order".into(), order.to_string())]),
            [order]
        );
    }
    assert_eq!(numbers(projections, &|it| it.parameters = vec![("text".into(), "x".repeat(900))]).len(), 90);
}

#[test]
fn searches_and_groups_follow_restarts_retries_and_pruning() {
    local(async {
        let storage = Arc::new(FakeStorage::default());
        let mut world = World::default();
        let open = |world: &World| {
            Projections::start(world.replica.clone(), storage.clone(), storage.files()).expect("opens")
        };
        let projections = open(&world);
        run_jobs(&mut world);
        projections.wait_folded(world.replica.applied()).await.expect("folded");
        assert_found(&projections);
        projections.stop().await.expect("written");

        let entries = dump(&*storage, Tree::TaskExecutions).expect("memory").into_iter();
        let entries = entries.filter_map(|(_, entry)| TaskEntry::decode(&entry).ok());
        assert_eq!(entries.filter(|entry| entry.parameters_record > 0).count(), 180);

        // Earlier releases wrote only the task, or nothing.
        let entries = dump(&*storage, Tree::ExecutionStatuses).expect("memory").into_iter().skip(1);
        for ((key, entry), length) in entries.zip([0, 16, 32].into_iter().cycle()) {
            let value = Some(entry[..length].to_vec());
            storage
                .write(vec![crate::ports::Write { tree: Tree::ExecutionStatuses, key, value }])
                .expect("memory");
        }
        let projections = open(&world);
        projections.wait_complete().await.expect("folded");
        assert_found(&projections);

        let mut rare = ExecutionFilter::failures_of(TaskId(1));
        rare.cause = Some(Cause::of("Rare 0"));
        for row in &projections.scan_executions(ACME, &rare, None, &|_| true).expect("readable").items[..2] {
            world.retry("acme", row).expect("reopened");
        }
        projections.wait_folded(world.replica.applied()).await.expect("folded");
        assert_eq!(group_sizes(&projections), [108, 10]);

        world.now += 5_000;
        world.fail_all();
        projections.synced(world.replica.applied()).await.expect("written");
        assert_eq!(group_sizes(&projections), [108, 10, 2]);

        projections
            .prune(Timestamp(world.now), (Span(1_000), Span(1_000)), 1_000, |_, _| false)
            .expect("memory");
        assert_eq!(group_sizes(&projections), [2]);
    });
}

#[test]
fn a_timeout_without_an_error_is_found_as_a_timeout() {
    local(async {
        let storage = Arc::new(FakeStorage::default());
        let mut world = World::default();
        let projections =
            Projections::start(world.replica.clone(), storage.clone(), storage.files()).expect("opens");
        world.scheduler(Request::AdoptFormat { version: VERSION, since: Since }).expect("supported");
        world.join(1);
        world.create("acme", 1, &world::definition());
        world.client("acme", Request::RunTask { task: TaskId(1) }).expect("started");
        let open = world.open();
        world.report(&open[0], AttemptOutcome::TimedOut);

        projections.wait_folded(world.replica.applied()).await.expect("folded");
        assert_eq!(numbers(&projections, &|it| it.error = Some("timed out".into())), [1]);
        assert_eq!(group_sizes(&projections), [1]);
    });
}

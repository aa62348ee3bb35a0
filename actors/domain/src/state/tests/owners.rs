//! No attempt starts while the owner of its task is disabled.

use escapement_base::codec::{self, Since};
use proptest::prelude::*;

use super::leases::{complete, lease, queued};
use super::*;
use crate::executions::state::{CancelCause, Stage};
use crate::tenants::security::{SecurityEvent, SecurityRequest};

fn world(format: u8) -> World {
    in_format(format, || World::with_worker(2))
}

fn set_disabled(world: &mut World, is_disabled: bool) {
    let subject = "ann".into();
    let request = match is_disabled {
        true => SecurityRequest::DisableUser { subject, since: Since, kept_keys: Vec::new() },
        false => SecurityRequest::EnableUser { subject, since: Since },
    };
    world.client(Request::Security(request)).expect("accepted");
}

fn with_retries(definition: Definition) -> Definition {
    Definition { retry: Retry { max_attempts: 3, ..Retry::DEFAULT }, ..definition }
}

fn end_retry_delays(world: &mut World) {
    world.now += 3_600_000;
    let retrying = world.open().into_iter().filter(|open| matches!(open.stage, Stage::Retrying { .. }));
    let waits = retrying.map(|open| (open.id, Wait::Retry { attempts: open.attempts })).collect();
    world.scheduler(Request::WaitsOver(waits)).expect("accepted");
}

fn backfill(task: TaskId) -> Request {
    Request::Backfill { task, instants: (1..=3).map(Timestamp).collect(), concurrency: 1 }
}

/// A world in which the first attempt of an execution fails after its owner was disabled.
fn failed_while_disabled(format: u8) -> (World, TaskId) {
    let mut world = world(format);
    let task = world.create(1, &with_retries(definition()), None);
    world.client(Request::RunTask { task }).expect("started");
    set_disabled(&mut world, true);
    world.report(world.only_open().id, failed()).expect("reported");
    (world, task)
}

#[test]
fn a_retry_is_cancelled_and_manual_starts_are_refused() {
    let (mut world, task) = failed_while_disabled(codec::VERSION);
    end_retry_delays(&mut world);
    let cancelled = |event: &Event| {
        matches!(event, Event::TaskCancelled { cause: CancelCause::OwnerDisabled { .. }, .. })
    };
    assert_eq!((world.count(cancelled), world.open().len()), (1, 0));
    for request in [Request::RunTask { task }, backfill(task)] {
        assert_eq!(
            world.client(request),
            Err(Rejection::OwnerDisabled { owner: "ann".into(), since: Since })
        );
    }
}

#[test]
fn an_owner_who_is_enabled_in_time_loses_no_retry() {
    let (mut world, _) = failed_while_disabled(codec::VERSION);
    set_disabled(&mut world, false);
    end_retry_delays(&mut world);
    assert_eq!(world.names(), ["TaskRequeued", "TaskStarted"]);
}

/// Nodes of two releases apply the same log, and must decide alike.
#[test]
fn format_14_is_decided_as_its_release_did() {
    let (mut world, task) = failed_while_disabled(14);
    end_retry_delays(&mut world);
    assert_eq!(world.names(), ["TaskRequeued", "TaskStarted"]);
    assert!(world.client(Request::RunTask { task }).is_ok());
}

fn fail_running_attempts(world: &mut World) {
    for open in world.open() {
        let Some(grant) = open.grant() else { continue };
        let reported = match grant.of_node() {
            Some(_) => world.report(open.id, failed()),
            None => complete(world, (open.id, grant.token), failed()),
        };
        reported.expect("reported");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

    #[test]
    fn no_attempt_starts_while_the_owner_is_disabled(
        format in current_formats(),
        steps in prop::collection::vec((0..9_u8, 0..3_usize), 1..60),
    ) {
        let mut world = world(format);
        let serial = Definition { overlap: Overlap::QueueAll, ..definition() };
        let definitions = (1..).zip([definition(), serial, queued()]);
        let tasks: Vec<TaskId> = definitions.map(|(id, each)| world.create(id, &with_retries(each), None)).collect();
        for (incarnation, (step, task)) in (100..).zip(steps) {
            let task = tasks[task];
            match step {
                0 => set_disabled(&mut world, true),
                1 => set_disabled(&mut world, false),
                2 | 3 => drop(world.client(Request::RunTask { task })),
                4 => drop(world.client(backfill(task))),
                5 => drop(lease(&mut world, "suites", "worker", 2)),
                6 => fail_running_attempts(&mut world),
                7 => end_retry_delays(&mut world),
                _ => world.join((NodeId(1), Incarnation(incarnation)), 2),
            }
        }
        let mut is_disabled = false;
        for record in &world.records {
            match record.event {
                Event::Security(SecurityEvent::UserDisabled { .. }) => is_disabled = true,
                Event::Security(SecurityEvent::UserEnabled { .. }) => is_disabled = false,
                Event::TaskStarted { .. } => prop_assert!(!is_disabled, "{record:?}"),
                _ => {}
            }
        }
    }
}

#[test]
fn a_task_runs_again_under_a_new_owner() {
    let mut world = world(codec::VERSION);
    let task = world.create(1, &definition(), None);
    set_disabled(&mut world, true);
    let mut give = |owner: &str, version| {
        let request = Request::ChangeOwner { task, owner: owner.into(), version, since: Since };
        world.client(request)
    };

    assert!(matches!(give("ann", 1), Err(Rejection::OwnerDisabled { .. })));
    assert_eq!(give("bob", 2), Err(Rejection::Outdated));
    assert_eq!(give("bob", 1), Ok(Accepted::Task { task, version: 1 }));
    world.client(Request::RunTask { task }).expect("started");
    assert_eq!(&*restored(&world.replica).task(world.tenant(), task).expect("kept").owner, "bob");
}

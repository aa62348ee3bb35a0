//! Commands have ids: repeated, they return their first outcome; too old, they are refused.

use escapement_base::limits::{COMMAND_WINDOW, CREATES_PER_COMMAND_MAX, WINDOW_TICK};
use escapement_schedule::calendar::{Calendar, CalendarMode};

use super::*;
use crate::messages::command::Idempotency;
use crate::placement::ConcurrencyLimit;

pub(super) fn keyed(mut command: Command, id: u128, key: &str, digest: u8) -> Command {
    if let Origin::Client(client) = &mut command.origin {
        client.command = CommandId(id);
        client.idempotency = Some(Idempotency { key: key.into(), digest: [digest; 32] });
    }
    command
}

/// The window follows a proposed floor only after as many ticks as it has minutes.
fn advance_to(world: &mut World, floor: Timestamp) {
    for _ in 0..=COMMAND_WINDOW.0 / WINDOW_TICK.0 {
        world.scheduler(Request::AdvanceWindow { commands: floor, keys: floor }).expect("advances");
    }
}

#[test]
fn a_repeated_command_returns_its_first_outcome_and_changes_nothing() {
    let mut world = World::new();
    let create = world.client_command("acme", Request::CreateTasks(vec![new_task(1, &definition(), None)]));
    let first = world.apply(&create);
    assert_eq!(first.index, world.index);
    let records = world.records.len();
    assert_eq!(world.apply(&create), first);
    assert_eq!(world.records.len(), records);
}

#[test]
fn a_refusal_is_a_first_outcome_too() {
    let mut world = World::new();
    let run = world.client_command("acme", Request::RunTask { task: TaskId(1) });
    assert_eq!(world.apply(&run).outcome, Err(Rejection::NoSuchTask));
    world.create(1, &definition(), None);
    assert_eq!(world.apply(&run).outcome, Err(Rejection::NoSuchTask));
}

#[test]
fn a_command_older_than_the_window_is_refused_as_expired() {
    let mut world = World::new();
    let old = world.client_command("acme", Request::CreateTasks(vec![new_task(1, &definition(), None)]));
    world.apply(&old);
    world.now += 1_000_000;
    advance_to(&mut world, Timestamp(1_500_000));
    assert_eq!(world.apply(&old).outcome, Err(Rejection::Expired { floor: Timestamp(1_500_000) }));
    assert_eq!(world.replica.tasks().len(), 1);
}

/// The client's clock is ahead of the leader's. A forgotten command must be rejected by the same timestamp.
#[test]
fn a_forgotten_command_from_a_fast_clock_is_not_applied_again() {
    let mut world = World::new();
    let mut ahead =
        world.client_command("acme", Request::CreateTasks(vec![new_task(1, &definition(), None)]));
    if let Origin::Client(client) = &mut ahead.origin {
        client.issued_at = Timestamp(world.now + 60_000);
    }
    let first = world.apply(&ahead);
    world.client(Request::DeleteTask { task: TaskId(1), expected_version: None }).expect("deleted");
    world.now += 1_000_000;
    let floor = Timestamp(1_030_000);
    advance_to(&mut world, floor);
    assert_eq!(world.apply(&ahead), first, "it is remembered for the whole deduplication window");
    let floor = Timestamp(1_060_001);
    advance_to(&mut world, floor);
    assert_eq!(world.apply(&ahead).outcome, Err(Rejection::Expired { floor }));
    assert_eq!(world.replica.tasks().len(), 0);
}

#[test]
fn an_idempotency_key_returns_the_first_response_under_another_command_id() {
    let mut world = World::new();
    let create = world.client_command("acme", Request::CreateTasks(vec![new_task(1, &definition(), None)]));
    let first = world.apply(&keyed(create, 901, "k", 1));
    let again = world.client_command("acme", Request::CreateTasks(vec![new_task(2, &definition(), None)]));
    assert_eq!(world.apply(&keyed(again.clone(), 902, "k", 1)), first);
    assert_eq!(world.apply(&keyed(again.clone(), 903, "k", 2)).outcome, Err(Rejection::KeyReused));
    let mut rival = keyed(again, 904, "k", 2);
    if let Origin::Client(client) = &mut rival.origin {
        client.tenant = "rival".into();
    }
    assert!(world.apply(&rival).outcome.is_ok(), "keys are scoped by tenant");
}

#[test]
fn nothing_expires_by_itself() {
    let mut world = World::new();
    let create = world.client_command("acme", Request::CreateTasks(vec![new_task(1, &definition(), None)]));
    let first = world.apply(&create);
    world.now += 1_000_000_000;
    world.create(2, &definition(), None);
    assert_eq!(world.apply(&create), first);
}

#[test]
fn unreadable_command_bytes_are_rejected() {
    let error = Command::decode(&[7, 7, 7]).expect_err("not a command");
    let response = ClusterState::refuse_unreadable(3, &error);
    assert!(matches!(response.outcome, Err(Rejection::Unreadable { .. })));
}

#[test]
fn a_bulk_is_created_as_a_whole_or_not_at_all() {
    let mut world = World::new();
    let bulk = CommandId(77);
    let part = |part: u32, ids: std::ops::Range<u128>| Request::StageTasks {
        bulk,
        part,
        tasks: ids.map(|id| new_task(id, &definition(), None)).collect(),
    };
    world.client(part(0, 1..400)).expect("staged");
    let incomplete = world.client(Request::CommitStaged { bulk, parts: 2 });
    assert_eq!(incomplete, Err(Rejection::Incomplete { found: 1, expected: 2 }));
    assert_eq!(world.replica.tasks().len(), 0);
    world.client(part(1, 400..801)).expect("staged");
    world.client(Request::CommitStaged { bulk, parts: 2 }).expect("committed");
    assert!(world.replica.left_over());
    while world.replica.left_over() {
        world.scheduler(Request::Continue).expect("continues");
    }
    assert_eq!(world.replica.tasks().len(), 800);
}

#[test]
fn another_tenant_adds_nothing_to_a_bulk() {
    let mut world = World::new();
    let bulk = CommandId(79);
    let stage = |part, id| Request::StageTasks { bulk, part, tasks: vec![new_task(id, &definition(), None)] };
    world.client(stage(0, 1)).expect("staged");
    let rival = world.client_command("rival", stage(1, 2));
    assert_eq!(world.apply(&rival).outcome, Err(Rejection::Outdated));
    world.client(Request::CommitStaged { bulk, parts: 1 }).expect("committed");
    assert_eq!(world.replica.tasks().len(), 1);
}

#[test]
fn a_bulk_that_meets_an_existing_task_creates_nothing() {
    let mut world = World::new();
    world.create(5, &definition(), None);
    let bulk = CommandId(78);
    let tasks = (1..10).map(|id| new_task(id, &definition(), None)).collect();
    world.client(Request::StageTasks { bulk, part: 0, tasks }).expect("staged");
    assert_eq!(world.client(Request::CommitStaged { bulk, parts: 1 }), Err(Rejection::TaskExists));
    world.scheduler(Request::AbandonStaged { bulk }).expect("forgotten");
    assert_eq!(world.replica.tasks().len(), 1);
    assert_eq!(world.replica.staged().count(), 0);
}

/// With more tasks than one command creates, their resources cannot be deleted until all exist, and no task
/// is dropped if a pool shrinks meanwhile.
#[test]
fn resources_of_a_committed_bulk_stay_until_it_is_created() {
    let mut world = World::new();
    let gate = ConcurrencyLimit::Pool("staging".into());
    let calendar = Calendar { mode: CalendarMode::Exclude, ..Calendar::default() };
    world.client(Request::PutGate { gate: gate.clone(), capacity: 4 }).expect("put");
    world.client(Request::PutCalendar { name: "quiet".into(), calendar }).expect("put");
    let demanding = Definition {
        resources: [("staging".into(), 4)].into(),
        calendars: vec!["quiet".into()],
        ..definition()
    };
    let bulk = CommandId(80);
    let count = 2 * CREATES_PER_COMMAND_MAX as u128;
    for part in 0..2_u32 {
        let first = u128::from(part) * count / 2;
        // The first part, which the commit creates at once, names nothing.
        let what = if part == 0 { definition() } else { demanding.clone() };
        let tasks = (first..first + count / 2).map(|id| new_task(id + 1, &what, None)).collect();
        world.client(Request::StageTasks { bulk, part, tasks }).expect("staged");
    }
    world.client(Request::CommitStaged { bulk, parts: 2 }).expect("committed");
    let promised = count as u64 / 2;
    assert_eq!(
        world.client(Request::DeleteCalendar { name: "quiet".into() }),
        Err(Rejection::CalendarInUse { name: "quiet".into(), tasks: promised })
    );
    assert_eq!(
        world.client(Request::DeleteGate { gate: gate.clone() }),
        Err(Rejection::PoolInUse { name: "staging".into(), tasks: promised })
    );
    world.client(Request::PutGate { gate, capacity: 2 }).expect("lowered");
    while world.replica.left_over() {
        world.scheduler(Request::Continue).expect("goes on");
    }
    assert_eq!(world.replica.tasks_of(world.tenant(), None).count() as u128, count);
    let created = world.records.iter().filter(|record| record.event.name() == "TaskCreated");
    assert!(
        created.map(|record| &*record.header.correlation_id).all(|id| id == "request"),
        "each goes back to it"
    );
}

fn refuse() -> Request {
    Request::Refuse { pointer: "/trigger".into(), detail: "it has no future instant".into() }
}

/// A first try is delayed in a node, and its retry is rejected before it arrives.
#[test]
fn a_delayed_try_of_a_rejected_request_is_not_applied() {
    let mut world = World::new();
    let create = world.client_command("acme", Request::CreateTasks(vec![new_task(1, &definition(), None)]));
    let refused = world.client_command("acme", refuse());
    let first = world.apply(&keyed(refused, 901, "k", 1));
    assert!(matches!(first.outcome, Err(Rejection::Unschedulable { .. })), "{first:?}");
    assert_eq!(world.apply(&keyed(create.clone(), 902, "k", 1)), first);
    assert_eq!(world.replica.tasks().len(), 0);
    assert_eq!(restored(&world.replica).window(), world.replica.window());
    // A corrected request is a different one and may reuse the key.
    let corrected = world.apply(&keyed(create.clone(), 903, "k", 2));
    assert!(corrected.outcome.is_ok(), "{corrected:?}");
    assert_eq!(world.apply(&keyed(create.clone(), 904, "k", 2)), corrected);
    assert_eq!(world.apply(&keyed(create, 905, "k", 1)).outcome, Err(Rejection::KeyReused));
}

#[test]
fn a_rejection_after_an_earlier_try_returns_the_first_response() {
    let mut world = World::new();
    let create = world.client_command("acme", Request::CreateTasks(vec![new_task(1, &definition(), None)]));
    let first = world.apply(&keyed(create, 901, "k", 1));
    let refused = world.client_command("acme", refuse());
    assert_eq!(world.apply(&keyed(refused, 902, "k", 1)), first);
}

#[test]
fn a_rejection_is_bound_to_its_key_unless_it_is_too_many() {
    let mut world = World::new();
    let run = world.client_command("acme", Request::RunTask { task: TaskId(1) });
    let refused = world.apply(&keyed(run.clone(), 901, "k", 1));
    assert_eq!(refused.outcome, Err(Rejection::NoSuchTask));
    let many = (1..=CREATES_PER_COMMAND_MAX + 1).map(|id| new_task(id as u128, &definition(), None));
    let many = world.client_command("acme", Request::CreateTasks(many.collect()));
    let full = world.apply(&keyed(many, 902, "full", 1));
    assert!(matches!(full.outcome, Err(Rejection::TooMany { .. })), "{full:?}");
    world.create(1, &definition(), None);
    assert_eq!(world.apply(&keyed(run.clone(), 903, "k", 1)), refused);
    assert!(world.apply(&keyed(run, 904, "full", 1)).outcome.is_ok());
}

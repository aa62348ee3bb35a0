//! Tenant deletion: nothing of the tenant remains, and other tenants are unaffected.

use escapement_base::codec::Since;
use escapement_base::limits::{CREATES_PER_COMMAND_MAX, TENANT_TASKS_PER_COMMAND_MAX};
use escapement_schedule::calendar::{Calendar, CalendarMode};

use super::*;
use crate::messages::command::Idempotency;
use crate::messages::record::{self, ChainHead};
use crate::monitoring::alert::AlertRequest;
use crate::monitoring::notification::NotificationRequest;
use crate::placement::ConcurrencyLimit;
use crate::tenants::deletion::{TenantDeletion, TenantEvent};
use crate::tenants::legal_hold::{LegalHold, LegalHoldRequest};
use crate::tenants::quota::{Quota, QuotaRequest};
use crate::tenants::security::{ApiKey, KeyLimits, SecurityRequest};

/// A marker used in everything that the tenant can name.
const PLANTED: &str = "hippopotamus";

fn delete(world: &mut World) -> Result<Accepted, Rejection> {
    let deletion = TenantDeletion { tenant: "acme".into(), since: Since };
    let command = world.client_command("operations", Request::DeleteTenant(deletion));
    world.apply(&command).outcome
}

pub(super) fn send(world: &mut World, tenant: &str, request: Request) -> Accepted {
    let mut command = world.client_command(tenant, request);
    if let Origin::Client(client) = &mut command.origin {
        client.idempotency =
            Some(Idempotency { key: format!("{PLANTED}-{}", world.index).into(), digest: [0; 32] });
    }
    world.apply(&command).outcome.expect("accepted")
}

/// A task that waits in a queue for external workers.
fn waiting(name: &str) -> Definition {
    let action = Action::Queue { queue: PLANTED.into(), payload: Some(PLANTED.into()) };
    Definition { name: name.into(), action, calendars: vec![PLANTED.into()], ..definition() }
}

pub(super) fn calendar() -> Calendar {
    let description = PLANTED.into();
    let mode = CalendarMode::Exclude;
    let timezone = None;
    Calendar { description, mode, timezone, ..Calendar::default() }
}

pub(super) fn snapshot(replica: &ClusterState) -> Vec<u8> {
    let mut bytes = Vec::new();
    replica.freeze().write_to(&mut bytes).expect("memory");
    bytes
}

fn mentions(replica: &ClusterState) -> bool {
    snapshot(replica).windows(PLANTED.len()).any(|some| some == PLANTED.as_bytes())
}

/// A tenant with one resource of every kind, and a second tenant.
fn world() -> World {
    let mut world = World::with_worker(2);
    let name = Arc::<str>::from(PLANTED);
    let text = || Sealed::in_clear(PLANTED.into());
    let since = Since;
    let key = ApiKey {
        unvouched_roles: Vec::new(),
        name: name.clone(),
        id: 1,
        digest: [7; 32],
        roles: Vec::new(),
        expires_at: None,
        limits: KeyLimits::default(),
    };
    let quota = Quota { fires_per_minute: Some(3), ..Quota::default() };
    for request in [
        Request::PutCalendar { name: name.clone(), calendar: calendar() },
        Request::PutGate { gate: ConcurrencyLimit::Pool(name.clone()), capacity: 1 },
        Request::PauseQueue { queue: name.clone(), paused: true },
        Request::SetBreaker { target: name.clone(), open: true },
        Request::Quota(QuotaRequest { tenant: "acme".into(), quota, since: Since }),
        Request::Security(SecurityRequest::PutSecret { name: name.clone(), value: text(), since: Since }),
        Request::Security(SecurityRequest::CreateApiKey { key, since: Since }),
        Request::Notification(NotificationRequest::Put {
            name: name.clone(),
            rule: text(),
            channel: text(),
            since: Since,
        }),
        Request::Alert(AlertRequest::Put { name: name.clone(), rule: name.clone(), since }),
        Request::CreateTasks(vec![new_task(1, &waiting(PLANTED), None)]),
        Request::CreateTasks(vec![new_task(
            2,
            &Definition { name: format!("{PLANTED} 2").into(), ..definition() },
            None,
        )]),
        Request::StageTasks { bulk: CommandId(9), part: 0, tasks: vec![new_task(3, &waiting("x"), None)] },
        Request::RunTask { task: TaskId(1) },
        Request::RunTask { task: TaskId(2) },
        Request::PublishEvent { name, payload: Sealed::in_clear(format!("\"{PLANTED}\"").into_bytes()) },
    ] {
        send(&mut world, "acme", request);
    }
    // One that is deleted while it runs.
    send(&mut world, "acme", Request::DeleteTask { task: TaskId(2), expected_version: None });
    for request in
        [Request::CreateTasks(vec![new_task(1, &definition(), None)]), Request::RunTask { task: TaskId(1) }]
    {
        let theirs = world.client_command("beta", request);
        world.apply(&theirs).outcome.expect("accepted");
    }
    world
}

#[test]
fn deletion_removes_everything_of_a_tenant_and_nothing_of_another() {
    let mut world = world();
    assert!(mentions(&world.replica));
    let acme = world.tenant();
    let beta = world.replica.tenant_number("beta").expect("known");
    let theirs = |replica: &ClusterState| {
        let open = replica.executions().values().filter(|open| open.tenant == beta).cloned();
        (replica.task(beta, TaskId(1)).cloned(), open.collect::<Vec<_>>(), replica.used(beta))
    };
    let before = theirs(&world.replica);
    assert_eq!(delete(&mut world), Ok(Accepted::Done));
    assert!(!mentions(&world.replica));
    assert_eq!(theirs(&world.replica), before);
    let state = &world.replica;
    assert_eq!(state.used(acme), super::super::QuotaUsage::default());
    assert_eq!((state.tasks().len(), state.executions().len()), (1, 1));
    assert_eq!((state.quota(acme), state.calendars().of(acme).count()), (Quota::default(), 0));
    assert!(state.security().api_key(1).is_none() && state.is_gone(acme));
    assert_eq!(state.workers()[&WORKER].held.len(), 1);
    let recorded = |tenant| {
        move |record: &&Record| record.header.tenant == tenant && record.event.name() == "TenantDeleted"
    };
    for tenant in [acme, TenantId::CLUSTER] {
        let record = world.records.iter().find(recorded(tenant)).expect("told");
        let Event::Tenant(TenantEvent::Deleted { tasks, executions, .. }) = record.event else { panic!() };
        assert_eq!((&*record.header.actor, tasks, executions), ("ann", 1, 2));
    }
    let missing = Rejection::NoSuchTenant { tenant: "acme".into(), since: Since };
    assert_eq!(delete(&mut world), Err(missing));
    assert_consistent(&world);

    let ChainHead { sequence, .. } = world.replica.tenants()[acme.0 as usize].head;
    let again = world.create(1, &definition(), None);
    world.client(Request::RunTask { task: again }).expect("it is recreated empty");
    assert!(
        !world.replica.is_gone(acme) && world.replica.tenants()[acme.0 as usize].head.sequence > sequence
    );
    assert_consistent(&world);
}

/// The state is a fold over its records, survives a snapshot, and keeps all data of other tenants when the
/// deleted tenant's records are erased.
#[track_caller]
fn assert_consistent(world: &World) {
    let mut folded = ClusterState::default();
    let mut without = ClusterState::default();
    let deletions = world.replica.deletions();
    for record in &world.records {
        folded.evolve(record);
        let mut record = record.clone();
        if deletions.get(&record.header.tenant).is_some_and(|end| record.header.sequence < end.sequence) {
            let erased = record::erase(record.event.name(), &record.body).into();
            record = Record::reread(record.header, erased, record.previous_hash).expect("readable");
        }
        without.evolve(&record);
    }
    let hash = world.replica.state_hash();
    assert_eq!((folded.state_hash(), restored(&world.replica).state_hash()), (hash, hash));
    assert_eq!((without.tenants(), without.deletions()), (world.replica.tenants(), deletions));
    let tasks = |replica: &ClusterState| {
        replica.tasks().iter().map(|task| (task.tenant, task.id, task.slot)).collect::<Vec<_>>()
    };
    assert_eq!(tasks(&without), tasks(&world.replica));
    assert!(without.executions().keys().eq(world.replica.executions().keys()));
}

#[test]
fn a_large_tenant_is_deleted_in_several_commands() {
    let mut world = World::new();
    let ids: Vec<u128> = (1..=TENANT_TASKS_PER_COMMAND_MAX as u128 + 5).collect();
    for some in ids.chunks(CREATES_PER_COMMAND_MAX) {
        let tasks = some.iter().map(|id| new_task(*id, &definition(), None)).collect();
        world.client(Request::CreateTasks(tasks)).expect("created");
    }
    assert_eq!(delete(&mut world), Ok(Accepted::TenantEmptied { left: 5, since: Since }));
    assert_eq!(world.replica.used(world.tenant()).tasks, 5);
    assert_eq!(delete(&mut world), Ok(Accepted::Done));
    assert!(world.replica.tasks().is_empty());
    assert_consistent(&world);
}

#[test]
fn a_legal_hold_keeps_a_tenant() {
    let mut world = world();
    let hold = LegalHold { task: None, reason: "case 17".into() };
    let place = LegalHoldRequest::Place { name: "case".into(), hold, since: Since };
    world.client(Request::LegalHold(place)).expect("placed");
    assert_eq!(delete(&mut world), Err(Rejection::TenantHeld { hold: "case".into(), since: Since }));
    let release = LegalHoldRequest::Release { name: "case".into(), since: Since };
    world.client(Request::LegalHold(release)).expect("released");
    assert_eq!(delete(&mut world), Ok(Accepted::Done));
}

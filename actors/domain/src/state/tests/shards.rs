//! Moves and imports between two replicas.

use std::sync::Arc;

use escapement_base::codec::{self, Since};
use escapement_base::identifier::{Incarnation, NodeId, TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_schedule::trigger::Trigger;

use super::watermarks;
use super::{WORKER, World, definition, new_task, restored, status_of_last};
use crate::executions::state::{Execution, Status};
use crate::messages::command::{
    AttemptOutcome, AttemptResult, Command, Idempotency, Origin, Report, Request,
};
use crate::messages::record::{ChainHead, Record, link};
use crate::messages::response::{Accepted, Rejection};
use crate::state::ClusterState;
use crate::tasks::definition::Definition;
use crate::tasks::sealed::Sealed;
use crate::tasks::state::Phase;
use crate::tenants::deletion::TenantDeletion;
use crate::tenants::security::SecurityRequest;
use crate::tenants::shard::{
    ArrivalStatus, Departure, Location, Place, ShardRejection, ShardRequest, ShardStep,
};
use crate::timers::{DueTime, NewTimer, TimerRequest};

const TASK: TaskId = TaskId(1);

/// A source with one running attempt, and a target whose first slot and tenant number are taken.
fn clusters() -> (World, World) {
    let (mut source, mut target) = (World::with_worker(4), World::new());
    target.join((NodeId(1), Incarnation(22)), 4);
    target.commands = 1_000;
    let other = target.client_command("other", Request::CreateTasks(vec![new_task(9, &definition(), None)]));
    target.apply(&other).outcome.unwrap();
    source.create(TASK.0, &definition(), Some(1_001_000));
    source.now = 1_001_000;
    target.now = 1_002_000;
    source.fire(TASK, 1_001_000, Some(1_002_000));
    (source, target)
}

/// Applies a step, checks that the state is a fold over the records, and continues from a snapshot.
fn step(world: &mut World, epoch: u64, step: ShardStep) -> Result<Accepted, Rejection> {
    let request = Request::Shard(Box::new(ShardRequest { tenant: "acme".into(), epoch, step }), Since);
    let command = Command::decode(&world.client_command("acme", request).encode()).unwrap();
    let outcome = world.apply(&command).outcome;
    let hash = world.replica.state_hash();
    let mut folded = ClusterState::default();
    world.records.iter().for_each(|record| folded.evolve(record));
    assert_eq!(folded.state_hash(), hash);
    world.replica = restored(&world.replica);
    // A repeated step changes nothing.
    world.apply(&command);
    assert_eq!(world.replica.state_hash(), hash);
    outcome
}

fn steps(world: &mut World, epoch: u64, all: impl IntoIterator<Item = ShardStep>) {
    for one in all {
        step(world, epoch, one).unwrap();
    }
}

fn chain(world: &World, number: TenantId) -> Vec<Record> {
    world.records.iter().filter(|record| record.header.tenant == number).cloned().collect()
}

fn departure(source: &World) -> Departure {
    let Place::HandedOver(departure) = source.replica.place("acme") else { panic!("not handed over") };
    departure.clone()
}

fn arrival(from: Option<&str>, records: &[Record], state: &ClusterState) -> Vec<ShardStep> {
    let last = records.last().unwrap();
    let (manifest, parts) = state.to_parts(ChainHead { sequence: last.header.sequence, hash: last.hash });
    let mut all = vec![ShardStep::Prepare {
        from: from.map(Arc::from),
        begin: ChainHead::default(),
        format: codec::VERSION,
    }];
    all.extend(ShardStep::copies(records));
    all.push(ShardStep::Announce(manifest));
    all.extend((0..).zip(parts).map(|(index, part)| ShardStep::Stage { index, part }));
    all.push(ShardStep::TakeOver);
    all
}

/// Hands over, and returns the target's steps.
fn hand_over(source: &mut World, epoch: u64) -> Vec<ShardStep> {
    steps(source, epoch, [ShardStep::Start("target".into()), ShardStep::HandOver { copied: 0 }]);
    arrival(Some("source"), &chain(source, departure(source).number), source.replica.frozen("acme").unwrap())
}

fn relay(source: &mut World, target: &mut World, epoch: u64) {
    let ends = departure(source).attempts.into_values().filter_map(|attempt| attempt.end).collect();
    steps(target, epoch, [ShardStep::Relay(ends), ShardStep::Finish]);
    steps(source, epoch, [ShardStep::Confirm, ShardStep::Complete]);
}

fn succeed_on_source(source: &mut World, open: &Execution) {
    let result = AttemptResult {
        execution: open.id,
        tenant: open.tenant,
        token: open.grant().unwrap().token,
        started_at: open.fired_at,
        finished_at: open.fired_at,
        outcome: AttemptOutcome::Succeeded(None),
        usage: None,
        artifacts: Vec::new(),
    };
    let report = Report { node: WORKER.0, incarnation: WORKER.1, sequence: 1, results: vec![result] };
    source.scheduler(Request::Report(report)).unwrap();
}

fn refusal() -> ShardStep {
    ShardStep::Refuse { from: Some("source".into()), reason: "no".into() }
}

fn deletion() -> Request {
    Request::DeleteTenant(TenantDeletion { tenant: "acme".into(), since: Since })
}

#[test]
fn each_occurrence_fires_once_across_a_move_and_tokens_grow() {
    let (mut source, mut target) = clusters();
    let first = source.only_open();
    let in_flight = source.due(TASK, 1_002_000, Some(1_003_000));
    steps(&mut target, 1, hand_over(&mut source, 1));
    source.now = target.now;
    assert_eq!(source.fire_item(in_flight), (0, 0, 1));
    assert_eq!(source.client(Request::RunTask { task: TASK }), Err(ShardRejection::NotHere.into()));
    assert_eq!(step(&mut source, 1, ShardStep::Abort("late".into())), Err(ShardRejection::HandedOver.into()));
    succeed_on_source(&mut source, &first);
    relay(&mut source, &mut target, 1);
    assert_eq!(status_of_last(&target, TASK), Some(Status::Succeeded));
    assert_eq!(target.fire(TASK, 1_001_000, Some(1_002_000)), (0, 0, 1));
    assert_eq!(target.fire(TASK, 1_002_000, Some(1_003_000)), (1, 0, 0));
    assert!(target.only_open().grant().unwrap().token > first.grant().unwrap().token);
    assert_eq!(source.replica.location("acme"), Location::At("target".into()));
}

#[test]
fn the_hash_chain_continues_there_and_back_and_a_deletion_covers_the_copy() {
    let (mut east, mut west) = clusters();
    east.report(east.only_open().id, AttemptOutcome::Succeeded(None)).unwrap();
    let old_number = east.tenant();
    let before = east.replica.head(old_number);
    steps(&mut west, 1, hand_over(&mut east, 1));
    assert_eq!(west.client(deletion()), Err(ShardRejection::Moving.into()));
    relay(&mut east, &mut west, 1);
    east.now = west.now;
    steps(&mut east, 2, hand_over(&mut west, 2));
    relay(&mut west, &mut east, 2);
    let records = chain(&east, east.tenant());
    let end = records
        .iter()
        .fold(ChainHead::default().hash, |hash, record| link(&record.header, &record.body, hash));
    assert_eq!(end, east.replica.head(east.tenant()).hash);
    assert!(records.iter().any(|record| record.hash == before.hash));
    east.client(deletion()).unwrap();
    assert!(east.tenant() != old_number && east.replica.is_gone(old_number));
}

#[test]
fn a_watermark_moves_with_its_tenant() {
    let mut source = watermarks::loaded();
    let (_, mut target) = clusters();
    steps(&mut target, 1, hand_over(&mut source, 1));
    relay(&mut source, &mut target, 1);

    watermarks::start(&mut target);
    watermarks::finish(&mut target, 5, "{}");
}

#[test]
fn an_attempt_is_lost_with_its_worker_on_the_source() {
    let (mut source, mut target) = clusters();
    steps(&mut target, 1, hand_over(&mut source, 1));
    steps(&mut source, 1, [ShardStep::Confirm]);
    assert_eq!(step(&mut source, 1, ShardStep::Complete), Err(ShardRejection::WrongStep.into()));
    source.scheduler(Request::LoseWorker { node: WORKER.0, incarnation: WORKER.1 }).unwrap();
    assert!(!source.replica.left_over());
    relay(&mut source, &mut target, 1);
    assert_eq!((target.only_open().attempts, target.only_open().losses), (2, 1));
}

#[test]
fn a_refusal_at_any_step_prevents_the_takeover_and_lets_the_source_continue() {
    for done in 0..5 {
        let (mut source, mut target) = clusters();
        let open = source.only_open();
        let mut all = hand_over(&mut source, 1);
        all.insert(done, refusal());
        steps(&mut target, 1, all.clone());
        assert_eq!(target.replica.arrival_status("acme", 1), ArrivalStatus::Refused("no".into()));
        assert_eq!(target.replica.tenant_number("acme"), None);
        succeed_on_source(&mut source, &open);
        steps(&mut source, 1, [ShardStep::TakeBack("no".into())]);
        assert_eq!(status_of_last(&source, TASK), Some(Status::Succeeded));
        steps(&mut target, 2, hand_over(&mut source, 2).into_iter().chain([refusal()]));
        assert_eq!(target.replica.location("acme"), Location::Here);
        for stale in all {
            assert_eq!(step(&mut target, 1, stale), Err(ShardRejection::WrongEpoch(2).into()));
        }
    }
}

#[test]
fn the_target_refuses_an_altered_state_or_history_and_a_state_that_was_not_handed_over() {
    for fault in ["digest", "differs", "handover"] {
        let (mut source, mut target) = clusters();
        let active = arrival(
            Some("source"),
            &chain(&source, source.tenant()),
            &source.replica.extract(source.tenant()),
        );
        let mut all = if fault == "handover" { active } else { hand_over(&mut source, 1) };
        for one in &mut all {
            match (fault, one) {
                ("digest", ShardStep::Stage { part, .. }) => *part = Sealed::in_clear(vec![0]),
                ("differs", ShardStep::Copy { records, .. }) => records[0].header.actor = "eve".into(),
                _ => {}
            }
        }
        steps(&mut target, 1, all);
        let status = target.replica.arrival_status("acme", 1);
        assert!(matches!(&status, ArrivalStatus::Refused(reason) if reason.contains(fault)), "{status:?}");
    }
}

#[test]
fn an_idempotency_key_holds_on_the_target() {
    let (mut source, mut target) = clusters();
    let run = |world: &mut World| {
        let mut command = world.client_command("acme", Request::RunTask { task: TASK });
        let Origin::Client(client) = &mut command.origin else { panic!("not a client") };
        client.idempotency = Some(Idempotency { key: "once".into(), digest: [0; 32] });
        world.apply(&command)
    };
    source.index = 5_000;
    let first = run(&mut source);
    steps(&mut target, 1, hand_over(&mut source, 1));
    let second = run(&mut target);
    assert_eq!(second.outcome, first.outcome);
    assert!(second.index <= target.index);
}

#[test]
fn an_import_replaces_only_a_deleted_tenant_keeps_its_revocations_and_starts_paused() {
    let (mut world, _) = clusters();
    let file = arrival(None, &chain(&world, world.tenant()), &world.replica.extract(world.tenant()));
    assert_eq!(step(&mut world, 1, file[0].clone()), Err(ShardRejection::NameTaken.into()));
    let revoke = SecurityRequest::RevokeToken { id: "leaked".into(), expires_at: None, since: Since };
    world.client(Request::Security(revoke)).unwrap();
    world.client(deletion()).unwrap();
    steps(&mut world, 1, file);
    assert!(world.replica.security().is_revoked(world.tenant(), "leaked"));
    assert_eq!((world.task(TASK).phase(), world.only_open().status()), (Phase::Paused, Status::Queued));
    steps(&mut world, 0, [ShardStep::Resume { with_tasks: true }]);
    assert_eq!((world.task(TASK).phase(), world.only_open().status()), (Phase::Active, Status::Running));
}

#[test]
fn imported_keys_wait_for_a_confirmation_and_for_users_who_were_disabled_since() {
    use crate::tenants::security::Suspension::{Restore, User};

    let (mut world, _) = clusters();
    super::api_keys::create(&mut world, "ann", "kept").unwrap();
    super::api_keys::create(&mut world, "bob", "left").unwrap();
    let file = arrival(None, &chain(&world, world.tenant()), &world.replica.extract(world.tenant()));
    super::api_keys::disable(&mut world, "bob", &[]).unwrap();
    world.client(deletion()).unwrap();
    steps(&mut world, 1, file);

    let keys = world.replica.security().api_keys_of(world.tenant());
    let causes = Vec::from_iter(keys.map(|(_, stored)| stored.suspensions.clone()));
    assert_eq!(causes, [vec![Restore], vec![Restore, User("bob".into())]]);
}

#[test]
fn keys_that_were_in_transit_at_a_restore_are_suspended_where_their_tenant_ends_up() {
    for (is_restored, is_taken_back) in [(true, true), (true, false), (false, true), (false, false)] {
        let (mut source, mut target) = clusters();
        super::api_keys::create(&mut source, "ann", "ci").unwrap();
        let mut all = hand_over(&mut source, 1);
        let takeover = all.pop().unwrap();
        steps(&mut target, 1, all);
        let (home, last) = if is_taken_back {
            (&mut source, ShardStep::TakeBack("no".into()))
        } else {
            (&mut target, takeover)
        };

        home.now += 5_000;
        if is_restored {
            home.index += 1;
            let stamp = Timestamp(home.now).into();
            let records = home.replica.begin_restore(home.index, stamp, codec::VERSION, false);
            home.records.extend(records);
        }
        steps(home, 1, [last]);
        let stored = home.replica.security().api_key_named(home.tenant(), "ci").unwrap();
        assert_eq!(stored.suspensions.is_empty(), !is_restored, "taken back: {is_taken_back}");
    }
}

#[test]
fn an_import_gives_up_what_was_due_or_under_way_and_keeps_what_is_still_to_come() {
    let (mut world, _) = clusters();
    let remind = Definition::new("remind", Trigger::Timer { since: Since }, definition().action);
    let remind = world.create(2, &remind, None);
    let timers = [("due", 1_000), ("later", 3_600_000)].map(|(key, delay)| NewTimer {
        key: key.into(),
        due: DueTime::In(Span(delay)),
        max_delay: None,
        parameters: None,
    });
    world.client(Request::Timer(TimerRequest::Set { task: remind, timers: timers.into() }, Since)).unwrap();
    let file = arrival(None, &chain(&world, world.tenant()), &world.replica.extract(world.tenant()));
    world.client(deletion()).unwrap();
    world.now += 5_500;
    steps(&mut world, 1, file);

    let tenant = world.tenant();
    let until = Timestamp(world.now);
    let work = world.replica.imported_work(tenant, until);
    assert_eq!(work[&TASK].first_occurrence, Some(Timestamp(1_002_000)));
    assert_eq!([work[&TASK].executions, work[&remind].timers], [1, 1]);

    let forgo = world.replica.plan_forgoing(tenant, until);
    steps(&mut world, 0, [forgo.clone(), ShardStep::Resume { with_tasks: true }]);
    assert!(world.open().is_empty());
    assert_eq!(status_of_last(&world, TASK), Some(Status::Lost));
    assert!(world.task(TASK).next > Some(until));
    assert!(world.replica.next_timer() > Some(until));

    // It must not touch the work of a tenant that runs.
    world.client(Request::RunTask { task: TASK }).unwrap();
    steps(&mut world, 0, [forgo]);
    assert_eq!(world.open().len(), 1);
}

#[test]
fn only_a_source_that_forgot_its_handover_is_fenced_and_only_a_later_location_is_adopted() {
    let relocate = |shard: &str, left_in| ShardStep::Relocate { shard: shard.into(), left_in };
    let (mut source, mut target) = clusters();
    let (mut from_backup, _) = clusters();
    steps(&mut target, 1, hand_over(&mut source, 1));
    let left_in = target.replica.former_shards("acme").unwrap()["source"];
    steps(&mut source, 1, [relocate("target", left_in)]);
    assert!(source.replica.frozen("acme").is_some());
    steps(&mut from_backup, 7, [relocate("namesake", 0)]);
    assert_eq!(from_backup.replica.location("acme"), Location::Here);
    steps(&mut from_backup, 1, [relocate("target", left_in)]);
    assert!(from_backup.replica.tasks().is_empty() && from_backup.open().is_empty());
    steps(&mut from_backup, 3, [relocate("fourth", left_in)]);
    steps(&mut from_backup, 2, [relocate("third", left_in)]);
    assert_eq!(from_backup.replica.location("acme"), Location::At("fourth".into()));
}

#[test]
fn a_tenant_in_transit_does_not_miss_a_clock_correction() {
    let correct = |world: &mut World| {
        world.now = 500_000;
        let to = escapement_base::timestamp::Timestamp(world.now);
        world.scheduler(Request::CorrectClock { to, since: Since }).unwrap();
    };
    for is_taken_back in [false, true] {
        let (mut source, mut target) = clusters();
        let mut all = hand_over(&mut source, 1);
        let takeover = all.pop().unwrap();
        steps(&mut target, 1, all);
        let (home, last) = if is_taken_back {
            (&mut source, ShardStep::TakeBack("no".into()))
        } else {
            (&mut target, takeover)
        };
        correct(home);
        steps(home, 1, [last]);
        assert!(home.only_open().grant().unwrap().since.0 <= home.now);
    }
}

#[test]
fn a_tenant_that_has_left_is_imported_only_after_a_later_move() {
    let (mut world, _) = clusters();
    let file = arrival(None, &chain(&world, world.tenant()), &world.replica.extract(world.tenant()));
    steps(&mut world, 1, [ShardStep::Relocate { shard: "target".into(), left_in: 1 }]);
    assert_eq!(step(&mut world, 2, file[0].clone()), Err(ShardRejection::NotHere.into()));
    steps(&mut world, 3, file);
    assert_eq!(world.replica.location("acme"), Location::Here);
}

/// Every test of the rules ends by checking that the state it has built could be moved.
impl Drop for World {
    fn drop(&mut self) {
        let Some(tenant) = self.replica.tenant_number("acme").filter(|_| !std::thread::panicking()) else {
            return;
        };
        if self.replica.tasks().len() + self.replica.executions().len() < 2_000 {
            let sent = self.replica.extract(tenant);
            let received = restored(&sent);
            assert_eq!(received.state_hash(), sent.state_hash());
            assert_eq!(
                received.extract(crate::tenants::rules::shards::EXTRACTED).state_hash(),
                sent.state_hash()
            );
        }
    }
}

//! A legal hold, a move or an export stops pruning that has already begun.

use std::pin::pin;
use std::sync::{Once, OnceLock};

use escapement_actors::local_replica::LocalReplica;
use escapement_base::codec::{Since, VERSION};
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::messages::command::{AttemptOutcome, Request};
use escapement_domain::messages::record::Hash;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::tenants::legal_hold::{LegalHold, LegalHoldRequest};
use escapement_domain::tenants::shard::{ShardRequest, ShardStep};
use futures::FutureExt as _;

use super::*;

const EXECUTIONS: usize = 1_200;

/// A node whose history has expired.
struct Expired {
    world: World,
    storage: Arc<FakeStorage>,
    projections: Projections,
    cutoff: Timestamp,
}

impl Expired {
    async fn new() -> Self {
        let storage = Arc::new(FakeStorage::default());
        let replica = Arc::new(LocalReplica::default());
        let open = || Projections::start(replica.clone(), storage.clone(), storage.files()).expect("opens");
        let mut world = World::default();
        world.scheduler(Request::AdoptFormat { version: VERSION, since: Since }).expect("adopted");
        world.join(8);
        world.create("acme", 1, &world::definition());

        let projections = open();
        for count in 1..=EXECUTIONS {
            world.fire(ACME, 1, 3);
            // Results that do not compress fill files sooner.
            let result = Sealed::in_clear(Hash::of(&count.to_be_bytes()).0.into());
            world.report(&world.open()[0], AttemptOutcome::Succeeded(Some(result)));
            if count % 200 == 0 {
                world.replayed_on(&replica, replica.applied());
                projections.synced(replica.applied()).await.expect("written");
            }
        }
        projections.stop().await.expect("written");

        let projections = open();
        projections.wait_complete().await.expect("folded");
        Self { cutoff: Timestamp(world.now + 1), world, storage, projections }
    }

    /// Commits a request, and returns the function that makes the node apply it.
    fn commit(&mut self, request: Request) -> impl Fn() + Send + Sync + use<> {
        self.world.client("acme", request).expect("accepted");
        let (index, commands) = self.world.entries.last().cloned().expect("an entry");
        let replica = self.projections.core().replica.clone();
        let once = Once::new();
        move || once.call_once(|| drop(replica.apply(index, &commands).expect("of this version")))
    }

    /// Asserts that no event is removed if `interruption` happens while the compaction snapshot is written.
    async fn assert_events_survive(&self, interruption: impl Fn() + Send + Sync + 'static) {
        let files = self.storage.files();
        let steps = files.steps();
        files.after_next_step(interruption);
        let pruned = self.projections.prune_events([(ACME, self.cutoff)].into()).await.expect("no failure");
        assert!(files.steps() > steps, "a round began");
        assert_eq!(pruned, PrunedEvents::default());

        self.projections.stop().await.expect("written");
        let reopened = EventLog::open(files).expect("opens");
        assert_eq!(reopened.begin(ACME).sequence, 0);
        assert!(reopened.compaction_snapshot().is_none(), "a backup would begin after it");
        assert_eq!(reopened.verify(ACME, None), Ok(self.world.head(ACME)));
    }
}

fn holds_and_a_move() -> [Request; 3] {
    let hold = |task| {
        let hold = LegalHold { task, reason: "a lawsuit".into() };
        Request::LegalHold(LegalHoldRequest::Place { name: "case".into(), hold, since: Since })
    };
    let start = ShardRequest { tenant: "acme".into(), epoch: 1, step: ShardStep::Start("west".into()) };
    [hold(None), hold(Some(TaskId(1))), Request::Shard(start.into(), Since)]
}

#[test]
fn a_hold_or_move_that_begins_during_a_round_keeps_the_events() {
    for request in holds_and_a_move() {
        local(async {
            let mut node = Expired::new().await;
            let apply = node.commit(request);
            node.assert_events_survive(apply).await;
        });
    }
}

#[test]
fn an_export_that_begins_during_a_round_keeps_the_events() {
    local(async {
        let node = Expired::new().await;
        let projections = node.projections.clone();
        let guard = Arc::new(OnceLock::new());
        let export = guard.clone();
        node.assert_events_survive(move || export.set(projections.log().hold()).expect("once")).await;
        assert!(guard.get().is_some());
    });
}

#[test]
fn a_hold_or_move_stops_the_removal_of_executions_after_the_current_batch() {
    for request in holds_and_a_move() {
        local(async {
            let mut node = Expired::new().await;
            let apply = node.commit(request);
            let mut of_task = pin!(node.projections.prune_task(ACME, TaskId(1), node.cutoff));
            assert!(of_task.as_mut().now_or_never().is_none(), "it yields after a batch");

            let of_all = node.projections.prune(node.cutoff, (Span(0), Span(0)), usize::MAX, |_, _| {
                apply();
                false
            });
            let removed = [of_all.expect("memory").executions, of_task.await.expect("memory")];
            assert!(!removed.contains(&0) && removed.iter().sum::<usize>() < EXECUTIONS, "{removed:?}");
        });
    }
}

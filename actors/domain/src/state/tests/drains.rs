//! Drains of agents that end, and the incidents of dead nodes.

use escapement_base::codec::Since;

use super::agents::{named, on};
use super::*;
use crate::hosts::AgentRequest;
use crate::monitoring::incident::{NodeWatch, Tracker};
use crate::tasks::state::PauseTerms;

fn drain_until(world: &mut World, until: i64) {
    let terms = PauseTerms { until: Some(Timestamp(until)), reason: Some("new disk".into()) };
    world.client(Request::DrainAgent { name: "a".into(), terms, since: Since }).expect("drained");
}

fn end_drains(world: &mut World, now: i64) {
    world.scheduler(Request::EndDrains(Timestamp(now), Since)).expect("accepted");
}

#[test]
fn a_drain_ends_at_its_latest_end_and_releases_the_waiting_work() {
    let mut world = World::with_agents("a", &on(named("a")));
    drain_until(&mut world, 1_000);
    drain_until(&mut world, 2_000);
    world.run_patch();
    assert_eq!(restored(&world.replica).agents().next_drain_end(), Some(Timestamp(2_000)));

    end_drains(&mut world, 1_999);
    assert_eq!(world.busy_hosts(), "");
    end_drains(&mut world, 2_000);
    assert_eq!(world.busy_hosts(), "a");
    assert_eq!(world.replica.agents().next_drain_end(), None);
}

#[test]
fn a_plain_drain_an_undrain_and_a_revocation_drop_the_terms() {
    let mut world = World::with_agents("a", &on(named("a")));
    let drain = |drained| AgentRequest::Drain { name: "a".into(), drained };
    for request in [drain(true), drain(false), AgentRequest::Revoke { name: "a".into() }] {
        drain_until(&mut world, 1_000);
        world.manage(request).expect("accepted");
        assert_eq!(world.replica.agents().next_drain_end(), None);
    }
}

#[test]
fn a_node_is_reported_after_a_minute_without_a_lease_even_if_it_is_drained() {
    let mut world = World::with_worker(1);
    let mut watch = NodeWatch::default();
    let mut signals = |world: &World, second| {
        watch
            .check(&world.replica, &[WORKER.0], &Tracker::default(), Span::seconds(second), Timestamp(0))
            .len()
    };
    assert_eq!([0, 100].map(|second| signals(&world, second)), [0, 0]);

    world.scheduler(Request::LoseWorker { node: WORKER.0, incarnation: WORKER.1 }).expect("known");
    assert_eq!([100, 159, 160].map(|second| signals(&world, second)), [0, 0, 1]);

    world.scheduler(Request::DrainNode { node: WORKER.0, drained: true }).expect("drained");
    assert_eq!(signals(&world, 300), 1);
}

//! Killing and freezing the leader's process, repeatedly.

use crate::campaign::{Campaign, Scale, await_calls};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::target::Target;
use crate::harness::wait::{now_ms, until};

/// Freeze durations, in ms: longer than an election, and longer than the leader's leases.
const FROZEN_MS: [i64; 2] = [1_500, 6_500];

#[test]
fn the_leader_is_killed_repeatedly() {
    check_kills(Scale::SHORT);
}

#[test]
#[ignore = "long"]
fn the_leader_is_killed_under_a_thousand_tasks() {
    check_kills(Scale::FULL);
}

#[track_caller]
fn check_kills(scale: Scale) {
    let cluster = Cluster::start_with(3, Settings::default());
    let mut campaign = Campaign::begin("kill -9 of the leader", cluster, Target::start(), scale);
    let mut kills = 0;
    while campaign.has_tasks_due() || kills < 3 {
        campaign.disturb(|cluster, target| {
            let leader = cluster.leader();
            cluster.kill(leader);
            await_calls(target, 40);
            cluster.restart(leader);
            cluster.await_ready();
        });
        kills += 1;
    }
    campaign.finish();
}

#[test]
#[ignore = "long"]
fn the_leader_is_frozen_repeatedly() {
    let mut campaign = Campaign::start("SIGSTOP of the leader", Settings::default(), 25);
    for (freezes, frozen_ms) in FROZEN_MS.into_iter().cycle().enumerate() {
        if !campaign.has_tasks_due() && freezes >= FROZEN_MS.len() {
            break;
        }
        let frozen = campaign.disturb(|cluster, target| {
            let leader = cluster.leader();
            let since = now_ms();
            cluster.node(leader).freeze();
            until("the node has been frozen long enough", || now_ms() >= since + frozen_ms);
            await_calls(target, 1);
            cluster.node(leader).thaw();
            let frozen = (leader, since, now_ms());
            cluster.await_ready();
            cluster.await_caught_up(leader);
            frozen
        });
        campaign.frozen.push(frozen);
    }
    campaign.finish();
}

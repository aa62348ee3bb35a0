//! One-way and two-way partitions between nodes that can all still reach the target and the clients.

use std::sync::Arc;

use crate::campaign::{Campaign, Scale, await_calls, skip};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::target::Target;
use crate::harness::wait::{now_ms, until};
use crate::network::Network;

/// Partition durations, in ms: longer than an election, and longer than a node's leases.
const CUT_MS: [i64; 2] = [1_500, 7_000];

/// A leader that is partitioned for this long, in ms, must have been replaced.
const LONG_MS: i64 = 5_000;

/// Which links of the leader are cut: `(from, to)`.
type Links = fn(leader: u64, other: u64) -> Vec<(u64, u64)>;

const BOTH_WAYS: Links = |leader, other| vec![(leader, other), (other, leader)];

/// Cuts the leader's links repeatedly.
#[track_caller]
fn check(name: &'static str, scale: Scale, links: &[Links]) {
    let network = match Network::new(3) {
        Ok(network) => Arc::new(network),
        Err(reason) => return skip(name, &reason),
    };
    let target = Target::start_at(network.test());
    let settings = Settings { hosts: Some(network.clone()), ..Settings::default() };
    let mut campaign = Campaign::begin(name, Cluster::start_with(3, settings), target, scale);
    let mut changes = 0;
    let faults: Vec<(Links, i64)> =
        CUT_MS.into_iter().flat_map(|cut_ms| links.iter().map(move |links| (*links, cut_ms))).collect();
    for (cuts, &(links, cut_ms)) in faults.iter().cycle().enumerate() {
        if !campaign.has_tasks_due() && cuts >= faults.len() {
            break;
        }
        let changed = campaign.disturb(|cluster, target| {
            let leader = cluster.leader();
            for other in (1..=3).filter(|other| *other != leader) {
                links(leader, other).into_iter().for_each(|(from, to)| network.cut(from, to));
            }
            let heal_at = now_ms() + cut_ms;
            until("the partition has lasted long enough", || now_ms() >= heal_at);
            await_calls(target, 1);
            let changed = || {
                let others = (1..=3).filter(|other| *other != leader);
                others.filter_map(|other| cluster.leader_seen_by(other)).any(|reported| reported != leader)
            };
            if cut_ms >= LONG_MS {
                until("the partitioned leader is replaced", changed);
            }
            let changed = changed();
            network.heal();
            cluster.await_ready();
            cluster.await_caught_up(leader);
            changed
        });
        changes += usize::from(changed);
    }
    assert!(changes > 0, "the links were cut: {changes}");
    campaign.finish();
}

#[test]
fn the_leader_is_cut_off_both_ways() {
    check("two-way partitions of the leader", Scale::SHORT, &[BOTH_WAYS]);
}

#[test]
#[ignore = "long"]
fn the_leader_is_cut_off_under_a_thousand_tasks() {
    check("two-way partitions of the leader", Scale::FULL, &[BOTH_WAYS]);
}

#[test]
#[ignore = "long"]
fn the_leader_is_cut_off_in_one_direction() {
    check(
        "one-way partitions of the leader",
        Scale::FULL,
        &[|leader, other| vec![(leader, other)], |leader, other| vec![(other, leader)]],
    );
}

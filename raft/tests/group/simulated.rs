//! The whole group on one thread, with paused time that advances only when all tasks are idle.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use escapement_raft::{Address, Lane, MemoryNetwork, Message, MessageFate, NetworkFaults, Options};
use futures::future::join_all;
use tokio::task::LocalSet;
use tokio::time::sleep;

use crate::cluster::{eventually, eventually_async, options};
use crate::in_memory::InMemory;

/// Runs a world of paused time on this thread, from a seed.
fn simulate(seed: u64, world: impl Future<Output = ()>) {
    escapement_raft::runtime::seed(seed);
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    LocalSet::new().block_on(&runtime, world);
}

/// Minutes of elections and proposals take no minutes. Dropping the set is the crash of every node.
#[test]
#[expect(clippy::disallowed_methods, reason = "it compares paused time with the clock on the wall")]
fn minutes_pass_in_seconds_on_one_seeded_thread() {
    let started = Instant::now();
    simulate(7, async {
        let begun = tokio::time::Instant::now();
        let cluster = InMemory::form().await;
        for disk in &cluster.disks {
            disk.set_sync(Duration::from_millis(3));
        }
        let mut command = 0;
        while begun.elapsed() < Duration::from_secs(120) {
            let leader = cluster.leader(&[0, 1, 2]);
            if let Some(leader) = leader {
                cluster.network.isolate(leader as u64 + 1, [1, 2, 3]);
            }
            let others: Vec<usize> = (0..3).filter(|at| Some(*at) != leader).collect();
            for _ in 0..10 {
                command += 1;
                cluster.propose(&others, &command.to_string()).await;
            }
            tokio::time::sleep(Duration::from_secs(2)).await;
            cluster.network.heal();
            tokio::time::sleep(Duration::from_secs(2)).await;
        }
        let first = cluster.nodes[0].1.commands();
        assert!(first.len() >= command);
        assert!(cluster.nodes.iter().all(|(_, ledger)| ledger.commands() == first));
    });
    assert!(started.elapsed() < Duration::from_secs(60));
}

/// Drops the messages to one node, but not those from it.
#[derive(Default)]
pub(crate) struct DropInbound(pub(crate) AtomicU64);

impl NetworkFaults for DropInbound {
    fn passage(&self, _from: u64, to: u64, _lane: Lane, _message: Message) -> MessageFate {
        if to == self.0.load(Ordering::Relaxed) {
            MessageFate::Lost
        } else {
            MessageFate::After(Duration::ZERO)
        }
    }
}

/// A leader that can send but not receive is replaced; a follower that cannot receive disrupts nothing.
#[test]
#[expect(clippy::disallowed_methods, reason = "it measures the time that stands still")]
fn a_leader_that_can_send_but_not_receive_is_replaced() {
    simulate(5, async {
        let deaf = Arc::new(DropInbound::default());
        let cluster = InMemory::form_on(MemoryNetwork::with_faults(deaf.clone())).await;
        cluster.propose(&[0, 1, 2], "before").await;
        let old = cluster.leader(&[0, 1, 2]).expect("it has committed");
        deaf.0.store(old as u64 + 1, Ordering::Relaxed);
        let others: Vec<usize> = (0..3).filter(|at| *at != old).collect();
        let begun = tokio::time::Instant::now();
        cluster.propose(&others, "meanwhile").await;
        let took = begun.elapsed();
        assert!(took < options().election_max * 8, "{took:?}");
        deaf.0.store(0, Ordering::Relaxed);
        eventually("it has received the entry", || cluster.nodes[old].1.contains("meanwhile")).await;
        let new = cluster.leader(&[0, 1, 2]).expect("there is a leader");
        let follower = (0..3).find(|at| *at != new).expect("there are three");
        deaf.0.store(follower as u64 + 1, Ordering::Relaxed);
        for nth in 0..200 {
            cluster.propose(&[new], &format!("with a follower that receives nothing {nth}")).await;
            sleep(Duration::from_millis(50)).await;
        }
        assert_eq!(cluster.leader(&[0, 1, 2]), Some(new), "nothing was wrong with it");
    });
}

/// Delays every message by this duration.
struct FixedLatency(Duration);

impl NetworkFaults for FixedLatency {
    fn passage(&self, _from: u64, _to: u64, _lane: Lane, _message: Message) -> MessageFate {
        MessageFate::After(self.0)
    }
}

/// Proposes `first` commands at once, and then two more, 2 ms apart. Returns whether these two share an
/// entry, and how long the earlier one took.
#[expect(clippy::disallowed_methods, reason = "it measures the time that stands still")]
fn later_ones_share_an_entry(first: usize, one_way: Duration) -> (bool, Duration) {
    let mut found = (false, Duration::ZERO);
    simulate(3, async {
        let cluster = InMemory::form_on(MemoryNetwork::with_faults(Arc::new(FixedLatency(one_way)))).await;
        cluster.propose(&[0, 1, 2], "before").await;
        let group = &cluster.nodes[cluster.leader(&[0, 1, 2]).expect("it has committed")].0;
        let after = async |milliseconds| {
            sleep(Duration::from_millis(milliseconds)).await;
            let begun = tokio::time::Instant::now();
            let index = group.propose(Bytes::from_static(b"a")).await.unwrap().index;
            (index, begun.elapsed())
        };
        let (_, one, other) = tokio::join!(join_all((0..first).map(|_| after(0))), after(2), after(4));
        found = (one.0 == other.0, one.1);
    });
    found
}

#[test]
fn proposals_wait_for_a_large_batch_unless_latency_is_high() {
    let near = Duration::from_millis(4);
    let far = Duration::from_millis(50);
    assert!(!later_ones_share_an_entry(1, near).0);
    assert!(later_ones_share_an_entry(50, near).0);
    let (_, took) = later_ones_share_an_entry(50, far);
    assert!(took < far * 3, "{took:?} is nearly two round trips");
}

/// The leader dies in joint consensus, while a learner is being promoted.
#[test]
fn the_next_leader_completes_an_interrupted_membership_change() {
    simulate(11, async {
        let mut cluster = InMemory::form().await;
        let leader = loop {
            sleep(Duration::from_millis(10)).await;
            if let Some(leader) = cluster.leader(&[0, 1, 2]) {
                break leader;
            }
        };
        cluster.add_disk();
        let (joining, ledger, _transport) = cluster.start(4).await;
        let group = cluster.nodes[leader].0.clone();
        cluster.nodes.push((joining, ledger));
        let place = Address { api: "api-4".to_owned(), peer: "node-4".to_owned() };
        group.add_learner(4, place).await.unwrap();
        for disk in &cluster.disks {
            disk.set_sync(Duration::from_millis(20));
        }
        let promotion = tokio::task::spawn_local(async move { group.promote(4).await });
        let others: Vec<usize> = (0..3).filter(|at| *at != leader).collect();
        while !others.iter().all(|at| cluster.nodes[*at].0.status().changing) {
            sleep(Duration::from_millis(1)).await;
        }
        cluster.network.isolate(leader as u64 + 1, [1, 2, 3, 4]);
        promotion.abort();
        // The joint membership lets the promoted node win the election too.
        let candidates: Vec<usize> = (0..4).filter(|at| *at != leader).collect();
        let finished = async {
            loop {
                sleep(Duration::from_millis(50)).await;
                let next = cluster.leader(&candidates);
                if next.is_some_and(|next| !cluster.nodes[next].0.status().changing) {
                    break cluster.nodes[next.unwrap()].0.status();
                }
            }
        };
        let status = tokio::time::timeout(Duration::from_secs(20), finished).await.expect("it is finished");
        assert!(status.members[&4].voter);
    });
}

/// A sole member reads without a round and runs without ticks; both end when it gets a peer.
#[test]
fn a_sole_member_reads_by_itself_until_it_has_a_peer() {
    simulate(3, async {
        let mut cluster = InMemory::form_alone().await;
        cluster.propose(&[0], "before").await;
        cluster.nodes.remove(0).0.shutdown().await;
        let (group, ledger, _transport) = cluster.start(1).await;
        eventually_async("a read succeeds", || async { group.read_barrier().await.is_ok() }).await;
        assert!(ledger.contains("before"), "writes acknowledged before the restart survive");
        sleep(Duration::from_secs(60)).await;
        group.propose("after a rest".into()).await.unwrap();

        cluster.add_disk();
        let (second, _, _its_transport) = cluster.start(2).await;
        let place = Address { api: "api-2".to_owned(), peer: "node-2".to_owned() };
        group.add_learner(2, place).await.unwrap();
        group.promote(2).await.unwrap();
        let term = group.leadership().borrow().term;
        sleep(Duration::from_secs(5)).await;
        assert_eq!(second.leadership().borrow().term, term, "heartbeats keep the peer from an election");
        cluster.network.isolate(1, [2]);
        assert!(group.read_barrier().await.is_err(), "one of two is no majority");
    });
}

/// Counts the requests that one node sends.
#[derive(Default)]
struct CountRequests {
    from: AtomicU64,
    count: AtomicU64,
}

impl NetworkFaults for CountRequests {
    fn passage(&self, from: u64, _to: u64, _lane: Lane, message: Message) -> MessageFate {
        if from == self.from.load(Ordering::Relaxed) && message == Message::Request {
            self.count.fetch_add(1, Ordering::Relaxed);
        }
        MessageFate::After(Duration::ZERO)
    }
}

#[test]
fn a_follower_reports_once_a_second_and_not_at_every_heartbeat() {
    simulate(3, async {
        let requests = Arc::new(CountRequests::default());
        let cluster = InMemory::form_on(MemoryNetwork::with_faults(requests.clone())).await;
        cluster.propose(&[0, 1, 2], "before").await;
        // A node reports more often just after its start.
        sleep(Duration::from_secs(10)).await;
        let follower = (cluster.leader(&[0, 1, 2]).expect("it has committed") + 1) % 3;
        requests.from.store(follower as u64 + 1, Ordering::Relaxed);
        sleep(Duration::from_secs(10)).await;
        let count = requests.count.load(Ordering::Relaxed);
        assert!((18..=22).contains(&count), "{count} requests to two peers in ten seconds");
    });
}

/// With the third node cut off, the successor needs the vote of the leader, whose lease is still valid.
#[test]
fn a_leader_votes_for_its_successor_without_waiting_for_its_lease() {
    simulate(3, async {
        let cluster = InMemory::form().await;
        cluster.propose(&[0, 1, 2], "before").await;
        let leader = cluster.leader(&[0, 1, 2]).expect("it has committed");
        let successor = (leader + 1) % 3;
        let third = (leader + 2) % 3;
        cluster.network.isolate(third as u64 + 1, [1, 2, 3]);
        let transfer = cluster.nodes[leader].0.transfer_leadership(Some(successor as u64 + 1));
        tokio::time::timeout(options().election_min, transfer).await.expect("no timeout expired").unwrap();
        assert_eq!(cluster.leader(&[0, 1, 2]), Some(successor));
    });
}

/// Delays only the messages of snapshot transfers.
struct SlowSnapshots(Duration);

impl NetworkFaults for SlowSnapshots {
    fn passage(&self, _from: u64, _to: u64, lane: Lane, _message: Message) -> MessageFate {
        MessageFate::After(if lane == Lane::Snapshot { self.0 } else { Duration::ZERO })
    }
}

/// A leader without a quorum aborts its snapshot transfers, so the receiver's heartbeats must count.
#[test]
fn a_slow_snapshot_reaches_a_follower_that_the_majority_needs() {
    simulate(3, async {
        let network = MemoryNetwork::with_faults(Arc::new(SlowSnapshots(options().election_max * 4)));
        let options = Options { snapshot_entries: 10, log_entries_kept: 2, ..options() };
        let cluster = InMemory::form_with(network, options).await;
        cluster.propose(&[0, 1, 2], "before").await;
        let leader = cluster.leader(&[0, 1, 2]).expect("it has committed");
        let behind = (leader + 1) % 3;
        let third = (leader + 2) % 3;
        cluster.network.isolate(behind as u64 + 1, [1, 2, 3]);
        for nth in 0..50 {
            cluster.propose(&[leader], &nth.to_string()).await;
        }
        eventually("the log is purged", || cluster.nodes[leader].0.status().purged > Some(20)).await;
        cluster.network.heal();
        cluster.network.isolate(third as u64 + 1, [1, 2, 3]);
        eventually("it has caught up", || cluster.nodes[behind].1.contains("49")).await;
        cluster.propose(&[leader, behind], "after").await;
    });
}

//! Fault injection: one fault after another, of the kinds in the profile.
//!
//! Invariants: every period with a fault is recorded before it begins. A majority of disks always stays
//! intact, because no recovery is possible otherwise, and the same holds for clocks. Does not contain:
//! repairs that need an operator; see `operator`.

use std::rc::Rc;
use std::time::Duration;

use escapement_base::identifier::NodeId;
use escapement_base::timestamp::Timestamp;
use escapement_history::ports::Tree;

use super::World;
use super::damage::LogHealth;
use super::host::{Host, NodeRequest, QUICK_SYNC};
use super::network::NetworkFaultRates;
use crate::profile::{Profile, RECOVERY_MS};
use crate::rng::SimRng;

/// The time of the first fault, in ms, so that the cluster forms undisturbed.
const FIRST_FAULT_MS: u64 = 4_000;
/// How long nodes remember a clock sample, in ms.
const CLOCK_REMEMBERED_MS: u64 = 10_000;
/// How many entries a node's synced history may lag behind. They are not purged from the Raft log before
/// that.
const HISTORY_LAG_MAX: u64 = 50;
/// The poll interval while waiting for a leader to crash, in ms.
const LEADER_POLL_MS: u64 = 200;

/// How long the profile `partition` isolates a node, in ms: longer than a lease.
const ISOLATION_MS: u64 = 8_000;

/// Sync durations of a slow disk, in ms. The longest outlasts every lease.
const SLOW_SYNCS_MS: [u64; 4] = [30, 250, 1_500, 10_000];

/// Injects a fault into one machine.
type Fault = fn(&Rc<World>, NodeId);

/// Crashes the leader three times, so that every run has enough coverage.
pub(super) async fn crash_leaders(world: Rc<World>) {
    for _ in 0..3 {
        world.pause(world.settings.active_ms / 4).await;
        // During an election, wait for the next leader.
        while world.healed().is_none() {
            if let Some(leader) = world.leader().filter(|leader| world.is_member_awake(*leader)) {
                world.crash_for_a_while(leader);
                break;
            }
            world.pause(LEADER_POLL_MS).await;
        }
    }
}

/// Sets all clocks ahead together for a third of the run, which no node can detect.
pub(super) async fn run_ahead(world: Rc<World>) {
    let third = world.settings.active_ms / 3;
    let by = world.settings.ahead_ms();
    let all = |turn: &dyn Fn(&Host)| world.hosts.borrow().values().for_each(turn);
    world.pause(third).await;
    world.disturb(third);
    world.context.note(&[34, by], || format!("all clocks run ahead by {by} ms"));
    all(&|host| host.clock.jump(by.cast_signed()));
    world.pause(third).await;
    world.context.note(&[35], || "all clocks are corrected".into());
    all(&|host| host.clock.synchronize());
}

/// Injects faults until the world heals.
pub(super) async fn inject_faults(world: Rc<World>) {
    world.pause(FIRST_FAULT_MS).await;
    while world.healed().is_none() {
        world.fault();
        let gap = world.settings.fault_gap_ms;
        let pause = world.context.draw(|rng| rng.between(gap / 4, gap * 7 / 4));
        world.pause(pause).await;
    }
}

impl World {
    /// Records a fault from now for this duration, plus the recovery time.
    pub(super) fn disturb(&self, span_ms: u64) {
        let now = self.context.now();
        self.disturbances.borrow_mut().push((now, now + span_ms + RECOVERY_MS));
    }

    fn fault(self: &Rc<Self>) {
        let kinds = self.settings.faults;
        let weights: [(u64, Fault); 9] = [
            (kinds.crash, Self::crash_for_a_while),
            (kinds.stop, Self::stop_for_a_while),
            (kinds.freeze, Self::freeze_for_a_while),
            (kinds.cut, Self::cut_for_a_while),
            (kinds.weather, Self::degrade_network),
            (kinds.clock, Self::jump),
            (kinds.disk, Self::break_disk),
            (kinds.members, Self::change_members),
            (kinds.power, Self::cut_power),
        ];
        let Some(host) = self.random_host() else { return };
        let total: u64 = weights.iter().map(|(weight, _)| weight).sum();
        let mut drawn = self.context.draw(|rng| rng.below(total.max(1)));
        for (weight, fault) in weights {
            if drawn < weight {
                return fault(self, host);
            }
            drawn -= weight;
        }
    }

    /// A random running member, with a bias toward the leader.
    fn random_host(&self) -> Option<NodeId> {
        let hosts = self.hosts.borrow();
        let awake: Vec<NodeId> =
            hosts.values().filter(|host| host.is_member_awake()).map(|host| host.id).collect();
        let leader = self.leader().filter(|leader| awake.contains(leader));
        self.context.draw(|rng| match leader {
            Some(leader) if rng.per_mille(450) => Some(leader),
            _ => awake.get(rng.index(awake.len())).copied(),
        })
    }

    fn crash_for_a_while(self: &Rc<Self>, host: NodeId) {
        let back = self.context.draw(|rng| rng.pick(&[100, 800, 4_000, 12_000]));
        self.disturb(back);
        self.crash(host, back);
    }

    /// A power failure: all nodes crash at the same instant.
    fn cut_power(self: &Rc<Self>, _: NodeId) {
        let hosts: Vec<NodeId> = self.hosts.borrow().keys().copied().collect();
        self.context.note(&[33], || "the power fails".into());
        self.counts.borrow_mut().outages += 1;
        for host in hosts {
            let back = self.context.draw(|rng| rng.between(100, 3_000));
            self.disturb(back);
            self.crash(host, back);
        }
    }

    /// A power failure that lasts until a time. No node runs meanwhile, so the time can be skipped.
    pub(super) async fn cut_power_until(self: &Rc<Self>, until: Timestamp) {
        let span_ms = until.since(self.context.wall()).0;
        let back_at = self.context.now() + span_ms;
        self.context.note(&[37, span_ms], || format!("the power fails until {until}"));
        self.counts.borrow_mut().outages += 1;
        self.disturb(span_ms);

        let hosts: Vec<NodeId> = self.hosts.borrow().keys().copied().collect();
        for id in hosts {
            self.crash(id, span_ms);
            // A node that was down already must not come back earlier.
            self.with_host(id, |host| host.restart_at = host.restart_at.map(|_| back_at));
        }

        // The processes are dropped before their timers fire.
        self.pause(1).await;
        self.context.skip(span_ms).await;
    }

    /// Crashes a node, and restarts it later.
    pub(super) fn crash(self: &Rc<Self>, host: NodeId, back_ms: u64) {
        self.counts.borrow_mut().crashes += u64::from(self.kill(host, back_ms));
    }

    /// Kills a node's process and schedules its restart. Returns whether it was running.
    pub(super) fn kill(self: &Rc<Self>, host: NodeId, back_ms: u64) -> bool {
        let now = self.context.now();
        let running = self.with_host(host, |host| {
            let running = host.running.take()?;
            host.restart_at = (!host.retired && !host.lost).then_some(now + back_ms);
            Some(running)
        });
        let Some(Some(running)) = running else { return false };
        self.context.note(&[6, host.0, back_ms], || format!("node {host} crashes for {back_ms} ms"));
        self.target.set_dying(host, true);
        if let Some(since) = running.frozen_since {
            self.frozen.borrow_mut().push((host, since, now));
        }
        let world = self.clone();
        // The process runs no more code from here on, and is dropped before the disk is touched.
        tokio::task::spawn_local(async move {
            running.process.kill().await;
            world.lose_unsynced(host);
        });
        true
    }

    /// Applies a crash to the disks: synced data survive, and a random part of the rest.
    pub(super) fn lose_unsynced(&self, host: NodeId) {
        self.with_host(host, |host| {
            let bytes = host.log.unsynced_bytes();
            let batches = host.read_models.unsynced();
            let (kept, kept_batches, mut rng) = self.context.draw(|rng| {
                let kept = if rng.per_mille(500) { 0 } else { rng.index(bytes + 1) };
                (kept, rng.index(batches + 1), SimRng::new(rng.below(u64::MAX)))
            });
            let failed = host.sync_failed();
            host.log.crash(kept);
            host.read_models.crash(kept_batches);
            let torn = host.files.crash(&mut rng);
            let mut counts = self.counts.borrow_mut();
            counts.torn += u64::from(torn || (kept > 0 && kept < bytes));
            counts.failed_syncs += u64::from(failed);
        });
    }

    /// Shuts a node down gracefully. The supervisor restarts it.
    pub(super) fn stop_for_a_while(self: &Rc<Self>, host: NodeId) {
        self.disturb(8_000);
        self.counts.borrow_mut().stops += 1;
        self.context.note(&[7, host.0], || format!("node {host} is asked to shut down"));
        self.with_host(host, |host| {
            if let Some(running) = &host.running {
                // It may be gone already.
                let _ = running.inbox.send(NodeRequest::Stop);
            }
        });
    }

    fn freeze_for_a_while(self: &Rc<Self>, host: NodeId) {
        let span = self.context.draw(|rng| rng.pick(&[300, 1_500, 5_000, 12_000]));
        self.disturb(span);
        self.context.note(&[8, host.0, span], || format!("node {host} freezes for {span} ms"));
        let now = self.context.now();
        self.with_host(host, |host| {
            if let Some(running) = &mut host.running {
                running.process.freeze();
                running.frozen_since = Some(now);
            }
        });
        self.later(span, move |world| world.thaw(host));
    }

    /// Resumes a frozen node.
    pub(super) fn thaw(self: &Rc<Self>, host: NodeId) {
        let now = self.context.now();
        let thawed = self.with_host(host, |host| {
            let running = host.running.as_mut()?;
            let since = running.frozen_since.take()?;
            running.process.thaw();
            Some(since)
        });
        if let Some(Some(since)) = thawed {
            self.context.note(&[9, host.0], || format!("node {host} thaws"));
            self.frozen.borrow_mut().push((host, since, now));
        }
    }

    fn cut_for_a_while(self: &Rc<Self>, host: NodeId) {
        let (span, variant, half) = self
            .context
            .draw(|rng| (rng.pick(&[400, 2_000, 6_000, 14_000]), rng.below(5), rng.below(1 << 16)));
        let (span, variant) =
            if self.settings.profile == Profile::Partition { (ISOLATION_MS, 2) } else { (span, variant) };
        self.disturb(span);
        let all: Vec<u64> = self.hosts.borrow().keys().map(|id| id.0).collect();
        let others: Vec<u64> = all.iter().copied().filter(|other| *other != host.0).collect();
        let mut cut = Vec::new();
        match variant {
            // Inbound, outbound, or both.
            0 => cut.extend(others.iter().map(|other| (*other, host.0))),
            1 => cut.extend(others.iter().map(|other| (host.0, *other))),
            2 => cut.extend(others.iter().flat_map(|other| [(*other, host.0), (host.0, *other)])),
            // One link only.
            3 => cut.extend(others.get(half as usize % others.len().max(1)).map(|other| (host.0, *other))),
            // Two non-empty halves.
            _ => {
                let alone = others.iter().all(|other| (half >> (other % 16)) & 1 == 1);
                let side = |id: u64| id == host.0 || (!alone && (half >> (id % 16)) & 1 == 1);
                let pairs = all.iter().flat_map(|from| all.iter().map(move |to| (*from, *to)));
                cut.extend(pairs.filter(|(from, to)| side(*from) != side(*to)));
            }
        }
        self.count_cut(&cut);
        self.context.note(&[10, host.0, variant, span], || format!("partition for {span} ms: {cut:?}"));
        self.network_faults.cut(&cut);
        self.later(span, move |world| {
            world.context.note(&[11], || format!("links restored: {cut:?}"));
            world.network_faults.restore(&cut);
        });
    }

    /// Counts a partition only if it affects a link between running members.
    fn count_cut(&self, cut: &[(u64, u64)]) {
        let is_affected =
            |(from, to): &&(u64, u64)| [from, to].iter().all(|id| self.is_member_awake(NodeId(**id)));
        let one_way = cut.iter().filter(is_affected).any(|(from, to)| !cut.contains(&(*to, *from)));
        let has_effect = cut.iter().any(|link| is_affected(&link));
        let mut counts = self.counts.borrow_mut();
        let kind = if one_way { &mut counts.cuts_one_way } else { &mut counts.cuts_both_ways };
        *kind += u64::from(has_effect);
    }

    fn degrade_network(self: &Rc<Self>, _: NodeId) {
        let (span, rates) = self.context.draw(|rng| {
            let upper = rng.pick(&[5_000, 40_000, 200_000]);
            let rates = NetworkFaultRates {
                delay_us: (200, upper),
                lost: rng.pick(&[0, 20, 80]),
                twice: rng.pick(&[0, 20, 100]),
                slow: rng.pick(&[0, 20]),
            };
            (rng.pick(&[2_000, 6_000, 15_000]), rates)
        });
        self.disturb(span);
        self.counts.borrow_mut().storms += 1;
        self.context.note(&[12, span], || format!("network faults for {span} ms: {rates:?}"));
        self.network_faults.set(rates);
        // A later period of network faults ends on its own timer.
        let period = self.counts.borrow().storms;
        self.later(span, move |world| {
            if world.counts.borrow().storms == period {
                world.network_faults.set(NetworkFaultRates::HEALTHY);
            }
        });
    }

    fn jump(self: &Rc<Self>, host: NodeId) {
        let wild = self.settings.profile == Profile::Clock;
        let (by, span) = self.context.draw(|rng| {
            let reach =
                rng.pick(if wild { &[900, 1_500, 20_000, 3_600_000] } else { &[300, 900, 5_000, 60_000] });
            (rng.around(reach), rng.pick(&[1_000, 6_000, 20_000]))
        });
        // Only one clock is wrong at a time: a majority of wrong clocks cannot be detected.
        let now = self.context.now();
        if self.wrong_clocks.borrow().iter().any(|(wrong, until)| *wrong != host && *until > now) {
            return;
        }
        // Peers remember a wrong sample for a while.
        let until = now + span + CLOCK_REMEMBERED_MS;
        self.wrong_clocks
            .borrow_mut()
            .entry(host)
            .and_modify(|last| *last = until.max(*last))
            .or_insert(until);
        self.disturb(span);
        self.counts.borrow_mut().jumps += 1;
        self.context.note(&[13, host.0, by.cast_unsigned()], || {
            format!("the clock of node {host} jumps by {by} ms, for {span} ms")
        });
        self.with_host(host, |host| host.clock.jump(by));
        self.later(span, move |world| {
            world.context.note(&[14, host.0], || format!("the clock of node {host} is corrected"));
            world.with_host(host, |host| host.clock.synchronize());
        });
    }

    fn break_disk(self: &Rc<Self>, host: NodeId) {
        match self.context.draw(|rng| rng.below(13)) {
            _ if self.settings.profile == Profile::Damage => self.damage_log(host),
            0..=2 => self.stall(host),
            3 | 4 => self.fail_sync(host),
            5 => self.fill(host),
            6..=8 => self.flip(host),
            9 => self.lose_disk(host),
            _ => self.damage_log(host),
        }
    }

    fn stall(self: &Rc<Self>, host: NodeId) {
        let (sync, span) =
            self.context.draw(|rng| (rng.pick(&SLOW_SYNCS_MS), rng.pick(&[1_000, 4_000, 10_000])));
        self.disturb(span + sync);
        self.counts.borrow_mut().stalls += 1;
        self.context.note(&[15, host.0, sync], || {
            format!("the disk of node {host} takes {sync} ms for a sync, for {span} ms")
        });
        let until = self.context.now() + span;
        self.with_host(host, |host| {
            host.set_sync(Duration::from_millis(sync));
            host.stalled_until = until.max(host.stalled_until);
            // A sync that starts at the last moment still takes its full time.
            host.slow_until = (until + sync).max(host.slow_until);
        });
        self.later(span, move |world| {
            world.with_host(host, |host| {
                if host.stalled_until <= until {
                    host.set_sync(QUICK_SYNC);
                }
            });
        });
    }

    fn fail_sync(self: &Rc<Self>, host: NodeId) {
        self.disturb(6_000);
        let which = self.context.draw(|rng| rng.below(4));
        self.context.note(&[16, host.0, which], || format!("the disk of node {host} fails its next sync"));
        self.with_host(host, |host| {
            // A snapshot sync fails only when it happens, and the disk is healthy until then.
            host.may_stop |= which != 3;
            // One or both stores fail. The first failure stops the node.
            if matches!(which, 1 | 2) {
                host.log.fail_syncs();
            }
            if matches!(which, 0 | 2) {
                host.read_models.fail_syncs();
                host.files.fail_syncs();
            }
            if which == 3 {
                host.log.fail_snapshot_syncs();
            }
        });
    }

    fn fill(self: &Rc<Self>, host: NodeId) {
        self.disturb(8_000);
        self.counts.borrow_mut().full += 1;
        self.context.note(&[17, host.0], || format!("the disk of node {host} is full"));
        self.with_host(host, |host| host.set_full(true));
        self.later(3_000, move |world| {
            world.with_host(host, |host| host.set_full(false));
        });
    }

    /// Whether one more disk may be lost: a majority of the members has the full history. Whichever is lost,
    /// another keeps the history until the replacement has fetched it, since no other disk is lost before
    /// then.
    pub(super) fn may_lose_a_disk(&self) -> bool {
        let hosts = self.hosts.borrow();
        let end = self.ledger.borrow().end();
        let members = || hosts.values().filter(|host| !host.retired);
        let holds = |host: &&Host| {
            host.ready().is_some_and(|ready| {
                ready.projections.complete() && ready.projections.on_disk() + HISTORY_LAG_MAX >= end
            })
        };
        let upper = members().count() / 2 + 1;
        !self.changing.get()
            && !members().any(|host| host.lost || host.damaged || !host.log_health.is_intact())
            && members().filter(holds).count() >= upper
    }

    fn flip(self: &Rc<Self>, host: NodeId) {
        if !self.may_lose_a_disk() {
            return;
        }
        let (which, tree, some, (back, after)) = self.context.draw(|rng| {
            let tree = rng.pick(&Tree::DERIVED);
            let times = (rng.pick(&[100, 3_000]), rng.pick(&[0, 0, 10_000]));
            (rng.below(4), tree, rng.below(u64::MAX), times)
        });
        let flipped = self.with_host(host, |host| {
            let bits = host.log.bits().max(1);
            let flipped = match which {
                // The event log cannot be rebuilt locally, and is served to peers.
                0 => host.files.flip_bit(some >> 32, some & 0xffff_ffff),
                1 => host.read_models.flip_bit(tree, some >> 32, some & 0xffff_ffff),
                _ => host.log.flip_bit(some % bits),
            };
            host.damaged |= flipped && which < 2;
            if flipped && which >= 2 {
                host.log_health = LogHealth::Damaged;
            }
            flipped
        });
        if flipped != Some(true) {
            return;
        }
        self.disturb(after + back + 10_000);
        self.counts.borrow_mut().flips += 1;
        self.context.note(&[18, host.0, which, some], || {
            let place = if which < 2 { tree.name() } else { "log" };
            format!("a bit of the disk of node {host} flips, in its {place}")
        });
        // Until the crash, the node must detect any damaged data that it reads.
        if after == 0 {
            self.crash(host, back);
        } else {
            self.later(after, move |world| {
                if world.healed().is_none() {
                    world.crash(host, back);
                }
            });
        }
    }

    fn lose_disk(self: &Rc<Self>, host: NodeId) {
        if !self.may_lose_a_disk() {
            return;
        }
        self.disturb(15_000);
        self.counts.borrow_mut().lost_disks += 1;
        self.context.note(&[19, host.0], || format!("node {host} loses its disk"));
        self.with_host(host, |host| host.lost = true);
        self.crash(host, 0);
    }

    fn change_members(self: &Rc<Self>, host: NodeId) {
        let variant = self.context.draw(|rng| rng.below(3));
        self.disturb(4_000);
        self.pending_change.set(Some((variant, host)));
    }
}

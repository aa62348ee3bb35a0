//! Damage to the Raft log and snapshots of one node, which the node must recover from without an operator.
//!
//! Invariants: a node recovers only if its disk was damaged, and it has finished when the world has settled.

use std::rc::Rc;

use escapement_base::identifier::NodeId;
use escapement_raft::DiskDamage;

use super::World;
use super::host::Host;

/// How long a node is down before the power fails, so that it misses acknowledged writes, in ms.
const STALE_MS: u64 = 1_500;
/// How long after a crash the disk is damaged, in ms. The process is gone by then.
const DAMAGE_AFTER_MS: u64 = 20;
/// When the damaged node and the stale one come back, in ms.
const EARLY_MS: u64 = 300;
/// When the others come back, in ms: the early ones have time for several elections.
const LATE_MS: u64 = 4_000;

/// The state of a host's Raft log and snapshots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum LogHealth {
    /// Never damaged.
    #[default]
    Intact,
    /// About to be damaged.
    Pending,
    /// Damaged, and its node has not been started since.
    Damaged,
    /// Its node has been started on the damaged disk.
    Inspected,
    /// Damaged earlier, and recovered.
    Recovered,
}

impl LogHealth {
    pub(super) fn is_intact(self) -> bool {
        matches!(self, Self::Intact | Self::Recovered)
    }
}

impl World {
    /// Damages the log of a node that crashes. Half of the time the power fails too, and the node comes back
    /// together with a peer that missed the last writes: these two are a majority of three.
    pub(super) fn damage_log(self: &Rc<Self>, victim: NodeId) {
        if !self.may_lose_a_disk() {
            return;
        }
        let others: Vec<NodeId> = {
            let hosts = self.hosts.borrow();
            hosts
                .values()
                .filter(|host| host.is_member_awake() && host.id != victim)
                .map(|host| host.id)
                .collect()
        };
        let (damage, stale) = self.context.draw(|rng| {
            let some = rng.below(u64::MAX);
            let damage = rng.pick(&[
                DiskDamage::Length(some),
                DiskDamage::Length(some),
                DiskDamage::Truncation(some),
                DiskDamage::OlderLog,
                DiskDamage::DeletedLog,
                DiskDamage::DeletedSnapshots,
            ]);
            (damage, others.get(rng.index(2 * others.len())).copied())
        });
        self.with_host(victim, |host| host.log_health = LogHealth::Pending);
        self.disturb(STALE_MS + LATE_MS + 4_000);
        let Some(stale) = stale else { return self.crash_and_damage(victim, damage) };
        self.crash(stale, STALE_MS + EARLY_MS);
        self.later(STALE_MS, move |world| {
            if world.healed().is_none() {
                others.iter().filter(|other| **other != stale).for_each(|other| world.crash(*other, LATE_MS));
            }
            world.crash_and_damage(victim, damage);
        });
    }

    fn crash_and_damage(self: &Rc<Self>, victim: NodeId, damage: DiskDamage) {
        if self.healed().is_none() {
            self.crash(victim, EARLY_MS);
        }
        self.later(DAMAGE_AFTER_MS, move |world| {
            let is_damaged = world.with_host(victim, |host| {
                let is_damaged = host.running.is_none() && host.log.damage(damage);
                host.log_health = if is_damaged { LogHealth::Damaged } else { LogHealth::Recovered };
                is_damaged
            });
            if is_damaged == Some(true) {
                world.counts.borrow_mut().damaged_logs += 1;
                world
                    .context
                    .note(&[36, victim.0], || format!("the disk of node {victim} is damaged: {damage:?}"));
            }
        });
    }

    /// Records the end of a recovery, and reports a recovery without damage as a violation.
    pub(super) fn watch_recovery(&self, id: NodeId) {
        let is_unfounded = self.with_host(id, |host: &mut Host| {
            let is_recovering = host.log.is_recovering();
            if host.log_health == LogHealth::Inspected && host.ready().is_some() && !is_recovering {
                host.log_health = LogHealth::Recovered;
            }
            let is_unfounded = is_recovering && host.log_health == LogHealth::Intact;
            if is_unfounded {
                host.log_health = LogHealth::Inspected;
            }
            is_unfounded
        });
        if is_unfounded == Some(true) {
            self.violate(
                "durability",
                format!("node {id} lost acknowledged data although its disk was not damaged"),
            );
        }
    }
}

//! The profile `shards`: two clusters, each with its own faults and operator, and tenants that move between them.
//!
//! The workload belongs to the first cluster's [`World`], which routes its requests. After the faults, every tenant
//! moves to the second cluster and back, so that some moves have no excuse for a delay.

mod link;
mod moves;
mod routing;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use escapement_base::identifier::NodeId;
use escapement_service::context::shard_link::ShardLink;
use futures::future::join_all;
use tokio::sync::Notify;
use tokio::task::spawn_local;

use self::link::{Link, LinkPort};
use self::moves::TenantMover;
use super::clients::{TENANTS, run_client};
use super::context::SimContext;
use super::{EPOCHS, World, in_runtime, notifications, watch};
use crate::plants::Planted;
use crate::profile::{Profile, Settings};
use crate::run::RunOptions;
use crate::shards::{LeaderLoss, NAMES, ShardEvidence, step_of};
use crate::trace::TraceDigest;

/// The profiles whose workload and faults a run has, by its seed.
const VARIANTS: [Profile; 10] = [
    Profile::Starts,
    Profile::Workflows,
    Profile::Timers,
    Profile::Offline,
    Profile::Agents,
    Profile::Notifications,
    Profile::Ahead,
    Profile::Clock,
    Profile::Damage,
    Profile::Partition,
];
/// Until when a full run continues while a loss of a leader has not occurred, in ms.
const ACTIVE_MS_MAX: u64 = 480_000;

/// A cluster's part in a run with two.
pub(super) struct Shard {
    pub(super) name: &'static str,
    pub(super) link: Arc<dyn ShardLink>,
    /// Signalled when a node has applied an entry.
    pub(super) applied: Notify,
    /// In the first cluster, the second one.
    pub(super) second: Option<Rc<World>>,
}

type Clusters = [Rc<World>; 2];

/// Runs a seed to its end.
pub(crate) fn run(options: RunOptions) -> std::io::Result<(ShardEvidence, TraceDigest)> {
    let RunOptions { seed, profile, active_ms, planted, spoken } = options;
    let variant = VARIANTS[seed as usize % VARIANTS.len()].settings();
    let mut settings =
        Settings { profile: variant.profile, faults: variant.faults, ..profile.settings_for(active_ms) };
    if variant.fault_gap_ms == 0 {
        settings.fault_gap_ms = 0;
    }
    in_runtime(seed, profile, planted, async |mut rng| {
        let context = SimContext::new(rng.pick(&EPOCHS), rng, spoken);
        let (requests, received) = tokio::sync::mpsc::unbounded_channel();
        let start = |side: usize, second| {
            let link = Arc::new(LinkPort::new(side, requests.clone()));
            let shard = Shard { name: NAMES[side], link, applied: Notify::new(), second };
            World::with_nodes(context.clone(), 3, settings, planted, Some(shard))
        };
        let west = start(1, None);
        let clusters = [start(0, Some(west.clone())), west];
        let link = Link::open(&clusters, received);
        let uncovered = tokio::select! {
            biased;
            uncovered = simulate(&clusters) => uncovered,
            () = await_stray_fire(&clusters[0]), if planted != Planted::NOTHING => LeaderLoss::all(),
            () = clusters[0].runaway.notified() => LeaderLoss::all(),
            () = clusters[1].runaway.notified() => LeaderLoss::all(),
        };
        let received = clusters.each_ref().map(|cluster| cluster.receivers.take());
        let clusters = clusters.map(|cluster| cluster.close());
        (ShardEvidence { clusters, received, uncovered, link_faults: link.faults.take() }, context.trace())
    })
}

/// Returns the losses of a leader that did not occur.
async fn simulate(clusters: &Clusters) -> BTreeSet<LeaderLoss> {
    let [east, west] = clusters;
    let uncovered = Rc::new(RefCell::new(LeaderLoss::all()));
    for (recorder, other) in [(east, west), (west, east)] {
        recorder.start_environment();
        spawn_local(crash_leaders(recorder.clone(), other.clone(), uncovered.clone()));
    }
    east.start_workload();
    // A client's number selects its tenant. These are the tenants that the workload leaves free.
    let ordinary: &[u64] = match east.settings.profile {
        Profile::Timers | Profile::Notifications => &[1, 2],
        Profile::Workflows | Profile::Agents | Profile::Offline => &[0, 1],
        Profile::Starts => &[1],
        _ => &[0, 1, 2],
    };
    for &number in ordinary {
        spawn_local(run_client(east.clone(), number));
    }
    let movers = (0..)
        .zip(TENANTS)
        .map(|(number, tenant)| TenantMover { clusters, tenant }.run(ordinary.contains(&number)));
    let healing = async {
        east.pause(east.settings.active_ms).await;
        let is_full = east.settings.active_ms >= Profile::Shards.settings().active_ms;
        while is_full && !uncovered.borrow().is_empty() && east.context.now() < ACTIVE_MS_MAX {
            east.pause(1_000).await;
        }
        clusters.iter().for_each(World::heal);
    };
    let incidents = async {
        if east.settings.profile == Profile::Notifications {
            notifications::run(east.clone()).await;
        }
    };
    futures::future::join3(healing, join_all(movers), incidents).await;
    join_all(clusters.iter().map(settle)).await;
    uncovered.take()
}

/// Waits for a fire in a hash chain that a move has left behind. The run must end there for the checker to report it:
/// a tenant that returns to such a source exists twice in one state, which then grants attempts without end.
async fn await_stray_fire(source: &World) {
    let mut departed = BTreeSet::new();
    let mut read = 0;
    loop {
        source.pause(100).await;
        let ledger = source.ledger.borrow();
        for record in ledger.records()[read..].iter().filter(|record| record.header.origin.is_none()) {
            let chain = record.header.tenant;
            match record.event.name() {
                "TenantHandedOver" => {
                    departed.insert(chain);
                }
                "TenantTakenBack" => {
                    departed.remove(&chain);
                }
                "TaskScheduled" if departed.contains(&chain) => return,
                _ => {}
            }
        }
        read = ledger.records().len();
    }
}

async fn settle(cluster: &Rc<World>) {
    watch::settle(cluster).await;
    // The last check has stopped the read models, so the nodes cannot keep running until the other cluster is done.
    cluster
        .hosts
        .borrow()
        .values()
        .filter_map(|host| host.running.as_ref())
        .for_each(|running| running.process.freeze());
}

/// Crashes a leader in the instant in which `recorder` first applies a step of a move, once for each step and side.
async fn crash_leaders(recorder: Rc<World>, other: Rc<World>, uncovered: Rc<RefCell<BTreeSet<LeaderLoss>>>) {
    let Some(shard) = &recorder.shard else { return };
    let mut read = 0;
    loop {
        shard.applied.notified().await;
        if recorder.healed().is_some() {
            return;
        }
        let step = recorder.ledger.borrow().records()[read..].iter().rev().find_map(step_of);
        read = recorder.ledger.borrow().records().len();
        let Some(step) = step else { continue };
        let (first, back_ms) =
            recorder.context.draw(|rng| (rng.per_mille(500), rng.pick(&[100, 800, 2_000])));
        for is_recorder in [first, !first] {
            let victim = if is_recorder { &recorder } else { &other };
            if let Some(leader) = victim.running_leader()
                && uncovered.borrow_mut().remove(&LeaderLoss { step, is_recorder })
            {
                victim
                    .context
                    .note(&[70, leader.0], || victim.labelled(format!("the leader is lost after {step}")));
                victim.disturb(back_ms);
                victim.crash(leader, back_ms);
                break;
            }
        }
    }
}

impl World {
    /// Prefixes a message with the cluster's name, if there are two.
    pub(super) fn labelled(&self, message: String) -> String {
        match &self.shard {
            Some(shard) => format!("{}: {message}", shard.name),
            None => message,
        }
    }

    /// The winner of the last election, unless it is frozen or has stopped since.
    fn running_leader(&self) -> Option<NodeId> {
        let leader = self.leader().filter(|leader| self.is_member_awake(*leader))?;
        let earlier = self.hosts.borrow().get(&leader)?.running.as_ref()?.earlier_elections;
        (earlier < self.elections.count()).then_some(leader)
    }
}

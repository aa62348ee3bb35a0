//! A whole cluster in one thread and in virtual time: real nodes in a simulated environment.
//!
//! Every node is assembled by the same function as in the binary. Its network, disk, clock, randomness and
//! targets derive from one seed, as do the faults, the clients and the operator. A run has three phases.
//! First, faults and clients are active. Then the world heals, and all due occurrences must be settled within
//! a bound. Finally the tasks are paused, and all executions must end.
//!
//! Invariant: everything here depends only on the seed and the profile. Does not contain: invariant checks,
//! except those that need running nodes (see `watch`).

mod admission_changes;
mod agents;
pub mod api_keys;
pub mod batches;
mod callers;
mod clients;
mod clock;
mod context;
mod damage;
pub(crate) mod external_workers;
mod faults;
mod files;
mod host;
pub mod invitations;
mod job_client;
mod ledger;
pub mod monitored_jobs;
mod network;
mod notifications;
mod operator;
mod problems;
mod process;
mod quorum;
pub mod repeated_work;
pub(crate) mod shards;
mod start_clients;
mod storage;
mod target;
pub(crate) mod task_names;
pub mod team_settings;
pub(crate) mod test_results;
mod timer_clients;
mod upgrade;
mod watch;
mod workflow_clients;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::local_replica::LocalReplica;
use escapement_base::codec::VERSION;
use escapement_base::identifier::{ExecutionId, NodeId};
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::{Hash, Record};
use escapement_raft::MemoryNetwork;
use tokio::runtime::{Builder, RngSeed};
use tokio::sync::Notify;
use tokio::task::LocalSet;

use self::context::SimContext;
use self::host::{Host, Leaders, QUICK_SYNC, election_ms};
use self::ledger::Ledger;
use self::network::{Network, NetworkFaultRates};
use self::notifications::Receivers;
use self::target::Target;
use crate::evidence::{Counts, Evidence, HostOutage, Operation, ProblemList, Violation};
use crate::notifications::NotificationEvidence;
use crate::plants::Planted;
use crate::profile::{Profile, Settings};
use crate::rng::SimRng;
use crate::trace::TraceDigest;

/// Start times of a run: an ordinary day, and the nights of DST changes in Berlin and New York.
const EPOCHS: [i64; 4] = [1_790_000_000_000, 1_806_195_570_000, 1_793_494_770_000, 1_805_007_570_000];
/// The number of external workers.
const EXTERNAL_WORKERS: u64 = 3;
/// A run stops after this many violations.
const VIOLATIONS_MAX: usize = 20;

/// One cluster and its environment.
pub struct World {
    /// Set if the run has two clusters.
    shard: Option<shards::Shard>,
    context: SimContext,
    settings: Settings,
    planted: Planted,
    network_faults: Arc<Network>,
    network: MemoryNetwork,
    target: Target,
    receivers: Receivers,
    elections: Leaders,
    hosts: RefCell<BTreeMap<NodeId, Host>>,
    /// The newest format of the program on a new machine.
    format_of_new_hosts: Cell<u8>,
    agent_hosts: RefCell<Vec<agents::HostSupervisors>>,
    host_outages: RefCell<Vec<HostOutage>>,
    ledger: RefCell<Ledger>,
    operations: RefCell<Vec<Operation>>,
    problem_lists: RefCell<Vec<ProblemList>>,
    disturbances: RefCell<Vec<(u64, u64)>>,
    without_quorum: RefCell<Vec<(u64, u64)>>,
    frozen: RefCell<Vec<(NodeId, u64, u64)>>,
    /// Clocks that are or were wrong, each with the time at which peers have forgotten that.
    wrong_clocks: RefCell<BTreeMap<NodeId, u64>>,
    /// Whether a membership change is in progress. The next field is the pending one.
    changing: Cell<bool>,
    pending_change: Cell<Option<(u64, NodeId)>>,
    seen: RefCell<Vec<Violation>>,
    counts: RefCell<Counts>,
    healed: Cell<Option<u64>>,
    quiesced: Cell<Option<u64>>,
    /// Whether the run has ended, and only the nodes' final state is being inspected.
    over: Cell<bool>,
    /// Ends the run early, because a corrupt state would write records until the memory is full.
    runaway: Notify,
}

/// Runs a seed to its end, and returns the evidence and the trace. This is always one cluster: only
/// [`run::run`](crate::run::run) starts the two of [`Profile::Shards`].
///
/// # Errors
/// Tokio's error if the runtime cannot be created.
pub fn run(
    seed: u64,
    profile: Profile,
    active_ms: Option<u64>,
    planted: Planted,
    verbose: bool,
) -> std::io::Result<(Evidence, TraceDigest)> {
    run_with_receivers(seed, profile, active_ms, planted, verbose)
        .map(|(evidence, _, trace)| (evidence, trace))
}

/// As [`run`], and also returns what the receivers of notifications saw.
pub(crate) fn run_with_receivers(
    seed: u64,
    profile: Profile,
    active_ms: Option<u64>,
    planted: Planted,
    verbose: bool,
) -> std::io::Result<(Evidence, NotificationEvidence, TraceDigest)> {
    in_runtime(seed, profile, planted, async |rng| {
        let world = World::new(rng, profile.settings_for(active_ms), planted, verbose);
        tokio::select! {
            biased;
            () = world.clone().simulate() => {}
            () = world.runaway.notified() => {}
        }
        let trace = world.context.trace();
        (world.close(), world.receivers.take(), trace)
    })
}

/// Runs a simulation in virtual time, with all sources of randomness seeded.
fn in_runtime<T>(
    seed: u64,
    profile: Profile,
    planted: Planted,
    simulation: impl AsyncFnOnce(SimRng) -> T,
) -> std::io::Result<T> {
    let mut rng = SimRng::new(seed.wrapping_mul(8) + profile as u64);
    escapement_raft::runtime::seed(u64::try_from(rng.bits() >> 64).unwrap_or(seed));
    planted.plant();
    let order = RngSeed::from_bytes(&rng.bits().to_be_bytes());
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).rng_seed(order).build()?;
    let tasks = LocalSet::new();
    let outcome = tasks.block_on(&runtime, simulation(rng));
    // Drop the remaining tasks before the next seed begins.
    drop(tasks);
    Ok(outcome)
}

impl World {
    fn new(mut rng: SimRng, settings: Settings, planted: Planted, verbose: bool) -> Rc<Self> {
        let epoch = rng.pick(&EPOCHS);
        let count = rng.pick(&[3_u64, 3, 5, 4]);
        Self::with_nodes(SimContext::new(epoch, rng, verbose), count, settings, planted, None)
    }

    fn with_nodes(
        context: SimContext,
        count: u64,
        settings: Settings,
        planted: Planted,
        shard: Option<shards::Shard>,
    ) -> Rc<Self> {
        let network_faults = Arc::new(Network::new(&context));
        let second = shard.as_ref().and_then(|shard| shard.second.as_ref());
        let receivers =
            second.map_or_else(Receivers::default, |second| second.receivers.for_another_cluster());
        let format = if settings.profile == Profile::Upgrade { upgrade::OLD_FORMAT } else { VERSION };
        let world = Rc::new(Self {
            shard,
            target: Target::new(&context),
            receivers,
            network: MemoryNetwork::with_faults(network_faults.clone()),
            network_faults,
            context,
            settings,
            planted,
            elections: Leaders::default(),
            hosts: RefCell::default(),
            format_of_new_hosts: Cell::new(format),
            agent_hosts: RefCell::default(),
            host_outages: RefCell::default(),
            ledger: RefCell::default(),
            operations: RefCell::default(),
            problem_lists: RefCell::default(),
            disturbances: RefCell::new(vec![(0, 5_000)]),
            without_quorum: RefCell::default(),
            frozen: RefCell::default(),
            wrong_clocks: RefCell::default(),
            changing: Cell::new(false),
            pending_change: Cell::new(None),
            seen: RefCell::default(),
            counts: RefCell::default(),
            healed: Cell::new(None),
            quiesced: Cell::new(None),
            over: Cell::new(false),
            runaway: Notify::new(),
        });
        for id in (1..=count).map(NodeId) {
            let mut host = Host::new(&world, id, Host::together(count));
            host.start(&world);
            world.hosts.borrow_mut().insert(id, host);
        }
        world
    }

    /// Starts the operator, the observers and the faults.
    fn start_environment(self: &Rc<Self>) {
        tokio::task::spawn_local(operator::supervise(self.clone()));
        tokio::task::spawn_local(operator::operate(self.clone()));
        tokio::task::spawn_local(watch::compare(self.clone()));
        tokio::task::spawn_local(quorum::watch(self.clone()));
        if self.settings.fault_gap_ms > 0 {
            tokio::task::spawn_local(faults::inject_faults(self.clone()));
            // Shards lose their leaders at the steps of moves instead.
            if self.shard.is_none() {
                tokio::task::spawn_local(faults::crash_leaders(self.clone()));
            }
        }
        if self.settings.ahead_ms() > 0 {
            tokio::task::spawn_local(faults::run_ahead(self.clone()));
        }
    }

    async fn simulate(self: Rc<Self>) {
        self.start_environment();
        if self.settings.profile == Profile::Notifications {
            let healing = async {
                self.pause(self.settings.active_ms).await;
                self.heal();
            };
            futures::future::join(healing, notifications::run(self.clone())).await;
            return watch::settle(&self).await;
        }
        if self.settings.profile == Profile::Problems {
            problems::run(&self).await;
            return watch::settle(&self).await;
        }
        self.start_workload();
        if self.settings.profile == Profile::Upgrade {
            upgrade::run(&self).await;
        } else {
            self.pause(self.settings.active_ms).await;
        }
        self.heal();
        watch::settle(&self).await;
    }

    fn start_workload(self: &Rc<Self>) {
        for number in 0..self.settings.clients {
            tokio::task::spawn_local(clients::run_client(self.clone(), number));
        }
        if self.settings.profile.has_workflows() {
            tokio::task::spawn_local(workflow_clients::operate(self.clone()));
            tokio::task::spawn_local(workflow_clients::approve(self.clone()));
            tokio::task::spawn_local(workflow_clients::set_quotas(self.clone()));
        }
        if self.settings.profile.has_timers() {
            tokio::task::spawn_local(timer_clients::operate(self.clone()));
        }
        if self.settings.profile == Profile::Starts {
            start_clients::start(self);
        }
        if self.settings.profile == Profile::Workflows {
            tokio::task::spawn_local(workflow_clients::run_loads(self.clone()));
            tokio::task::spawn_local(workflow_clients::repair(self.clone()));
            tokio::task::spawn_local(workflow_clients::quarantine(self.clone()));
        }
        // An upgrade starts these two later.
        if self.settings.profile == Profile::Workflows {
            tokio::task::spawn_local(workflow_clients::limit_memory(self.clone()));
        }
        if self.settings.profile == Profile::Timers {
            tokio::task::spawn_local(job_client::operate(self.clone()));
            tokio::task::spawn_local(job_client::trouble_workers(self.clone()));
        }
        if self.settings.profile.has_agents() {
            agents::start(self);
        }
        tokio::task::spawn_local(admission_changes::revert_changes(self.clone()));
        tokio::task::spawn_local(clients::run_quiet_client(self.clone(), self.settings.clients));
        for number in 0..EXTERNAL_WORKERS {
            tokio::task::spawn_local(external_workers::work(self.clone(), number));
        }
    }

    /// Ends all faults and stops the clients.
    fn heal(self: &Rc<Self>) {
        self.context.note(&[30], || "the world heals".into());
        self.healed.set(Some(self.context.now()));
        self.network_faults.restore_all();
        self.network_faults.set(NetworkFaultRates::HEALTHY);
        let ids: Vec<NodeId> = self.hosts.borrow().keys().copied().collect();
        for id in ids {
            self.thaw(id);
            self.with_host(id, |host| {
                host.clock.synchronize();
                host.set_full(false);
                host.log.restore_snapshot_syncs();
                host.files.repair();
                host.set_sync(QUICK_SYNC);
                if host.restart_at.is_some() {
                    host.restart_at = Some(0);
                }
            });
        }
    }

    /// Waits.
    async fn pause(&self, ms: u64) {
        tokio::time::sleep(Duration::from_millis(ms)).await;
    }

    /// Runs `work` after a delay.
    fn later(self: &Rc<Self>, after_ms: u64, work: impl FnOnce(&Rc<Self>) + 'static) {
        let world = self.clone();
        tokio::task::spawn_local(async move {
            world.pause(after_ms).await;
            work(&world);
        });
    }

    /// When the world healed, if it did.
    fn healed(&self) -> Option<u64> {
        self.healed.get()
    }

    fn is_member_awake(&self, id: NodeId) -> bool {
        self.hosts.borrow().get(&id).is_some_and(Host::is_member_awake)
    }

    fn with_host<T>(&self, id: NodeId, work: impl FnOnce(&mut Host) -> T) -> Option<T> {
        self.hosts.borrow_mut().get_mut(&id).map(work)
    }

    /// The latest node that reported being the leader.
    fn leader(&self) -> Option<NodeId> {
        self.elections.last()
    }

    fn violate(&self, invariant: &'static str, detail: String) {
        let detail = self.labelled(detail);
        self.context.note(&[99], || format!("VIOLATION {invariant}: {detail}"));
        self.seen.borrow_mut().push(Violation { invariant, detail });
    }

    fn has_too_many_violations(&self) -> bool {
        self.seen.borrow().len() >= VIOLATIONS_MAX
    }

    /// Records everything that a node applies, from its first entry on.
    fn listen_to(self: &Rc<Self>, id: NodeId, replica: &Arc<LocalReplica>) {
        let ((), mut applied) = replica.subscribe(|_, _| ());
        let world = self.clone();
        tokio::task::spawn_local(async move {
            while let Some(applied) = applied.recv().await {
                world.counts.borrow_mut().restores += u64::from(applied.restored);
                let content = applied
                    .records
                    .iter()
                    .fold(0, |content: u64, record| content.rotate_left(7) ^ first_eight(&record.hash));
                world.context.note(&[31, id.0, applied.index, content], || {
                    world.labelled(describe_applied(
                        id,
                        &applied,
                        applied.index > world.ledger.borrow().end(),
                    ))
                });
                world.check_adoption(&applied.records);
                let now = world.context.now();
                let wrong = world.ledger.borrow_mut().applied(id, &applied, now);
                if let Some(shard) = &world.shard {
                    shard.applied.notify_one();
                }
                if let Some(wrong) = wrong {
                    world.violate("agreement", wrong);
                }
                if let Some(execution) = granted_twice_in_a_row(&applied.records) {
                    world.violate("duplicate", format!("execution {execution} is granted without end"));
                    world.runaway.notify_one();
                }
            }
        });
    }

    fn close(&self) -> Evidence {
        self.check_timer_values();
        let now = self.context.now();
        let mut counts = *self.counts.borrow();
        let messages = self.network_faults.counts();
        counts.lost = messages.lost;
        counts.late = messages.late;
        counts.overtaking = messages.overtaking;
        counts.repeated = messages.repeated;
        let frozen = self.frozen.take();
        let outlasts = |(_, since, until): &&(NodeId, u64, u64)| until - since > election_ms();
        counts.freezes = frozen.iter().filter(outlasts).count() as u64;
        counts.short_freezes = frozen.len() as u64 - counts.freezes;
        counts.elections = self.elections.count();
        counts.changes = self.elections.changes();
        counts.world_ms = self.context.uptime_ms();
        let (records, committed, folded) = self.ledger.take().close();
        // Use a node's own state, so that the fold of the records is compared with something independent.
        let last = {
            let hosts = self.hosts.borrow();
            let members = hosts.values().filter(|host| !host.retired).filter_map(Host::ready);
            let ahead = members.max_by_key(|ready| ready.replica.applied());
            ahead.map_or(folded, |ready| ready.replica.read(Clone::clone))
        };
        counts.entries = committed.len() as u64;
        Evidence {
            settings: self.settings,
            epoch: self.context.wall().0 - now.cast_signed(),
            healed: self.healed.get().unwrap_or(now),
            quiesced: self.quiesced.get().unwrap_or(now),
            records,
            committed,
            last,
            operations: self.operations.take(),
            attempts: self.target.take(),
            disturbances: self.disturbances.take(),
            without_quorum: self.without_quorum.take(),
            frozen,
            host_outages: self.host_outages.take(),
            problem_lists: self.problem_lists.take(),
            seen: self.seen.take(),
            counts,
        }
    }
}

/// An execution that stayed in its queue although it was granted.
fn granted_twice_in_a_row(records: &[Record]) -> Option<ExecutionId> {
    records.windows(2).find_map(|pair| match (&pair[0].event, &pair[1].event) {
        (Event::TaskStarted { execution: first, .. }, Event::TaskStarted { execution: second, .. }) => {
            (first == second).then_some(*first)
        }
        _ => None,
    })
}

/// The first eight bytes of a hash.
fn first_eight(hash: &Hash) -> u64 {
    hash.0.first_chunk().copied().map_or(0, u64::from_be_bytes)
}

/// An entry's events are shown in full only for the first node that applies it.
fn describe_applied(
    id: NodeId,
    applied: &escapement_actors::local_replica::Applied,
    is_first: bool,
) -> String {
    let names: Vec<&str> = applied.records.iter().map(|record| record.event.name()).collect();
    let restored = if applied.restored { " from a snapshot" } else { "" };
    let mut text = format!("node {id} has applied {}{restored}: {}", applied.index, names.join(", "));
    for record in applied.records.iter().filter(|_| is_first) {
        text += &format!("\n{:14}record {}: {:?}", "", record.header.sequence, record.event);
    }
    text
}

#[cfg(test)]
mod tests {
    use std::sync::Weak;

    use super::*;

    /// Thousands of seeds run in one process, with dozens of nodes each.
    #[tokio::test(start_paused = true)]
    async fn a_crashed_node_is_fully_dropped() {
        let all = async {
            escapement_raft::runtime::seed(1);
            let settings = Profile::Calm.settings_for(None);
            let world = World::new(SimRng::new(1), settings, Planted::NOTHING, false);
            world.pause(3_000).await;
            let machines: BTreeMap<NodeId, Weak<LocalReplica>> = {
                let hosts = world.hosts.borrow();
                let ready = hosts.values().filter_map(|host| Some((host.id, host.ready()?)));
                ready.map(|(id, ready)| (id, Arc::downgrade(&ready.replica))).collect()
            };
            assert!(machines.len() >= 3);
            machines.keys().for_each(|id| world.crash(*id, 0));
            world.pause(100).await;
            for (id, replica) in machines {
                assert_eq!(replica.strong_count(), 0, "node {id} leaked its state");
            }
        };
        LocalSet::new().run_until(all).await;
    }
}

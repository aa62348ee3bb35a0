//! The hosts of the profiles `agents` and `offline`. Each runs the real agent loop in a simulated environment.
//!
//! A host has one fault at a time, independently of the nodes and, except for timed drains, of the other hosts.
//! In `offline` it is also
//! partitioned meanwhile, so that its agent restarts with outcomes that it has not reported. Invariant: every fault
//! ends when the world heals. Does not contain: HTTP, keys, or nodes as hosts.

mod clients;
mod clock;
mod link;
mod output;
mod supervisors;

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use escapement_actors::agent::{self, AgentDependencies, LoanStore as _, Supervisors as _};
use escapement_base::timestamp::Span;
use escapement_domain::hosts::{AgentId, AgentReport, Labels, SCRIPTS_FACT};
use escapement_domain::messages::command::{Idempotency, Programs, WorkerCapabilities};
use escapement_domain::messages::record::Hash;
use escapement_domain::tasks::state::PauseTerms;
use escapement_service::workers::agents::gateway::JoinRequest;
use escapement_service::workers::agents::input::JoinTokenInput;
use escapement_service::{Caller, Service, ServiceError};
use futures::FutureExt;
use tokio::sync::watch;
use tokio::task::spawn_local;
use tokio_util::sync::CancellationToken;

use self::clock::HostClock;
use self::link::{Link, Partition};
pub(super) use self::supervisors::HostSupervisors;
use self::supervisors::LedgerEntries;
use super::World;
use super::clients::{TENANTS, caller};
use super::process::Process;
use crate::evidence::HostOutage;
use crate::hosts::{HOSTS, host_name, labels_of, witness_id};
use crate::offline;
use crate::profile::Profile;

/// The tenant of the hosts and their tasks, which has no other clients in this profile.
pub(super) const TENANT: &str = TENANTS[2];
/// The timeout of an administrator's request, and the pause before it is repeated, in ms.
const REQUEST_TIMEOUT_MS: u64 = 3_000;
const RETRY_DELAY_MS: u64 = 300;
/// A fault after which the leader records the host as offline, in ms. It outlasts every loan.
const OUTAGE_MS: u64 = 75_000;
/// How long the cluster takes to end an attempt that is stuck, in ms.
const STUCK_MS: u64 = 30_000;
/// The longest life of a clone, in ms. After longer, it would replace an original that cannot reach the cluster.
const CLONE_MS: u64 = 9_000;
const HOUR_MS: i64 = 3_600_000;

/// Starts the hosts and their client.
pub(super) fn start(world: &Rc<World>) {
    let is_offline = world.settings.profile == Profile::Offline;
    let hosts = if is_offline { offline::HOSTS } else { HOSTS };
    for number in 0..hosts {
        spawn_local(run_host(world.clone(), number));
    }
    if is_offline {
        spawn_local(clients::operate_offline(world.clone()));
        spawn_local(clients::start_burst(world.clone()));
    } else {
        spawn_local(clients::operate(world.clone()));
    }
}

/// Joins a host, and starts an agent that has no faults of its own.
pub(super) async fn start_steady_host(world: &Rc<World>, number: u64) {
    if let Some(host) = join_host(world.clone(), number).await {
        spawn_local(agent::run(host.dependencies, CancellationToken::new()));
    }
}

pub(super) fn administrator() -> Caller {
    let mut caller = caller(None);
    caller.principal.tenant = TENANT.into();
    caller
}

/// Repeats a request until a node reports success.
pub(super) async fn insist<T: 'static, F: Future<Output = Result<T, ServiceError>> + 'static>(
    world: &World,
    request: impl FnOnce(Service) -> F + Clone + 'static,
) -> T {
    loop {
        let request = request.clone();
        if let Some(Ok(done)) =
            world.call_home(TENANT, REQUEST_TIMEOUT_MS, |service| request(service).boxed_local()).await
        {
            return done;
        }
        world.pause(RETRY_DELAY_MS).await;
    }
}

/// Creates a join token, and registers a host with it.
async fn join(world: &World, number: u64) -> Option<AgentId> {
    let name = host_name(number);
    let input = JoinTokenInput {
        labels: labels_of(number),
        lifetime: Span::hours(1),
        uses: 1,
        names: [name.clone()].into(),
    };
    let (_, token) = insist(world, |service| async move {
        service.agent_service().create_join_token(&administrator(), input).await
    })
    .await;
    let request =
        JoinRequest { token: token.expose(), name: name.to_string(), key_digest: Hash::of(name.as_bytes()) };
    insist(world, |service| async move { service.agent_service().join(&request, "join".into()).await }).await;
    Some((world.home(TENANT).ledger.borrow().state().tenant_number(TENANT)?, name))
}

async fn run_host(world: Rc<World>, number: u64) {
    let Some(host) = join_host(world.clone(), number).await else { return };
    world.agent_hosts.borrow_mut().push(host.supervisors.clone());
    if world.settings.profile == Profile::Offline {
        futures::future::join(host.run_agents(&AGENT_FAULTS), host.run_partitions()).await;
    } else {
        host.run_agents(&ALL_FAULTS).await;
    }
}

/// A machine that has joined, and whose agent has not started yet.
async fn join_host(world: Rc<World>, number: u64) -> Option<AgentHost> {
    let Some(id) = join(&world, number).await else {
        world.violate("acknowledged", format!("host {number} joined, but its tenant is not in the log"));
        return None;
    };
    let clock = HostClock::new(&world.context, offline::clock_offset_ms(number));
    let stuck_until_ms = world.settings.active_ms.saturating_sub(STUCK_MS);
    let supervisors = HostSupervisors::new(
        &world.context,
        &world.target,
        witness_id(number),
        clock.clone(),
        stuck_until_ms,
    );
    let (link, port) = Link::open(&world, id);
    let offers =
        WorkerCapabilities { images: Vec::new(), http: true, builtin: true, programs: Programs::Any };
    let is_offline = world.settings.profile == Profile::Offline;
    let slots = if is_offline {
        offline::slots(&host_name(number))
    } else {
        world.context.draw(|rng| rng.pick(&[3, 6, 20]))
    };
    let (_, report) = watch::channel(AgentReport {
        slots,
        offers,
        facts: Labels::from([(SCRIPTS_FACT.into(), "yes".into())]),
    });
    let dependencies = AgentDependencies {
        cluster: Arc::new(port),
        supervisors: Arc::new(supervisors.clone()),
        ledger: Arc::new(supervisors.clone()),
        clock: Arc::new(clock),
        entropy: Arc::new(world.context.clone()),
        report,
    };
    Some(AgentHost { world, number, supervisors, link, dependencies, has_had_fault: Cell::new(false) })
}

/// A machine with an agent.
struct AgentHost {
    world: Rc<World>,
    number: u64,
    supervisors: HostSupervisors,
    link: Rc<Link>,
    dependencies: AgentDependencies,
    has_had_fault: Cell<bool>,
}

/// A fault of a host.
#[derive(Clone, Copy, Debug)]
enum HostFault {
    Partition(Partition),
    /// The agent is frozen, while its supervisors keep running.
    Pause,
    Drain,
    /// The agent is killed.
    Crash,
    /// The agent stops gracefully.
    Stop,
    Reboot,
    /// The host boots with a copy of its data from the agent's last start, and none of its attempts.
    Revert,
    /// The agent restarts with a damaged ledger and journal.
    Damage,
    /// A copy of the agent starts on another machine.
    Clone,
    FullDisk,
    /// The wall clock is ahead by this many ms.
    ClockJump(i64),
}

/// The number of partitions at the start of [`FAULTS`].
const PARTITION_KINDS: usize = 4;
const FAULTS: [HostFault; 17] = [
    HostFault::Partition(Partition::Refused),
    HostFault::Partition(Partition::Silent),
    HostFault::Partition(Partition::Responses),
    HostFault::Partition(Partition::EmptyNode),
    HostFault::Pause,
    HostFault::Drain,
    HostFault::Crash,
    HostFault::Crash,
    HostFault::Stop,
    HostFault::Reboot,
    HostFault::Revert,
    HostFault::Damage,
    HostFault::Clone,
    HostFault::FullDisk,
    HostFault::ClockJump(HOUR_MS),
    HostFault::ClockJump(-30 * 24 * HOUR_MS),
    HostFault::ClockJump(365 * 24 * HOUR_MS),
];

/// The first faults of four hosts in `agents`, each with the time before it and its duration in ms. Left to chance, few runs
/// would have them. The time of the full disk counts from when the cluster knows of it.
const FIRST_FAULTS: [(u64, HostFault, u64, u64); 4] = [
    (0, HostFault::Stop, 4_000, 4_000),
    (3, HostFault::Drain, 4_000, 4_000),
    (4, HostFault::FullDisk, 4_000, 8_000),
    (2, HostFault::Revert, 12_000, 1_000),
];

/// A series of faults of one host.
struct FaultMix {
    faults: &'static [HostFault],
    /// The range of the time between two faults, in ms.
    gap_ms: (u64, u64),
    /// The longest ordinary fault, in ms.
    longest_ms: u64,
    /// How many of a thousand faults last for [`OUTAGE_MS`].
    outages_per_mille: u64,
    /// Whether half of the drains have an end.
    has_timed_drains: bool,
}

/// The faults of the profile `agents`. The longest outlast most values of `lost_after`.
const ALL_FAULTS: FaultMix = FaultMix {
    faults: &FAULTS,
    gap_ms: (3_000, 25_000),
    longest_ms: 20_000,
    outages_per_mille: 80,
    has_timed_drains: true,
};
/// The two series of the profile `offline`. Faults of the agent are short, so that several fit into a partition.
const PARTITIONS: FaultMix = FaultMix { faults: FAULTS.split_at(PARTITION_KINDS).0, ..ALL_FAULTS };
const AGENT_FAULTS: FaultMix = FaultMix {
    faults: FAULTS.split_at(PARTITION_KINDS).1,
    gap_ms: (3_000, 15_000),
    longest_ms: 8_000,
    outages_per_mille: 0,
    has_timed_drains: false,
};

impl AgentHost {
    async fn run_agents(&self, mix: &FaultMix) {
        loop {
            self.run_agent(mix).await;
        }
    }

    async fn run_partitions(&self) {
        while let (HostFault::Partition(partition), span_ms) = self.next_fault(&PARTITIONS).await {
            self.partition(partition, span_ms).await;
        }
    }

    async fn partition(&self, partition: Partition, span_ms: u64) {
        self.link.partition.set(Some(partition));
        self.endure(span_ms).await;
        self.link.partition.set(None);
    }

    /// Runs one process of the agent under faults. Returns when the next one must start.
    async fn run_agent(&self, mix: &FaultMix) {
        if self.supervisors.is_damaged() {
            let (host, now) = (witness_id(self.number), self.world.context.now());
            let outage = HostOutage { host, from: now, until: now, is_partition: false, is_damage: true };
            self.world.host_outages.borrow_mut().push(outage);
        }
        let (stop, snapshot) = (CancellationToken::new(), self.supervisors.snapshot());
        let (world, running) = (self.world.clone(), agent::run(self.dependencies.clone(), stop.clone()));
        let process = Process::start(async move {
            if let Err(reason) = running.await {
                world.violate("stopped", format!("an agent that was never revoked is rejected: {reason}"));
            }
        });
        loop {
            let (fault, span_ms) = self.next_fault(mix).await;
            match fault {
                HostFault::Partition(partition) => self.partition(partition, span_ms).await,
                HostFault::Pause => {
                    process.freeze();
                    self.endure(span_ms).await;
                    process.thaw();
                }
                // Two drains overlap, so that the end of one must leave the other.
                HostFault::Drain if mix.has_timed_drains && span_ms % 2 == 0 => {
                    self.drain_for(self.number, span_ms).await;
                    self.drain_for((self.number + 1) % HOSTS, span_ms / 2).await;
                    self.endure(span_ms).await;
                }
                HostFault::Drain => {
                    self.drain(true).await;
                    self.endure(span_ms).await;
                    self.drain(false).await;
                }
                HostFault::Stop => {
                    stop.cancel();
                    self.endure(span_ms).await;
                    return process.kill().await;
                }
                HostFault::Clone => self.run_clone(span_ms.min(CLONE_MS)).await,
                HostFault::FullDisk => {
                    self.supervisors.set_full(true);
                    self.endure(span_ms).await;
                    self.supervisors.set_full(false);
                }
                HostFault::ClockJump(ms) => {
                    self.supervisors.clock.jump(ms);
                    self.endure(span_ms).await;
                    self.supervisors.clock.jump(0);
                }
                HostFault::Crash | HostFault::Reboot | HostFault::Revert | HostFault::Damage => {
                    process.kill().await;
                    if matches!(fault, HostFault::Reboot | HostFault::Revert) {
                        self.supervisors.reboot();
                    }
                    match fault {
                        HostFault::Revert => self.revert(snapshot),
                        HostFault::Damage => self.supervisors.damage(),
                        _ => {}
                    }
                    return self.endure(span_ms).await;
                }
            }
        }
    }

    /// The host cannot know what has started until it adopts the copy.
    fn revert(&self, snapshot: LedgerEntries) {
        self.supervisors.revert(snapshot);
        let (world, supervisors) = (self.world.clone(), self.supervisors.clone());
        let (host, from) = (witness_id(self.number), world.context.now());
        spawn_local(async move {
            while supervisors.is_copy() {
                world.pause(RETRY_DELAY_MS).await;
            }
            let outage =
                HostOutage { host, from, until: world.context.now(), is_partition: false, is_damage: true };
            world.host_outages.borrow_mut().push(outage);
        });
    }

    /// Runs a copy of an agent that the cluster serves.
    async fn run_clone(&self, span_ms: u64) {
        let is_served = {
            let home = self.world.home(TENANT);
            let (ledger, name) = (home.ledger.borrow(), self.link.agent.1.clone());
            let instances =
                ledger.state().tenant_number(TENANT).and_then(|it| ledger.state().instances(&(it, name)));
            instances.is_some_and(|it| it.takes_work() && it.current().lock == self.supervisors.lock())
        };
        let (supervisors, (_, port)) =
            (self.supervisors.cloned(), Link::open(&self.world, self.link.agent.clone()));
        let dependencies = AgentDependencies {
            cluster: Arc::new(port),
            supervisors: Arc::new(supervisors.clone()),
            ledger: Arc::new(supervisors.clone()),
            ..self.dependencies.clone()
        };
        if is_served {
            let process = Process::start(agent::run(dependencies, CancellationToken::new()).map(drop));
            self.endure(span_ms).await;
            process.kill().await;
            supervisors.reboot();
        }
    }

    /// Waits for the next fault, and returns it with its duration in ms. None comes after the world has healed.
    async fn next_fault(&self, mix: &FaultMix) -> (HostFault, u64) {
        let (context, number) = (&self.world.context, self.number);
        let is_first = !self.has_had_fault.replace(true) && self.world.settings.profile != Profile::Offline;
        let fixed = FIRST_FAULTS.iter().find(|(host, ..)| is_first && *host == number);
        let gap_ms = context.draw(|rng| rng.between(mix.gap_ms.0, mix.gap_ms.1));
        self.world.pause(fixed.map_or(gap_ms, |(_, _, gap_ms, _)| *gap_ms)).await;
        // A host without a running attempt forgets nothing.
        while matches!(fixed, Some((_, HostFault::Revert, ..)))
            && self.world.healed().is_none()
            && self.supervisors.attempts().iter().all(|attempt| attempt.end.is_some())
        {
            self.world.pause(RETRY_DELAY_MS).await;
        }
        if self.world.healed().is_some() {
            return std::future::pending().await;
        }
        let (index, span_ms) = context.draw(|rng| {
            let span_ms =
                if rng.per_mille(mix.outages_per_mille) { OUTAGE_MS } else { rng.between(1, mix.longest_ms) };
            (rng.index(mix.faults.len()), span_ms)
        });
        let (fault, span_ms) =
            fixed.map_or((mix.faults[index], span_ms), |(_, fault, _, span_ms)| (*fault, *span_ms));
        context.note(&[70, number, index as u64, span_ms], || {
            format!("host {number}: {fault:?} for {span_ms} ms")
        });

        let from = context.now();
        if matches!(fixed, Some((_, HostFault::FullDisk, ..))) {
            self.fill_disk_until_noticed().await;
        }
        if !matches!(fault, HostFault::Drain | HostFault::Clone | HostFault::ClockJump(_)) {
            let host = witness_id(number);
            let until = self.world.settings.active_ms.min(context.now() + span_ms);
            let is_partition = matches!(fault, HostFault::Partition(_));
            let outage = HostOutage { host, from, until, is_partition, is_damage: false };
            self.world.host_outages.borrow_mut().push(outage);
        }
        (fault, span_ms)
    }

    async fn fill_disk_until_noticed(&self) {
        let is_noticed = || {
            let ledger = self.world.home(TENANT).ledger.borrow();
            let agent = ledger.state().tenant_number(TENANT).map(|it| (it, host_name(self.number)));
            agent.is_some_and(|id| ledger.state().instances(&id).is_some_and(|it| it.obstacle().is_some()))
        };
        self.supervisors.set_full(true);
        while !is_noticed() && self.world.context.now() < self.world.settings.active_ms {
            self.endure(RETRY_DELAY_MS).await;
        }
    }

    /// Waits for a fault's duration, or until the world heals.
    async fn endure(&self, span_ms: u64) {
        let until_healed = self.world.settings.active_ms.saturating_sub(self.world.context.now());
        self.world.pause(span_ms.min(until_healed)).await;
    }

    async fn drain_for(&self, host: u64, span_ms: u64) {
        let until_healed = self.world.settings.active_ms.saturating_sub(self.world.context.now());
        let until = Some(self.world.context.wall().plus(Span(span_ms.min(until_healed))));
        insist(&self.world, move |service| async move {
            let terms = PauseTerms { until, reason: None };
            service.agent_service().drain_with_terms(&administrator(), &host_name(host), terms).await
        })
        .await;
    }

    async fn drain(&self, is_drained: bool) {
        let name = host_name(self.number);
        // Without a key, a try that has timed out could drain the host again after the drain has ended.
        let key = format!("{name} {is_drained} {}", self.world.context.now()).into();
        let caller = Caller { idempotency: Some(Idempotency { key, digest: [0; 32] }), ..administrator() };
        insist(&self.world, move |service| async move {
            service.agent_service().drain_agent(&caller, &name, is_drained).await
        })
        .await;
    }
}

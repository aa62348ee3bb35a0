//! The hosts of the profile `agents`. Each runs the real agent loop, with simulated supervisors and network.
//!
//! A host has one fault at a time, independently of the other hosts and of the nodes. Invariant: every fault ends
//! when the world heals. Does not contain: HTTP, keys, or nodes as hosts.

mod clients;
mod link;
mod output;
mod supervisors;

use std::rc::Rc;
use std::sync::Arc;

use escapement_actors::agent::{self, AgentDependencies};
use escapement_domain::agent::{AgentId, AgentReport, Labels};
use escapement_domain::command::{Programs, WorkerCapabilities};
use escapement_domain::record::Hash;
use escapement_domain::timestamp::Span;
use escapement_service::agents::gateway::JoinRequest;
use escapement_service::agents::input::JoinTokenInput;
use escapement_service::{Caller, Service, ServiceError};
use futures::FutureExt;
use tokio::sync::watch;
use tokio::task::spawn_local;
use tokio_util::sync::CancellationToken;

use self::link::{Link, Partition};
pub(super) use self::supervisors::HostSupervisors;
use super::World;
use super::clients::{TENANTS, caller};
use super::process::Process;
use crate::hosts::{HOSTS, host_name, labels_of, witness_id};

/// The tenant of the hosts and their tasks, which has no other clients in this profile.
const TENANT: &str = TENANTS[2];
/// The timeout of an administrator's request, and the pause before it is repeated, in ms.
const REQUEST_TIMEOUT_MS: u64 = 3_000;
const RETRY_DELAY_MS: u64 = 300;
/// The range of the time between two faults of a host, in ms.
const FAULT_GAP_MS: (u64, u64) = (3_000, 25_000);
/// The longest ordinary fault, in ms. It outlasts most values of `lost_after`.
const FAULT_MAX_MS: u64 = 20_000;
/// A fault after which the leader records the host as offline, in ms, and how many of a thousand faults are that long.
const OUTAGE_MS: u64 = 75_000;
const OUTAGES_PER_MILLE: u64 = 80;

/// Starts the hosts and their client.
pub(super) fn start(world: &Rc<World>) {
    for number in 0..HOSTS {
        spawn_local(run_host(world.clone(), number));
    }
    spawn_local(clients::operate(world.clone()));
}

fn administrator() -> Caller {
    let mut caller = caller(None);
    caller.principal.tenant = TENANT.into();
    caller
}

/// Repeats a request until a node reports success.
async fn insist<T: 'static, F: Future<Output = Result<T, ServiceError>> + 'static>(
    world: &World,
    request: impl FnOnce(Service) -> F + Clone + 'static,
) -> T {
    loop {
        let request = request.clone();
        if let Some(Ok(done)) = world.call(REQUEST_TIMEOUT_MS, |service| request(service).boxed_local()).await
        {
            return done;
        }
        world.pause(RETRY_DELAY_MS).await;
    }
}

/// Creates a join token, and registers a host with it.
async fn join(world: &World, number: u64) -> Option<AgentId> {
    let input = JoinTokenInput { labels: labels_of(number), lifetime: Span::hours(1), uses: 1 };
    let (_, token) = insist(world, |service| async move {
        service.agent_service().create_join_token(&administrator(), input).await
    })
    .await;
    let name = host_name(number);
    let request =
        JoinRequest { token: token.expose(), name: name.to_string(), key_digest: Hash::of(name.as_bytes()) };
    insist(world, |service| async move { service.agent_service().join(&request, "join".into()).await }).await;
    Some((world.ledger.borrow().state().tenant_number(TENANT)?, name))
}

async fn run_host(world: Rc<World>, number: u64) {
    let Some(id) = join(&world, number).await else {
        return world
            .violate("acknowledged", format!("host {number} joined, but its tenant is not in the log"));
    };
    let supervisors = HostSupervisors::new(&world.context, &world.target, witness_id(number));
    world.agent_hosts.borrow_mut().push(supervisors.clone());
    let (link, port) = Link::open(&world, id);
    let offers =
        WorkerCapabilities { images: Vec::new(), http: true, builtin: true, programs: Programs::Any };
    let slots = world.context.draw(|rng| rng.pick(&[3, 6, 20]));
    let (_, report) = watch::channel(AgentReport { slots, offers, facts: Labels::new() });
    let dependencies = AgentDependencies {
        cluster: Arc::new(port),
        supervisors: Arc::new(supervisors.clone()),
        entropy: Arc::new(world.context.clone()),
        report,
    };
    let host = AgentHost { world, number, supervisors, link, dependencies };
    loop {
        host.run_agent().await;
    }
}

/// A machine with an agent.
struct AgentHost {
    world: Rc<World>,
    number: u64,
    supervisors: HostSupervisors,
    link: Rc<Link>,
    dependencies: AgentDependencies,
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
}

const FAULTS: [HostFault; 9] = [
    HostFault::Partition(Partition::Refused),
    HostFault::Partition(Partition::Silent),
    HostFault::Partition(Partition::Responses),
    HostFault::Pause,
    HostFault::Drain,
    HostFault::Crash,
    HostFault::Crash,
    HostFault::Stop,
    HostFault::Reboot,
];

impl AgentHost {
    /// Runs one process of the agent under faults. Returns when the next one must start.
    async fn run_agent(&self) {
        let stop = CancellationToken::new();
        let (world, running) = (self.world.clone(), agent::run(self.dependencies.clone(), stop.clone()));
        let process = Process::start(async move {
            if let Err(reason) = running.await {
                world.violate("stopped", format!("an agent that was never revoked is rejected: {reason}"));
            }
        });
        loop {
            let (fault, span_ms) = self.next_fault().await;
            match fault {
                HostFault::Partition(partition) => {
                    self.link.partition.set(Some(partition));
                    self.endure(span_ms).await;
                    self.link.partition.set(None);
                }
                HostFault::Pause => {
                    process.freeze();
                    self.endure(span_ms).await;
                    process.thaw();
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
                HostFault::Crash | HostFault::Reboot => {
                    process.kill().await;
                    if matches!(fault, HostFault::Reboot) {
                        self.supervisors.reboot();
                    }
                    return self.endure(span_ms).await;
                }
            }
        }
    }

    /// Waits for the next fault, and returns it with its duration in ms. None comes after the world has healed.
    async fn next_fault(&self) -> (HostFault, u64) {
        let (context, number) = (&self.world.context, self.number);
        self.world.pause(context.draw(|rng| rng.between(FAULT_GAP_MS.0, FAULT_GAP_MS.1))).await;
        if self.world.healed().is_some() {
            return std::future::pending().await;
        }
        let (index, span_ms) = context.draw(|rng| {
            let span_ms =
                if rng.per_mille(OUTAGES_PER_MILLE) { OUTAGE_MS } else { rng.between(1, FAULT_MAX_MS) };
            (rng.index(FAULTS.len()), span_ms)
        });
        let fault = FAULTS[index];
        context.note(&[70, number, index as u64, span_ms], || {
            format!("host {number}: {fault:?} for {span_ms} ms")
        });
        (fault, span_ms)
    }

    /// Waits for a fault's duration, or until the world heals.
    async fn endure(&self, span_ms: u64) {
        let until_healed = self.world.settings.active_ms.saturating_sub(self.world.context.now());
        self.world.pause(span_ms.min(until_healed)).await;
    }

    async fn drain(&self, is_drained: bool) {
        let name = host_name(self.number);
        insist(&self.world, move |service| async move {
            service.agent_service().drain_agent(&administrator(), &name, is_drained).await
        })
        .await;
    }
}

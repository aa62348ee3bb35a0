//! The node as a host: an agent inside the node, for tasks that select it, set `lost_after` or have a workspace.
//!
//! It starts only when it is needed, so that other clusters get no events and no thread from it. It has its own
//! thread, because it syncs its journal. Its files are below `host`, which the node's clean-up of `work` and of
//! file modes does not touch, and stopping it leaves its attempts running.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::agent::AgentDependencies;
use escapement_actors::concurrency;
use escapement_actors::disk_space::DiskSpaceWatch;
use escapement_actors::local_replica::LocalReplica;
use escapement_agent::{
    DiskLedger, DiskSupervisors, HostSettings, InputSource, RequestError, TRAVERSABLE, create_directory,
    input_source, sample_host, sweeping_workspaces,
};
use escapement_base::identifier::{NodeId, TenantId};
use escapement_domain::hosts::{AgentId, Labels, node_host};
use escapement_http::Problem;
use escapement_node::assembly::Node;
use escapement_node::clock::{SystemClock, SystemEntropy};
use escapement_service::Service;
use escapement_service::workers::agents::LocalCluster;
use escapement_service::workers::agents::gateway::AuthenticatedAgent;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::config::{Config, ExecutionConfig, NodeConfig};

/// The directory of the host, in that of its node.
pub(super) const HOST: &str = "host";
/// The shortest time between two checks whether the host is needed.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The delay after the first failed registration. It doubles up to the maximum.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(100);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);

/// The handle of a node's host.
pub(super) struct NodeHost {
    /// The rules for attempts that start from now on.
    pub(super) settings: watch::Sender<HostSettings>,
    stop: CancellationToken,
    task: JoinHandle<()>,
}

struct Host {
    node: NodeId,
    labels: Arc<Labels>,
    directory: PathBuf,
    disk_space: Arc<DiskSpaceWatch>,
    replica: Arc<LocalReplica>,
    service: Service,
    settings: watch::Receiver<HostSettings>,
    stop: CancellationToken,
}

impl NodeHost {
    pub(super) fn start(
        config: &Config,
        node_config: &NodeConfig,
        node: &Node,
        disk_space: Arc<DiskSpaceWatch>,
    ) -> Self {
        let settings = watch::Sender::new(host_settings(&config.execution));
        let stop = CancellationToken::new();
        let host = Host {
            node: node_config.id,
            labels: Arc::new(node_config.labels.clone()),
            directory: node_config.data.join(HOST),
            disk_space,
            replica: node.replica.clone(),
            service: node.service.clone(),
            settings: settings.subscribe(),
            stop: stop.clone(),
        };
        let task = concurrency::spawn(async move {
            if let Err(error) = host.run_when_needed().await {
                tracing::error!(%error, "this node cannot run tasks with `hosts`, `lost_after` or `workspace` until it is restarted");
            }
        });
        Self { settings, stop, task }
    }

    /// Tells the cluster that the host takes no more work.
    pub(super) async fn stop(self) {
        self.stop.cancel();
        // A panic has been logged.
        let _ = self.task.await;
    }
}

impl Host {
    fn id(&self) -> AgentId {
        (TenantId::CLUSTER, node_host(self.node))
    }

    async fn until_needed(&self) {
        self.replica.until_current().await;
        let (id, mut applied) = (self.id(), self.replica.watch_applied());
        while !self.replica.read(|state| {
            !self.labels.is_empty()
                || state.agents().get(&id).is_some()
                || state.queue().waits_for_node_host(&id.1)
        }) {
            tokio::time::sleep(CHECK_INTERVAL).await;
            // It cannot fail, because the machine has the sender.
            let _ = applied.changed().await;
        }
    }

    async fn run_when_needed(self) -> io::Result<()> {
        if self.stop.run_until_cancelled(self.until_needed()).await.is_none() {
            return Ok(());
        }
        let (done, outcome) = oneshot::channel();
        let work = move || drop(done.send(actix_web::rt::System::new().block_on(self.run())));
        std::thread::Builder::new().name("host".into()).spawn(work)?;
        outcome.await.map_err(io::Error::other)?
    }

    async fn register(&self) {
        let mut delay = RETRY_DELAY_MIN;
        loop {
            self.until_needed().await;
            let report = self.settings.borrow().report();
            match self.service.agent_service().put_node(self.labels.clone(), report).await {
                Ok(()) => return,
                // The first failures are normal while a leader is elected.
                Err(error) if delay < RETRY_DELAY_MAX => {
                    tracing::debug!(%error, "cannot register as a host yet")
                }
                Err(error) => tracing::warn!(%error, "cannot register this node as a host; will retry"),
            }
            tokio::time::sleep(delay).await;
            delay = (delay * 2).min(RETRY_DELAY_MAX);
        }
    }

    fn input_source(&self) -> InputSource {
        let (service, node) = (self.service.clone(), self.node);
        input_source(move |execution| {
            let service = service.clone();
            Box::pin(async move {
                let inputs =
                    service.agent_service().inputs(&AuthenticatedAgent::of_node(node), execution).await;
                inputs.map_err(|error| {
                    let reason = error.to_string();
                    RequestError::of(Problem::from(error).status.as_u16(), None, reason)
                })
            })
        })
    }

    async fn run(self) -> io::Result<()> {
        create_directory(&self.directory, TRAVERSABLE)?;
        let supervisors = DiskSupervisors::open(&self.directory, self.settings.clone(), self.input_source())?;
        let mut settings = self.settings.clone();
        let (reports, report) = watch::channel(settings.borrow().report());
        concurrency::spawn(async move {
            while settings.changed().await.is_ok() {
                reports.send_replace(settings.borrow().report());
            }
        });
        let dependencies = AgentDependencies {
            cluster: sweeping_workspaces(
                Arc::new(LocalCluster::new(self.service.clone(), self.id())),
                &self.directory,
                self.disk_space.clone(),
            ),
            supervisors: Arc::new(supervisors),
            ledger: Arc::new(DiskLedger::open(&self.directory)?),
            clock: Arc::new(SystemClock),
            entropy: Arc::new(SystemEntropy),
            report,
        };
        while self.stop.run_until_cancelled(self.register()).await.is_some() {
            let Err(reason) = escapement_actors::agent::run(dependencies.clone(), self.stop.clone()).await
            else {
                break;
            };
            tracing::warn!(reason, "this node is no longer registered as a host");
            self.stop.run_until_cancelled(tokio::time::sleep(RETRY_DELAY_MAX)).await;
        }
        Ok(())
    }
}

/// Samples a node for as long as it runs. Its programs are measured even while it is no host.
pub(super) async fn record_own_samples(service: Service, node: NodeId, data: PathBuf) {
    let mut samples = sample_host(data);
    while samples.changed().await.is_ok() {
        let sample = samples.borrow_and_update().clone();
        if let Err(error) =
            service.agent_service().record_sample((TenantId::CLUSTER, node_host(node)), sample)
        {
            tracing::warn!(%error, "cannot record a sample of this node");
        }
    }
}

/// The rules of a node's own host.
pub(super) fn host_settings(execution: &ExecutionConfig) -> HostSettings {
    HostSettings {
        slots: execution.slots,
        http: execution.http,
        programs: execution.programs.clone(),
        egress: execution.egress.ranges().iter().map(ToString::to_string).collect(),
        route: execution.route.clone(),
    }
}

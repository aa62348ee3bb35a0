//! The temporary node of `escapement try`.
//!
//! Its log, read models and keys are in memory, so that it starts and stops without a sync. Only the working directories of
//! programs and artifacts are on disk. It has its own thread, so that a terminal that blocks cannot stall an attempt.
//!
//! Invariant: other local users can neither enter its directory nor obtain a token. Does not contain: retention, repair,
//! metrics or the node's host.

use std::fs::DirBuilder;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;

use escapement_actors::local_replica::LocalReplica;
use escapement_actors::ports::{
    AttemptEnd, AttemptOrder, Clock, Executor, Executors, Finished, OutputChunk, OutputSink,
};
use escapement_base::identifier::{ExecutionId, NodeId};
use escapement_base::timestamp::Timestamp;
use escapement_cli::runs::trial::{NodeEvent, TemporaryNode};
use escapement_client::failure::{Failure, with_causes};
use escapement_client::screen::note;
use escapement_executor::{keep_files_private, raise_open_file_limit, remove_tree};
use escapement_http::ServeOptions;
use escapement_node::assembly::{Node, NodeDependencies, NodeEnvironment};
use escapement_node::clock::{SystemClock, SystemEntropy};
use escapement_raft::{Address, Formation, Local, MemoryDisk, MemoryNetwork, Options};
use escapement_security::{Keys, Role, Vault, random_secret};
use escapement_store::{MemoryFiles, MemoryStorage};
use escapement_telemetry::{LogFormat, Metrics, Spans, start_logging};
use futures::future::BoxFuture;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio_util::sync::CancellationToken;

use super::artifacts::open_disk;
use super::environment::{Credentials, Telemetry, build_environment};
use super::run::unused_by_dev;
use super::run_error::{RunError, listen_error, system};
use crate::config::{Config, VARIABLE_PREFIX};

const NODE: NodeId = NodeId(1);
const TOKEN_LIFETIME: Duration = Duration::from_secs(366 * 24 * 3600);
/// As that of a main thread, on which other nodes run their actors.
const STACK_BYTES: usize = 8 << 20;
/// What differs from a development node. The user's own programs could reach these addresses and files anyway, and the
/// long lease lets attempts survive Ctrl-Z.
const SETTINGS: [(&str, &str); 6] = [
    ("EXECUTION__CONTAINER_IMAGES", r#"["*"]"#),
    ("EXECUTION__CONTAINER_MOUNTS", r#"["/*"]"#),
    (
        "EXECUTION__EGRESS_ALLOW",
        r#"["127.0.0.0/8", "::1", "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7"]"#,
    ),
    ("EXECUTION__LEASE", "10m"),
    ("EXECUTION__OUTPUT_BYTES", "16777216"),
    ("STORAGE__RESERVE_BYTES", "0"),
];

/// Starts a node on a free loopback port. With `at`, its clock shows that time until it is resumed.
///
/// # Errors
/// [`Failure`]; nothing is left behind.
pub(crate) fn start_temporary(at: Option<Timestamp>) -> Result<TemporaryNode, Failure> {
    start(at).map_err(|error| {
        Failure::stopped(format!("cannot start the temporary node: {}", with_causes(&error)))
    })
}

fn start(at: Option<Timestamp>) -> Result<TemporaryNode, RunError> {
    start_logging(LogFormat::Human, "off")?;
    keep_files_private();
    raise_open_file_limit();

    // The name cannot be guessed, and an existing directory is an error.
    let name = format!("escapement-try-{}", &random_secret(&SystemEntropy)[..16]);
    let unusable = "cannot create a directory in $TMPDIR";
    let directory = std::path::absolute(std::env::temp_dir().join(name)).map_err(system(unusable))?;
    DirBuilder::new().mode(0o700).create(&directory).map_err(system(unusable))?;
    let mut guard = Guard { directory: directory.clone(), stop: CancellationToken::new(), thread: None };

    let loopback = SocketAddr::from(([127, 0, 0, 1], 0));
    let listener = escapement_http::listen(loopback).map_err(listen_error(loopback))?;
    let address = listener.local_addr().map_err(listen_error(loopback))?;
    let mut config = Config::dev(address, unused_by_dev(address), &directory, variables())?;
    config.execution.programs.files.workspaces = Some(directory.join("workspaces"));

    let shifted = at.map(|at| Arc::new(ShiftedClock { at, resumed: OnceLock::new() }));
    let clock = shifted.clone().map_or(Arc::new(SystemClock) as Arc<dyn Clock>, |clock| clock);
    let keys = Keys::from_bytes(random_secret(&SystemEntropy).as_bytes()).map_err(failed)?;
    let token = keys.mint("try", "local", &[Role::Admin], TOKEN_LIFETIME, clock.now())?;

    let (sender, events) = unbounded_channel();
    let stop = guard.stop.clone();
    let run = move || {
        actix_web::rt::System::new().block_on(async {
            let serving = Box::pin(serve(&config, listener, keys, clock, &sender));
            if let Some(Err(error)) = stop.run_until_cancelled(serving).await {
                let _ = sender.send(NodeEvent::Stopped(with_causes(&error)));
            }
            // An actor that was never polled would start its timers while it is dropped, and panic.
            tokio::task::yield_now().await;
        });
    };
    let thread = std::thread::Builder::new().name("node".into()).stack_size(STACK_BYTES).spawn(run);
    guard.thread = Some(thread.map_err(system("cannot start a thread"))?);

    let resume_clock = Box::new(move || shifted.iter().for_each(|clock| clock.resume()));
    Ok(TemporaryNode { address, token, directory, events, resume_clock, guard: Box::new(guard) })
}

fn failed(error: impl ToString) -> RunError {
    RunError::Failed(error.to_string())
}

/// The node's settings. The environment may be that of a real node, so only its proxies and `[execution]` apply.
fn variables() -> Vec<(String, String)> {
    let own = SETTINGS.map(|(key, value)| (format!("{VARIABLE_PREFIX}{key}"), value.to_owned()));
    let execution = format!("{VARIABLE_PREFIX}EXECUTION__");
    let applies = |name: &str| name.starts_with(&execution) || name.to_ascii_lowercase().ends_with("_proxy");
    own.into_iter().chain(Config::variables().filter(|(name, _)| applies(name))).collect()
}

/// Runs the node until it fails or the future is dropped.
async fn serve(
    config: &Config,
    listener: TcpListener,
    keys: Keys,
    clock: Arc<dyn Clock>,
    events: &UnboundedSender<NodeEvent>,
) -> Result<(), RunError> {
    let node_config = config.node(NODE)?;
    let vault = Vault::parse(&random_secret(&SystemEntropy)).map_err(failed)?;
    let metrics = Metrics::new(NODE.0);
    let replica = Arc::<LocalReplica>::default();
    let (disk, _) = open_disk(config, node_config, None, &vault, &metrics)?;
    let credentials = Credentials { keys: &keys, vault, mail: None, is_temporary: true };
    let telemetry = Telemetry { metrics: &metrics, spans: &Spans::default() };
    let environment =
        build_environment(config, node_config, credentials, telemetry, disk, replica.clone(), None);

    let local = Local { cluster: config.cluster.clone(), node: NODE.0, disk: 1 };
    let address = Address { api: node_config.api.to_string(), peer: node_config.peer.to_string() };
    let dependencies = NodeDependencies {
        node: NODE,
        replica: replica.clone(),
        raft: Options::new(&config.cluster),
        disk: MemoryDisk::new().into(),
        transport: Arc::new(MemoryNetwork::new().connect(local, "itself")),
        formation: Formation::Together([(NODE.0, address)].into()),
        storage: Arc::new(MemoryStorage::new()),
        files: Arc::new(MemoryFiles::default()),
        log_runtime: None,
        lease: config.execution.lease,
        simulated_past: None,
        // The executors keep the system's clock, so output shows when it was written.
        environment: NodeEnvironment { clock, ..reporting(environment, events.clone()) },
    };
    let node = Node::start(dependencies).await?;
    let _server =
        escapement_http::serve(listener, node.service.clone(), keys, metrics, ServeOptions::default())?;

    let report_changes = async {
        let mut applied = replica.watch_applied();
        node.format_adopted().await;
        loop {
            if replica.read(|state| !state.workers().is_empty()) {
                let _ = events.send(NodeEvent::Changed);
            }
            // It cannot fail, because the machine has the sender.
            let _ = applied.changed().await;
        }
    };
    tokio::select! {
        reason = node.failed() => Err(RunError::Failed(reason)),
        never = report_changes => never,
    }
}

/// Stops the node and removes its directory when it is dropped.
struct Guard {
    directory: PathBuf,
    stop: CancellationToken,
    thread: Option<JoinHandle<()>>,
}

impl Drop for Guard {
    fn drop(&mut self) {
        // The thread drops the attempts, whose guardians then kill the programs, and waits for the fork server.
        self.stop.cancel();
        if let Some(thread) = self.thread.take() {
            // A panic has been printed.
            let _ = thread.join();
        }

        // A guardian may still be removing its part.
        if let Err(error) = remove_tree(&self.directory).or_else(|_| remove_tree(&self.directory)) {
            note(&format!("warning: cannot remove {}: {error}", self.directory.display()));
        }
    }
}

/// A wall clock that stands at a time, and later continues from it. A manual start is scheduled at the time of its command,
/// so this gives a run any scheduled time, and its timeouts and retries still count from its start.
struct ShiftedClock {
    at: Timestamp,
    /// The monotonic time at which it began to run.
    resumed: OnceLock<Duration>,
}

impl ShiftedClock {
    fn resume(&self) {
        self.resumed.get_or_init(|| self.monotonic());
    }
}

impl Clock for ShiftedClock {
    fn now(&self) -> Timestamp {
        let elapsed = self.resumed.get().map(|resumed| self.monotonic().saturating_sub(*resumed));
        let millis = i64::try_from(elapsed.unwrap_or_default().as_millis()).unwrap_or(i64::MAX);
        Timestamp(self.at.0.saturating_add(millis))
    }

    fn monotonic(&self) -> Duration {
        SystemClock.monotonic()
    }
}

/// Makes the executors send their attempts and output as events. The node stores no output.
fn reporting(environment: NodeEnvironment, events: UnboundedSender<NodeEvent>) -> NodeEnvironment {
    let create = environment.executors;
    let report = move |executor| -> Arc<dyn Executor> {
        Arc::new(ReportingExecutor { executor, events: events.clone() })
    };
    NodeEnvironment {
        executors: Box::new(move |projections, service| {
            let Executors { http, process, builtin } = create(projections, service)?;
            Ok(Executors { http: report(http), process: report(process), builtin })
        }),
        ..environment
    }
}

struct ReportingExecutor {
    executor: Arc<dyn Executor>,
    events: UnboundedSender<NodeEvent>,
}

impl Executor for ReportingExecutor {
    fn run(
        &self,
        order: AttemptOrder,
        _: Arc<dyn OutputSink>,
        cancel: CancellationToken,
    ) -> BoxFuture<'static, Finished> {
        let sink = Arc::new(EventSink {
            execution: order.execution,
            attempt: order.attempt,
            events: self.events.clone(),
        });
        // Sending fails only while the node is being stopped.
        let _ = self.events.send(NodeEvent::Started(order.execution));
        let running = self.executor.run(order, sink.clone(), cancel);

        Box::pin(async move {
            let finished = running.await;
            if matches!(finished.end, AttemptEnd::Failed(_) | AttemptEnd::TimedOut) {
                let _ = sink.events.send(NodeEvent::AttemptFailed(sink.execution, sink.attempt));
            }
            finished
        })
    }
}

/// The channel is unbounded, but each attempt's output has a limit.
struct EventSink {
    execution: ExecutionId,
    attempt: u32,
    events: UnboundedSender<NodeEvent>,
}

impl OutputSink for EventSink {
    fn write(&self, chunk: OutputChunk) {
        let _ = self.events.send(NodeEvent::Output(self.execution, self.attempt, chunk));
    }
}

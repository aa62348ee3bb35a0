//! `escapement agent run`: assembles an agent, and runs it on one thread until it is signalled to stop.

use std::fs::{File, TryLockError};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::agent::{AgentDependencies, LoanStore as _, Supervisors};
use escapement_actors::concurrency;
use escapement_actors::disk_space::DiskSpaceWatch;
use escapement_base::identifier::NodeId;
use escapement_client::connection::ConnectionOptions;
use escapement_client::failure::Failure;
use escapement_domain::hosts::AgentReport;
use escapement_executor::{
    Callbacks, EgressRule, HttpExecutor, LauncherCommand, ProcessExecutor, keep_files_private,
    raise_open_file_limit,
};
use escapement_node::clock::{SystemClock, SystemEntropy};
use escapement_telemetry::{LogFormat, start_logging};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::cluster::{HttpCluster, Nodes};
use super::disk::AgentDisk;
use super::joining::{KEY_FILE, join, load_key};
use super::journal::{PRIVATE, TRAVERSABLE, create_directory};
use super::kubernetes::{Api, JobSupervisors, KeySecret};
use super::options::{AgentConfig, RunOptions};
use super::reloading::{ConfigSource, Reloader};
use super::sampling::report_samples;
use super::settings::HostSettings;
use super::supervisors::DiskSupervisors;
use super::workspaces::{WORKSPACES, remove_or_warn, sweeping_workspaces};
use crate::loan_store::DiskLedger;
use crate::{allocator, service_manager};

/// How long a rejected agent waits for its killed attempts.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs an agent.
///
/// # Errors
/// [`Failure`] if it cannot start, or the cluster rejects it.
pub fn run(options: RunOptions, connection: &ConnectionOptions) -> Result<(), Failure> {
    let variables =
        std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let variables: Vec<_> = variables.collect();
    let connection = connection.clone();
    let source: ConfigSource = Box::new(move || options.clone().resolve(&connection, &variables));
    let config = source()?;

    allocator::configure();
    start_logging(LogFormat::Human, "info").map_err(|error| Failure::caused_by(&error))?;
    run_configured(config, Some(source))
}

/// Runs an agent for shell commands inside the process of the node at `address`, as the demo does. A failure is logged.
pub fn run_on_thread(address: SocketAddr, name: &str, data: PathBuf, join: Option<String>) {
    let connection = ConnectionOptions { address: Some(address.to_string()), ..ConnectionOptions::default() };
    let config = RunOptions::for_shell(name, data, join).resolve(&connection, &[]);
    let span = tracing::error_span!("agent", name);
    let spawned = std::thread::Builder::new().spawn(move || {
        let _entered = span.enter();
        if let Err(error) = config.and_then(|config| run_configured(config, None)) {
            tracing::warn!(%error, "the agent has stopped");
        }
    });
    if let Err(error) = spawned {
        tracing::warn!(%error, name, "cannot start the thread of an agent");
    }
}

/// Without a `source`, SIGHUP is left to the node whose process this is.
fn run_configured(config: AgentConfig, source: Option<ConfigSource>) -> Result<(), Failure> {
    let _lock = lock(&config.data, !config.users.is_empty())?;
    raise_open_file_limit();
    let runtime = escapement_client::runtime()?;
    let outcome = runtime.block_on(serve(config, source));
    // A name lookup may still hang.
    runtime.shutdown_background();
    outcome
}

/// Creates the data directory, and locks it for as long as the file is open. Supervisors do not inherit the lock.
fn lock(data: &Path, has_users: bool) -> Result<File, Failure> {
    let failure = |error| Failure::file("use the data directory", data, &error);
    std::fs::create_dir_all(data).map_err(failure)?;
    keep_files_private();
    let file = File::create(data.join("LOCK")).map_err(failure)?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            let message = format!("the data directory {} is in use by another process", data.display());
            return Err(Failure::stopped(message).advise("stop it, or give this agent another directory"));
        }
        Err(TryLockError::Error(error)) => return Err(failure(error)),
    }
    create_directory(data, if has_users { TRAVERSABLE } else { PRIVATE }).map_err(failure)?;
    Ok(file)
}

/// Finds now what would make every attempt fail, such as a user that does not exist.
pub(crate) fn check_settings(data: &Path, settings: &HostSettings) -> Result<(), Failure> {
    let (clock, work) = (Arc::new(SystemClock), data.join("check"));
    let programs = ProcessExecutor::new(
        settings.programs.clone(),
        work.clone(),
        LauncherCommand::default(),
        clock.clone(),
    );
    // It is reused if it stays.
    let _ = std::fs::remove_dir(work);
    programs.map_err(|error| Failure::caused_by(&error))?;
    settings.programs.warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
    let containers = &settings.programs.containers;
    if let Some(engine) =
        containers.engine.as_ref().filter(|engine| engine.is_absolute() && !engine.is_file())
    {
        return Err(Failure::stopped(format!("the container engine {} does not exist", engine.display())));
    }
    if settings.route.ca_file.is_some() {
        let callbacks = Callbacks::new(NodeId(0), "", clock.clone(), Arc::new(SystemEntropy));
        HttpExecutor::new(EgressRule::default(), &settings.route, callbacks, clock)
            .map_err(|error| Failure::caused_by(&error))?;
    }
    Ok(())
}

fn install(kind: SignalKind) -> Result<Signal, Failure> {
    signal(kind).map_err(|error| Failure::stopped(format!("cannot install signal handlers: {error}")))
}

/// Fires on SIGTERM or SIGINT.
fn stop_signal() -> Result<CancellationToken, Failure> {
    let (mut terminate, mut interrupt) =
        (install(SignalKind::terminate())?, install(SignalKind::interrupt())?);
    let stop = CancellationToken::new();
    let fire = stop.clone();
    concurrency::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        service_manager::notify_stopping(Duration::ZERO);
        tracing::info!("stopping; running jobs continue, and the next start reattaches to them");
        fire.cancel();
    });
    Ok(stop)
}

/// Joins if necessary, and finds the attempts of earlier starts.
async fn start(
    config: AgentConfig,
    source: Option<ConfigSource>,
) -> Result<(HttpCluster, Arc<dyn Supervisors>, watch::Receiver<AgentReport>), Failure> {
    let hangups = source.as_ref().map(|_| install(SignalKind::hangup())).transpose()?;
    let api = match config.kubernetes.clone() {
        Some(settings) => Some(Arc::new(Api::new(settings).await?)),
        None => None,
    };
    let key_secret = api.as_deref().and_then(KeySecret::of);
    if let Some(secret) = &key_secret {
        secret.restore(&config.data).await?;
    }
    let (key, token) = load_key(&config)?;
    let key = Arc::new(key);
    let data = config.data.clone();
    let nodes = Arc::new(Nodes::new(config.addresses.clone(), config.ca_file.as_deref(), &data)?);
    let settings = config.settings_for(&key.tenant);
    if api.is_none() {
        check_settings(&data, &settings)?;
        settings.programs.containers.sweep();
    }

    let report = config.report();
    let reloader = Reloader {
        started_with: config,
        key: key.clone(),
        nodes: nodes.clone(),
        settings: watch::Sender::new(settings),
        report: watch::Sender::new(report),
    };
    let settings = reloader.settings.subscribe();
    let report = reloader.report.subscribe();
    // A reload can correct the address at which the join keeps failing.
    if let Some((hangups, source)) = hangups.zip(source) {
        concurrency::spawn(reloader.run(hangups, source));
    }

    // Before the join, so that a cluster that is down does not fail the unit.
    service_manager::notify_ready();
    // The key is stored before the cluster learns its digest, and again once it is confirmed.
    for token in token.iter().map(Some).chain([None]) {
        if let Some(secret) = &key_secret {
            secret.store(&data).await?;
        }
        if let Some(token) = token {
            join(&nodes, &data, &key, token).await?;
        }
    }

    let cluster = HttpCluster { nodes, key };
    let failure = |error| Failure::file("open the journal in", &data, &error);
    let supervisors: Arc<dyn Supervisors> = match api.clone() {
        Some(api) => Arc::new(JobSupervisors::open(api, &data, &cluster.key, settings).await?),
        None => Arc::new(DiskSupervisors::open(&data, settings, cluster.input_source()).map_err(failure)?),
    };
    Ok((cluster, supervisors, report))
}

async fn serve(config: AgentConfig, source: Option<ConfigSource>) -> Result<(), Failure> {
    let (stop, data) = (stop_signal()?, config.data.clone());
    let key_secret = config.kubernetes.as_ref().and_then(|it| it.key_secret.clone());
    let Some(started) = stop.run_until_cancelled(start(config, source)).await else { return Ok(()) };
    let (cluster, supervisors, report) = started?;
    let ledger =
        DiskLedger::open(&data).map_err(|error| Failure::file("open the ledger in", &data, &error))?;
    let ledger = Arc::new(ledger);
    let name = cluster.key.name.clone();
    println!("Agent {name} (tenant {}) is running", cluster.key.tenant);
    concurrency::spawn(report_samples(cluster.clone(), data.clone()));
    let disk_space = DiskSpaceWatch::new(Arc::new(AgentDisk(data.clone())), Arc::new(SystemClock), None);
    let dependencies = AgentDependencies {
        cluster: sweeping_workspaces(Arc::new(cluster), &data, disk_space),
        supervisors: supervisors.clone(),
        ledger: ledger.clone(),
        clock: Arc::new(SystemClock),
        entropy: Arc::new(SystemEntropy),
        report,
    };
    let Err(reason) = escapement_actors::agent::run(dependencies, stop).await else { return Ok(()) };
    kill_attempts(&*supervisors).await;
    remove_or_warn(&data.join(WORKSPACES));
    // The cluster has written its loans off, so a later start must not run them.
    for (task, _) in ledger.load() {
        ledger.remove(task).map_err(|error| Failure::file("remove the loans in", &data, &error))?;
    }
    let file = data.join(KEY_FILE);
    let advice = match key_secret {
        Some(secret) => format!(
            "run only one replica. If the agent was revoked, delete {} and `{KEY_FILE}` in the Secret {secret}, end its attempts with `escapement execution cancel ID --force`, and pass a new join token",
            file.display()
        ),
        None => format!("to join again, delete {} and pass a new join token", file.display()),
    };
    Err(Failure::stopped(format!("the cluster rejects the agent `{name}`: {reason}")).advise(advice))
}

/// The cluster accepts no result from a rejected agent, and may start its attempts elsewhere.
async fn kill_attempts(supervisors: &dyn Supervisors) {
    supervisors.attempts().iter().for_each(|attempt| supervisors.kill(attempt.id));
    let ended = async {
        while supervisors.attempts().iter().any(|attempt| attempt.end.is_none()) {
            supervisors.changed().await;
        }
    };
    if tokio::time::timeout(KILL_TIMEOUT, ended).await.is_err() {
        tracing::warn!("some jobs have not ended yet, although they were killed");
    }
}

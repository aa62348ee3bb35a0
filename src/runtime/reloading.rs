//! Reloads the configuration on SIGHUP or on request.
//!
//! Invariants: a reload is all or nothing, and every changed key is reported as either applied or waiting for
//! a restart. Running attempts are never stopped by it.
//!
//! It first does everything that can fail, then swaps the `Reloadable` values. Changed slots and worker
//! capabilities are sent with the next lease renewal.

mod changes;
mod components;

use std::path::PathBuf;
use std::sync::{Arc, OnceLock, Weak};

use escapement_actors::concurrency;
use escapement_agent::HostSettings;
use escapement_domain::placement::configuration::Settings;
use escapement_http::ServerControl;
use escapement_node::assembly::Node;
use escapement_security::{DataKeys, Keys};
use escapement_service::context::cluster::ClusterError;
use escapement_service::context::ports::{Configuration, Reloaded};
use escapement_service::monitoring::notifications::Sender;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use self::changes::{ConfigChanges, LoadedConfig};
use self::components::Components;
use super::certificates::Certificates;
use super::environment::{find_warnings, warnings};
use super::modes;
use super::settings::record_settings;
use crate::config::{Config, NodeConfig};

const RESTART_WARNING: &str = "changed keys of the configuration need a restart";
const REFUSED_WARNING: &str =
    "the last reload of the configuration was rejected; see the node's log for the reason";

/// The configuration file of a node, and the configuration that is in effect.
pub(super) struct Reloader {
    node_config: NodeConfig,
    path: PathBuf,
    data_keys: Option<DataKeys>,
    sender: OnceLock<Sender>,
    /// Weak, because the service among them owns this reloader.
    components: OnceLock<Weak<Components>>,
    /// Locked for the whole of a reload.
    state: Mutex<State>,
    /// The warnings for the cluster's status, as of the start or the last reload.
    warnings: Mutex<Vec<String>>,
    settings: watch::Sender<Settings>,
}

struct State {
    loaded: LoadedConfig,
    needs_restart: Vec<String>,
    /// Whether programs may have been started as other users. It stays set, since they may outlive a reload
    /// that removes their users.
    has_users: bool,
}

fn has_users(config: &Config) -> bool {
    !config.execution.programs.users.is_node()
}

impl Reloader {
    pub(super) fn new(
        path: PathBuf,
        config: &Config,
        node_config: &NodeConfig,
        data_keys: Option<DataKeys>,
    ) -> Arc<Self> {
        let state = State {
            loaded: LoadedConfig::new(config.clone()),
            needs_restart: Vec::new(),
            has_users: has_users(config),
        };
        Arc::new(Self {
            node_config: node_config.clone(),
            path,
            data_keys,
            sender: OnceLock::new(),
            components: OnceLock::new(),
            state: Mutex::new(state),
            warnings: Mutex::new(find_warnings(config, node_config)),
            settings: watch::Sender::new(config.settings.clone()),
        })
    }

    /// Takes the node's messenger, which holds its mail server and its executors.
    pub(super) fn with_sender(self: Arc<Self>, sender: Sender) -> Arc<dyn Configuration> {
        self.sender.get_or_init(|| sender);
        self
    }

    /// Records the configuration in the event log and reloads it at each SIGHUP, for as long as the node
    /// runs.
    pub(super) fn follow(
        self: Arc<Self>,
        node: &Node,
        keys: Keys,
        server: ServerControl,
        certificates: Arc<Certificates>,
        host: watch::Sender<HostSettings>,
    ) {
        let Some(sender) = self.sender.get().cloned() else { return };
        let components = Arc::new(Components {
            node_config: self.node_config.clone(),
            service: node.service.clone(),
            dispatcher: node.dispatcher.clone(),
            data_keys: self.data_keys.clone(),
            sender,
            keys,
            server,
            certificates,
            host,
        });
        self.components.get_or_init(|| Arc::downgrade(&components));
        concurrency::spawn_local(record_settings(
            node.service.clone(),
            self.node_config.id,
            self.settings.subscribe(),
        ));
        let hangups = signal(SignalKind::hangup());
        concurrency::spawn_local(async move {
            let _components = components;
            match hangups {
                Ok(mut hangups) => {
                    while hangups.recv().await.is_some() {
                        // Off the actors' thread: a slow master key command must not cost the node its lease.
                        let reloader = self.clone();
                        let _ = Handle::current().spawn_blocking(move || reloader.reload()).await;
                    }
                }
                Err(error) => tracing::warn!(%error, "cannot handle SIGHUP: use `escapement config reload`"),
            }
            std::future::pending::<()>().await;
        });
    }

    /// Applies the file, and returns the keys that took effect.
    fn apply_file(&self, state: &mut State, components: &Components) -> Result<Vec<String>, String> {
        let found = LoadedConfig::new(Config::load(&self.path).map_err(|error| error.to_string())?);
        let mut changes = ConfigChanges::between(&state.loaded, &found, components.server.has_cors());
        if has_users(&changes.next.config) {
            // The executor checks that each user can reach the working directories.
            modes::set_traversable(&self.node_config.data, true);
        }
        components.apply(&mut changes, &found.config)?;
        state.has_users |= has_users(&changes.next.config);
        state.loaded = changes.next;
        state.needs_restart = changes.needs_restart.into_iter().collect();
        self.settings.send_replace(state.loaded.config.settings.clone());
        Ok(changes.applied.into_iter().collect())
    }
}

impl Configuration for Reloader {
    fn reload(&self) -> Result<Reloaded, ClusterError> {
        let components = self.components.get().and_then(Weak::upgrade).ok_or(ClusterError::InProgress)?;
        let mut state = self.state.lock();
        // First, and whatever the file says: systemd has just reset the mode.
        modes::set_traversable(&self.node_config.data, state.has_users);
        let applied = self.apply_file(&mut state, &components);
        modes::set_traversable(&self.node_config.data, state.has_users);

        let file = self.path.display().to_string();
        let needs_restart = state.needs_restart.clone();
        let mut found = warnings(&state.loaded.config, &self.node_config);
        if !needs_restart.is_empty() {
            let keys = needs_restart.join(", ");
            tracing::warn!(keys, "{RESTART_WARNING}");
            found.push(format!("{RESTART_WARNING}: {keys}"));
        }
        found.extend(applied.is_err().then(|| REFUSED_WARNING.to_owned()));
        *self.warnings.lock() = found;
        let taken_over = applied.map_err(|error| {
            tracing::warn!(file, error, "reload rejected: the previous configuration stays in effect");
            ClusterError::Refused { reason: format!("no changes were applied: {error}") }
        })?;
        tracing::info!(file, applied = taken_over.join(", "), "configuration reloaded");
        Ok(Reloaded { node: self.node_config.id, file, taken_over, needs_restart })
    }

    fn warnings(&self) -> Option<Vec<String>> {
        let mut warnings = self.warnings.lock().clone();
        warnings.extend(self.certificate_warning());
        if let Some(components) = self.components.get().and_then(Weak::upgrade) {
            warnings.extend(components.certificates.expiry_warnings());
        }
        Some(warnings)
    }

    fn reload_warnings(&self) -> Vec<String> {
        let mut warnings = self.warnings().unwrap_or_default();
        // The response has a field for those keys.
        warnings.retain(|warning| !warning.starts_with(RESTART_WARNING));
        warnings
    }

    fn certificate_warning(&self) -> Option<String> {
        self.components.get()?.upgrade()?.certificates.warning()
    }

    fn certificate_ends(&self) -> Vec<escapement_service::context::ports::CertificateEnd> {
        let components = self.components.get().and_then(Weak::upgrade);
        components.map(|components| components.certificates.ends()).unwrap_or_default()
    }
}

//! Applies an agent's configuration again on SIGHUP.
//!
//! Invariant: a configuration is applied whole or not at all. Running attempts keep the rules that they started with.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;

use escapement_client::failure::Failure;
use escapement_domain::hosts::AgentReport;
use escapement_security::agent_credentials::AgentKey;
use tokio::signal::unix::Signal;
use tokio::sync::watch;

use super::cluster::Nodes;
use super::journal::TRAVERSABLE;
use super::options::AgentConfig;
use super::run::check_settings;
use super::settings::HostSettings;

/// Reads the file, and merges it with the options of the start.
pub(crate) type ConfigSource = Box<dyn Fn() -> Result<AgentConfig, Failure> + Send>;

/// The parts of a running agent that follow its configuration.
pub(crate) struct Reloader {
    pub(crate) started_with: AgentConfig,
    pub(crate) key: Arc<AgentKey>,
    pub(crate) nodes: Arc<Nodes>,
    pub(crate) settings: watch::Sender<HostSettings>,
    pub(crate) report: watch::Sender<AgentReport>,
}

impl Reloader {
    pub(crate) async fn run(self, mut hangups: Signal, source: ConfigSource) {
        while hangups.recv().await.is_some() {
            match source().and_then(|config| self.apply(config)) {
                Ok(()) => tracing::info!("reloaded the configuration; running jobs keep their rules"),
                Err(error) => tracing::error!(%error, "cannot reload the configuration; nothing has changed"),
            }
        }
    }

    fn apply(&self, config: AgentConfig) -> Result<(), Failure> {
        if config.name.as_ref().is_some_and(|name| *name != self.key.name) {
            return Err(Failure::stopped(format!("name: this agent has joined as `{}`", self.key.name)));
        }
        if config.data != self.started_with.data {
            return Err(Failure::stopped("data: a change needs a restart"));
        }
        if config.kubernetes != self.started_with.kubernetes {
            return Err(Failure::stopped("[kubernetes]: a change needs a restart"));
        }

        let settings = config.settings_for(&self.key.tenant);
        let report = config.report();
        let nodes = Nodes::new(config.addresses, config.ca_file.as_deref(), &config.data)?;
        if config.kubernetes.is_none() {
            self.prepare_host(&settings)?;
        }

        self.nodes.replace(nodes);
        self.settings.send_replace(settings);
        self.report.send_replace(report);
        Ok(())
    }

    /// The first user needs a way through the data directory. It stays open after the last, whose jobs may still run.
    fn prepare_host(&self, settings: &HostSettings) -> Result<(), Failure> {
        let data = &self.started_with.data;
        let failure = |error| Failure::file("use the data directory", data, &error);
        let before = fs::metadata(data).map_err(failure)?.permissions();
        if !settings.programs.users.is_node() {
            fs::set_permissions(data, Permissions::from_mode(TRAVERSABLE)).map_err(failure)?;
        }

        let checked = check_settings(data, settings);
        if checked.is_err() {
            fs::set_permissions(data, before).map_err(failure)?;
        }
        checked
    }
}

//! Puts a reloaded configuration into effect in the parts of a node.
//!
//! Everything that can fail comes first, and nothing is changed until all of it has succeeded.

use std::sync::Arc;

use escapement_actors::dispatcher::Dispatcher;
use escapement_agent::HostSettings;
use escapement_http::ServerControl;
use escapement_security::{DataKeys, Keys, Vault};
use escapement_service::Service;
use escapement_service::monitoring::notifications::Sender;
use escapement_telemetry::change_level;
use tokio::sync::watch;

use super::changes::ConfigChanges;
use crate::config::{Config, MasterKeySource, NodeConfig};
use crate::runtime::certificates::Certificates;
use crate::runtime::environment::offers;
use crate::runtime::host::host_settings;

/// Keys for which the HTTP client of attempts is rebuilt.
const HTTP_CLIENT: [&str; 4] =
    ["execution.egress_allow", "execution.proxy", "execution.proxy_resolves", "execution.ca_file"];

/// The parts of a running node that a reload changes.
pub(super) struct Components {
    pub(super) node_config: NodeConfig,
    pub(super) service: Service,
    pub(super) dispatcher: Dispatcher,
    pub(super) data_keys: Option<DataKeys>,
    pub(super) sender: Sender,
    pub(super) keys: Keys,
    pub(super) server: ServerControl,
    pub(super) certificates: Arc<Certificates>,
    pub(super) host: watch::Sender<HostSettings>,
}

/// The configuration key under which a change of the master keys is reported.
fn master_key_name(config: &Config) -> &'static str {
    match config.master_key {
        Some(MasterKeySource::Command(_)) => "storage.master_key_command",
        _ => "storage.master_key_file",
    }
}

impl Components {
    /// Applies the changes, and adds the keys whose files have changed. `found` is the whole new
    /// configuration.
    pub(super) fn apply(&self, changes: &mut ConfigChanges, found: &Config) -> Result<(), String> {
        let next = &changes.next.config;
        let execution = &next.execution;
        let runner = self.sender.runner().ok_or("the node is still starting")?;
        let calls = changes.applies(&HTTP_CLIENT).then_some((&execution.egress, &execution.route));
        let rules =
            runner.prepare_rules(execution.programs.clone(), calls).map_err(|error| error.to_string())?;
        let mail = next.load_mail_server().map_err(|error| error.to_string())?;
        let tls = found.load_tls(&self.node_config).map_err(|error| format!("[tls]: {error}"))?;
        #[cfg(feature = "oidc")]
        let provider = next
            .oidc
            .as_ref()
            .map(crate::config::OidcConfig::load)
            .transpose()
            .map_err(|error| error.to_string())?;
        let master_key = master_key_name(next);
        // Keys that were moved to another source may be gone from the one that the node started with.
        let vault = if changes.needs_restart.contains(master_key) {
            Ok(None)
        } else {
            self.changed_master_keys(next)
        };
        let vault = vault.map_err(|error| format!("{master_key}: {error}"))?;
        // The last step that can fail, since it writes to the disk.
        match (vault, self.data_keys.as_ref().filter(|keys| keys.can_change_master_keys())) {
            (Some(vault), Some(data_keys)) => {
                let changed = data_keys.change_master_keys(&vault);
                changed.map_err(|error| format!("{master_key}: cannot re-encrypt data.key: {error}"))?;
                changes.applied.insert(master_key.into());
            }
            (Some(_), None) => drop(changes.needs_restart.insert(master_key.into())),
            (None, _) => {}
        }

        // The executors first, so that they accept what the leader grants for the new offers.
        rules.apply();
        self.service.cluster_service().set_process_rules(execution.programs.clone());
        self.dispatcher.reconfigure(execution.slots, offers(execution));
        self.host.send_replace(host_settings(execution));
        self.sender.set_mail_server(mail);
        self.keys.set_trusted(next.trusted.clone());
        self.server.trust_proxies(next.trusted_proxies.clone());
        self.server.allow_origins(next.cors_origins.clone());
        if changes.applies(&["limits.requests_per_second"]) {
            self.server.limit_requests(next.requests_per_second);
        }
        #[cfg(feature = "oidc")]
        if changes.applies(&["oidc.", "security.roles"]) {
            self.server.set_identity_provider(provider);
        }
        if changes.applies(&["telemetry.level"]) && !change_level(&next.telemetry.level) {
            tracing::warn!("cannot change the log level");
        }
        let peer_ca = tls.peers.map(|peers| peers.authorities_file());
        changes.applied.extend(self.certificates.refresh(peer_ca.as_deref()).into_iter().map(str::to_owned));
        Ok(())
    }

    /// Reads the master keys again from where the node got them at its start; `None` if they are the same.
    fn changed_master_keys(&self, config: &Config) -> Result<Option<Vault>, String> {
        let vault = config.load_vault().map_err(|error| error.to_string())?;
        let current = self.service.vault().key_ids();
        let found = vault.key_ids();
        if current == found {
            return Ok(None);
        }
        let usage = self.service.cluster_service().master_key_usage();
        for removed in current.iter().filter(|key| !found.contains(key)) {
            if let Some(counts) = usage.get(&Some(*removed)) {
                return Err(format!(
                    "master key {removed} was removed but is still needed for {counts}. Put it back below the new key, \
                     reload, and run `escapement cluster rotate-key`"
                ));
            }
            if let Some(shard) = self.service.shard_service().shard_using(*removed) {
                return Err(format!(
                    "master key {removed} was removed but shard `{shard}` still uses it. Finish the rotation there first"
                ));
            }
        }
        if let Some(first) = current.first().filter(|first| !found.contains(first)) {
            return Err(format!(
                "master key {first} was removed but still encrypts this node's data. Put it back below the new key and reload"
            ));
        }
        Ok(Some(vault))
    }
}

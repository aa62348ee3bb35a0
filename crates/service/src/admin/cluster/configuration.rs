//! Reloads a running node's configuration.

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::NodeId;
use escapement_boxed::boxed;
use escapement_domain::messages::command::Request;
use escapement_domain::placement::configuration::{NodeSettings, Settings};
use escapement_executor::ProcessRules;
use escapement_security::Permission;

use super::ClusterService;
use crate::context::caller::{Caller, node_caller};
use crate::context::cluster::ClusterError;
use crate::context::error::ServiceError;
use crate::context::ports::Reloaded;

impl<'a> ClusterService<'a> {
    /// Validates task definitions against these rules from now on.
    pub fn set_process_rules(self, rules: ProcessRules) {
        self.process_rules.set(rules);
    }

    /// Records a node's settings in the log, unless they are unchanged.
    ///
    /// # Errors
    /// [`ServiceError`]: the settings may or may not have been recorded.
    #[boxed('a)]
    pub async fn record_node_settings(self, node: NodeId, settings: Settings) -> Result<(), ServiceError> {
        if self.deps.replica.read(|state| state.settings_of(node) == Some(&settings)) {
            return Ok(());
        }
        let request = Request::TellSettings(NodeSettings { node, settings, since: Since });
        self.execute(&node_caller(node), Intent::Shared(request)).await?;
        Ok(())
    }

    /// Whether this node has a configuration file that it can reload.
    pub fn can_reload(self) -> bool {
        self.deps.configuration.is_some()
    }

    /// The warnings for the response to a reload.
    pub fn reload_warnings(self) -> Vec<String> {
        self.deps.configuration.iter().flat_map(|configuration| configuration.reload_warnings()).collect()
    }

    /// Reloads the configuration of this node. Blocks while it reads files or runs
    /// `storage.master_key_command`.
    ///
    /// # Errors
    /// [`ServiceError::Denied`]; [`ClusterError::Refused`] if the file is invalid or the node has none.
    pub fn reload_configuration(self, caller: &Caller) -> Result<Reloaded, ServiceError> {
        caller.may(Permission::ManageCluster)?;
        let Some(configuration) = &self.deps.configuration else {
            let reason = "there is nothing to reload: this node runs without a configuration file, or is a \
                          development node, which reads its file only when it starts"
                .into();
            return Err(ClusterError::Refused { reason }.into());
        };
        tracing::info!(by = caller.principal.subject, "reloading the configuration");
        Ok(configuration.reload()?)
    }
}

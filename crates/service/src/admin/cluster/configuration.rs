//! Reloads a running node's configuration.

use escapement_actors::intent::Intent;
use escapement_boxed::boxed;
use escapement_domain::base::identifier::NodeId;
use escapement_domain::base::timestamp::Timestamp;
use escapement_domain::encoding::codec::Since;
use escapement_domain::messages::command::Request;
use escapement_domain::placement::configuration::{NodeSettings, Settings};
use escapement_domain::state::CLUSTER_TENANT;
use escapement_executor::ProcessRules;
use escapement_security::{Permission, Principal};

use super::ClusterService;
use super::service::ClusterError;
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;

/// A node's configuration file.
pub trait Configuration: Send + Sync + 'static {
    /// Reloads the file and applies the settings that can change at run time. An invalid file changes
    /// nothing.
    ///
    /// # Errors
    /// [`ClusterError::Refused`], which lists every error.
    fn reload(&self) -> Result<Reloaded, ClusterError>;

    /// The warnings about the configuration that is in effect; `None` if those of the start still apply.
    fn warnings(&self) -> Option<Vec<String>> {
        None
    }

    /// The warnings for the response to a reload.
    fn reload_warnings(&self) -> Vec<String> {
        self.certificate_warning().into_iter().collect()
    }

    /// A warning about the TLS files that are in effect.
    fn certificate_warning(&self) -> Option<String> {
        None
    }

    /// When the certificates of this node expire. It reads no file.
    fn certificate_ends(&self) -> Vec<CertificateEnd> {
        Vec::new()
    }
}

/// The first expiry among the certificates in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateEnd {
    /// The configuration key that names the file.
    pub setting: &'static str,
    /// The file.
    pub file: String,
    /// When it expires.
    pub at: Timestamp,
}

/// The result of a reload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reloaded {
    /// The node that reloaded.
    pub node: NodeId,
    /// The file.
    pub file: String,
    /// The keys whose new values are now in effect.
    pub taken_over: Vec<String>,
    /// Changed keys that take effect only after a restart. A section is listed if no single key can be named.
    pub needs_restart: Vec<String>,
}

/// The caller of a node's own requests.
pub(crate) fn node_caller(node: NodeId) -> Caller {
    let subject = format!("node {node}");
    let principal = Principal { subject, tenant: CLUSTER_TENANT.into(), roles: Vec::new(), limits: None };
    Caller {
        principal,
        correlation_id: "configuration".into(),
        idempotency: None,
        consistency: Consistency::Local,
    }
}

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
        if self.deps.machine.read(|state| state.settings_of(node) == Some(&settings)) {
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

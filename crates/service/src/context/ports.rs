//! The ports to this node's configuration file and stores, and to the nodes that wait for callbacks.

use std::sync::Arc;

use escapement_actors::ports::{ArtifactKey, ArtifactStore};
use escapement_base::identifier::{ExecutionId, NodeId};
use escapement_base::timestamp::Timestamp;
use escapement_executor::{CallbackMessage, CallbackResponse, LeaseToken};
use escapement_history::output::CapturedOutput;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};

use crate::Service;
use crate::context::cluster::ClusterError;
use crate::context::error::ServiceError;
use crate::context::reservations::ClusterReservations;

/// A node's configuration file.
pub trait Configuration: Send + Sync + 'static {
    /// Reloads the file and applies the settings that can change at run time. An invalid file changes
    /// nothing.
    ///
    /// # Errors
    /// [`ClusterError::Refused`], which lists every error.
    fn reload(&self) -> Result<Reloaded, ClusterError>;

    /// The warnings about the configuration that is in effect; `None` if those of the start still apply.
    fn warnings(&self) -> Option<Vec<String>>;

    /// The warnings for the response to a reload.
    fn reload_warnings(&self) -> Vec<String>;

    /// A warning about the TLS files that are in effect.
    fn certificate_warning(&self) -> Option<String>;

    /// When the certificates of this node expire. It reads no file.
    fn certificate_ends(&self) -> Vec<CertificateEnd>;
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

/// Routes callbacks to the node that waits for the attempt.
pub trait CallbackRouter: Send + Sync + 'static {
    /// Forwards a callback to the node named in the token. Returns that node's result and applied index, or
    /// `None` if it does not respond.
    fn say(
        &self,
        execution: ExecutionId,
        token: LeaseToken,
        report_body: CallbackMessage,
    ) -> BoxFuture<'static, Option<(CallbackResponse, u64)>>;

    /// Whether a token was ever valid for an attempt of this execution, as far as this node can verify
    /// locally.
    fn was_good(&self, execution: ExecutionId, token: LeaseToken) -> bool;
}

/// What a node needs to serve agents.
pub struct GatewayDependencies {
    /// This node.
    pub node: NodeId,
    /// Stores uploaded output.
    pub output: Arc<CapturedOutput>,
    /// Stores uploaded artifacts. Without it, an attempt that keeps files fails.
    pub artifacts: Option<Arc<dyn ArtifactStore>>,
    /// The quota that uploads for parameters have reserved.
    pub reservations: Arc<dyn ClusterReservations>,
}

/// A file that a node is to fetch from another.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct FileCopy {
    /// Its attempt.
    pub key: ArtifactKey,
    /// The node that has it.
    pub source: NodeId,
    /// The file on that node.
    pub from: StoredFile,
    /// The file on the node that fetches it.
    pub to: StoredFile,
}

/// A file of an attempt, as one node stores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoredFile {
    /// The output under this id, of the attempt with this number.
    Output(ExecutionId, u32),
    /// The artifacts, with their total size.
    Artifacts(ArtifactKey, u64),
}

impl Service {
    /// The stores of this node, once it serves agents.
    pub(crate) fn stores(&self) -> Result<&GatewayDependencies, ServiceError> {
        let unprepared = || ServiceError::Unprepared { reason: "this node does not serve agents".into() };
        self.stores.get().ok_or_else(unprepared)
    }
}

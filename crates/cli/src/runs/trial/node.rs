//! The temporary node, as `try` sees it.
//!
//! Requests go through the API. Output and changes arrive as events, because the API reports the end of an execution only
//! by polling.

use std::net::SocketAddr;
use std::path::PathBuf;

use escapement_actors::ports::OutputChunk;
use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::Timestamp;
use escapement_client::client::Client;
use escapement_client::connection::{Connection, parse_address};
use escapement_client::failure::Failure;
use tokio::sync::mpsc::UnboundedReceiver;

/// Starts a node. If a time is given, its clock shows that time until it is resumed.
pub type StartNode = fn(Option<Timestamp>) -> Result<TemporaryNode, Failure>;

/// A node that runs until this is dropped.
pub struct TemporaryNode {
    pub address: SocketAddr,
    /// An administrator's token.
    pub token: String,
    /// A private directory that is removed with the node.
    pub directory: PathBuf,
    pub events: UnboundedReceiver<NodeEvent>,
    pub resume_clock: Box<dyn Fn()>,
    /// Dropping it kills the node's programs, stops the node and removes its directory.
    pub guard: Box<dyn Send>,
}

/// What a temporary node reports.
pub enum NodeEvent {
    /// Its state has changed. The first one means that it is ready.
    Changed,
    /// An attempt of this execution has started.
    Started(ExecutionId),
    /// The attempt with this number wrote a line.
    Output(ExecutionId, u32, OutputChunk),
    /// The attempt with this number has failed. The state may not show that yet.
    AttemptFailed(ExecutionId, u32),
    /// The node has stopped for this reason.
    Stopped(String),
}

impl TemporaryNode {
    pub(super) fn client(&self) -> Result<Client, Failure> {
        let address = parse_address(&self.address.to_string())?;
        Client::new(&Connection { address, token: Some(self.token.clone()), ca_file: None, read_only: false })
    }

    pub(super) async fn ready(&mut self) -> Result<(), Failure> {
        match self.next_event().await {
            NodeEvent::Stopped(reason) => Err(stopped(&reason)),
            _ => Ok(()),
        }
    }

    pub(super) async fn next_event(&mut self) -> NodeEvent {
        self.events.recv().await.unwrap_or_else(|| NodeEvent::Stopped("its thread has ended".into()))
    }
}

pub(super) fn stopped(reason: &str) -> Failure {
    Failure::stopped(format!("the temporary node failed: {reason}"))
}

//! Routes a target's callback to the node that runs its attempt.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use escapement_base::identifier::{ExecutionId, NodeId};
use escapement_executor::{CallbackMessage, CallbackResponse, Callbacks, LeaseToken};
use escapement_raft::Transport;
use escapement_service::context::ports::CallbackRouter;
use futures::future::BoxFuture;

use super::peer::{PeerRequest, Reply};

/// Timeout for forwarding a callback to another node.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(5);

/// Handles callbacks for attempts on any node.
pub(crate) struct NodeCallbacks {
    node: NodeId,
    own: Callbacks,
    transport: Arc<dyn Transport>,
}

impl NodeCallbacks {
    /// Handles callbacks for local attempts here, and forwards the others through `transport`.
    pub(crate) fn new(node: NodeId, own: Callbacks, transport: Arc<dyn Transport>) -> Self {
        Self { node, own, transport }
    }
}

impl CallbackRouter for NodeCallbacks {
    fn was_good(&self, execution: ExecutionId, token: LeaseToken) -> bool {
        self.own.was_issued(execution, token)
    }

    fn say(
        &self,
        execution: ExecutionId,
        token: LeaseToken,
        callback: CallbackMessage,
    ) -> BoxFuture<'static, Option<(CallbackResponse, u64)>> {
        if token.node == self.node {
            let response = self.own.handle_callback(execution, token, callback);
            return Box::pin(async move { Some((response, 0)) });
        }
        let transport = self.transport.clone();
        Box::pin(async move {
            let request = PeerRequest::Callback { execution, token, message: callback };
            let reply = transport.request(token.node.0, Bytes::from(request.encode()), FORWARD_TIMEOUT).await;
            match Reply::decode(&reply.ok()?).ok() {
                Some(Reply::Callback { response, applied }) => Some((response, applied)),
                _ => None,
            }
        })
    }
}

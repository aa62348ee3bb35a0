//! Sends requests to the current leader, and retries with the same command id until it gets a response or
//! times out.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use escapement_actors::intent::{
    AgentBatch, AgentBatchReply, Heartbeat, HeartbeatResponse, Renewal, Renewed, Submission, SubmitError,
};
use escapement_actors::ports::{Clock, Leader, Leadership};
use escapement_base::codec::Since;
use escapement_base::identifier::NodeId;
use escapement_domain::messages::command::Report;
use escapement_domain::messages::response::CommandResponse;
use escapement_raft::limits::APPLICATION_BYTES_MAX;
use escapement_raft::{Transport, TransportError};
use futures::future::BoxFuture;
use tokio::sync::watch;

use super::log::check_size;
use super::peer::{PeerRequest, Reply};
use super::removal::Removal;
use crate::divergence::DivergenceDetector;

/// How long a request keeps trying to reach a leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for a renewal. The lease would have expired before a later response.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay between retries.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Routes requests to the leader.
#[derive(Clone)]
pub struct LeaderFinder {
    node: NodeId,
    local: Arc<OnceLock<Arc<dyn Leader>>>,
    transport: Arc<dyn Transport>,
    leadership: watch::Receiver<Leadership>,
    clock: Arc<dyn Clock>,
    divergence: DivergenceDetector,
    removal: Removal,
}

impl LeaderFinder {
    pub(crate) fn new(
        node: NodeId,
        transport: Arc<dyn Transport>,
        leadership: watch::Receiver<Leadership>,
        clock: Arc<dyn Clock>,
        divergence: DivergenceDetector,
        removal: Removal,
    ) -> Self {
        Self { node, local: Arc::default(), transport, leadership, clock, divergence, removal }
    }

    /// Sets the handler to use while this node leads. Call it once.
    pub(crate) fn set_local(&self, local: Arc<dyn Leader>) {
        let set = self.local.set(local);
        debug_assert!(set.is_ok(), "the local leader is set only once");
    }

    /// Sends a request to the current leader, retrying until it responds or the timeout expires.
    async fn send<A: Clone, T>(
        mut self,
        payload: A,
        to_request: impl Fn(A) -> PeerRequest,
        timeout: Duration,
        here: impl Fn(&dyn Leader, A) -> BoxFuture<'static, Result<T, SubmitError>>,
        read: impl Fn(Reply) -> Option<Result<T, SubmitError>>,
    ) -> Result<T, SubmitError> {
        let deadline = self.clock.monotonic() + timeout;
        let mut may_be_committed = false;
        loop {
            let left = deadline.saturating_sub(self.clock.monotonic());
            let now = *self.leadership.borrow_and_update();
            let response = match (now.leader, self.local.get()) {
                _ if left.is_zero() => None,
                (Some(leader), Some(own)) if leader == self.node => Some(here(&**own, payload.clone()).await),
                (Some(leader), _) if leader != self.node => {
                    let bytes = Bytes::from(to_request(payload.clone()).encode());
                    Some(self.send_to_peer(leader, bytes, left, &read).await)
                }
                _ => None,
            };
            if matches!(response, Some(Err(SubmitError::NotMember { .. }))) {
                self.removal.set(true);
            }
            match response {
                Some(Err(SubmitError::NotLeader { .. })) | None => {}
                Some(Err(SubmitError::Unknown)) => may_be_committed = true,
                // A rejection now does not prove that an earlier try was not committed.
                Some(Err(_)) if may_be_committed => {}
                Some(response) => return response,
            }
            // Retry at once on a leadership change, and otherwise after a short delay.
            let changed = tokio::time::timeout(RETRY_DELAY, self.leadership.changed()).await;
            let ended = matches!(changed, Ok(Err(_)));
            if ended || self.clock.monotonic() >= deadline {
                return Err(match (may_be_committed, ended) {
                    (true, _) => SubmitError::Unknown,
                    (false, true) => SubmitError::Stopped { reason: "the Raft log has stopped".into() },
                    (false, false) => SubmitError::NotLeader { leader: None },
                });
            }
        }
    }

    async fn send_to_peer<T>(
        &self,
        leader: NodeId,
        bytes: Bytes,
        left: Duration,
        read: &impl Fn(Reply) -> Option<Result<T, SubmitError>>,
    ) -> Result<T, SubmitError> {
        // The leader's refusal would look like a lost response, and be retried.
        check_size(&bytes, APPLICATION_BYTES_MAX)?;
        match self.transport.request(leader.0, bytes, left).await {
            Ok(reply) => Reply::decode(&reply).ok().and_then(read).unwrap_or(Err(SubmitError::Unknown)),
            Err(TransportError::Busy { .. }) => Err(SubmitError::Busy),
            Err(TransportError::Unreachable { .. } | TransportError::Refused { .. }) => {
                Err(SubmitError::NotLeader { leader: None })
            }
            Err(
                TransportError::Timeout { .. }
                | TransportError::Interrupted { .. }
                | TransportError::Remote { .. },
            ) => Err(SubmitError::Unknown),
            Err(error @ TransportError::TooLarge { .. }) => {
                Err(SubmitError::Stopped { reason: error.to_string().into() })
            }
        }
    }
}

impl Leader for LeaderFinder {
    fn submit(&self, submission: Submission) -> BoxFuture<'static, Result<CommandResponse, SubmitError>> {
        let to_request = |submission| PeerRequest::Submit(Box::new(submission));
        let local = |leader: &dyn Leader, submission| leader.submit(submission);
        Box::pin(self.clone().send(submission, to_request, REQUEST_TIMEOUT, local, response_of))
    }

    fn report(&self, report: Report) -> BoxFuture<'static, Result<CommandResponse, SubmitError>> {
        let local = |leader: &dyn Leader, report| leader.report(report);
        Box::pin(self.clone().send(report, PeerRequest::Report, REQUEST_TIMEOUT, local, response_of))
    }

    fn renew(&self, renewal: Renewal) -> BoxFuture<'static, Result<Renewed, SubmitError>> {
        let evidence = self.divergence.evidence();
        let to_request = move |renewal| PeerRequest::Renew { renewal, heads: evidence.clone() };
        let divergence = self.divergence.clone();
        let local = |leader: &dyn Leader, renewal| leader.renew(renewal);
        let read = move |reply| match reply {
            Reply::Renewed(renewed) => Some(renewed),
            Reply::Diverged(found) => {
                divergence.report_mismatch(found);
                None
            }
            _ => None,
        };
        let renewed = self.clone().send(renewal, to_request, RENEWAL_TIMEOUT, local, read);
        let removal = self.removal.clone();
        // Only members get a response, so the removal was not committed or the node was added again.
        Box::pin(async move { renewed.await.inspect(|_| removal.set(false)) })
    }

    fn heartbeat(&self, heartbeat: Heartbeat) -> BoxFuture<'static, Result<HeartbeatResponse, SubmitError>> {
        let local = |leader: &dyn Leader, heartbeat| leader.heartbeat(heartbeat);
        let read = |reply| match reply {
            Reply::Heartbeat(response) => Some(response),
            _ => None,
        };
        Box::pin(self.clone().send(heartbeat, PeerRequest::Heartbeat, RENEWAL_TIMEOUT, local, read))
    }

    fn sync_agents(&self, batch: AgentBatch) -> BoxFuture<'static, Result<AgentBatchReply, SubmitError>> {
        let to_request = |batch| PeerRequest::Agents { batch, since: Since };
        let local = |leader: &dyn Leader, batch| leader.sync_agents(batch);
        let read = |reply| match reply {
            Reply::Agents { reply, .. } => Some(reply),
            _ => None,
        };
        Box::pin(self.clone().send(batch, to_request, RENEWAL_TIMEOUT, local, read))
    }
}

fn response_of(reply: Reply) -> Option<Result<CommandResponse, SubmitError>> {
    match reply {
        Reply::Answer(response) => Some(response),
        _ => None,
    }
}

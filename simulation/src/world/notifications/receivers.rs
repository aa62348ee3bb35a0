//! The simulated receivers of messages: chats, pagers and mailboxes. They record every delivery attempt.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::ports::Clock;
use escapement_base::identifier::NodeId;
use escapement_service::monitoring::notifications::{Channel, DeliveryFailure, Message, Messenger, Retry};
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use crate::notifications::{NotificationEvidence, Receipt, Response};
use crate::world::context::SimContext;

/// The maximum response time of a receiver, in ms.
const RESPONSE_MS_MAX: u64 = 80;
/// How long a sender waits for a response, in ms.
const TIMEOUT_MS: u64 = 3_000;
/// The delay that a throttling receiver requests.
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// All receivers of a run. Clones share them.
#[derive(Clone, Default)]
pub(in crate::world) struct Receivers {
    /// The responses of the receivers that are not healthy.
    faults: Arc<Mutex<BTreeMap<&'static str, Response>>>,
    pub(super) evidence: Arc<Mutex<NotificationEvidence>>,
}

impl Receivers {
    /// The messenger through which a node reaches the receivers.
    pub(in crate::world) fn called_by(
        &self,
        node: NodeId,
        context: &SimContext,
        clock: Arc<dyn Clock>,
    ) -> Arc<dyn Messenger> {
        Arc::new(SimMessenger { receivers: self.clone(), node, context: context.clone(), clock })
    }

    /// The same receivers, with a separate record of what they receive.
    pub(in crate::world) fn for_another_cluster(&self) -> Self {
        Self { faults: self.faults.clone(), evidence: Arc::default() }
    }

    /// Sets how a receiver responds from now on.
    pub(super) fn set(&self, name: &'static str, response: Response) {
        self.faults.lock().insert(name, response);
    }

    pub(super) fn repair_all(&self) {
        self.faults.lock().clear();
    }

    pub(in crate::world) fn take(&self) -> NotificationEvidence {
        std::mem::take(&mut *self.evidence.lock())
    }
}

/// The messenger of one node.
struct SimMessenger {
    receivers: Receivers,
    node: NodeId,
    context: SimContext,
    clock: Arc<dyn Clock>,
}

/// The receiver that a channel reaches. A mail to several recipients at once gets a name that no receiver has.
fn receiver_name(channel: Channel) -> String {
    match channel {
        Channel::Slack { url } => url.rsplit('/').next().unwrap_or_default().to_owned(),
        Channel::Pagerduty { routing_key, .. } => routing_key,
        Channel::Email { to } => to.iter().filter_map(|address| address.split('@').next()).collect(),
        other => other.sort().to_owned(),
    }
}

impl Messenger for SimMessenger {
    fn attempt(&self, channel: Channel, message: Message) -> BoxFuture<'static, Result<(), DeliveryFailure>> {
        let destination = receiver_name(channel);
        let response = self.receivers.faults.lock().get(&*destination).copied().unwrap_or_default();
        let (node, at, sender_clock) = (self.node, self.context.now(), self.clock.now());
        let receipt = Receipt { destination, node, at, sender_clock, message, response };
        self.context.note(&[40, node.0, receipt.message.count, response as u64], || {
            let Receipt { destination, message: Message { id, phase, .. }, .. } = &receipt;
            let keys: Vec<&str> =
                receipt.subjects().filter_map(|subject| Some(&*subject.incident.as_ref()?.key)).collect();
            format!("node {node} sends {id} to {destination} ({response:?}): {phase:?} {keys:?}")
        });
        self.receivers.evidence.lock().receipts.push(receipt);
        let quick = self.context.draw(|rng| rng.between(1, RESPONSE_MS_MAX));
        let failure = |error: &str, retry| Err(DeliveryFailure::new(error, retry));
        let (takes_ms, result) = match response {
            Response::Accepted => (quick, Ok(())),
            Response::Failed => (quick, failure("status 503", Retry::WithBackoff)),
            Response::Throttled => (quick, failure("status 429", Retry::After(RETRY_AFTER))),
            Response::Hung | Response::Lost => (TIMEOUT_MS, failure("timed out", Retry::WithBackoff)),
            Response::Refused => (quick, failure("status 410", Retry::Never)),
        };
        tokio::time::sleep(Duration::from_millis(takes_ms)).map(|()| result).boxed()
    }
}

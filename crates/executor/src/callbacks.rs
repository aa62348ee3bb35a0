//! Tracks this node's HTTP attempts that complete by callback.
//!
//! Any node can forward a callback to the waiting node, using the [`LeaseToken`] that comes with it. The
//! attempt stays on its node: the callback ends the executor's wait, and the outcome is then handled like any
//! other.
//!
//! Invariants: a token is valid for one attempt of one execution, and only while that attempt runs. At most
//! one callback ends an attempt, and that callback may be repeated. Finished attempts are remembered for a
//! while, to distinguish a late callback from a guessed token. Does not contain: log or network access.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::ports::{AttemptEnd, AttemptFailure, AttemptOrder, Clock, Entropy, Finished};
use escapement_base::codec::{self, Since};
use escapement_base::identifier::{ExecutionId, NodeId, TaskId};
use escapement_base::timestamp::Span;
use escapement_domain::executions::artifact::Artifact;
use escapement_domain::executions::failure::Failure;
use escapement_domain::messages::command::AttemptOutcome;
use escapement_domain::tasks::sealed::Sealed;
use hmac::{Hmac, KeyInit as _};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use tokio::sync::oneshot;

use super::lease_token::{LeaseToken, Secrets};
use super::mask::Mask;

/// Maximum number of finished attempts to remember, about 200 bytes each.
const FINISHED_MAX: usize = 10_000;

/// A target's callback about its attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CallbackMessage {
    /// A heartbeat.
    Alive,
    /// The attempt finished with this outcome.
    Ended(AttemptOutcome),
    /// A heartbeat with a progress message. Only the node that runs the attempt knows which values to mask in
    /// it.
    Progress {
        /// The message as the target sent it.
        message: String,
        /// The format version that added this variant.
        since: Since<15>,
    },
    /// The attempt finished, and the node that received the callback has stored its files.
    Delivered {
        /// The digest of the outcome that the target reported, by which a repetition is recognised.
        reported: [u8; 32],
        /// The outcome after its test reports were applied.
        outcome: AttemptOutcome,
        /// The files.
        artifacts: Vec<Artifact>,
        /// The format version that added this variant.
        since: Since<23>,
    },
}

impl CallbackMessage {
    /// Creates [`Self::Delivered`].
    #[must_use]
    pub fn delivered(reported: &AttemptOutcome, outcome: AttemptOutcome, artifacts: Vec<Artifact>) -> Self {
        Self::Delivered { reported: digest(reported), outcome, artifacts, since: Since }
    }

    /// The digest of the reported outcome and the attempt's end, unless the attempt goes on.
    fn into_end(self) -> Option<([u8; 32], Finished)> {
        match self {
            Self::Alive | Self::Progress { .. } => None,
            Self::Ended(outcome) => Some((digest(&outcome), end_of(outcome).into())),
            Self::Delivered { reported, outcome, artifacts, .. } => {
                Some((reported, Finished { artifacts, ..end_of(outcome).into() }))
            }
        }
    }
}

/// The attempt's status, returned to the target and to the node that received the callback.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallbackStatus {
    /// The name of the tenant.
    pub tenant: Arc<str>,
    /// The task.
    pub task: TaskId,
    /// Time left until the attempt times out.
    pub holds: Span,
    /// Whether the target should stop the attempt.
    pub cancel: bool,
}

/// The result of handling a callback.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CallbackResponse {
    /// The attempt is running, or this repeats the callback that ended it.
    Told(CallbackStatus),
    /// The token was valid, but its attempt has ended.
    TooLate {
        /// The name of the tenant.
        tenant: Arc<str>,
        /// The task.
        task: TaskId,
    },
    /// The token is unknown to this node.
    Unknown,
    /// The attempt is running, and its progress message can be stored.
    Progress {
        /// The state of the attempt.
        told: CallbackStatus,
        /// The message with the attempt's secrets masked.
        message: String,
        /// The format version that added this variant.
        since: Since<15>,
    },
}

type AttemptKey = (ExecutionId, u64);

/// An attempt that completes by callback.
struct PendingAttempt {
    secret: u128,
    tenant: Arc<str>,
    task: TaskId,
    /// The attempt's deadline, on the monotonic clock.
    until: Duration,
    /// The heartbeat timeout.
    heartbeat_timeout: Option<Duration>,
    /// When the target last made contact, on the monotonic clock.
    last_contact: Duration,
    /// Whether the target has sent any callback.
    has_called_back: bool,
    stopping: bool,
    stage: CallbackStage,
    /// Masks progress messages. Cleared when the attempt ends, since this record is kept longer.
    mask: Mask,
}

/// The state of an attempt.
enum CallbackStage {
    Waiting(oneshot::Sender<Finished>),
    /// The target reported an outcome with this digest.
    Reported([u8; 32]),
    /// The attempt ended without a callback.
    Finished,
}

impl PendingAttempt {
    /// When the attempt times out unless another callback arrives.
    fn expires_at(&self) -> Duration {
        self.heartbeat_timeout
            .map_or(self.until, |heartbeat_timeout| self.until.min(self.last_contact + heartbeat_timeout))
    }

    /// Applies a callback received at `now`. Returns whether it was accepted.
    fn accept(&mut self, callback: CallbackMessage, now: Duration) -> bool {
        match (&self.stage, callback.into_end()) {
            (CallbackStage::Waiting(_), None) => {}
            (CallbackStage::Waiting(_), Some((reported, finished))) => {
                let reported = CallbackStage::Reported(reported);
                let CallbackStage::Waiting(end) = std::mem::replace(&mut self.stage, reported) else {
                    return false;
                };
                // The waiting task may just have been aborted.
                if end.send(finished).is_err() {
                    self.stage = CallbackStage::Finished;
                    return false;
                }
            }
            (CallbackStage::Reported(first), Some((reported, _))) => return *first == reported,
            (CallbackStage::Reported(_), None) | (CallbackStage::Finished, _) => return false,
        }
        self.last_contact = now;
        self.has_called_back = true;
        true
    }
}

/// The attempts of a node, by execution and fencing token.
#[derive(Default)]
struct Attempts {
    known: BTreeMap<AttemptKey, PendingAttempt>,
    /// Finished attempts, oldest first.
    finished: VecDeque<AttemptKey>,
}

impl Attempts {
    fn end(&mut self, key: AttemptKey) {
        let Some(ended) = self.known.get_mut(&key) else { return };
        if matches!(ended.stage, CallbackStage::Waiting(_)) {
            ended.stage = CallbackStage::Finished;
        }
        ended.mask = Mask::default();
        self.finished.push_back(key);
        if self.finished.len() > FINISHED_MAX
            && let Some(oldest) = self.finished.pop_front()
        {
            self.known.remove(&oldest);
        }
    }
}

/// This node's attempts that complete by callback. Cloning is cheap.
#[derive(Clone)]
pub struct Callbacks {
    node: NodeId,
    public_url: Arc<str>,
    clock: Arc<dyn Clock>,
    secrets: Secrets,
    attempts: Arc<Mutex<Attempts>>,
}

impl fmt::Debug for Callbacks {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Callbacks").field("node", &self.node).finish_non_exhaustive()
    }
}

impl Callbacks {
    /// Creates an empty registry. Targets reach this node, or any other, at `public_url`. Token secrets are
    /// drawn from `entropy` unless [`with_shared_secret`](Self::with_shared_secret) is called.
    #[must_use]
    pub fn new(node: NodeId, public_url: &str, clock: Arc<dyn Clock>, entropy: Arc<dyn Entropy>) -> Self {
        let public_url = public_url.trim_end_matches('/').into();
        Self { node, public_url, clock, secrets: Secrets::Random(entropy), attempts: Arc::default() }
    }

    /// Derives token secrets from a secret that all nodes share.
    #[must_use]
    pub fn with_shared_secret(self, shared: &[u8; 32]) -> Self {
        match Hmac::new_from_slice(shared) {
            Ok(root) => Self { secrets: Secrets::Derived(root), ..self },
            // HMAC accepts keys of any length.
            Err(_) => self,
        }
    }

    /// Whether any node issued this token for an attempt of the execution. This can be verified only if the
    /// nodes share a secret.
    #[must_use]
    pub fn was_issued(&self, execution: ExecutionId, token: LeaseToken) -> bool {
        self.secrets.made(execution, token)
    }

    /// Handles a callback from a target.
    #[must_use]
    pub fn handle_callback(
        &self,
        execution: ExecutionId,
        token: LeaseToken,
        callback: CallbackMessage,
    ) -> CallbackResponse {
        let mut attempts = self.attempts.lock();
        let known = attempts.known.get_mut(&(execution, token.fencing));
        let matches_token =
            |found: &&mut PendingAttempt| token.node == self.node && found.secret == token.secret;
        let Some(found) = known.filter(matches_token) else { return CallbackResponse::Unknown };
        let now = self.clock.monotonic();
        let tenant = found.tenant.clone();
        let task = found.task;
        let message = match &callback {
            CallbackMessage::Progress { message, .. } => Some(found.mask.text(message.clone())),
            _ => None,
        };
        if !found.accept(callback, now) {
            return CallbackResponse::TooLate { tenant, task };
        }
        let holds = found.expires_at().saturating_sub(now).as_millis();
        let holds = Span(u64::try_from(holds).unwrap_or(u64::MAX));
        let status = CallbackStatus { tenant, task, holds, cancel: found.stopping };
        match message {
            Some(message) => CallbackResponse::Progress { told: status, message, since: Since },
            None => CallbackResponse::Told(status),
        }
    }

    /// Registers an attempt and starts waiting for its callbacks.
    pub(crate) fn expect(
        &self,
        order: &AttemptOrder,
        heartbeat_timeout: Option<Span>,
    ) -> (CallbackGuard, oneshot::Receiver<Finished>) {
        let (end, ended) = oneshot::channel();
        let now = self.clock.monotonic();
        let token = self.secrets.token(self.node, order.execution, order.fencing_token);
        let awaited = PendingAttempt {
            secret: token.secret,
            tenant: order.tenant.as_str().into(),
            task: order.task,
            until: now + Duration::from(order.timeout),
            heartbeat_timeout: heartbeat_timeout.map(Into::into),
            last_contact: now,
            has_called_back: false,
            stopping: false,
            stage: CallbackStage::Waiting(end),
            mask: Mask::default(),
        };
        self.attempts.lock().known.insert((order.execution, order.fencing_token), awaited);
        (CallbackGuard { callbacks: self.clone(), execution: order.execution, token }, ended)
    }
}

/// Guard for an attempt that completes by callback. Dropping it ends the attempt.
pub(crate) struct CallbackGuard {
    callbacks: Callbacks,
    execution: ExecutionId,
    token: LeaseToken,
}

impl CallbackGuard {
    /// The token that the target sends with its callbacks.
    pub(crate) fn token(&self) -> LeaseToken {
        self.token
    }

    /// The callback URL.
    pub(crate) fn url(&self) -> String {
        format!("{}/api/executions/{}", self.callbacks.public_url, self.execution)
    }

    /// Masks the attempt's secrets in the target's progress messages.
    pub(crate) fn mask_progress(&self, mask: Mask) {
        self.with(|awaited| awaited.mask = mask);
    }

    /// Starts the heartbeat timeout.
    pub(crate) fn start_heartbeat_timer(&self) {
        let now = self.callbacks.clock.monotonic();
        self.with(|awaited| awaited.last_contact = now);
    }

    /// Asks the target to stop in the response to its next heartbeat. Returns whether it has ever sent one.
    pub(crate) fn stop(&self) -> bool {
        self.with(|awaited| {
            awaited.stopping = true;
            awaited.has_called_back
        })
        .unwrap_or(false)
    }

    /// Resolves when the heartbeat timeout expires.
    pub(crate) async fn heartbeat_expired(&self) {
        loop {
            let now = self.callbacks.clock.monotonic();
            let left = self.with(|awaited| {
                awaited
                    .heartbeat_timeout
                    .map(|heartbeat_timeout| (awaited.last_contact + heartbeat_timeout).saturating_sub(now))
            });
            match left.flatten() {
                Some(Duration::ZERO) => return,
                Some(left) => tokio::time::sleep(left).await,
                None => std::future::pending().await,
            }
        }
    }

    fn with<T>(&self, access: impl FnOnce(&mut PendingAttempt) -> T) -> Option<T> {
        self.callbacks.attempts.lock().known.get_mut(&(self.execution, self.token.fencing)).map(access)
    }
}

impl Drop for CallbackGuard {
    fn drop(&mut self) {
        self.callbacks.attempts.lock().end((self.execution, self.token.fencing));
    }
}

fn digest(outcome: &AttemptOutcome) -> [u8; 32] {
    Sha256::digest(codec::encode(outcome)).into()
}

/// Converts a reported outcome to the executor's result type.
#[must_use]
pub fn end_of(outcome: AttemptOutcome) -> AttemptEnd {
    let text = |sealed: Option<Sealed>| {
        let bytes = sealed.as_ref()?.open().ok()?;
        std::str::from_utf8(bytes).ok().map(str::to_owned)
    };
    match outcome {
        AttemptOutcome::Succeeded(result) => AttemptEnd::Succeeded { result: text(result) },
        AttemptOutcome::Failed(Failure { error, class, result, retry_after, failed_items, .. }) => {
            AttemptEnd::Failed(AttemptFailure {
                error: error.to_string(),
                class,
                result: text(result),
                retry_after,
                failed_items: text(failed_items),
            })
        }
        AttemptOutcome::TimedOut => AttemptEnd::TimedOut,
        AttemptOutcome::Cancelled | AttemptOutcome::HandedBack | AttemptOutcome::NotStarted => {
            AttemptEnd::Cancelled
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{ConstantEntropy, clock, order};
    use super::*;
    use escapement_domain::tasks::action::{Action, Operation};

    fn callbacks() -> Callbacks {
        Callbacks::new(NodeId(3), "http://n3:7070/", clock(), Arc::new(ConstantEntropy))
    }

    fn noop() -> AttemptOrder {
        order(Action::Builtin { operation: Operation::Noop, parameters: None })
    }

    fn done() -> CallbackMessage {
        CallbackMessage::Ended(AttemptOutcome::Succeeded(Some(Sealed::in_clear(b"{\"n\":1}".to_vec()))))
    }

    fn status_of(order: &AttemptOrder, holds: Span, cancel: bool) -> CallbackResponse {
        CallbackResponse::Told(CallbackStatus {
            tenant: order.tenant.as_str().into(),
            task: order.task,
            holds,
            cancel,
        })
    }

    fn too_late(order: &AttemptOrder) -> CallbackResponse {
        CallbackResponse::TooLate { tenant: order.tenant.as_str().into(), task: order.task }
    }

    #[test]
    fn an_attempt_is_ended_once_and_by_its_own_token_only() {
        let callbacks = callbacks();
        let order = noop();
        let (expected, mut ended) = callbacks.expect(&order, None);
        assert_eq!(expected.url(), format!("http://n3:7070/api/executions/{}", order.execution));
        let token = expected.token();
        let forged = LeaseToken { secret: token.secret + 1, ..token };
        let other_node = LeaseToken { node: NodeId(2), ..token };
        let earlier = LeaseToken { fencing: token.fencing - 1, ..token };
        for wrong in [forged, other_node, earlier] {
            assert_eq!(callbacks.handle_callback(order.execution, wrong, done()), CallbackResponse::Unknown);
        }
        assert_eq!(callbacks.handle_callback(ExecutionId(9), token, done()), CallbackResponse::Unknown);
        let status = callbacks.handle_callback(order.execution, token, CallbackMessage::Alive);
        assert_eq!(status, status_of(&order, Span::minutes(1), false));
        assert!(expected.stop(), "the target sent a heartbeat");
        let status = callbacks.handle_callback(order.execution, token, done());
        assert_eq!(status, status_of(&order, Span::minutes(1), true));
        assert_eq!(ended.try_recv(), Ok(AttemptEnd::Succeeded { result: Some("{\"n\":1}".into()) }.into()));
        drop(expected);
        assert_eq!(
            callbacks.handle_callback(order.execution, token, done()),
            status,
            "a retry gets the same response"
        );
        for other in [CallbackMessage::Ended(AttemptOutcome::TimedOut), CallbackMessage::Alive] {
            assert_eq!(callbacks.handle_callback(order.execution, token, other), too_late(&order));
        }
        assert_eq!(callbacks.handle_callback(order.execution, forged, done()), CallbackResponse::Unknown);
    }

    #[test]
    fn a_callback_for_a_finished_attempt_is_too_late() {
        let callbacks = callbacks();
        let order = noop();
        let (expected, ended) = callbacks.expect(&order, Some(Span::seconds(5)));
        let token = expected.token();
        let status = callbacks.handle_callback(order.execution, token, CallbackMessage::Alive);
        assert_eq!(status, status_of(&order, Span::seconds(5), false));
        drop(ended);
        for _ in 0..2 {
            assert_eq!(
                callbacks.handle_callback(order.execution, token, done()),
                too_late(&order),
                "the receiver is gone"
            );
        }
        drop(expected);
        let next = AttemptOrder { fencing_token: order.fencing_token + 1, ..order.clone() };
        let (expected, _ended) = callbacks.expect(&next, None);
        let later = expected.token();
        drop(expected);
        for (order, token) in [(&order, token), (&next, later)] {
            assert_eq!(
                callbacks.handle_callback(order.execution, token, CallbackMessage::Alive),
                too_late(order)
            );
            assert_eq!(callbacks.handle_callback(order.execution, token, done()), too_late(order));
        }
    }

    #[test]
    fn nodes_that_share_the_secret_recognize_each_others_tokens() {
        let here = callbacks().with_shared_secret(&[7; 32]);
        let order = noop();
        let token = here.expect(&order, None).0.token();
        let other_node = Callbacks::new(NodeId(2), "http://n2", clock(), Arc::new(ConstantEntropy))
            .with_shared_secret(&[7; 32]);
        assert!(other_node.was_issued(order.execution, token));
        assert_eq!(
            other_node.handle_callback(order.execution, token, done()),
            CallbackResponse::Unknown,
            "and does not wait for it"
        );
        let forged = [
            LeaseToken { secret: token.secret ^ 1, ..token },
            LeaseToken { node: NodeId(2), ..token },
            LeaseToken { fencing: token.fencing + 1, ..token },
        ];
        for forged in forged {
            assert!(!other_node.was_issued(order.execution, forged), "{forged:?}");
        }
        assert!(!other_node.was_issued(ExecutionId(9), token));
        assert!(
            !callbacks().with_shared_secret(&[8; 32]).was_issued(order.execution, token),
            "of another cluster"
        );
        let drawn = callbacks();
        let token = drawn.expect(&order, None).0.token();
        assert!(!drawn.was_issued(order.execution, token), "a random token cannot be verified later");
    }

    #[test]
    fn the_oldest_finished_attempts_are_forgotten() {
        let callbacks = callbacks();
        let first = noop();
        let tokens = (0..=FINISHED_MAX as u64).map(|nth| {
            let order = AttemptOrder { fencing_token: first.fencing_token + nth, ..first.clone() };
            callbacks.expect(&order, None).0.token()
        });
        let tokens: Vec<LeaseToken> = tokens.collect();
        let handle_callback =
            |token: LeaseToken| callbacks.handle_callback(first.execution, token, CallbackMessage::Alive);
        assert_eq!(handle_callback(tokens[0]), CallbackResponse::Unknown);
        assert_eq!(handle_callback(tokens[1]), too_late(&first));
        assert_eq!(callbacks.attempts.lock().known.len(), FINISHED_MAX);
    }
}

//! Authenticates a delivery and publishes its event.
//!
//! Invariant: a request that is not authentic is refused from this node's state. It causes no message to
//! another node and no record in the log.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::{CommandId, TenantId};
use escapement_base::json::Json;
use escapement_base::limits::EVENT_PAYLOAD_BYTES_MAX;
use escapement_boxed::boxed;
use escapement_domain::messages::command::Request;
use escapement_domain::messages::record::Hash;
use escapement_domain::messages::response::Rejection;
use escapement_domain::starts::hook::{
    Hook, HookRejection, HookRequest, PAYLOAD_BYTES_MAX, Receipt, Verification,
};
use escapement_domain::starts::rules::hooks::StoredHook;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::tasks::state::Phase;
use escapement_formats::json::JsonError;
use escapement_security::webhook::{WebhookError, WebhookRequest};

use super::HookService;
use super::payload::{execution_pointers, filter_pointers, reduce, wait_pointers};
use super::sender::{Message, subject_of};
use super::service::no_such_hook;
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;
use crate::runs::workflows::publications::Published;
use crate::tasks::relations::TYPE_PLACEHOLDER;

/// The result of an authentic delivery.
#[derive(Clone, Debug)]
pub enum DeliveryOutcome {
    /// Its event was published.
    Published {
        /// The event's name.
        name: Arc<str>,
        /// The event.
        event: Published,
        /// The pointers to the parts of the body that were kept; `None` if all of it was.
        kept: Option<BTreeSet<String>>,
        /// Whether a task that was changed meanwhile may lack a part of the body.
        missed_change: bool,
    },
    /// Its id was published before, as this event.
    Duplicate(CommandId),
    /// Slack checks a new URL, and expects this text in the response.
    Challenge(String),
    /// The hook does not publish its type.
    Ignored {
        /// The reason, for the sender's log.
        reason: String,
    },
}

/// Why a delivery was not accepted.
#[derive(Debug, thiserror::Error)]
pub enum DeliveryError {
    /// Its signature or token is missing or wrong.
    #[error(transparent)]
    NotAuthentic(#[from] WebhookError),
    /// The hook's secret is not available. The sender should retry.
    #[error("the hook's secret is not available: see `escapement hook list`")]
    NoSecret,
    /// Its body is not JSON.
    #[error("the body is not JSON")]
    Malformed(JsonError),
    /// Any other reason.
    #[error(transparent)]
    Service(#[from] ServiceError),
}

impl DeliveryError {
    pub(super) fn invalid(detail: String) -> Self {
        ServiceError::invalid("", detail).into()
    }

    /// The reason for the node's log. Validation errors never quote the body; a parser's error can.
    fn reason(&self) -> String {
        match self {
            Self::Service(ServiceError::Invalid { faults }) => {
                faults.iter().map(|fault| fault.detail.as_str()).collect::<Vec<_>>().join("; ")
            }
            other => other.to_string(),
        }
    }
}

/// The hook that a URL leads to.
struct Target {
    tenant: TenantId,
    tenant_name: Arc<str>,
    name: Arc<str>,
    stored: StoredHook,
}

/// Why a hook does not publish a type, if it does not.
fn reason_to_ignore(hook: &Hook, sender_type: Option<&str>) -> Option<String> {
    match sender_type {
        Some(name) if hook.types.iter().any(|listed| listed == name) => None,
        Some("ping" | "diagnostics:ping")
            if matches!(hook.verify, Verification::Github | Verification::Bitbucket(_)) =>
        {
            Some("the hook works; a ping is not published".into())
        }
        _ if hook.types.is_empty() => None,
        Some(name) => Some(format!("`{name}` is not among the hook's `types`")),
        None => Some("the hook has `types`, and this delivery has no event type".into()),
    }
}

fn event_name(hook: &Hook, sender_type: Option<&str>) -> Result<Arc<str>, DeliveryError> {
    if sender_type.is_none() && hook.event.contains(TYPE_PLACEHOLDER) {
        let detail = "the hook's `event` contains `{type}`, but this delivery has no event type";
        return Err(DeliveryError::invalid(detail.into()));
    }
    Ok(hook.event.replacen(TYPE_PLACEHOLDER, sender_type.unwrap_or_default(), 1).into())
}

/// The error for a body whose needed parts exceed [`PAYLOAD_BYTES_MAX`].
fn too_large(body: &Json, pointers: &BTreeSet<String>, found: usize) -> DeliveryError {
    let largest = pointers.iter().max_by_key(|pointer| body.at(pointer).map(|value| value.to_string().len()));
    DeliveryError::invalid(format!(
        "the listening tasks refer to {found} bytes of this body, and at most {PAYLOAD_BYTES_MAX} can be kept. \
         The largest part is `/event/payload{}`: refer to smaller parts, then deliver it again",
        largest.map_or("", String::as_str)
    ))
}

impl<'a> HookService<'a> {
    /// Checks that a hook has this key, so that the body of another request need not be read.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub fn check_hook_key(self, key: &str) -> Result<(), ServiceError> {
        self.target(key).map(drop)
    }

    /// Whether Slack delivers to the hook with this key.
    #[must_use]
    pub fn is_for_slack(self, key: &str) -> bool {
        self.target(key).is_ok_and(|target| matches!(target.stored.hook.verify, Verification::Slack(_)))
    }

    /// Warns that a delivery to the hook with this key was refused for its size, before it could be verified.
    pub fn log_oversized_delivery(self, key: &str, correlation_id: &str) {
        if let Ok(target) = self.target(key) {
            let (tenant, hook) = (&*target.tenant_name, &*target.name);
            tracing::warn!(%correlation_id, tenant, hook, "refused a webhook delivery: its body exceeds 1 MiB");
        }
    }

    /// Publishes the event of a delivery to the hook with this key.
    ///
    /// # Errors
    /// [`DeliveryError`].
    #[boxed('a)]
    pub async fn deliver(
        self,
        key: &str,
        request: WebhookRequest<'_>,
        correlation_id: Arc<str>,
    ) -> Result<DeliveryOutcome, DeliveryError> {
        self.authenticate(key, request)?;
        // This node may not have applied a new secret or a new listener yet.
        self.barrier().await?;
        let target = self.authenticate(key, request)?;
        let result = self.publish(&target, request, correlation_id.clone()).await;
        if let Err(error) = &result {
            // Some senders never retry.
            let error = error.reason();
            let (tenant, hook) = (&*target.tenant_name, &*target.name);
            tracing::warn!(%correlation_id, tenant, hook, %error, "cannot publish an authentic webhook delivery");
        }
        result
    }

    fn target(self, key: &str) -> Result<Target, ServiceError> {
        let digest = Hash::of(key.as_bytes());
        let found = self.deps.replica.read(|state| {
            let (tenant, name, stored) = state.hooks().with_key(digest)?;
            let tenant_name = state.tenant_name(tenant)?.clone();
            Some(Target { tenant, tenant_name, name: name.clone(), stored: stored.clone() })
        });
        // Without a leader the state may be old, and a sender must not conclude that the URL is gone.
        let has_leader = self.deps.log.leadership().borrow().leader.is_some();
        found.ok_or_else(|| if has_leader { no_such_hook() } else { ServiceError::NoLeader })
    }

    fn authenticate(self, key: &str, request: WebhookRequest<'_>) -> Result<Target, DeliveryError> {
        let target = self.target(key)?;
        let secret =
            self.sender_secret(&target.tenant_name, &target.name, &target.stored).map_err(|reason| {
                let (tenant, hook) = (&*target.tenant_name, &*target.name);
                tracing::warn!(tenant, hook, reason, "cannot verify a webhook delivery");
                DeliveryError::NoSecret
            })?;
        request.verify(target.stored.hook.verify, &secret, self.now())?;
        Ok(target)
    }

    async fn publish(
        self,
        target: &Target,
        request: WebhookRequest<'_>,
        correlation_id: Arc<str>,
    ) -> Result<DeliveryOutcome, DeliveryError> {
        let hook = &target.stored.hook;
        let Message { body, body_digest, delivery_id, sender_type } = Message::read(hook.verify, request)?;
        if let (Verification::Slack(_), Some("url_verification"), Some(Json::Text(challenge))) =
            (hook.verify, sender_type.as_deref(), body.field("challenge"))
        {
            return Ok(DeliveryOutcome::Challenge(challenge.clone()));
        }
        if let Some(event) = delivery_id.as_deref().and_then(|id| target.stored.event_of(id)) {
            return Ok(DeliveryOutcome::Duplicate(event));
        }
        if let Some(reason) = reason_to_ignore(hook, sender_type.as_deref()) {
            return Ok(DeliveryOutcome::Ignored { reason });
        }
        let name = event_name(hook, sender_type.as_deref())?;
        let mut payload = body.to_string();
        let mut kept = None;
        if payload.len() > EVENT_PAYLOAD_BYTES_MAX {
            let pointers = self.needed_pointers(target.tenant, &name, &body)?;
            payload = reduce(&body, &pointers).to_string();
            if payload.len() > PAYLOAD_BYTES_MAX {
                return Err(too_large(&body, &pointers, payload.len()));
            }
            kept = Some(pointers).filter(|pointers| !pointers.contains(""));
        }
        let body_bytes = request.body.len() as u64;
        let deliver = HookRequest::Deliver {
            key_digest: target.stored.credentials.key_digest,
            receipt: Receipt {
                delivery_id,
                sender_type,
                body_bytes,
                body_digest,
                is_reduced: kept.is_some(),
                sender: subject_of(hook, &body)?,
            },
            event: name.clone(),
            payload: Sealed::in_clear(payload.as_bytes().to_vec()),
        };
        let subject = format!("hook:{}", target.name);
        let caller = Caller::internal(subject, &target.tenant_name, correlation_id, Consistency::Local);
        let committed = self.execute(&caller, Intent::Shared(Request::Hook(deliver, Since))).await;
        let event = match committed.map(|committed| committed.accepted) {
            Ok(accepted) => self.workflow_service().describe_publication(&caller, accepted)?,
            Err(ServiceError::Rejected(Rejection::Hook(HookRejection::Duplicate { event }, _))) => {
                return Ok(DeliveryOutcome::Duplicate(event));
            }
            Err(error) => return Err(error.into()),
        };
        let missed_change = kept.as_ref().is_some_and(|kept| {
            self.needed_pointers(target.tenant, &name, &body).is_ok_and(|needed| !needed.is_subset(kept))
        });
        if missed_change {
            tracing::warn!(event = %event.id, "a task changed during a webhook delivery and may lack parts of its body");
        }
        Ok(DeliveryOutcome::Published { name, event, kept, missed_change })
    }

    /// The pointers of the listeners' filters, and those that their executions read. A retry can run a skipped or failed one.
    /// An open run that waits for the event is a listener too, with the definition that it has.
    fn needed_pointers(
        self,
        tenant: TenantId,
        event: &Arc<str>,
        body: &Json,
    ) -> Result<BTreeSet<String>, ServiceError> {
        let listeners: Vec<_> = self.deps.replica.read(|state| {
            let listening = state.listeners_of(tenant, event).filter(|task| task.phase() != Phase::Finished);
            listening.map(|task| (task.rules.clone(), task.definition.clone())).collect()
        });
        let now = self.now();
        let mut pointers = BTreeSet::new();
        for (rules, definition) in listeners {
            let definition = definition.open_definition()?;
            pointers.extend(filter_pointers(&definition));
            if rules
                .listens
                .as_ref()
                .is_some_and(|listening| listening.evaluate(event, body, now) != Ok(None))
            {
                pointers.extend(execution_pointers(&definition));
            }
        }

        for definition in self.deps.replica.read(|state| state.definitions_awaiting(tenant, event)) {
            pointers.extend(wait_pointers(&definition.open_definition()?, event));
        }
        Ok(pointers)
    }
}

#[cfg(test)]
mod tests {
    use super::DeliveryError;

    #[test]
    fn the_log_gets_the_reason_of_a_validation_error() {
        assert_eq!(DeliveryError::invalid("no event type".into()).reason(), "no event type");
    }
}

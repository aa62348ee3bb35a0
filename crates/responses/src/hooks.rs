//! Response types for hooks and their deliveries.

use std::collections::BTreeMap;

use escapement_base::enum_names::EnumNames as _;
use escapement_service::runs::hooks::{DeliveryOutcome, HookView};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::workflows::publication::Published;

/// A URL at which another system publishes events with its webhooks.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Hook {
    /// The name, from the path.
    pub name: String,
    /// The URL for the sender. It is a credential, so it is null unless the caller may change hooks.
    #[schema(required = true)]
    pub url: Option<String>,
    /// How the sender is authenticated: `github`, `gitlab`, `bitbucket`, `slack`, `stripe`, `standard` or `none`.
    pub verify: String,
    /// `***`, or the reference `{{secrets.NAME}}`; null for `none`.
    #[schema(required = true)]
    pub secret: Option<String>,
    /// The name of the published event. `{type}` in it stands for the sender's event type.
    pub event: String,
    /// The sender's event types that are published; all if empty.
    pub types: Vec<String>,
    /// A JSON Pointer to the field of the body that names the person who caused a delivery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sender: Option<String>,
    /// The subjects of those names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub subjects: BTreeMap<String, String>,
    /// Why the hook cannot accept deliveries; null if it can.
    #[schema(required = true)]
    pub problem: Option<String>,
    /// How many events it has published.
    pub deliveries: u64,
    /// When it published the latest.
    #[schema(required = true)]
    pub last_delivery_at: Option<String>,
    /// Counts its changes, from 1.
    pub version: u32,
    /// When it was last changed.
    pub updated_at: String,
    /// Who changed it.
    pub updated_by: String,
}

impl Hook {
    /// Converts a hook of the cluster whose base URL is `site`.
    #[must_use]
    pub fn of(view: HookView, site: &str) -> Self {
        let HookView { name, stored, key, secret, problem } = view;
        Self {
            name: name.to_string(),
            url: key.map(|key| format!("{site}/hooks/{key}")),
            verify: stored.hook.verify.word().to_owned(),
            secret,
            event: stored.hook.event,
            types: stored.hook.types,
            sender: stored.hook.sender,
            subjects: stored.hook.subjects,
            problem,
            deliveries: stored.deliveries,
            last_delivery_at: stored.last_delivery_at.map(|at| at.to_string()),
            version: stored.version,
            updated_at: stored.updated_at.to_string(),
            updated_by: stored.updated_by.to_string(),
        }
    }
}

/// The result of a delivery to a hook.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct HookDelivery {
    /// `published`, `duplicate` or `ignored`.
    pub status: String,
    /// An explanation, for the sender's log.
    pub detail: String,
    /// The id of the event; for a duplicate, that of the first delivery.
    #[schema(required = true, format = "uuid")]
    pub event_id: Option<String>,
    /// The event, if this request published it.
    #[schema(required = true)]
    pub event: Option<Published>,
    /// JSON Pointers to the parts of the body that the payload has; null unless the body was reduced.
    #[schema(required = true)]
    pub kept: Option<Vec<String>>,
}

impl From<DeliveryOutcome> for HookDelivery {
    fn from(outcome: DeliveryOutcome) -> Self {
        let unpublished = |status: &str, detail, event_id| Self {
            status: status.into(),
            detail,
            event_id,
            event: None,
            kept: None,
        };
        match outcome {
            DeliveryOutcome::Published { name, event, kept, missed_change } => {
                let detail = if missed_change {
                    "a task changed during this delivery, and may lack parts of the body that are not in `kept`"
                } else if kept.is_some() {
                    "the body is large, so the payload has only the parts that listening tasks refer to"
                } else {
                    "the payload is the whole body"
                };
                Self {
                    status: "published".into(),
                    detail: detail.into(),
                    event_id: Some(event.id.to_string()),
                    event: Some(Published::of(&name, event)),
                    kept: kept.map(Vec::from_iter),
                }
            }
            DeliveryOutcome::Duplicate(event) => unpublished(
                "duplicate",
                "this delivery id was already published".into(),
                Some(event.to_string()),
            ),
            DeliveryOutcome::Challenge(_) => unpublished("ignored", "the hook works".into(), None),
            DeliveryOutcome::Ignored { reason } => unpublished("ignored", reason, None),
        }
    }
}

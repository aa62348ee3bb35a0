//! Hooks: URLs at which other systems publish events with their webhooks.
//!
//! Does not contain: the verification of signatures, which needs the master key and a clock.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::enum_names;
use escapement_base::identifier::CommandId;
use serde::{Deserialize, Serialize};

use crate::messages::record::Hash;
use crate::tasks::sealed::Sealed;

/// Hooks of one tenant.
pub(crate) const HOOKS_MAX: usize = 100;
/// The latest delivery ids that a hook remembers.
pub(crate) const DELIVERY_IDS_MAX: usize = 10_000;
/// The payload that a delivery publishes, in bytes.
pub const PAYLOAD_BYTES_MAX: usize = 64 * 1024;

/// How a hook authenticates its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verification {
    /// GitHub's signature.
    Github,
    /// GitLab's secret token or signing token.
    Gitlab,
    /// Stripe's signature.
    Stripe,
    /// A signature according to Standard Webhooks.
    Standard,
    /// Only the key in the URL.
    None,
    /// Bitbucket's signature.
    Bitbucket(Since<23>),
    /// Slack's signature.
    Slack(Since<23>),
}

enum_names!(Verification {
    "github" => Github, "gitlab" => Gitlab, "bitbucket" => Bitbucket(Since), "slack" => Slack(Since),
    "stripe" => Stripe, "standard" => Standard, "none" => None
});

/// The definition of a hook, without its credentials.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hook {
    /// How the sender is authenticated.
    pub verify: Verification,
    /// The name of the published event, in which `{type}` stands for the sender's event type.
    pub event: String,
    /// The sender's event types that are published; all if empty.
    pub types: Vec<String>,
    /// A JSON Pointer to the field of the body that names the person who caused a delivery.
    #[serde(with = "Since::<23>")]
    pub sender: Option<String>,
    /// The subjects of those names. Any other name is its own subject.
    #[serde(with = "Since::<23>")]
    pub subjects: BTreeMap<String, String>,
}

/// The credentials of a hook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HookCredentials {
    /// The digest of the key in its URL, by which a delivery finds it.
    pub key_digest: Hash,
    /// The key in the hook's URL and the sender's secret, encrypted with the master key.
    pub encrypted: Sealed,
}

/// The facts about a delivery that outlive its body.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// The sender's delivery id.
    pub delivery_id: Option<String>,
    /// The sender's event type.
    pub sender_type: Option<String>,
    /// The size of the body as it was received.
    pub body_bytes: u64,
    /// The SHA-256 digest of that body.
    pub body_digest: Hash,
    /// Whether the payload has only the parts of the body that tasks refer to.
    pub is_reduced: bool,
    /// The subject of the person who caused it.
    #[serde(with = "Since::<23>")]
    pub sender: Option<Arc<str>>,
}

/// A request on a hook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HookRequest {
    /// Creates or replaces a hook.
    Put {
        /// The hook's name.
        name: Arc<str>,
        /// The hook's definition.
        hook: Hook,
        /// The hook's credentials.
        credentials: HookCredentials,
        /// The version and key digest from which credentials were carried over; `None` for a new hook.
        replaces: Option<(u32, Hash)>,
    },
    /// Deletes a hook.
    Delete {
        /// The hook's name.
        name: Arc<str>,
    },
    /// Publishes the event of an authenticated delivery.
    Deliver {
        /// The digest of the key in the URL.
        key_digest: Hash,
        /// The facts about the delivery.
        receipt: Receipt,
        /// The event's name.
        event: Arc<str>,
        /// The event's payload.
        payload: Sealed,
    },
}

/// A change to a hook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HookEvent {
    /// A hook was created or changed, or got a new URL.
    Put {
        /// The hook's name.
        name: Arc<str>,
        /// The hook's definition.
        hook: Hook,
        /// The hook's credentials.
        credentials: HookCredentials,
        /// Whether it got a new URL.
        has_new_url: bool,
    },
    /// A hook was deleted.
    Deleted {
        /// The hook's name.
        name: Arc<str>,
    },
    /// A hook published an event for a delivery.
    Delivered {
        /// The hook's name.
        name: Arc<str>,
        /// The published event.
        event: CommandId,
        /// The facts about the delivery.
        receipt: Receipt,
    },
}

impl HookEvent {
    /// The name of the event.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Put { .. } => "HookPut",
            Self::Deleted { .. } => "HookDeleted",
            Self::Delivered { .. } => "HookDelivered",
        }
    }
}

/// Why a request on a hook was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum HookRejection {
    /// No hook has this name or key.
    #[error("there is no such hook")]
    NoSuchHook,
    /// The hook changed after the request was prepared.
    #[error("the hook was modified concurrently: try again")]
    Changed,
    /// The hook has already published an event for this delivery id.
    #[error("this delivery was already published as event {event}")]
    Duplicate {
        /// The event that was published before.
        event: CommandId,
    },
}

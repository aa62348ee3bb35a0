//! Master keys and their rotation.

use escapement_domain::tenants::security::EncryptedKind;
use escapement_service::admin::cluster::key_rotation::{KeyRotation, UndecryptableValue};
use escapement_service::admin::cluster::master_keys::{MasterKeyStatus, ValueCounts};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A master key and its use.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct MasterKey {
    /// Identifies the key without revealing it.
    #[schema(example = "3fa85f64")]
    pub id: String,
    /// Whether the responding node encrypts new values with it.
    pub current: bool,
    /// Secrets and hooks of all tenants that are encrypted with it.
    pub secrets: u64,
    /// Notification channels of all tenants that are encrypted with it.
    pub channels: u64,
    /// The members that responded and do not have it.
    pub(crate) missing_on: Vec<u64>,
}

impl MasterKey {
    /// Lists the keys that a member has or the state needs.
    pub fn all(status: &MasterKeyStatus) -> Vec<Self> {
        let keys = status.keys().into_iter().map(|key| {
            let ValueCounts { secrets, channels } = status.usage.get(&Some(key)).copied().unwrap_or_default();
            let missing_on = status.missing_on(key).iter().map(|node| node.0).collect();
            Self { id: key.to_string(), current: status.current == Some(key), secrets, channels, missing_on }
        });
        keys.collect()
    }
}

/// The result of a master key rotation.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct MasterKeyRotation {
    /// The identifier of the current master key.
    #[schema(example = "3fa85f64")]
    pub master_key: String,
    /// The identifiers of the other master keys that the node has loaded. They only decrypt.
    pub other_keys: Vec<String>,
    /// Secrets and hooks that this request re-encrypted.
    pub secrets: u64,
    /// Notification channels that this request re-encrypted.
    pub channels: u64,
    /// Values that are still not encrypted with the current key. Keep the old keys unless this is 0.
    pub remaining: u64,
    /// Up to 100 of the remaining values that cannot be decrypted.
    pub undecryptable: Vec<Undecryptable>,
}

/// A value that cannot be decrypted.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Undecryptable {
    /// Its tenant.
    pub tenant: String,
    /// `secret`, `notification` or `hook`.
    pub kind: String,
    /// The name.
    pub name: String,
    /// Why it cannot be decrypted.
    pub reason: String,
}

impl From<KeyRotation> for MasterKeyRotation {
    fn from(KeyRotation { key, other_keys, reencrypted, remaining, undecryptable }: KeyRotation) -> Self {
        let ValueCounts { secrets, channels } = reencrypted;
        let undecryptable = undecryptable.into_iter().map(Undecryptable::from).collect();
        let other_keys = other_keys.iter().map(ToString::to_string).collect();
        Self { master_key: key.to_string(), other_keys, secrets, channels, remaining, undecryptable }
    }
}

impl From<UndecryptableValue> for Undecryptable {
    fn from(UndecryptableValue { tenant, kind, name, reason }: UndecryptableValue) -> Self {
        let kind = match kind {
            EncryptedKind::Secret => "secret",
            EncryptedKind::Channel => "notification",
            EncryptedKind::Hook(_) => "hook",
        };
        Self { tenant: tenant.to_string(), kind: kind.into(), name: name.to_string(), reason }
    }
}

//! Re-encrypts the secrets and notification channels of all tenants with the current master key.
//!
//! The node decrypts and encrypts, and the log carries only ciphertexts. Each replacement names the value
//! that it was made from, so a rotation can run beside other changes, be interrupted and be repeated.

use std::sync::Arc;
use std::time::Duration;

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::{NodeId, TenantId};
use escapement_base::limits::{COMMAND_BYTES_MAX, REENCRYPTIONS_PER_COMMAND_MAX};
use escapement_boxed::boxed;
use escapement_domain::messages::command::Request;
use escapement_domain::state::CLUSTER_TENANT;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::tenants::activity::ActivityKind;
use escapement_domain::tenants::security::{EncryptedKind, Reencryption, SecurityRequest};
use escapement_security::{KeyId, Permission, VaultError};

use super::ClusterService;
use super::master_keys::{ValueCounts, node_list};
use crate::context::caller::Caller;
use crate::context::cluster::ClusterError;
use crate::context::error::ServiceError;
use crate::monitoring::notifications::service as notifications;
use crate::tasks::secrets::service as secrets;
use crate::tasks::secrets::service::decryption_error;

/// Timeout for querying a member's key ids.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);
/// Bytes of ciphertext in one command, unless a single value is longer.
const BATCH_BYTES_MAX: usize = COMMAND_BYTES_MAX / 2;
/// Passes over the state. A later one finds values that were encrypted before the key changed and committed
/// during the first.
const PASSES_MAX: usize = 3;
/// Maximum undecryptable values listed in a response.
const LISTED_MAX: usize = 100;

/// The result of a rotation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRotation {
    /// The current master key.
    pub key: KeyId,
    /// The other master keys that this node has loaded. They only decrypt.
    pub other_keys: Vec<KeyId>,
    /// The values that this call re-encrypted.
    pub reencrypted: ValueCounts,
    /// How many values are still not encrypted with the current key.
    pub remaining: u64,
    /// The first of those that cannot be decrypted.
    pub undecryptable: Vec<UndecryptableValue>,
}

/// A value that a rotation could not re-encrypt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UndecryptableValue {
    /// Its tenant.
    pub tenant: Arc<str>,
    /// The kind of value.
    pub kind: EncryptedKind,
    /// The name of the secret, notification or hook.
    pub name: Arc<str>,
    /// Why it cannot be decrypted.
    pub reason: String,
}

/// A value that is not encrypted with the current key.
struct StaleValue {
    tenant: TenantId,
    tenant_name: Arc<str>,
    kind: EncryptedKind,
    name: Arc<str>,
    value: Sealed,
}

fn refused(reason: String) -> ServiceError {
    ClusterError::Refused { reason }.into()
}

impl<'a> ClusterService<'a> {
    /// Re-encrypts every secret and notification channel that is not encrypted with the current master key.
    ///
    /// # Errors
    /// [`ClusterError::Refused`] unless every member encrypts with the same key. After any error it is safe
    /// to call this again.
    #[boxed('a)]
    pub async fn rotate_master_key(self, caller: &Caller) -> Result<KeyRotation, ServiceError> {
        caller.may(Permission::ManageCluster)?;
        let key = self.common_master_key().await?;
        tracing::info!(%key, by = caller.principal.subject, "re-encrypting with the current master key");
        // The commands concern all tenants, and one idempotency key cannot name several of them.
        let mut author = Caller { idempotency: None, ..caller.clone() };
        author.principal.tenant = CLUSTER_TENANT.into();
        let other_keys = self.deps.vault.key_ids().into_iter().filter(|other| *other != key).collect();
        let mut rotation = KeyRotation {
            key,
            other_keys,
            reencrypted: ValueCounts::default(),
            remaining: 0,
            undecryptable: Vec::new(),
        };
        for _ in 0..PASSES_MAX {
            self.barrier().await?;
            if !self.rotation_pass(&author, &mut rotation).await? {
                break;
            }
        }
        let remaining = self.stale_values(key).len() as u64;
        let ValueCounts { secrets, channels } = rotation.reencrypted;
        if remaining > 0 {
            tracing::warn!(%key, remaining, "some secrets or channels could not be re-encrypted");
        }
        let rotated =
            ActivityKind::MasterKeyRotated { key: key.0, secrets, channels, remaining, since: Since };
        self.note_cluster_activity(caller, rotated);
        Ok(KeyRotation { remaining, ..rotation })
    }

    /// The key with which every member encrypts. A member that could only decrypt with it would keep writing
    /// values under the old one.
    async fn common_master_key(self) -> Result<KeyId, ServiceError> {
        let status = self.master_key_status(MEMBER_TIMEOUT).await;
        let key = status.current.ok_or_else(|| refused(VaultError::NoKey.to_string()))?;
        let unresponsive = status.members.iter().filter(|(_, keys)| keys.is_none());
        let unresponsive: Vec<NodeId> = unresponsive.map(|(node, _)| *node).collect();
        if !unresponsive.is_empty() {
            return Err(refused(format!(
                "nothing was re-encrypted: no response from {}, which may lack master key {key}. Start or remove every \
                 member that is down, and try again",
                node_list(&unresponsive)
            )));
        }
        let others = status.members_where(|keys| keys.first() != Some(&key));
        if !others.is_empty() {
            return Err(refused(format!(
                "nothing was re-encrypted: master key {key} is not the first key on {}. Give every node the same master \
                 key file, run `escapement config reload` on each, and try again",
                node_list(&others)
            )));
        }
        Ok(key)
    }

    fn stale_values(self, key: KeyId) -> Vec<StaleValue> {
        self.deps.replica.read(|state| {
            let stale = state.encrypted_values().filter(|(.., value)| KeyId::of(value) != Some(key));
            stale
                .filter_map(|(tenant, kind, name, value)| {
                    let tenant_name = state.tenants().get(tenant.0 as usize)?.name.clone();
                    Some(StaleValue { tenant, tenant_name, kind, name: name.clone(), value: value.clone() })
                })
                .collect()
        })
    }

    /// Re-encrypts the values that are stale now. Returns whether anything was proposed.
    async fn rotation_pass(self, author: &Caller, rotation: &mut KeyRotation) -> Result<bool, ServiceError> {
        rotation.undecryptable.clear();
        let mut batch = Vec::new();
        let mut bytes = 0;
        for stale in self.stale_values(rotation.key) {
            let item = match self.reencrypted(&stale) {
                Ok(item) => item,
                Err(locked) => {
                    if rotation.undecryptable.len() < LISTED_MAX {
                        let StaleValue { tenant_name: tenant, kind, name, value, .. } = stale;
                        let reason = decryption_error(&value, locked);
                        rotation.undecryptable.push(UndecryptableValue { tenant, kind, name, reason });
                    }
                    continue;
                }
            };
            if KeyId::of(&item.value) != Some(rotation.key) {
                return Err(refused(
                    "the master key of this node changed during the rotation: try again".into(),
                ));
            }
            let length = item.value.ciphertext().map_or(0, |(.., ciphertext)| ciphertext.len());
            if !batch.is_empty()
                && (batch.len() == REENCRYPTIONS_PER_COMMAND_MAX || bytes + length > BATCH_BYTES_MAX)
            {
                self.replace_values(author, std::mem::take(&mut batch), &mut rotation.reencrypted).await?;
                bytes = 0;
            }
            bytes += length;
            batch.push(item);
        }
        if batch.is_empty() {
            return Ok(false);
        }
        self.replace_values(author, batch, &mut rotation.reencrypted).await.map(|()| true)
    }

    fn reencrypted(self, stale: &StaleValue) -> Result<Reencryption, VaultError> {
        let StaleValue { tenant, tenant_name, kind, name, value: old } = stale;
        let place = match kind {
            EncryptedKind::Secret => secrets::place(tenant_name, name),
            EncryptedKind::Channel => notifications::place(tenant_name, name),
            EncryptedKind::Hook(_) => crate::runs::hooks::place(tenant_name, name),
        };
        let vault = &self.deps.vault;
        // A channel from before the cluster had a master key is stored in plain text.
        let plaintext = old.text().map_or_else(|| vault.open(&place, old), |text| Ok(text.to_owned()))?;
        let value = vault.seal(&place, &plaintext, self.entropy())?;
        Ok(Reencryption { tenant: *tenant, kind: *kind, name: name.clone(), replaces: old.digest(), value })
    }

    async fn replace_values(
        self,
        author: &Caller,
        items: Vec<Reencryption>,
        counts: &mut ValueCounts,
    ) -> Result<(), ServiceError> {
        let request = SecurityRequest::Reencrypt { items: items.clone(), since: Since };
        self.execute(author, Intent::Shared(Request::Security(request))).await?;
        self.deps.replica.read(|state| {
            for item in &items {
                if state.encrypted_value(item.tenant, item.kind, &item.name) == Some(&item.value) {
                    counts.add(item.kind);
                }
            }
        });
        Ok(())
    }
}

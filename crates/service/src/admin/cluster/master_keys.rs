//! Which master keys the state needs, and which nodes have them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use escapement_base::identifier::NodeId;
use escapement_boxed::boxed;
use escapement_domain::tenants::security::EncryptedKind;
use escapement_security::{KeyId, Permission};

use super::ClusterService;
use crate::context::caller::Caller;
use crate::context::cluster::{ClusterStatus, MemberKeys};
use crate::context::error::ServiceError;

/// How long the status waits for a member's keys.
const STATUS_TIMEOUT: Duration = Duration::from_millis(500);

/// Numbers of encrypted values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ValueCounts {
    /// Secrets, including the credentials of hooks.
    pub secrets: u64,
    /// Notification channels.
    pub channels: u64,
}

impl ValueCounts {
    pub(crate) fn add(&mut self, kind: EncryptedKind) {
        match kind {
            EncryptedKind::Secret | EncryptedKind::Hook(_) => self.secrets += 1,
            EncryptedKind::Channel => self.channels += 1,
        }
    }
}

impl fmt::Display for ValueCounts {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counted = |count: u64, noun: &str| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
        let secrets = counted(self.secrets, "secret");
        let channels = counted(self.channels, "notification channel");
        match (self.secrets, self.channels) {
            (1.., 0) => formatter.write_str(&secrets),
            (0, 1..) => formatter.write_str(&channels),
            _ => write!(formatter, "{secrets} and {channels}"),
        }
    }
}

/// The use of master keys in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MasterKeyStatus {
    /// The key with which the responding node encrypts.
    pub current: Option<KeyId>,
    /// The values of all tenants by their key; `None` stands for unencrypted values.
    pub usage: BTreeMap<Option<KeyId>, ValueCounts>,
    /// The keys of the members.
    pub members: MemberKeys,
}

/// Names nodes in a sentence.
pub(crate) fn node_list(nodes: &[NodeId]) -> String {
    let ids: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    format!("node{} {}", if ids.len() == 1 { "" } else { "s" }, ids.join(", "))
}

impl MasterKeyStatus {
    /// The keys that a member has or a value needs.
    #[must_use]
    pub fn keys(&self) -> BTreeSet<KeyId> {
        self.members.values().flatten().flatten().chain(self.usage.keys().flatten()).copied().collect()
    }

    /// The members that responded and do not have a key.
    #[must_use]
    pub fn missing_on(&self, key: KeyId) -> Vec<NodeId> {
        self.members_where(|keys| !keys.contains(&key))
    }

    /// The members that responded and whose keys match.
    pub(crate) fn members_where(&self, matches: impl Fn(&[KeyId]) -> bool) -> Vec<NodeId> {
        let found = self.members.iter().filter(|(_, keys)| keys.as_deref().is_some_and(&matches));
        found.map(|(node, _)| *node).collect()
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings: Vec<String> =
            self.usage.iter().filter_map(|(key, counts)| self.usage_warning(*key, *counts)).collect();
        if let Some(current) = self.current {
            let others = self.members_where(|keys| keys.first() != Some(&current));
            if !others.is_empty() {
                warnings.push(format!(
                    "master key {current} is not the first key on {}: give every node the same keys in the same order",
                    node_list(&others)
                ));
            }
        }
        warnings
    }

    fn usage_warning(&self, key: Option<KeyId>, counts: ValueCounts) -> Option<String> {
        if key.is_none() {
            return self
                .current
                .map(|_| format!("not encrypted yet: {counts}. Run `escapement cluster rotate-key`"));
        }
        let key = key?;
        let missing = self.missing_on(key);
        if !missing.is_empty() {
            return Some(format!(
                "master key {key} is missing on {}, so {counts} cannot be decrypted there. Add the key to the master key \
                 file and run `escapement config reload`; if it is lost, set these values again",
                node_list(&missing)
            ));
        }
        (Some(key) != self.current).then(|| {
            format!(
                "the old master key {key} is still needed for {counts}. Run `escapement cluster rotate-key` before you remove it"
            )
        })
    }
}

impl<'a> ClusterService<'a> {
    /// Counts the values in this node's state by their master key.
    pub fn master_key_usage(self) -> BTreeMap<Option<KeyId>, ValueCounts> {
        self.deps.replica.read(|state| {
            let mut usage = BTreeMap::<_, ValueCounts>::new();
            for (_, kind, _, value) in state.encrypted_values() {
                usage.entry(KeyId::of(value)).or_default().add(kind);
            }
            usage
        })
    }

    pub(crate) async fn master_key_status(self, timeout: Duration) -> MasterKeyStatus {
        let current = self.deps.vault.key_ids().first().copied();
        let usage = self.master_key_usage();
        let is_unused = current.is_none() && usage.keys().all(Option::is_none);
        let members =
            if is_unused { MemberKeys::new() } else { self.deps.cluster.master_keys(timeout).await };
        MasterKeyStatus { current, usage, members }
    }

    /// As [`ClusterService::cluster_status`](crate::admin::cluster::ClusterService::cluster_status), with the use of master keys.
    ///
    /// # Errors
    /// [`ServiceError::Denied`].
    #[boxed('a)]
    pub async fn cluster_status_with_keys(
        self,
        caller: &Caller,
    ) -> Result<(ClusterStatus, MasterKeyStatus), ServiceError> {
        caller.may(Permission::Read).or_else(|_| caller.may(Permission::ManageCluster))?;
        let (mut status, keys) = futures::join!(self.group_status(), self.master_key_status(STATUS_TIMEOUT));
        status.own_warnings.extend(self.alert_service().disk_warning(caller, &status));
        status.own_warnings.extend(self.alert_service().hostless_warning(caller));
        if caller.may(Permission::ManageCluster).is_ok() {
            status.own_warnings.extend(self.alert_service().held_disk_warning(&status));
        }
        if self.has_outdated_state() {
            status.own_warnings.push(crate::context::consistency::OUTDATED.to_owned());
        }
        status.own_warnings.extend(keys.warnings());
        status.own_warnings.extend(self.shard_service().cold_start_warnings());
        let tenant = &caller.principal.tenant;
        if self.shard_service().is_paused(tenant) {
            status.own_warnings.push(format!(
                "tenant {tenant} was imported, and is paused until `escapement tenant resume {tenant}`"
            ));
        }
        status.own_warnings.extend(self.limit_service().memory_warnings(caller));
        Ok((status, keys))
    }
}

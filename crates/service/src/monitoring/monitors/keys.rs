//! Ping keys: the secret parts of ping URLs.
//!
//! A key is derived from a secret of the signing key, and its digest is stored before it is handed out. A ping
//! is authorized by that digest, so a key outlives the signing key and ends only by rotation or deletion.
//!
//! A task has a UUID key and, until its first rotation, a signed key: its id followed by a code. A signed key
//! is valid without its digest, which the first releases did not store.

use std::sync::Arc;
use std::time::Duration;

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::TaskId;
use escapement_boxed::boxed;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::messages::command::Request;
use escapement_domain::messages::record::Hash;
use escapement_domain::monitoring::monitor::{KeyDigest, MonitorRequest};
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::scheduling_rules::Requirement;
use escapement_security::{Permission, code_of, is_code_of};

use super::pings::{ping_caller, tenant_of};
use super::{MonitorService, NOT_A_MONITOR};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// The purpose of the secret from which ping keys are derived.
pub const PING_SECRET_PURPOSE: &str = "pings";
/// The length of a tenant's ping key, as in Healthchecks.
pub const TENANT_KEY_LENGTH: usize = 22;
/// The characters of a tenant's ping key.
const TENANT_KEY_ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
/// The length of the task id in a signed key; the code follows it.
const TASK_ID_LENGTH: usize = 32;
/// The delay between checks for migrated monitors whose keys are not stored yet.
const MIGRATION_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The keys of a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskPingKeys {
    /// The signed key, unless the keys were rotated.
    pub signed: Option<String>,
    /// The UUID key.
    pub uuid: String,
}

/// The subject of a valid key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PingTarget {
    /// The tenant.
    pub tenant: Arc<str>,
    /// The task; `None` for the tenant's ping key.
    pub task: Option<TaskId>,
}

fn digest_of(key: &str) -> KeyDigest {
    Hash::of(key.as_bytes()).0
}

fn code(secret: &[u8; 32], message: &[u8]) -> Result<String, ServiceError> {
    code_of(secret, message).ok_or_else(|| ServiceError::internal("cannot derive a ping key"))
}

fn task_keys(secret: &[u8; 32], id: TaskId, generation: u32) -> Result<TaskPingKeys, ServiceError> {
    let signed = format!("{:032x}{}", id.0, code(secret, &id.0.to_be_bytes())?);
    let mut bytes = [0; 16];
    bytes.copy_from_slice(&digest_of(&code(secret, format!("task {id} {generation}").as_bytes())?)[..16]);
    // Clients check the version and variant of a UUID (RFC 9562).
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    let uuid = TaskId(u128::from_be_bytes(bytes)).to_string();
    Ok(TaskPingKeys { signed: (generation == 0).then_some(signed), uuid })
}

/// The task of a signed key whose code is right.
pub(crate) fn signed_task(secret: &[u8; 32], key: &str) -> Option<TaskId> {
    let (id, given) = key.split_at_checked(TASK_ID_LENGTH)?;
    let task = TaskId(u128::from_str_radix(id, 16).ok()?);
    is_code_of(secret, &task.0.to_be_bytes(), given).then_some(task)
}

impl<'a> MonitorService<'a> {
    /// Checks that a task can be pinged and that the caller may get its ping URL.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn pingable(self, caller: &Caller, id: TaskId) -> Result<(), ServiceError> {
        self.await_readable(caller.consistency).await?;
        self.execution_service().may_operate(caller, id)?;
        match self.find_task(caller.tenant(), id) {
            Some(task) if matches!(task.rules.requirement, Requirement::Queue(_)) => Ok(()),
            Some(_) => Err(ServiceError::Unprepared { reason: NOT_A_MONITOR.into() }),
            None => Err(ServiceError::NoSuchTask),
        }
    }

    /// Returns the keys of a task. With `rotate`, they are new and all earlier ones are revoked.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn task_ping_keys(
        self,
        caller: &Caller,
        id: TaskId,
        secret: &[u8; 32],
        rotate: bool,
    ) -> Result<TaskPingKeys, ServiceError> {
        self.pingable(caller, id).await?;
        let generation = self.generation(caller, Some(id)).saturating_add(rotate.into());
        self.issue_task_keys(caller, id, secret, generation).await
    }

    /// Returns the tenant's ping key, for slug URLs. With `rotate`, it is new and all earlier ones are revoked.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn tenant_ping_key(
        self,
        caller: &Caller,
        secret: &[u8; 32],
        rotate: bool,
    ) -> Result<String, ServiceError> {
        caller.may(Permission::ManageTokens)?;
        self.barrier().await?;
        let generation = self.generation(caller, None).saturating_add(rotate.into());
        // A tenant that is created again must not get the key of the deleted one.
        let deleted_at = self.deps.replica.read(|replica| {
            Some(replica.deletions().get(&replica.tenant_number(caller.tenant())?)?.sequence)
        });
        let message = format!("tenant {generation} {} {}", deleted_at.unwrap_or(0), caller.tenant());
        let bytes = digest_of(&code(secret, message.as_bytes())?);
        let letter =
            |byte: &u8| char::from(TENANT_KEY_ALPHABET[usize::from(*byte) % TENANT_KEY_ALPHABET.len()]);
        let key: String = bytes.iter().take(TENANT_KEY_LENGTH).map(letter).collect();
        self.store_digests(caller, None, generation, vec![digest_of(&key)]).await?;
        Ok(key)
    }

    /// Returns the subject of a key. `secret` is `None` on a node that can only verify tokens.
    ///
    /// # Errors
    /// [`ServiceError::NoSuchTask`] if the key is not valid.
    #[boxed('a)]
    pub async fn ping_target(self, key: &str, secret: Option<&[u8; 32]>) -> Result<PingTarget, ServiceError> {
        self.barrier().await?;
        let stored = self.deps.replica.read(|replica| {
            let (tenant, task) = replica.monitors().keys().owner(&digest_of(key))?;
            Some(PingTarget { tenant: replica.tenant_name(tenant)?.clone(), task })
        });
        if let Some(target) = stored {
            return Ok(target);
        }
        let secret = secret.ok_or(ServiceError::NoSuchTask)?;
        let id = signed_task(secret, key).ok_or(ServiceError::NoSuchTask)?;
        let tenant =
            self.deps.replica.read(|replica| tenant_of(replica, id)).ok_or(ServiceError::NoSuchTask)?;
        let caller = ping_caller(&tenant, format!("ping-{id}").into());
        if self.generation(&caller, Some(id)) > 0 {
            return Err(ServiceError::NoSuchTask);
        }
        // The key is valid without its digest, so a failure must not cost the ping.
        if let Err(error) = self.issue_task_keys(&caller, id, secret, 0).await {
            tracing::warn!(task = %id, %error, "cannot store a ping key; it will not survive a new signing key");
        }
        Ok(PingTarget { tenant, task: Some(id) })
    }

    /// Stores the digests of the keys that were handed out before the cluster had monitors, so that the next
    /// backup covers jobs that rarely ping. Returns once all are stored.
    #[boxed('a)]
    pub async fn store_migrated_ping_keys(self, secret: &[u8; 32]) {
        // The migration begins when a cluster with older data adopts the format.
        let is_migrated = |replica: &ClusterState| {
            replica.supports(Capability::Monitors) && !replica.monitors().is_migrating()
        };
        loop {
            if self.deps.replica.read(is_migrated) && self.try_store_migrated_ping_keys(secret).await.is_ok()
            {
                return;
            }
            tokio::time::sleep(MIGRATION_POLL_INTERVAL).await;
        }
    }

    async fn try_store_migrated_ping_keys(self, secret: &[u8; 32]) -> Result<(), ServiceError> {
        let missing: Vec<(Arc<str>, TaskId)> = self.deps.replica.read(|replica| {
            let monitors = replica.monitors();
            let missing = monitors
                .migrated()
                .filter(|(tenant, id)| monitors.keys().generation(*tenant, Some(*id)).is_none());
            missing.filter_map(|(tenant, id)| Some((replica.tenant_name(tenant)?.clone(), id))).collect()
        });
        for (tenant, id) in missing {
            self.issue_task_keys(&ping_caller(&tenant, format!("ping-{id}").into()), id, secret, 0).await?;
        }
        Ok(())
    }

    fn generation(self, caller: &Caller, task: Option<TaskId>) -> u32 {
        let read = |state: &ClusterState| {
            state.monitors().keys().generation(state.tenant_number(caller.tenant())?, task)
        };
        self.deps.replica.read(read).unwrap_or(0)
    }

    async fn issue_task_keys(
        self,
        caller: &Caller,
        id: TaskId,
        secret: &[u8; 32],
        generation: u32,
    ) -> Result<TaskPingKeys, ServiceError> {
        let keys = task_keys(secret, id, generation)?;
        let digests = keys.signed.iter().chain([&keys.uuid]).map(|key| digest_of(key)).collect();
        self.store_digests(caller, Some(id), generation, digests).await?;
        Ok(keys)
    }

    async fn store_digests(
        self,
        caller: &Caller,
        task: Option<TaskId>,
        generation: u32,
        digests: Vec<KeyDigest>,
    ) -> Result<(), ServiceError> {
        let are_stored = |state: &ClusterState| {
            digests.iter().all(|digest| state.monitors().keys().owner(digest).is_some())
        };
        if self.deps.replica.read(are_stored) {
            return Ok(());
        }
        let request = Request::Monitor(MonitorRequest::IssueKeys { task, generation, digests, since: Since });
        self.execute_with_key(caller, None, Intent::Shared(request)).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use escapement_base::codec::VERSION;
    use escapement_formats::json;
    use escapement_security::Role;

    use super::*;
    use crate::testing::{TestNode, caller};

    #[actix_web::test]
    async fn the_signed_key_of_an_early_release_works_without_its_secret_after_the_migration() {
        let node = TestNode::start();
        let ada = caller("ada", "acme", &[Role::Admin]);
        let text = br#"{"name":"old","trigger":{"type":"interval","every":"1h"},"queue_timeout":"5m",
            "action":{"type":"queue","queue":"pings"}}"#;
        let tasks = node.service.task_service();
        let checked = tasks.check_new(&ada, json::parse(text).expect("JSON"), "").expect("valid");
        let task = tasks.create_task(&ada, checked).await.expect("created").id;
        let secret = [7; 32];
        let signed = task_keys(&secret, task, 0).expect("derived").signed.expect("not rotated");

        node.scheduler(Request::AdoptFormat { version: VERSION, since: Since });
        let monitors = node.service.monitor_service();
        monitors.ping_target(&signed, None).await.expect_err("its digest is not stored yet");

        monitors.store_migrated_ping_keys(&secret).await;
        assert_eq!(monitors.ping_target(&signed, None).await.expect("stored").task, Some(task));
    }
}

//! ID tokens, with which an attempt proves to its target on whose behalf it runs.

use std::sync::Arc;
use std::time::Duration;

use escapement_actors::local_replica::LocalReplica;
use escapement_actors::ports::{AttemptOrder, Clock};
use escapement_executor::IdTokenSource;
use escapement_security::{ClusterKey, CustomRoles, Keys, Permission, Role, Vault};
use serde_json::json;

use crate::tasks::authorship::key_of;

/// How long a token is valid.
const TOKEN_LIFETIME: Duration = Duration::from_secs(5 * 60);

/// Issues tokens that targets verify with the cluster's public key, which they find at `issuer`.
#[must_use]
pub fn id_token_source(
    issuer: &str,
    replica: Arc<LocalReplica>,
    (keys, vault): (Keys, Vault),
    clock: Arc<dyn Clock>,
) -> IdTokenSource {
    let issuer = issuer.to_owned();
    Arc::new(move |order: &AttemptOrder, audience| {
        // The attempt may have been granted just before, or under a format that still starts such attempts.
        if is_owner_disabled(&replica, order) {
            return Err(format!("the task's owner `{}` is disabled or revoked", order.owner));
        }
        let key = ClusterKey::of(&keys, &vault);
        let key =
            key.ok_or("this cluster cannot sign: see security.jwt_key_file and storage.master_key_file")?;
        let now = clock.now().0.div_euclid(1_000);
        Ok(key.token(&json!({
            "iss": issuer,
            "aud": audience,
            "sub": order.owner,
            "tenant": order.tenant,
            "iat": now,
            "exp": now.saturating_add_unsigned(TOKEN_LIFETIME.as_secs()),
            "jti": format!("{}-{}", order.execution, order.attempt),
            "task_id": order.task.to_string(),
            "execution_id": order.execution.to_string(),
            "fencing_token": order.fencing_token,
            "requested_by": order.requested_by,
            "permissions": permissions_of(&replica, order, &keys.current_roles()),
        })))
    })
}

fn is_owner_disabled(replica: &LocalReplica, order: &AttemptOrder) -> bool {
    replica.read(|state| {
        let state = state.for_attempts_of(&order.tenant);
        let tenant = state.tenant_number(&order.tenant);
        tenant.is_some_and(|tenant| state.security().is_disabled(tenant, &order.owner.as_str().into()))
    })
}

/// The task owner's current permissions. `None` if the owner is a person, whose permissions are only known
/// from their own token.
fn permissions_of(
    replica: &LocalReplica,
    order: &AttemptOrder,
    custom: &CustomRoles,
) -> Option<Vec<&'static str>> {
    let roles = replica.read(|state| {
        Some(key_of(state.for_attempts_of(&order.tenant), &order.tenant, &order.owner)?.roles.clone())
    })?;
    let roles: Vec<Role> = roles.iter().filter_map(|role| custom.named(role).ok()).collect();
    let has = |permission: &&Permission| roles.iter().any(|role| role.has(**permission));
    Some(Permission::ALL.iter().filter(has).map(|permission| permission.name()).collect())
}

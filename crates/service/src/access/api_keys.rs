//! API keys, which programs use instead of tokens. A tenant's administrators create, list and revoke them.

use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_boxed::boxed;
use escapement_domain::capability::Capability;
use escapement_domain::codec::Since;
use escapement_domain::command::Request;
use escapement_domain::limits::API_KEY_USE_RECORD_INTERVAL;
use escapement_domain::replica::security::StoredApiKey;
use escapement_domain::security::{API_KEY_SUBJECT, ApiKey, KeyLimits, SecurityRequest};
use escapement_domain::timestamp::{Span, Timestamp};
use escapement_formats::json::ValidationError;
use escapement_security::{ApiKeyText, CustomRoles, Permission, Principal, Role, TokenError};

use super::AccessService;
use super::input::api_key_name;
use crate::caller::{Caller, Consistency};
use crate::error::ServiceError;

/// The settings of a new key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiKeyInput {
    /// Its name.
    pub name: Arc<str>,
    /// The roles that it grants.
    pub roles: Vec<Role>,
    /// Its lifetime. Without one, it is valid until revoked.
    pub expires_in: Option<Span>,
    /// What it is limited to.
    pub limits: KeyLimits,
}

/// A key's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiKeyView {
    /// Its name.
    pub name: Arc<str>,
    /// The names of its roles.
    pub roles: Vec<Arc<str>>,
    /// When it was created.
    pub created_at: Timestamp,
    /// Who created it.
    pub created_by: Arc<str>,
    /// When it expires.
    pub expires_at: Option<Timestamp>,
    /// When it was last used, to the hour.
    pub last_used_at: Option<Timestamp>,
    /// What it is limited to.
    pub limits: KeyLimits,
}

impl From<&StoredApiKey> for ApiKeyView {
    fn from(stored: &StoredApiKey) -> Self {
        let StoredApiKey { key, created_at, created_by, used_at } = stored;
        Self {
            name: key.name.clone(),
            roles: key.roles.clone(),
            created_at: *created_at,
            created_by: created_by.clone(),
            expires_at: key.expires_at,
            last_used_at: *used_at,
            limits: key.limits.clone(),
        }
    }
}

impl<'a> AccessService<'a> {
    /// Creates a key. Its secret text is returned once and is not stored.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn create_api_key(
        self,
        caller: &Caller,
        input: &ApiKeyInput,
    ) -> Result<(ApiKeyView, ApiKeyText), ServiceError> {
        caller.may(Permission::ManageTokens)?;
        // The new key would not inherit the limits.
        if caller.principal.limits.is_some() {
            let detail = "a limited API key cannot create API keys".into();
            return Err(ServiceError::Invalid {
                faults: vec![ValidationError { pointer: String::new(), detail }],
            });
        }
        // Callers cannot grant permissions that they lack.
        let given = |permission: &&Permission| input.roles.iter().any(|role| role.has(**permission));
        Permission::ALL.iter().filter(given).try_for_each(|permission| caller.may(*permission))?;
        api_key_name(&input.name).map_err(|error| ServiceError::Invalid { faults: vec![error] })?;
        self.require(Capability::Secrets, "API keys").await?;
        self.await_readable(Consistency::Linearizable).await?;
        self.may_name_key(caller, &input.name)?;
        if input.limits != KeyLimits::default() {
            self.require(Capability::KeyLimits, "API keys that are limited to queues, labels or calls")
                .await?;
        }
        if !input.limits.host_labels.is_empty() {
            self.require(Capability::Agents, "API keys that are limited to host labels").await?;
        }
        let is_recorded = self.deps.machine.supports(Capability::KeyCreators);
        let unvouched =
            input.roles.iter().filter(|role| is_recorded && !self.vouches_for(caller, role.name()));
        let unvouched_roles = unvouched.map(|role| role.name().into()).collect();
        let text = ApiKeyText::fresh(self.entropy());
        let key = ApiKey {
            name: input.name.clone(),
            id: text.id,
            digest: text.digest,
            roles: input.roles.iter().map(|role| role.name().into()).collect(),
            expires_at: input.expires_in.map(|life| self.now().plus(life)),
            limits: input.limits.clone(),
            unvouched_roles,
        };
        let request = SecurityRequest::CreateApiKey { key, since: Since };
        // Ignore the client's idempotency key: a retry would return a different secret from the stored one.
        self.execute_with_key(caller, None, Intent::Shared(Request::Security(request))).await?;
        let created = self
            .deps
            .machine
            .read(|replica| replica.security().api_key(text.id).map(|(_, created)| created.into()));
        // The key was created, so if it is missing it has been revoked since.
        Ok((created.ok_or(ServiceError::Behind)?, text))
    }

    /// Lists keys, by name.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn api_keys(self, caller: &Caller) -> Result<Vec<ApiKeyView>, ServiceError> {
        caller.may(Permission::ManageTokens)?;
        self.await_readable(caller.consistency).await?;
        Ok(self.deps.machine.read(|replica| {
            let tenant = replica.tenant_number(caller.tenant());
            let keys = tenant.into_iter().flat_map(|tenant| replica.security().api_keys_of(tenant));
            keys.map(|(_, stored)| stored.into()).collect()
        }))
    }

    /// Revokes a key. Each node rejects it once it has applied the revocation.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn revoke_api_key(self, caller: &Caller, name: &str) -> Result<(), ServiceError> {
        caller.may(Permission::ManageTokens)?;
        self.require(Capability::Secrets, "API keys").await?;
        let request = SecurityRequest::RevokeApiKey { name: name.into(), since: Since };
        self.execute(caller, Intent::Shared(Request::Security(request))).await.map(drop)
    }

    /// Authenticates an API key, resolving its roles with `custom`. Also returns whether this use should be
    /// recorded.
    ///
    /// # Errors
    /// [`TokenError`] if the key is unknown or has expired.
    pub fn holder_of(self, key: &ApiKeyText, custom: &CustomRoles) -> Result<(Principal, bool), TokenError> {
        let now = self.now();
        self.deps.machine.read(|replica| {
            let (tenant, stored) = replica.security().api_key(key.id).ok_or(TokenError::UnknownApiKey)?;
            if stored.key.digest != key.digest {
                return Err(TokenError::UnknownApiKey);
            }
            if stored.key.expires_at.is_some_and(|end| end <= now) {
                return Err(TokenError::Expired);
            }
            let tenant = replica.tenant_name(tenant).ok_or(TokenError::UnknownApiKey)?.to_string();
            let subject = ApiKey::subject(&stored.key.name);
            let roles = stored.key.roles.iter().filter_map(|role| custom.named(role).ok()).collect();
            let is_noted = stored.used_at.is_some_and(|used| now.since(used) < API_KEY_USE_RECORD_INTERVAL);
            let limits = Some(&stored.key.limits).filter(|limits| **limits != KeyLimits::default());
            let limits = limits.map(|limits| Arc::new(limits.clone()));
            Ok((Principal { subject, tenant, roles, limits }, !is_noted))
        })
    }

    /// Records that a key was used in this request.
    #[boxed('a)]
    pub async fn record_api_key_use(self, holder: Principal, correlation_id: Arc<str>) {
        let Some(name) = holder.subject.strip_prefix(API_KEY_SUBJECT) else { return };
        let request = SecurityRequest::UseApiKey { name: name.into(), since: Since };
        let caller = Caller {
            principal: holder.clone(),
            correlation_id,
            idempotency: None,
            consistency: Consistency::Local,
        };
        let recorded = self.execute(&caller, Intent::Shared(Request::Security(request))).await;
        if let Err(error) = recorded {
            tracing::debug!(%error, "cannot record the use of an API key");
        }
    }
}

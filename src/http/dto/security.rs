//! Secrets, API keys and revoked tokens, as they are sent and answered.

use std::collections::BTreeMap;

use serde::Serialize;
use utoipa::ToSchema;

use crate::service::{ApiKeyView, DisabledUserView, RevokedTokenView, SecretView};

/// What a client writes of a secret.
#[derive(Debug, Serialize, ToSchema)]
#[allow(dead_code, reason = "the shape of a schema")]
pub(in crate::http) struct SecretValue {
    /// Any text of at most 49152 bytes; it is never returned. Required unless `allow` changes an existing secret.
    #[serde(default)]
    value: String,
    /// Who may use it in tasks. If it is left out, the scope is kept; `{}` removes it.
    #[serde(default)]
    allow: Option<SecretScope>,
}

/// Who may use a secret: the owners that are listed, and the API keys that are limited to all of the labels.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::http) struct SecretScope {
    /// Matched against the label limit of the API key that saves a task, never against the task's own labels.
    #[serde(default)]
    #[schema(example = json!({"team": "qa"}))]
    labels: BTreeMap<String, String>,
    /// Subjects: the `sub` of a token, or `key:NAME` for an API key. At most 64.
    #[serde(default)]
    #[schema(example = json!(["ada", "key:deploy"]))]
    owners: Vec<String>,
}

/// A secret, without its value.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::http) struct Secret {
    /// Its name, from the path.
    #[schema(example = "runner-token")]
    name: String,
    /// Counts its values, from 1.
    version: u32,
    /// When it got this one.
    updated_at: String,
    /// From whom.
    updated_by: String,
    /// Who may use it. Null if it has no scope: then everybody may, except API keys that are limited to labels.
    allow: Option<SecretScope>,
}

/// What is wanted of a new API key.
#[derive(Debug, Serialize, ToSchema)]
#[allow(dead_code, reason = "the shape of a schema")]
pub(in crate::http) struct WantedApiKey {
    /// Its name: 1 to 128 letters, digits, `-`, `_` and `.`
    #[schema(example = "ci")]
    name: String,
    /// What its bearer may do: no more than whoever makes it.
    #[schema(example = json!(["editor"]))]
    roles: Vec<String>,
    /// How long it is good; until it is revoked if it is left out.
    #[serde(default)]
    #[schema(example = "90d")]
    expires_in: Option<String>,
    /// The queues from which it leases work. Where queues or labels are named, it reaches nothing else.
    #[serde(default)]
    queues: Vec<String>,
    /// The labels of the tasks that it reaches: those that have all of them.
    #[serde(default)]
    #[schema(example = json!({"team": "qa"}))]
    labels: BTreeMap<String, String>,
    /// The calls that it makes, by their operation ids; all that its roles allow if it is empty.
    #[serde(default)]
    #[schema(example = json!(["run_task", "get_execution"]))]
    calls: Vec<String>,
}

/// An API key, without the key itself.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::http) struct ApiKey {
    /// Its name.
    name: String,
    /// What its bearer may do.
    roles: Vec<String>,
    /// When it was made.
    created_at: String,
    /// By whom.
    created_by: String,
    /// It is good until then; until it is revoked if it is null.
    #[schema(required = true)]
    expires_at: Option<String>,
    /// When it was used last, to the hour.
    #[schema(required = true)]
    last_used_at: Option<String>,
    /// The queues to which it is limited.
    queues: Vec<String>,
    /// The labels to which it is limited.
    labels: BTreeMap<String, String>,
    /// The calls to which it is limited, by their operation ids.
    calls: Vec<String>,
}

/// An API key that was just made.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::http) struct NewApiKey {
    /// The key itself, which is told now and never again.
    #[schema(example = "esc_0123456789abcdef_…")]
    pub(in crate::http) token: String,
    #[serde(flatten)]
    pub(in crate::http) key: ApiKey,
}

/// Which token is to be revoked.
#[derive(Debug, Serialize, ToSchema)]
#[allow(dead_code, reason = "the shape of a schema")]
pub(in crate::http) struct TokenToRevoke {
    /// The token's `jti`.
    jti: String,
    /// When it expires, after which it need not be remembered.
    #[serde(default)]
    #[schema(example = "2026-03-01T02:00:00Z")]
    expires_at: Option<String>,
}

/// A token that opens nothing any more.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::http) struct RevokedToken {
    /// The token's `jti`.
    jti: String,
    /// When it expires, if that was said.
    #[schema(required = true)]
    expires_at: Option<String>,
    /// When it was revoked.
    revoked_at: String,
    /// By whom.
    revoked_by: String,
}

/// Who is to be disabled.
#[derive(Debug, Serialize, ToSchema)]
#[allow(dead_code, reason = "the shape of a schema")]
pub(in crate::http) struct UserToDisable {
    /// The `sub` of their tokens; `key:NAME` for an API key.
    #[schema(example = "ada")]
    subject: String,
}

/// Somebody of whom nothing runs, and whose tokens open nothing.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::http) struct DisabledUser {
    /// The `sub` of their tokens.
    subject: String,
    /// Since when.
    disabled_at: String,
    /// By whom.
    disabled_by: String,
}

impl From<DisabledUserView> for DisabledUser {
    fn from(view: DisabledUserView) -> Self {
        Self {
            subject: view.subject.to_string(),
            disabled_at: view.disabled_at.to_string(),
            disabled_by: view.disabled_by.to_string(),
        }
    }
}

impl From<RevokedTokenView> for RevokedToken {
    fn from(view: RevokedTokenView) -> Self {
        Self {
            jti: view.id.to_string(),
            expires_at: view.expires_at.map(|at| at.to_string()),
            revoked_at: view.revoked_at.to_string(),
            revoked_by: view.revoked_by.to_string(),
        }
    }
}

impl From<SecretView> for Secret {
    fn from(view: SecretView) -> Self {
        let labels = view.scope.labels.iter().filter_map(|label| label.split_once('='));
        let scope = SecretScope {
            labels: labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            owners: view.scope.owners.iter().map(ToString::to_string).collect(),
        };
        Self {
            allow: (!view.scope.is_empty()).then_some(scope),
            name: view.name.to_string(),
            version: view.version,
            updated_at: view.updated_at.to_string(),
            updated_by: view.updated_by.to_string(),
        }
    }
}

impl From<ApiKeyView> for ApiKey {
    fn from(view: ApiKeyView) -> Self {
        let labels = view.limits.labels.iter().filter_map(|label| label.split_once('='));
        Self {
            name: view.name.to_string(),
            roles: view.roles.iter().map(ToString::to_string).collect(),
            created_at: view.created_at.to_string(),
            created_by: view.created_by.to_string(),
            expires_at: view.expires_at.map(|at| at.to_string()),
            last_used_at: view.last_used_at.map(|at| at.to_string()),
            queues: view.limits.queues.iter().map(ToString::to_string).collect(),
            labels: labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            calls: view.limits.calls.iter().map(ToString::to_string).collect(),
        }
    }
}

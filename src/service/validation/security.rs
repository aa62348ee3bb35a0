//! Reads secrets, API keys and what names tokens.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_domain::limits::{SECRET_BYTES_MAX, SECRET_OWNERS_MAX, TOKEN_ID_BYTES_MAX};
use escapement_domain::security::{KeyLimits, SecretScope};
use escapement_domain::timestamp::{Span, Timestamp};

use super::queue;
use crate::json::{Fault, Faults, Field, Node, read_object};
use crate::security::{CustomRoles, Role, SUBJECT_BYTES_MAX};
use crate::service::{SecretChange, WantedApiKey};
use crate::task_document::{labels, name_of};

/// How long an API key may be good.
const LIFE_MAX: Span = Span::hours(24 * 366 * 10);

/// Checks what a client calls a secret.
///
/// # Errors
/// What is allowed.
pub fn secret_name(name: &str) -> Result<(), Fault> {
    name_of("a secret", name)
}

/// Checks what a client calls an API key.
///
/// # Errors
/// What is allowed.
pub fn api_key_name(name: &str) -> Result<(), Fault> {
    name_of("an API key", name).map_err(|fault| Fault { pointer: "/name".into(), ..fault })
}

/// Reads the value of a secret.
///
/// # Errors
/// Every fault, at least one.
pub fn secret_value(node: Node<'_>) -> Result<String, Vec<Fault>> {
    read_object(node, "a secret", |fields, faults| value(&fields.required("value", faults)?, faults))
}

/// Reads the value of a secret, its scope, or both.
///
/// # Errors
/// Every validation error, at least one.
pub fn secret_change(node: Node<'_>) -> Result<SecretChange, Vec<Fault>> {
    read_object(node, "a secret", |fields, faults| {
        let allow = fields.take("allow");
        let written = if allow.is_some() { fields.take("value") } else { fields.required("value", faults) };
        Some(SecretChange {
            value: written.and_then(|field| value(&field, faults)),
            scope: allow.and_then(|field| scope(&field, faults)),
        })
    })
}

fn value(field: &Field<'_>, faults: &mut Faults) -> Option<String> {
    field.text(1..=SECRET_BYTES_MAX, |_| true, "", faults)
}

fn scope(field: &Field<'_>, faults: &mut Faults) -> Option<SecretScope> {
    let before = faults.len();
    let mut fields = field.object(faults)?;
    let labels = fields.read("labels", faults, key_labels);
    let owners = fields.read("owners", faults, owners);
    fields.finish("the scope of a secret", faults);
    let has_lists = labels.is_some() || owners.is_some();
    let scope = SecretScope { labels: labels.unwrap_or_default(), owners: owners.unwrap_or_default() };
    // A script whose list came out empty must not open the secret to everybody.
    if has_lists && scope.is_empty() && faults.len() == before {
        faults.add(&field.pointer, "list at least one label or owner, or send `{}` to remove the scope");
    }
    Some(scope)
}

fn owners(field: &Field<'_>, faults: &mut Faults) -> Option<Vec<Arc<str>>> {
    let elements = field.elements(faults)?;
    if elements.len() > SECRET_OWNERS_MAX {
        let found = elements.len();
        faults.add(
            &field.pointer,
            format!("at most {SECRET_OWNERS_MAX} owners are allowed; these are {found}"),
        );
        return None;
    }
    let owners = elements.iter().filter_map(|owner| owner.line(SUBJECT_BYTES_MAX, faults));
    Some(owners.map(Arc::from).collect::<BTreeSet<_>>().into_iter().collect())
}

/// Reads what is wanted of a new API key, whose roles may be among `custom`.
///
/// # Errors
/// Every fault, at least one.
pub fn api_key(node: Node<'_>, custom: &CustomRoles) -> Result<WantedApiKey, Vec<Fault>> {
    read_object(node, "an API key", |fields, faults| {
        let name = fields.required("name", faults).and_then(|field| field.string(faults));
        let roles = fields.required("roles", faults).and_then(|field| roles(&field, custom, faults));
        let life = Span::minutes(1)..=LIFE_MAX;
        let expires_in = fields.read("expires_in", faults, |field, faults| field.span(life, faults));
        let limits = KeyLimits {
            queues: fields.read("queues", faults, queues).unwrap_or_default(),
            labels: fields.read("labels", faults, key_labels).unwrap_or_default(),
            calls: fields.read("calls", faults, calls).unwrap_or_default(),
        };
        Some(WantedApiKey { name: name?.into(), roles: roles?, expires_in, limits })
    })
}

/// Reads which token is to be revoked: its `jti`, and when it expires.
///
/// # Errors
/// Every fault, at least one.
pub fn token_to_revoke(node: Node<'_>) -> Result<(String, Option<Timestamp>), Vec<Fault>> {
    read_object(node, "a token to be revoked", |fields, faults| {
        let id = fields.required("jti", faults).and_then(|field| field.line(TOKEN_ID_BYTES_MAX, faults));
        let expires_at = fields.read("expires_at", faults, |field, faults| field.instant(faults));
        Some((id?, expires_at))
    })
}

/// Reads who is to be disabled.
///
/// # Errors
/// Every fault, at least one.
pub fn user_to_disable(node: Node<'_>) -> Result<String, Vec<Fault>> {
    read_object(node, "a user to be disabled", |fields, faults| {
        fields.required("subject", faults)?.line(SUBJECT_BYTES_MAX, faults)
    })
}

fn queues(field: &Field<'_>, faults: &mut Faults) -> Option<Vec<Arc<str>>> {
    let elements = field.elements(faults)?;
    let mut read = |element: &Field<'_>| {
        let name = queue(&element.string(faults)?);
        name.map_err(|fault| faults.add(&element.pointer, fault.detail)).ok()
    };
    Some(elements.iter().filter_map(&mut read).collect())
}

/// Labels as `name=value`.
fn key_labels(field: &Field<'_>, faults: &mut Faults) -> Option<Vec<Arc<str>>> {
    let labels = labels(field, faults)?;
    Some(labels.iter().map(|(name, value)| format!("{name}={value}").into()).collect())
}

fn calls(field: &Field<'_>, faults: &mut Faults) -> Option<Vec<Arc<str>>> {
    let elements = field.elements(faults)?;
    Some(elements.iter().filter_map(|name| Some(name.string(faults)?.into())).collect())
}

fn roles(field: &Field<'_>, custom: &CustomRoles, faults: &mut Faults) -> Option<Vec<Role>> {
    let elements = field.elements(faults)?;
    if elements.is_empty() {
        faults.add(&field.pointer, "an API key needs at least one role");
    }
    let mut role = |element: &Field<'_>| {
        let found = custom.named(&element.string(faults)?);
        found.map_err(|detail| faults.add(&element.pointer, detail)).ok()
    };
    let mut roles: Vec<Role> = elements.iter().filter_map(&mut role).collect();
    roles.sort_unstable();
    roles.dedup();
    Some(roles)
}

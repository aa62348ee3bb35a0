//! Rotation and suspension of API keys.
//!
//! A key has an identity, which owns tasks, and a secret, which authenticates. Everything here concerns only the secret. A
//! key is suspended while its secret may be in the wrong hands: with a user who was disabled, or after a restore that may
//! have undone its revocation.
//!
//! Invariant: neither a rotation nor a suspension affects a task or an execution. Does not contain: creating and revoking keys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::apply::{ApplyContext, check_limit};
use super::security::{Security, StoredApiKey};
use crate::capability::Capability;
use crate::codec::Since;
use crate::event::Event;
use crate::extension::RejectionExtension;
use crate::footprint::footprint;
use crate::identifier::TenantId;
use crate::limits::{API_KEYS_MAX, REPLACED_SECRETS_MAX};
use crate::planted::Defect;
use crate::record::Record;
use crate::response::{Accepted, Rejection};
use crate::security::{API_KEY_SUBJECT, ApiKey, SecurityEvent, Suspension};
use crate::timestamp::{Span, Timestamp};

/// The latest rotation of an API key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRotation {
    /// When it happened.
    pub at: Timestamp,
    /// The user who did it.
    pub by: Arc<str>,
    /// The earlier secrets that it left valid. There are several if a rotation is repeated, for example because its
    /// response was lost: the secret that is still in use must not end early.
    pub replaced: Vec<ReplacedSecret>,
}

/// An earlier secret of an API key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplacedSecret {
    digest: [u8; 32],
    /// When it ends.
    pub until: Timestamp,
    /// The person who got it.
    person: Arc<str>,
}

footprint! {
    KeyRotation, 48 {
        heap: by, replaced;
        flat: at;
    }
    ReplacedSecret, 56 {
        heap: person;
        flat: digest, until;
    }
}

footprint! {
    match Suspension, 16 {
        Self::Restore => [],
        Self::User(subject) => [subject],
    }
}

/// Why a secret does not authenticate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyRefusal {
    /// It is not a secret of this key, or its overlap is over.
    Unknown,
    /// The key has expired.
    Expired,
    /// The key is suspended.
    Suspended(Suspension),
}

impl StoredApiKey {
    /// Checks the digest of a secret that a client has sent.
    ///
    /// # Errors
    /// [`KeyRefusal`].
    pub fn check(&self, digest: &[u8; 32], now: Timestamp) -> Result<(), KeyRefusal> {
        let valid_at = if Defect::EndlessOverlap.is_planted() { self.issued_at() } else { now };
        if self.key.digest != *digest && !self.overlapping(valid_at).any(|it| it.digest == *digest) {
            return Err(KeyRefusal::Unknown);
        }
        // A disabled user comes first, because confirming the restored keys would not help.
        if let Some(cause) = self.suspensions.iter().max_by_key(|cause| cause.user().is_some()) {
            return Err(KeyRefusal::Suspended(cause.clone()));
        }
        if self.key.expires_at.is_some_and(|end| end <= now) {
            return Err(KeyRefusal::Expired);
        }
        Ok(())
    }

    /// Whether a digest is that of its secret, or of one that its latest rotation has left valid for a while.
    #[must_use]
    pub fn knows(&self, digest: &[u8; 32]) -> bool {
        self.key.digest == *digest || self.overlapping(self.issued_at()).any(|it| it.digest == *digest)
    }

    /// When it got its latest secret.
    #[must_use]
    pub fn issued_at(&self) -> Timestamp {
        self.rotation.as_ref().map_or(self.created_at, |rotation| rotation.at)
    }

    /// The lifetime of its latest secret; `None` if that does not expire.
    #[must_use]
    pub fn lifetime(&self) -> Option<Span> {
        self.key.expires_at.map(|end| end.since(self.issued_at()))
    }

    /// The earlier secrets that are valid at an instant.
    pub fn overlapping(&self, at: Timestamp) -> impl Iterator<Item = &ReplacedSecret> {
        self.rotation.iter().flat_map(|rotation| &rotation.replaced).filter(move |it| at < it.until)
    }
}

impl Security {
    /// The people who have got a secret of a key that is valid at an instant.
    fn people_behind(&self, tenant: TenantId, stored: &StoredApiKey, at: Timestamp) -> BTreeSet<Arc<str>> {
        let subject: Arc<str> = ApiKey::subject(&stored.key.name).into();
        let latest = self.person_behind(tenant, &subject).clone();
        stored.overlapping(at).map(|it| it.person.clone()).chain([latest]).collect()
    }

    /// The names of the keys whose secret a user or another key has got, directly or through further keys.
    #[must_use]
    pub fn keys_known_to(&self, tenant: TenantId, subject: &Arc<str>, at: Timestamp) -> BTreeSet<Arc<str>> {
        let mut keys = Vec::from_iter(self.api_keys_of(tenant));
        let Some(own_name) = subject.strip_prefix(API_KEY_SUBJECT) else {
            keys.retain(|(_, stored)| self.people_behind(tenant, stored, at).contains(subject));
            if Defect::OverlookedKey.is_planted() {
                keys.retain(|(_, stored)| !stored.created_by.starts_with(API_KEY_SUBJECT));
            }
            return keys.into_iter().map(|(name, _)| name.clone()).collect();
        };

        let mut issued = BTreeMap::<&str, Vec<&Arc<str>>>::new();
        for (name, stored) in keys {
            let issuers = stored.rotation.iter().map(|rotation| &rotation.by).chain([&stored.created_by]);
            for issuer in issuers.filter_map(|issuer| issuer.strip_prefix(API_KEY_SUBJECT)) {
                issued.entry(issuer).or_default().push(name);
            }
        }

        // Keys can rotate each other, so each issuer is removed when it is visited.
        let mut found = BTreeSet::new();
        let mut unvisited = vec![own_name];
        while let Some(issuer) = unvisited.pop() {
            for name in issued.remove(issuer).unwrap_or_default() {
                found.insert(name.clone());
                unvisited.push(name);
            }
        }
        found.remove(own_name);
        found
    }

    pub(super) fn evolve_api_keys(&mut self, record: &Record, event: &SecurityEvent) {
        let tenant = record.header.tenant;
        match event {
            SecurityEvent::ApiKeyRotated { name, digest, expires_at, overlap_until, .. } => {
                self.replace_secret(record, name, *digest, *expires_at, *overlap_until);
            }
            SecurityEvent::ApiKeysSuspended { names, cause, kept, .. } => {
                self.change_suspensions(tenant, names, &|all| all.push(cause.clone()));
                self.change_suspensions(tenant, kept, &|all| all.retain(|other| other != cause));
            }
            SecurityEvent::ApiKeysResumed { names, subject, .. } => {
                self.change_suspensions(tenant, names, &|all| all.retain(|it| it.user() != Some(subject)));
            }
            SecurityEvent::ApiKeysConfirmed { names, .. } => {
                self.change_suspensions(tenant, names, &Vec::clear)
            }
            _ => debug_assert!(false, "{} is no rotation or suspension", event.name()),
        }
    }

    fn change_suspensions(
        &mut self,
        tenant: TenantId,
        names: &[Arc<str>],
        change: &dyn Fn(&mut Vec<Suspension>),
    ) {
        for name in names {
            if let Some(stored) = self.api_keys.get_mut(&(tenant, name.clone())) {
                change(&mut stored.suspensions);
            }
        }
    }

    fn replace_secret(
        &mut self,
        record: &Record,
        name: &Arc<str>,
        digest: [u8; 32],
        expires_at: Option<Timestamp>,
        overlap_until: Timestamp,
    ) {
        let tenant = record.header.tenant;
        let at = record.header.at;
        let subject: Arc<str> = ApiKey::subject(name).into();
        let previous_person = self.person_behind(tenant, &subject).clone();
        let person = self.person_behind(tenant, &record.header.actor).clone();

        // A key from before format 23 names only the key that created it, and must not follow that to another person.
        let created = self.api_keys_of(tenant).filter(|(_, stored)| stored.created_by == subject);
        for child in
            Vec::from_iter(created.map(|(name, _)| (tenant, Arc::<str>::from(ApiKey::subject(name)))))
        {
            if !self.key_creators.contains_key(&child) {
                self.key_creators.insert(child, previous_person.clone());
            }
        }
        self.key_creators.insert((tenant, subject), person);

        let Some(stored) = self.api_keys.get_mut(&(tenant, name.clone())) else { return };
        let until = overlap_until.min(stored.key.expires_at.unwrap_or(overlap_until));
        let mut replaced = stored.rotation.take().map(|rotation| rotation.replaced).unwrap_or_default();
        replaced.push(ReplacedSecret { digest: stored.key.digest, until, person: previous_person });
        for secret in &mut replaced {
            secret.until = secret.until.min(until);
        }
        replaced.retain(|secret| at < secret.until);
        debug_assert!(replaced.len() <= REPLACED_SECRETS_MAX);

        stored.key.digest = digest;
        stored.key.expires_at = expires_at;
        stored.rotation = Some(Box::new(KeyRotation { at, by: record.header.actor.clone(), replaced }));
        stored.suspensions.clear();
    }
}

impl ApplyContext<'_> {
    /// A node that is behind may still accept a caller who has lost access. Such a caller must not get a lasting way in.
    pub(super) fn require_access(&self) -> Result<(), Rejection> {
        let security = &self.replica.security;
        let caller = self.owner();
        let key = caller.strip_prefix(API_KEY_SUBJECT).and_then(|it| security.api_key_named(self.tenant, it));
        let has_lost_access =
            security.is_disabled(self.tenant, &caller) || key.is_some_and(|it| !it.suspensions.is_empty());
        if has_lost_access && self.replica.supports(Capability::KeySuspensions) {
            return Err(Rejection::Extension(RejectionExtension::LostAccess(caller, Since)));
        }
        Ok(())
    }

    fn existing_api_key(&self, name: &Arc<str>) -> Result<&StoredApiKey, Rejection> {
        let stored = self.replica.security.api_key_named(self.tenant, name);
        stored.ok_or_else(|| Rejection::NoSuchApiKey { name: name.clone(), since: Since })
    }

    pub(super) fn require_api_keys(&self, names: &[Arc<str>]) -> Result<(), Rejection> {
        check_limit("API keys", names.len(), API_KEYS_MAX)?;
        names.iter().try_for_each(|name| self.existing_api_key(name).map(drop))
    }

    pub(super) fn rotate_api_key(
        &mut self,
        name: &Arc<str>,
        id: u64,
        digest: [u8; 32],
        expires_at: Option<Timestamp>,
        overlap: Span,
    ) -> Result<Accepted, Rejection> {
        self.require_access()?;
        let stored = self.existing_api_key(name)?;
        if stored.key.id != id {
            return Err(Rejection::Outdated);
        }

        // The rotation ends the suspension, which must not bring back the secret that it was about.
        let overlap = if stored.suspensions.is_empty() { overlap } else { Span::ZERO };
        if overlap != Span::ZERO {
            let count = stored.overlapping(self.at).count() + 1;
            check_limit("earlier secrets of an API key in their overlap", count, REPLACED_SECRETS_MAX)?;
        }

        let overlap_until = self.at.plus(overlap);
        let event = SecurityEvent::ApiKeyRotated {
            name: name.clone(),
            digest,
            expires_at,
            overlap_until,
            since: Since,
        };
        self.record(self.tenant, Event::Security(event));
        Ok(Accepted::Done)
    }

    pub(super) fn confirm_api_keys(&mut self, names: &[Arc<str>]) -> Result<Accepted, Rejection> {
        self.require_access()?;
        self.require_api_keys(names)?;

        let named = BTreeSet::from_iter(names);
        let names =
            self.names_of_keys(self.tenant, &|it| !it.suspensions.is_empty() && named.contains(&it.key.name));
        if !names.is_empty() {
            self.record(
                self.tenant,
                Event::Security(SecurityEvent::ApiKeysConfirmed { names, since: Since }),
            );
        }
        Ok(Accepted::Done)
    }

    /// Suspends the keys of a user who is being disabled, except for those that the caller keeps.
    pub(super) fn suspend_keys_of(&mut self, subject: &Arc<str>, kept: &[Arc<str>]) {
        if !self.replica.supports(Capability::KeySuspensions) {
            return;
        }
        let mut names = self.replica.security.keys_known_to(self.tenant, subject, self.at);
        let mut kept = kept.to_vec();
        kept.retain(|name| names.remove(name));
        self.suspend(self.tenant, &names, Suspension::User(subject.clone()), kept);
    }

    /// Ends the suspensions that disabling a user has caused.
    pub(super) fn resume_keys_of(&mut self, subject: &Arc<str>) {
        let cause = Suspension::User(subject.clone());
        let names = self.names_of_keys(self.tenant, &|stored| stored.suspensions.contains(&cause));
        if !names.is_empty() {
            let event = SecurityEvent::ApiKeysResumed { names, subject: subject.clone(), since: Since };
            self.record(self.tenant, Event::Security(event));
        }
    }

    /// Lets all keys of a restored or imported tenant wait for a confirmation.
    pub(super) fn suspend_restored_keys(&mut self, tenant: TenantId) {
        if self.replica.supports(Capability::KeySuspensions) {
            let names = self.replica.security.api_keys_of(tenant).map(|(name, _)| name.clone()).collect();
            self.suspend(tenant, &names, Suspension::Restore, Vec::new());
        }
    }

    /// An imported tenant inherits the users that its deleted predecessor has disabled since the export.
    pub(super) fn suspend_keys_of_disabled_users(&mut self, tenant: TenantId) {
        if !self.replica.supports(Capability::KeySuspensions) {
            return;
        }
        let security = &self.replica.security;
        let mut by_user = BTreeMap::<Arc<str>, BTreeSet<Arc<str>>>::new();
        for (name, stored) in security.api_keys_of(tenant) {
            for person in security.people_behind(tenant, stored, self.at) {
                if security.is_disabled(tenant, &person) {
                    by_user.entry(person).or_default().insert(name.clone());
                }
            }
        }
        for (person, names) in by_user {
            self.suspend(tenant, &names, Suspension::User(person), Vec::new());
        }
    }

    fn suspend(
        &mut self,
        tenant: TenantId,
        names: &BTreeSet<Arc<str>>,
        cause: Suspension,
        kept: Vec<Arc<str>>,
    ) {
        let names = self
            .names_of_keys(tenant, &|it| names.contains(&it.key.name) && !it.suspensions.contains(&cause));
        if !names.is_empty() || !kept.is_empty() {
            self.record(
                tenant,
                Event::Security(SecurityEvent::ApiKeysSuspended { names, cause, kept, since: Since }),
            );
        }
    }

    fn names_of_keys(&self, tenant: TenantId, selects: &dyn Fn(&StoredApiKey) -> bool) -> Vec<Arc<str>> {
        let keys = self.replica.security.api_keys_of(tenant);
        keys.filter(|(_, stored)| selects(stored)).map(|(name, _)| name.clone()).collect()
    }
}

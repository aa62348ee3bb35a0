//! The tenants' [ended sessions](crate::session).

use std::sync::Arc;

use super::apply::{ApplyContext, check_limit};
use super::security::{Security, of};
use super::shards::Transfer;
use crate::codec::Since;
use crate::event::Event;
use crate::identifier::TenantId;
use crate::limits::SIGNED_OUT_USERS_MAX;
use crate::response::{Accepted, Rejection};
use crate::security::SecurityEvent;
use crate::session::{EndedSession, SessionId};
use crate::timestamp::Timestamp;

impl Security {
    /// Whether a user has signed out of a session.
    #[must_use]
    pub fn is_signed_out(&self, tenant: TenantId, subject: &str, session: SessionId) -> bool {
        self.sign_outs.get(&(tenant, subject.into())).is_some_and(|ended| ended.contains(session))
    }

    pub(super) fn end_session(&mut self, user: (TenantId, Arc<str>), session: EndedSession, now: Timestamp) {
        let expired = of(&self.sign_outs, user.0).filter(|(_, ended)| ended.have_expired(now));
        for subject in Vec::from_iter(expired.map(|(subject, _)| subject.clone())) {
            self.sign_outs.remove(&(user.0, subject));
        }
        self.sign_outs.entry(user).or_default().add(session, now);
    }

    /// Gives a deleted tenant's ended sessions to its successor, except for users who have signed out there.
    pub(super) fn inherit_sign_outs(&mut self, transfer: Transfer) {
        for (user, ended) in Vec::from_iter(transfer.entries(&self.sign_outs)) {
            self.sign_outs.entry(user).or_insert(ended);
        }
    }
}

impl ApplyContext<'_> {
    pub(super) fn sign_out(&mut self, session: EndedSession) -> Result<Accepted, Rejection> {
        let subject = self.owner();
        let security = &self.replica.security;
        if security.is_signed_out(self.tenant, &subject, session.id) {
            return Ok(Accepted::Done);
        }
        let others = of(&security.sign_outs, self.tenant)
            .filter(|(other, ended)| **other != subject && !ended.have_expired(self.at));
        check_limit("users who have signed out", others.count() + 1, SIGNED_OUT_USERS_MAX)?;

        self.record(self.tenant, Event::Security(SecurityEvent::SignedOut { session, since: Since }));
        Ok(Accepted::Done)
    }
}

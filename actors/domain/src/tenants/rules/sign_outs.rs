//! The tenants' [ended sessions](crate::tenants::session).

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::TenantId;
use escapement_base::limits::SIGNED_OUT_USERS_MAX;
use escapement_base::timestamp::Timestamp;

use super::security::{Security, of};
use super::shards::Transfer;
use crate::messages::event::Event;
use crate::messages::response::{Accepted, Rejection};
use crate::state::apply::{ApplyContext, check_limit};
use crate::tenants::security::SecurityEvent;
use crate::tenants::session::{EndedSession, SessionId};

impl Security {
    /// Whether a user has signed out of a session.
    #[must_use]
    pub fn is_signed_out(&self, tenant: TenantId, subject: &str, session: SessionId) -> bool {
        self.sign_outs.get(&(tenant, subject.into())).is_some_and(|ended| ended.contains(session))
    }

    pub(crate) fn end_session(&mut self, user: (TenantId, Arc<str>), session: EndedSession, now: Timestamp) {
        let expired = of(&self.sign_outs, user.0).filter(|(_, ended)| ended.have_expired(now));
        for subject in Vec::from_iter(expired.map(|(subject, _)| subject.clone())) {
            self.sign_outs.remove(&(user.0, subject));
        }
        self.sign_outs.entry(user).or_default().add(session, now);
    }

    /// Gives a deleted tenant's ended sessions to its successor, except for users who have signed out there.
    pub(crate) fn inherit_sign_outs(&mut self, transfer: Transfer) {
        for (user, ended) in Vec::from_iter(transfer.entries(&self.sign_outs)) {
            self.sign_outs.entry(user).or_insert(ended);
        }
    }
}

impl ApplyContext<'_> {
    pub(crate) fn sign_out(&mut self, session: EndedSession) -> Result<Accepted, Rejection> {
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

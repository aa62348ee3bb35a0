//! Dashboard sessions that their users have ended.
//!
//! Signing in stores nothing, so it needs no leader. Signing out is remembered until the session would have expired.
//!
//! Invariant: an ended session is never accepted again. The limit errs the other way: it ends a user's oldest sessions.

use escapement_base::footprint;
use escapement_base::limits::{ENDED_SESSIONS_MAX, REVOKED_TOKEN_GRACE};
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

/// The identity of one sign-in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SessionId {
    /// When the user signed in.
    pub began_at: Timestamp,
    /// A random number.
    pub number: u64,
}

/// A session whose user has signed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedSession {
    /// The session's identity.
    pub id: SessionId,
    /// When its token expires anyway. `None` for an API key.
    pub expires_at: Option<Timestamp>,
}

footprint! {
    flat EndedSession: 32,
}

impl EndedSession {
    fn has_expired(&self, now: Timestamp) -> bool {
        self.expires_at.is_some_and(|end| end.plus(REVOKED_TOKEN_GRACE) <= now)
    }
}

/// The ended sessions of one user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SignOuts {
    /// At most [`ENDED_SESSIONS_MAX`], the oldest first.
    sessions: Vec<EndedSession>,
    /// Stands for those that did not fit. This session and all older ones have ended.
    horizon: Option<EndedSession>,
}

footprint! {
    SignOuts, 56 {
        heap: sessions;
        flat: horizon;
    }
}

impl SignOuts {
    pub(crate) fn contains(&self, id: SessionId) -> bool {
        self.horizon.is_some_and(|horizon| id <= horizon.id)
            || self.sessions.iter().any(|ended| ended.id == id)
    }

    /// Whether no token of these sessions is valid any more.
    pub(crate) fn have_expired(&self, now: Timestamp) -> bool {
        self.horizon.iter().chain(&self.sessions).all(|ended| ended.has_expired(now))
    }

    pub(crate) fn add(&mut self, session: EndedSession, now: Timestamp) {
        self.sessions.retain(|ended| !ended.has_expired(now));
        let position = self.sessions.partition_point(|ended| ended.id < session.id);
        self.sessions.insert(position, session);
        if self.sessions.len() <= ENDED_SESSIONS_MAX {
            return;
        }

        let mut oldest = self.sessions.remove(0);
        if let Some(horizon) = self.horizon {
            debug_assert!(horizon.id < oldest.id, "a session ends only once");
            oldest.expires_at = horizon.expires_at.zip(oldest.expires_at).map(|(one, other)| one.max(other));
        }
        self.horizon = Some(oldest);
    }
}

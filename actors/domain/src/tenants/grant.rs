//! Grants: roles that a user, an API key or a group has on the tasks with certain labels.
//!
//! Does not contain: what a role allows. Roles are defined by each node's configuration.

use std::sync::Arc;

use escapement_base::footprint;
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

/// The prefix of a subject that is a group of the identity provider.
pub const GROUP_SUBJECT: &str = "group:";
/// Grants of one tenant. Every request of the tenant searches them.
pub(crate) const GRANTS_MAX: usize = 1_000;

/// A role on the tasks that have all of some labels.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// A user's `sub`, `key:NAME` or `group:NAME`.
    pub subject: Arc<str>,
    /// The name of the role.
    pub role: Arc<str>,
    /// The labels, each as `name=value`; at least one.
    pub labels: Vec<Arc<str>>,
    /// Whether its creator had the role by name. Otherwise it does not count for approvals that name the role.
    pub is_vouched: bool,
}

footprint! {
    Grant, 64 {
        heap: subject, role, labels;
        flat: is_vouched;
    }
}

/// A grant in the state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredGrant {
    /// The grant.
    pub grant: Grant,
    /// When it was last changed.
    pub granted_at: Timestamp,
    /// Who did it.
    pub granted_by: Arc<str>,
}

footprint! {
    StoredGrant, 88 {
        heap: grant, granted_by;
        flat: granted_at;
    }
}

impl Grant {
    /// Whether it is for this subject or one of its groups. A user who is named like a group is not its member.
    #[must_use]
    pub fn is_for(&self, subject: &str, groups: &[String]) -> bool {
        match self.subject.strip_prefix(GROUP_SUBJECT) {
            Some(group) => groups.iter().any(|own| own == group),
            None => *self.subject == *subject,
        }
    }
}

//! Legal holds: data that must be kept beyond its retention period.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::TaskId;
use serde::{Deserialize, Serialize};

/// A request to place or release a legal hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LegalHoldRequest {
    /// Places a hold, or changes its reason.
    Place {
        /// The hold's name.
        name: Arc<str>,
        /// The hold.
        hold: LegalHold,
        /// The format version that added this variant.
        since: Since<12>,
    },
    /// Releases a hold.
    Release {
        /// The hold's name.
        name: Arc<str>,
        /// The format version that added this variant.
        since: Since<12>,
    },
}

/// A change to legal holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LegalHoldEvent {
    /// A legal hold was placed.
    Placed {
        /// The hold's name.
        name: Arc<str>,
        /// The hold.
        hold: LegalHold,
        /// The format version that added this variant.
        since: Since<12>,
    },
    /// A legal hold was released.
    Released {
        /// The hold's name.
        name: Arc<str>,
        /// The format version that added this variant.
        since: Since<12>,
    },
}

/// The scope and reason of the hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LegalHold {
    /// The task whose history is kept; the whole tenant's if absent.
    pub task: Option<TaskId>,
    /// A human-readable message.
    pub reason: Arc<str>,
}

impl LegalHoldEvent {
    /// The name of the event.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Placed { .. } => "LegalHoldPlaced",
            Self::Released { .. } => "LegalHoldReleased",
        }
    }
}

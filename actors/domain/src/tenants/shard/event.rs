//! The events of a move.
//!
//! Events that change where a tenant lives are in the cluster's hash chain, so they survive the erasure of a tenant.
//! Events with a tenant's data, and those for its auditors, are in the tenant's own.

use std::ops::Range;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TenantId};
use serde::{Deserialize, Serialize};

use super::{Manifest, RelayedEnd};
use crate::messages::record::{ChainHead, Hash};
use crate::tasks::sealed::Sealed;

/// A fact about one move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardEvent {
    /// The tenant's name.
    pub tenant: Arc<str>,
    /// The epoch of the move.
    pub epoch: u64,
    /// The fact.
    pub fact: ShardFact,
}

/// What happened. The variants from `HandedOver` to `Resumed` are in the tenant's hash chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShardFact {
    /// A new tenant was assigned to this other shard.
    Assigned(Arc<str>),
    /// A hash chain got this name: the tenant's, or a [`copy_name`](super::copy_name).
    Renamed {
        /// The tenant number of the hash chain.
        number: TenantId,
        /// The new name.
        name: Arc<str>,
    },
    /// A move to this shard started.
    Started(Arc<str>),
    /// The move ended for this reason, and the tenant stays.
    Aborted(Arc<str>),
    /// The tenant's state was set aside.
    Frozen {
        /// The tenant's number.
        number: TenantId,
        /// The last record that was copied ahead.
        copied: u64,
    },
    /// The source learned of the takeover.
    Confirmed,
    /// The source has nothing more to send.
    Completed,
    /// The target began to receive the tenant.
    Prepared {
        /// The source; `None` for an import.
        from: Option<Arc<str>>,
        /// The number of the new hash chain.
        number: TenantId,
        /// The record after which that hash chain begins.
        begin: ChainHead,
    },
    /// The target has the whole hash chain.
    Announced(Manifest),
    /// The target will never take the tenant over in this epoch.
    Refused {
        /// The source; `None` for an import.
        from: Option<Arc<str>>,
        /// The reason.
        reason: Arc<str>,
    },
    /// The received or frozen state became active.
    Installed {
        /// The tenant's number.
        number: TenantId,
        /// The slots of its tasks, in the order of their IDs.
        slots: Vec<Range<u32>>,
    },
    /// The target expects nothing more.
    Finished,
    /// The tenant was found on this shard in a later epoch. Any state that it had here was outdated, and is dropped.
    Relocated(Arc<str>),
    /// The source decides nothing more for the tenant.
    HandedOver {
        /// The target.
        to: Arc<str>,
        /// The digest of the frozen state.
        digest: Hash,
    },
    /// An attempt ended on the source after the handover.
    AttemptEnded(RelayedEnd),
    /// The source was asked to stop an attempt after the handover.
    AttemptStopped(ExecutionId),
    /// The target received a part of the state.
    StateReceived(Sealed),
    /// The target decides for the tenant from here on.
    TakenOver {
        /// The source; `None` for an import, which also suspends the tenant.
        from: Option<Arc<str>>,
        /// The digest of the state.
        digest: Hash,
    },
    /// The target refused the tenant for this reason, and the source decides for it again.
    TakenBack(Arc<str>),
    /// The suspension after an import ended.
    Resumed,
    /// The move waits for artifacts that an open run needs, for this reason, or no longer does.
    Stalled(Option<Arc<str>>, Since<23>),
    /// The move continues without such artifacts.
    Forced(Since<23>),
}

impl ShardFact {
    /// The name of the event in the log, streams and notifications.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Assigned(_) => "TenantAssigned",
            Self::Renamed { .. } => "HashChainRenamed",
            Self::Started(_) => "TenantMoveStarted",
            Self::Aborted(_) => "TenantMoveAborted",
            Self::Frozen { .. } => "TenantFrozen",
            Self::Confirmed => "TenantMoveConfirmed",
            Self::Completed => "TenantMoveEnded",
            Self::Prepared { .. } => "TenantArrivalStarted",
            Self::Announced(_) => "TenantHistoryReceived",
            Self::Refused { .. } => "TenantArrivalRefused",
            Self::Installed { .. } => "TenantInstalled",
            Self::Finished => "TenantArrivalEnded",
            Self::Relocated(_) => "TenantRelocated",
            Self::HandedOver { .. } => "TenantHandedOver",
            Self::AttemptEnded(_) => "DepartedAttemptEnded",
            Self::AttemptStopped(_) => "DepartedAttemptStopped",
            Self::StateReceived(_) => "TenantStateReceived",
            Self::TakenOver { from: Some(_), .. } => "TenantTakenOver",
            Self::TakenOver { from: None, .. } => "TenantImported",
            Self::TakenBack(_) => "TenantTakenBack",
            Self::Resumed => "TenantResumed",
            Self::Stalled(Some(_), _) => "TenantMoveStalled",
            Self::Stalled(None, _) => "TenantMoveContinued",
            Self::Forced(_) => "TenantMoveForced",
        }
    }
}

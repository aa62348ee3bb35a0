//! What one cluster knows about where a tenant lives.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TenantId};
use serde::{Deserialize, Serialize};

use super::{Manifest, RelayedEnd};
use crate::messages::record::{ChainHead, Hash};

/// The last move of a tenant in which this cluster took part.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Residency {
    /// The epoch of that move; 0 before the first.
    pub epoch: u64,
    /// How far it is.
    pub place: Place,
    /// Why it was aborted or refused.
    pub failure: Option<MoveFailure>,
    /// Why the source cannot send artifacts that an open run needs.
    #[serde(with = "escapement_base::codec::Since::<23>")]
    pub stall: Option<Arc<str>>,
    /// Whether it continues without such artifacts.
    #[serde(with = "escapement_base::codec::Since::<23>")]
    pub is_forced: bool,
}

impl Residency {
    /// Whether this cluster knows of the handover, but not of the takeover.
    #[must_use]
    pub fn awaits_takeover(&self) -> bool {
        match &self.place {
            Place::HandedOver(departure) => !departure.is_confirmed,
            Place::Arriving(arrival) => arrival.handover.is_some(),
            _ => false,
        }
    }
}

/// The state of a tenant on one cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Place {
    /// Active, if the tenant exists.
    #[default]
    Here,
    /// Active, while its history is copied to this shard.
    Copying(Arc<str>),
    /// Frozen.
    HandedOver(Departure),
    /// On this shard, or on one that it knows.
    Elsewhere(Arc<str>),
    /// Being received.
    Arriving(Arrival),
    /// Active, while this shard still sends results and output.
    Arrived(Arc<str>),
}

/// The end of a move that left the tenant where it was.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveFailure {
    /// The reason.
    pub reason: Arc<str>,
    /// The target, until it has learned of the abort.
    pub uninformed: Option<Arc<str>>,
}

/// A tenant that was handed over.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Departure {
    /// The target.
    pub to: Arc<str>,
    /// The number of its hash chain here.
    pub number: TenantId,
    /// The last record that was copied ahead.
    pub copied: u64,
    /// The handover record.
    pub head: ChainHead,
    /// Whether the target is known to have taken over.
    pub is_confirmed: bool,
    /// The attempts that were running on this cluster's nodes.
    pub attempts: BTreeMap<ExecutionId, DepartedAttempt>,
}

/// An attempt that continues on the source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DepartedAttempt {
    /// Whether the target has cancelled it.
    pub is_stopped: bool,
    /// The attempt's end.
    pub end: Option<RelayedEnd>,
}

/// A tenant that is being received.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arrival {
    /// The source; `None` for an import.
    pub from: Option<Arc<str>>,
    /// The number of its hash chain here.
    pub number: TenantId,
    /// The digest in the last copied record, if that is the handover of this epoch.
    pub handover: Option<Hash>,
    /// The state that follows the hash chain, once that is complete.
    pub manifest: Option<Manifest>,
}

/// Where a tenant's requests go.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Location {
    /// This cluster does not know the tenant.
    Unknown,
    /// To this cluster.
    Here,
    /// Nowhere yet: it is between handover and takeover, or is being imported.
    InTransit,
    /// To this shard, which has the tenant or a newer location.
    At(Arc<str>),
}

/// The target's view of one move. The source derives its next step from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ArrivalStatus {
    /// It is not prepared.
    Unknown,
    /// It has the hash chain up to this record.
    Copying(ChainHead),
    /// It has the hash chain and this many parts of the state.
    Staging(u32),
    /// It has taken over, and awaits the attempts of these executions, each with whether it is cancelled.
    TakenOver(BTreeMap<ExecutionId, bool>),
    /// It has recorded a refusal, for this reason.
    Refused(Arc<str>),
    /// It knows of a later move.
    Superseded,
}

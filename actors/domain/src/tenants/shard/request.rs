//! The steps of a move, and why one can be rejected.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use super::{PART_BYTES, RECORDS_PER_COMMAND_MAX};
use crate::messages::command::{AttemptResult, Due};
use crate::messages::record::{ChainHead, Hash, Record, RecordHeader};
use crate::state::corrections::Corrections;
use crate::tasks::sealed::Sealed;

/// An upper bound for the fields of a copied record that are not texts.
const RECORD_OVERHEAD_BYTES: usize = 112;

/// One step for one tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardRequest {
    /// The tenant's name.
    pub tenant: Arc<str>,
    /// The epoch of the move: one more than the tenant's epoch before it. `Assign` and `Resume` ignore it.
    pub epoch: u64,
    /// The step.
    pub step: ShardStep,
}

/// A step of an assignment, a move or an import.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShardStep {
    /// Assigns an unknown tenant to another shard. A known tenant stays where it is.
    Assign(Arc<str>),
    /// Source: starts a move to this shard.
    Start(Arc<str>),
    /// Source: ends the move before the handover, for this reason.
    Abort(Arc<str>),
    /// Source: freezes the tenant and records the handover.
    HandOver {
        /// The last record that the target is known to have.
        copied: u64,
    },
    /// Source: the target has taken over.
    Confirm,
    /// Source: the target has recorded a refusal, for this reason.
    TakeBack(Arc<str>),
    /// Source: the target has cancelled these executions, whose attempts still run here.
    StopAttempts(Vec<ExecutionId>),
    /// Source: the target needs nothing more, or has learned of the abort.
    Complete,
    /// Target: starts a new hash chain for the tenant.
    Prepare {
        /// The source; `None` for an import.
        from: Option<Arc<str>>,
        /// The last record that the source has pruned.
        begin: ChainHead,
        /// The format version that the source writes.
        format: u8,
    },
    /// Target: appends records.
    Copy {
        /// The record before them.
        after: ChainHead,
        /// The records.
        records: Vec<CopiedRecord>,
    },
    /// Target: the hash chain is complete, and this state follows.
    Announce(Manifest),
    /// Target: the part of the state with this index, from 0.
    Stage {
        /// The index of the part.
        index: u32,
        /// The part of the state.
        part: Sealed,
    },
    /// Target: verifies the state, and records the takeover or a refusal.
    TakeOver,
    /// Target: records a refusal, unless it has taken over.
    Refuse {
        /// The source; `None` for an import.
        from: Option<Arc<str>>,
        /// The reason.
        reason: Arc<str>,
    },
    /// Target: attempts have ended on the source's nodes.
    Relay(Vec<RelayedEnd>),
    /// Target: the source sends nothing more. Attempts that still run there are lost.
    Finish,
    /// Ends the pause of an imported tenant. It is repeated until the tenant is no longer suspended.
    Resume {
        /// Whether the tasks that the import paused are resumed too.
        with_tasks: bool,
    },
    /// Another shard has the tenant, and took it over in the request's epoch. This corrects an outdated location.
    Relocate {
        /// The shard that has the tenant.
        shard: Arc<str>,
        /// The epoch in which this cluster handed the tenant over, according to its history; 0 if it never did.
        left_in: u64,
    },
    /// Source: artifacts that an open run needs cannot be sent for this reason, or have been sent.
    Stall(Option<Arc<str>>, Since<23>),
    /// Source: continues without such artifacts.
    Force(Since<23>),
    /// Gives up some of an imported tenant's work that was due by this time, because the original may have done it. The
    /// items are the gaps in its schedules. It is repeated until nothing is left, and ignored once the tenant is resumed.
    Forgo {
        /// The time by which the work was due.
        until: Timestamp,
        /// The gaps in the tenant's schedules.
        gaps: Vec<Due>,
        /// The format version that added this variant.
        since: Since<26>,
    },
}

impl ShardStep {
    /// Splits consecutive records into [`ShardStep::Copy`] steps that each fit into a command.
    pub fn copies(mut records: &[Record]) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || {
            let first = records.first()?;
            let after =
                ChainHead { sequence: first.header.sequence.saturating_sub(1), hash: first.previous_hash };
            let mut bytes = 0;
            let fitting = records.iter().take(RECORDS_PER_COMMAND_MAX).take_while(|record| {
                let texts = record.header.actor.len() + record.header.correlation_id.len();
                bytes += RECORD_OVERHEAD_BYTES + texts + record.body.len();
                bytes <= PART_BYTES
            });
            let (batch, rest) = records.split_at(fitting.count().max(1));
            records = rest;
            Some(Self::Copy { after, records: batch.iter().map(CopiedRecord::of).collect() })
        })
    }

    /// Whether a source may send it to its target.
    #[must_use]
    pub fn is_for_target(&self) -> bool {
        matches!(
            self,
            Self::Prepare { .. }
                | Self::Copy { .. }
                | Self::Announce(_)
                | Self::Stage { .. }
                | Self::TakeOver
                | Self::Refuse { .. }
                | Self::Relay(_)
                | Self::Finish
        )
    }
}

/// A record on its way to another cluster, which computes its hash again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopiedRecord {
    /// The header, as it was hashed.
    pub header: RecordHeader,
    /// The body.
    pub body: Sealed,
}

impl CopiedRecord {
    fn of(record: &Record) -> Self {
        Self { header: record.header.original(), body: Sealed::in_clear(record.body.to_vec()) }
    }
}

/// Describes a tenant's state in transit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The end of the hash chain that led to the state.
    pub head: ChainHead,
    /// The digest of all parts, decompressed.
    pub digest: Hash,
    /// The number of parts.
    pub parts: u32,
    /// The format version that the source writes.
    pub format: u8,
    /// The source's logged time.
    pub logged: Timestamp,
    /// The source's clock corrections.
    pub corrections: Corrections,
}

/// The end of an attempt that was running on a node of the source at the handover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RelayedEnd {
    /// The execution.
    pub execution: ExecutionId,
    /// The attempt's fencing token.
    pub token: u64,
    /// The attempt's result; `None` if its worker was lost.
    pub result: Option<Box<AttemptResult>>,
}

/// Why a step, or a command of a moving tenant, was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ShardRejection {
    /// Nothing was done, and the request can be sent to the tenant's shard.
    #[error("the tenant is being moved or imported, or is on another shard")]
    NotHere,
    /// The step belongs to another move.
    #[error("the request belongs to another move: the tenant is at epoch {0}")]
    WrongEpoch(u64),
    /// The move is not at this step.
    #[error("the move is at another step")]
    WrongStep,
    /// A move must end first.
    #[error("a move or import of the tenant has not ended")]
    Moving,
    /// An abort came too late.
    #[error("the tenant was already handed over, so the move can only be completed")]
    HandedOver,
    /// The target has an active tenant of this name.
    #[error("the receiving cluster already has a tenant of this name")]
    NameTaken,
    /// The target must be upgraded first.
    #[error("the tenant's data has format version {0}, which the receiving cluster has not adopted")]
    NewerFormat(u8),
    /// The handover must wait for this execution.
    #[error("execution {0} runs a builtin or uses a node as its host, and must end before the handover")]
    Pinned(ExecutionId),
    /// The step can be repeated in a moment.
    #[error("the receiving cluster's clock is behind the source's")]
    ClockBehind,
    /// The record with this sequence number is damaged.
    #[error("record {0} cannot be read or is out of order")]
    BadRecord(u64),
}

impl From<ShardRejection> for crate::messages::response::Rejection {
    fn from(rejection: ShardRejection) -> Self {
        Self::Shard(rejection, Since)
    }
}

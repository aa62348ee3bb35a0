//! The messages between two nodes of a group.
//!
//! Variants may only be appended. The openraft types in these messages are pinned by the tests in `layouts`;
//! those whose layout differs between openraft's versions have a copy here. Does not contain: message
//! delivery (`transport`) or handling (`inbound`).

use bytes::Bytes;
use openraft::raft::AppendError;
use serde::{Deserialize, Serialize};

use crate::change::{ChangeError, GroupChange};
use crate::codec::{self, CodecError, Record};
use crate::consensus::{
    self, AppendRequest, AppendResult, LogId, SnapshotResponse, TransferRequest, TransferResponse, Vote,
    VoteResponse,
};
use crate::integrity::Report;
use crate::member::NodeId;

/// A request to a group on another node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Request {
    Append(AppendRequest),
    Vote(VoteRequest),
    PreVote(VoteRequest),
    Transfer(TransferRequest),
    /// Starts a snapshot of the given size. An unfinished one from the same sender is discarded.
    SnapshotBegin {
        transfer: u64,
        bytes: u64,
    },
    SnapshotChunk {
        transfer: u64,
        offset: u64,
        bytes: Bytes,
    },
    /// Every chunk was sent: check it and install it.
    SnapshotInstall {
        transfer: u64,
        vote: Vote,
    },
    /// Requests a read index from the leader, covering everything committed before the request.
    ReadIndex,
    /// Asks the leader to change the membership or to hand over.
    Change(GroupChange),
    /// Exchanges log positions between two nodes.
    Report(Box<Report>),
}

/// The response to a [`Request`], of the same kind.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Response {
    Append(AppendResponse),
    Vote(VoteResponse),
    Transfer(TransferResponse),
    SnapshotReceived,
    SnapshotInstalled(SnapshotResponse),
    ReadIndex(Result<u64, NotLeading>),
    Change(Result<(), ChangeError>),
    Report(Box<Report>),
}

/// A request for a vote or a pre-vote.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct VoteRequest {
    pub(crate) vote: Vote,
    pub(crate) last_log_id: Option<LogId>,
    /// Whether the leader asked for this election, so that voters do not wait for its lease to expire.
    pub(crate) leadership_transfer: bool,
}

impl From<consensus::VoteRequest> for VoteRequest {
    fn from(request: consensus::VoteRequest) -> Self {
        let consensus::VoteRequest { vote, last_log_id, leadership_transfer_from } = request;
        Self { vote, last_log_id, leadership_transfer: leadership_transfer_from.is_some() }
    }
}

impl VoteRequest {
    /// The request for the core of a voter whose vote is `own`.
    ///
    /// The core skips its lease only for a transfer that names its own vote, and the message names none. A
    /// delayed request can therefore depose a later leader. That is safe, because no read relies on a lease.
    pub(crate) fn for_voter(self, own: Vote) -> consensus::VoteRequest {
        let Self { vote, last_log_id, leadership_transfer } = self;
        let leadership_transfer_from = leadership_transfer.then_some(own);
        consensus::VoteRequest { vote, last_log_id, leadership_transfer_from }
    }
}

/// The response to an append or a heartbeat.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) enum AppendResponse {
    Success,
    /// The entries up to this one were accepted.
    PartialSuccess(Option<LogId>),
    /// The follower's log does not contain the entry that precedes those sent.
    Conflict,
    HigherVote(Vote),
}

impl From<AppendResult> for AppendResponse {
    fn from(result: AppendResult) -> Self {
        match result {
            // The core accepts all entries of a request or none.
            Ok(_) => Self::Success,
            // Without the hint, the leader finds the last common entry by bisection.
            Err(AppendError::Conflict { log_id: _, hint: _ }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

impl AppendResponse {
    /// The result of a request whose entries follow `previous` and end at `last`.
    ///
    /// `None` for a conflict without `previous`: nothing precedes the first entry, so nothing can conflict.
    pub(crate) fn into_result(self, previous: Option<LogId>, last: Option<LogId>) -> Option<AppendResult> {
        Some(match self {
            Self::Success => Ok(last),
            Self::PartialSuccess(accepted) => Ok(accepted),
            Self::Conflict => Err(AppendError::Conflict { log_id: previous?, hint: None }),
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

/// The node is not the leader, or cannot confirm its leadership.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NotLeading {
    pub(crate) leader: Option<NodeId>,
}

pub(crate) fn encode<T: Serialize>(message: &T) -> Result<Bytes, CodecError> {
    codec::encode(Record::Frame, message).map(Bytes::from)
}

pub(crate) fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    codec::decode(Record::Frame, bytes)
}

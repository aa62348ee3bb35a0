//! The messages between two nodes of a group.
//!
//! Variants may only be appended. The openraft types in these messages are pinned by the tests in `layouts`;
//! those whose layout differs between openraft's versions have a copy here. Does not contain: message
//! delivery (`transport`) or handling (`inbound`).

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::change::{Change, ChangeError};
use crate::codec::{self, CodecError, Record};
use crate::consensus::{
    self, AppendRequest, LogId, SnapshotResponse, TransferRequest, TransferResponse, Vote, VoteResponse,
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
    Change(Change),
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
        let consensus::VoteRequest { vote, last_log_id, leadership_transfer } = request;
        Self { vote, last_log_id, leadership_transfer }
    }
}

impl From<VoteRequest> for consensus::VoteRequest {
    fn from(request: VoteRequest) -> Self {
        let VoteRequest { vote, last_log_id, leadership_transfer } = request;
        Self { vote, last_log_id, leadership_transfer }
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

impl From<consensus::AppendResponse> for AppendResponse {
    fn from(response: consensus::AppendResponse) -> Self {
        match response {
            consensus::AppendResponse::Success => Self::Success,
            consensus::AppendResponse::PartialSuccess(last) => Self::PartialSuccess(last),
            consensus::AppendResponse::Conflict => Self::Conflict,
            consensus::AppendResponse::HigherVote(vote) => Self::HigherVote(vote),
        }
    }
}

impl From<AppendResponse> for consensus::AppendResponse {
    fn from(response: AppendResponse) -> Self {
        match response {
            AppendResponse::Success => Self::Success,
            AppendResponse::PartialSuccess(last) => Self::PartialSuccess(last),
            AppendResponse::Conflict => Self::Conflict,
            AppendResponse::HigherVote(vote) => Self::HigherVote(vote),
        }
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

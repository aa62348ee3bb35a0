//! Peer RPCs other than Raft's: requests to the leader, event blocks, captured output and versions.
//!
//! Messages use the domain's codec and its compatibility rules, so an older release still serves every
//! request that it knows.

use std::time::Duration;

use bytes::Bytes;
use escapement_actors::host_samples::{AgedSamples, SampleQuery};
use escapement_actors::intent::{
    AgentBatch, AgentBatchReply, Heartbeat, HeartbeatResponse, Renewal, Renewed, Submission, SubmitError,
};
use escapement_actors::ports::{ArtifactRange, ArtifactReadError, OtherDiskUse};
use escapement_base::codec::{self, CodecError, Since};
use escapement_base::identifier::{ExecutionId, NodeId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::command::Report;
use escapement_domain::messages::response::CommandResponse;
use escapement_executor::{CallbackMessage, CallbackResponse, LeaseToken};
use escapement_history::output::{OutputBatch, OutputCursor, OutputPosition};
use escapement_raft::Transport;
use escapement_raft::limits::FRAME_BYTES_MAX;
use escapement_service::context::cluster::DiskStatus;
use escapement_service::context::ports::{FileCopy, StoredFile};
use escapement_service::context::reservations::Reservation;
use serde::{Deserialize, Serialize};

use super::membership::WireClusterStatus;
use crate::divergence::ReportedHead;
use crate::history_guard::HistoryStatus;

/// A request to a peer.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum PeerRequest {
    /// To the leader: a client's request.
    Submit(Box<Submission>),
    /// To the leader: attempts ended.
    Report(Report),
    /// To the leader: a worker's lease renewal, with its node's hash chain heads.
    Renew {
        /// The lease renewal.
        renewal: Renewal,
        /// The heads of the node's hash chains.
        heads: Vec<ReportedHead>,
    },
    /// To any node: blocks of a tenant's event log after a sequence.
    Blocks { tenant: TenantId, after: u64 },
    /// To the node that ran an attempt: its output.
    Output { execution: ExecutionId, attempt: u32, after: Option<OutputCursor>, limit: u32 },
    /// To the leader: the cluster status.
    Status,
    /// To a voter: its wall clock time.
    Clock,
    /// To any node: its zone data version.
    ZoneData,
    /// To the leader: an external worker's heartbeat.
    Heartbeat(Heartbeat),
    /// To the node that runs an attempt: a callback from its target.
    Callback { execution: ExecutionId, token: LeaseToken, message: CallbackMessage },
    /// To a member: its history status. Also requests a sync up to a log index.
    History { wanted: u64 },
    /// To any node: its disk status.
    Disk { since: Since<10> },
    /// To any node: the source of its zone data.
    ZoneDataSource { since: Since<10> },
    /// To a member: the newest format version that it can read.
    Format { since: Since<10> },
    /// To any node: a piece of its event log's compaction snapshot. If `of` is set, the snapshot must be the
    /// one at that log index.
    Base { of: Option<u64>, piece: u64, since: Since<11> },
    /// To a member: the identifiers of its master keys.
    MasterKeys { since: Since<16> },
    /// To any node: its damaged files that are not repaired yet.
    Damage { since: Since<16> },
    /// To any node: the version of its program.
    Version { since: Since<16> },
    /// To the node that ran an attempt: a part of its artifacts.
    Artifacts { range: ArtifactRange, since: Since<19> },
    /// To the leader: the heartbeats and updates of agents.
    Agents { batch: AgentBatch, since: Since<20> },
    /// To any node: its output of many attempts, whose tenant moves to another shard.
    OutputBatch { from: Vec<OutputPosition>, since: Since<22> },
    /// To any node: the disk usage that its disk status has no fields for.
    OtherDiskUse { since: Since<25> },
    /// To any node: how much it has of each file.
    Extents { files: Vec<StoredFile>, is_read: bool, since: Since<25> },
    /// To any node: the files that it is to fetch and keep.
    Fetch { copies: Vec<FileCopy>, since: Since<25> },
    /// To any node: the samples of hosts that it has received.
    Samples { query: SampleQuery, since: Since<25> },
    /// As `Blocks`, and the blocks may be in the compact form in which they are stored.
    CompactBlocks { tenant: TenantId, after: u64, since: Since<25> },
    /// To any node: the quota that it has reserved for a tenant's uploads.
    Reservations { tenant: TenantId, since: Since<26> },
}

/// A reply from a peer.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    /// To a request or a report.
    Answer(Result<CommandResponse, SubmitError>),
    /// To a renewal.
    Renewed(Result<Renewed, SubmitError>),
    /// To a renewal: the hash chains differ.
    Diverged(ReportedHead),
    /// Encoded blocks; empty when there is nothing after the sequence, an error when they cannot be read
    /// here.
    Blocks(Result<Vec<Bytes>, String>),
    /// An encoded page of output.
    Output(Result<Bytes, String>),
    /// The cluster status.
    Status(WireClusterStatus),
    /// The wall clock time.
    Clock(Timestamp),
    /// The version of the zone data.
    ZoneData(String),
    /// To a heartbeat.
    Heartbeat(Result<HeartbeatResponse, SubmitError>),
    /// To a callback: the result, and the node's applied index.
    Callback {
        /// The result.
        response: CallbackResponse,
        /// The node's applied index.
        applied: u64,
    },
    /// The history status.
    History(HistoryStatus),
    /// The disk status.
    Disk(DiskStatus),
    /// The source of the zone data.
    ZoneDataSource(String),
    /// The newest readable format version.
    Format { newest: u8, since: Since<10> },
    /// The compaction snapshot's log index and the piece, or `None` after the last piece.
    Base { piece: Result<Option<(u64, Vec<u8>)>, String>, since: Since<11> },
    /// The identifiers of the master keys, the encrypting one first.
    MasterKeys { keys: Vec<escapement_security::KeyId>, since: Since<16> },
    /// Warnings about damaged files.
    Damage { warnings: Vec<String>, since: Since<16> },
    /// The version of the program.
    Version { version: String, since: Since<16> },
    /// A part of an attempt's artifacts.
    Artifacts { content: Result<Bytes, ArtifactReadError>, since: Since<19> },
    /// To the heartbeats and updates of agents.
    Agents { reply: Result<AgentBatchReply, SubmitError>, since: Since<20> },
    /// The output of many attempts.
    OutputBatch { batch: OutputBatch, since: Since<22> },
    /// The disk usage that the disk status has no fields for.
    OtherDiskUse { used: OtherDiskUse, since: Since<25> },
    /// How much the node has of each file, if it can tell.
    Extents { extents: Option<Vec<u32>>, since: Since<25> },
    /// Whether the files are on the node's disk.
    Fetch { outcome: Result<(), String>, since: Since<25> },
    /// The samples of hosts.
    Samples { samples: AgedSamples, since: Since<25> },
    /// The quota that the node has reserved for a tenant's uploads.
    Reservations { reservations: Vec<Reservation>, since: Since<26> },
}

impl PeerRequest {
    pub(crate) fn encode(&self) -> Vec<u8> {
        codec::encode(self)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        codec::decode::<_, FRAME_BYTES_MAX>("peer request", bytes)
    }

    /// Sends the request to a node. Returns `None` on a timeout or an undecodable reply.
    pub(crate) async fn send(
        &self,
        transport: &dyn Transport,
        node: NodeId,
        timeout: Duration,
    ) -> Option<Reply> {
        let reply = transport.request(node.0, Bytes::from(self.encode()), timeout).await;
        Reply::decode(&reply.ok()?).ok()
    }
}

impl Reply {
    pub(crate) fn encode(&self) -> Vec<u8> {
        codec::encode(self)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        codec::decode::<_, FRAME_BYTES_MAX>("peer reply", bytes)
    }
}

#[cfg(test)]
mod pins {
    use super::*;

    escapement_pins::pin!("peers": PeerRequest, Reply);
}

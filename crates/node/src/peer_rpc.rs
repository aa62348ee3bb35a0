//! Handles peer RPCs, and this node's own requests while it is the leader.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use escapement_actors::disk_space::DiskSpaceWatch;
use escapement_actors::host_samples::HostSamples;
use escapement_actors::intent::{
    AgentBatch, AgentBatchReply, Heartbeat, HeartbeatResponse, Renewal, Renewed, Submission, SubmitError,
};
use escapement_actors::local_replica::LocalReplica;
use escapement_actors::ports::{Clock, Leader};
use escapement_actors::task::TaskRouter;
use escapement_actors::worker::Leases;
use escapement_domain::messages::command::Report;
use escapement_domain::messages::response::CommandResponse;
use escapement_executor::Callbacks;
use escapement_history::projection::Projections;
use escapement_raft::{Group, NodeId, PeerService};
use escapement_schedule::{zone_data_source, zone_data_version};
use escapement_security::Vault;
use escapement_service::context::cluster::{Cluster, DiskStatus};
use futures::future::BoxFuture;

use super::outputs::{NodeOutputs, read_stored};
use super::peer::{PeerRequest, Reply};
use super::removal::refusal;
use crate::divergence::find_mismatch;
use crate::history_guard::HistoryStatus;

/// Maximum bytes of event blocks in one response.
const BLOCK_BYTES_PER_RESPONSE: usize = 1024 * 1024;
/// Maximum bytes of output in one response. Earlier releases read replies of up to 4 MiB.
const OUTPUT_BYTES_PER_RESPONSE: usize = 3 * 1024 * 1024;

/// The local leader: serves requests while this node leads, and rejects them otherwise.
pub(crate) struct LocalLeader {
    pub(crate) router: TaskRouter,
    pub(crate) leases: Leases,
}

impl Leader for LocalLeader {
    fn submit(&self, submission: Submission) -> BoxFuture<'static, Result<CommandResponse, SubmitError>> {
        self.router.submit(submission)
    }

    fn report(&self, report: Report) -> BoxFuture<'static, Result<CommandResponse, SubmitError>> {
        self.router.report(report)
    }

    fn renew(&self, renewal: Renewal) -> BoxFuture<'static, Result<Renewed, SubmitError>> {
        self.leases.renew(renewal)
    }

    fn heartbeat(&self, heartbeat: Heartbeat) -> BoxFuture<'static, Result<HeartbeatResponse, SubmitError>> {
        self.leases.heartbeat(heartbeat)
    }

    fn sync_agents(&self, batch: AgentBatch) -> BoxFuture<'static, Result<AgentBatchReply, SubmitError>> {
        self.leases.sync_agents(batch)
    }
}

/// Handles requests from peers.
pub(crate) struct PeerRpcHandler {
    pub(crate) lead: Arc<dyn Leader>,
    pub(crate) projections: Projections,
    pub(crate) group: Group,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) replica: Arc<LocalReplica>,
    pub(crate) callbacks: Callbacks,
    pub(crate) disk_space: Arc<DiskSpaceWatch>,
    pub(crate) vault: Vault,
    pub(crate) outputs: Arc<NodeOutputs>,
    pub(crate) samples: Arc<HostSamples>,
    /// The newest format version that this node advertises.
    pub(crate) newest_format: u8,
}

/// A piece of the compaction snapshot of this node's event log.
fn snapshot_piece(
    projections: &Projections,
    of: Option<u64>,
    piece: u64,
) -> io::Result<Option<(u64, Vec<u8>)>> {
    let Some(snapshot) = projections.log().compaction_snapshot() else { return Ok(None) };
    let log_index = snapshot.header().log_index;
    if of.is_some_and(|of| of != log_index) {
        return Err(io::Error::other("the compaction snapshot was replaced during the transfer"));
    }
    Ok(snapshot.piece(piece)?.map(|piece| (log_index, piece)))
}

impl PeerService for PeerRpcHandler {
    fn handle(&self, from: NodeId, request: Bytes) -> BoxFuture<'static, Result<Bytes, String>> {
        let lead = self.lead.clone();
        let projections = self.projections.clone();
        let group = self.group.clone();
        let newest_format = self.newest_format;
        let clock = self.clock.clone();
        let replica = self.replica.clone();
        let callbacks = self.callbacks.clone();
        let disk_space = self.disk_space.clone();
        let vault = self.vault.clone();
        let outputs = self.outputs.clone();
        let samples = self.samples.clone();
        Box::pin(async move {
            let peer_request = PeerRequest::decode(&request).map_err(|error| error.to_string())?;
            if let Some(refused) = refusal(&group, from, &peer_request) {
                return Ok(Bytes::from(refused.encode()));
            }
            let reply = match peer_request {
                PeerRequest::Submit(submission) => Reply::Answer(lead.submit(*submission).await),
                PeerRequest::Report(report) => Reply::Answer(lead.report(report).await),
                PeerRequest::Heartbeat(heartbeat) => Reply::Heartbeat(lead.heartbeat(heartbeat).await),
                PeerRequest::Agents { batch, since } => {
                    Reply::Agents { reply: lead.sync_agents(batch).await, since }
                }
                PeerRequest::Renew { renewal, heads: evidence } => {
                    match find_mismatch(&projections, &evidence) {
                        Some(found) => Reply::Diverged(found),
                        None => Reply::Renewed(lead.renew(renewal).await),
                    }
                }
                PeerRequest::Blocks { tenant, after } => Reply::Blocks(
                    projections
                        .blocks_after(tenant, after, BLOCK_BYTES_PER_RESPONSE)
                        .map_err(|error| error.to_string()),
                ),
                PeerRequest::CompactBlocks { tenant, after, .. } => Reply::Blocks(
                    projections
                        .log()
                        .compact_blocks_after(tenant, after, BLOCK_BYTES_PER_RESPONSE)
                        .map_err(|error| error.to_string()),
                ),
                PeerRequest::Base { of, piece, since } => {
                    let piece = snapshot_piece(&projections, of, piece).map_err(|error| error.to_string());
                    Reply::Base { piece, since }
                }
                PeerRequest::Callback { execution, token, message } => Reply::Callback {
                    response: callbacks.handle_callback(execution, token, message),
                    applied: replica.applied(),
                },
                PeerRequest::History { wanted } => Reply::History(HistoryStatus::here(&projections, wanted)),
                PeerRequest::Damage { since } => Reply::Damage { warnings: projections.warnings(), since },
                PeerRequest::Disk { .. } => Reply::Disk(DiskStatus::of(&disk_space)),
                PeerRequest::OtherDiskUse { since } => {
                    Reply::OtherDiskUse { used: disk_space.disk().used_besides(), since }
                }
                PeerRequest::Format { since } => Reply::Format { newest: newest_format, since },
                PeerRequest::MasterKeys { since } => Reply::MasterKeys { keys: vault.key_ids(), since },
                PeerRequest::Version { since } => {
                    Reply::Version { version: env!("CARGO_PKG_VERSION").to_owned(), since }
                }
                PeerRequest::Artifacts { range, since } => {
                    let content = read_stored(outputs.files.artifacts.clone(), range).await;
                    Reply::Artifacts { content: content.map(Bytes::from), since }
                }
                PeerRequest::Extents { files, is_read, since } => {
                    Reply::Extents { extents: outputs.files.extents(&files, is_read).await, since }
                }
                PeerRequest::Fetch { copies, since } => {
                    Reply::Fetch { outcome: outputs.files.fetch(&*outputs, copies).await, since }
                }
                PeerRequest::Reservations { tenant, since } => {
                    Reply::Reservations { reservations: outputs.reservations.of(tenant), since }
                }
                PeerRequest::Samples { query, since } => {
                    Reply::Samples { samples: samples.select(&query, clock.monotonic()), since }
                }
                PeerRequest::OutputBatch { from, since } => {
                    Reply::OutputBatch { batch: projections.output().read_batch(&from), since }
                }
                PeerRequest::Clock => Reply::Clock(clock.now()),
                PeerRequest::ZoneData => Reply::ZoneData(zone_data_version().to_owned()),
                PeerRequest::ZoneDataSource { .. } => Reply::ZoneDataSource(zone_data_source().to_owned()),
                PeerRequest::Status => Reply::Status(Cluster::status(&group).await.into()),
                PeerRequest::Output { execution, attempt, after, limit } => Reply::Output(
                    projections
                        .output()
                        .read(execution, Some(attempt), after, limit as usize)
                        .map(|page| page.limited_to(OUTPUT_BYTES_PER_RESPONSE).encode().into())
                        .map_err(|error| error.to_string()),
                ),
            };
            Ok(Bytes::from(reply.encode()))
        })
    }
}

//! openraft's RPC client, on top of the transport.
//!
//! Invariants: appends are pipelined and their responses are returned in order; every request has a timeout,
//! because openraft waits for a response without limit; each timeout starts when the request is sent, not
//! when it is first awaited, because openraft pauses inside the request stream; when the request stream ends,
//! the response stream ends without an error; a snapshot transfer stops as soon as openraft cancels it,
//! because a late retry under an old vote would crash the receiver. Does not contain: the server side, see
//! `inbound`.

use std::collections::VecDeque;
use std::future::Future;
use std::io::Read;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, Stream, StreamExt};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{RPCOption, RPCTypes};
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use tokio_util::sync::CancellationToken;

use crate::consensus::{
    AppendRequest, AppendResult, Consensus, LogId, RpcError, Snapshot, SnapshotResponse, TransferRequest,
    TransferResponse, Vote, VoteRequest, VoteResponse,
};
use crate::group::Inner;
use crate::limits::{APPENDS_IN_FLIGHT, SNAPSHOT_CHUNK_BYTES};
use crate::member::{Member, NodeId};
use crate::options::Options;
use crate::runtime;
use crate::snapshot::{Content, Handle};
use crate::transport::{Lane, Peer, Transport, TransportError};
use crate::wire::{self, Request, Response};

/// Makes a client for each peer and purpose.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) local: NodeId,
    pub(crate) options: Arc<Options>,
    pub(crate) transport: Arc<dyn Transport>,
    /// The group, once it runs.
    pub(crate) group: Arc<OnceLock<Weak<Inner>>>,
    /// Cancelled when the group stops.
    pub(crate) stop: CancellationToken,
}

impl Network {
    fn client(&self, target: NodeId, member: &Member, appends: Lane) -> Client {
        Client { network: self.clone(), peer: Peer { node: target, member: member.clone() }, appends }
    }
}

impl RaftNetworkFactory<Consensus> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: NodeId, member: &Member) -> Client {
        self.client(target, member, Lane::Append)
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, member: &Member) -> Client {
        self.client(target, member, Lane::Control)
    }
}

/// Calls one peer.
pub(crate) struct Client {
    network: Network,
    peer: Peer,
    /// The lane of its append requests: heartbeats and entries use different lanes.
    appends: Lane,
}

type ResponseFuture = BoxFuture<'static, Result<Response, TransportError>>;

impl Client {
    /// Sends a request; it is queued before this returns.
    fn send(&self, lane: Lane, request: &Request, timeout: Duration) -> ResponseFuture {
        let to = format!("node {}", self.peer.node);
        let malformed = move |error: crate::codec::CodecError| TransportError::Refused {
            to: to.clone(),
            reason: error.to_string(),
        };
        let bytes = match wire::encode(request) {
            Ok(bytes) => bytes,
            Err(error) => return futures::future::ready(Err(malformed(error))).boxed(),
        };
        let response =
            self.network.transport.call(&self.peer, lane, self.network.options.group, bytes, timeout);
        async move { wire::decode(&response.await?).map_err(malformed) }.boxed()
    }

    fn error(&self, action: RPCTypes, error: &TransportError) -> RpcError {
        match error {
            TransportError::Timeout { waited, .. } => {
                let id = self.network.local;
                let target = self.peer.node;
                RPCError::Timeout(Timeout { action, id, target, timeout: *waited })
            }
            other => RPCError::Unreachable(Unreachable::new(other)),
        }
    }

    fn unexpected(&self) -> RpcError {
        let reason = format!("node {} sent an unexpected response", self.peer.node);
        RPCError::Network(NetworkError::from_string(reason))
    }

    fn send_append(&self, request: AppendRequest, timeout: Duration) -> PendingAppend {
        let previous = request.prev_log_id;
        let last = request.entries.last().map(|entry| entry.log_id).or(previous);
        let response = self.send(self.appends, &Request::Append(request), timeout);
        PendingAppend { previous, last, response }
    }

    fn append_result(
        &self,
        response: Result<Response, TransportError>,
        previous: Option<LogId>,
        last: Option<LogId>,
    ) -> Result<AppendResult, RpcError> {
        match response {
            Ok(Response::Append(response)) => {
                response.into_result(previous, last).ok_or_else(|| self.unexpected())
            }
            Ok(_) => Err(self.unexpected()),
            Err(error) => Err(self.error(RPCTypes::AppendEntries, &error)),
        }
    }

    fn append_timeout(&self, option: &RPCOption) -> Duration {
        match self.appends {
            Lane::Control => option.hard_ttl(),
            _ => self.network.options.append_timeout,
        }
    }
}

/// An append in flight, with the log IDs needed to interpret its response.
struct PendingAppend {
    previous: Option<LogId>,
    last: Option<LogId>,
    response: ResponseFuture,
}

/// The next event on a stream of appends.
enum PipelineEvent {
    Responded(Result<Response, TransportError>),
    Requested(Option<AppendRequest>),
    Stopped,
}

/// The state of one stream of appends.
struct Pipeline<'a, S> {
    client: &'a Client,
    /// `None` once it ended.
    input: Option<S>,
    sent: VecDeque<PendingAppend>,
    timeout: Duration,
    failed: bool,
}

impl<S: Stream<Item = AppendRequest> + Unpin> Pipeline<'_, S> {
    fn send(&mut self, request: AppendRequest) {
        self.sent.push_back(self.client.send_append(request, self.timeout));
    }

    /// Sends incoming requests until the oldest pending one gets its response; `None` at the end.
    async fn next(&mut self) -> Option<Result<AppendResult, RpcError>> {
        if self.failed {
            return None;
        }
        loop {
            let has_capacity = self.sent.len() < APPENDS_IN_FLIGHT;
            if self.sent.is_empty() && self.input.is_none() {
                return None;
            }
            let sent = &mut self.sent;
            let input = &mut self.input;
            let response = async {
                match sent.front_mut() {
                    Some(front) => (&mut front.response).await,
                    None => std::future::pending().await,
                }
            };
            let request = async {
                match input {
                    Some(input) if has_capacity => input.next().await,
                    _ => std::future::pending().await,
                }
            };
            let turn = tokio::select! {
                biased;
                response = response => PipelineEvent::Responded(response),
                request = request => PipelineEvent::Requested(request),
                () = self.client.network.stop.cancelled() => PipelineEvent::Stopped,
            };
            match turn {
                PipelineEvent::Responded(response) => {
                    let PendingAppend { previous, last, .. } = self.sent.pop_front()?;
                    let result = self.client.append_result(response, previous, last);
                    self.failed = !matches!(result, Ok(Ok(_)));
                    return Some(result);
                }
                PipelineEvent::Requested(Some(request)) => self.send(request),
                PipelineEvent::Requested(None) => self.input = None,
                // openraft keeps the log open until this stream ends, so a silent peer would delay a
                // shutdown by the append timeout.
                PipelineEvent::Stopped => {
                    self.failed = true;
                    return Some(Err(RPCError::Unreachable(Unreachable::from_string(
                        "this node is stopping",
                    ))));
                }
            }
        }
    }
}

impl RaftNetworkV2<Consensus> for Client {
    type SnapshotData = Handle;

    async fn append_entries(
        &mut self,
        rpc: AppendRequest,
        option: RPCOption,
    ) -> Result<AppendResult, RpcError> {
        let PendingAppend { previous, last, response } = self.send_append(rpc, self.append_timeout(&option));
        self.append_result(response.await, previous, last)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult, RpcError>>, RpcError>>
    where
        S: Stream<Item = AppendRequest> + OptionalSend + Unpin + 'static,
    {
        let timeout = self.append_timeout(&option);
        let pipeline =
            Pipeline { client: self, input: Some(input), sent: VecDeque::new(), timeout, failed: false };
        let responses = futures::stream::unfold(pipeline, |mut pipeline| async move {
            let response = pipeline.next().await?;
            Some((response, pipeline))
        });
        futures::future::ready(Ok(responses.boxed())).boxed()
    }

    async fn vote(&mut self, rpc: VoteRequest, option: RPCOption) -> Result<VoteResponse, RpcError> {
        match self.send(Lane::Control, &Request::Vote(rpc.into()), option.hard_ttl()).await {
            Ok(Response::Vote(response)) => Ok(response),
            Ok(_) => Err(self.unexpected()),
            Err(error) => Err(self.error(RPCTypes::Vote, &error)),
        }
    }

    async fn pre_vote(&mut self, rpc: VoteRequest, option: RPCOption) -> Result<VoteResponse, RpcError> {
        match self.send(Lane::Control, &Request::PreVote(rpc.into()), option.hard_ttl()).await {
            Ok(Response::Vote(response)) => Ok(response),
            Ok(_) => Err(self.unexpected()),
            Err(error) => Err(self.error(RPCTypes::Vote, &error)),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse, StreamingError<Consensus>> {
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = self.send_snapshot(vote, snapshot.snapshot) => sent.map_err(StreamingError::from),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferRequest,
        option: RPCOption,
    ) -> Result<TransferResponse, RpcError> {
        match self.send(Lane::Control, &Request::Transfer(request), option.hard_ttl()).await {
            Ok(Response::Transfer(response)) => Ok(response),
            Ok(_) => Err(self.unexpected()),
            Err(error) => Err(self.error(RPCTypes::TransferLeader, &error)),
        }
    }
}

impl Client {
    async fn send_snapshot(&self, vote: Vote, snapshot: Handle) -> Result<SnapshotResponse, RpcError> {
        let disk = |error: std::io::Error| {
            self.suspect_snapshots();
            RPCError::Network(NetworkError::new(&error))
        };
        let Content::Published { store, stored } = snapshot.content().clone() else {
            return Err(disk(std::io::Error::other("only a published snapshot is sent")));
        };
        let transfer = runtime::random();
        let bytes = stored.bytes;
        self.acknowledged(Request::SnapshotBegin { transfer, bytes }).await?;
        let mut from = runtime::blocking(move || store.open(&stored)).await.map_err(disk)?;
        let mut offset = 0;
        loop {
            let (chunk, rest) = runtime::blocking(move || read_chunk(from)).await.map_err(disk)?;
            from = rest;
            if chunk.is_empty() {
                break;
            }
            let length = chunk.len() as u64;
            self.acknowledged(Request::SnapshotChunk { transfer, offset, bytes: chunk.into() }).await?;
            offset += length;
        }
        let install = Request::SnapshotInstall { transfer, vote };
        match self.send(Lane::Snapshot, &install, self.network.options.install_timeout).await {
            Ok(Response::SnapshotInstalled(response)) => Ok(response),
            Ok(_) => Err(self.unexpected()),
            Err(error) => {
                if matches!(error, TransportError::Remote { .. }) {
                    self.suspect_snapshots();
                }
                Err(self.error(RPCTypes::InstallSnapshot, &error))
            }
        }
    }

    /// A damaged snapshot would otherwise be sent, and refused, again and again.
    fn suspect_snapshots(&self) {
        if let Some(group) = self.network.group.get().and_then(Weak::upgrade) {
            group.suspect_snapshots();
        }
    }

    async fn acknowledged(&self, request: Request) -> Result<(), RpcError> {
        match self.send(Lane::Snapshot, &request, self.network.options.chunk_timeout).await {
            Ok(Response::SnapshotReceived) => Ok(()),
            Ok(_) => Err(self.unexpected()),
            Err(error) => Err(self.error(RPCTypes::InstallSnapshot, &error)),
        }
    }
}

type Chunked = Box<dyn Read + Send>;

fn read_chunk(mut from: Chunked) -> std::io::Result<(Vec<u8>, Chunked)> {
    let mut chunk = Vec::with_capacity(SNAPSHOT_CHUNK_BYTES);
    from.by_ref().take(SNAPSHOT_CHUNK_BYTES as u64).read_to_end(&mut chunk)?;
    Ok((chunk, from))
}

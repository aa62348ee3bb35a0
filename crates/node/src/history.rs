//! Fetches missing records from the event logs of peers.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use escapement_base::codec::Since;
use escapement_base::identifier::{NodeId, TenantId};
use escapement_history::ports::History;
use escapement_raft::{Group, Transport};
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::peer::{PeerRequest, Reply};

const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

/// Queries the members in round-robin order.
pub(crate) struct PeerHistory {
    node: NodeId,
    group: Group,
    transport: Arc<dyn Transport>,
    turn: AtomicUsize,
    /// If set, the only member to query. Its blocks are for a repair, which needs them unpacked.
    only: Option<u64>,
    /// The member whose compaction snapshot is being fetched, and that snapshot's log index.
    snapshot: Arc<Mutex<Option<(u64, u64)>>>,
}

impl PeerHistory {
    pub(crate) fn new(node: NodeId, group: Group, transport: Arc<dyn Transport>) -> Self {
        Self { node, group, transport, turn: AtomicUsize::new(0), only: None, snapshot: Arc::default() }
    }

    /// Queries one member only.
    pub(crate) fn of_peer(node: NodeId, peer: u64, group: &Group, transport: &Arc<dyn Transport>) -> Self {
        Self { only: Some(peer), ..Self::new(node, group.clone(), transport.clone()) }
    }

    /// The next member in rotation, so a member that had nothing or did not respond is skipped on the next
    /// call.
    fn next_peer(&self) -> io::Result<u64> {
        if let Some(peer) = self.only {
            return Ok(peer);
        }
        let mut peers = self.group.status().members;
        peers.remove(&self.node.0);
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        let turn = turn.checked_rem(peers.len());
        turn.and_then(|turn| peers.keys().nth(turn).copied())
            .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "no other member is known yet"))
    }
}

impl History for PeerHistory {
    fn fetch(&self, tenant: TenantId, after: u64) -> BoxFuture<'static, io::Result<Vec<Bytes>>> {
        let request = match self.only {
            Some(_) => PeerRequest::Blocks { tenant, after },
            None => PeerRequest::CompactBlocks { tenant, after, since: Since },
        };
        let pending =
            self.next_peer().map(|peer| self.transport.request(peer, request.encode().into(), FETCH_TIMEOUT));
        Box::pin(async move {
            let reply = pending?.await;
            match Reply::decode(&reply.map_err(io::Error::other)?).map_err(io::Error::other)? {
                Reply::Blocks(Ok(blocks)) => Ok(blocks),
                Reply::Blocks(Err(detail)) => Err(io::Error::other(detail)),
                _ => Err(io::Error::other("unexpected reply from the peer")),
            }
        })
    }

    fn fetch_snapshot(&self, piece: u64) -> BoxFuture<'static, io::Result<Option<Bytes>>> {
        let begun = self.snapshot.lock().filter(|_| piece > 0);
        let peer = begun.map_or_else(|| self.next_peer(), |(peer, _)| Ok(peer));
        let request = PeerRequest::Base { of: begun.map(|(_, of)| of), piece, since: Since };
        let request = Bytes::from(request.encode());
        let transport = self.transport.clone();
        let snapshot = self.snapshot.clone();
        Box::pin(async move {
            let peer = peer?;
            let reply = transport.request(peer, request, FETCH_TIMEOUT).await.map_err(io::Error::other)?;
            match Reply::decode(&reply).map_err(io::Error::other)? {
                Reply::Base { piece: Ok(Some((of, piece))), .. } => {
                    *snapshot.lock() = Some((peer, of));
                    Ok(Some(piece.into()))
                }
                Reply::Base { piece: Ok(None), .. } => Ok(None),
                Reply::Base { piece: Err(detail), .. } => Err(io::Error::other(detail)),
                _ => Err(io::Error::other("unexpected reply from the peer")),
            }
        })
    }
}

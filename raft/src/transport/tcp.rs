//! The TCP transport: one connection per lane and peer.
//!
//! Encryption and authentication come from an optional [`ConnectionSecurity`]. Without it the peer address belongs on a
//! private network: the handshake catches misconfiguration, but does not keep attackers out.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use escapement_boxed::boxed;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::dispatcher::{Destination, Handshake, RequestDispatcher};
use super::frame::OVERHEAD;
use super::link::{Link, Outgoing, Target};
use super::security::ConnectionSecurity;
use super::{GroupService, Lane, Local, Peer, PeerService, Transport, TransportError, server};
use crate::limits::FRAME_BYTES_MAX;
use crate::member::{GroupId, Hello, Member, NodeId};
use crate::{runtime, wire};

/// A [`Transport`] over TCP. Listens until it is shut down or dropped.
pub struct TcpTransport {
    dispatcher: Arc<RequestDispatcher>,
    links: Mutex<BTreeMap<(NodeId, Lane), (Member, Link)>>,
    address: SocketAddr,
    securing: Option<Arc<dyn ConnectionSecurity>>,
    /// Addresses to try when a node is not at its membership address.
    fallback: BTreeMap<NodeId, String>,
    remote_refusal: Option<&'static str>,
    /// The runtime that listens. It also runs the links.
    runtime: Handle,
    stop: CancellationToken,
}

impl Drop for TcpTransport {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

impl TcpTransport {
    /// Listens for peers. Port 0 takes a free one, see [`address`](Self::address).
    ///
    /// # Errors
    /// When the address cannot be listened on.
    pub async fn listen(local: Local, address: &str) -> io::Result<Self> {
        Self::listen_secured(local, address, None).await
    }

    /// As [`listen`](Self::listen), with connections that are secured.
    ///
    /// # Errors
    /// As [`listen`](Self::listen).
    #[boxed]
    pub async fn listen_secured(
        local: Local,
        address: &str,
        securing: Option<Arc<dyn ConnectionSecurity>>,
    ) -> io::Result<Self> {
        let listener = TcpListener::bind(address).await?;
        let address = listener.local_addr()?;
        let dispatcher = RequestDispatcher::new(local);
        let stop = CancellationToken::new();
        runtime::spawn(server::accept(listener, dispatcher.clone(), securing.clone(), stop.clone()));
        let fallback = BTreeMap::new();
        Ok(Self {
            dispatcher,
            links: Mutex::default(),
            address,
            securing,
            fallback,
            remote_refusal: None,
            runtime: Handle::current(),
            stop,
        })
    }

    /// Sets fallback addresses for nodes that are not at their membership address. If all nodes move at once,
    /// no leader exists to record the new addresses. The responding node must still have the right node ID
    /// and disk.
    #[must_use]
    pub fn with_fallback_addresses(mut self, fallback: BTreeMap<NodeId, String>) -> Self {
        self.fallback = fallback;
        self
    }

    /// With a reason, connects only to loopback addresses, and refuses requests to others with that reason.
    #[must_use]
    pub fn with_remote_refusal(mut self, reason: Option<&'static str>) -> Self {
        self.remote_refusal = reason;
        self
    }

    /// Where it listens.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Stops listening and closes every connection.
    pub fn shutdown(&self) {
        self.stop.cancel();
        self.links.lock().clear();
    }

    fn handshake(&self, lane: Lane, expects: Option<NodeId>) -> Handshake {
        let Local { cluster, node, disk } = self.dispatcher.local.clone();
        Handshake { cluster, node, disk, lane, expects }
    }

    /// All threads share a link, so it must not depend on the one that happens to send first, which may be busy for long.
    fn start_link(&self, target: Target) -> Link {
        let _context = self.runtime.enter();
        Link::start(target)
    }

    fn send(
        &self,
        to: &Peer,
        lane: Lane,
        destination: Destination,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        // The caller's address for the node may be stale.
        let known = self.dispatcher.member(to.node).filter(|known| known.disk == to.member.disk);
        let member = known.unwrap_or_else(|| to.member.clone());
        let label = format!("node {} at {}", to.node, member.peer);
        if let Err(error) = fits(&body) {
            return futures::future::ready(Err(error)).boxed();
        }
        if self.stop.is_cancelled() {
            let error = TransportError::Unreachable { to: label, reason: "this node is stopping".to_owned() };
            return futures::future::ready(Err(error)).boxed();
        }
        let (reply, response) = oneshot::channel();
        let request = Outgoing { destination, body, reply };
        let sent = {
            let mut links = self.links.lock();
            let fresh = || {
                let address = member.peer.clone();
                let disk = Some(member.disk);
                let handshake = self.handshake(lane, Some(to.node));
                let securing = self.securing.clone();
                let fallback = self.fallback.get(&to.node).filter(|other| **other != address).cloned();
                let target = Target {
                    address,
                    alternative_address: fallback,
                    handshake,
                    disk,
                    label: label.clone(),
                    securing,
                    remote_refusal: self.remote_refusal,
                };
                (member.clone(), self.start_link(target))
            };
            let held = links.entry((to.node, lane)).or_insert_with(fresh);
            if held.0 != member {
                *held = fresh();
            }
            held.1.send(request)
        };
        if sent.is_err() {
            return futures::future::ready(Err(TransportError::Busy { to: label })).boxed();
        }
        await_response(label, response, timeout)
    }
}

fn fits(body: &Bytes) -> Result<(), TransportError> {
    let bytes = body.len();
    let limit = FRAME_BYTES_MAX - OVERHEAD;
    if bytes > limit { Err(TransportError::TooLarge { bytes, limit }) } else { Ok(()) }
}

/// Waits for a response. The timeout starts now, not at the first poll.
fn await_response(
    to: String,
    response: oneshot::Receiver<Result<Bytes, TransportError>>,
    timeout: Duration,
) -> BoxFuture<'static, Result<Bytes, TransportError>> {
    let deadline = runtime::now() + timeout;
    async move {
        match tokio::time::timeout_at(deadline, response).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => {
                Err(TransportError::Interrupted { to, reason: "the connection was closed".to_owned() })
            }
            Err(_) => Err(TransportError::Timeout { to, waited: timeout }),
        }
    }
    .boxed()
}

impl Transport for TcpTransport {
    fn call(
        &self,
        to: &Peer,
        lane: Lane,
        group: GroupId,
        request: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        self.send(to, lane, Destination::Group(group), request, timeout)
    }

    fn request(
        &self,
        to: NodeId,
        request: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        match self.dispatcher.member(to) {
            Some(member) => {
                let peer = Peer { node: to, member };
                self.send(&peer, Lane::Application, Destination::Application, request, timeout)
            }
            None => {
                let reason = "it is not a member".to_owned();
                let error = TransportError::Unreachable { to: format!("node {to}"), reason };
                futures::future::ready(Err(error)).boxed()
            }
        }
    }

    fn hello(
        &self,
        address: &str,
        group: GroupId,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Hello, TransportError>> {
        let handshake = self.handshake(Lane::Control, None);
        let address = address.to_owned();
        let label = address.clone();
        let securing = self.securing.clone();
        let fallback = None;
        let disk = None;
        let target = Target {
            address,
            alternative_address: fallback,
            handshake,
            disk,
            label: label.clone(),
            securing,
            remote_refusal: self.remote_refusal,
        };
        let link = self.start_link(target);
        let (reply, response) = oneshot::channel();
        let request = Outgoing { destination: Destination::Hello(group), body: Bytes::new(), reply };
        let queued = link.send(request).is_ok();
        debug_assert!(queued, "a new link's queue is empty");
        let response = await_response(label.clone(), response, timeout);
        async move {
            let response = response.await?;
            drop(link);
            wire::decode(&response)
                .map_err(|error| TransportError::Refused { to: label, reason: error.to_string() })
        }
        .boxed()
    }

    fn serve(&self, group: GroupId, service: Arc<dyn GroupService>) {
        self.dispatcher.serve(group, service);
    }

    fn leave(&self, group: GroupId) {
        self.dispatcher.leave(group);
    }

    fn register(&self, service: Weak<dyn PeerService>) {
        self.dispatcher.register(service);
    }

    fn learn(&self, group: GroupId, members: &BTreeMap<NodeId, Member>) {
        self.dispatcher.learn(group, members);
    }

    fn local(&self) -> &Local {
        &self.dispatcher.local
    }
}

//! An in-process network, for tests and the simulation.
//!
//! The invariants match every transport: the append and snapshot lanes keep their order, and foreign nodes
//! are rejected. A request is handled on the receiving node's own tasks, so it ends with them. Links can be
//! cut: a request over a cut link fails at once, and a response is lost. [`NetworkFaults`] injects further faults.
//! Does not contain: randomness, which the simulation supplies.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::dispatcher::{Destination, Handshake, RequestDispatcher, disk_lost};
use super::link::silence_timeout;
use super::{GroupService, Lane, Local, Peer, PeerService, Transport, TransportError};
use crate::member::{GroupId, Hello, Member, NodeId};
use crate::runtime::{self, Instant};
use crate::wire;

/// The fate of one message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MessageFate {
    /// Fails at once as unreachable.
    Refused,
    /// Dropped silently.
    Lost,
    /// Delivered after this delay.
    After(Duration),
    /// Delivered twice. A response is still received only once.
    Twice(Duration, Duration),
}

/// The direction of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Message {
    /// A request.
    Request,
    /// A response.
    Answer,
}

/// Injects network faults: decides the fate of every message between two nodes.
pub trait NetworkFaults: Send + Sync + 'static {
    /// Decides the fate of a message sent now.
    fn passage(&self, from: NodeId, to: NodeId, lane: Lane, message: Message) -> MessageFate;
}

/// The network; clones are the same network.
#[derive(Clone, Default)]
pub struct MemoryNetwork {
    state: Arc<Mutex<State>>,
    faults: Option<Arc<dyn NetworkFaults>>,
}

#[derive(Default)]
struct State {
    nodes: BTreeMap<String, Listener>,
    cut: BTreeSet<(NodeId, NodeId)>,
    /// When the last message on a lane that keeps its order arrives.
    last: BTreeMap<(NodeId, NodeId, Lane), Instant>,
}

#[derive(Clone)]
struct Listener {
    dispatcher: Arc<RequestDispatcher>,
    inbox: mpsc::UnboundedSender<Delivery>,
}

/// A request in flight.
struct Delivery {
    at: Instant,
    from: NodeId,
    lane: Lane,
    destination: Destination,
    body: Bytes,
    reply: oneshot::Sender<Reply>,
}

/// A response in flight.
enum Reply {
    At(Instant, Result<Bytes, String>),
    Silence,
}

impl MemoryNetwork {
    /// A network without nodes, in which everything arrives at once.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty network with fault injection.
    #[must_use]
    pub fn with_faults(faults: Arc<dyn NetworkFaults>) -> Self {
        Self { state: Arc::default(), faults: Some(faults) }
    }

    /// Connects a node at an address, replacing any node there. Its tasks are spawned in the caller's
    /// context.
    #[must_use]
    pub fn connect(&self, local: Local, address: impl Into<String>) -> MemoryTransport {
        self.connect_at(local, address.into())
    }

    fn connect_at(&self, local: Local, address: String) -> MemoryTransport {
        let dispatcher = RequestDispatcher::new(local);
        let (inbox, deliveries) = mpsc::unbounded_channel();
        runtime::spawn(listen(deliveries, dispatcher.clone(), self.clone()));
        let listener = Listener { dispatcher: dispatcher.clone(), inbox };
        self.state.lock().nodes.insert(address.clone(), listener);
        MemoryTransport { network: self.clone(), dispatcher, address }
    }

    /// Cuts the link between two nodes, both ways.
    pub fn cut(&self, a: NodeId, b: NodeId) {
        self.state.lock().cut.extend([(a, b), (b, a)]);
    }

    /// Cuts every link of a node to these.
    pub fn isolate(&self, node: NodeId, others: impl IntoIterator<Item = NodeId>) {
        others.into_iter().filter(|other| *other != node).for_each(|other| self.cut(node, other));
    }

    /// Restores every link.
    pub fn heal(&self) {
        self.state.lock().cut.clear();
    }

    fn passage(&self, from: NodeId, to: NodeId, lane: Lane, message: Message) -> MessageFate {
        match &self.faults {
            _ if self.state.lock().cut.contains(&(from, to)) => MessageFate::Refused,
            Some(faults) if from != to => faults.passage(from, to, lane, message),
            _ => MessageFate::After(Duration::ZERO),
        }
    }

    /// The arrival time of a message with the given delay. On an ordered lane it never overtakes the previous
    /// message.
    fn arrival(&self, from: NodeId, to: NodeId, lane: Lane, after: Duration) -> Instant {
        let at = runtime::now() + after;
        if self.faults.is_none() || matches!(lane, Lane::Control | Lane::Application) {
            return at;
        }
        let mut state = self.state.lock();
        let last = state.last.entry((from, to, lane)).or_insert(at);
        *last = at.max(*last);
        *last
    }
}

/// Receives the requests to one node, in arrival order.
async fn listen(
    mut inbox: mpsc::UnboundedReceiver<Delivery>,
    dispatcher: Arc<RequestDispatcher>,
    network: MemoryNetwork,
) {
    let mut pending: BTreeMap<(Instant, u64), Delivery> = BTreeMap::new();
    let mut number = 0;
    loop {
        let next = pending.first_key_value().map(|((at, _), _)| *at);
        tokio::select! {
            biased;
            delivery = inbox.recv() => {
                let Some(delivery) = delivery else { return };
                number += 1;
                pending.insert((delivery.at, number), delivery);
            }
            () = tokio::time::sleep_until(next.unwrap_or_else(runtime::now)), if next.is_some() => {}
        }
        while let Some(first) = pending.first_entry().filter(|first| first.key().0 <= runtime::now()) {
            receive(first.remove(), &dispatcher, &network);
        }
    }
}

/// Handles one request. The first poll happens here, so that requests start in arrival order.
fn receive(delivery: Delivery, dispatcher: &Arc<RequestDispatcher>, network: &MemoryNetwork) {
    let Delivery { from, lane, destination, body, reply, .. } = delivery;
    let here = dispatcher.local.node;
    let network = network.clone();
    let mut work = dispatcher.dispatch(from, destination, body);
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
    let begun = work.as_mut().poll(&mut context);
    let response = async move {
        let result = match begun {
            Poll::Ready(result) => result,
            Poll::Pending => work.await,
        };
        // The caller may have given up.
        match network.passage(here, from, lane, Message::Answer) {
            MessageFate::Refused => drop(reply),
            MessageFate::Lost => drop(reply.send(Reply::Silence)),
            MessageFate::After(after) | MessageFate::Twice(after, _) => {
                drop(reply.send(Reply::At(network.arrival(here, from, lane, after), result)));
            }
        }
    };
    runtime::spawn(response);
}

/// One node's end of a [`MemoryNetwork`].
pub struct MemoryTransport {
    network: MemoryNetwork,
    dispatcher: Arc<RequestDispatcher>,
    address: String,
}

impl Drop for MemoryTransport {
    fn drop(&mut self) {
        let mut state = self.network.state.lock();
        if state.nodes.get(&self.address).is_some_and(|held| Arc::ptr_eq(&held.dispatcher, &self.dispatcher))
        {
            state.nodes.remove(&self.address);
        }
    }
}

/// The destination of a request, and the identity expected there.
struct Route<'a> {
    address: &'a str,
    expects: Option<(NodeId, u128)>,
    lane: Lane,
    destination: Destination,
}

impl MemoryTransport {
    fn find(&self, route: &Route<'_>) -> Result<Listener, TransportError> {
        let refused = |reason: String| TransportError::Refused { to: route.address.to_owned(), reason };
        let found = self.network.state.lock().nodes.get(route.address).cloned();
        let found = found.ok_or_else(|| unreachable(route.address, "nothing is listening"))?;
        let Local { cluster, node, disk } = self.dispatcher.local.clone();
        let expects = route.expects.map(|(node, _)| node);
        let handshake = Handshake { cluster, node, disk, lane: route.lane, expects };
        if self.network.state.lock().cut.contains(&(node, found.dispatcher.local.node)) {
            return Err(unreachable(route.address, "the link is cut"));
        }
        found.dispatcher.admit(&handshake).map_err(refused)?;
        match route.expects {
            Some((node, disk)) if disk != found.dispatcher.local.disk => Err(refused(disk_lost(node))),
            _ => Ok(found),
        }
    }

    fn send(
        &self,
        route: &Route<'_>,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let to = route.address.to_owned();
        let from = self.dispatcher.local.node;
        let deadline = runtime::now() + timeout;
        // A lost message surfaces when its connection is closed for silence.
        let silence_deadline = runtime::now() + silence_timeout(route.lane);
        let (reply, response) = oneshot::channel();
        let found = match self.find(route) {
            Ok(found) => found,
            Err(error) => return futures::future::ready(Err(error)).boxed(),
        };
        let there = found.dispatcher.local.node;
        let deliver = |after: Duration, reply: oneshot::Sender<Reply>| {
            let at = self.network.arrival(from, there, route.lane, after);
            let lane = route.lane;
            let destination = route.destination;
            let body = body.clone();
            // If the node is gone, the reply is dropped with the delivery.
            let _ = found.inbox.send(Delivery { at, from, lane, destination, body, reply });
        };
        match self.network.passage(from, there, route.lane, Message::Request) {
            MessageFate::Refused => {
                return futures::future::ready(Err(unreachable(&to, "the link is cut"))).boxed();
            }
            MessageFate::Lost => drop(reply.send(Reply::Silence)),
            MessageFate::After(after) => deliver(after, reply),
            MessageFate::Twice(first, second) => {
                deliver(first, reply);
                deliver(second, oneshot::channel().0);
            }
        }
        async move {
            let timed_out = || TransportError::Timeout { to: to.clone(), waited: timeout };
            match tokio::time::timeout_at(deadline, response).await {
                Ok(Ok(Reply::At(at, result))) if at < deadline => {
                    tokio::time::sleep_until(at).await;
                    result.map_err(|reason| TransportError::Remote { to, reason })
                }
                Ok(Ok(Reply::Silence)) if silence_deadline < deadline => {
                    tokio::time::sleep_until(silence_deadline).await;
                    Err(TransportError::Interrupted { to, reason: "the connection timed out".to_owned() })
                }
                Ok(Ok(Reply::At(..) | Reply::Silence)) => {
                    tokio::time::sleep_until(deadline).await;
                    Err(timed_out())
                }
                Ok(Err(_)) => {
                    Err(TransportError::Interrupted { to, reason: "the response was lost".to_owned() })
                }
                Err(_) => Err(timed_out()),
            }
        }
        .boxed()
    }
}

fn unreachable(to: &str, reason: &str) -> TransportError {
    TransportError::Unreachable { to: to.to_owned(), reason: reason.to_owned() }
}

impl Transport for MemoryTransport {
    fn call(
        &self,
        to: &Peer,
        lane: Lane,
        group: GroupId,
        request: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let expects = Some((to.node, to.member.disk));
        let route = Route { address: &to.member.peer, expects, lane, destination: Destination::Group(group) };
        self.send(&route, request, timeout)
    }

    fn request(
        &self,
        to: NodeId,
        request: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let Some(member) = self.dispatcher.member(to) else {
            let reason = "it is not a member".to_owned();
            let error = TransportError::Unreachable { to: format!("node {to}"), reason };
            return futures::future::ready(Err(error)).boxed();
        };
        let expects = Some((to, member.disk));
        let destination = Destination::Application;
        let route = Route { address: &member.peer, expects, lane: Lane::Application, destination };
        self.send(&route, request, timeout)
    }

    fn hello(
        &self,
        address: &str,
        group: GroupId,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Hello, TransportError>> {
        let destination = Destination::Hello(group);
        let route = Route { address, expects: None, lane: Lane::Control, destination };
        let response = self.send(&route, Bytes::new(), timeout);
        let to = address.to_owned();
        async move {
            let response = response.await?;
            wire::decode(&response).map_err(|error| TransportError::Refused { to, reason: error.to_string() })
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

//! The link between the clusters, which loses, delays and duplicates messages, and is cut one way or both.
//!
//! A request is served even if its sender has timed out or crashed, and a duplicate may arrive during a later move.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use escapement_domain::messages::record::Hash;
use escapement_service::Service;
use escapement_service::context::shard_link::{ShardLink, ShardSettings};
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_local;

use super::Clusters;
use crate::shards::NAMES;

/// The timeout of a request, in ms.
const TIMEOUT_MS: u64 = 2_000;
/// The longest delay of an ordinary message, a slow one and a duplicate, in ms.
const DELAY_MAX_MS: u64 = 15;
const SLOW_DELAY_MAX_MS: u64 = 3_000;
const DUPLICATE_DELAY_MAX_MS: u64 = 30_000;
/// Requests per thousand that are duplicated, until the clusters heal.
const DUPLICATED_PER_MILLE: u64 = 100;
/// Messages per thousand that a degraded link loses, and that it delays.
const DEGRADED_PER_MILLE: u64 = 100;

/// A request from one cluster to the other.
pub(super) struct Exchange {
    from: usize,
    request: Vec<u8>,
    reply: oneshot::Sender<Vec<u8>>,
}

/// One cluster's end of the link. A port must be `Send`, which the world is not.
pub(super) struct LinkPort {
    side: usize,
    requests: mpsc::UnboundedSender<Exchange>,
    settings: ShardSettings,
}

impl LinkPort {
    pub(super) fn new(side: usize, requests: mpsc::UnboundedSender<Exchange>) -> Self {
        let settings = ShardSettings {
            directory: NAMES[0].into(),
            assign_to: Vec::new(),
            urls: NAMES.map(|name| (name.into(), Vec::new())).into(),
            token_keys: Arc::new(Hash::default),
        };
        Self { side, requests, settings }
    }
}

impl ShardLink for LinkPort {
    fn settings(&self) -> Option<&ShardSettings> {
        Some(&self.settings)
    }

    fn peers(&self) -> Vec<Arc<str>> {
        vec![NAMES[1 - self.side].into()]
    }

    fn call(&self, shard: &str, request: Vec<u8>) -> BoxFuture<'static, Result<Vec<u8>, String>> {
        assert_eq!(shard, NAMES[1 - self.side], "a shard can only call its peer");
        let (reply, response) = oneshot::channel();
        // If the link is gone, so is `reply`.
        let _ = self.requests.send(Exchange { from: self.side, request, reply });
        Box::pin(async {
            let response = tokio::time::timeout(Duration::from_millis(TIMEOUT_MS), response).await;
            response.ok().and_then(Result::ok).ok_or_else(|| "no response".to_owned())
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LinkFault {
    Degraded,
    /// The messages of this cluster vanish.
    CutFrom(usize),
    Cut,
}

/// See the module.
pub(super) struct Link {
    clusters: Clusters,
    fault: Cell<Option<LinkFault>>,
    /// Periods with a fault, including a recovery margin.
    pub(super) faults: RefCell<Vec<(u64, u64)>>,
}

impl Link {
    pub(super) fn open(clusters: &Clusters, mut requests: mpsc::UnboundedReceiver<Exchange>) -> Rc<Self> {
        let link =
            Rc::new(Self { clusters: clusters.clone(), fault: Cell::new(None), faults: RefCell::default() });
        spawn_local(link.clone().inject_faults());
        let relay = link.clone();
        spawn_local(async move {
            while let Some(exchange) = requests.recv().await {
                spawn_local(relay.clone().exchange(exchange));
            }
        });
        link
    }

    async fn inject_faults(self: Rc<Self>) {
        use LinkFault::{Cut, CutFrom, Degraded};
        let world = &self.clusters[0];
        loop {
            world.pause(world.context.draw(|rng| rng.between(5_000, 20_000))).await;
            if world.healed().is_some() {
                return;
            }
            let (fault, span) = world.context.draw(|rng| {
                (
                    rng.pick(&[Degraded, Degraded, CutFrom(0), CutFrom(1), Cut]),
                    rng.pick(&[1_000, 4_000, 10_000]),
                )
            });
            world.context.note(&[71, span], || format!("link fault for {span} ms: {fault:?}"));
            let now = world.context.now();
            self.faults.borrow_mut().push((now, now + span + SLOW_DELAY_MAX_MS));
            self.fault.set(Some(fault));
            world.pause(span).await;
            self.fault.set(None);
        }
    }

    async fn exchange(self: Rc<Self>, Exchange { from, request, reply }: Exchange) -> Option<()> {
        let world = &self.clusters[from];
        self.travel(from).await?;
        if world.healed().is_none() && world.context.draw(|rng| rng.per_mille(DUPLICATED_PER_MILLE)) {
            let delay = world.context.draw(|rng| {
                let longest = rng.pick(&[DELAY_MAX_MS, SLOW_DELAY_MAX_MS, DUPLICATE_DELAY_MAX_MS]);
                rng.below(longest)
            });
            let (link, duplicate) = (self.clone(), request.clone());
            spawn_local(async move {
                link.clusters[from].pause(delay).await;
                link.serve(from, duplicate).await
            });
        }
        let response = self.serve(from, request).await?;
        self.travel(1 - from).await?;
        reply.send(response).ok()
    }

    async fn serve(&self, from: usize, request: Vec<u8>) -> Option<Vec<u8>> {
        let receiver = &self.clusters[1 - from];
        let serve = move |service: Service| {
            async move { service.shard_service().serve_link(NAMES[from], &request).await }.boxed_local()
        };
        receiver.call_node(receiver.random_node(true)?, TIMEOUT_MS, serve).await
    }

    /// Carries one message. Returns `None`, after the sender's timeout, if it is lost.
    async fn travel(&self, from: usize) -> Option<()> {
        let world = &self.clusters[from];
        let delay = world.context.draw(|rng| match self.fault.get().filter(|_| world.healed().is_none()) {
            Some(LinkFault::Cut) => None,
            Some(LinkFault::CutFrom(side)) if side == from => None,
            Some(LinkFault::Degraded) if rng.per_mille(DEGRADED_PER_MILLE) => None,
            Some(LinkFault::Degraded) if rng.per_mille(DEGRADED_PER_MILLE) => {
                Some(rng.between(1, SLOW_DELAY_MAX_MS))
            }
            _ => Some(rng.between(1, DELAY_MAX_MS)),
        });
        world.context.note(&[72, from as u64, delay.unwrap_or(0)], || {
            format!("link message from {}: delay {delay:?}", NAMES[from])
        });
        world.pause(delay.unwrap_or(TIMEOUT_MS)).await;
        delay.map(drop)
    }
}

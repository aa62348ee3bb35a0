//! The network between one agent and the nodes, which loses, delays and refuses messages.
//!
//! A request that the agent has abandoned is still served, and may arrive after a later one.

use std::cell::Cell;
use std::rc::Rc;

use escapement_actors::agent::{Cluster, SyncError};
use escapement_base::codec::{self, Since};
use escapement_base::identifier::NodeId;
use escapement_domain::hosts::AgentId;
use escapement_domain::hosts::protocol::{SyncRequest, SyncResponse};
use escapement_domain::messages::command::{Command, Origin, Request};
use escapement_domain::messages::record::Hash;
use escapement_domain::state::ClusterState;
use escapement_service::workers::agents::LocalCluster;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_local;

use super::TENANT;
use crate::world::World;

/// Messages per thousand that are lost, and that are slow, while faults are active.
const LOST_PER_MILLE: u64 = 5;
const SLOW_PER_MILLE: u64 = 20;
/// The longest delay of an ordinary and of a slow message, in ms.
const DELAY_MAX_MS: u64 = 15;
const SLOW_DELAY_MAX_MS: u64 = 2_500;
/// Requests per thousand that go to another node without a failure, as behind a load balancer.
const MOVED_PER_MILLE: u64 = 20;
/// How long a lost message keeps its connection open, in ms: longer than any timeout of an agent.
const SILENCE_MS: u64 = 60_000;

/// A partition of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Partition {
    /// Connections fail at once.
    Refused,
    /// Requests and responses vanish.
    Silent,
    /// Only responses vanish, so the leader receives heartbeats that the agent cannot count on.
    Responses,
    /// A node responds that has started without its data.
    EmptyNode,
}

type Exchange = (SyncRequest, oneshot::Sender<Result<SyncResponse, SyncError>>);

/// The agent's end of a link. A port must be `Send`, which the world is not.
pub(super) struct LinkPort(mpsc::UnboundedSender<Exchange>);

impl Cluster for LinkPort {
    fn sync(&self, request: SyncRequest) -> BoxFuture<'static, Result<SyncResponse, SyncError>> {
        let (reply, response) = oneshot::channel();
        // If the link is gone, so is `reply`.
        let _ = self.0.send((request, reply));
        Box::pin(async {
            response.await.unwrap_or_else(|_| Err(SyncError::Unavailable("no response".into())))
        })
    }
}

/// The link of one host.
pub(super) struct Link {
    world: Rc<World>,
    pub(super) agent: AgentId,
    node: Cell<Option<NodeId>>,
    pub(super) partition: Cell<Option<Partition>>,
}

impl Link {
    pub(super) fn open(world: &Rc<World>, agent: AgentId) -> (Rc<Self>, LinkPort) {
        let link =
            Rc::new(Self { world: world.clone(), agent, node: Cell::new(None), partition: Cell::new(None) });
        let (port, mut exchanges) = mpsc::unbounded_channel::<Exchange>();
        let relay = link.clone();
        spawn_local(async move {
            while let Some((request, reply)) = exchanges.recv().await {
                let link = relay.clone();
                spawn_local(async move {
                    if let Some(response) = link.exchange(request).await {
                        // The agent may have abandoned the request.
                        let _ = reply.send(response);
                    }
                });
            }
        });
        (link, LinkPort(port))
    }

    async fn exchange(&self, request: SyncRequest) -> Option<Result<SyncResponse, SyncError>> {
        let home = self.world.home(TENANT);
        let is_moved = self.world.context.draw(|rng| rng.per_mille(MOVED_PER_MILLE));
        let current = self.node.get().filter(|node| !is_moved && home.is_member_awake(*node));
        self.node.set(current.or_else(|| home.random_node(true)));
        let node = self.node.get();
        self.travel(&[Partition::Silent]).await?;
        if self.partition.get() == Some(Partition::EmptyNode) {
            return Some(Err(self.refusal_of_empty_node()));
        }
        let (number, name) = self.agent.clone();
        let sync = move |service, tenant| {
            async move { LocalCluster::new(service, (tenant, name)).sync(request).await }.boxed_local()
        };
        let response = if home.shard.is_some() {
            home.call_in_stay(node?, TENANT, SILENCE_MS, sync).await
        } else {
            home.call_node(node?, SILENCE_MS, move |service| sync(service, number)).await
        };
        if !matches!(response, Some(Ok(_))) && self.node.get() == node {
            self.node.set(None);
        }
        self.travel(&[Partition::Silent, Partition::Responses]).await?;
        response
    }

    /// As the HTTP layer decides it, for a key that the node does not know.
    fn refusal_of_empty_node(&self) -> SyncError {
        let request = Request::AdoptFormat { version: codec::VERSION, since: Since };
        let command = Command { stamp: self.world.context.wall().into(), origin: Origin::Scheduler, request };
        let mut empty = ClusterState::default();
        empty.apply(1, &command, &mut Vec::new());
        match empty.has_revoked(&self.agent, Hash::of(self.agent.1.as_bytes())) {
            true => SyncError::Rejected("revoked".into()),
            false => SyncError::Unavailable("unknown agent".into()),
        }
    }

    /// Carries one message. Returns `None` when its connection fails.
    async fn travel(&self, lost_in: &[Partition]) -> Option<()> {
        let has_faults = self.world.healed().is_none();
        let (delay, is_lost) = self.world.context.draw(|rng| {
            let is_slow = has_faults && rng.per_mille(SLOW_PER_MILLE);
            let delay = rng.between(1, if is_slow { SLOW_DELAY_MAX_MS } else { DELAY_MAX_MS });
            (delay, has_faults && rng.per_mille(LOST_PER_MILLE))
        });
        self.world.pause(delay).await;
        let partition = self.partition.get();
        if is_lost || partition.is_some_and(|partition| lost_in.contains(&partition)) {
            self.node.set(None);
            self.world.pause(SILENCE_MS).await;
            return None;
        }
        (partition != Some(Partition::Refused)).then_some(())
    }
}

//! A simulated supervisor that restarts stopped nodes, and an operator who replaces lost ones.
//!
//! The operator follows the real procedure: remove the member through any node, start an empty machine with
//! an unused id, add it, and promote it once it has caught up. Each step is retried until it succeeds or is
//! permanently refused.

use std::rc::Rc;

use escapement_base::identifier::NodeId;
use escapement_raft::Formation;
use escapement_service::context::cluster::ClusterError;
use escapement_service::{Service, ServiceError};
use futures::FutureExt;
use futures::future::LocalBoxFuture;

use super::World;
use super::clients::caller;
use super::host::{Host, address};

/// The supervisor's poll interval, in ms.
const POLL_MS: u64 = 100;
/// How long a node may keep running after a failed sync, in ms.
const STOPS_WITHIN_MS: u64 = 6_000;
/// The operator's request timeout, in ms. The next constant is the retry delay.
const REQUEST_TIMEOUT_MS: u64 = 8_000;
const RETRY_DELAY_MS: u64 = 700;
/// Maximum tries of a step.
const TRIES: u32 = 60;
/// Maximum number of machines that the operator tries to add.
const MACHINES: u32 = 3;
/// The minimum number of members.
const MEMBERS_MIN: usize = 3;
/// The maximum number of members.
const MEMBERS_MAX: usize = 5;

/// Restarts stopped nodes until the run ends.
pub(super) async fn supervise(world: Rc<World>) {
    while !world.over.get() {
        world.check_hosts();
        world.pause(POLL_MS).await;
    }
}

/// Replaces lost nodes and applies membership changes until the run ends.
pub(super) async fn operate(world: Rc<World>) {
    loop {
        let lost = world.hosts.borrow().values().find(|host| host.lost && !host.retired).map(|host| host.id);
        if let Some(lost) = lost {
            world.changing.set(true);
            if world.remove(lost).await {
                world.grow().await;
            }
            world.changing.set(false);
        } else if let Some((variant, host)) = world.pending_change.take() {
            world.changing.set(true);
            world.change(variant, host).await;
            world.changing.set(false);
        }
        world.pause(500).await;
    }
}

impl World {
    fn check_hosts(self: &Rc<Self>) {
        let now = self.context.now();
        let ids: Vec<NodeId> = self.hosts.borrow().keys().copied().collect();
        for id in ids {
            self.watch_recovery(id);
            let runs_on = self.with_host(id, |host| host.runs_on_for(now)).unwrap_or(0);
            if runs_on / POLL_MS == STOPS_WITHIN_MS / POLL_MS {
                self.violate(
                    "stopped",
                    format!("node {id} kept running for {runs_on} ms after a sync failed"),
                );
            }
            let over =
                self.with_host(id, |host| host.running.as_ref().is_some_and(|one| one.process.has_exited()));
            if over == Some(true) {
                self.handle_exit(id);
            }
            let mut hosts = self.hosts.borrow_mut();
            if let Some(host) = hosts.get_mut(&id)
                && host.running.is_none()
                && host.restart_at.is_some_and(|at| at <= now)
                && !host.lost
            {
                self.context.note(&[20, id.0], || format!("node {id} starts"));
                host.start(self);
            }
        }
    }

    /// Handles a process that exited. A node that found damage on its disk would find it again at every
    /// start.
    fn handle_exit(self: &Rc<Self>, id: NodeId) {
        let running = self.with_host(id, |host| host.running.take()).flatten();
        let reason = running.and_then(|running| running.inside.borrow_mut().ended.take());
        let failed = self.with_host(id, |host| host.sync_failed()) == Some(true);
        self.lose_unsynced(id);
        let orderly = reason.as_ref().is_some_and(String::is_empty);
        let reason = reason.unwrap_or_else(|| "its main task died".into());
        self.context.note(&[21, id.0, u64::from(orderly)], || format!("node {id} stopped: {reason}"));
        let now = self.context.now();
        let pause = self.context.draw(|rng| rng.between(500, 4_000));
        if !orderly {
            self.disturb(pause);
            self.counts.borrow_mut().failures += 1;
        }
        let excused = self.with_host(id, |host| {
            let named = ["damaged", "corrupt", "checksum"].iter().any(|word| reason.contains(word));
            host.lost |= host.damaged && named;
            host.restart_at = (!host.lost && !host.retired).then_some(now + pause);
            host.may_stop || host.damaged || failed
        });
        if !orderly && excused == Some(false) {
            self.violate("stopped", format!("node {id} stopped without a disk fault: {reason}"));
        }
    }

    async fn change(self: &Rc<Self>, variant: u64, host: NodeId) {
        let members = self.hosts.borrow().values().filter(|host| !host.retired).count();
        match variant {
            0 if members < MEMBERS_MAX => self.grow().await,
            1 if members > MEMBERS_MIN => drop(self.remove(host).await),
            _ => {
                self.context.note(&[22, host.0], || "the operator transfers leadership".into());
                self.call_cluster(|service| {
                    async move {
                        service.cluster_service().transfer_leadership(&caller(None), None).await.map(drop)
                    }
                    .boxed_local()
                })
                .await;
            }
        }
    }

    /// Removes a member permanently, and returns whether that succeeded.
    async fn remove(self: &Rc<Self>, id: NodeId) -> bool {
        self.context.note(&[23, id.0], || format!("the operator removes node {id}"));
        self.with_host(id, |host| host.may_be_removed = true);
        for _ in 0..TRIES {
            let removal = self
                .call_cluster(move |service| {
                    async move { service.cluster_service().remove_node(&caller(None), id).await }
                        .boxed_local()
                })
                .await;
            let gone = match removal {
                Some(Ok(()) | Err(ServiceError::Cluster(ClusterError::UnknownNode(_)))) => true,
                Some(Err(_)) | None => false,
            };
            if gone {
                self.context.note(&[24, id.0], || format!("node {id} is removed"));
                self.disturb(0);
                let was_member = self.with_host(id, |host| {
                    host.retired = true;
                    host.restart_at = None;
                    host.was_added
                });
                self.counts.borrow_mut().removed += u64::from(was_member == Some(true));
                self.kill(id, 0);
                return true;
            }
            self.pause(RETRY_DELAY_MS).await;
        }
        false
    }

    /// Adds a member. A machine whose earlier addition was rolled back already has state and is refused, so
    /// another one is tried.
    async fn grow(self: &Rc<Self>) {
        for _ in 0..MACHINES {
            if self.add().await {
                return;
            }
        }
    }

    /// Adds an empty machine with an unused id and promotes it. Returns whether it was added.
    async fn add(self: &Rc<Self>) -> bool {
        let id = NodeId(self.hosts.borrow().keys().next_back().map_or(1, |last| last.0 + 1));
        self.context.note(&[25, id.0], || format!("the operator adds node {id}"));
        let mut host = Host::new(self, id, Formation::Join);
        host.start(self);
        self.hosts.borrow_mut().insert(id, host);
        let place = address(id);
        let added = self.retry_step(move |service| {
            let api = place.api.clone();
            let peer = place.peer.clone();
            async move { service.cluster_service().add_node(&caller(None), id, api, peer).await.map(drop) }
                .boxed_local()
        });
        if !added.await {
            // It was never a member, or that is unknown. Its id is not reused.
            self.remove(id).await;
            return false;
        }
        self.with_host(id, |host| host.was_added = true);
        let promoted = self.retry_step(move |service| {
            async move { service.cluster_service().promote_node(&caller(None), id).await.map(drop) }
                .boxed_local()
        });
        if promoted.await {
            self.context.note(&[26, id.0], || format!("node {id} is promoted to voter"));
            self.counts.borrow_mut().added += 1;
        }
        true
    }

    /// Retries a step, and returns whether it succeeded.
    async fn retry_step(
        self: &Rc<Self>,
        step: impl Fn(Service) -> LocalBoxFuture<'static, Result<(), ServiceError>> + Clone + 'static,
    ) -> bool {
        for _ in 0..TRIES {
            match self.call_cluster(step.clone()).await {
                Some(Ok(())) => return true,
                Some(Err(ServiceError::Cluster(ClusterError::Refused { reason })))
                    if reason.contains("already has Raft state") =>
                {
                    return false;
                }
                Some(Err(_)) | None => {}
            }
            self.pause(RETRY_DELAY_MS).await;
        }
        false
    }

    /// Calls a random node that is ready.
    async fn call_cluster(
        self: &Rc<Self>,
        step: impl FnOnce(Service) -> LocalBoxFuture<'static, Result<(), ServiceError>> + 'static,
    ) -> Option<Result<(), ServiceError>> {
        let ready: Vec<NodeId> = {
            let hosts = self.hosts.borrow();
            hosts
                .values()
                .filter(|host| host.ready().is_some() && !host.retired)
                .map(|host| host.id)
                .collect()
        };
        let some = self.context.draw(|rng| rng.index(ready.len()));
        let response = self.call_node(*ready.get(some)?, REQUEST_TIMEOUT_MS, step).await;
        if let Some(Err(error)) = &response {
            self.context.note(&[27], || format!("the operator gets an error: {error}"));
        }
        response
    }
}

//! Sends a tenant's requests to its cluster, in place of the forwarding in the HTTP layer.
//!
//! A client's operation follows what the nodes know, which may be stale. Workers and agents follow the logs.

use std::ops::ControlFlow::{self, Break, Continue};
use std::time::Duration;

use escapement_base::identifier::{NodeId, TenantId};
use escapement_domain::tenants::shard::Location;
use escapement_service::Service;
use escapement_service::admin::shards::Stay;
use escapement_service::context::effects::RequestEffects;
use futures::FutureExt;
use futures::future::LocalBoxFuture;

use crate::evidence::{ClientResponse, Operation, OperationOutcome};
use crate::world::World;
use crate::world::clients::serve;

/// The pause before a request is routed again, in ms.
const RETRY_DELAY_MS: u64 = 20;
/// Operations per thousand that first go to the wrong cluster.
const MISDIRECTED_PER_MILLE: u64 = 200;

impl World {
    fn second(&self) -> Option<&Self> {
        self.shard.as_ref()?.second.as_deref()
    }

    /// Where a tenant is, according to this cluster's log.
    pub(super) fn location(&self, tenant: &str) -> Location {
        self.ledger.borrow().state().location(tenant)
    }

    /// The second cluster if there is one and it has the tenant, and otherwise this one.
    pub(in crate::world) fn home(&self, tenant: &str) -> &Self {
        self.second().filter(|second| second.location(tenant) == Location::Here).unwrap_or(self)
    }

    /// As [`World::home`], but the source while the tenant is in transit.
    pub(in crate::world) fn holder(&self, tenant: &str) -> &Self {
        let is_leaving = |second: &&Self| second.location(tenant) == Location::InTransit;
        self.second().filter(is_leaving).unwrap_or_else(|| self.home(tenant))
    }

    /// As [`World::call`], on the tenant's cluster. Waits while the tenant is in transit.
    pub(in crate::world) async fn call_home<T: 'static>(
        &self,
        tenant: &str,
        mut timeout_ms: u64,
        request: impl FnOnce(Service) -> LocalBoxFuture<'static, T> + 'static,
    ) -> Option<T> {
        while matches!(self.home(tenant).location(tenant), Location::InTransit | Location::At(_)) {
            timeout_ms = timeout_ms.checked_sub(RETRY_DELAY_MS)?;
            self.pause(RETRY_DELAY_MS).await;
        }
        self.home(tenant).call(timeout_ms, request).await
    }

    /// Calls a node with the number that a tenant has there. Returns `None` unless the tenant stays until the response.
    pub(in crate::world) async fn call_in_stay<T: 'static>(
        &self,
        node: NodeId,
        tenant: &'static str,
        timeout_ms: u64,
        request: impl FnOnce(Service, TenantId) -> LocalBoxFuture<'static, T> + 'static,
    ) -> Option<T> {
        let replica = self.with_host(node, |host| host.ready())??.replica;
        let serve = move |service: Service| {
            async move {
                let shards = service.shard_service();
                let stay = shards.stay(tenant)?;
                let number = replica.read(|replica| replica.tenant_number(tenant))?;
                let has_left = || shards.stay(tenant) != Some(stay);
                tokio::select! {
                    biased;
                    response = request(service.clone(), number) => (!has_left()).then_some(response),
                    () = shards.await_move_step(has_left) => None,
                }
            }
            .boxed_local()
        };
        self.call_node(node, timeout_ms, serve).await?
    }

    /// Sends an operation to a cluster, and follows its forwarding. Returns `None` if a node dies or the time is up.
    pub(in crate::world) async fn route(
        &self,
        operation: Operation,
        timeout_ms: u64,
    ) -> Option<OperationOutcome> {
        let is_misdirected =
            self.healed().is_none() && self.context.draw(|rng| rng.per_mille(MISDIRECTED_PER_MILLE));
        let mut is_first = std::ptr::eq(self.home(operation.tenant), self) != is_misdirected;
        let mut journey = Journey { operation, is_forwarded: false, may_have_applied: false };
        let routing = async move {
            loop {
                let cluster = if is_first { self } else { self.second()? };
                let Some(node) = cluster.random_node(true) else { return std::future::pending().await };
                match cluster
                    .call_node(node, timeout_ms, move |service| journey.visit(service).boxed_local())
                    .await?
                {
                    Break(outcome) => return Some(outcome),
                    Continue(forwarded) => journey = forwarded,
                }
                is_first = !is_first;
                self.pause(RETRY_DELAY_MS).await;
            }
        };
        tokio::time::timeout(Duration::from_millis(timeout_ms), routing).await.ok()?
    }
}

/// An operation on its way to its tenant.
struct Journey {
    operation: Operation,
    is_forwarded: bool,
    /// Whether a try that the handover overtook may have had an effect.
    may_have_applied: bool,
}

impl Journey {
    /// Serves or forwards the operation, by the rules of `crates/api/src/shards/routing.rs`.
    async fn visit(mut self, service: Service) -> ControlFlow<OperationOutcome, Self> {
        let (shards, tenant) = (service.shard_service(), self.operation.tenant);
        loop {
            match (shards.route(tenant, true, self.is_forwarded).await, shards.stay(tenant)) {
                (Err(_), _) => return Break(OperationOutcome::Unknown),
                (Ok(Location::At(_)), _) => return Continue(Self { is_forwarded: true, ..self }),
                (Ok(Location::Here | Location::Unknown), Some(stay)) => {
                    self.serve_here(&service, stay).await?
                }
                _ => shards.await_transit(tenant).await,
            }
        }
    }

    /// Continues if the operation has to be repeated.
    async fn serve_here(&mut self, service: &Service, stay: Stay) -> ControlFlow<OperationOutcome> {
        let (shards, operation) = (service.shard_service(), &mut self.operation);
        if operation.wish.writes() && shards.is_leaving(operation.tenant) {
            operation.key.get_or_insert(operation.number as u64);
        }
        let effects = RequestEffects::new(operation.key.is_some());
        let outcome = effects.clone().track(serve(service.clone(), operation.clone())).await;
        let has_ended = shards.stay(operation.tenant) != Some(stay);
        self.may_have_applied |= has_ended && effects.may_have_applied();
        match outcome {
            OperationOutcome::Done(ClientResponse::Gone) if effects.may_have_applied() => Break(outcome),
            _ if has_ended && effects.is_repeatable() => Continue(()),
            OperationOutcome::Refused(_) | OperationOutcome::Missing(_) if self.may_have_applied => {
                Break(OperationOutcome::Unknown)
            }
            _ => Break(outcome),
        }
    }
}

//! Commands on workers: join, drain, lose, and revoke the attempts of lost workers.
//!
//! A worker drains either because its node is about to stop, which lasts for that incarnation, or because an
//! operator drained the node, which applies to every incarnation until it is undone.

use std::collections::BTreeSet;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, Incarnation, NodeId, TenantId};
use escapement_base::limits::{DRAINED_NODES_MAX, LOSSES_PER_COMMAND_MAX, SETTINGS_MAX, SLOTS_MAX};
use escapement_base::timestamp::{Span, Timestamp};

use crate::encoding::capability::Capability;
use crate::executions::decide as execution_rules;
use crate::hosts::node_host;
use crate::messages::command::WorkerCapabilities;
use crate::messages::event::{Event, PlacementEvent};
use crate::messages::response::{Accepted, Rejection};
use crate::placement::configuration::{SettingChange, Settings};
use crate::placement::{Condition, Worker};
use crate::state::ClusterState;
use crate::state::apply::{ApplyContext, check_limit};
use crate::state::evolve::not_handled;

/// The lease of a node until another length is recorded. Releases before format 16 grant and wait for exactly
/// this.
const INITIAL_NODE_LEASE: Span = Span::seconds(3);

impl ClusterState {
    /// Whether a node has a worker that is not lost.
    #[must_use]
    pub fn has_node_lease(&self, node: NodeId) -> bool {
        self.workers.iter().any(|((id, _), worker)| *id == node && worker.condition != Condition::Lost)
    }

    /// Whether joining again with these slots and capabilities would change a worker.
    #[must_use]
    pub fn would_reconfigure(
        &self,
        worker: (NodeId, Incarnation),
        slots: u32,
        offers: &WorkerCapabilities,
    ) -> bool {
        let differs = |worker: &Worker| worker.slots != slots || worker.offers != *offers;
        self.supports(Capability::WorkerReconfiguration) && self.workers.get(&worker).is_some_and(differs)
    }

    pub(crate) fn evolve_capacity(
        &mut self,
        worker: (NodeId, Incarnation),
        slots: u32,
        offers: &WorkerCapabilities,
    ) {
        if let Some(worker) = self.workers.get_mut(&worker) {
            worker.slots = slots;
            worker.offers = offers.clone();
        }
        self.queue.update_capabilities(&self.workers);
    }

    /// The upper bound of every lease that a node may hold, whichever leader granted it. A new leader waits
    /// this long before it takes attempts away from a silent node.
    #[must_use]
    pub fn node_lease(&self) -> Span {
        self.node_lease.unwrap_or(INITIAL_NODE_LEASE)
    }

    /// Applies a worker event to the state.
    pub(crate) fn evolve_worker(&mut self, event: &Event, at: Timestamp) {
        match event {
            Event::WorkerJoined { node, incarnation, slots, offers } => {
                let worker = Worker {
                    slots: *slots,
                    offers: offers.clone(),
                    condition: self.condition_of(*node),
                    held: BTreeSet::new(),
                    reports: 0,
                };
                self.workers.insert((*node, *incarnation), worker);
            }
            Event::WorkerDraining { node, incarnation } => {
                if let Some(worker) = self.workers.get_mut(&(*node, *incarnation)) {
                    worker.condition = Condition::Draining;
                }
            }
            Event::WorkerLost { node, incarnation } => {
                let key = (*node, *incarnation);
                self.gone.insert(key, at);
                let Some(worker) = self.workers.get_mut(&key) else { return };
                worker.condition = Condition::Lost;
                if worker.held.is_empty() {
                    self.workers.remove(&key);
                }
            }
            Event::WorkerReported { node, incarnation, sequence } => {
                if let Some(worker) = self.workers.get_mut(&(*node, *incarnation)) {
                    worker.reports = *sequence;
                }
            }
            other => not_handled(other),
        }
    }

    /// Drains or undrains every incarnation of a node. An incarnation that is stopping at the same time
    /// reports that again.
    pub(crate) fn evolve_drain(&mut self, node: NodeId, drained: bool) {
        if drained {
            self.drained.insert(node);
        } else {
            self.drained.remove(&node);
        }
        self.update_host(&(TenantId::CLUSTER, node_host(node)));
        let condition = self.condition_of(node);
        for ((other, _), worker) in &mut self.workers {
            if *other == node && worker.condition != Condition::Lost {
                worker.condition = condition;
            }
        }
        self.queue.update_capabilities(&self.workers);
    }

    fn condition_of(&self, node: NodeId) -> Condition {
        if self.drained.contains(&node) { Condition::Draining } else { Condition::Ready }
    }
}

impl ApplyContext<'_> {
    pub(crate) fn join(
        &mut self,
        node: NodeId,
        incarnation: Incarnation,
        slots: u32,
        offers: &WorkerCapabilities,
    ) -> Result<Accepted, Rejection> {
        // A late join must not displace the incarnation that replaced the lost one.
        if self.replica.gone.contains_key(&(node, incarnation)) {
            return Err(Rejection::UnknownWorker);
        }
        if self.replica.would_reconfigure((node, incarnation), slots, offers) {
            check_limit("slots", slots as usize, SLOTS_MAX as usize)?;
            let event = PlacementEvent::WorkerReconfigured {
                node,
                incarnation,
                slots,
                offers: offers.clone(),
                since: Since,
            };
            self.record(TenantId::CLUSTER, Event::Placement(event));
        }
        if self.replica.workers.contains_key(&(node, incarnation)) {
            return Ok(Accepted::Done);
        }
        check_limit("slots", slots as usize, SLOTS_MAX as usize)?;
        let earlier: Vec<Incarnation> = self
            .replica
            .workers
            .iter()
            .filter(|((other, _), worker)| *other == node && worker.condition != Condition::Lost)
            .map(|((_, incarnation), _)| *incarnation)
            .collect();
        for incarnation in earlier {
            self.record(TenantId::CLUSTER, Event::WorkerLost { node, incarnation });
        }
        let event = Event::WorkerJoined { node, incarnation, slots, offers: offers.clone() };
        self.record(TenantId::CLUSTER, event);
        self.revoke_lost_attempts();
        Ok(Accepted::Done)
    }

    pub(crate) fn drain(&mut self, node: NodeId, incarnation: Incarnation) -> Result<Accepted, Rejection> {
        if self.known_worker(node, incarnation)? == Condition::Ready {
            self.record(TenantId::CLUSTER, Event::WorkerDraining { node, incarnation });
        }
        Ok(Accepted::Done)
    }

    pub(crate) fn lose(&mut self, node: NodeId, incarnation: Incarnation) -> Result<Accepted, Rejection> {
        self.known_worker(node, incarnation)?;
        self.record(TenantId::CLUSTER, Event::WorkerLost { node, incarnation });
        self.revoke_lost_attempts();
        Ok(Accepted::Done)
    }

    pub(crate) fn set_node_lease(&mut self, lease: Span) -> Accepted {
        if lease != self.replica.node_lease() {
            self.record(
                TenantId::CLUSTER,
                Event::Placement(PlacementEvent::NodeLeaseChanged { lease, since: Since }),
            );
        }
        Accepted::Done
    }

    pub(crate) fn drain_node(&mut self, node: NodeId, drained: bool) -> Result<Accepted, Rejection> {
        let event = match (self.replica.drained.contains(&node), drained) {
            (false, true) => {
                check_limit("drained nodes", self.replica.drained.len() + 1, DRAINED_NODES_MAX)?;
                PlacementEvent::NodeDrained { node }
            }
            (true, false) => PlacementEvent::NodeUndrained { node },
            _ => return Ok(Accepted::Done),
        };
        self.record(TenantId::CLUSTER, Event::Placement(event));
        Ok(Accepted::Done)
    }

    /// Records a node's configuration if it changed.
    pub(crate) fn record_settings(
        &mut self,
        node: NodeId,
        settings: &Settings,
    ) -> Result<Accepted, Rejection> {
        check_limit("settings of a node", settings.len(), SETTINGS_MAX)?;
        let changes =
            SettingChange::between(self.replica.settings.get(&node).unwrap_or(&Settings::new()), settings);
        if !changes.is_empty() {
            let event = PlacementEvent::NodeConfigured { node, changes, since: Since };
            self.record(TenantId::CLUSTER, Event::Placement(event));
        }
        Ok(Accepted::Done)
    }

    fn known_worker(&self, node: NodeId, incarnation: Incarnation) -> Result<Condition, Rejection> {
        let worker = self.replica.workers.get(&(node, incarnation)).ok_or(Rejection::UnknownWorker)?;
        if worker.condition == Condition::Lost { Err(Rejection::UnknownWorker) } else { Ok(worker.condition) }
    }

    /// Revokes the attempts of lost workers, up to the per-command limit.
    pub(crate) fn revoke_lost_attempts(&mut self) {
        let held: Vec<ExecutionId> = self
            .replica
            .workers
            .values()
            .filter(|worker| worker.condition == Condition::Lost)
            .flat_map(|worker| worker.held.iter().copied())
            .take(LOSSES_PER_COMMAND_MAX)
            .collect();
        for id in held {
            let Some(open) = self.replica.executions.get(&id).cloned() else {
                self.end_departed_attempt(id, None);
                continue;
            };
            let Some(grant) = open.grant() else { continue };
            self.record(open.tenant, execution_rules::lose(&open, grant));
            self.continue_after(&open);
        }
    }
}

//! An administrator's operations on the move of a tenant. They concern this cluster's side of the move.

use std::sync::Arc;
use std::time::Duration;

use escapement_base::codec::Since;
use escapement_boxed::boxed;
use escapement_domain::messages::response::Rejection;
use escapement_domain::state::{CLUSTER_TENANT, ClusterState};
use escapement_domain::tenants::shard::{
    ArrivalStatus, Departure, Location, Place, ShardRejection, ShardRequest, ShardStep,
};
use escapement_security::Permission;
use serde::{Deserialize, Serialize};

use super::ShardService;
use super::mover::Mover;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::shard_messages::LinkError;

/// How long a progress report waits for the target. The report may itself be awaited over the link.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(2);

/// How far a move is on one cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MovePhase {
    /// The tenant is here, and no move is in progress.
    Here,
    /// The tenant is here, because its last move was aborted or refused.
    Aborted,
    /// The tenant is here, and its history is being copied.
    Copying,
    /// The tenant is paused, between handover and takeover.
    HandedOver,
    /// The target has taken over, and attempts are finishing here.
    Draining,
    /// The tenant is on another shard.
    Moved,
    /// This cluster is receiving the tenant.
    Arriving,
    /// The tenant is here, and attempts are finishing on the source.
    Arrived,
}

/// The progress of a tenant's last move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveView {
    /// The epoch of the move.
    pub epoch: u64,
    /// How far it is.
    pub phase: MovePhase,
    /// The other shard.
    pub peer: Option<Arc<str>>,
    /// The last record that the target has.
    pub copied: u64,
    /// The last record of the tenant.
    pub events: u64,
    /// The attempts that still run on the source's nodes.
    pub attempts: usize,
    /// What the move is waiting for, or why it was aborted.
    pub problem: Option<String>,
    /// Whether the tenant was deleted while it was here.
    pub is_deleted: bool,
}

impl MoveView {
    /// The view that follows from one cluster's state alone.
    pub(super) fn of(state: &ClusterState, tenant: &str) -> Self {
        let residency = state.residencies().get(tenant).cloned().unwrap_or_default();
        let number = state.tenant_number(tenant);
        let mut view = Self {
            epoch: residency.epoch,
            phase: MovePhase::Here,
            peer: None,
            copied: 0,
            events: number.map_or(0, |number| state.head(number).sequence),
            attempts: 0,
            is_deleted: residency.place == Place::Here && number.is_some_and(|number| state.is_gone(number)),
            problem: residency.failure.map(|failure| failure.reason.to_string()),
        };
        if matches!(residency.place, Place::Copying(_) | Place::HandedOver(_)) {
            view.problem =
                residency.stall.map(|reason| format!("{reason}; force the move to continue without them"));
        }
        (view.phase, view.peer) = match residency.place {
            Place::Here if view.problem.is_some() => (MovePhase::Aborted, None),
            Place::Here => {
                view.copied = number.map_or(0, |number| state.copied_through(number));
                (MovePhase::Here, None)
            }
            Place::Copying(to) => {
                let pinned = number.and_then(|number| state.pinned_execution(number));
                view.problem = view
                    .problem
                    .take()
                    .or(pinned.map(|execution| ShardRejection::Pinned(execution).to_string()));
                (MovePhase::Copying, Some(to))
            }
            Place::HandedOver(departure) => {
                view.events = departure.head.sequence;
                view.copied = departure.copied;
                view.attempts = departure.attempts.values().filter(|attempt| attempt.end.is_none()).count();
                (
                    if departure.is_confirmed { MovePhase::Draining } else { MovePhase::HandedOver },
                    Some(departure.to),
                )
            }
            Place::Elsewhere(shard) => (MovePhase::Moved, Some(shard)),
            Place::Arriving(arrival) => {
                view.copied = state.copied_through(arrival.number);
                (MovePhase::Arriving, arrival.from)
            }
            Place::Arrived(from) => {
                view.copied = number.map_or(0, |number| state.copied_through(number));
                if let ArrivalStatus::TakenOver(awaited) = state.arrival_status(tenant, view.epoch) {
                    view.attempts = awaited.len();
                }
                (MovePhase::Arrived, Some(from))
            }
        };
        view
    }
}

impl<'a> ShardService<'a> {
    /// Starts moving a tenant to another shard, unless that move has already started or ended.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn start_move(self, caller: &Caller, tenant: &str, to: &str) -> Result<(), ServiceError> {
        let (epoch, place) = self.current_move(caller, tenant).await?;
        if !self.peers().iter().any(|peer| **peer == *to) {
            return Err(ServiceError::Unprepared {
                reason: format!("`{to}` is not another shard of this cluster"),
            });
        }
        if matches!(place, Place::HandedOver(Departure { to: shard, .. }) | Place::Elsewhere(shard) if *shard == *to)
        {
            return Ok(());
        }
        // After a restore of this cluster, the target may know of later moves.
        let epoch = epoch.max(self.check_move_to(to, tenant).await?);
        self.commit(
            caller,
            ShardRequest { tenant: tenant.into(), epoch: epoch + 1, step: ShardStep::Start(to.into()) },
        )
        .await
    }

    /// On its source, lets a move continue without the artifacts that cannot be sent.
    pub(super) async fn force_move(self, caller: &Caller, tenant: &str) -> Result<(), ServiceError> {
        let (epoch, _) = self.current_move(caller, tenant).await?;
        self.commit(caller, ShardRequest { tenant: tenant.into(), epoch, step: ShardStep::Force(Since) })
            .await
    }

    /// Aborts a move: on its source before the handover, or on its target before the takeover.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn abort_move(self, caller: &Caller, tenant: &str) -> Result<(), ServiceError> {
        let (epoch, place) = self.current_move(caller, tenant).await?;
        let reason = format!("aborted by {}", caller.principal.subject).into();
        let too_late = || Err(Rejection::from(ShardRejection::HandedOver).into());
        let is_target = matches!(place, Place::Arriving(_));
        let step = match place {
            Place::Arriving(arrival) => ShardStep::Refuse { from: arrival.from, reason },
            Place::Arrived(_) => return too_late(),
            _ => ShardStep::Abort(reason),
        };
        self.commit(caller, ShardRequest { tenant: tenant.into(), epoch, step }).await?;
        match self.deps.replica.read(|state| state.arrival_status(tenant, epoch)) {
            ArrivalStatus::TakenOver(_) if is_target => too_late(),
            _ => Ok(()),
        }
    }

    /// On a target that has taken over, stops waiting for a source that is gone. The attempts there count as lost.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn abandon_source(self, caller: &Caller, tenant: &str) -> Result<(), ServiceError> {
        let (epoch, Place::Arrived(_) | Place::Here) = self.current_move(caller, tenant).await? else {
            return Err(ServiceError::Unprepared {
                reason: "this cluster has not taken the tenant over".into(),
            });
        };
        self.commit(caller, ShardRequest { tenant: tenant.into(), epoch, step: ShardStep::Finish }).await
    }

    /// The progress of a tenant's last move.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub(crate) async fn move_status(self, caller: &Caller, tenant: &str) -> Result<MoveView, ServiceError> {
        self.current_move(caller, tenant).await?;
        let mut view = self.deps.replica.read(|state| MoveView::of(state, tenant));
        if let (MovePhase::Copying | MovePhase::HandedOver | MovePhase::Draining, Some(to)) =
            (view.phase, &view.peer)
        {
            let mover = Mover { service: self, tenant: &tenant.into(), epoch: view.epoch, to };
            let status = tokio::time::timeout(PROGRESS_TIMEOUT, mover.status()).await;
            match status.unwrap_or_else(|_| Err(LinkError::Unavailable(format!("shard `{to}`: timed out")))) {
                Ok(ArrivalStatus::Unknown | ArrivalStatus::Copying(_) | ArrivalStatus::Staging(_))
                    if view.phase == MovePhase::Draining =>
                {
                    view.problem = Some(format!(
                        "shard `{to}` has lost its record of the takeover: import the tenant there"
                    ));
                }
                Ok(ArrivalStatus::Copying(head)) => view.copied = head.sequence.min(view.events),
                Ok(ArrivalStatus::Staging(_) | ArrivalStatus::TakenOver(_)) => view.copied = view.events,
                Ok(_) => {}
                Err(error) => view.problem = Some(error.to_string()),
            }
        }
        Ok(view)
    }

    async fn current_move(self, caller: &Caller, tenant: &str) -> Result<(u64, Place), ServiceError> {
        caller.may(Permission::ManageCluster)?;
        self.barrier().await?;
        self.deps.replica.read(|state| match state.location(tenant) {
            Location::Unknown => Err(ServiceError::NoSuchTenant),
            _ if tenant == CLUSTER_TENANT => Err(ServiceError::NoSuchTenant),
            _ => Ok((state.epoch(tenant), state.place(tenant).clone())),
        })
    }
}

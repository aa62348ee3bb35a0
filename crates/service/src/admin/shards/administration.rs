//! Moves and deletions through any shard, which passes each operation to the shard that must decide it.
//!
//! The shard that receives a request checks the caller's permission. The others trust the link, and record the
//! caller's name.

use std::sync::Arc;

use escapement_actors::concurrency::join_few;
use escapement_boxed::boxed;
use escapement_domain::messages::response::Rejection;
use escapement_domain::tenants::shard::{Location, ShardRejection};
use escapement_formats::json::{Node, ValidationError, read, request_body, shown};
use escapement_security::{Permission, Role};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::ShardService;
use super::link::shard_caller;
use super::moves::{MovePhase, MoveView};
use super::routing::unreachable;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::shard_messages::{AdminRequest, LinkError, LinkRequest, Operation};

/// The length of a shard's name or URL.
const TARGET_BYTES_MAX: usize = 2_048;

request_body! {
    /// Where to move a tenant.
    #[derive(Debug, ToSchema)]
    pub struct MoveTarget("a move") {
        /// The name of a shard, or one of its URLs in `[shards.clusters]`.
        #[schema(example = "west")]
        to: String = required(read::line(TARGET_BYTES_MAX)),
    }
}

/// Parses the target of a move.
///
/// # Errors
/// All validation errors, at least one.
pub fn move_target(node: Node<'_>) -> Result<MoveTarget, Vec<ValidationError>> {
    read::document(node, MoveTarget::read)
}

/// One shard's view of a tenant's last move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveReport {
    /// That shard.
    pub shard: Arc<str>,
    /// Its view.
    pub view: MoveView,
}

impl MoveReport {
    /// The source and the target of a move in progress.
    #[must_use]
    pub fn route(&self) -> Option<(&Arc<str>, &Arc<str>)> {
        let peer = self.view.peer.as_ref()?;
        match self.view.phase {
            MovePhase::Copying | MovePhase::HandedOver | MovePhase::Draining => Some((&self.shard, peer)),
            MovePhase::Arriving | MovePhase::Arrived => Some((peer, &self.shard)),
            MovePhase::Here | MovePhase::Aborted | MovePhase::Moved => None,
        }
    }

    /// The shard that has the tenant, or knows a newer location. It changes at the takeover.
    #[must_use]
    pub fn holder(&self) -> &Arc<str> {
        match (self.view.phase, &self.view.peer) {
            (MovePhase::Draining | MovePhase::Moved | MovePhase::Arriving, Some(peer)) => peer,
            _ => &self.shard,
        }
    }
}

/// The errors that keep their meaning across the link.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum AdminError {
    NoSuchTenant,
    Unprepared(String),
    Rejected(Rejection),
}

impl<'a> ShardService<'a> {
    /// Starts a move, unless the tenant is on its way to that shard or is there. Returns the shard's name too.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn request_move(
        self,
        caller: &Caller,
        tenant: &str,
        to: &str,
    ) -> Result<(Arc<str>, MoveReport), ServiceError> {
        caller.may(Permission::ManageCluster)?;
        let to = self.target_named(to)?;
        let is_on_its_way = |report: &MoveReport| report.route().is_some_and(|(_, target)| *target == to);
        let found = self.find_existing(caller, tenant, |_| false).await?;
        let report = match found.view.phase {
            MovePhase::Here | MovePhase::Aborted if found.shard == to => found,
            MovePhase::Here | MovePhase::Aborted => {
                self.operate(caller, &found.shard, tenant, Operation::Start(to.clone())).await?
            }
            _ if is_on_its_way(&found) => found,
            _ => return Err(Rejection::from(ShardRejection::Moving).into()),
        };
        Ok((to, report))
    }

    /// Lets the move of a report continue without the artifacts that cannot be sent.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn request_force(
        self,
        caller: &Caller,
        tenant: &str,
        report: &MoveReport,
    ) -> Result<(), ServiceError> {
        let Some((source, _)) = report.route() else { return Ok(()) };
        self.operate(caller, source, tenant, Operation::Force).await.map(drop)
    }

    /// What an administrator should know before a tenant is moved. A shard of an older release has nothing to say.
    #[boxed('a)]
    pub async fn move_warnings(self, caller: &Caller, tenant: &str) -> Vec<String> {
        let Ok(found) = self.find_existing(caller, tenant, |_| false).await else { return Vec::new() };
        let report = self.operate(caller, &found.shard, tenant, Operation::FindNodeBound).await;
        report.into_iter().filter_map(|report| report.view.problem).collect()
    }

    /// The progress of a tenant's last move, wherever it takes place.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn find_move(self, caller: &Caller, tenant: &str) -> Result<MoveReport, ServiceError> {
        self.find_existing(caller, tenant, |phase| phase == MovePhase::Draining).await
    }

    /// Aborts a move or import. The target refuses the arrival, for which it does not need the source.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn request_abort(self, caller: &Caller, tenant: &str) -> Result<(), ServiceError> {
        let found = self.find_existing(caller, tenant, |phase| phase != MovePhase::Moved).await?;
        if found.view.phase == MovePhase::Here {
            let reason = format!("no move is in progress: the tenant is on shard `{}`", found.shard);
            return Err(ServiceError::Unprepared { reason });
        }
        self.operate(caller, &found.shard, tenant, Operation::Abort).await.map(drop)
    }

    /// Like [`ShardService::abandon_source`], on the shard that has the tenant.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn request_abandonment(self, caller: &Caller, tenant: &str) -> Result<(), ServiceError> {
        let found = self.find_existing(caller, tenant, |phase| phase == MovePhase::Arriving).await?;
        if found.view.phase == MovePhase::Here {
            return Ok(());
        }
        self.operate(caller, &found.shard, tenant, Operation::AbandonSource).await.map(drop)
    }

    /// Deletes a tenant on its shard, which alone knows its legal holds, and then its copies on the others.
    ///
    /// # Errors
    /// [`ServiceError`]. If copies remain, it names their shards, and the call can be repeated.
    #[boxed('a)]
    pub async fn delete_everywhere(self, caller: &Caller, tenant: &str) -> Result<(), ServiceError> {
        let mut others = self.peers();
        if others.is_empty() {
            return self.access_service().delete_tenant(caller, tenant).await;
        }
        // The search ends at a deleted tenant, so that a repeated request cannot reach a namesake.
        let home =
            self.follow(caller, tenant, self.first_view(caller, tenant).await?, |_| false).await?.shard;
        let delete =
            async |shard: &Arc<str>, operation| match self.operate(caller, shard, tenant, operation).await {
                Err(ServiceError::NoSuchTenant | ServiceError::Rejected(Rejection::NoSuchTenant { .. })) => {
                    Ok(None)
                }
                outcome => outcome.map(Some),
            };
        let deleted = delete(&home, Operation::Delete(caller.idempotency.clone())).await?;
        let mut has_deleted = deleted.is_some();
        let was_active = deleted.is_some_and(|report| report.view.is_deleted);
        others.push(self.deps.name.clone());
        others.retain(|shard| *shard != home);
        let outcomes = join_few(others.iter().map(|shard| delete(shard, Operation::DeleteCopies))).await;
        let mut problems = Vec::new();
        for (shard, outcome) in others.iter().zip(outcomes) {
            match outcome {
                Ok(copies) => has_deleted |= copies.is_some(),
                Err(ServiceError::Rejected(Rejection::Shard(ShardRejection::NameTaken, _))) => {
                    if !was_active {
                        let reason =
                            format!("a tenant of this name is active on shard `{shard}`: delete it there");
                        return Err(ServiceError::Unprepared { reason });
                    }
                }
                Err(error) => problems.push(format!("`{shard}` ({error})")),
            }
        }
        if !problems.is_empty() {
            let reason = format!(
                "the tenant is deleted on shard `{home}`, but its data may remain on {}",
                problems.join(", ")
            );
            return Err(ServiceError::Unprepared { reason });
        }
        if has_deleted { Ok(()) } else { Err(ServiceError::NoSuchTenant) }
    }

    fn target_named(self, to: &str) -> Result<Arc<str>, ServiceError> {
        if self.directory().is_none() {
            let reason = "this cluster is not linked to others: add [shards] to its configuration".into();
            return Err(ServiceError::Unprepared { reason });
        }
        self.shard_named(to).ok_or_else(|| {
            let known = [vec![self.deps.name.clone()], self.peers()].concat().join(", ");
            let detail =
                format!("`{}` is not a name or URL in [shards.clusters]; the shards are {known}", shown(to));
            ServiceError::invalid("/to", detail)
        })
    }

    async fn find_existing(
        self,
        caller: &Caller,
        tenant: &str,
        suffices: fn(MovePhase) -> bool,
    ) -> Result<MoveReport, ServiceError> {
        let mut found = self.follow(caller, tenant, self.first_view(caller, tenant).await?, suffices).await?;
        // A namesake may have been deleted to resolve a clash.
        if found.view.is_deleted {
            found = self.follow(caller, tenant, self.located_view(caller, tenant).await?, suffices).await?;
        }
        if found.view.is_deleted { Err(ServiceError::NoSuchTenant) } else { Ok(found) }
    }

    async fn first_view(self, caller: &Caller, tenant: &str) -> Result<MoveReport, ServiceError> {
        match self.operate(caller, &self.deps.name, tenant, Operation::View).await {
            Err(ServiceError::NoSuchTenant) => self.located_view(caller, tenant).await,
            local => local,
        }
    }

    async fn located_view(self, caller: &Caller, tenant: &str) -> Result<MoveReport, ServiceError> {
        let Location::At(shard) = self.locate(tenant).await? else { return Err(ServiceError::NoSuchTenant) };
        self.operate(caller, &shard, tenant, Operation::View).await
    }

    /// Follows a tenant from shard to shard, until one has it or is in a phase that suffices. If one party of a move
    /// cannot be reached, the result is the other's view, with that problem.
    async fn follow(
        self,
        caller: &Caller,
        tenant: &str,
        mut report: MoveReport,
        suffices: fn(MovePhase) -> bool,
    ) -> Result<MoveReport, ServiceError> {
        // A takeover during the search can lead back to a shard that was already queried.
        for _ in 0..=2 * self.peers().len() + 1 {
            if *report.holder() == report.shard || suffices(report.view.phase) {
                return Ok(report);
            }
            match self.operate(caller, report.holder(), tenant, Operation::View).await {
                Ok(next) => report = next,
                Err(error) if report.route().is_none() => return Err(error),
                Err(error) => {
                    report.view.problem = Some(error.to_string());
                    return Ok(report);
                }
            }
        }
        let reason =
            format!("shards `{}` and `{}` disagree about where the tenant is", report.shard, report.holder());
        Err(ServiceError::Unprepared { reason })
    }

    async fn operate(
        self,
        caller: &Caller,
        shard: &Arc<str>,
        tenant: &str,
        operation: Operation,
    ) -> Result<MoveReport, ServiceError> {
        caller.may(Permission::ManageCluster)?;
        let view = if *shard == self.deps.name {
            self.operate_here(caller, tenant, operation).await
        } else {
            let subject = caller.principal.subject.clone();
            let request = AdminRequest {
                subject,
                correlation_id: caller.correlation_id.clone(),
                tenant: tenant.into(),
                operation,
            };
            match self.call_shard(shard, &LinkRequest::Admin(Box::new(request))).await {
                Ok(Ok(view)) => Ok(view),
                Ok(Err(AdminError::NoSuchTenant)) => Err(ServiceError::NoSuchTenant),
                Ok(Err(AdminError::Rejected(rejection))) => Err(ServiceError::Rejected(rejection)),
                Ok(Err(AdminError::Unprepared(reason))) | Err(LinkError::Rejected(reason)) => {
                    Err(ServiceError::Unprepared { reason: format!("shard `{shard}`: {reason}") })
                }
                Err(LinkError::Unavailable(reason)) => {
                    tracing::warn!(tenant, %reason, "another shard did not serve an operation on a tenant");
                    Err(unreachable(shard))
                }
            }
        }?;
        Ok(MoveReport { shard: shard.clone(), view })
    }

    pub(super) async fn serve_admin(
        self,
        sender: &str,
        request: AdminRequest,
    ) -> Result<Result<MoveView, AdminError>, LinkError> {
        let mut caller = Caller { correlation_id: request.correlation_id, ..shard_caller(sender) };
        caller.principal.subject = request.subject;
        caller.principal.roles = vec![Role::ClusterAdmin];
        match self.operate_here(&caller, &request.tenant, request.operation).await {
            Ok(view) => Ok(Ok(view)),
            Err(ServiceError::NoSuchTenant) => Ok(Err(AdminError::NoSuchTenant)),
            Err(ServiceError::Unprepared { reason }) => Ok(Err(AdminError::Unprepared(reason))),
            Err(ServiceError::Rejected(rejection)) => Ok(Err(AdminError::Rejected(rejection))),
            Err(error) => Err(LinkError::Unavailable(format!("shard `{}`: {error}", self.deps.name))),
        }
    }

    async fn operate_here(
        self,
        caller: &Caller,
        tenant: &str,
        operation: Operation,
    ) -> Result<MoveView, ServiceError> {
        match operation {
            Operation::View => return self.move_status(caller, tenant).await,
            Operation::Start(to) => self.start_move(caller, tenant, &to).await,
            Operation::Force => self.force_move(caller, tenant).await,
            Operation::FindNodeBound => {
                let view = self.deps.replica.read(|state| MoveView::of(state, tenant));
                return Ok(MoveView { problem: self.node_bound_warning(caller, tenant).await, ..view });
            }
            Operation::Abort => self.abort_move(caller, tenant).await,
            Operation::AbandonSource => self.abandon_source(caller, tenant).await,
            Operation::Delete(idempotency) => {
                self.access_service().delete_tenant(&Caller { idempotency, ..caller.clone() }, tenant).await
            }
            Operation::DeleteCopies => self.delete_copies(caller, tenant).await,
        }?;
        Ok(self.deps.replica.read(|state| MoveView::of(state, tenant)))
    }

    async fn delete_copies(self, caller: &Caller, tenant: &str) -> Result<(), ServiceError> {
        self.barrier().await?;
        self.deps.replica.read(|state| {
            // The sender may have been restored from a backup, and have deleted only its stale duplicate.
            if state.tenant_number(tenant).is_some_and(|number| !state.is_gone(number)) {
                return Err(Rejection::from(ShardRejection::NameTaken).into());
            }
            if state.copies_of(tenant).all(|copy| state.is_gone(copy)) {
                Err(ServiceError::NoSuchTenant)
            } else {
                Ok(())
            }
        })?;
        self.access_service().delete_tenant(&Caller { idempotency: None, ..caller.clone() }, tenant).await
    }
}

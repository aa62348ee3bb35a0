//! Starts, reads and stops [bulk operations](escapement_domain::executions::bulk_operation). `bulk_batches` does their work.

use std::sync::Arc;

use escapement_actors::intent::Intent;
pub use escapement_audit::bulk_operation::filter_data;
use escapement_base::codec::Since;
use escapement_base::identifier::CommandId;
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::executions::bulk_operation::{
    BatchOutcome, BulkAction, BulkEvent, BulkOperation, BulkRequest,
};
use escapement_domain::executions::filter::ExecutionFilter;
use escapement_domain::messages::response::{Accepted, Rejection};
use escapement_domain::state::ClusterState;
use escapement_domain::tenants::grant::GROUP_SUBJECT;
use escapement_security::{Permission, Role};

use super::ExecutionService;
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;
use crate::context::read_models::EventQuery;
use crate::tasks::authorship::key_of;

fn no_such_operation() -> ServiceError {
    Rejection::NoSuchBulkOperation(Since).into()
}

impl<'a> ExecutionService<'a> {
    /// The number of executions that [`Self::start_bulk`] would act on or refuse, and the logged time of that count.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn count_bulk(
        self,
        caller: &Caller,
        action: BulkAction,
        filter: &ExecutionFilter,
    ) -> Result<(u64, Timestamp), ServiceError> {
        let operation = self.counted_operation(caller, action, filter, None).await?;
        Ok((operation.total, operation.counted_at))
    }

    /// Starts to retry or cancel the executions that match a filter. Without statuses, it has all of the action's.
    /// With `counted_at`, it leaves out the executions that have opened or failed since [`Self::count_bulk`].
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn start_bulk(
        self,
        caller: &Caller,
        action: BulkAction,
        filter: &ExecutionFilter,
        counted_at: Option<Timestamp>,
    ) -> Result<Arc<BulkOperation>, ServiceError> {
        if let Some(correction) = &self.correction {
            let misuse = match action {
                BulkAction::Retry if filter.task.is_none() && correction.changes_values() => {
                    Some("a correction of values needs a filter by task")
                }
                BulkAction::Retry => None,
                _ => Some("only a retry accepts fields"),
            };
            if let Some(detail) = misuse {
                return Err(ServiceError::invalid("", detail.into()));
            }
        }
        let mut operation = self.counted_operation(caller, action, filter, counted_at).await?;
        let task = filter.task.and_then(|task| self.find_task(caller.tenant(), task));
        if let Some((correction, task)) = self.correction.as_ref().zip(task) {
            correction.check_recordable(&task.definition.open_definition()?.parameters)?;
        }
        operation.correction = self.correction.as_ref().map(|correction| correction.sealed());
        for role in &caller.principal.roles {
            match role {
                Role::Granted(grant) => {
                    operation.groups.extend(grant.subject.strip_prefix(GROUP_SUBJECT).map(str::to_owned))
                }
                role => operation.roles.push(role.name().to_owned()),
            }
        }
        operation.api_key = self
            .deps
            .replica
            .read(|state| Some(key_of(state, caller.tenant(), &caller.principal.subject)?.id));

        let request = BulkRequest::Start(Box::new(operation));
        match self.execute(caller, Intent::Shared(request.into())).await?.accepted {
            Accepted::BulkOperation(id, _) => self.visible_operation(caller, id),
            other => {
                Err(ServiceError::internal(format!("unexpected response to a bulk operation: {other:?}")))
            }
        }
    }

    async fn counted_operation(
        self,
        caller: &Caller,
        action: BulkAction,
        filter: &ExecutionFilter,
        counted_at: Option<Timestamp>,
    ) -> Result<BulkOperation, ServiceError> {
        caller.may_on_some_tasks(Permission::OperateTasks)?;
        caller.may_on_some_tasks(Permission::Read)?;
        if let Some(status) = filter.statuses.iter().find(|status| !action.statuses().contains(status)) {
            let detail = format!("cannot {} all executions that are `{}`", action.name(), status.name());
            return Err(ServiceError::invalid("/status", detail));
        }
        self.await_history(Consistency::Linearizable).await?;

        let logged = self.deps.replica.read(ClusterState::logged);
        let counted_at = counted_at.map_or(logged, |at| at.min(logged));
        self.await_applied_history().await?;
        let mut operation = BulkOperation::new(self.fresh_command(), action, filter.clone(), counted_at);
        loop {
            let page = self.next_candidates(caller, &operation).await?;
            operation.total += page.items.len() as u64;
            operation.cursor = page.next;
            if page.next.is_none() {
                return Ok(operation);
            }
        }
    }

    /// The running and the latest ended operations, newest first. A caller who cannot read all tasks sees only their own.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn bulk_operations(self, caller: &Caller) -> Result<Vec<Arc<BulkOperation>>, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        Ok(self.visible_operations(caller))
    }

    /// One of [`Self::bulk_operations`].
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn bulk_operation(
        self,
        caller: &Caller,
        id: CommandId,
    ) -> Result<Arc<BulkOperation>, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        self.visible_operation(caller, id)
    }

    fn visible_operation(self, caller: &Caller, id: CommandId) -> Result<Arc<BulkOperation>, ServiceError> {
        self.visible_operations(caller).into_iter().find(|it| it.id == id).ok_or_else(no_such_operation)
    }

    fn visible_operations(self, caller: &Caller) -> Vec<Arc<BulkOperation>> {
        self.deps.replica.read(|state| {
            let own = state.tenant_number(caller.tenant());
            let mut visible: Vec<Arc<BulkOperation>> = Vec::new();
            for (tenant, operation) in state.bulk_operations() {
                if Some(*tenant) == own
                    && (!caller.is_limited() || *operation.requested_by == caller.principal.subject)
                {
                    visible.insert(
                        visible.partition_point(|it| it.started_at > operation.started_at),
                        operation.clone(),
                    );
                }
            }
            visible
        })
    }

    /// The outcome of an operation's latest batch, or of the one that another names as its `previous`.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn bulk_outcome(
        self,
        caller: &Caller,
        id: CommandId,
        batch: Option<u64>,
    ) -> Result<BatchOutcome, ServiceError> {
        let operation = self.bulk_operation(caller, id).await?;
        let Some(sequence) = batch.or(operation.last_batch) else { return Ok(BatchOutcome::default()) };
        let tenant = self.tenant_number(caller.tenant()).ok_or_else(no_such_operation)?;

        self.await_applied_history().await?;
        let query = EventQuery { after: sequence.saturating_sub(1), limit: 1, from: None, to: None };
        let page = self.deps.read_models.events(tenant, &query)?;
        let record = page.records.first().filter(|record| record.header.sequence == sequence);
        match record.and_then(|record| BulkEvent::of(&record.event)) {
            Some(BulkEvent::Advanced { id: of, outcome, .. }) if *of == id => Ok(outcome.clone()),
            _ => Err(ServiceError::Unprepared {
                reason: "the events of this bulk operation have been pruned; only its counts remain".into(),
            }),
        }
    }

    /// Stops an operation, unless it has ended. Stopping another user's requires the right to operate all tasks.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn stop_bulk(self, caller: &Caller, id: CommandId) -> Result<Arc<BulkOperation>, ServiceError> {
        caller.may_on_some_tasks(Permission::OperateTasks)?;
        let subject = &caller.principal.subject;
        if *self.bulk_operation(caller, id).await?.requested_by != **subject {
            caller.may(Permission::OperateTasks)?;
        }

        let request = BulkRequest::Stop { id, reason: format!("{subject} stopped it").into() };
        self.execute(caller, Intent::Shared(request.into())).await?;
        self.visible_operation(caller, id)
    }
}

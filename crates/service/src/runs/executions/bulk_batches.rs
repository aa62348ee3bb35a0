//! The leader's part of bulk operations: it selects the next executions, checks the requester's current rights on each, and
//! submits them in the requester's name.
//!
//! Invariant: one batch is in flight at a time, so other commands wait for at most one.

use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::codec;
use escapement_base::identifier::ExecutionId;
use escapement_base::limits::COMMAND_BYTES_MAX;
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::executions::bulk_operation::{
    BATCH_MAX, BulkAction, BulkOperation, BulkRequest, BulkStep, Refusal,
};
use escapement_domain::messages::response::Rejection;
use escapement_domain::state::ClusterState;
use escapement_domain::tenants::security::KeyLimits;
use escapement_security::{Permission, Principal};

use super::ExecutionService;
use super::corrections::RetryCorrection;
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;
use crate::context::read_models::{ExecutionPage, ExecutionRow, HistoryError};
use crate::tasks::authorship::key_of;

/// Bytes of a batch, with the definitions that applying it reads. The rest of its command is for the client.
const BATCH_BYTES_MAX: usize = COMMAND_BYTES_MAX - 2 * 1024;
/// Executions in an operation's first batch. Batches then double, so that small operations, which are all that the
/// simulator can afford, take the same path as large ones.
const BATCH_MIN: usize = 2;
/// The places of a batch that are kept for the rest of its last run.
const BATCH_RESERVE: usize = 32;
/// Executions of each status that one turn of a retry examines.
const RETRY_CANDIDATES_MAX: usize = 2_048;
/// Bytes of a refusal's text.
const REASON_BYTES_MAX: usize = 512;

/// The executions that are gathered for one command.
#[derive(Default)]
struct Batch {
    /// In the order of their log indexes, so that a step of a chain is retried before its followers.
    steps: Vec<BulkStep>,
    log_indexes: Vec<u64>,
    bytes: usize,
    last: Option<ExecutionId>,
    scheduled_at: Option<Timestamp>,
}

impl Batch {
    fn add(&mut self, row: &ExecutionRow, step: BulkStep, bytes: usize) {
        // Cancelling an older execution first would release the newer one that waits for it.
        let position = match step {
            BulkStep::Retry(_) => self.log_indexes.iter().position(|index| *index > row.log_index),
            _ => None,
        };
        let position = position.unwrap_or(self.steps.len());
        self.steps.insert(position, step);
        self.log_indexes.insert(position, row.log_index);
        self.bytes += bytes;
        self.last = Some(row.id);
        self.scheduled_at = Some(row.scheduled_at);
    }
}

/// Whether an execution had failed, or opened, when the operation was counted.
fn was_counted(operation: &BulkOperation, row: &ExecutionRow, logged: Timestamp) -> bool {
    let since = if operation.action == BulkAction::Retry { row.finished_at } else { row.fired_at };
    // A time in the future comes from a clock that has been corrected since.
    since.is_none_or(|at| at <= operation.counted_at || at > logged)
}

/// The refusal that an error means for one execution. An error of this node or the cluster is returned, to be tried again.
fn refusal_of(error: ServiceError) -> Result<Refusal, ServiceError> {
    let text = match &error {
        ServiceError::Invalid { faults } if let Some(first) = faults.first() => first.detail.clone(),
        ServiceError::Broken { .. }
        | ServiceError::History(HistoryError::Failed { .. } | HistoryError::Damaged { .. }) => {
            tracing::warn!(%error, "cannot prepare a retry of a bulk operation");
            "the leader cannot read the history of this execution; its log has the cause".into()
        }
        other => other.to_string(),
    };
    let text = text[..text.floor_char_boundary(REASON_BYTES_MAX)].into();

    match error {
        ServiceError::NoLeader
        | ServiceError::Busy
        | ServiceError::Behind
        | ServiceError::NotMember
        | ServiceError::Stopped { .. }
        | ServiceError::History(HistoryError::Incomplete) => Err(error),
        ServiceError::Denied(_) | ServiceError::Forbidden { .. } => Ok(Refusal::Forbidden(text)),
        ServiceError::Rejected(rejection) => Ok(Refusal::Rejected(rejection)),
        ServiceError::NoSuchTask => Ok(Refusal::Rejected(Rejection::NoSuchTask)),
        ServiceError::NoSuchExecution => Ok(Refusal::Rejected(Rejection::NoSuchExecution)),
        _ => Ok(Refusal::Unprepared(text)),
    }
}

impl<'a> ExecutionService<'a> {
    /// Gives each running bulk operation one turn. Returns whether any has advanced.
    #[boxed('a)]
    pub async fn advance_bulk_operations(self) -> bool {
        let mut has_advanced = false;
        for (tenant, operation) in self.running_operations() {
            match self.advance_operation(&tenant, (*operation).clone()).await {
                Ok(()) => has_advanced = true,
                // It was stopped, an earlier batch has arrived late, or its tenant is moving.
                Err(ServiceError::Rejected(Rejection::Outdated | Rejection::Shard(..))) => {}
                Err(error) => {
                    tracing::warn!(%tenant, operation = %operation.id, %error, "bulk operation cannot continue; will retry")
                }
            }
        }
        has_advanced
    }

    /// Whether [`Self::advance_bulk_operations`] has anything to do.
    #[must_use]
    pub fn has_bulk_work(self) -> bool {
        !self.running_operations().is_empty()
    }

    fn running_operations(self) -> Vec<(Arc<str>, Arc<BulkOperation>)> {
        let mut running = Vec::new();
        self.deps.replica.read(|state| {
            for (tenant, operation) in state.bulk_operations() {
                if operation.end.is_none()
                    && !self.deps.replica.is_held()
                    && !state.is_gone(*tenant)
                    && let Some(name) = state.tenant_name(*tenant)
                    && state.check_resident(name).is_ok()
                {
                    running.push((name.clone(), operation.clone()));
                }
            }
        });
        running
    }

    /// One bounded step of the search, from the operation's cursor.
    pub(super) async fn next_candidates(
        self,
        caller: &Caller,
        operation: &BulkOperation,
    ) -> Result<ExecutionPage, ServiceError> {
        let Some(tenant) = self.tenant_number(caller.tenant()) else { return Ok(ExecutionPage::default()) };
        let reader = caller.clone();
        let filter = operation.filter.clone();
        let cursor = operation.cursor;
        let is_retry = operation.action == BulkAction::Retry;
        let scan = self.offload(caller.tenant(), move |service| {
            let reaches = |task| service.reaches_task(&reader, task);
            if is_retry {
                service.deps.read_models.scan_oldest(tenant, &filter, cursor, RETRY_CANDIDATES_MAX, &reaches)
            } else {
                service.deps.read_models.scan_executions(tenant, &filter, cursor, &reaches)
            }
        });

        let mut page = scan.await?;
        let logged = self.deps.replica.read(ClusterState::logged);
        page.items.retain(|row| {
            was_counted(operation, row, logged)
                && self.matches_blocked(&operation.filter, row.id)
                && self.matches_shown_error(caller, &operation.filter, row)
        });
        Ok(page)
    }

    async fn advance_operation(self, tenant: &str, mut operation: BulkOperation) -> Result<(), ServiceError> {
        let as_of = self.await_history(Consistency::Linearizable).await?;
        let subject = operation.requested_by.to_string();
        let mut caller =
            Caller::internal(subject, tenant, operation.correlation_id.clone(), Consistency::Local);
        if let Err(reason) = self.add_current_rights(&mut caller.principal, &operation) {
            let request = BulkRequest::Stop { id: operation.id, reason: reason.into() };
            return self.execute(&caller, Intent::Shared(request.into())).await.map(drop);
        }

        let correction = operation.correction.as_ref().map(RetryCorrection::of_sealed);
        let correction =
            correction.map(|read| read.ok_or_else(|| ServiceError::internal("unreadable correction")));
        let service = self.correcting(correction.transpose()?.unwrap_or_default()).await?;

        let page = self.next_candidates(&caller, &operation).await?;
        let mut handled = usize::try_from(operation.done + operation.refused()).unwrap_or(BATCH_MAX);
        let mut batch = Batch::default();
        for row in &page.items {
            let (step, bytes) =
                match service.execution_service().step_for(&caller, &operation, row, as_of).await {
                    Ok(Some(step)) => step,
                    Ok(None) => continue,
                    Err(error) => (
                        BulkStep::Refuse { execution: row.id, refusal: refusal_of(error)? },
                        2 * REASON_BYTES_MAX,
                    ),
                };

            // The steps of a chain share their scheduled time, and are ordered only within a batch.
            let continues_run = batch.scheduled_at == Some(row.scheduled_at);
            let limit =
                if continues_run { BATCH_MAX } else { handled.clamp(BATCH_MIN, BATCH_MAX - BATCH_RESERVE) };
            if batch.steps.len() >= limit || batch.bytes + bytes > BATCH_BYTES_MAX {
                let full = std::mem::take(&mut batch);
                handled += full.steps.len();
                self.submit_batch(&caller, &operation, full.steps, full.last).await?;
                operation.cursor = full.last;
            }
            batch.add(row, step, bytes);

            // The scheduler shares this thread.
            tokio::task::yield_now().await;
        }
        self.submit_batch(&caller, &operation, batch.steps, page.next).await
    }

    async fn submit_batch(
        self,
        caller: &Caller,
        operation: &BulkOperation,
        steps: Vec<BulkStep>,
        next: Option<ExecutionId>,
    ) -> Result<(), ServiceError> {
        let request = BulkRequest::Advance { id: operation.id, cursor: operation.cursor, steps, next };
        self.execute(caller, Intent::Shared(request.into())).await.map(drop)
    }

    /// Gives a principal the rights that an operation's requester has now. An error is the reason to stop it.
    fn add_current_rights(
        self,
        principal: &mut Principal,
        operation: &BulkOperation,
    ) -> Result<(), &'static str> {
        if let Some(id) = operation.api_key {
            let key =
                self.deps.replica.read(|state| key_of(state, &principal.tenant, &principal.subject).cloned());
            let key = key.filter(|key| key.id == id).ok_or("its API key was revoked")?;
            principal.limits = (key.limits != KeyLimits::default()).then(|| Arc::new(key.limits));
        }
        self.check_not_revoked(principal, None).map_err(|_| "its requester was disabled")?;

        let custom = self.custom_roles();
        principal.roles.extend(operation.roles.iter().filter_map(|name| custom.named(name).ok()));
        self.add_grants(principal, &operation.groups, || custom.clone());
        principal
            .may_on_some_tasks(Permission::OperateTasks)
            .map_err(|_| "its requester may no longer operate tasks")
    }

    /// The step for an execution and its bytes, which fit into an empty batch; `None` if it no longer matches.
    async fn step_for(
        self,
        caller: &Caller,
        operation: &BulkOperation,
        row: &ExecutionRow,
        as_of: u64,
    ) -> Result<Option<(BulkStep, usize)>, ServiceError> {
        self.may_control(caller, row)?;
        if operation.action == BulkAction::Cancel {
            return Ok(Some((BulkStep::Cancel(row.id), size_of::<BulkStep>())));
        }

        // A search does not load parameters.
        let whole = self.find_execution(caller, row.id)?;
        if (whole.status, whole.finished_at) != (row.status, row.finished_at) {
            return Ok(None);
        }
        let step = BulkStep::Retry(Box::new(self.prepare_retry(caller, &whole, false, as_of).await?));
        let bytes = codec::encode_since(codec::VERSION, &step).len();
        if bytes > BATCH_BYTES_MAX {
            let reason = "its retry is too large for a bulk operation; retry it alone".into();
            return Err(ServiceError::Unprepared { reason });
        }

        let definition =
            self.deps.replica.read(|state| Some(state.task(row.tenant, row.task)?.definition.size()));
        Ok(Some((step, BATCH_BYTES_MAX.min(bytes + definition.unwrap_or(0)))))
    }
}

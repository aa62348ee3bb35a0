//! The state and the rules of [bulk operations](crate::executions::bulk_operation).

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{CommandId, ExecutionId, TenantId};
use escapement_base::planted::Bug;

use crate::executions::bulk_operation::{
    BATCH_MAX, BatchOutcome, BulkAction, BulkEnd, BulkEvent, BulkOperation, BulkRequest, BulkStep, ENDED_MAX,
    RUNNING_MAX, Refusal, RefusalGroup,
};
use crate::messages::event::Event;
use crate::messages::record::RecordHeader;
use crate::messages::response::{Accepted, Rejection};
use crate::starts::StartSource;
use crate::state::ClusterState;
use crate::state::apply::{ApplyContext, check_limit};

/// Every tenant's operations. The ended ones are in the order of their ends.
pub(crate) type BulkOperations = Vec<(TenantId, Arc<BulkOperation>)>;

impl ClusterState {
    /// The running and the latest ended bulk operations of all tenants.
    #[must_use]
    pub fn bulk_operations(&self) -> &[(TenantId, Arc<BulkOperation>)] {
        &self.bulk_operations
    }

    fn running_position(&self, tenant: TenantId, id: CommandId) -> Option<usize> {
        self.bulk_operations
            .iter()
            .rposition(|(owner, it)| *owner == tenant && it.id == id && it.end.is_none())
    }

    pub(crate) fn evolve_bulk_operation(&mut self, header: &RecordHeader, event: &BulkEvent) {
        let tenant = header.tenant;
        match event {
            BulkEvent::Started(operation) => {
                let operation = BulkOperation {
                    requested_by: header.actor.clone(),
                    correlation_id: header.correlation_id.clone(),
                    started_at: header.at,
                    ..(**operation).clone()
                };
                self.bulk_operations.push((tenant, Arc::new(operation)));
            }
            BulkEvent::Advanced { id, outcome, cursor } => {
                let Some(position) = self.running_position(tenant, *id) else { return };
                let operation = Arc::make_mut(&mut self.bulk_operations[position].1);
                operation.cursor = *cursor;
                count_batch(operation, outcome, header.sequence);
            }
            BulkEvent::Ended { id, reason } => {
                let Some(position) = self.running_position(tenant, *id) else { return };
                let all = &mut self.bulk_operations;
                let (_, mut operation) = all.remove(position);
                Arc::make_mut(&mut operation).end =
                    Some(BulkEnd { at: header.at, stop_reason: reason.clone() });
                all.push((tenant, operation));

                let mut ended = (0..all.len()).filter(|at| all[*at].0 == tenant && all[*at].1.end.is_some());
                if let Some(oldest) = ended.nth_back(ENDED_MAX) {
                    all.remove(oldest);
                }
            }
        }
    }
}

fn count_batch(operation: &mut BulkOperation, outcome: &BatchOutcome, sequence: u64) {
    if !outcome.done.is_empty() || !outcome.refused.is_empty() {
        operation.last_batch = Some(sequence);
    }

    operation.done += outcome.done.len() as u64;
    for (execution, refusal) in &outcome.refused {
        match operation.reasons.iter_mut().find(|group| group.refusal.is_like(refusal)) {
            Some(group) => group.count += 1,
            None => operation.reasons.push(RefusalGroup {
                refusal: refusal.clone(),
                example: *execution,
                count: 1,
            }),
        }
    }

    // An open execution may have reached the filter's status since the count.
    operation.total = operation.total.max(operation.done + operation.refused());
}

impl ApplyContext<'_> {
    pub(crate) fn bulk_request(&mut self, request: &BulkRequest) -> Result<Accepted, Rejection> {
        let tenant = self.tenant;
        match request {
            BulkRequest::Start(operation) => {
                let all = self.replica.bulk_operations.iter();
                let running = all.filter(|(owner, it)| *owner == tenant && it.end.is_none()).count();
                check_limit("running bulk operations", running + 1, RUNNING_MAX)?;

                self.record_bulk_event(tenant, BulkEvent::Started(operation.clone()));
                return Ok(Accepted::BulkOperation(operation.id, Since));
            }
            BulkRequest::Advance { id, cursor, steps, next } => {
                let position = self.replica.running_position(tenant, *id).ok_or(Rejection::Outdated)?;
                let operation = self.replica.bulk_operations[position].1.clone();
                if operation.cursor != *cursor {
                    return Err(Rejection::Outdated);
                }
                self.apply_batch(&operation, steps, *next)?;
            }
            BulkRequest::Stop { id, reason } => {
                if self.replica.running_position(tenant, *id).is_some() {
                    self.record_bulk_event(
                        tenant,
                        BulkEvent::Ended { id: *id, reason: Some(reason.clone()) },
                    );
                }
            }
        }
        Ok(Accepted::Done)
    }

    fn apply_batch(
        &mut self,
        operation: &BulkOperation,
        steps: &[BulkStep],
        next: Option<ExecutionId>,
    ) -> Result<(), Rejection> {
        check_limit("executions in one batch", steps.len(), BATCH_MAX)?;
        debug_assert!(
            operation.cursor.zip(next).is_none_or(|(cursor, next)| match operation.action {
                BulkAction::Retry => next > cursor,
                BulkAction::Cancel => next < cursor,
            }),
            "the cursor never returns"
        );

        // A calendar that is about to be planned is no reason to refuse an execution: the leader repeats the batch.
        for step in steps {
            if let BulkStep::Retry(reopening) = step
                && let Ok(task) = self.own_task(reopening.task)
                && let Err(overdue @ Rejection::Overdue { .. }) =
                    self.check_start(task, StartSource::Retry, 1)
            {
                return Err(overdue);
            }
        }

        let mut outcome = BatchOutcome { previous: operation.last_batch, ..BatchOutcome::default() };
        for step in steps {
            let (execution, result) = match step {
                BulkStep::Retry(reopening) => {
                    (reopening.execution, self.reopen(reopening).map_err(Refusal::Rejected))
                }
                BulkStep::Cancel(execution) => {
                    let open = self.replica.executions.get(execution);
                    if open.is_none_or(|open| !operation.filter.statuses.contains(&open.status())) {
                        continue;
                    }
                    (*execution, self.cancel(*execution).map_err(Refusal::Rejected))
                }
                BulkStep::Refuse { execution, refusal } => (*execution, Err(refusal.clone())),
            };
            match result {
                Ok(_) => outcome.done.push(execution),
                Err(refusal) => outcome.refused.push((execution, refusal)),
            }
        }

        self.record_bulk_event(self.tenant, BulkEvent::Advanced { id: operation.id, outcome, cursor: next });
        if next.is_none() || Bug::TruncatedBulkOperation.is_planted() {
            self.record_bulk_event(self.tenant, BulkEvent::Ended { id: operation.id, reason: None });
        }
        Ok(())
    }

    /// The original cluster may have completed the operations of a backup.
    pub(crate) fn stop_bulk_operations(&mut self, only: Option<TenantId>, reason: &str) {
        for (tenant, operation) in (*self.replica.bulk_operations).clone() {
            if operation.end.is_none() && only.is_none_or(|only| only == tenant) {
                self.record_bulk_event(
                    tenant,
                    BulkEvent::Ended { id: operation.id, reason: Some(reason.into()) },
                );
            }
        }
    }

    fn record_bulk_event(&mut self, tenant: TenantId, event: BulkEvent) {
        self.record(tenant, Event::Bulk(Box::new(event), Since));
    }
}

//! Executions that began in pruned events. A cluster builds its list of executions from the events that it receives,
//! so it cannot show or operate on these after a move or import.

use escapement_actors::intent::Intent;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::Span;
use escapement_domain::messages::command::Request;
use escapement_domain::messages::record::RecordHeader;
use escapement_history::projection::{ExecutionQuery, ExecutionRow};

use super::ShardService;
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;
use crate::context::read_models::EventQuery;
use crate::context::shard_messages::LinkError;

/// Executions that are read at a time.
const PAGE: usize = 256;

/// Whether an execution may have begun before this record. Pruning can end within a log entry.
fn predates(row: &ExecutionRow, first: &RecordHeader) -> bool {
    (row.log_index, 0) < (first.log_index, first.ordinal)
}

impl ShardService<'_> {
    /// Rejects a move that would leave behind an execution that is open or under a legal hold.
    pub(super) async fn check_pruned_history(self, name: &str, tenant: TenantId) -> Result<(), LinkError> {
        self.pruned_obstacle(name, tenant).await?.map_or(Ok(()), |reason| Err(LinkError::Rejected(reason)))
    }

    async fn pruned_obstacle(self, name: &str, tenant: TenantId) -> Result<Option<String>, ServiceError> {
        let history = &self.deps.read_models;
        let after @ 1.. = history.begin(tenant).sequence else { return Ok(None) };
        let query = EventQuery { after, limit: 1, from: None, to: None };
        let Some(first) = history.events(tenant, &query)?.records.pop().map(|it| it.header) else {
            return Ok(None);
        };
        for (id, _) in self.open_executions(tenant) {
            if history.execution(tenant, id)?.is_some_and(|row| predates(&row, &first)) {
                return Ok(Some(format!(
                    "execution {id} is open, but its first events were pruned: let it end, or cancel it"
                )));
            }
            tokio::task::consume_budget().await;
        }
        for (hold, placed) in self.deps.replica.read(|state| state.legal_holds().clone()).of(tenant) {
            if let Some(id) = self.execution_before(tenant, placed.hold.task, &first)? {
                return Ok(Some(format!(
                    "the legal hold `{hold}` covers execution {id}, whose events were pruned and cannot be moved"
                )));
            }
        }
        if self.execution_before(tenant, None, &first)?.is_some() {
            tracing::warn!(tenant = name, before = %first.at, "finished executions whose events were pruned are not moved");
        }
        Ok(None)
    }

    /// Cancels the open executions of an imported tenant that have no history. They would block their tasks unseen.
    pub(super) async fn cancel_unlisted(self, caller: &Caller, name: &str) -> Result<(), ServiceError> {
        let is_pruned =
            |tenant: &TenantId| self.deps.replica.read(|state| state.chain_begin(*tenant).sequence > 0);
        let Some(tenant) = self.tenant_number(name).filter(is_pruned) else { return Ok(()) };
        let mut author = Caller { idempotency: None, ..caller.clone() };
        author.principal.tenant = name.into();
        let open = self.open_executions(tenant);
        self.await_history(Consistency::Linearizable).await?;
        for (execution, task) in open {
            if self.deps.read_models.execution(tenant, execution)?.is_none() {
                tracing::warn!(tenant = name, %execution, "cancelling an imported execution whose first events were pruned");
                match self
                    .execute(
                        &author,
                        Intent::OfTask { task, request: Request::CancelExecution { execution } },
                    )
                    .await
                {
                    Err(error) if self.deps.replica.read(|state| state.execution(execution).is_some()) => {
                        return Err(error);
                    }
                    _ => {}
                }
            }
            tokio::task::consume_budget().await;
        }
        Ok(())
    }

    /// Steps are omitted: they begin after their run, and are cancelled with it.
    fn open_executions(self, tenant: TenantId) -> Vec<(ExecutionId, TaskId)> {
        self.deps.replica.read(|state| {
            let own = state.executions().values().filter(|open| open.tenant == tenant && !open.id.is_step());
            own.map(|open| (open.id, open.task)).collect()
        })
    }

    fn execution_before(
        self,
        tenant: TenantId,
        task: Option<TaskId>,
        first: &RecordHeader,
    ) -> Result<Option<ExecutionId>, ServiceError> {
        let mut query =
            ExecutionQuery { task, to: Some(first.at.plus(Span(1))), ..ExecutionQuery::newest(PAGE) };
        loop {
            let page = self.deps.read_models.executions(tenant, &query)?;
            let found = page.items.iter().find(|row| predates(row, first)).map(|row| row.id);
            if found.is_some() || page.next.is_none() {
                return Ok(found);
            }
            query.before = page.next;
        }
    }
}

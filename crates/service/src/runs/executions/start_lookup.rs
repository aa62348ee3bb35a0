//! Finds a start by its idempotency key, after the state has forgotten that.
//!
//! It reads the event log, which outlasts executions and shows whether it is complete. An index would cost every start a write.

use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_boxed::boxed;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::response::Accepted;
use escapement_security::Permission;

use super::ExecutionService;
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;
use crate::context::read_models::EventQuery;

/// The pages of events that one request reads.
const PAGES_MAX: usize = 100;
/// The events before the response to a start that are searched for its task.
const COMMAND_EVENTS_MAX: usize = 4_000;

/// The result of a search for a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartSearch {
    /// It became or joined this execution. A bulk start is named by its first.
    Found(ExecutionId),
    /// None was accepted in the range.
    Absent,
    /// None was found, but events of the range may have been pruned, or its task is hidden from the caller.
    Unknown,
    /// The search continues after this sequence.
    Unfinished(u64),
}

fn started_with(event: &Event, key: &str) -> Option<ExecutionId> {
    let Event::CommandAnswered { idempotency: Some(idempotency), answer, .. } = event else { return None };
    match answer.outcome.as_ref().ok().filter(|_| *idempotency.key == *key)? {
        Accepted::Execution { execution, .. } => Some(*execution),
        Accepted::Started(jobs, _) => Some(jobs.first()?.execution),
        _ => None,
    }
}

impl<'a> ExecutionService<'a> {
    /// Searches a range of the caller's events for an accepted start with an idempotency key.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn find_start(
        self,
        caller: &Caller,
        key: String,
        range: EventQuery,
    ) -> Result<StartSearch, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        // After a stale read, the client would start the job twice.
        self.await_history(Consistency::Linearizable).await?;
        let Some(tenant) = self.tenant_number(caller.tenant()) else { return Ok(StartSearch::Absent) };
        let reader = caller.clone();
        self.offload(caller.tenant(), move |it| {
            it.execution_service().search_start(&reader, tenant, &key, range)
        })
        .await
    }

    /// Whether the caller may see the execution that the event at `sequence` has accepted.
    fn reaches_start(
        self,
        caller: &Caller,
        tenant: TenantId,
        execution: ExecutionId,
        sequence: u64,
    ) -> Result<bool, ServiceError> {
        if !caller.is_limited() {
            return Ok(true);
        }
        let history = &self.deps.read_models;
        let task = match history.execution(tenant, execution)? {
            Some(row) => Some(row.task),
            // The execution was pruned. The events of a command precede its response.
            None => {
                let after = sequence.saturating_sub(COMMAND_EVENTS_MAX as u64);
                let page = history
                    .events(tenant, &EventQuery { after, limit: COMMAND_EVENTS_MAX, from: None, to: None })?;
                let mut own =
                    page.records.iter().filter(|record| record.event.execution() == Some(execution));
                own.find_map(|record| record.event.task())
            }
        };
        Ok(task.is_some_and(|task| self.reaches_task(caller, task)))
    }

    fn search_start(
        self,
        caller: &Caller,
        tenant: TenantId,
        key: &str,
        mut range: EventQuery,
    ) -> Result<StartSearch, ServiceError> {
        let history = &self.deps.read_models;
        for _ in 0..PAGES_MAX {
            let page = history.events(tenant, &range)?;
            let mut records = page.records.iter();
            if let Some((execution, sequence)) =
                records.find_map(|record| Some((started_with(&record.event, key)?, record.header.sequence)))
            {
                // The task may have been visible at the start. After `Absent`, the client would start the job twice.
                let is_visible = self.reaches_start(caller, tenant, execution, sequence)?;
                return Ok(if is_visible { StartSearch::Found(execution) } else { StartSearch::Unknown });
            }
            if let Some(next) = page.next {
                range.after = next;
                continue;
            }

            // This is read last, because events may be pruned during the search.
            let oldest = history.events(tenant, &EventQuery { after: 0, limit: 1, from: None, to: None })?;
            let is_complete = oldest
                .records
                .first()
                .is_some_and(|it| it.header.sequence == 1 || Some(it.header.at) < range.from);
            return Ok(if is_complete { StartSearch::Absent } else { StartSearch::Unknown });
        }
        Ok(StartSearch::Unfinished(range.after))
    }
}

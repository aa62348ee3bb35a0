//! Dead letters: executions that failed permanently. They are listed and retried with the same filter.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::ExecutionId;
use escapement_boxed::boxed;
use escapement_domain::executions::filter::ExecutionFilter;
use escapement_domain::executions::state::Status;
use escapement_domain::messages::command::{ExecutionSelection, Idempotency, Request};
use escapement_domain::messages::response::Accepted;
use escapement_security::Permission;
use futures::{StreamExt as _, stream};

use super::ExecutionService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::{ExecutionPage, ExecutionQuery, ExecutionRow};

/// Maximum concurrent retries per request.
const CONCURRENT_RETRIES_MAX: usize = 16;

/// The result of retrying dead letters.
#[derive(Debug, Default)]
pub struct Retried {
    /// Executions that get another attempt.
    pub retried: Vec<ExecutionId>,
    /// Executions that were not retried, with the reason.
    pub refused: Vec<(ExecutionId, ServiceError)>,
    /// The cursor for the next page; `None` on the last page.
    pub next: Option<ExecutionId>,
}

impl<'a> ExecutionService<'a> {
    /// Lists the executions that failed permanently, newest first.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn dead_letters(
        self,
        caller: &Caller,
        query: &ExecutionQuery,
    ) -> Result<ExecutionPage, ServiceError> {
        let mut statuses = Status::FAILURES.to_vec();
        statuses.retain(|status| query.status.is_none_or(|only| only == *status));
        if statuses.is_empty() {
            caller.may_on_some_tasks(Permission::Read)?;
            return Ok(ExecutionPage::default());
        }
        if query.run.is_some() {
            return self.executions_by_status(caller, query, &statuses).await;
        }

        let filter = query.narrow(ExecutionFilter::default(), &statuses);
        self.search(caller, &filter, query.before, query.limit).await
    }

    /// Retries every execution in a page of dead letters. A request repeated with its idempotency key covers
    /// the same executions and retries none of them twice.
    ///
    /// # Errors
    /// [`ServiceError`]. An error for a single execution is returned in the result and does not affect the
    /// others.
    #[boxed('a)]
    pub async fn retry_dead_letters(
        self,
        caller: &Caller,
        query: &ExecutionQuery,
    ) -> Result<Retried, ServiceError> {
        // Fail early if the caller may not even operate their own tasks.
        caller.may_on_some_tasks(Permission::OperateTasks)?;
        let page = self.dead_letters(caller, query).await?;
        let executions = page.items.iter().map(|row| row.id).collect();
        let ExecutionSelection { executions, next } =
            self.selection_for_key(caller, ExecutionSelection { executions, next: page.next }).await?;
        let runs = stream::iter(self.by_run(caller, &executions).into_values());
        let retried = runs
            .map(|of_run| self.retry_sequentially(caller, of_run))
            .buffer_unordered(CONCURRENT_RETRIES_MAX);
        let mut outcomes: BTreeMap<ExecutionId, _> = retried.concat().await.into_iter().collect_tree();
        let mut result = Retried { next, ..Retried::default() };
        for id in executions {
            match outcomes.remove(&id) {
                Some(Ok(_)) => result.retried.push(id),
                Some(Err(error)) => result.refused.push((id, error)),
                None => {}
            }
        }
        Ok(result)
    }

    /// Groups executions by run, each group in log order, so that predecessors come first.
    fn by_run(
        self,
        caller: &Caller,
        executions: &[ExecutionId],
    ) -> BTreeMap<ExecutionId, BTreeSet<(u64, ExecutionId)>> {
        let mut by_run: BTreeMap<ExecutionId, BTreeSet<(u64, ExecutionId)>> = BTreeMap::new();
        for id in executions {
            // A missing execution is reported by its retry.
            let (run, index) =
                self.find_execution(caller, *id).map_or((*id, 0), |row| (row.run(), row.log_index));
            by_run.entry(run).or_default().insert((index, *id));
        }
        by_run
    }

    /// Retries one run's executions sequentially. The first retry resumes the run, which re-evaluates the
    /// later steps and rejects retries of their old executions.
    async fn retry_sequentially(
        self,
        caller: &Caller,
        executions: BTreeSet<(u64, ExecutionId)>,
    ) -> Vec<(ExecutionId, Result<Arc<ExecutionRow>, ServiceError>)> {
        let mut outcomes = Vec::with_capacity(executions.len());
        for (_, id) in executions {
            let caller = Caller { idempotency: key_for(caller, id), ..caller.clone() };
            outcomes.push((id, self.retry_execution(&caller, id, false).await));
        }
        outcomes
    }

    /// Returns the executions and cursor that were selected when the caller's idempotency key was first used.
    /// Retried executions leave the list, so reading it again would select others.
    async fn selection_for_key(
        self,
        caller: &Caller,
        choice: ExecutionSelection,
    ) -> Result<ExecutionSelection, ServiceError> {
        if caller.idempotency.is_none() {
            return Ok(choice);
        }
        match self.execute(caller, Intent::Shared(Request::ChooseExecutions(choice))).await?.accepted {
            Accepted::Chosen(choice) => Ok(choice),
            other => {
                Err(ServiceError::internal(format!("unexpected response to a selection command: {other:?}")))
            }
        }
    }
}

/// Derives a per-execution idempotency key, so that a repeated request retries nothing twice.
fn key_for(caller: &Caller, execution: ExecutionId) -> Option<Idempotency> {
    let request_key = caller.idempotency.as_ref()?;
    Some(Idempotency { key: format!("{}/{execution}", request_key.key).into(), digest: request_key.digest })
}

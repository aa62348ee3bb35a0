//! Gives the state the successes that a task had before anything depended on its dates.
//!
//! The state lists the tasks that need it, so any leader continues where another has stopped.

use std::collections::BTreeMap;
use std::time::Duration;

use escapement_actors::intent::Intent;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::limits::COMMAND_BYTES_MAX;
use escapement_base::timestamp::Span;
use escapement_boxed::boxed;
use escapement_domain::dependencies::by_date::{DateRequest, KEPT_DAYS, RECALLED_MAX};
use escapement_domain::dependencies::rules::chains::StepOutcome;
use escapement_domain::executions::state::Status;
use escapement_domain::monitoring::ledger::Day;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::sealed::Sealed;

use super::DateService;
use crate::Service;
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionQuery;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// The subject of the records in the audit log.
const SUBJECT: &str = "history";
const PAGE: usize = 1_000;
/// The pages that are read for one task, which may run every second.
const PAGES_MAX: usize = 20;
/// The bytes of results in one command. Older dates are left out.
const RESULTS_BYTES_MAX: usize = COMMAND_BYTES_MAX * 3 / 4;

/// Returns when the node stops.
#[boxed(?Send)]
pub async fn recall_while_leading(service: Service) {
    let mut leadership = service.deps.log.leadership();
    while leadership.wait_for(|now| now.leading).await.is_ok() {
        let is_done = service.date_service().recall_all().await;
        tokio::time::sleep(if is_done { POLL_INTERVAL } else { RETRY_DELAY }).await;
    }
}

impl<'a> DateService<'a> {
    /// Recalls the successes of all tasks that need it. Returns whether none has failed.
    #[boxed('a)]
    pub async fn recall_all(self) -> bool {
        let mut is_done = true;
        for (tenant, task) in self.deps.replica.read(|state| Vec::from_iter(state.unrecalled_tasks())) {
            if let Err(error) = self.recall(tenant, task).await {
                tracing::warn!(%task, %error, "cannot read the earlier successes of a task; will retry");
                is_done = false;
            }
        }
        is_done
    }

    /// The caller of the leader's requests about a task's history; `None` if the tenant is gone.
    pub(super) fn history_caller(self, tenant: TenantId, task: TaskId) -> Option<Caller> {
        let name = self.deps.replica.read(|state| state.tenant_name(tenant).cloned())?;
        Some(Caller::internal(SUBJECT.into(), &name, task.to_string().into(), Consistency::Local))
    }

    async fn recall(self, tenant: TenantId, task: TaskId) -> Result<(), ServiceError> {
        let Some(caller) = self.history_caller(tenant, task) else { return Ok(()) };

        self.await_history(Consistency::Linearizable).await?;
        let reader = caller.clone();
        let successes = self
            .offload(caller.tenant(), move |service| service.date_service().successes(&reader, tenant, task));
        let request = DateRequest::Recall { task, successes: successes.await?.into_iter().collect() };
        self.execute_with_key(&caller, None, Intent::Shared(request.into())).await.map(drop)
    }

    /// The success that ended last for each recent date.
    fn successes(
        self,
        caller: &Caller,
        tenant: TenantId,
        task: TaskId,
    ) -> Result<BTreeMap<Day, StepOutcome>, ServiceError> {
        let from = Some(self.now().minus(Span::hours(24 * u64::from(KEPT_DAYS.unsigned_abs()))));
        let mut query = ExecutionQuery {
            task: Some(task),
            status: Some(Status::Succeeded),
            from,
            ..ExecutionQuery::newest(PAGE)
        };
        let mut latest = BTreeMap::new();
        for _ in 0..PAGES_MAX {
            let page = self.deps.read_models.executions(tenant, &query)?;
            for row in page.items {
                let first = if row.follows() {
                    self.find_execution(caller, row.run()).ok()
                } else {
                    Some(row.clone())
                };
                let Some(first) = first.filter(|first| first.role().counts_for_date(first.occurrence)) else {
                    continue;
                };
                let by_clock =
                    |state: &ClusterState| state.date_of(tenant, task, first.occurrence, first.scheduled_at);
                let recorded = first.role().dates.map(|dates| dates.business);
                let listed = || {
                    self.ledger_service()
                        .read(caller.tenant(), |it| Some(it.entry(task, row.scheduled_at)?.day))
                };
                let date = if recorded.is_some() { recorded } else { listed()?.flatten() };
                let Some(date) = date.or_else(|| self.deps.replica.read(by_clock)) else { continue };
                let known = latest.entry(date).or_insert_with(|| row.clone());
                if known.finished_at < row.finished_at {
                    *known = row;
                }
            }
            query.before = page.next;
            if page.next.is_none() {
                break;
            }
        }

        let mut bytes = 0;
        let mut fitting = BTreeMap::new();
        for (date, row) in latest.into_iter().rev().take(RECALLED_MAX) {
            let result = self.workflow_service().result_for_dependents(&row)?;
            bytes += result.as_ref().map_or(0, Sealed::size);
            if bytes > RESULTS_BYTES_MAX {
                break;
            }
            fitting.insert(date, StepOutcome { execution: row.id, status: row.status, result });
        }
        Ok(fitting)
    }
}

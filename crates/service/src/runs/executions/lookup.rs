//! Finds executions by their number, and by the beginning of their id.

use std::ops::RangeInclusive;
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_security::Permission;

use super::ExecutionService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::{ExecutionQuery, ExecutionRow};

const PAGE: usize = 1_000;
/// The pages that each of the two searches for a number reads.
const PAGES_MAX: usize = 100;
/// The bits of an id after its scheduled time.
const HASH_BITS: u32 = 80;

impl<'a> ExecutionService<'a> {
    /// The run of a task that has this number, if it is still kept.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn numbered(
        self,
        caller: &Caller,
        task: TaskId,
        number: u64,
    ) -> Result<Option<Arc<ExecutionRow>>, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_history(caller.consistency).await?;
        let last = self.find_task(caller.tenant(), task).map(|task| task.activity.last_number);
        let may_exist = last.is_none_or(|last| number <= last) && self.reaches_task(caller, task);
        let Some(tenant) = self.tenant_number(caller.tenant()).filter(|_| may_exist) else { return Ok(None) };
        self.offload(caller.tenant(), move |it| it.execution_service().search_number(tenant, task, number))
            .await
    }

    /// There is no index, because it would cost every job a write. Numbers follow the scheduled times, except for those of
    /// backfills and other late runs, so a binary search usually leads close to the run.
    fn search_number(
        self,
        tenant: TenantId,
        task: TaskId,
        number: u64,
    ) -> Result<Option<Arc<ExecutionRow>>, ServiceError> {
        let of_task = |to, limit| ExecutionQuery { task: Some(task), to, ..ExecutionQuery::newest(limit) };
        let (mut low, mut high) = (Timestamp::MIN.0, Timestamp::MAX.0);
        while high - low > 1 {
            let middle = low.midpoint(high);
            let earlier =
                self.deps.read_models.executions(tenant, &of_task(Some(Timestamp(middle)), 32))?.items;
            let is_reached = earlier.iter().filter_map(|row| row.number).any(|found| found.get() >= number);
            *(if is_reached { &mut high } else { &mut low }) = middle;
        }
        for to in [Some(Timestamp(high)), None] {
            let mut query = of_task(to, PAGE);
            for _ in 0..PAGES_MAX {
                let page = self.deps.read_models.executions(tenant, &query)?;
                if let Some(row) =
                    page.items.into_iter().find(|row| row.number.is_some_and(|it| it.get() == number))
                {
                    return Ok(Some(row));
                }
                let Some(next) = page.next else { break };
                query.before = Some(next);
            }
        }
        Ok(None)
    }

    /// Up to `limit` executions whose ids are in a range. Steps count only if the range has nothing else.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn with_ids(
        self,
        caller: &Caller,
        ids: RangeInclusive<u128>,
        limit: usize,
    ) -> Result<Vec<Arc<ExecutionRow>>, ServiceError> {
        let time = |id: u128| i64::try_from(id >> HASH_BITS).unwrap_or(i64::MAX);
        let (from, to) = (Some(Timestamp(time(*ids.start()))), Some(Timestamp(time(*ids.end()) + 1)));
        let before = ids.end().checked_add(1).map(ExecutionId);
        let query = ExecutionQuery { from, to, before, ..ExecutionQuery::newest(limit) };
        let mut found = Vec::new();
        if ExecutionId(*ids.start()).is_step() {
            // A step has the scheduled time of its run.
            let runs =
                self.executions(caller, &ExecutionQuery { before: None, limit: PAGE, ..query }).await?.items;
            for run in runs.iter().filter(|run| run.workflow.is_some()) {
                found.extend(
                    self.executions(caller, &ExecutionQuery { run: Some(run.id), ..query }).await?.items,
                );
            }
        } else {
            found = self.executions(caller, &query).await?.items;
        }
        Ok(found.into_iter().filter(|row| ids.contains(&row.id.0)).take(limit).collect())
    }
}

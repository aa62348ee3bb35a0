//! Counts pending timers without reading them.

use std::collections::BTreeSet;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_security::Permission;

use super::TimerService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// Tasks that are searched for a timer trigger, which has no index.
const SCANNED_TASKS_MAX: usize = 20_000;

/// The pending timers of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimerSummary {
    /// Their number.
    pub pending: usize,
    /// When the first one is due.
    pub next_at: Option<Timestamp>,
    /// Why they stay pending when they are due.
    pub obstacle: Option<&'static str>,
}

impl<'a> TimerService<'a> {
    /// Lists up to `limit` tasks with a timer trigger by id. Also returns whether tasks without a pending timer
    /// may be missing.
    ///
    /// # Errors
    /// [`ServiceError`]: denied, or no leader.
    #[boxed('a)]
    pub async fn timer_tasks(
        self,
        caller: &Caller,
        after: Option<TaskId>,
        limit: usize,
    ) -> Result<(Vec<TaskId>, bool), ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        Ok(self.deps.replica.read(|state| {
            let Some(tenant) = state.tenant_number(caller.tenant()) else { return (Vec::new(), false) };
            let pending = state.timers_of(tenant).skip_while(|(id, _)| Some(*id) <= after);
            let pending =
                pending.filter_map(|(id, _)| state.task(tenant, id)).filter(|task| caller.reaches(task));
            let mut tasks = state.tasks_of(tenant, after);
            let scanned = tasks
                .by_ref()
                .take(SCANNED_TASKS_MAX)
                .filter(|task| task.rules.has_timers && caller.reaches(task));
            let found: BTreeSet<TaskId> = pending.take(limit).chain(scanned).map(|task| task.id).collect();
            (found.into_iter().take(limit).collect(), tasks.next().is_some())
        }))
    }

    /// Summarizes a task's timers from this node's state; `None` if no such task has a timer trigger.
    ///
    /// # Errors
    /// [`ServiceError`]: denied.
    pub fn summary(self, caller: &Caller, task: TaskId) -> Result<Option<TimerSummary>, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        Ok(self.deps.replica.read(|state| {
            let task = state.task(state.tenant_number(caller.tenant())?, task)?;
            let pending = state.pending_timers(task.tenant, task.id);
            (task.rules.has_timers && caller.reaches(task)).then(|| TimerSummary {
                pending: pending.map_or(0, |pending| pending.count()),
                next_at: pending.and_then(|pending| pending.first()).map(|timer| timer.id().at),
                obstacle: state.timer_obstacle(task),
            })
        }))
    }
}

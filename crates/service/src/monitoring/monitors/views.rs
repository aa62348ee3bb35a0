//! Reads the state of monitors.

use std::sync::Arc;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::monitoring::monitor::{Monitor, MonitorState};
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::coming::Fires;
use escapement_domain::tasks::state::Task;
use escapement_security::Permission;

use super::MonitorService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// Says that a task has no monitor, and what to do about it.
pub const NOT_A_MONITOR: &str =
    "this task is not a monitor; create one with `escapement task create NAME --monitor --every 1h`";

/// A monitor as a client sees it.
#[derive(Clone, Debug)]
pub struct MonitorView {
    /// Its task.
    pub task: TaskId,
    /// The task's name.
    pub name: String,
    /// Its state.
    pub monitor: Arc<Monitor>,
    /// When the next ping is due, or when the overdue one was.
    pub expected_at: Option<Timestamp>,
}

impl MonitorView {
    pub(super) fn of(
        caller: &Caller,
        state: &ClusterState,
        task: &Task,
        monitor: &Arc<Monitor>,
    ) -> Result<Self, ServiceError> {
        let expected_at = match monitor.expectation {
            Some(ping) => Some(ping.at),
            None if monitor.settings.period.is_some() => None,
            None => Fires::of(task, state.calendars().named_by(task))?.next(),
        };
        let name = caller.name_by_id(state, task.tenant, task.id);
        Ok(Self { task: task.id, name, monitor: monitor.clone(), expected_at })
    }
}

impl<'a> MonitorService<'a> {
    /// Whether a task of the caller's tenant is a monitor, in this node's state.
    #[must_use]
    pub fn is_monitor(self, caller: &Caller, id: TaskId) -> bool {
        self.deps.replica.read(|state| {
            let tenant = state.tenant_number(caller.tenant());
            tenant.is_some_and(|tenant| state.monitors().get(tenant, id).is_some())
        })
    }

    /// Returns the monitor of a task; `None` if the task is not a monitor.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn monitor(self, caller: &Caller, id: TaskId) -> Result<Option<MonitorView>, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        let task = self.require_task(caller, id).await?;
        self.deps.replica.read(|state| {
            let monitor = state.monitors().get(task.tenant, id);
            monitor.map(|monitor| MonitorView::of(caller, state, &task, monitor)).transpose()
        })
    }

    /// Lists up to `limit` monitors in the order of their tasks' ids, optionally only those in one state.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn monitors(
        self,
        caller: &Caller,
        state: Option<MonitorState>,
        from: TaskId,
        limit: usize,
    ) -> Result<Vec<MonitorView>, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        self.deps.replica.read(|cluster_state| {
            let Some(tenant) = cluster_state.tenant_number(caller.tenant()) else { return Ok(Vec::new()) };
            let monitors = cluster_state.monitors().of(tenant, from);
            let matching = monitors.filter(|(_, monitor)| state.is_none_or(|state| monitor.state == state));
            let visible = matching
                .filter_map(|(id, monitor)| Some((cluster_state.task(tenant, id)?, monitor)))
                .filter(|(task, _)| caller.reaches(task));
            visible
                .take(limit)
                .map(|(task, monitor)| MonitorView::of(caller, cluster_state, task, monitor))
                .collect()
        })
    }
}

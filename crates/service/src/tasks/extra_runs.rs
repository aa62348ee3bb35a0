//! Finds the extra runs whose outcomes say nothing about the health of their tasks.

use escapement_base::identifier::{ExecutionId, TenantId};

use super::TaskService;
use crate::context::read_models::ExecutionRow;

impl TaskService<'_> {
    /// Whether a run is extra, and its task has a schedule or it follows a run for a date.
    pub(crate) fn ignores_run(self, run: &ExecutionRow) -> bool {
        let role = run.role();
        !role.is_regular()
            && self
                .deps
                .replica
                .read(|state| state.task(run.tenant, run.task).is_some_and(|it| it.rules.ignores(role)))
    }

    /// As [`Self::ignores_run`]. A run that cannot be read counts.
    pub(crate) fn ignores_run_with_id(self, tenant: TenantId, run: ExecutionId) -> bool {
        self.deps.read_models.execution(tenant, run).ok().flatten().is_some_and(|run| self.ignores_run(&run))
    }
}

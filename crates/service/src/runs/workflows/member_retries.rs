//! A retry that keeps steps needs the members of pools on which they have worked.

use escapement_domain::executions::state::Status;
use escapement_domain::placement::ConcurrencyLimit;
use escapement_domain::workflows::KeptStep;

use super::WorkflowService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionRow;

impl WorkflowService<'_> {
    /// Refuses a retry that would continue on another member than the one that its kept steps have prepared.
    pub(super) fn check_members(
        self,
        caller: &Caller,
        run: &ExecutionRow,
        kept: &[KeptStep],
    ) -> Result<(), ServiceError> {
        let keeps_work =
            kept.iter().any(|it| it.status == Some(Status::Succeeded) || !it.succeeded.is_empty());
        for (pool, member) in run.options().members.iter().filter(|_| keeps_work).flat_map(|it| it.iter()) {
            let members = self.pool_members(caller, &ConcurrencyLimit::Pool(pool.clone()));
            let (obstacle, advice) = if members.held.contains_key(member) {
                ("another execution has it now", "retry when it is free, ")
            } else if !members.all.contains(member) {
                ("the pool no longer has it", "")
            } else {
                continue;
            };
            let reason = format!(
                "the steps that this retry keeps have worked on `{member}` of the pool `{pool}`, and {obstacle}; \
                 {advice}start a new run, or repeat all steps with `--from` if they all follow one step"
            );
            return Err(ServiceError::Unprepared { reason });
        }
        Ok(())
    }
}

//! Whether the system, and no person or policy, has cancelled or skipped a run.

use escapement_domain::executions::state::CancelCause;
use escapement_domain::monitoring::ledger::Cause;
use escapement_history::projection::Reason;

use super::WorkflowService;
use crate::context::read_models::ExecutionRow;

fn own_cause(row: &ExecutionRow) -> Option<Cause> {
    match row.reason.as_ref()? {
        Reason::Cancelled(CancelCause::OwnerDisabled { .. }) => Some(Cause::OwnerDisabled),
        Reason::Cancelled(CancelCause::HostUnavailable { .. }) => Some(Cause::NoHost),
        // The task's own definition asks for a skip after an overlap or a failed predecessor.
        Reason::Skipped(reason) => {
            Cause::of_skip(reason).filter(|cause| !matches!(cause, Cause::Overlap | Cause::Predecessor))
        }
        _ => None,
    }
}

/// Why the system has cancelled or skipped a run; `None` if it has not.
pub(crate) fn system_cause(service: WorkflowService<'_>, run: &ExecutionRow) -> Option<Cause> {
    if !matches!(run.reason, Some(Reason::Cancelled(CancelCause::StepCancelled { .. }))) {
        return own_cause(run);
    }
    let steps = service.step_rows(run.tenant, run.id).ok()?;
    steps.iter().filter_map(|step| own_cause(step)).find(|cause| *cause == Cause::OwnerDisabled)
}

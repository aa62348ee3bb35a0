//! Keeps the incident of a failed run without a verdict open when an older run succeeds.
//!
//! The state knows that run, but may be ahead of the record that is read. So the failures come from the incident and the history.

use escapement_base::timestamp::Timestamp;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::executions::state::Status;
use escapement_domain::monitoring::incident::{IncidentKind, Subject};
use escapement_domain::tasks::open_failures::RunOrder;

use super::Translator;
use crate::context::read_models::{ExecutionQuery, ExecutionRow};

/// The latest failures that are compared with a success.
const FAILURES_MAX: usize = 100;

fn order_of(row: &ExecutionRow) -> RunOrder {
    RunOrder::of(row.occurrence, row.scheduled_at, row.binding.as_deref())
}

impl Translator<'_> {
    /// Whether a run that is newer than a successful one has failed during the incident.
    pub(super) async fn has_newer_failure(
        &self,
        subject: &Subject,
        success: &ExecutionRow,
        now: Timestamp,
    ) -> bool {
        if subject.kind != IncidentKind::Failure || !self.service.deps.replica.supports(Capability::RunRoles)
        {
            return false;
        }
        let Some((since, latest)) = self.latest_problem(subject) else { return false };
        let is_newer = |row: &ExecutionRow| order_of(row).outlasts(order_of(success), now);

        // A run that is being retried is not listed as a failure.
        let executions = self.service.execution_service();
        if let Some(latest) = latest
            && executions.execution(self.caller, latest).await.is_ok_and(|row| is_newer(&row))
        {
            return true;
        }

        let query = ExecutionQuery { task: subject.task, ..ExecutionQuery::newest(FAILURES_MAX) };
        let Ok(failures) = executions.executions_by_status(self.caller, &query, &Status::FAILURES).await
        else {
            return false;
        };
        failures.items.iter().any(|row| {
            row.finished_at.is_some_and(|at| (since..now).contains(&at))
                && is_newer(row)
                && !self.service.task_service().ignores_run(row)
        })
    }
}

//! What an extra run means for incidents.
//!
//! Invariants: an extra run never ends the incident of a regular one. It opens one only if its task runs on demand.

use escapement_domain::messages::record::Record;
use escapement_domain::monitoring::incident::{IncidentKind, Subject};

use super::Translator;
use crate::context::read_models::ExecutionRow;

impl Translator<'_> {
    /// Whether a problem is that of an extra run that says nothing about its task.
    pub(super) fn is_about_ignored_run(&self, subject: &Subject, record: &Record) -> bool {
        let tasks = self.service.task_service();
        matches!(
            subject.kind,
            IncidentKind::Failure | IncidentKind::Missed | IncidentKind::Overdue | IncidentKind::Late
        ) && record.event.execution().is_some_and(|id| tasks.ignores_run_with_id(record.header.tenant, id))
    }

    /// Whether a run may end an incident: it is regular, or the incident is only about extra runs.
    pub(super) async fn may_end(&self, subject: &Subject, run: &ExecutionRow) -> bool {
        if run.role().is_regular() {
            return true;
        }
        if self.service.task_service().ignores_run(run) {
            return false;
        }
        // The list of problems has the same source.
        if subject.kind == IncidentKind::Failure {
            return self
                .service
                .find_task(self.caller.tenant(), run.task)
                .is_none_or(|task| !task.is_failing());
        }
        let Some((_, Some(latest))) = self.latest_problem(subject) else { return false };

        // Jobs may be pruned within minutes, and their incident must still be able to end.
        let executions = self.service.execution_service();
        !executions.execution(self.caller, latest).await.is_ok_and(|row| row.role().is_regular())
    }
}

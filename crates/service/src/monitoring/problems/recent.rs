//! The tasks without verdicts that have failed within the last day, and have succeeded since.
//!
//! Each job or timer of such a task is different work, so a later success must not make the failure invisible.

use std::collections::BTreeSet;

use escapement_base::timestamp::Span;
use escapement_domain::executions::state::Status;
use escapement_domain::monitoring::ledger::Entry;

use super::{ProblemService, Problems};
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionQuery;

const RECENT: Span = Span::hours(24);
/// The newest failed executions that are searched for their tasks.
const FAILURES_MAX: usize = 500;

impl ProblemService<'_> {
    pub(super) async fn list_recent_jobs(
        self,
        caller: &Caller,
        list: &mut Problems,
    ) -> Result<(), ServiceError> {
        // The caller's first read was linearizable.
        let caller = Caller { consistency: Consistency::Local, ..caller.clone() };
        let query =
            ExecutionQuery { from: Some(self.now().minus(RECENT)), ..ExecutionQuery::newest(FAILURES_MAX) };
        let failures =
            self.execution_service().executions_by_status(&caller, &query, &Status::FAILURES).await?;

        let mut seen = BTreeSet::new();
        for row in failures.items.iter().filter(|row| seen.insert(row.task)) {
            let has_recovered = self.find_task(caller.tenant(), row.task).is_some_and(|task| {
                let has_succeeded =
                    task.activity.last_execution.is_some_and(|last| last.status == Status::Succeeded);
                task.rules.is_on_demand() && task.rules.after.is_none() && has_succeeded && !task.is_failing()
            });
            if has_recovered && !list.recently_failed.iter().any(|(task, _)| *task == row.task) {
                list.recently_failed
                    .push((row.task, Entry::of_run(row.id, row.scheduled_at, row.status, None)));
            }
        }
        Ok(())
    }
}

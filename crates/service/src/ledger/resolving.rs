//! Closes a failed or missing occurrence.

use escapement_actors::intent::Intent;
use escapement_boxed::boxed;
use escapement_domain::capability::Capability;
use escapement_domain::codec::Since;
use escapement_domain::command::Request;
use escapement_domain::extension::RequestExtension;
use escapement_domain::identifier::TaskId;
use escapement_domain::ledger::{Entry, REASON_BYTES_MAX, Verdict};
use escapement_domain::timestamp::Timestamp;

use super::{LedgerService, invalid};
use crate::caller::{Caller, Consistency};
use crate::error::ServiceError;

impl<'a> LedgerService<'a> {
    /// Closes the occurrence at a scheduled time, and returns it. The task may have been deleted. Repeating it changes nothing.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] unless the occurrence is listed as failed or missing, or another [`ServiceError`].
    #[boxed('a)]
    pub async fn resolve(
        self,
        caller: &Caller,
        task: TaskId,
        at: Timestamp,
        reason: &str,
    ) -> Result<Entry, ServiceError> {
        self.await_history(Consistency::Linearizable).await?;
        self.access_service().require_readable(caller, task)?;
        match self.task_service().find_task(caller.tenant(), task) {
            Some(task) => caller.may_operate_task(&task)?,
            // A deleted task has no owner, so this needs the right to run everybody's tasks.
            None => caller.may_operate("")?,
        }
        let reason = reason.trim();
        if reason.is_empty() || reason.len() > REASON_BYTES_MAX || reason.contains(char::is_control) {
            return Err(invalid(
                "/reason",
                format!("is required, and can have one line of up to {REASON_BYTES_MAX} bytes"),
            ));
        }
        self.require(Capability::Verdicts, "resolving occurrences").await?;

        if matches!(self.occurrence(caller, task, at)?.verdict(), Verdict::Failed | Verdict::Missing) {
            let request = Request::Extension(RequestExtension::Resolve(task, at, reason.into(), Since));
            self.execute(caller, Intent::Shared(request)).await?;
            self.await_applied_history().await?;
        }

        // Read again, because a retry may have come first.
        let entry = self.occurrence(caller, task, at)?;
        match entry.verdict() {
            Verdict::Resolved => Ok(entry),
            other => {
                let detail = format!(
                    "the occurrence is {}; only a failed or missing one can be resolved",
                    other.name()
                );
                Err(invalid("/scheduled_at", detail))
            }
        }
    }

    fn occurrence(self, caller: &Caller, task: TaskId, at: Timestamp) -> Result<Entry, ServiceError> {
        let unlisted =
            || invalid("/scheduled_at", format!("the ledger lists no occurrence of this task at {at}"));
        self.read(caller.tenant(), |reader| reader.entry(task, at))?.flatten().ok_or_else(unlisted)
    }
}

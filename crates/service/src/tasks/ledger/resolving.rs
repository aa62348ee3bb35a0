//! Closes a failed or missing occurrence, or a task's failed last run.

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::dependencies::by_date::DateRequest;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::messages::command::Request;
use escapement_domain::monitoring::ledger::{Entry, REASON_BYTES_MAX, Resolution, Verdict};
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::state::LastExecution;

use super::LedgerService;
use super::closures::until_unclaimed;
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;

impl<'a> LedgerService<'a> {
    /// Closes the occurrence or the failed last run with a scheduled time, and returns it. The task may have been deleted. Repeating it changes nothing.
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
        self.require_readable(caller, task)?;
        match self.find_task(caller.tenant(), task) {
            Some(task) => caller.may_operate_task(&task)?,
            // A deleted task has no owner, so this needs the right to run everybody's tasks.
            None => caller.may_operate("")?,
        }
        let reason = reason.trim();
        if reason.is_empty() || reason.len() > REASON_BYTES_MAX || reason.contains(char::is_control) {
            return Err(ServiceError::invalid(
                "/reason",
                format!("is required, and can have one line of up to {REASON_BYTES_MAX} bytes"),
            ));
        }

        if let Some(run) = self.failed_run(caller, task, at)? {
            return self.resolve_run(caller, task, run, reason).await;
        }
        until_unclaimed(|| self.record_resolution(caller, task, at, reason)).await?;

        // Read again, because a retry may have come first.
        let entry = self.occurrence(caller, task, at)?;
        match entry.verdict() {
            Verdict::Resolved => Ok(entry),
            other => {
                let detail = format!(
                    "the occurrence is {}; only a failed or missing one can be resolved",
                    other.name()
                );
                Err(ServiceError::invalid("/scheduled_at", detail))
            }
        }
    }

    /// The task's last failed run, if it has this scheduled time and is no occurrence.
    fn failed_run(
        self,
        caller: &Caller,
        id: TaskId,
        at: Timestamp,
    ) -> Result<Option<LastExecution>, ServiceError> {
        let is_listed = self.read(caller.tenant(), |reader| reader.entry(id, at))?.flatten().is_some();
        let last = self.find_task(caller.tenant(), id).and_then(|task| task.last_failure());
        Ok(last.filter(|last| !is_listed && last.scheduled_at == at))
    }

    async fn resolve_run(
        self,
        caller: &Caller,
        task: TaskId,
        run: LastExecution,
        reason: &str,
    ) -> Result<Entry, ServiceError> {
        self.require(Capability::ResolvedRuns, "resolving a run that was not scheduled").await?;
        if self.find_task(caller.tenant(), task).is_some_and(|task| task.is_failing()) {
            let request =
                Request::Resolve { task, at: run.scheduled_at, reason: reason.into(), since: Since };
            self.execute(caller, Intent::Shared(request)).await?;
        }

        let by = caller.principal.subject.as_str().into();
        let resolution = Resolution { by, reason: reason.into(), at: self.now() };
        Ok(Entry::of_run(run.id, run.scheduled_at, run.status, Some(resolution)))
    }

    async fn record_resolution(
        self,
        caller: &Caller,
        task: TaskId,
        at: Timestamp,
        reason: &str,
    ) -> Result<(), ServiceError> {
        let as_of = self.await_history(Consistency::Linearizable).await?;
        let entry = self.occurrence(caller, task, at)?;
        if !matches!(entry.verdict(), Verdict::Failed | Verdict::Missing) {
            return Ok(());
        }
        let is_waiting = |state: &ClusterState| {
            let task = state.task(state.tenant_number(caller.tenant())?, task)?;
            state.work_under_way(task).into_iter().find(|(other, _)| *other == at)
        };
        if let Some((_, closure)) = self.deps.replica.read(is_waiting) {
            return Err(ServiceError::invalid(
                "/scheduled_at",
                format!("{closure}; wait for that, or cancel it"),
            ));
        }

        let reason = reason.into();
        let request = match self.deps.replica.supports(Capability::RunRoles) {
            true => DateRequest::Resolve { task, at, date: entry.day, reason, as_of, since: Since }.into(),
            false => Request::Resolve { task, at, reason, since: Since },
        };
        self.execute(caller, Intent::Shared(request)).await?;
        self.await_applied_history().await.map(drop)
    }

    fn occurrence(self, caller: &Caller, task: TaskId, at: Timestamp) -> Result<Entry, ServiceError> {
        let unlisted = || {
            ServiceError::invalid(
                "/scheduled_at",
                format!("the ledger lists no occurrence of this task at {at}"),
            )
        };
        self.read(caller.tenant(), |reader| reader.entry(task, at))?.flatten().ok_or_else(unlisted)
    }
}

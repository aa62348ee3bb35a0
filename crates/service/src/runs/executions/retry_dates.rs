//! Refuses a retry that would repeat an occurrence with a closure, use another user's secret, or work for another business date.

use escapement_domain::encoding::capability::Capability;
use escapement_domain::executions::state::{Occurrence, Status};
use escapement_domain::messages::command::Reopening;
use escapement_domain::starts::counting::{Closure, RunRole};
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::parameter_kinds::ciphertext;
use escapement_domain::tasks::parameters::by_name;
use escapement_domain::tasks::sealed::Sealed;

use super::ExecutionService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionRow;

/// Refuses to run with a secret value that somebody else has given.
pub(crate) fn refuse_foreign_secret(caller: &Caller, row: &ExecutionRow) -> Result<(), ServiceError> {
    let values = by_name(row.binding.as_ref().and_then(|binding| binding.parameters.as_ref()));
    match values.iter().find(|(_, value)| ciphertext(value).is_some()) {
        Some((name, _))
            if row.calling_run().is_none() && !row.requesters().contains(&*caller.principal.subject) =>
        {
            let reason = format!(
                "another user has given the secret parameter `{name}` of execution {0}; start the task with `task run --like {0}`, \
                 and give your own value",
                row.id
            );
            Err(ServiceError::Forbidden { reason })
        }
        _ => Ok(()),
    }
}

/// The retries of other tasks follow a new zone.
fn uses_business_dates(definition: &Definition) -> bool {
    const NAME: &[u8] = b"business_date";
    let names_it = |bytes: &[u8]| bytes.windows(NAME.len()).any(|word| word.eq_ignore_ascii_case(NAME));
    definition.day_starts_at() > 0
        || definition.has_business_days()
        || Sealed::definition(definition).open().is_ok_and(names_it)
}

impl ExecutionService<'_> {
    /// The closure because of which a retry of an execution needs `again`.
    ///
    /// # Errors
    /// [`ServiceError`] if the ledger cannot be read.
    pub fn closure_against_retry(
        self,
        caller: &Caller,
        row: &ExecutionRow,
    ) -> Result<Option<Closure>, ServiceError> {
        let is_due = row.role().occurrence_time(row.occurrence, row.scheduled_at).is_some();
        // Only the ledger knows whether a join by order was due, or a successor from an older format.
        let may_be_listed = matches!(row.occurrence, Occurrence::After { .. } | Occurrence::Joined { .. })
            && row.role().is_regular();
        let ledger = self.ledger_service();
        let closure = match self.find_task(caller.tenant(), row.task) {
            _ if self.wants_again() => None,
            Some(task) if is_due => {
                let Some(at) = ledger.occurrence_time(&task, row)? else { return Ok(None) };
                // The ledger lists a moved occurrence at its new time.
                let at = if matches!(row.occurrence, Occurrence::Moved(_)) { row.scheduled_at } else { at };
                ledger.closure(caller.tenant(), &task, at)?
            }
            Some(task) if may_be_listed => {
                let entry = ledger.read(caller.tenant(), |it| it.entry(task.id, row.scheduled_at))?.flatten();
                entry.and_then(|entry| Closure::of(task.id, &entry))
            }
            _ => None,
        };

        // An execution that began after a closure was meant to repeat the work.
        let began_after = |at| Some(at) <= row.fired_at;
        let closure = match closure {
            Some(Closure::Done(Some(id))) if id == row.id && row.status != Status::Succeeded => {
                return Ok(None);
            }
            Some(Closure::Done(Some(id)))
                if row.status != Status::Succeeded
                    && self
                        .find_execution(caller, id)
                        .is_ok_and(|it| it.finished_at.is_some_and(began_after)) =>
            {
                return Ok(None);
            }
            Some(Closure::UnderWay(Some(id))) if id == row.id => return Ok(None),
            Some(Closure::Coming) | None => return Ok(None),
            Some(closure) => closure,
        };
        Ok(Some(closure))
    }

    /// Refuses to repeat an occurrence that has a closure, unless the caller has said `again`.
    pub(crate) fn refuse_repetition(self, caller: &Caller, row: &ExecutionRow) -> Result<(), ServiceError> {
        let Some(closure) = self.closure_against_retry(caller, row)? else { return Ok(()) };
        Err(ServiceError::Unprepared { reason: format!("{closure}; to do the work again, pass `--again`") })
    }

    /// Records in a retry that its requester wants the work done again, so that the state does not guard its occurrence.
    pub(crate) fn mark_again(self, retry: &mut Reopening) {
        let role = RunRole::of(retry.binding.as_deref());
        let is_due = role.occurrence_time(retry.occurrence, retry.scheduled_at).is_some();
        if is_due && self.deps.replica.supports(Capability::RunRoles) {
            RunRole { is_again: true, ..role }.store(&mut retry.binding);
        }
    }

    /// For a run that has not recorded its dates, they follow from the current trigger of the task that began it.
    pub(crate) async fn refuse_other_date(
        self,
        caller: &Caller,
        row: &ExecutionRow,
    ) -> Result<(), ServiceError> {
        if row.role().dates.is_some() {
            return Ok(());
        }
        let found = row.follows().then(|| self.find_execution(caller, row.run()).ok()).flatten();
        let first = found.as_deref().unwrap_or(row);
        let current = self.deps.replica.read(|state| {
            let task = state.task(first.tenant, first.task).filter(|task| task.version != first.task_version);
            task.map(|task| task.definition.clone())
        });
        let Some(current) = current else { return Ok(()) };
        let Some(earlier) = self.workflow_service().definition_of_run(first).await? else { return Ok(()) };

        let at =
            if let Occurrence::Moved(original) = first.occurrence { original } else { first.scheduled_at };
        let definitions = [earlier.open_definition()?, current.open_definition()?];
        let [before, now] = definitions.each_ref().map(|definition| definition.business_clock().date(at));
        if before == now || !definitions.iter().any(uses_business_dates) {
            return Ok(());
        }
        Err(ServiceError::Unprepared {
            reason: format!(
                "cannot retry: the run worked for {before}, but after a change of its task's `timezone` or `day_starts_at` a retry \
                 would work for {now}. Start the task with `task run --date {before}` instead"
            ),
        })
    }
}

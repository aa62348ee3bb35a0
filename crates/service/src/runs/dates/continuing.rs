//! Releases the joins and waits for a date on which a task has not succeeded.

use escapement_actors::intent::Intent;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::dependencies::by_date::{DateRequest, KEPT_DAYS, is_forgotten};
use escapement_domain::monitoring::ledger::{Day, Entry};
use escapement_domain::starts::StartSource;
use escapement_domain::tasks::state::Task;

use super::{DateService, reads_result};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

impl<'a> DateService<'a> {
    /// Resolves an occurrence, and lets the joins and waits for its date go on without its result. Repeating it changes nothing.
    ///
    /// # Errors
    /// As [`LedgerService::resolve`](crate::tasks::ledger::LedgerService::resolve). Nothing is resolved if they cannot go on.
    #[boxed('a)]
    pub async fn resolve_and_continue(
        self,
        caller: &Caller,
        task: TaskId,
        at: Timestamp,
        reason: &str,
    ) -> Result<Entry, ServiceError> {
        self.barrier().await?;
        self.require_readable(caller, task)?;
        self.check_continuation(caller, task, at)?;

        let entry = self.ledger_service().resolve(caller, task, at, reason).await?;
        let request = DateRequest::Continue { task, date: entry.day, at: entry.at };
        self.execute_with_key(caller, None, Intent::Shared(request.into())).await?;
        Ok(entry)
    }

    fn check_continuation(self, caller: &Caller, task: TaskId, at: Timestamp) -> Result<(), ServiceError> {
        let refused = |detail: String| Err(ServiceError::invalid("/release", detail));
        let dependents: Vec<Task> = self.deps.replica.read(|state| {
            let tenant = state.tenant_number(caller.tenant());
            tenant.into_iter().flat_map(|tenant| state.date_dependents(tenant, task)).cloned().collect()
        });
        if dependents.is_empty() {
            return refused(
                "no task joins this one with `by: date` or waits for it, so nothing could continue".into(),
            );
        }
        if is_forgotten(Day::in_utc(at), self.now()) {
            return refused(format!(
                "a date that is older than {KEPT_DAYS} days runs only through `task rerun`"
            ));
        }

        for dependent in dependents {
            if !caller.reaches(&dependent) {
                return refused("a task that you cannot see depends on this one".into());
            }
            caller.may_start(StartSource::Manual, &dependent)?;
            let definition = dependent.definition.open_definition()?;
            if reads_result(dependent.id, &definition, task) {
                return refused(format!(
                    "`{}` reads the result of this task, and there is none; retry or backfill the occurrence instead",
                    caller.name_in(&definition)
                ));
            }
        }
        Ok(())
    }
}

//! Tasks with `offline`: the checks on save that the document alone cannot make, and the view of their loans.

use std::sync::Arc;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::scheduling_rules::SchedulingRules;
use escapement_domain::tasks::state::Task;
use escapement_formats::json::ValidationError;
use escapement_security::references;

use super::TaskService;
use super::redaction::texts_with_secrets;
use crate::context::caller::Caller;

/// The open loan of a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoanView {
    /// The agent that holds it.
    pub host: Arc<str>,
    /// Its end.
    pub until: Timestamp,
    /// The number of its occurrences that are due and have no outcome.
    pub unreported: usize,
    /// Whether a change waits for its return.
    pub is_recalled: bool,
}

impl TaskService<'_> {
    /// Refuses `offline` if the action refers to a secret or an ID token, or a limit applies to the task.
    pub(super) fn check_offline(
        self,
        caller: &Caller,
        definition: &Definition,
        pointer: &str,
    ) -> Result<(), Vec<ValidationError>> {
        if definition.offline.is_none() {
            return Ok(());
        }
        let mut errors = Vec::new();
        for (place, text) in texts_with_secrets(&definition.action) {
            if !references(&text).is_empty() {
                let detail = "secrets and `id_token` are not allowed with `offline`, because the host stores the \
                              action on its disk; let the job read its credentials from a file on the host";
                errors.push(ValidationError { pointer: format!("{pointer}{place}"), detail: detail.into() });
            }
        }
        let rules = SchedulingRules::of(definition);
        let limit =
            self.deps.replica.read(|state| state.limit_on(state.tenant_number(caller.tenant())?, &rules));
        errors.extend(limit.map(|limit| ValidationError {
            pointer: format!("{pointer}/offline"),
            detail: format!(
                "`offline` is not allowed while the limit on {limit} applies to the task: only the cluster can \
                 enforce it"
            ),
        }));
        if errors.is_empty() { Ok(()) } else { Err(errors) }
    }

    /// A task's open loan.
    pub(super) fn loan(self, task: &Task) -> Option<LoanView> {
        // Most tasks have none, and a page of them should not take the lock for each.
        task.activity.lent.as_ref()?;
        let now = self.now();
        self.deps.replica.read(|state| {
            let (host, loan) = state.loan_of(task)?;
            Some(LoanView {
                host: host.clone(),
                until: loan.until,
                unreported: loan.pending.partition_point(|occurrence| occurrence.at <= now),
                is_recalled: loan.recalled_at.is_some(),
            })
        })
    }

    /// Why nothing can be lent of a task with `offline`.
    pub(super) fn no_loan_reason(self, task: &Task) -> Option<String> {
        let obstacle =
            task.rules.offline.and_then(|_| self.deps.replica.read(|state| state.loan_obstacle(task)));
        obstacle.map(|obstacle| obstacle.to_string())
    }

    /// Warns that a change of a task will wait for its loan, if the holder is offline.
    pub(super) fn recall_warning(self, caller: &Caller, id: TaskId) -> Option<String> {
        self.deps.replica.read(|state| {
            let task = state.task(state.tenant_number(caller.tenant())?, id)?;
            let (host, loan) = state.loan_of(task)?;
            let agent = state.agents().get(&(task.tenant, host.clone()))?;
            (!agent.is_online).then(|| {
                format!(
                    "the host `{host}` is offline: the change takes effect when it has returned its loan, which \
                     ends at {}",
                    loan.until
                )
            })
        })
    }
}
